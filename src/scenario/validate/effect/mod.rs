//! Refuses a setting of the user's that the run would ignore.
//!
//! This is not part of `validate`, which also reads the scenarios that runs have stored. Only what the user wrote or typed is refused: a
//! built-in scenario must work with any flags, and a flag such as `--no-faults` exists to make parts of a scenario idle.

mod metrics;
mod needs;
mod table;
#[cfg(test)]
mod tests;

use std::path::Path;

use ticketcd_base::settings::problem::Problem;
use ticketcd_history::run_dir::RunDir;
use ticketcd_testbed::fault::Aim;
use toml::Value;

pub(in crate::scenario) use self::metrics::measurable;
use self::needs::{BUYERS, Need};
use self::table::ROWS;
use crate::scenario::fans::KEYS_OF_BUYERS;
use crate::scenario::implied::value_at;
use crate::scenario::types::{Inject, ScheduledFault, Strategy, Workload};
use crate::scenario::{HUNT_PREFIX, Override, Scenario, ScenarioError, Source, describe_problem, overrides};

/// What sends the load of a run. Drivers only divide the load of `Buyers` or a `Workload` among processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario) enum Sender {
    /// ticketcd's buyers, with a built-in strategy.
    Buyers,
    /// The same buyers, with the user's purchase script.
    Script,
    /// The clients of any workload but the shop.
    Workload,
    /// ticketcd's buyers, who order from the user's web shop.
    WebShop,
    /// The user's program, on its own.
    Program,
}

impl Sender {
    /// `is_exec` says that the command runs a program of the user's.
    pub(in crate::scenario) fn of(scenario: &Scenario, is_exec: bool) -> Self {
        // The dry run of `run` also describes a scenario that only `exec` can run.
        let hits_program = |inject: &Inject| matches!(inject.aim(), Aim::Instances(_)) && !scenario.can_hit_buyers(inject);
        let is_for_exec = !scenario.program.is_default() && scenario.faults.iter().any(|fault| hits_program(&fault.inject));
        if scenario.shop.is_some() {
            Self::WebShop
        } else if is_exec || is_for_exec {
            Self::Program
        } else if scenario.load.workload != Workload::Shop {
            Self::Workload
        } else if matches!(scenario.load.strategy, Strategy::Command(_)) {
            Self::Script
        } else {
            Self::Buyers
        }
    }

    /// Why it ignores a key that other senders read, and what to do instead.
    fn excuse(self, key: &str) -> (&'static str, &'static str) {
        match self {
            Self::Program => (
                "your program generates the load under `exec`",
                "remove it, and configure your program instead; to send ticketcd's buyers to a web shop, add a [shop] table",
            ),
            Self::WebShop => (
                "a web shop's buyers only send it orders over HTTP, from one process and as one user each",
                "remove it; to make buyers share users, set dataset.users below load.buyers",
            ),
            _ if key.starts_with("program.") => {
                ("only `ticketcd exec` runs a program", "remove it, or use `ticketcd exec SCENARIO -- COMMAND`")
            }
            Self::Workload => ("this workload does not sell tickets", "remove it, or remove load.workload to run the ticket shop"),
            Self::Buyers | Self::Script => ("these buyers do not use it", "remove it"),
        }
    }
}

/// Fails at the first setting of the user's that has no effect on `scenario`, which is what the source and the overrides resulted in.
pub(in crate::scenario) fn check(scenario: &Scenario, is_exec: bool, source: &Source, overrides: &[Override]) -> Result<(), ScenarioError> {
    let sender = Sender::of(scenario, is_exec);
    let settings = Settings::read(source, overrides, scenario)?;
    let measured = (0..scenario.objectives.len()).try_for_each(|index| measurable(scenario, sender, index));
    let problem = settings.first_ignored(scenario, sender).or_else(|| settings.first_replaced(scenario)).or(measured.err());
    let Some(problem) = problem else { return Ok(()) };
    Err(match settings.flags_for(&problem.path).last() {
        Some(flag) => ScenarioError::new(format!("{flag}: {}", describe_problem(&problem))).help(problem.help),
        None => source.locate(problem),
    })
}

