//! Which members are behind the addresses that a run is given.
//!
//! `etcdctl` accepts one endpoint of several members, a load balancer, a Kubernetes service and etcd's own `grpc-proxy`. A run has one
//! client for each member where it can: it asks the cluster for its members, and uses those that respond at an address that they
//! advertise, by the same certificates. Where they do not, it uses the address as it is, and the judge knows that several members
//! respond there.
//!
//! An address at which only one member responds may still fail over to another. So the member's own address is preferred, and every
//! later response is checked against the member ids that discovery found.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use itertools::Itertools;
use ticketcd_base::printable;
use ticketcd_base::settings::limits;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::known_members::{Expected, KnownMembers};
use ticketcd_client::etcd::quorum::members_known_to;
use ticketcd_client::etcd::{Client, ClientError, Endpoint, ListedMember, Security, uses_requested_watch_id};
use ticketcd_history::event::MemberStatus;
use ticketcd_history::left_out::{LeftOutMember, LeftOutReason};
use ticketcd_history::run_info::Gateway;
use tokio::task::JoinSet;

use super::ExternalError;

/// How long a member may take for one response.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a member that no endpoint names may take to respond: what does not respond is left out.
const REACH_TIMEOUT: Duration = Duration::from_secs(3);

/// Connections by which it is found out whether an address leads to several members. A Kubernetes service picks one at random for each:
/// with three members, all eight lead to the same one in 1 of 2,187 cases.
const CONNECTIONS: usize = 8;

/// The name of the gRPC code for what a user may not do.
pub(super) const PERMISSION_DENIED: &str = "PermissionDenied";

/// Where the endpoints of a run come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::testbed) enum Addresses {
    /// The user has named them, and they may lead anywhere.
    Named,
    /// Each belongs to the pod of one member.
    OfPods,
}

/// Where a run reaches a cluster, and what else was found out about it.
#[derive(Default)]
pub(super) struct Found {
    /// What is used: each member, or each address that leads to several.
    pub(super) used: Vec<Used>,
    /// What the user of the run should know.
    pub(super) notices: Vec<Notice>,
    /// The members that are not used directly.
    pub(super) left_out: Vec<LeftOutMember>,
    pub(super) known_members: KnownMembers,
}

/// An address that a run uses.
pub(super) struct Used {
    pub(super) client: Client,
    pub(super) status: MemberStatus,
    /// Set where it is not the address of one member.
    pub(super) gateway: Option<Gateway>,
    /// Its name in the cluster; empty where it is not known.
    pub(super) name: String,
}

impl Used {
    /// The servers of a store without Raft have no ids: each address counts as one.
    fn is_same_member(&self, other: &Self) -> bool {
        if self.status.lacks_raft() {
            self.client.endpoint() == other.client.endpoint()
        } else {
            self.status.member_id == other.status.member_id
        }
    }
}

/// Something about the addresses of a cluster that the user of a run should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Two endpoints lead to one member, which is used once: at the first.
    SameMember { first: Endpoint, other: Endpoint },
    /// Members that no endpoint names are used, too.
    Listed(Vec<Endpoint>),
    /// An endpoint leads to members that are used directly instead.
    Replaced(Endpoint),
    /// An endpoint leads to a member that is used at the address that it advertises instead.
    Advertised { named: Endpoint, advertised: Endpoint },
    /// An endpoint leads to members that cannot be reached directly.
    Gateway(Endpoint, Gateway),
    /// A member does not respond at any address that it advertises, and is left out.
    LeftOut { name: String, urls: Vec<String> },
    /// A member has no vote, and is left out.
    Learner { name: String },
}

