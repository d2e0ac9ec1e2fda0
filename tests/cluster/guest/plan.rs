//! What a seed stands for: a cluster's layout, a command, its prefix and its ending.

use std::fmt;
use std::time::Duration;

use nix::sys::signal::Signal;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const QUOTA_MIB_MAX: u64 = 64;

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub layout: Layout,
    pub command: Command,
    pub prefix: Prefix,
    pub ending: Ending,
}

/// Members are given by their position: the voters come first, and then the learner, if there is one.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The release is the newest installed etcd 3.`minor`.
    pub minor: u16,
    pub login: Login,
    pub voters: usize,
    pub quotas_mib: Vec<u64>,
    /// How much of the smallest quota is in use before ticketcd starts.
    pub filled_percent: u64,
    pub trouble: Option<Trouble>,
    /// The members that ticketcd is given.
    pub endpoints: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Login {
    /// The cluster has neither TLS nor authentication.
    Plain,
    Root,
    /// A user with rights only on its prefix. Recent releases don't let such a user list the members.
    Restricted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// A voter is down from the start.
    Down { member: usize },
    /// A member gets SIGSTOP once the command is under way.
    Frozen { member: usize, seconds: u64 },
    /// A long `--backend-batch-interval`, so that the reported sizes lag behind the writes.
    RareCommits { seconds: u64 },
}

#[derive(Clone, Copy, Debug)]
pub enum Command {
    Run(Run),
    /// `dataset load`. With `--force`, it replaces a small shop.
    Load {
        users: u64,
        force: bool,
    },
    /// `dataset clean`, after a shop of this size was loaded.
    Clean {
        users: u64,
    },
    Buy,
}

#[derive(Clone, Copy, Debug)]
pub struct Run {
    pub workload: Workload,
    /// How many runs start at once, as parallel CI jobs would.
    pub copies: usize,
    pub has_drivers: bool,
    /// Only the first of the runs injects it, because a run cannot know of another run's faults.
    pub fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug)]
pub enum Workload {
    SmallValues,
    /// Values of 100 KB, as fast as the cluster takes them.
    LargeValues,
    /// Values of 100 KB at a fixed rate, so that writes pile up while a member stalls.
    PacedLargeValues,
    /// The tombstones of these keys are as large as their writes.
    LongKeys,
    Leases,
    Shop {
        strategy: &'static str,
    },
    Api,
    Kubernetes,
    Coordination,
}

#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub kind: FaultKind,
    /// Never `majority` or `all`, so no fault has the user's permission to cost the quorum.
    pub target: &'static str,
    pub at_seconds: u64,
    /// Whether the run gets `--skip-unavailable-faults`.
    pub may_be_skipped: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    Pause,
    Kill,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prefix {
    Default,
    Folder,
    /// `load`, which also matches `loadbalancer/`. The neighbour writes there during the command, and may have keys there already.
    Unterminated {
        is_occupied: bool,
    },
    /// `/`, which is what `"$RUN/"` gives when the variable is unset.
    Slash,
    /// A proper folder in which the neighbour starts to write during the command.
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Normal,
    AbortIf,
    Signal { signal: Signal, moment: Moment },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// As soon as the command has written something. Most runs are still seeding then.
    FirstWrite,
    /// This long after the load has started, or as soon as a fault is active.
    Load(Duration),
}

/// Samples one of the choices. The number before each is its weight.
fn weighted<T: Copy>(random: &mut ChaCha8Rng, choices: &[(u32, T)]) -> T {
    let total: u32 = choices.iter().map(|(weight, _)| weight).sum();
    let mut rest = random.random_range(0..total);
    for &(weight, choice) in choices {
        if rest < weight {
            return choice;
        }
        rest -= weight;
    }
    unreachable!("the sample is below the sum of the weights")
}

fn one_of<T: Copy>(random: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}

impl Plan {
    pub fn sample(seed: u64) -> Self {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let layout = Layout::sample(random);
        let command = Command::sample(random, &layout);
        let prefix = Prefix::sample(random, command);
        let ending = Ending::sample(random, command);
        Self { seed, layout, command, prefix, ending }
    }

