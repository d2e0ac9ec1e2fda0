//! A scenario within a time budget. A budget never removes a part of the test, so a scenario that does not fit is refused.

use std::time::Duration;

use ticketcd_base::settings::problem::Problem;
use ticketcd_base::settings::units::Span;
use ticketcd_testbed::fault::Plan;

use super::time_scale::TimeScale;
use super::validate::validate;
use super::{ASSUMED_RATE, Scenario};

/// What a cluster takes until it is healthy, on a slow machine.
const START: Duration = Duration::from_secs(6);

/// Keys of the shop's dataset that are generated, written and verified in a second, on a slow machine.
const DATASET_KEYS_PER_SECOND: u64 = 3_000;

/// How fast any initial keys are written and verified, on a slow machine.
const KEYS_PER_SECOND: f64 = 15_000.0;
const BYTES_PER_SECOND: f64 = 15e6;

/// What a calibration takes: see `load/drive.rs`.
const CALIBRATION: Duration = Duration::from_secs(3);

/// What follows the load on a slow machine: requests in flight end (etcd gives up after 5 s and two elections), every member is
/// audited, restarted and audited again, and the history is checked. A run with much data takes longer.
const END: Duration = Duration::from_secs(22);

/// How much of that is for the data of an ordinary short run.
const DATA_IN_END: Duration = Duration::from_secs(12);

/// A shorter load shows nothing.
const LOAD_MIN: Duration = Duration::from_secs(5);

/// What a fault needs after it is healed for its recovery to show.
pub(super) const RECOVERY: Duration = Duration::from_secs(2);

/// Why a scenario does not fit a budget.
#[derive(Debug, thiserror::Error)]
pub enum BudgetError {
    #[error("a budget of {budget} is too short: on a slow machine, the run can take {needed}; pass a longer --budget")]
    TooShort { budget: Span, needed: Span },
    #[error(
        "a budget of {budget} is too short: on a slow machine, the run can take {needed}. Pass a longer --budget, or test less with --duration {load}{}",
        if *drops_faults { " --no-faults" } else { "" }
    )]
    LoadTooLong { budget: Span, needed: Span, load: Span, drops_faults: bool },
    #[error(
        "a budget of {budget} leaves {load} for the load, which is too short for this scenario: {}; pass a longer --budget",
        super::describe_problem(problem)
    )]
    Invalid { budget: Span, load: Span, problem: Problem },
}

impl Scenario {
    /// How long a run is expected to take, everything included.
    pub fn predicted(&self) -> Duration {
        self.predicted_with(self.load.duration_at(self.fixed_rate().unwrap_or(ASSUMED_RATE)))
    }

    /// Checks that the scenario fits the budget. If its duration is only a time limit, as in a sale that ends at the sell-out, that limit
    /// is lowered to what fits, and returned. A load that is not finished by then does not pass.
    ///
    /// # Errors
    /// When the budget leaves too little time for the load or for one of its faults.
    pub fn fit(&mut self, budget: Span) -> Result<Option<Span>, BudgetError> {
        // A factor that is measured later would break the budget.
        self.time_scale.take_if(|scale| *scale == TimeScale::Auto);
        if self.predicted() <= budget.0 {
            return Ok(None);
        }
        let least = self.least_load();
        let needed = Span::seconds(self.predicted_with(least).as_secs_f64().ceil() as u64);
        let is_limit = self.load.is_open_ended();
        if budget < needed && (is_limit || budget.0 < self.predicted_with(LOAD_MIN)) {
            return Err(BudgetError::TooShort { budget, needed });
        }
        let load = self.longest_load(budget.0);
        if !is_limit {
            let drops_faults = self.faults_end() > load.0;
            let mut shorter = self.clone();
            shorter.load.duration = load;
            if drops_faults {
                shorter.remove_faults();
            }
            return Err(match validate(&shorter) {
                Ok(()) => BudgetError::LoadTooLong { budget, needed, load, drops_faults },
                Err(_) => BudgetError::TooShort { budget, needed },
            });
        }
        self.load.duration = load;
        validate(self).map_err(|problem| BudgetError::Invalid { budget, load, problem })?;
        Ok(Some(load))
    }

    /// The shortest load in which everything that the scenario asks for can happen.
    fn least_load(&self) -> Duration {
        if !self.load.is_open_ended() || self.load.fans.is_some() {
            return self.load.duration.0;
        }
        let for_total = self.fixed_rate().filter(|_| self.load.total.is_some()).map(|rate| self.load.duration_at(rate));
        self.faults_end().max(for_total.unwrap_or_default()).max(LOAD_MIN).min(self.load.duration.0)
    }

    /// When the cluster has recovered from the last scheduled fault, at the earliest.
    fn faults_end(&self) -> Duration {
        let ends = Plan::due_times(&self.faults).into_iter().zip(&self.faults).map(|(due, fault)| due + fault.inject.lasts() + RECOVERY);
        ends.max().unwrap_or_default()
    }

