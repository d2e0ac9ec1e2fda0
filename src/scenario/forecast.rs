//! What can be said before a run about how its sale will meet its faults. These are estimates, so the result of a run leaves them out.

use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_base::settings::limits::EVENTS_MAX;
use ticketcd_base::settings::types::Popularity;
use ticketcd_base::settings::units::{Share, Target};
use ticketcd_history::fault::Miss;
use ticketcd_history::names::StrategyName;
use ticketcd_history::run_info::StockLayout;
use ticketcd_model::Keyspace;
use ticketcd_report::numbers::{count, counted};
use ticketcd_testbed::fault::{Aim, Plan, PlannedFault};

use super::crowd_size::fraction;
use super::run_time::CALIBRATION_SECONDS;
use super::types::ScheduledFault;
use super::{ASSUMED_RATE, HOLD_MAX, RunKind, Scenario, time};

/// The orders per second that a small machine sells if buyers don't get in each other's way.
const SALES_PER_SECOND: f64 = 1_000.0;
/// The same for each event if its buyers compete for one counter, and for each buyer.
const CONTESTED_SALES_PER_SECOND: f64 = 50.0;
const SALES_PER_BUYER_AND_SECOND: f64 = 200.0;

/// A warm-up may sell one ticket in this many.
const WARM_UP_ONE_IN: f64 = 10.0;
/// A fault that can miss its share by more than one ticket in this many is not at that share.
const MISS_ONE_IN: f64 = 20.0;

impl Scenario {
    /// Warnings about faults that will probably miss the sale. The catalogue must have been read.
    pub(crate) fn warnings(&self, kind: &RunKind) -> Vec<String> {
        // Nothing is known about the speed of a user's program.
        if !self.load.is_to_sell() || (*kind != RunKind::Workload && self.shop.is_none()) {
            return Vec::new();
        }
        // Random faults are left out of the plan, so the seed does not matter.
        let plan = Plan::generate(&self.faults, None, self.load.duration, 0);
        if self.load.fans.is_some() {
            return self.fault_without_fans(&plan).or_else(|| self.faults_after_sale(&plan)).into_iter().collect();
        }
        let warnings =
            [self.sold_out_by_calibration(), self.faults_after_sale(&plan), self.share_out_of_reach(&plan), self.blocked_share(&plan)];
        warnings.into_iter().flatten().collect()
    }

    /// Says why the faults that wait for the sale can miss their shares, if they can.
    pub(super) fn share_caveat(&self, kind: &RunKind) -> Option<String> {
        if !self.faults.iter().any(ScheduledFault::waits_for_sale) {
            return None;
        }
        let load = &self.load;
        let tickets = self.tickets_on_sale();
        let is_noticeable = |most: f64| most > tickets / MISS_ONE_IN;
        let of_crowd = f64::from(load.buyers) * self.largest_order();
        if *kind != RunKind::Workload && self.shop.is_none() {
            Some("Your program's purchases cannot be held back, so a fault comes after its share, and can miss a short sale.".to_owned())
        } else if load.fans.is_some() {
            None
        } else if load.drivers.is_some() {
            Some("The purchases of drivers cannot be held back, so a fault comes after its share, and can miss a short sale.".to_owned())
        } else if !load.exact_shares && is_noticeable(of_crowd) {
            Some("The crowd is not held back (load.exact_shares = false), so a fault can come well before or after its share.".to_owned())
        } else if is_noticeable(self.largest_order()) {
            let most = counted(self.largest_order().min(tickets) as u64, "ticket");
            Some(format!("An order cannot be split, so a fault can miss its share by up to {most}."))
        } else {
            None
        }
    }

    /// How many operations a warm-up may have, so that it leaves most of the `stock`. `None` if the load sells nothing.
    pub(crate) fn warm_up_operations_max(&self, stock: Option<u64>) -> Option<u32> {
        let load = &self.load;
        if !load.is_to_sell() {
            return None;
        }
        let orders = stock.map_or_else(|| self.tickets_on_sale(), |stock| stock as f64) / WARM_UP_ONE_IN / self.largest_order();
        let all_weights: f64 = load.weights().iter().map(|(_, weight)| f64::from(*weight)).sum();
        // A buyer who has nothing to cancel buys instead.
        Some((orders.floor() * all_weights / (f64::from(load.mix.purchase) + f64::from(load.mix.cancel))) as u32)
    }

