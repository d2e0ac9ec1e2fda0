use ticketcd_history::run_info::StockLayout;

use super::*;
use crate::checks::standard_checks;
use crate::core::engine::Judge;
use crate::shop::{anomaly, event_by_id, event_by_id_and_name};
use crate::testing::RequestOutcome::Responded;
use crate::testing::{Record, Shape, Simulation};

/// Buyer 1 buys seats 2 and 3, and then buyer 2 buys seat 5. Returns the revision of the first purchase too.
fn sale() -> (Record, Revision) {
    let shape = Shape { events: 1, kinds: vec!["pink".to_owned()], stock: 6, layout: StockLayout::Seated, ..Shape::default() };
    let mut shop = Simulation::new(&shape);
    shop.open_halls("e1");
    let revision = shop.revision() + 1;
    for (buyer, seats) in [(1, &[("pink", 2), ("pink", 3)][..]), (2, &[("pink", 5)])] {
        let basket = shop.read_seats(buyer, &format!("u{buyer}"), "e1", seats);
        shop.commit(basket, true, Responded);
    }
    (shop.finish(), revision)
}

fn names(names: &[(u32, &str)]) -> BTreeMap<u32, String> {
    names.iter().map(|(number, name)| (*number, (*name).to_owned())).collect()
}

fn retold(record: &Record) -> Vec<Finding> {
    retold_with(record, BTreeMap::new())
}

fn retold_with(record: &Record, buyer_names: BTreeMap<u32, String>) -> Vec<Finding> {
    let mut judge = Judge::new(&record.info, standard_checks(&record.info));
    record.events.iter().for_each(|event| judge.observe(event));
    let mut findings = judge.finish(None).findings;
    let mut retelling = Retelling::new(&record.info, &findings, buyer_names).unwrap();
    record.events.iter().for_each(|event| retelling.observe(event));
    retelling.finish(&mut findings);
    findings
}

fn first<'found>(findings: &'found [Finding], check: &str) -> &'found Anomaly {
    &findings.iter().find(|finding| finding.name == check).unwrap().anomalies[0].first
}

fn rows(anomaly: &Anomaly) -> Vec<String> {
    anomaly.table.iter().flat_map(|table| &table.rows).map(|row| format!("{}: {}", row.actor, row.action)).collect()
}

/// The first member delivers the second purchase in the place of the first, and the other way round.
fn swap_purchases(record: &mut Record, revision: Revision) {
    let mut purchases = BTreeMap::new();
    record.each_delivery(|_, events| {
        for events in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
            purchases.insert(events[0].kv.mod_revision, events.to_vec());
        }
    });
    record.each_delivery(|member, events| {
        let revisions = events.iter().map(|event| event.kv.mod_revision).dedup().collect_vec();
        *events = revisions
            .into_iter()
            .flat_map(|own| {
                let is_swapped = member == MemberIndex(0) && (revision..=revision + 1).contains(&own);
                let mut events = purchases[&if is_swapped { 2 * revision + 1 - own } else { own }].clone();
                events.iter_mut().for_each(|event| event.kv.mod_revision = own);
                events
            })
            .collect();
    });
}

#[test]
fn a_divergence_is_told_as_two_orders_and_loses_none_that_every_member_has() {
    let (mut record, revision) = sale();
    swap_purchases(&mut record, revision);
    let findings = retold(&record);
    let divergence = first(&findings, "divergence");
    assert_eq!(divergence.brief, [format!("Revision {revision} was two different orders.")]);
    assert_eq!(rows(divergence), ["m1: buyer 2 buys seat 5", "m2, m3: buyer 1 buys seats 2 and 3"]);
    assert_eq!(findings.iter().find(|finding| finding.name == "ledger").unwrap().anomalies, []);
}

#[test]
fn a_revision_outside_the_shop_is_called_a_deletion_only_if_it_puts_nothing() {
    let words = Words::new(Keyspace::default(), BTreeMap::new());
    let told = |deletions: [bool; 2]| {
        let kv = ticketcd_history::request::KeyValue { key: "elsewhere".into(), ..Default::default() };
        words.revision(&deletions.map(|is_deletion| WatchEvent::new(is_deletion, kv.clone())))
    };
    assert_eq!(told([true, true]), "a deletion that does not concern buyers");
    assert_eq!(told([true, false]), "a change that does not concern buyers");
}

