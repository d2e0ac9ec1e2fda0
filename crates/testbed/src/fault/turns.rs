//! Which faults may overlap, and the queue in which the others wait.
//!
//! Most faults may overlap freely. But a procedure such as `new_disk` or `restore` stops, wipes and starts members in a certain order, and
//! etcd rightly exits if another fault starts a member that was removed, or cuts off one that is joining. That would look like a bug in
//! etcd, so such faults take turns.
//!
//! A fault begins only at the moment at which it has its target, and until then it holds up no fault that has begun. So two faults never
//! wait for each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_history::fault::NoTarget;

use super::Aim;

/// The longest pause between two looks at the queue.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How a fault can get in the way of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interference {
    /// It affects only clients, or slows the links between members a little.
    None,
    /// It can keep members from reaching each other.
    Links,
    /// It keeps processes down, paused or slow. A disaster recovery takes such members over.
    Processes,
    /// It is an operation that needs its members to stay as they are, such as a defragmentation.
    Operation,
    /// It transfers the leadership. If that cannot finish, the leader drops all proposals for an election timeout.
    Handover,
    /// It saves a snapshot.
    Backup,
    /// It is a step of an upgrade or a downgrade.
    Upgrade,
    /// It removes a member and adds another. It may begin during a partition, so that a member can miss those changes.
    Membership,
    /// It needs a healthy cluster from its beginning to its end.
    Procedure,
    /// It rebuilds the cluster.
    Recovery,
}

impl Interference {
    /// What follows from a fault's aim alone.
    pub(super) fn of(aim: Aim<'_>) -> Self {
        match aim {
            Aim::ClientsOf(_) | Aim::Instances(_) => Self::None,
            Aim::Isolate(_) | Aim::Split(_) | Aim::OneWay { .. } | Aim::Between(..) | Aim::PeersOf(_) => Self::Links,
            Aim::Down(_) | Aim::Unwell(_) => Self::Processes,
            Aim::Serving(_) => Self::Operation,
            Aim::Alone(_) => Self::Procedure,
            Aim::Cluster | Aim::Survivor(_) => Self::Recovery,
        }
    }

    /// Whether such a fault must not begin during the `other`.
    pub(super) fn waits_for(self, other: Self) -> bool {
        match (self, other) {
            (Self::None, _) | (_, Self::None) => false,
            (_, Self::Membership | Self::Procedure | Self::Recovery) | (Self::Procedure, _) => true,
            (Self::Handover, Self::Links) | (Self::Links, Self::Handover) => true,
            (Self::Links, _) | (_, Self::Links) => false,
            (Self::Membership, _) | (_, Self::Backup) => true,
            (Self::Recovery, Self::Operation | Self::Handover | Self::Upgrade) | (Self::Backup | Self::Upgrade, Self::Upgrade) => true,
            _ => false,
        }
    }

    /// Whether later faults wait for such a fault even before it has begun. Otherwise it might never get its turn, or a restore might
    /// overtake its snapshot.
    pub(super) fn keeps_its_place(self) -> bool {
        matches!(self, Self::Backup | Self::Upgrade | Self::Membership | Self::Procedure | Self::Recovery)
    }
}

/// Why a fault that is due cannot begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// Another fault must end first.
    OtherFault,
    NoTarget {
        reason: NoTarget,
        /// Whether a fault is still going on, whose end may bring the target back.
        is_during_fault: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Waiting,
    Injecting,
    Injected,
    /// The cluster has yet to recover from it.
    Healed,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    interference: Interference,
    stage: Stage,
}

impl Entry {
    /// How it interferes at its current stage.
    fn interference_now(self) -> Interference {
        match (self.interference, self.stage) {
            // A recovery must not meet a shutdown or a power loss half-way.
            (Interference::Processes, Stage::Injecting) => Interference::Operation,
            // The cluster may lack the quorum to recover from it until a disaster recovery, which therefore must not wait for that.
            (Interference::Links | Interference::Operation | Interference::Handover | Interference::Backup, Stage::Healed) => {
                Interference::Processes
            }
            (interference, _) => interference,
        }
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// By their tickets, and so in the order in which they became due.
    entries: BTreeMap<u64, Entry>,
    next_ticket: u64,
}

/// The faults of a testbed that are due, and that the cluster has not recovered from yet. Cloning shares them.
#[derive(Clone, Debug, Default)]
pub(super) struct Turns(Arc<Mutex<Queue>>);

impl Turns {
    /// Adds a fault that has become due.
    pub(super) fn queue(&self, interference: Interference) -> Turn {
        let mut queue = self.0.lock();
        let ticket = queue.next_ticket;
        queue.next_ticket += 1;
        queue.entries.insert(ticket, Entry { interference, stage: Stage::Waiting });
        Turn { turns: self.clone(), ticket, interference }
    }

