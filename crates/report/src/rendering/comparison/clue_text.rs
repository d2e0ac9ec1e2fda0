//! What moved together with a change, and what that points to.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Unit;

use super::change_text::format_change;
use super::{ChangeOutcome, Clue, ClueKind, ComparedRun, Comparison, Suspect};
use crate::numbers::{list, with_unit};
use crate::rendering::document::Block;
use crate::table::Table;

/// The clues that moved, and the binaries if they differ or may be expected to.
pub(super) fn blocks(comparison: &Comparison) -> Vec<Block> {
    let moved = table(comparison.clues.iter().filter(|clue| clue.has_moved), "what moved");
    let sentences = comparison.suspects.as_deref().map(blame).into_iter().chain(binaries(comparison)).collect_vec();
    if moved.is_empty() && sentences.is_empty() {
        return Vec::new();
    }
    let mut blocks = vec![Block::Heading("What else differs")];
    if !sentences.is_empty() {
        blocks.extend([Block::Gap, Block::Line { lead: String::new(), text: sentences.join(" ") }]);
    }
    if !moved.is_empty() {
        blocks.extend([Block::Gap, Block::Table(moved, 0)]);
    }
    blocks
}

/// The other clues, for those who ask for every figure.
pub(super) fn unmoved(comparison: &Comparison) -> Vec<Block> {
    let table = table(comparison.clues.iter().filter(|clue| !clue.has_moved), "no clear change");
    if table.is_empty() { Vec::new() } else { vec![Block::Gap, Block::Table(table, 0)] }
}

fn blame(suspects: &[Suspect]) -> String {
    let name = |suspect: &Suspect| match suspect {
        Suspect::Disk => "a longer wait for the disk",
        Suspect::Network => "a slower network between the members",
        Suspect::Cpu => "more CPU time per operation",
        Suspect::Conflicts => "more conflicts between clients",
    };
    if suspects.is_empty() {
        return "No figure of the members explains why the candidate looks slower.".to_owned();
    }
    format!("The members' figures point to {}.", list(suspects.iter().map(name), "or"))
}

/// Two builds often report the same version, and a gate may have been given the same one twice by mistake.
fn binaries(comparison: &Comparison) -> Option<String> {
    let binary = |runs: &[ComparedRun]| {
        let first =
            runs.first().filter(|first| !first.etcd_sha256.is_empty() && runs.iter().all(|run| run.etcd_sha256 == first.etcd_sha256))?;
        Some((first.etcd_sha256.clone(), first.etcd_path.clone()))
    };
    let ((before, path), (after, other_path)) = binary(&comparison.baseline).zip(binary(&comparison.candidate))?;
    if before != after {
        return Some(format!("The etcd binaries differ: {path} (SHA-256 {before:.8}) and {other_path} ({after:.8})."));
    }
    let has_changed = comparison.metrics.iter().any(|change| change.outcome != ChangeOutcome::Inconclusive);
    (comparison.differences.is_empty() && (has_changed || comparison.gate.is_some()))
        .then(|| "Both sides ran the same etcd binary.".to_owned())
}

fn table<'a>(clues: impl Iterator<Item = &'a Clue>, heading: &str) -> Table {
    let row = |clue: &Clue| {
        let [before, after] = [clue.baseline, clue.candidate].map(|figure| match clue.unit {
            // These times are often below a millisecond, and there is about one attempt.
            Unit::Milliseconds if figure < 10.0 => format!("{figure:.2} ms"),
            Unit::Count => format!("{figure:.2}"),
            unit => with_unit(figure, unit),
        });
        let change =
            if clue.baseline > 0.0 { format_change(clue.candidate / clue.baseline - 1.0, clue.unit, false) } else { "-".to_owned() };
        [title(clue.kind).to_owned(), before, after, change]
    };
    Table::new(&[heading, "#baseline", "#candidate", "#change"]).with(clues.map(row))
}

fn title(kind: ClueKind) -> &'static str {
    match kind {
        ClueKind::Fsync => "mean WAL fsync",
        ClueKind::Commit => "mean backend commit",
        ClueKind::RoundTrip => "measured round trip",
        ClueKind::AddedRoundTrip => "added round trip",
        ClueKind::CpuPerOperation => "CPU time per operation",
        ClueKind::Memory => "memory",
        ClueKind::Attempts => "attempts per success",
    }
}
