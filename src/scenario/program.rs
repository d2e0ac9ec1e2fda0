//! The settings of a run whose load is a user's program.

use std::ffi::OsString;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between, span};
use ticketcd_base::settings::units::Span;
use ticketcd_judge::program::{Acceptance, WARNINGS};

const INSTANCES_MAX: u32 = 16;

/// What generates the load of a run. The command decides this, not the scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RunKind {
    /// The scenario's workload.
    #[default]
    Workload,
    /// The user's program, under `ticketcd exec`. A dry run may leave the command empty.
    Program {
        command: Vec<OsString>,
        /// A shell command that runs once before it.
        setup: Option<OsString>,
    },
}

/// How `ticketcd exec` runs your program. Without a `shop` table, the only `load` settings that apply are `duration`,
/// `ends_with_faults`, `ends_sold_out`, `in_flight_min` and `housekeeping`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Program {
    /// Number of copies to start, named `i1`, `i2` and so on. By default, a single copy runs without a name, ports or a log of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16))]
    pub instances: Option<u8>,
    /// Restart an instance one second after it exits, as a service manager would. Its exit code then does not fail the run.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restart: bool,
    /// How long the program keeps running after the last fault, if `load.ends_with_faults` or `load.ends_sold_out` is set. The liveness
    /// warnings need at least 4 s.
    pub recovery_time: Span,
    /// Write the shop's dataset first, and check the program's sales. This is on by default if you set any key in `dataset`, unless
    /// there is a `shop` table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sells: Option<bool>,
    /// Declares that the program takes tickets from the stock before it records their sale, and that such a reservation ends within this
    /// time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserves_for: Option<Span>,
    /// The load and the fault schedule start when the program first puts a key with this prefix. If the prefix is empty, they start with
    /// the program's first request.
    pub begins_with_key: String,
    /// How long to wait for the program to start the load.
    pub start_timeout: Span,
    /// How long the program has to exit after SIGTERM. If it takes longer, it is killed and counts as failed.
    pub stop_timeout: Span,
    /// Count the program as failed if it is still running after `load.duration`. Use this to catch a test suite that hangs.
    pub must_exit: bool,
    /// Fail the run if there is a warning that `accept` does not cover, and make the verdict unknown if the evidence for any kind of warning
    /// is missing. Set it to `false` to accept every warning.
    pub fail_on_warnings: bool,
    /// Record all values verbatim. By default, only the shop's values are recorded verbatim, and all others are hashed.
    pub record_values: bool,
    /// Warnings that you accept as harmless. They are counted separately and do not fail the run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<Acceptance>,
}

impl Default for Program {
    fn default() -> Self {
        Self {
            instances: None,
            restart: false,
            recovery_time: Span::seconds(5),
            sells: None,
            reserves_for: None,
            begins_with_key: String::new(),
            start_timeout: Span::seconds(120),
            stop_timeout: Span::seconds(10),
            must_exit: false,
            fail_on_warnings: true,
            record_values: false,
            accept: Vec::new(),
        }
    }
}

impl Program {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self) -> Checked {
        span("program.start_timeout", self.start_timeout, limits::SPAN_MAX)?;
        span("program.stop_timeout", self.stop_timeout, limits::SPAN_MAX)?;
        span("program.recovery_time", self.recovery_time, limits::SPAN_MAX)?;
        self.reserves_for.map_or(Ok(()), |lasts| span("program.reserves_for", lasts, limits::SPAN_MAX))?;
        between("program.instances", self.instances.unwrap_or(1).into(), 1, INSTANCES_MAX)?;
        self.accept.iter().enumerate().try_for_each(|(index, acceptance)| check_acceptance(&format!("program.accept.{index}"), acceptance))
    }
}

fn check_acceptance(path: &str, acceptance: &Acceptance) -> Checked {
    let kinds = WARNINGS.map(|kind| kind.name);
    if !kinds.contains(&acceptance.warning.as_str()) {
        let problem = Problem::new(format!("{path}.warning"), format!("{:?} is not a known warning", acceptance.warning));
        return Err(problem.help(format!("the warnings are {}", kinds.join(", "))));
    }
    if acceptance.reason.trim().is_empty() {
        return Err(Problem::new(format!("{path}.reason"), "the reason is empty").help("explain why the warning is harmless"));
    }
    Ok(())
}
