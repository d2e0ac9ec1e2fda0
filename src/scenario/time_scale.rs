//! Running a scenario in slow motion, so that a slow machine does the same work between two faults as a fast one.
//!
//! All times are multiplied by one factor. That keeps their ratios, on which a scenario depends: a partition still outlasts an election,
//! and a client still sends as many requests during it. Rates are divided by the factor for the same reason. Both are found through the
//! schema, so a new setting needs no code here.
//!
//! The factor also stretches ticketcd's own waits and probes (`RunState::stretched`), except on an existing cluster and in load drivers. It
//! does not apply to the lease TTLs of the `api` workload, or to the checks' limits for a stalled watch and a late lease expiry.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as SchemaNode;
use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::types::Arrivals;
use ticketcd_base::settings::units::{Rate, Span};
use ticketcd_testbed::testbed::{Backend, Cluster};
use toml::Value;

use super::Scenario;
use super::types::ScheduledFault;
use super::validate::validate;

static SCHEMA: LazyLock<SchemaNode> = LazyLock::new(super::schema);

/// What the times of a scenario are multiplied by.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum TimeScale {
    /// The factor is measured before the run, and the run records it in place of this.
    Auto,
    Fixed(Factor),
}

#[derive(Debug, thiserror::Error)]
pub enum TimeScaleError {
    #[error("it must be \"auto\" or a number from 1 to {}", Factor::MAX)]
    Malformed,
    #[error("\"auto\" does not apply to a run with objectives, a rate search, timeouts in etcd's flags or a remote cluster; give a number")]
    NotMeasurable,
    #[error("{0}")]
    Invalid(String),
}

impl FromStr for TimeScale {
    type Err = TimeScaleError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            number => number.parse().ok().and_then(Factor::new).map(Self::Fixed).ok_or(TimeScaleError::Malformed),
        }
    }
}

/// A number from 1 to [`Factor::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Factor(f64);

impl Factor {
    pub const ONE: Self = Self(1.0);

    /// Beyond this, an election would outlast the time for which a fault waits for a leader.
    pub const MAX: Self = Self(10.0);

    pub fn new(factor: f64) -> Option<Self> {
        (Self::ONE.0..=Self::MAX.0).contains(&factor).then_some(Self(factor))
    }

    /// Twice as much, or the maximum.
    #[must_use]
    pub fn doubled(self) -> Self {
        Self::new(2.0 * self.0).unwrap_or(Self::MAX)
    }

    /// Rounded to a microsecond, to hide the error of binary fractions.
    pub fn times(self, span: Span) -> Span {
        Span(Duration::from_micros((span.0.as_secs_f64() * self.0 * 1e6).round() as u64))
    }

    /// Slows down a time or a rate. A share of the calibrated rate follows the machine as it is.
    fn apply(self, value: &mut Value) {
        if let Some(span) = value.as_str().and_then(|text| text.parse().ok()) {
            // A longer time would be invalid, and outlasts any run anyway.
            *value = self.times(span).min(Span(SPAN_MAX)).to_string().into();
        } else if let Ok(Rate::PerSecond(rate)) = value.as_str().map_or_else(|| value.to_string().parse(), str::parse) {
            *value = (rate / self.0).into();
        }
    }
}

impl From<Factor> for f64 {
    fn from(factor: Factor) -> Self {
        factor.0
    }
}

impl fmt::Display for Factor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl Scenario {
    /// Whether its factor is still to be measured. This machine's speed says nothing about a cluster elsewhere, and a search for the
    /// highest rate is a benchmark, which must use etcd's real timeouts. Objectives and etcd's flags are not scaled, so the times that
    /// they depend on must not be either.
    pub fn adapts_to_machine(&self) -> bool {
        self.time_scale == Some(TimeScale::Auto)
            && matches!(self.cluster.backend, Backend::Local | Backend::Docker)
            && !matches!(self.load.arrivals, Arrivals::Search(_))
            && self.objectives.is_empty()
            && ["--election-timeout", "--heartbeat-interval"].iter().all(|flag| self.cluster.flag::<String>(flag).is_none())
    }

