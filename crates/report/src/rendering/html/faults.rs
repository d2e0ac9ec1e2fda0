//! The faults of a run on its page: their swimlane in the timeline, their table, and the list of events.

use itertools::Itertools as _;
use ticketcd_base::printable;

use super::axis::Axis;
use super::chart::Band;
use super::swimlanes::{Span, Swimlane, Track};
use crate::facts::Facts;
use crate::facts::faults::{Fault, Faults, RemarkKind};
use crate::measuring::availability::Outage;
use crate::numbers::{count, milliseconds, seconds};
use crate::rendering::fault_table::write_outage;
use crate::table::Table;

/// The largest number of rows in the swimlane of faults. Further overlapping faults share the last row.
const TRACKS_MAX: usize = 4;

/// With more faults than this, their numbers would run into each other, and only appear on hover.
const LABELS_MAX: usize = 20;

/// The width of a digit in a fault's number on a phone, in percent of the axis.
const DIGIT_WIDTH: f64 = 4.0;

/// The rows of the table that are visible at first.
const ROWS_MAX: usize = 12;

/// A fault that was injected, with the time in which it was active.
type Mark<'run> = (Fault<'run>, Band);

pub(super) fn injected(faults: Vec<Fault<'_>>) -> Vec<Mark<'_>> {
    let mark = |fault: &Fault<'_>| {
        let text = format!("Fault {}, {}", fault.number, printable::text(fault.name));
        Some(Band { from: fault.start_seconds?, to: fault.end_seconds.unwrap_or(f64::MAX), text })
    };
    faults.into_iter().filter_map(|fault| mark(&fault).map(|band| (fault, band))).collect()
}

/// None of them if some are omitted, because the rest of the run would look calm.
fn drawn(facts: Facts<'_>) -> Vec<Mark<'_>> {
    let faults = facts.faults();
    if faults.omitted == 0 { injected(faults.all) } else { Vec::new() }
}

pub(super) fn bands(facts: Facts<'_>) -> Vec<Band> {
    drawn(facts).into_iter().map(|(_, band)| band).collect()
}

/// None if no fault was injected.
pub(super) fn swimlane(facts: Facts<'_>, axis: &Axis) -> Option<Swimlane> {
    swimlane_of(drawn(facts), axis)
}

pub(super) fn swimlane_of(marks: Vec<Mark<'_>>, axis: &Axis) -> Option<Swimlane> {
    let has_labels = marks.len() <= LABELS_MAX;
    let shading = marks.iter().map(|(.., band)| Span::shading(axis, band)).collect();
    let mut tracks: Vec<Track> = Vec::new();
    for (fault, band) in marks.into_iter().sorted_by(|(.., one), (.., other)| one.from.total_cmp(&other.from)) {
        let number = fault.number;
        let hit = fault.members.iter().chain(fault.instances).join(", ");
        let role = fault.is_aimed_at_leader.then(|| "leader".to_owned());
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

/// A column of the table, with a cell for each fault that has the figure.
struct Column {
    heading: String,
    cells: Vec<Option<String>>,
}

/// The first rows of the table, and the others. The failed operations in both add up to the run's total.
pub(super) fn tables(faults: &Faults<'_>) -> (Table, Table) {
    let columns = columns(faults);
    let headings = columns.iter().map(|column| column.heading.as_str());
    let headings = ["fault"].into_iter().chain(headings).chain(["#failed operations"]).collect_vec();
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "–".to_owned());
    let mut rows = faults.all.iter().enumerate().map(|(index, fault)| {
        let figures = columns.iter().map(|column| column.cells[index].clone()).chain([fault.failed_operations.map(count)]);
        [format!("{} {}", fault.number, fault.name)].into_iter().chain(figures.map(or_dash)).collect_vec()
    });
    let table = || Table::new(&headings).named("cards");
    let mut first = table().with(rows.by_ref().take(ROWS_MAX));
    if faults.unexplained_failures > 0 {
        let blanks = vec![String::new(); columns.len()];
        first.row(
            "",
            String::new(),
            ["not due to a fault".to_owned()].into_iter().chain(blanks).chain([count(faults.unexplained_failures)]),
        );
    }
    (first, table().with(rows))
}

/// The columns between a fault's name and its failed operations, without those that would be empty.
fn columns(faults: &Faults<'_>) -> Vec<Column> {
    let column = |heading: &str, cell: &dyn Fn(&Fault<'_>) -> Option<String>| Column {
        heading: format!("#{heading}"),
        cells: faults.all.iter().map(cell).collect(),
    };
    let length = |length_seconds: f64| milliseconds(length_seconds * 1e3);
    let unit = faults.in_flight_unit;
    let moment = if faults.meet_crowd { ", at the peak" } else { "" };
    let columns = [
        column("at", &|fault| Some(fault.start_seconds.map_or_else(|| "not injected".to_owned(), seconds))),
        column("lasted", &|fault| Some(length(fault.end_seconds? - fault.start_seconds?))),
        column("sold by then", &|fault| fault.tickets_sold.map(count)),
        column("purchases held before", &|fault| fault.held_seconds.map(length)),
        column(&format!("{}s in flight{moment}", unit.noun), &|fault| faults.in_flight(fault).map(count)),
        column("without leader", &|fault| fault.without_leader.map(Outage::length)),
        column("write outage", &write_outage),
        column("read outage", &|fault| fault.cost?.reads.map(Outage::length)),
        column("shed operations", &|fault| (fault.shed_operations > 0).then(|| count(fault.shed_operations))),
    ];
    columns.into_iter().filter(|column| column.cells.iter().any(Option::is_some)).collect()
}

/// What kept faults from testing what they were meant to, with the number of each fault. How far the sale had come is in the table.
pub(super) fn remarks<'run>(faults: &Faults<'run>) -> Vec<(usize, &'run str)> {
    let remarks = faults.all.iter().flat_map(|fault| fault.remarks.iter().map(|remark| (fault.number, remark)));
    remarks.filter(|(_, remark)| remark.kind != RemarkKind::SalePoint).map(|(number, remark)| (number, remark.text)).collect()
}

/// The events of all faults in the order in which they happened.
pub(super) fn events(faults: &Faults<'_>) -> Table {
    let events = faults.all.iter().flat_map(|fault| fault.events.iter().map(|(at, text)| (*at, fault.number, *text)));
    let rows = events.sorted_by(|one, other| one.0.total_cmp(&other.0));
    let rows = rows.map(|(at, number, text)| [format!("{at:.2} s"), number.to_string(), text.to_owned()]);
    Table::new(&["#time", "#fault", "event"]).named("events").with(rows)
}
