//! The scenario file: its types, reading it, checking it, describing it. Plain data; nothing here runs anything.
//!
//! A scenario is checked in three steps, and each reports the position of a mistake in the file: it must be TOML (`read`), it must fit
//! the types (`read`), and its values must make sense together (`validate`). Overrides from the command line go through the same steps,
//! and their errors quote the flag.

pub mod configuration;
pub mod keys;
pub mod library;
mod program;
pub mod types;

mod abort_if;
mod added_fault;
mod advice;
mod available;
mod budget;
mod catalogue;
mod crowd_size;
mod deserializer;
mod error;
mod etcd_config;
mod fans;
mod fault_flags;
mod fault_phrase;
mod forecast;
mod implied;
mod mistake;
mod needs;
mod overrides;
mod plan;
mod ranges;
mod read;
mod reference;
mod resolved;
mod run_time;
mod sale;
mod skipping;
mod source;
mod suggestions;
pub mod suite;
mod suite_role;
mod time_scale;
mod too_short;
mod validate;
mod volume;
pub mod waivers;
mod web_shop;

use std::sync::LazyLock;

use sha2::{Digest, Sha256};
use ticketcd_base::settings::limits::EVENTS_MAX;
use ticketcd_history::blob::to_hex;
use ticketcd_history::names::CheckName;
use ticketcd_load::table::Workload;
use ticketcd_report::terms::{Amounts, ProgramTerms, Terms};

pub use abort_if::ConditionError;
pub use available::Unavailable;
pub(crate) use available::WAL;
pub use budget::BudgetError;
pub use catalogue::{describe_catalogue, read_catalogue};
pub use error::{ScenarioError, describe_problem};
pub(crate) use etcd_config::EtcdConfig;
pub(crate) use fans::describe_crowd;
pub(crate) use fault_flags::FaultFlags;
pub use library::{CANARIES, Embedded, LESSON_PREFIX, LESSONS, library, suite_files};
pub use overrides::Override;
pub(crate) use plan::time;
pub use program::RunKind;
pub use reference::reference;
pub(crate) use run_time::RunTime;
pub(crate) use sale::HOLD_MAX;
pub use source::{Source, lesson_names, similar_file};
pub use suggestions::key_called;
pub use types::Scenario;
pub(crate) use volume::{ASSUMED_RATE, Volume};

pub use ticketcd_base::settings::{metric, streams, units};

/// The scenario of the library with this name, or the one in the file at this path, with arguments of `--set` such as
/// `load.buyers=500` applied in their order.
///
/// # Errors
/// When there is no such scenario, when it cannot be read, or when it, or an override, has a key or value that is not allowed or
/// would have no effect.
pub fn load(name_or_path: &str, set: &[String]) -> Result<Scenario, ScenarioError> {
    load_with(name_or_path, &Override::parse_all(set)?)
}

/// The same, with typed overrides.
///
/// # Errors
/// As for [`load`].
pub fn load_with(name_or_path: &str, overrides: &[Override]) -> Result<Scenario, ScenarioError> {
    load_adjusted(name_or_path, overrides, |_| {})
}

/// The same, with an adjustment before it is checked whether its values make sense together.
///
/// # Errors
/// As for [`load`].
pub fn load_adjusted(name_or_path: &str, overrides: &[Override], adjust: impl FnOnce(&mut Scenario)) -> Result<Scenario, ScenarioError> {
    load_for(Use::Run, name_or_path, overrides, adjust)
}

/// Like [`load_adjusted`], for a run with a user's program.
pub(crate) fn load_for_exec(
    name_or_path: &str,
    overrides: &[Override],
    adjust: impl FnOnce(&mut Scenario),
) -> Result<Scenario, ScenarioError> {
    load_for(Use::Exec, name_or_path, overrides, adjust)
}

/// Like [`load_adjusted`], for a scenario that is not run as it is. Any of its settings may therefore still have an effect.
pub(crate) fn load_for_reading(
    name_or_path: &str,
    overrides: &[Override],
    adjust: impl FnOnce(&mut Scenario),
) -> Result<Scenario, ScenarioError> {
    load_for(Use::Reading, name_or_path, overrides, adjust)
}

