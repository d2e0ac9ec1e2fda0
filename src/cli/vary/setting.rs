//! One value of a varied scenario key or etcd flag: how it is written, and what it changes.

use clap::CommandFactory as _;
use itertools::Itertools;
use ticketcd_report::comparison::etcd_flag;
use toml::{Table, Value};

use crate::cli::Cli;
use crate::scenario::keys::{Kind, ValueType, sections};
use crate::scenario::{Override, Scenario};

/// Other names for scenario keys: ticketcd's own flags, and the etcd flags that ticketcd derives from a key.
const SHORT_NAMES: [(&str, &str); 18] = [
    ("members", "cluster.members"),
    ("peer-round-trip", "cluster.peer_round_trip"),
    ("drivers", "load.drivers"),
    ("events", "dataset.events"),
    ("tickets", "dataset.tickets"),
    ("stock", "dataset.stock"),
    ("price", "dataset.price"),
    ("fans", "load.fans.count"),
    ("over", "load.fans.over"),
    ("clients", "load.buyers"),
    ("buyers", "load.buyers"),
    ("load.clients", "load.buyers"),
    ("rate", "load.arrivals.constant.rate"),
    ("duration", "load.duration"),
    ("strategy", "load.strategy"),
    ("etcd", "cluster.etcd"),
    ("election-timeout", "cluster.election_timeout"),
    ("heartbeat-interval", "cluster.heartbeat_interval"),
];

/// The tables whose keys people write like flags. etcd has no flag with the name of one of their keys.
const MAIN_TABLES: [&str; 4] = ["cluster", "dataset", "load", "load.housekeeping"];

/// The flag whose value is a list of settings, each of which can be varied on its own.
const GATES: &str = "--feature-gates";

/// The longest part of a value that goes into a directory name.
const NAME_LENGTH_MAX: usize = 24;

/// The scenario key that a name stands for, or the etcd flag with its two dashes.
pub(in crate::cli) fn full_key(name: &str) -> String {
    let name = name.trim();
    let bare = name.trim_start_matches('-');
    match SHORT_NAMES.iter().find(|(short, _)| *short == bare) {
        Some((_, key)) => (*key).to_owned(),
        // No key at the top of a scenario has a hyphen, so `snapshot-count` can only be a flag.
        None if name.contains('-') && !name.contains('.') => format!("--{bare}"),
        None => name.to_owned(),
    }
}

/// What to write instead of a name that looks like an etcd flag, but is one of ticketcd's own flags or scenario keys.
fn advice_on_own_name(flag: &str, name: &str) -> Option<String> {
    let mut keys = sections().into_iter().filter(|section| MAIN_TABLES.contains(&section.path.as_str())).flat_map(|section| section.keys);
    if let Some(key) = keys.find(|key| key.name == name.replace('-', "_")) {
        return Some(format!("write {flag} {}=A,B", key.path));
    }
    let is_own = |run: &clap::Command| run.get_arguments().any(|own| own.get_long() == Some(name));
    Cli::command().find_subcommand("run").is_some_and(is_own).then(|| match name {
        "target-leader" => format!("write {flag} load.members=pinned,leader"),
        "no-faults" => format!("write {flag} fault=off,on"),
        "seed" => "to try several seeds, use --runs".to_owned(),
        _ => "vary a scenario key instead, or run once with each value and use `ticketcd compare`".to_owned(),
    })
}

#[derive(Clone)]
pub(super) struct Setting {
    /// A scenario key, or an etcd flag with its dashes.
    pub(super) key: String,
    /// The value as tables show it.
    pub(super) label: String,
    change: Change,
    /// The feature gates that it replaces or leaves out. The scenario's other gates stay.
    gates: Vec<String>,
    /// The flag with only this value, for errors to quote.
    typed: String,
}

#[derive(Clone, PartialEq)]
enum Change {
    To(String),
    /// Leave the setting out.
    Default,
    /// Leave the setting out, which must disable it.
    Off,
    /// Keep the scenario's own value, which must enable it.
    On,
}

