//! The evidence of an anomaly: the calls around it, the versions of a key that members have, and what a watch received.

use askama::Template;
use itertools::Itertools as _;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::request::KeyValue;
use ticketcd_history::{Nanos, Revision, seconds};
use ticketcd_judge::core::audits::stage_name;

use super::nice_step;
use super::run::fault_name;
use crate::deciding::result::RunResult;
use crate::numbers::count;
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

const WIDTH: f64 = 880.0;
const LEFT: f64 = 150.0;
const RIGHT: f64 = 850.0;
const TOP: f64 = 10.0;
const LANE: f64 = 44.0;
const BOTTOM: f64 = 26.0;

/// Ticks of the time axis, about.
const TICKS: f64 = 6.0;

/// The width of a letter, about.
const LETTER: f64 = 7.0;

/// A swim-lane diagram: one lane for each client, one bar for each call, and the revision that it read or wrote.
#[derive(Template)]
#[template(path = "lanes.html")]
pub(super) struct Lanes {
    bottom: f64,
    /// The middle of each lane, and its name.
    lanes: Vec<(f64, String)>,
    bars: Vec<Bar>,
    /// From where on, how wide, and which fault.
    bands: Vec<(f64, f64, String)>,
    ticks: Vec<(f64, String)>,
}

struct Bar {
    x: f64,
    y: f64,
    width: f64,
    class: &'static str,
    label: String,
    label_x: f64,
    text: String,
}

impl Lanes {
    /// Draws the calls around an anomaly.
    pub(super) fn new(around: &Surroundings, result: &RunResult) -> Self {
        let (from, until) = around.span();
        let span = (until - from) as f64;
        let x = |at: Nanos| LEFT + (RIGHT - LEFT) * (at.saturating_sub(from) as f64 / span).clamp(0.0, 1.0);
        let (mut lanes, mut bars, mut bottom) = (Vec::new(), Vec::new(), TOP);
        for lane in around.lanes() {
            // A label that would run into the one before it is left to the text that appears on hover.
            let mut label_end = 0.0;
            for call in lane.calls {
                let (class, mut label) = looks(call);
                let text = call_text(call, &label, from);
                // The label would leave the picture at the right.
                let label_x = x(call.sent).min(RIGHT - LETTER * label.len() as f64).max(LEFT);
                if label_x < label_end {
                    label.clear();
                } else {
                    label_end = label_x + LETTER * label.len() as f64;
                }
                let width = (x(call.ended()) - x(call.sent)).max(3.0);
                bars.push(Bar { x: x(call.sent), y: bottom, width, class, label, label_x, text });
            }
            lanes.push((bottom + LANE / 2.0, lane.name));
            bottom += LANE;
        }
        bars.sort_by(|one, other| one.x.total_cmp(&other.x));
        let at = |seconds: f64| ((result.load.began_seconds + seconds) * 1e9) as Nanos;
        let bands = result.faults.iter().filter_map(|fault| {
            let (began, ended) = (at(fault.start_seconds?), fault.end_seconds.map_or(until, at));
            (began <= until && ended >= from).then(|| (x(began), (x(ended) - x(began)).max(2.0), fault_name(fault)))
        });
        let step = nice_step(span / 1e6 / TICKS);
        let ticks = (0..).map(|number| f64::from(number) * step).take_while(|milliseconds| *milliseconds * 1e6 <= span);
        let ticks = ticks.map(|milliseconds| (x(from + (milliseconds * 1e6) as Nanos), tick(milliseconds))).collect();
        Self { bottom, lanes, bars, bands: bands.collect(), ticks }
    }
}

fn tick(milliseconds: f64) -> String {
    if milliseconds >= 10.0 || milliseconds == 0.0 { format!("{milliseconds:.0} ms") } else { format!("{milliseconds:.1} ms") }
}

/// The class of a call, and its label.
fn looks(call: &CallFact) -> (&'static str, String) {
    match (call.kind, call.end) {
        (_, CallEnd::Refused) => ("doubtful", "rejected".to_owned()),
        (_, CallEnd::Unknown) => ("doubtful", "unknown".to_owned()),
        (CallKind::Lease, _) => ("read", "lease".to_owned()),
        (CallKind::Read, CallEnd::Answered(revision) | CallEnd::Wrote(revision)) => ("read", format!("read at {revision}")),
        (CallKind::Write, CallEnd::Wrote(revision)) => ("wrote", format!("wrote {revision}")),
        (CallKind::Write, CallEnd::Answered(revision)) => ("failed", format!("lost at {revision}")),
    }
}

fn call_text(call: &CallFact, label: &str, from: Nanos) -> String {
    let milliseconds = |at: Nanos| at.saturating_sub(from) as f64 / 1e6;
    let end = call.done.map_or_else(|| "never ended".to_owned(), |done| format!("ended at {:.3} ms", milliseconds(done)));
    let (worker, sequence) = (call.id.worker, count(call.id.sequence.into()));
    format!("Call {worker}/{sequence} to {}: {label}; sent at {:.3} ms, {end}", call.member.name(), milliseconds(call.sent))
}
