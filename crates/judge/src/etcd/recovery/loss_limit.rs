//! The limit of what a disaster recovery may lose: never a revision that the member it starts from had already served.
//!
//! A member serves a revision only after it has written it to its backend. A snapshot commits the backend first (`Snapshot` in etcd's
//! `storage/backend/backend.go`). A clean shutdown commits the backend too, and syncs the WAL with its commit index (`Close` in
//! `storage/wal/wal.go`), and `--force-new-cluster` discards only the entries above that index.
//!
//! Only what the *same process* served counts. Other members may be ahead of it. And etcd does not sync the commit index by itself, so a
//! member that was killed may come back behind what it had served, and stay there if it finds no leader.

use std::collections::{BTreeMap, VecDeque};

use rustc_hash::FxHashMap;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange, MemberEvent, MemberSample};
use ticketcd_history::fault::{FaultAction, FaultEffect, FaultTarget, RecoveryStep};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::names::FaultKind;
use ticketcd_history::request::ResponseBody;
use ticketcd_history::watch::WatchBody;
use ticketcd_history::{MemberIndex, Nanos, Revision, seconds};

use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::End;
use crate::core::verdict::Anomaly;

pub(super) static STALE_SNAPSHOT: AnomalyKind = AnomalyKind::new(
    "stale_snapshot",
    "A snapshot lacks a revision that its member had served before the snapshot was requested, so a restore would lose too much.",
)
.undetectable_if_shared("disaster recovery is not rehearsed there");
pub(super) static SURVIVOR_LOST_WRITES: AnomalyKind = AnomalyKind::new(
    "survivor_lost_writes",
    "A member was shut down cleanly and restarted with `--force-new-cluster`, and then lacked a revision that it had served before.",
)
.undetectable_if_shared("disaster recovery is not rehearsed there");

/// How many served revisions are remembered for each member. A snapshot during which it serves more is not judged.
const SERVED_MAX: usize = 1 << 18;

/// etcd ends a clean shutdown by sending itself the signal again, or with 0 if it is the first process of a container.
const CLEAN_EXITS: [ProcessExit; 2] = [ProcessExit::Signal(15), ProcessExit::Code(0)];

#[derive(Default)]
pub(super) struct LossLimit {
    /// Whether a step is planned that this rule judges. Other runs don't pay for it.
    is_needed: bool,
    processes: BTreeMap<MemberIndex, Process>,
    /// The member of each open watch, and when the watch was requested.
    watches: FxHashMap<u32, (MemberIndex, Nanos)>,
    /// The processes that exited cleanly: their member, when they exited, and the last revision that they served.
    clean_exits: Vec<(MemberIndex, Nanos, Served)>,
    /// For each fault that saved a snapshot: its member, when it was requested, and what it must contain.
    requests: BTreeMap<u32, (MemberIndex, Nanos, Served)>,
    /// The revision of each fault's snapshot.
    snapshots: BTreeMap<u32, Revision>,
}

/// The running process of a member.
struct Process {
    started: Nanos,
    /// In the order of their revisions.
    served: VecDeque<Served>,
}

/// A revision, and when it was received from a member.
#[derive(Clone, Copy)]
struct Served {
    revision: Revision,
    at: Nanos,
}

impl LossLimit {
    pub(super) fn event(&mut self, event: &Event) {
        match event {
            Event::Fault(event) => self.fault(event),
            Event::Member(event) => self.member(event),
            Event::Sample(MemberSample { member, at, took, status: Some(status) }) => {
                self.serve(*member, at.saturating_sub(*took), Served { revision: status.revision, at: *at });
            }
            Event::WatchOpened(opened) => drop(self.watches.insert(opened.subscription, (opened.member, opened.at))),
            Event::WatchClosed(closed) => drop(self.watches.remove(&closed.subscription)),
            Event::WatchBatch(batch) if self.is_needed => {
                if let WatchBody::Events(events) = &batch.body
                    && let Some((last, &(member, opened))) = events.last().zip(self.watches.get(&batch.subscription))
                {
                    self.serve(member, opened, Served { revision: last.kv.mod_revision, at: batch.at });
                }
            }
            _ => {}
        }
    }

