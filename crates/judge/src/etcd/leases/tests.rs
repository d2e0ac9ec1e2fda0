use super::CHECK;
use super::lateness::LeaseExpiry;
use crate::checks::standard_checks;
use crate::core::engine::Judge;
use crate::core::verdict::{Finding, Verdict};
use crate::testing::{Etcd, Record, RequestOutcome, Shape, Simulation, anomalies_of};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::election::{ElectionRequest, LeaderKey};
use ticketcd_history::event::Event;
use ticketcd_history::fault::{DiskChange, FaultAction, FaultEvent, FaultStage, FaultTarget, Leadership, TargetRole};
use ticketcd_history::request::{Delete, Put, Request, ResponseBody};
use ticketcd_history::run_info::LeaseCheckpoints;
use ticketcd_history::{Blob, MemberIndex};

const SECOND: u64 = 1_000_000_000;

fn judge(record: &Record) -> Option<Finding> {
    let mut judge = Judge::new(&record.info, standard_checks(&record.info));
    record.events.iter().for_each(|event| judge.observe(event));
    judge.finish(None).findings.into_iter().find(|finding| finding.name == CHECK.name)
}

fn kinds(finding: &Finding) -> Vec<(&str, u64)> {
    finding.anomalies.iter().map(|group| (group.kind.as_str(), group.count)).collect()
}

/// A lock with a lease of ten seconds, renewed after six.
fn locked(shop: &mut Simulation) -> i64 {
    let lock = shop.lock(1, "e1", 10);
    shop.wait(6 * SECOND);
    shop.keep_alive(1, lock.lease);
    lock.lease
}

#[test]
fn leases_that_live_long_enough_pass() {
    let mut shop = Simulation::new(&Shape::default());
    let lease = locked(&mut shop);
    shop.wait(9 * SECOND);
    shop.sample();
    shop.expire(lease);
    let finding = judge(&shop.finish()).unwrap();
    assert_eq!((finding.verdict, kinds(&finding)), (Verdict::Pass, vec![]), "{finding:#?}");
    assert_eq!((finding.evidence["leases"], finding.evidence["expiries_judged"]), (1, 1));
}

#[test]
fn a_renewal_binds_the_next_leader_unless_a_deposed_one_may_have_acknowledged_it() {
    let across = |kind: &str| {
        let mut shop = Simulation::new(&Shape::default());
        let lease = locked(&mut shop);
        shop.wait(8 * SECOND);
        shop.change_leader();
        shop.expire_at_once(lease);
        shop.sample();
        let mut record = shop.finish();
        let stages = [
            FaultStage::Planned {
                kind: kind.into(),
                target: FaultTarget::Members(TargetRole::Leader),
                due: 0,
                survivable: true,
                miss: None,
                by_hand: None,
            },
            FaultStage::Injected { members: vec![MemberIndex(0)], actions: Vec::new(), leader: None },
        ];
        let last = record.events.len() - 1;
        record.events.splice(last..last, stages.map(|stage| Event::Fault(FaultEvent { fault: 0, at: 10 * SECOND, stage })));
        anomalies_of(&record, "leases")
    };
    assert_eq!(across("move_leader"), ["early_expiry"]);
    assert_eq!(across("partition"), [""; 0]);
}

#[test]
fn a_lease_that_expires_early_is_rejected_unless_the_leader_may_have_changed() {
    for has_new_leader in [false, true] {
        let mut shop = Simulation::new(&Shape::default());
        let lease = locked(&mut shop);
        shop.wait(8 * SECOND);
        if has_new_leader {
            shop.change_leader();
        }
        shop.expire_at_once(lease);
        shop.sample();
        let finding = judge(&shop.finish()).unwrap();
        assert_eq!(LeaseExpiry::extract(&mut [finding.clone()]), None, "it did not expire on time");
        if has_new_leader {
            assert_eq!((kinds(&finding), finding.evidence["early_across_leader_change"]), (vec![], 1), "{finding:#?}");
        } else {
            assert_eq!(kinds(&finding), [("early_expiry", 1)], "{finding:#?}");
            let anomaly = &finding.anomalies[0].first;
            assert!((1_900..2_000).contains(&anomaly.severity), "{} ms", anomaly.severity);
            assert_eq!(anomaly.keys, ["shop/lock:e1/7001"]);
            assert!(anomaly.explanation[1].contains("too early, without a change of leader"), "{anomaly:?}");
        }
    }
}

