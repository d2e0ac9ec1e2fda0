//! The table of `docs/reference/shared-clusters.md`: which checks cover less on a cluster that others use too, and which anomalies are no
//! violations there. It is made from what the checks declare; a test compares the page with it.

use crate::mutation::Mutation;
use ticketcd_judge::checks::check_infos;
use ticketcd_judge::core::shared_cluster::{SharedMeaning, SharedScope};

/// The differences to a cluster that the run starts. Anomalies of checks that are not possible are left out, unless they are shown.
pub fn shared_cluster_differences() -> String {
    let mut table = "| check | anomaly | result | because |\n|---|---|---|---|\n".to_owned();
    let mut row = |check: &str, anomaly: &str, result: &str, because: &str| {
        table += &format!("| {} | {anomaly} | {result} | {because} |\n", check.replace('_', " "));
    };
    for check in check_infos() {
        if !matches!(check.if_shared, SharedScope::Full(_)) {
            row(check.name, "all", check.if_shared.name(), check.if_shared.why());
        }
        for kind in check.kinds {
            let name = format!("`{}`", kind.name);
            match kind.if_shared {
                SharedMeaning::Ambiguous { cause, .. } => {
                    row(check.name, &name, "unknown", &format!("{cause} can cause it, and is not recorded"));
                }
                SharedMeaning::Undetectable { because } if !matches!(check.if_shared, SharedScope::NotPossible(_)) => {
                    row(check.name, &name, "not detected", because);
                }
                SharedMeaning::Undetectable { .. } | SharedMeaning::Violation => {}
            }
        }
        let below_now = Mutation::EventBelowNow;
        if let Some(because) = below_now.excused_if_shared().filter(|_| below_now.check() == check.name) {
            row(check.name, &format!("`{}`, of a watch from “now”", below_now.anomaly()), "not detected", because);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_the_table_of_the_checks() {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/shared-clusters.md")).unwrap();
        let table = shared_cluster_differences();
        assert!(page.contains(&table), "docs/reference/shared-clusters.md must have this table:\n\n{table}");
    }
}