    pub(super) fn call(&mut self, invoke: &Invoke, returned: &Return) {
        // Other responses, such as those about leases, may come from the leader.
        if let CallOutcome::Ok(response) = &returned.outcome
            && let ResponseBody::Range(_) | ResponseBody::Put { .. } | ResponseBody::Delete { .. } | ResponseBody::Txn { .. } =
                response.body
        {
            self.serve(invoke.member, invoke.sent, Served { revision: response.revision, at: returned.done });
        }
    }

    /// A request that was sent before the process started may have reached the previous process, so it proves nothing.
    fn serve(&mut self, member: MemberIndex, sent: Nanos, served: Served) {
        if self.is_needed
            && let Some(process) = self.processes.get_mut(&member)
            && sent > process.started
            && process.served.back().is_none_or(|last| served.revision > last.revision)
        {
            if process.served.len() == SERVED_MAX {
                process.served.pop_front();
            }
            process.served.push_back(served);
        }
    }

    fn member(&mut self, &MemberEvent { member, at, ref change }: &MemberEvent) {
        match change {
            MemberChange::Started { .. } => drop(self.processes.insert(member, Process { started: at, served: VecDeque::new() })),
            MemberChange::Exited { exit, expected } => {
                let last = self.processes.remove(&member).and_then(|process| process.served_before(at));
                self.clean_exits.extend(last.filter(|_| *expected && CLEAN_EXITS.contains(exit)).map(|last| (member, at, last)));
            }
        }
    }

    fn fault(&mut self, event: &FaultEvent) {
        match &event.stage {
            FaultStage::Planned { kind, target, .. } => {
                self.is_needed |= *kind == FaultKind::SaveSnapshot || matches!(target, FaultTarget::Survivor(_));
            }
            // This is recorded once the snapshot is saved, with a time before its request.
            FaultStage::Injected { actions, .. } => {
                if let [FaultAction::Recovery { member, step: RecoveryStep::SaveSnapshot, .. }] = actions[..]
                    && let Some(served) = self.processes.get(&member).and_then(|process| process.served_before(event.at))
                {
                    self.requests.insert(event.fault, (member, event.at, served));
                }
            }
            FaultStage::Effect(FaultEffect::SnapshotSaved { revision, .. }) => drop(self.snapshots.insert(event.fault, *revision)),
            _ => {}
        }
    }

    pub(super) fn report(&self, end: &End<'_>, violations: &mut Anomalies) {
        for (fault, &(member, requested, served)) in &self.requests {
            if let Some(&saved) = self.snapshots.get(fault).filter(|saved| **saved < served.revision) {
                let what = format!("A snapshot that was requested from it at {:.3} s ends at revision {saved}.", seconds(requested));
                violations.add(&STALE_SNAPSHOT, requested, served.lost(member, saved, what));
            }
        }
        if let Some(restore) = end.restore
            && let Some(survivor) = restore.stopped_survivor
            && let Some(fault) = end.faults.iter().find(|fault| fault.fault == restore.fault)
            && let Some(&(_, exited, served)) = self.clean_exits.iter().find(|(member, at, _)| *member == survivor && *at >= fault.from)
            && restore.restore.kept < served.revision
        {
            let (when, kept) = (seconds(exited), restore.restore.kept);
            let what = format!("It was shut down cleanly at {when:.3} s, and came back at revision {kept} with --force-new-cluster.");
            violations.add(&SURVIVOR_LOST_WRITES, restore.at, served.lost(survivor, kept, what));
        }
    }
}

impl Process {
    fn served_before(&self, at: Nanos) -> Option<Served> {
        self.served.iter().rev().find(|served| served.at < at).copied()
    }
}

impl Served {
    /// The anomaly that this revision is lost, because only those up to `kept` remain.
    fn lost(self, member: MemberIndex, kept: Revision, what: String) -> Anomaly {
        let served = format!("{} had served revision {} at {:.3} s.", member.name(), self.revision, seconds(self.at));
        Anomaly { severity: self.revision.abs_diff(kept), revision: Some(self.revision), ..Anomaly::of_member(member, vec![served, what]) }
    }
}
