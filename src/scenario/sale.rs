//! The parts of a scenario that depend on the sale or provoke it, and how they give way when a user changes the rest.

use std::mem::take;

use ticketcd_base::settings::limits::USERS_MAX;
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::announce_once;
use ticketcd_history::fault::InstanceRole;
use ticketcd_history::run_info::RequestKind;
use ticketcd_load::ORDERS_PER_TURN;
use ticketcd_load::table::Workload;
use ticketcd_testbed::fault::Inject;

use super::available::PROTOCOL;
use super::implied::is_chosen_by_user;
use super::types::ScheduledFault;
use super::{ASSUMED_RATE, Override, Scenario, ScenarioError, Source, available};

/// How long purchases wait for a fault, besides the planned length of a fault that it follows. It allows for a few elections, or for a
/// member's restart.
pub(crate) const HOLD_MAX: Span = Span::seconds(10);

impl Scenario {
    /// Whether the run counts the tickets as they are sold: for its fans, for a fault or for the end of the load.
    pub fn follows_sale(&self) -> bool {
        self.load.fans.is_some() || self.load.ends_sold_out || self.faults.iter().any(ScheduledFault::waits_for_sale)
    }

    /// Whether the sale gate may hold purchases back for a fault. It never holds a fan, and cannot reach the buyers of drivers.
    pub fn is_staged(&self) -> bool {
        self.load.fans.is_none() && self.load.drivers.is_none() && self.faults.iter().any(ScheduledFault::waits_for_sale)
    }

    /// Whether a fault that is made for a program's instances also works on this scenario's buyers.
    pub fn can_hit_buyers(&self, inject: &Inject) -> bool {
        matches!(inject, Inject::LoseResponses(lose) if lose.0.target.0 == InstanceRole::All)
            && self.load.workload == Workload::Shop
            && self.load.drivers.is_none()
    }

    /// Spares an existing cluster the optional housekeeping. A built-in scenario that has such housekeeping is meant for any cluster, so
    /// it also does without the flags, the recording and the background clients that an existing one cannot have. What the overrides ask for always stays.
    pub(super) fn fit_to_cluster(&mut self, is_built_in: bool, overrides: &[Override]) {
        let is_set = |key: &str| overrides.iter().any(|change| change.is_for(key));
        let housekeeping = &mut self.load.housekeeping;
        if !housekeeping.optional {
            return;
        }
        let is_existing = self.cluster.exists();
        let not_ours = "ticketcd did not start this cluster";
        if is_built_in && is_existing && !is_set("cluster.record_protocol") && take(&mut self.cluster.record_protocol) {
            self.skipped.add(RequestKind::Load, PROTOCOL, not_ours);
        }
        if is_built_in && is_existing && !is_set("cluster.flags") && !take(&mut self.cluster.flags).is_empty() {
            self.skipped.add(RequestKind::Load, "the scenario's etcd flags", not_ours);
        }
        if is_built_in && is_existing && !is_set("load.background.clients") && take(&mut self.load.background).clients > 0 {
            self.skipped.add(RequestKind::Load, "the background clients", not_ours);
        }
        let steps = [
            ("periodic compaction", "load.housekeeping.compact_every", &mut housekeeping.compact_every),
            ("periodic defragmentation", "load.housekeeping.defragment_every", &mut housekeeping.defragment_every),
        ];
        for (name, key, every) in steps {
            if is_existing && !is_set(key) && !take(every).0.is_zero() {
                self.skipped.add(RequestKind::Load, name, not_ours);
            }
        }
    }

    /// Adapts a built-in scenario to the user's numbers and faults, for which it was not tuned.
    pub(super) fn fit_to_crowd(&mut self, source: &Source, overrides: &[Override]) {
        if self.load.fans.is_some() {
            return;
        }
        let is_chosen = |key: &str| is_chosen_by_user(source, overrides, key);
        let has_own_faults = overrides.iter().any(|flag| flag.is_typed_for("fault") && flag.path() == "fault");
        if !is_chosen("load.exact_shares") && (has_own_faults || self.has_more_demand_than_stock()) {
            self.load.exact_shares = true;
        }
        // Buyers who share a user get in each other's way.
        if self.follows_sale() && !is_chosen("dataset.users") && source.written("dataset.users").is_none() {
            self.dataset.users = self.dataset.users.max(self.load.buyers);
        }
    }

