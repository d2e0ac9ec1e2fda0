//! The layout of the help. `-h` is one screen with the common flags and examples; `--help` has everything.
//!
//! The texts are the doc comments of the commands and flags. `-h` shows only the first sentence of a flag's text, so that sentence must
//! stand on its own.

mod pages;

use std::ffi::OsString;

use clap::{Arg, Command};
use itertools::Itertools;

pub(super) use pages::examples;

use ticketcd_base::terminal::Screen;

use super::exit;

/// Headings and the commands below them, in order.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Run", &["demo", "run", "verify", "capacity", "exec", "rehearse", "rerun", "scenario"]),
    ("Results", &["check", "report", "serve", "compare", "history"]),
    ("Shop", &["dataset", "query", "buy"]),
    ("Find etcd bugs", &["hunt", "canary", "shrink"]),
    ("Teach", &["lesson", "grade"]),
    ("Tools", &["etcd", "cluster", "heal", "schema", "completions", "man"]),
];

/// The commands that `ticketcd -h` describes. It only names the others.
const MAIN_COMMANDS: [&str; 9] = ["demo", "run", "verify", "capacity", "exec", "scenario", "report", "compare", "lesson"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    Short,
    Full,
}

impl Length {
    /// The help that these arguments would show. clap also shows the short help when a subcommand is missing.
    pub(super) fn requested_by(arguments: &[OsString]) -> Self {
        let first = arguments.iter().take_while(|word| *word != "--").find(|word| *word == "-h" || *word == "--help" || *word == "help");
        match first {
            Some(word) if word == "-h" => Self::Short,
            None if arguments.is_empty() => Self::Short,
            _ => Self::Full,
        }
    }
}

/// Adds the layout to the help of the program and of every command.
pub(super) fn lay_out(program: Command, length: Length, screen: Screen) -> Command {
    let commands = match length {
        Length::Short => main_commands(&program, screen),
        Length::Full => format!("{}Options:\n{{options}}", grouped_commands(&program, screen)),
    };
    let template = format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}{{after-help}}", commands.trim_end());
    let program = if length == Length::Full { program.mut_subcommands(group_flags) } else { program };
    lay_out_command(program, "ticketcd", length, screen).help_template(template)
}

/// Puts the flags of a command that runs a scenario under headings.
pub(super) fn group_flags(mut command: Command) -> Command {
    if !["run", "capacity", "exec", "rehearse", "grade"].contains(&command.get_name()) {
        return command;
    }
    // clap orders the headings by their first flags, and `mut_arg` moves a flag to the end.
    let flags = command.get_arguments().cloned().collect_vec();
    for (heading, names) in pages::FLAG_GROUPS {
        for (order, flag) in names.iter().filter_map(|name| flags.iter().find(|flag| flag.get_long() == Some(name))).enumerate() {
            command = command.mut_arg(flag.get_id(), |flag| flag.help_heading(*heading).display_order(order));
        }
    }
    let with_own_heading = flags.iter().filter(|flag| flag.get_help_heading().is_some() && !flag.is_positional());
    with_own_heading.fold(command, |command, flag| command.mut_arg(flag.get_id(), |flag| flag))
}

/// `path` is the command as it is typed, such as `ticketcd etcd list`.
fn lay_out_command(mut command: Command, path: &str, length: Length, screen: Screen) -> Command {
    let examples = examples(path).iter().map(|(purpose, line)| format!("  # {purpose}\n  {}", line.replace('\n', "\n    "))).join("\n");
    let mut sections = Vec::from_iter((!examples.is_empty()).then(|| format!("Examples:\n{examples}")));
    match length {
        Length::Short => {
            command = command.mut_args(|argument| shorten(argument, pages::common_flags(path)));
            sections.push(format!("Run `{path} --help` for the full help."));
        }
        Length::Full => sections.extend(exit::after_help(command.get_name(), screen)),
    }
    command.after_help(sections.join("\n\n")).mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        lay_out_command(below, &path, length, screen)
    })
}

