//! The faults of a run on its page: their swimlane in the timeline, their table, and the list of events.

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::settings::metric::Access;
use ticketcd_history::Nanos;

use super::axis::Axis;
use super::chart::Band;
use super::swimlanes::{Span, Swimlane, Track};
use crate::deciding::result::RunResult;
use crate::measuring::availability::Outage;
use crate::measuring::windows::{FaultResult, Timeline};
use crate::numbers::{count, counted, milliseconds, seconds};
use crate::rendering::fault_table::{fault_name, in_flight_unit};
use crate::table::Table;

/// The largest number of rows in the swimlane of faults. Further overlapping faults share the last row.
const TRACKS_MAX: usize = 4;

/// With more faults than this, their numbers would run into each other, and only appear on hover.
const LABELS_MAX: usize = 20;

/// The rows of the table that are visible at first.
const ROWS_MAX: usize = 12;

/// A fault that was injected, with its number and the time in which it was active, in seconds since the run began.
type Mark<'run> = (usize, &'run FaultResult, Band);

fn mark(number: usize, fault: &FaultResult, from: f64, to: Option<f64>) -> Mark<'_> {
    (number, fault, Band { from, to: to.unwrap_or(f64::MAX), text: format!("Fault {number}, {}", printable::text(&fault_name(fault))) })
}

/// The same as [`injected`], for a run that may not have a result yet.
pub(super) fn of_timeline(timeline: &Timeline) -> impl Iterator<Item = Mark<'_>> {
    let time = |at: Option<Nanos>| at.map(ticketcd_history::seconds);
    (1..)
        .zip(&timeline.faults)
        .filter_map(move |(number, fault)| Some(mark(number, &fault.described, time(fault.from)?, time(fault.until))))
}

pub(super) fn injected(result: &RunResult) -> impl Iterator<Item = Mark<'_>> {
    let began = result.load.began_seconds;
    (1..).zip(&result.faults).filter_map(move |(number, fault)| {
        Some(mark(number, fault, began + fault.start_seconds?, fault.end_seconds.map(|end| began + end)))
    })
}

/// None of them if some are omitted, because the rest of the run would look calm.
fn drawn(result: &RunResult) -> impl Iterator<Item = Mark<'_>> {
    injected(result).filter(|_| result.omitted.faults == 0)
}

pub(super) fn bands(result: &RunResult) -> Vec<Band> {
    drawn(result).map(|(.., band)| band).collect()
}

/// None if no fault was injected.
pub(super) fn swimlane(result: &RunResult, axis: &Axis) -> Option<Swimlane> {
    swimlane_of(drawn(result).collect(), axis)
}

pub(super) fn swimlane_of(marks: Vec<Mark<'_>>, axis: &Axis) -> Option<Swimlane> {
    let has_labels = marks.len() <= LABELS_MAX;
    let mut tracks: Vec<Track> = Vec::new();
    for (number, fault, band) in marks.into_iter().sorted_by(|(.., one), (.., other)| one.from.total_cmp(&other.from)) {
        let hit = fault.members.iter().chain(&fault.instances).join(", ");
        let labels = [number.to_string(), printable::text(fault.kind.as_str()).replace('_', " "), hit].into_iter().filter(|_| has_labels);
        let span = Span::new(axis, band.from, band.to, "fault", band.text).labelled(labels);
        let is_free = |track: &Track| track.spans.last().is_none_or(|last| last.left + last.width <= span.left);
        let row = tracks.iter().position(is_free).unwrap_or(tracks.len().min(TRACKS_MAX - 1));
        if row == tracks.len() {
            tracks.push(Track::default());
        }
        tracks[row].spans.push(span);
    }
    (!tracks.is_empty()).then(|| Swimlane { name: "Faults".to_owned(), tracks, shading: Vec::new() })
}

/// The first rows of the table, and the others.
pub(super) fn tables(result: &RunResult) -> (Table, Table) {
    let in_flight = &format!("#{}s in flight", in_flight_unit(result).noun);
    let headings = ["fault", "#at", "#lasted", in_flight, "#without leader", "#write outage", "#read outage", "#failed operations"];
    let table = || Table::new(&headings).named("cards");
    let mut rows = (1..).zip(&result.faults).map(|(number, fault)| row(number, fault, result));
    (table().with(rows.by_ref().take(ROWS_MAX)), table().with(rows))
}

fn row(number: usize, fault: &FaultResult, result: &RunResult) -> [String; 8] {
    let cell = |value: Option<String>| value.unwrap_or_else(|| "–".to_owned());
    let length = |length: f64| milliseconds(length * 1e3);
    let outage = |access| cell(fault.availability.as_ref().and_then(|cost| cost.outage(access)?.length_in(result.was_slowed())));
    let [writes, reads] = Access::ALL.map(outage);
    [
        format!("{number} {}", fault_name(fault)),
        fault.start_seconds.map_or_else(|| "not injected".to_owned(), |start| seconds(result.load.began_seconds + start)),
        cell(fault.start_seconds.zip(fault.end_seconds).map(|(start, end)| length(end - start))),
        cell(fault.in_flight.map(in_flight_unit(result).count).map(count)),
        cell(fault.without_leader().map(Outage::length)),
        writes,
        reads,
        cell(fault.failed_operations.map(count)),
    ]
}

/// The failed operations that the table does not account for.
pub(super) fn unexplained_failures(result: &RunResult) -> Option<String> {
    let others = result.unexplained_failures();
    (others > 0).then(|| format!("No fault explains {}.", counted(others, "other failed operation")))
}

/// What kept faults from testing what they were meant to, with the number of each fault.
pub(super) fn remarks(result: &RunResult) -> Vec<(usize, &str)> {
    (1..).zip(&result.faults).flat_map(|(number, fault)| fault.remarks().map(move |remark| (number, remark))).collect()
}

/// The events of all faults in the order in which they happened.
pub(super) fn events(result: &RunResult) -> Table {
    let events = (1..).zip(&result.faults).flat_map(|(number, fault): (usize, _)| fault.events.iter().map(move |event| (number, event)));
    let rows = events
        .sorted_by(|(_, one), (_, other)| one.at_seconds.total_cmp(&other.at_seconds))
        .map(|(number, event)| [format!("{:.2} s", result.load.began_seconds + event.at_seconds), number.to_string(), event.text.clone()]);
    Table::new(&["#time", "#fault", "event"]).named("events").with(rows)
}
