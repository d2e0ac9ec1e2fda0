//! Exit codes, and what they mean in help texts and manual pages.

use ticketcd_base::terminal::Screen;

use super::{buy, compare};

/// The exit code of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit(pub u8);

impl Exit {
    /// Pass, or done.
    pub const PASS: Self = Self(0);
    /// A safety violation.
    pub const VIOLATION: Self = Self(1);
    /// Of `buy`: nothing was bought.
    pub const NOT_SOLD: Self = Self(1);
    /// Not enough evidence for a verdict; of `buy`: the outcome is unknown.
    pub const UNKNOWN: Self = Self(2);
    /// Correct, but an objective was missed.
    pub const OBJECTIVE_MISSED: Self = Self(3);
    /// Not the verdict that `--expect` names.
    pub const UNEXPECTED: Self = Self(5);
    /// Something that the command needs is missing or cannot be written.
    pub const UNAVAILABLE: Self = Self(6);
    /// The command line or a file of the user is invalid.
    pub const USAGE: Self = Self(64);
    /// A bug in ticketcd.
    pub const INTERNAL: Self = Self(70);
    pub const INTERRUPTED: Self = Self(130);
}

/// An exit code, a word for it, and what it means.
pub(super) type CodeMeaning = (u8, &'static str, &'static str);

/// The exit code of each verdict. A violation dominates everything.
const VERDICTS: [CodeMeaning; 11] = [
    (0, "pass", "every guarantee held, and there was enough evidence to tell"),
    (1, "violation", "a guarantee was violated"),
    (2, "unknown", "no violation was found, but there was not enough evidence for a pass"),
    (3, "objective", "no violation was found, but an objective was missed"),
    (
        4,
        "invalid",
        "the test did not run as planned: the cluster never became healthy, the load was not generated, or a fault was not injected",
    ),
    (5, "unexpected", "the verdict is not the one given with --expect"),
    (6, "unavailable", "the command could not run: etcd is not available, or a file cannot be written"),
    (7, "program", "the program under `exec` failed, or caused a warning that was not accepted"),
    (64, "usage", "invalid command line or scenario; nothing was changed"),
    (70, "internal", "internal error (please report it)"),
    (130, "interrupted", "the run was interrupted; everything recorded until then was checked"),
];

/// The commands that exit with the code of a verdict.
const JUDGING: [&str; 9] = ["verify", "run", "exec", "capacity", "rehearse", "rerun", "hunt", "canary", "check"];

/// The exit codes of a command, by its name, where its manual page has them. The program itself is `ticketcd`.
pub(super) fn of_command(name: &str) -> Option<&'static [CodeMeaning]> {
    match name {
        "buy" => Some(&buy::EXIT_CODES),
        "compare" => Some(&compare::EXIT_CODES),
        name if name == "ticketcd" || JUDGING.contains(&name) => Some(&VERDICTS),
        _ => None,
    }
}

/// What follows the help of a command: its exit codes. Those of verdicts are listed once, in the help of the program.
pub(super) fn after_help(name: &str, screen: Screen) -> Option<String> {
    if JUDGING.contains(&name) {
        return Some("`ticketcd --help` lists the exit codes.".to_owned());
    }
    let line = |(code, word, meaning): &CodeMeaning| screen.wrapped(&format!("  {code:<4} {word:<13} "), meaning);
    let codes: String = of_command(name)?.iter().map(line).collect();
    Some(format!("Exit codes:\n{}", codes.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_meaning_of_a_code_continues_below_its_beginning() {
        let text = after_help("ticketcd", Screen::plain(60)).unwrap();
        assert!(text.lines().all(|line| line.chars().count() <= 60), "{text}");
        let lines: Vec<&str> = text.lines().skip_while(|line| !line.starts_with("  6    unavailable   ")).collect();
        assert!(lines[0][21..].starts_with("the command") && lines[1].starts_with(&" ".repeat(21)), "{text}");
    }
}
