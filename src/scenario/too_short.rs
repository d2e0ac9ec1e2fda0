//! Advice for a load that ends before the scenario's faults or its spike have started.

use std::time::Duration;

use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::types::Arrivals;
use ticketcd_base::settings::units::Span;

use super::Scenario;
use super::budget::RECOVERY;
use super::validate::validate;

/// Why a scenario needs a longer load, and which remedies are known to make it valid.
pub(super) struct TooShort {
    /// The last thing that does not fit, as a clause: "fault 2 (partition) starts at 8s".
    pub reason: String,
    /// A duration that leaves time for everything.
    pub enough: Span,
    pub fits_without_faults: bool,
}

/// Something that happens at a fixed time of the load.
struct Scheduled {
    start: Duration,
    end: Duration,
    clause: String,
}

impl Scenario {
    /// Explains why the load is too short, if a longer load would make the scenario valid.
    pub(super) fn too_short(&self) -> Option<TooShort> {
        let schedule = self.schedule();
        let end = schedule.iter().map(|item| item.end).max()? + RECOVERY;
        let enough = Span(Duration::from_secs_f64(end.as_secs_f64().ceil()).min(SPAN_MAX));
        let last = schedule.into_iter().filter(|item| item.start >= self.load.duration.0).max_by_key(|item| item.start)?;

        let mut longer = self.clone();
        longer.load.duration = enough;
        validate(&longer).ok()?;
        let mut without_faults = self.clone();
        without_faults.remove_faults();
        Some(TooShort { reason: last.clause, enough, fits_without_faults: validate(&without_faults).is_ok() })
    }

    fn schedule(&self) -> Vec<Scheduled> {
        // Random faults are left out of the plan, so the seed does not matter.
        let plan = ticketcd_testbed::fault::Plan::generate(&self.faults, None, self.load.duration, 0);
        let faults = (1..).zip(&plan.faults).map(|(number, fault)| {
            let at_the_earliest = if fault.follows.is_some() { " at the earliest" } else { "" };
            let clause = format!("fault {number} ({}) starts at {}{at_the_earliest}", fault.inject.name(), Span(fault.due));
            Scheduled { start: fault.due, end: fault.heal_due(), clause }
        });
        let random = self.random_faults.iter().map(|random| {
            let longest = random.pool.iter().map(|inject| inject.lasts()).max().unwrap_or_default();
            let start = random.from.0 + random.calm_before_end.0;
            let clause = format!("its random faults start at {} and stop {} before the end", random.from, random.calm_before_end);
            Scheduled { start, end: start + random.every_min.0 + longest, clause }
        });
        let mut schedule: Vec<Scheduled> = faults.chain(random).collect();
        if let Arrivals::Spike(spike) = &self.load.arrivals {
            let clause = format!("the spike in its load starts at {}", spike.at);
            schedule.push(Scheduled { start: spike.at.0, end: spike.at.0 + spike.lasts.0, clause });
        }
        schedule
    }
}
