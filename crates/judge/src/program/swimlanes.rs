//! What each instance or process of a program had over time: its leases, what it held, and its watches.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Process;
use super::holdings::Holdings;
use super::reads::name_keys;
use super::watches::{Cause, Watches};
use ticketcd_history::{Nanos, seconds};

/// Lanes, rows of a lane and spans of a row, at most.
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

/// `end` is when the load ended.
pub(super) fn swimlanes(holdings: &Holdings, watches: &Watches, end: Nanos) -> Vec<Swimlane> {
    let mut swimlanes: BTreeMap<Process, BTreeMap<(RowKind, String), Vec<SwimlaneSpan>>> = BTreeMap::new();
    let mut add = |process: Process, row, from: Nanos, until: Option<Nanos>, is_lost: bool| {
        let until = until.filter(|until| *until < end);
        let span =
            SwimlaneSpan { from_seconds: seconds(from), until_seconds: seconds(until.unwrap_or(end)), is_lost: is_lost && until.is_some() };
        let owner = if process.instance.is_some() { Process { id: 0, ..process } } else { process };
        swimlanes.entry(owner).or_default().entry(row).or_default().extend((from < end).then_some(span));
    };
    // An election extends a lease beyond its deadline, which only the end of its keys shows.
    let expiries: BTreeMap<i64, Nanos> =
        holdings.entries.iter().filter_map(|entry| Some((entry.lease, holdings.expiry(entry)?.at))).collect();
    for (id, lease) in &holdings.leases {
        let until = lease.revoked.or(expiries.get(id).copied()).unwrap_or(lease.deadline());
        let is_lost = lease.revoked.is_none() && lease.renewed.is_some();
        add(lease.process, (RowKind::Lease, String::new()), lease.granted, Some(until), is_lost);
    }
    for (entry, held) in holdings.entries.iter().filter_map(|entry| Some((entry, entry.held?))) {
        let is_lost = holdings.expiry(entry).is_some();
        add(entry.process, (RowKind::Holds, entry.claim.to_text()), held.at, entry.ended.map(|ended| ended.at), is_lost);
    }
    for watch in &watches.all {
        let subject = if holdings.is_queued(&watch.opened.key) { "its predecessor".to_owned() } else { name_keys(&watch.opened) };
        let is_lost = watch.end.is_some_and(|end| end.cause != Cause::ClosedByProcess);
        add(watch.process, (RowKind::Watches, subject), watch.opened.at, watch.end.map(|end| end.at), is_lost);
    }
    let resolution = seconds(end / SPANS_MAX);
    let swimlane = |(process, rows): (Process, BTreeMap<_, _>)| Swimlane {
        name: process.instance.map_or_else(|| process.to_string(), |instance| instance.name()),
        more_rows: rows.len().saturating_sub(ROWS_MAX),
        rows: rows
            .into_iter()
            .take(ROWS_MAX)
            .map(|((kind, subject), spans)| SwimlaneRow { kind, subject, spans: join(spans, resolution) })
            .collect(),
    };
    swimlanes.into_iter().take(SWIMLANES_MAX).map(swimlane).collect()
}

fn join(mut spans: Vec<SwimlaneSpan>, resolution: f64) -> Vec<SwimlaneSpan> {
    spans.sort_by(|one, other| one.from_seconds.total_cmp(&other.from_seconds));
    let mut joined: Vec<SwimlaneSpan> = Vec::new();
    for span in spans {
        let goes_on = |last: &&mut SwimlaneSpan| {
            let from = if last.is_lost { last.from_seconds } else { last.until_seconds };
            span.from_seconds - from < resolution
        };
        match joined.last_mut().filter(goes_on) {
            Some(last) if span.until_seconds >= last.until_seconds => *last = SwimlaneSpan { from_seconds: last.from_seconds, ..span },
            Some(_) => {}
            None => joined.push(span),
        }
    }
    joined
}

#[deprecated(note = "renamed to `Swimlane`")]
pub type Lane = Swimlane;

#[deprecated(note = "renamed to `SwimlaneRow`")]
pub type LaneRow = SwimlaneRow;

#[deprecated(note = "renamed to `SwimlaneSpan`")]
pub type LaneSpan = SwimlaneSpan;
