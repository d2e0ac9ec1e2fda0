//! What is around what was found: who read what, who wrote it, and how they crossed; the versions of a key that members have; what a
//! watch received against what was committed. For the diagrams and tables of the report page.

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::audit::{AuditPage, AuditStage};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryError;
use ticketcd_history::request::{KeyValue, Request, TxnOp};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchOpened, WatchRole};
use ticketcd_history::{Blob, KeyRange, MemberIndex, Nanos, OrderId, OrderKey, Revision};
use ticketcd_judge::core::restores::read_again;
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding};

use crate::deciding::result::groups;
use crate::measuring::buyer_names::BuyerNames;

/// Anomalies that get a diagram, at most: the first of each kind.
const ANOMALIES_MAX: usize = 8;

/// Orders of one anomaly that are followed, at most.
const ORDERS_MAX: usize = 4;

/// Calls of one anomaly, at most.
const CALLS_MAX: usize = 24;

/// How far from the moment of an anomaly a call may be, where the anomaly names keys and no orders.
const NEAR: Nanos = 150_000_000;

/// Keys of one anomaly whose versions are compared, at most.
const KEYS_MAX: usize = 4;

/// Changes up to the revision of an anomaly that are held against what a watch received, and changes after it, at most.
const BEFORE_MAX: usize = 8;
const AFTER_MAX: usize = 5;

/// Deliveries of one change that are listed, at most.
const DELIVERIES_MAX: usize = 4;

/// What a call does to the key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    Read,
    /// It may write.
    Write,
    /// Of a lease or a lock.
    Lease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    /// It is known to have written this revision.
    Wrote(Revision),
    /// It got any other response, with this revision in its header.
    Responded(Revision),
    Refused,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub struct CallFact {
    /// Who made it, and its number.
    pub id: CallId,
    /// The member that it was sent to.
    pub member: MemberIndex,
    /// The first order that it would execute.
    order: Option<OrderKey>,
    pub kind: CallKind,
    pub sent: Nanos,
    /// When it ended, if it did.
    pub done: Option<Nanos>,
    pub end: CallEnd,
}

/// A key as one revision leaves it: none when it is deleted.
pub type Change = Option<KeyValue>;

/// Where a version of a key was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A collector delivered it.
    Delivery,
    Audit(AuditStage),
}

#[derive(Debug)]
pub struct Version {
    /// The key-value; none when it is deleted, or not there.
    pub kv: Change,
    pub held_by: Vec<(MemberIndex, Source)>,
}

/// What a watch received around a revision.
#[derive(Debug)]
pub struct WatchDeliveries {
    pub opened: WatchOpened,
    /// The revision of the anomaly.
    pub around: Revision,
    /// The last revision that it received; 0 if it received none. What was committed later may have come after its end.
    pub received_until: Revision,
    /// The changes in its range, by revision and key.
    pub changes: BTreeMap<(Revision, String), DeliveryFact>,
}

/// A change of a key, committed or delivered.
#[derive(Debug, Default)]
pub struct DeliveryFact {
    /// What was committed by the collectors; none when they show nothing.
    pub committed: Option<Change>,
    /// What the watch received, and when.
    pub delivered: Vec<(Nanos, Change)>,
}

/// What is around one anomaly.
#[derive(Debug, Default)]
pub struct Surroundings {
    pub check: String,
    pub kind: String,
    anomaly: Anomaly,
    /// Those of its orders that are followed.
    orders: Vec<OrderKey>,
    /// The calls, in the order in which they were sent.
    pub calls: Vec<CallFact>,
    /// The versions of its keys, where members have different ones.
    pub versions: BTreeMap<String, Vec<Version>>,
    audited: Vec<(MemberIndex, Source)>,
    /// What the watch received that it is about.
    pub deliveries: Option<WatchDeliveries>,
    pub(crate) buyer_names: BuyerNames,
}

pub struct Swimlane<'calls> {
    /// The buyer, where one of the calls is for an order.
    pub name: String,
    pub calls: Vec<&'calls CallFact>,
}

