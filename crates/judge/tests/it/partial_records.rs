//! Records of a cluster that others use too, with something missing.

mod without_versions;

use itertools::Itertools;
use ticketcd_history::driver::{DriverIndex, DriverLoss, DriverLost};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchOpened, WatchRole};
use ticketcd_history::{MemberIndex, Revision};
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::{Judge, Judgement};
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_synth::{self as synth, Mutation, Size, Strategy};

const SIZE: Size = Size { operations: 900, tickets: 3, buyers: 12, seed: 5 };

fn record() -> (RunInfo, Vec<Event>) {
    record_of(Strategy::Optimistic, None)
}

fn record_of(strategy: Strategy, mutation: Option<Mutation>) -> (RunInfo, Vec<Event>) {
    let info = synth::shared(synth::run_info_of(&SIZE, strategy));
    let mut events = Vec::new();
    let generated = synth::generate_run(&info, &SIZE, mutation, &mut |event| {
        events.push(event.clone());
        Ok(())
    });
    generated.unwrap();
    (info, events)
}

fn judge(info: &RunInfo, events: &[Event]) -> Judgement {
    let mut judge = Judge::new(info, standard_checks(info));
    events.iter().for_each(|event| judge.observe(event));
    judge.finish(None)
}

fn finding<'judgement>(judgement: &'judgement Judgement, name: &str) -> &'judgement Finding {
    judgement.findings.iter().find(|finding| finding.name == name).unwrap()
}

/// The revisions that put a key with this text in it.
fn revisions(events: &[Event], of: &str) -> Vec<Revision> {
    let delivered = events.iter().filter_map(|event| match event {
        Event::WatchBatch(batch) if batch.subscription == 0 => match &batch.body {
            WatchBody::Events(events) => Some(events),
            _ => None,
        },
        _ => None,
    });
    let changes = delivered.flatten().filter(|event| !event.deleted && event.kv.key.to_text().contains(of));
    changes.map(|event| event.kv.mod_revision).collect()
}

/// Removes a revision from what the collectors of these members delivered.
fn drop_revision(events: &mut [Event], dropped: Revision, members: &[u8]) {
    let mut collectors = Vec::new();
    for event in events {
        match event {
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector && members.contains(&opened.member.0) => {
                collectors.push(opened.subscription);
            }
            Event::WatchBatch(batch) if collectors.contains(&batch.subscription) => {
                if let WatchBody::Events(events) = &mut batch.body {
                    events.retain(|event| event.kv.mod_revision != dropped);
                }
            }
            _ => {}
        }
    }
}

#[test]
fn a_revision_that_nobody_delivered_is_found_by_the_versions_of_its_keys() {
    let (info, mut events) = record();
    let sales = revisions(&events, "ticket:e1:");
    drop_revision(&mut events, sales[sales.len() / 2], &[0, 1, 2]);
    let judgement = judge(&info, &events);
    assert_eq!(judgement.verdict, Verdict::Unknown, "{:#?}", judgement.findings);
    assert!(judgement.missing_revisions > 0);
    for name in ["collectors", "conservation", "ledger", "authorship", "reads"] {
        assert_eq!(finding(&judgement, name).verdict, Verdict::Unknown, "{name}");
    }
}

/// It is noticed only when one of its keys changes again. Until then, correct responses differ from the log.
#[test]
#[ignore = "slow"]
fn no_response_is_blamed_for_a_revision_that_nobody_delivered() {
    let mut accused = Vec::new();
    for strategy in Strategy::ALL {
        let (info, whole) = record_of(strategy, None);
        for dropped in revisions(&whole, "").into_iter().dedup() {
            let mut events = whole.clone();
            drop_revision(&mut events, dropped, &[0, 1, 2]);
            let judgement = judge(&info, &events);
            assert!(judgement.missing_revisions > 0, "{strategy} without revision {dropped}");
            for finding in judgement.findings.iter().filter(|finding| finding.verdict == Verdict::Violation) {
                accused
                    .push(format!("{strategy} without revision {dropped}, {}: {:?}", finding.name, finding.anomalies[0].first.explanation));
            }
        }
    }
    assert!(accused.is_empty(), "{}", accused.join("\n"));
}

#[test]
fn a_gap_excuses_neither_an_earlier_violation_nor_members_that_differ() {
    for mutation in [Mutation::WrongRead, Mutation::ReplicaContent] {
        let (info, mut events) = record_of(Strategy::Optimistic, Some(mutation));
        let barrier = revisions(&events, "meta:barrier:g5:m1")[0];
        drop_revision(&mut events, barrier, &[0, 1, 2]);
        let judgement = judge(&info, &events);
        assert!(judgement.missing_revisions > 0);
        assert_eq!(finding(&judgement, mutation.check()).verdict, Verdict::Violation, "{mutation}");
    }
}

