//! Objectives on the command line: `purchase.response.p99 below 50ms`, `outage.write.max during fault 2 below 3s`.

use toml::{Table, Value};

use super::Failure;
use crate::scenario::Override;

/// The override that makes these the objectives of a scenario.
pub(super) fn setting(objectives: &[String]) -> Result<Override, Failure> {
    let tables = objectives.iter().map(|text| table(text)).collect::<Result<Vec<_>, _>>()?;
    Ok(Override::new("objective", tables))
}

/// An objective as a scenario has it.
fn table(text: &str) -> Result<Table, Failure> {
    let words: Vec<&str> = text.split_whitespace().collect();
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

    #[test]
    fn the_words_between_metric_and_bound_are_the_phase() {
        let objectives = ["failed_requests below 10", "outage.write.max  during fault 2 below 3s"].map(str::to_owned);
        let scenario = crate::scenario::load_with("quickstart", &[setting(&objectives).ok().unwrap()]).unwrap();
        let read: Vec<_> = scenario.objectives.iter().map(|objective| (objective.metric.as_str(), objective.phase.as_str())).collect();
        assert_eq!(read, [("failed_requests", "steady"), ("outage.write.max", "during fault 2")]);
        assert!(setting(&["outage.write.max < 3s".to_owned()]).is_err());
    }
}
