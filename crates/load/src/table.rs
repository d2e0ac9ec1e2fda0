//! The table of workloads: one line for each.

use std::ops::Deref;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::draws::Draws;

use super::shop::ShopSettings;
use super::workload::WorkloadSettings;

/// Makes the type in which a scenario writes workloads. The shop has no line: it is the default, and its settings are keys of `load`.
macro_rules! workloads {
    ($($(#[$doc:meta])* $name:literal => $module:ident :: $settings:ident as $workload:ident, $percent:literal percent of hunts;)*) => {
        $(pub use super::$module::$settings;)*

        /// What the load does.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum Workload {
            /// Sells tickets, after `load.mix` and with `load.strategy`.
            #[default]
            Shop,
            $(
                $(#[$doc])*
                #[serde(rename = $name)]
                $workload($settings),
            )*
        }

        impl Workload {
            /// The names of the workloads that hunts draw beside the shop.
            pub fn drawn() -> impl Iterator<Item = &'static str> {
                [$(($name, $percent)),*].into_iter().filter(|(_, percent)| *percent > 0).map(|(name, _)| name)
            }

            pub fn name(&self) -> &'static str {
                match self {
                    Self::Shop => "shop",
                    $(Self::$workload(_) => $name,)*
                }
            }

            /// A random workload with random settings: see [`WorkloadSettings::draw`].
            pub fn draw(draws: &mut Draws<'_>, weights: [u32; 7]) -> Self {
                let drawn = draws.number(0..100_u32);
                let mut percent = 0;
                $(
                    percent += $percent;
                    if drawn < percent {
                        return Self::$workload($settings::draw(draws, weights));
                    }
                )*
                Self::Shop
            }
        }

        impl Deref for Workload {
            type Target = dyn WorkloadSettings;

            fn deref(&self) -> &Self::Target {
                match self {
                    Self::Shop => &ShopSettings,
                    $(Self::$workload(settings) => settings,)*
                }
            }
        }
    };
}

workloads! {
    /// Does what the storage of a Kubernetes API server does.
    "kubernetes" => kubernetes::KubernetesSettings as Kubernetes, 15 percent of hunts;
    /// Writes and reads plain keys, as etcd's own `benchmark` does: the settings have the names of its flags.
    "kv" => kv::KvSettings as Kv, 15 percent of hunts;
    /// Sends every kind of request of the KV, watch and lease services, with random options, on a few contended keys. It tests
    /// correctness; its latencies mean little.
    "api" => api::ApiSettings as Api, 25 percent of hunts;
    /// Sends requests as users whose roles and permissions change all the time. It needs `cluster.auth`.
    "auth" => auth::AuthSettings as Auth, 0 percent of hunts;
    /// Uses the lock and election services, with waiters that give up.
    "coordination" => coordination::CoordinationSettings as Coordination, 0 percent of hunts;
}
