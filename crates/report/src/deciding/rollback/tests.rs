use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::MemberStatus;
use ticketcd_history::request::{Put, Request, Response, ResponseBody};

use super::*;
use crate::deciding::decide::decide;
use crate::deciding::result::RunResult;
use crate::measuring::statistics::Statistics;
use crate::testing::found_by_ledger;

const MILLISECOND: Nanos = SECOND / 1_000;

/// A cluster of three members that keeps its log, so that the loss can be counted without looking at revisions.
#[derive(Default)]
struct Cluster {
    revisions: Revisions,
    now: Nanos,
    calls: u32,
    /// For each revision, whether its write was acknowledged.
    log: Vec<bool>,
    lost: u64,
}

impl Cluster {
    fn call(&mut self, member: u8, sent: Nanos, done: Nanos, revision: Option<usize>) {
        self.calls += 1;
        let (id, request) = (CallId { worker: 1, sequence: self.calls }, Request::Put(Put::default()));
        let invoke = Invoke { id, member: MemberIndex(member), sent, purpose: Purpose::Put, orders: Vec::new(), request };
        self.revisions.observe(&Event::Invoke(invoke));
        let body = ResponseBody::Put { prev_kv: None };
        let outcome = match revision {
            Some(revision) => CallOutcome::Ok(Response { member_id: 1, revision: revision as Revision, raft_term: 2, body }),
            None => CallOutcome::Unknown { code: "Timeout".to_owned(), message: String::new() },
        };
        self.revisions.observe(&Event::Return(Return { id, done, outcome, retried: false }));
    }

    /// Writes that overlap, are applied 10 ms apart, and of which one in five has no response.
    fn write(&mut self, count: usize, random: &mut ChaCha8Rng) {
        for _ in 0..count {
            self.now += 10 * MILLISECOND;
            let is_acknowledged = random.random_bool(0.8);
            self.log.push(is_acknowledged);
            let (sent, done) = (self.now - random.random_range(1..50) * MILLISECOND, self.now + random.random_range(1..50) * MILLISECOND);
            self.call(random.random_range(0..3), sent, done, is_acknowledged.then_some(self.log.len()));
        }
    }

    fn poll(&mut self, is_up: bool) {
        self.now += SECOND;
        for member in (0..3).map(MemberIndex) {
            let status = is_up.then(|| MemberStatus { revision: self.log.len() as Revision, ..MemberStatus::default() });
            self.revisions.observe(&Event::Sample(MemberSample { member, at: self.now, status, took: 0 }));
        }
        self.now += SECOND;
    }

    fn restore(&mut self, revision: usize) {
        self.poll(true);
        self.poll(false);
        self.lost += self.log.drain(revision..).filter(|is_acknowledged| *is_acknowledged).count() as u64;
        self.poll(true);
    }

    /// The result of a violation with these anomalies, each of a check, of a kind and at a revision, and all found now.
    fn explained(self, anomalies: &[(&str, &str, Revision)]) -> RunResult {
        let finding = |&(check, kind, revision): &(&str, &str, Revision)| {
            let mut finding = Finding { name: check.to_owned(), ..found_by_ledger(kind, "Members disagree.") };
            let group = &mut finding.anomalies[0];
            for anomaly in [&mut group.first, &mut group.worst, &mut group.last] {
                (anomaly.revision, anomaly.at_seconds) = (Some(revision), Some(seconds(self.now)));
            }
            finding
        };
        let checks: Vec<Finding> = anomalies.iter().chain(&[("real_time", "write_went_back", 1)]).map(finding).collect();
        let mut result = RunResult { checks, ..RunResult::default() };
        decide(&mut result, &Statistics::default(), false, None, None);
        let facts = RunFacts::from(&result);
        let ruling = Ruling { verdict: result.verdict, reasons: result.reasons.clone(), subjects: Vec::new(), exit_code: result.exit_code };
        if Revisions::may_explain(facts)
            && let Some(Explanation { rollback, checks, ruling }) = self.revisions.explain(facts, result.members.len(), &ruling)
        {
            return RunResult { rollback: Some(rollback), checks, reasons: ruling.reasons, ..result };
        }
        result
    }
}

