//! `summary.md`: the run in Markdown, for the step summary of a CI system.

use ticketcd_judge::core::verdict::Anomaly;

use crate::deciding::result::RunResult;
use crate::measuring::upgrade;
use crate::numbers::counted;
use crate::rendering::conclusion::{Cause, conclusion};
use crate::rendering::facts::{checks, frequency, group_title, short_sentences};
use crate::rendering::fault_table::fault_table;
use crate::rendering::operation_table::{self, operation_table};
use crate::rendering::summary::verdict_word;
use crate::rendering::{anomaly_table, load_lines, program};
use crate::table::{Outcome, plain};

/// Sentences of an explanation, at most: a step summary is read at a glance.
const SENTENCES_MAX: usize = 6;

/// The conclusion first, then the figures, and the checks collapsed at the end.
pub fn markdown(result: &RunResult) -> String {
    let conclusion = conclusion(result);
    let mut text = format!("## {}: {}\n\n", plain(&result.scenario), program::heading(result).unwrap_or(verdict_word(result.verdict)));
    text.extend(conclusion.sentences().iter().map(|sentence| paragraph(sentence)));
    for cause @ Cause { finding, group, example } in &conclusion.causes {
        text += &explanation(example);
        text += &paragraph(
            &cause.log_location(result).map_or_else(|| frequency(finding, group), |log| format!("See {log} in the run directory.")),
        );
    }
    for group in program::warnings(result) {
        text += &format!("**Warning: {}**\n\n{}", plain(&group_title(group)), explanation(&group.first));
        text += &labelled("Fix", program::fix(group));
    }
    text.extend(conclusion.advice.iter().map(|advice| labelled("What to do", advice)));
    text.extend(program::lines(result).iter().map(|(label, line)| labelled(label, line)));
    let members = counted(result.members.len() as u64, "member");
    text += &paragraph(&format!("{}, etcd {}, {members}, seed {}.", result.strategy, result.etcd_version, result.seed));
    text += &load_lines::as_table(load_lines::overview(result)).markdown();
    text += &operation_table(result).markdown();
    text.extend(operation_table::legend(result).iter().map(|line| paragraph(line)));
    text += &fault_table(result).markdown();
    if let Some(capacity) = &result.capacity {
        text += &format!("{}{}", labelled("Capacity", &capacity.sentence()), capacity.table().markdown());
    }
    if !result.upgrade.is_empty() {
        text += &format!("{}{}", labelled("Upgrade", &upgrade::sentence(&result.upgrade)), upgrade::table(&result.upgrade).markdown());
    }
    text.extend(result.notes.iter().map(|note| labelled("Note", note)));
    let details = [
        checks(result, Outcome::markdown).markdown(),
        result.coverage.markdown(),
        load_lines::as_table(load_lines::details(result)).markdown(),
    ];
    text + &format!("<details><summary>Checks, objectives and details</summary>\n\n{}</details>\n\n", details.concat())
}

fn explanation(anomaly: &Anomaly) -> String {
    let sentences = short_sentences(anomaly).into_iter().take(SENTENCES_MAX).map(|sentence| paragraph(&sentence));
    sentences.chain(anomaly.table.iter().map(|table| anomaly_table::steps(table).markdown())).collect()
}

fn paragraph(text: &str) -> String {
    format!("{}\n\n", plain(text))
}

fn labelled(label: &str, text: &str) -> String {
    format!("**{label}:** {}", paragraph(text))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::result::RunVerdict;
    use crate::testing::found_by_ledger;

    #[test]
    fn a_violation_is_explained() {
        let checks = vec![found_by_ledger("lost_order", "Order r-1-1 is on no member.")];
        let text = markdown(&RunResult { verdict: RunVerdict::Violation, checks, ..describe(RunInfo::default()) });
        for part in ["| ledger | ❌ violation |", "1 order was lost.", "Order r-1-1 is on no member.", "This happened once"] {
            assert!(text.contains(part), "{part} is not in: {text}");
        }
    }
}
