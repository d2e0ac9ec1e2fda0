//! Decides whether a scenario sells to fans or to buyers, fits the rest of it to a crowd, and checks the crowd's settings.

use std::time::Duration;

use ticketcd_base::settings::limits::{ATTEMPTS_MAX, BUYERS_MAX, QUANTITY_MAX, SPAN_MAX, USERS_MAX};
use ticketcd_base::settings::problem::{Checked, Problem, between, span, span_or_none};
use ticketcd_base::settings::units::Span;
use ticketcd_history::run_info::CrowdInfo;
use ticketcd_report::numbers::{count, counted};
use ticketcd_shop::web::USERS_BEFORE_FANS;

use super::implied::is_chosen_by_user;
use super::types::{Load, Workload};
use super::{Override, Scenario, ScenarioError, Source, time};

/// The keys that only make sense for buyers. A flag for one of them replaces a scenario's fans with buyers.
pub(super) const KEYS_OF_BUYERS: [&str; 13] = [
    "load.buyers",
    "load.clients",
    "load.arrivals",
    "load.duration",
    "load.total",
    "load.warm_up",
    "load.mix",
    "load.buyers_per_user",
    "load.operations_min",
    "load.ends_with_faults",
    "load.ends_sold_out",
    "load.exact_shares",
    "dataset.scarce_events",
];

/// How long buyers who replace the fans may take to buy every ticket.
const BUYERS_DURATION: &str = "10m";

/// `5,000 fans within 10 s`.
pub(crate) fn describe_crowd(crowd: CrowdInfo) -> String {
    let fans = counted(crowd.fans.into(), "fan");
    if crowd.over_nanos == 0 {
        format!("{fans} at once")
    } else {
        format!("{fans} within {}", time(Duration::from_nanos(crowd.over_nanos)))
    }
}

/// Adds the overrides that replace the scenario's fans with buyers, if the flags ask for buyers and say nothing about fans. Those
/// buyers keep ordering until the last ticket is gone. Under `exec`, a program without a web shop takes the fans' place in the same way.
pub(super) fn unless_buyers_are_wanted(source: &Source, overrides: &[Override], is_exec: bool) -> Vec<Override> {
    let states = |key: &str| overrides.iter().any(|flag| flag.path() != "load" && flag.is_for(key) && flag.states(key));
    let has_own_load = is_exec && !source.is_users_own() && source.written("shop").is_none();
    let wants_buyers = has_own_load || KEYS_OF_BUYERS.into_iter().chain(["load.workload"]).any(states);
    if !wants_buyers || states("load.fans") || source.written("load.fans").is_none() {
        return overrides.to_vec();
    }
    let implied = [
        Override::unset("load.fans").in_passing(&[]),
        Override::new("load.warm_up", "0s").unless_chosen(),
        Override::new("load.ends_sold_out", true).unless_chosen(),
        Override::new("load.duration", BUYERS_DURATION).unless_chosen(),
    ];
    [&implied, overrides].concat()
}

/// Refuses a flag for fewer users than the fans need. A number in a file is raised instead, because it may be for another crowd.
pub(super) fn refuse_shared_users(scenario: &Scenario, source: &Source, overrides: &[Override]) -> Result<(), ScenarioError> {
    let Some(flag) = overrides.iter().rfind(|flag| flag.is_typed_for("dataset.users")) else { return Ok(()) };
    let needed = scenario.users_needed();
    if scenario.load.fans.is_none() || super::overrides::unchecked(source, overrides)?.dataset.users >= needed {
        return Ok(());
    }
    let error =
        ScenarioError::new(format!("{flag}: each fan is a user of their own, so the sale needs {}", counted(needed.into(), "user")));
    Err(error.help(Some("remove this setting, or use --buyers, who can share users".to_owned())))
}