    pub fn signal(&self) -> Option<Signal> {
        match self.ending {
            Ending::Signal { signal, .. } => Some(signal),
            Ending::Normal | Ending::AbortIf => None,
        }
    }
}

impl Layout {
    /// ticketcd promises to respect only the quotas that it can know, so the smallest one always belongs to a member that it can ask.
    fn sample(random: &mut ChaCha8Rng) -> Self {
        let minor = one_of(random, &[5, 7]);
        let login = weighted(random, &[(2, Login::Plain), (1, Login::Root), (1, Login::Restricted)]);
        let voters = weighted(random, &[(2, 1), (6, 3), (1, 5)]);
        let has_learner = random.random_bool(0.35);
        let members = voters + usize::from(has_learner);

        let smallest =
            if has_learner && login != Login::Restricted && random.random_bool(0.6) { voters } else { random.random_range(0..voters) };
        let smallest_mib = one_of(random, &[8, 8, 12, 16, 24]);
        // The members' files differ a little in size. With this margin, no other member reaches its quota first.
        let mut quotas_mib: Vec<u64> = (0..members).map(|_| random.random_range(smallest_mib * 3 / 2..=QUOTA_MIB_MAX)).collect();
        quotas_mib[smallest] = smallest_mib;

        let mut troubles = vec![
            (5, None),
            (3, Some(Trouble::Frozen { member: random.random_range(0..members), seconds: random.random_range(3..=6) })),
            (1, Some(Trouble::RareCommits { seconds: random.random_range(1..=3) })),
        ];
        if voters > 1 {
            let roomy: Vec<usize> = (0..voters).filter(|&voter| voter != smallest).collect();
            troubles.push((3, Some(Trouble::Down { member: one_of(random, &roomy) })));
        }
        let trouble = weighted(random, &troubles);

        let running: Vec<usize> = (0..voters).filter(|&member| trouble != Some(Trouble::Down { member })).collect();
        let endpoints = if random.random_bool(0.5) {
            running
        } else if login == Login::Restricted {
            vec![smallest]
        } else {
            vec![one_of(random, &running)]
        };
        let filled_percent = one_of(random, &[0, 0, 30, 50, 65, 75]);
        Self { minor, login, voters, quotas_mib, filled_percent, trouble, endpoints }
    }

    pub fn has_learner(&self) -> bool {
        self.quotas_mib.len() > self.voters
    }

    pub fn smallest_quota_bytes(&self) -> u64 {
        self.quotas_mib.iter().min().unwrap() << 20
    }
}

impl Command {
    fn sample(random: &mut ChaCha8Rng, layout: &Layout) -> Self {
        // ticketcd stays below 90% of the quota, and needs about 350 bytes to write a user and to remove it again.
        let room_bytes = layout.smallest_quota_bytes() / 100 * (90 - layout.filled_percent);
        let fitting = room_bytes / 350;
        let commands = [
            (14, Self::Run(Run::sample(random, layout))),
            (3, Self::Load { users: one_of(random, &[fitting / 8, fitting * 3 / 4, fitting * 3]), force: random.random_bool(0.4) }),
            (2, Self::Clean { users: one_of(random, &[fitting / 8, fitting * 3 / 4]) }),
            (1, Self::Buy),
        ];
        weighted(random, &commands)
    }
}