/// What is around what was found in a run. The record is read once more, because what to look for is known only afterwards; not
/// at all where nothing was found.
pub fn gather(directory: &Path, findings: &[Finding]) -> Result<Vec<Surroundings>, HistoryError> {
    // The first anomaly of each kind that counts in its own right.
    let causes = groups(findings).filter(|(_, group)| group.consequence_of.is_none());
    let mut all: Vec<Surroundings> = causes.filter_map(|(finding, group)| Surroundings::new(finding, group)).take(ANOMALIES_MAX).collect();
    if all.is_empty() {
        return Ok(all);
    }
    let replay = |observe: &mut dyn FnMut(&Event)| read_again(directory, &mut |events| events.iter().for_each(&mut *observe));
    if all.iter().any(|around| around.anomaly.watch.is_some()) {
        // A watch may receive changes that were committed before it was opened.
        replay(&mut |event| all.iter_mut().for_each(|around| around.find_watch(event)))?;
    }
    let mut last_calls: FxHashMap<u32, CallFact> = FxHashMap::default();
    let mut collectors: FxHashMap<u32, MemberIndex> = FxHashMap::default();
    replay(&mut |event| match event {
        Event::Invoke(invoke) => {
            let call = CallFact::of(invoke);
            let previous = last_calls.insert(invoke.id.worker, call);
            all.iter_mut().filter(|around| around.concerns(invoke)).for_each(|around| around.add_call(call, previous));
        }
        Event::Return(returned) => {
            let calls = all.iter_mut().flat_map(|around| &mut around.calls).chain(last_calls.get_mut(&returned.id.worker));
            calls.filter(|call| call.id == returned.id).for_each(|call| call.finish(returned));
        }
        Event::WatchOpened(opened) if opened.role == WatchRole::Collector => {
            collectors.insert(opened.subscription, opened.member);
        }
        Event::WatchBatch(batch) => all.iter_mut().for_each(|around| around.received(batch, collectors.get(&batch.subscription).copied())),
        Event::AuditPage(page) => all.iter_mut().for_each(|around| around.audit(page)),
        _ => {}
    })?;
    all.iter_mut().for_each(Surroundings::finish);
    Ok(all)
}

impl Surroundings {
    /// None when the anomaly names neither orders nor a watch nor keys at a moment.
    fn new(finding: &Finding, group: &AnomalyGroup) -> Option<Self> {
        let anomaly = group.first.clone();
        // The last ones are those that show it.
        let orders = anomaly.orders.iter().rev().filter_map(|order| order.parse::<OrderId>().ok());
        let orders: Vec<OrderKey> = orders.take(ORDERS_MAX).map(|order| order.key).collect();
        let has_place = anomaly.at_seconds.is_some() && !anomaly.keys.is_empty();
        let can_be_found = has_place || !orders.is_empty() || anomaly.watch.is_some();
        can_be_found.then(|| Self { check: finding.name.clone(), kind: group.kind.clone(), anomaly, orders, ..Self::default() })
    }

    /// From when to when the calls lasted.
    pub fn span(&self) -> (Nanos, Nanos) {
        let from = self.calls.iter().map(|call| call.sent).min().unwrap_or(0);
        (from, self.calls.iter().map(CallFact::ended).max().unwrap_or(from).max(from + 1))
    }

