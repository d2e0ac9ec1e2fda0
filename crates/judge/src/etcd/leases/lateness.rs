//! How late leases expired. etcd promises no upper bound, so this is a measurement; `late` decides what is a violation.
//!
//! A lease is due one TTL after the response to its last grant or keep-alive. It has expired when the first collector receives the deletion
//! of its keys, so the expiry of a lease without keys cannot be measured.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::book::{Lease, UseResult, ttl_nanos};
use super::late::OVERDUE;
use super::{CHECK, Review};
use crate::core::verdict::Finding;
use crate::explain::quantity::{count, counted, duration};
use ticketcd_history::Nanos;

const MILLISECOND: Nanos = 1_000_000;

/// The check hands its figures over among its evidence. These are the names of the count, the median and the worst of each group.
const EVIDENCE_NAMES: [[&str; 3]; 4] = [
    ["expired", "expired_median_ms", "expired_max_ms"],
    ["extended", "extended_median_ms", "extended_max_ms"],
    ["overdue", "overdue_median_ms", "overdue_max_ms"],
    ["overdue_extended", "overdue_extended_median_ms", "overdue_extended_max_ms"],
];
const UNTIMED: [&str; 3] = ["expired_untimed", "expired_untimed_at_most_ms", "overdue_untimed"];

/// How late leases with keys expired, counted from the end of their TTL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseExpiry {
    /// The leases that expired under the leader that had last renewed them.
    pub expired: Option<Lateness>,
    /// The leases that expired after a leader change. A new leader restarts every TTL, so these are expected to be later.
    pub expired_after_leader_change: Option<Lateness>,
    /// The leases that still existed more than 1 s after their TTL, and were not seen to expire. Their lateness is a lower bound.
    pub overdue: Option<Lateness>,
    /// The same for the leases whose TTL a new leader had restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overdue_after_leader_change: Option<Lateness>,
    /// How many leases expired after a failed keep-alive. It is not known when they were due, so they have no lateness.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_untimed: Option<u64>,
    /// How late the worst of those was if its failed keep-alives had no effect, milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_untimed_at_most_ms: Option<u64>,
    /// How many leases are overdue, unless a failed keep-alive took effect later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overdue_untimed: Option<u64>,
}

/// The lateness of a group of leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lateness {
    /// How many leases there are.
    pub count: u64,
    /// Their median lateness, milliseconds.
    pub median_ms: u64,
    /// Their worst lateness, milliseconds.
    pub max_ms: u64,
}

/// The lateness of each lease, in the groups of [`LeaseExpiry`].
#[derive(Default)]
pub(super) struct Delays {
    expired: Histogram,
    extended: Histogram,
    overdue: Histogram,
    overdue_extended: Histogram,
    /// Counted from the last renewal that was acknowledged.
    untimed: Histogram,
    overdue_untimed: u64,
}

/// The number of leases for each millisecond of lateness.
#[derive(Default)]
struct Histogram(BTreeMap<u64, u64>);

impl Histogram {
    fn add(&mut self, late: Nanos) {
        *self.0.entry(late / MILLISECOND).or_default() += 1;
    }

    /// The count, the median and the worst. `None` if it is empty.
    fn figures(&self) -> Option<[u64; 3]> {
        let (total, mut seen) = (self.0.values().sum::<u64>(), 0);
        let (median, _) = self.0.iter().find(|(_, leases)| {
            seen += **leases;
            2 * seen >= total
        })?;
        Some([total, *median, *self.0.last_key_value()?.0])
    }
}

impl Review<'_> {
    pub(super) fn measure_lateness(&mut self, lease: &Lease, ttl: i64) {
        // The restart for the second audit renews every lease, which says nothing about the cluster under load.
        let audited = self.audits.first().map_or(Nanos::MAX, |audit| audit.at);
        let deleted = self.book.deleted_with(lease).map(|(_, at)| at).min();
        let expired = deleted.filter(|at| *at < lease.revoke_sent().min(audited));
        // A lease that ended before it was due would count as punctual.
        if expired.is_some_and(|at| lease.renewal_by(at).is_some_and(|renewal| at < renewal.owed_until)) {
            return;
        }
        let lived_until = expired.unwrap_or_else(|| self.alive_at(lease).min(audited));
        let renewals = || lease.uses.iter().filter(|used| used.may_renew() && expired.is_none_or(|expired| used.sent < expired));
        let acknowledged = renewals().filter(|used| used.result != UseResult::MaybeRenewed).map(|used| used.done).max();
        let Some((last, acknowledged)) = renewals().max_by_key(|used| used.done).zip(acknowledged) else { return };
        let due = acknowledged.saturating_add(ttl_nanos(ttl));
        let late = lived_until.saturating_sub(due);
        if expired.is_none() && (late <= OVERDUE || lease.revoke_sent() < due) {
            return;
        }
        let is_extended = self.conditions.has_election_within(last.done, lived_until);
        self.checkpoints_honoured +=
            u64::from(is_extended && expired.is_some() && self.time_after_checkpoint(lease, ttl_nanos(ttl)).is_some());
        let delays = &mut self.lateness;
        // After a keep-alive without a response, it is not known when the lease was due.
        match (expired.is_some(), last.result == UseResult::MaybeRenewed) {
            (true, true) => delays.untimed.add(late),
            (false, true) => delays.overdue_untimed += 1,
            (true, false) if is_extended => delays.extended.add(late),
            (true, false) => delays.expired.add(late),
            (false, false) if is_extended => delays.overdue_extended.add(late),
            (false, false) => delays.overdue.add(late),
        }
    }
}