/// The settings of a scenario, and where they come from.
struct Settings<'a> {
    source: &'a Source,
    overrides: &'a [Override],
    /// The source's text with the overrides.
    document: Value,
    /// What that means, before the command has adjusted it.
    given: Scenario,
    /// What the text means without the overrides. `None` unless the user wrote it.
    own_file: Option<Scenario>,
}

impl<'a> Settings<'a> {
    fn read(source: &'a Source, overrides: &'a [Override], result: &Scenario) -> Result<Self, ScenarioError> {
        let file = source.scenario()?.with_listing(result.dataset.listing().cloned());
        let is_generated = file.name.starts_with(HUNT_PREFIX) || is_saved_by_a_run(Path::new(&source.name_or_path));
        Ok(Self {
            source,
            overrides,
            document: overrides::document(source, overrides)?,
            given: overrides::unchecked(source, overrides)?,
            own_file: (source.is_users_own() && !is_generated).then_some(file),
        })
    }

    fn first_ignored(&self, scenario: &Scenario, sender: Sender) -> Option<Problem> {
        let is_idle = |key: &&str| self.lacks(key, &BUYERS, |scenario| (BUYERS.holds)(scenario, sender), scenario);
        if let Some(key) = KEYS_OF_BUYERS.into_iter().filter(|key| !self.is_duration_of_crowd(key)).find(is_idle) {
            return Some(no_effect(key, BUYERS.lack, BUYERS.remedy));
        }
        let background = with_background_load(scenario);
        for (key, row) in ROWS.iter().flat_map(|row| row.keys.iter().map(move |key| (key.trim_end_matches(".*"), row))) {
            if !row.readers.contains(&sender) && self.is_set(key) && (self.is_typed(key) || self.is_in_own_file(key)) {
                let (reason, help) = sender.excuse(key);
                return Some(no_effect(key, reason, help));
            }
            let Some(need) = row.need else { continue };
            if self.lacks(key, need, |scenario| (need.holds)(scenario, sender), scenario) {
                return Some(no_effect(key, need.lack, need.remedy));
            }
            // The background clients' workload has the same keys.
            let Some(of_workload) = key.strip_prefix("load.workload.").filter(|_| background.is_some()) else { continue };
            let key = format!("load.background.workload.{of_workload}");
            let holds = |scenario: &Scenario| with_background_load(scenario).is_none_or(|load| (need.holds)(&load, Sender::Workload));
            if self.lacks(&key, need, holds, scenario) {
                return Some(no_effect(&key, need.lack, need.remedy));
            }
        }
        self.unselected_alternative(scenario).or_else(|| self.leases_of_buyers(scenario, sender))
    }

    /// Whether this is the duration that a run saves with its crowd, in a copy of that file.
    fn is_duration_of_crowd(&self, key: &str) -> bool {
        let fits_crowd = |Scenario { load, .. }: &Scenario| load.fans.as_ref().is_some_and(|fans| fans.duration() == load.duration);
        key == "load.duration" && !self.is_typed(key) && self.own_file.as_ref().is_some_and(fits_crowd)
    }

    /// Whether the user has set a key whose need is not met.
    fn lacks(&self, key: &str, need: &Need, holds: impl Fn(&Scenario) -> bool, scenario: &Scenario) -> bool {
        // The setting may be meant for another variant of a matrix.
        let is_varied = |flag: &Override| flag.is_varied() && !flag.states(key) && need.keys.iter().any(|other| flag.states(other));
        if holds(scenario) || self.overrides.iter().any(is_varied) || !self.is_set(key) {
            return false;
        }
        self.is_typed(key) || (self.is_in_own_file(key) && !self.own_file.as_ref().is_some_and(holds) && !self.is_copied(key))
    }

    /// A file may hold settings for strategies that other runs select, but a flag is meant for this run.
    fn unselected_alternative(&self, scenario: &Scenario) -> Option<Problem> {
        const KEY: &str = "load.alternatives";
        let selects = scenario.has_rounds() || self.overrides.iter().any(|flag| flag.states("load.strategy"));
        let is_typed = self.overrides.iter().any(|flag| flag.is_typed_for(KEY) && !flag.is_off());
        (is_typed && !selects).then(|| no_effect(KEY, "no flag selects another strategy", "select it with --strategy"))
    }

