//! What reads the events of a run while it happens: the files of the record, the progress, and whatever may end the load.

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
use super::headroom::Headroom;
use super::no_space::NoSpaceStop;
use super::sale::TicketCounter;
use super::setup::{LoadOrigin, Setup};
use super::stall::StallStop;
use super::{RunOptions, exec};
use crate::live::{LiveSale, Page, Progress};

/// The readers of a run, which may `stop` its load.
pub(super) fn readers(setup: &Setup, progress: Progress, stop: &CancellationToken) -> io::Result<Vec<Box<dyn Reader>>> {
    let run = RunDir::new(&setup.directory);
    let compressor = Compressor::start(FrameFile::create(&run.history())?, setup.threads.compressor.clone())?;
    let files = Files { history: HistoryWriter::new(compressor), faults: FaultLines::create(&run.faults())?, run };
    let mut readers = vec![boxed(files), boxed(progress), boxed(Headroom::new(setup, stop.clone())), boxed(setup.threads.recorder.clone())];
    readers.extend((!setup.plan.recovers_nospace()).then(|| boxed(NoSpaceStop::new(stop.clone()))));
    readers.extend(Abort::new(&setup.options.scenario.objectives, stop.clone()).map(boxed));
    readers.extend(setup.steady_state.clone().map(boxed));
    // A web shop's sales are counted from its answers.
    let counted = setup.gate.clone().filter(|_| setup.info.web_shop().is_none());
    readers.extend(counted.map(|gate| boxed(TicketCounter::new(&setup.info, gate))));
    readers.extend(StallStop::new(setup, stop.clone()).map(boxed));
    let is_shop = setup.info.workload == WorkloadKind::Shop;
    readers.extend(setup.options.page.as_ref().map(|page| boxed(page.begin(&setup.options.scenario, &setup.plan, is_shop))));
    readers.extend(setup.options.classroom.as_ref().map(|classroom| classroom.reader(&setup.info)));
    readers.extend(OnlineJudge::new(setup, stop).map(boxed));
    if matches!(setup.load, LoadOrigin::Program(_)) {
        return Ok(vec![boxed(Recordable::new(readers, exec::recorded_values(&setup.options.scenario, &setup.keys)))]);
    }
    Ok(readers)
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

    /// The members have stopped, so that their logs do not change any more.
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.history.finish(self.run.bound_files()?)
    }
}

/// Runs checks while the load runs: an oversell shows within a second of happening. Shows the first violation on the page of the
/// run, and may stop the load. The final verdict is made from the whole record all the same.
struct OnlineJudge {
    /// Until `run.json` lists the members, which some checks have to know.
    pending: Option<PendingJudge>,
    /// Gone once the cluster was restored, or it has found something and no chart needs it.
    judge: Option<Judge>,
    has_found_violation: bool,
    sale: Option<LiveSale>,
    /// Ends the load, when the run is to end with its first violation.
    stop: Option<CancellationToken>,
    /// Whether to report the violation on standard error: a run that looks for a known one does not.
    is_news: bool,
    page: Option<Page>,
}

struct PendingJudge {
    run: RunDir,
    make_checks: fn(&RunInfo) -> Vec<Box<dyn Check>>,
    /// The names of those that are to run.
    wanted: Vec<&'static str>,
    /// The events of the cluster's start, which include its first election.
    events: Vec<Event>,
}

impl PendingJudge {
    fn start(self) -> io::Result<Judge> {
        let info = self.run.read_info().map_err(io::Error::other)?;
        let checks = (self.make_checks)(&info).into_iter().filter(|check| self.wanted.contains(&check.info().name)).collect();
        let mut judge = Judge::new(&info, checks);
        self.events.iter().for_each(|event| judge.observe(event));
        Ok(judge)
    }
}

impl OnlineJudge {
    /// Runs the checks if anybody wants to know. What is known and waived is no finding.
    fn new(setup: &Setup, stop: &CancellationToken) -> Option<Self> {
        let Setup { options: RunOptions { scenario, fail_fast, checks_thoroughly, only_online_checks, page, .. }, info, .. } = setup;
        let stop = fail_fast.then(|| stop.clone());
        if stop.is_none() && page.is_none() {
            return None;
        }
        let is_waived = |name: &str| scenario.known.iter().any(|known| known.check == name && is_in_force(&known.until, &info.started));
        let is_wanted = |name: &str| only_online_checks.as_ref().is_none_or(|only| only.iter().any(|check| check == name));
        let pending = PendingJudge {
            run: RunDir::new(&setup.directory),
            make_checks: if *checks_thoroughly { alarming_checks } else { online_checks },
            wanted: check_names().into_iter().filter(|name| is_wanted(name) && !is_waived(name)).collect(),
            events: Vec::new(),
        };
        let shows_waived_bug = scenario.canary.as_ref().is_some_and(|canary| scenario.known.iter().any(|known| known.issue == canary.bug));
        let is_news = only_online_checks.is_none() && !shows_waived_bug;
        let sale = page.clone().filter(|_| info.workload == WorkloadKind::Shop).map(|page| LiveSale::new(page, info));
        Some(Self { pending: Some(pending), judge: None, has_found_violation: false, sale, stop, is_news, page: page.clone() })
    }
}

impl Reader for OnlineJudge {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        // `run.json` is complete before the collectors open their watches, and before any phase.
        if let Some(pending) = self.pending.take_if(|_| matches!(event, Event::WatchOpened(_) | Event::Phase(_))) {
            self.judge = Some(pending.start()?);
        }
        self.pending.iter_mut().for_each(|pending| pending.events.push(event.clone()));
        // What follows a restore can be checked only when it is known what the restore lost.
        self.judge.take_if(|_| event.restore().is_some());
        let Some(judge) = &mut self.judge else { return Ok(()) };
        judge.observe(event);
        self.sale.iter_mut().for_each(|sale| sale.observe(event));
        if self.has_found_violation {
            return Ok(());
        }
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
        self.has_found_violation = true;
        self.judge.take_if(|_| self.sale.is_none());
        Ok(())
    }

    fn idle(&mut self) -> io::Result<()> {
        self.sale.iter_mut().filter(|sale| sale.is_due()).for_each(|sale| sale.draw(self.judge.as_ref()));
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.sale.iter_mut().for_each(|sale| sale.draw(self.judge.as_ref()));
        Ok(())
    }
}
