//! Where the process that conducts a run is: on the user's machine, or in a pod that the user's command has started.

use std::io;

use ticketcd_history::MemberIndex;
use ticketcd_history::invalid::InvalidReason;
use ticketcd_model::Keyspace;
use ticketcd_testbed::testbed::Prepared;
use ticketcd_testbed::testbed::external::External;

use super::kubernetes::InPod;

pub(super) enum Site {
    Here,
    Pod(InPod),
}

impl Site {
    pub(super) fn pod(&self) -> Option<&InPod> {
        match self {
            Self::Here => None,
            Self::Pod(pod) => Some(pod),
        }
    }

    /// The settings of an existing cluster, for the commands that we suggest. A pod's addresses and files are of no use to the user, whose
    /// own command prints what to do.
    pub(super) fn cluster_for_user<'a>(&self, prepared: &'a Prepared) -> Option<&'a External> {
        match self {
            Self::Here => prepared.external(),
            Self::Pod(_) => None,
        }
    }

    /// Tells the user's command that the run is about to write keys that must not stay.
    pub(super) async fn announce_keys(&self, keys: &Keyspace) -> io::Result<()> {
        match self {
            Self::Here => Ok(()),
            Self::Pod(pod) => pod.register_keys(keys).await,
        }
    }

    /// Tells the user's command that those keys are gone.
    pub(super) async fn announce_removal(&self) {
        if let Self::Pod(pod) = self {
            pod.unregister_keys().await;
        }
    }

    /// Why the run is invalid if somebody has removed the container of a member.
    pub(super) fn explain_removal(&self, member: MemberIndex, container: String) -> InvalidReason {
        match self {
            Self::Here => InvalidReason::ContainerRemoved { member, container },
            Self::Pod(pod) => pod.unreachable(member.name()),
        }
    }

    /// Every reason why the run is invalid: its own, if it has one, and what happened to its surroundings.
    pub(super) async fn invalid_reasons(&self, own: Option<InvalidReason>) -> Vec<InvalidReason> {
        match self {
            Self::Here => Vec::from_iter(own),
            Self::Pod(pod) => pod.with_disruptions(own).await,
        }
    }
}
