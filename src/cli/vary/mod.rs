//! `--vary` and `--with`: the settings that a matrix varies, and what each variant changes in the scenario.

mod setting;

use std::cmp::Reverse;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use itertools::Itertools;
use ticketcd_report::matrix::VariedSetting;

use super::Failure;
use crate::scenario::{Override, Scenario};
use setting::Setting;
pub(super) use setting::full_key;

#[derive(Args)]
struct Typed {
    /// Compare several values of a scenario key or an etcd flag. Examples are cluster.election_timeout=1s,5s and
    /// --snapshot-count=100,10000. The scenario runs once with each value, and the result is one table. The value `off` switches an
    /// optional setting off, `on` keeps the scenario's own value, and `default` leaves the setting out. Repeat this flag to run every
    /// combination
    #[arg(long, value_name = "KEY=A,B", allow_hyphen_values = true)]
    vary: Vec<String>,
    /// Change another setting in step with the preceding --vary. It needs the same number of values, as in --vary
    /// cluster.election_timeout=1s,5s --with cluster.heartbeat_interval=100ms,500ms. You can repeat this flag
    #[arg(long, value_name = "KEY=A,B", allow_hyphen_values = true)]
    with: Vec<String>,
}

/// The `--vary` and `--with` flags in the order in which they were typed, which clap's derive macro would lose.
#[derive(Default)]
pub(super) struct VaryFlags(Vec<(&'static str, String)>);

const VARY: &str = "--vary";
const WITH: &str = "--with";

impl FromArgMatches for VaryFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let Typed { vary, with } = Typed::from_arg_matches(matches)?;
        let placed = |flag: &'static str, texts: Vec<String>| {
            let positions = matches.indices_of(flag.trim_start_matches('-')).into_iter().flatten();
            positions.zip(texts).map(move |(position, text)| (position, flag, text))
        };
        Ok(Self(placed(VARY, vary).chain(placed(WITH, with)).sorted().map(|(_, flag, text)| (flag, text)).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for VaryFlags {
    fn augment_args(command: Command) -> Command {
        Typed::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Typed::augment_args_for_update(command)
    }
}

/// The most combinations that `--vary` may make. More would take hours, and nobody could read their table.
const VARIANTS_MAX: usize = 100;

impl VaryFlags {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any of the flags names a key that begins like this.
    pub(super) fn varies(&self, prefix: &str) -> bool {
        self.0.iter().any(|(_, text)| full_key(text.split('=').next().unwrap_or_default()).starts_with(prefix))
    }

    /// Every combination of the values. The first `--vary` changes most slowly. Without the flag, there is one that changes nothing.
    pub(super) fn variations(&self) -> Result<Vec<Variation>, Failure> {
        let axes = self.axes()?;
        if axes.iter().map(Vec::len).fold(1, usize::saturating_mul) > VARIANTS_MAX {
            return Err(Failure::Usage(format!(
                "--vary makes {} variants, but the limit is {VARIANTS_MAX}; use fewer values, or use {WITH} for settings that change together",
                axes.iter().map(Vec::len).join(" × ")
            )));
        }
        let combine = |before: Vec<Variation>, axis: &Vec<Vec<Setting>>| {
            let combined = before.iter().cartesian_product(axis);
            combined.map(|(Variation(groups), group)| Variation(groups.iter().chain([group]).cloned().collect())).collect()
        };
        Ok(axes.iter().fold(vec![Variation::default()], combine))
    }

    /// The steps of each `--vary`. A step is one of its values, followed by the matching value of each `--with`.
    fn axes(&self) -> Result<Vec<Vec<Vec<Setting>>>, Failure> {
        let mut axes: Vec<Vec<Vec<Setting>>> = Vec::new();
        for (flag, text) in &self.0 {
            let wrong = |reason: String| Failure::Usage(format!("{flag} {text}: {reason}"));
            let settings = Setting::parse_list(flag, text).map_err(wrong)?;
            if let Some(twice) = axes.iter().flatten().flatten().find(|known| settings.iter().any(|setting| setting.key == known.key)) {
                return Err(wrong(format!("{} is varied twice; put all of its values into one flag", twice.key)));
            }
            match axes.last_mut() {
                _ if *flag == VARY => axes.push(settings.into_iter().map(|setting| vec![setting]).collect()),
                None => return Err(wrong(format!("{WITH} must follow the {VARY} whose values it goes with"))),
                Some(steps) if steps.len() != settings.len() => {
                    let (own, needed) = (settings.len(), steps.len());
                    return Err(wrong(format!("it has {own} values, but the {VARY} before it has {needed}; give both the same number")));
                }
                Some(steps) => steps.iter_mut().zip(settings).for_each(|(step, setting)| step.push(setting)),
            }
        }
        Ok(axes)
    }
}

/// What one variant changes: for each `--vary`, its setting followed by the settings that change with it.
#[derive(Clone, Default)]
pub(super) struct Variation(Vec<Vec<Setting>>);

impl Variation {
    fn settings(&self) -> impl Iterator<Item = &Setting> {
        self.0.iter().flatten()
    }

    /// The changes to scenario keys.
    pub(super) fn overrides(&self) -> Vec<Override> {
        let ordered = self.settings().sorted_by_key(|setting| setting.removed_entry().map(Reverse));
        // Removing an entry renumbers the entries behind it, so list entries are removed last, and from the end.
        ordered.filter_map(Setting::to_override).collect()
    }

    /// Makes the changes that are not plain overrides, such as those to etcd's flags.
    pub(super) fn adjust(&self, scenario: &mut Scenario) {
        self.settings().for_each(|setting| setting.adjust(scenario));
    }

    /// Fails if `off` or `on` would be an untrue label for the resulting scenario.
    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), Failure> {
        self.settings().try_for_each(|setting| setting.check(scenario)).map_err(Failure::Usage)
    }

    /// The keys and values, as a matrix records them.
    pub(super) fn described(&self) -> impl Iterator<Item = VariedSetting> {
        self.settings().map(|setting| VariedSetting { key: setting.key.clone(), value: setting.label.clone() })
    }

    /// The parts of the variant's directory name, such as `election_timeout-5s`.
    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|group| group.first()).map(Setting::name)
    }
}

#[cfg(test)]
mod tests;
