//! The parts of a scenario that depend on the sale or provoke it, and how they give way when a user changes the rest.

use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_history::fault::InstanceRole;
use ticketcd_history::run_info::RequestKind;
use ticketcd_load::table::Workload;
use ticketcd_testbed::fault::Inject;

use super::types::{Housekeeping, ScheduledFault};
use super::{Override, Scenario};

impl Scenario {
    /// Whether a fault or the end of the load waits for tickets to be sold.
    pub fn follows_sale(&self) -> bool {
        self.load.ends_sold_out || self.faults.iter().any(ScheduledFault::waits_for_sale)
    }

    /// Whether a fault that is made for a program's instances also works on this scenario's buyers.
    pub fn can_hit_buyers(&self, inject: &Inject) -> bool {
        matches!(inject, Inject::LoseResponses(lose) if lose.0.target.0 == InstanceRole::All)
            && self.load.workload == Workload::Shop
            && self.load.drivers.is_none()
    }

    /// Removes the extras that would defeat the user's changes: scarce events if the user has sized the shop or its orders, and optional
    /// faults that cannot happen in this load.
    pub(super) fn drop_unfitting_extras(&mut self, overrides: &[Override]) {
        let is_typed = |key: &str| overrides.iter().any(|flag| flag.is_typed_for(key));
        let sizes = ["dataset.events", "dataset.ticket_types", "dataset.stock", "dataset.catalogue", "load.types_max", "load.quantity_max"];
        let sets_shop = sizes.into_iter().any(is_typed);
        self.dataset.scarce_events.take_if(|_| sets_shop && !is_typed("dataset.scarce_events"));

        let (duration, has_total, has_drivers) = (self.load.duration, self.load.total.is_some(), self.load.drivers.is_some());
        let is_existing = self.cluster.exists();
        if is_existing && self.load.housekeeping.optional {
            self.load.housekeeping = Housekeeping::default();
            self.skipped.add(RequestKind::Load, "the housekeeping", "it would affect the other clients of an existing cluster");
        }
        self.skip_faults(|fault| match fault.inject {
            _ if !fault.optional => None,
            _ if fault.may_miss && (has_total || fault.at >= duration) => Some("the load leaves no time for it".to_owned()),
            Inject::LoseResponses(_) if has_drivers => Some("it cannot reach the buyers of drivers".to_owned()),
            Inject::LoseResponses(_) if is_existing => Some("its failures would count against an existing cluster".to_owned()),
            _ => None,
        });
    }
}

/// Whether the run can count the tickets that it waits for, from the first one on.
pub(super) fn check(scenario: &Scenario) -> Checked {
    let (load, waiting) = (&scenario.load, scenario.faults.iter().position(ScheduledFault::waits_for_sale));
    let path = waiting.map_or_else(|| "load.ends_sold_out".to_owned(), |index| format!("fault.{index}.when"));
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
    } else if !load.warm_up.0.is_zero() {
        ("the warm-up would sell tickets before the load", "set load.warm_up = \"0s\"")
    } else {
        return Ok(());
    };
    Err(Problem::new(path, format!("this waits for the sale, but {obstacle}")).help(help))
}
