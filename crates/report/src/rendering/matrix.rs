//! Several runs of one plan, side by side in one table.

pub(crate) mod answer;
pub(crate) mod choice;
pub(crate) mod columns;
mod cost_text;
pub(crate) mod curves;
mod distance_text;
mod effect_text;
mod leader_text;
mod ranking_text;
#[cfg(test)]
mod variant_tests;

use itertools::Itertools as _;
use ticketcd_base::terminal::Screen;

use self::answer::Lead;
use self::choice::Choice;
use crate::deciding::matrix::criteria::has_crowd;
use crate::deciding::matrix::variants::variants;
pub use crate::deciding::matrix::*;
use crate::deciding::stored::is_plain_name;
use crate::rendering::document::{self, Block, Format};
use crate::rendering::files::{PAGE, escaped};

/// The page of a run. A matrix of someone else may name any directory.
pub(crate) fn link(row: &MatrixRow) -> String {
    if is_plain_name(&row.directory) { format!("{}/{PAGE}", escaped(&row.directory)) } else { String::new() }
}

fn lead(matrix: &MatrixResult) -> Lead {
    matrix.named_metric().map_or(Lead::Usual, Lead::Named)
}

/// The answer, a row for each variant, and what is missing.
pub fn render(matrix: &MatrixResult, screen: Screen) -> String {
    document::terminal(blocks(matrix, Format::Terminal, screen), screen, 0)
}

pub(crate) fn blocks(matrix: &MatrixResult, format: Format, screen: Screen) -> Vec<Block> {
    let mut variants = variants(matrix);
    if let [only] = &mut variants[..] {
        only.id = &matrix.scenario;
    }
    let mut choice = Choice::new(&variants, lead(matrix));
    if matrix.interrupted || !matrix.not_run.is_empty() {
        choice.sentences.push("The matrix is incomplete, so this covers only the runs that have ended.".to_owned());
    }
    // The runs of `canary` and `grade` are kept as a matrix too, but they are no alternatives to choose from.
    if variants.iter().all(|variant| variant.settings.is_empty()) && variants.len() > 1 {
        choice.sentences.clear();
    }
    // Nobody chooses a strategy, or judges what became of a crowd, by the members' figures, and a terminal cannot fold them away.
    if format == Format::Terminal && (choice.is_between_strategies() || has_crowd(&variants)) {
        choice.more.clear();
    }
    let not_run = (!matrix.not_run.is_empty()).then(|| format!("not run: {}", matrix.not_run.join("; ")));
    // A pause or a limit that only some of the strategies have can decide the ranking.
    let has_several_strategies = !matrix.rows.iter().map(|row| &row.strategy).all_equal();
    let tuned = matrix.variants.iter().filter(|variant| has_several_strategies && !variant.strategy_settings.is_empty());
    let tuned = tuned.into_group_map_by(|variant| &variant.strategy_settings).into_iter().sorted_by_key(|(settings, _)| *settings);
    let tuned = tuned.map(|(settings, variants)| {
        format!("settings of {}: {}", variants.iter().map(|variant| &variant.variant).join(", "), settings.join(", "))
    });
    let notes = Block::Notes(choice.notes().into_iter().chain(cost_text::slow_build(&variants)).chain(tuned).chain(not_run).collect());
    choice.blocks(format, screen).into_iter().chain([notes]).collect()
}

/// The names of the two best variants, in the order of the matrix.
pub fn best_two(matrix: &MatrixResult) -> Option<[&str; 2]> {
    let variants = variants(matrix);
    let ranked = Choice::new(&variants, lead(matrix)).ranked;
    let best = ranked.get(..2)?;
    variants.iter().map(|variant| variant.id).filter(|id| best.contains(id)).collect_array()
}