/// Hides a flag unless it is a common one, and keeps only the first sentence of its text and what follows in brackets.
fn shorten(argument: Arg, common_flags: Option<&[&str]>) -> Arg {
    if argument.get_long().zip(common_flags).is_some_and(|(long, common)| !common.contains(&long)) {
        return argument.hide(true);
    }
    let text = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let (sentences, brackets) = text.split_at(text.find(" [default").or_else(|| text.find(" [alias")).unwrap_or(text.len()));
    let first = sentences.split_once(". ").map_or(sentences, |(first, _)| first);
    let has_many_values = argument.get_possible_values().len() > 8;
    let hides_values = argument.is_hide_possible_values_set() || has_many_values;
    let argument = argument.help(format!("{first}{brackets}")).help_heading(None);
    if argument.get_action().takes_values() { argument.hide_env(true).hide_possible_values(hides_values) } else { argument }
}

fn command_lines(program: &Command, names: &[&str], screen: Screen) -> String {
    let line = |command: &Command| {
        screen.wrapped(&format!("  {:<11}  ", command.get_name()), &command.get_about().map(ToString::to_string).unwrap_or_default())
    };
    names.iter().filter_map(|name| program.find_subcommand(name)).map(line).collect()
}

fn grouped_commands(program: &Command, screen: Screen) -> String {
    GROUPS.map(|(heading, names)| format!("{heading}:\n{}\n", command_lines(program, names, screen))).concat()
}

fn main_commands(program: &Command, screen: Screen) -> String {
    let others = GROUPS.iter().flat_map(|(_, names)| *names).filter(|name| !MAIN_COMMANDS.contains(name)).join(", ");
    format!("Main commands:\n{}\nOther commands:\n{}", command_lines(program, &MAIN_COMMANDS, screen), screen.wrapped("  ", &others))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_visible_command_is_listed_once() {
        let program = Cli::command();
        let list = grouped_commands(&program, Screen::plain(80));
        for command in program.get_subcommands() {
            let listed = list.matches(&format!("\n  {:<11}  ", command.get_name())).count();
            assert_eq!(listed, usize::from(!command.is_hide_set()), "{}: {list}", command.get_name());
        }
    }

    fn help_of_run(flag: &str) -> String {
        let program = lay_out(Cli::command(), Length::requested_by(&[flag.into()]), Screen::plain(100));
        program.try_get_matches_from(["ticketcd", "run", flag]).unwrap_err().to_string()
    }

    #[test]
    fn the_full_help_of_run_leaves_only_general_flags_without_a_heading() {
        let help = help_of_run("--help");
        let options = help.split_once("\nOptions:\n").unwrap().1;
        let headings = options.lines().filter(|line| !line.starts_with(' ')).filter_map(|line| line.strip_suffix(':')).join(", ");
        assert_eq!(
            headings,
            "Shop, Load, Faults, Verdict, Stopping early, Several runs, Output, Cluster, Existing cluster, Kubernetes, Examples"
        );
        let general = options.split_once("\nShop:\n").unwrap().0.lines().filter_map(|line| line.strip_prefix("      --"));
        assert_eq!(general.collect_vec(), ["seed <SEED>", "set <KEY=VALUE>", "dry-run"]);
    }

    #[test]
    fn the_short_help_of_run_shows_how_to_sell_and_to_watch() {
        let help = help_of_run("-h");
        assert!(["--strategy", "--catalogue", "--live"].iter().all(|flag| help.contains(flag)), "{help}");
    }

    #[test]
    fn every_common_flag_exists() {
        let program = Cli::command();
        for (path, flags) in pages::COMMON_FLAGS {
            let command = path.split(' ').skip(1).fold(&program, |command, name| command.find_subcommand(name).unwrap());
            for flag in *flags {
                assert!(command.get_arguments().any(|argument| argument.get_long() == Some(flag)), "{path} --{flag}");
            }
        }
    }
}
