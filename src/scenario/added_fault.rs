//! Adding a fault to the scenario of a run that has had that fault without planning it.

use ticketcd_base::settings::limits::{MEMBERS, SPAN_MAX};
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::units::Span;
use ticketcd_testbed::fault::settings::check_fault;

use super::Scenario;
use super::types::{Inject, ScheduledFault};
use super::validate::validate;

impl Scenario {
    /// Schedules a fault whose times are real ones, which the time scale must not multiply again. The objectives stay with the faults that
    /// they are about in a run with this seed.
    ///
    /// # Errors
    /// When the scenario would be invalid. It then stays as it is.
    pub(crate) fn add_fault(&mut self, at: Span, inject: Inject, seed: u64) -> Checked {
        // Only values within their limits can be scaled.
        check_fault("inject", &inject, *MEMBERS.end())?;
        let fault = ScheduledFault::at(at.min(Span(SPAN_MAX)), inject);
        let mut extended = self.clone();
        extended.faults.extend(self.as_written(vec![fault]));
        validate(&extended)?;
        let before = self.scaled().fault_plan(seed).faults;
        let after = extended.scaled().fault_plan(seed).faults;
        let unmoved = before.iter().zip(&after).take_while(|(before, after)| before == after).count();
        extended.renumber_objectives(|number| Ok(if number <= unmoved { number } else { number + 1 }));
        *self = extended;
        Ok(())
    }
}
