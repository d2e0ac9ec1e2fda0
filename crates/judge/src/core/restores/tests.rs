//! Histories with a restore. Each is made of two simulated clusters that agree up to the snapshot.

use std::convert::Infallible;

use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::election::{ElectionRequest, ElectionResponse, LeaderKey};
use ticketcd_history::event::{FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::request::{Put, Range, Request, ResponseBody};
use ticketcd_history::restore::Restore;
use ticketcd_history::watch::WatchOpened;
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};

use super::*;
use crate::checks::standard_checks;
use crate::testing::{Etcd, Record};

const NONE: [&str; 0] = [];
const SECOND: Nanos = 1_000_000_000;

/// The revision of the snapshot.
const KEPT: Revision = 3;

fn put(key: &str, value: &str) -> Request {
    Request::Put(Put { key: key.into(), value: value.into(), ..Put::default() })
}

fn get(key: &str) -> Request {
    Request::Range(Range { key: key.into(), ..Range::default() })
}

fn up_to_snapshot() -> Etcd {
    let mut etcd = Etcd::default();
    etcd.call(1, put("a", "kept"));
    etcd.call(1, put("b", "kept"));
    etcd
}

/// A history in which `lost` happens between the snapshot and the restore, and `after` on the restored cluster. The two must use different
/// workers. `bump` must be even.
fn history(bump: Revision, lost: impl FnOnce(&mut Etcd), after: impl FnOnce(&mut Etcd)) -> Record {
    let mut old = up_to_snapshot();
    lost(&mut old);
    let mut new = up_to_snapshot();
    let scratch = || Blob::from("scratch");
    for _ in 0..bump / 2 {
        new.write(vec![(scratch(), Some(Put::default()))]);
        new.write(vec![(scratch(), None)]);
    }
    new.events.clear();
    new.wait(SECOND);
    let restore = Restore { kept: KEPT, resumed: KEPT + bump };
    new.record(|at| Event::Fault(FaultEvent { fault: 0, at, stage: FaultStage::Effect(FaultEffect::Restored(restore)) }));
    new.record(|at| Event::WatchOpened(WatchOpened::collector(99, MemberIndex(0), restore.resumed + 1, at)));
    after(&mut new);
    let mut record = new.finish();
    // The simulated audit has no keys.
    record.events.retain(|event| !matches!(event, Event::AuditPage(_) | Event::AuditClosed(_)));
    for event in &mut record.events {
        if let Event::WatchBatch(batch) = event {
            batch.subscription = 99;
        }
    }
    record.events.splice(0..0, old.events);
    record
}

fn judge(record: &Record) -> (Judgement, Vec<RecordedRestore>) {
    let mut judge = RunJudge::new(&record.info, standard_checks);
    judge.observe_batch(&Arc::new(record.events.clone()));
    let restores = judge.restores().to_vec();
    let read = |observe: &mut dyn FnMut(&[Event])| {
        observe(&record.events);
        Ok::<(), Infallible>(())
    };
    let Ok(judgement) = judge.finish_with(None, Vec::new(), read);
    assert_eq!((&judgement.flaws, judgement.missing_revisions), (&Vec::new(), 0));
    (judgement, restores)
}

/// The checks that report a violation.
fn violated(record: &Record) -> Vec<String> {
    judge(record).0.findings.into_iter().filter(|finding| finding.verdict == Verdict::Violation).map(|finding| finding.name).collect()
}

fn lose_two_writes(etcd: &mut Etcd) {
    etcd.call(2, put("a", "lost"));
    etcd.call(2, put("c", "lost"));
    etcd.call(2, get("a"));
    etcd.without_response(2, put("d", "never acknowledged"), true);
}

fn carry_on(etcd: &mut Etcd) {
    etcd.call(3, get("a"));
    etcd.call(3, put("b", "new"));
    etcd.call(3, get("b"));
}

fn show_lost_value(etcd: &mut Etcd) {
    etcd.edit_response(|response| {
        let ResponseBody::Range(found) = &mut response.body else { unreachable!() };
        found.kvs[0].value = "lost".into();
    });
}

