//! Changes to a scenario on the command line, read as if they stood in the file: `--set key.path=value`, and the flags that are
//! shorthands for keys.

use std::fmt;

use itertools::Itertools;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::problem::Problem;
use ticketcd_base::settings::types::Dataset;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::announce_once;
use toml::de::DeTable;
use toml::{Table, Value};

use super::deserializer::deserialize;
use super::fault_flags::FaultFlags;
use super::fault_phrase::Phrase;
use super::implied::{Intent, announce_side_effects};
use super::time_scale::sets_time;
use super::types::Strategy;
use super::validate::validate;
use super::{Scenario, ScenarioError, Source, describe_problem};

/// The endings of the keys whose value is one choice of several: setting another choice replaces the one that is there.
const CHOICES: [&str; 8] = [".arrivals", ".when.event", ".inject", ".on", ".popularity", ".strategy", ".trouble", ".workload"];

/// Keys for which one number is short for `min` and `max`, so that either bound can still be set.
const RANGES: [&str; 2] = ["dataset.stock", "dataset.price"];

/// A new value for one key of a scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct Override {
    path: String,
    /// `None` removes the key.
    value: Option<Value>,
    /// The flag and its value as the user typed them, for errors to quote.
    typed: Option<String>,
    /// Whether other variants of a matrix have another value in its place.
    is_varied: bool,
    intent: Intent,
    origin: Option<FromFault>,
}

/// What an override has to do with `--fault`.
#[derive(Clone, Debug, PartialEq)]
enum FromFault {
    /// It stands for all those flags, until the rest of the scenario is known.
    Flags(FaultFlags),
    /// It sets the fault of one flag.
    Phrase(Phrase),
}

/// As the flag that would set it: `--set load.buyers=500`.
impl fmt::Display for Override {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.typed, &self.value) {
            (Some(text), _) => formatter.write_str(text),
            (None, Some(value)) => write!(formatter, "--set {}={value}", self.path),
            (None, None) => write!(formatter, "removing {}", self.path),
        }
    }
}

impl Override {
    /// Sets the key at a dotted `path`. A string stays that string, whatever it contains.
    pub fn new(path: impl Into<String>, value: impl Into<Value>) -> Self {
        Self { value: Some(value.into()), ..Self::unset(path) }
    }

    /// Removes the key or the list entry at a dotted `path`, if the scenario has it.
    pub fn unset(path: impl Into<String>) -> Self {
        Self { path: path.into(), value: None, typed: None, is_varied: false, intent: Intent::Stated, origin: None }
    }

    /// Replaces the scenario's faults with those of `--fault`.
    pub(crate) fn faults(flags: FaultFlags) -> Self {
        Self { origin: Some(FromFault::Flags(flags)), ..Self::unset("fault") }
    }

    /// Marks a setting that the flag only implies. It is left out if the user has set the key, in their own file or with another flag.
    #[must_use]
    pub(crate) fn unless_chosen(self) -> Self {
        Self { intent: Intent::UnlessChosen, ..self }
    }

