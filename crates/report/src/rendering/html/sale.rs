//! The picture of a sale: the tickets sold against the tickets that exist. The report and the live page both show it.
//!
//! It draws the whole shop, unless a ticket type was oversold. The unsold tickets of the other types would hide that, so it then draws
//! the worst type alone.

use askama::Template;
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_history::annotation::NO_REVISION;
use ticketcd_history::event::Phase;
use ticketcd_history::{Nanos, seconds};
use ticketcd_judge::core::verdict::{OversoldType, TicketSales};

use super::axis::{Axis, Scale, Tick, number};
use super::faults;
use super::swimlanes::{Span, Swimlane};
use super::time_axis::TimeAxis;
use crate::deciding::long_run::FAULTS_MAX;
use crate::facts::faults::Fault;
use crate::facts::sale_picture::SalePicture;
use crate::measuring::windows::Timeline;
use crate::numbers::{self, LONG_SECONDS, count, counted};

/// The stock is drawn once this share of it is sold. Any earlier, it would flatten the curve.
const STOCK_DRAWN_SHARE: f64 = 0.25;
/// The room above the highest line, for its label.
const HEADROOM: f64 = 1.2;
/// The least distance of a level from the top, in percent of the plot.
const LEVEL_TOP_MIN: f64 = 5.0;
/// A step that is narrower than this percentage of the plot is drawn as a slope, because it would only make the line look ragged.
const STEP_WIDTH_MIN: f64 = 1.0;
/// A shorter hold of the purchases does not show in the chart.
const VISIBLE_HOLD_SECONDS: f64 = 0.5;

/// Displays as HTML that needs [`super::STYLE`]. Positions are percentages of the plot.
#[derive(Template)]
#[template(path = "sale.html")]
pub struct SaleChart {
    title: String,
    sentences: Vec<String>,
    /// The other charts of a report take their axis from here.
    pub(super) time: TimeAxis,
    axis: Axis,
    scale: Scale,
    stock: f64,
    is_stock_drawn: bool,
    sold: f64,
    /// The curve, as an SVG path.
    path: String,
    /// Where the curve first passes the stock.
    crossing: Option<f64>,
    mark: Option<Mark>,
    faults: Option<Swimlane>,
    shading: Vec<Span>,
}

/// The first sale that should not have happened.
struct Mark {
    left: f64,
    top: f64,
    label: String,
}

impl SaleChart {
    /// The sale as it is `now`. None if the shop has no tickets yet.
    pub fn live(sales: &TicketSales, timeline: &Timeline, now: Nanos) -> Option<Self> {
        let worst = sales.worst.as_deref();
        let mut time = whole_sale(sales, timeline, timeline.began(Phase::Drain).unwrap_or(now));
        let (curve, stock) = worst.map_or((&sales.curve, sales.stock as f64), |worst| (&worst.curve, worst.stock as f64));
        if let Some(last) = curve.last().filter(|last| last.sold as f64 >= stock) {
            let fault_ends = faults::injected(Fault::of_timeline(timeline)).into_iter().map(|(.., band)| band.to.min(time.end));
            time = time.ending_after(fault_ends.fold(seconds(last.at), f64::max));
        }
        Self::new(sales, worst, sales.first_double_sale.map(seconds), timeline, time)
    }

