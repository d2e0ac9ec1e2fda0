//! A simulated run: clients that write as fast as the account allows, until it has no room, and then a clean-up.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use ticketcd_history::{MemberIndex, Revision};

use super::cluster::{Cluster, SECOND, TICK};
use crate::space::balance::{Balance, Charge, Denial, Fate};
use crate::space::{Cost, Ledger, Plan, Terms};

const TIMEOUT: u64 = 2 * SECOND;

/// A rule that a guard might follow in place of one of ours. Each of them lets a quota be exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortcut {
    /// Only voters are read.
    IgnoresLearners,
    /// A member that does not respond is left out until it does.
    ForgetsSilentMembers,
    /// A write that timed out is taken for one that wrote nothing.
    RefundsLostWrites,
    /// A run may have half of the room unconfirmed.
    TakesHalfOfTheRoom,
}

/// The coordinator or a driver.
struct Process {
    balance: Balance,
    /// The write that each client is waiting for.
    clients: Vec<Option<Sent>>,
    /// The empty write to each member that is in flight.
    overtaking: Vec<Option<Sent>>,
}

struct Sent {
    charge: Charge,
    /// Its position in [`Run::requests`].
    request: usize,
    at: u64,
}

/// A write as the cluster sees it. It stays there after its client has given up.
struct Request {
    member: usize,
    bytes: u64,
    /// What the client would learn from the response.
    reported_bytes: u64,
    revision: Option<Revision>,
    is_response_lost: bool,
}

pub(super) struct Run {
    shortcut: Option<Shortcut>,
    ledger: Ledger,
    plan: Plan,
    reading_interval: u64,
    processes: Vec<Process>,
    requests: Vec<Request>,
    /// The positions of the requests that are not in the log yet.
    waiting: Vec<usize>,
    voters: Vec<usize>,
    cost: Cost,
    /// The share of its cost that a write really adds.
    real_share: f64,
    lost_share: f64,
    /// The tombstones that the clean-up still has to write. They may be far more than the load set aside.
    tombstone_bytes: u64,
}

impl Run {
    pub(super) fn sample(random: &mut ChaCha8Rng, cluster: &Cluster, is_alone: bool, shortcut: Option<Shortcut>) -> Self {
        let voters: Vec<usize> = (0..cluster.members.len()).filter(|member| !cluster.members[*member].is_learner).collect();
        let quota = cluster.smallest_quota();
        let process_count = [1, 1, 1, 3][random.random_range(0..4)];
        // Only a run that is alone is promised to be safe with writes that are larger than its share of the window.
        let value_bytes_max = if is_alone { quota / 40 } else { quota / 400 / process_count };
        let value_bytes = value_bytes_max >> random.random_range(0..4);
        let clients = random.random_range(1..48);
        let process = |_| Process {
            balance: Balance::new(Terms::UNLIMITED),
            clients: (0..clients).map(|_| None).collect(),
            overtaking: voters.iter().map(|_| None).collect(),
        };
        Self {
            shortcut,
            ledger: Ledger::default(),
            plan: Plan::Load { clean_up_bytes: 0 },
            reading_interval: [1, 5, 25][random.random_range(0..3)],
            processes: (0..process_count).map(process).collect(),
            requests: Vec::new(),
            waiting: Vec::new(),
            voters,
            // Half of the runs send many small values in one transaction, so they leave no room for copies of a large value.
            cost: Cost { bytes: value_bytes, value_bytes: if random.random_bool(0.5) { value_bytes } else { 0 }, stores: true },
            real_share: if random.random_bool(0.7) { 1.0 } else { 0.4 },
            lost_share: [0.0, 0.0, 0.05, 0.5][random.random_range(0..4)],
            tombstone_bytes: quota / random.random_range(5..100),
        }
    }

    pub(super) fn is_cleaning_up(&self) -> bool {
        self.plan == Plan::Finish
    }

    pub(super) fn step(&mut self, cluster: &mut Cluster, random: &mut ChaCha8Rng) {
        if cluster.now.is_multiple_of(self.reading_interval) {
            self.read_members(cluster);
        }
        self.deliver(cluster);
        for position in 0..self.processes.len() {
            self.take_responses(position, cluster);
            self.send_writes(position, cluster.now, random);
        }
    }

