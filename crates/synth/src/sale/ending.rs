//! Where a run begins and ends: the dataset, the drain, the barrier and the audits, and the mutations there.

use super::SaleGenerator;
use crate::mutation::Mutation;
use crate::run::{BROKEN, SECOND, member_id};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::audit::{AuditClosed, AuditStage};
use ticketcd_history::event::{Event, MemberChange, Phase};
use ticketcd_history::fault::{FaultEffect, FaultStage};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::request::{Put, Request, ResponseBody};
use ticketcd_history::snapshot::{KeyState, SnapshotPage, SnapshotStage};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent};
use ticketcd_history::{Blob, MemberIndex, Nanos};

/// How long a watch that receives nothing stays open, where that is the mutation: longer than any client waits.
const STALL: Nanos = 15 * SECOND;

/// The first worker of the barrier. Each member has its own.
const BARRIER: u32 = 3_000_000;

impl SaleGenerator<'_> {
    /// Mutations of what is there before the sale.
    pub(super) fn mutate_dataset(&mut self) {
        self.read_snapshot(SnapshotStage::Before);
        let keys = self.shop.keys();
        let (key, events) = match self.writer.plan.mutation {
            Some(Mutation::MissingIndexEntry) => (keys.search_type("concert"), "[]"),
            Some(Mutation::WrongIndexEntry) => (keys.search_location("Rhodes"), r#"["e1"]"#),
            Some(Mutation::DanglingIndexEntry) => (keys.search_text("ghost"), r#"["e0"]"#),
            _ => return,
        };
        self.shop.seed_batch(vec![(key, events.into())]);
        self.writer.plan.done();
    }

    /// The keys that were there before the run, where that is what the mutation is about.
    fn read_snapshot(&mut self, stage: SnapshotStage) {
        if self.writer.plan.mutation != Some(Mutation::SnapshotKey) {
            return;
        }
        for member in self.shop.etcd.indices() {
            let is_altered = stage == SnapshotStage::After && member == BROKEN;
            let (key, value_hash) = (Blob::from("/registry/settings"), 1 + u64::from(is_altered));
            let keys = vec![KeyState { key, create_revision: 1, mod_revision: 1, version: 1, lease: 0, value_hash }];
            self.shop.etcd.record(|at| Event::SnapshotPage(SnapshotPage { stage, member, at, keys, is_last: true }));
        }
        self.writer.plan.done();
    }

    /// The end: faults are healed, deliveries drained, and every member is audited, restarted, and audited again.
    pub(super) fn close(&mut self) {
        if matches!(self.writer.plan.mutation, Some(Mutation::StalledWatch | Mutation::UnservedWatch)) {
            self.shop.wait(STALL);
        }
        if self.writer.plan.mutation == Some(Mutation::LostPromotion) {
            self.lose_promotion();
        }
        self.shop.phase(Phase::Drain);
        self.heal();
        self.write_barrier();
        self.shop.close_workers();
        let delivered = self.deliver_rest();
        let is_shared = self.shop.etcd.info.is_shared();
        if is_shared && self.writer.plan.mutation == Some(Mutation::DeliveryBelowStart) {
            // No restart makes the collectors open their watches again: a broken connection does.
            self.shop.etcd.stop(BROKEN, None);
            self.restart(BROKEN, &delivered);
        }
        self.shop.wait(SECOND);
        self.shop.sample();
        self.shop.phase(Phase::Audit);
        self.read_snapshot(SnapshotStage::After);
        self.audit(AuditStage::Healed);
        self.mutate_protocol();
        if !is_shared {
            let up = self.shop.etcd.up();
            for member in &up {
                self.shop.etcd.stop(*member, Some(MemberChange::Exited { exit: ProcessExit::Code(0), expected: true }));
            }
            up.iter().for_each(|member| self.restart(*member, &delivered));
            self.audit(AuditStage::Restarted);
        }
        self.shop.wait(SECOND);
        self.shop.end();
        self.flush();
    }

    /// The broken member is replaced, and is a learner again after its next restart. It still applies the writes that follow.
    fn lose_promotion(&mut self) {
        self.heal();
        let replacement = self.shop.inject("new_disk", BROKEN);
        self.shop.fault(replacement, FaultStage::Effect(FaultEffect::MemberReplaced { member: BROKEN, id: member_id(BROKEN) }));
        self.shop.heal(replacement, BROKEN);
        let kill = self.shop.inject("kill", BROKEN);
        self.shop.etcd.member(BROKEN).is_learner = true;
        self.shop.heal(kill, BROKEN);
        for round in 1..=2 {
            self.shop.seed_batch(vec![(self.shop.keys().meta("round"), round.to_string().into())]);
            self.shop.sample();
        }
        self.writer.plan.done();
    }

    /// Writes once at every member: when all have responded, everything before it is there.
    fn write_barrier(&mut self) {
        let up = self.shop.etcd.up();
        for member in &up {
            let worker = BARRIER + u32::from(member.0);
            let key = self.shop.keys().meta(format_args!("barrier:g{}:{}", self.size.seed, member.name()));
            let request = Request::Put(Put { key, value: format!("{worker}-1").into(), ..Put::default() });
            let caller = (worker, Purpose::Barrier, Vec::new());
            if self.writer.plan.mutation == Some(Mutation::LostAtTheEnd) && Some(member) == up.last() {
                // Its response names the revision that it would have had.
                let (id, revision) = (self.shop.etcd.invoke(caller, request), self.shop.revision() + 1);
                self.shop.etcd.response(id, revision, ResponseBody::Put { prev_kv: None });
                self.writer.plan.done();
            } else {
                self.shop.etcd.request(caller, request);
            }
        }
    }

    /// Every collector delivers what is pending: what that of the broken member did.
    fn deliver_rest(&mut self) -> Vec<WatchEvent> {
        self.shop.etcd.indices().for_each(|member| self.shop.etcd.deliver(member));
        match self.shop.etcd.events.last() {
            Some(Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. })) => events.clone(),
            _ => Vec::new(),
        }
    }

    /// A member starts again. Its collector may repeat what it delivered before, where that is the mutation.
    fn restart(&mut self, member: MemberIndex, delivered: &[WatchEvent]) {
        self.shop.etcd.start(member);
        if member == BROKEN && self.writer.plan.mutation == Some(Mutation::DeliveryBelowStart) {
            self.shop.etcd.notify_collector(member, WatchBody::Events(delivered.to_vec()));
            self.writer.plan.done();
        }
    }

    fn audit(&mut self, stage: AuditStage) {
        self.shop.etcd.cluster.others_have_written();
        // Where others write meanwhile, every member is read at the revision of now.
        let (content, revision) = (self.shop.etcd.cluster.keys.all(), self.shop.revision());
        let is_purchase = |key: &&Blob| key.to_text().contains("purchase:");
        let purchase = content.iter().rev().map(|kv| &kv.key).find(is_purchase).cloned().unwrap_or_default();
        for member in self.shop.etcd.indices() {
            self.shop.etcd.audit(stage, member, &content, revision);
            let mutation = self.writer.plan.mutation.filter(|_| member == BROKEN);
            if mutation.is_some_and(|mutation| mutate_audit(mutation, stage, &purchase, &mut self.shop.etcd.events)) {
                self.writer.plan.done();
            }
            self.flush();
        }
    }
}