#[test]
fn the_latest_time_of_a_drivers_response_does_not_prolong_a_term() {
    let with_new_leader = |has_new_leader| {
        let mut shop = Simulation::new(&Shape::default());
        let lease = locked(&mut shop);
        shop.wait(8 * SECOND);
        shop.lock(2, "e2", 60);
        if has_new_leader {
            shop.change_leader();
        }
        shop.expire_at_once(lease);
        shop.sample();
        let (mut record, driver) = (shop.finish(), DriverIndex { position: 0 }.first_id());
        for event in &mut record.events {
            match event {
                Event::Invoke(invoke) if invoke.id.worker == 2 => invoke.id.worker = driver,
                Event::Return(returned) if returned.id.worker == 2 => {
                    (returned.id.worker, returned.done) = (driver, returned.done + SECOND / 2)
                }
                _ => {}
            }
        }
        anomalies_of(&record, "leases")
    };
    assert_eq!(with_new_leader(true), [""; 0]);
    assert_eq!(with_new_leader(false), ["early_expiry"]);
}

#[test]
fn an_early_end_is_that_of_a_resumed_leader_only_if_the_lease_had_expired_for_it() {
    let ended_after = |fault: &str, seconds: u64, renewals_after_it: u32| {
        let mut shop = Simulation::new(&Shape::default());
        let lease = locked(&mut shop);
        let fault = shop.inject(fault, MemberIndex(2));
        shop.change_leader();
        shop.sample();
        shop.wait(seconds / 2 * SECOND);
        shop.keep_alive(1, lease);
        shop.wait(seconds / 2 * SECOND);
        shop.heal(fault, MemberIndex(2));
        for _ in 0..renewals_after_it {
            shop.wait(3 * SECOND);
            shop.keep_alive(1, lease);
        }
        shop.expire_at_once(lease);
        shop.sample();
        judge(&shop.finish()).unwrap().anomalies.into_iter().map(|group| group.kind).collect::<Vec<_>>()
    };
    assert_eq!(ended_after("pause", 12, 0), ["revoked_after_pause"]);
    assert_eq!(ended_after("pause", 12, 2), ["revoked_after_pause"], "its revocation was queued");
    assert_eq!(ended_after("pause", 12, 4), ["early_expiry"]);
    assert_eq!(ended_after("pause", 8, 0), ["early_expiry"]);
    assert_eq!(ended_after("kill", 12, 0), ["early_expiry"]);
}