    /// How long a run takes whose load has this length, as it is written in the scenario. What a load without a fixed rate leaves to
    /// audit and to check is not known before the run, which therefore watches its budget too.
    fn predicted_with(&self, load: Duration) -> Duration {
        let (initial, factor) = (self.volume(0.0, Duration::ZERO), self.time_factor());
        let seeding = initial.keys / KEYS_PER_SECOND + initial.written_bytes / BYTES_PER_SECOND;
        // A cluster may complete far less than it is offered.
        let rate = self.fixed_rate().filter(|_| !self.load.arrival_model().is_closed()).map_or(0.0, |rate| rate.min(ASSUMED_RATE));
        let finishing = self.volume(rate, self.load.warm_up.0 + load).finishing_time();
        let beyond_end = (Duration::from_secs_f64(seeding) + finishing).saturating_sub(DATA_IN_END);
        let shop = &self.dataset;
        let dataset_keys = u64::from(shop.users) + u64::from(shop.events) * (2 + u64::from(shop.ticket_types));
        let of_data = Duration::from_secs(beyond_end.as_secs().max(dataset_keys.div_ceil(DATASET_KEYS_PER_SECOND)));
        let calibration = if self.load.arrivals.has_share() { CALIBRATION } else { Duration::ZERO };
        START + calibration + factor.times(self.load.warm_up).0 + factor.times(Span(load)).0 + END + of_data
    }

    /// The longest load that fits a budget for which the whole load is too long. In whole seconds: 17.4 s reads like a measurement.
    fn longest_load(&self, budget: Duration) -> Span {
        let (mut fits, mut too_long) = (LOAD_MIN.as_secs(), self.load.duration.0.as_secs() + 1);
        while fits + 1 < too_long {
            let middle = fits.midpoint(too_long);
            if self.predicted_with(Duration::from_secs(middle)) <= budget { fits = middle } else { too_long = middle }
        }
        Span::seconds(fits)
    }
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;

    use super::*;
    use crate::scenario;

    fn flash_sale() -> Scenario {
        scenario::load("flash-sale", &[]).unwrap()
    }

    #[test]
    fn what_fits_is_left_as_it_is() {
        let mut scenario = flash_sale();
        let lost = scenario.fit(Span::seconds(600)).unwrap();
        assert_eq!((lost, &scenario), (None, &flash_sale()));
        assert!(scenario.predicted() > flash_sale().load.duration.0 && Span(scenario.predicted()) < Span::seconds(600));
    }

    #[test]
    fn a_load_that_does_not_fit_is_refused_with_what_would() {
        let mut scenario = flash_sale();
        let Err(BudgetError::LoadTooLong { needed, load, drops_faults: true, .. }) = scenario.fit(Span::seconds(60)) else { panic!() };
        assert_eq!(scenario, flash_sale());
        assert_eq!(flash_sale().fit(needed).unwrap(), None);
        scenario.remove_faults();
        scenario.load.duration = load;
        assert_eq!(scenario.fit(Span::seconds(60)).unwrap(), None);
    }

    #[test]
    fn a_time_limit_is_lowered_only_as_far_as_the_faults_allow() {
        let sale = || {
            scenario::load("sale", &["load.buyers=100".to_owned(), "fault=[{ at = '30s', inject.kill.target = 'leader' }]".to_owned()])
                .unwrap()
        };
        let Err(BudgetError::TooShort { needed, .. }) = sale().fit(Span::seconds(45)) else { panic!() };
        let mut fitted = sale();
        let limit = fitted.fit(needed).unwrap().unwrap();
        assert!(limit > Span::seconds(30) && fitted.predicted() <= needed.0, "{limit}");
        assert_eq!(fitted.faults, sale().faults);
    }

    #[test]
    fn a_budget_without_time_for_a_load_is_refused_with_what_is_needed() {
        let Err(BudgetError::TooShort { needed, .. }) = flash_sale().fit(Span::seconds(20)) else { panic!() };
        assert_eq!(flash_sale().fit(needed).unwrap(), None);
        // The spike of its arrivals comes later than such a load ends, so a shorter load is no remedy.
        assert!(matches!(flash_sale().fit(Span::seconds(42)), Err(BudgetError::TooShort { .. })));
    }

    #[test]
    fn the_budget_covers_the_initial_keys_and_the_checks() {
        let kv = |setting: &str| scenario::load("kv", &[setting.to_owned(), "load.duration=8h".to_owned()]).unwrap();
        for large in ["load.workload.kv.key_space_size=3000000", "load.workload.kv.val_size=200000"] {
            assert!(matches!(kv(large).fit(Span::seconds(120)), Err(BudgetError::TooShort { .. })), "{large}");
        }
        let mut busy = kv("load.arrivals={constant.rate=2000}");
        let Err(BudgetError::LoadTooLong { load, .. }) = busy.fit(Span::seconds(3_600)) else { panic!() };
        busy.load.duration = load;
        assert!(busy.load.duration < Span::seconds(3_500) && (3_595..=3_600).contains(&busy.predicted().as_secs()));
    }

    #[test]
    fn a_short_run_is_not_charged_for_the_rate_that_it_offers() {
        let overhead = |name: &str, settings: &[&str]| {
            let scenario = scenario::load(name, &settings.iter().map(ToString::to_string).collect_vec()).unwrap();
            scenario.predicted().as_secs() - scenario.load.duration.0.as_secs()
        };
        assert_eq!(overhead("quickstart", &[]), 29);
        assert_eq!(overhead("kv", &["load.arrivals={constant.rate=200000}", "load.duration=30s"]), overhead("kv", &[]));
    }
}
