//! Every row of a table that explains an anomaly of the shop is in the history. This reads the raw events, without the checks' replay.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use itertools::Itertools as _;
use serde_json::Value;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::{KeyValue, Request, ResponseBody, ResponseOp, TxnOp};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_history::{Nanos, OrderId, Revision, seconds};
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::anomaly_table::AnomalyRow;
use ticketcd_judge::core::verdict::{Anomaly, Finding};

#[derive(Default)]
struct History {
    /// Each key's values by revision, and when they were delivered.
    versions: BTreeMap<String, BTreeMap<Revision, KeyValue>>,
    deliveries: Vec<(Nanos, Revision)>,
    /// Each call that got a response, with when it did and what it read.
    calls: Vec<(Invoke, Nanos, Vec<KeyValue>)>,
    buyer_of_worker: HashMap<u32, String>,
    answers: Vec<OrderClosed>,
    /// All values of each member, in each audit.
    audits: HashMap<(String, usize), String>,
}

fn json(kv: &KeyValue) -> Value {
    serde_json::from_slice(kv.value.as_bytes()).unwrap_or_default()
}

fn left(kv: &KeyValue) -> i64 {
    json(kv)["current_quantity"].as_i64().unwrap_or(0)
}

impl History {
    fn read(run: &Path) -> Self {
        let (mut history, mut open) = (Self::default(), HashMap::new());
        for event in HistoryReader::open(&RunDir::new(run).history()).unwrap() {
            match event.unwrap() {
                Event::Invoke(invoke) => {
                    history.buyer_of_worker.extend(invoke.orders.first().map(|order| (invoke.id.worker, order.buyer.to_string())));
                    open.insert(invoke.id, invoke);
                }
                Event::Return(Return { id, done, outcome: CallOutcome::Ok(response), .. }) => {
                    let found = |result| if let ResponseOp::Range(range) = result { range.kvs } else { Vec::new() };
                    let read = match response.body {
                        ResponseBody::Range(range) => range.kvs,
                        ResponseBody::Txn { responses, .. } => responses.into_iter().flat_map(|response| found(response.body)).collect(),
                        _ => Vec::new(),
                    };
                    history.calls.extend(open.remove(&id).map(|invoke| (invoke, done, read)));
                }
                Event::WatchBatch(WatchBatch { at, body: WatchBody::Events(events), .. }) => {
                    for event in events {
                        history.deliveries.push((at, event.kv.mod_revision));
                        history.versions.entry(event.kv.key.to_text()).or_default().entry(event.kv.mod_revision).or_insert(event.kv);
                    }
                }
                Event::AuditPage(page) => {
                    history
                        .audits
                        .entry((page.member.name(), page.stage as usize))
                        .or_default()
                        .extend(page.kvs.iter().map(|kv| kv.value.to_text()));
                }
                Event::OrderClosed(closed) => history.answers.push(closed),
                _ => {}
            }
        }
        history
    }