    /// Marks a setting that the flag implies, and cannot do without unless the scenario has one of the `tolerated` values. A note says
    /// if it replaces a value in their file.
    #[must_use]
    pub(crate) fn in_passing(self, tolerated: &'static [&'static str]) -> Self {
        Self { intent: Intent::InPassing { tolerated }, ..self }
    }

    /// Marks a setting of `--vary` or `--with`.
    #[must_use]
    pub(crate) fn varied(self) -> Self {
        Self { is_varied: true, ..self }
    }

    /// Makes errors point into this argument of `--fault`.
    pub(super) fn written_as(self, phrase: Phrase) -> Self {
        Self { typed: Some(phrase.typed()), origin: Some(FromFault::Phrase(phrase)), ..self }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(super) fn intent(&self) -> &Intent {
        &self.intent
    }

    pub(super) fn fault_flags(&self) -> Option<&FaultFlags> {
        if let Some(FromFault::Flags(flags)) = &self.origin { Some(flags) } else { None }
    }

    fn phrase(&self) -> Option<&Phrase> {
        if let Some(FromFault::Phrase(phrase)) = &self.origin { Some(phrase) } else { None }
    }

    pub(super) fn is_about_faults(&self) -> bool {
        related(&self.path, "fault") || related(&self.path, "random_faults")
    }

    /// Whether its flag is about this key, and does not only imply it.
    pub(super) fn states(&self, key: &str) -> bool {
        self.intent == Intent::Stated && related(&self.path, key)
    }

    /// Sets a key for a flag that is a shorthand for it. The text is read as `--set` would read it.
    pub fn from_flag(flag: &str, path: &str, text: &str) -> Self {
        Self::new(path, value_of(text.trim())).typed_as(format!("{flag} {text}"))
    }

    /// Makes errors quote this flag instead of the equivalent `--set`.
    #[must_use]
    pub fn typed_as(self, flag: String) -> Self {
        Self { typed: Some(flag), ..self }
    }

    /// Parses the arguments of `--set`.
    ///
    /// # Errors
    /// When one is not `key.path=value`.
    pub fn parse_all(texts: &[String]) -> Result<Vec<Self>, ScenarioError> {
        texts.iter().map(|text| Self::parse(text)).collect()
    }

    fn parse(text: &str) -> Result<Self, ScenarioError> {
        let help = "write --set key.path=value, such as --set load.buyers=500";
        let wrong = |reason: &str| ScenarioError::new(format!("--set {text}: {reason}")).help(Some(help.to_owned()));
        let (path, value) = text.split_once('=').ok_or_else(|| wrong("the `=` is missing"))?;
        let path = path.trim();
        if path.split('.').any(|step| step.is_empty() || step.contains(char::is_whitespace)) {
            return Err(wrong("the text before the `=` is not a key"));
        }
        let path = if path == "load.clients" { "load.buyers" } else { path };
        Ok(Self::new(path, value_of(value.trim())).typed_as(format!("--set {text}")))
    }

    /// Splits a list of values at the commas that are not within quotes, brackets or braces.
    ///
    /// # Errors
    /// When a quote or a bracket is not closed, a value is empty, or a comma seems to separate thousands: the reason.
    pub fn split_values(list: &str) -> Result<Vec<&str>, String> {
        let (mut values, mut start, mut is_escaped) = (Vec::new(), 0, false);
        let mut open: Vec<(usize, char)> = Vec::new();
        for (at, letter) in list.char_indices() {
            match (open.last().map(|(_, opening)| *opening), letter) {
                _ if is_escaped => is_escaped = false,
                (Some('"'), '\\') => is_escaped = true,
                (Some('"'), '"') | (Some('\''), '\'') | (Some('['), ']') | (Some('{'), '}') => open.truncate(open.len() - 1),
                (Some('"' | '\''), _) => {}
                (_, '"' | '\'' | '[' | '{') => open.push((at, letter)),
                (None, ',') => {
                    values.push(list[start..at].trim());
                    start = at + 1;
                }
                _ => {}
            }
        }
        values.push(list[start..].trim());
        if let Some((at, opening)) = open.last() {
            return Err(format!("the `{opening}` at character {} of the values is never closed", list[..*at].chars().count() + 1));
        }
        if let Some(position) = values.iter().position(|value| value.is_empty()) {
            return Err(format!("value {} is empty; remove the comma, or write `default` to leave the setting out", position + 1));
        }
        let is_thousands = |value: &&str| value.len() == 3 && value.starts_with('0') && value.bytes().all(|digit| digit.is_ascii_digit());
        if values.iter().skip(1).any(is_thousands) {
            return Err("numbers cannot contain commas: write 10000 for ten thousand".to_owned());
        }
        Ok(values)
    }

    fn sets_time(&self) -> bool {
        self.value.as_ref().is_some_and(|value| sets_time(&self.path, value))
    }

    /// Whether the user typed it, for this key or one below it.
    pub(super) fn is_typed_for(&self, key: &str) -> bool {
        self.typed.is_some() && self.is_for(key)
    }

    /// Whether it sets this key or one below it.
    pub(super) fn is_for(&self, key: &str) -> bool {
        self.value.is_some() && self.path.starts_with(key)
    }

    /// Whether it switches its key off, and so asks for nothing.
    pub(super) fn is_off(&self) -> bool {
        self.value.as_ref().is_none_or(is_off)
    }

    pub(super) fn is_varied(&self) -> bool {
        self.is_varied
    }

    /// Advice for a rejected value that looks like several values.
    fn advice_to_vary(&self) -> Option<String> {
        let text = self.value.as_ref()?.as_str()?;
        let argument = format!("{}={text}", self.path);
        let is_plain = argument.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-=,%/".contains(letter));
        let argument = if is_plain { argument } else { shell::word(&argument) };
        let to_vary = format!("to compare several values, use `ticketcd run` with --vary {argument}");
        let is_digits = |group: &str| !group.is_empty() && group.bytes().all(|digit| digit.is_ascii_digit());
        let has_thousands = text.contains(',') && text.split(',').all(is_digits) && text.split(',').skip(1).all(|group| group.len() == 3);
        let has_several = Self::split_values(text).is_ok_and(|values| values.len() > 1);
        let to_join = format!("write a number without commas, as in {}", text.replace(',', ""));
        match (has_thousands, has_several) {
            (true, true) => Some(format!("{to_join}; {to_vary}")),
            (true, false) => Some(to_join),
            (false, true) => Some(to_vary),
            (false, false) => None,
        }
    }

    /// Sets the value in a document. Tables that are not there yet are added. A value that is a table replaces the whole table, so the
    /// settings that it leaves out return to their defaults.
    fn apply(&self, document: &mut Value) -> Result<(), ScenarioError> {
        let steps: Vec<&str> = self.path.split('.').collect();
        let Some(value) = &self.value else {
            remove(document, &steps);
            return Ok(());
        };
        match steps.as_slice() {
            ["load", "strategy"] if value.as_str().is_some_and(|name| choose_strategy(document, name).is_some()) => return Ok(()),
            ["load", "strategy", name, ..] => {
                choose_strategy(document, name);
            }
            _ => {}
        }
        let unplaced = |reason: String| ScenarioError::new(format!("{self}: {reason}"));
        let mut here = document;
        for (index, step) in steps.iter().enumerate() {
            let (above, path) = (steps[..index].join("."), steps[..=index].join("."));
            here = match here {
                Value::Table(table) => table.entry(*step).or_insert_with(empty),
                Value::Array(list) => {
                    let entries = match list.len() {
                        0 => "it is empty".to_owned(),
                        1 => format!("its only entry is `{above}.0`"),
                        length => format!("its entries are `{above}.0` to `{above}.{}`", length - 1),
                    };
                    let entry = step.parse::<usize>().ok().and_then(|position| list.get_mut(position));
                    entry.ok_or_else(|| unplaced(format!("there is no `{path}`: `{above}` is a list, and {entries}")))?
                }
                _ => return Err(unplaced(format!("`{above}` is a single value, not a table"))),
            };
            if RANGES.contains(&path.as_str()) && !here.is_table() {
                *here = Value::Table(["min", "max"].into_iter().map(|bound| (bound.to_owned(), here.clone())).collect());
            }
            let is_replaced = |next: &&str| match &*here {
                Value::Table(table) => !table.contains_key(*next),
                value => value.is_str(),
            };
            if CHOICES.iter().any(|choice| path.ends_with(choice)) && steps.get(index + 1).is_some_and(is_replaced) {
                *here = empty();
            }
        }
        *here = value.clone();
        Ok(())
    }
}

