//! What reads the events of a run while it happens: the files of the record, the progress, and whatever may end the load.

use std::io;

use ticketcd_judge::checks::online_checks;
use ticketcd_judge::core::engine::Judge;
use ticketcd_judge::history::event::Event;
use ticketcd_judge::history::fault_lines::FaultLines;
use ticketcd_judge::history::run_dir::RunDir;
use ticketcd_judge::history::writer::HistoryWriter;
use tokio_util::sync::CancellationToken;

use super::abort::Abort;
use super::capacity::StepJudge;
use super::setup::Setup;
use crate::live::{Page, Progress};
use crate::record::Reader;
use crate::report::waivers::is_in_force;
use crate::terminal::{Screen, note};

/// All readers of a run. `steps` judges the steps of a search for the highest rate, if there are any.
pub(super) fn readers(
    setup: &Setup,
    progress: Progress,
    steps: Option<StepJudge>,
    stop: &CancellationToken,
) -> io::Result<Vec<Box<dyn Reader>>> {
    let run = RunDir::new(&setup.directory);
    let history = HistoryFile { writer: HistoryWriter::create(&run.history())?, run: run.clone() };
    let mut readers: Vec<Box<dyn Reader>> =
        vec![Box::new(history), Box::new(FaultsFile(FaultLines::create(&run.faults())?)), Box::new(progress)];
    readers.extend(Abort::new(&setup.scenario.objectives, stop.clone())?.map(boxed));
    readers.extend(setup.page.as_ref().map(|page| boxed(page.begin(&setup.scenario, &setup.plan))));
    readers.extend(OnlineJudge::new(setup, stop).map(boxed));
    readers.extend(steps.map(boxed));
    Ok(readers)
}

fn boxed(reader: impl Reader + 'static) -> Box<dyn Reader> {
    Box::new(reader)
}

/// `history.zst`: every event.
struct HistoryFile {
    run: RunDir,
    writer: HistoryWriter,
}

impl Reader for HistoryFile {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.writer.append(event)
    }

    fn idle(&mut self) -> io::Result<()> {
        self.writer.flush_if_due()
    }

    /// The members have stopped, so that their logs do not change any more.
    fn finish(self: Box<Self>) -> io::Result<()> {
        let files = self.run.bound_files()?;
        self.writer.finish(files)
    }
}

/// `faults.jsonl`: what happened to the faults, for a person to read.
struct FaultsFile(FaultLines);

impl Reader for FaultsFile {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.0.append(event)
    }
}

/// Runs the cheap checks while the load runs: an oversell shows within a second of happening. Shows the first violation on the page of the
/// run, and may stop the load. The final verdict is made from the whole record all the same.
struct OnlineJudge {
    /// Gone once it has found something.
    judge: Option<Judge>,
    /// Ends the load, when the run is to end with its first violation.
    stop: Option<CancellationToken>,
    /// Whether to report the violation on standard error: a run that looks for a known one does not.
    is_news: bool,
    page: Option<Page>,
}

impl OnlineJudge {
    /// Runs the checks that are cheap enough, if anybody wants to know. What is known and waived is no finding.
    fn new(setup: &Setup, stop: &CancellationToken) -> Option<Self> {
        let stop = setup.fail_fast.then(|| stop.clone());
        if stop.is_none() && setup.page.is_none() {
            return None;
        }
        let info = setup.info(Vec::new());
        let is_waived =
            |name: &str| setup.scenario.known.iter().any(|known| known.check == name && is_in_force(&known.until, &info.started));
        let is_wanted = |name: &str| setup.only_checks.as_ref().is_none_or(|only| only.iter().any(|check| check == name));
        let is_run = |name: &str| is_wanted(name) && !is_waived(name);
        let checks = online_checks(&info).into_iter().filter(|check| is_run(check.info().name)).collect();
        Some(Self { judge: Some(Judge::new(&info, checks)), stop, is_news: setup.only_checks.is_none(), page: setup.page.clone() })
    }
}

impl Reader for OnlineJudge {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        let Some(judge) = &mut self.judge else { return Ok(()) };
        judge.observe(event);
        let Some(alarm) = judge.violation() else { return Ok(()) };
        if let Some(page) = &self.page {
            page.accuse(&alarm);
        }
        if let Some(stop) = &self.stop {
            if self.is_news {
                note(Screen::of_stderr().message(&format!("\n{alarm}\nThe load ends: this run stops at its first violation.")));
            }
            stop.cancel();
        }
        self.judge = None;
        Ok(())
    }
}