/// What a command does with a scenario.
#[derive(Clone, Copy, PartialEq)]
enum Use {
    Run,
    Exec,
    Reading,
}

fn load_for(
    purpose: Use,
    name_or_path: &str,
    overrides: &[Override],
    adjust: impl FnOnce(&mut Scenario),
) -> Result<Scenario, ScenarioError> {
    let source = Source::find(name_or_path)?;
    let overrides = fans::unless_buyers_are_wanted(&source, overrides, purpose == Use::Exec);
    let overrides = &implied::applying(&source, &fault_flags::expand(&source, name_or_path, &overrides)?);
    let adjust = |scenario: &mut Scenario| {
        scenario.fit_to_cluster(library().iter().any(|built_in| built_in.name == name_or_path), overrides);
        adjust(scenario);
        scenario.drop_unfitting_extras(overrides);
        scenario.prepare_fans(&source, name_or_path, overrides);
    };
    let mut scenario = overrides::load(&source, overrides, adjust)?.with_catalogue_read(name_or_path, overrides)?;
    sale::refuse_rival_flags(overrides)?;
    fans::refuse_shared_users(&scenario, &source, overrides)?;
    if purpose != Use::Reading {
        validate::effect::check(&scenario, purpose == Use::Exec, &source, overrides)?;
    }
    sale::announce_replaced_stock(&source, &scenario);
    if !source.is_users_own() {
        scenario.fit_to_crowd(&source, overrides);
    }
    if purpose != Use::Exec {
        scenario.fit_users_to_stock(&source, overrides);
    }
    Ok(scenario)
}

/// The scenario in `text`. `origin` is its name in errors: a path, usually. Its catalogue is not read.
///
/// # Errors
/// When it is not TOML, does not fit the types, or does not make sense.
pub fn parse(origin: &str, text: &str) -> Result<Scenario, ScenarioError> {
    overrides::load(&Source::new(origin, text), &[], |_| {})
}

/// The scenario that a run has recorded. A run from before `load.exact_shares` existed did not hold its purchases back.
///
/// # Errors
/// As for [`parse`].
pub(crate) fn parse_recorded(origin: &str, text: &str) -> Result<Scenario, ScenarioError> {
    let mut scenario = parse(origin, text)?;
    if Source::new(origin, text).written("load.exact_shares").is_none() {
        scenario.load.exact_shares = false;
    }
    Ok(scenario)
}

/// The scenarios of the canaries, read once. A test shows that all of them are valid.
pub fn canaries() -> &'static [Scenario] {
    static READ: LazyLock<Vec<Scenario>> = LazyLock::new(|| CANARIES.iter().flat_map(|file| parse(file.name, file.text)).collect());
    &READ
}

/// The JSON Schema of a scenario file, from the types: for editors that complete and check.
pub fn schema() -> serde_json::Value {
    let mut schema = schemars::schema_for!(Scenario);
    schema.insert("title".to_owned(), "A scenario of ticketcd".into());
    let mut schema = schema.to_value();
    // schemars leaves out serde's aliases, and editors would then reject the key.
    let description = "An alias of `buyers`. Set only one of the two.";
    schema["$defs"]["Load"]["properties"]["clients"] = serde_json::json!({ "description": description, "type": "integer", "minimum": 0 });
    schema
}

/// SHA-256 of a scenario's text, in hexadecimal: what a record names its scenario by.
pub fn fingerprint(text: &str) -> String {
    to_hex(&Sha256::digest(text.as_bytes()))
}

/// What the name of every scenario that `hunt` generates begins with.
pub const HUNT_PREFIX: &str = "hunt-";

