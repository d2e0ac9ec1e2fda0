//! Keeps a run from costing an existing cluster its quorum, unless the user asked for that.
//!
//! Whatever is about to block a member asks the [`QuorumGuard`] first. The guard reads the member list again, asks every voter for a
//! read, and applies the [`rule`]. It also remembers whom the run is blocking, because a member still responds for a moment after a
//! fault has chosen it. The guard cannot know about a member that fails a moment later.

pub mod rule;

use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use parking_lot::Mutex;
use ticketcd_base::printable;
use ticketcd_base::settings::footprint::Blocked;
use ticketcd_history::MemberIndex;
use ticketcd_history::quorum::QuorumRisk;
use ticketcd_history::request::{Range, Response};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::errors::Cause;
use super::{Client, ClientError, Endpoint, ListedMember, member_at, raft_state};
use rule::{Outage, Voter, VoterState};

/// How long a member may take to respond before it counts as down.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A member that a run uses.
#[derive(Clone)]
pub struct UsedMember {
    pub client: Client,
    /// `None` for an address that leads to several members.
    pub id: Option<u64>,
}

/// Decides whether a run may block members of an existing cluster. All of the run's faults and defragmentations share one guard.
pub struct QuorumGuard {
    /// In member order.
    used: Vec<UsedMember>,
    /// Held from the look at the cluster until the reservation, so that two faults at the same instant count each other.
    turn: tokio::sync::Mutex<()>,
    /// A member is listed once for each reservation.
    reserved: Mutex<Vec<MemberIndex>>,
}

impl std::fmt::Debug for QuorumGuard {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("QuorumGuard").finish_non_exhaustive()
    }
}

/// Makes members count as blocked until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    guard: Arc<QuorumGuard>,
    members: Vec<MemberIndex>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut reserved = self.guard.reserved.lock();
        for member in &self.members {
            if let Some(position) = reserved.iter().position(|other| other == member) {
                reserved.swap_remove(position);
            }
        }
    }
}

impl QuorumGuard {
    /// `used` is in member order.
    pub fn new(used: Vec<UsedMember>) -> Arc<Self> {
        Arc::new(Self { used, turn: tokio::sync::Mutex::default(), reserved: Mutex::default() })
    }

    /// Whether a response with this id, received at the address of `member`, comes from that member.
    pub(super) fn is_from(&self, member: MemberIndex, id: u64) -> bool {
        let expected = self.used.get(member.index()).and_then(|used| used.client.expected.as_ref());
        expected.is_none_or(|expected| expected.admits(id))
    }

    /// The state of every voter now.
    ///
    /// # Errors
    /// When no member shows who the voters are.
    pub async fn voters(&self) -> Result<Vec<Voter>, QuorumRisk> {
        self.survey(|_| false).await
    }

    /// Looks at the cluster, and reserves these members if `step` may block them now.
    ///
    /// Tested by `quorum::faults_that_meet_take_turns` in `tests/cluster`.
    ///
    /// # Errors
    /// When blocking them could cost the quorum.
    pub async fn reserve(self: &Arc<Self>, step: Blocked, members: &[MemberIndex]) -> Result<Reservation, QuorumRisk> {
        let _turn = self.turn.lock().await;
        if !rule::always_asks_to_stop(step) {
            let outage = Outage { members: members.to_vec(), unnamed: 0 };
            let check = |voters: &[Voter]| rule::check(voters, step, &outage);
            // A silent member must not delay a fault that the others can do without.
            check(&self.survey(|voters| check(voters).is_ok()).await?)?;
        }
        self.reserved.lock().extend(members);
        Ok(Reservation { guard: Arc::clone(self), members: members.to_vec() })
    }

