//! The default crowd: enough fans to buy every ticket, at a pace that a small machine can serve and that leaves room for each fault.

use std::time::Duration;

use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::units::Share;
use ticketcd_history::names::StrategyName;
use ticketcd_testbed::fault::{Plan, PlannedFault};

use super::Scenario;

/// The default crowd wants this many times the stock, so that a third of the fans come after the sell-out.
const DEMAND_PER_TICKET: f64 = 1.5;
/// Fans choose at random, so a ticket type can get fewer than its share. This many standard deviations are added for that.
const DEVIATIONS: f64 = 4.0;
/// A type's last ticket needs a fan who wants just one. This many of them are expected to come after the rest is sold.
const FANS_FOR_LAST_TICKET: f64 = 10.0;

/// The default pace in fans per second. If all purchases of an event rewrite one counter, each event takes only the lower rate.
const FANS_PER_SECOND: f64 = 500.0;
const CONTESTED_FANS_PER_SECOND: f64 = 50.0;
/// The naive strategies exist to show a race, which fans who come one by one would not provoke. A smaller crowd comes at once.
const RACING_FANS_PER_SECOND: f64 = 2_000.0;

/// An election with etcd's default timeout, and some sales after it. It does not depend on the scenario's timeout, so that a matrix can
/// vary that timeout without changing the crowd.
const ROOM_AFTER_FAULT: Duration = Duration::from_secs(3);
/// The smallest parts of the sale that are stretched to make that room: between two faults, and after the last one. Faults that are
/// closer than this are meant to meet each other, or the end of the sale.
const BETWEEN_FAULTS_MIN: f64 = 0.1;
const AFTER_FAULTS_MIN: f64 = 0.5;

impl Scenario {
    /// A round number of fans who are almost certain to buy every ticket.
    pub(super) fn fans_to_sell_out(&self) -> u32 {
        let load = &self.load;
        let mean_quantity = f64::midpoint(load.quantity_min.into(), load.quantity_max.into());
        let quantities = f64::from(load.quantity_max.saturating_sub(load.quantity_min)) + 1.0;
        let fans_for = |stock: f64| {
            let orders = stock / mean_quantity;
            (orders * DEMAND_PER_TICKET).max(orders + DEVIATIONS * orders.sqrt() + FANS_FOR_LAST_TICKET * quantities)
        };
        let needed = self.ticket_types().into_iter().map(|kind| fans_for(kind.stock) / kind.share_of_fans).fold(1.0, f64::max);
        let step = 10.0_f64.powf((needed.log10().floor() - 1.0).max(0.0));
        ((needed / step).ceil() * step) as u32
    }

    /// The ticket types that could be the last to sell out.
    fn ticket_types(&self) -> Vec<Demand> {
        let dataset = &self.dataset;
        let events = self.events_on_sale();
        let weight_of = |position: u32| dataset.popularity.weight(position as usize);
        let Some(listing) = dataset.listing() else {
            let even_stock = |tickets: u32| (f64::from(tickets) / dataset.all_types().max(1) as f64).ceil();
            let least_popular = weight_of(events.saturating_sub(1)) / (0..events.max(1)).map(weight_of).sum::<f64>();
            let stock = dataset.tickets.map_or(dataset.stock.max.into(), even_stock);
            return vec![Demand { stock, share_of_fans: least_popular / f64::from(dataset.ticket_types.max(1)) }];
        };
        let weights: Vec<f64> =
            (0..).zip(&listing.events).map(|(position, event)| event.popularity.unwrap_or(weight_of(position))).collect();
        let all_weights: f64 = weights.iter().sum();
        let mut types = Vec::new();
        for (event, weight) in listing.events.iter().zip(weights).filter(|(_, weight)| *weight > 0.0) {
            let share_of_fans = weight / all_weights / event.tickets.len() as f64;
            types.extend(event.tickets.iter().map(|ticket| Demand { stock: ticket.quantity.into(), share_of_fans }));
        }
        types
    }

    /// The time within which this many fans should arrive, in whole seconds. `may_be_contested` assumes the slowest kind of strategy.
    pub(super) fn time_for_fans(&self, count: u32, may_be_contested: bool) -> Duration {
        let rate = if may_be_contested || self.is_contested() {
            (f64::from(self.events_on_sale().max(1)) * CONTESTED_FANS_PER_SECOND).min(FANS_PER_SECOND)
        } else {
            FANS_PER_SECOND
        };
        let crowds_per_sale = (f64::from(count) / self.operations_to_sell_out().max(1.0)).max(1.0);
        let is_naive = matches!(StrategyName::from(self.load.strategy.name()), StrategyName::Naive | StrategyName::NaiveSeats);
        let for_pace =
            if is_naive && !may_be_contested { (f64::from(count) / RACING_FANS_PER_SECOND).floor() } else { f64::from(count) / rate };
        let seconds = for_pace.max(self.seconds_of_sale_for_faults() * crowds_per_sale);
        Duration::from_secs(seconds.ceil() as u64).min(SPAN_MAX)
    }

    /// How long the tickets must last, so that the sale runs again after each fault before the next one comes.
    fn seconds_of_sale_for_faults(&self) -> f64 {
        // Random faults are left out of the plan, so the seed does not matter.
        let plan = Plan::generate(&self.faults, None, self.load.duration, 0);
        let room_for = |fault: &PlannedFault, must_be_healed: bool| {
            let standstill = if must_be_healed || self.takes_quorum(fault) { fault.inject.lasts() } else { Duration::ZERO };
            standstill.saturating_add(ROOM_AFTER_FAULT).as_secs_f64()
        };
        let mut points: Vec<(Share, &PlannedFault)> =
            plan.sale_points().map(|(index, share)| (share, &plan.faults[index as usize])).collect();
        points.sort_by_key(|(share, _)| *share);
        let for_shares = points.iter().enumerate().map(|(position, (share, fault))| match points.get(position + 1) {
            Some((next, _)) if next == share => 0.0,
            Some((next, _)) => room_for(fault, true) / (fraction(*next) - fraction(*share)).max(BETWEEN_FAULTS_MIN),
            None => room_for(fault, false) / (1.0 - fraction(*share)).max(AFTER_FAULTS_MIN),
        });
        let timed = plan.faults.iter().filter(|fault| fault.when.as_ref().is_none_or(|trigger| trigger.sold().is_none()));
        let for_times = timed.map(|fault| fault.due.as_secs_f64() + room_for(fault, false));
        let for_random = self.random_faults.iter().map(|random| (random.from.0 + random.every_max.0 + ROOM_AFTER_FAULT).as_secs_f64());
        for_shares.chain(for_times).chain(for_random).fold(0.0, f64::max)
    }
}

/// A ticket type's stock, and the share of the fans who ask for it.
struct Demand {
    stock: f64,
    share_of_fans: f64,
}

pub(super) fn fraction(share: Share) -> f64 {
    const PARTS: u64 = 1_000_000;
    share.of(PARTS) as f64 / PARTS as f64
}
