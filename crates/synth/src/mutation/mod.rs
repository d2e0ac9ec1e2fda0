//! Mutations: the violations that a synthetic run can contain, each with the check that must detect it.

mod table;

use std::fmt;
use std::str::FromStr;

pub use self::table::Mutation;
use ticketcd_judge::checks::check_infos;
use ticketcd_judge::core::shared_cluster::{SharedMeaning, SharedScope};

impl Mutation {
    /// Whether it happens in what buyers do, not in what a watch or a collector delivers.
    pub(crate) fn is_in_a_step(self) -> bool {
        !self.is_at_start_or_end() && !matches!(self.check(), "watch" | "collectors" | "divergence")
    }

    /// Whether it happens where a run begins or ends, and needs no further operations.
    pub(crate) fn is_at_start_or_end(self) -> bool {
        matches!(self.check(), "replicas" | "indexes" | "snapshot" | "raft" | "durability")
            || self.is_in_a_log()
            || matches!(self, Self::DivergentOrder | Self::LostAtTheEnd | Self::DeliveryBelowStart | Self::LostPromotion)
    }

    /// Whether it happens in a member's log, not in the record.
    pub(crate) fn is_in_a_log(self) -> bool {
        self.check() == "logs"
    }

    /// Why its check does not report a violation where others use the cluster too; `None` if it does. The reasons are those that the
    /// checks declare.
    pub fn excused_if_shared(self) -> Option<&'static str> {
        if self == Self::EventBelowNow {
            return Some("the member may have been restarted, and may have gone back");
        }
        let check = check_infos().into_iter().find(|check| check.name == self.check())?;
        let kind = check.kinds.iter().find(|kind| kind.name == self.anomaly())?;
        match (check.if_shared, kind.if_shared) {
            (SharedScope::NotPossible(why), _) => Some(why),
            (_, SharedMeaning::Ambiguous { cause, .. }) => Some(cause),
            (_, SharedMeaning::Undetectable { because }) => Some(because),
            (_, SharedMeaning::Violation) => None,
        }
    }
}

impl fmt::Display for Mutation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// A name that no mutation has.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a mutation")]
pub struct UnknownMutation(String);

impl FromStr for Mutation {
    type Err = UnknownMutation;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::all().find(|mutation| mutation.name() == text).ok_or_else(|| UnknownMutation(text.to_owned()))
    }
}

/// The mutation of one run, and how far it is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MutationPlan {
    pub(crate) mutation: Option<Mutation>,
    /// Whether it may happen from now on: in the second half of the operations.
    pub(crate) is_due: bool,
    /// Whether a request that carries it is in flight.
    pub(crate) is_in_flight: bool,
    pub(crate) is_done: bool,
}

impl MutationPlan {
    /// Whether the run has a mutation of a client's watch.
    pub(crate) fn is_of_a_watch(&self) -> bool {
        self.mutation.is_some_and(|mutation| mutation.check() == "watch")
    }

    /// The mutation that happens at the next occasion.
    pub(crate) fn due(&self) -> Option<Mutation> {
        self.mutation.filter(|_| self.is_due && !self.is_done && !self.is_in_flight)
    }

    pub(crate) fn done(&mut self) {
        (self.is_done, self.is_in_flight) = (true, false);
    }

    /// Whether the run must continue until it has happened.
    pub(crate) fn is_pending(&self) -> bool {
        self.mutation.is_some_and(|mutation| !mutation.is_at_start_or_end()) && !self.is_done
    }
}
