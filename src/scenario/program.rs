//! The settings of a run whose load is a user's program.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::limits;
use super::units::Span;
use crate::settings::problem::{Checked, span};

/// How `ticketcd exec` runs a program. Of `load`, only `duration`, `ends_with_faults` and `housekeeping` apply then.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Program {
    /// Whether the shop's dataset is written first, and the program's sales are checked. By default, if `dataset` has any setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sells: Option<bool>,
    /// The load, and with it the fault schedule, begins when the program first puts a key with this prefix. If it is empty, the load
    /// begins with the program's first request.
    pub begins_with_key: String,
    /// How long the program may take until the load begins.
    pub start_timeout: Span,
    /// How long the program may take to exit after SIGTERM. Then it is killed, and has failed.
    pub stop_timeout: Span,
    /// Whether the program has failed if it still runs after `load.duration`, as a test suite that hangs has.
    pub must_exit: bool,
    /// Whether a warning about unsafe requests fails the run.
    pub fail_on_warnings: bool,
    /// Whether all values are recorded as they are. Otherwise those that are not the shop's are hashed.
    pub record_values: bool,
}

impl Default for Program {
    fn default() -> Self {
        Self {
            sells: None,
            begins_with_key: String::new(),
            start_timeout: Span::seconds(120),
            stop_timeout: Span::seconds(10),
            must_exit: false,
            fail_on_warnings: false,
            record_values: false,
        }
    }
}

impl Program {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self) -> Checked {
        span("program.start_timeout", self.start_timeout, limits::SPAN_MAX)?;
        span("program.stop_timeout", self.stop_timeout, limits::SPAN_MAX)
    }
}
