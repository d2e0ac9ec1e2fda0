//! A sequence diagram as text: a lifeline for each participant, and a line for each step.

use std::cmp::Ordering;

use itertools::Itertools as _;
use ticketcd_judge::core::verdict::SequenceStep;
use ticketcd_judge::etcd::protocol::walkthrough::{Subject, Walkthrough};

/// Columns from one lifeline to the next.
const LIFELINE_COLUMNS: usize = 8;

/// Columns for the time of a step, with its unit and a gap.
const TIME: usize = 11;

/// The title of a walkthrough, and how to read it.
pub(crate) fn caption(walkthrough: &Walkthrough) -> (&'static str, &'static str) {
    const REPLICATION: &str = "The leader sends the entry (MsgApp). Each follower syncs it to its WAL and acknowledges it (MsgAppResp). Once a \
                               quorum has it, the leader commits it and announces the new commit index.";
    const ELECTION: &str = "A candidate syncs its own vote and requests the others (MsgVote). Each voter syncs its vote and grants it \
                            (MsgVoteResp). With a quorum, the candidate leads the term.";
    match walkthrough.subject {
        Subject::Purchase => ("One purchase", REPLICATION),
        Subject::Write => ("One write", REPLICATION),
        Subject::Election => ("One election", ELECTION),
    }
}

/// No lines for no steps.
pub(crate) fn diagram(steps: &[SequenceStep]) -> Vec<String> {
    let names: Vec<&str> = steps.iter().flat_map(|step| [step.from.as_str(), step.to.as_str()]).sorted().dedup().collect();
    let Some(last_lifeline) = names.len().checked_sub(1) else { return Vec::new() };
    let column_of = |name: &str| names.partition_point(|other| *other < name) * LIFELINE_COLUMNS;
    let heading = format!("{:TIME$}{}", "", names.iter().map(|name| format!("{name:LIFELINE_COLUMNS$}")).join("").trim_end());
    let line = |step: &SequenceStep| {
        let (from, to) = (column_of(&step.from), column_of(&step.to));
        let lifelines: String = (0..=last_lifeline * LIFELINE_COLUMNS).map(|column| glyph(column, from, to)).collect();
        format!("{:TIME$}{lifelines}  {}", format!("{:7.3} s", step.at_seconds), step.label)
    };
    std::iter::once(heading).chain(steps.iter().map(line)).collect()
}

/// What stands in a column of the line of a step between two lifelines.
fn glyph(column: usize, from: usize, to: usize) -> char {
    match from.cmp(&to) {
        Ordering::Equal if column == from => '●',
        Ordering::Less if column + 1 == to => '>',
        Ordering::Greater if column == to + 1 => '<',
        _ if from.min(to) < column && column < from.max(to) => '─',
        _ if column.is_multiple_of(LIFELINE_COLUMNS) => '│',
        _ => ' ',
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_arrows_and_syncs_are_dots() {
        let step = |from: &str, to: &str, label: &str| SequenceStep {
            at_seconds: 1.5,
            from: from.into(),
            to: to.into(),
            label: label.into(),
            role: None,
        };
        let steps = [step("m1", "m3", "append"), step("m3", "m3", "fsync"), step("m2", "m1", "ack")];
        let expected = [
            "           m1      m2      m3",
            "  1.500 s  │──────────────>│  append",
            "  1.500 s  │       │       ●  fsync",
            "  1.500 s  │<──────│       │  ack",
        ];
        assert_eq!(diagram(&steps), expected);
        assert!(diagram(&[]).is_empty());
    }
}
