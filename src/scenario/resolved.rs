//! A scenario for people to read: with every key that it may have, or with none that it can do without.

use toml::{Table, Value};

use super::Scenario;
use super::keys::{Key, Kind, Section, join, sections};

impl Scenario {
    /// The whole scenario for people: every key with its value, the settings that `--strategy` would take for each strategy
    /// included. A key without a value is named in a comment. Reading it gives the same run.
    pub fn to_resolved_toml(&self) -> String {
        let mut filled = self.clone();
        filled.load.alternatives = self.load.alternatives.filled_from(&self.load.strategy);
        content(&filled.to_table(), "", "", &sections())
    }

    /// The scenario without the keys that have their default. Reading it gives the same scenario.
    pub fn to_short_toml(&self) -> String {
        let text = |table: &Table| content(table, "", "", &[]);
        let is_same = |table: &Table| super::parse(&self.name, &text(table)).is_ok_and(|read| read == *self);
        text(&pruned(self.to_table(), &is_same))
    }

    /// This goes through the text, because `Table::try_from` would compile a second serializer for every type of a scenario.
    pub(super) fn to_table(&self) -> Table {
        toml::from_str(&self.to_toml()).unwrap_or_else(|error| unreachable!("a scenario is written as valid TOML: {error}"))
    }
}

/// A table without the keys, at any depth, that it means the same without.
fn pruned(mut table: Table, is_same: &dyn Fn(&Table) -> bool) -> Table {
    for (name, value) in table.clone() {
        table.remove(&name);
        let with = |inner: &Table| table.clone().into_iter().chain([(name.clone(), inner.clone().into())]).collect();
        let needed = match value {
            _ if is_same(&table) => continue,
            Value::Table(inner) => pruned(inner, &|inner| is_same(&with(inner))).into(),
            value => value,
        };
        table.insert(name, needed);
    }
    table
}

/// The content of a table. `header` is how TOML names it, `path` how the sections do.
fn content(table: &Table, header: &str, path: &str, sections: &[Section]) -> String {
    let (below, plain): (Vec<_>, Vec<_>) = table.iter().partition(|(_, value)| is_section(value));
    let mut text: String = plain.iter().map(|(name, value)| format!("{} = {value}\n", key(name))).collect();
    text.push_str(&unset(table, path, sections));
    for (name, value) in below {
        let header = join(header, &key(name));
        let path = join(path, name);
        if let Value::Table(table) = value {
            // A table that only holds one other table, such as a chosen strategy, needs no header of its own.
            if !is_choice(table) || !unset(table, &path, sections).is_empty() {
                text.push_str(&format!("\n[{header}]\n"));
            }
            text.push_str(&content(table, &header, &path, sections));
        }
        for entry in value.as_array().into_iter().flatten().filter_map(Value::as_table) {
            text.push_str(&format!("\n[[{header}]]\n{}", content(entry, &header, &format!("{path}[]"), sections)));
        }
    }
    text
}

/// A key as TOML writes it. The labels of a pod may have dots and slashes.
fn key(name: &str) -> String {
    let is_bare = !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-".contains(letter));
    if is_bare { name.to_owned() } else { Value::from(name).to_string() }
}

/// Comments that name the keys of a table that have no value.
fn unset(table: &Table, path: &str, sections: &[Section]) -> String {
    let path = match sections.iter().flat_map(|section| &section.keys).find(|key| key.path == path) {
        Some(Key { kind: Kind::As(original), .. }) => original,
        _ => path,
    };
    let Some(section) = sections.iter().find(|section| section.path == path && !section.is_choice) else { return String::new() };
    // The scenario's own strategy has no settings beside those that it runs with.
    let is_unset = |key: &&Key| !table.contains_key(&key.name) && (path != "load.alternatives" || key.name == "command");
    section.keys.iter().filter(is_unset).map(|key| format!("# {} is not set: {}\n", key.name, key.description)).collect()
}

/// Whether a value is written under a header of its own.
fn is_section(value: &Value) -> bool {
    match value {
        // A list of choices is read more easily in one place.
        Value::Array(entries) => entries.iter().all(Value::is_table) && !entries.iter().filter_map(Value::as_table).all(is_choice),
        value => value.is_table(),
    }
}

fn is_choice(table: &Table) -> bool {
    table.len() == 1 && table.values().all(Value::is_table)
}
