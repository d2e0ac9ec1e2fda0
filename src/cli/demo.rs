//! `ticketcd demo`: three short runs on one screen.

use std::path::{Path, PathBuf};

use clap::{Parser, ValueHint};
use ticketcd_base::printable;
use ticketcd_base::terminal::Screen;
use ticketcd_history::names::CheckName;
use ticketcd_report::expectation::Expectation;
use ticketcd_report::numbers::count;
use ticketcd_report::{PAGE, RunVerdict, summary, with_escaped_text};

use crate::live::Page;
use crate::run::{self, RunOptions};
use crate::scenario::{self, Scenario};

use super::load_flags::LoadFlags;
use super::output::create_directory;
use super::run_flags::{ClusterFlags, LiveFlags};
use super::{Exit, Failure, ending, print};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Seed for the random choices of the runs
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Write to this directory, which must be new or empty [default: reports/demo-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    live: LiveFlags,
}

/// One of the runs, and how it must end.
struct Step {
    directory: &'static str,
    scenario: &'static str,
    /// Flags of `ticketcd run` that change the scenario.
    flags: &'static [&'static str],
    /// `{buyers}` stands for how many there are.
    title: &'static str,
    /// The check that reports a violation; none for a pass.
    check: Option<CheckName>,
    explanation: &'static str,
}

/// Parses a step's flags as `ticketcd run` does, so that the command that the demo prints is the one that it ran.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct StepFlags {
    #[command(flatten)]
    load: LoadFlags,
}

impl Step {
    fn scenario(&self, args: &Args) -> Result<Scenario, Failure> {
        let flags = StepFlags::try_parse_from(self.flags).map_err(|error| Failure::Internal(error.to_string()))?;
        let overrides = [flags.load.overrides(args.seed, false)?, args.cluster.overrides()].concat();
        Ok(scenario::load_with(self.scenario, &overrides)?)
    }

    /// The command that runs this step alone. Its faults get a line of their own, so that it fits 80 columns.
    fn command(&self) -> String {
        let words: Vec<_> = self.flags.iter().map(|flag| printable::shell::word(flag)).collect();
        format!("ticketcd run {} {}", self.scenario, words.join(" ").replacen(" --fault", " \\\n    --fault", 1))
    }
}

static STEPS: [Step; 3] = [
    Step {
        directory: "1-naive",
        scenario: "demo-naive",
        flags: &[],
        title: "1. An unsafe shop: {buyers} buyers want the same tickets. Each one reads the stock, checks it and writes it back.",
        check: Some(CheckName::Oversell),
        explanation: "This violation is expected: nothing stops another buyer from writing between the read and the write. The next run fixes that.",
    },
    Step {
        directory: "2-safe",
        scenario: "demo-safe",
        flags: &[],
        title: "2. A safe shop: {buyers} buyers again, but etcd accepts a write only if the stock is unchanged since the read.",
        check: None,
        explanation: "When two buyers read the same stock, the second one's compare fails. That buyer reads again and retries, so nothing is oversold.",
    },
    Step {
        directory: "3-faults",
        scenario: "sale",
        flags: &["--fans", "5000", "--over", "10s", "--tickets", "5000", "--fault", "kill leader at 50%"],
        title: "3. A sale with a fault: {buyers} fans come for seats within ten seconds, and the leader is killed in mid-sale.",
        check: None,
        explanation: "Fans who arrive during the election have to wait, but no order is lost or duplicated, and nothing is oversold.",
    },
];

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let parent = create_directory(args.out.as_deref(), "demo")?;
    let steps = async |page: Option<Page>| {
        let mut ended_as_expected = true;
        let mut last = parent.clone();
        for step in &STEPS {
            last = parent.join(step.directory);
            match execute_step(step, &args, &last, page.clone()).await? {
                Some(as_expected) => ended_as_expected &= as_expected,
                None => return Ok((None, last)),
            }
        }
        Ok((Some(ended_as_expected), last))
    };
    let Some(ended_as_expected) = args.live.show(steps).await? else { return Ok(Exit::INTERRUPTED) };
    let end = if ended_as_expected { "All three runs ended as expected." } else { "A run did not end as expected (see above)." };
    let report = |step: &Step| format!("  {}\n", printable::text(&parent.join(step.directory).join(PAGE).display().to_string()));
    print(&format!("{end} Open their reports in a browser:\n{}", STEPS.iter().map(report).collect::<String>()))?;
    let [.., last] = &STEPS;
    print(&format!("\nNow run the last sale with your own numbers and faults:\n  {}\n", last.command()))?;
    Ok(if ended_as_expected { Exit::PASS } else { Exit::UNEXPECTED })
}

/// Runs a step and returns whether it ended as expected; `None` when it was interrupted.
async fn execute_step(step: &Step, args: &Args, directory: &Path, page: Option<Page>) -> Result<Option<bool>, Failure> {
    let scenario = step.scenario(args)?;
    let screen = Screen::of_stdout();
    let buyers = count(scenario.load.clients().into());
    print(&format!("{}\n", screen.wrapped("", &step.title.replace("{buyers}", &buyers))))?;
    let options = RunOptions { page, ..RunOptions::new(scenario, args.seed, Some(directory.to_owned())) };
    let finished = run::run(options).await?;
    let result = &with_escaped_text(&finished.result);
    if step.directory == STEPS[0].directory {
        print(&format!("\n{}", screen.wrapped("  ", &format!("The demo uses etcd {}.", result.etcd.version))))?;
    }
    print(&format!("\n{}", summary::brief(result, screen)))?;
    // The last line of a run is for programs. People get the reports at the end, unless the demo doesn't get there.
    if result.interrupted || !screen.is_terminal() {
        print(&format!("\n{}\n", summary::last_line(result, &finished.directory, screen)))?;
    }
    if result.interrupted {
        return Ok(None);
    }
    let is_reported = |check: &CheckName| result.checks.iter().any(|finding| finding.check() == *check && !finding.anomalies.is_empty());
    let verdict = if step.check.is_some() { RunVerdict::Violation } else { RunVerdict::Pass };
    let as_expected = result.verdict == verdict && step.check.as_ref().is_none_or(is_reported);
    let expected = step.check.as_ref().map_or(Expectation::Pass, |check| Expectation::Violation(Some(check.as_str().to_owned())));
    ending::record_expectation(&expected, result, &finished.directory);
    let explanation = if as_expected { step.explanation } else { "This run did not end as expected." };
    print(&format!("\n{}\n", screen.wrapped("  ", explanation)))?;
    Ok(Some(as_expected))
}
