//! The flags that change a scenario, shared by every command that runs one.

use ticketcd_judge::known_defects::KnownDefect;
use toml::{Table, Value};

use super::hunt::known_defect;
use super::{Failure, offered};
use crate::scenario::{Override, Scenario, waivers};

#[derive(Default, clap::Args)]
pub(super) struct ScenarioFlags {
    /// Override a key of the scenario, such as load.buyers=500
    #[arg(long, value_name = "KEY.PATH=VALUE")]
    pub set: Vec<String>,
    /// An SLO, in place of those of the scenario: 'purchase.response.p99 below 50ms', or 'failed_requests during fault 2 below 10';
    /// repeatable
    #[arg(long, value_name = "METRIC below BOUND")]
    pub objective: Vec<String>,
    /// Further flag for every member, such as --etcd-flag=--snapshot-count=1000; repeatable
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub etcd_flag: Vec<String>,
    /// Do not fail on this known etcd bug, such as etcd#22294; repeatable
    #[arg(long, value_name = "ISSUE", value_delimiter = ',', value_parser = offered::known_issue(known_defect), hide_possible_values = true)]
    pub waive: Vec<KnownDefect>,
}

impl ScenarioFlags {
    /// The keys that these flags set.
    pub(super) fn overrides(&self) -> Result<Vec<Override>, Failure> {
        let objectives = self.objective.iter().map(|text| objective(text)).collect::<Result<Vec<_>, _>>()?;
        let objectives = (!objectives.is_empty()).then(|| Override::new("objective", objectives));
        Ok(objectives.into_iter().chain(Override::parse_all(&self.set)?).collect())
    }

    /// Adds to the lists of a scenario: the flags of its members, and its waivers.
    pub(super) fn extend(&self, scenario: &mut Scenario) {
        scenario.cluster.flags.extend_from_slice(&self.etcd_flag);
        scenario.known.extend(self.waive.iter().flat_map(waivers::of_checks));
    }
}

/// An objective as a scenario has it. `<` and `>` stand for `below` and `above`.
fn objective(text: &str) -> Result<Table, Failure> {
    let spelled_out = text.replace('<', " below ").replace('>', " above ");
    let words: Vec<&str> = spelled_out.split_whitespace().collect();
    let [metric, phase @ .., side @ ("below" | "above"), bound] = words.as_slice() else {
        return Err(Failure::Usage(format!(
            "{text:?} is no objective: write METRIC below BOUND, such as 'purchase.response.p99 below 50ms'"
        )));
    };
    let mut table = Table::from_iter([("metric".to_owned(), Value::from(*metric)), ((*side).to_owned(), Value::from(*bound))]);
    if !phase.is_empty() {
        table.insert("phase".to_owned(), phase.join(" ").into());
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::load_adjusted;
    use crate::scenario::types::Known;

    fn load(name: &str, flags: &ScenarioFlags) -> Scenario {
        load_adjusted(name, &flags.overrides().unwrap(), |scenario| flags.extend(scenario)).unwrap()
    }

    #[test]
    fn the_words_between_metric_and_bound_are_the_phase() {
        let objective = ["failed_requests<10", "outage.write.max  during fault 2 below 3s"].map(str::to_owned).into();
        let scenario = load("quickstart", &ScenarioFlags { objective, ..ScenarioFlags::default() });
        let read: Vec<_> = scenario.objectives.iter().map(|objective| (objective.metric.as_str(), objective.phase.as_str())).collect();
        assert_eq!(read, [("failed_requests", "steady"), ("outage.write.max", "during fault 2")]);
        assert!(scenario.objectives.iter().all(|objective| objective.below.is_some()));
        assert!(super::objective("outage.write.max under 3s").is_err());
    }

    #[test]
    fn flags_and_waivers_are_added_to_those_of_the_scenario() {
        let flags = ScenarioFlags {
            set: vec![r#"cluster.flags=["--max-txn-ops=256"]"#.to_owned()],
            etcd_flag: vec!["--snapshot-count=1000".to_owned()],
            waive: vec![known_defect("etcd#22294").unwrap()],
            ..ScenarioFlags::default()
        };
        let scenario = load("quickstart", &flags);
        assert_eq!(scenario.cluster.flags, ["--max-txn-ops=256", "--snapshot-count=1000"]);
        assert_eq!(scenario.known, [Known::forever("etcd#22294", "watch")]);
    }
}
