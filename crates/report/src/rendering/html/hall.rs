//! The hall of a sale by seat: which seats were sold, and which of them more than once.
//!
//! The seats of one look form one SVG path in each section, so a seat takes a few bytes. Colour is never the only sign: a free seat is
//! smaller, and a seat that was sold twice is a cross. A hall of a few rows shows each seat with its number instead.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use askama::Template;
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_judge::core::verdict::{HallSales, Place, TicketSales};

use crate::facts::sale_picture::SalePicture;
use crate::numbers::{count, counted, counted_were};

/// Up to this many seats in all, there is room for their numbers.
const NUMBERED_MAX: usize = 200;
/// A section is about this many times as wide as it is deep.
const ASPECT_RATIO: usize = 2;
/// The seats in a row are a multiple of this, so that a round number of seats tends to fill its last row.
const COLUMNS_STEP: usize = 10;

/// Displays as HTML that needs [`super::STYLE`].
#[derive(Template)]
#[template(path = "hall.html")]
pub(super) struct HallPlan {
    title: String,
    sentences: Vec<String>,
    sections: Vec<Section>,
    has_free_seats: bool,
    sold_twice: u64,
}

/// The seats of one ticket type.
struct Section {
    name: String,
    remark: String,
    /// A section has either a plan, or numbered seats.
    plan: Option<Plan>,
    numbered: Vec<Look>,
}

struct Plan {
    columns: usize,
    rows: usize,
    /// The class and the data of each path.
    paths: Vec<(&'static str, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Look {
    Free,
    SoldOnce,
    SoldTwice,
}

impl Look {
    fn of(place: Place) -> Self {
        match place {
            Place::Free => Self::Free,
            Place::Sold => Self::SoldOnce,
            Place::SoldTwice => Self::SoldTwice,
        }
    }

    fn class(self) -> &'static str {
        match self {
            Self::Free => "free",
            Self::SoldOnce => "once",
            Self::SoldTwice => "twice",
        }
    }
}

impl HallPlan {
    /// `None` unless the run sold by seat.
    pub(super) fn of(picture: &SalePicture<'_>) -> Option<Self> {
        let sales = Some(picture.sales).filter(|sales| !sales.halls.is_empty() && !sales.curve.is_empty())?;
        let sold_twice = picture.seats_sold_twice?;
        let mut plan = Self::new(sales, sold_twice);
        if let Some(recount) = &picture.recount {
            let sold = recount.sold.as_ref()?;
            plan.title = match &recount.seats_sold_twice {
                Some(seats) => format!("Sold more than once: {seats} of {}", count(sales.stock)),
                None => format!("{sold} of {} sold", counted(sales.stock, "seat")),
            };
        }
        plan.sentences.extend(picture.doubt.map(|reason| printable::text(reason).into_owned()));
        if sold_twice == 0 {
            plan.sentences.extend(super::sale::caveat(picture));
        }
        Some(plan)
    }

    fn new(sales: &TicketSales, sold_twice: u64) -> Self {
        let places = || sales.halls.iter().flat_map(|hall| &hall.places);
        let is_numbered = places().count() <= NUMBERED_MAX;
        Self {
            title: title(sales, sold_twice),
            sentences: sentences(sales),
            sections: sales.halls.iter().map(|hall| section(hall, sales.types, is_numbered)).collect(),
            has_free_seats: places().contains(&Place::Free),
            sold_twice,
        }
    }

    /// Without a double sale, the picture adds little to the number of tickets sold.
    pub(super) fn shows_double_sale(&self) -> bool {
        self.sold_twice > 0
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

fn section(hall: &HallSales, types: u64, is_numbered: bool) -> Section {
    let looks = hall.places.iter().copied().map(Look::of).collect_vec();
    let remarks = [
        (types > 1).then(|| format!("{} of {} sold", count(hall.sold), count(hall.seats))),
        (types > 1 && hall.sold_twice > 0).then(|| format!("{} more than once", count(hall.sold_twice))),
        (hall.seats_per_place > 1).then(|| format!("one seat in {} is drawn", count(hall.seats_per_place))),
    ];
    let kind = if types > 1 { format!(", ticket type ‘{}’", printable::cell(&hall.kind)) } else { String::new() };
    Section {
        name: format!("{}{kind}", printable::cell(&hall.event)),
        remark: remarks.into_iter().flatten().join(", "),
        plan: (!is_numbered).then(|| plan(&looks)),
        numbered: if is_numbered { looks } else { Vec::new() },
    }
}

fn plan(looks: &[Look]) -> Plan {
    let columns = (looks.len() * ASPECT_RATIO).isqrt().max(1).next_multiple_of(COLUMNS_STEP);
    // Each path, and where its last seat is.
    let mut paths: BTreeMap<Look, (String, (isize, isize))> = BTreeMap::new();
    for (index, look) in looks.iter().enumerate() {
        let (column, row) = ((index % columns).cast_signed(), (index / columns).cast_signed());
        let (path, last) = paths.entry(*look).or_default();
        // A line without length is drawn as its cap. Both marks end where they began.
        let mark = if *look == Look::SoldTwice { "m-.3-.3l.6.6m0-.6l-.6.6m.3-.3" } else { "h0" };
        // Writing to a string does not fail.
        let _ = write!(path, "m{} {}{mark}", column - last.0, row - last.1);
        *last = (column, row);
    }
    let paths = paths.into_iter().map(|(look, (path, _))| (look.class(), path)).collect();
    Plan { columns, rows: looks.len().div_ceil(columns), paths }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(event: &str, places: Vec<Place>) -> String {
        let seats = places.len() as u64;
        let sold_twice = places.iter().filter(|place| **place == Place::SoldTwice).count() as u64;
        let hall = HallSales { event: event.to_owned(), kind: "pink".to_owned(), seats, sold: 0, sold_twice, seats_per_place: 1, places };
        let sales = TicketSales { stock: seats, types: 1, halls: vec![hall], ..TicketSales::default() };
        HallPlan::new(&sales, sold_twice).to_string()
    }

    #[test]
    fn each_seat_is_drawn_in_its_place_with_the_look_of_its_sale() {
        let mut places = vec![Place::Sold, Place::Free, Place::SoldTwice];
        places.extend([Place::Free; 28].into_iter().chain([Place::Sold]));
        let numbered = drawn("Rock", places.clone());
        for seat in [r#""once">1<"#, r#""free">2<"#, r#""twice">3<"#] {
            assert!(numbered.contains(seat) && !numbered.contains("<svg"), "{seat} is not in {numbered}");
        }
        places.extend([Place::Free; NUMBERED_MAX]);
        let page = drawn("<script>", places);
        for part in ["--columns:30", r#""once" d="m0 0h0m1 1h0""#, r#""twice" d="m2 0m"#, r#""free" d="m1 0h0"#] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
        assert!(page.contains("1 of 232 seats was sold more than once") && !page.contains("<script>"), "{page}");
    }

    #[test]
    fn a_full_hall_is_one_small_picture() {
        let page = drawn("Rock", (0..6_000).map(|seat| if seat % 3 == 0 { Place::Free } else { Place::Sold }).collect());
        assert!(page.len() < 60_000, "{} bytes", page.len());
        assert_eq!(page.matches("<svg").count(), 1);
    }
}