#[test]
fn nothing_is_replayed_past_a_missing_revision_while_a_collector_is_ahead() {
    let (info, mut events) = record();
    let sales = revisions(&events, "ticket:e1:");
    // It begins far ahead of the log, as after a compaction: what it delivers is held back, and every other revision passes that queue.
    let (mut opened, mut last) = (None, None);
    for (place, event) in events.iter().enumerate() {
        match event {
            Event::WatchOpened(watch) if watch.subscription == 2 => opened = Some((place, watch.clone())),
            Event::WatchBatch(batch @ WatchBatch { subscription: 0, body: WatchBody::Events(changes), .. }) if !changes.is_empty() => {
                last = Some((changes[0].kv.mod_revision, batch.clone()));
            }
            _ => {}
        }
    }
    let ((place, opened), (start_revision, batch)) = (opened.unwrap(), last.unwrap());
    events.insert(place + 1, Event::WatchOpened(WatchOpened { subscription: 9_999, start_revision, ..opened }));
    events.insert(place + 2, Event::WatchBatch(WatchBatch { subscription: 9_999, ..batch }));
    drop_revision(&mut events, sales[0], &[0, 1, 2]);
    let judgement = judge(&info, &events);
    let branch = finding(&judgement, "branch");
    assert_eq!((branch.verdict, branch.anomalies.len()), (Verdict::Unknown, 0), "{branch:#?}");
}

/// Nothing follows the barrier of a member: only the final content shows that it is missing.
#[test]
fn the_last_write_of_a_key_that_nobody_delivered_is_found_in_the_final_content() {
    for key in ["meta:barrier:g5:m1", "meta:barrier:g5:m3"] {
        let (info, mut events) = record();
        let barrier = revisions(&events, key)[0];
        drop_revision(&mut events, barrier, &[0, 1, 2]);
        let judgement = judge(&info, &events);
        assert_eq!((judgement.verdict, judgement.missing_revisions > 0), (Verdict::Unknown, true), "{key}: {:#?}", judgement.findings);
    }
}

#[test]
fn a_collector_that_skips_a_revision_is_named_whoever_delivers_first() {
    for member in 0..3 {
        let (info, mut events) = record();
        let sales = revisions(&events, "ticket:e1:");
        let skipped = sales[sales.len() / 2];
        drop_revision(&mut events, skipped, &[member]);
        let judgement = judge(&info, &events);
        let collectors = finding(&judgement, "collectors");
        assert_eq!(collectors.verdict, Verdict::Violation, "{member}: {:#?}", judgement.findings);
        let [group] = collectors.anomalies.as_slice() else { panic!("{:#?}", collectors.anomalies) };
        assert_eq!((group.kind.as_str(), &group.first.members), ("gap", &vec![MemberIndex(member).name()]));
        assert!(group.first.explanation[0].contains(&format!("without revision {skipped}, which another member delivered")));
        for other in judgement.findings.iter().filter(|finding| finding.name != "collectors") {
            assert!(other.anomalies.iter().all(|group| group.consequence_of.is_some()), "{member}: {other:#?}");
        }
    }
}

#[test]
fn what_was_under_the_prefix_before_makes_the_verdict_unknown() {
    for keys_before in [Some(3), None] {
        let (info, mut events) = record();
        for event in &mut events {
            if let Event::WatchOpened(opened) = event
                && opened.role == WatchRole::Collector
            {
                opened.keys_before = keys_before;
            }
        }
        let judgement = judge(&info, &events);
        assert_eq!(judgement.verdict, Verdict::Unknown);
        for name in ["oversell", "ledger", "authorship", "collectors"] {
            let finding = finding(&judgement, name);
            assert!(finding.verdict == Verdict::Unknown || (name == "collectors" && keys_before.is_some()), "{finding:#?}");
        }
        assert_eq!(finding(&judgement, "real_time").verdict, Verdict::Pass, "revisions need no history");
    }
}

/// A request that a lost driver did not report looks exactly like one of another client.
#[test]
fn a_lost_driver_is_named_beside_the_other_clients() {
    for (strategy, mutation) in [(Strategy::Hold, Mutation::EarlyExpiry), (Strategy::FencedLock, Mutation::LostLease)] {
        let (info, mut events) = record_of(strategy, Some(mutation));
        let cause = |events: &[Event]| {
            let judgement = judge(&info, events);
            assert_eq!(judgement.verdict, Verdict::Unknown, "{mutation}");
            finding(&judgement, mutation.check()).anomalies[0].consequence_of.clone().unwrap()
        };
        let of_others = cause(&events);
        assert!(of_others.contains("another client"), "{of_others}");
        let lost = DriverLost { driver: DriverIndex { position: 0 }, at: 0, cause: DriverLoss::Disconnected };
        events.insert(events.len() - 1, Event::DriverLost(lost));
        assert_eq!(cause(&events), format!("the loss of driver d1, or of {of_others}"));
    }
}
