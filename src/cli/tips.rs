//! Specific advice for ordinary mistakes on the command line, where clap's own message would be generic or misleading.

use std::ffi::OsString;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command, Error};
use itertools::Itertools;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::nearest;

use crate::scenario::{Source, key_called, lesson_names};

/// Flags of other tools, with ours for the same purpose. The first of ours that the command has is suggested.
const FLAG_SYNONYMS: [(&[&str], &[&str]); 21] = [
    (&["tickets", "seats", "quantity"], &["tickets", "stock"]),
    (
        &["c", "concurrency", "parallel", "parallelism", "workers", "threads", "vus", "users", "num-clients"],
        &["clients", "buyers", "instances", "jobs"],
    ),
    (&["clients"], &["buyers"]),
    (&["r", "qps", "rps", "tps", "ops", "throughput", "rate-limit"], &["rate"]),
    (&["d", "t", "time", "time-limit", "duration", "for", "length", "runtime", "run-time", "seconds"], &["duration", "budget"]),
    (&["timeout"], &["command-timeout"]),
    (&["nodes", "replicas", "servers", "size", "cluster-size"], &["members"]),
    (&["rtt", "latency", "delay", "ping", "round-trip", "network-delay", "network-latency"], &["peer-round-trip"]),
    (&["replicas", "copies"], &["instances"]),
    (&["o", "output", "output-dir", "out-dir", "outdir", "dir"], &["out"]),
    (&["e", "url", "urls", "host", "hosts", "address", "server", "target"], &["endpoints"]),
    (&["slo", "sla", "threshold", "gate", "p99", "assert"], &["objective", "gate"]),
    (&["version", "etcd-version", "release", "binary", "bin"], &["etcd"]),
    (&["validate", "check", "plan"], &["dry-run"]),
    (&["repeat", "repetitions", "iterations", "count"], &["runs"]),
    (&["matrix", "sweep", "scan", "param", "parameter-list", "parameter-scan", "variants"], &["vary"]),
    (&["config-file", "etcd-config-file", "etcd-conf"], &["etcd-config"]),
    (&["n", "requests", "operations"], &["total"]),
    (&["password"], &["password-file"]),
    (&["port"], &["listen", "live"]),
    (&["format", "output-format"], &["json"]),
];

/// Commands that people expect, with how to do the same.
const COMMAND_SYNONYMS: [(&[&str], &str); 8] = [
    (&["sell", "sale"], "for a sale with your own numbers, run `ticketcd run sale --fans 5000 --tickets 3000 --fault 'kill leader'`"),
    (&["validate", "lint", "plan", "dry-run"], "to validate a scenario, run `ticketcd run SCENARIO --dry-run`"),
    (&["bench", "benchmark", "load", "perf"], "to benchmark a cluster, run `ticketcd run kv`; `ticketcd capacity` finds its highest rate"),
    (&["test", "start"], "`ticketcd run quickstart` runs one scenario, and `ticketcd verify` runs the whole test suite"),
    (&["init", "new"], "to start your own scenario, run `ticketcd scenario show quickstart > mine.toml`"),
    (&["ls", "list"], "`ticketcd scenario list` lists the scenarios, and `ticketcd etcd list` the etcd binaries"),
    (&["diff"], "to compare runs, use `ticketcd compare BASELINE -- CANDIDATE`"),
    (&["version"], "run `ticketcd --version`"),
];

/// A command line, split up as far as it could be understood.
pub(super) struct CommandLine<'a> {
    program: &'a Command,
    /// The subcommands that were recognised, outermost first.
    commands: Vec<&'a Command>,
    /// Every word after the program's name.
    words: Vec<String>,
    /// The positions of the words before `--` that are neither a command, nor a flag, nor a flag's value.
    positionals: Vec<usize>,
    /// The known flags, each with its position.
    flags: Vec<(usize, &'a Arg)>,
    /// The position of the first unknown flag. Nothing after it is interpreted, because it may or may not take a value.
    unknown_flag: Option<usize>,
}

