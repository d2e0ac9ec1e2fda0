//! The chart of the sale on the live page. It is the report's chart, drawn from the checks that run during the load.

use std::time::{Duration, Instant};

use ticketcd_history::Nanos;
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::core::engine::Judge;
use ticketcd_report::SaleChart;
use ticketcd_report::windows::Timeline;

use super::Page;
use super::double_charges::DoubleCharges;

/// As often as a browser asks for it.
const INTERVAL: Duration = Duration::from_millis(500);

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
        let chart = judge.and_then(Judge::sales).and_then(|sales| SaleChart::live(&sales, &self.timeline, self.now));
        self.page.show_sale(chart.map(|chart| chart.to_string()), self.double_charges.orders);
        self.drawn = Instant::now();
    }
}