    /// Replaces the factor that a run has recorded.
    ///
    /// # Errors
    /// When the factor makes a time too long, or is to be measured for a scenario that does not adapt to the machine.
    pub fn set_time_scale(&mut self, scale: TimeScale) -> Result<(), TimeScaleError> {
        self.time_scale = Some(scale);
        if scale == TimeScale::Auto && !self.adapts_to_machine() {
            return Err(TimeScaleError::NotMeasurable);
        }
        validate(self).map_err(|problem| TimeScaleError::Invalid(problem.message))
    }

    /// What its times are multiplied by, as far as that is known.
    pub fn time_factor(&self) -> Factor {
        match self.time_scale {
            Some(TimeScale::Fixed(factor)) => factor,
            Some(TimeScale::Auto) | None => Factor::ONE,
        }
    }

    /// The scenario with the times that a run really uses. It is not for validation, because the limits apply to the times as written.
    pub fn scaled(&self) -> Self {
        self.multiplied(self.time_factor())
    }

    /// Replaces the cluster with one whose times are those of [`Self::scaled`], and turns them back into the times as written.
    pub fn set_scaled_cluster(&mut self, cluster: Cluster) {
        self.cluster = Self { cluster, ..self.clone() }.multiplied(Factor(self.time_factor().0.recip())).cluster;
    }

    /// Faults with real times, as this scenario has to write them.
    pub(super) fn as_written(&self, faults: Vec<ScheduledFault>) -> Vec<ScheduledFault> {
        Self { faults, ..Self::new(&self.name) }.multiplied(Factor(self.time_factor().0.recip())).faults
    }

    fn multiplied(&self, factor: Factor) -> Self {
        if factor == Factor::ONE {
            return self.clone();
        }
        let mut document = Value::Table(Self { time_scale: None, ..self.clone() }.to_table());
        visit_times(&mut document, &[&SCHEMA], &mut |value| factor.apply(value));
        let text = super::in_toml(toml::to_string(&document));
        let scaled =
            super::Source::new(&self.name, &text).scenario().unwrap_or_else(|error| unreachable!("only times have changed: {error}"));
        scaled.with_listing(self.dataset.listing().cloned())
    }

    /// The factor, if the times differ from those in the file.
    pub(super) fn stretch(&self) -> Option<f64> {
        Some(self.time_factor()).filter(|factor| *factor > Factor::ONE).map(f64::from)
    }

    /// The same in a sentence.
    pub fn time_scale_note(&self) -> Option<String> {
        self.stretch().map(ticketcd_report::terms::time_scale_note)
    }
}

/// Whether a value for the key at a dotted path is a time or a rate, or contains one.
pub(super) fn sets_time(path: &str, value: &Value) -> bool {
    let enclose = |inner: Value, step: &str| match step.parse::<usize>() {
        Ok(_) => Value::Array(vec![inner]),
        Err(_) => Value::Table([(step.to_owned(), inner)].into_iter().collect()),
    };
    let mut is_found = false;
    visit_times(&mut path.rsplit('.').fold(value.clone(), enclose), &[&SCHEMA], &mut |_| is_found = true);
    is_found
}