impl Run {
    fn sample(random: &mut ChaCha8Rng, layout: &Layout) -> Self {
        // Only the safe strategies, so that a violation is always a false accusation.
        let strategy = one_of(random, &["optimistic", "fenced-lock", "batched", "seats", "sharded", "hold"]);
        let workloads = [
            (2, Workload::SmallValues),
            (4, Workload::LargeValues),
            (4, Workload::PacedLargeValues),
            (2, Workload::LongKeys),
            (1, Workload::Leases),
            (4, Workload::Shop { strategy }),
            (1, Workload::Api),
            (1, Workload::Kubernetes),
            (1, Workload::Coordination),
        ];
        let workload = weighted(random, &workloads);
        let copies = weighted(random, &[(12, 1), (1, 2), (1, 3), (2, 5)]);
        let has_drivers = copies == 1 && random.random_bool(0.2);
        let fault = Fault {
            kind: one_of(random, &[FaultKind::Pause, FaultKind::Kill]),
            target: one_of(random, &["follower", "follower", "leader"]),
            at_seconds: one_of(random, &[1, 3]),
            may_be_skipped: random.random_bool(0.6),
        };
        // A single voter cannot be spared, so there a fault tests nothing but its refusal.
        let has_fault = random.random_bool(if layout.voters == 1 { 0.1 } else { 0.4 });
        Self { workload, copies, has_drivers, fault: has_fault.then_some(fault) }
    }
}

impl Prefix {
    fn sample(random: &mut ChaCha8Rng, command: Command) -> Self {
        let unterminated = Self::Unterminated { is_occupied: random.random_bool(0.4) };
        match command {
            Command::Run(run) if run.copies > 1 => one_of(random, &[Self::Default, Self::Folder]),
            // A run may refuse a careless prefix, and then tests little else.
            Command::Run(_) => {
                weighted(random, &[(8, Self::Default), (4, Self::Folder), (2, unterminated), (1, Self::Slash), (4, Self::Shared)])
            }
            Command::Buy => one_of(random, &[Self::Default, Self::Folder, Self::Shared]),
            Command::Load { .. } | Command::Clean { .. } => {
                one_of(random, &[Self::Default, Self::Folder, unterminated, Self::Slash, Self::Shared])
            }
        }
    }

    /// All keys of ticketcd begin with this text.
    pub fn text(self) -> &'static str {
        match self {
            Self::Default => "ticketcd/",
            Self::Folder => "bench/",
            Self::Unterminated { .. } => "load",
            Self::Slash => "/",
            Self::Shared => "team/",
        }
    }
}

impl Ending {
    fn sample(random: &mut ChaCha8Rng, command: Command) -> Self {
        let signal = weighted(random, &[(2, Signal::SIGINT), (2, Signal::SIGTERM), (3, Signal::SIGHUP), (3, Signal::SIGKILL)]);
        let early = Self::Signal { signal, moment: Moment::FirstWrite };
        match command {
            Command::Run(run) => {
                // With a fault, the delay matters only if the fault is skipped.
                let delay = match run.fault {
                    Some(fault) => Duration::from_secs(fault.at_seconds + 2),
                    None => Duration::from_millis(random.random_range(2..=25) * 100),
                };
                let late = Self::Signal { signal, moment: Moment::Load(delay) };
                weighted(random, &[(7, Self::Normal), (2, Self::AbortIf), (2, early), (9, late)])
            }
            Command::Load { .. } | Command::Clean { .. } => weighted(random, &[(3, Self::Normal), (2, early)]),
            Command::Buy => Self::Normal,
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "seed {} | {} | ", self.seed, self.layout)?;
        match self.command {
            Command::Run(run) => write!(formatter, "{run:?}")?,
            other => write!(formatter, "{other:?}")?,
        }
        write!(formatter, " | prefix {:?} | ", self.prefix)?;
        match self.ending {
            Ending::Normal => write!(formatter, "normal end"),
            Ending::AbortIf => write!(formatter, "--abort-if"),
            Ending::Signal { signal, moment: Moment::FirstWrite } => write!(formatter, "{signal} at the first write"),
            Ending::Signal { signal, moment: Moment::Load(delay) } => write!(formatter, "{signal} within {delay:?} of load"),
        }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "etcd 3.{}, {:?}, voters of {:?} MiB", self.minor, self.login, &self.quotas_mib[..self.voters])?;
        if self.has_learner() {
            write!(formatter, ", a learner of {} MiB", self.quotas_mib[self.voters])?;
        }
        write!(formatter, ", {}% full, endpoints {:?}", self.filled_percent, self.endpoints)?;
        match self.trouble {
            Some(trouble) => write!(formatter, ", {trouble:?}"),
            None => Ok(()),
        }
    }
}
