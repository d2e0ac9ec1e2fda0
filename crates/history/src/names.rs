//! The names of faults, checks and strategies as types, so that the compiler checks every place that asks for one.
//!
//! Each is stored as its text. A stored run may come from a later version, so a name that this version does not know is kept as `Other`.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::coding::{Input, Output, Recorded};

/// Gives a type that is stored as its text the schema of a string.
#[macro_export]
macro_rules! schema_of_text {
    ($name:ident) => {
        impl schemars::JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                <String as schemars::JsonSchema>::schema_name()
            }

            fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                <String as schemars::JsonSchema>::json_schema(generator)
            }
        }
    };
}

macro_rules! names {
    ($(#[$doc:meta])* $name:ident { $($variant:ident => $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub enum $name {
            $($variant,)*
            /// Any other name. Create it with `from`, which recognises the known ones.
            Other(String),
        }

        impl $name {
            /// The names that this version knows.
            pub const NAMES: &'static [&'static str] = &[$($text),*];

            pub const fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)*
                    Self::Other(text) => text.as_str(),
                }
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                match text {
                    $($text => Self::$variant,)*
                    other => Self::Other(other.to_owned()),
                }
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                text.as_str().into()
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.as_str().to_owned()
            }
        }

        /// The empty name.
        impl Default for $name {
            fn default() -> Self {
                Self::Other(String::new())
            }
        }

        /// Results list names in alphabetical order.
        impl Ord for $name {
            fn cmp(&self, other: &Self) -> Ordering {
                self.as_str().cmp(other.as_str())
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.pad(self.as_str())
            }
        }

        schema_of_text!($name);
    };
}

names! {
    /// A kind of fault or maintenance step, as scenarios write it.
    FaultKind {
        Kill => "kill",
        Terminate => "terminate",
        Pause => "pause",
        Restart => "restart",
        Partition => "partition",
        Latency => "latency",
        BlackHole => "black_hole",
        Reset => "reset",
        CrashLoop => "crash_loop",
        SlowCpu => "slow_cpu",
        Disconnect => "disconnect",
        Replace => "replace",
        ClusterVersion => "cluster_version",
        Congestion => "congestion",
        HoldMessages => "hold_messages",
        Disk => "disk",
        PowerLoss => "power_loss",
        MoveLeader => "move_leader",
        NewDisk => "new_disk",
        SaveSnapshot => "save_snapshot",
        Restore => "restore",
        ForceNewCluster => "force_new_cluster",
        CrashPoints => "crash_points",
        PauseInstance => "pause_instance",
        KillInstance => "kill_instance",
        CutInstance => "cut_instance",
        LoseResponses => "lose_responses",
        BreakWatches => "break_watches",
        Compact => "compact",
        Defragment => "defragment",
        RecoverNospace => "recover_nospace",
        Corrupt => "corrupt",
    }
}

impl FaultKind {
    /// Its name with spaces: `power loss`.
    pub fn in_words(&self) -> String {
        self.as_str().replace('_', " ")
    }

    /// Whether it is a step of an upgrade or a downgrade.
    pub fn changes_release(&self) -> bool {
        matches!(self, Self::Replace | Self::ClusterVersion)
    }
}

impl Recorded for FaultKind {
    fn encode(&self, output: &mut Output) {
        self.to_string().encode(output);
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        String::decode(input).map(Self::from)
    }
}

names! {
    /// A check of the judge, as results and waivers write it.
    CheckName {
        Alarms => "alarms",
        Answers => "answers",
        Authorization => "authorization",
        Authorship => "authorship",
        Availability => "availability",
        Branch => "branch",
        Collectors => "collectors",
        Compaction => "compaction",
        Conservation => "conservation",
        Divergence => "divergence",
        Durability => "durability",
        Errors => "errors",
        Exclusion => "exclusion",
        Holds => "holds",
        Indexes => "indexes",
        Leases => "leases",
        Ledger => "ledger",
        Locks => "locks",
        Logs => "logs",
        Oversell => "oversell",
        Raft => "raft",
        Reads => "reads",
        RealTime => "real_time",
        Recovery => "recovery",
        Refusal => "refusal",
        Replicas => "replicas",
        Responses => "responses",
        Revenue => "revenue",
        Serializable => "serializable",
        Sessions => "sessions",
        Snapshot => "snapshot",
        Watch => "watch",
    }
}

names! {
    /// A purchase strategy. A run without one has the name of its workload or program here.
    StrategyName {
        Naive => "naive",
        Optimistic => "optimistic",
        Lock => "lock",
        FencedLock => "fenced-lock",
        Batched => "batched",
        Seats => "seats",
        NaiveSeats => "naive-seats",
        Sharded => "sharded",
        Hold => "hold",
        Quoted => "quoted",
        TwoStep => "two-step",
        Command => "command",
    }
}

impl StrategyName {
    /// The checks that the strategy may fail on a correct etcd, because it is unsafe. Empty for a safe strategy and for a user's code.
    /// `retries_blindly` is the setting `retry = "blind"`, which makes `optimistic` unsafe.
    pub fn checks_it_may_fail(&self, retries_blindly: bool) -> &'static [CheckName] {
        use CheckName::{Answers, Conservation, Ledger, Locks, Oversell, Refusal, Revenue};
        match self {
            Self::Naive => &[Oversell, Conservation, Revenue, Ledger, Refusal, Answers],
            Self::NaiveSeats => &[Oversell, Conservation, Revenue, Ledger, Answers],
            Self::Lock => &[Oversell, Conservation, Revenue, Ledger, Refusal, Locks, Answers],
            Self::TwoStep => &[Conservation, Revenue, Answers],
            Self::Optimistic if retries_blindly => &[Revenue, Ledger, Answers],
            Self::Optimistic | Self::FencedLock | Self::Batched | Self::Seats | Self::Sharded | Self::Hold | Self::Quoted => &[],
            Self::Command | Self::Other(_) => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_and_unknown_names_are_stored_as_their_text() {
        let text = r#"["power_loss","meteor",""]"#;
        let kinds: [FaultKind; 3] = serde_json::from_str(text).unwrap();
        assert_eq!(kinds, [FaultKind::PowerLoss, FaultKind::Other("meteor".to_owned()), FaultKind::default()]);
        assert_eq!(serde_json::to_string(&kinds).unwrap(), text);
    }

    #[test]
    fn names_are_ordered_by_their_text() {
        assert!([FaultKind::Disk, FaultKind::Kill, "meteor".into(), FaultKind::Pause].is_sorted());
    }
}
