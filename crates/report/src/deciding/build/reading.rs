//! The first stage: reads the history, and feeds the checks and the observers in one pass.

use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::integrity::RecordFlaw;
use ticketcd_history::read_ahead::ReadAhead;
use ticketcd_history::reader::{HistoryError, HistoryReader};
use ticketcd_history::run_dir::RunDir;
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::check::{CheckInfo, FaultWindow};
use ticketcd_judge::core::engine::Judgement;
use ticketcd_judge::core::restores::{Loss, Losses, RecordedRestore, RunJudge, read_again};
use ticketcd_judge::core::verdict::Finding;
use ticketcd_judge::etcd::protocol::walkthrough::Walkthroughs;
use ticketcd_judge::shop::retelling::Retelling;

use super::ReportError;
use super::run::Run;
use crate::deciding::program::ProgramRecord;
use crate::measuring::buyer_names::BuyerNames;
use crate::measuring::coverage_points::CoveragePoints;
use crate::measuring::delivery::Deliveries;
use crate::measuring::emergency_stop::EmergencyStop;
use crate::measuring::list_sizes::ListSizes;
use crate::measuring::majority::Majority;
use crate::measuring::member_outages::MemberOutages;
use crate::measuring::order_book::{OrderBook, Orders};
use crate::measuring::sale_points::SalePoints;
use crate::measuring::settling::Settling;
use crate::measuring::sold_by_then::SoldByThen;
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::measuring::windows::FaultHistory;

/// Everything that was gathered from the history.
pub(super) struct Reading {
    pub(super) observers: Observers,
    pub(super) findings: Vec<Finding>,
    pub(super) record: Record,
    /// Present if the load was a user's program.
    pub(super) program: Option<ProgramRecord>,
    pub(super) buyer_names: BuyerNames,
    /// Present if the load was a crowd of fans.
    pub(super) orders_of_fans: Option<Orders>,
}

/// What the judge learnt about the history, apart from its findings.
pub(super) struct Record {
    /// Whether the history is truncated, or lacks revisions.
    pub(super) is_partial: bool,
    pub(super) flaws: Vec<RecordFlaw>,
    /// The checks that were not possible because the cluster is shared.
    pub(super) checks_left_out: Vec<&'static CheckInfo>,
    pub(super) fault_windows: Vec<FaultWindow>,
    /// What was lost, with one entry for each restore.
    pub(super) losses: Vec<Loss>,
}

/// Everything that measures a run. An observer is `None` if it does not apply to the run.
pub(super) struct Observers {
    pub(super) statistics: Statistics,
    pub(super) emergency_stop: Option<EmergencyStop>,
    pub(super) settling: Option<Settling>,
    pub(super) majority: Majority,
    pub(super) coverage_points: CoveragePoints,
    pub(super) list_sizes: ListSizes,
    pub(super) sale_points: SalePoints,
    pub(super) member_outages: MemberOutages,
    pub(super) walkthroughs: Walkthroughs,
}

impl Observers {
    fn new(run: &Run<'_>) -> Self {
        let is_constant = run.info.sources().has_planned_requests && run.amounts().is_constant;
        let is_open_loop = run.terms().is_some_and(|terms| !terms.arrivals.is_closed());
        Self {
            statistics: empty_statistics(run),
            emergency_stop: run.terms().and_then(|terms| EmergencyStop::new(&terms.objectives)),
            settling: is_constant.then(|| Settling::new(is_open_loop)),
            majority: Majority::new(&run.info),
            coverage_points: CoveragePoints::new(&run.info, run.directory),
            list_sizes: ListSizes::new(&run.info),
            sale_points: SalePoints::new(&run.info),
            member_outages: MemberOutages::default(),
            walkthroughs: Walkthroughs::default(),
        }
    }

    fn observe(&mut self, event: &Event) {
        // The statistics come first, because other observers use their timeline and their pairing of calls.
        let step = self.statistics.observe_and_pair(event);
        if let Some(emergency_stop) = &mut self.emergency_stop {
            emergency_stop.observe(event);
        }
        if let Some(settling) = &mut self.settling {
            settling.observe(event);
        }
        self.majority.observe(event, &self.statistics.timeline);
        self.coverage_points.observe(event);
        if let Some(step) = &step {
            self.list_sizes.observe(step);
        }
        self.sale_points.observe(event, step.as_ref(), &self.statistics.calls);
        self.member_outages.observe(event);
        self.walkthroughs.observe(event);
    }
}

/// Statistics that know the settings of the run, and have seen no event yet.
fn empty_statistics(run: &Run<'_>) -> Statistics {
    let has_orders = run.info.sources().has_orders;
    let mut statistics = Statistics::default();
    statistics.model = match run.terms() {
        _ if !has_orders => Some(LoadModel::Program),
        _ if run.info.crowd.is_some() => Some(LoadModel::OpenLoop),
        Some(terms) if terms.arrivals.is_closed() => Some(LoadModel::ClosedLoop),
        Some(_) => Some(LoadModel::OpenLoop),
        None => None,
    };
    statistics.deliveries = Deliveries::new(&run.info);
    statistics.wait_bound = run.terms().and_then(|terms| terms.wait_bound);
    statistics.drivers = run.info.drivers.clone();
    statistics.outages.may_idle = run.amounts().may_idle;
    statistics.concurrency.script_copies = run.info.script_copies;
    statistics.reliance.writes_may_be_sales = !has_orders;
    statistics
}

