//! Every key that a scenario may have, from the JSON Schema of its types: what the reference, the resolved form and the help of
//! an error are made of.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use itertools::Itertools;
use serde_json::Value;

/// A key of a scenario file.
pub struct Key {
    /// Its table and its name: `load.strategy.hold.ttl`. An entry of a list is `fault[]`.
    pub path: String,
    /// Its name within the table.
    pub name: String,
    pub description: String,
    pub kind: Kind,
    /// Its value when it is left out, if it has one.
    pub default: Option<Value>,
    /// Whether it must be written.
    pub is_required: bool,
    /// The values that it may have, with what they mean, when they are named.
    pub choices: Vec<(String, String)>,
}

/// What the value of a key is.
pub enum Kind {
    /// A value that has no keys of its own.
    Plain(ValueType),
    /// A table whose keys are listed under its path.
    Table,
    /// A table of which exactly one key is written; the keys are listed under its path.
    Choice,
    /// A list of tables whose keys are listed under its path and `[]`.
    List,
    /// Anything that is listed at another path.
    As(String),
}

/// The type of a plain value. It is displayed as its name in the reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueType {
    Boolean,
    Integer,
    Number,
    Text,
    Time,
    Rate,
    /// The bound of an objective.
    Bound,
    /// One or more members.
    Target,
    TimeScale,
    /// Text for all members, or for each of them.
    PerMember,
    /// One of the key's named values.
    Choice,
    /// A table with keys of the user's choice.
    Table,
    List(Box<ValueType>),
    /// A list of what is described at another path.
    ListAs(String),
}

impl ValueType {
    /// How to write a value, if the type's name does not say that. For a list, this is about its entries.
    pub(super) fn explanation(&self) -> Option<&'static str> {
        match self {
            Self::Rate => Some("operations per second, or a percentage such as `\"60%\"`"),
            Self::Target => {
                Some("`leader`, `follower`, `any`, `minority`, `majority`, `all`, a member such as `m1`, or in a fault a list of members")
            }
            Self::List(entry) => entry.explanation(),
            _ => None,
        }
    }
}

impl fmt::Display for ValueType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Boolean => "`true` or `false`",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::Text => "text",
            Self::Time => "time",
            Self::Rate => "rate",
            Self::Bound => "number, with or without a unit",
            Self::Target => "target",
            Self::TimeScale => "`auto`, or a number from 1 to 10",
            Self::PerMember => "text, or a list with one for each member",
            Self::Choice => "choice",
            Self::Table => "table",
            Self::List(entry) => return write!(formatter, "list of: {entry}"),
            Self::ListAs(path) => return write!(formatter, "list of: {path}"),
        })
    }
}

/// A table of a scenario, with its keys in the order of the reference.
pub struct Section {
    /// Its path; empty for the top level.
    pub path: String,
    pub description: String,
    /// Whether exactly one of its keys is written.
    pub is_choice: bool,
    pub keys: Vec<Key>,
}

/// Tables that are listed before or after others; the rest is in alphabetical order.
const FIRST: [&str; 8] = ["name", "description", "expect", "cluster", "dataset", "buyers", "strategy", "at"];
const LAST: [&str; 8] = ["alternatives", "background", "load", "objective", "known", "fault", "random_faults", "inject"];

/// Every table of a scenario.
pub fn sections() -> Vec<Section> {
    let schema = super::schema();
    let mut walk = Walk { definitions: &schema["$defs"], expanded: Vec::new(), sections: Vec::new() };
    walk.table("", &schema, "A scenario file.");
    walk.sections
}

/// The paths of all keys, lists without an index: `load.strategy.hold.ttl`.
pub(super) fn paths() -> BTreeSet<String> {
    static PATHS: LazyLock<BTreeSet<String>> =
        LazyLock::new(|| sections().into_iter().flat_map(|section| section.keys).map(|key| key.path).collect());
    PATHS.clone()
}

/// The named values of a choice, with what they mean.
type Choices = Vec<(String, String)>;

struct Walk<'schema> {
    definitions: &'schema Value,
    /// Definitions that have a section, and its path.
    expanded: Vec<(String, String)>,
    sections: Vec<Section>,
}