    /// Whether the warm-up may reach its limit of operations before its time is up.
    pub(super) fn may_shorten_warm_up(&self) -> bool {
        let operations = self.load.offered_rate().min(ASSUMED_RATE) * self.load.warm_up.0.as_secs_f64();
        self.warm_up_operations_max(None).is_some_and(|most| f64::from(most) < operations)
    }

    /// Whether the last ticket is likely to go before the load's time is up.
    pub(super) fn sells_out_early(&self) -> bool {
        match &self.load.fans {
            Some(fans) => fans.count.is_none_or(|count| f64::from(count) >= self.operations_to_sell_out()),
            None => self.seconds_to_sell_out(self.load.offered_rate()) < self.load.duration.0.as_secs_f64(),
        }
    }

    /// Whether the buyers' first orders are for more tickets than there are.
    pub(super) fn has_more_demand_than_stock(&self) -> bool {
        f64::from(self.load.buyers) > self.orders_for_stock()
    }

    /// How many orders of average size buy all tickets.
    pub(super) fn orders_for_stock(&self) -> f64 {
        let load = &self.load;
        let mean_order = f64::midpoint(1.0, load.types_max.into()) * f64::midpoint(load.quantity_min.into(), load.quantity_max.into());
        self.tickets_on_sale() / mean_order
    }

    fn largest_order(&self) -> f64 {
        f64::from(self.load.types_max) * f64::from(self.load.quantity_max)
    }

    /// The tickets of the ordinary events. For a range of stock, this is the mean.
    fn tickets_on_sale(&self) -> f64 {
        let dataset = &self.dataset;
        let generated = dataset.all_types() as f64 * f64::midpoint(dataset.stock.min.into(), dataset.stock.max.into());
        dataset.listing().map_or(dataset.tickets.map_or(generated, f64::from), |listing| listing.ticket_count() as f64)
    }

    pub(super) fn operations_to_sell_out(&self) -> f64 {
        self.load.workload_settings().operations_to_sell_out(&self.workload_plan(0, &Keyspace::default()))
    }

    pub(super) fn events_on_sale(&self) -> u32 {
        self.dataset.listing().map_or(self.dataset.events, |listing| listing.events.len() as u32).min(EVENTS_MAX)
    }

    /// Whether the purchases of an event get in each other's way.
    pub(super) fn is_contested(&self) -> bool {
        let strategy = &self.load.strategy;
        strategy.layout() != StockLayout::Seated
            && !matches!(StrategyName::from(strategy.name()), StrategyName::Batched | StrategyName::Naive)
    }

    /// The orders per second that a small machine sells to these buyers with this strategy.
    fn sales_rate(&self) -> f64 {
        let of_events = if self.is_contested() { f64::from(self.events_on_sale()) * CONTESTED_SALES_PER_SECOND } else { f64::INFINITY };
        SALES_PER_SECOND.min(of_events).min(f64::from(self.load.clients()) * SALES_PER_BUYER_AND_SECOND)
    }

    /// How long a small machine needs for the whole stock without faults, if the buyers offer this many operations per second.
    fn seconds_to_sell_out(&self, offered_rate: f64) -> f64 {
        let events = self.events_on_sale();
        // The least popular event sells out last. Until then, most orders are quickly refused.
        let orders_per_sale = match self.dataset.popularity {
            Popularity::Zipf(exponent) => {
                (1..=events).map(|rank| (f64::from(events) / f64::from(rank)).powf(exponent)).sum::<f64>() / f64::from(events)
            }
            Popularity::Uniform => 1.0,
        };
        let operations = self.operations_to_sell_out();
        (operations / self.sales_rate()).max(operations * orders_per_sale / offered_rate.min(ASSUMED_RATE))
    }

    fn sold_out_by_calibration(&self) -> Option<String> {
        (self.load.arrivals.has_share() && self.seconds_to_sell_out(f64::INFINITY) < CALIBRATION_SECONDS).then(|| {
            format!(
                "The calibration of the rate will probably sell all {} before the load begins. Sell more tickets (--tickets).",
                counted(self.tickets_on_sale() as u64, "ticket")
            )
        })
    }