/// Finds out who responds at these endpoints, and who else is a member. `key` is one that the user may read. Nothing is changed.
///
/// # Errors
/// When the cluster is not fit for a run: the first reason.
pub(super) async fn discover(endpoints: &[Endpoint], addresses: Addresses, security: &Security, key: &str) -> Result<Found, ExternalError> {
    let mut named: Vec<Used> = Vec::new();
    for endpoint in endpoints {
        let asked = ask(endpoint, security).await?;
        if named.first().is_some_and(|first| first.client.cluster_id() != asked.client.cluster_id()) {
            let first = &endpoints[0];
            return Err(ExternalError(format!("{first} and {endpoint} are members of different clusters: pass the endpoints of one")));
        }
        named.push(asked);
    }
    let Some(first) = named.first().map(|first| first.client.clone()) else { return Ok(Found::default()) };
    // Recent releases show the list to `root` only.
    let mut listed = first.member_list(TIMEOUT).await.unwrap_or_default();
    // A proxy lists itself, without an id.
    listed.retain(|member| member.id != 0);
    let mut found = Found::default();
    // The endpoints that lead to more than one member, with those that responded there.
    let mut gateways: Vec<(Used, BTreeSet<u64>)> = Vec::new();
    for asked in named {
        let id = asked.status.member_id;
        if let Some((kind, members)) = gateway(&asked, &listed, security, key).await {
            gateways.push((Used { gateway: Some(kind), ..asked }, members));
        } else if let Some(same) = found.used.iter().find(|other| other.is_same_member(&asked)) {
            found.notices.push(Notice::SameMember { first: same.client.endpoint().clone(), other: asked.client.endpoint().clone() });
        } else {
            let name = listed.iter().find(|member| member.id == id).map(|member| member.name.clone()).unwrap_or_default();
            found.used.push(Used { name, ..asked });
        }
    }
    let shared: Vec<&Endpoint> = gateways.iter().map(|(gateway, _)| gateway.client.endpoint()).collect();
    let is_own = |used: &Used| addresses == Addresses::OfPods || is_at_own_address(used, &listed);
    // The only member of a cluster has no standby.
    let is_indirect =
        |member: &&ListedMember| listed.len() > 1 && found.used.iter().any(|used| used.status.member_id == member.id && !is_own(used));
    let indirect: Vec<&ListedMember> = listed.iter().filter(is_indirect).collect();
    let (preferred, _) = reach(indirect.into_iter(), &listed, &shared, &first, security).await;
    found.prefer(preferred);
    let (learners, voters): (Vec<_>, Vec<_>) = listed.iter().partition(|member| member.is_learner);
    found.notices.extend(learners.into_iter().map(|learner| Notice::Learner { name: learner.name.clone() }));
    let others = voters.into_iter().filter(|member| found.used.iter().all(|used| used.status.member_id != member.id));
    let (others, silent) = reach(others, &listed, &shared, &first, security).await;
    let is_direct = |id: &u64| found.used.iter().chain(&others).any(|used| used.status.member_id == *id);
    if gateways.iter().all(|(_, members)| members.iter().all(is_direct)) {
        found.notices.extend(gateways.into_iter().map(|(gateway, _)| Notice::Replaced(gateway.client.endpoint().clone())));
        if !others.is_empty() {
            found.notices.push(Notice::Listed(others.iter().map(|other| other.client.endpoint().clone()).collect()));
        }
        found.notices.extend(silent);
        found.used.extend(others);
    } else {
        for (gateway, _) in gateways {
            found.notices.extend(gateway.gateway.map(|kind| Notice::Gateway(gateway.client.endpoint().clone(), kind)));
            found.used.push(gateway);
        }
    }
    let surplus = found.used.split_off(found.used.len().min(usize::from(*limits::MEMBERS.end())));
    found.known_members = known_members(&found.used, &listed, is_own);
    found.left_out = left_out(listed, &found.used, &surplus).await;
    Ok(found)
}

impl Found {
    /// Uses these members at their new addresses. Each keeps its position, by which faults and hooks refer to it.
    fn prefer(&mut self, preferred: Vec<Used>) {
        for member in preferred {
            let Some(used) = self.used.iter_mut().find(|used| used.is_same_member(&member)) else { continue };
            self.notices.push(Notice::Advertised { named: used.client.endpoint().clone(), advertised: member.client.endpoint().clone() });
            *used = member;
        }
    }
}