#[test]
fn a_stalled_fsync_counts_as_a_pause_only_on_a_leader_that_confirms_its_leadership() {
    let ended_on = |version: &str, delay: u64, renews_while_stalled: bool| {
        let member = MemberIndex(2);
        let mut shop = Simulation::new(&Shape::default());
        let lease = locked(&mut shop);
        let fault = shop.inject("disk", member);
        shop.change_leader();
        shop.sample();
        shop.wait(6 * SECOND);
        shop.keep_alive(1, lease);
        shop.wait(6 * SECOND);
        shop.heal(fault, member);
        shop.expire_at_once(lease);
        shop.sample();
        let mut record = shop.finish();
        record.info.etcd.version = version.to_owned();
        let mut outdated = None;
        for event in &mut record.events {
            match event {
                Event::Fault(FaultEvent { stage: FaultStage::Injected { actions, leader, .. }, .. }) => {
                    actions.push(FaultAction::Disk { member, change: DiskChange::Slow { delay } });
                    *leader = Some(Leadership { member, term: 1 });
                }
                Event::Invoke(invoke) if renews_while_stalled && matches!(invoke.request, Request::LeaseKeepAlive { .. }) => {
                    (invoke.member, outdated) = (member, Some(invoke.id));
                }
                Event::Return(Return { id, outcome: CallOutcome::Ok(response), .. }) if outdated == Some(*id) => response.raft_term = 1,
                _ => {}
            }
        }
        anomalies_of(&record, "leases")
    };
    assert_eq!(ended_on("3.7.5", 12 * SECOND, false), ["revoked_after_pause"]);
    assert_eq!(ended_on("3.5.12", 12 * SECOND, false), ["early_expiry"], "etcd#15247");
    assert_eq!(ended_on("3.7.5", 12 * SECOND, true), ["early_expiry"], "etcd#15247 is back");
    assert_eq!(ended_on("3.7.5", SECOND, false), ["early_expiry"], "it had stepped down long before");
    assert_eq!(ended_on("3.7.5", SECOND / 10, false), ["early_expiry"], "the disk was merely slow");
}

/// If a client may have deleted the key, its lease is not at fault.
#[test]
fn a_key_that_a_client_may_have_deleted_is_no_early_expiry() {
    let mut shop = Simulation::new(&Shape::default());
    let lock = shop.lock(1, "e1", 10);
    shop.unlock(1, &lock);
    let revoked = shop.lock(2, "e1", 10);
    shop.revoke(2, revoked.lease);
    // etcd itself removes a lock call that was given up from the queue.
    let waiting = shop.ask_for_lock(3, "e1", 10);
    shop.wait(3 * SECOND);
    shop.write(vec![(waiting.key, None)]);
    shop.sample();
    let finding = judge(&shop.finish()).unwrap();
    assert_eq!((finding.verdict, finding.evidence["expiries_judged"]), (Verdict::Pass, 0), "{finding:#?}");
}

#[test]
fn a_key_that_is_written_without_its_lease_is_not_attached_any_more() {
    let mut shop = Simulation::new(&Shape::default());
    let lease = locked(&mut shop);
    shop.write(vec![(format!("shop/lock:e1/{lease:x}").as_str().into(), Some("{}".into()))]);
    shop.write(vec![(format!("shop/lock:e1/{lease:x}").as_str().into(), None)]);
    let finding = judge(&shop.finish()).unwrap();
    assert_eq!((finding.verdict, finding.evidence["expiries_judged"]), (Verdict::Pass, 0), "{finding:#?}");
}

#[test]
fn a_lease_that_is_denied_while_it_is_owed_is_rejected() {
    let denied = |seconds: u64, revoked: bool, has_new_leader: bool| {
        let mut shop = Simulation::new(&Shape::default());
        let lease = locked(&mut shop);
        shop.wait(seconds * SECOND);
        if revoked {
            shop.revoke(2, lease);
        }
        if has_new_leader {
            shop.change_leader();
        }
        shop.deny_lease(1, lease);
        shop.sample();
        judge(&shop.finish()).unwrap()
    };
    let finding = denied(4, false, false);
    assert_eq!(kinds(&finding), [("lost_lease", 1)], "{finding:#?}");
    assert!(finding.anomalies[0].first.explanation[0].contains("that lease 7001 does not exist"), "{finding:#?}");
    assert_eq!(kinds(&denied(11, false, false)), []);
    assert_eq!(kinds(&denied(4, true, false)), []);
    assert_eq!(kinds(&denied(4, false, true)), []);
}

/// A leader that resumes after a pause does this on every release.
#[test]
fn a_member_that_has_missed_an_election_may_deny_a_lease_of_the_new_term() {
    for (has_heard, expected) in [(false, &[][..]), (true, &["lost_lease"])] {
        let mut shop = Simulation::new(&Shape::default());
        shop.sample();
        shop.change_leader();
        let lease = locked(&mut shop);
        if has_heard {
            shop.sample();
        }
        shop.deny_lease(2, lease);
        shop.sample();
        assert_eq!(anomalies_of(&shop.finish(), "leases"), expected);
    }
}

