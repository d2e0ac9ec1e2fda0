//! What a verdict covers: which guarantees a run exercised under which faults, and which it did not.
//!
//! A guarantee was exercised if the load made a request that relies on it, etcd responded, and its check reached a verdict. It was
//! exercised under a fault if such a response came while the fault was in force, or within a second of it: no request succeeds while all
//! members are down, and what counts then are those right before and after.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::Nanos;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome};
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::fault::{FaultAction, FaultEffect};
use ticketcd_history::maintenance::MaintenanceRequest;
use ticketcd_history::names::{CheckName, FaultKind};
use ticketcd_history::request::{Range, Request, TxnOp};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_judge::etcd::compaction::AUTOMATIC_COMPACTIONS;
use ticketcd_judge::etcd::leases::EXPIRIES_JUDGED;
use ticketcd_judge::not_checked::{self, NotChecked};

use crate::measuring::calls::CallStep;
use crate::measuring::coverage_points::CoveragePoint;
use crate::measuring::spool::Spool;
use crate::measuring::traffic::Class;
use crate::measuring::windows::{FaultHistory, SECOND};

/// The resolution in which responses are related to faults.
const SLOT: Nanos = SECOND / 10;

/// The faults that are named when a run lacks them: each reaches bugs that no other one does.
const MAIN_FAULTS: [FaultKind; 4] = [FaultKind::Kill, FaultKind::Pause, FaultKind::Partition, FaultKind::PowerLoss];

/// Something that etcd or the shop guarantees, and that a load may or may not rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Guarantee {
    /// No ticket is oversold, and every acknowledged order is there once.
    TicketSale,
    /// An acknowledged write is applied once, and stays.
    Writes,
    /// A transaction takes the branch that its compares determine.
    Compares,
    /// A read sees everything that was acknowledged before it.
    LinearizableReads,
    /// A read from one member's state is right for its revision.
    SerializableReads,
    /// A read of an old revision shows that revision.
    HistoricalReads,
    /// The chunks of a `RangeStream` are one revision.
    RangeStream,
    /// A client's watch receives every event once, in order.
    Watches,
    /// A lease lives for its TTL, and a revocation deletes its keys.
    Leases,
    /// A lease that is not renewed expires.
    LeaseExpiry,
    /// A lock has one holder.
    Locks,
    /// A compaction discards what was requested, and no more.
    Compaction,
    /// A request is rejected exactly when it must be.
    Errors,
    /// All members have the same content in the end.
    Replicas,
    /// An election has one leader.
    Elections,
    /// A user can do exactly what the roles permit.
    Permissions,
    /// An alarm holds until it is disarmed.
    Alarms,
    /// The messages between members follow the rules of Raft. This needs `cluster.record_protocol`.
    Raft,
    /// A member syncs its WAL before it acknowledges anything. This needs `cluster.record_protocol` and FUSE.
    Wal,
}

/// A set of guarantees, a bit for each.
type Guarantees = u32;

impl Guarantee {
    variant_table!(fn name_and_check() -> (&'static str, CheckName) {
        TicketSale => ("ticket sales", CheckName::Oversell),
        Writes => ("writes", CheckName::Authorship),
        Compares => ("compares", CheckName::Branch),
        LinearizableReads => ("linearizable reads", CheckName::RealTime),
        SerializableReads => ("serializable reads", CheckName::Reads),
        HistoricalReads => ("historical reads", CheckName::Reads),
        RangeStream => ("RangeStream", CheckName::Reads),
        Watches => ("watches", CheckName::Watch),
        Leases => ("leases", CheckName::Leases),
        LeaseExpiry => ("lease expiry", CheckName::Leases),
        Locks => ("locks", CheckName::Exclusion),
        Compaction => ("compaction", CheckName::Compaction),
        Errors => ("API errors", CheckName::Errors),
        Replicas => ("member consistency", CheckName::Replicas),
        Elections => ("the election API", CheckName::Exclusion),
        Permissions => ("permissions", CheckName::Authorization),
        Alarms => ("alarms", CheckName::Alarms),
        Raft => ("the Raft protocol", CheckName::Raft),
        Wal => ("WAL durability", CheckName::Durability),
    });