    /// Adds users until each needs only one turn of orders. Every order rewrites its user's list of purchases, so with a fixed number of
    /// users the data would grow with the square of the tickets.
    pub(super) fn fit_users_to_stock(&mut self, source: &Source, overrides: &[Override]) {
        if !self.follows_sale() || self.load.fans.is_some() || is_chosen_by_user(source, overrides, "dataset.users") {
            return;
        }
        let most_in_time = self.load.offered_rate().min(ASSUMED_RATE) * self.load.duration.0.as_secs_f64();
        // Each event has its own lists.
        let orders = (self.orders_for_stock() * self.share_of_largest_event()).min(most_in_time);
        self.dataset.users = self.dataset.users.max(((orders / ORDERS_PER_TURN as f64) as u32).min(USERS_MAX));
    }

    fn share_of_largest_event(&self) -> f64 {
        let Some(listing) = self.dataset.listing() else { return 1.0 / f64::from(self.dataset.events) };
        let stocks = listing.events.iter().map(|event| event.tickets.iter().map(|ticket| f64::from(ticket.quantity)).sum());
        stocks.fold(0.0, f64::max) / listing.ticket_count().max(1) as f64
    }

    /// Removes the extras that would defeat the user's changes: scarce events if the user has sized the shop or its orders, an exact total
    /// if the user has set the stock, and optional faults that cannot happen in this load.
    pub(super) fn drop_unfitting_extras(&mut self, overrides: &[Override]) {
        let is_typed = |key: &str| overrides.iter().any(|flag| flag.is_typed_for(key));
        let sizes = ["dataset.events", "dataset.ticket_types", "dataset.stock", "dataset.catalogue", "load.types_max", "load.quantity_max"];
        let sets_shop = sizes.into_iter().any(is_typed) || is_typed("dataset.tickets");
        if is_typed("dataset.stock") || self.dataset.catalogue.is_some() {
            self.dataset.tickets = None;
        }
        self.dataset.scarce_events.take_if(|_| sets_shop && !is_typed("dataset.scarce_events"));

        let (duration, has_total, has_drivers) = (self.load.duration, self.load.total.is_some(), self.load.drivers.is_some());
        let is_existing = self.cluster.exists();
        let members = self.cluster.members;
        self.skip_faults(|fault| match fault.inject {
            _ if !fault.optional => None,
            _ if fault.may_miss && (has_total || fault.at >= duration) => Some("the load leaves no time for it".to_owned()),
            Inject::LoseResponses(_) if has_drivers => Some("it cannot reach the buyers of drivers".to_owned()),
            Inject::LoseResponses(_) if is_existing => Some("its failures would count against an existing cluster".to_owned()),
            // How many members an existing cluster has is known later.
            _ if is_existing => None,
            _ => available::fits(&fault.inject, members).err(),
        });
    }
}

/// Refuses flags that set the number of tickets in two ways.
pub(super) fn refuse_rival_flags(overrides: &[Override]) -> Result<(), ScenarioError> {
    let typed = |key: &str| overrides.iter().find(|flag| flag.is_typed_for(key));
    let Some((tickets, stock)) = typed("dataset.tickets").zip(typed("dataset.stock")) else { return Ok(()) };
    let help = "keep one of them: --tickets is the total of the whole sale, and --stock is for each ticket type of each event";
    Err(ScenarioError::new(format!("{tickets} and {stock} both set the number of tickets")).help(Some(help.to_owned())))
}

/// Tells the user if `tickets` replaces the `stock` in their file. That happens with a flag, and in the scenarios that earlier runs saved.
pub(super) fn announce_replaced_stock(source: &Source, scenario: &Scenario) {
    if let Some(tickets) = scenario.dataset.tickets
        && source.is_users_own()
        && source.written("dataset.stock").is_some()
    {
        announce_once(&format!("note: the scenario's dataset.stock does not apply, because dataset.tickets = {tickets} replaces it"));
    }
}

