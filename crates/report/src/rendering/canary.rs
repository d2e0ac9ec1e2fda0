//! The result of `ticketcd canary`, as tables and a verdict.

use itertools::Itertools as _;
use ticketcd_base::terminal::{Screen, Table};

pub use crate::deciding::canary::*;
use crate::numbers::counted;
use crate::rendering::ending::{CommandOutcome, Ending};

/// The table of canaries, that of bugs without one, and the verdict in a last line.
pub fn render(result: &CanaryResult, screen: Screen) -> String {
    let mut canaries = Table::new(&["defect", "what is wrong", "affected", "fixed in", "canary"]);
    let mut others = Table::new(&["no canary", "why", "affected", "fixed in"]);
    for bug in &result.bugs {
        match bug.outcome {
            Outcome::NoCanary => others.row(bug.cells()),
            outcome => canaries.row(bug.cells().into_iter().chain([outcome.in_words().to_owned()])),
        }
    }
    let tables = [canaries, others].map(|table| table.render(screen));
    let tables = tables.iter().filter(|table| !table.is_empty()).map(|table| format!("{table}\n"));
    format!("{}{}", tables.collect::<String>(), screen.wrapped("", &result.verdict()))
}

impl Outcome {
    /// Its name in the table.
    pub fn in_words(self) -> &'static str {
        match self {
            Self::Back => "BACK",
            Self::Shown => "shown",
            Self::OtherViolation => "other violation",
            Self::NotShown => "not shown",
            Self::NoEvidence => "no evidence",
            Self::NotRun => "not run",
            Self::NoCanary => "no canary",
        }
    }
}

impl BugResult {
    /// The cells of its row, without what its canary showed.
    fn cells(&self) -> [String; 4] {
        let affected = if self.is_affected { "yes" } else { "no" }.to_owned();
        let fixed_in = self.fixed_in.clone().unwrap_or_else(|| "open".to_owned());
        [self.bug.clone(), self.reason.clone().unwrap_or_else(|| self.title.clone()), affected, fixed_in]
    }
}

impl CanaryResult {
    /// A canary is meant to end with a violation, so the verdicts of the runs do not tell how the command ended.
    pub fn ending(&self) -> Ending {
        let outcome = match self.exit_code {
            0 => CommandOutcome::Passed,
            1 => CommandOutcome::Failed,
            _ if self.interrupted => CommandOutcome::Interrupted,
            _ => CommandOutcome::Unknown,
        };
        Ending { outcome, reasons: vec![self.verdict()] }
    }

    /// What it comes to, in sentences.
    fn verdict(&self) -> String {
        let release = format!("etcd {}", self.etcd_version);
        let of = |outcome: Outcome| self.bugs.iter().filter(move |bug| bug.outcome == outcome);
        let names = |outcome| Some(of(outcome).map(|bug| &bug.bug).join(", ")).filter(|names| !names.is_empty());
        let mut sentences = Vec::new();
        sentences.extend(names(Outcome::Back).map(|names| format!("{release} shows {names} again, which it is known to be without.")));
        let unexplained = names(Outcome::OtherViolation);
        sentences.extend(unexplained.map(|names| format!("No known bug explains what the canary of {names} found: see its run.")));
        sentences.extend(names(Outcome::NoEvidence).map(|names| format!("There was not enough evidence for {names}.")));
        let (open, fixed): (Vec<_>, Vec<_>) = of(Outcome::Shown).partition(|bug| bug.is_open_in_line);
        if !fixed.is_empty() {
            sentences.push(format!("{release} is affected: it shows {} that a later release of its line is without.", bugs(fixed.len())));
        }
        if !open.is_empty() {
            let names = open.iter().map(|bug| &bug.bug).join(", ");
            sentences.push(format!("{release} shows {} that every release of its line has: {names}.", bugs(open.len())));
        }
        if sentences.is_empty() {
            sentences.push(format!("{release} shows none of {}.", bugs(of(Outcome::NotShown).count())));
        }
        sentences.extend(names(Outcome::NotRun).map(|names| format!("Not looked for: {names}.")));
        sentences.extend(self.outdated_table.clone());
        sentences.join(" ")
    }
}

fn bugs(count: usize) -> String {
    counted(count as u64, "known bug")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::canary::tests::result;

    #[test]
    fn a_release_that_is_newer_than_the_table_gets_its_date() {
        let verdict = |version| result(version, &[("etcd#13766", Outcome::NotShown)]).verdict();
        assert!(verdict("3.7.99").contains("The table of known bugs is of 20"), "{}", verdict("3.7.99"));
        assert_eq!(verdict("3.7.5"), "etcd 3.7.5 shows none of 1 known bug.");
    }

    #[test]
    fn the_table_never_says_that_a_bug_is_absent() {
        let text = render(&result("3.7.4", &[("etcd#13766", Outcome::NotShown), ("etcd#18667", Outcome::NotShown)]), Screen::none());
        assert!(text.contains("no        3.6.0     not shown") && text.contains("no        3.7.0     not shown"), "{text}");
        assert!(text.ends_with("\netcd 3.7.4 shows none of 2 known bugs.\n"), "{text}");
        let text = render(&result("3.7.4", &[("etcd#13766", Outcome::NotShown), ("etcd#20271", Outcome::NotRun)]), Screen::none());
        assert!(text.ends_with("none of 1 known bug. Not looked for: etcd#20271.\n"), "{text}");
        let text = render(&result("3.7.4", &[("etcd#18667", Outcome::NotShown), ("etcd#13766", Outcome::Back)]), Screen::none());
        assert!(text.lines().nth(1).is_some_and(|line| line.starts_with("etcd#13766") && line.contains("BACK")), "{text}");
        assert!(text.ends_with("\netcd 3.7.4 shows etcd#13766 again, which it is known to be without.\n"), "{text}");
    }
}