    /// Whether a fault may be keeping members from reaching each other.
    pub(super) fn are_links_cut(&self) -> bool {
        self.0.lock().entries.values().any(|entry| entry.stage != Stage::Waiting && entry.interference_now() == Interference::Links)
    }

    pub(super) async fn await_intact_links(&self) {
        while self.are_links_cut() {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
}

/// A fault's place in the queue. Drop it when the cluster has recovered from the fault.
#[derive(Debug)]
pub(super) struct Turn {
    turns: Turns,
    ticket: u64,
    interference: Interference,
}

impl Turn {
    /// Begins the fault if no other is in its way, and `resolve` finds its target.
    pub(super) fn begin<T>(&self, resolve: impl FnOnce() -> Result<T, NoTarget>) -> Result<T, Obstacle> {
        let mut queue = self.turns.0.lock();
        let is_in_the_way = |(ticket, other): (&u64, &Entry)| {
            let is_ahead = other.stage != Stage::Waiting || (*ticket < self.ticket && other.interference.keeps_its_place());
            is_ahead && self.interference.waits_for(other.interference_now())
        };
        if queue.entries.iter().any(is_in_the_way) {
            return Err(Obstacle::OtherFault);
        }
        let target = resolve().map_err(|reason| {
            let is_during_fault = queue.entries.values().any(|other| other.stage != Stage::Waiting);
            Obstacle::NoTarget { reason, is_during_fault }
        })?;
        queue.entries.insert(self.ticket, Entry { interference: self.interference, stage: Stage::Injecting });
        Ok(target)
    }

    /// Takes back [`Self::begin`]. The fault keeps its place.
    pub(super) fn wait_again(&self) {
        self.enter(Stage::Waiting);
    }

    pub(super) fn injected(&self) {
        self.enter(Stage::Injected);
    }

    pub(super) fn healed(&self) {
        self.enter(Stage::Healed);
    }

    fn enter(&self, stage: Stage) {
        self.turns.0.lock().entries.insert(self.ticket, Entry { interference: self.interference, stage });
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.turns.0.lock().entries.remove(&self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Inject;

    const NEW_DISK: &str = "new_disk.target = 'm3'";
    const RESTORE: &str = "restore = {}";
    const FORCE: &str = "force_new_cluster = {}";
    const KILL: &str = "kill.target = 'm1'";
    const PAUSE: &str = "pause = { target = 'm1', for = '1s' }";
    const PARTITION: &str = "partition = { isolate = 'm3', for = '1s' }";
    const FAILING_DISK: &str = "disk = { target = 'm3', trouble = 'io_errors', for = '1s' }";
    const SNAPSHOT: &str = "save_snapshot = {}";
    const REPLACE: &str = "replace = { target = 'm1', etcd = '3.6' }";

    /// The faults that take the members for themselves.
    const PROCEDURES: [&str; 6] =
        [NEW_DISK, RESTORE, FORCE, "corrupt = {}", "crash_points.during = 'compact'", "replace = { target = 'all', etcd = '3.6' }"];

    fn queue(turns: &Turns, fault: &str) -> Turn {
        turns.queue(toml::from_str::<Inject>(fault).unwrap().interference())
    }

    fn begins(turn: &Turn) -> bool {
        turn.begin(|| Ok(())).is_ok()
    }

    fn injected(turns: &Turns, fault: &str) -> Turn {
        let turn = queue(turns, fault);
        assert!(begins(&turn), "{fault}");
        turn.injected();
        turn
    }

    fn overlaps(first: &str, second: &str) -> bool {
        let turns = Turns::default();
        let _first = injected(&turns, first);
        begins(&queue(&turns, second))
    }

    #[test]
    fn no_fault_of_the_members_begins_until_the_cluster_has_recovered_from_a_procedure() {
        let others = [KILL, PAUSE, PARTITION, FAILING_DISK, SNAPSHOT, REPLACE, "power_loss.target = 'all'", "compact = {}"];
        for (first, second) in itertools::iproduct!(PROCEDURES, PROCEDURES.iter().chain(&others)) {
            let turns = Turns::default();
            let procedure = injected(&turns, first);
            let waiting = queue(&turns, second);
            assert_eq!(waiting.begin(|| Ok(())), Err(Obstacle::OtherFault), "{second} during {first}");
            procedure.healed();
            assert!(!begins(&waiting), "{second} before the recovery from {first}");
            drop(procedure);
            assert!(begins(&waiting), "{second} after {first}");
        }
    }

    #[test]
    fn a_procedure_waits_for_a_fault_that_would_start_its_member_or_fail_its_writes() {
        for procedure in PROCEDURES {
            assert!(!overlaps(FAILING_DISK, procedure) && !overlaps(SNAPSHOT, procedure) && !overlaps(REPLACE, procedure), "{procedure}");
        }
        assert!(!overlaps(KILL, NEW_DISK) && !overlaps(PARTITION, "corrupt = {}"));
        assert!(!overlaps(REPLACE, "cluster_version.to = '3.6'") && !overlaps("cluster_version.to = '3.6'", REPLACE));
    }

    #[test]
    fn a_leadership_transfer_and_a_partition_wait_for_each_other() {
        let handover = "move_leader = {}";
        assert!(!overlaps(PARTITION, handover) && !overlaps(handover, PARTITION) && overlaps(KILL, handover));
    }

    #[test]
    fn the_overlaps_that_runbooks_and_the_suite_rely_on_remain() {
        let latency = "latency = { on.peers = 'm2', delay = '40ms', for = '1s' }";
        let defragment = "defragment.target = 'm1'";
        for (first, second) in [
            (KILL, FORCE),
            (PAUSE, RESTORE),
            (PARTITION, FORCE),
            (PARTITION, NEW_DISK),
            (NEW_DISK, latency),
            (REPLACE, KILL),
            (KILL, REPLACE),
            (defragment, KILL),
            (FAILING_DISK, defragment),
            (KILL, PAUSE),
        ] {
            assert!(overlaps(first, second), "{second} during {first}");
        }
        assert!(!overlaps(NEW_DISK, &latency.replace("40ms", "30s")), "such a delay is as bad as a partition");
    }

    #[test]
    fn a_recovery_waits_for_a_kill_only_until_the_members_are_down() {
        let turns = Turns::default();
        let kill = queue(&turns, KILL);
        assert!(begins(&kill));
        let recovery = queue(&turns, FORCE);
        assert!(!begins(&recovery));
        kill.injected();
        assert!(begins(&recovery));
    }

    #[test]
    fn a_procedure_that_waits_is_not_overtaken() {
        let turns = Turns::default();
        let pause = injected(&turns, PAUSE);
        let new_disk = queue(&turns, NEW_DISK);
        let kill = queue(&turns, KILL);
        assert!(!begins(&new_disk) && !begins(&kill));
        drop(pause);
        assert!(!begins(&kill) && begins(&new_disk));
    }

    #[test]
    fn a_fault_without_a_target_holds_up_no_recovery() {
        let turns = Turns::default();
        let no_leader = || Err::<(), _>(NoTarget::NoLeader);
        let partition = queue(&turns, PARTITION);
        assert_eq!(partition.begin(no_leader), Err(Obstacle::NoTarget { reason: NoTarget::NoLeader, is_during_fault: false }));
        let _kill = injected(&turns, KILL);
        assert_eq!(partition.begin(no_leader), Err(Obstacle::NoTarget { reason: NoTarget::NoLeader, is_during_fault: true }));
        assert!(begins(&queue(&turns, FORCE)) && !turns.are_links_cut());
    }

    #[test]
    fn links_are_intact_once_a_partition_is_healed() {
        let turns = Turns::default();
        let partition = injected(&turns, PARTITION);
        assert!(turns.are_links_cut());
        // The recovery from the partition needs the new member, which waits for this.
        partition.healed();
        assert!(!turns.are_links_cut());
    }
}