    fn bit(self) -> Guarantees {
        1 << self as u32
    }

    fn is_in(self, guarantees: Guarantees) -> bool {
        guarantees & self.bit() != 0
    }

    pub(crate) fn name(self) -> &'static str {
        self.name_and_check().0
    }
}

/// What a verdict covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Coverage {
    /// The guarantees that were exercised.
    pub exercised: Vec<Exercised>,
    /// Those that were not: the verdict says nothing about them.
    pub not_exercised: Vec<Guarantee>,
    /// Of these, the guarantees that the load relied on, but whose check could not run or reached no verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_but_unchecked: Vec<Guarantee>,
    /// The kinds of faults that took effect during the load: `kill`, `partition`, …
    pub faults: BTreeSet<FaultKind>,
    /// Those of `kill`, `pause`, `partition` and `power_loss` that did not.
    pub faults_not_injected: Vec<FaultKind>,
    /// The situations that the history or the members' logs prove.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[serde(rename = "situations")]
    pub coverage_points: BTreeSet<CoveragePoint>,
    /// The situations of a sale that the scenario lists under `reaches`, and that this run did not reach.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missed_situations: BTreeSet<CoveragePoint>,
    /// The crash points of each operation that the fault `crash_points` interrupted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub crash_points: BTreeMap<String, CrashPoints>,
    /// The checks that could not have found anything, each with the reason. They have no entry in `checks`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_checked: Vec<NotChecked>,
    /// On a cluster that others use too, the prefix of the only keys that were checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_prefix: Option<String>,
}

/// The steps that an operation takes on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CrashPoints {
    /// The steps that were seen, such as `sync 2 of the WAL`.
    pub found: BTreeSet<String>,
    /// The steps before which a member crashed, and after which it was restarted and audited.
    pub covered: BTreeSet<String>,
}

fn crash_points(faults: &[FaultHistory]) -> BTreeMap<String, CrashPoints> {
    let mut by_operation: BTreeMap<String, CrashPoints> = BTreeMap::new();
    for fault in faults {
        let Some(FaultAction::CrashPoint { operation, step, steps, .. }) = fault.actions.first() else { continue };
        let points = by_operation.entry(operation.clone()).or_default();
        points.found.extend(steps.iter().cloned());
        let was_audited = fault.effects.iter().any(|effect| matches!(effect, FaultEffect::HashCompared { .. }));
        if was_audited {
            points.covered.insert(step.clone());
        }
    }
    by_operation
}

/// A guarantee that was exercised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exercised {
    /// The guarantee.
    pub guarantee: Guarantee,
    /// The kinds of faults under which it was; empty if only without faults.
    pub faults: BTreeSet<FaultKind>,
}

impl Coverage {
    fn new(exercised: BTreeMap<Guarantee, BTreeSet<FaultKind>>, faults: BTreeSet<FaultKind>) -> Self {
        Self {
            not_exercised: Guarantee::all().filter(|guarantee| !exercised.contains_key(guarantee)).collect(),
            exercised: exercised.into_iter().map(|(guarantee, faults)| Exercised { guarantee, faults }).collect(),
            faults_not_injected: MAIN_FAULTS.into_iter().filter(|kind| !faults.contains(kind)).collect(),
            faults,
            ..Self::default()
        }
    }

