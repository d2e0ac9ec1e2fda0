//! The part of a load that a sale's figures describe.
//!
//! A shop says "sold out" far faster than it sells, so a few seconds of such responses outnumber all real orders. They would set every
//! percentile, raise every rate and dilute every share. The figures therefore leave out two things: the load after the last sale, if
//! nothing was left, and the sold-out responses before it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_judge::core::verdict::TicketSales;

use crate::measuring::latency::rated_in;
use crate::measuring::operations::{OutcomeCounts, Sample};
use crate::measuring::orders::OrderCounts;
use crate::measuring::spool::Spool;
use crate::measuring::windows::Window;

/// A few tickets may be left that no buyer asks for, such as a single one where everybody wants two. Such a sale is over if at least this
/// many orders follow its last sale, and every one of them is answered "sold out".
const REFUSALS_MIN: usize = 300;

/// "A few" is one ticket of each type, or this percentage of the stock. A shop that refuses more must not get a better rate for that.
const UNWANTED_PERCENT_MAX: u64 = 5;

/// What the rates and shares of a sale are computed from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SaleCounts {
    /// For how long there was something to sell.
    pub seconds: f64,
    /// The operations of all kinds that were due in that time, except for orders that were answered "sold out".
    pub outcomes: OutcomeCounts,
    /// Operations that succeeded in that time, with the same exception.
    pub succeeded_in_time: u64,
}

/// The measurement window up to the sell-out, or all of it if there was none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SaleResult {
    #[serde(flatten)]
    pub counts: SaleCounts,
    /// The orders that were due in that time, including those that were answered "sold out".
    pub orders: OrderCounts,
    /// Of these, the orders whose outcome the buyer never learnt.
    pub unknown: u64,
}

impl SaleCounts {
    /// Counts an operation of the load that was due before the sell-out.
    pub(crate) fn add_due(&mut self, sample: &Sample) {
        if !sample.is_refusal() {
            self.outcomes.add(sample.outcome);
        }
    }
}

impl SaleResult {
    pub(crate) fn of(samples: &Spool<Sample>, load: &Window) -> Self {
        let counts =
            SaleCounts { seconds: load.until_sold_out().seconds(), succeeded_in_time: rated_in(samples, load), ..SaleCounts::default() };
        let mut sale = Self { counts, ..Self::default() };
        for sample in samples.iter().filter(|sample| sample.is_load() && sample.counts_in(load)) {
            sale.counts.add_due(&sample);
            if let (Purpose::Purchase, Some(result)) = (sample.purpose, sample.order) {
                sale.orders.count(result);
                sale.unknown += u64::from(sample.is_unknown_order);
            }
        }
        sale
    }

    /// The orders that were not answered "sold out".
    pub(crate) fn unrefused_orders(&self) -> u64 {
        self.orders.total().saturating_sub(self.orders.sold_out)
    }
}

fn is_stock_gone(tickets: &TicketSales) -> bool {
    tickets.stock > 0 && tickets.sold >= tickets.stock
}

/// From when there was nothing left to sell. `last_confirmation` is when the last order of the measurement window was sold.
pub(crate) fn sold_out(samples: &Spool<Sample>, last_confirmation: Nanos, tickets: Option<&TicketSales>) -> Option<Nanos> {
    // The last ticket may have gone to an order that got no response.
    let last_stored = tickets.and_then(|tickets| tickets.curve.last()).map_or(0, |point| point.at);
    let after_last_sale = last_confirmation.max(last_stored).saturating_add(1);
    let later_orders =
        || samples.due(after_last_sale..Nanos::MAX).filter(|sample| sample.purpose == Purpose::Purchase && sample.order.is_some());
    let is_rest_unwanted = || later_orders().nth(REFUSALS_MIN - 1).is_some() && later_orders().all(|order| order.is_refusal());
    let is_little_left = tickets
        .is_none_or(|tickets| tickets.stock.saturating_sub(tickets.sold) <= tickets.types.max(tickets.stock * UNWANTED_PERCENT_MAX / 100));
    (tickets.is_some_and(is_stock_gone) || (is_little_left && is_rest_unwanted())).then_some(after_last_sale)
}
