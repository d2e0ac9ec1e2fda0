use super::Replicas;
use crate::core::engine::Judge;
use crate::core::verdict::{AnomalyGroup, Finding, Verdict};
use crate::testing::{Record, RequestOutcome, Shape, Simulation};
use ticketcd_history::MemberIndex;
use ticketcd_history::audit::{
    Admission, Admissions, AuditClosed, AuditFacts, AuditFailure, AuditPage, AuditStage, MemberList, Occasion, Peer,
};
use ticketcd_history::auth::Permission;
use ticketcd_history::event::Event;
use ticketcd_history::maintenance::{Alarm, AlarmKind};
use ticketcd_history::request::KeyValue;
use ticketcd_history::run_info::Gateway;

use AuditStage::{Healed, Restarted};

fn judge(record: &Record) -> Finding {
    let mut judge = Judge::new(&record.info, vec![Box::new(Replicas::default())]);
    record.events.iter().for_each(|event| judge.observe(event));
    judge.finish(None).findings.into_iter().find(|finding| finding.name == "replicas").unwrap()
}

fn verdict(finding: &Finding) -> (Verdict, Vec<&str>) {
    (finding.verdict, finding.anomalies.iter().map(|group| group.kind.as_str()).collect())
}

fn group<'finding>(finding: &'finding Finding, kind: &str) -> &'finding AnomalyGroup {
    finding.anomalies.iter().find(|group| group.kind == kind).unwrap_or_else(|| panic!("no {kind} in {finding:#?}"))
}

fn record(members: u8) -> Record {
    let mut shop = Simulation::new(&Shape { members, ..Shape::default() });
    shop.buy(1, "ann", "e1", &[("pink", 2)], RequestOutcome::Responded);
    shop.buy(2, "bob", "e1", &[("yellow", 1)], RequestOutcome::UnknownApplied);
    shop.finish()
}

fn pages<'record>(record: &'record mut Record, stages: &'record [AuditStage], member: u8) -> impl Iterator<Item = &'record mut AuditPage> {
    record.events.iter_mut().filter_map(move |event| match event {
        Event::AuditPage(page) if stages.contains(&page.stage) && page.member.0 == member => Some(page),
        _ => None,
    })
}

fn facts(record: &mut Record, stages: &[AuditStage], member: u8, mut edit: impl FnMut(&mut AuditFacts)) {
    for event in &mut record.events {
        if let Event::AuditClosed(AuditClosed { stage, member: of, outcome: Ok(facts), .. }) = event
            && stages.contains(stage)
            && of.0 == member
        {
            edit(facts);
        }
    }
}

fn edit_key(record: &mut Record, stages: &[AuditStage], member: u8, key: &str, edit: impl Fn(&mut KeyValue)) {
    for page in pages(record, stages, member) {
        page.kvs.iter_mut().filter(|kv| kv.key.to_text() == key).for_each(&edit);
    }
}

fn drop_key(record: &mut Record, stages: &[AuditStage], member: u8, key: &str) {
    for page in pages(record, stages, member) {
        page.kvs.retain(|kv| kv.key.to_text() != key);
    }
}

fn fall_back(record: &mut Record, stages: &[AuditStage], member: u8, revisions: i64, entries: u64) {
    facts(record, stages, member, |facts| {
        for status in [&mut facts.before, &mut facts.after] {
            status.revision -= revisions;
            status.applied_index -= entries;
        }
    });
    pages(record, stages, member).for_each(|page| page.revision -= revisions);
}

#[test]
fn equal_members_pass_and_so_does_one_alone() {
    for members in [1, 3, 5] {
        let finding = judge(&record(members));
        assert_eq!(verdict(&finding), (Verdict::Pass, vec![]), "{finding:#?}");
        assert_eq!(finding.evidence["members_restarted"], u64::from(members));
    }
}

#[test]
fn a_key_that_differs_in_anything_is_named_with_how() {
    type Edit = fn(&mut KeyValue);
    let edits: [(Edit, &str); 4] = [
        (|kv| kv.value = "other".into(), "value: m1"),
        (|kv| kv.version += 1, "version: m1 1, m2 2."),
        (|kv| kv.lease = 7, "lease: m1 0, m2 7."),
        (|kv| kv.create_revision -= 1, "create revision"),
    ];
    for (edit, words) in edits {
        let mut record = record(3);
        edit_key(&mut record, &[Healed, Restarted], 1, "shop/purchase:ann:e1", edit);
        let finding = judge(&record);
        assert_eq!(verdict(&finding), (Verdict::Violation, vec!["different_content"]), "{finding:#?}");
        let group = group(&finding, "different_content");
        assert_eq!((group.count, group.first.keys[0].as_str()), (2, "shop/purchase:ann:e1"));
        assert!(group.first.members.contains(&"m2".to_owned()));
        assert!(group.first.explanation.join(" ").contains(words), "{:?}", group.first.explanation);
    }
}

