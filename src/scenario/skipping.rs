//! Taking faults out of a scenario without losing track of them, or of the objectives about the faults that stay.

use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_base::settings::period::Period;
use ticketcd_history::run_info::{RequestKind, Skipped};
use ticketcd_testbed::fault::Plan;
use ticketcd_testbed::fault::settings::ScheduledFault;

use super::Scenario;

/// What was taken out of a scenario.
#[derive(Clone, Debug, Default)]
pub struct SkippedParts(pub Vec<Skipped>);

/// Scenarios are equal if their texts are.
impl PartialEq for SkippedParts {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl SkippedParts {
    pub(super) fn add(&mut self, kind: RequestKind, name: &str, reason: &str) {
        self.0.push(Skipped { kind, name: name.to_owned(), reason: reason.to_owned() });
    }
}

impl Scenario {
    /// Removes each scheduled fault that `reason` gives a reason for, together with its objectives. The other objectives follow their
    /// faults, whose numbers change. Returns the removed faults with their reasons.
    pub(super) fn skip_faults(&mut self, reason: impl FnMut(&ScheduledFault) -> Option<String>) -> Vec<(ScheduledFault, String)> {
        let reasons = self.faults.iter().map(reason).collect_vec();
        if reasons.iter().all(Option::is_none) {
            return Vec::new();
        }
        let before = self.numbered_faults();
        let mut removed = Vec::new();
        for (fault, reason) in std::mem::take(&mut self.faults).into_iter().zip(&reasons) {
            match reason {
                Some(reason) => {
                    self.skipped.add(RequestKind::Fault, &fault.inject.name().replace('_', " "), reason);
                    removed.push((fault, reason.clone()));
                }
                None => self.faults.push(fault),
            }
        }
        if let Some(first) = self.faults.first_mut() {
            // It may have followed a fault that is gone.
            first.after_previous = false;
        }
        let kept = reasons.iter().positions(Option::is_none).collect_vec();
        let after = self.numbered_faults().into_iter().map(|position| kept[position]).collect_vec();
        let fewer = before.iter().filter(|position| reasons[**position].is_some()).count();
        let has_random_faults = self.random_faults.is_some();
        self.renumber_objectives(|number| match before.get(number - 1) {
            Some(position) => match &reasons[*position] {
                Some(reason) => Err(reason.clone()),
                None => Ok(after.iter().position(|kept| kept == position).map_or(number, |index| index + 1)),
            },
            None if has_random_faults => Ok(number - fewer),
            // There never was such a fault, which validation reports.
            None => Ok(number),
        });
        removed
    }

    /// Removes the random faults, and the objectives that only they could have given a phase.
    pub(super) fn skip_random_faults(&mut self, reason: &str) {
        self.random_faults = None;
        let scheduled = self.faults.len();
        self.renumber_objectives(|number| if number <= scheduled { Ok(number) } else { Err(reason.to_owned()) });
    }

    /// The positions in the timetable of fault 1, fault 2 and so on. From the first random fault on, the numbers depend on the seed.
    fn numbered_faults(&self) -> Vec<usize> {
        let random = self.random_faults.as_ref().filter(|_| !self.load.ends_with_faults);
        let certain_until = random.map_or(Duration::MAX, |random| random.from.0);
        let times = Plan::expected_times(&self.faults);
        times.iter().positions(|time| *time <= certain_until).sorted_by_key(|position| times[*position]).collect()
    }

    /// `renumber` returns the new number of a fault, or the reason why the fault is gone.
    pub(super) fn renumber_objectives(&mut self, renumber: impl Fn(usize) -> Result<usize, String>) {
        self.objectives.retain_mut(|objective| {
            let Period::Fault(when, number) = objective.phase else { return true };
            let renumbered = renumber(number);
            match &renumbered {
                Ok(number) => objective.phase = Period::Fault(when, *number),
                Err(reason) => self.skipped.add(RequestKind::Objective, &format!("{} {}", objective.metric, objective.phase), reason),
            }
            renumbered.is_ok()
        });
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_testbed::testbed::local;

    #[test]
    fn objectives_follow_their_faults_and_only_those_of_a_skipped_fault_are_dropped() {
        let text = r#"
            name = "skipping"
            fault = [
                { at = "3s", inject.kill.target = "leader" },
                { at = "1s", inject.pause = { target = "leader", for = "1s" } },
                { at = "2s", optional = true, inject.disconnect = { target = "leader", for = "1s" } },
            ]
            objective = [
                { metric = "purchase.response.p50", phase = "during fault 1", below = "1s" },
                { metric = "purchase.response.p95", phase = "during fault 2", below = "1s" },
                { metric = "purchase.response.p99", phase = "after fault 3", below = "1s" },
            ]"#;
        let mut scenario = crate::scenario::parse("test", text).unwrap();
        scenario.leave_out_optional(&local::CAPABILITIES);
        let kept: Vec<_> = scenario.objectives.iter().map(|objective| format!("{} {}", objective.metric, objective.phase)).collect();
        assert_eq!(kept, ["purchase.response.p50 during fault 1", "purchase.response.p99 after fault 2"]);
        let skipped: Vec<_> = scenario.skipped.0.iter().map(|skipped| skipped.name.as_str()).collect();
        assert_eq!(skipped, ["disconnect", "purchase.response.p95 during fault 2"]);
    }
}