impl Walk<'_> {
    fn table(&mut self, path: &str, node: &Value, description: &str) {
        let is_required = |name: &str| node["required"].as_array().is_some_and(|required| required.iter().any(|key| key == name));
        let properties = node["properties"].as_object().into_iter().flatten().sorted_by_key(|(name, _)| (rank(name), *name));
        let at = self.sections.len();
        let keys = properties.map(|(name, property)| self.key(path, name, property, is_required(name))).collect();
        self.sections.insert(at, Section { path: path.to_owned(), description: description.to_owned(), is_choice: false, keys });
    }

    /// A key, and the sections of what is below it.
    fn key(&mut self, table: &str, name: &str, node: &Value, is_required: bool) -> Key {
        let description = description(node).or_else(|| description(&self.resolve(node).0)).unwrap_or_default();
        let (kind, choices) = self.kind(&join(table, name), node, &description);
        let default = node.get("default").filter(|default| !default.is_null()).cloned();
        Key { path: join(table, name), name: name.to_owned(), description, kind, default, is_required, choices }
    }

    /// What a node is, with its named values. Tables in it become sections, which `about` describes where they do not themselves.
    fn kind(&mut self, path: &str, node: &Value, about: &str) -> (Kind, Choices) {
        let (target, definition) = self.resolve(node);
        if let Some(value_type) = type_of_definition(&definition) {
            return (Kind::Plain(value_type), Vec::new());
        }
        if let Some((_, original)) = self.expanded.iter().find(|(name, _)| *name == definition) {
            return (Kind::As(original.clone()), named_choices(&target));
        }
        let about = description(&target).unwrap_or_else(|| about.to_owned());
        let choices = target["oneOf"].as_array().or_else(|| target["anyOf"].as_array());
        if !definition.is_empty() && (has_keys(&target) || choices.is_some_and(|choices| choices.iter().any(has_keys))) {
            self.expanded.push((definition, path.to_owned()));
        }
        if has_keys(&target) {
            self.table(path, &target, &about);
            (Kind::Table, Vec::new())
        } else if let Some(choices) = choices {
            self.choice(path, choices, named_choices(&target), &about)
        } else if let Some(items) = target.get("items") {
            match self.kind(&format!("{path}[]"), items, "") {
                (Kind::Plain(entry), choices) => (Kind::Plain(ValueType::List(Box::new(entry))), choices),
                (Kind::As(original), _) => (Kind::Plain(ValueType::ListAs(original)), Vec::new()),
                _ => (Kind::List, Vec::new()),
            }
        } else {
            (Kind::Plain(json_type(&target)), Vec::new())
        }
    }

    /// One of several: named values, tables with one key, or both.
    fn choice(&mut self, path: &str, choices: &[Value], mut named: Choices, about: &str) -> (Kind, Choices) {
        let plain = choices.iter().filter_map(|choice| choice["enum"].as_array()).flatten().filter_map(Value::as_str);
        named.extend(plain.map(|name| (name.to_owned(), String::new())));
        if let Some(inner) = choices.iter().find(|choice| choice.get("$ref").is_some()) {
            let (kind, choices) = self.kind(path, inner, about);
            named.extend(choices);
            return (kind, named);
        }
        if !choices.iter().any(has_keys) {
            return (Kind::Plain(ValueType::Choice), named);
        }
        let (at, mut keys) = (self.sections.len(), Vec::new());
        for table in choices {
            for (name, property) in table["properties"].as_object().into_iter().flatten() {
                let key = self.key(path, name, property, false);
                keys.push(Key { description: description(table).unwrap_or(key.description), ..key });
            }
        }
        self.sections.insert(at, Section { path: path.to_owned(), description: about.to_owned(), is_choice: true, keys });
        (Kind::Choice, named)
    }

    /// What a node is, with references followed and `null` left out, and the name of its definition; empty for one without.
    fn resolve(&self, node: &Value) -> (Value, String) {
        if let Some(name) = node["$ref"].as_str().and_then(|path| path.strip_prefix("#/$defs/")) {
            return (self.definitions[name].clone(), name.to_owned());
        }
        match node["anyOf"].as_array().map(Vec::as_slice) {
            Some([only, null] | [null, only]) if null["type"] == "null" => self.resolve(only),
            _ => (node.clone(), String::new()),
        }
    }
}

/// The named values of a choice, with what they mean.
fn named_choices(target: &Value) -> Choices {
    let choices = target["oneOf"].as_array().into_iter().flatten();
    choices.filter_map(|choice| Some((choice["const"].as_str()?.to_owned(), description(choice).unwrap_or_default()))).collect()
}

fn has_keys(node: &Value) -> bool {
    node["properties"].is_object()
}

/// The type that one of the schema's definitions stands for, if it is a plain value.
fn type_of_definition(name: &str) -> Option<ValueType> {
    Some(match name {
        "Span" => ValueType::Time,
        "Rate" => ValueType::Rate,
        "Bound" => ValueType::Bound,
        "Target" => ValueType::Target,
        "TimeScale" => ValueType::TimeScale,
        "PerMember" => ValueType::PerMember,
        _ => return None,
    })
}

fn json_type(node: &Value) -> ValueType {
    let kind = &node["type"];
    // What is optional may be null too.
    let kind = kind.as_array().and_then(|kinds| kinds.iter().find(|kind| *kind != "null")).unwrap_or(kind);
    match kind.as_str() {
        Some("integer") => ValueType::Integer,
        Some("number") => ValueType::Number,
        Some("object") => ValueType::Table,
        Some("boolean") => ValueType::Boolean,
        _ => ValueType::Text,
    }
}

fn description(node: &Value) -> Option<String> {
    node["description"].as_str().map(|text| text.replace('\n', " "))
}

fn rank(name: &str) -> usize {
    let first = FIRST.iter().position(|first| *first == name);
    let last = LAST.iter().position(|last| *last == name).map(|position| FIRST.len() + 1 + position);
    first.or(last).unwrap_or(FIRST.len())
}

pub(super) fn join(table: &str, name: &str) -> String {
    if table.is_empty() { name.to_owned() } else { format!("{table}.{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_a_path_and_a_meaning() {
        let paths = paths();
        for path in ["name", "load.strategy.hold.ttl", "load.alternatives.hold", "load.arrivals.spike.peak", "fault[].inject.kill.target"] {
            assert!(paths.contains(path), "{path}: {paths:#?}");
        }
        for key in sections().iter().flat_map(|section| &section.keys) {
            assert!(!key.description.is_empty(), "`{}` has no description", key.path);
        }
    }
}
