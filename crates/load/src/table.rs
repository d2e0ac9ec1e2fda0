//! The table of workloads, with one line for each.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;

use super::shop::ShopSettings;
use super::workload::{RandomWeights, WorkloadSettings};

/// Defines the `Workload` enum and its methods from the table. The shop has no line, because a scenario has no `load.workload.shop`
/// table: the shop's settings are keys of `[load]` itself.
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
            /// The names of the workloads that [`generate`](Self::generate) can choose, apart from the shop.
            pub fn generated() -> impl Iterator<Item = &'static str> {
                [$(($name, $percent)),*].into_iter().filter(|(_, percent)| *percent > 0).map(|(name, _)| name)
            }

            /// The name of the workload in a scenario.
            pub fn name(&self) -> &'static str {
                match self {
                    Self::Shop => "shop",
                    $(Self::$workload(_) => $name,)*
                }
            }

            /// Chooses a workload by its percentage in the table, and generates random settings for it. The shop gets the remainder.
            pub fn generate(random: &mut Generator<'_>) -> Self {
                let mut weights = RandomWeights::sample(random);
                let roll = random.number(0..100_u32);
                let mut cumulative_percent = 0;
                $(
                    cumulative_percent += $percent;
                    if roll < cumulative_percent {
                        return Self::$workload($settings::generate(random, &mut weights));
                    }
                )*
                Self::Shop
            }

            /// Returns a copy of this workload's settings, or `shop` if this workload is the shop.
            pub(crate) fn settings<'a>(&self, shop: ShopSettings<'a>) -> Box<dyn WorkloadSettings + 'a> {
                match self {
                    Self::Shop => Box::new(shop),
                    $(Self::$workload(settings) => Box::new(settings.clone()),)*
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
