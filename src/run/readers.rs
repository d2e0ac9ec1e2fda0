//! The readers of a run's events: the history files, the progress display, and everything that can stop the load.

use std::io;

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::record::Reader;
use ticketcd_history::event::Event;
use ticketcd_history::fault_lines::FaultLines;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::{RunInfo, WorkloadKind};
use ticketcd_history::writer::{FrameFile, HistoryWriter};
use ticketcd_judge::checks::{alarming_checks, check_names, online_checks};
use ticketcd_judge::core::check::Check;
use ticketcd_judge::core::engine::Judge;
use ticketcd_proxy::Recordable;
use ticketcd_report::waivers::is_in_force;
use tokio_util::sync::CancellationToken;

use super::abort::Abort;
use super::compressor::Compressor;
use super::exec;
use super::headroom::Headroom;
use super::inputs::masking;
use super::no_space::NoSpaceStop;
use super::plan::{OnlineChecks, RecordingPart};
use super::resources::Resources;
use super::sale::TicketCounter;
use super::stall::StallStop;
use crate::live::{LiveSale, Page, Progress};

/// Creates the readers of a run. Some of them cancel `stop` to end the load.
pub(super) fn readers(
    plan: RecordingPart<'_>,
    resources: &Resources,
    progress: Progress,
    stop: &CancellationToken,
) -> io::Result<Vec<Box<dyn Reader>>> {
    let run = RunDir::new(plan.directory);
    let compressor = Compressor::start(FrameFile::create(&run.history())?, resources.threads.compressor.clone())?;
    let files = Files { history: HistoryWriter::new(compressor), faults: FaultLines::create(&run.faults())?, run };
    let mut readers =
        vec![boxed(files), boxed(progress), boxed(Headroom::new(plan, resources, stop.clone())), boxed(resources.threads.recorder.clone())];
    if !plan.faults.recovers_nospace() {
        readers.push(boxed(NoSpaceStop::new(stop.clone())));
    }
    readers.extend(Abort::new(&plan.scenario.objectives, stop.clone()).map(boxed));
    readers.extend(resources.steady_state.clone().map(boxed));
    // A web shop's sales are counted from its answers.
    if let Some(gate) = &resources.gate
        && plan.info.web_shop().is_none()
    {
        readers.push(boxed(TicketCounter::new(plan.info, gate.clone())));
    }
    readers.extend(StallStop::new(plan, resources, stop.clone()).map(boxed));
    if let Some(page) = &resources.page {
        let is_shop = plan.info.workload == WorkloadKind::Shop;
        readers.push(boxed(page.begin(plan.scenario, plan.faults, is_shop)));
        page.describe(plan.info, plan.directory);
    }
    if let Some(classroom) = &resources.classroom {
        readers.push(classroom.reader(plan.info));
    }
    readers.extend(OnlineJudge::new(plan, resources, stop).map(boxed));
    if plan.has_program {
        readers = vec![boxed(Recordable::new(readers, exec::recorded_values(plan.scenario, plan.keys)))];
    }
    Ok(masking::around(readers, plan))
}

fn boxed(reader: impl Reader + 'static) -> Box<dyn Reader> {
    Box::new(reader)
}

struct Files {
    run: RunDir,
    /// Every event.
    history: HistoryWriter<Compressor>,
    /// What happened to the faults, for a person to read.
    faults: FaultLines,
}

impl Reader for Files {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.history.append(event)?;
        self.faults.append(event)
    }

    fn idle(&mut self) -> io::Result<()> {
        self.history.flush_if_due()
    }

    /// The members have stopped by now, so their logs no longer change and can be bound to the history.
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.history.finish(self.run.bound_files()?)
    }
}

/// Runs checks during the load, so that an oversell is reported within a second. It shows the first violation on the live page, and may
/// stop the load. The final verdict still comes from the whole history.
struct OnlineJudge {
    /// Collects the events until `run.json` lists the members, which some checks need to know.
    pending: Option<PendingJudge>,
    /// Dropped when the cluster is restored, or after a violation unless the live chart still needs it.
    judge: Option<Judge>,
    has_found_violation: bool,
    sale: Option<LiveSale>,
    /// Ends the load, when the run is to end with its first violation.
    stop: Option<CancellationToken>,
    violated: CancellationToken,
    /// Whether to report the violation on standard error. A run that looks for a known violation does not.
    is_news: bool,
    page: Option<Page>,
}