    /// Whether the sale is likely to stop for as long as this fault lasts.
    pub(super) fn takes_quorum(&self, fault: &PlannedFault) -> bool {
        match fault.inject.aim() {
            Aim::Down(target)
            | Aim::Alone(target)
            | Aim::Unwell(target)
            | Aim::Isolate(target)
            | Aim::PeersOf(target)
            | Aim::ClientsOf(target) => {
                let lost = target.named().len().max(1);
                matches!(target, Target::Majority | Target::All) || 2 * lost >= usize::from(self.cluster.members)
            }
            Aim::Split(_) | Aim::Cluster | Aim::Survivor(_) => true,
            Aim::Serving(_) | Aim::OneWay { .. } | Aim::Between(..) | Aim::Instances(_) => false,
        }
    }

    /// How long the sale may stand still because of this fault.
    fn standstill(&self, fault: &PlannedFault) -> Duration {
        if self.takes_quorum(fault) {
            return fault.inject.lasts();
        }
        // Raft waits for up to twice the election timeout before it elects another leader.
        let election = self.cluster.effective_election_timeout().0.saturating_mul(2);
        fault.inject.lasts().min(election)
    }

    fn faults_after_sale(&self, plan: &Plan) -> Option<String> {
        let selling = Duration::try_from_secs_f64(self.seconds_to_sell_out(self.load.offered_rate())).ok()?;
        let waits_for_sale = |fault: &PlannedFault| fault.when.as_ref().is_some_and(|trigger| trigger.sold().is_some());
        let mut end = plan
            .faults
            .iter()
            .filter(|fault| waits_for_sale(fault))
            .map(|fault| self.standstill(fault))
            .fold(selling, Duration::saturating_add);
        let mut late = Vec::new();
        for (number, fault) in (1..).zip(&plan.faults).filter(|(_, fault)| !waits_for_sale(fault)) {
            if fault.due <= end {
                end = end.saturating_add(self.standstill(fault));
            } else if fault.miss != Miss::Allowed {
                late.push(format!("fault {number} at {}", time(fault.due)));
            }
        }
        let random = self.random_faults.as_ref().filter(|random| !random.may_miss && random.from.0 + random.every_min.0 / 2 > end);
        late.extend(random.map(|_| "the first random fault".to_owned()));
        let first = late.first()?;
        let others = if late.len() > 1 { format!(" and {} more", count(late.len() as u64 - 1)) } else { String::new() };
        Some(format!(
            "The sale will probably be over within {}, before {first}{others}. A fault that comes after the sale tests nothing. Give \
             it a share of the sale, as in --fault 'kill leader at 50%' or when.event.sold = \"50%\", or sell more tickets (--tickets).",
            time(Duration::from_secs_f64(end.as_secs_f64().ceil()).min(self.load.duration.0))
        ))
    }

    /// Warns of a fault that has to wait for an earlier one for longer than the sale waits at its share.
    fn blocked_share(&self, plan: &Plan) -> Option<String> {
        let selling = Duration::try_from_secs_f64(self.seconds_to_sell_out(self.load.offered_rate())).ok()?;
        let longest_wait = selling.saturating_add(HOLD_MAX.0);
        let in_order = plan.sale_points().sorted_by_key(|(_, share)| *share).collect_vec();
        for (position, (index, share)) in in_order.iter().enumerate() {
            let fault = &plan.faults[*index as usize];
            // For a fault that follows another, the sale also waits for the length of that one.
            if fault.follows.is_some() || fault.miss == Miss::Allowed {
                continue;
            }
            for (earlier_index, _) in &in_order[..position] {
                let earlier = &plan.faults[*earlier_index as usize];
                if fault.cannot_overlap(earlier) && earlier.inject.lasts() > longest_wait && !self.takes_quorum(earlier) {
                    return Some(format!(
                        "Fault {} will probably miss the sale. It has to wait for fault {}, which lasts {}, but the sale waits at {share} \
                         for at most {}. Shorten the earlier fault, or choose another target.",
                        index + 1,
                        earlier_index + 1,
                        time(earlier.inject.lasts()),
                        time(HOLD_MAX.0)
                    ));
                }
            }
        }
        None
    }