    /// The values of the keys that `wanted` accepts, as a revision left them.
    fn at(&self, revision: Revision, wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = &KeyValue> {
        let keys = self.versions.iter().filter(move |(key, _)| wanted(key));
        keys.filter_map(move |(_, versions)| Some(versions.range(..=revision).next_back()?.1))
    }

    /// Whether a revision added or removed a purchase or a reservation with this many tickets of some type.
    fn moves(&self, revision: Revision, quantity: i64) -> bool {
        let written = |key: &str| self.versions[key].contains_key(&revision);
        let entries = |revision| {
            self.at(revision, written).map(json).flat_map(|value| value.as_array().cloned().unwrap_or(vec![value])).collect_vec()
        };
        let (before, after) = (entries(revision - 1), entries(revision));
        let copies = |entries: &[Value], entry: &Value| entries.iter().filter(|other| *other == entry).count();
        before.iter().chain(&after).filter(|entry| copies(&before, entry) != copies(&after, entry)).any(|entry| {
            let lines =
                entry["tickets"].as_array().into_iter().flatten().map(|line| (line["type"].as_str(), line["quantity"].as_i64().unwrap()));
            lines.into_grouping_map().sum().values().any(|sum| sum.abs() == quantity)
        })
    }

    fn has(&self, anomaly: &Anomaly, row: &AnomalyRow) -> bool {
        let (key, revision) = (anomaly.keys.first().map_or("", String::as_str), anomaly.revision.unwrap_or(Revision::MAX));
        let is_stock = |other: &str| other == key || other.starts_with(&format!("{}:", key.replacen("ticket:", "shard:", 1)));
        let is_then = |at: Nanos| row.at_seconds.is_some_and(|shown| (shown - seconds(at)).abs() < 1e-9);
        let is_actor = |invoke: &Invoke| self.buyer_of_worker.get(&invoke.id.worker).is_none_or(|buyer| *buyer == row.actor);
        let shows_stock = |revision| {
            let parts = self.at(revision, is_stock).map(left).collect_vec();
            let seats = format!("{}:", key.replacen("ticket:", "seat:", 1));
            let taken = self.at(revision, |other| other.starts_with(&seats)).filter(|kv| kv.version > 0).count() as i64;
            row.state.parse().is_ok_and(|state: i64| (taken == 0 && parts.contains(&state)) || parts.iter().sum::<i64>() - taken == state)
        };
        let copies = |revision| {
            let id = format!("\"{}\"", anomaly.orders[0]);
            let entries = self.at(revision, |other| other == key).flat_map(|kv| json(kv).as_array().cloned().unwrap_or_default());
            entries.map(|entry| entry["id"].to_string()).filter(|other| *other == id).count().to_string()
        };
        let told = |sold: bool| {
            let answer = self.answers.iter().find(|closed| is_then(closed.done) && row.actor == format!("buyer {}", closed.order.buyer));
            answer.is_some_and(|closed| {
                closed.outcome != OrderOutcome::Unknown && matches!(closed.outcome, OrderOutcome::Sold { .. }) == sold
            })
        };
        let mut delivered = self.deliveries.iter().filter(|(at, _)| is_then(*at)).map(|(_, revision)| *revision);
        match row.action.replace(',', "").split(' ').collect_vec()[..] {
            ["reads", stock] => self.calls.iter().any(|(invoke, _, read)| {
                is_then(invoke.sent)
                    && is_actor(invoke)
                    && read.iter().any(|kv| is_stock(&kv.key.to_text()) && stock.parse() == Ok(left(kv)))
            }),
            ["looks", "at", "seat", ..] => self.calls.iter().any(|(invoke, _, read)| {
                let asks = |operation: &TxnOp| matches!(operation, TxnOp::Range(range) if range.key.to_text() == key);
                let has_asked = matches!(&invoke.request, Request::Txn(txn) if txn.success.iter().any(asks));
                is_then(invoke.sent) && is_actor(invoke) && has_asked && read.iter().all(|kv| kv.key.to_text() != key)
            }),
            ["buys", "seat", seat, ..] => {
                let owner = |kv: &KeyValue| json(kv)["order"].as_str()?.parse::<OrderId>().ok().map(|id| id.key.buyer.to_string());
                key.ends_with(&format!(":{seat:0>10}"))
                    && delivered.any(|revision| self.versions[key].get(&revision).and_then(owner) == Some(row.state.replace(',', "")))
            }
            ["buys" | "reserves" | "releases", quantity, ref rest @ ..] | ["gives", "back", quantity, ref rest @ ..] => {
                rest.last().is_none_or(|written| *written == row.state)
                    && delivered.any(|revision| shows_stock(revision) && self.moves(revision, quantity.parse().unwrap()))
            }
            ["(before)"] | ["make" | "change", ..] => shows_stock(revision - 1),
            ["writes", "without", ..] | ["writes", "the", "counter"] | ["place" | "removes", ..] => {
                delivered.contains(&revision) && shows_stock(revision)
            }
            ["writes" | "has", "the", ..] => copies(row.revision.unwrap_or(Revision::MAX)) == row.state,
            ["did", "not", "write", ..] => copies(revision) == "0",
            ["never" | "no", ..] => copies(Revision::MAX) == "0",
            ["gets", "a", "confirmation"] => told(true),
            ["is", "told", .., "rejected"] => told(false),
            ["gets", "a", "confirmation", "for", "seat", seat] => self.answers.iter().any(|closed| {
                let has_seat = closed.seats.iter().any(|(_, number)| seat.parse() == Ok(*number));
                is_then(closed.done) && row.actor.replace(',', "") == closed.order.buyer.to_string() && has_seat
            }),
            ["gets", "the", "lock"] => self
                .calls
                .iter()
                .any(|(invoke, done, _)| is_then(*done) && is_actor(invoke) && matches!(invoke.request, Request::Lock { .. })),
            ["loses", "the", "lock:", ..] => {
                let mut locks = self.versions.iter().filter(|(key, _)| key.contains("lock:"));
                locks.any(|(_, versions)| versions.range(..revision).any(|(_, kv)| kv.version == 0))
            }
            ["lacks", .., member] => {
                self.audits.iter().any(|(name, stored)| name.0 == member && !stored.contains(&format!("\"{}\"", anomaly.orders[0])))
            }
            _ => false,
        }
    }
}

/// Returns the actions of the rows that it has checked.
pub fn assert_tables_are_recorded(run: &Path, findings: &[Finding]) -> Vec<String> {
    let history = History::read(run);
    let groups = findings.iter().filter(|finding| is_of_shop(&finding.name)).flat_map(|finding| &finding.anomalies);
    let mut checked = Vec::new();
    for anomaly in groups.flat_map(|group| [&group.first, &group.worst, &group.last]) {
        for row in anomaly.table.iter().flat_map(|table| &table.rows) {
            assert!(history.has(anomaly, row), "the history lacks {row:?} of {anomaly:#?}");
            checked.push(row.action.clone());
        }
    }
    checked
}