    /// The calls by client, the first client first.
    pub fn swimlanes(&self) -> impl Iterator<Item = Swimlane<'_>> {
        self.calls.iter().map(|call| call.id.worker).unique().map(|worker| {
            let calls: Vec<&CallFact> = self.calls.iter().filter(|call| call.id.worker == worker).collect();
            let name = match calls.iter().find_map(|call| call.order) {
                Some(order) => format!("{}, order {}", self.buyer_names.of(order.buyer), order.sequence),
                None => format!("client {worker}"),
            };
            Swimlane { name, calls }
        })
    }

    /// Takes in how the watch of the anomaly was opened.
    fn find_watch(&mut self, event: &Event) {
        let (Event::WatchOpened(opened), Some(around)) = (event, self.anomaly.revision) else { return };
        if self.anomaly.watch == Some(opened.subscription) {
            self.deliveries = Some(WatchDeliveries { opened: opened.clone(), around, received_until: 0, changes: BTreeMap::new() });
        }
    }

    /// How far a moment is from that of the anomaly.
    fn distance(&self, at: Nanos) -> Nanos {
        at.abs_diff((self.anomaly.at_seconds.unwrap_or_default() * 1e9) as Nanos)
    }

    fn concerns(&self, invoke: &Invoke) -> bool {
        if self.orders.is_empty() {
            return self.distance(invoke.sent) <= NEAR && names_any(&invoke.request, &self.anomaly.keys);
        }
        invoke.orders.iter().any(|order| self.orders.contains(order))
    }

    /// Adds a call, given the previous one of its worker. Where calls are near a moment, the nearest are kept.
    fn add_call(&mut self, call: CallFact, previous: Option<CallFact>) {
        if self.orders.is_empty() && self.calls.len() >= CALLS_MAX {
            let farthest = self.calls.iter().position_max_by_key(|known| self.distance(known.sent));
            if let Some(index) = farthest.filter(|index| self.distance(self.calls[*index].sent) > self.distance(call.sent)) {
                self.calls.remove(index);
            }
        }
        // What a write was computed from is the read that came right before it.
        let read = previous.filter(|previous| previous.kind == CallKind::Read && call.kind == CallKind::Write);
        for call in read.into_iter().chain([call]) {
            if self.calls.len() < CALLS_MAX && self.calls.iter().all(|known| known.id != call.id) {
                self.calls.push(call);
            }
        }
    }

    fn audit(&mut self, page: &AuditPage) {
        let source = Source::Audit(page.stage);
        if !self.audited.contains(&(page.member, source)) {
            self.audited.push((page.member, source));
        }
        page.kvs.iter().for_each(|kv| self.has(&kv.key, Some(kv), page.member, source));
    }

    /// A member has this version of a key. It is kept where the anomaly is about what members have of that key.
    fn has(&mut self, key: &Blob, kv: Option<&KeyValue>, member: MemberIndex, source: Source) {
        let is_about_members = !self.anomaly.members.is_empty() && self.anomaly.watch.is_none() && self.orders.is_empty();
        if !is_about_members || !self.anomaly.keys.iter().take(KEYS_MAX).any(|wanted| key.as_bytes() == wanted.as_bytes()) {
            return;
        }
        let versions = self.versions.entry(key.to_text()).or_default();
        match versions.iter_mut().find(|version| version.kv.as_ref() == kv) {
            Some(version) if version.held_by.contains(&(member, source)) => {}
            Some(version) => version.held_by.push((member, source)),
            None => versions.push(Version { kv: kv.cloned(), held_by: vec![(member, source)] }),
        }
    }

    /// A message of a watch. It is of a collector when it has this member.
    fn received(&mut self, batch: &WatchBatch, collector: Option<MemberIndex>) {
        let WatchBody::Events(events) = &batch.body else { return };
        for event in events {
            if let Some(member) = collector.filter(|_| Some(event.kv.mod_revision) == self.anomaly.revision) {
                self.has(&event.kv.key, (!event.deleted).then_some(&event.kv), member, Source::Delivery);
            }
            match &mut self.deliveries {
                Some(watch) if watch.opened.subscription == batch.subscription => watch.saw(event, Some(batch.at)),
                Some(watch) if collector.is_some() && is_watched(&watch.opened, event) => watch.saw(event, None),
                _ => {}
            }
        }
    }

    /// The versions in which members differ: in what they delivered for the revision, or else in what audits found on them. A key
    /// that was written between two audits differs between them without being wrong.
    fn differing(&self, mut versions: Vec<Version>) -> Vec<Version> {
        versions.iter_mut().for_each(|version| version.held_by.sort_by_key(|(member, _)| *member));
        let of = |versions: &[Version], is_of: &dyn Fn(Source) -> bool| -> Vec<Version> {
            let held = |version: &Version| version.held_by.iter().copied().filter(|(_, source)| is_of(*source)).collect::<Vec<_>>();
            let versions = versions.iter().map(|version| Version { kv: version.kv.clone(), held_by: held(version) });
            versions.filter(|version| !version.held_by.is_empty()).collect()
        };
        let delivered = of(&versions, &|source| source == Source::Delivery);
        if delivered.len() > 1 {
            return delivered;
        }
        let lacking = self.audited.iter().filter(|audit| versions.iter().all(|version| !version.held_by.contains(audit)));
        versions.push(Version { kv: None, held_by: lacking.copied().collect() });
        let stages = [AuditStage::Healed, AuditStage::Restarted];
        let differs = stages.iter().any(|stage| of(&versions, &|source| source == Source::Audit(*stage)).len() > 1);
        if differs || self.anomaly.members.len() == 1 { of(&versions, &|source| source != Source::Delivery) } else { Vec::new() }
    }

    fn finish(&mut self) {
        self.calls.sort_by_key(|call| (call.sent, call.id));
        self.versions = std::mem::take(&mut self.versions).into_iter().map(|(key, versions)| (key, self.differing(versions))).collect();
        self.versions.retain(|_, versions| versions.len() > 1);
        self.deliveries.take_if(|watch| watch.changes.is_empty());
    }
}