impl<'a> CommandLine<'a> {
    pub(super) fn new(program: &'a Command, arguments: &[OsString]) -> Self {
        let words = arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let mut line = Self { program, commands: Vec::new(), words, positionals: Vec::new(), flags: Vec::new(), unknown_flag: None };
        let mut position = 0;
        while let Some(word) = line.words.get(position).filter(|word| *word != "--") {
            if let Some(below) = line.command().find_subcommand(word).filter(|_| line.positionals.is_empty()) {
                line.commands.push(below);
            } else if !word.starts_with('-') || word == "-" {
                line.positionals.push(position);
            } else if let Some(flag) = line.find_flag(word) {
                let has_value = word.contains('=') || (!word.starts_with("--") && word.len() > 2);
                line.flags.push((position, flag));
                position += usize::from(flag.get_action().takes_values() && !flag.is_require_equals_set() && !has_value);
            } else {
                line.unknown_flag = Some(position);
                break;
            }
            position += 1;
        }
        line
    }

    /// A better error than clap's, or an error for a command line that clap accepted but misread.
    pub(super) fn advice(&self, error: Option<&Error>) -> Option<Error> {
        let specific = || match error?.kind() {
            ErrorKind::InvalidSubcommand => self.unknown_command(),
            ErrorKind::UnknownArgument => self.missing_separator().or_else(|| self.stray_word()).or_else(|| self.unknown_flag(error?)),
            ErrorKind::MissingRequiredArgument => self.missing_separator().or_else(|| self.missing_scenario()),
            _ => None,
        };
        let (mistake, tip) = self.missing_equals(error.is_some()).or_else(specific)?;
        let message = format!("{mistake}\n\n  tip: {tip}\n\nFor more information, run `{} -h`.\n", self.path());
        Some(Error::raw(error.map_or(ErrorKind::NoEquals, Error::kind), message))
    }

