//! Random faults, for generated scenarios.

use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::generator as settings;
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_history::fault::RaftMessage;
use ticketcd_history::names::FaultKind;

use super::link_faults::{BlackHole, Congestion, HoldMessages, Latency, Reset};
use super::membership::{MEMBERS_MIN, MoveLeader, NewDisk};
use super::process_faults::{CrashLoop, Kill, Pause, Restart, SlowCpu, Terminate};
use super::{Direction, Disk, DiskTrouble, Inject, LinkSet, Partition, PowerLoss};
use crate::testbed::NameOrder;

/// Generates a fault that passes its `check`.
type GenerateFault = fn(&mut FaultGenerator<'_>) -> Inject;

/// The faults of random scenarios, each with the fewest members among which it has a target. What a seed generates depends on their order.
///
/// Random scenarios are for any testbed and any etcd. So they have no `disconnect`, which needs containers, and neither `replace` nor
/// `cluster_version`, which need a second etcd, nor the faults of instances, which need a program.
const GENERATED: &[(&str, u8, GenerateFault)] = &[
    ("kill", 1, |generator| Inject::Kill(Kill { target: generator.target(), restart_after: generator.down_for() })),
    ("terminate", 1, |generator| Inject::Terminate(Terminate { target: generator.target(), restart_after: generator.down_for() })),
    ("pause", 1, |generator| Inject::Pause(Pause { target: generator.target(), lasts: generator.lasts() })),
    ("restart", 1, |generator| Inject::Restart(Restart { target: generator.target() })),
    ("partition", 2, |generator| Inject::Partition(generator.partition())),
    ("latency", 1, |generator| Inject::Latency(generator.latency())),
    ("black_hole", 1, |generator| Inject::BlackHole(BlackHole { on: generator.links(), lasts: generator.lasts() })),
    ("reset", 1, |generator| Inject::Reset(Reset { on: generator.links() })),
    ("crash_loop", 1, |generator| {
        let (target, every) = (generator.target(), generator.values.milliseconds(&[100, 300, 1_000]));
        Inject::CrashLoop(CrashLoop { target, every, lasts: generator.lasts() })
    }),
    ("slow_cpu", 1, |generator| {
        let (target, share_percent) = (generator.target(), generator.values.one_of(&[5, 20, 50, 80], 20));
        Inject::SlowCpu(SlowCpu { target, share_percent, lasts: generator.lasts() })
    }),
    ("congestion", 1, |generator| Inject::Congestion(generator.congestion())),
    ("hold_messages", 2, |generator| Inject::HoldMessages(generator.hold_messages())),
    ("disk", 1, |generator| Inject::Disk(generator.disk())),
    ("power_loss", 1, |generator| Inject::PowerLoss(generator.power_loss())),
    ("move_leader", 2, |_| Inject::MoveLeader(MoveLeader { to: Target::Follower })),
    ("new_disk", MEMBERS_MIN, |generator| {
        let target = generator.values.one_of(&[Target::Leader, Target::Follower, Target::Any], Target::Any);
        Inject::NewDisk(NewDisk {
            target,
            rejoin_after: generator.down_for(),
            readdress: generator.values.percent(30),
            remove_running: false,
            as_voter: false,
        })
    }),
];

/// How many times as often as another fault a power cut is generated: no other one shows whether etcd syncs what it acknowledges.
const POWER_LOSS_WEIGHT: usize = 3;

impl Inject {
    /// How many faults are ever generated.
    pub const GENERATED_COUNT: usize = GENERATED.len();

    /// The names of those that are generated for a cluster of this many members.
    pub fn generated(members: u8) -> Vec<&'static str> {
        GENERATED.iter().filter(|(_, members_min, _)| members >= *members_min).map(|(name, ..)| *name).collect()
    }

    /// One of these faults with random settings, for a cluster of the size that `generator` knows.
    pub fn generate_among(generator: &mut FaultGenerator<'_>, names: &[&str]) -> Self {
        let fitting = GENERATED.iter().filter(|(name, members_min, _)| names.contains(name) && generator.members >= *members_min);
        let weight = |name| if name == FaultKind::PowerLoss.as_str() { POWER_LOSS_WEIGHT } else { 1 };
        let weighted: Vec<_> = fitting.flat_map(|generated| std::iter::repeat_n(generated, weight(generated.0))).collect();
        let (.., generate) = generator.values.one_of(&weighted, &GENERATED[0]);
        generate(generator)
    }

    /// Any fault with random settings.
    pub fn generate(generator: &mut FaultGenerator<'_>) -> Self {
        Self::generate_among(generator, Self::NAMES)
    }
}

/// Generates settings of faults for a cluster of this many members.
pub struct FaultGenerator<'a> {
    values: settings::Generator<'a>,
    members: u8,
}

impl<'a> FaultGenerator<'a> {
    /// Takes its randomness from a stream, for a cluster of this many members.
    pub fn new(random: &'a mut ChaCha8Rng, members: u8) -> Self {
        Self { values: settings::Generator::new(random), members }
    }

    fn partition(&mut self) -> Partition {
        let nothing = Partition { isolate: None, split: None, between: None, one_way: None, lasts: self.lasts() };
        let isolated = [Target::Leader, Target::Leader, Target::Follower, Target::Any, Target::Minority, Target::Majority];
        match self.values.number(0..10_u8) {
            0..5 => Partition { isolate: Some(self.values.one_of(&isolated, Target::Leader)), ..nothing },
            5..8 => Partition { split: Some(self.groups()), ..nothing },
            _ => Partition { one_way: Some(self.direction()), ..nothing },
        }
    }