    /// None if it is not known when the tickets were sold.
    pub(super) fn of(picture: &SalePicture<'_>) -> Option<Self> {
        let SalePicture { sales, timeline, oversold, .. } = *picture;
        let mut time = whole_sale(sales, timeline, picture.ended?);
        if let Some(last_event) = picture.last_event_seconds {
            time = time.ending_after(last_event);
        }
        let mut chart = Self::new(sales, oversold, picture.first_double_sale_seconds, timeline, time)?;
        if let (None, Some(recount)) = (oversold, &picture.recount) {
            chart.title = format!("{} of {} sold", recount.sold.as_ref()?, counted(sales.stock, "ticket"));
        }
        // A new leader commits the orders that were in flight, so the curve can rise during a write outage.
        if picture.has_faults {
            chart.sentences.push("A ticket counts once etcd has it, even if its buyer still waits.".to_owned());
        }
        if let Some((fault, held)) = picture.longest_hold.filter(|(_, held)| *held >= VISIBLE_HOLD_SECONDS) {
            chart
                .sentences
                .push(format!("Purchases were deliberately held for up to {} to wait for fault {fault}.", numbers::seconds(held)));
        }
        if oversold.is_none() {
            chart.sentences.extend(caveat(picture));
        }
        chart.sentences.extend(picture.doubt.map(|reason| printable::text(reason).into_owned()));
        if picture.has_restores {
            chart.sentences.push("Sales that a restore lost are not shown.".to_owned());
        }
        Some(chart)
    }

    /// `double_sale` is when a seat was first sold twice, in seconds.
    fn new(
        sales: &TicketSales,
        worst: Option<&OversoldType>,
        double_sale: Option<f64>,
        timeline: &Timeline,
        time: TimeAxis,
    ) -> Option<Self> {
        if sales.types == 0 {
            return None;
        }
        let (curve, stock, before) =
            worst.map_or((&sales.curve, sales.stock as f64, 0.0), |worst| (&worst.curve, worst.stock as f64, worst.sold_before as f64));
        let levels = || curve.iter().map(|point| point.sold as f64);
        let (sold, peak) = (levels().next_back().unwrap_or(before), levels().fold(before, f64::max));
        let is_stock_drawn = peak == 0.0 || peak >= STOCK_DRAWN_SHARE * stock;
        let scale = Scale::counts(HEADROOM * if is_stock_drawn { peak.max(stock) } else { peak });

        let mut marks = faults::injected(Fault::of_timeline(timeline));
        let axis = time.axis();

        let (title, mut sentences) = worst.map_or_else(|| describe_shop(sales), |worst| describe_oversell(sales, worst, sold, peak));
        if marks.len() > FAULTS_MAX {
            sentences.push(format!("The {} faults are too many to mark.", count(marks.len() as u64)));
            marks.clear();
        }
        let points = curve.iter().map(|point| (axis.position(seconds(point.at)), scale.position(point.sold as f64)));
        // In a hall, the total passes the stock long after the first mistake, and perhaps during a fault that had nothing to do with it.
        let level_at = |at: f64| curve.iter().take_while(|point| seconds(point.at) <= at).last().map_or(before, |point| point.sold as f64);
        let first = double_sale.map(|at| ("first double sale", at, level_at(at)));
        let mark = first.or(worst.map(|worst| ("oversold", seconds(worst.crossing.at), stock))).map(|(what, at, level)| Mark {
            left: axis.position(at),
            top: scale.position(level),
            label: format!("{what} at {}", moment(at)),
        });
        Some(Self {
            mark,
            path: steps(scale.position(before), points),
            crossing: worst.map(|worst| axis.position(seconds(worst.crossing.at))),
            shading: marks.iter().map(|(.., band)| Span::shading(&axis, band)).collect(),
            faults: faults::swimlane_of(marks, &axis),
            title,
            sentences,
            time,
            axis,
            scale,
            stock,
            is_stock_drawn,
            sold,
        })
    }

    /// The first and the last second of its axis, so that another chart can share that axis.
    pub fn seconds(&self) -> [f64; 2] {
        [self.time.start, self.time.end]
    }

    pub(super) fn shows_oversell(&self) -> bool {
        self.mark.is_some()
    }

    /// A label at the very top would run into the name of the faults' lane.
    fn levels(&self) -> Vec<Tick> {
        self.scale.ticks("").into_iter().filter(|(top, _)| *top >= LEVEL_TOP_MIN).collect()
    }

    fn stock_label(&self) -> String {
        format!("{} {}", number(self.stock), if self.stock == 1.0 { "exists" } else { "exist" })
    }

    fn sold_label(&self) -> String {
        format!("{} sold", number(self.sold))
    }