#[test]
fn a_key_that_a_member_lacks_is_named() {
    let mut record = record(3);
    drop_key(&mut record, &[Healed, Restarted], 0, "shop/event:e1");
    let finding = judge(&record);
    assert_eq!(verdict(&finding), (Verdict::Violation, vec!["different_content"]));
    assert!(group(&finding, "different_content").first.explanation.join(" ").contains("m1 does not have it"));
}

#[test]
fn hashes_are_compared_only_where_they_are_comparable() {
    let mut differing = record(3);
    facts(&mut differing, &[Healed], 2, |facts| (facts.before.hash, facts.after.hash) = (1, 1));
    assert_eq!(verdict(&judge(&differing)), (Verdict::Violation, vec!["different_hash"]));
    // Compacted differently, or hashed at the compacted revision itself.
    facts(&mut differing, &[Healed], 2, |facts| (facts.before.compact_revision, facts.after.compact_revision) = (2, 2));
    assert_eq!(verdict(&judge(&differing)), (Verdict::Pass, vec![]));
    for member in 0..3 {
        facts(&mut differing, &[Healed], member, |facts| {
            let revision = facts.after.revision;
            (facts.before.compact_revision, facts.after.compact_revision) = (revision, revision);
        });
    }
    assert_eq!(verdict(&judge(&differing)), (Verdict::Pass, vec![]));
}

#[test]
fn members_at_one_index_with_other_revisions_or_leases_differ() {
    let mut fallen = record(3);
    fall_back(&mut fallen, &[Healed, Restarted], 1, 1, 0);
    let finding = judge(&fallen);
    assert_eq!(verdict(&finding), (Verdict::Violation, vec!["different_revision"]), "{finding:#?}");
    let mut leased = record(3);
    facts(&mut leased, &[Healed], 1, |facts| facts.leases = vec![0x2a]);
    assert_eq!(verdict(&judge(&leased)), (Verdict::Violation, vec!["different_leases"]));
}

#[test]
fn a_member_that_missed_a_promotion_has_another_member_list() {
    let mut audited = record(3);
    for member in 0..3 {
        facts(&mut audited, &[Healed], member, |facts| facts.members = Some(MemberList { voters: vec![7], learners: vec![] }));
    }
    assert_eq!(verdict(&judge(&audited)), (Verdict::Pass, vec![]));
    facts(&mut audited, &[Healed], 1, |facts| facts.members = Some(MemberList { voters: vec![], learners: vec![7] }));
    assert_eq!(verdict(&judge(&audited)), (Verdict::Violation, vec!["different_members"]));
}

#[test]
fn a_promotion_that_all_members_forget_is_lost_after_the_restart() {
    let mut audited = record(3);
    for member in 0..3 {
        facts(&mut audited, &[Healed], member, |facts| facts.members = Some(MemberList { voters: vec![7], learners: vec![] }));
        facts(&mut audited, &[Restarted], member, |facts| facts.members = Some(MemberList { voters: vec![], learners: vec![7] }));
    }
    assert_eq!(verdict(&judge(&audited)), (Verdict::Violation, vec!["lost_after_restart"]));
    fall_back(&mut audited, &[Healed], 0, 0, 1);
    assert_eq!(group(&judge(&audited), "lost_after_restart").count, 2, "a member that was behind is not judged");
}

#[test]
fn a_member_that_is_behind_is_not_at_rest_but_what_is_older_must_agree() {
    // It lacks the last write, because it has not applied it.
    let mut behind = record(3);
    fall_back(&mut behind, &[Healed, Restarted], 0, 1, 1);
    drop_key(&mut behind, &[Healed, Restarted], 0, "shop/purchase:bob:e1");
    let finding = judge(&behind);
    assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]), "{finding:#?}");
    assert!(finding.reason.unwrap().contains("m1 had applied index"));
    // It also lacks an older one.
    drop_key(&mut behind, &[Healed, Restarted], 0, "shop/purchase:ann:e1");
    assert_eq!(verdict(&judge(&behind)), (Verdict::Violation, vec!["different_content"]));
}

#[test]
fn what_is_gone_or_changed_after_the_restart_is_lost() {
    for members in [1, 3] {
        let mut lost = record(members);
        for member in 0..members {
            drop_key(&mut lost, &[Restarted], member, "shop/purchase:ann:e1");
        }
        let finding = judge(&lost);
        assert_eq!(verdict(&finding), (Verdict::Violation, vec!["lost_after_restart"]), "{finding:#?}");
        assert_eq!(group(&finding, "lost_after_restart").first.keys, ["shop/purchase:ann:e1"]);
    }
    let mut older = record(1);
    fall_back(&mut older, &[Restarted], 0, 1, 1);
    assert_eq!(verdict(&judge(&older)), (Verdict::Violation, vec!["lost_after_restart"]));
}

