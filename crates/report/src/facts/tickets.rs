//! How many tickets were sold, and what they brought in. Both cover the whole run, including the warm-up.

use ticketcd_history::names::StrategyName;
use ticketcd_judge::core::check::CheckInfo;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::shop::oversell::{self, BUYERS_FOR_LAST_SEATS, SEATS_SOLD_TWICE};
use ticketcd_judge::shop::refusal::NONE_LEFT;
use ticketcd_judge::shop::revenue;
use ticketcd_judge::shop::web::TICKETS_UNCONFIRMED;

use super::Facts;
use crate::deciding::blame::harm::{Oversold, behind_tickets_sold, has_revenue_per_member, oversold, seats_sold_twice, tickets_sold};
use crate::deciding::result::{RunVerdict, TicketsResult, receipts_cents};
use crate::deciding::run_facts::{RevenueSource, RunFacts};

/// The number of last seats for which the check counts the buyers who raced.
const LAST_SEATS: u64 = 5;

pub(crate) struct Tickets {
    pub(crate) stock: u64,
    pub(crate) sold: u64,
    /// The same in words, which give a range if the members differ.
    pub(crate) sold_in_words: String,
    pub(crate) health: Health,
    /// How many seats were sold more than once, in words.
    pub(crate) seats_sold_twice: Option<String>,
    pub(crate) sell_out: Option<SellOut>,
    /// Whether the counts show by themselves all that `sell_out` says.
    pub(crate) is_sell_out_obvious: bool,
    /// Whether the strategy's reservations made the shop refuse orders for a while.
    pub(crate) had_temporary_sell_outs: bool,
    pub(crate) includes_warm_up: bool,
    /// Whether cancellations have left fewer tickets sold than there were orders, which would look like a mistake.
    pub(crate) is_net_of_cancellations: bool,
    /// The orders that a web shop sold after the load.
    pub(crate) orders_in_last_call: u64,
    /// Tickets that left a web shop's stock without a confirmation.
    pub(crate) unconfirmed: Option<u64>,
    /// How many buyers raced for the last five seats, if there were more buyers than seats.
    pub(crate) buyers_for_last_seats: Option<u64>,
}

/// Whether the number of tickets sold is as healthy as it looks.
pub(crate) enum Health {
    Sound,
    Oversold(Oversold),
    /// Buyers were harmed in a way that the number does not show. This is that harm, as a clause.
    Harmed(String),
    /// The stock left its limits, but no oversell lasted until the end.
    LimitsLeft,
    /// More tickets are on record than exist, but the checks could not prove an oversell.
    Unproved,
}

#[derive(Clone, Copy)]
pub(crate) enum SellOut {
    /// The shop has one ticket type, and it sold out. Cancellations may have put tickets on sale again.
    Whole {
        in_fault: bool,
        may_be_on_sale_again: bool,
    },
    Types {
        sold_out: u64,
        all: u64,
        in_faults: u64,
    },
}

pub(crate) struct Revenue {
    /// The amount in cents according to each source that the run has.
    pub(crate) sources: Vec<(RevenueSource, i128)>,
    pub(crate) is_violated: bool,
    /// Whether the members hold different orders, so that this is the revenue of the member that has sold most.
    pub(crate) is_of_one_member: bool,
    /// The part that no buyer has a receipt for, if the receipts are among the sources.
    pub(crate) unconfirmed_cents: Option<i128>,
    /// Whether that part is known by its writes. Otherwise it is known by a web shop's list of orders.
    pub(crate) is_known_by_writes: bool,
}

/// The revenue of each event type, with an amount for each of the `sources`.
pub(crate) struct RevenueByType<'run> {
    pub(crate) sources: Vec<RevenueSource>,
    pub(crate) rows: Vec<(&'run str, Vec<i128>)>,
    /// A web shop's revenue has no parts.
    pub(crate) has_parts: bool,
}