/// Visits every time and rate in a value that fits one of these schemas.
fn visit_times(value: &mut Value, schemas: &[&'static SchemaNode], visit: &mut dyn FnMut(&mut Value)) {
    let schemas: Vec<_> = schemas.iter().flat_map(|schema| alternatives(schema)).collect();
    match value {
        Value::Table(table) => {
            for (key, value) in table {
                let of_key: Vec<_> = schemas.iter().filter_map(|schema| schema["properties"].get(key)).collect();
                visit_times(value, &of_key, visit);
            }
        }
        Value::Array(list) => {
            let of_items: Vec<_> = schemas.iter().filter_map(|schema| schema.get("items")).collect();
            for item in list {
                visit_times(item, &of_items, visit);
            }
        }
        _ if schemas.iter().any(|schema| matches!(schema["$ref"].as_str(), Some("#/$defs/Span" | "#/$defs/Rate"))) => visit(value),
        _ => {}
    }
}

/// A schema, and all that it refers to or offers as choices.
fn alternatives(schema: &'static SchemaNode) -> Vec<&'static SchemaNode> {
    let referred = schema["$ref"].as_str().and_then(|path| SCHEMA.pointer(path.strip_prefix('#')?));
    let choices = ["oneOf", "anyOf", "allOf"].into_iter().filter_map(|keyword| schema[keyword].as_array()).flatten();
    referred.into_iter().chain(choices).flat_map(alternatives).chain([schema]).collect()
}

impl Serialize for TimeScale {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Auto => serializer.serialize_str("auto"),
            Self::Fixed(Factor(factor)) => serializer.serialize_f64(*factor),
        }
    }
}

impl<'de> Deserialize<'de> for TimeScale {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TimeScaleVisitor)
    }
}

struct TimeScaleVisitor;

