//! `--dry-run`: validate a scenario and print its plan.

use itertools::Itertools;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, Table, note};
use ticketcd_report::comparison::gate_pairs_min;
use ticketcd_report::matrix::VariantResult;

use super::{Exit, Failure, note_wrapped, print, print_json};
use crate::run::{self, DryRun, DryRunDetails, Estimate, RunOptions};
use crate::scenario::{RunKind, RunTime};

/// How often each variant runs.
#[derive(Clone, Copy)]
pub(super) enum Repeated {
    Times(u32),
    /// Until a gate can decide, within this budget.
    InPairs(Span),
}

/// Validates every variant of a run, prints the plan of the first one, and lists the `described` variants.
pub(super) async fn execute(
    variants: Vec<RunOptions>,
    described: &[VariantResult],
    repeated: Repeated,
    is_json: bool,
) -> Result<Exit, Failure> {
    let repetitions = match repeated {
        Repeated::Times(times) => times,
        Repeated::InPairs(_) => gate_pairs_min() as u32,
    };
    let runs = variants.len() * repetitions as usize;
    let directory = variants.first().and_then(|options| options.directory.clone());
    let mut first = None;
    let mut advice = Vec::new();
    let mut warnings = Vec::new();
    let mut total = RunTime::default();
    for options in variants {
        let dry_run = run::dry_run(options).await?;
        advice.extend(dry_run.scenario.advice());
        warnings.extend(dry_run.scenario.warnings(&dry_run.kind));
        total.add(dry_run.scenario.run_time(), repetitions);
        first.get_or_insert(dry_run);
    }
    let Some(DryRun { scenario, kind, plan, seed, details }) = first else { return Ok(Exit::PASS) };
    advice.iter().unique().for_each(|sentence| note_wrapped(&format!("note: {sentence}")));
    let has_warnings = !warnings.is_empty();
    super::run::warn_of(warnings);

    // Standard output is reserved for JSON when there is any.
    let has_json = is_json || matches!(details, Some(DryRunDetails::Manifests(_)));
    let screen = if has_json { Screen::of_stderr() } else { Screen::of_stdout() };
    let mut text = scenario.render_plan(&kind, &plan, seed, screen);
    if kind == RunKind::Workload {
        text.push_str(&Estimate::of(&scenario).render(directory.as_deref(), screen));
    }
    if let Repeated::InPairs(budget) = repeated {
        text.push_str(&screen.wrapped("Runs        ", &format!("{repetitions} pairs or more; this is the plan of the baseline")));
        text.push_str(&screen.wrapped("Total time  ", &format!("{total} for {repetitions} pairs; further pairs must fit into {budget}")));
        text.push_str(&list(described, screen));
    } else if runs > 1 {
        text.push_str(&screen.wrapped("Runs        ", &format!("{runs}; this is the plan of the first one")));
        text.push_str(&screen.wrapped("Total time  ", &total.to_string()));
        if scenario.may_await_steady_state() {
            let extension = scenario.time_factor().times(run::EXTENSION_MAX);
            text.push_str(&screen.wrapped("            ", &format!("A run lasts up to {extension} longer if its rate has not settled.")));
        }
        text.push_str(&list(described, screen));
    }
    if let Some(DryRunDetails::Preflight(preflight)) = &details {
        text.push_str(&format!("\n{}", preflight.render(screen)));
    }
    let command = if kind == RunKind::Workload { "" } else { " for `ticketcd exec`" };
    let caveat = if has_warnings { ", but see the warning above" } else { "" };
    text.push_str(&format!(
        "\n{}",
        screen.wrapped("", &format!("The scenario is valid{command}{caveat}. This was a dry run, so nothing was started."))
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

/// The variants with their settings, in the order in which they take turns.
fn list(variants: &[VariantResult], screen: Screen) -> String {
    let [first, _, ..] = variants else { return String::new() };
    let headings: Vec<&str> = first.settings.iter().map(|setting| setting.key.as_str()).chain(["variant"]).collect();
    let mut table = Table::new(&headings).indented(2);
    for variant in variants {
        table.row(variant.settings.iter().map(|setting| &setting.value).chain([&variant.variant]).cloned());
    }
    format!("\n{}", table.render(screen))
}
