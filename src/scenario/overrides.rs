//! Changes to a scenario on the command line, read as if they stood in the file: `--set key.path=value`, and the flags that are
//! shorthands for keys.

use std::fmt;

use itertools::Itertools;
use ticketcd_base::settings::problem::Problem;
use toml::de::DeTable;
use toml::{Table, Value};

use super::deserializer::deserialize;
use super::validate::validate;
use super::{Scenario, ScenarioError, Source, describe_problem};

/// Keys whose value is one choice of several: setting another choice replaces the one that is there.
const CHOICES: [&str; 5] = ["arrivals", "strategy", "popularity", "inject", "on"];

/// A new value for one key of a scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct Override {
    path: String,
    value: Value,
    /// The flag and its value as the user typed them, for errors to quote.
    typed: Option<String>,
}

/// As the flag that would set it: `--set load.buyers=500`.
impl fmt::Display for Override {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.typed {
            Some(text) => formatter.write_str(text),
            None => write!(formatter, "--set {}={}", self.path, self.value),
        }
    }
}

impl Override {
    /// Sets the key at a dotted `path`. A string stays that string, whatever it contains.
    pub fn new(path: impl Into<String>, value: impl Into<Value>) -> Self {
        Self { path: path.into(), value: value.into(), typed: None }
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

    /// Sets the value in a document. Tables that are not there yet are added.
    fn apply(&self, document: &mut Value) -> Result<(), ScenarioError> {
        let steps: Vec<&str> = self.path.split('.').collect();
        match steps.as_slice() {
            ["load", "strategy"] if self.value.as_str().is_some_and(|name| choose_strategy(document, name).is_some()) => return Ok(()),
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
            let is_replaced = |next: &&str| match &*here {
                Value::Table(table) => !table.contains_key(*next),
                value => value.is_str(),
            };
            if CHOICES.contains(step) && steps.get(index + 1).is_some_and(is_replaced) {
                *here = empty();
            }
        }
        *here = self.value.clone();
        Ok(())
    }
}

fn empty() -> Value {
    Value::Table(Table::new())
}

/// Makes the strategy with this name the scenario's own, with its settings from `load.alternatives`, and keeps the settings of
/// the strategy that it replaces there. None when that is not possible: `load` may be no table.
fn choose_strategy(document: &mut Value, name: &str) -> Option<()> {
    let load = document.as_table_mut()?.entry("load").or_insert_with(empty).as_table_mut()?;
    let own = load.get("strategy").and_then(|strategy| strategy.as_table()?.clone().into_iter().next());
    if own.as_ref().is_some_and(|(own, _)| own == name) {
        return Some(());
    }
    let alternatives = load.entry("alternatives").or_insert_with(empty).as_table_mut()?;
    let chosen = alternatives.remove(name);
    alternatives.extend(own);
    let strategy = match chosen {
        Some(settings) => Value::Table(Table::from_iter([(name.to_owned(), settings)])),
        None => Value::String(name.to_owned()),
    };
    load.insert("strategy".to_owned(), strategy);
    Some(())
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
    let mut scenario = if overrides.is_empty() { original } else { overridden(source, overrides)? };
    adjust(&mut scenario);
    match validate(&scenario) {
        Ok(()) => Ok(scenario),
        Err(problem) => Err(explain(problem, &scenario, source, overrides)),
    }
}

/// Turns a problem into an error that points at its cause, which is either a flag or a line of the file.
fn explain(mut problem: Problem, scenario: &Scenario, source: &Source, overrides: &[Override]) -> ScenarioError {
    if let Some(too_short) = scenario.too_short() {
        let enough = too_short.enough;
        if let Some(flag) = cause(overrides, "load.duration") {
            let alternative = if too_short.fits_without_faults { ", or add --no-faults to run without the faults" } else { "" };
            let error = ScenarioError::new(format!("{flag} is too short for this scenario: {}", too_short.reason));
            return error.help(Some(format!("use --duration {enough} or longer{alternative}")));
        }
        problem.help.get_or_insert_with(|| format!("choose an earlier time, or set load.duration to \"{enough}\" or longer"));
    }
    match cause(overrides, &problem.path) {
        Some(flag) => ScenarioError::new(format!("{flag}: {}", describe_problem(&problem))).help(problem.help),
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
fn overridden(source: &Source, overrides: &[Override]) -> Result<Scenario, ScenarioError> {
    let mut document = Value::Table(toml::from_str(&source.text).map_err(|error| ScenarioError::new(error.message()))?);
    // Overrides use the name `buyers`, which must replace the file's value under either name.
    if let Some(load) = document.get_mut("load").and_then(Value::as_table_mut)
        && let Some(clients) = load.remove("clients")
    {
        load.insert("buyers".to_owned(), clients);
    }
    overrides.iter().try_for_each(|change| change.apply(&mut document))?;
    let text =
        toml::to_string(&document).map_err(|error| ScenarioError::new(format!("the overrides do not produce valid TOML: {error}")))?;
    let changed = DeTable::parse(&text).map_err(|error| ScenarioError::new(error.message()))?;
    deserialize(changed.get_ref()).map_err(|mistake| {
        let flags = cause(overrides, &mistake.key()).unwrap_or_else(|| all(overrides));
        ScenarioError::new(format!("{flags}: {mistake}")).help(mistake.help())
    })
}

/// The last override that has to do with `path`, as it was given.
fn cause(overrides: &[Override], path: &str) -> Option<String> {
    overrides.iter().rfind(|change| related(&change.path, path)).map(ToString::to_string)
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
    use super::related;

    #[test]
    fn paths_are_related_when_one_leads_to_the_other() {
        assert!(related("load", "load.buyers"));
        assert!(related("load.buyers", "load"));
        assert!(!related("load.buyers", "load.duration"));
        assert!(!related("load", "loads"));
    }
}
