//! `ticketcd demo`: three short runs on one screen.

use std::path::{Path, PathBuf};

use clap::ValueHint;
use ticketcd_base::printable;
use ticketcd_base::terminal::Screen;
use ticketcd_history::names::CheckName;
use ticketcd_report::expectation::Expectation;
use ticketcd_report::numbers::count;
use ticketcd_report::{PAGE, RunVerdict, summary, with_escaped_text};

use crate::live::Page;
use crate::run::{self, RunOptions};
use crate::scenario;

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
    /// `{buyers}` stands for how many there are.
    title: &'static str,
    /// The check that reports a violation; none for a pass.
    check: Option<CheckName>,
    explanation: &'static str,
}

static STEPS: [Step; 3] = [
    Step {
        directory: "1-naive",
        scenario: "demo-naive",
        title: "1. An unsafe shop: {buyers} buyers want the same tickets. Each one reads the stock, checks it and writes it back.",
        check: Some(CheckName::Oversell),
        explanation: "This violation is expected: nothing stops another buyer from writing between the read and the write. The next run fixes that.",
    },
    Step {
        directory: "2-safe",
        scenario: "demo-safe",
        title: "2. A safe shop: {buyers} buyers again, but etcd accepts a write only if the stock is unchanged since the read.",
        check: None,
        explanation: "When two buyers read the same stock, the second one's compare fails. That buyer reads again and retries, so nothing is oversold.",
    },
    Step {
        directory: "3-faults",
        scenario: "demo-faults",
        title: "3. The safe shop under faults: {buyers} buyers at once, while one leader is killed and its successor is partitioned.",
        check: None,
        explanation: "Sales stop until a new leader is elected, and then resume. Some orders fail, but none is lost or duplicated, and nothing is oversold.",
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
    Ok(if ended_as_expected { Exit::PASS } else { Exit::UNEXPECTED })
}

/// Runs a step and returns whether it ended as expected; `None` when it was interrupted.
async fn execute_step(step: &Step, args: &Args, directory: &Path, page: Option<Page>) -> Result<Option<bool>, Failure> {
    let scenario = scenario::load_with(step.scenario, &args.cluster.overrides())?;
    let screen = Screen::of_stdout();
    let buyers = count(scenario.load.buyers.into());
    print(&format!("{}\n", screen.wrapped("", &step.title.replace("{buyers}", &buyers))))?;
    let options = RunOptions { page, ..RunOptions::new(scenario, args.seed, Some(directory.to_owned())) };
    let finished = run::run(options).await?;
    let result = &with_escaped_text(&finished.result);
    if step.directory == STEPS[0].directory {
        print(&format!("{}\n", screen.wrapped("  ", &format!("The demo uses etcd {}.", result.etcd.version))))?;
    }
    print(&format!("{}\n{}\n", summary::brief(result, screen), summary::last_line(result, &finished.directory, screen)))?;
    if result.interrupted {
        return Ok(None);
    }
    let is_reported = |check: &CheckName| result.checks.iter().any(|finding| finding.check() == *check && !finding.anomalies.is_empty());
    let verdict = if step.check.is_some() { RunVerdict::Violation } else { RunVerdict::Pass };
    let as_expected = result.verdict == verdict && step.check.as_ref().is_none_or(is_reported);
    let expected = step.check.as_ref().map_or(Expectation::Pass, |check| Expectation::Violation(Some(check.as_str().to_owned())));
    ending::record_expectation(&expected, result, &finished.directory);
    let explanation = if as_expected { step.explanation } else { "This run did not end as expected." };
    print(&format!("\n{}\n\n", screen.wrapped("  ", explanation)))?;
    Ok(Some(as_expected))
}
