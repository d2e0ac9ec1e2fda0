//! Warns of a process that keeps taking new leases, and keeps the old ones alive although they no longer have a key.
//!
//! A pool of sessions also has idle leases. It is not reported, because it uses its leases again and stops growing.

use itertools::Itertools as _;
use ticketcd_history::seconds;

use super::Unchecked;
use super::holdings::{Holdings, Lease, LeasedKey, Moment};
use super::load_end::LoadEnd;
use super::steps::Steps;
use super::warnings::Warnings;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;

pub static KIND: AnomalyKind =
    AnomalyKind::new("lease_leak", "A process kept taking new leases, and kept renewing old ones that no longer had a key.")
        .with_details("Reuse one lease, or revoke the old one and stop its keep-alive when you take another.");

/// A pool may have a few idle leases, so a leak needs this many that the process took although an earlier one was idle.
const LEASES_MIN: usize = 10;

/// A lease that was used once, and is still being renewed.
struct Abandoned<'run> {
    lease: &'run Lease,
    last_key: &'run LeasedKey,
    idle_since: Moment,
}

/// Returns the reason if the run could not have shown a leak.
pub(super) fn add_warnings(holdings: &Holdings, load_end: &LoadEnd<'_>, warnings: &mut Warnings) -> Option<Unchecked> {
    let abandoned = holdings.leased_keys.iter().into_group_map_by(|leased| leased.lease).into_iter().filter_map(|(id, keys)| {
        let (lease, last_key) = (holdings.leases.get(&id)?, *keys.last()?);
        let ends: Vec<Moment> = keys.iter().map(|leased| leased.ended).collect::<Option<_>>()?;
        let is_used_once = ends.iter().all(|end| end.revision > last_key.created.revision);
        let idle_since = ends.into_iter().max_by_key(|end| end.revision)?;
        let is_alive = lease.revoked.is_none_or(|at| at >= load_end.at) && lease.earliest_expiry() > load_end.at;
        // A keep-alive may have been on its way when the key left.
        let is_renewed = lease.last_renewed > Some(idle_since.at.saturating_add(super::SECOND / 2));
        (is_used_once && is_alive && is_renewed).then_some(Abandoned { lease, last_key, idle_since })
    });
    let by_process = abandoned.sorted_by_key(|old| old.lease.granted).into_group_map_by(|old| old.lease.process);
    for (process, leases) in by_process.into_iter().sorted_by_key(|(process, _)| *process) {
        let [first, .., last] = leases.as_slice() else { continue };
        let needless = leases.iter().filter(|later| later.lease.granted > first.idle_since.at).count();
        let mut granted = holdings.leases.values().filter(|lease| lease.process == process).map(|lease| lease.granted);
        if needless < LEASES_MIN || granted.all(|at| at < first.lease.granted.midpoint(load_end.at)) {
            continue;
        }
        let (key, count) = (first.last_key.key.to_text(), leases.len());
        let mut steps = Steps::new(load_end.commits);
        steps.add_commit(first.last_key.created.revision, process, format!("puts {key} with a lease"));
        steps.add_commit_by_author(first.idle_since.revision, "leaves that lease without a key");
        steps.add_step(last.lease.granted, process, "takes yet another lease");
        if let Some(at) = first.lease.last_renewed {
            steps.add_step(at, process, "still renews the first lease").remark(format!("one of {count} without a key"));
        }
        let explanation = vec![
            format!("At the end of the load, {process} was keeping {count} leases alive that had no key."),
            format!("The oldest was for {key}, and had been unused since {:.3} s.", seconds(first.idle_since.at)),
        ];
        let table = Some(steps.into_table("Leases pile up, because each is used once and then renewed for ever."));
        let warning = Anomaly { explanation, severity: count as u64, keys: vec![key], table, ..Anomaly::default() };
        warnings.add(&KIND, first.idle_since.at, warning);
    }
    holdings.leases.values().all(|lease| lease.renewals == 0).then_some(Unchecked::NoRegistrations)
}
