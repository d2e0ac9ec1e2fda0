//! `--dry-run`: validate a scenario and print its plan.

use ticketcd_base::terminal::{Screen, note};

use super::{Exit, Failure, note_wrapped, print, print_json};
use crate::run::{self, DryRun, DryRunDetails, RunOptions};
use crate::scenario::RunKind;

/// Validates every variant of a run, and prints the plan of the first one.
pub(super) async fn execute(variants: Vec<RunOptions>, repetitions: u32, is_json: bool) -> Result<Exit, Failure> {
    let runs = variants.len() * repetitions as usize;
    let mut first = None;
    for options in variants {
        first.get_or_insert(run::dry_run(options).await?);
    }
    let Some(DryRun { scenario, kind, plan, seed, details }) = first else { return Ok(Exit::PASS) };
    scenario.advice().iter().for_each(|sentence| note_wrapped(&format!("note: {sentence}")));

    // Standard output is reserved for JSON when there is any.
    let has_json = is_json || matches!(details, Some(DryRunDetails::Manifests(_)));
    let screen = if has_json { Screen::of_stderr() } else { Screen::of_stdout() };
    let mut text = scenario.render_plan(&kind, &plan, seed, screen);
    if runs > 1 {
        text.push_str(&screen.wrapped("Runs        ", &format!("{runs}; this is the plan of the first one")));
    }
    if let Some(DryRunDetails::Preflight(preflight)) = &details {
        text.push_str(&format!("\n{}", preflight.render(screen)));
    }
    let command = if kind == RunKind::Workload { "" } else { " for `ticketcd exec`" };
    text.push_str(&format!(
        "\n{}",
        screen.wrapped("", &format!("The scenario is valid{command}. This was a dry run, so nothing was started."))
    ));
    if !has_json {
        return print(&text);
    }
    note(text.trim_end());
    match &details {
        Some(DryRunDetails::Manifests(manifests)) => print_json(manifests),
        _ => print_json(&scenario),
    }
}
