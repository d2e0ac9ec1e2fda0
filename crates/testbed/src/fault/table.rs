//! The table of faults: one line for each.

use std::ops::Deref;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::names::FaultKind;

use super::definition::Fault;

/// Makes the enum of all faults, in which a scenario writes one.
macro_rules! faults {
    ($($name:literal => $module:ident :: $fault:ident,)*) => {
        /// The fault to inject.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub enum Inject {
            $(
                #[serde(rename = $name)]
                #[doc = concat!("See [`", stringify!($fault), "`](super::", stringify!($fault), ").")]
                #[schemars(description = "")]
                $fault(super::$module::$fault),
            )*
        }

        $(pub use super::$module::$fault;)*

        impl Inject {
            /// The names of all faults, as scenarios write them.
            pub const NAMES: &'static [&'static str] = &[$($name),*];

            /// Its kind, as the history records it.
            pub fn kind(&self) -> FaultKind {
                match self {
                    $(Self::$fault(_) => FaultKind::$fault,)*
                }
            }

            /// Its name, as scenarios write it.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$fault(_) => $name,)*
                }
            }
        }

        impl Deref for Inject {
            type Target = dyn Fault;

            fn deref(&self) -> &Self::Target {
                match self {
                    $(Self::$fault(fault) => fault,)*
                }
            }
        }
    };
}

faults! {
    "kill" => process_faults::Kill,
    "terminate" => process_faults::Terminate,
    "pause" => process_faults::Pause,
    "restart" => process_faults::Restart,
    "partition" => partition::Partition,
    "latency" => link_faults::Latency,
    "black_hole" => link_faults::BlackHole,
    "reset" => link_faults::Reset,
    "crash_loop" => process_faults::CrashLoop,
    "slow_cpu" => process_faults::SlowCpu,
    "disconnect" => process_faults::Disconnect,
    "replace" => upgrade::Replace,
    "cluster_version" => upgrade::ClusterVersion,
    "congestion" => link_faults::Congestion,
    "hold_messages" => link_faults::HoldMessages,
    "disk" => disk::Disk,
    "power_loss" => power_loss::PowerLoss,
    "move_leader" => membership::MoveLeader,
    "new_disk" => membership::NewDisk,
    "save_snapshot" => restore::SaveSnapshot,
    "restore" => restore::Restore,
    "force_new_cluster" => restore::ForceNewCluster,
    "crash_points" => crash_points::CrashPoints,
    "pause_instance" => instance_faults::PauseInstance,
    "kill_instance" => instance_faults::KillInstance,
    "cut_instance" => instance_faults::CutInstance,
    "lose_responses" => instance_faults::LoseResponses,
    "break_watches" => instance_faults::BreakWatches,
    "compact" => maintenance::Compact,
    "defragment" => maintenance::Defragment,
    "recover_nospace" => maintenance::RecoverNospace,
    "corrupt" => corruption::Corrupt,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenarios_and_results_use_the_same_names() {
        assert_eq!(Inject::NAMES, FaultKind::NAMES);
    }
}