/// Mutates the audit of a member, where that is the mutation; one of the orders in it is lost.
fn mutate_audit(mutation: Mutation, stage: AuditStage, purchase: &Blob, events: &mut [Event]) -> bool {
    let Some((Event::AuditClosed(AuditClosed { outcome: Ok(facts), .. }), pages)) = events.split_last_mut() else { return false };
    let pages = pages.iter_mut().filter_map(|event| if let Event::AuditPage(page) = event { Some(page) } else { None });
    match mutation {
        Mutation::ReplicaHash => facts.after.hash ^= 1,
        Mutation::ReplicaLeases => facts.leases.push(0x7fff),
        Mutation::ReplicaRevision => {
            pages.for_each(|page| page.revision -= 1);
            facts.after.revision -= 1;
        }
        Mutation::ReplicaContent => {
            let events = pages.filter_map(|page| page.kvs.iter_mut().find(|kv| kv.key.to_text().contains("event:")));
            events.for_each(|kv| kv.value = kv.value.to_text().replace("20:00", "22:00").into());
        }
        Mutation::LostAfterRestart if stage == AuditStage::Healed => {}
        Mutation::LostAfterRestart | Mutation::DivergentOrder => pages.for_each(|page| page.kvs.retain(|kv| kv.key != *purchase)),
        _ => return false,
    }
    if facts.read_at.is_none() {
        facts.before = facts.after.clone();
    }
    true
}