impl WatchDeliveries {
    /// A collector delivered a change, or the watch itself received it at a moment.
    fn saw(&mut self, event: &WatchEvent, received: Option<Nanos>) {
        if received.is_some() {
            self.received_until = self.received_until.max(event.kv.mod_revision);
        }
        let fact = self.changes.entry((event.kv.mod_revision, event.kv.key.to_text())).or_default();
        let change = (!event.deleted).then(|| event.kv.clone());
        match received {
            Some(at) if fact.delivered.len() < DELIVERIES_MAX => fact.delivered.push((at, change)),
            Some(_) => {}
            None => drop(fact.committed.get_or_insert(change)),
        }
        // Only those nearest to the anomaly are kept.
        let before = self.changes.range(..=(self.around, "\u{10ffff}".to_owned())).count();
        if before > BEFORE_MAX {
            self.changes.pop_first();
        }
        if self.changes.len() - before.min(BEFORE_MAX) > AFTER_MAX {
            self.changes.pop_last();
        }
    }
}

/// Whether a watch has asked for a change.
fn is_watched(opened: &WatchOpened, event: &WatchEvent) -> bool {
    let is_left_out = if event.deleted { opened.options.no_delete } else { opened.options.no_put };
    !is_left_out && KeyRange::new(&opened.key, &opened.range_end).contains(event.kv.key.as_bytes())
}

impl CallFact {
    /// When it ended; of a call that did not, when it was sent.
    pub fn ended(&self) -> Nanos {
        self.done.unwrap_or(self.sent)
    }

    fn of(invoke: &Invoke) -> Self {
        let kind = match &invoke.request {
            Request::LeaseGrant { .. } | Request::LeaseKeepAlive { .. } | Request::LeaseRevoke { .. } | Request::Lock { .. } => {
                CallKind::Lease
            }
            request if request.may_write() => CallKind::Write,
            _ => CallKind::Read,
        };
        let order = invoke.orders.first().copied();
        Self { id: invoke.id, member: invoke.member, order, kind, sent: invoke.sent, done: None, end: CallEnd::Unknown }
    }

    fn finish(&mut self, returned: &Return) {
        self.done = Some(returned.done);
        self.end = match &returned.outcome {
            CallOutcome::Ok(response) if response.wrote() => CallEnd::Wrote(response.revision),
            CallOutcome::Ok(response) => CallEnd::Responded(response.revision),
            CallOutcome::Refused { .. } => CallEnd::Refused,
            CallOutcome::Unknown { .. } => CallEnd::Unknown,
        };
    }
}

