//! The output of a hunt: a line for each run, and the summary.

use itertools::Itertools;
use ticketcd_base::terminal::Screen;
use ticketcd_report::numbers::{count, counted, counted_of};

use super::record::{Outcome, Record};
use super::summary::{Count, Coverage, Group, Place, Summary, generate_again};

/// Runs without a verdict that are listed one by one.
const INCONCLUSIVE_MAX: usize = 10;

/// The columns of [`line()`].
pub const HEADING: &str = " run  verdict        time  members  strategy     watches     faults | mix in percent";

/// A completed run in a line; for a failure also the findings and the command that reruns it.
pub fn line(place: &Place, record: &Record, screen: Screen) -> String {
    let watches = record.watches.map_or_else(|| "-".to_owned(), |(open, streams)| format!("{open} on {streams}"));
    let faults = if record.faults.is_empty() { "none".to_owned() } else { faults(&record.faults) };
    let mix: Vec<String> = record.mix.iter().map(|(operation, share)| format!("{operation} {share}")).collect();
    let Record { run, seconds, members, strategy, .. } = record;
    let columns = format!("{run:>4}  {:<11} {seconds:>5.1} s  {members:>7}  {strategy:<12} {watches:<10}  ", record.outcome.name());
    let rest = format!("{faults} | {}", mix.join(" "));
    let mut text = if screen.is_terminal() { screen.wrapped(&columns, &rest) } else { format!("{columns}{rest}\n") };
    let lead = "      ";
    match record.outcome {
        Outcome::Violation => {
            let found = record.findings.iter().filter(|found| !found.is_waived).map(|found| {
                let bug = bug(found.issue.as_ref(), found.resembles.as_ref()).map(|bug| format!(", {bug}")).unwrap_or_default();
                format!("{}: {} ({}{bug})", found.check, found.kind, count(found.count))
            });
            text.push_str(&screen.wrapped(lead, &found.collect::<Vec<_>>().join(", ")));
        }
        Outcome::InternalError | Outcome::Invalid | Outcome::Unknown => {
            // The summary has the whole reason.
            let reason = record.reasons.first().map_or("no reason recorded", String::as_str);
            text.push_str(&format!("{lead}{}\n", shortened(reason, screen.columns().saturating_sub(lead.len()))));
        }
        Outcome::Interrupted | Outcome::Waived | Outcome::Pass => {}
    }
    if matches!(record.outcome, Outcome::Violation | Outcome::InternalError) {
        text.push_str(&format!("{lead}rerun: {}\n", place.again(record)));
    }
    text
}

/// Kinds of fault in the order in which they were first due, with how many of each: `kill+reset×3`.
fn faults(kinds: &[String]) -> String {
    let counts = kinds.iter().counts();
    kinds.iter().unique().map(|kind| if counts[kind] == 1 { kind.clone() } else { format!("{kind}×{}", counts[kind]) }).join("+")
}

/// The summary, with its last line.
pub fn summary(summary: &Summary, screen: Screen) -> String {
    let runs = counted(summary.runs.len() as u64, "run");
    let mut text =
        format!("Hunt: seed {} · etcd {} · {runs}, {} in all\n\n", summary.seed, summary.etcd_version, duration(summary.seconds));
    let outcomes: Vec<String> = summary.outcomes.iter().map(|entry| format!("{} {}", entry.outcome.name(), count(entry.runs))).collect();
    text.push_str(&screen.wrapped_parts("  Verdicts     ", &outcomes, " · "));
    text.push_str(&groups("Findings", &summary.findings, true, screen));
    text.push_str(&groups("Known etcd issues (waive one with --waive ISSUE)", &summary.known_bugs, true, screen));
    text.push_str(&groups("Known and waived", &summary.waived, false, screen));
    if !summary.waived.is_empty() {
        let command = generate_again(summary.seed, &summary.etcd, "RUN");
        text.push_str(&screen.wrapped("    ", &format!("rerun one of them: {command}")));
    }
    format!("{text}{}{}\n{}\n", without_verdict(summary, screen), coverage(&summary.coverage, screen), last_line(summary))
}

/// The bug that a finding is known as, or else the one that it resembles.
fn bug(issue: Option<&String>, resembles: Option<&String>) -> Option<String> {
    issue.cloned().or_else(|| Some(format!("like {}", resembles?)))
}

