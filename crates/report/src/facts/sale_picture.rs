//! What a picture of a sale may show. A damaged history can look like an oversell, and a picture must not claim more than the check does.

use ticketcd_history::{Nanos, seconds};
use ticketcd_judge::core::verdict::{OversoldType, TicketSales, Verdict};
use ticketcd_judge::shop::{answers, oversell};

use super::Facts;
use crate::deciding::blame::harm::{behind_tickets_sold, seats_sold_twice, tickets_sold};
use crate::deciding::build::Report;
use crate::measuring::windows::Timeline;

/// The log can show a sale this much later than its confirmation. The picture then keeps the log's time, which the explanation has too.
const LOG_LAG_SECONDS: f64 = 1.0;

/// Its text is not escaped.
pub(crate) struct SalePicture<'run> {
    pub(crate) sales: &'run TicketSales,
    pub(crate) timeline: &'run Timeline,
    /// When the sale's curve ends. None if nobody knows when its orders were sold, as with a web shop that only accepts them.
    pub(crate) ended: Option<Nanos>,
    /// When the last thing worth seeing happened, if the load went on after the sell-out.
    pub(crate) last_event_seconds: Option<f64>,
    /// The ticket type that was oversold most.
    pub(crate) oversold: Option<&'run OversoldType>,
    pub(crate) first_double_sale_seconds: Option<f64>,
    /// How many seats were sold twice. None if some seem to be, but the check could not prove it.
    pub(crate) seats_sold_twice: Option<u64>,
    /// Set if the members disagreed. The picture then shows one member's sales, and its title must agree with the headline instead.
    pub(crate) recount: Option<Recount>,
    /// The harm to buyers that the purchase records hide, as a clause.
    pub(crate) hidden_harm: Option<String>,
    /// Why the check is inconclusive, if it is.
    pub(crate) doubt: Option<&'run str>,
    pub(crate) has_faults: bool,
    /// The number of the fault for which purchases were held longest, and that time in seconds.
    pub(crate) longest_hold: Option<(usize, f64)>,
    pub(crate) has_restores: bool,
}

/// Both numbers are in words, because they may be ranges or bounds.
pub(crate) struct Recount {
    /// None if the tickets could not be counted.
    pub(crate) sold: Option<String>,
    pub(crate) seats_sold_twice: Option<String>,
}

impl<'run> SalePicture<'run> {
    /// None if the run was no sale.
    pub(crate) fn of(report: &'run Report) -> Option<Self> {
        let result = &report.result;
        let facts = Facts::from(result);
        let timeline = &report.statistics.timeline;
        let sales = report.sales.as_ref()?;
        let finding = result.finding(&oversell::CHECK)?;
        let is_proved = finding.verdict == Verdict::Violation;

        // A seat can also be promised twice although only one of the orders was stored.
        let confirmed = result.finding(&answers::CHECK).filter(|finding| finding.verdict == Verdict::Violation);
        let confirmed = confirmed.and_then(|finding| finding.anomalies.iter().find(|group| group.is(&answers::SEAT_CONFIRMED_TWICE)));
        let confirmed = confirmed.and_then(|group| group.first.at_seconds);
        let stored = if is_proved { sales.first_double_sale.map(seconds) } else { None };
        let double_sale = confirmed.filter(|at| stored.is_none_or(|stored| at + LOG_LAG_SECONDS < stored)).or(stored);

        let ended = timeline.load().map(|load| load.until).or(sales.curve.last().map(|last| last.at));
        let sold_out = result.load.began_seconds + result.load.rate_seconds();
        let last_event = || sold_out.max(facts.last_incident()).max(double_sale.unwrap_or(0.0));
        let sold_twice = finding.count(&oversell::SEATS_SOLD_TWICE).unwrap_or(0);
        let recount = || Recount { sold: tickets_sold(result, sales.sold).ok(), seats_sold_twice: seats_sold_twice(result) };
        Some(Self {
            sales,
            timeline,
            ended: if result.load.accepted() == 0 { ended } else { None },
            last_event_seconds: (result.load.seconds_after_sale() > 0.0).then(last_event),
            oversold: if is_proved { sales.worst.as_deref() } else { None },
            first_double_sale_seconds: double_sale,
            seats_sold_twice: (sold_twice == 0 || is_proved).then_some(sold_twice),
            recount: facts.is_recounted().then(recount),
            hidden_harm: behind_tickets_sold(result),
            doubt: if finding.verdict == Verdict::Unknown { finding.reason.as_deref() } else { None },
            has_faults: result.has_faults(),
            longest_hold: facts.longest_hold(),
            has_restores: !result.restores.is_empty(),
        })
    }
}

impl Facts<'_> {
    fn longest_hold(self) -> Option<(usize, f64)> {
        let holds = (1..).zip(&self.result.faults).filter_map(|(number, fault): (usize, _)| Some((number, fault.held_seconds?)));
        holds.max_by(|(_, one), (_, other)| one.total_cmp(other))
    }

    /// Whether the members disagreed, so that the sales were counted again on each of them.
    fn is_recounted(self) -> bool {
        oversell::MEMBERS_RECOUNTED.count_in(&self.result.checks).is_some()
    }

    /// Whether one curve of the tickets sold tells the truth: the members agree about the sales, and the check is conclusive.
    pub fn has_one_curve_of_sales(self) -> bool {
        !self.is_recounted() && self.result.finding(&oversell::CHECK).is_none_or(|finding| finding.verdict != Verdict::Unknown)
    }
}
