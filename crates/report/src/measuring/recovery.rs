//! How long the members took to catch up after a fault was healed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::event::FaultStage;
use ticketcd_history::fault::{FaultAction, MembershipChange, NotRecovered, RecoveryStep};
use ticketcd_history::seconds;

use crate::measuring::figure::{Figure, Unfinished};

/// The time from the healing of a fault until the members that it hit responded again and followed the leader.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Recovery {
    /// How long it took.
    pub seconds: f64,
    /// Whether ticketcd stopped waiting before the members had recovered.
    pub is_lower_bound: bool,
}

impl Recovery {
    /// The recovery from a fault that has reached this stage, and has taken these actions so far.
    pub(crate) fn at(stage: &FaultStage, actions: &[FaultAction]) -> Option<Self> {
        let (took, is_lower_bound) = match stage {
            FaultStage::Planned { .. } | FaultStage::NotInjected(_) => return None,
            FaultStage::Healed { .. } if actions.iter().any(waits_for_members) => return None,
            FaultStage::Healed { recovered_after, .. } => (*recovered_after, false),
            FaultStage::NotRecovered {
                reason: NotRecovered::Unhealthy { waited, .. } | NotRecovered::ClusterVersion { waited, .. },
                ..
            } => (*waited, true),
            FaultStage::Injected { .. } | FaultStage::Effect(_) | FaultStage::Assessed(_) | FaultStage::NotRecovered { .. } => (0, true),
        };
        Some(Self { seconds: seconds(took), is_lower_bound })
    }

    /// The longest of them, which is a lower bound if any of them is.
    pub(crate) fn longest(recoveries: impl Iterator<Item = Self>) -> Option<Self> {
        recoveries.reduce(|one, other| Self {
            seconds: one.seconds.max(other.seconds),
            is_lower_bound: one.is_lower_bound || other.is_lower_bound,
        })
    }

    pub(crate) fn figure(self) -> Figure {
        Figure::milliseconds(self.seconds * 1e3).at_least_for(self.is_lower_bound.then_some(Unfinished::Recovery))
    }
}

/// A fault with such an action is healed only once its members are back, so the time after that says nothing about catching up.
fn waits_for_members(action: &FaultAction) -> bool {
    match action {
        FaultAction::CrashPoint { .. } => true,
        FaultAction::Membership { change, .. } => {
            matches!(change, MembershipChange::AddLearner | MembershipChange::AddVoter | MembershipChange::Promote)
        }
        FaultAction::Recovery { step, .. } => *step != RecoveryStep::SaveSnapshot,
        action => action.corrupts(),
    }
}
