//! Runs checks, and turns a panic into a verdict.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use itertools::Itertools;

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::verdict::Finding;

/// The evidence of a check that failed.
pub(crate) const INTERNAL_ERRORS: &str = "internal_errors";

/// Checks of which each is dropped if it panics: its verdict is then unknown, and the others continue.
pub(crate) struct GuardedChecks {
    /// Each check, or the finding that it failed.
    checks: Vec<Result<Box<dyn Check>, Box<Finding>>>,
    /// The indexes of the checks that use a kind of observation, by kind; `None` before the first.
    observed_by: [Option<Vec<usize>>; ObservationKind::Delivery as usize + 1],
}

impl GuardedChecks {
    pub(crate) fn new(checks: Vec<Box<dyn Check>>) -> Self {
        Self { checks: checks.into_iter().map(Ok).collect(), observed_by: Default::default() }
    }

    /// Passes an observation to the checks that use it.
    pub(crate) fn show(&mut self, observation: &Observation<'_>) {
        let kind = observation.kind();
        let observing = || self.checks.iter().positions(|check| check.as_ref().is_ok_and(|check| check.observes(kind))).collect();
        for &index in self.observed_by[kind as usize].get_or_insert_with(observing).iter() {
            if let Ok(check) = &mut self.checks[index]
                && let Err(panic) = catch_unwind(AssertUnwindSafe(|| check.observe(observation)))
            {
                // The check is dropped, so its inconsistent state is never used.
                self.checks[index] = Err(Box::new(failure(check.info(), panic)));
            }
        }
    }

    /// What is wrong so far, in a sentence after the name of its check.
    pub(crate) fn alarm(&self) -> Option<String> {
        self.checks.iter().flatten().find_map(|check| {
            let alarm = catch_unwind(AssertUnwindSafe(|| check.alarm())).ok()??;
            Some(format!("{}: {alarm}", check.info().name))
        })
    }

    /// A finding of each check that applies. A check that failed is never left out.
    pub(crate) fn finish(self, end: &End<'_>) -> Vec<Finding> {
        let finish = |check: Box<dyn Check>| {
            let info = check.info();
            catch_unwind(AssertUnwindSafe(|| check.applies().then(|| check.finish(end)))).unwrap_or_else(|panic| Some(failure(info, panic)))
        };
        self.checks.into_iter().filter_map(|check| check.map_or_else(|failed| Some(*failed), finish)).collect()
    }
}

/// The finding of a check that panicked.
fn failure(check: &'static CheckInfo, panic: Box<dyn Any + Send>) -> Finding {
    let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    let reason = format!("Internal error in this check (please report it): {}.", message.unwrap_or("it panicked without a message"));
    Anomalies::default().into_finding(check, evidence([(INTERNAL_ERRORS, 1)]), Some(reason))
}
