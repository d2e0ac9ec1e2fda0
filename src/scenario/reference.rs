//! The reference of all keys as a page of Markdown: `docs/reference/scenario-reference.md`.

use itertools::Itertools;
use toml::Value;

use super::in_toml;
use super::keys::{Key, Kind, Section, sections};

/// Values that so many keys have are explained once, before the tables.
const COMMON_MIN: usize = 3;

const HEAD: &str = "\
# Scenario reference

Every key of a scenario file. `ticketcd schema reference` prints this page from the types; the [guide](../guides/writing-scenarios.md)
explains how the keys work together, and [scenario.schema.json](scenario.schema.json) serves editors.

A time is written `\"250ms\"`, `\"8s\"`, `\"1.5s\"` or `\"2m\"`. For a choice, set exactly one variant, as a dotted key
(`arrivals.poisson = { rate = \"60%\" }`) or, when it has a name only, as text (`popularity = \"uniform\"`).
`ticketcd scenario show NAME --resolved` prints the value of every key of a scenario.
";

pub fn reference() -> String {
    let sections = sections();
    let common = common(&sections);
    let mut page = HEAD.to_owned();
    page.push_str("\nThese values occur in many tables:\n\n| value | meaning |\n|---|---|\n");
    page.extend(common.iter().map(|(value, meaning)| format!("| {value} | {meaning} |\n")));
    for section in sections {
        page.push_str(&format!("\n{}\n{}\n\n", heading(&section), section.description));
        if section.is_choice {
            page.push_str("Exactly one of these keys is written.\n\n| key | value | meaning |\n|---|---|---|\n");
        } else {
            page.push_str("| key | value | default | meaning |\n|---|---|---|---|\n");
        }
        page.extend(section.keys.iter().map(|key| row(key, section.is_choice, &common)));
    }
    page
}

fn heading(section: &Section) -> String {
    match section.path.as_str() {
        "" => "## The file\n".to_owned(),
        path => format!("{} `{path}`\n", if path.contains(['.', '[']) { "###" } else { "##" }),
    }
}

/// The values of a key that need an explanation, and the explanations.
fn explained(key: &Key) -> Vec<(String, String)> {
    let Kind::Plain(words) = &key.kind else { return Vec::new() };
    match words.split_once(": ") {
        Some((word, meaning)) if word != "list of" => vec![(word.to_owned(), meaning.to_owned())],
        _ => key.choices.iter().map(|(name, description)| (format!("`\"{name}\"`"), description.clone())).collect(),
    }
}

/// The explained values that many keys have, each once.
fn common(sections: &[Section]) -> Vec<(String, String)> {
    let all = sections.iter().flat_map(|section| &section.keys).flat_map(explained);
    let counts = all.clone().counts();
    all.unique().filter(|value| counts[value] >= COMMON_MIN).collect()
}

fn row(key: &Key, is_choice: bool, common: &[(String, String)]) -> String {
    let default = match (&key.default, &key.kind) {
        _ if key.is_required => "required".to_owned(),
        (Some(default), Kind::Plain(_) | Kind::Choice | Kind::As(_)) => format!("`{}`", in_toml(Value::try_from(default))),
        (_, Kind::Table) if key.default.is_some() => "see its section".to_owned(),
        (_, Kind::List) | (Some(_), _) => "empty".to_owned(),
        (None, _) => "not set".to_owned(),
    };
    let explained = explained(key);
    let is_common = !explained.is_empty() && explained.iter().all(|value| common.contains(value));
    let mut meaning = key.description.clone();
    for (name, description) in key.choices.iter().filter(|_| !is_common) {
        meaning.push_str(&if description.is_empty() { format!(" `\"{name}\"`.") } else { format!(" `\"{name}\"`: {description}") });
    }
    let meaning = meaning.replace('|', "\\|");
    let Key { path, name, .. } = key;
    let value = match &key.kind {
        Kind::Plain(_) if is_common => explained.iter().map(|(value, _)| value).join(" or "),
        // Also within a list: "list of: target".
        Kind::Plain(words) => {
            common.iter().fold(words.clone(), |words, (value, meaning)| words.replace(&format!("{value}: {meaning}"), value))
        }
        Kind::Table => format!("table, see `{path}`"),
        Kind::Choice => format!("choice, see `{path}`"),
        Kind::List => format!("list of tables, see `{path}[]`"),
        Kind::As(original) => format!("as `{original}`"),
    };
    let cells = if is_choice { value } else { format!("{value} | {default}") };
    format!("| `{name}` | {cells} | {meaning} |\n")
}