/// A client may choose ids and reuse one: then it is unknown which lease a response refers to.
#[test]
fn an_id_that_is_granted_twice_is_not_judged() {
    let mut shop = Simulation::new(&Shape::default());
    let lease = locked(&mut shop);
    shop.deny_lease(1, lease);
    let mut record = shop.finish();
    let is_grant = |event: &&Event| matches!(event, Event::Invoke(invoke) if matches!(invoke.request, Request::LeaseGrant { .. }) && invoke.purpose == Purpose::Purchase);
    let grant = record.events.iter().position(|event| is_grant(&event)).unwrap();
    let mut again: Vec<Event> = record.events[grant..grant + 2].to_vec();
    let of_another_worker = ticketcd_history::call::CallId { worker: 1_000, sequence: 1 };
    for event in &mut again {
        match event {
            Event::Invoke(invoke) => invoke.id = of_another_worker,
            Event::Return(returned) => returned.id = of_another_worker,
            _ => {}
        }
    }
    record.events.splice(grant + 2..grant + 2, again);
    assert_eq!(kinds(&judge(&record).unwrap()), []);
}

#[test]
fn it_applies_to_every_run_that_uses_leases_and_to_no_other() {
    let mut shop = Simulation::new(&Shape::default());
    shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    assert_eq!(judge(&shop.finish()), None);
}

/// A grant alone does not show how long its lease lived.
#[test]
fn it_does_not_apply_to_a_lease_that_nothing_relies_on() {
    let mut shop = Simulation::new(&Shape::default());
    let lease = shop.grant(1, 10);
    assert_eq!(judge(&shop.cut()), None);
    let mut shop = Simulation::new(&Shape::default());
    shop.grant(1, 10);
    shop.keep_alive(1, lease);
    assert_eq!(judge(&shop.cut()).unwrap().evidence["responses_judged"], 1);
}

/// etcd's own unlock deletes the key, and its response does not show in which revision.
#[test]
fn a_lock_that_is_ended_by_the_lock_service_is_no_early_expiry() {
    let mut etcd = Etcd::default();
    let ResponseBody::Lease { id: lease, .. } = etcd.call(1, Request::LeaseGrant { id: 0, ttl: 10 }).body else { panic!("no lease") };
    let ResponseBody::Lock { key } = etcd.call(1, Request::Lock { name: "name".into(), lease }).body else { panic!("no lock") };
    etcd.call(1, Request::Unlock { key });
    let finding = judge(&etcd.finish()).unwrap();
    assert_eq!((kinds(&finding), finding.evidence["keys_attached"]), (vec![], 1), "{finding:#?}");
}

/// A lease of two seconds with the keys `a` and `b`.
fn leased() -> (Etcd, i64) {
    let mut etcd = Etcd::default();
    let ResponseBody::Lease { id: lease, .. } = etcd.call(1, Request::LeaseGrant { id: 0, ttl: 2 }).body else { panic!("no lease") };
    for key in ["a", "b"] {
        etcd.call(1, Request::Put(Put { key: key.into(), lease, ..Put::default() }));
    }
    (etcd, lease)
}

/// Writes twice a second, for `seconds`.
fn keep_writing(etcd: &mut Etcd, seconds: u64) {
    for _ in 0..2 * seconds {
        etcd.wait(SECOND / 2);
        etcd.call(2, Request::Put(Put { key: "other".into(), ..Put::default() }));
    }
}