/// Removes what the steps lead to, if it exists.
fn remove(document: &mut Value, steps: &[&str]) {
    match (document, steps) {
        (Value::Table(table), [key]) => drop(table.remove(*key)),
        (Value::Table(table), [key, rest @ ..]) => table.get_mut(*key).into_iter().for_each(|below| remove(below, rest)),
        (Value::Array(list), [step, rest @ ..]) => match step.parse::<usize>().ok().filter(|position| *position < list.len()) {
            Some(position) if rest.is_empty() => drop(list.remove(position)),
            Some(position) => remove(&mut list[position], rest),
            None => {}
        },
        _ => {}
    }
}

/// Whether a value is false, zero or empty.
pub(super) fn is_off(value: &Value) -> bool {
    match value {
        Value::Boolean(is_on) => !is_on,
        Value::Integer(number) => *number == 0,
        Value::String(text) => text.is_empty() || text.parse::<Span>().is_ok_and(|span| span.0.is_zero()),
        Value::Array(list) => list.is_empty(),
        Value::Table(table) => table.is_empty(),
        Value::Float(_) | Value::Datetime(_) => false,
    }
}

fn empty() -> Value {
    Value::Table(Table::new())
}

/// Makes the strategy with this name the scenario's own, with its settings from `load.alternatives`, or else with those that it shares
/// with the strategy that it replaces. That strategy's settings move to `load.alternatives`.
/// None when that is not possible: `load` may be no table.
fn choose_strategy(document: &mut Value, name: &str) -> Option<()> {
    let load = document.as_table_mut()?.entry("load").or_insert_with(empty).as_table_mut()?;
    let own = load.get("strategy").and_then(|strategy| strategy.as_table()?.clone().into_iter().next());
    if own.as_ref().is_some_and(|(own, _)| own == name) {
        return Some(());
    }
    let alternatives = load.entry("alternatives").or_insert_with(empty).as_table_mut()?;
    let chosen = alternatives.remove(name).or_else(|| shared_settings(own.as_ref()?, name));
    alternatives.extend(own);
    let strategy = match chosen {
        Some(settings) => Value::Table(Table::from_iter([(name.to_owned(), settings)])),
        None => Value::String(name.to_owned()),
    };
    load.insert("strategy".to_owned(), strategy);
    Some(())
}