/// Whether the run can count the tickets that it waits for, from the first one on.
pub(super) fn check(scenario: &Scenario) -> Checked {
    let (load, waiting) = (&scenario.load, scenario.faults.iter().position(ScheduledFault::waits_for_sale));
    let of_load = if load.fans.is_some() { "load.fans" } else { "load.ends_sold_out" };
    let path = waiting.map_or_else(|| of_load.to_owned(), |index| format!("fault.{index}.when"));
    let (obstacle, help) = if !scenario.follows_sale() {
        return Ok(());
    } else if !load.is_to_sell() {
        ("the load sells nothing", "remove this setting, or run the shop with purchases in load.mix")
    } else if scenario.faults.iter().any(|fault| fault.inject.restores()) {
        ("a restore would take sales back", "remove this setting, and schedule the faults with `at`")
    } else if scenario.faults.iter().any(|fault| fault.waits_for_sale() && fault.inject.trigger().is_some()) {
        ("a fault cannot wait for an alarm as well", "remove `when` from the fault that responds to the alarm")
    } else if load.arrivals.has_share() {
        ("the calibration would sell tickets before the load", "give the rate in operations per second")
    } else if !load.warm_up.0.is_zero() && load.fans.is_none() {
        ("the warm-up would sell tickets before the load", "set load.warm_up = \"0s\"")
    } else {
        return Ok(());
    };
    Err(Problem::new(path, format!("this waits for the sale, but {obstacle}")).help(help))
}

#[cfg(test)]
mod tests {
    use crate::scenario::{Scenario, load, parse_recorded};

    fn with(name: &str, settings: &[&str]) -> Result<Scenario, String> {
        load(name, &settings.iter().map(ToString::to_string).collect::<Vec<_>>()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_sales_keep_their_extras_only_on_a_cluster_that_can_take_them() {
        // The gate also has background clients.
        for (name, skipped) in [("concert", 4), ("ci-gate", 5)] {
            let extras = |settings: &[&str]| {
                let scenario = with(name, settings).unwrap();
                (scenario.cluster.record_protocol, !scenario.load.housekeeping.compact_every.0.is_zero(), scenario.skipped.0.len())
            };
            assert_eq!(extras(&[]), (true, true, 0));
            let existing = ["cluster.backend=external", "cluster.members=1", "cluster.external.endpoints=['127.0.0.1:1']"];
            assert_eq!(extras(&existing), (false, false, skipped));
            assert_eq!(extras(&[&existing[..], &["load.housekeeping.compact_every=5s"]].concat()), (false, true, skipped - 1));
            assert!(with(name, &["cluster.backend=docker"]).unwrap_err().contains("\"local\" only"));
        }
    }

    #[test]
    fn a_recorded_sale_has_exact_shares_only_if_its_run_had_them() {
        let is_exact = |text: &str| parse_recorded("recorded", text).unwrap().load.exact_shares;
        let recorded = with("sale", &[]).unwrap().to_toml();
        assert!(is_exact(&recorded));
        assert!(!is_exact(&recorded.replace("exact_shares = true\n", "")));
        assert!(!is_exact(&with("concert", &[]).unwrap().to_toml()));
    }

    #[test]
    fn a_sale_to_buyers_has_users_in_proportion_to_its_tickets_unless_they_are_chosen() {
        let users = |name, settings: &[&str]| with(name, &[&["load.buyers=50"], settings].concat()).unwrap().dataset.users;
        for name in ["sale", "concert"] {
            let [small, large] = ["dataset.tickets=25000", "dataset.tickets=250000"].map(|size| users(name, &[size, "load.duration=10m"]));
            assert!(small > 3_000 && large / small == 10, "{name}: {small} and {large}");
            assert_eq!(users(name, &["dataset.tickets=250000", "dataset.users=7"]), 7);
        }
        assert_eq!(users("sale", &["load.mix={purchase=1,cancel=1,search=9}"]), 1_000, "only orders count");
        assert_eq!(users("sale", &["dataset.tickets=1000000000", "load.duration=4s"]), 5_000, "more could not order in time");
    }

    #[test]
    fn a_stock_that_the_total_replaces_is_not_saved() {
        let scenario = with("quickstart", &["dataset.tickets=600"]).unwrap();
        assert!(!scenario.to_toml().contains("[dataset.stock]"));
        assert_eq!(scenario.reparsed("saved").unwrap().dataset, scenario.dataset);
        assert!(with("quickstart", &[]).unwrap().to_toml().contains("[dataset.stock]"));
    }

    #[test]
    fn a_fault_cannot_follow_one_that_comes_later_in_the_sale() {
        let error = with("hard-concert", &["fault.3.when.event.sold=20%"]).unwrap_err();
        assert!(error.contains("waits for 20% of the sale, but follows a fault at 27%"), "{error}");
        assert!(with("hard-concert", &["fault.0.at=1s"]).unwrap_err().contains("a fast sale would pass"));
        with("hard-concert", &["fault.3.at=1s"]).unwrap();
    }
}
