//! The flags that change a scenario, shared by every command that runs one.

use ticketcd_base::settings::units::Bound;
use ticketcd_judge::known_bugs::KnownBug;
use toml::{Table, Value};

use super::etcd_config::EtcdConfigFlag;
use super::hunt::known_bug;
use super::load_flags::LoadFlags;
use super::{Failure, offered};
use crate::scenario::{Override, Scenario, waivers};

#[derive(Default, clap::Args)]
pub(super) struct ScenarioFlags {
    #[command(flatten)]
    pub load: LoadFlags,
    /// An SLO to meet, such as 'put.response.p99 below 50ms'. You can limit it to a phase, as in 'failed_requests during fault 2 below 10',
    /// and you can repeat this flag. It replaces the scenario's own objectives. `ticketcd scenario metrics` lists the metrics
    #[arg(long, value_name = "SLO")]
    pub objective: Vec<String>,
    /// Pass an extra flag to every etcd member. For example, --etcd-flag=--snapshot-count=1000. You can repeat this flag
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub etcd_flag: Vec<String>,
    #[command(flatten)]
    pub config: EtcdConfigFlag,
    /// Do not fail on a known etcd bug, such as etcd#22294. You can repeat this flag
    #[arg(long, value_name = "ISSUE", value_delimiter = ',', value_parser = offered::known_issue(known_bug), hide_possible_values = true)]
    pub waive: Vec<KnownBug>,
}

impl ScenarioFlags {
    /// The keys that these flags set in a run with this seed.
    pub(super) fn overrides(&self, seed: u64, is_for_program: bool) -> Result<Vec<Override>, Failure> {
        // No etcd flag takes a list of numbers, and etcd's own error would not say what to do.
        let is_number = |value: &str| value.parse::<Bound>().is_ok() || value.parse::<bool>().is_ok();
        let is_list = |flag: &&String| flag.split_once('=').is_some_and(|(_, list)| list.contains(',') && list.split(',').all(is_number));
        if let Some(flag) = self.etcd_flag.iter().find(is_list) {
            return Err(Failure::Usage(format!(
                "--etcd-flag={flag} has several values; to compare them, use `ticketcd run` with --vary {flag}"
            )));
        }
        let tables = self.objective.iter().map(|text| objective(text)).collect::<Result<Vec<_>, _>>()?;
        let typed = |index: usize| format!("--objective '{}'", self.objective[index]);
        let mut overrides = Vec::from_iter((!tables.is_empty()).then(|| Override::new("objective", tables.clone()).typed_as(typed(0))));
        // Each is set once more by itself, so that an error quotes the objective that is wrong.
        overrides.extend(
            tables.into_iter().enumerate().map(|(index, table)| Override::new(format!("objective.{index}"), table).typed_as(typed(index))),
        );
        overrides.extend(self.config.overrides());
        overrides.extend(self.load.overrides(seed, is_for_program)?);
        Ok(overrides)
    }

    /// Makes the changes that are not plain overrides: it adds etcd flags and waivers, and adjusts the load.
    pub(super) fn extend(&self, scenario: &mut Scenario) {
        self.load.adjust(scenario);
        scenario.cluster.flags.extend(self.config.remaining_flags());
        scenario.cluster.flags.extend_from_slice(&self.etcd_flag);
        scenario.known.extend(self.waive.iter().flat_map(waivers::of_checks));
    }
}

/// An objective as a scenario has it. `<` and `>` stand for `below` and `above`.
pub(super) fn objective(text: &str) -> Result<Table, Failure> {
    let spelled_out = text.replace('<', " below ").replace('>', " above ");
    let words: Vec<&str> = spelled_out.split_whitespace().collect();
    let [metric, phase @ .., side @ ("below" | "above"), bound] = words.as_slice() else {
        return Err(Failure::Usage(format!(
            "{text:?} is not a valid objective: write METRIC below BOUND or METRIC above BOUND, such as 'purchase.response.p99 below 50ms'"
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
    use ticketcd_base::settings::types::Known;

    use super::*;
    use crate::scenario::load_adjusted;

    fn load(name: &str, flags: &ScenarioFlags) -> Scenario {
        load_adjusted(name, &flags.overrides(1, false).unwrap(), |scenario| flags.extend(scenario)).unwrap()
    }

    #[test]
    fn the_words_between_metric_and_bound_are_the_phase() {
        let objective = ["failed_requests<10", "outage.write.max  during fault 2 below 3s"].map(str::to_owned).into();
        let scenario = load("quickstart", &ScenarioFlags { objective, ..ScenarioFlags::default() });
        let read: Vec<_> = scenario.objectives.iter().map(|objective| (objective.metric.as_str(), objective.phase.clone())).collect();
        assert_eq!(read, [("failed_requests", "steady".into()), ("outage.write.max", "during fault 2".into())]);
        assert!(scenario.objectives.iter().all(|objective| objective.below.is_some()));
        assert!(super::objective("outage.write.max under 3s").is_err());
    }

    #[test]
    fn flags_and_waivers_are_added_to_those_of_the_scenario() {
        let mut flags = ScenarioFlags {
            etcd_flag: vec!["--snapshot-count=1000".to_owned()],
            waive: vec![known_bug("etcd#22294").unwrap()],
            ..ScenarioFlags::default()
        };
        flags.load.set = vec![r#"cluster.flags=["--max-txn-ops=256"]"#.to_owned()];
        let scenario = load("quickstart", &flags);
        assert_eq!(scenario.cluster.flags, ["--max-txn-ops=256", "--snapshot-count=1000"]);
        assert_eq!(scenario.known, [Known::forever("etcd#22294", "watch")]);
    }
}
