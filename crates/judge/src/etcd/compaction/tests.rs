use crate::testing::{Etcd, anomalies_of};
use ticketcd_history::Revision;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::event::Event;
use ticketcd_history::request::{Put, Range, Request};

/// Revisions up to 11.
fn written() -> Etcd {
    let mut etcd = Etcd::default();
    for number in 0..10 {
        etcd.call(1, Request::Put(Put { key: "a".into(), value: number.to_string().into(), ..Put::default() }));
    }
    etcd
}

fn read(revision: Revision) -> Range {
    Range { key: "a".into(), revision, ..Range::default() }
}

/// What is found where the audit reports this compacted revision.
fn found(mut etcd: Etcd, audited: Revision, records_every_compaction: bool) -> Vec<String> {
    etcd.call(1, Request::Put(Put { key: "barrier".into(), ..Put::default() }));
    let mut record = etcd.finish();
    record.info.testbed.records_every_compaction = records_every_compaction;
    for event in &mut record.events {
        if let Event::AuditClosed(closed) = event {
            closed.outcome.as_mut().unwrap().after.compact_revision = audited;
        }
    }
    anomalies_of(&record, "compaction")
}

#[test]
fn the_error_needs_a_request_above_the_revision_even_one_without_a_response() {
    let rejected = |revision, records_every_compaction| {
        let mut etcd = written();
        etcd.without_response(1, Request::compact(6), true);
        etcd.rejected(2, Request::Range(read(revision)), ApiError::Compacted);
        found(etcd, 6, records_every_compaction)
    };
    assert_eq!(rejected(5, true), [""; 0]);
    assert_eq!(rejected(6, true), ["unrequested_compaction"]);
    assert_eq!(rejected(6, false), [""; 0], "the members may compact by themselves");
}

#[test]
fn an_audit_shows_exactly_the_last_compaction() {
    let audited = |revision| {
        let mut etcd = written();
        etcd.call(1, Request::compact(4));
        etcd.call(1, Request::compact(6));
        found(etcd, revision, true)
    };
    assert_eq!(audited(6), [""; 0]);
    assert_eq!(audited(7), ["unrequested_compaction"]);
    assert_eq!(audited(4), ["compaction_lost"]);
}

#[test]
fn only_a_member_that_may_be_behind_can_read_below_an_acknowledged_compaction() {
    let after_compaction = |range| {
        let mut etcd = written();
        etcd.call(1, Request::compact(6));
        etcd.call(2, Request::Range(range));
        found(etcd, 6, true)
    };
    assert_eq!(after_compaction(read(6)), [""; 0]);
    assert_eq!(after_compaction(Range { serializable: true, ..read(5) }), [""; 0]);
    assert_eq!(after_compaction(read(5)), ["compaction_lost"]);
}