/// Findings below a title; nothing where there is none.
fn groups(title: &str, groups: &[Group], has_commands: bool, screen: Screen) -> String {
    let group = |group: &Group| {
        let bug = bug(group.issue.as_ref(), group.resembles.as_ref()).map(|bug| format!(" ({bug})")).unwrap_or_default();
        let seen = format!("{}, {}", counted(group.runs, "run"), counted_of(group.count, "anomalies"));
        let sentence = format!("{}: {}{bug} · {seen} · first in run {}", group.check, group.kind, group.first_run);
        let command = if has_commands { format!("      rerun: {}\n", group.again) } else { String::new() };
        format!("{}{command}", screen.wrapped("    ", &sentence))
    };
    section(title, groups.iter().map(group).collect())
}

/// Text below a title; nothing without text.
fn section(title: &str, text: String) -> String {
    if text.is_empty() { text } else { format!("\n  {title}\n{text}") }
}

/// Runs that ended with an internal error, and those without a verdict.
fn without_verdict(summary: &Summary, screen: Screen) -> String {
    let is_listed = |record: &&Record| matches!(record.outcome, Outcome::InternalError | Outcome::Invalid | Outcome::Unknown);
    let listed: Vec<&Record> = summary.runs.iter().filter(is_listed).collect();
    let line = |record: &&Record| {
        let reason = record.reasons.first().map_or("no reason recorded", String::as_str);
        let kept = record.kept.as_ref().map(|kept| format!(" (kept: {kept})")).unwrap_or_default();
        screen.wrapped(&format!("    run {:<4} {:<9} ", record.run, record.outcome.name()), &format!("{reason}{kept}"))
    };
    let mut text: String = listed.iter().take(INCONCLUSIVE_MAX).map(line).collect();
    if listed.len() > INCONCLUSIVE_MAX {
        text.push_str(&format!("    … and {} more: {}\n", listed.len() - INCONCLUSIVE_MAX, super::ledger::FILE_NAME));
    }
    section("No verdict", text)
}

/// What was exercised, and what was not.
fn coverage(coverage: &Coverage, screen: Screen) -> String {
    if coverage.runs == 0 {
        return String::new();
    }
    let counts = |lead: &str, counts: &[Count], mark: &str| {
        let counts = counts.iter().filter(|entry| entry.runs > 0).map(|entry| format!("{}{mark} {}", entry.name, count(entry.runs)));
        screen.wrapped_parts(lead, &counts.collect::<Vec<_>>(), " · ")
    };
    let mut text = counts("    members    ", &coverage.members, ":");
    text.push_str(&counts("    strategies ", &coverage.strategies, ""));
    text.push_str(&counts("    faults     ", &coverage.faults, ""));
    text.push_str(&counts("    also       ", &coverage.features, ""));
    if coverage.coverage_points.iter().any(|entry| entry.runs > 0) {
        text.push_str(&counts("    situations ", &coverage.coverage_points, ""));
        text.push_str(&format!("               {} of them within one run\n", counted(coverage.coverage_point_pairs, "pair")));
    }
    let never = [&coverage.strategies, &coverage.faults, &coverage.features, &coverage.coverage_points]
        .into_iter()
        .flatten()
        .filter(|entry| entry.runs == 0);
    let never: Vec<&str> = never.map(|entry| entry.name.as_str()).collect();
    if !never.is_empty() {
        text.push_str(&screen.wrapped_parts("    never      ", &never, " · "));
    }
    let (seen, all) = (coverage.pairs_seen, coverage.pairs);
    text.push_str(&format!("    pairs      {seen} of {all} combinations of a strategy and a fault\n"));
    // A short hunt misses most of them; the list would be too long.
    if seen < all && seen * 2 >= all {
        let missing = coverage.pairs_never.iter().map(|never| format!("{} with {}", never.strategy, never.faults.join(", ")));
        text.push_str(&screen.wrapped("               never: ", &missing.collect::<Vec<_>>().join("; ")));
    }
    section("Coverage (runs)", text)
}