impl Visitor<'_> for TimeScaleVisitor {
    type Value = TimeScale;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "\"auto\" or a number from 1 to {}", Factor::MAX)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<TimeScale, E> {
        (text == "auto").then_some(TimeScale::Auto).ok_or_else(|| self.rejected(format_args!("{text:?}")))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<TimeScale, E> {
        Factor::new(number).map(TimeScale::Fixed).ok_or_else(|| self.rejected(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<TimeScale, E> {
        self.visit_f64(number as f64)
    }
}

impl TimeScaleVisitor {
    fn rejected<E: Error>(&self, value: impl fmt::Display) -> E {
        E::custom(format_args!("{value} is not {}", self as &dyn serde::de::Expected))
    }
}

impl JsonSchema for TimeScale {
    fn schema_name() -> Cow<'static, str> {
        "TimeScale".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["number", "string"], "minimum": Factor::ONE.0, "maximum": Factor::MAX.0, "pattern": "^auto$" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Source, library, load, parse, suite_files, terms};

    fn with(name: &str, settings: &[&str]) -> Scenario {
        load(name, &settings.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap()
    }

    /// Every text that reads as a time, found without the schema.
    fn times(value: &Value) -> Vec<Span> {
        match value {
            Value::Table(table) => table.values().flat_map(times).collect(),
            Value::Array(list) => list.iter().flat_map(times).collect(),
            value => value.as_str().and_then(|text| text.parse().ok()).into_iter().collect(),
        }
    }

    #[test]
    fn every_time_of_the_suite_and_the_demo_follows_the_machine() {
        for file in suite_files().chain(library().iter().filter(|file| file.name.starts_with("demo-"))) {
            let scenario = with(file.name, &[]);
            // That run waits for timers that etcd does not let anybody stretch.
            assert_eq!(scenario.adapts_to_machine(), file.name != "verify-timers", "{}", file.name);
            let scaled = Scenario { time_scale: Some(TimeScale::Fixed(Factor::MAX)), ..scenario.clone() }.scaled();
            let [before, after] = [&scenario, &scaled].map(|scenario| times(&scenario.to_table().into()));
            assert_eq!(before.iter().map(|time| Span(time.0 * 10)).collect::<Vec<_>>(), after, "{}", file.name);
            assert_eq!(scaled.scaled(), scaled);
        }
    }

    #[test]
    fn a_load_of_days_is_scaled_like_a_short_one() {
        assert_eq!(with("kv", &["load.duration=2d", "time_scale=2"]).scaled().load.duration.0, Duration::from_hours(96));
    }

    #[test]
    fn a_rate_slows_down_with_the_times_unless_it_is_a_share() {
        let arrivals = |rate: &str, factor: &str| {
            with("kv", &[&format!("load.arrivals={{ constant = {{ rate = {rate} }} }}"), &format!("time_scale={factor}")])
                .scaled()
                .load
                .arrivals
        };
        assert_eq!(arrivals("100", "4"), arrivals("25", "1"));
        assert_eq!(arrivals("'60%'", "4"), arrivals("'60%'", "1"));
    }

    #[test]
    fn a_scaled_cluster_is_recorded_with_its_times_as_written() {
        let written = with("verify-backlog", &["time_scale=2.75"]);
        let mut recorded = written.clone();
        recorded.set_scaled_cluster(written.scaled().cluster);
        assert_eq!(recorded, written);
    }

    #[test]
    fn bounds_and_texts_are_not_times() {
        let settings = ["time_scale=1.5", "description='2s'", "objective=[{ metric = 'put.response.p99', below = '50ms' }]"];
        let scenario = with("verify-backlog", &settings);
        let scaled = scenario.scaled();
        assert_eq!(scaled.load.timeout, Span::milliseconds(600));
        assert_eq!((scaled.description, scaled.objectives), (scenario.description, scenario.objectives));
    }

    #[test]
    fn a_time_that_the_user_sets_keeps_its_meaning() {
        let adapts = |settings: &[&str]| with("verify-backlog", settings).adapts_to_machine();
        for setting in [
            "load.duration=4800ms",
            "cluster.election_timeout=1s",
            "fault.1.inject.kill.restart_after=1s",
            "fault=[{ at = '1s', inject.move_leader = {} }]",
            "load.arrivals={ constant = { rate = 5 } }",
            "cluster.flags=['--election-timeout=500']",
            "objective=[{ metric = 'outage.write.max', below = '3s' }]",
        ] {
            assert!(!adapts(&[setting]), "{setting}");
        }
        assert!(adapts(&["load.buyers=3", "fault=[]", "cluster.etcd='1s'"]));
        assert!(adapts(&["time_scale=auto", "load.duration=5s"]));
        assert!(!with("quickstart", &[]).adapts_to_machine());
    }

    #[test]
    fn a_budget_counts_the_real_times() {
        let mut adapting = with("verify-backlog", &[]);
        adapting.fit(Span::seconds(600)).unwrap();
        assert!(!adapting.adapts_to_machine());
        let mut slow = with("api", &["time_scale=10"]);
        let Err(crate::scenario::BudgetError::LoadTooLong { load, .. }) = slow.fit(Span::seconds(100)) else { panic!() };
        slow.load.duration = load;
        assert!(slow.scaled().load.duration < Span::seconds(100) && (90..=100).contains(&slow.predicted().as_secs()));
    }

    #[test]
    fn the_record_keeps_the_factor_and_the_report_mentions_it() {
        let scenario = with("verify-backlog", &["time_scale=2.25"]);
        assert_eq!(parse("recorded", &scenario.to_toml()).unwrap(), scenario);
        let mentions = |text: &str| terms("recorded", text).unwrap().amounts.time_scale == Some(2.25);
        assert_eq!([scenario.to_toml(), Source::find("verify-backlog").unwrap().text].map(|text| mentions(&text)), [true, false]);
    }

    #[test]
    fn a_factor_out_of_range_is_rejected() {
        for (value, part) in [("0.5", "from 1 to 10"), ("11", "from 1 to 10"), ("nan", "from 1 to 10"), ("fast", "\"auto\"")] {
            let error = load("api", &[format!("time_scale={value}")]).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
        let error = load("api", &["time_scale=10".to_owned(), "load.duration=1d".to_owned()]).unwrap_err().to_string();
        assert!(error.contains("load.duration"), "{error}");
    }

    #[test]
    fn a_recorded_factor_is_replaced_only_with_one_that_works() {
        let set = |setting, scale: &str| with("api", &["time_scale=2", setting]).set_time_scale(scale.parse()?);
        assert!(set("load.duration=1d", "3").is_ok() && set("load.duration=1d", "auto").is_ok());
        assert!(matches!(set("load.duration=1d", "10"), Err(TimeScaleError::Invalid(_))));
        assert!(matches!(set("load.duration=1d", "nan"), Err(TimeScaleError::Malformed)));
        assert!(matches!(set("cluster.flags=['--election-timeout=2000']", "auto"), Err(TimeScaleError::NotMeasurable)));
    }
}
