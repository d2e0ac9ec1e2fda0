//! The reference of all keys as a page of Markdown: `docs/reference/scenario-reference.md`.

use itertools::Itertools;
use toml::Value;

use super::in_toml;
use super::keys::{Key, Kind, Section, ValueType, sections};
use super::ranges::range_of;

/// A value that at least this many keys share is explained once, before the tables.
const COMMON_MIN: usize = 3;

/// A key that is the same in at least this many sections is described once, before them.
const SHARED_MIN: usize = 6;

const COLUMNS: &str = "| key | value | default | meaning |\n|---|---|---|---|\n";
const CHOICE_COLUMNS: &str = "Set exactly one of these keys.\n\n| key | value | meaning |\n|---|---|---|\n";

/// A key with more named values than this gets a table of them at the end of the page, because they would not fit in a cell.
const INLINE_CHOICES_MAX: usize = 12;

const HEAD: &str = "\
# Scenario reference

This page lists every key that you can set in a scenario file. To learn how the keys work together, read
[Writing scenarios](../guides/writing-scenarios.md). For completion and validation in your editor, use
[scenario.schema.json](../scenario.schema.json). You can print this page with `ticketcd schema reference`.

Write times as `\"250ms\"`, `\"1.5s\"`, `\"2m\"`, `\"8h\"` or `\"7d\"`. Each number and time is listed with its allowed range, which
other settings can narrow. [Limits](limits.md) describes the limits that do not belong to a single key.

Where a key is a choice, set exactly one of its variants. Use a dotted key if the
variant has settings (`arrivals.poisson = { rate = \"60%\" }`), and a string if it is only a name (`popularity = \"uniform\"`).
To see the value of every key in a scenario, including the defaults, run `ticketcd scenario show NAME --resolved`.
";

pub fn reference() -> String {
    let sections = sections();
    let common = common(&sections);
    let mut page = HEAD.to_owned();
    page.push_str("\nSeveral keys share these values:\n\n| value | meaning |\n|---|---|\n");
    page.extend(common.iter().map(|(value, meaning)| format!("| {value} | {meaning} |\n")));
    let rows_of = |section: &Section| {
        section.keys.iter().map(|key| (key.name.clone(), row(key, range_of(key, &sections), section.is_choice, &common))).collect_vec()
    };
    let tables = sections.iter().map(rows_of).collect_vec();
    let counts = tables.iter().flatten().counts();
    let shared = tables.iter().flatten().filter(|row| counts[row] >= SHARED_MIN).unique_by(|(name, _)| name).collect_vec();
    page.push_str(&format!("\n## Shared keys\n\nThese keys mean the same in every section that refers to them.\n\n{COLUMNS}"));
    page.extend(shared.iter().map(|(_, line)| line.as_str()));
    for (index, (section, rows)) in sections.iter().zip(&tables).enumerate() {
        page.push_str(&format!("\n{}", heading(section)));
        if !repeats_its_key(section, &sections) {
            page.push_str(&format!("\n{}\n", section.description));
        }
        let (elsewhere, own): (Vec<_>, Vec<_>) = rows.iter().partition(|row| shared.contains(row));
        if !own.is_empty() {
            if let Some(Section { path, .. }) = tables[..index].iter().position(|earlier| earlier == rows).map(|twin| &sections[twin]) {
                page.push_str(&format!("\nIt takes the same keys as [`{path}`](#{}).\n", anchor(path)));
                continue;
            }
            page.extend(["\n", if section.is_choice { CHOICE_COLUMNS } else { COLUMNS }]);
            page.extend(own.iter().map(|(_, line)| line.as_str()));
        }
        if !elsewhere.is_empty() {
            let names = elsewhere.iter().map(|(name, _)| format!("[`{name}`](#shared-keys)")).join(" and ");
            page.push_str(&format!("\nIt {} {names}.\n", if own.is_empty() { "takes" } else { "also takes" }));
        }
    }
    for key in sections.iter().flat_map(|section| &section.keys).filter(|key| has_many_choices(key)) {
        page.push_str(&format!("\n## Values of `{}`\n\n| value | meaning |\n|---|---|\n", key.path));
        page.extend(key.choices.iter().map(|(name, description)| format!("| `\"{name}\"` | {description} |\n")));
    }
    page
}

