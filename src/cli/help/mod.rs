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
    lay_out_command(program, "ticketcd", length, screen).help_template(template)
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