/// The settings of a strategy that the one called `name` takes over, if there are any.
fn shared_settings((own, settings): &(String, Value), name: &str) -> Option<Value> {
    let shared = serde_json::from_value::<Strategy>(serde_json::json!({ own: settings })).ok()?.settings_shared_with(name);
    let kept: Table = settings.as_table()?.clone().into_iter().filter(|(key, _)| shared.contains_key(key)).collect();
    (!kept.is_empty()).then(|| kept.into())
}

/// Says which settings of a replaced strategy still apply and which were lost, because either changes the experiment.
fn announce_strategy_settings(in_file: &str, scenario: &Scenario, overrides: &[Override]) {
    let is_set = |path: String| overrides.iter().any(|change| change.path.starts_with(&path));
    let was_chosen = |former: &Strategy| former.name() == in_file || is_set(format!("load.strategy.{}", former.name()));
    let (name, settings) = (scenario.load.strategy.name(), scenario.load.strategy.settings());
    for former in scenario.load.alternatives.strategies().into_iter().filter(was_chosen) {
        let mut dropped = former.changed_settings();
        let kept = dropped.keys().filter(|key| settings.get(*key) == dropped.get(*key)).join(", ");
        if !kept.is_empty() && former.name() != name {
            announce_once(&format!("note: `{name}` keeps these settings of `{}`: {kept}", former.name()));
        }
        dropped.retain(|key, value| settings.get(key) != Some(value) && !is_set(format!("load.strategy.{name}.{key}")));
        if !dropped.is_empty() {
            let keys = dropped.keys().join(", ");
            announce_once(&format!("note: `{name}` does not take over these settings of `{}`: {keys}", former.name()));
        }
    }
}