impl Setting {
    /// Reads `KEY=A,B`, the argument of `flag`.
    pub(super) fn parse_list(flag: &str, text: &str) -> Result<Vec<Self>, String> {
        let text = text.trim_start_matches('-').strip_prefix("etcd-flag=").unwrap_or(text);
        let example = format!("write {flag} KEY=A,B, such as {flag} load.buyers=8,64 or {flag} --pre-vote=true,false");
        let (name, list) = text.split_once('=').ok_or_else(|| format!("the `=` is missing; {example}"))?;
        let key = full_key(name);
        if key.split('.').any(|step| step.trim_start_matches('-').is_empty() || step.contains(char::is_whitespace)) {
            return Err(format!("the text before the `=` is not a key; {example}"));
        }
        if key == "--etcd-config" {
            return Err(format!(
                "configuration files cannot be varied. Pass one file with --etcd-config and vary the settings that differ, as in {flag} \
                 election-timeout=1000,2500, or run once with each file and use `ticketcd compare`"
            ));
        }
        if let Some(advice) = key.strip_prefix("--").and_then(|name| advice_on_own_name(flag, name)) {
            return Err(format!("{key} is a setting of ticketcd, not a flag of etcd; {advice}"));
        }
        let values = Override::split_values(list)?;
        if values.len() < 2 {
            return Err(format!(
                "it needs at least two values, separated by commas and without brackets or quotes around the whole list. To set one \
                 value for all runs, use {}",
                if key.starts_with('-') { "--etcd-flag" } else { "--set" }
            ));
        }
        let is_switch = is_boolean(&key) || values.iter().any(|value| ["true", "false"].contains(value));
        // Many of etcd's switches are on by default, so leaving one out would not switch it off.
        let is_switch = is_switch || (key.starts_with('-') && values.iter().all(|value| ["on", "off", "default"].contains(value)));
        // etcd's own timeout flags are in milliseconds.
        let is_in_milliseconds = ["election-timeout", "heartbeat-interval"].contains(&name.trim_start_matches('-'));
        let setting = |value: &str| {
            let label = unquoted(value);
            let to = Change::To;
            let (label, change) = match value {
                "on" | "off" if is_switch => (label, to((value == "on").to_string())),
                "on" => (label, Change::On),
                "off" | "none" if !key.starts_with('-') => (label, Change::Off),
                "off" | "none" | "default" | "unset" => ("default".to_owned(), Change::Default),
                _ if key.starts_with('-') => (label.clone(), to(label)),
                _ if is_in_milliseconds && value.parse::<u64>().is_ok() => (format!("{value}ms"), to(format!("{value}ms"))),
                // TOML would read the version 3.6 as a number.
                _ if key == "cluster.etcd" && !value.starts_with('[') => (label.clone(), to(Value::from(label).to_string())),
                _ if key.ends_with(".rate") => (label, to(value.strip_suffix("/s").unwrap_or(value).to_owned())),
                _ => (label, to(value.to_owned())),
            };
            let gates = match &change {
                // With `on`, the list is about the scenario's flag as a whole.
                _ if key != GATES || values.contains(&"on") => Vec::new(),
                Change::To(own) => gates_in(own).map(gate_name).collect(),
                _ => values.iter().flat_map(|value| gates_in(&unquoted(value)).map(gate_name).collect_vec()).collect(),
            };
            Self { key: key.clone(), label, change, gates, typed: format!("{flag} {name}={value}") }
        };
        Ok(values.iter().copied().map(setting).collect())
    }

    fn is_flag(&self) -> bool {
        self.key.starts_with('-')
    }

    fn is_removed(&self) -> bool {
        matches!(self.change, Change::Default | Change::Off)
    }

    /// The position of the list entry that this setting removes, as `fault.1=off` does.
    pub(super) fn removed_entry(&self) -> Option<usize> {
        self.key.rsplit('.').next()?.parse().ok().filter(|_| self.is_removed())
    }

    pub(super) fn to_override(&self) -> Option<Override> {
        let change = match &self.change {
            _ if self.is_flag() || self.removes_all_faults() => return None,
            Change::On => return None,
            Change::To(text) => Override::from_flag("", &self.key, text),
            Change::Default | Change::Off => Override::unset(&self.key),
        };
        Some(change.typed_as(self.typed.clone()).varied())
    }

    /// `fault=off` works like `--no-faults`, which also drops the objectives about faults.
    fn removes_all_faults(&self) -> bool {
        self.key == "fault" && self.is_removed()
    }

