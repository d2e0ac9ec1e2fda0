//! `summary.md`: the run in Markdown, for the step summary of a CI system.

use crate::deciding::result::{RunResult, groups};
use crate::measuring::latency::{Clock, Statistic, Timed};
use crate::measuring::upgrade;
use crate::numbers::count;
use crate::rendering::facts::{checks, group_title, verdict};
use crate::rendering::summary::verdict_word;
use crate::rendering::{load_lines, program};
use crate::table::{Outcome, Table, plain};

/// Sentences of an explanation, at most: a step summary is read at a glance.
const SENTENCES_MAX: usize = 6;

pub fn markdown(result: &RunResult) -> String {
    let mut text = format!("## {}: {}\n\n", plain(&result.scenario), verdict_word(result.verdict));
    text.extend(verdict(result).iter().map(|sentence| format!("{}\n\n", plain(sentence))));
    let (strategy, version) = (plain(&result.strategy), plain(&result.etcd_version));
    text += &format!("{strategy}, etcd {version}, {} members, seed {}.\n\n", result.members.len(), result.seed);
    text.extend(program::lines(result).iter().map(|(label, line)| format!("**{label}:** {}\n\n", plain(line))));
    text += &result.coverage.markdown();
    text.extend(ticketcd_judge::explain::store(&result.etcd).iter().map(|sentence| format!("{}\n\n", plain(sentence))));
    text += &load_lines::table(result).markdown();
    let is_main = |clock, operation| clock == Clock::Response || matches!(operation, Timed::Delivery(_));
    let steady = result.latency.iter().filter(|line| line.phase == "steady" && is_main(line.clock, line.operation));
    let latency = Table::new(&["response time", "#count", "#p50", "#p95", "#p99", "#max"]).with(steady.map(|line| {
        let figures = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::Max].map(|statistic| line.figure(statistic).with_unit());
        [line.operation.name(), count(line.count)].into_iter().chain(figures)
    }));
    text += &latency.markdown();
    if let Some(capacity) = &result.capacity {
        text += &format!("Capacity: {}\n\n{}", plain(&capacity.sentence()), capacity.table().markdown());
    }
    if !result.upgrade.is_empty() {
        text += &format!("{}\n\n{}", plain(&upgrade::sentence(&result.upgrade)), upgrade::table(&result.upgrade).markdown());
    }
    text += &checks(result, Outcome::markdown).markdown();
    let found = groups(&result.checks).filter(|(_, group)| group.consequence_of.is_none());
    let warnings = program::warnings(result).iter().map(|group| ("warning", group));
    for (name, group) in found.map(|(finding, group)| (finding.name.as_str(), group)).chain(warnings) {
        let sentences = group.first.explanation.iter().take(SENTENCES_MAX).map(|sentence| format!("1. {}\n", plain(sentence)));
        text += &format!("**{name} · {}**\n\n{}\n", plain(&group_title(group)), sentences.collect::<String>());
    }
    text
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
        for part in ["| ledger | ❌ violation |", "**ledger · lost order, once**", "1. Order r-1-1 is on no member."] {
            assert!(text.contains(part), "{part} is not in: {text}");
        }
    }
}