/// Whether the workload `kv` has weights for other operations, and puts only because nothing gives their weight.
fn has_unasked_puts(scenario: &Scenario, source: &Source, overrides: &[Override]) -> bool {
    let is_mixed = scenario.load.workload_settings().weights().iter().filter(|(_, weight)| *weight > 0).count() > 1;
    let lacks_put = |document: Value| Some(document.get("load")?.get("workload")?.get("kv")?.get("put").is_none());
    is_mixed && document(source, overrides).ok().and_then(lacks_put) == Some(true)
}

/// The value as TOML, or else as a string: spans and rates then need no quotes within those of the shell.
fn value_of(text: &str) -> Value {
    let parsed = toml::from_str::<Table>(&format!("value = {text}")).ok();
    // A line break within the text could have added keys.
    let value = parsed.filter(|table| table.len() == 1).and_then(|mut table| table.remove("value"));
    value.unwrap_or_else(|| text.into())
}

/// Reads a scenario, applies the overrides in their order, and checks what comes out.
pub(super) fn load(source: &Source, overrides: &[Override], adjust: impl FnOnce(&mut Scenario)) -> Result<Scenario, ScenarioError> {
    // A mistake in the file itself is shown there.
    let original = source.scenario()?;
    let strategy_in_file = original.load.strategy.name();
    let mut scenario = if overrides.is_empty() { original.clone() } else { overridden(source, overrides)? };
    // A time that the user has typed means just that, and the scenario's other times must stay in proportion to it.
    if cause(overrides, "time_scale").is_none() && overrides.iter().any(Override::sets_time) {
        scenario.time_scale = None;
    }
    // The file's expectation is about its own strategy, and another one is usually meant to fix that.
    if cause(overrides, "expect").is_none() && scenario.load.strategy.name() != strategy_in_file {
        scenario.expect = None;
    }
    adjust(&mut scenario);
    validate(&scenario).map_err(|problem| explain(problem, &scenario, source, overrides))?;
    // A replaced stock is not saved, and the saved scenario must be read back the same.
    if scenario.dataset.tickets.is_some() {
        scenario.dataset.stock = Dataset::default().stock;
    }
    announce_side_effects(source, &original, &scenario, overrides);
    // A lesson's rounds change the strategy on purpose.
    if !scenario.has_rounds() {
        announce_strategy_settings(strategy_in_file, &scenario, overrides);
    }
    if has_unasked_puts(&scenario, source, overrides) {
        announce_once(
            "note: the load also has plain puts, because their weight is 1 by default; to leave them out, set load.workload.kv.put=0",
        );
    }
    Ok(scenario)
}

/// The scenario with the overrides, whether or not its values make sense together.
pub(super) fn unchecked(source: &Source, overrides: &[Override]) -> Result<Scenario, ScenarioError> {
    // A mistake in the file itself is shown there.
    source.scenario()?;
    overridden(source, overrides)
}