    fn latency(&mut self) -> Latency {
        let delay = self.values.milliseconds(&[0, 5, 20, 50, 200]);
        let jitter = self.values.milliseconds(&[1, 5, 20, 50]);
        Latency { on: self.links(), delay, jitter, lasts: self.lasts() }
    }

    fn congestion(&mut self) -> Congestion {
        let loss_percent = self.values.one_of(&[10, 30, 60], 10);
        let kilobytes_per_second = self.values.percent(30).then(|| self.values.one_of(&[20, 200], 200));
        // Long enough for a loss, and where there is always traffic.
        let on = if self.members > 1 { LinkSet::Peers(Target::Leader) } else { LinkSet::Clients(Target::Leader) };
        Congestion { on, loss_percent, kilobytes_per_second, lasts: self.values.milliseconds(&[1_000, 3_000]) }
    }

    fn hold_messages(&mut self) -> HoldMessages {
        let on = if self.values.percent(50) { LinkSet::Peers(Target::Leader) } else { LinkSet::Peer(self.direction()) };
        let types = if self.values.percent(70) { Vec::new() } else { vec![self.values.one_of(&RaftMessage::ALL, RaftMessage::Heartbeat)] };
        let released_within = self.values.milliseconds(&[1, 100, 300]);
        // Long enough for a heartbeat.
        HoldMessages { on, types, released_within, lasts: self.values.milliseconds(&[600, 1_500, 3_000]) }
    }

    fn disk(&mut self) -> Disk {
        let [short, middle, long] = [10, 100, 1_000].map(|delay| DiskTrouble::SlowSync(Span::milliseconds(delay)));
        let trouble = self.values.one_of(&[short, middle, long, DiskTrouble::Full, DiskTrouble::IoErrors], middle);
        // Long enough for a write.
        Disk { target: self.target(), trouble, lasts: self.values.milliseconds(&[1_000, 3_000]) }
    }

    fn power_loss(&mut self) -> PowerLoss {
        // What a minority loses, the others still have.
        let target = if self.values.percent(50) { Target::All } else { self.target() };
        PowerLoss { target, restart_after: self.down_for(), names: NameOrder::Journaled, lose_all: false }
    }

    /// How long a fault lasts: short, for a run of some seconds.
    fn lasts(&mut self) -> Span {
        self.values.milliseconds(&[100, 300, 600, 1_000, 1_500, 3_000])
    }

    /// How long a member stays down.
    fn down_for(&mut self) -> Span {
        self.values.milliseconds(&[0, 100, 500, 1_000, 2_000, 3_000])
    }

    /// Members of the cluster.
    fn target(&mut self) -> Target {
        let named = Target::Member(self.values.number(0..self.members));
        if self.members == 1 {
            return self.values.one_of(&[Target::Leader, Target::Any, Target::All, Target::Majority, named], Target::Any);
        }
        // What etcd survives more often than what stops it.
        let (leader, follower) = (Target::Leader, Target::Follower);
        let targets = [leader, leader, leader, follower, follower, Target::Any, Target::Minority, named, Target::Majority, Target::All];
        self.values.one_of(&targets, leader)
    }

    /// Two groups or more, each with a member in it. The cluster must have two members or more.
    fn groups(&mut self) -> Vec<Vec<Target>> {
        let mut order: Vec<u8> = (0..self.members).collect();
        order.shuffle(self.values.random());
        let count = usize::from(self.values.number(2..=self.members));
        let mut groups = vec![Vec::new(); count];
        for (position, member) in order.into_iter().enumerate() {
            // The first of each group are dealt in turn, so that none is empty.
            let group = if position < count { position } else { self.values.number(0..count) };
            groups[group].push(Target::Member(member));
        }
        groups
    }

    /// Directed peer links. The cluster must have two members or more.
    fn direction(&mut self) -> Direction {
        let from = self.values.number(0..self.members);
        // Any other member.
        let to = (from + self.values.number(1..self.members)) % self.members;
        let named = (Target::Member(from), Target::Member(to));
        let (leader, follower) = (Target::Leader, Target::Follower);
        let choices = [named, (leader, follower), (follower, leader), (leader, Target::All), (Target::All, leader)];
        let (from, to) = self.values.one_of(&choices, named);
        Direction { from, to }
    }

    fn links(&mut self) -> LinkSet {
        if self.members == 1 || self.values.percent(35) {
            return LinkSet::Clients(self.target());
        }
        if self.values.percent(60) { LinkSet::Peers(self.target()) } else { LinkSet::Peer(self.direction()) }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;

    #[test]
    fn every_fault_is_generated_by_its_name_or_left_out_on_purpose() {
        let mut names = Inject::NAMES.to_vec();
        let of_instances = ["pause_instance", "kill_instance", "cut_instance", "lose_responses", "break_watches"];
        names.retain(|name| !["disconnect", "replace", "cluster_version"].contains(name) && !of_instances.contains(name));
        names.retain(|name| !["compact", "defragment", "recover_nospace", "save_snapshot", "restore", "force_new_cluster"].contains(name));
        names.retain(|name| !["crash_points", "corrupt"].contains(name));
        assert_eq!(Inject::generated(3), names);
        for name in names {
            assert_eq!(Inject::generate_among(&mut FaultGenerator::new(&mut stream(1, "fault", 0), 3), &[name]).name(), name);
        }
    }
}
