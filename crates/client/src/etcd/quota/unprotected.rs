//! The members that the account cannot keep below their quota, because it does not know enough about them.

use ticketcd_base::printable;

use super::gauge::Gauge;
use crate::etcd::{ClientError, ListedMember};
use crate::space::Ledger;

/// A gap in the protection. Each message names the member by its name in the cluster, or else by its address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unprotected {
    #[error(
        "ticketcd cannot protect {} from NOSPACE, because it cannot read that member's size and quota. The member is safe only if it has as \
         much room as the others",
        printable::cell(.0)
    )]
    Unreadable(String),
    #[error(
        "ticketcd cannot protect {} from NOSPACE, because that member does not report its quota. If it is not etcd's default of 2 GiB, pass \
         it with --quota",
        printable::cell(.0)
    )]
    UnknownQuota(String),
    #[error(
        "the cluster did not list its members, so ticketcd cannot protect a member from NOSPACE unless it is among the endpoints. Pass \
         them all, or a user who may list the members"
    )]
    Unlisted,
    #[error("ticketcd cannot protect this cluster from NOSPACE, because no member reports its size. Nothing limits how much is written")]
    NoSize,
}

/// The gaps after the first reading of every member. `given` are the gauges of the endpoints.
pub(super) fn find(ledger: &Ledger, listing: &Result<Vec<ListedMember>, ClientError>, given: &[Gauge]) -> Vec<Unprotected> {
    if ledger.is_empty() {
        return vec![Unprotected::NoSize];
    }
    let gap = |name: String, member_id: Option<u64>| match member_id.and_then(|id| ledger.reading(id)) {
        None => Some(Unprotected::Unreadable(name)),
        Some(reading) if reading.quota_bytes.is_none() => Some(Unprotected::UnknownQuota(name)),
        Some(_) => None,
    };
    if let Ok(listed) = listing
        && !listed.is_empty()
    {
        return listed.iter().filter_map(|member| gap(name_of(member), Some(member.id))).collect();
    }
    let mut gaps: Vec<Unprotected> = given.iter().filter_map(|gauge| gap(gauge.client.endpoint().to_string(), gauge.member_id)).collect();
    if listing.is_err() {
        gaps.push(Unprotected::Unlisted);
    }
    gaps
}

/// A member has no name until it has started.
fn name_of(member: &ListedMember) -> String {
    if member.name.is_empty() { format!("the member {:x}", member.id) } else { member.name.clone() }
}