    /// Asks all voters at once, until each has responded or timed out, or until those that have responded are enough.
    async fn survey(&self, is_enough: impl Fn(&[Voter]) -> bool) -> Result<Vec<Voter>, QuorumRisk> {
        let listed = self.member_list().await.ok_or(QuorumRisk::VotersUnknown)?;
        let reserved = self.reserved.lock().clone();
        let mut voters = Vec::new();
        let mut probes = JoinSet::new();
        for (position, voter) in listed.iter().filter(|member| !member.is_learner).enumerate() {
            let used = self.used.iter().find_position(|used| used.id == Some(voter.id));
            let member = used.map(|(index, _)| member_at(index));
            let name = name_of(voter, member);
            if member.is_some_and(|member| reserved.contains(&member)) {
                voters.push(Voter { name, member, state: VoterState::Blocked });
                continue;
            }
            voters.push(Voter { name, member, state: VoterState::Down });
            if let Some((_, used)) = used {
                let client = used.client.clone();
                let id = used.id;
                probes.spawn(async move { serves_reads(&client, id).await.then_some(position) });
            } else if let Some(any) = self.used.first() {
                let client = any.client.clone();
                let endpoints = voter.own_endpoints(&listed, client.endpoint().parts().is_some_and(|parts| parts.with_tls));
                let id = voter.id;
                probes.spawn(async move { serves_reads_at(&endpoints, id, &client).await.then_some(position) });
            }
        }
        while !is_enough(&voters)
            && let Some(probed) = probes.join_next().await
        {
            if let Ok(Some(position)) = probed {
                voters[position].state = VoterState::Healthy;
            }
        }
        Ok(voters)
    }

    /// The members of the cluster. The list of a member that serves reads is preferred, because one that is cut off may have an old list.
    async fn member_list(&self) -> Option<Vec<ListedMember>> {
        let mut lists = JoinSet::new();
        for used in &self.used {
            let client = used.client.clone();
            let id = used.id;
            lists.spawn(async move { (serves_reads(&client, id).await, members_known_to(&client).await) });
        }
        let mut possibly_old = None;
        while let Some(responded) = lists.join_next().await {
            match responded {
                Ok((true, list)) if !list.is_empty() => return Some(list),
                Ok((false, list)) if !list.is_empty() => possibly_old = Some(list),
                _ => {}
            }
        }
        possibly_old
    }
}

/// The members as this one knows them, or none if it does not show them.
///
/// Some releases show the member list only to `root`. Their leader still shows the ids of all members to everybody, but not their names,
/// URLs or roles. A learner then counts as a voter that cannot be reached, which errs on the safe side.
pub async fn members_known_to(client: &Client) -> Vec<ListedMember> {
    if let Ok(mut listed) = client.member_list(TIMEOUT).await {
        // A grpc-proxy lists itself, without an id.
        listed.retain(|member| member.id != 0);
        return listed;
    }
    let ids = timeout(TIMEOUT, raft_state::member_ids(client.endpoint(), client.security())).await.unwrap_or_default();
    let unnamed = |id| ListedMember { id, name: String::new(), peer_urls: Vec::new(), client_urls: Vec::new(), is_learner: false };
    ids.into_iter().map(unnamed).collect()
}

fn name_of(listed: &ListedMember, member: Option<MemberIndex>) -> String {
    let name = printable::cell(&listed.name);
    match member.map(MemberIndex::name) {
        Some(index) if name.is_empty() || name == index => index,
        Some(index) => format!("{index} \"{name}\""),
        None if name.is_empty() => format!("member {:x}", listed.id),
        None => format!("\"{name}\""),
    }
}

/// A member still reports its status while it is cut off, far behind or being defragmented, but it serves no linearizable read.
async fn read(client: &Client) -> Result<Response, ClientError> {
    let key = client.probe_key();
    client.range(&Range { key, count_only: true, ..Range::default() }, TIMEOUT).await
}

/// `id` is the member that has to respond, unless the address leads to several.
async fn serves_reads(client: &Client, id: Option<u64>) -> bool {
    match read(client).await {
        Ok(response) => id.is_none_or(|id| id == response.member_id),
        // etcd checks the permission only after the quorum has confirmed the read.
        Err(error) => error.cause() == Some(Cause::NotPermitted),
    }
}

/// The same for a voter that the run does not use. `other` is the client of any member, and lends its credentials.
async fn serves_reads_at(endpoints: &[Endpoint], id: u64, other: &Client) -> bool {
    for endpoint in endpoints {
        // An advertised address may lead to another member from here.
        if let Ok(client) = Client::connect_lazily(endpoint, other.security()).await
            && read(&client).await.is_ok_and(|response| response.member_id == id)
        {
            return true;
        }
    }
    false
}
