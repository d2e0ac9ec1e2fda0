//! When each fault came, what it cost, and what kept it from showing what it was meant to.

use ticketcd_base::settings::metric::Access;
use ticketcd_history::names::FaultKind;

use super::Facts;
use crate::deciding::result::About;
use crate::measuring::availability::{AvailabilityResult, LoadAvailability, Outage};
use crate::measuring::fault_kinds::FaultKindResult;
use crate::measuring::in_flight::{InFlight, Unit};
use crate::measuring::recovery::Recovery;
use crate::measuring::windows::{FaultResult, Timeline};

/// In a benchmark without trouble, a shorter gap between two writes is ordinary latency.
const STALL_SECONDS: f64 = 0.5;

/// Faults that begin within this time of each other were meant to come together.
const TOGETHER_SECONDS: f64 = 1.0;

pub(crate) struct Faults<'run> {
    /// In the order in which they began, or else in that of the plan.
    pub(crate) all: Vec<Fault<'run>>,
    /// How many later faults a long run does not list.
    pub(crate) omitted: u64,
    /// All faults by kind, if there are too many to list.
    pub(crate) by_kind: Vec<FaultsOfKind<'run>>,
    /// Whether every fault that began had waited for the sale, so that the tickets sold say more about it than the time.
    pub(crate) is_timed_by_sales: bool,
    /// What the concurrency at a fault is counted in.
    pub(crate) in_flight_unit: Unit,
    /// Whether the load was a crowd. Fans keep arriving during a fault, so its peak in flight says more than the count at its start.
    pub(crate) meet_crowd: bool,
    /// The failed operations that no fault explains.
    pub(crate) unexplained_failures: u64,
}

pub(crate) struct Fault<'run> {
    /// From 1.
    pub(crate) number: usize,
    pub(crate) kind: &'run FaultKind,
    /// `kill leader m2`, `partition m1`, `kill majority (m1, m3)`.
    pub(crate) name: &'run str,
    /// The target from the scenario, such as `leader`.
    pub(crate) target: &'run str,
    pub(crate) members: &'run [String],
    pub(crate) instances: &'run [String],
    pub(crate) is_aimed_at_leader: bool,
    /// The steps of an upgrade have a table of their own.
    pub(crate) is_upgrade_step: bool,
    /// None if it was not injected.
    pub(crate) start_seconds: Option<f64>,
    /// None if it was not healed.
    pub(crate) end_seconds: Option<f64>,
    pub(crate) tickets_sold: Option<u64>,
    pub(crate) held_seconds: Option<f64>,
    pub(crate) in_flight: Option<InFlight>,
    pub(crate) in_flight_peak: Option<InFlight>,
    /// If it is a maintenance step, how long that took and what it achieved.
    pub(crate) step: Option<(f64, &'run str)>,
    pub(crate) without_leader: Option<Outage>,
    /// None if it was not injected, or had no effect. An ordinary gap between two writes is not the cost of a fault that did nothing.
    pub(crate) cost: Option<Cost>,
    /// What it cost, in full.
    pub(crate) availability: Option<&'run AvailabilityResult>,
    pub(crate) recovery: Option<Recovery>,
    pub(crate) has_recovered_slowly: bool,
    pub(crate) failed_operations: Option<u64>,
    /// The operations that were never sent in its time. They harm buyers as much as those that failed.
    pub(crate) shed_operations: u64,
    /// Whether it was injected but tested nothing.
    pub(crate) is_idle: bool,
    /// What was done, or why nothing was.
    pub(crate) what_happened: &'run str,
    pub(crate) effects: &'run [String],
    pub(crate) remarks: Vec<Remark<'run>>,
    /// What was done and what it caused, each with its time.
    pub(crate) events: Vec<(f64, &'run str)>,
}

/// The outages of a fault. One is missing if no such request was sent.
#[derive(Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) writes: Option<Outage>,
    pub(crate) reads: Option<Outage>,
}

#[derive(Clone, Copy)]
pub(crate) struct Remark<'run> {
    pub(crate) kind: RemarkKind,
    pub(crate) text: &'run str,
    /// Whether one of the reasons for the verdict quotes it.
    pub(crate) is_in_verdict: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemarkKind {
    /// What a maintenance step achieved.
    Step,
    /// How far the sale had come.
    SalePoint,
    /// Why it was not injected, or what did not recover.
    Trouble,
    /// Why it tested nothing, or only the recovery from it.
    Untested,
}

pub(crate) struct FaultsOfKind<'run> {
    pub(crate) totals: &'run FaultKindResult,
    pub(crate) write_outage: Option<Outage>,
}

