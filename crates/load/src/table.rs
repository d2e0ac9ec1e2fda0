//! The table of workloads: one line for each.

use std::ops::Deref;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;

use super::shop::ShopSettings;
use super::workload::WorkloadSettings;

/// Makes the type in which a scenario writes workloads. The shop has no line: it is the default, and its settings are keys of `load`.
macro_rules! workloads {
    ($($(#[$doc:meta])* $name:literal => $module:ident :: $settings:ident as $workload:ident, $percent:literal percent of hunts;)*) => {
        $(pub use super::$module::$settings;)*

        /// The workload to run.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum Workload {
            /// Sells tickets, as configured by `load.mix` and `load.strategy`.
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
            pub fn generated() -> impl Iterator<Item = &'static str> {
                [$(($name, $percent)),*].into_iter().filter(|(_, percent)| *percent > 0).map(|(name, _)| name)
            }

            pub fn name(&self) -> &'static str {
                match self {
                    Self::Shop => "shop",
                    $(Self::$workload(_) => $name,)*
                }
            }

            /// A random workload with random settings: see [`WorkloadSettings::generate`].
            pub fn generate(generator: &mut Generator<'_>, weights: [u32; 7]) -> Self {
                let generated = generator.number(0..100_u32);
                let mut percent = 0;
                $(
                    percent += $percent;
                    if generated < percent {
                        return Self::$workload($settings::generate(generator, weights));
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
    /// Imitates the storage layer of a Kubernetes API server.
    "kubernetes" => kubernetes::KubernetesSettings as Kubernetes, 15 percent of hunts;
    /// Writes and reads plain keys, like etcd's own `benchmark` tool. The settings are named after that tool's flags.
    "kv" => kv::KvSettings as Kv, 15 percent of hunts;
    /// Sends every kind of KV, watch and lease request, with random options, to a few contended keys. Use it to test correctness, not to
    /// measure latency.
    "api" => api::ApiSettings as Api, 25 percent of hunts;
    /// Sends requests as users whose roles and permissions keep changing. Requires `cluster.auth`.
    "auth" => auth::AuthSettings as Auth, 0 percent of hunts;
    /// Uses the lock and election APIs, with some clients that give up waiting.
    "coordination" => coordination::CoordinationSettings as Coordination, 0 percent of hunts;
}
