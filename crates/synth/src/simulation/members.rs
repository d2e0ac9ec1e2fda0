//! The members of the simulated cluster: which are up, which serve whom, what they deliver and report.

use super::etcd::{Etcd, Member};
use crate::run::member_id;
use ticketcd_history::audit::{AuditClosed, AuditFacts, AuditFailure, AuditPage, AuditStage, AuditStatus};
use ticketcd_history::event::{Event, MemberChange, MemberEvent, MemberSample, MemberStatus};
use ticketcd_history::fault::{ActionOutcome, ActionResult, FaultAction, ProcessAction, ProcessOperation};
use ticketcd_history::request::{KeyValue, prefix_end};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchOpened};
use ticketcd_history::{MemberIndex, Revision};

const LEADER: MemberIndex = MemberIndex(0);

/// Keys of a page of an audit, at most.
const PAGE_KEYS: usize = 1_000;

impl Etcd {
    pub(crate) fn indices(&self) -> impl Iterator<Item = MemberIndex> + use<> {
        (0..self.members.len()).map(|index| MemberIndex(index as u8))
    }

    pub(crate) fn member(&mut self, member: MemberIndex) -> &mut Member {
        &mut self.members[member.index()]
    }

    /// The members that are up, in order.
    pub(crate) fn up(&self) -> Vec<MemberIndex> {
        self.indices().filter(|member| !self.members[member.index()].is_down).collect()
    }

    /// The member that serves a worker: its own, or the first that is up.
    pub(crate) fn serving(&self, worker: u32) -> MemberIndex {
        let home = MemberIndex((worker as usize % self.members.len()) as u8);
        if self.members[home.index()].is_down { self.up().first().copied().unwrap_or(LEADER) } else { home }
    }

    /// A member's process starts and catches up, and its collector opens a watch.
    pub(crate) fn start(&mut self, member: MemberIndex) {
        let state = &mut self.members[member.index()];
        state.responded = self.cluster.revision();
        state.is_down = false;
        state.incarnation += 1;
        let change = MemberChange::Started { incarnation: state.incarnation, pid: self.pid(member) };
        self.record(|at| Event::Member(MemberEvent { member, at, change }));
        self.subscribe(member);
        self.notify_collector(member, WatchBody::Created);
    }

    /// A member no longer responds, and the watch of its collector ends. Its process may have exited.
    pub(crate) fn stop(&mut self, member: MemberIndex, exited: Option<MemberChange>) {
        self.member(member).is_down = true;
        let subscription = self.member(member).subscription;
        self.record(|at| Event::WatchClosed(WatchClosed { subscription, at, read_until: at, end: WatchEnd::EndedByMember }));
        if let Some(change) = exited {
            self.record(|at| Event::Member(MemberEvent { member, at, change }));
        }
    }

    /// What a fault does to the process of a member.
    pub(super) fn action(&self, member: MemberIndex, operation: ProcessOperation) -> FaultAction {
        let result = ActionResult::Succeeded(ActionOutcome::Done);
        FaultAction::Process(ProcessAction { member, pid: Some(self.pid(member)), operation, result, etcd: None })
    }

    fn pid(&self, member: MemberIndex) -> u32 {
        3_000 + 1_000 * self.members[member.index()].incarnation + u32::from(member.0)
    }

    /// What a member reports of itself; one that is down reports nothing.
    pub(super) fn sample(&mut self, member: MemberIndex) {
        let status = (!self.member(member).is_down).then(|| MemberStatus {
            member_id: member_id(member),
            leader_id: member_id(LEADER),
            raft_term: self.raft_term,
            applied_index: self.position().applied_index,
            revision: self.revision(),
            database_bytes: 1 << 20,
            is_learner: self.member(member).is_learner,
            ..MemberStatus::default()
        });
        self.record(|at| Event::Sample(MemberSample { member, at, status, took: 0 }));
    }

    /// A member's collector opens a watch after the last revision it delivered.
    pub(super) fn subscribe(&mut self, member: MemberIndex) {
        let state = &mut self.members[member.index()];
        state.subscription = self.subscriptions;
        self.subscriptions += 1;
        let start_revision = state.delivered + i64::from(state.delivered > 1);
        let mut opened = WatchOpened::collector(state.subscription, member, start_revision, self.tick());
        if self.info.is_shared() {
            let prefix = self.info.prefix.as_bytes();
            (opened.key, opened.range_end, opened.keys_before) = (prefix.into(), prefix_end(prefix), Some(0));
        }
        self.events.push(Event::WatchOpened(opened));
    }

    /// A member's collector replaces its watch by one that starts at a revision which it has already delivered.
    pub(crate) fn reconnect_collector(&mut self, member: MemberIndex, start: Revision) {
        let Member { subscription, delivered, .. } = *self.member(member);
        self.record(|at| Event::WatchClosed(WatchClosed { subscription, at, read_until: at, end: WatchEnd::EndedByMember }));
        self.member(member).delivered = start - 1;
        self.subscribe(member);
        self.member(member).delivered = delivered;
        self.notify_collector(member, WatchBody::Created);
    }

    /// A member's collector delivers what it has not delivered yet.
    pub(crate) fn deliver(&mut self, member: MemberIndex) {
        let state = &mut self.members[member.index()];
        if state.is_down {
            return;
        }
        let events = self.cluster.keys.changes_after(state.delivered);
        state.delivered = self.cluster.revision();
        self.cluster.keys.forget_changes(self.members.iter().map(|member| member.delivered).min().unwrap_or(0));
        if !events.is_empty() {
            self.notify_collector(member, WatchBody::Events(events));
        }
    }

    pub(super) fn deliver_at_once(&mut self) {
        self.indices().take(self.prompt_collectors).for_each(|member| self.deliver(member));
    }

    /// A member's collector receives a message.
    pub(crate) fn notify_collector(&mut self, member: MemberIndex, body: WatchBody) {
        let (subscription, revision) = (self.member(member).subscription, self.revision());
        self.record(|at| Event::WatchBatch(WatchBatch { subscription, at, revision, body }));
    }

    /// Audits a member: its content at a revision, in two pages or more, its position and the leases it knows. One that is down cannot be
    /// audited.
    pub(crate) fn audit(&mut self, stage: AuditStage, member: MemberIndex, content: &[KeyValue], revision: Revision) {
        let outcome = if self.member(member).is_down {
            Err(AuditFailure::NoResponse { detail: "connection refused".to_owned() })
        } else {
            let pages = content.chunks(content.len().div_ceil(2).clamp(1, PAGE_KEYS));
            self.events.extend(pages.map(|kvs| Event::AuditPage(AuditPage { stage, member, revision, kvs: kvs.to_vec() })));
            let before = self.position();
            self.cluster.let_others_write();
            let leases = if self.info.is_shared() { Vec::new() } else { self.cluster.lease_ids() };
            Ok(AuditFacts { before, after: self.position(), leases, read_at: self.info.is_shared().then_some(revision), members: None })
        };
        self.record(|at| Event::AuditClosed(AuditClosed { stage, member, at, outcome: outcome.map(Box::new) }));
    }

    /// The position of every member that is up.
    fn position(&self) -> AuditStatus {
        let revision = self.revision();
        // Of a cluster that others use too there is no common hash.
        let hash = if self.info.is_shared() { 0 } else { (self.info.seed ^ revision.unsigned_abs().rotate_left(7)) as u32 };
        AuditStatus { applied_index: revision.unsigned_abs() + 10, revision, hash, compact_revision: 0 }
    }
}
