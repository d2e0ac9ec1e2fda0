//! How late leases expired. etcd promises no upper bound, so this is a measurement; `late` decides what is a violation.
//!
//! A lease is due one TTL after the response to its last grant or keep-alive. It has expired when the first collector receives the deletion
//! of its keys, so the expiry of a lease without keys cannot be measured.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::book::{Lease, UseResult, ttl_nanos};
use super::late::{Abandoned, OVERDUE};
use super::{CHECK, Review};
use crate::core::verdict::Finding;
use crate::explain::quantity::{count, counted, duration};
use ticketcd_history::Nanos;

const MILLISECOND: Nanos = 1_000_000;

/// The check hands its figures over among its evidence. These are the names of the count, the median and the worst of each group.
const EVIDENCE_NAMES: [[&str; 3]; 3] = [
    ["expired", "expired_median_ms", "expired_max_ms"],
    ["extended", "extended_median_ms", "extended_max_ms"],
    ["overdue", "overdue_median_ms", "overdue_max_ms"],
];
const UNTIMED: &str = "expired_untimed";

/// How late leases with keys expired, counted from the end of their TTL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseExpiry {
    /// The leases that expired under the leader that had last renewed them.
    pub expired: Option<Lateness>,
    /// The leases that expired after a leader change. A new leader restarts every TTL, so these are expected to be later.
    pub expired_after_leader_change: Option<Lateness>,
    /// The leases that still existed more than 1 s after their TTL, and were not seen to expire. Their lateness is a lower bound.
    pub overdue: Option<Lateness>,
    /// How many leases expired after a failed keep-alive. It is not known when they were due, so they have no lateness.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_untimed: Option<u64>,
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
    untimed: u64,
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
    pub(super) fn measure_lateness(&mut self, lease: &Lease, ttl: i64, abandoned: Option<&Abandoned>) {
        // The restart for the second audit renews every lease, which says nothing about the cluster under load.
        let audited = self.audits.first().map_or(Nanos::MAX, |audit| audit.at);
        let deleted = self.book.deleted_with(lease).map(|(_, at)| at).min();
        let Some(expired) = deleted.filter(|at| *at < lease.revoke_sent().min(audited)) else {
            let overdue = abandoned.and_then(|lease| {
                let alive_at = lease.alive_at.min(audited);
                // A new leader restarts the TTL, and it is not known exactly when.
                let is_extended = self.conditions.has_election_within(lease.due.saturating_sub(ttl_nanos(ttl)), alive_at);
                (!is_extended).then(|| alive_at.saturating_sub(lease.due))
            });
            if let Some(late) = overdue.filter(|late| *late > OVERDUE) {
                self.lateness.overdue.add(late);
            }
            return;
        };
        let renewals = lease.uses.iter().filter(|used| used.may_renew() && used.sent < expired);
        // After a keep-alive without a response, it is not known when the lease was due.
        let Some(last) = renewals.max_by_key(|used| used.done).filter(|last| last.result != UseResult::MaybeRenewed) else {
            self.lateness.untimed += 1;
            return;
        };
        let is_extended = self.conditions.has_election_within(last.done, expired);
        let group = if is_extended { &mut self.lateness.extended } else { &mut self.lateness.expired };
        group.add(expired.saturating_sub(last.done.saturating_add(ttl_nanos(ttl))));
    }
}

impl Delays {
    pub(super) fn evidence(&self) -> BTreeMap<String, u64> {
        let mut evidence = BTreeMap::from_iter((self.untimed > 0).then(|| (UNTIMED.to_owned(), self.untimed)));
        for (names, delays) in EVIDENCE_NAMES.into_iter().zip([&self.expired, &self.extended, &self.overdue]) {
            let Some(figures) = delays.figures() else { continue };
            evidence.extend(names.map(str::to_owned).into_iter().zip(figures));
        }
        evidence
    }
}

impl LeaseExpiry {
    /// The worst lateness under one leader in milliseconds, and whether that is only a lower bound because a lease was still overdue.
    pub fn worst(&self) -> Option<(f64, bool)> {
        let worst = self.expired.iter().chain(&self.overdue).map(|lateness| lateness.max_ms).max()?;
        Some((worst as f64, self.overdue.is_some()))
    }

    /// Moves the figures out of the evidence of the check `leases`. None if no lease expired or was overdue.
    pub fn extract(findings: &mut [Finding]) -> Option<Self> {
        let evidence = &mut findings.iter_mut().find(|finding| finding.name == CHECK.name)?.evidence;
        let [expired, expired_after_leader_change, overdue] = EVIDENCE_NAMES.map(|names| {
            let [count, median_ms, max_ms] = names.map(|name| evidence.remove(name));
            Some(Lateness { count: count?, median_ms: median_ms?, max_ms: max_ms? })
        });
        Some(Self { expired, expired_after_leader_change, overdue, expired_untimed: evidence.remove(UNTIMED) })
            .filter(|expiry| *expiry != Self::default())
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
        let untimed = self
            .expired_untimed
            .map(|leases| format!("{} expired after a failed keep-alive, so it is not known how late.", counted(leases, "lease")));
        itertools::join([expired, extended, untimed, overdue].into_iter().flatten(), " ")
    }
}

impl Lateness {
    fn in_words(self) -> String {
        let [median, worst] = [self.median_ms, self.max_ms].map(|late| duration(late * MILLISECOND));
        if self.count == 1 { format!("{worst} late") } else { format!("a median of {median} and at worst {worst} late") }
    }
}
