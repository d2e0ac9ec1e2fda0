//! The chart of the sale on the live page. It is the report's chart, drawn from the checks that run during the load.

use std::time::{Duration, Instant};

use serde::Serialize;
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Nanos, seconds};
use ticketcd_judge::core::engine::Judge;
use ticketcd_judge::core::verdict::{SalePoint, TicketSales};
use ticketcd_report::SaleChart;
use ticketcd_report::windows::Timeline;

use super::Page;
use super::double_charges::DoubleCharges;

/// As often as a browser asks for it.
const INTERVAL: Duration = Duration::from_millis(500);

/// The tickets sold over time. All times are seconds since the run began.
#[derive(Debug, Serialize)]
pub(super) struct SaleCurves {
    from: f64,
    until: f64,
    shop: Curve,
    /// The ticket type that was oversold by the most tickets.
    worst: Option<Curve>,
}

#[derive(Debug, Serialize)]
struct Curve {
    stock: i64,
    /// A time, and the tickets sold by then.
    points: Vec<(f64, i64)>,
}

impl SaleCurves {
    /// None until the sale has begun.
    fn new(sales: &TicketSales, timeline: &Timeline, now: Nanos) -> Option<Self> {
        let first_sale = sales.curve.first().map(|point| point.at);
        let from = first_sale.into_iter().chain(timeline.began(Phase::Measurement)).min()?;
        let curve =
            |stock, points: &[SalePoint]| Curve { stock, points: points.iter().map(|point| (seconds(point.at), point.sold)).collect() };
        Some(Self {
            from: seconds(from),
            until: seconds(timeline.began(Phase::LoadOver).or(timeline.began(Phase::Drain)).unwrap_or(now)),
            shop: curve(sales.stock.cast_signed(), &sales.curve),
            worst: sales.worst.as_ref().map(|worst| curve(worst.stock, &worst.curve)),
        })
    }
}

pub(crate) struct LiveSale {
    page: Page,
    timeline: Timeline,
    double_charges: DoubleCharges,
    now: Nanos,
    drawn: Instant,
}

impl LiveSale {
    pub(crate) fn new(page: Page, info: &RunInfo) -> Self {
        Self { page, timeline: Timeline::default(), double_charges: DoubleCharges::new(info), now: 0, drawn: Instant::now() }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        self.timeline.observe(event);
        self.double_charges.observe(event);
        // Members are sampled even while nothing sells, so an outage shows as a flat line.
        if let Event::Sample(sample) = event {
            self.now = self.now.max(sample.at);
        }
    }

    pub(crate) fn is_due(&self) -> bool {
        self.drawn.elapsed() >= INTERVAL
    }

    /// Removes the chart if there is no judge any more.
    pub(crate) fn draw(&mut self, judge: Option<&Judge>) {
        let sales = judge.and_then(Judge::sales);
        let chart = sales.as_ref().and_then(|sales| SaleChart::live(sales, &self.timeline, self.now));
        let curves = sales.as_ref().and_then(|sales| SaleCurves::new(sales, &self.timeline, self.now));
        self.page.show_sale(chart.as_ref(), curves, self.double_charges.orders);
        self.drawn = Instant::now();
    }
}