#[test]
fn a_key_that_differs_is_told_as_a_seat() {
    let (mut record, _) = sale();
    for event in &mut record.events {
        if let Event::AuditPage(page) = event
            && page.member == MemberIndex(2)
        {
            let seats = page.kvs.iter_mut().filter(|kv| kv.key.to_text().ends_with(":0000000005"));
            seats.for_each(|kv| kv.value = r#"{"order":"g1-7-1"}"#.into());
        }
    }
    let findings = retold(&record);
    assert_eq!(rows(first(&findings, "replicas")), ["m1: seat 5 belongs to buyer 2", "m3: seat 5 belongs to buyer 7"]);
}

#[test]
fn another_anomaly_of_etcd_names_its_buyer_and_seats_and_keeps_its_keys_in_the_explanation() {
    let (mut record, revision) = sale();
    (0..3).for_each(|member| record.edit_delivery(MemberIndex(member), revision, |event| event.kv.version += 1));
    let findings = retold(&record);
    let altered = first(&findings, "authorship");
    let brief = altered.brief.join(" ");
    assert!(brief.contains("an order of buyer 1") && brief.contains("seat 2") && !brief.contains("e1"), "{brief}");
    assert!(brief.contains("version 2 instead of 1"), "{brief}");
    assert!(altered.explanation[0].contains("seat:e1:pink"), "{altered:?}");
}

#[test]
fn an_event_is_called_by_its_name() {
    let id = "0b9a3c1e-7f52-4d0a-9c11-5e2f8a6d4b37";
    let keys = Keyspace::new("shop/");
    let value = r#"{"name":"Rock","description":"","location":"","type":"","date":"","total_quantity":1,"current_quantity":1}"#.into();
    let mut words = Words::new(keys.clone(), names(&[(1, "Ann")]));
    words.learn(&ticketcd_history::request::KeyValue { key: keys.event(id), value, ..Default::default() });
    let retelling = Retelling { words, collectors: FxHashMap::default(), contents: BTreeMap::new(), values: FxHashMap::default() };
    let buyer = |number| Phrase::mentioning(Mention::Buyer(number), format!("buyer {number}"));

    let events = Phrase::from("For ") + event_by_id(id) + ", " + event_by_id_and_name(id, "Rock") + " and " + event_by_id("e1") + ".";
    let mut named = anomaly(None, &[], Vec::new(), vec![events, buyer(1) + " saw " + buyer(12) + "."]);
    named.explanation.push("It was found on m1.".to_owned());
    assert_eq!(named.explanation[0], format!("For event {id}, event {id} ‘Rock’ and event e1."));
    assert_eq!(retelling.with_names(&named), ["For ‘Rock’, ‘Rock’ and event e1.", "Ann saw buyer 12.", "It was found on m1."]);

    let short_id = anomaly(None, &[], Vec::new(), vec![event_by_id("e1")]);
    assert!(retelling.with_names(&short_id).is_empty());
}

#[test]
fn a_divergence_has_the_names_that_are_known() {
    let (mut record, revision) = sale();
    swap_purchases(&mut record, revision);
    let findings = retold_with(&record, names(&[(1, "Ann")]));
    assert_eq!(rows(first(&findings, "divergence")), ["m1: buyer 2 buys seat 5", "m2, m3: Ann buys seats 2 and 3"]);
}

/// The actor and the state of each row, after the buyers have got their names. A name may look like another buyer's number.
fn named_cells(record: &Record, check: &str) -> Vec<String> {
    let findings = retold_with(record, names(&[(1, "2"), (2, "Ann")]));
    let table = first(&findings, check).table.as_ref().unwrap();
    table.rows.iter().map(|row| format!("{}: {}", row.actor, row.state)).collect()
}

#[test]
fn the_owners_of_a_seat_get_their_names() {
    let shape = Shape { events: 1, kinds: vec!["pink".to_owned()], stock: 6, layout: StockLayout::Seated, ..Shape::default() };
    let mut shop = Simulation::new(&shape);
    shop.open_halls("e1");
    let baskets = [1, 2].map(|buyer| shop.read_seats(buyer, &format!("u{buyer}"), "e1", &[("pink", 3)]));
    for basket in baskets {
        shop.commit(basket, false, Responded);
    }
    assert_eq!(named_cells(&shop.finish(), "oversell"), ["2: nobody", "Ann: nobody", "2: 2", "Ann: Ann"]);
}

#[test]
fn a_stock_is_not_taken_for_a_buyer() {
    let mut shop = Simulation::new(&Shape { events: 1, kinds: vec!["pink".to_owned()], stock: 2, ..Shape::default() });
    let baskets = [1, 2].map(|buyer| shop.read(buyer, &format!("u{buyer}"), "e1", &[("pink", 1)]).unwrap());
    for basket in baskets {
        shop.commit(basket, false, Responded);
    }
    assert_eq!(named_cells(&shop.finish(), "conservation"), ["2: 2", "Ann: 2", "2: 1", "Ann: 1"]);
}

#[test]
fn every_check_of_an_oversold_sale_knows_where_it_mentions_the_event() {
    let mut shop = Simulation::new(&Shape { events: 1, kinds: vec!["pink".to_owned()], stock: 3, ..Shape::default() });
    let baskets = [1, 2].map(|buyer| shop.read(buyer, &format!("u{buyer}"), "e1", &[("pink", 2)]).unwrap());
    for basket in baskets {
        shop.commit(basket, false, Responded);
    }
    let findings = retold(&shop.finish());
    for check in ["oversell", "conservation", "answers", "revenue"] {
        let phrases = &first(&findings, check).phrases;
        let text = phrases.iter().map(|phrase| phrase.with_names(|_| Some("NAME".to_owned()))).join(" ");
        assert!(text.contains("of NAME") && !text.contains("e1"), "{check}: {text}");
    }
}