/// Turns a problem into an error that points at its cause, which is either a flag or a line of the file.
fn explain(mut problem: Problem, scenario: &Scenario, source: &Source, overrides: &[Override]) -> ScenarioError {
    if let Some(too_short) = scenario.too_short().filter(|_| scenario.load.fans.is_some()) {
        problem.help = Some(format!("choose an earlier time, or spread the fans over {} or longer with --over", too_short.enough));
    } else if let Some(too_short) = scenario.too_short() {
        let enough = too_short.enough;
        let has_fault_flags = overrides.iter().any(|flag| flag.phrase().is_some());
        if let Some(flag) = cause(overrides, "load.duration").filter(|_| !has_fault_flags) {
            // `--no-faults` cannot be combined with `--fault random`.
            let may_drop_faults = too_short.fits_without_faults && !overrides.iter().any(|flag| flag.is_typed_for("random_faults"));
            let alternative = if may_drop_faults { ", or add --no-faults to run without the faults" } else { "" };
            let error = ScenarioError::new(format!("{flag} is too short for this scenario: {}", too_short.reason));
            return error.help(Some(format!("use --duration {enough} or longer{alternative}")));
        }
        problem.help.get_or_insert_with(|| format!("choose an earlier time, or set load.duration to \"{enough}\" or longer"));
    }
    let flag = cause(overrides, &problem.path);
    if let Some(phrase) = flag.and_then(Override::phrase) {
        return phrase.locate(problem);
    }
    match flag {
        Some(flag) => ScenarioError::new(format!("{flag}: {}", describe_problem(&problem))).help(flag.advice_to_vary().or(problem.help)),
        None if overrides.is_empty() => source.locate(problem),
        // The value is in the file, but it may be valid without the overrides.
        None => {
            let changed = format!("the scenario was changed by {}", all(overrides));
            let help = if let Some(help) = &problem.help { format!("{help} ({changed})") } else { changed };
            source.locate(problem.help(help))
        }
    }
}

/// The scenario with the overrides, when their types are right.
pub(super) fn document(source: &Source, overrides: &[Override]) -> Result<Value, ScenarioError> {
    let mut document = Value::Table(toml::from_str(&source.text).map_err(|error| ScenarioError::new(error.message()))?);
    // Overrides use the name `buyers`, which must replace the file's value under either name.
    if let Some(load) = document.get_mut("load").and_then(Value::as_table_mut)
        && let Some(clients) = load.remove("clients")
    {
        load.insert("buyers".to_owned(), clients);
    }
    overrides.iter().try_for_each(|change| change.apply(&mut document))?;
    Ok(document)
}

fn overridden(source: &Source, overrides: &[Override]) -> Result<Scenario, ScenarioError> {
    let text = toml::to_string(&document(source, overrides)?)
        .map_err(|error| ScenarioError::new(format!("the overrides do not produce valid TOML: {error}")))?;
    let changed = DeTable::parse(&text).map_err(|error| ScenarioError::new(error.message()))?;
    deserialize(changed.get_ref()).map_err(|mistake| {
        let flag = cause(overrides, &mistake.key());
        let advice = flag.filter(|_| !mistake.is_unknown_key()).and_then(Override::advice_to_vary);
        let flags = flag.map_or_else(|| all(overrides), ToString::to_string);
        ScenarioError::new(format!("{flags}: {mistake}")).help(advice.or_else(|| mistake.help()))
    })
}

/// The last override that has to do with `path`.
fn cause<'a>(overrides: &'a [Override], path: &str) -> Option<&'a Override> {
    overrides.iter().rfind(|change| related(&change.path, path))
}

fn all(overrides: &[Override]) -> String {
    overrides.iter().map(ToString::to_string).unique().join(" ")
}

/// Whether one path is the other or leads to it.
fn related(left: &str, right: &str) -> bool {
    left.split('.').zip(right.split('.')).all(|(left, right)| left == right)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_of_another_choice_selects_that_choice() {
        for section in super::super::keys::sections() {
            assert_eq!(CHOICES.iter().any(|choice| section.path.ends_with(choice)), section.is_choice, "{}", section.path);
        }
        let workload = |set: &str| super::super::load("kv", &[set.to_owned()]).unwrap().load.workload.name();
        assert_eq!(["load.workload.coordination.names=1", "load.workload.kv.put=2"].map(workload), ["coordination", "kv"]);
    }

    #[test]
    fn paths_are_related_when_one_leads_to_the_other() {
        assert!(related("load", "load.buyers"));
        assert!(related("load.buyers", "load"));
        assert!(!related("load.buyers", "load.duration"));
        assert!(!related("load", "loads"));
    }
}
