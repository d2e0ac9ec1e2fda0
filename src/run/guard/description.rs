//! What a run is going to use of an existing cluster, in words. The dry run prints this, and so does the run before it starts.

use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_base::settings::footprint::Blocked;
use ticketcd_base::settings::units::Target;
use ticketcd_history::nanos;
use ticketcd_report::numbers::{count, counted, duration};

use super::{Guard, leases, size};

/// A member catches up at most this many watches at a time, so with more of them behind, other clients' watches can starve.
const UNSYNCED_WATCHES_MAX: u64 = 512;
/// Anything that needs less of a member's memory than this is not worth a line.
const MEMORY_BYTES_NOTABLE: u64 = 16 << 20;
/// The leader revokes this many expired leases in a second.
const REVOCATIONS_PER_SECOND: f64 = 1_000.0;
/// A new leader with more leases than it can revoke in a second spreads their deadlines to this many a second (`Promote` in etcd's
/// `lease/lessor.go`).
const DEADLINES_PER_SECOND: f64 = 750.0;
/// A member keeps at least this many Raft entries in memory for slow followers (`DefaultSnapshotCatchUpEntries` in etcd).
const RAFT_ENTRIES_KEPT: u64 = 5_000;
/// How often the account notices a commit with etcd's default settings.
const COMMITS_PER_SECOND: f64 = 5.0;

impl Guard {
    /// One line for each resource that the run uses, with its label. The load runs for `length`, at up to `rate` operations a second.
    pub(in crate::run) fn describe(&self, rate: f64, length: Duration, removes_keys: bool) -> Vec<(&'static str, String)> {
        let space = self.load.space;
        let rate_max = if self.limits_leases() { leases::RATE_MAX / self.load.leases.per_operation() } else { f64::INFINITY };
        let operations = rate.min(rate_max) * length.as_secs_f64();
        let (growth, clean_up) = (space.bytes.added_by(operations) as u64, self.clean_up_bytes(space.keys.after(operations)));

        let afterwards = if removes_keys { "removed at the end" } else { "kept" };
        let initial = format!("{} ({})", counted(space.keys.initial as u64, "key"), size(space.bytes.initial as u64));
        let load = format!("{} for {}, warm-up included", counted(self.clients.into(), "client"), duration(nanos(length)));
        let mut lines = vec![
            ("keys", format!("under {:?}, {afterwards}; {initial} before the load", self.keys.prefix())),
            (
                "load",
                format!(
                    "{load}; the database would grow by about {}, and by up to {} more when the keys are removed",
                    size(growth),
                    size(clean_up)
                ),
            ),
        ];
        if space.bytes.initial as u64 + growth + clean_up >= self.account.wallet().terms().writes.room {
            lines.push(("quota", "the load may stop early, so that it and its clean-up fit below 90% of the quota".to_owned()));
        }
        let window = self.account.wallet().terms().writes.window;
        if growth as f64 > window as f64 * COMMITS_PER_SECOND * length.as_secs_f64() {
            lines.push((
                "quota",
                format!("the load may be slowed down, because at most {} of its writes may wait for a commit", size(window)),
            ));
        }
        lines.extend(self.account.unprotected().iter().map(|gap| ("quota", gap.to_string())));
        lines.extend(self.describe_leases(operations, rate > rate_max).into_iter().map(|text| ("leases", text)));
        lines.extend(self.describe_watches().map(|text| ("watches", text)));
        lines.extend(self.describe_reads().map(|text| ("reads", text)));
        lines.extend(self.describe_writes(growth).map(|text| ("writes", text)));
        lines.extend(self.describe_blocking().map(|text| ("blocks", text)));
        lines
    }

