//! A comparison of two sets of runs, for the terminal, a page, Markdown and JUnit.

mod change_text;
mod clue_text;
mod gate_text;
mod page;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use gate_text::junit_suite;
pub use gate_text::{junit, progress};
pub use page::page;
pub(crate) use page::{ListedRun, Page, charts, run_table};
pub use text::{markdown, render};

pub use crate::deciding::comparison::*;

/// Like [`compare_varied`], and also decides a gate if there is a `rule`.
///
/// # Errors
/// As for [`compare`]. With a gate, a run that went wrong is not an error, because the gate reports it.
pub fn compare_gated(
    baseline: &Side,
    candidate: &Side,
    varied: &[String],
    is_forced: bool,
    rule: Option<&GateRule>,
) -> Result<Comparison, Vec<Mismatch>> {
    let mut comparison = decide(baseline, candidate, varied, is_forced, rule)?;
    comparison.gate = comparison.gate.take().map(|gate| Gate { summary: gate_text::summary(&gate, &comparison), ..gate });
    Ok(comparison)
}