    /// `lose_responses` shares its keys with the faults that hit only a program's instances.
    fn leases_of_buyers(&self, scenario: &Scenario, sender: Sender) -> Option<Problem> {
        let waits_for_leases = |fault: &ScheduledFault| matches!(&fault.inject, Inject::LoseResponses(lose) if lose.0.plus_lease_ttl);
        let index = self.given.faults.iter().position(waits_for_leases).filter(|_| scenario.faults.iter().any(waits_for_leases))?;
        let key = format!("fault.{index}.inject.lose_responses.plus_lease_ttl");
        let is_users = self.is_typed(&key) || self.own_file.is_some();
        let has_instances = matches!(sender, Sender::Program | Sender::WebShop);
        (is_users && !has_instances).then(|| no_effect(&key, "it counts only the leases of a program's instances", "raise `for` instead"))
    }

    /// The first flag whose value the command has replaced with one of its own.
    fn first_replaced(&self, scenario: &Scenario) -> Option<Problem> {
        let mut flags =
            self.overrides.iter().filter(|flag| flag.is_typed_for("load.") && flag.states(flag.path()) && !flag.is_off()).peekable();
        flags.peek()?;
        let given = self.given.to_table();
        let result = scenario.to_table();
        let is_replaced =
            |key: &&str| value_at(&given, key).is_some_and(|value| !value.is_table() && value_at(&result, key) != Some(value));
        let key = flags.map(Override::path).find(is_replaced)?;
        Some(no_effect(key, "this command, or another of its flags, replaces the setting", "remove it"))
    }

    /// The flags that the user has typed for this key, for a part of it or for a table around it.
    fn flags_for(&self, key: &'a str) -> impl Iterator<Item = &'a Override> {
        self.overrides.iter().filter(move |flag| flag.is_typed_for("") && flag.states(key))
    }

    fn is_typed(&self, key: &str) -> bool {
        self.flags_for(key).next().is_some()
    }

    fn is_in_own_file(&self, key: &str) -> bool {
        self.own_file.is_some() && self.in_source(key).is_some()
    }

    fn in_source(&self, key: &str) -> Option<Value> {
        self.source.written(key).or_else(|| self.source.written("load.clients").filter(|_| key == "load.buyers"))
    }

    /// Whether the file is a copy of a built-in scenario, and has this value from there.
    fn is_copied(&self, key: &str) -> bool {
        let name = &self.given.name;
        Source::is_built_in(name) && Source::find(name).is_ok_and(|original| original.written(key) == self.source.written(key))
    }

    /// Whether the key asks for anything. A resolved scenario lists every default, and a flag can undo another setting only with the default.
    fn is_set(&self, key: &str) -> bool {
        let Some(value) = self.document.as_table().and_then(|document| value_at(document, key)) else { return false };
        if overrides::is_off(value) {
            return false;
        }
        let without = overrides::unchecked(self.source, &[self.overrides, &[Override::unset(key)]].concat());
        if !without.is_ok_and(|without| without == self.given) {
            return true;
        }
        let flags: Vec<&Override> = self.flags_for(key).collect();
        let may_undo = flags.len() > 1 || self.in_source(key).is_some();
        flags.last().is_some_and(|flag| flag.is_for(key) && !flag.is_off() && (!may_undo || value.as_bool() == Some(true)))
    }
}

fn no_effect(key: &str, reason: &str, help: &str) -> Problem {
    Problem::new(key, format!("this setting would have no effect, because {reason}")).help(help)
}

/// The scenario with its background clients in the place of its buyers.
fn with_background_load(scenario: &Scenario) -> Option<Scenario> {
    Some(Scenario { load: scenario.load.background_load()?, ..scenario.clone() })
}

/// Whether a run, or `shrink`, has written the scenario at this path. It then also has the idle settings of a built-in scenario.
fn is_saved_by_a_run(path: &Path) -> bool {
    let run = RunDir::new(path.with_file_name(""));
    let is_shrunk = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("shrunk-"));
    (is_shrunk || path.file_name() == run.scenario().file_name()) && run.run_info().is_file()
}
