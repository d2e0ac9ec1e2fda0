//! The brake: ends the load while there is still room for its clean-up below the quota.
//!
//! A member reports its size a few times a second, and many clients with large values can fill a database between two reports. So the
//! load also gets an allowance: it may only start as many operations as would fit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::etcd::Client;
use ticketcd_client::etcd::quota::{Quota, Usage, size_lag};
use ticketcd_client::etcd::remains::count_keys;
use ticketcd_client::etcd::sampler::View;
use ticketcd_client::record::Clock;
use ticketcd_history::event::LoadStopped;
use ticketcd_history::{MemberIndex, Nanos, nanos};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::commit::Commit;
use super::{Guard, size};

/// An operation is assumed to take up to this many times its expected bytes, because a large value can leave half of its pages empty.
const SAFETY_FACTOR: f64 = 2.0;
/// A member that has not reported its size for this long is left out until it does.
const READING_AGE_MAX: Duration = Duration::from_secs(3);
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// The size of a member's database at one moment.
#[derive(Clone, Copy, Debug)]
struct Reading {
    member: MemberIndex,
    quota: Quota,
    at: Nanos,
    database_bytes: u64,
    /// The operations whose writes are included in the size.
    operations: u64,
    /// How much the database grew with each operation since the previous reading. Values that grow make this more than was declared.
    bytes_per_operation: f64,
}

pub(super) struct Brake {
    guard: Arc<Guard>,
    clients: Vec<Client>,
    clock: Clock,
    /// By member id, because the address of a load balancer leads to several members.
    readings: BTreeMap<u64, Reading>,
    commits: BTreeMap<u64, Commit>,
    /// How many operations had ended at recent moments, the oldest first.
    ended: VecDeque<(Nanos, u64)>,
    /// The run's keys when they were last counted, and the operations that had ended by then.
    counted_keys: f64,
    counted_after: u64,
    /// The free pages that the clean-up can use without making the file grow. They are read only when the load would otherwise stop.
    reusable_bytes: u64,
}

impl Brake {
    /// Gives the load its first allowance, from the sizes that were found before the run.
    pub(super) fn new(guard: Arc<Guard>, clients: Vec<Client>, clock: Clock) -> Self {
        let space = guard.load.space;
        let readings = guard.quotas().map(|(found, quota)| {
            let database_bytes = found.database_bytes + space.bytes.initial as u64;
            (found.id, Reading { member: found.index, quota, at: clock.now(), database_bytes, operations: 0, bytes_per_operation: 0.0 })
        });
        let readings = readings.collect();
        let brake = Self {
            guard,
            clients,
            clock,
            readings,
            commits: BTreeMap::new(),
            ended: VecDeque::new(),
            counted_keys: space.keys.initial,
            counted_after: 0,
            reusable_bytes: 0,
        };
        brake.renew_allowance();
        brake
    }

    /// Follows the members' sizes until it has to `stop` the load.
    pub(super) async fn watch(mut self, mut view: watch::Receiver<View>, stop: CancellationToken) {
        while view.changed().await.is_ok() && !stop.is_cancelled() {
            self.read(&view.borrow_and_update());
            let Some(fullest) = self.readings.values().copied().min_by_key(|reading| self.room_below(reading.quota.planned_max(), reading))
            else {
                continue;
            };
            // Counting keys takes etcd time, so the estimate has to do until its error could decide the matter.
            let uncertain_bytes = self.guard.clean_up_bytes(self.live_keys(&fullest) - self.counted_keys);
            if uncertain_bytes > self.room_below(fullest.quota.planned_max(), &fullest) {
                self.count_keys().await;
            }
            self.reusable_bytes = 0;
            if self.room_below(fullest.quota.planned_max(), &fullest) == 0 {
                self.read_free_pages().await;
            }
            if self.room_below(fullest.quota.planned_max(), &fullest) == 0 {
                return self.stop_load(&fullest, &stop);
            }
            self.renew_allowance();
        }
    }