impl Scenario {
    /// How many of the dataset's users the load orders for.
    pub(crate) fn users_needed(&self) -> u32 {
        let before = if self.load.fans.is_some() && self.shop.is_some() { USERS_BEFORE_FANS } else { 0 };
        self.load.clients().saturating_add(before)
    }

    /// Fits a scenario that has fans to them, before it is validated. Their number may depend on the catalogue.
    pub(super) fn prepare_fans(&mut self, source: &Source, name_or_path: &str, overrides: &[Override]) {
        if self.load.fans.is_some() {
            // A catalogue that cannot be read is reported after the validation.
            if let Ok(listed) = self.clone().with_catalogue_read(name_or_path, overrides) {
                *self = listed;
            }
            self.fit_to_fans(source, overrides);
        }
    }

    /// Fills in the crowd's size and pace, and puts the settings for buyers back to their defaults.
    fn fit_to_fans(&mut self, source: &Source, overrides: &[Override]) {
        let Some(mut fans) = self.load.fans.clone().filter(|_| self.load.workload == Workload::Shop) else { return };
        let is_chosen = |key: &str| is_chosen_by_user(source, overrides, key);
        let default = Load::default();
        self.load = Load {
            buyers: default.buyers,
            arrivals: default.arrivals,
            total: None,
            warm_up: Span::default(),
            mix: default.mix,
            queries: default.queries,
            cancellations: default.cancellations,
            watchers: default.watchers,
            buyers_per_user: default.buyers_per_user,
            operations_min: None,
            in_flight_min: self.load.in_flight_min.filter(|_| is_chosen("load.in_flight_min")),
            ends_with_faults: false,
            ends_sold_out: false,
            exact_shares: default.exact_shares,
            ..self.load.clone()
        };
        self.dataset.scarce_events = None;

        let count = fans.count.unwrap_or_else(|| self.fans_to_sell_out());
        // The variants of a matrix must all get the same crowd.
        let varies_strategy = overrides.iter().any(|flag| flag.is_varied() && flag.states("load.strategy"));
        let over = fans.over.unwrap_or_else(|| Span(self.time_for_fans(count, varies_strategy)));
        fans.count = Some(count);
        fans.over = Some(over);
        self.load.duration = fans.duration().min(Span(SPAN_MAX));
        self.load.fans = Some(fans);
        self.dataset.users = self.dataset.users.max(self.users_needed().min(USERS_MAX));
    }
}

pub(super) fn check(scenario: &Scenario) -> Checked {
    let load = &scenario.load;
    let Some(fans) = &load.fans else { return Ok(()) };
    if load.workload != Workload::Shop {
        let problem = Problem::new("load.fans", format!("fans buy tickets, but the {} workload sells none", load.subject()));
        return Err(problem.help("remove the fans, or run a sale such as `ticketcd run sale`"));
    }
    let fans_max = USERS_MAX - (scenario.users_needed() - fans.count()).min(USERS_BEFORE_FANS);
    between("load.fans.count", fans.count(), 1, fans_max)
        .map_err(|problem| problem.help("choose the number with --fans, or use --buyers, who order again and again"))?;
    span_or_none("load.fans.over", fans.over.unwrap_or_default(), SPAN_MAX)?;
    span("load.fans.patience", fans.patience, SPAN_MAX)?;
    between("load.fans.retries", fans.retries.unwrap_or(0), 0, ATTEMPTS_MAX)?;
    between("load.fans.other_choices", fans.other_choices, 0, QUANTITY_MAX)?;
    // A scenario that is only read may have left the rest to the defaults.
    if fans.count.is_none() || fans.over.is_none() {
        return Ok(());
    }
    if fans.arriving_within(Duration::from_secs(1)) > BUYERS_MAX {
        let seconds = fans.count().div_ceil(BUYERS_MAX);
        let problem = Problem::new("load.fans.over", format!("at most {} fans can arrive within a second", count(BUYERS_MAX.into())));
        return Err(problem.help(format!("use --over {seconds}s or longer, or fewer fans")));
    }
    Ok(())
}