    /// Warns of the first fault that would come after the last fan, or whose share the crowd is too small to buy.
    fn fault_without_fans(&self, plan: &Plan) -> Option<String> {
        let fans = self.load.fans.as_ref()?;
        let fans_needed = |share: Share| fraction(share) * self.operations_to_sell_out();
        if let Some((index, share)) = plan.sale_points().find(|(_, share)| fans_needed(*share) > fans.count().into()) {
            return Some(format!(
                "{} will probably buy less than {share} of the tickets, so fault {} would not come. Use more fans (--fans) or fewer \
                 tickets (--tickets), or give the fault a time.",
                counted(fans.count().into(), "fan"),
                index + 1
            ));
        }
        let last_served = fans.over().as_secs_f64().max(f64::from(fans.count()) / self.sales_rate());
        let timed =
            (1..).zip(&plan.faults).filter(|(_, fault)| fault.when.is_none()).map(|(number, fault)| (format!("fault {number}"), fault.due));
        let random = self.random_faults.iter().map(|random| ("the first random fault".to_owned(), random.from.0));
        let (fault, due) = timed.chain(random).find(|(_, due)| due.as_secs_f64() > last_served)?;
        Some(format!(
            "The last fan will probably have left before {fault} at {}. Spread the fans over a longer time (--over), or give the fault a \
             share of the sale, as in --fault 'kill leader at 50%'.",
            time(due)
        ))
    }

    /// Warns of the first fault whose share the sale may not reach before the load's time is up.
    fn share_out_of_reach(&self, plan: &Plan) -> Option<String> {
        const REMEDY: &str = "Sell fewer tickets (--tickets), use a longer --duration, or give the fault a time.";
        let duration = self.load.duration.0;
        let offered_rate = self.load.offered_rate().min(ASSUMED_RATE);
        let rate_needed = |share: Share| fraction(share) * self.operations_to_sell_out() / duration.as_secs_f64();
        let in_order = plan.sale_points().sorted_by_key(|(_, share)| *share);
        let (index, share) = in_order.into_iter().find(|(_, share)| rate_needed(*share) > offered_rate.min(self.sales_rate()))?;
        let number = index + 1;
        Some(if rate_needed(share) > offered_rate {
            format!("The load will probably end before {share} of the tickets are sold, so fault {number} would not come. {REMEDY}")
        } else {
            format!(
                "Fault {number} comes only if {share} of the tickets are sold within {}. That takes about {}, which a small machine may \
                 not reach with these buyers and this strategy. {REMEDY}",
                time(duration),
                counted(rate_needed(share).ceil() as u64, "operation") + " per second"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{LESSONS, library, load};

    #[test]
    fn built_in_scenarios_get_no_warnings() {
        for embedded in library().iter().chain(LESSONS) {
            assert_eq!(load(embedded.name, &[]).unwrap().warnings(&RunKind::Workload), Vec::<String>::new(), "{}", embedded.name);
        }
    }

    #[test]
    fn a_share_that_needs_a_fast_machine_gets_a_warning_with_the_rate_that_it_needs() {
        let warnings = |tickets: u32| {
            let fault = "fault=[{when.event.sold='50%',inject.kill.target='leader'}]".to_owned();
            let overrides = [format!("dataset.tickets={tickets}"), "load.duration=10s".to_owned(), fault];
            load("sale", &overrides).unwrap().warnings(&RunKind::Workload).concat()
        };
        // Half of 60,000 tickets are 20,000 orders, because an order is for one or two tickets.
        assert!(warnings(60_000).contains("within 10 s. That takes about 2,000 operations per second"), "{}", warnings(60_000));
        assert_eq!(warnings(6_000), "");
    }

    #[test]
    fn a_warm_up_can_sell_only_a_tenth_of_the_stock() {
        let most = |name: &str, stock| load(name, &[]).unwrap().warm_up_operations_max(stock);
        // Each operation of `sale` is an order for at most two tickets.
        assert_eq!([most("sale", None), most("sale", Some(19)), most("kv", None)], [Some(50), Some(0), None]);
    }
}
