//! Runs checks so that a panic in one of them becomes an unknown verdict instead of a crash.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use itertools::Itertools;

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::verdict::{Finding, INTERNAL_ERRORS, TicketSales};

/// A list of checks. A check that panics is dropped and gets an unknown verdict, while the others continue.
pub(crate) struct IsolatedChecks {
    /// Each check, or the finding that replaced it when it panicked.
    checks: Vec<Result<Box<dyn Check>, Box<Finding>>>,
    /// For each kind of observation, the indexes of the checks that use it. A list is built when its kind first occurs.
    subscribers: [Option<Vec<usize>>; ObservationKind::Delivery as usize + 1],
}

impl IsolatedChecks {
    pub(crate) fn new(checks: Vec<Box<dyn Check>>) -> Self {
        Self { checks: checks.into_iter().map(Ok).collect(), subscribers: Default::default() }
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.checks.extend(other.checks);
        self.subscribers = Default::default();
    }

    /// Passes an observation to the checks that use it.
    pub(crate) fn observe(&mut self, observation: &Observation<'_>) {
        let kind = observation.kind();
        let find_subscribers = || self.checks.iter().positions(|check| check.as_ref().is_ok_and(|check| check.observes(kind))).collect();
        for &index in self.subscribers[kind as usize].get_or_insert_with(find_subscribers).iter() {
            if let Ok(check) = &mut self.checks[index]
                && let Err(panic) = catch_unwind(AssertUnwindSafe(|| check.observe(observation)))
            {
                // The check is dropped, so its inconsistent state is never used.
                self.checks[index] = Err(Box::new(finding_for_panic(check.info(), panic)));
            }
        }
    }

    /// The first violation that any check has found so far, as `check: explanation`.
    pub(crate) fn alarm(&self) -> Option<String> {
        self.checks.iter().flatten().find_map(|check| {
            let alarm = catch_unwind(AssertUnwindSafe(|| check.alarm())).ok()??;
            Some(format!("{}: {alarm}", check.info().name))
        })
    }

    pub(crate) fn sales(&self) -> Option<TicketSales> {
        self.checks.iter().flatten().find_map(|check| catch_unwind(AssertUnwindSafe(|| check.sales())).ok()?)
    }

    /// Returns the finding of each check that applies to the run, and of each check that panicked.
    pub(crate) fn finish(self, end: &End<'_>) -> Vec<Finding> {
        let finish = |check: Box<dyn Check>| {
            let info = check.info();
            let finish_if_applicable = || if check.applies() { Some(check.finish(end)) } else { None };
            catch_unwind(AssertUnwindSafe(finish_if_applicable)).unwrap_or_else(|panic| Some(finding_for_panic(info, panic)))
        };
        self.checks.into_iter().filter_map(|check| check.map_or_else(|failed| Some(*failed), finish)).collect()
    }
}

/// The finding of a check that panicked.
fn finding_for_panic(check: &'static CheckInfo, panic: Box<dyn Any + Send>) -> Finding {
    let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    let reason = format!("Internal error in this check (please report it): {}.", message.unwrap_or("it panicked without a message"));
    Anomalies::default().into_finding(check, evidence([(INTERNAL_ERRORS, 1)]), Some(reason))
}
