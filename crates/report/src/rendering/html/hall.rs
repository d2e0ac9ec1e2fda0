//! The hall of a sale by seat: every seat in the colour of the time at which it was sold.
//!
//! A hall is drawn in blocks, which wrap on a narrow screen. The seats of one look form one SVG path in each block, so a seat takes a few
//! bytes. Colour is never the only sign: a sale during a fault is a square, and a seat that was sold twice is a cross. A hall
//! of a few rows shows each seat with its number instead.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use askama::Template;
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_history::{Nanos, seconds};
use ticketcd_judge::core::verdict::{HallSales, Place, TicketSales, Verdict};
use ticketcd_judge::shop::oversell::{self, SEATS_SOLD_TWICE};

use crate::deciding::blame::harm::{seats_sold_twice, tickets_sold};
use crate::deciding::build::Report;
use crate::measuring::windows::Timeline;
use crate::numbers::{self, count, counted, counted_were};

const COLUMNS: usize = 25;
const ROWS: usize = 20;
/// Up to this many seats in all, there is room for their numbers.
const NUMBERED_MAX: usize = 200;
/// The steps from the lightest colour to the darkest.
const SHADES: u64 = 6;
/// The steps of the legend's time scale.
const LEGEND_STEPS: u64 = 120;

/// Displays as HTML that needs [`super::STYLE`].
#[derive(Template)]
#[template(path = "hall.html")]
pub(crate) struct HallPlan {
    title: String,
    sentences: Vec<String>,
    sections: Vec<Section>,
    /// The classes of the time scale from left to right, each with its share of the width.
    scale: Vec<(usize, String)>,
    first_sale: String,
    last_sale: String,
    has_fault_sales: bool,
    has_free_seats: bool,
    sold_twice: u64,
}

/// The seats of one ticket type.
struct Section {
    name: String,
    remark: String,
    /// A section has either blocks, or the class of each seat.
    blocks: Vec<Block>,
    numbered: Vec<String>,
}