    fn command(&self) -> &'a Command {
        self.commands.last().copied().unwrap_or(self.program)
    }

    /// The command as it is typed: `ticketcd etcd list`.
    fn path(&self) -> String {
        ["ticketcd"].into_iter().chain(self.commands.iter().map(|command| command.get_name())).join(" ")
    }

    fn arguments(&self) -> impl Iterator<Item = &'a Arg> {
        self.commands.iter().copied().flat_map(Command::get_arguments)
    }

    fn find_flag(&self, word: &str) -> Option<&'a Arg> {
        match word.strip_prefix("--") {
            Some(_) => self.arguments().find(|flag| is_called(flag, flag_name(word))),
            None => self.arguments().find(|flag| flag.get_short().is_some_and(|short| word[1..].starts_with(short))),
        }
    }

    /// The long flags that the command's help lists.
    fn visible_flags(&self) -> impl Iterator<Item = &'a str> {
        self.arguments().filter(|flag| !flag.is_hide_set()).filter_map(Arg::get_long)
    }

    fn has_flag(&self, name: &str) -> bool {
        self.visible_flags().any(|flag| flag == name)
    }

    /// `--live 8099`: an optional value must be attached, or it is read as the next argument.
    fn missing_equals(&self, has_failed: bool) -> Option<(String, String)> {
        self.flags.iter().find_map(|(position, flag)| {
            let (name, value) = (&self.words[*position], self.words.get(position + 1)?);
            // A word such as `no` could really be the next argument, so a command line that works is left alone.
            let is_suspect = has_failed || (value.contains(|letter: char| letter.is_ascii_digit()) && !Path::new(value).exists());
            (flag.is_require_equals_set() && !name.contains('=') && is_suspect && accepts(flag, value))
                .then(|| (format!("the value of {name} must be attached with `=`"), format!("write {name}={value}")))
        })
    }

    /// `exec python3 service.py` and `compare A B`.
    fn missing_separator(&self) -> Option<(String, String)> {
        let last = self.command().get_arguments().find(|argument| argument.is_last_set())?;
        if self.words.iter().any(|word| word == "--") || self.command().is_hide_set() {
            return None;
        }
        let corrected = |position: usize| {
            let quoted = |words: &[String]| words.iter().map(|word| shell::word(word)).join(" ");
            format!("write `ticketcd {} -- {}`", quoted(&self.words[..position]), quoted(&self.words[position..]))
        };
        if last.get_id() == "command" {
            let is_scenario = |position: &&usize| Source::is_built_in(&self.words[**position]) || self.words[**position].ends_with(".toml");
            let tip = match self.positionals.iter().find(|position| !is_scenario(position)) {
                Some(position) => corrected(*position),
                None if self.unknown_flag.is_some() => return None,
                None => "for example, `ticketcd exec -- python3 service.py`".to_owned(),
            };
            return Some(("the program to run must come after `--`".to_owned(), tip));
        }
        let tip = match self.positionals.as_slice() {
            _ if self.unknown_flag.is_some() => return None,
            [_, second] if second + 1 == self.words.len() => corrected(*second),
            _ => format!("write `{} [OPTIONS] BASELINE... -- CANDIDATE...`", self.path()),
        };
        Some(("`--` must separate the baseline runs from the candidate runs".to_owned(), tip))
    }

    fn missing_scenario(&self) -> Option<(String, String)> {
        let needs_scenario = self.command().get_positionals().any(|argument| argument.get_id() == "scenario" && argument.is_required_set());
        (needs_scenario && self.positionals.is_empty()).then(|| {
            let tip = format!("try `{} quickstart`; `ticketcd scenario list` shows the other built-in scenarios", self.path());
            ("the scenario is missing".to_owned(), tip)
        })
    }

    /// A word too many, because `--set`, its `=`, or the quotes around a value are missing.
    fn stray_word(&self) -> Option<(String, String)> {
        self.positionals.iter().find_map(|position| {
            let word = &self.words[*position];
            let flag_before = self.flags.iter().find(|(at, _)| at + 2 == *position).and_then(|(_, flag)| flag.get_long());
            let previous = self.words.get(position.checked_sub(1)?)?;
            let tip = match flag_before {
                Some("set") if !previous.contains('=') => {
                    let value = if word == "=" { self.words.get(position + 1)? } else { word };
                    format!("join the key and the value with `=`, without spaces: --set {previous}={value}")
                }
                Some("vary" | "with") if word.contains('=') => {
                    format!(
                        "each setting needs its own flag: --vary {word} to run every combination, or --with {word} to change both together"
                    )
                }
                Some(flag @ ("vary" | "with")) => format!("write the key and its values as one word, without spaces: --{flag} KEY=A,B"),
                Some("objective") if !previous.contains([' ', '<', '>']) => {
                    format!("put the whole objective in quotes: --objective '{previous} below BOUND'")
                }
                Some("fault") if !previous.contains(' ') => format!("put the whole fault in quotes: --fault '{previous} {word}'"),
                _ if word.contains('=') && self.has_flag("set") => format!("each override needs its own flag: --set {word}"),
                _ => return None,
            };
            Some((format!("unexpected argument '{word}'"), tip))
        })
    }

    fn unknown_flag(&self, error: &Error) -> Option<(String, String)> {
        let word = &self.words[self.unknown_flag?];
        // clap may have stumbled over an earlier word.
        error.get(ContextKind::InvalidArg).filter(|invalid| word.starts_with(flag_name_with_dashes(&invalid.to_string())))?;
        let name = flag_name(word).to_lowercase().replace('_', "-");
        if name.is_empty() || name.starts_with(|letter: char| letter.is_ascii_digit()) {
            return None;
        }
        let did_you_mean = |flag: &str| format!("did you mean --{flag}?");
        let synonyms =
            || FLAG_SYNONYMS.iter().filter(|(theirs, _)| theirs.contains(&name.as_str())).flat_map(|(_, ours)| ours.iter().copied());
        // A typo rarely changes the first letter; without this rule `--buyers` would look like `--user`.
        let similar =
            || nearest(&name, self.visible_flags().filter(|flag| flag.chars().next() == name.chars().next() || flag.ends_with(&name)));
        let tip = (self.has_flag(&name).then(|| did_you_mean(&name)))
            .or_else(|| synonyms().find(|flag| self.has_flag(flag)).map(did_you_mean))
            .or_else(|| {
                let hidden = synonyms().find(|name| self.arguments().any(|flag| is_called(flag, name)))?;
                Some(format!("the flag for this is --{hidden}, but it does not apply to this command"))
            })
            .or_else(|| self.output_tip(&name))
            .or_else(|| self.scenario_tip(&name))
            .or_else(|| {
                self.visible_flags()
                    .find(|flag| name.len() > 2 && (flag.starts_with(&name) || name == format!("{flag}s")))
                    .map(did_you_mean)
            })
            .or_else(|| self.elsewhere(&name))
            .or_else(|| similar().map(did_you_mean))
            .or_else(|| synonyms().find_map(|flag| self.elsewhere(flag)))
            .unwrap_or_else(|| format!("`{} --help` lists all flags", self.path()));
        Some((format!("`{}` has no flag {}", self.path(), flag_name_with_dashes(word)), tip))
    }

    /// Advice for a flag that asks for a file that every run writes anyway.
    fn output_tip(&self, name: &str) -> Option<String> {
        let (_, file) = [("junit", "junit.xml"), ("html", "report.html")].into_iter().find(|(format, _)| name.contains(format))?;
        (self.has_flag("out") && self.has_flag("seed"))
            .then(|| format!("every run writes {file} into its directory, which you can choose with --out"))
    }

    /// Advice for a flag that stands for the scenario, or for something in it.
    fn scenario_tip(&self, name: &str) -> Option<String> {
        if self.path() == "ticketcd lesson" && matches!(name, "strategy" | "set") {
            let lesson = self.words.iter().map(String::as_str).find(|word| lesson_names().any(|lesson| lesson == *word))?;
            return Some(format!("to change this lesson's experiment, add --{name} to `ticketcd run lesson-{lesson} --seed 1`"));
        }
        self.has_flag("set").then_some(())?;
        match name {
            "scenario" | "config" | "file" | "f" | "name" => Some(format!("pass the scenario as an argument: `{} SCENARIO`", self.path())),
            "random-faults" | "chaos" | "nemesis" if self.has_flag("fault") => {
                Some("use --fault random, or name each fault, as in --fault 'kill leader at 50%'".to_owned())
            }
            _ if self.has_flag("fault") && ["fault", "kill", "pause", "partition"].iter().any(|word| name.starts_with(word)) => {
                Some("use --fault once for each fault, as in --fault 'kill leader at 50%'".to_owned())
            }
            "conns" | "connections" => Some(
                "use --set load.channels=N. It counts the connections to each member, so divide by the number of members unless you pass --target-leader".to_owned(),
            ),
            _ => key_called(name).map(|key| format!("this is a setting of the scenario: use --set {key}=VALUE")),
        }
    }

    /// Points to the other commands that have a flag.
    fn elsewhere(&self, name: &str) -> Option<String> {
        let has_it = |command: &&Command| {
            command.get_arguments().any(|flag| is_called(flag, name) && (!flag.is_hide_set() || command.get_name() == "run"))
        };
        let others = self.program.get_subcommands().filter(|command| !command.is_hide_set()).filter(has_it);
        let names = others.map(|command| format!("`{}`", command.get_name())).sorted_by_key(|name| name != "`run`").take(4).join(", ");
        (!names.is_empty()).then(|| format!("--{name} is a flag of other commands, such as {names}"))
    }

    fn unknown_command(&self) -> Option<(String, String)> {
        let word = self.words[*self.positionals.first()?].as_str();
        let is_top_level = self.commands.is_empty();
        let synonym =
            COMMAND_SYNONYMS.iter().find(|(theirs, _)| theirs.contains(&word) && (is_top_level || self.path() == "ticketcd scenario"));
        let parent = self.program.get_subcommands().find(|parent| !parent.is_hide_set() && parent.find_subcommand(word).is_some());
        let tip = match (synonym, parent) {
            (Some((_, tip)), _) => (*tip).to_owned(),
            _ if Source::is_built_in(word) || word.ends_with(".toml") => {
                format!(
                    "to {} this scenario, use `ticketcd {} {word}`",
                    if is_top_level { "run" } else { "print" },
                    if is_top_level { "run" } else { "scenario show" }
                )
            }
            (_, Some(parent)) if is_top_level => format!("did you mean `ticketcd {} {word}`?", parent.get_name()),
            _ if is_top_level && lesson_names().any(|lesson| lesson == word) => format!("did you mean `ticketcd lesson {word}`?"),
            _ => return None,
        };
        Some((format!("`{}` has no command '{word}'", self.path()), tip))
    }
}

/// `--rate` of `--rate=500`. The value is left out of messages, because it could be a password.
fn flag_name_with_dashes(word: &str) -> &str {
    word.split_once('=').map_or(word, |(name, _)| name)
}

fn flag_name(word: &str) -> &str {
    flag_name_with_dashes(word).trim_start_matches('-')
}

fn is_called(flag: &Arg, name: &str) -> bool {
    flag.get_long() == Some(name) || flag.get_all_aliases().is_some_and(|aliases| aliases.contains(&name))
}

/// Whether a word is a valid value of a flag.
fn accepts(flag: &Arg, word: &str) -> bool {
    let probe =
        Command::new("probe").no_binary_name(true).arg(Arg::new("value").required(true).value_parser(flag.get_value_parser().clone()));
    probe.try_get_matches_from([word]).is_ok()
}