struct PendingJudge {
    run: RunDir,
    make_checks: fn(&RunInfo) -> Vec<Box<dyn Check>>,
    /// The names of the checks to run.
    wanted: Vec<&'static str>,
    /// The events of the cluster's start, which include its first election.
    events: Vec<Event>,
}

impl PendingJudge {
    fn start(self) -> io::Result<Judge> {
        let info = self.run.read_info().map_err(io::Error::other)?;
        let checks = (self.make_checks)(&info).into_iter().filter(|check| self.wanted.contains(&check.info().name)).collect();
        let mut judge = Judge::new(&info, checks);
        for event in &self.events {
            judge.observe(event);
        }
        Ok(judge)
    }
}

impl OnlineJudge {
    /// Creates the judge if the run stops at its first violation or has a live page. Checks with a waiver in force are left out.
    fn new(plan: RecordingPart<'_>, resources: &Resources, stop: &CancellationToken) -> Option<Self> {
        let RecordingPart { scenario, info, .. } = plan;
        let OnlineChecks { fail_fast, is_thorough, only } = plan.online_checks;
        let page = &resources.page;
        let stop = if *fail_fast { Some(stop.clone()) } else { None };
        if stop.is_none() && page.is_none() {
            return None;
        }
        let is_waived = |name: &str| scenario.known.iter().any(|known| known.check == name && is_in_force(&known.until, &info.started));
        let is_wanted = |name: &str| only.as_ref().is_none_or(|only| only.iter().any(|check| check == name));
        let pending = PendingJudge {
            run: RunDir::new(plan.directory),
            make_checks: if *is_thorough { alarming_checks } else { online_checks },
            wanted: check_names().into_iter().filter(|name| is_wanted(name) && !is_waived(name)).collect(),
            events: Vec::new(),
        };
        let shows_waived_bug = scenario.canary.as_ref().is_some_and(|canary| scenario.known.iter().any(|known| known.issue == canary.bug));
        let is_news = only.is_none() && !shows_waived_bug;
        let sale = match page {
            Some(page) if info.workload == WorkloadKind::Shop => Some(LiveSale::new(page.clone(), info)),
            _ => None,
        };
        let violated = resources.violated.clone();
        Some(Self { pending: Some(pending), judge: None, has_found_violation: false, sale, stop, violated, is_news, page: page.clone() })
    }
}

impl Reader for OnlineJudge {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        // `run.json` is complete before the collectors open their watches, and before any phase.
        if matches!(event, Event::WatchOpened(_) | Event::Phase(_))
            && let Some(pending) = self.pending.take()
        {
            self.judge = Some(pending.start()?);
        }
        if let Some(pending) = &mut self.pending {
            pending.events.push(event.clone());
        }
        // The events after a restore can only be checked once we know what the restore lost.
        if self.judge.is_some() && event.restore().is_some() {
            self.judge = None;
        }
        let Some(judge) = &mut self.judge else { return Ok(()) };
        judge.observe(event);
        if let Some(sale) = &mut self.sale {
            sale.observe(event);
        }
        if self.has_found_violation {
            return Ok(());
        }
        let Some(alarm) = judge.violation() else { return Ok(()) };
        if let Some(page) = &self.page {
            page.accuse(&alarm);
        }
        if let Some(stop) = &self.stop {
            if self.is_news {
                note(Screen::of_stderr().message(&format!("\n{alarm}\nStopping the load, because this run ends at its first violation.")));
            }
            self.violated.cancel();
            stop.cancel();
        }
        self.has_found_violation = true;
        if self.sale.is_none() {
            self.judge = None;
        }
        Ok(())
    }

    fn idle(&mut self) -> io::Result<()> {
        if let Some(sale) = &mut self.sale
            && sale.is_due()
        {
            sale.draw(self.judge.as_ref());
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
        if let Some(sale) = &mut self.sale {
            sale.draw(self.judge.as_ref());
        }
        Ok(())
    }
}
