//! Faults of the instances of a user's program. The run that has the program carries them out: see [`Instances`].

use std::fmt::Debug;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Footprint;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::units::Span;
use ticketcd_history::fault::{FaultEffect, FaultTarget, InstanceOperation, InstanceRole};
use ticketcd_history::program::Instance;

use super::{Aim, Facts, Fault, FaultExecutor, Injected, Injection, Pending, ResolvedTarget, Scope};

/// The instances of a program, as faults reach them.
pub trait Instances: Debug + Send + Sync {
    /// The `random` number decides where the target leaves a choice.
    fn inject(&self, operation: InstanceOperation, on: OnInstances, random: u64) -> Pending<'_, Injection>;

    /// The target that the history shows for a role.
    fn target(&self, role: InstanceRole) -> FaultTarget {
        FaultTarget::Instances(role)
    }
}

/// Which instances of the program a fault hits, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub struct OnInstances {
    /// The instances to affect: `"holder"`, `"any"`, `"all"`, or a name such as `"i2"`. The holder is the instance with the most locks,
    /// elections and leased keys.
    #[schemars(with = "String", regex(pattern = r"^(holder|any|all|i[1-9][0-9]*)$"))]
    pub target: InstanceTarget,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
    /// Extend the fault by the TTL of the instances' leases, so that the leases expire. Leases longer than 90 s are ignored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plus_lease_ttl: bool,
}

impl OnInstances {
    pub const LEASE_TTL_MAX: Duration = Duration::from_secs(90);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct InstanceTarget(pub InstanceRole);

#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not an instance: write \"holder\", \"any\", \"all\", or one such as \"i2\"")]
pub struct UnknownInstance(String);

impl TryFrom<String> for InstanceTarget {
    type Error = UnknownInstance;

    fn try_from(text: String) -> Result<Self, UnknownInstance> {
        let numbered = || Some(Instance { position: text.strip_prefix('i')?.parse::<u8>().ok()?.checked_sub(1)? });
        let role = match text.as_str() {
            "holder" => Some(InstanceRole::Holder),
            "any" => Some(InstanceRole::Any),
            "all" => Some(InstanceRole::All),
            _ => numbered().map(InstanceRole::Instance),
        };
        role.map(Self).ok_or(UnknownInstance(text))
    }
}

impl From<InstanceTarget> for String {
    fn from(target: InstanceTarget) -> Self {
        match target.0 {
            InstanceRole::Holder => "holder".to_owned(),
            InstanceRole::Any => "any".to_owned(),
            InstanceRole::All => "all".to_owned(),
            InstanceRole::Instance(instance) => instance.name(),
        }
    }
}

/// Declares faults that differ only in their operation, and in the effect that proves it.
macro_rules! instance_faults {
    ($($(#[doc = $doc:literal])* $fault:ident => $operation:ident proved by $effect:ident,)*) => {$(
        $(#[doc = $doc])*
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(transparent)]
        pub struct $fault(pub OnInstances);

        impl Fault for $fault {
            fn check(&self, scope: &Scope<'_>) -> Checked {
                scope.lasts(self.0.lasts)
            }

            fn facts(&self) -> Facts<'_> {
                Facts { aim: Aim::Instances(self.0.target.0), lasts: self.0.lasts.0, needs: &[], footprint: Some(Footprint::NONE) }
            }

            fn inject(&self, executor: FaultExecutor, _: ResolvedTarget) -> Pending<'_, Injected> {
                Box::pin(inject(executor, InstanceOperation::$operation, self.0))
            }

            fn is_proved_by(&self, effect: &FaultEffect) -> bool {
                matches!(effect, FaultEffect::$effect { .. })
            }
        }
    )*};
}

instance_faults! {
    /// Freezes all processes of a program instance (SIGSTOP), and resumes them later (SIGCONT).
    PauseInstance => Pause proved by InstancePaused,
    /// Kills all processes of a program instance (SIGKILL), and restarts the instance later.
    KillInstance => Kill proved by InstanceEnded,
    /// Holds back a program instance's traffic. The holder is cut off just before its next write, so that write arrives late.
    CutInstance => CutOff proved by TrafficStopped,
    /// Lets some writes commit, but drops their responses. A program's instance loses its connection with the response. In a sale, use the
    /// target `"all"`: the buyers then also lose some reads and writes before these reach etcd.
    LoseResponses => LoseResponses proved by ResponsesLost,
    /// Disconnects a program instance, and compacts the revisions that its watches would resume from.
    BreakWatches => BreakWatches proved by WatchesBroken,
}

async fn inject(executor: FaultExecutor, operation: InstanceOperation, on: OnInstances) -> Injected {
    let instances = executor.instances.as_ref().ok_or_else(Vec::new)?;
    Ok(instances.inject(operation, on, executor.seed.wrapping_add(executor.fault.into())).await)
}