#[test]
fn a_lease_that_never_expires_is_a_violation_unless_the_run_is_too_short_to_tell() {
    let after = |seconds| {
        let (mut etcd, _) = leased();
        keep_writing(&mut etcd, seconds);
        judge(&etcd.finish()).unwrap()
    };
    assert_eq!(after(2).verdict, Verdict::Pass);
    assert_eq!(after(6).verdict, Verdict::Unknown);
    assert_eq!(kinds(&after(9)), [("late_expiry", 1)]);
}

#[test]
fn after_a_checkpoint_a_new_leader_gives_a_lease_only_its_remaining_time() {
    let found = |elected_after, has_checkpoints: bool| {
        let mut etcd = Etcd::default();
        let ResponseBody::Lease { id: lease, .. } = etcd.call(1, Request::LeaseGrant { id: 0, ttl: 310 }).body else { panic!("no lease") };
        etcd.call(1, Request::Put(Put { key: "a".into(), lease, ..Put::default() }));
        keep_writing(&mut etcd, 335);
        let mut record = etcd.finish();
        for event in &mut record.events {
            if let Event::Return(Return { done, outcome: CallOutcome::Ok(response), .. }) = event {
                response.raft_term += u64::from(*done > elected_after * SECOND);
            }
        }
        record.info.testbed.lease_checkpoints = has_checkpoints.then_some(LeaseCheckpoints { election_timeout_nanos: SECOND });
        anomalies_of(&record, "leases")
    };
    assert_eq!(found(307, true), ["late_expiry"]);
    assert_eq!(found(307, false), [""; 0]);
    assert_eq!(found(299, true), [""; 0], "no leader had the lease for five minutes");
}

#[test]
fn after_an_election_the_queue_has_every_lease_that_was_alive() {
    let found = |others: usize| {
        let mut etcd = Etcd::default();
        for _ in 0..others {
            etcd.call(1, Request::LeaseGrant { id: 0, ttl: 400 });
        }
        // The last lease is granted at 50 s, and so is due long after the others, until the election at 360 s makes all due at 462 s.
        keep_writing(&mut etcd, 50 - others as u64 / 500);
        let ResponseBody::Lease { id: lease, .. } = etcd.call(1, Request::LeaseGrant { id: 0, ttl: 400 }).body else { panic!("no lease") };
        etcd.call(1, Request::Put(Put { key: "a".into(), lease, ..Put::default() }));
        keep_writing(&mut etcd, 420);
        etcd.expire(lease);
        let mut record = etcd.finish();
        for event in &mut record.events {
            if let Event::Return(Return { done, outcome: CallOutcome::Ok(response), .. }) = event {
                response.raft_term += u64::from(*done > 360 * SECOND);
            }
        }
        record.info.testbed.lease_checkpoints = Some(LeaseCheckpoints { election_timeout_nanos: SECOND });
        anomalies_of(&record, "leases")
    };
    assert_eq!(found(0), ["late_expiry"]);
    assert_eq!(found(4_000), [""; 0]);
}

#[test]
fn a_lease_is_not_overdue_once_a_new_leader_has_restarted_its_ttl() {
    let is_overdue = |new_terms| {
        let (mut etcd, _) = leased();
        keep_writing(&mut etcd, 4);
        etcd.edit_response(|response| response.raft_term += new_terms);
        LeaseExpiry::extract(&mut [judge(&etcd.finish()).unwrap()]).is_some_and(|expiry| expiry.overdue.is_some())
    };
    assert_eq!([0, 1].map(is_overdue), [true, false]);
}

#[test]
fn a_client_that_deletes_an_overdue_key_shows_no_expiry() {
    let (mut etcd, _) = leased();
    keep_writing(&mut etcd, 6);
    etcd.call(1, Request::Delete(Delete { key: "a".into(), ..Delete::default() }));
    assert_eq!(judge(&etcd.finish()).unwrap().verdict, Verdict::Unknown);
}