    fn read_members(&mut self, cluster: &Cluster) {
        for (position, member) in cluster.members.iter().enumerate() {
            let id = position as u64 + 1;
            match (cluster.read(position), self.shortcut) {
                (_, Some(Shortcut::IgnoresLearners)) if member.is_learner => {}
                (Some(reading), _) => self.ledger.observe("", reading, cluster.now * TICK),
                (None, Some(Shortcut::ForgetsSilentMembers)) => self.ledger.retain(|other| other != id),
                (None, _) => self.ledger.miss(id),
            }
        }
        self.publish_terms();
    }

    fn publish_terms(&mut self) {
        let mut terms = self.ledger.terms(self.plan);
        if self.shortcut == Some(Shortcut::TakesHalfOfTheRoom) {
            terms.writes.window = terms.deletions.room / 2;
        }
        let process_count = self.processes.len();
        for process in &mut self.processes {
            process.balance.set_terms(terms.shared_by(process_count));
        }
    }

    fn deliver(&mut self, cluster: &mut Cluster) {
        self.waiting.retain(|position| {
            let request = &mut self.requests[*position];
            if cluster.takes_writes_at(request.member) {
                request.revision = Some(cluster.append(request.bytes));
            }
            request.revision.is_none()
        });
    }

    fn take_responses(&mut self, position: usize, cluster: &Cluster) {
        let Process { balance, clients, overtaking } = &mut self.processes[position];
        for slot in clients.iter_mut().chain(overtaking) {
            let Some(sent) = slot else { continue };
            let request = &self.requests[sent.request];
            let fate = match request.revision {
                Some(revision) if !request.is_response_lost && cluster.has_applied(request.member, revision) => {
                    Fate::Applied { revision, bytes: request.reported_bytes }
                }
                _ if cluster.now - sent.at < TIMEOUT => continue,
                _ if self.shortcut == Some(Shortcut::RefundsLostWrites) => Fate::Refused,
                _ => Fate::Lost,
            };
            balance.settle(sent.charge, fate);
            *slot = None;
        }
    }

    fn send_writes(&mut self, position: usize, now: u64, random: &mut ChaCha8Rng) {
        for (route, member) in self.voters.clone().into_iter().enumerate() {
            let process = &mut self.processes[position];
            if process.overtaking[route].is_none() && process.balance.needs_overtaking(MemberIndex(route as u8)) {
                let charge = process.balance.begin(MemberIndex(route as u8), 0);
                let request = self.post(member, 0, random);
                self.processes[position].overtaking[route] = Some(Sent { charge, request, at: now });
            }
        }
        for client in 0..self.processes[position].clients.len() {
            if self.processes[position].clients[client].is_some() || (self.is_cleaning_up() && self.tombstone_bytes == 0) {
                continue;
            }
            let route = client % self.voters.len();
            let balance = &mut self.processes[position].balance;
            let page_bytes = self.tombstone_bytes.min(balance.terms().deletions.window / 2);
            let cost = if self.plan == Plan::Finish { Cost::of_tombstones(page_bytes) } else { self.cost };
            match balance.charge(MemberIndex(route as u8), cost) {
                Ok(charge) => {
                    if self.is_cleaning_up() {
                        self.tombstone_bytes -= page_bytes;
                    }
                    let request = self.post(self.voters[route], cost.bytes, random);
                    self.processes[position].clients[client] = Some(Sent { charge, request, at: now });
                }
                Err(Denial::NearQuota) if !self.is_cleaning_up() => {
                    self.plan = Plan::Finish;
                    self.publish_terms();
                }
                Err(_) => {}
            }
        }
    }

    /// Sends a write to a member, and returns its position. Half of the writes without a response never arrived.
    fn post(&mut self, member: usize, cost_bytes: u64, random: &mut ChaCha8Rng) -> usize {
        let is_response_lost = random.random_bool(self.lost_share);
        let bytes = (cost_bytes as f64 * self.real_share) as u64;
        self.requests.push(Request { member, bytes, reported_bytes: cost_bytes, revision: None, is_response_lost });
        let position = self.requests.len() - 1;
        if !is_response_lost || random.random_bool(0.5) {
            self.waiting.push(position);
        }
        position
    }
}
