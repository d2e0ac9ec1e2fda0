//! `ticketcd compare`: what changed from one set of runs to another, and how sure that is.

use std::fs;
use std::path::{Path, PathBuf};

use clap::ValueHint;

use ticketcd_base::printable::shell;
use ticketcd_base::settings::metric::{Metric, UnknownMetric};
use ticketcd_report::comparison::{self, GateRule, Mismatch};
use ticketcd_report::ending::Ending;

use super::check::rebuild;
use super::exit::CodeMeaning;
use super::vary::full_key;
use super::{Exit, Failure, cannot_write, print_as, shown};

pub(super) const EXIT_CODES: [CodeMeaning; 5] = [
    (0, "passed", "the gate passed, or there was no --gate"),
    (1, "violation", "the gate failed: a candidate run had a violation"),
    (2, "undecided", "the gate could not decide"),
    (3, "failed", "the gate failed: a metric regressed, or a candidate run missed an objective or its program failed"),
    (64, "usage", "invalid command line, or the runs are not comparable"),
];

#[derive(clap::Args)]
pub(super) struct Args {
    /// Run directories of the baseline. A matrix directory means all of its runs, and MATRIX/VARIANT means the runs of one variant
    #[arg(value_name = "BASELINE", required = true, value_hint = ValueHint::DirPath)]
    baseline: Vec<PathBuf>,
    /// Run directories to compare with the baseline. Put `--` between the two sides
    #[arg(value_name = "CANDIDATE", required = true, last = true, value_hint = ValueHint::DirPath)]
    candidate: Vec<PathBuf>,
    /// Scenario keys or etcd flags that differ on purpose, separated by commas. Examples are cluster.election_timeout and
    /// --snapshot-count. Any other difference is still rejected. The variants of a matrix don't need this flag
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    vary: Vec<String>,
    /// Compare the runs even if they differ in other ways or were disturbed
    #[arg(long)]
    force: bool,
    /// Exit with 0 only if the candidate passed and no metric regressed. With a value, such as --gate=5%, a metric may get that much worse
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, require_equals = true, default_missing_value = "0%", value_parser = percentage)]
    gate: Option<f64>,
    /// Limit the gate to these metrics, separated by commas. An example is purchase.response.p99, and --verbose lists all names.
    /// The gate always judges the share of failed operations too
    #[arg(long, value_name = "NAME", requires = "gate", value_delimiter = ',', value_parser = metric_name)]
    metric: Vec<String>,
    /// Also write the gate's decision as JUnit XML
    #[arg(long, value_name = "FILE", requires = "gate", value_hint = ValueHint::FilePath)]
    junit: Option<PathBuf>,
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
pub(super) fn percentage(text: &str) -> Result<f64, &'static str> {
    let percent = text.strip_suffix('%').unwrap_or(text).parse().ok().filter(|percent: &f64| percent.is_finite() && *percent >= 0.0);
    percent.map(|percent| percent / 100.0).ok_or("expected a percentage that is not negative, such as 5%")
}

/// Parses a metric name. The name may refer to a single fault, as in `outage.write.max during fault 2`.
fn metric_name(text: &str) -> Result<String, UnknownMetric> {
    let name = text.trim();
    name.split_once(" during fault ").map_or(name, |(metric, _)| metric).parse::<Metric>().map(|_| name.to_owned())
}

pub(super) fn execute(args: &Args) -> Result<Exit, Failure> {
    let compared = compare(args);
    if let (Err(failure), Some(path)) = (&compared, &args.junit) {
        // Otherwise the file could show the pass of an earlier gate. If it cannot be written, the first failure is still the one to report.
        let _ = fs::write(path, Ending::aborted(failure).junit());
    }
    compared
}