    /// The characters that the longer of the labels' numbers needs.
    pub(super) fn digits(&self) -> usize {
        number(self.stock.max(self.sold)).len() + if self.is_stock_drawn { 0 } else { "↑ ".chars().count() }
    }

    /// The distances of the stock and of the curve's end from the top.
    fn tops(&self) -> (f64, f64) {
        (self.scale.position(self.stock), self.scale.position(self.sold))
    }
}

/// What a picture of the purchase records hides.
pub(super) fn caveat(picture: &SalePicture<'_>) -> Option<String> {
    picture.hidden_harm.as_ref().map(|harm| format!("This shows what etcd recorded, but {harm}."))
}

/// An SVG path across the whole plot, which stays level between one point and the next.
fn steps(first_level: f64, points: impl Iterator<Item = (f64, f64)>) -> String {
    let mut steps = [(0.0, first_level)]
        .into_iter()
        .chain(points)
        .tuple_windows()
        .map(|((from, _), (x, y))| if x - from < STEP_WIDTH_MIN { format!("L{x:.2} {y:.2}") } else { format!("H{x:.2}V{y:.2}") });
    format!("M0 {first_level:.2}{}H100", steps.join(""))
}

/// From the first sale, which may be in the warm-up, to the last sale or the end of the load.
fn whole_sale(sales: &TicketSales, timeline: &Timeline, ended: Nanos) -> TimeAxis {
    let first_sale = sales.curve.first().map(|first| first.at);
    let start = first_sale.into_iter().chain(timeline.began(Phase::Measurement)).min().unwrap_or(ended);
    let end = sales.curve.last().map_or(start, |last| last.at).max(ended);
    TimeAxis { start: seconds(start), end: seconds(end) }
}

/// The title, and the sentences below it.
fn describe_shop(sales: &TicketSales) -> (String, Vec<String>) {
    let types_sold_out = sales.sold_out_at.len() as u64;
    let is_all_gone = sales.types == 1 || types_sold_out == sales.types && sales.sold == sales.stock;
    let sold_out = match sales.sold_out_at.first().zip(sales.sold_out_at.last()) {
        None => "No ticket type sold out.".to_owned(),
        Some((_, last)) if is_all_gone => format!("The last ticket was sold at {}.", numbers::seconds(seconds(*last))),
        Some((first, _)) => {
            let which = if types_sold_out == 1 { "" } else { ", the first" };
            let at = numbers::seconds(seconds(*first));
            format!("{} of {} sold out{which} at {at}.", count(types_sold_out), counted(sales.types, "ticket type"))
        }
    };
    (format!("{} of {} sold", count(sales.sold), counted(sales.stock, "ticket")), vec![sold_out])
}

fn describe_oversell(sales: &TicketSales, worst: &OversoldType, sold: f64, peak: f64) -> (String, Vec<String>) {
    let excess = counted((peak - worst.stock as f64) as u64, "ticket");
    let (types, stock) = (count(sales.types), counted(sales.stock, "ticket"));
    let (event, kind) = (printable::cell(&worst.event), printable::cell(&worst.kind));
    let what = if sales.types > 1 { format!("The worst of {types} ticket types") } else { format!("‘{event}’") };
    let title = format!("{what} was oversold by {excess}");
    let sentences = [
        (sales.types > 1).then(|| format!("It is the type ‘{kind}’ of ‘{event}’.")),
        (worst.crossing.revision != NO_REVISION).then(|| format!("Sales passed the stock at revision {}.", worst.crossing.revision)),
        (sold < peak).then(|| format!("They peaked at {}.", number(peak))),
        // If the whole shop is oversold, the headline has these figures.
        (sales.types > 1 && sales.sold <= sales.stock).then(|| format!("The whole shop sold {} of {stock}.", count(sales.sold))),
    ];
    (title, sentences.into_iter().flatten().collect())
}