/// What a run with the scenario in `text` owes, as its report needs it.
///
/// # Errors
/// As for [`parse`].
pub fn terms(origin: &str, text: &str) -> Result<Terms, ScenarioError> {
    // A run may have been started with more events than a shop can hold. It then ended invalid, and its directory must still open.
    let within_limit = |scenario: &mut Scenario| {
        let dataset = &mut scenario.dataset;
        dataset.events = dataset.events.min(EVENTS_MAX);
        dataset.scarce_events = dataset.scarce_events.map(|scarce| scarce.min(EVENTS_MAX - dataset.events));
    };
    let recorded = overrides::load(&Source::new(origin, text), &[], within_limit)?;
    let scenario = recorded.scaled();
    let load = &scenario.load;
    Ok(Terms {
        amounts: Amounts {
            total: load.operations(),
            has_fans: load.fans.is_some(),
            duration: if load.is_open_ended() { None } else { Some(load.duration.0) },
            ends_sold_out: load.ends_sold_out,
            warm_up: load.warm_up.0,
            time_scale: recorded.stretch(),
            needs_random_fault: scenario.random_faults.as_ref().is_some_and(|random| !random.may_miss),
            is_constant: scenario.has_constant_load(),
            may_idle: scenario.has_rounds(),
            may_abort: scenario.objectives.iter().any(|objective| objective.abort),
        },
        wait_bound: recorded.load.wait_bound.map(|bound| bound.0),
        names_buyers: scenario.has_rounds(),
        scenario_sha256: fingerprint(text),
        advice: recorded.advice(),
        is_to_sell: scenario.load.is_to_sell(),
        may_oversell: scenario.name.starts_with(HUNT_PREFIX) && scenario.load.strategy.checks_it_may_fail().contains(&CheckName::Oversell),
        program: ProgramTerms {
            must_exit: scenario.program.must_exit,
            fails_on_warnings: scenario.program.fail_on_warnings,
            restarts: scenario.program.restart,
            accepted: scenario.program.accept.clone(),
        },
        objectives: scenario.objectives,
        known: scenario.known,
        reaches: scenario.reaches,
        arrivals: scenario.load.arrival_model(),
        buyers: scenario.load.clients(),
        in_flight_min: scenario.load.in_flight_min,
        members: scenario.load.members,
        keys_per_txn: if let Workload::Kv(kv) = &scenario.load.workload { kv.keys_per_txn() } else { None },
    })
}

impl Scenario {
    /// Whether it is a lesson in which a class buys.
    pub(crate) fn has_rounds(&self) -> bool {
        self.lesson.as_ref().is_some_and(|lesson| !lesson.rounds.is_empty())
    }

    /// Whether nothing in the scenario changes the load or the cluster over time, so that the rate can settle.
    pub(crate) fn has_constant_load(&self) -> bool {
        let is_constant =
            matches!(self.load.arrivals, types::Arrivals::Closed(_) | types::Arrivals::Constant(_) | types::Arrivals::Poisson(_));
        is_constant && self.faults.is_empty() && self.random_faults.is_none() && !self.load.ends_sold_out && self.load.fans.is_none()
    }

    /// Whether a comparison may lengthen the load until its rate has settled. An existing cluster gets no more load than its owner asked for.
    pub(crate) fn may_await_steady_state(&self) -> bool {
        let is_here = self.cluster.backend.coordinator_site() == ticketcd_testbed::testbed::CoordinatorSite::ThisMachine;
        self.has_constant_load() && self.load.total.is_none() && is_here && !self.cluster.exists()
    }

    /// The whole scenario as TOML, with what was left to defaults written out. Reading it gives the same scenario.
    pub fn to_toml(&self) -> String {
        let text = in_toml(toml::to_string_pretty(self));
        if self.dataset.tickets.is_none() {
            return text;
        }
        // `tickets` replaces `stock`, so editing a saved `stock` would have no effect. Serde cannot skip one field because of another, and
        // a `toml::Table` would lose the order of the keys.
        let stock = self.dataset.stock;
        text.replacen(&format!("\n[dataset.stock]\nmin = {}\nmax = {}\n", stock.min, stock.max), "", 1)
    }
}

/// No value of these types lacks a form in TOML: keys are text, and numbers have at most 32 bits.
fn in_toml<T>(written: Result<T, toml::ser::Error>) -> T {
    written.unwrap_or_else(|error| unreachable!("a scenario has a form in TOML: {error}"))
}

#[cfg(test)]
mod tests;