#[test]
fn lateness_counts_only_while_writes_commit_and_nobody_may_have_renewed() {
    let (mut stalled, lease) = leased();
    stalled.wait(20 * SECOND);
    keep_writing(&mut stalled, 1);
    stalled.expire(lease);
    assert_eq!(judge(&stalled.finish()).unwrap().verdict, Verdict::Pass);

    let (mut renewed, lease) = leased();
    renewed.without_response(1, Request::LeaseKeepAlive { id: lease }, false);
    keep_writing(&mut renewed, 20);
    assert_eq!(judge(&renewed.finish()).unwrap().verdict, Verdict::Pass);
}

#[test]
fn an_expiry_deletes_all_keys_in_one_revision() {
    let (mut etcd, lease) = leased();
    keep_writing(&mut etcd, 3);
    etcd.write(vec![("a".into(), None)]);
    etcd.expire(lease);
    assert_eq!(kinds(&judge(&etcd.finish()).unwrap()), [("partial_end", 1)]);
}

#[test]
fn a_resignation_explains_only_the_deletion_of_the_candidacy_that_it_names() {
    let after_resigning = |created| {
        let (mut etcd, lease) = leased();
        let leader = LeaderKey { name: "q".into(), key: "b".into(), created, lease };
        etcd.without_response(1, Request::Election(Box::new(ElectionRequest::Resign { leader })), false);
        etcd.write(vec![("b".into(), None)]);
        keep_writing(&mut etcd, 1);
        anomalies_of(&etcd.finish(), CHECK.name)
    };
    assert_eq!(after_resigning(3), [""; 0]);
    assert!(after_resigning(2).contains(&"partial_end".to_owned()));
}

#[test]
fn a_revoked_lease_takes_no_key() {
    let (mut etcd, lease) = leased();
    etcd.call(1, Request::LeaseRevoke { id: lease });
    etcd.call(1, Request::Put(Put { key: "c".into(), lease, ..Put::default() }));
    assert_eq!(kinds(&judge(&etcd.finish()).unwrap()), [("partial_end", 1), ("lease_outlived", 1)]);
}

#[test]
fn a_response_has_the_keys_and_the_time_that_are_left() {
    let inspected = |ttl_left, edit_keys: fn(&mut Vec<Blob>)| {
        let (mut etcd, lease) = leased();
        etcd.wait(SECOND / 2);
        etcd.call(1, Request::LeaseTimeToLive { id: lease, keys: true });
        etcd.edit_response(|response| {
            let ResponseBody::LeaseTimeToLive { ttl, keys, .. } = &mut response.body else { panic!("{response:?}") };
            *ttl = ttl_left;
            edit_keys(keys);
        });
        keep_writing(&mut etcd, 1);
        anomalies_of(&etcd.finish(), CHECK.name)
    };
    assert_eq!(inspected(1, |_| {}), [""; 0]);
    for wrong in
        [inspected(0, |_| {}), inspected(2, |_| {}), inspected(1, |keys| drop(keys.pop())), inspected(1, |keys| keys.push("c".into()))]
    {
        assert_eq!(wrong, ["wrong_lease_response"]);
    }
}

#[test]
fn the_ttl_of_a_grant_may_begin_as_late_as_the_first_response_of_the_leader() {
    let inspected = |times| {
        let (mut etcd, lease) = leased();
        for _ in 0..times {
            etcd.wait(SECOND + SECOND / 10);
            etcd.call(1, Request::LeaseTimeToLive { id: lease, keys: false });
            etcd.edit_response(|response| {
                let ResponseBody::LeaseTimeToLive { ttl, .. } = &mut response.body else { panic!("{response:?}") };
                *ttl = 1;
            });
        }
        keep_writing(&mut etcd, 1);
        anomalies_of(&etcd.finish(), CHECK.name)
    };
    assert_eq!(inspected(1), [""; 0]);
    assert_eq!(inspected(2), ["wrong_lease_response"]);
}