/// The outages of the whole load.
pub(crate) struct Availability<'run> {
    pub(crate) whole: &'run LoadAvailability,
    /// Whether these outages come from a web shop's requests to etcd, rather than from the buyers' orders.
    pub(crate) is_of_web_shop: bool,
    /// How many operations failed, if that differs from the failed requests.
    pub(crate) failed_operations: Option<u64>,
    /// The longest write outage and when it began, unless it is only an ordinary gap.
    pub(crate) write_outage: Option<(Outage, f64)>,
}

impl<'run> Fault<'run> {
    /// A fault as it is described, with its times counted from `origin_seconds`.
    fn new(number: usize, fault: &'run FaultResult, origin_seconds: f64) -> Self {
        let trouble = fault.trouble.as_deref().filter(|_| fault.start_seconds.is_none());
        Self {
            number,
            kind: &fault.kind,
            name: &fault.name,
            target: &fault.target,
            members: &fault.members,
            instances: &fault.instances,
            is_aimed_at_leader: fault.is_aimed_at_leader,
            is_upgrade_step: false,
            start_seconds: fault.start_seconds.map(|start| origin_seconds + start),
            end_seconds: fault.end_seconds.map(|end| origin_seconds + end),
            tickets_sold: fault.tickets_sold,
            held_seconds: fault.held_seconds,
            in_flight: fault.in_flight,
            in_flight_peak: fault.in_flight_peak,
            step: fault.step.as_ref().map(|step| (step.seconds, step.summary.as_str())),
            without_leader: fault.without_leader(),
            cost: None,
            availability: fault.availability.as_ref(),
            recovery: fault.recovery,
            has_recovered_slowly: false,
            failed_operations: fault.failed_operations,
            shed_operations: fault.shed_operations,
            is_idle: fault.untested.is_some(),
            what_happened: trouble.unwrap_or(&fault.what_happened),
            effects: &fault.effects,
            remarks: Vec::new(),
            events: fault.events.iter().map(|event| (origin_seconds + event.at_seconds, event.text.as_str())).collect(),
        }
    }

    /// The faults of a run that may not have a result yet. Their costs are not known.
    pub(crate) fn of_timeline(timeline: &'run Timeline) -> Vec<Self> {
        let faults = (1..).zip(&timeline.faults).map(|(number, fault)| Self {
            start_seconds: fault.from.map(ticketcd_history::seconds),
            end_seconds: fault.until.map(ticketcd_history::seconds),
            ..Self::new(number, &fault.described, 0.0)
        });
        faults.collect()
    }

    pub(crate) fn has_trouble(&self) -> bool {
        self.remarks.iter().any(|remark| remark.kind == RemarkKind::Trouble)
    }
}

/// A fault that is added during the run gets its number after all planned ones, even if it comes before them.
fn in_time_order<'run>(faults: impl Iterator<Item = Fault<'run>>) -> Vec<Fault<'run>> {
    let mut ordered: Vec<Fault<'run>> = Vec::new();
    for fault in faults {
        let is_later =
            |other: &Fault<'_>| other.start_seconds.zip(fault.start_seconds).is_some_and(|(other, own)| other > own + TOGETHER_SECONDS);
        let place = ordered.iter().position(is_later).unwrap_or(ordered.len());
        ordered.insert(place, fault);
    }
    ordered
}

impl Faults<'_> {
    /// The concurrency that a fault met, in `in_flight_unit`.
    pub(crate) fn in_flight(&self, fault: &Fault<'_>) -> Option<u64> {
        let in_flight = if self.meet_crowd { fault.in_flight_peak } else { fault.in_flight };
        in_flight.map(self.in_flight_unit.count)
    }

    pub(crate) fn any_injected(&self) -> bool {
        self.all.iter().any(|fault| fault.start_seconds.is_some())
    }
}