/// Whether a member is used at an address that only it advertises, or at another of its listeners on this machine.
fn is_at_own_address(used: &Used, listed: &[ListedMember]) -> bool {
    let Some(member) = listed.iter().find(|member| member.id == used.status.member_id) else { return false };
    let Some(named) = used.client.endpoint().parts() else { return true };
    let is_here = is_on_this_machine(used.client.endpoint());
    let is_named = |own: &Endpoint| own.parts().is_some_and(|own| own.port == named.port && (is_here || own.host == named.host));
    member.own_endpoints(listed, false).iter().any(is_named)
}

/// Whether an endpoint is a Unix socket or a loopback address.
pub(super) fn is_on_this_machine(endpoint: &Endpoint) -> bool {
    endpoint.parts().is_none_or(|parts| parts.host == "localhost" || parts.host.parse().is_ok_and(|address: IpAddr| address.is_loopback()))
}

/// Who has to respond at each address that stands for one member.
fn known_members(used: &[Used], listed: &[ListedMember], is_own: impl Fn(&Used) -> bool) -> KnownMembers {
    let ids: BTreeSet<u64> = listed.iter().map(|member| member.id).chain(used.iter().map(|used| used.status.member_id)).collect();
    let mut known = Vec::new();
    for member in used.iter().filter(|used| used.gateway.is_none() && !used.status.lacks_raft()) {
        let id = member.status.member_id;
        let others = ids.iter().copied().filter(|other| *other != id);
        let expected = if is_own(member) { Expected::NoneOf(others.collect()) } else { Expected::Only(id) };
        known.push((member.client.endpoint().clone(), expected));
    }
    KnownMembers(known)
}

/// Every member of the cluster that is not `used` directly. Those in `surplus` respond, but are too many.
///
/// Tested by `quorum::every_member_that_was_left_out_is_named_under_the_verdict` in `tests/cluster`.
async fn left_out(mut listed: Vec<ListedMember>, used: &[Used], surplus: &[Used]) -> Vec<LeftOutMember> {
    let is_list_hidden = listed.is_empty();
    if is_list_hidden
        && let Some(leader) = used.iter().find(|used| used.status.leader_id == used.status.member_id && !used.status.lacks_raft())
    {
        listed = members_known_to(&leader.client).await;
    }
    let has = |members: &[Used], id: u64| members.iter().any(|used| used.gateway.is_none() && used.status.member_id == id);
    let describe = |member: ListedMember| {
        let reason = if member.is_learner {
            LeftOutReason::Learner
        } else if has(surplus, member.id) {
            LeftOutReason::TooMany
        } else if used.iter().any(|used| used.gateway.is_some()) {
            LeftOutReason::BehindGateway
        } else if is_list_hidden {
            LeftOutReason::NotNamed
        } else {
            LeftOutReason::Unreachable
        };
        LeftOutMember { name: member.name, id: format!("{:x}", member.id), client_urls: member.client_urls, reason }
    };
    listed.into_iter().filter(|member| !has(used, member.id)).map(describe).collect()
}

/// Asks an endpoint for its status.
async fn ask(endpoint: &Endpoint, security: &Security) -> Result<Used, ExternalError> {
    let client = Client::connect(endpoint, security, 1).await.map_err(|error| match error.cause() {
        // It authenticates nobody.
        Some(Cause::Learner) => ExternalError::learner(endpoint),
        _ => ExternalError::not_reachable(error),
    })?;
    let status = client.status(TIMEOUT).await.map_err(|error| match error {
        // By the status a run knows who leads and what was applied.
        ClientError::Call { code, .. } if code == PERMISSION_DENIED => ExternalError(format!(
            "{endpoint} does not show its status to this user, nor its pages /debug/vars and /version: etcd 3.4.42 to 3.4.45, 3.5.28 to \
             3.5.31 and 3.6.0 to 3.6.11 show the status to the role root only. Pass a user with that role, or the client URL that serves \
             these pages, too"
        )),
        error => ExternalError::not_reachable(error),
    })?;
    if status.leader_id == 0 && !status.lacks_raft() {
        return Err(ExternalError(format!("{endpoint} knows no leader: is a majority of the members running?")));
    }
    if let Some(alarm) = status.errors.first().map(|alarm| printable::cell(alarm)) {
        return Err(ExternalError(format!("{endpoint} reports {alarm}: clear the cause and `etcdctl alarm disarm` before a run")));
    }
    Ok(Used { client, status, gateway: None, name: String::new() })
}