/// Grants the given number of two-second leases, each with a key.
fn many_leases(count: usize) -> (Etcd, Vec<i64>) {
    let mut etcd = Etcd::default();
    let grant = |number: usize| {
        let ResponseBody::Lease { id: lease, .. } = etcd.call(1, Request::LeaseGrant { id: 0, ttl: 2 }).body else { panic!("no lease") };
        etcd.call(1, Request::Put(Put { key: format!("k{number}").as_str().into(), lease, ..Put::default() }));
        lease
    };
    let leases = (0..count).map(grant).collect();
    (etcd, leases)
}

#[test]
fn lateness_is_measured_also_where_it_is_no_violation() {
    let (mut etcd, leases) = many_leases(5);
    etcd.call(1, Request::LeaseRevoke { id: leases[4] });
    keep_writing(&mut etcd, 2);
    // 1 s, 2 s and 4 s late, plus the milliseconds that the calls take. The fourth lease stays.
    for (lease, seconds) in leases.iter().zip([1, 1, 2]) {
        keep_writing(&mut etcd, seconds);
        etcd.expire(*lease);
    }
    let mut findings = [judge(&etcd.finish()).unwrap()];
    let expiry = LeaseExpiry::extract(&mut findings).unwrap();
    assert_eq!(findings[0].verdict, Verdict::Pass);
    let (expired, overdue) = (expiry.expired.unwrap(), expiry.overdue.unwrap());
    assert_eq!((expired.count, expired.median_ms / 100, expired.max_ms / 100, overdue.count), (3, 20, 40, 1), "{expiry:?}");
    assert!(expiry.sentence().starts_with("3 leases expired, a median of 2."), "{}", expiry.sentence());
    assert_eq!(LeaseExpiry::extract(&mut findings), None);
}

#[test]
fn a_lease_that_a_new_leader_extended_is_counted_apart() {
    let mut shop = Simulation::new(&Shape::default());
    let lease = locked(&mut shop);
    shop.wait(8 * SECOND);
    shop.change_leader();
    shop.sample();
    shop.wait(10 * SECOND);
    shop.expire_at_once(lease);
    let expiry = LeaseExpiry::extract(&mut [judge(&shop.finish()).unwrap()]).unwrap();
    assert_eq!((expiry.expired, expiry.expired_after_leader_change.map(|group| group.max_ms / 1_000)), (None, Some(8)));
}

#[test]
fn a_queue_of_leases_excuses_two_milliseconds_for_each() {
    let kinds_after = |others: usize| {
        let (mut etcd, leases) = many_leases(others + 1);
        keep_writing(&mut etcd, 2);
        for lease in &leases[..others] {
            etcd.expire(*lease);
        }
        // The last lease is 7 s late, however long the other expiries took.
        keep_writing(&mut etcd, 7 - others as u64 / 1_000);
        etcd.expire(leases[others]);
        anomalies_of(&etcd.finish(), CHECK.name)
    };
    assert_eq!(kinds_after(0), ["late_expiry"]);
    assert_eq!(kinds_after(1_000), [""; 0]);
}

#[test]
fn a_lease_that_expires_after_a_keep_alive_without_response_is_counted_but_not_timed() {
    let mut shop = Simulation::new(&Shape::default());
    let lease = locked(&mut shop);
    shop.wait(11 * SECOND);
    shop.expire(lease);
    let mut record = shop.finish();
    let is_keep_alive = |event: &Event| matches!(event, Event::Invoke(invoke) if matches!(invoke.request, Request::LeaseKeepAlive { .. }));
    let mut later = record.events.iter_mut().skip_while(|event| !is_keep_alive(event));
    let returned = later.find_map(|event| if let Event::Return(returned) = event { Some(returned) } else { None }).unwrap();
    returned.outcome = CallOutcome::Unknown { code: "timeout".to_owned(), message: String::new() };
    let expiry = LeaseExpiry::extract(&mut [judge(&record).unwrap()]).unwrap();
    assert_eq!(expiry.sentence(), "1 lease expired after a failed keep-alive, so it is not known how late.");
    assert_eq!(expiry.worst(), None);
}
