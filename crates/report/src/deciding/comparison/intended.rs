//! Which differences between two sides were intended: the settings that the user names, or that a matrix varied.

use itertools::Itertools as _;

use super::comparable::{Difference, Mismatch, Subject};

/// Keys whose value is one choice of several. Choosing another one removes the settings of the previous choice.
const CHOICES: [&str; 4] = ["arrivals", "workload", "popularity", "inject"];

/// The name and the value of an etcd flag. The name has no `experimental-`, because only some releases use that prefix.
pub fn etcd_flag(flag: &str) -> (String, &str) {
    let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
    let name = name.trim_start_matches('-');
    (format!("--{}", name.strip_prefix("experimental-").unwrap_or(name)), value)
}

/// A key as `--set` and `--vary` spell it: `fault.0.at` for `fault[0].at`.
fn dotted(key: &str) -> String {
    if key.starts_with('-') { etcd_flag(key).0 } else { key.replace('[', ".").replace(']', "") }
}

fn is_within(key: &str, table: &str) -> bool {
    key.strip_prefix(table).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether varying the setting `varied` explains a difference.
pub(super) fn explains(varied: &str, difference: &Difference) -> bool {
    let (varied, key) = (dotted(varied), dotted(&difference.key));
    let is_on_one_side = difference.baseline.is_none() || difference.candidate.is_none();
    let steps: Vec<&str> = varied.split('.').collect();
    let choice = steps.iter().position(|step| CHOICES.contains(step)).map(|position| steps[..=position].join("."));
    difference.subject == Subject::Scenario
        && match steps.as_slice() {
            _ if is_within(&key, &varied) => true,
            ["cluster", "flags", ..] => key.starts_with('-'),
            // Removing a fault renumbers the faults behind it.
            ["fault", _] => is_within(&key, "fault"),
            ["fault"] => is_within(&key, "random_faults") || key == "load.ends_with_faults",
            _ => is_on_one_side && choice.is_some_and(|choice| is_within(&key, &choice)),
        }
}

/// The settings that a user has to name so that `compare` accepts the differences between the two scenarios.
pub fn settings_to_accept(mismatches: &[Mismatch]) -> Vec<String> {
    let differences = mismatches.iter().filter_map(|mismatch| match mismatch {
        Mismatch::SidesDiffer(difference) if difference.subject == Subject::Scenario => Some(difference),
        _ => None,
    });
    // Every fault has a time, so a fault that only one side has is recognised by that key.
    let has_more_faults = differences.clone().any(|difference| {
        let key = dotted(&difference.key);
        matches!(key.split('.').collect::<Vec<_>>()[..], ["fault", _, "at"])
            && difference.baseline.is_some() != difference.candidate.is_some()
    });
    let keys = differences.map(|difference| dotted(&difference.key));
    keys.map(|key| if has_more_faults && is_within(&key, "fault") { "fault".to_owned() } else { key }).unique().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(key: &str, is_on_both_sides: bool) -> Difference {
        let baseline = is_on_both_sides.then(|| "1".to_owned());
        Difference { subject: Subject::Scenario, key: key.to_owned(), baseline, candidate: Some("2".to_owned()) }
    }

    #[test]
    fn a_setting_explains_itself_and_its_consequences_but_nothing_else() {
        for (varied, key, is_on_both_sides, expected) in [
            ("load.buyers", "load.buyers", true, true),
            ("load.buyer", "load.buyers", true, false),
            ("dataset.stock", "dataset.stock.min", true, true),
            ("fault.0.at", "fault[0].at", true, true),
            ("fault.0.at", "fault[1].at", true, false),
            ("--experimental-compaction-batch-limit", "--compaction-batch-limit", true, true),
            ("--snapshot-count", "--snapshot-catchup-entries", false, false),
            ("cluster.flags", "--snapshot-count", false, true),
            ("load.arrivals.constant.rate", "load.arrivals.closed.think", false, true),
            ("load.workload.kv.put", "load.workload.kv.range", true, false),
        ] {
            assert_eq!(explains(varied, &difference(key, is_on_both_sides)), expected, "{varied} and {key}");
        }
        assert!(!explains("processors", &Difference { subject: Subject::Host, ..difference("processors", true) }));
    }

    #[test]
    fn a_fault_that_only_one_side_has_is_one_setting() {
        let mismatches =
            ["--pre-vote", "fault[0].at", "fault[0].inject.kill.target"].map(|key| Mismatch::SidesDiffer(difference(key, false)));
        assert_eq!(settings_to_accept(&mismatches), ["--pre-vote", "fault"]);
    }
}