/// 300 writes, a restore to revision 100, and 50 more writes.
fn restored() -> Cluster {
    let (mut cluster, mut random) = (Cluster { now: SECOND, ..Cluster::default() }, ChaCha8Rng::seed_from_u64(1));
    cluster.write(300, &mut random);
    cluster.restore(100);
    cluster.write(50, &mut random);
    cluster
}

#[test]
fn the_lost_writes_are_those_that_the_restores_cut_off_the_log() {
    for seed in 0..200 {
        let (mut cluster, mut random) = (Cluster { now: SECOND, ..Cluster::default() }, ChaCha8Rng::seed_from_u64(seed));
        let times = random.random_range(1..=3);
        cluster.write(100, &mut random);
        let backups: Vec<usize> = (0..times)
            .map(|_| {
                let backup = random.random_range(1..cluster.log.len() - 20);
                cluster.restore(backup);
                cluster.write(random.random_range(40..200), &mut random);
                backup
            })
            .collect();
        let lost = cluster.lost;
        let rollback = cluster.explained(&[]).rollback.unwrap();
        let found = (rollback.from_revision, rollback.to_revision, rollback.times, rollback.lost_writes, rollback.is_lower_bound);
        assert_eq!(found, (100, backups[0] as Revision, times, lost, false), "seed {seed}");
    }
}

#[test]
fn a_rollback_leads_the_verdict_instead_of_the_disagreement_that_it_explains() {
    let cluster = restored();
    let sentence = format!("The revision went back from 300 to 100, and {} acknowledged writes were lost.", cluster.lost);
    let result = cluster.explained(&[("divergence", "members_disagree", 120)]);
    assert!(matches!(&result.reasons[..], [first, other] if *first == sentence && other.contains("(real_time: ")), "{:?}", result.reasons);
    let group = &result.checks[0].anomalies[0];
    assert_eq!((group.kind.as_str(), &group.first.explanation[0]), ("revision_rewritten", &sentence));
}

#[test]
fn a_true_divergence_is_still_called_one() {
    let before_the_backup = restored().explained(&[("divergence", "members_disagree", 90)]);
    assert!(before_the_backup.reasons[0].contains("(divergence: members_disagree)") && !before_the_backup.rollback.unwrap().is_root_cause);

    let differing = restored().explained(&[("divergence", "members_disagree", 120), ("replicas", "different_content", 120)]);
    assert_eq!((differing.checks[0].anomalies[0].kind.as_str(), differing.rollback), ("members_disagree", None));

    // m2 restarts ten revisions short while m1 carries on. A snapshot repairs it before the audit.
    let mut cluster = Cluster::default();
    cluster.poll(false);
    for step in 20..40 {
        let (at, is_behind) = (step as Nanos * SECOND, step % 2 == 1);
        cluster.call(u8::from(is_behind), at, at + 1, Some(if is_behind { step - 10 } else { step }));
    }
    assert_eq!(cluster.explained(&[("divergence", "members_disagree", 15)]).rollback, None);
}

#[test]
fn the_loss_is_a_lower_bound_where_others_write_too() {
    let mut cluster = Cluster::default();
    for step in 1..=10 {
        cluster.now += SECOND;
        cluster.log.extend([false, false, true]);
        cluster.call(0, cluster.now, cluster.now + 1, Some(3 * step));
    }
    cluster.restore(15);
    cluster.call(0, cluster.now, cluster.now + 1, Some(16));
    assert_eq!(cluster.explained(&[]).reasons[0], "The revision went back from 30 to 15, and at least 5 acknowledged writes were lost.");
}

#[test]
fn one_member_that_restarts_short_is_no_rollback_even_if_all_were_down() {
    let mut cluster = Cluster::default();
    for revision in (1..=20).chain([11]).chain(21..=30) {
        if revision == 11 && cluster.calls == 20 {
            cluster.poll(false);
        }
        cluster.now += SECOND;
        cluster.call(u8::from(cluster.calls == 20), cluster.now, cluster.now + 1, Some(revision));
    }
    assert_eq!(cluster.explained(&[("divergence", "members_disagree", 11)]).rollback, None);
}