impl<'run> Facts<'run> {
    pub(crate) fn faults(self) -> Faults<'run> {
        let result = self.result;
        let mut begun = result.faults.iter().filter(|fault| fault.start_seconds.is_some()).peekable();
        let of_kind = |totals: &'run FaultKindResult| FaultsOfKind { totals, write_outage: totals.write_outage };
        Faults {
            all: in_time_order((1..).zip(&result.faults).map(|(number, fault)| self.fault(number, fault))),
            omitted: result.omitted.faults,
            by_kind: result.fault_kinds.iter().map(of_kind).collect(),
            is_timed_by_sales: begun.peek().is_some() && begun.all(|fault| fault.tickets_sold.is_some()),
            in_flight_unit: Unit::of(result.sources(), result.is_sale()),
            meet_crowd: self.has_crowd(),
            unexplained_failures: result.unexplained_failures(),
        }
    }

    fn fault(self, number: usize, fault: &'run FaultResult) -> Fault<'run> {
        let result = self.result;
        let has_done_nothing = fault.untested.is_some() && fault.failed_operations == Some(0);
        let cost = |cost: &AvailabilityResult| Cost { writes: cost.outage(Access::Write), reads: cost.outage(Access::Read) };
        // Every member needs a moment to start and to find the leader. One that takes longer had to catch up. A sale saturates its members.
        let slow_seconds = if result.is_sale() { 5.0 } else { 1.0 };
        Fault {
            is_upgrade_step: result.upgrade.iter().any(|step| step.fault == number),
            cost: if has_done_nothing { None } else { fault.availability.as_ref().map(cost) },
            has_recovered_slowly: fault.recovery.is_some_and(|recovery| recovery.seconds >= slow_seconds),
            remarks: self.remarks(number, fault),
            ..Fault::new(number, fault, result.load.began_seconds)
        }
    }

    fn remarks(self, number: usize, fault: &'run FaultResult) -> Vec<Remark<'run>> {
        let is_trouble_in_verdict = self.result.about.reasons.contains(&About::FaultTrouble(number));
        let remark = |(kind, text): (RemarkKind, Option<&'run str>)| {
            Some(Remark { kind, text: text?, is_in_verdict: kind == RemarkKind::Trouble && is_trouble_in_verdict })
        };
        let texts = [
            (RemarkKind::Step, fault.step_summary()),
            (RemarkKind::SalePoint, fault.sale_point.as_deref()),
            (RemarkKind::Trouble, fault.trouble.as_deref()),
            (RemarkKind::Untested, fault.why_untested()),
        ];
        texts.into_iter().filter_map(remark).collect()
    }

    /// None if the load sent no request.
    pub(crate) fn availability(self) -> Option<Availability<'run>> {
        let result = self.result;
        let availability = result.availability.as_ref()?;
        let whole = &availability.whole;
        let failed = result.load.failed_operations;
        // Buyers also stop writing while they think or hold a lock, so a gap in a sale needs a sign that the cluster was in trouble.
        let is_calm = result.faults.is_empty() && whole.failed_requests == 0 && whole.without_leader().is_none();
        let outage = whole.write_outage.filter(|outage| !is_calm || !result.is_sale() && outage.seconds >= STALL_SECONDS);
        Some(Availability {
            whole: availability,
            is_of_web_shop: self.has_orders_over_http(),
            failed_operations: (whole.failed_requests > 0 && whole.failed_requests != failed).then_some(failed),
            write_outage: outage.map(|outage| (outage, result.load.began_seconds + outage.start_seconds)),
        })
    }

    /// The longest write outage that a fault caused, in seconds.
    pub fn longest_write_outage_seconds(self) -> Option<f64> {
        let result = self.result;
        // A slow link stops nothing.
        let faults = result.faults.iter().filter(|fault| fault.kind != FaultKind::Latency);
        let outages: Vec<Outage> =
            faults.filter_map(|fault| fault.availability_during.as_ref().or(fault.availability.as_ref())?.write_outage).collect();
        let have_ended = outages.iter().all(|outage| !outage.is_lower_bound);
        outages.iter().map(|outage| outage.seconds).max_by(f64::total_cmp).filter(|_| have_ended)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::result::RunResult;

    #[test]
    fn faults_are_listed_as_they_came_unless_they_came_together() {
        let faults = [Some(5.01), Some(5.0), None, Some(2.0)].map(|start_seconds| FaultResult { start_seconds, ..FaultResult::default() });
        let result = RunResult { faults: faults.into(), ..RunResult::default() };
        let numbers: Vec<usize> = Facts::from(&result).faults().all.iter().map(|fault| fault.number).collect();
        assert_eq!(numbers, [4, 1, 2, 3]);
    }

    #[test]
    fn the_time_in_which_nobody_tried_to_buy_is_no_pause_of_sales() {
        let pause = |is_lower_bound| {
            let write_outage = Some(Outage { start_seconds: 1.0, seconds: 1.1, is_lower_bound, is_upper_bound: false });
            let availability = Some(AvailabilityResult { write_outage, ..AvailabilityResult::default() });
            let kill = FaultResult { kind: "kill".into(), without_sales_seconds: Some(14.6), availability, ..FaultResult::default() };
            Facts::from(&RunResult { faults: vec![kill], ..RunResult::default() }).longest_write_outage_seconds()
        };
        assert_eq!([pause(false), pause(true)], [Some(1.1), None]);
    }
}