/// Reads the history once. It is read again only after a restore, to follow the fans of a crowd, to count the tickets sold before
/// each fault, and to explain the anomalies of a sale.
pub(super) fn read(run: &Run<'_>) -> Result<Reading, ReportError> {
    let mut observers = Observers::new(run);
    let program_terms = run.terms().map(|terms| terms.program.clone()).unwrap_or_default();
    let mut program = run.info.program.clone().map(|info| ProgramRecord::new(info, program_terms));
    let names_buyers = run.terms().is_some_and(|terms| terms.names_buyers);
    let mut buyer_names = BuyerNames::default();

    let (judgement, restores) = judge_history(run, |event| {
        observers.observe(event);
        if let Some(program) = &mut program {
            program.observe(event);
        }
        if names_buyers {
            buyer_names.observe(event);
        }
    })?;

    let losses = count_losses(run, &restores)?;
    if !restores.is_empty() {
        observers.sale_points.forget_revisions();
        if let Some(program) = &mut program {
            program.follow_restores(run.directory, &restores)?;
        }
    }
    let buyer_names = buyer_names.finish();
    let findings = retell_anomalies(run, judgement.findings, &buyer_names)?;
    let orders_of_fans = follow_sale(run, &restores, &mut observers.statistics.timeline.faults)?;

    let record = Record {
        is_partial: !judgement.complete || judgement.missing_revisions > 0,
        flaws: judgement.flaws,
        checks_left_out: judgement.left_out,
        fault_windows: judgement.faults,
        losses,
    };
    Ok(Reading { observers, findings, record, program, buyer_names, orders_of_fans })
}

/// Runs the checks over the history, and passes each event to `observe` on the way. Returns the judgement and the restores.
fn judge_history(run: &Run<'_>, mut observe: impl FnMut(&Event)) -> Result<(Judgement, Vec<RecordedRestore>), ReportError> {
    let mut judge = RunJudge::new(&run.info, standard_checks);
    let members: Vec<u64> = run.info.members.iter().map(|member| member.member_id).collect();
    let mut has_own_responses = false;
    let mut has_foreign_responses = false;
    let mut reader = ReadAhead::new(HistoryReader::open(&RunDir::new(run.directory).history())?);
    for events in reader.by_ref() {
        let events = events?;
        for event in events.iter() {
            observe(event);
            if let Event::Return(Return { outcome: CallOutcome::Ok(response), .. }) = event {
                if members.contains(&response.member_id) {
                    has_own_responses = true;
                } else {
                    has_foreign_responses = true;
                }
            }
        }
        judge.observe_batch(&events);
    }
    // With another run's `run.json`, the checks would report every order as lost. A run may replace members, but not all of them at once.
    // Behind a gateway the ids prove nothing, because `run.json` has the id of whichever member happened to respond first.
    let knows_members = !members.is_empty() && !members.contains(&0) && run.info.testbed.gateway.is_none();
    if knows_members && has_foreign_responses && !has_own_responses {
        return Err(ReportError::TwoRuns);
    }
    let restores = judge.restores().to_vec();
    let judgement = judge.finish(run.directory, reader.tail().flaws(run.directory))?;
    Ok((judgement, restores))
}

fn count_losses(run: &Run<'_>, restores: &[RecordedRestore]) -> Result<Vec<Loss>, HistoryError> {
    if restores.is_empty() {
        return Ok(Vec::new());
    }
    let mut losses = Losses::new(&run.info.run_tag, restores);
    read_again(run.directory, &mut |events| events.iter().for_each(|event| losses.observe(event)))?;
    Ok(losses.finish())
}

/// Counts the tickets that were sold before each fault, and returns the orders of a crowd, joined with the purchase records that survived
/// every restore. Both share one pass over the history.
fn follow_sale(run: &Run<'_>, restores: &[RecordedRestore], faults: &mut [FaultHistory]) -> Result<Option<Orders>, HistoryError> {
    let mut book = run.info.crowd.is_some().then(|| OrderBook::new(&run.info, restores));
    // After a restore, a revision no longer tells how far the sale has come.
    let mut sold = SoldByThen::new(&run.info, faults).filter(|_| restores.is_empty());
    if book.is_none() && sold.is_none() {
        return Ok(None);
    }
    read_again(run.directory, &mut |events| {
        if let Some(book) = &mut book {
            book.observe(events);
        }
        if let Some(sold) = &mut sold {
            events.iter().for_each(|event| sold.observe(event));
        }
    })?;
    if let Some(sold) = sold {
        sold.finish();
    }
    Ok(book.map(OrderBook::finish))
}

/// Explains the anomalies of a sale in terms of its tickets and orders.
fn retell_anomalies(run: &Run<'_>, mut findings: Vec<Finding>, buyer_names: &BuyerNames) -> Result<Vec<Finding>, HistoryError> {
    if let Some(mut retelling) = Retelling::new(&run.info, &findings, buyer_names.by_number().clone()) {
        read_again(run.directory, &mut |events| events.iter().for_each(|event| retelling.observe(event)))?;
        retelling.finish(&mut findings);
    }
    Ok(findings)
}