    fn describe_leases(&self, operations: f64, is_slowed: bool) -> Vec<String> {
        let (expiring, renewed) = (self.load.leases.expiring.after(operations).ceil(), self.load.leases.renewed.after(operations).ceil());
        let uses = [(expiring, "left to expire"), (renewed, "kept alive")].into_iter().filter(|(leases, _)| *leases > 0.0);
        let uses = uses.map(|(leases, fate)| format!("up to {} {fate}", count(leases as u64))).join(" and ");
        if uses.is_empty() {
            return Vec::new();
        }
        let mut lines = vec![format!("{uses}; those that remain are revoked at the end")];
        if self.allows_lease_backlog {
            lines.push("--allow leases is set, so other clients' leases may expire many seconds late".to_owned());
        } else if is_slowed || self.load.leases.expiring.initial > leases::RATE_MAX {
            let (rate, reason) = (leases::RATE_MAX, "so that other clients' leases expire on time");
            lines.push(format!("granted at no more than {rate}/s, {reason}; this slows the run down unless you pass --allow leases"));
        }
        if expiring + renewed > DEADLINES_PER_SECOND {
            lines.push(format!("after a leader election, other clients' leases may last 1 s longer for every {DEADLINES_PER_SECOND} leases that the run has then"));
        }
        if renewed > REVOCATIONS_PER_SECOND {
            lines.push(
                "if the run is killed, those kept alive expire together and delay other leases, unless you clean up first".to_owned(),
            );
        }
        lines
    }

    fn describe_watches(&self) -> Option<String> {
        let watches = u64::from(self.load.watches);
        let risk = match watches.div_ceil(self.members.len() as u64) {
            0..=UNSYNCED_WATCHES_MAX => String::new(),
            _ => format!(
                "; if more than {UNSYNCED_WATCHES_MAX} fall behind on a member, other clients' watches can't catch up until the load ends"
            ),
        };
        (watches > 0).then(|| format!("up to {} open at once{risk}", count(watches)))
    }

    fn describe_reads(&self) -> Option<String> {
        let per_member = self.load.read_bytes * u64::from(self.clients).div_ceil(self.members.len() as u64);
        let (one, all) = (size(self.load.read_bytes), size(per_member));
        (per_member >= MEMORY_BYTES_NOTABLE).then(|| {
            format!("up to {one} in one response, so a member may need {all} of extra memory; fewer clients or smaller pages need less")
        })
    }

    fn describe_writes(&self, growth: u64) -> Option<String> {
        let space = self.load.space;
        let kept = (space.request_bytes * RAFT_ENTRIES_KEPT).min(growth.saturating_add(space.bytes.initial as u64));
        let (entries, all) = (count(RAFT_ENTRIES_KEPT), size(kept));
        (kept >= MEMORY_BYTES_NOTABLE).then(|| {
            format!(
                "each member keeps the last {entries} in memory, even after the run, and may need {all} for them; \
                 before etcd 3.6 it keeps up to --snapshot-count more"
            )
        })
    }

    fn describe_blocking(&self) -> Option<String> {
        let blocked = self.steps.iter().filter_map(|(name, footprint)| {
            let members = match footprint.blocked {
                Blocked::None => return None,
                Blocked::OneAtATime(_) if self.members.len() <= 2 && self.members.iter().all(|member| member.gateway.is_none()) => {
                    "one member at a time, which stops a cluster of one or two".to_owned()
                }
                Blocked::OneAtATime(target) if target.may_be_several() => "one member at a time".to_owned(),
                Blocked::OneAtATime(target) | Blocked::AtOnce(target) => in_words(target),
            };
            Some(format!("{members} ({})", name.replace('_', " ")))
        });
        Some(blocked.unique().join(", ")).filter(|blocked| !blocked.is_empty())
    }
}

fn in_words(target: Target) -> String {
    match target {
        Target::Member(_) => target.to_string(),
        Target::Listed(_) => format!("{target} at once, which stops the cluster unless a majority is left"),
        Target::Leader => "the leader".to_owned(),
        Target::FormerLeader => "the former leader".to_owned(),
        Target::Follower => "a follower".to_owned(),
        Target::Any => "one member".to_owned(),
        Target::Minority => "a minority of the members".to_owned(),
        Target::Majority => "a majority of the members, which stops the cluster".to_owned(),
        Target::All => "all members, which stops the cluster".to_owned(),
    }
}