/// The verdict in a word, the seed and the directory.
fn last_line(summary: &Summary) -> String {
    let verdict = match summary.exit_code {
        0 => "pass",
        1 => "violation",
        70 => "internal error",
        130 => "interrupted",
        _ => "unknown",
    };
    format!("{verdict} · seed {} · {}", summary.seed, summary.directory)
}

/// As much of a text as fits.
fn shortened(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    let kept: String = text.chars().take(width.saturating_sub(1)).collect();
    format!("{}…", kept.trim_end())
}

fn duration(seconds: f64) -> String {
    if seconds < 120.0 { format!("{seconds:.0} s") } else { format!("{:.0} min", seconds / 60.0) }
}

#[cfg(test)]
mod tests {
    use super::super::generate::generate;
    use super::super::record::Found;
    use super::*;

    fn place() -> Place {
        Place { seed: 1, etcd: "3.5.30".to_owned(), directory: "reports/h".to_owned() }
    }

    fn record(run: u32, outcome: Outcome) -> Record {
        let found =
            Found { check: "replicas".to_owned(), kind: "differs".to_owned(), count: 3, issue: None, is_waived: false, resembles: None };
        let findings = if outcome == Outcome::Violation { vec![found] } else { Vec::new() };
        let kept = (outcome == Outcome::Violation).then(|| format!("run-{run}"));
        let reasons = vec!["a reason".to_owned()];
        Record { outcome, findings, reasons, kept, seconds: 14.25, ..Record::planned(run, &generate(1, run).unwrap()) }
    }

    #[test]
    fn a_pass_is_one_line_and_a_failure_names_its_findings_and_the_rerun_command() {
        assert_eq!(line(&place(), &record(1, Outcome::Pass), Screen::none()).lines().count(), 1);
        let failed = line(&place(), &record(2, Outcome::Violation), Screen::none());
        assert!(failed.contains("replicas: differs (3)") && failed.ends_with("rerun: ticketcd rerun reports/h/run-2\n"), "{failed}");
        assert!(line(&place(), &record(3, Outcome::Invalid), Screen::none()).ends_with("      a reason\n"));
    }

    #[test]
    fn faults_of_a_kind_are_counted() {
        let kinds = ["reset", "kill", "reset", "reset"].map(str::to_owned);
        assert_eq!(faults(&kinds), "reset×3+kill");
    }

    #[test]
    fn columns_stand_below_their_headings() {
        let pass = line(&place(), &record(1, Outcome::Pass), Screen::none());
        assert_eq!(HEADING.find("verdict"), pass.find("pass"));
        assert_eq!(HEADING.find("strategy"), pass.find(record(1, Outcome::Pass).strategy.as_str()));
    }

    #[test]
    fn the_summary_lists_findings_and_missing_coverage() {
        let records = [record(1, Outcome::Pass), record(2, Outcome::Violation), record(3, Outcome::Unknown)];
        let text = summary(&Summary::new(place(), "3.5.30".to_owned(), &records), Screen::none());
        assert!(text.contains("Verdicts     VIOLATION 1 · unknown 1 · pass 1\n"), "{text}");
        assert!(text.contains("replicas: differs · 1 run, 3 anomalies · first in run 2\n"), "{text}");
        let (faults, strategies) = (super::super::generate::faults().len(), super::super::generate::subjects().len());
        let pairs = format!(" of {} combinations of a strategy and a fault\n", strategies * faults);
        assert!(text.contains(&pairs) && !text.contains("never: "), "{text}");
        assert!(text.contains("\n    never      "), "{text}");
        // Most pairs were met: those that were not are named.
        let all = |strategy: &str| Record {
            strategy: strategy.to_owned(),
            faults: super::super::generate::faults().iter().map(|name| (*name).to_owned()).collect(),
            ..record(1, Outcome::Pass)
        };
        let met = super::super::generate::subjects().into_iter().filter(|subject| *subject != "quoted");
        let records: Vec<Record> = met.map(all).collect();
        let most = summary(&Summary::new(place(), "3.5.30".to_owned(), &records), Screen::none());
        let most_pairs = format!("{} of {} combinations", (strategies - 1) * faults, strategies * faults);
        assert!(most.contains(&most_pairs) && most.contains("never: quoted with kill, terminate, pause"), "{most}");
        assert!(text.ends_with("\nviolation · seed 1 · reports/h\n"), "{text}");
    }
}