    /// What two runs cover together. Idle checks and the prefix belong to a single run, and are left out.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let mut exercised: BTreeMap<Guarantee, BTreeSet<FaultKind>> = BTreeMap::new();
        for one in self.exercised.iter().chain(&other.exercised) {
            exercised.entry(one.guarantee).or_default().extend(one.faults.iter().cloned());
        }
        let mut crash_points = self.crash_points.clone();
        for (operation, CrashPoints { found, covered }) in &other.crash_points {
            let points = crash_points.entry(operation.clone()).or_default();
            *points = CrashPoints { found: &points.found | found, covered: &points.covered | covered };
        }
        let coverage_points = &self.coverage_points | &other.coverage_points;
        Self { coverage_points, crash_points, ..Self::new(exercised, &self.faults | &other.faults) }
    }

    pub(crate) fn has(&self, guarantee: Guarantee) -> bool {
        self.exercised.iter().any(|exercised| exercised.guarantee == guarantee)
    }
}

/// When the load relied on each guarantee.
#[derive(Default)]
pub(crate) struct Reliance {
    /// A user's program places no orders: any of its writes may be a sale, and the check knows whether there were any.
    pub(crate) writes_may_be_sales: bool,
    slots: Spool<(Nanos, Guarantees)>,
}

impl Reliance {
    pub(crate) fn observe(&mut self, event: &Event, class: Option<Class>, step: Option<&CallStep<'_>>) {
        if let Some(CallStep::Returned { call, returned }) = step
            && call.class.earns_coverage()
        {
            self.note_response(&call.invoke.request, returned);
        }
        match event {
            Event::OrderClosed(OrderClosed { done, outcome: OrderOutcome::Sold { .. }, .. }) => {
                self.note(*done, Guarantee::TicketSale.bit())
            }
            Event::WatchBatch(WatchBatch { at, body: WatchBody::Events(_), .. }) if class.is_none_or(Class::earns_coverage) => {
                self.note(*at, Guarantee::Watches.bit())
            }
            _ => {}
        }
    }

    fn note_response(&mut self, request: &Request, returned: &Return) {
        let CallOutcome::Ok(response) = &returned.outcome else {
            if returned.outcome.api_error().is_some() {
                self.note(returned.done, Guarantee::Errors.bit());
            }
            return;
        };
        let mut guarantees = relied_on(request);
        if response.wrote() {
            guarantees |= Guarantee::Writes.bit();
        }
        if self.writes_may_be_sales && request.may_write() {
            guarantees |= Guarantee::TicketSale.bit();
        }
        self.note(returned.done, guarantees);
    }

    /// Whether the load ever relied on a guarantee.
    #[cfg(test)]
    pub(crate) fn has(&self, guarantee: Guarantee) -> bool {
        guarantee.is_in(self.between(0, Nanos::MAX))
    }

    fn note(&mut self, at: Nanos, guarantees: Guarantees) {
        *self.slots.slot(at / SLOT) |= guarantees;
    }

    fn between(&self, from: Nanos, until: Nanos) -> Guarantees {
        self.slots.range(from / SLOT..=until.max(from) / SLOT).fold(0, |all, (_, guarantees)| all | guarantees)
    }

    /// Works out what a run covers. Checks that passed without any evidence are removed from `findings`, and listed as not checked.
    pub(crate) fn conclude(&self, info: &RunInfo, findings: &mut Vec<Finding>, faults: &[FaultHistory]) -> Coverage {
        let not_checked = not_checked::set_aside(info, findings);
        let key_prefix = (info.is_shared() && !info.prefix.is_empty()).then(|| info.prefix.clone());
        Coverage { not_checked, key_prefix, crash_points: crash_points(faults), ..self.coverage(findings, faults) }
    }

