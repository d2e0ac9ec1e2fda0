//! How much a run writes and records, and what that costs in memory, disk space and time.
//!
//! The dry run and the budget apply these costs to the volume that a scenario plans. A run applies them to what it has counted so far.

use std::time::Duration;

use ticketcd_base::settings::footprint::Space;
use ticketcd_model::Keyspace;
use ticketcd_report::numbers::MIB;

use super::Scenario;

/// The operations per second that estimates assume where only the cluster limits the rate.
pub(crate) const ASSUMED_RATE: f64 = 5_000.0;

/// An operation records its request, its response and its end.
const EVENTS_PER_OPERATION: f64 = 3.0;
/// Each member's status and metrics are recorded even without a load.
const EVENTS_PER_MEMBER_SECOND: f64 = 10.0;
/// Every member is audited before and after a restart.
const AUDITS: f64 = 2.0;

/// The memory of the checks: a fixed part, buffers that only a run with much data fills, and what they keep of each key and order.
/// An order that sells nothing leaves only its entry in the ledger.
const MEMORY_MIN: f64 = 64.0 * MIB;
const MEMORY_BUFFERS: f64 = 128.0 * MIB;
const MEMORY_PER_KEY: f64 = 400.0;
const MEMORY_PER_ORDER: f64 = 100.0;
const MEMORY_PER_SALE: f64 = 700.0;

/// Bytes on disk. The workloads' values compress to almost nothing.
const HISTORY_PER_EVENT: f64 = 20.0;
const HISTORY_PER_ORDER: f64 = 150.0;
const HISTORY_PER_AUDITED_KEY: f64 = 8.0;
const TEMPORARY_PER_EVENT: f64 = 20.0;
const TEMPORARY_PER_AUDITED_KEY: f64 = 50.0;

/// Speeds on a slow machine.
const AUDITED_KEYS_PER_SECOND: f64 = 100_000.0;
const AUDITED_BYTES_PER_SECOND: f64 = 50.0 * MIB;
const CHECKED_EVENTS_PER_SECOND: f64 = 200_000.0;
const CHECKED_BYTES_PER_SECOND: f64 = 200.0 * MIB;

/// What a run has written and recorded when its load ends.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Volume {
    pub members: f64,
    /// The keys that exist.
    pub keys: f64,
    /// How often a key was written, and the bytes of all those writes.
    pub writes: f64,
    pub written_bytes: f64,
    pub orders: f64,
    /// The orders that bought tickets.
    pub sales: f64,
    pub events: f64,
}

impl Volume {
    /// The bytes of the keys that exist.
    pub fn live_bytes(&self) -> f64 {
        self.written_bytes * (self.keys / self.writes.max(1.0)).min(1.0)
    }

    fn audited_keys(&self) -> f64 {
        AUDITS * self.members * self.keys
    }

    /// ticketcd's memory while it checks the run, in bytes.
    pub fn checking_memory(&self) -> f64 {
        let buffers = (self.members * self.written_bytes).min(MEMORY_BUFFERS);
        MEMORY_MIN + buffers + self.keys * MEMORY_PER_KEY + self.orders * MEMORY_PER_ORDER + self.sales * MEMORY_PER_SALE
    }

    /// The size of the finished history.
    pub fn history_bytes(&self) -> f64 {
        self.events * HISTORY_PER_EVENT + self.orders * HISTORY_PER_ORDER + self.audited_keys() * HISTORY_PER_AUDITED_KEY
    }

    /// What the audits add to a history of this size. A key compresses as well when it is audited as when it was written.
    pub fn audit_bytes(&self, history_bytes: f64) -> f64 {
        let uncompressed = AUDITS * self.members * self.live_bytes();
        (AUDITS * history_bytes * self.keys / self.writes.max(1.0)).min(uncompressed).max(self.audited_keys() * HISTORY_PER_AUDITED_KEY)
    }

    /// The temporary files of the audit and the checks.
    pub fn temporary_bytes(&self) -> f64 {
        self.events * TEMPORARY_PER_EVENT + self.audited_keys() * TEMPORARY_PER_AUDITED_KEY
    }

    /// How much longer the audits and the checks take than in an empty run.
    pub fn finishing_time(&self) -> Duration {
        let audit = self.audited_keys() / AUDITED_KEYS_PER_SECOND + AUDITS * self.members * self.live_bytes() / AUDITED_BYTES_PER_SECOND;
        let checks = self.events / CHECKED_EVENTS_PER_SECOND + (1.0 + self.members) * self.written_bytes / CHECKED_BYTES_PER_SECOND;
        Duration::from_millis(((audit + checks) * 1e3) as u64)
    }
}

impl Scenario {
    /// What the workload is expected to write.
    pub(crate) fn estimated_space(&self) -> Space {
        self.load.workload_settings().estimated_space(&self.workload_plan(0, &Keyspace::default()))
    }

    /// The operations per second, unless they depend on the cluster's speed.
    pub(crate) fn fixed_rate(&self) -> Option<f64> {
        Some(self.load.offered_rate()).filter(|rate| rate.is_finite() && (!self.load.arrival_model().is_closed() || *rate < ASSUMED_RATE))
    }

    /// The volume after the initial keys and a load of this rate and length.
    pub(crate) fn volume(&self, rate: f64, length: Duration) -> Volume {
        let (space, members, operations) = (self.estimated_space(), f64::from(self.cluster.members), rate * length.as_secs_f64());
        let lifetime = self.load.workload_settings().key_lifetime().unwrap_or(length).min(length);
        let [orders, sales] = self.load.workload_settings().estimated_orders(&self.workload_plan(0, &Keyspace::default()));
        let (orders, sales) = (orders.after(operations), sales.after(operations));
        // Once the tickets are gone, an order writes nothing.
        let writing = if orders > 0.0 { operations * sales / orders } else { operations };
        let writes = space.keys.per_operation * writing;
        let watches = f64::from(self.load.watches().map_or(0, |watches| watches.open_max));
        let deliveries = space.keys.initial * members + writes * (members + watches);
        Volume {
            members,
            keys: space.keys.after(writing.min(rate * lifetime.as_secs_f64())),
            writes: space.keys.initial + writes,
            written_bytes: space.bytes.after(writing),
            orders,
            sales,
            events: operations * EVENTS_PER_OPERATION + deliveries + members * length.as_secs_f64() * EVENTS_PER_MEMBER_SECOND,
        }
    }
}