#[test]
fn what_was_written_after_the_restart_is_not_lost() {
    let mut record = record(1);
    fall_back(&mut record, &[Restarted], 0, -1, 0);
    let mut revision = 0;
    facts(&mut record, &[Restarted], 0, |facts| revision = facts.after.revision);
    edit_key(&mut record, &[Restarted], 0, "shop/event:e1", |kv| {
        (kv.mod_revision, kv.version) = (revision, kv.version + 1);
    });
    let finding = judge(&record);
    assert_eq!(verdict(&finding), (Verdict::Pass, vec![]), "{finding:#?}");
}

#[test]
fn members_that_were_not_read_at_rest_or_at_all_leave_it_unknown() {
    let mut unreachable = record(3);
    for event in &mut unreachable.events {
        if let Event::AuditClosed(closed) = event
            && closed.member == MemberIndex(1)
        {
            closed.outcome = Err(AuditFailure::NoResponse { detail: "connection refused".to_owned() });
        }
    }
    let finding = judge(&unreachable);
    assert_eq!(finding.verdict, Verdict::Unknown);
    assert!(finding.reason.unwrap().contains("m2 could not be read after the load: connection refused"));

    let mut moving = record(3);
    facts(&mut moving, &[Healed], 0, |facts| facts.before.applied_index -= 1);
    assert_eq!(verdict(&judge(&moving)), (Verdict::Unknown, vec![]));

    let mut not_restarted = record(3);
    not_restarted.events.retain(|event| match event {
        Event::AuditPage(page) => page.stage == Healed,
        Event::AuditClosed(closed) => closed.stage == Healed,
        _ => true,
    });
    assert_eq!(verdict(&judge(&not_restarted)), (Verdict::Unknown, vec![]));
    not_restarted.info.testbed.restarts_for_audit = false;
    assert_eq!(verdict(&judge(&not_restarted)), (Verdict::Pass, vec![]));
    assert_eq!(verdict(&judge(&Simulation::new(&Shape::default()).cut())), (Verdict::Unknown, vec![]));
}

#[test]
fn one_reading_of_one_member_is_compared_with_nothing() {
    let applies = |members: usize, restarts: bool, gateway| {
        let mut info = record(3).info;
        info.members.truncate(members);
        (info.testbed.restarts_for_audit, info.testbed.gateway) = (restarts, gateway);
        crate::core::check::Check::applies(&Replicas::new(&info))
    };
    assert!(applies(1, true, None) && applies(3, false, None));
    assert!(!applies(1, false, None) && !applies(1, false, Some(Gateway::Balancer)));
}

#[test]
fn a_single_member_that_could_not_be_read_leaves_it_unknown() {
    let mut info = record(3).info;
    info.members.truncate(1);
    info.testbed.restarts_for_audit = false;
    let mut judge = Judge::new(&info, vec![Box::new(Replicas::new(&info))]);
    let outcome = Err(AuditFailure::NoResponse { detail: "connection refused".to_owned() });
    judge.observe(&Event::AuditClosed(AuditClosed { stage: Healed, member: MemberIndex(0), at: 1, outcome }));
    let finding = judge.finish(None).findings.into_iter().find(|finding| finding.name == "replicas").unwrap();
    assert!(finding.verdict == Verdict::Unknown && finding.reason.unwrap().contains("connection refused"));
}

fn admission() -> Admission {
    let permission = Permission { key: "a".into(), ..Permission::default() };
    let (users, roles) = (vec![("ann".to_owned(), vec!["clerk".to_owned()])], vec![("clerk".to_owned(), vec![permission])]);
    Admission {
        auth_revision: Some(5),
        users,
        roles,
        alarms: Vec::new(),
        peers: vec![Peer { id: 0xa1, is_learner: true, urls: vec!["unix://m4:1".to_owned()] }],
    }
}

/// The findings when these members had an edited admission at these stages, and the same one otherwise.
fn judge_admissions(stages: &[AuditStage], members: &[u8], edit: impl Fn(&mut Admission)) -> Finding {
    let mut audited = record(3);
    for stage in [Healed, Restarted] {
        let mut read = vec![admission(); 3];
        for member in members.iter().filter(|_| stages.contains(&stage)) {
            edit(&mut read[usize::from(*member)]);
        }
        let members = (0..).map(MemberIndex).zip(read).collect();
        let last = audited.events.len() - 1;
        audited.events.insert(last, Event::Admissions(Admissions { at: 0, occasion: Occasion::Audit(stage), members }));
    }
    judge(&audited)
}

