//! Records of a store that counts no versions: the checks accept that where the store is known for it, and detect as much as on etcd.

use rustc_hash::FxHashMap;
use serde_json::Value;

use super::*;
use ticketcd_history::request::KeyValue;
use ticketcd_history::store::{CompatibleStore, Feature};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchRole};
use ticketcd_synth::{Mutation, Strategy};

fn erase_versions(value: &mut Value) {
    match value {
        Value::Object(fields) if fields.contains_key("mod_revision") => drop(fields.insert("version".to_owned(), 0.into())),
        Value::Object(fields) => fields.values_mut().for_each(erase_versions),
        Value::Array(items) => items.iter_mut().for_each(erase_versions),
        _ => {}
    }
}

/// A synthetic run as such a store would have produced it: without versions, and with previous values for the collectors.
fn record(mutation: Option<Mutation>) -> (RunInfo, Vec<Event>) {
    let (mut info, events) = record_of(Strategy::Optimistic, mutation);
    info.etcd.compatible = Some(CompatibleStore { lacks: [Feature::KeyVersions].into() });
    let mut recorded = serde_json::to_value(events).unwrap();
    erase_versions(&mut recorded);
    let mut events: Vec<Event> = serde_json::from_str(&recorded.to_string()).unwrap();
    let mut collected: FxHashMap<u32, FxHashMap<_, KeyValue>> = FxHashMap::default();
    for event in &mut events {
        match event {
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector => drop(collected.entry(opened.subscription).or_default()),
            Event::WatchBatch(WatchBatch { subscription, body: WatchBody::Events(changes), .. }) => {
                let Some(keys) = collected.get_mut(subscription) else { continue };
                for change in changes {
                    change.previous = keys.insert(change.kv.key.clone(), change.kv.clone()).filter(|kv| !kv.is_bare()).map(Box::new);
                }
            }
            _ => {}
        }
    }
    (info, events)
}

#[test]
fn keys_without_versions_are_a_violation_of_etcd_only() {
    let (mut info, events) = record(None);
    let judgement = judge(&info, &events);
    assert_eq!(judgement.verdict, Verdict::Pass, "{:#?}", judgement.findings);
    info.etcd.compatible = None;
    assert_eq!(finding(&judge(&info, &events), "authorship").verdict, Verdict::Violation);
}

#[test]
fn a_revision_that_nobody_delivered_is_found_by_previous_values_or_by_the_audit() {
    let (info, whole) = record(None);
    let sales = revisions(&whole, "ticket:e1:");
    for dropped in [sales[0], sales[sales.len() / 2], sales[sales.len() - 1]] {
        let mut events = whole.clone();
        drop_revision(&mut events, dropped, &[0, 1, 2]);
        let judgement = judge(&info, &events);
        assert!(judgement.missing_revisions > 0, "{dropped}");
        assert_eq!(judgement.verdict, Verdict::Unknown, "{dropped}: {:#?}", judgement.findings);
    }
}

#[test]
fn what_is_detected_on_etcd_is_detected_without_versions() {
    let is_detected = |(info, events): (RunInfo, Vec<Event>), check| {
        judge(&info, &events).findings.iter().any(|finding| finding.name == check && finding.verdict == Verdict::Violation)
    };
    let mut detected = 0;
    for mutation in Mutation::all().filter(|mutation| mutation.strategy() == Strategy::Optimistic) {
        let is_of_kubernetes = ["authorship", "branch", "reads", "real_time", "watch"].contains(&mutation.check());
        if is_of_kubernetes
            && mutation.excused_if_shared().is_none()
            && is_detected(record_of(Strategy::Optimistic, Some(mutation)), mutation.check())
        {
            assert!(is_detected(record(Some(mutation)), mutation.check()), "{mutation:?}");
            detected += 1;
        }
    }
    assert!(detected >= 10, "{detected}");
}