    pub(super) fn adjust(&self, scenario: &mut Scenario) {
        if self.removes_all_faults() {
            scenario.remove_faults();
        }
        if self.is_flag() && self.change != Change::On {
            let mut values = self.other_gates(&scenario.cluster.flags);
            if let Change::To(value) = &self.change {
                values.push(value.clone());
            }
            scenario.cluster.flags.retain(|flag| !self.is_set_by(flag));
            if !values.is_empty() {
                scenario.cluster.flags.push(format!("{}={}", self.key, values.join(",")));
            }
        }
    }

    /// The feature gates among these flags that are not varied, with their values. There are none unless this setting varies gates.
    fn other_gates(&self, flags: &[String]) -> Vec<String> {
        let lists = flags.iter().filter(|flag| !self.gates.is_empty() && self.is_set_by(flag)).map(|flag| etcd_flag(flag).1);
        lists.flat_map(gates_in).filter(|gate| !self.gates.contains(&gate_name(gate))).map(str::to_owned).collect()
    }

    fn is_set_by(&self, flag: &str) -> bool {
        etcd_flag(flag).0 == etcd_flag(&self.key).0
    }

    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), String> {
        // A removed entry's place is taken by the next entry.
        if !matches!(self.change, Change::On | Change::Off) || self.removed_entry().is_some() {
            return Ok(());
        }
        let Self { key, typed, .. } = self;
        let value = if self.is_flag() {
            scenario.cluster.flags.iter().find(|flag| self.is_set_by(flag)).map(|flag| Value::from(flag.as_str()))
        } else {
            value_at(scenario, key).filter(|value| !is_disabled(value))
        };
        let is_entry = key.rsplit('.').next().is_some_and(|step| step.parse::<usize>().is_ok());
        match (&self.change, value) {
            (Change::On, None) if !is_entry => {
                Err(format!("{typed}: the scenario does not switch {key} on, so write the value that you want instead of `on`"))
            }
            (Change::Off, Some(value)) => Err(format!(
                "{typed}: leaving {key} out does not switch it off, because its default is {value}; write a value instead, or `default`"
            )),
            _ => Ok(()),
        }
    }

    /// The setting as part of a directory name: `election_timeout-5s`, `snapshot-count-100`.
    pub(super) fn name(&self) -> String {
        let words = self.label.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._".contains(letter));
        let value: String = words.filter(|word| !word.is_empty()).join("-").chars().take(NAME_LENGTH_MAX).collect();
        let steps: Vec<&str> = self.key.trim_start_matches('-').split('.').collect();
        let last_name = steps.iter().rposition(|step| step.parse::<usize>().is_err()).unwrap_or(0);
        format!("{}-{}", steps[last_name..].join("."), if value.is_empty() { "empty" } else { &value })
    }
}

/// The entries of a list such as `A=true,B=false`.
fn gates_in(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|gate| !gate.is_empty())
}

fn gate_name(gate: &str) -> String {
    gate.split_once('=').map_or(gate, |(name, _)| name.trim()).to_owned()
}

/// A value without the quotes around it, if it has any.
fn unquoted(value: &str) -> String {
    ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote)).unwrap_or(value).to_owned()
}

fn is_boolean(key: &str) -> bool {
    let path = key.split('.').map(|step| if step.parse::<usize>().is_ok() { "[]" } else { step }).join(".").replace(".[]", "[]");
    let mut keys = sections().into_iter().flat_map(|section| section.keys);
    keys.any(|known| known.path == path && matches!(known.kind, Kind::Plain(ValueType::Boolean)))
}

fn value_at(scenario: &Scenario, key: &str) -> Option<Value> {
    let document = Value::Table(toml::from_str::<Table>(&scenario.to_toml()).ok()?);
    key.split('.').try_fold(&document, |here, step| here.get(step).or_else(|| here.get(step.parse::<usize>().ok()?))).cloned()
}

/// Whether a value is zero or empty.
fn is_disabled(value: &Value) -> bool {
    match value {
        Value::Array(entries) => entries.is_empty(),
        value => ["0", "0.0", "0s", "0%", "false"].contains(&value.to_string().trim_matches('"')),
    }
}