#[test]
fn members_with_other_users_roles_alarms_or_peers_differ() {
    let kinds = |edit: fn(&mut Admission)| {
        let finding = judge_admissions(&[Healed, Restarted], &[1], edit);
        verdict(&finding).1.join(" ")
    };
    assert_eq!(kinds(|_| {}), "");
    assert_eq!(kinds(|admission| admission.auth_revision = None), "", "a release without AuthStatus");
    assert_eq!(kinds(|admission| admission.auth_revision = Some(6)), "different_auth");
    assert_eq!(kinds(|admission| admission.users.clear()), "different_auth");
    assert_eq!(kinds(|admission| admission.users[0].1.clear()), "different_auth");
    assert_eq!(kinds(|admission| admission.roles[0].1.clear()), "different_auth");
    assert_eq!(kinds(|admission| admission.alarms.push(Alarm { member_id: 1, kind: AlarmKind::NoSpace })), "different_alarms");
    assert_eq!(kinds(|admission| admission.peers.clear()), "different_members");
    assert_eq!(kinds(|admission| admission.peers[0].is_learner = false), "different_members");
    assert_eq!(kinds(|admission| admission.peers[0].urls[0].push('0')), "different_members");
}

#[test]
fn a_member_whose_users_could_not_be_read_leaves_the_verdict_unknown() {
    let with_readings_of = |count: u8| {
        let mut audited = record(3);
        let members = (0..count).map(|member| (MemberIndex(member), admission())).collect();
        let last = audited.events.len() - 1;
        audited.events.insert(last, Event::Admissions(Admissions { at: 0, occasion: Occasion::Audit(Healed), members }));
        judge(&audited).verdict
    };
    assert_eq!([0, 2, 3].map(with_readings_of), [Verdict::Unknown, Verdict::Unknown, Verdict::Pass]);
}

#[test]
fn a_role_that_all_members_forget_is_lost_unless_somebody_changed_it() {
    let forgotten = judge_admissions(&[Restarted], &[0, 1, 2], |admission| admission.roles.clear());
    assert_eq!(verdict(&forgotten), (Verdict::Violation, vec!["lost_after_restart"]));
    let deleted = judge_admissions(&[Restarted], &[0, 1, 2], |admission| (admission.roles, admission.auth_revision) = (vec![], Some(6)));
    assert_eq!(verdict(&deleted), (Verdict::Pass, vec![]));
}

#[test]
fn one_changed_byte_among_large_values_is_named_however_the_pages_are_cut() {
    let mut record = record(3);
    let revision = pages(&mut record, &[Healed], 0).next().unwrap().revision;
    record.events.retain(|event| !matches!(event, Event::AuditPage(_)));
    let value = |middle: &str| ["x".repeat(50_000), "y".repeat(50_000)].join(middle).into();
    let kvs: Vec<_> = (0..10).map(|key| KeyValue { key: format!("k{key}").into(), value: value("-"), ..KeyValue::default() }).collect();
    for (stage, member) in itertools::iproduct!([Healed, Restarted], (0..3).map(MemberIndex)) {
        let page = |kvs: &[KeyValue]| Event::AuditPage(AuditPage { stage, member, revision, kvs: kvs.to_vec() });
        record.events.splice(..0, kvs.chunks(2 + member.index()).map(page));
    }
    let healthy = judge(&record);
    assert_eq!((healthy.verdict, healthy.evidence["key_values"]), (Verdict::Pass, 10));

    edit_key(&mut record, &[Healed, Restarted], 1, "k7", |kv| kv.value = value("!"));
    let finding = judge(&record);
    assert_eq!(verdict(&finding), (Verdict::Violation, vec!["different_content"]));
    let AnomalyGroup { count, first, .. } = group(&finding, "different_content");
    assert_eq!((*count, first.keys.join(" "), first.members.join(" ")), (2, "k7".to_owned(), "m1 m2".to_owned()));
    assert!(first.explanation[1].contains("x-y") && first.explanation[1].contains("x!y"), "{first:?}");
}

#[test]
fn the_member_that_differs_from_all_others_is_named_whichever_it_is() {
    for member in 0..3 {
        let mut record = record(3);
        edit_key(&mut record, &[AuditStage::Healed, AuditStage::Restarted], member, "shop/event:e2", |kv| kv.version = 7);
        let finding = judge(&record);
        let anomaly = &group(&finding, "different_content").first;
        let expected = format!("Only m{} differs from the other members, with version 7 instead of 1.", member + 1);
        assert_eq!(anomaly.explanation.last(), Some(&expected));
    }
}