    fn coverage(&self, findings: &[Finding], faults: &[FaultHistory]) -> Coverage {
        let used_by_load = self.between(0, Nanos::MAX);
        let tested_faults: Vec<TestedFault> = faults.iter().filter_map(|fault| self.tested_fault(fault)).collect();

        let mut exercised = BTreeMap::new();
        for guarantee in Guarantee::all() {
            let (_, check) = guarantee.name_and_check();
            let conclusive = findings.iter().find(|finding| finding.check() == check && finding.verdict != Verdict::Unknown);
            let Some(finding) = conclusive else { continue };
            // Only the check knows which deletions were expiries. It judges their lateness between faults.
            let has_expiries = guarantee == Guarantee::LeaseExpiry && finding.count(&EXPIRIES_JUDGED) > Some(0);
            let has_automatic_compactions = finding.count(&AUTOMATIC_COMPACTIONS) > Some(0);
            if has_expiries || has_automatic_compactions || guarantee.is_in(used_by_load | needing_no_load()) {
                let under = tested_faults.iter().filter(|fault| guarantee.is_in(fault.relied_on));
                exercised.insert(guarantee, under.map(|fault| fault.kind.clone()).collect());
            }
        }

        let coverage = Coverage::new(exercised, tested_faults.into_iter().map(|fault| fault.kind).collect());
        let used_but_unchecked = coverage.not_exercised.iter().copied().filter(|guarantee| guarantee.is_in(used_by_load)).collect();
        Coverage { used_but_unchecked, ..coverage }
    }

    /// `None` if the fault was not injected or had no effect.
    fn tested_fault(&self, fault: &FaultHistory) -> Option<TestedFault> {
        if !fault.was_tested() {
            return None;
        }
        let from = fault.from?.saturating_sub(SECOND);
        let until = fault.ended.map_or(Nanos::MAX, |ended| ended.saturating_add(SECOND));
        let mut relied_on = self.between(from, until) | needing_no_load();
        if fault.is_after_sale {
            relied_on &= !Guarantee::TicketSale.bit();
        }
        Some(TestedFault { kind: fault.described.kind.clone(), relied_on })
    }
}

/// A fault that took effect, and the guarantees that the run relied on while it was active or within a second of it.
struct TestedFault {
    kind: FaultKind,
    relied_on: Guarantees,
}

/// The guarantees that a run exercises whatever its load does: the audit follows every fault, and the protocol is recorded throughout.
fn needing_no_load() -> Guarantees {
    Guarantee::Replicas.bit() | Guarantee::Raft.bit() | Guarantee::Wal.bit()
}

/// The guarantees that a request relies on, apart from those about writes. Whether it wrote anything depends on its response.
fn relied_on(request: &Request) -> Guarantees {
    match request {
        Request::Range(range) => read(range, range.serializable),
        Request::Txn(txn) => {
            let is_local = !request.is_linearizable();
            let of_operation = |operation: &TxnOp| if let TxnOp::Range(range) = operation { read(range, is_local) } else { 0 };
            let compares = if txn.compares.is_empty() { 0 } else { Guarantee::Compares.bit() };
            txn.success.iter().map(of_operation).fold(compares, |all, one| all | one)
        }
        Request::Compact(_) => Guarantee::Compaction.bit(),
        Request::LeaseGrant { .. } | Request::LeaseKeepAlive { .. } | Request::LeaseRevoke { .. } => Guarantee::Leases.bit(),
        Request::Lock { .. } => Guarantee::Locks.bit(),
        Request::Election(_) => Guarantee::Elections.bit(),
        Request::Auth(request) if request.changes_roles() => Guarantee::Permissions.bit(),
        Request::Maintenance(MaintenanceRequest::Alarm(_)) => Guarantee::Alarms.bit(),
        _ => 0,
    }
}