    fn read(&mut self, view: &View) {
        let (now, ended, space) = (self.clock.now(), self.guard.counts().ended, self.guard.load.space);
        self.ended.push_back((now, ended));
        while self.ended.get(1).is_some_and(|(at, _)| now - at > nanos(READING_AGE_MAX)) {
            self.ended.pop_front();
        }
        for (found, quota) in self.guard.quotas() {
            let Some((status, at)) = view.member(found.index).and_then(|member| member.current().zip(member.asked_at)) else { continue };
            let previous = self.readings.get(&status.member_id).copied();
            if previous.is_some_and(|previous| previous.at >= at) {
                continue;
            }
            let included_until = at.saturating_sub(nanos(size_lag(status)));
            let old_enough = self.ended.iter().rfind(|(at, _)| *at <= included_until).map_or(0, |(_, ended)| *ended);
            let commit = self.commits.entry(status.member_id).or_insert_with(|| Commit::new(status, at, 0));
            let operations = commit.observe(status, at, ended, &space).min(old_enough);
            // The initial keys may be waiting for a commit too.
            let bytes_min = if commit.operations == 0 { found.database_bytes + space.bytes.initial as u64 } else { 0 };
            let database_bytes = status.database_bytes.unsigned_abs().max(bytes_min);
            // Before the first operation, the growth comes from the initial keys.
            let bytes_per_operation = previous.filter(|previous| previous.operations > 0).map_or(0.0, |previous| {
                match operations.saturating_sub(previous.operations) {
                    0 => previous.bytes_per_operation,
                    more => database_bytes.saturating_sub(previous.database_bytes) as f64 / more as f64,
                }
            });
            self.readings
                .insert(status.member_id, Reading { member: found.index, quota, at, database_bytes, operations, bytes_per_operation });
        }
        self.readings.retain(|_, reading| now.saturating_sub(reading.at) <= nanos(READING_AGE_MAX));
    }

    /// How many keys the run has, at most, at the time of a reading.
    fn live_keys(&self, reading: &Reading) -> f64 {
        let keys = self.guard.load.space.keys;
        let since_counted = keys.added_by(reading.operations.saturating_sub(self.counted_after) as f64);
        (self.counted_keys + since_counted).min(keys.after(f64::MAX).max(self.counted_keys))
    }

    async fn count_keys(&mut self) {
        let ended = self.guard.counts().ended;
        if let Some(keys) = count_keys(&self.clients, &self.guard.keys, COUNT_TIMEOUT).await {
            (self.counted_keys, self.counted_after) = (keys as f64, ended);
        }
    }

    async fn read_free_pages(&mut self) {
        let mut reusable = Vec::new();
        for client in &self.clients {
            reusable.push(Usage::read_size(client).await.map_or(0, |usage| usage.room_below(0)));
        }
        self.reusable_bytes = reusable.into_iter().min().unwrap_or(0);
    }

    /// The bytes that are left below `size_max` once the clean-up and the largest single operation are provided for.
    fn room_below(&self, size_max: u64, reading: &Reading) -> u64 {
        let reserved = self
            .guard
            .clean_up_bytes(self.live_keys(reading))
            .saturating_sub(self.reusable_bytes)
            .saturating_add(self.guard.load.space.operation_bytes_max);
        size_max.saturating_sub(reading.database_bytes).saturating_sub(reserved)
    }

    /// The allowance reaches up to the hard limit, so that an ordinary load runs at full speed until it is stopped at the planned one.
    fn renew_allowance(&self) {
        let (space, started) = (self.guard.load.space, self.guard.counts().started);
        let allowance = |reading: &Reading| {
            let written = space.bytes.per_operation.max(reading.bytes_per_operation);
            let cost = SAFETY_FACTOR * written + self.guard.clean_up_bytes(space.keys.per_operation) as f64;
            let fitting = if cost > 0.0 { (self.room_below(reading.quota.hard_max(), reading) as f64 / cost) as u64 } else { u64::MAX };
            fitting.max(1).saturating_sub(started.saturating_sub(reading.operations))
        };
        if let Some(operations) = self.readings.values().map(allowance).min() {
            self.guard.throttle.update(|pace| (pace.operations, pace.allowance_number) = (operations, pace.allowance_number + 1));
        }
    }

    fn stop_load(&self, reading: &Reading, stop: &CancellationToken) {
        let reserved = self.guard.clean_up_bytes(self.live_keys(reading)) + self.guard.load.space.operation_bytes_max;
        let Reading { member, database_bytes, quota: Quota(quota_bytes), .. } = *reading;
        self.guard.stopped.get_or_init(|| LoadStopped::NearQuota { member, database_bytes, quota_bytes });
        stop.cancel();
        note(Screen::of_stderr().message(&format!(
            "\nThe database of {} has {} of its quota of {}, and up to {} more are needed to finish and clean up. Stopping the load before the \
             cluster rejects writes.",
            member.name(),
            size(database_bytes),
            size(quota_bytes),
            size(reserved)
        )));
    }
}
