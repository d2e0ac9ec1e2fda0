//! The evidence of an anomaly: the calls around it, the versions of a key that members have, and what a watch received.

use askama::Template;
use itertools::Itertools as _;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::request::KeyValue;
use ticketcd_history::{Nanos, Revision, seconds};
use ticketcd_judge::core::audits::stage_name;

use super::axis::{Axis, nice_step};
use super::chart::Band;
use super::faults;
use super::swimlanes::{Span, Swimlane, Track};
use crate::facts::Facts;
use crate::rendering::surroundings::{CallEnd, CallFact, CallKind, Change, DeliveryFact, Source, Surroundings, Version, WatchDeliveries};
use crate::table::Table;

/// Bytes of a value that are shown, at most.
const VALUE_BYTES_MAX: usize = 300;

/// A field of a key in each of the versions that members have.
pub(super) struct Row {
    pub(super) field: &'static str,
    pub(super) values: Vec<String>,
    pub(super) differs: bool,
}

/// A field of a key-value as it is shown.
type Field = (&'static str, fn(&KeyValue) -> String);

const FIELDS: [Field; 6] = [
    ("State", |_| "present".to_owned()),
    ("Version", |kv| kv.version.to_string()),
    ("Created at revision", |kv| kv.create_revision.to_string()),
    ("Written at revision", |kv| kv.mod_revision.to_string()),
    ("Lease", |kv| if kv.lease == 0 { "–".to_owned() } else { format!("{:x}", kv.lease) }),
    ("Value", |kv| value(kv.value.as_bytes())),
];

/// The versions side by side.
pub(super) fn fields(versions: &[Version]) -> [Row; 6] {
    FIELDS.map(|(field, show)| {
        let absent = || if field == "State" { "absent or deleted" } else { "–" }.to_owned();
        let values: Vec<String> = versions.iter().map(|version| version.kv.as_ref().map_or_else(absent, show)).collect();
        Row { field, differs: !values.iter().all_equal(), values }
    })
}

/// Who has a version: `m1, m3 delivered; m1 after healing`.
pub(super) fn held_by(version: &Version) -> String {
    let sources = [Source::Delivery, Source::Audit(AuditStage::Healed), Source::Audit(AuditStage::Restarted)];
    let mut parts = sources.into_iter().filter_map(|source| {
        let members: Vec<String> = version.held_by.iter().filter(|(_, of)| *of == source).map(|(member, _)| member.name()).collect();
        let when = match source {
            Source::Delivery => "delivered",
            Source::Audit(stage) => stage_name(stage),
        };
        (!members.is_empty()).then(|| format!("{} {when}", members.join(", ")))
    });
    parts.join("; ")
}

/// What a watch received, against what was committed in its range.
pub(super) fn deliveries(watch: &WatchDeliveries) -> Table {
    let mut table = Table::new(&["#revision", "delivered", "key", "committed"]).named("deliveries");
    for ((revision, key), fact) in &watch.changes {
        let (is_as_committed, delivered) = delivered(*revision, fact, watch);
        let (class, mark) = if is_as_committed { ("", "") } else { ("differs", "≠ ") };
        let committed = fact.committed.as_ref().map_or_else(|| "nothing".to_owned(), shown);
        table.row(class, String::new(), [revision.to_string(), format!("{mark}{delivered}"), key.clone(), committed]);
    }
    table
}

/// Whether a change was delivered as it was committed, and how it was.
fn delivered(revision: Revision, fact: &DeliveryFact, watch: &WatchDeliveries) -> (bool, String) {
    let is_before = revision < watch.opened.start_revision;
    // It may have been closed before.
    let is_after = revision > watch.received_until && revision != watch.around;
    let is_committed = |change: &Change| fact.committed.as_ref() == Some(change);
    let one = |(at, change): &(Nanos, Change)| {
        let what = if is_committed(change) { String::new() } else { format!("{} ", shown(change)) };
        format!("{what}at {:.3} s", seconds(*at))
    };
    match fact.delivered.as_slice() {
        [] if is_before => (fact.committed.is_some(), "before its start".to_owned()),
        [] if is_after => (fact.committed.is_some(), "–".to_owned()),
        [] => (false, "not received".to_owned()),
        [only] => (is_committed(&only.1) && !is_before, one(only)),
        several => (false, several.iter().map(one).join(", and again ")),
    }
}

fn shown(change: &Change) -> String {
    change.as_ref().map_or_else(|| "deletion".to_owned(), |kv| format!("version {}: {}", kv.version, value(kv.value.as_bytes())))
}

/// A value as text, not longer than a table can show.
fn value(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes.get(..VALUE_BYTES_MAX).unwrap_or(bytes));
    if bytes.len() > VALUE_BYTES_MAX { format!("{text}…") } else { text.into_owned() }
}

/// The approximate number of labels on the time axis.
const TICKS: f64 = 5.0;

/// A diagram of the requests around an anomaly: a swimlane for each client, and a bar for each request with its revision.
#[derive(Template)]
#[template(path = "requests.html")]
pub(super) struct Requests {
    /// When the first request was sent, in seconds since the run began.
    began: f64,
    swimlanes: Vec<Swimlane>,
    axis: Axis,
}

impl Requests {
    pub(super) fn new(around: &Surroundings, facts: Facts<'_>) -> Self {
        let (from, until) = around.span();
        let began = seconds(from);
        let offset_ms = |at: f64| (at - began) * 1e3;
        let length = offset_ms(seconds(until));
        let axis = Axis::stepped(0.0, length, nice_step(length / TICKS), " ms");
        let shifted = |band: Band| Band { from: offset_ms(band.from), to: offset_ms(band.to), ..band };
        let bands: Vec<Band> = faults::bands(facts).into_iter().map(shifted).filter(|band| band.from <= length && band.to >= 0.0).collect();
        let track = |call: &CallFact| {
            let (class, caption) = describe(call);
            let end = call.done.map_or_else(|| "never ended".to_owned(), |done| format!("ended at {:.4} s", seconds(done)));
            let text = format!("Sent to {} at {:.4} s, {end}", call.member.name(), seconds(call.sent));
            let span = Span::new(&axis, offset_ms(seconds(call.sent)), offset_ms(seconds(call.ended())), class, text);
            Track { caption, caption_left: span.left, spans: vec![span] }
        };
        let swimlanes = around.swimlanes().map(|swimlane| Swimlane {
            name: swimlane.name,
            tracks: swimlane.calls.into_iter().map(track).collect(),
            shading: bands.iter().map(|band| Span::shading(&axis, band)).collect(),
        });
        Self { began, swimlanes: swimlanes.collect(), axis }
    }
}

/// The class of a request's bar, and its caption.
fn describe(call: &CallFact) -> (&'static str, String) {
    match (call.kind, call.end) {
        (_, CallEnd::Refused) => ("seven", "rejected".to_owned()),
        (_, CallEnd::Unknown) => ("seven", "no response".to_owned()),
        (CallKind::Lease, _) => ("one", "lease or lock request".to_owned()),
        (CallKind::Read, CallEnd::Responded(revision) | CallEnd::Wrote(revision)) => ("one", format!("read at revision {revision}")),
        (CallKind::Write, CallEnd::Wrote(revision)) => ("two", format!("wrote revision {revision}")),
        (CallKind::Write, CallEnd::Responded(revision)) => ("three", format!("wrote nothing at revision {revision}")),
    }
}
