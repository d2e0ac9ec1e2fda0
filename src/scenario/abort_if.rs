//! `--abort-if METRIC>BOUND`: an objective that ends the load, in short.
//!
//! An aborted run has therefore missed an objective, and exits with code 3.

use itertools::Itertools as _;
use ticketcd_base::settings::period::Period;
use ticketcd_base::settings::problem::Problem;
use ticketcd_base::settings::types::Objective;
use ticketcd_base::settings::units::Bound;

use super::Scenario;
use super::validate::effect::{Sender, measurable};
use super::validate::validate;

/// A condition of `--abort-if` that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConditionError {
    #[error("{0:?} is not a valid condition: write METRIC>BOUND, such as \"purchase.response.p99>2s\" or \"unknown_share>5%\"")]
    Malformed(String),
    #[error("--abort-if {condition:?}: {}", [&problem.message].into_iter().chain(&problem.help).join("; "))]
    Invalid { condition: String, problem: Problem },
}

impl Scenario {
    /// Adds the objective that a metric stays below a bound, and ends the load as soon as it does not.
    ///
    /// # Errors
    /// When the condition is malformed, or its metric is not known during the load or is not one of this load.
    pub fn abort_if(&mut self, condition: &str) -> Result<(), ConditionError> {
        let malformed = || ConditionError::Malformed(condition.to_owned());
        let (metric, bound) = condition.split_once('>').or_else(|| condition.split_once(" above ")).ok_or_else(malformed)?;
        let below: Bound = bound.trim().parse().map_err(|_| malformed())?;
        let metric = metric.trim().to_owned();
        let phase = Period::Steady;
        self.objectives.push(Objective { metric, phase, below: Some(below), above: None, operations_min: None, abort: true });
        let checked = validate(self).and_then(|()| measurable(self, Sender::of(self, false), self.objectives.len() - 1));
        checked.map_err(|problem| ConditionError::Invalid { condition: condition.to_owned(), problem })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_an_objective_that_ends_the_load() {
        let mut scenario = Scenario::new("mine");
        scenario.abort_if("purchase.response.p99 > 2s").unwrap();
        scenario.abort_if("unknown_share above 5%").unwrap();
        let texts: Vec<_> = scenario.objectives.iter().map(|objective| objective.below.unwrap().to_string()).collect();
        assert!(scenario.objectives.iter().all(|objective| objective.abort) && texts == ["2s", "5%"], "{texts:?}");
        for outage in ["outage.write.max>2s", "outage.read.max>2s", "outage.leader.max>2s"] {
            scenario.clone().abort_if(outage).unwrap();
        }
        for condition in ["p99", "purchase.response.p99>soon"] {
            assert!(scenario.clone().abort_if(condition).unwrap_err().to_string().contains("is not a valid condition"), "{condition}");
        }
        for condition in ["purchases_per_second>5", "purchase.response.p99>5%", "nothing>1s", "put.response.p99>1s"] {
            assert!(scenario.clone().abort_if(condition).unwrap_err().to_string().starts_with("--abort-if"), "{condition}");
        }
    }
}
