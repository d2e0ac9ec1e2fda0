//! The members that the account cannot keep below their quota, because it does not know enough about them.

use itertools::Itertools as _;
use ticketcd_base::printable;

use super::gauge::Gauge;
use crate::etcd::{ClientError, ListedMember};
use crate::space::Ledger;

/// A gap in the protection. Each message names the member by its name in the cluster, or else by its address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unprotected {
    #[error(
        "ticketcd cannot protect {} from NOSPACE, because it cannot read that member's size. The member is safe only if its database is \
         no larger than the others'",
        printable::cell(.0)
    )]
    Unreadable(String),
    #[error("ticketcd cannot protect {} from NOSPACE, because that member does not report its quota", printable::cell(.0))]
    UnknownQuota(String),
    #[error(
        "the cluster did not list its members, so ticketcd cannot protect a member from NOSPACE unless it is among the endpoints. Pass \
         them all, or a user who may list the members"
    )]
    Unlisted,
    #[error("ticketcd cannot protect this cluster from NOSPACE, because no member reports its size. Nothing limits how much is written")]
    NoSize,
}

impl Unprotected {
    /// Why a quota is unknown, as a clause.
    fn cause(&self) -> String {
        match self {
            Self::Unreadable(name) => format!("{} cannot be reached or does not report its size", printable::cell(name)),
            Self::UnknownQuota(name) => format!("{} does not report its quota", printable::cell(name)),
            Self::Unlisted => "the cluster did not list its members".to_owned(),
            Self::NoSize => "no member reports its size".to_owned(),
        }
    }
}

/// A command may not write, because a member's quota is unknown and the user has not named it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the database quota is unknown, because {}. Nothing was changed: reaching the quota would stop the writes of all clients, and even \
     deletions take space. Pass the smallest --quota-backend-bytes of all members with --quota, as in --quota 2GiB for etcd's default",
    .0.iter().map(Unprotected::cause).join(", and ")
)]
pub struct UnknownQuota(pub(super) Vec<Unprotected>);

/// The gaps after the first reading of every member. `given` are the gauges of the endpoints.
pub(super) fn find(ledger: &Ledger, listing: &Result<Vec<ListedMember>, ClientError>, given: &[Gauge]) -> Vec<Unprotected> {
    if given.iter().any(|gauge| gauge.is_without_quota) {
        return Vec::new();
    }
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
