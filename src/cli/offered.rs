//! Values that completions and the help offer for a flag or an argument. Any other value is parsed, and refused, as without them.

use std::ffi::OsStr;
use std::str::FromStr;

use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use clap::{Arg, Command, Error};
use itertools::Itertools;
use ticketcd_base::settings::nearest;
use ticketcd_judge::checks::check_names;
use ticketcd_judge::known_bugs::KNOWN_BUGS;
use ticketcd_report::expectation::Expectation;
use ticketcd_shop::shop::purchase::Strategy;
use ticketcd_synth::Mutation;

use crate::scenario;

/// A parser, and the values that are offered for it.
#[derive(Clone)]
pub(super) struct Offered<P> {
    parser: P,
    values: fn() -> Vec<String>,
}

impl<P: TypedValueParser> TypedValueParser for Offered<P> {
    type Value = P::Value;

    fn parse_ref(&self, command: &Command, argument: Option<&Arg>, value: &OsStr) -> Result<Self::Value, Error> {
        self.parser.parse_ref(command, argument, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new((self.values)().into_iter().map(PossibleValue::new)))
    }
}

fn text(values: fn() -> Vec<String>) -> Offered<StringValueParser> {
    Offered { parser: StringValueParser::new(), values }
}

/// The name of a built-in scenario, or the path of another.
pub(super) fn scenario() -> Offered<StringValueParser> {
    text(|| scenario::library().iter().map(|embedded| embedded.name.to_owned()).collect())
}

/// The name of a lesson, or the path of another.
pub(super) fn lesson() -> Offered<impl TypedValueParser<Value = String>> {
    let parser = |name: &str| {
        if scenario::lesson_names().any(|lesson| lesson == name) || scenario::Source::is_name_or_path(name) {
            return Ok(name.to_owned());
        }
        let hint = nearest(name, scenario::lesson_names()).map(|near| format!("Did you mean `{near}`? ")).unwrap_or_default();
        Err(format!("there is no such lesson. {hint}The lessons are {}", scenario::lesson_names().join(", ")))
    };
    Offered { parser, values: || scenario::lesson_names().map(str::to_owned).collect() }
}

/// The name of a purchase strategy.
pub(super) fn strategy() -> Offered<StringValueParser> {
    text(|| Strategy::NAMES.iter().map(|name| (*name).to_owned()).collect())
}

/// A verdict, or a violation that a check reports.
pub(super) fn verdict() -> Offered<impl TypedValueParser<Value = Expectation>> {
    let values = || {
        let checks = check_names().into_iter().map(|check| format!("violation:{}", check.replace('_', "-")));
        ["pass", "violation", "unknown", "objective_missed", "invalid", "program_failed"]
            .map(str::to_owned)
            .into_iter()
            .chain(checks)
            .collect()
    };
    Offered { parser: Expectation::from_str, values }
}

pub(super) fn mutation() -> Offered<StringValueParser> {
    text(|| Mutation::all().map(|mutation| mutation.name().to_owned()).chain(["list".to_owned()]).collect())
}

pub(super) fn synthetic_strategy() -> Offered<StringValueParser> {
    text(|| ticketcd_synth::Strategy::ALL.map(|strategy| strategy.name().to_owned()).into())
}

/// A known etcd bug that a canary shows, by the parser of its flag.
pub(super) fn canary<P>(parser: P) -> Offered<P> {
    let values = || KNOWN_BUGS.iter().filter(|bug| bug.no_canary.is_none()).map(|bug| bug.name.to_owned()).collect();
    Offered { parser, values }
}

/// A known issue of etcd, by the parser of its flag. Those that findings are recognised as are offered, because no release is without them.
pub(super) fn known_issue<P>(parser: P) -> Offered<P> {
    let values = || KNOWN_BUGS.iter().filter(|bug| bug.has_signature()).map(|bug| bug.name.to_owned()).collect();
    Offered { parser, values }
}