#[test]
fn a_restore_is_no_violation_and_the_calls_after_it_are_checked() {
    for bump in [0, 20] {
        let record = history(bump, lose_two_writes, carry_on);
        assert_eq!(violated(&record), NONE, "bump {bump}");
        let (judgement, _) = judge(&record);
        let reads = judgement.findings.iter().find(|finding| finding.name == "reads").unwrap();
        assert_eq!((reads.verdict, reads.evidence["ranges"], judgement.last_revision), (Verdict::Pass, 2, KEPT + bump + 1));
    }
}

#[test]
fn the_same_loss_without_a_recorded_restore_is_a_violation() {
    let mut record = history(0, lose_two_writes, carry_on);
    record.events.retain(|event| event.restore().is_none());
    assert!(violated(&record).contains(&"real_time".to_owned()));
}

#[test]
fn a_lost_value_must_not_come_back() {
    for bump in [0, 20] {
        let record = history(bump, lose_two_writes, |etcd| {
            etcd.call(3, get("a"));
            show_lost_value(etcd);
        });
        assert_eq!(violated(&record), ["reads"], "bump {bump}");
    }
}

#[test]
fn a_restore_must_keep_what_its_snapshot_has() {
    let record = history(0, lose_two_writes, |etcd| drop(etcd.call_at(3, get("b"), KEPT - 1)));
    assert!(violated(&record).contains(&"real_time".to_owned()));
}

#[test]
fn a_violation_among_the_lost_revisions_still_fails_the_run() {
    let misread = |etcd: &mut Etcd| {
        etcd.call(2, put("a", "written"));
        etcd.call(2, get("a"));
        show_lost_value(etcd);
    };
    let record = history(0, misread, carry_on);
    assert_eq!((violated(&record), judge(&record).0.verdict), (vec!["reads".to_owned()], Verdict::Violation));
}

#[test]
fn only_acknowledged_writes_count_as_lost_even_if_the_response_is_recorded_late() {
    let mut record = history(0, lose_two_writes, carry_on);
    let is_second_lost =
        |event: &Event| matches!(event, Event::Return(Return { outcome: CallOutcome::Ok(response), .. }) if response.revision == 5);
    let mut late = record.events.remove(record.events.iter().position(is_second_lost).unwrap());
    if let Event::Return(returned) = &mut late {
        returned.done += 2 * SECOND;
    }
    record.events.insert(record.events.len() - 1, late);
    assert_eq!(violated(&record), NONE);

    let mut losses = Losses::new("tag", &judge(&record).1);
    record.events.iter().for_each(|event| losses.observe(event));
    let loss = losses.finish().remove(0);
    let writes: Vec<_> = loss.writes.iter().map(|write| (write.revision, write.keys.join(","))).collect();
    assert_eq!((writes, loss.highest_revision), (vec![(4, "a".to_owned()), (5, "c".to_owned())], 5));
}

#[test]
fn errors_and_elections_of_the_lost_time_do_not_bind_the_restored_cluster() {
    let leader = LeaderKey { name: "a".into(), key: "a/1".into(), created: 2, lease: 1 };
    let record = history(
        0,
        |etcd| {
            etcd.rejected(2, Request::LeaseRevoke { id: 7 }, ApiError::LeaseNotFound);
            let campaign = Request::Election(Box::new(ElectionRequest::Campaign { name: "a".into(), lease: 1, value: Blob::default() }));
            etcd.responded(2, campaign, ResponseBody::Election(Box::new(ElectionResponse::Elected(leader))));
            etcd.edit_response(|response| response.revision = KEPT - 1);
        },
        carry_on,
    );
    let restores: Vec<_> = record.events.iter().filter_map(RecordedRestore::in_event).collect();
    let outcomes = Timeline::after(&restores).rewrite(&record.events).into_iter().filter_map(|event| match event {
        Event::Return(returned) if returned.id.worker == 2 => Some(returned.outcome),
        _ => None,
    });
    let is_silent = |outcome: CallOutcome| !matches!(outcome, CallOutcome::Ok(_)) && outcome.api_error().is_none();
    assert_eq!(outcomes.map(is_silent).collect::<Vec<_>>(), [true, true]);
}