impl<'run> Facts<'run> {
    /// None without a sale. The error says why the tickets could not be counted.
    pub(crate) fn tickets(self) -> Option<Result<Tickets, &'static str>> {
        let tickets = self.result.tickets.as_ref()?;
        Some(tickets_sold(self.result, tickets.sold).map(|sold_in_words| self.count_tickets(tickets, sold_in_words)))
    }

    fn count_tickets(self, tickets: &TicketsResult, sold_in_words: String) -> Tickets {
        let result = self.result;
        let load = &result.load;
        let health = self.health(tickets);
        // After an oversell, "sold out" could be false, because the shop may have kept selling.
        let has_sell_outs = !matches!(health, Health::Oversold(_));
        let buyers_for_last_seats = BUYERS_FOR_LAST_SEATS.count_in(&result.checks).filter(|buyers| *buyers > LAST_SEATS);
        let is_all_sold = tickets.sold == tickets.stock;
        let is_plainly_sold_out = is_all_sold && tickets.types_sold_out > 0 && tickets.types_sold_out_in_faults == 0;
        Tickets {
            stock: tickets.stock,
            sold: tickets.sold,
            sold_in_words,
            health,
            seats_sold_twice: if SEATS_SOLD_TWICE.count_in(&result.checks) > Some(0) { seats_sold_twice(result) } else { None },
            sell_out: if has_sell_outs { self.sell_out(tickets) } else { None },
            is_sell_out_obvious: is_plainly_sold_out || buyers_for_last_seats.is_some() && (tickets.types == 1 || is_all_sold),
            had_temporary_sell_outs: has_sell_outs && result.strategy == StrategyName::Hold && NONE_LEFT.count_in(&result.checks).is_some(),
            includes_warm_up: load.warm_up.sold > 0,
            is_net_of_cancellations: load.cancelled > 0 && tickets.sold < load.sold,
            orders_in_last_call: load.sold_in_last_call,
            unconfirmed: TICKETS_UNCONFIRMED.count_in(&result.checks),
            buyers_for_last_seats,
        }
    }

    fn health(self, tickets: &TicketsResult) -> Health {
        if let Some(oversold) = oversold(self.result) {
            Health::Oversold(oversold)
        } else if let Some(harm) =
            behind_tickets_sold(self.result).filter(|_| tickets.sold <= tickets.stock || !self.is_violated(&oversell::CHECK))
        {
            Health::Harmed(harm)
        } else if self.is_violated(&oversell::CHECK) {
            Health::LimitsLeft
        } else if tickets.sold > tickets.stock && self.result.verdict != RunVerdict::Violation {
            Health::Unproved
        } else {
            Health::Sound
        }
    }

    fn sell_out(self, tickets: &TicketsResult) -> Option<SellOut> {
        let load = &self.result.load;
        let in_faults = tickets.types_sold_out_in_faults;
        match (tickets.types_sold_out, tickets.types) {
            (0, _) => None,
            (1, 1) => Some(SellOut::Whole {
                in_fault: in_faults > 0,
                may_be_on_sale_again: load.cancelled + load.warm_up.cancelled > 0 && tickets.sold < tickets.stock,
            }),
            (sold_out, all) => Some(SellOut::Types { sold_out, all, in_faults }),
        }
    }

    fn is_violated(self, check: &CheckInfo) -> bool {
        self.result.finding(check).is_some_and(|finding| finding.verdict == Verdict::Violation)
    }

    /// None if the run counted no revenue.
    pub(crate) fn revenue(self) -> Option<Revenue> {
        let result = self.result;
        let sources = RunFacts::from(result).revenue_by_source();
        let unconfirmed: i128 = result.revenue.iter().map(|row| i128::from(row.unknown_cents)).sum();
        let has_receipts = sources.iter().any(|(source, _)| *source == RevenueSource::Receipts);
        (!sources.is_empty()).then(|| Revenue {
            sources,
            is_violated: self.is_violated(&revenue::CHECK),
            is_of_one_member: has_revenue_per_member(result),
            unconfirmed_cents: (unconfirmed > 0 && has_receipts).then_some(unconfirmed),
            is_known_by_writes: result.sources().has_order_ids,
        })
    }

    pub(crate) fn revenue_by_type(self) -> RevenueByType<'run> {
        let evidence = self.result.sources();
        let all =
            [(RevenueSource::Stock, evidence.has_stock), (RevenueSource::Records, true), (RevenueSource::Receipts, evidence.has_receipts)];
        let sources: Vec<_> = all.into_iter().filter_map(|(source, exists)| exists.then_some(source)).collect();
        let rows = self.result.revenue.iter().map(|row| {
            let cents = |source: &RevenueSource| match source {
                RevenueSource::Stock => row.counters_cents.into(),
                RevenueSource::Records => row.records_cents.into(),
                RevenueSource::Receipts => receipts_cents(row),
            };
            (row.event_type.as_str(), sources.iter().map(cents).collect())
        });
        RevenueByType { rows: rows.collect(), sources, has_parts: evidence.has_shop_keys }
    }
}