/// Whether the row that links to a section has already given its description.
fn repeats_its_key(section: &Section, sections: &[Section]) -> bool {
    let path = section.path.trim_end_matches("[]");
    sections.iter().flat_map(|parent| &parent.keys).any(|key| key.path == path && key.description == section.description)
}

fn anchor(path: &str) -> String {
    path.replace(['.', '[', ']'], "")
}

fn has_many_choices(key: &Key) -> bool {
    key.choices.len() > INLINE_CHOICES_MAX
}

fn heading(section: &Section) -> String {
    match section.path.as_str() {
        "" => "## The file\n".to_owned(),
        path => format!("{} `{path}`\n", if path.contains(['.', '[']) { "###" } else { "##" }),
    }
}

/// The values of a key that need an explanation, and the explanations.
fn explained(key: &Key) -> Vec<(String, String)> {
    let Kind::Plain(value_type) = &key.kind else { return Vec::new() };
    match value_type.explanation() {
        Some(meaning) if !matches!(value_type, ValueType::List(_)) => vec![(value_type.to_string(), meaning.to_owned())],
        _ => key.choices.iter().map(|(name, description)| (format!("`\"{name}\"`"), description.clone())).collect(),
    }
}

/// The explained values that many keys have, each once.
fn common(sections: &[Section]) -> Vec<(String, String)> {
    let all = sections.iter().flat_map(|section| &section.keys).flat_map(explained);
    let counts = all.clone().counts();
    all.unique().filter(|value| counts[value] >= COMMON_MIN).collect()
}

fn row(key: &Key, range: Option<String>, is_choice: bool, common: &[(String, String)]) -> String {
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
    if has_many_choices(key) {
        meaning.push_str(&format!(" See [the list of values](#values-of-{}).", anchor(&key.path)));
    }
    for (name, description) in key.choices.iter().filter(|_| !is_common && !has_many_choices(key)) {
        meaning.push_str(&if description.is_empty() { format!(" `\"{name}\"`.") } else { format!(" `\"{name}\"`: {description}") });
    }
    let meaning = meaning.replace('|', "\\|");
    let Key { path, name, .. } = key;
    let value = match &key.kind {
        Kind::Plain(_) if is_common => explained.iter().map(|(value, _)| value).join(" or "),
        Kind::Plain(value_type) => match value_type.explanation() {
            // A common type is explained once for the whole page, even if this key has a list of it.
            Some(meaning) if !common.iter().any(|(_, common_meaning)| common_meaning == meaning) => format!("{value_type}: {meaning}"),
            _ => value_type.to_string(),
        },
        Kind::Table => format!("[table](#{})", anchor(path)),
        Kind::Choice => format!("[choice](#{})", anchor(path)),
        Kind::List => format!("[list of tables](#{})", anchor(path)),
        Kind::As(original) => format!("as `{original}`"),
    };
    let value = [value].into_iter().chain(range).join(", ");
    let cells = if is_choice { value } else { format!("{value} | {default}") };
    format!("| `{name}` | {cells} | {meaning} |\n")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_repeated_key_is_described_once_and_its_sections_refer_to_it() {
        let page = super::reference();
        for meaning in ["| How long the fault lasts. |", "| The members to affect. |", "| Consistency of the stock reads. |"] {
            assert_eq!(page.matches(meaning).count(), 1, "{meaning}");
        }
        let section = |path: &str| page.split("\n### ").find(|section| section.starts_with(path)).unwrap();
        assert!(section("`fault[].inject.pause`").contains("It takes [`for`](#shared-keys) and [`target`](#shared-keys)."));
        assert!(section("`fault[].inject.terminate`").contains("the same keys as [`fault[].inject.kill`](#faultinjectkill)"));
    }
}