fn read(range: &Range, is_local: bool) -> Guarantees {
    let mode = match (range.revision, is_local) {
        (1.., _) => Guarantee::HistoricalReads,
        (_, true) => Guarantee::SerializableReads,
        (_, false) => Guarantee::LinearizableReads,
    };
    if range.stream { mode.bit() | Guarantee::RangeStream.bit() } else { mode.bit() }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::call::{CallId, Invoke};
    use ticketcd_history::event::{Phase, PhaseBegan};
    use ticketcd_history::request::{Put, RangeResponse, Response, ResponseBody};

    use super::*;
    use crate::measuring::statistics::Statistics;
    use crate::measuring::windows::FaultResult;
    use crate::testing::found_by_ledger;

    fn call(statistics: &mut Statistics, second: u64, purpose: Purpose, request: Request, body: ResponseBody) {
        let id = CallId { worker: 1, sequence: 1 };
        let at = second * SECOND;
        statistics.observe(&Event::Invoke(Invoke { id, member: MemberIndex(0), sent: at, purpose, orders: Vec::new(), request }));
        let outcome = CallOutcome::Ok(Response { member_id: 1, revision: 2, raft_term: 2, body });
        statistics.observe(&Event::Return(Return { id, done: at, outcome, retried: false }));
    }

    /// Puts at 5 s, a read at 20 s, and a kill from 4 s to 6 s. The other reads are ticketcd's own.
    fn covered(reads: Verdict) -> Coverage {
        let mut statistics = Statistics::default();
        let found = || ResponseBody::Range(RangeResponse::default());
        call(&mut statistics, 1, Purpose::Seed, Request::Range(Range { serializable: true, ..Range::default() }), found());
        call(&mut statistics, 5, Purpose::Put, Request::Put(Put::default()), ResponseBody::Put { prev_kv: None });
        call(&mut statistics, 20, Purpose::Range, Request::Range(Range::default()), found());
        statistics.observe(&Event::Phase(PhaseBegan { phase: Phase::LoadOver, at: 21 * SECOND }));
        call(&mut statistics, 22, Purpose::Range, Request::Range(Range { serializable: true, ..Range::default() }), found());
        let finding = |(name, verdict): (&str, _)| Finding { name: name.to_owned(), verdict, ..found_by_ledger("", "") };
        let findings =
            [("authorship", Verdict::Pass), ("real_time", reads), ("reads", Verdict::Pass), ("watch", Verdict::Pass)].map(finding);
        let fault = |kind: &str, from| FaultHistory {
            described: FaultResult { kind: kind.into(), ..FaultResult::default() },
            from,
            ended: Some(6 * SECOND),
            ..FaultHistory::default()
        };
        statistics.reliance.coverage(&findings, &[fault("kill", Some(4 * SECOND)), fault("power_loss", None)])
    }

    #[test]
    fn a_guarantee_counts_under_the_faults_that_its_responses_met() {
        let lines = covered(Verdict::Pass).lines();
        assert_eq!(
            lines[0],
            ("Tested", "Under kills, the load exercised writes. Without faults, the load exercised linearizable reads.".to_owned())
        );
        assert!(lines[1].1.starts_with("The verdict does not cover ticket sales, compares, serializable reads, "), "{lines:?}");
        let end = "the Raft protocol or WAL durability. No pauses, partitions or power losses were tested.";
        assert!(lines[1].1.contains("the election API") && lines[1].1.ends_with(end), "{lines:?}");
        assert_eq!(covered(Verdict::Pass).summary().unwrap(), "The load did not exercise watches, leases, locks or permissions.");
    }

    #[test]
    fn a_check_without_a_verdict_covers_nothing_until_another_run_does() {
        let unknown = covered(Verdict::Unknown);
        assert!(unknown.not_exercised.contains(&Guarantee::LinearizableReads));
        assert!(unknown.summary().unwrap().ends_with("permissions. The load used linearizable reads, but they could not be checked."));
        assert_eq!(unknown.union(&covered(Verdict::Pass)), covered(Verdict::Pass));
    }

    #[test]
    fn every_guarantee_names_a_check_that_exists() {
        let checks = ticketcd_judge::checks::check_names();
        for guarantee in Guarantee::all() {
            assert!(checks.iter().any(|name| *name == guarantee.name_and_check().1.as_str()), "{guarantee:?}");
        }
    }
}