/// Whether a request names one of these keys, or a range that begins with one.
fn names_any(request: &Request, keys: &[String]) -> bool {
    let is_one = |key: &Blob| keys.iter().any(|wanted| key.as_bytes() == wanted.as_bytes());
    match request {
        Request::Range(range) => is_one(&range.key),
        Request::Put(put) => is_one(&put.key),
        Request::Delete(delete) => is_one(&delete.key),
        Request::Txn(txn) => txn.operations().any(|operation| match operation {
            TxnOp::Range(range) => is_one(&range.key),
            TxnOp::Put(put) => is_one(&put.key),
            TxnOp::Delete(delete) => is_one(&delete.key),
            TxnOp::Txn(_) => false,
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use rustc_hash::FxHashSet;
    use ticketcd_judge::checks::standard_checks;
    use ticketcd_judge::core::engine::Judge;
    use ticketcd_synth::{Mutation, Size, run_info, write_run};

    use super::*;

    /// What is around the anomalies of a run with a mutation.
    fn gathered(size: &Size, mutation: Mutation) -> Vec<Surroundings> {
        let info = run_info(size, Some(mutation));
        let directory = tempfile::tempdir().unwrap();
        write_run(directory.path(), &info, size, Some(mutation)).unwrap();
        let mut judge = Judge::new(&info, standard_checks(&info));
        read_again(directory.path(), &mut |events| events.iter().for_each(|event| judge.observe(event))).unwrap();
        gather(directory.path(), &judge.finish(None).findings).unwrap()
    }

    #[test]
    fn a_lost_update_shows_two_reads_and_two_writes_that_crossed() {
        let size = Size { operations: 600, tickets: 2, buyers: 12, seed: 3 };
        let all = gathered(&size, Mutation::LostUpdate);
        let lost_update = all.iter().find(|surroundings| surroundings.kind == "lost_update").unwrap();
        let writers: FxHashSet<u32> =
            lost_update.calls.iter().filter(|call| matches!(call.end, CallEnd::Wrote(_))).map(|call| call.id.worker).collect();
        assert!(writers.len() >= 2, "{lost_update:#?}");
        let reads = lost_update.calls.iter().filter(|call| call.kind == CallKind::Read && call.done.is_some());
        assert!(reads.count() >= 1, "{lost_update:#?}");
    }

    /// What is around the first anomaly of this kind in a small run with a mutation.
    fn around(mutation: Mutation, kind: &str) -> Surroundings {
        let size = Size { operations: 3_000, tickets: 1, buyers: 20, seed: 1 };
        gathered(&size, mutation).into_iter().find(|surroundings| surroundings.kind == kind).unwrap()
    }

    #[test]
    fn members_that_disagree_have_their_versions_side_by_side() {
        for (mutation, kind) in [(Mutation::Divergence, "members_disagree"), (Mutation::ReplicaContent, "different_content")] {
            let around = around(mutation, kind);
            let Ok(key) = around.versions.values().exactly_one() else { panic!("{around:#?}") };
            let members = |version: &Version| version.held_by.iter().map(|(member, _)| *member).collect::<FxHashSet<_>>().len();
            let mut held: Vec<usize> = key.iter().map(members).collect();
            held.sort_unstable();
            assert_eq!(held, [1, 2], "{key:#?}");
            assert!(key.iter().all(|version| version.kv.is_some()), "{key:#?}");
        }
    }

    #[test]
    fn a_key_that_a_member_lost_is_shown_as_absent() {
        let around = around(Mutation::LostAfterRestart, "lost_after_restart");
        let Ok(key) = around.versions.values().exactly_one() else { panic!("{around:#?}") };
        let absent = key.iter().find(|version| version.kv.is_none()).unwrap();
        assert!(absent.held_by.iter().all(|(_, source)| *source == Source::Audit(AuditStage::Restarted)), "{key:#?}");
    }

    #[test]
    fn what_a_watch_received_is_held_against_what_was_committed() {
        let deliveries = around(Mutation::MissedEvent, "missed_event").deliveries.unwrap();
        let missed: Vec<Revision> = deliveries
            .changes
            .iter()
            .filter(|((revision, _), fact)| fact.delivered.is_empty() && *revision <= deliveries.received_until)
            .map(|((revision, _), _)| *revision)
            .collect();
        assert_eq!(missed, [deliveries.around], "{deliveries:#?}");
        let others = deliveries.changes.iter().filter(|((revision, _), _)| *revision < deliveries.around).map(|(_, fact)| fact);
        assert!(others.clone().count() == BEFORE_MAX - 1, "{deliveries:#?}");
        assert!(others.into_iter().all(|fact| fact.delivered.iter().map(|(_, change)| Some(change)).eq([fact.committed.as_ref()])));
    }

    #[test]
    fn nothing_is_gathered_where_nothing_was_found() {
        assert!(gather(Path::new("no such run"), &[]).unwrap().is_empty());
    }
}