/// What an endpoint is, and the members that respond there, unless it is the address of one member.
async fn gateway(asked: &Used, listed: &[ListedMember], security: &Security, key: &str) -> Option<(Gateway, BTreeSet<u64>)> {
    // Without ids, nothing shows who responds.
    if asked.status.lacks_raft() {
        return None;
    }
    let endpoint = asked.client.endpoint();
    let advertising = listed.iter().filter(|member| member.client_urls.iter().any(|url| is_same_address(url, endpoint)));
    if advertising.map(|member| member.id).eq([asked.status.member_id]) {
        return None;
    }
    let mut members = BTreeSet::from([asked.status.member_id]);
    if tokio::time::timeout(TIMEOUT, uses_requested_watch_id(&asked.client, key)).await == Ok(Some(false)) {
        return Some((Gateway::Proxy, members));
    }
    if listed.len() == 1 {
        return None;
    }
    let mut statuses = JoinSet::new();
    for _ in 1..CONNECTIONS {
        let (endpoint, security) = (endpoint.clone(), security.clone());
        statuses.spawn(async move { Client::connect(&endpoint, &security, 1).await.ok()?.status(TIMEOUT).await.ok() });
    }
    members.extend(statuses.join_all().await.into_iter().flatten().map(|status| status.member_id));
    (members.len() > 1).then_some((Gateway::Balancer, members))
}

/// The members that respond at an address that they advertise, and those that do not. An address counts only if no other member has
/// it, and if the member responds there.
async fn reach(
    wanted: impl Iterator<Item = &ListedMember>,
    listed: &[ListedMember],
    gateways: &[&Endpoint],
    first: &Client,
    security: &Security,
) -> (Vec<Used>, Vec<Notice>) {
    let with_tls = first.endpoint().parts().is_some_and(|parts| parts.with_tls);
    let mut reaching = Vec::new();
    for member in wanted {
        let mut endpoints = member.own_endpoints(listed, with_tls);
        endpoints.retain(|endpoint| !gateways.contains(&endpoint));
        let (member, cluster, security) = (member.clone(), first.cluster_id(), security.clone());
        reaching.push(tokio::spawn(async move {
            for endpoint in endpoints {
                if let Ok(Ok(used)) = tokio::time::timeout(REACH_TIMEOUT, ask(&endpoint, &security)).await
                    && used.status.member_id == member.id
                    && used.client.cluster_id() == cluster
                {
                    return Ok(Used { name: member.name, ..used });
                }
            }
            Err(Notice::LeftOut { name: member.name, urls: member.client_urls })
        }));
    }
    let mut reached = Vec::new();
    for member in reaching {
        // No task here panics.
        reached.extend(member.await.ok());
    }
    reached.into_iter().partition_result()
}

/// Whether an advertised URL is this endpoint, whatever its scheme.
fn is_same_address(url: &str, endpoint: &Endpoint) -> bool {
    let Ok(advertised) = Endpoint::parse(url, false) else { return false };
    let address = |endpoint: &Endpoint| endpoint.parts().map(|parts| (parts.host.to_owned(), parts.port));
    advertised == *endpoint || address(&advertised).is_some_and(|advertised| address(endpoint) == Some(advertised))
}
