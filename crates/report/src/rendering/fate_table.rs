//! What became of the fans or the orders of a sale, as a table with its sentences.

use ticketcd_base::settings::fate::Fate;

use crate::facts::Facts;
use crate::facts::fates::Harms;
use crate::measuring::fates::{FateRow, FateTable};
use crate::measuring::figure::Figure;
use crate::numbers::{count, counted};
use crate::rendering::document::{Block, spaced_table};
use crate::table::Table;

/// The table and the harms that it does not show. Empty unless the sale has waits.
pub(crate) fn blocks(facts: Facts<'_>) -> Vec<Block> {
    let Some(fates) = facts.fates() else { return Vec::new() };
    let mut blocks = spaced_table(table(fates));
    let harms = harms(&facts.harms());
    if !harms.is_empty() {
        blocks.push(Block::Gap);
    }
    blocks.extend(harms.into_iter().map(Block::Paragraph));
    blocks
}

fn table(fates: &FateTable) -> Table {
    let all = counted(fates.total(), fates.of.singular());
    let over_bound = format!("#waited over {}", bound(fates.wait_bound_ms));
    Table::new(&[&all, "#count", "#p50", "#p99", &over_bound]).with(fates.rows.iter().map(cells))
}

fn cells(row: &FateRow) -> [String; 5] {
    let [p50, p99, over_bound] = match &row.waits {
        // The row shows its count, so it needs no mark for a percentile of few waits.
        Some(waits) => [&waits.p50, &waits.p99, &waits.over_bound].map(|figure| Figure { is_uncertain: false, ..figure.clone() }.in_cell()),
        None => ["–"; 3].map(str::to_owned),
    };
    let name = if row.fate == Fate::Shed { "shed (never sent)".to_owned() } else { row.fate.in_words() };
    [name, count(row.count), p50, p99, over_bound]
}

/// `load.wait_bound`, never rounded: `1 s`, `1.5 s`, `250 ms`.
pub(crate) fn bound(milliseconds: f64) -> String {
    if milliseconds >= 1e3 { format!("{} s", milliseconds / 1e3) } else { format!("{milliseconds} ms") }
}

fn harms(harms: &Harms<'_>) -> Vec<String> {
    let overtaken = harms.overtaken.map(|fans| sentence(fans, "overtaken", "later fans got the tickets"));
    let charged = harms.charged_after_leaving.map(|fans| sentence(fans, "charged after leaving", "the order still went through"));
    overtaken.into_iter().chain(charged).collect()
}

/// `588 fans were overtaken: later fans got the tickets.`
fn sentence(fans: &Figure, harm: &str, meaning: &str) -> String {
    let [least, most] = fans.range().map(|number| number as u64);
    let subject = |number: u64| format!("{} {}", counted(number, "fan"), if number == 1 { "was" } else { "were" });
    match least {
        _ if least == most => format!("{} {harm}: {meaning}.", subject(least)),
        0 => format!("Up to {} {harm}; the shop does not show how many.", subject(most)),
        _ => format!("At least {} {harm}, and at most {}.", subject(least), count(most)),
    }
}