impl Delays {
    pub(super) fn evidence(&self) -> BTreeMap<String, u64> {
        let [untimed, _, at_most] = self.untimed.figures().map_or([None; 3], |figures| figures.map(Some));
        let untimed = UNTIMED.into_iter().zip([untimed, at_most, (self.overdue_untimed > 0).then_some(self.overdue_untimed)]);
        let mut evidence: BTreeMap<_, _> = untimed.filter_map(|(name, figure)| Some((name.to_owned(), figure?))).collect();
        for (names, delays) in EVIDENCE_NAMES.into_iter().zip([&self.expired, &self.extended, &self.overdue, &self.overdue_extended]) {
            let Some(figures) = delays.figures() else { continue };
            evidence.extend(names.map(str::to_owned).into_iter().zip(figures));
        }
        evidence
    }
}

impl LeaseExpiry {
    /// The worst lateness of any lease in milliseconds, and whether that is only a lower bound because a lease was still overdue. A new
    /// leader explains why a lease is late, but whoever waits for that lease waits all the same.
    pub fn worst(&self) -> Option<(f64, bool)> {
        let overdue = || self.overdue.iter().chain(&self.overdue_after_leader_change);
        let all = self.expired.iter().chain(&self.expired_after_leader_change).chain(overdue());
        Some((all.map(|lateness| lateness.max_ms).max()? as f64, overdue().next().is_some()))
    }

    /// How late the leases with a failed keep-alive can have been, in milliseconds. It may be infinite.
    pub fn untimed_at_most(&self) -> f64 {
        match (self.expired_untimed, self.expired_untimed_at_most_ms, self.overdue_untimed) {
            (None, _, None) => 0.0,
            (_, Some(ms), None) => ms as f64,
            _ => f64::INFINITY,
        }
    }

    /// Moves the figures out of the evidence of the check `leases`. None if no lease expired or was overdue.
    pub fn extract(findings: &mut [Finding]) -> Option<Self> {
        let evidence = &mut findings.iter_mut().find(|finding| finding.name == CHECK.name)?.evidence;
        let [expired, expired_after_leader_change, overdue, overdue_after_leader_change] = EVIDENCE_NAMES.map(|names| {
            let [count, median_ms, max_ms] = names.map(|name| evidence.remove(name));
            Some(Lateness { count: count?, median_ms: median_ms?, max_ms: max_ms? })
        });
        let [expired_untimed, expired_untimed_at_most_ms, overdue_untimed] = UNTIMED.map(|name| evidence.remove(name));
        let timed = Self { expired, expired_after_leader_change, overdue, overdue_after_leader_change, ..Self::default() };
        let expiry = Self { expired_untimed, expired_untimed_at_most_ms, ..timed };
        (expiry != Self::default()).then_some(Self { overdue_untimed, ..expiry })
    }

    /// `4,091 leases expired, a median of 3.8 s and at worst 8.1 s late.`, and a sentence for each other group.
    pub fn sentence(&self) -> String {
        let expired = self.expired.map(|group| format!("{} expired, {}.", counted(group.count, "lease"), group.in_words()));
        let extended = self.expired_after_leader_change.map(|group| {
            format!("{} expired, {}, after a new leader restarted every TTL.", counted(group.count, "lease"), group.in_words())
        });
        let overdue = self.overdue.map(|Lateness { count: leases, max_ms, .. }| {
            let late = duration(max_ms * MILLISECOND);
            match leases {
                1 => format!("1 lease was not seen to expire, although it was at least {late} overdue."),
                _ => format!("{} overdue leases were not seen to expire; the worst was at least {late} late.", count(leases)),
            }
        });
        let overdue_extended = self.overdue_after_leader_change.map(|Lateness { count: leases, max_ms, .. }| {
            let (leases, late) = (counted(leases, "lease"), duration(max_ms * MILLISECOND));
            format!("{leases} that a new leader had extended had not expired by the end, the worst at least {late} late.")
        });
        let untimed = self
            .expired_untimed
            .map(|leases| format!("{} expired after a failed keep-alive, so it is not known how late.", counted(leases, "lease")));
        itertools::join([expired, extended, untimed, overdue, overdue_extended].into_iter().flatten(), " ")
    }
}

impl Lateness {
    fn in_words(self) -> String {
        let [median, worst] = [self.median_ms, self.max_ms].map(|late| duration(late * MILLISECOND));
        if self.count == 1 { format!("{worst} late") } else { format!("a median of {median} and at worst {worst} late") }
    }
}
