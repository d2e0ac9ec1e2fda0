//! The table of purchase strategies: one line for each.

use std::ops::Deref;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use ticketcd_history::names::{CheckName, StrategyName};

use super::strategy::{Retry, StrategyGenerator, StrategySettings};

/// Makes the types in which a scenario writes strategies.
macro_rules! strategies {
    ($($name:literal => $module:ident :: $settings:ident as $strategy:ident,)*) => {
        $(pub use super::$module::$settings;)*

        /// A purchase strategy and its settings. To use a strategy with its default settings, give just its name.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub enum Strategy {
            $(
                #[serde(rename = $name)]
                #[doc = concat!("See [`", stringify!($settings), "`](super::", stringify!($settings), ").")]
                #[schemars(description = "")]
                $strategy($settings),
            )*
        }

        impl Strategy {
            /// The names of all strategies, as in scenarios and on the command line.
            pub const NAMES: &'static [&'static str] = &[$($name),*];

            /// The strategy with this name and default settings. None for an unknown name, and for a strategy with a setting
            /// that has no default.
            pub fn with_defaults(name: &str) -> Option<Self> {
                match name {
                    $($name => defaults().map(Self::$strategy),)*
                    _ => None,
                }
            }

            /// The strategy with this name and random settings, if it has defaults.
            pub fn generate(name: &str, generator: &mut StrategyGenerator<'_>) -> Option<Self> {
                match name {
                    $($name => $settings::generate(generator).map(Self::$strategy),)*
                    _ => None,
                }
            }

            /// Its name as a type.
            pub fn kind(&self) -> StrategyName {
                match self {
                    $(Self::$strategy(_) => StrategyName::$strategy,)*
                }
            }

            /// Its name.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$strategy(_) => $name,)*
                }
            }
        }

        impl Deref for Strategy {
            type Target = dyn StrategySettings;

            fn deref(&self) -> &Self::Target {
                match self {
                    $(Self::$strategy(settings) => settings,)*
                }
            }
        }

        /// Settings for strategies other than the scenario's own. They apply when you select one of those strategies with `--strategy NAME`
        /// or in a matrix.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields, default)]
        pub struct Alternatives {
            $(
                #[doc = concat!("Settings of `", $name, "`.")]
                #[serde(rename = $name, skip_serializing_if = "Option::is_none")]
                pub $module: Option<$settings>,
            )*
        }

        impl Alternatives {
            /// Every strategy that has settings here.
            pub fn strategies(&self) -> Vec<Strategy> {
                let strategies = [$(self.$module.clone().map(Strategy::$strategy)),*];
                strategies.into_iter().flatten().collect()
            }

            /// The same, with the settings that every other strategy would take over from `own` if it has none here.
            #[must_use]
            pub fn filled_from(&self, own: &Strategy) -> Self {
                Self {
                    $($module: self.$module.clone().or_else(|| if own.name() == $name { None } else { serde_json::from_value(own.settings_shared_with($name).into()).ok() }),)*
                }
            }
        }
    };
}

strategies! {
    "naive" => naive::NaiveSettings as Naive,
    "optimistic" => optimistic::OptimisticSettings as Optimistic,
    "lock" => lock::LockSettings as Lock,
    "fenced-lock" => fenced_lock::FencedLockSettings as FencedLock,
    "batched" => batched::BatchedSettings as Batched,
    "seats" => seats::SeatsSettings as Seats,
    "naive-seats" => naive_seats::NaiveSeatsSettings as NaiveSeats,
    "sharded" => sharded::ShardedSettings as Sharded,
    "hold" => hold::HoldSettings as Hold,
    "quoted" => quoted::QuotedSettings as Quoted,
    "two-step" => two_step::TwoStepSettings as TwoStep,
    "command" => command::CommandSettings as Command,
}

/// The settings of a scenario that names the strategy only. None when there is a setting that has no default.
fn defaults<Settings: serde::de::DeserializeOwned>() -> Option<Settings> {
    serde_json::from_str("{}").ok()
}

impl Strategy {
    /// The names of the strategies with default settings: all that a scenario can name without settings.
    pub fn names_with_defaults() -> Vec<&'static str> {
        Self::NAMES.iter().copied().filter(|name| Self::with_defaults(name).is_some()).collect()
    }

    /// The checks that may report violations on a correct etcd, because the strategy is unsafe. None when it is safe.
    pub fn checks_it_may_fail(&self) -> &'static [CheckName] {
        self.kind().checks_it_may_fail(self.retry() == Retry::Blind)
    }

    /// Its settings by their keys in a scenario.
    pub fn settings(&self) -> Map<String, Value> {
        json!(self)[self.name()].as_object().cloned().unwrap_or_default()
    }

    /// The settings that differ from its defaults. A script has no defaults, and its settings say nothing about another strategy.
    pub fn changed_settings(&self) -> Map<String, Value> {
        let Some(defaults) = Self::with_defaults(self.name()).as_ref().map(Self::settings) else { return Map::new() };
        self.settings().into_iter().filter(|(key, value)| defaults.get(key) != Some(value)).collect()
    }

    /// The changed settings that the named strategy also accepts.
    pub fn settings_shared_with(&self, name: &str) -> Map<String, Value> {
        let is_accepted = |(key, value): &(String, Value)| serde_json::from_value::<Self>(json!({ name: { key: value } })).is_ok();
        self.changed_settings().into_iter().filter(is_accepted).collect()
    }
}

impl Alternatives {
    /// Whether no strategy has settings here.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenarios_and_results_use_the_same_names() {
        assert_eq!(Strategy::NAMES, StrategyName::NAMES);
    }
}
