//! The allowed range of each number and time in a scenario. The validation is the only place that knows the ranges, so they are found by
//! giving it a scenario in which one value is out of range.

use itertools::Itertools as _;
use ticketcd_base::settings::units::Span;
use toml::{Table, Value};

use super::Source;
use super::keys::{Key, Kind, Section, ValueType, join};
use super::validate::validate;

/// What the keys at or below a path need, besides their required neighbours, before the validation gets to them.
const PREREQUISITES: [(&str, &str); 6] = [
    ("cluster.memory_mib", "cluster.backend = 'docker'"),
    ("cluster.kubernetes", "cluster.backend = 'kubernetes'"),
    ("cluster.external", "cluster = { backend = 'external', members = 1, external.endpoints = ['http://localhost:2379'] }"),
    ("objective", "objective = [{ below = '1s' }]"),
    ("fault[].inject.congestion", "fault = [{ inject.congestion.loss_percent = 1 }]"),
    ("fault[].inject.partition", "fault = [{ inject.partition.isolate = 'any' }]"),
];

/// A valid value for each required key that is not a number or a time, by its name.
const SAMPLES: &str = "
name = 'sample'
between = ['m1', 'm2']
question = 'Why?'
guesses = ['Because.']
explanation = 'Because.'
run = ['true']
metric = 'purchase.response.p99'
inject.kill.target = 'any'
pool = [{ kill.target = 'any' }]
event.log = 'text'
target = 'any'
on.peers = 'any'
trouble.slow_sync = '1s'
during = 'compact'
request.route = 'GET /'
buy = { request.route = 'POST /', sold = [{ status = 200 }], sold_out = [], refused = [] }
";

/// The allowed values of a key in words, such as `1 to 64`. `None` if it is not a number or a time, or if every value is allowed.
pub(super) fn range_of(key: &Key, sections: &[Section]) -> Option<String> {
    let path = key.path.replace("[]", ".0").replace("load.clients", "load.buyers");
    extremes(key).into_iter().find_map(|value| {
        let scenario = Source::new("", &toml::to_string(&scenario_with(key, value, sections)?).ok()?).scenario().ok()?;
        validate(&scenario).err().filter(|problem| problem.path == path)?.range.map(String::from)
    })
}

/// Values that are likely to be out of range. The schema does not tell how many bits an integer has.
fn extremes(key: &Key) -> Vec<Value> {
    match key.kind {
        Kind::Plain(ValueType::Time) => vec![Span::MAX.to_string().into()],
        Kind::Plain(ValueType::Integer) => [i64::MAX, u32::MAX.into(), u16::MAX.into(), u8::MAX.into(), 0].map(Value::from).into(),
        Kind::Plain(ValueType::Number | ValueType::Rate) => vec![1e12.into()],
        _ => Vec::new(),
    }
}

/// The smallest scenario in which a key has this value.
fn scenario_with(key: &Key, value: Value, sections: &[Section]) -> Option<Table> {
    let samples: Table = toml::from_str(SAMPLES).ok()?;
    let prerequisites = PREREQUISITES.iter().filter(|(path, _)| key.path.starts_with(path)).map(|(_, text)| text).join("\n");
    let mut scenario: Table = toml::from_str(&prerequisites).ok()?;
    let (mut table, mut path) = (&mut scenario, String::new());
    for step in key.path.split('.') {
        let neighbours = &sections.iter().find(|section| section.path == path)?.keys;
        for required in neighbours.iter().filter(|other| (other.is_required || other.path == "fault[].at") && other.name != step) {
            let sample = match required.kind {
                Kind::Plain(ValueType::Time) => "1s".into(),
                Kind::Plain(ValueType::Integer | ValueType::Number | ValueType::Rate) => 1.into(),
                _ => samples.get(&required.name)?.clone(),
            };
            table.entry(&required.name).or_insert(sample);
        }
        path = join(&path, step);
        if path == key.path {
            table.insert(step.to_owned(), value);
            break;
        }
        let inner = match step.strip_suffix("[]") {
            Some(list) => table.entry(list).or_insert(vec![Table::new()].into()).get_mut(0)?,
            None => table.entry(step).or_insert(Table::new().into()),
        };
        table = inner.as_table_mut()?;
    }
    Some(scenario)
}

#[cfg(test)]
mod tests {
    use super::super::keys::sections;
    use super::*;

    #[test]
    fn every_number_and_time_has_a_range_unless_it_has_no_limit() {
        let sections = sections();
        let numbers = sections.iter().flat_map(|section| &section.keys).filter(|key| !extremes(key).is_empty());
        let unlimited = numbers.filter(|key| range_of(key, &sections).is_none()).map(|key| key.path.as_str()).collect_vec();
        assert_eq!(
            unlimited,
            ["load.operations_min", "fault[].inject.compact.keep_revisions"],
            "a new key may need a sample or a prerequisite"
        );
    }
}