/// A time of the run, as precise as in the findings.
fn moment(at_seconds: f64) -> String {
    if at_seconds > LONG_SECONDS { numbers::seconds(at_seconds) } else { format!("{at_seconds:.3} s") }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::run_info::StockLayout;
    use ticketcd_judge::checks::online_checks;
    use ticketcd_judge::core::engine::Judge;
    use ticketcd_synth::testing::{RequestOutcome, Shape, Simulation};

    use super::*;

    const HOSTILE: &str = "<script>";

    /// Two events with two types of three tickets each.
    fn shop() -> Simulation {
        Simulation::new(&Shape { stock: 3, kinds: ["pink", HOSTILE].map(str::to_owned).into(), ..Shape::default() })
    }

    /// The buyers all read the stock, and then each buys two tickets without a compare. Returns the revisions of their purchases.
    fn race(shop: &mut Simulation, buyers: std::ops::Range<u32>, kind: &str) -> Vec<i64> {
        let orders = buyers.map(|buyer| shop.read(buyer, &format!("u{buyer}"), "e1", &[(kind, 2)]).unwrap()).collect_vec();
        let commit = |order| {
            shop.commit(order, false, RequestOutcome::Responded);
            shop.revision()
        };
        orders.into_iter().map(commit).collect()
    }

    fn assert_shows(shop: Simulation, parts: &[&str]) -> String {
        let (record, mut timeline) = (shop.cut(), Timeline::default());
        let mut judge = Judge::new(&record.info, online_checks(&record.info));
        for event in &record.events {
            judge.observe(event);
            timeline.observe(event);
        }
        let chart = SaleChart::live(&judge.sales().unwrap(), &timeline, 0).unwrap().to_string();
        parts.iter().for_each(|part| assert!(chart.contains(part), "{part} is not in {chart}"));
        assert!(!chart.contains("NaN") && !chart.contains(HOSTILE), "{chart}");
        chart
    }

    #[test]
    fn a_sound_sale_shows_the_whole_shop_and_its_faults() {
        assert_shows(shop(), &["0 of 12 tickets sold"]);
        let mut shop = shop();
        let fault = shop.inject("pause", MemberIndex(1));
        race(&mut shop, 1..2, "pink");
        race(&mut shop, 2..3, HOSTILE);
        shop.heal(fault, MemberIndex(1));
        assert!(!assert_shows(shop, &["4 of 12 tickets sold", ">4 sold<", ">12 exist<", "<span>pause</span>"]).contains("oversold"));
    }

    #[test]
    fn a_sale_by_seat_marks_its_first_double_sale_and_not_the_sale_that_passed_the_stock() {
        let shape = Shape { events: 1, kinds: vec!["pink".to_owned()], stock: 2, layout: StockLayout::Seated, ..Shape::default() };
        let mut shop = Simulation::new(&shape);
        shop.open_halls("e1");
        let baskets = [(1, 1), (2, 1), (3, 2)].map(|(buyer, seat)| shop.read_seats(buyer, &format!("u{buyer}"), "e1", &[("pink", seat)]));
        baskets.into_iter().for_each(|basket| _ = shop.commit(basket, false, RequestOutcome::Responded));
        let record = shop.cut();
        let mut judge = Judge::new(&record.info, online_checks(&record.info));
        record.events.iter().for_each(|event| judge.observe(event));
        let sales = judge.sales().unwrap();
        let chart = SaleChart::live(&sales, &Timeline::default(), 0).unwrap();
        let (mark, second_sale) = (chart.mark.unwrap(), seconds(sales.curve[1].at));
        assert_eq!(mark.label, format!("first double sale at {second_sale:.3} s"));
        assert!(mark.left < chart.crossing.unwrap());
    }

    #[test]
    fn an_oversell_shows_the_worst_type_and_its_first_sale_too_many_although_the_shop_has_tickets_left() {
        let mut shop = shop();
        race(&mut shop, 1..3, "pink");
        let crossing = format!("at revision {}.", race(&mut shop, 3..6, HOSTILE)[1]);
        assert_shows(shop, &["oversold by 3 tickets", "script&#62;’ of", &crossing, ">6 sold<", ">3 exist<", "sold 10 of 12 tickets"]);
    }
}