struct Block {
    rows: usize,
    /// The class and the data of each path.
    paths: Vec<(String, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Look {
    Free,
    Sold { is_in_fault: bool, shade: u64 },
    SoldTwice,
}

impl Look {
    fn class(self) -> String {
        match self {
            Self::Free => "free".to_owned(),
            Self::Sold { is_in_fault, shade } => format!("{} s{shade}", if is_in_fault { "hit" } else { "calm" }),
            Self::SoldTwice => "twice".to_owned(),
        }
    }
}

impl HallPlan {
    /// `None` unless the run sold by seat.
    pub(crate) fn of(Report { result, sales, statistics, .. }: &Report) -> Option<Self> {
        let (sales, finding) = (sales.as_ref().filter(|sales| !sales.halls.is_empty())?, result.finding(&oversell::CHECK)?);
        let sold_twice = finding.count(&SEATS_SOLD_TWICE).unwrap_or(0);
        // A damaged history can look like a double sale, and the picture must not claim more than the check does.
        if sold_twice > 0 && finding.verdict != Verdict::Violation {
            return None;
        }
        let mut plan = Self::new(sales, sold_twice, &statistics.timeline)?;
        // After a divergence, the drawing shows one member's seats, but the title must agree with the headline.
        if oversell::MEMBERS_RECOUNTED.count_in(&result.checks).is_some() {
            let sold = tickets_sold(result, sales.sold).ok()?;
            plan.title = match seats_sold_twice(result) {
                Some(seats) => format!("Sold more than once: {seats} of {}", count(sales.stock)),
                None => format!("{sold} of {} sold", counted(sales.stock, "seat")),
            };
        }
        let doubt = finding.reason.as_deref().filter(|_| finding.verdict == Verdict::Unknown);
        plan.sentences.extend(doubt.map(|reason| printable::text(reason).into_owned()));
        plan.sentences.extend(super::sale::caveat(result).filter(|_| sold_twice == 0));
        Some(plan)
    }

    fn new(sales: &TicketSales, sold_twice: u64, timeline: &Timeline) -> Option<Self> {
        let (first, last) = (sales.curve.first()?.at, sales.curve.last()?.at);
        let look_at = |at: Nanos| Look::Sold {
            is_in_fault: timeline.disturbed(at, at.saturating_add(1), 0),
            shade: (at.saturating_sub(first).saturating_mul(SHADES) / (last - first + 1)).min(SHADES - 1),
        };
        let look = |place: &Place| match *place {
            Place::Free => Look::Free,
            Place::Sold(at) => look_at(at),
            Place::SoldTwice => Look::SoldTwice,
        };
        let looks = sales.halls.iter().map(|hall| hall.places.iter().map(look).collect_vec()).collect_vec();
        let steps = (0..LEGEND_STEPS).map(|step| look_at(first + (last - first) * step / (LEGEND_STEPS - 1)));
        let is_numbered = looks.iter().flatten().count() <= NUMBERED_MAX;
        let [first_sale, last_sale] = [first, last].map(|at| numbers::seconds(seconds(at)));
        Some(Self {
            title: title(sales, sold_twice),
            sentences: sentences(sales),
            sections: sales.halls.iter().zip(&looks).map(|(hall, looks)| section(hall, looks, sales.types, is_numbered)).collect(),
            scale: steps.dedup_with_count().map(|(width, look)| (width, look.class())).collect(),
            first_sale,
            last_sale,
            has_fault_sales: looks.iter().flatten().any(|look| matches!(look, Look::Sold { is_in_fault: true, .. })),
            has_free_seats: looks.iter().flatten().contains(&Look::Free),
            sold_twice,
        })
    }
}

fn title(sales: &TicketSales, sold_twice: u64) -> String {
    match sold_twice {
        0 => format!("{} of {} sold", count(sales.sold), counted(sales.stock, "seat")),
        1 => format!("1 of {} was sold more than once", counted(sales.stock, "seat")),
        seats => format!("{} of {} sold more than once", count(seats), counted_were(sales.stock, "seat")),
    }
}

fn sentences(sales: &TicketSales) -> Vec<String> {
    let (shown, is_sampled) = (sales.halls.len() as u64, |hall: &&HallSales| hall.seats_per_place > 1);
    let sentences = [
        (shown < sales.types).then(|| format!("{} of the {} ticket types are shown.", count(shown), count(sales.types))),
        sales.halls.iter().filter(is_sampled).any(|hall| hall.sold_twice > 0).then(|| {
            "Where only some seats are drawn, a cross means that this seat or one of those left out after it was sold twice.".to_owned()
        }),
    ];
    sentences.into_iter().flatten().collect()
}

fn section(hall: &HallSales, looks: &[Look], types: u64, is_numbered: bool) -> Section {
    let (numbered, in_blocks) = looks.split_at(if is_numbered { looks.len() } else { 0 });
    let remarks = [
        (types > 1).then(|| format!("{} of {} sold", count(hall.sold), count(hall.seats))),
        (types > 1 && hall.sold_twice > 0).then(|| format!("{} more than once", count(hall.sold_twice))),
        (hall.seats_per_place > 1).then(|| format!("one seat in {} is drawn", count(hall.seats_per_place))),
    ];
    Section {
        name: format!("{}, {}", printable::cell(&hall.event), printable::cell(&hall.kind)),
        remark: remarks.into_iter().flatten().join(", "),
        blocks: in_blocks.chunks(COLUMNS * ROWS).map(block).collect(),
        numbered: numbered.iter().map(|look| look.class()).collect(),
    }
}

fn block(looks: &[Look]) -> Block {
    // Each path, and where its last seat is.
    let mut paths: BTreeMap<Look, (String, (isize, isize))> = BTreeMap::new();
    for (index, look) in looks.iter().enumerate() {
        let (column, row) = ((index % COLUMNS).cast_signed(), (index / COLUMNS).cast_signed());
        let (path, last) = paths.entry(*look).or_default();
        // A line without length is drawn as its cap. Both marks end where they began.
        let mark = if *look == Look::SoldTwice { "m-.3-.3l.6.6m0-.6l-.6.6m.3-.3" } else { "h0" };
        // Writing to a string does not fail.
        let _ = write!(path, "m{} {}{mark}", column - last.0, row - last.1);
        *last = (column, row);
    }
    Block { rows: looks.len().div_ceil(COLUMNS), paths: paths.into_iter().map(|(look, (path, _))| (look.class(), path)).collect() }
}

#[cfg(test)]
mod tests {
    use ticketcd_judge::core::verdict::SalePoint;

    use super::*;
    use crate::measuring::windows::{FaultHistory, SECOND};

    /// A sale from 0 s to 6 s, with a fault from 2 s to 3 s.
    fn drawn(event: &str, places: Vec<Place>) -> String {
        let seats = places.len() as u64;
        let sold_twice = places.iter().filter(|place| **place == Place::SoldTwice).count() as u64;
        let hall = HallSales { event: event.to_owned(), kind: "pink".to_owned(), seats, sold: 0, sold_twice, seats_per_place: 1, places };
        let curve = [0, 6 * SECOND].map(|at| SalePoint { at, revision: 0, sold: 0 }).into();
        let sales = TicketSales { stock: seats, types: 1, curve, halls: vec![hall], ..TicketSales::default() };
        let fault = FaultHistory { from: Some(2 * SECOND), until: Some(3 * SECOND), ..FaultHistory::default() };
        HallPlan::new(&sales, sold_twice, &Timeline::default().with_faults(vec![fault])).unwrap().to_string()
    }

    #[test]
    fn each_seat_is_drawn_in_its_place_with_the_look_of_its_sale() {
        let mut places = vec![Place::Sold(0), Place::Sold(5 * SECOND / 2), Place::SoldTwice, Place::Sold(6 * SECOND)];
        places.extend([Place::Free; COLUMNS - 3].into_iter().chain([Place::Sold(1)]));
        let numbered = drawn("Rock", places.clone());
        for seat in [r#""calm s0">1<"#, r#""hit s2">2<"#, r#""twice">3 ×<"#, r#""free">5<"#] {
            assert!(numbered.contains(seat) && !numbered.contains("<svg"), "{seat} is not in {numbered}");
        }
        places.extend([Place::Free; NUMBERED_MAX]);
        let page = drawn("<script>", places);
        for part in [
            r#""calm s0" d="m0 0h0m1 1h0""#,
            r#""hit s2" d="m1 0h0""#,
            r#""twice" d="m2 0m"#,
            r#""calm s5" d="m3 0h0""#,
            r#""free" d="m4 0h0"#,
        ] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
        assert!(page.contains("1 of 227 seats was sold more than once") && !page.contains("<script>"), "{page}");
    }

    #[test]
    fn a_full_picture_is_small() {
        let page = drawn("Rock", (0..6_000).map(|seat| Place::Sold(seat * 7_919 % 6_000 * SECOND / 1_000)).collect());
        assert!(page.len() < 60_000, "{} bytes", page.len());
    }
}