fn compare(args: &Args) -> Result<Exit, Failure> {
    if let Some(flag) = args.candidate.iter().find(|path| path.to_string_lossy().starts_with('-')) {
        let flag = flag.display();
        return Err(Failure::Usage(format!("{flag} is read as a run directory: flags come before the `--`")));
    }
    let baseline = comparison::read(&args.baseline, &rebuild).map_err(Failure::usage)?;
    let candidate = comparison::read(&args.candidate, &rebuild).map_err(Failure::usage)?;
    let varied = varied_keys(&args.vary);
    let rule = args.gate.map(|threshold| GateRule { threshold, metrics: args.metric.clone() });
    let comparison =
        comparison::compare_gated(&baseline, &candidate, &varied, args.force, rule.as_ref()).map_err(|reasons| refusal(&reasons))?;
    // What others wrote into the runs is made safe to print; JSON stays exact.
    let shown = shown(&comparison)?;
    if let Some(path) = &args.html {
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let page = comparison::page(&shown, &baseline, &candidate, directory).map_err(|error| Failure::Internal(error.to_string()))?;
        fs::write(path, page).map_err(cannot_write(path))?;
    }
    if let Some((path, junit)) = args.junit.as_ref().zip(comparison::junit(&shown)) {
        fs::write(path, junit).map_err(cannot_write(path))?;
    }
    let render = |screen| if args.markdown { comparison::markdown(&shown) } else { comparison::render(&shown, args.verbose, screen) };
    let exit = print_as(args.json, &comparison, |_, screen| render(screen))?;
    Ok(comparison.gate.map_or(exit, |gate| Exit(gate.exit_code)))
}

/// The keys in the arguments of `--vary`. An argument that was copied from `run --vary` may keep its values.
fn varied_keys(arguments: &[String]) -> Vec<String> {
    arguments.iter().flat_map(|text| text.split_once('=').map_or(text.as_str(), |(keys, _)| keys).split(',')).map(full_key).collect()
}

/// Why the runs are not comparable, and what would make them so.
fn refusal(mismatches: &[Mismatch]) -> Failure {
    let mut lines = vec!["the runs are not comparable:".to_owned()];
    let (disturbed, others): (Vec<_>, Vec<_>) = mismatches.iter().partition(|mismatch| matches!(mismatch, Mismatch::Disturbed { .. }));
    lines.extend(others.iter().chain(disturbed.first()).map(|mismatch| format!("  {mismatch}")));
    lines.extend((disturbed.len() > 1).then(|| format!("  in all, {} runs were disturbed", disturbed.len())));
    if !disturbed.is_empty() {
        lines.push("On a busy machine, run both sides in pairs with `ticketcd run --gate`.".to_owned());
    }
    let keys = comparison::settings_to_accept(mismatches);
    if !keys.is_empty() {
        lines.push("If you changed these settings on purpose, add this flag before the `--`:".to_owned());
        lines.push(format!("  --vary={}", shell::word(&keys.join(","))));
    }
    if mismatches.iter().any(|mismatch| matches!(mismatch, Mismatch::RunsOfOneSideDiffer { .. })) {
        lines.push("Each side must hold repetitions of one setup. To pick one variant of a matrix, pass MATRIX/VARIANT.".to_owned());
    }
    let is_setting = |mismatch: &Mismatch| !comparison::settings_to_accept(std::slice::from_ref(mismatch)).is_empty();
    if !mismatches.iter().all(is_setting) {
        lines.push("Pass --force to compare them anyway.".to_owned());
    }
    Failure::Usage(lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_in_a_refusal_names_the_settings_that_differ() {
        let difference = |key: &str| {
            let difference =
                comparison::Difference { subject: comparison::Subject::Scenario, key: key.to_owned(), baseline: None, candidate: None };
            Mismatch::SidesDiffer(difference)
        };
        let message = refusal(&[difference("--snapshot-count"), difference("fault[0].at")]).to_string();
        assert!(message.ends_with("\n  --vary=--snapshot-count,fault.0.at"), "{message}");
        let keys = varied_keys(&["--snapshot-count,fault.0.at".to_owned(), "clients=8,64".to_owned()]);
        assert_eq!(keys, ["--snapshot-count", "fault.0.at", "load.buyers"]);
    }

    #[test]
    fn a_threshold_is_a_percentage() {
        assert_eq!(["5%", "0.5", "0"].map(percentage), [Ok(0.05), Ok(0.005), Ok(0.0)]);
        for wrong in ["", "-1%", "NaN", "five", "inf"] {
            assert!(percentage(wrong).is_err(), "{wrong}");
        }
    }
}
