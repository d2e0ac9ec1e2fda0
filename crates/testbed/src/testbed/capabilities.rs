//! What may be done on a testbed, as plain facts.

use std::fmt;

use ticketcd_history::run_info::Gateway;

/// What may be done on a testbed, and what a run on it can rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// What faults and the load may do: a bit for each [`Capability`].
    pub(super) allowed: u32,
    /// Whether members sync what they write to disk before they acknowledge it. etcd promises to find it again only then.
    pub syncs_writes: bool,
    /// Whether the whole key space belongs to the run: nobody else writes to the cluster.
    pub owns_key_space: bool,
    /// Whether collectors begin at revision 1, so that the record has every revision.
    pub collects_from_first_revision: bool,
    /// Whether every member may be stopped and started for the final audit.
    pub restarts_for_audit: bool,
    /// Whether the members run on this machine, so that they share its processors.
    pub members_on_this_host: bool,
    /// Set where several members respond at one address, so that a request cannot be sent to a certain one.
    pub gateway: Option<Gateway>,
}

/// Something that a fault needs of a testbed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capability {
    /// Ending a member's process at once.
    Kill,
    /// Asking a member's process to end.
    Terminate,
    /// Stopping a member's process without ending it.
    Pause,
    /// Taking down a majority of the members at once.
    LoseQuorum,
    /// Starting a member again.
    Start,
    /// Starting another etcd on a member's data.
    Replace,
    /// Starting a member on an empty disk, as a new one.
    Rejoin,
    /// Shaping links between members.
    ShapePeerLinks,
    /// Shaping links between the load and members.
    ShapeClientLinks,
    /// Taking a member off its network.
    Disconnect,
    StorageFaults,
    /// Compacting the cluster's history.
    Compact,
    Defragment,
    /// Choosing who leads.
    MoveLeader,
    /// Running a step that discards data or disarms alarms for every client of the cluster.
    DestructiveSteps,
    /// Taking the whole cluster back to an earlier state.
    Restore,
    /// Altering a member's database, in a cluster that is set up to notice it.
    Corrupt,
}

/// A testbed lacks something that is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this testbed cannot {0}")]
pub struct MissingCapability(pub Capability);

impl Capabilities {
    /// What may be done to members that the run starts on this machine with etcd's default settings, on any machine.
    pub(super) const OF_OWN_MEMBERS: Self = Self {
        allowed: u32::MAX,
        syncs_writes: true,
        owns_key_space: true,
        collects_from_first_revision: true,
        restarts_for_audit: true,
        members_on_this_host: true,
        gateway: None,
    }
    .with(Capability::Disconnect, false)
    .with(Capability::Restore, false)
    .with(Capability::Corrupt, false)
    .with(Capability::StorageFaults, false);

    /// The same with a capability, or without it.
    #[must_use]
    pub const fn with(self, capability: Capability, is_there: bool) -> Self {
        let bit = 1 << capability as u32;
        Self { allowed: if is_there { self.allowed | bit } else { self.allowed & !bit }, ..self }
    }

    /// Whether the testbed has a capability.
    pub fn has(&self, capability: Capability) -> bool {
        self.allowed & 1 << capability as u32 != 0
    }

    /// Whether the testbed has all of these.
    pub fn require(&self, needed: &[Capability]) -> Result<(), MissingCapability> {
        needed.iter().find(|capability| !self.has(**capability)).map_or(Ok(()), |missing| Err(MissingCapability(*missing)))
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Kill => "kill a member",
            Self::Terminate => "terminate a member",
            Self::Pause => "pause a member",
            Self::LoseQuorum => "safely take down a majority of its members",
            Self::Start => "start a member again",
            Self::Replace => "replace the etcd of a member",
            Self::Rejoin => "start a member on an empty disk",
            Self::ShapePeerLinks => "shape the links between members, which needs members that ticketcd starts, without cluster.peer_tls",
            Self::ShapeClientLinks => "shape the links between clients and members",
            Self::Disconnect => "take a member off its network",
            Self::StorageFaults => {
                "reach the disks of members, which needs the local backend on Linux and FUSE (/dev/fuse, and root or fusermount3)"
            }
            Self::Compact => "compact the history",
            Self::Defragment => "defragment members",
            Self::MoveLeader => "move the leadership",
            Self::DestructiveSteps => "run a destructive step, which ticketcd does only on a cluster that it has started",
            Self::Restore => {
                "restore the cluster, which needs the local backend without cluster.record_protocol, and cluster.jwt if cluster.auth is set"
            }
            Self::Corrupt => {
                "corrupt a member, which needs the local backend, a --corrupt-check-time of at most 10s, and InitialCorruptCheck off"
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_missing_capability_is_named() {
        let testbed = Capabilities::OF_OWN_MEMBERS.with(Capability::Pause, false);
        assert_eq!(testbed.require(&[Capability::Kill, Capability::Start]), Ok(()));
        let missing = testbed.require(&[Capability::Kill, Capability::Pause, Capability::StorageFaults]).unwrap_err();
        assert_eq!(missing, MissingCapability(Capability::Pause));
        assert_eq!(missing.to_string(), "this testbed cannot pause a member");
    }
}
