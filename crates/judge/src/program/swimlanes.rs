//! Builds the swimlane chart of a program: the leases, locks and watches that each instance or process had over time.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Process;
use super::holdings::Holdings;
use super::reads::describe_watched_keys;
use super::watches::{EndCause, Watches};
use ticketcd_history::{Nanos, seconds};

/// The most swimlanes in a chart, rows in a swimlane, and spans in a row.
const SWIMLANES_MAX: usize = 16;
const ROWS_MAX: usize = 9;
const SPANS_MAX: u64 = 400;

/// One instance of a program; without `--instances`, one process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Lane")]
pub struct Swimlane {
    /// `i1`, or `process 4711`.
    pub name: String,
    pub rows: Vec<SwimlaneRow>,
    /// How many rows are left out.
    pub more_rows: usize,
}

/// When a lane had one thing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LaneRow")]
pub struct SwimlaneRow {
    pub kind: RowKind,
    /// The lock, election or key that is held, or the keys that are watched. Empty for leases.
    pub subject: String,
    /// Those that nearly touch are joined.
    pub spans: Vec<SwimlaneSpan>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RowKind {
    Lease,
    Holds,
    Watches,
}

/// In seconds since the run began.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LaneSpan")]
pub struct SwimlaneSpan {
    pub from_seconds: f64,
    pub until_seconds: f64,
    /// Whether it ended against the will of the process: a lease expired, or a watch broke.
    pub is_lost: bool,
}

/// Builds one swimlane for each instance, or for each process that has none, up to the `end` of the load.
pub(super) fn build_swimlanes(holdings: &Holdings, watches: &Watches, end: Nanos) -> Vec<Swimlane> {
    let mut swimlanes: BTreeMap<Process, BTreeMap<(RowKind, String), Vec<SwimlaneSpan>>> = BTreeMap::new();
    let mut add = |process: Process, row, from: Nanos, until: Option<Nanos>, is_lost: bool| {
        let until = until.filter(|until| *until < end);
        let span =
            SwimlaneSpan { from_seconds: seconds(from), until_seconds: seconds(until.unwrap_or(end)), is_lost: is_lost && until.is_some() };
        // All processes of an instance share a swimlane.
        let owner = if process.instance.is_some() { Process { id: 0, ..process } } else { process };
        swimlanes.entry(owner).or_default().entry(row).or_default().extend((from < end).then_some(span));
    };
    // A leader election in etcd extends every lease, so only the deletion of its keys shows when a lease really expired.
    let expiries: BTreeMap<i64, Nanos> =
        holdings.leased_keys.iter().filter_map(|leased| Some((leased.lease, holdings.expiry(leased)?.at))).collect();
    for (id, lease) in &holdings.leases {
        let until = lease.revoked.or(expiries.get(id).copied()).unwrap_or(lease.earliest_expiry());
        let is_lost = lease.revoked.is_none() && lease.last_renewed.is_some();
        add(lease.process, (RowKind::Lease, String::new()), lease.granted, Some(until), is_lost);
    }
    for (leased, acquired) in holdings.leased_keys.iter().filter_map(|leased| Some((leased, leased.acquired?))) {
        let is_lost = holdings.expiry(leased).is_some();
        add(leased.process, (RowKind::Holds, leased.resource.to_text()), acquired.at, leased.ended.map(|ended| ended.at), is_lost);
    }
    for watch in &watches.created {
        let subject =
            if holdings.is_queue_key(&watch.opened.key) { "its predecessor".to_owned() } else { describe_watched_keys(&watch.opened) };
        let is_lost = watch.end.is_some_and(|end| end.cause != EndCause::ClosedByProcess);
        add(watch.process, (RowKind::Watches, subject), watch.opened.at, watch.end.map(|end| end.at), is_lost);
    }
    let resolution = seconds(end / SPANS_MAX);
    let swimlane = |(process, rows): (Process, BTreeMap<_, _>)| Swimlane {
        name: process.instance.map_or_else(|| process.to_string(), |instance| instance.name()),
        more_rows: rows.len().saturating_sub(ROWS_MAX),
        rows: rows
            .into_iter()
            .take(ROWS_MAX)
            .map(|((kind, subject), spans)| SwimlaneRow { kind, subject, spans: merge_close_spans(spans, resolution) })
            .collect(),
    };
    swimlanes.into_iter().take(SWIMLANES_MAX).map(swimlane).collect()
}

/// Sorts spans and merges those that are less than `resolution` seconds apart, which the chart could not show separately. A lost span is
/// merged only if the next one starts close to its own start, so that the loss stays visible.
fn merge_close_spans(mut spans: Vec<SwimlaneSpan>, resolution: f64) -> Vec<SwimlaneSpan> {
    spans.sort_by(|one, other| one.from_seconds.total_cmp(&other.from_seconds));
    let mut joined: Vec<SwimlaneSpan> = Vec::new();
    for span in spans {
        let is_close = |last: &&mut SwimlaneSpan| {
            let from = if last.is_lost { last.from_seconds } else { last.until_seconds };
            span.from_seconds - from < resolution
        };
        match joined.last_mut().filter(is_close) {
            Some(last) if span.until_seconds >= last.until_seconds => *last = SwimlaneSpan { from_seconds: last.from_seconds, ..span },
            Some(_) => {}
            None => joined.push(span),
        }
    }
    joined
}
