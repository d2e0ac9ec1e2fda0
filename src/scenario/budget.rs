//! A scenario within a time budget: the load is shortened to what fits, and what would happen after its new end is left out.

use std::time::Duration;

use itertools::Itertools;
use ticketcd_base::settings::problem::Problem;
use ticketcd_base::settings::units::Span;
use ticketcd_history::run_info::RequestKind;
use ticketcd_report::numbers::counted;
use ticketcd_testbed::fault::settings::ScheduledFault;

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
    #[error("a budget of {budget} is too short: the run takes at least {needed}")]
    TooShort { budget: Span, needed: Span },
    #[error(
        "the load would have to be shortened to {load} to fit a budget of {budget}, which makes the scenario invalid: {}",
        super::describe_problem(problem)
    )]
    Invalid { budget: Span, load: Span, problem: Problem },
}

impl Scenario {
    /// How long a run is expected to take, everything included.
    pub fn predicted(&self) -> Duration {
        self.predicted_with(self.load.duration_at(self.fixed_rate().unwrap_or(ASSUMED_RATE)))
    }

    /// Shortens the scenario to what fits the budget, and describes what it lost; none when all of it fits.
    ///
    /// # Errors
    /// When not even a short load fits, or when the scenario is not valid with one.
    pub fn fit(&mut self, budget: Span) -> Result<Option<String>, BudgetError> {
        // A factor that is measured later would break the budget.
        self.time_scale.take_if(|scale| *scale == TimeScale::Auto);
        let needed = Span(self.predicted_with(LOAD_MIN));
        if budget < needed {
            return Err(BudgetError::TooShort { budget, needed });
        }
        if self.predicted() <= budget.0 {
            return Ok(None);
        }
        let time = |span: Span| super::time(span.0);
        let to = self.longest_load(budget.0);
        let mut lost = match self.load.total {
            Some(_) => format!("the load is limited to {}", time(to)),
            None => format!("the load is shortened from {} to {}", time(self.load.duration), time(to)),
        };
        self.load.duration = to;
        let reason = format!("the run had to fit a budget of {}", time(budget));
        if self.load.total.is_none() && !self.load.arrivals.is_search() {
            self.skipped.add(RequestKind::Load, &format!("the load beyond {}", time(to)), &reason);
        }
        let all_objectives = self.objectives.len();

        // All that are due after the first that does not fit are left out too: faults are numbered by when they are due.
        let too_late = self.faults.iter().filter(|fault| fault.at.0 + fault.inject.lasts() + RECOVERY > to.0);
        if let Some(first) = too_late.map(|fault| fault.at).min() {
            let named = |(fault, _): (ScheduledFault, _)| format!("{} at {}", fault.inject.name().replace('_', " "), time(fault.at));
            let skipped = self.skip_faults(|fault| (fault.at >= first).then(|| reason.clone()));
            lost.push_str(&format!("; skipped: {}", skipped.into_iter().map(named).join(", ")));
        }
        let objectives = all_objectives - self.objectives.len();
        if objectives > 0 {
            lost.push_str(&format!("; {} about them", counted(objectives as u64, "objective")));
        }
        validate(self).map_err(|problem| BudgetError::Invalid { budget, load: to, problem })?;
        Ok(Some(lost))
    }

    /// How long a run takes whose load has this length, as it is written in the scenario. What a load without a fixed rate leaves to
    /// audit and to check is not known before the run, which therefore watches its budget too.
    fn predicted_with(&self, load: Duration) -> Duration {
        let (initial, factor) = (self.volume(0.0, Duration::ZERO), self.time_factor());
        let seeding = initial.keys / KEYS_PER_SECOND + initial.written_bytes / BYTES_PER_SECOND;
        // A cluster may complete far less than it is offered.
        let rate = self.fixed_rate().filter(|_| !self.load.arrivals.is_closed()).map_or(0.0, |rate| rate.min(ASSUMED_RATE));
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
    fn what_does_not_fit_is_shortened_and_named() {
        let mut scenario = flash_sale();
        let lost = scenario.fit(Span::seconds(60)).unwrap().unwrap();
        assert!(scenario.predicted() <= Duration::from_secs(60));
        let whole = flash_sale();
        let [from, to, second, third] =
            [whole.load.duration, scenario.load.duration, whole.faults[1].at, whole.faults[2].at].map(|span| span.0.as_secs());
        assert_eq!(lost, format!("the load is shortened from {from} s to {to} s; skipped: partition at {second} s, pause at {third} s"));
        assert_eq!(scenario.faults, flash_sale().faults[..1]);
    }

    #[test]
    fn objectives_about_faults_that_are_left_out_are_left_out_too() {
        let mut scenario = flash_sale();
        let objective = |phase: &str| ticketcd_base::settings::types::Objective {
            operations_min: None,
            abort: false,
            metric: "purchase.response.p99".to_owned(),
            phase: phase.into(),
            below: Some("2s".parse().unwrap()),
            above: None,
        };
        scenario.objectives = ["steady", "after fault 1", "during fault 3"].map(objective).into();
        let lost = scenario.fit(Span::seconds(60)).unwrap().unwrap();
        assert!(lost.ends_with("; 1 objective about them") && scenario.objectives.len() == 2, "{lost}");
    }

    #[test]
    fn a_budget_without_time_for_a_load_is_refused_with_what_is_needed() {
        let error = flash_sale().fit(Span::seconds(20)).unwrap_err().to_string();
        let needed: Span = error.split_once("is too short: the run takes at least ").unwrap().1.parse().unwrap();
        let mut scenario = flash_sale();
        // The spike of its arrivals comes later than such a load ends.
        assert!(scenario.fit(needed).unwrap_err().to_string().starts_with("the load would have to be shortened"));
        assert!(Scenario::new("plain").fit(needed).is_ok());
    }

    #[test]
    fn the_budget_covers_the_initial_keys_and_the_checks() {
        let kv = |setting: &str| scenario::load("kv", &[setting.to_owned(), "load.duration=8h".to_owned()]).unwrap();
        for large in ["load.workload.kv.key_space_size=3000000", "load.workload.kv.val_size=200000"] {
            assert!(matches!(kv(large).fit(Span::seconds(120)), Err(BudgetError::TooShort { .. })), "{large}");
        }
        let mut busy = kv("load.arrivals={constant.rate=2000}");
        busy.fit(Span::seconds(3_600)).unwrap();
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
