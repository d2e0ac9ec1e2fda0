//! `ticketcd compare`: what changed from one set of runs to another, and how sure that is.

use std::fs;
use std::path::PathBuf;

use clap::ValueHint;

use ticketcd_report::comparison;

use super::{Exit, Failure, cannot_write, print_as, shown};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Run directories of the baseline. A matrix directory means all of its runs, and MATRIX/VARIANT means the runs of one variant
    #[arg(value_name = "BASELINE", required = true, value_hint = ValueHint::DirPath)]
    baseline: Vec<PathBuf>,
    /// Run directories to compare with the baseline. Put `--` between the two sides
    #[arg(value_name = "CANDIDATE", required = true, last = true, value_hint = ValueHint::DirPath)]
    candidate: Vec<PathBuf>,
    /// Compare the runs even if they differ in more than the strategy and the etcd build, or were disturbed by other programs
    #[arg(long)]
    force: bool,
    /// Exit with code 3 if a metric regressed. With a value, such as --gate=5%, it must have regressed by more than that
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, require_equals = true, default_missing_value = "0%", value_parser = percentage)]
    gate: Option<f64>,
    /// Also list the inconclusive metrics
    #[arg(long, short)]
    verbose: bool,
    /// Print the comparison as JSON
    #[arg(long, conflicts_with = "markdown")]
    json: bool,
    /// Print the comparison as Markdown
    #[arg(long)]
    markdown: bool,
    /// Also write the comparison as an HTML page with charts of both sides
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    html: Option<PathBuf>,
}

/// A share, given in percent.
fn percentage(text: &str) -> Result<f64, &'static str> {
    let percent = text.strip_suffix('%').unwrap_or(text).parse().ok().filter(|percent: &f64| percent.is_finite() && *percent >= 0.0);
    percent.map(|percent| percent / 100.0).ok_or("expected a percentage that is not negative, such as 5%")
}

pub(super) fn execute(args: &Args) -> Result<Exit, Failure> {
    if let Some(flag) = args.candidate.iter().find(|path| path.to_string_lossy().starts_with('-')) {
        let flag = flag.display();
        return Err(Failure::Usage(format!("{flag} is read as a run directory: flags come before the `--`")));
    }
    let baseline = comparison::read(&args.baseline).map_err(Failure::usage)?;
    let candidate = comparison::read(&args.candidate).map_err(Failure::usage)?;
    let comparison = comparison::compare(&baseline, &candidate, args.force).map_err(|mismatches| {
        let reasons: Vec<String> = mismatches.iter().map(|mismatch| format!("  {mismatch}")).collect();
        Failure::Usage(format!("the runs are not comparable:\n{}\nPass --force to compare them anyway.", reasons.join("\n")))
    })?;
    // What others wrote into the runs is made safe to print; JSON stays exact.
    let shown = shown(&comparison)?;
    if let Some(path) = &args.html {
        let page = comparison::page(&shown, &baseline, &candidate).map_err(|error| Failure::Internal(error.to_string()))?;
        fs::write(path, page).map_err(cannot_write(path))?;
    }
    let render = |screen| if args.markdown { comparison::markdown(&shown) } else { comparison::render(&shown, args.verbose, screen) };
    let exit = print_as(args.json, &comparison, |_, screen| render(screen))?;
    // Whether a metric certainly became worse by more than is accepted.
    let is_missed = |gate| comparison.metrics.iter().any(|metric| metric.regressed_by(gate));
    Ok(if args.gate.is_some_and(is_missed) { Exit::OBJECTIVE_MISSED } else { exit })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_threshold_is_a_percentage() {
        assert_eq!(["5%", "0.5", "0"].map(percentage), [Ok(0.05), Ok(0.005), Ok(0.0)]);
        for wrong in ["", "-1%", "NaN", "five", "inf"] {
            assert!(percentage(wrong).is_err(), "{wrong}");
        }
    }
}
