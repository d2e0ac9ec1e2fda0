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
use crate::numbers::{count, milliseconds, seconds};
use crate::rendering::fault_table::{fault_name, in_flight_unit};
use crate::rendering::load_lines;
use crate::table::Table;

/// The largest number of rows in the swimlane of faults. Further overlapping faults share the last row.
const TRACKS_MAX: usize = 4;

/// With more faults than this, their numbers would run into each other, and only appear on hover.
const LABELS_MAX: usize = 20;

/// The width of a digit in a fault's number on a phone, in percent of the axis.
const DIGIT_WIDTH: f64 = 4.0;

/// A shorter hold of the purchases does not show in the chart of a sale.
const VISIBLE_HOLD_SECONDS: f64 = 0.5;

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
    let shading = marks.iter().map(|(.., band)| Span::shading(axis, band)).collect();
    let mut tracks: Vec<Track> = Vec::new();
    for (number, fault, band) in marks.into_iter().sorted_by(|(.., one), (.., other)| one.from.total_cmp(&other.from)) {
        let hit = fault.members.iter().chain(&fault.instances).join(", ");
        let role = (fault.aim == Some(format!("leader {hit}"))).then(|| "leader".to_owned());
        let kind = printable::text(fault.kind.as_str()).replace('_', " ");
        let labels = [number.to_string(), kind].into_iter().chain(role).chain([hit]).filter(|_| has_labels);
        let span = Span::new(axis, band.from, band.to, "fault", band.text).labelled(labels);
        // The number of a short fault is wider than its bar.
        let number_width = if has_labels { DIGIT_WIDTH * f64::from(number.ilog10() + 1) } else { 0.0 };
        let is_clear_of = |last: &Span| last.left + last.width <= span.left && last.middle() + number_width <= span.middle();
        let is_free = |track: &Track| track.spans.last().is_none_or(is_clear_of);
        let row = tracks.iter().position(is_free).unwrap_or(tracks.len().min(TRACKS_MAX - 1));
        if row == tracks.len() {
            tracks.push(Track::default());
        }
        tracks[row].spans.push(span);
    }
    (!tracks.is_empty()).then(|| Swimlane { name: "Faults".to_owned(), tracks, shading })
}

/// Why the sales may stand still before a fault.
pub(super) fn longest_hold(result: &RunResult) -> Option<String> {
    let (number, held) = load_lines::longest_hold(result)?;
    (held >= VISIBLE_HOLD_SECONDS)
        .then(|| format!("Purchases were deliberately held for up to {} to wait for fault {number}.", seconds(held)))
}

/// A column of the table, with a cell for each fault that has the figure.
struct Column {
    heading: String,
    cells: Vec<Option<String>>,
}

/// The first rows of the table, and the others. The failed operations in both add up to the run's total.
pub(super) fn tables(result: &RunResult) -> (Table, Table) {
    let columns = columns(result);
    let headings = columns.iter().map(|column| column.heading.as_str());
    let headings = ["fault"].into_iter().chain(headings).chain(["#failed operations"]).collect_vec();
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "–".to_owned());
    let mut rows = result.faults.iter().enumerate().map(|(index, fault)| {
        let figures = columns.iter().map(|column| column.cells[index].clone()).chain([fault.failed_operations.map(count)]);
        [format!("{} {}", index + 1, fault_name(fault))].into_iter().chain(figures.map(or_dash)).collect_vec()
    });
    let table = || Table::new(&headings).named("cards");
    let mut first = table().with(rows.by_ref().take(ROWS_MAX));
    let unexplained = result.unexplained_failures();
    if unexplained > 0 {
        let blanks = vec![String::new(); columns.len()];
        first.row("", String::new(), ["not due to a fault".to_owned()].into_iter().chain(blanks).chain([count(unexplained)]));
    }
    (first, table().with(rows))
}

/// The columns between a fault's name and its failed operations, without those that would be empty.
fn columns(result: &RunResult) -> Vec<Column> {
    let column = |heading: &str, cell: &dyn Fn(&FaultResult) -> Option<String>| Column {
        heading: format!("#{heading}"),
        cells: result.faults.iter().map(cell).collect(),
    };
    let began = |fault: &FaultResult| {
        fault.start_seconds.map_or_else(|| "not injected".to_owned(), |start| seconds(result.load.began_seconds + start))
    };
    let length = |length_seconds: f64| milliseconds(length_seconds * 1e3);
    let outage = |fault: &FaultResult, access| fault.availability.as_ref()?.outage(access)?.length_in(result.was_slowed());
    let unit = in_flight_unit(result);
    let columns = [
        column("at", &|fault| Some(began(fault))),
        column("lasted", &|fault| Some(length(fault.end_seconds? - fault.start_seconds?))),
        column("sold by then", &|fault| fault.tickets_sold.map(count)),
        column("purchases held before", &|fault| fault.held_seconds.map(length)),
        column(&format!("{}s in flight", unit.noun), &|fault| fault.in_flight.map(unit.count).map(count)),
        column("without leader", &|fault| fault.without_leader().map(Outage::length)),
        column("write outage", &|fault| outage(fault, Access::Write)),
        column("read outage", &|fault| outage(fault, Access::Read)),
    ];
    columns.into_iter().filter(|column| column.cells.iter().any(Option::is_some)).collect()
}

/// What kept faults from testing what they were meant to, with the number of each fault. How far the sale had come is in the table.
pub(super) fn remarks(result: &RunResult) -> Vec<(usize, &str)> {
    let remarks = (1..).zip(&result.faults).flat_map(|(number, fault)| {
        fault.remarks().filter(|remark| Some(*remark) != fault.sale_point.as_deref()).map(move |remark| (number, remark))
    });
    remarks.collect()
}

/// The events of all faults in the order in which they happened.
pub(super) fn events(result: &RunResult) -> Table {
    let events = (1..).zip(&result.faults).flat_map(|(number, fault): (usize, _)| fault.events.iter().map(move |event| (number, event)));
    let rows = events
        .sorted_by(|(_, one), (_, other)| one.at_seconds.total_cmp(&other.at_seconds))
        .map(|(number, event)| [format!("{:.2} s", result.load.began_seconds + event.at_seconds), number.to_string(), event.text.clone()]);
    Table::new(&["#time", "#fault", "event"]).named("events").with(rows)
}
