//! Faults that change the roles of members, by requests to the cluster.
//!
//! With `move_leader` the leader hands over to another member, as before maintenance. With `new_disk` a member's machine is lost with its
//! disk, and is replaced as etcd's documentation says: remove the member, add one as a learner, and promote it once it has caught up.

use std::fmt::Display;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_client::etcd::probe::{ABSENT_LEARNER, Probe, Prober};
use ticketcd_client::etcd::{Client, ClientError, ListedMember};
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{ActionFailure, ActionOutcome, FaultAction, FaultEffect, MembershipChange, ProcessOperation};
use tokio::time::Instant;

use super::process_faults::take_down;
use super::settings::{Scope, one_second};
use super::{Aim, Facts, Fault, FaultExecutor, Healing, Injected, Injection, Interference, Pending, ResolvedTarget};
use crate::testbed::{Capability, Route, Testbed};

/// The fewest members of which one can be removed while it is down.
pub(super) const MEMBERS_MIN: u8 = 3;

/// How often a voter too many is requested until etcd gives a definite response.
const SURPLUS_ATTEMPTS: usize = 3;

/// How long a request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long etcd may refuse: without a leader, or while a learner is behind.
const REFUSING_MAX: Duration = Duration::from_secs(30);

/// How long a new member waits for others that do not know it yet.
const LAGGING_MAX: Duration = Duration::from_secs(10);

/// Pause between two requests.
const INTERVAL: Duration = Duration::from_millis(100);

/// Asks etcd to transfer leadership. If the new leader already leads, it first hands over to another member, so that a transfer is tested in
/// every run. With `may_miss`, it just stays the leader, and a transfer that fails does not make the run invalid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveLeader {
    /// The new leader: `follower`, `former_leader` or a member's name.
    #[serde(default = "follower")]
    pub to: Target,
}

fn follower() -> Target {
    Target::Follower
}

impl Fault for MoveLeader {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if !matches!(self.to, Target::Follower | Target::FormerLeader | Target::Member(_)) {
            let problem = Problem::new(scope.at("to"), format!("{} cannot become the leader", self.to));
            return Err(problem.help("name \"follower\", \"former_leader\" or a member such as \"m2\""));
        }
        scope.target("to", self.to)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Serving(self.to), lasts: Duration::ZERO, needs: &[Capability::MoveLeader], footprint: None }
    }

    fn interference(&self) -> Interference {
        Interference::Handover
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            // The settings were checked: it is one.
            let member = target.members[0];
            let moved = transfer(&executor, member).await;
            let actions = vec![action(member, MembershipChange::Lead, &moved)];
            if moved.is_err() && !executor.may_miss {
                return Err(actions);
            }
            Ok(Injection::over(target.members, actions, moved.unwrap_or_default()))
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::LeaderMoved { .. })
    }
}

/// Makes a member the leader, by way of another member if it already leads. Returns the transfers that took place.
async fn transfer(executor: &FaultExecutor, to: MemberIndex) -> Result<Vec<FaultEffect>, ActionFailure> {
    let mut moves = vec![(hand_over(executor, to).await?, to)];
    if moves == [(to, to)]
        && !executor.may_miss
        && let Some(other) = executor.testbed.members().find(|other| *other != to && executor.is_undisturbed(*other, to))
    {
        for next in [other, to] {
            moves.push((hand_over(executor, next).await?, next));
        }
    }
    Ok(moves.into_iter().filter(|(from, to)| from != to).map(|(from, to)| FaultEffect::LeaderMoved { from, to }).collect())
}

pub(super) async fn hand_over(executor: &FaultExecutor, to: MemberIndex) -> Result<MemberIndex, ActionFailure> {
    make_leader(&executor.testbed, to, executor.stretched(REQUEST_TIMEOUT)).await
}

/// Asks the current leader to hand over to a member. Only the leader has to respond: a member that is behind in applying entries can win
/// the election long before it would report its own id. Returns the member that led before.
pub async fn make_leader(testbed: &Testbed, to: MemberIndex, timeout: Duration) -> Result<MemberIndex, ActionFailure> {
    let refused = |detail: &str| ActionFailure::Refused { detail: detail.to_owned() };
    let mut clients = clients(testbed, &[]).await;
    clients.sort_by_key(|(member, _)| *member == to);
    // During an election there is no leader to ask, so wait for one.
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        for (member, client) in &clients {
            if client.status(timeout).await.is_ok_and(|status| status.leader_id == status.member_id) {
                let listed = client.member_list(timeout).await.map_err(|error| refused(&error.to_string()))?;
                let next = listed.iter().find(|listed| listed.name == to.name()).ok_or_else(|| refused("it is not a member"))?;
                return client.move_leader(next.id, timeout).await.map(|()| *member).map_err(|error| refused(&error.to_string()));
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
    Err(refused("there is no leader"))
}

/// Kills a member (SIGKILL) and removes it from the cluster. A new member with an empty disk later takes its place.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDisk {
    /// The member to replace: `leader`, `follower`, `any` or a member's name.
    pub target: Target,
    /// Time from the removal until the new member joins.
    #[serde(default = "one_second")]
    pub rejoin_after: Span,
    /// Update the new member's address before it starts, as some cluster operators do for every new member.
    #[serde(default)]
    pub readdress: bool,
    /// Remove the member while it is still running and serving clients. It is killed only if it has not exited by the time it is due to
    /// rejoin.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_running: bool,
    /// Add the new member with a vote, instead of adding a learner and promoting it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub as_voter: bool,
}

/// How a new member joins. By default it is a learner at first.
#[derive(Clone, Copy, Default)]
pub(super) struct Joining {
    readdress: bool,
    as_voter: bool,
}

impl Fault for NewDisk {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if self.target.may_be_several() {
            let problem = Problem::new(scope.at("target"), format!("{} may be several members, and they are replaced singly", self.target));
            return Err(problem.help("name \"leader\", \"follower\", \"any\" or a member such as \"m2\""));
        }
        if scope.members < MEMBERS_MIN {
            let message = format!("a cluster of {} cannot remove a member that is down", scope.members);
            return Err(Problem::new(scope.at("target"), message).help("use `cluster.members = 3`"));
        }
        scope.target("target", self.target)?;
        scope.pause("rejoin_after", self.rejoin_after)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Alone(self.target), lasts: self.rejoin_after.0, needs: &[Capability::Rejoin, Capability::Kill], footprint: None }
    }

    fn interference(&self) -> Interference {
        Interference::Membership
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let others = clients(&executor.testbed, &target.members).await;
            // The settings were checked: it is one.
            let member = target.members[0];
            let joining = Joining { readdress: self.readdress, as_voter: self.as_voter };
            let mut injection = match executor.testbed.member(member) {
                Ok(control) if self.remove_running => {
                    control.expect_end(true);
                    executor.testbed.leaving.send_replace(Some(member));
                    Injection::over(target.members, Vec::new(), Vec::new())
                }
                _ => take_down(executor.clone(), target.members, ProcessOperation::Kill).await?,
            };
            // Without a response it may be removed all the same, and healing makes sure of it.
            let removed = ask_despite_partition(&executor, &others, |client| remove(client, member)).await;
            injection.actions.push(action(member, MembershipChange::Remove, &removed));
            injection.heal = Box::pin(async move {
                let mut healing = Healing::default();
                if executor.testbed.member(member).is_ok_and(|control| control.is_running()) {
                    // That fails if it exits at this moment, which is as good.
                    let killed = executor.clone().apply(member, ProcessOperation::Kill).await;
                    healing.actions.extend(killed.result.is_ok().then_some(FaultAction::Process(killed)));
                }
                executor.testbed.leaving.send_replace(None);
                // What failed is among the actions.
                let _ = join(&executor, member, joining, &mut healing).await;
                executor.release(member);
                healing
            });
            Ok(injection)
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::MemberReplaced { .. })
    }
}

/// Clients of all members but these.
async fn clients(testbed: &Testbed, without: &[MemberIndex]) -> Vec<(MemberIndex, Client)> {
    let mut clients = Vec::new();
    for member in testbed.members().filter(|member| !without.contains(member)) {
        let Ok(access) = testbed.access(member, Route::Harness) else { continue };
        if let Ok(client) = Client::connect_lazily(&access.endpoint, &access.security).await {
            clients.push((member, client));
        }
    }
    clients
}

/// Asks the members in turn until one agrees.
///
/// # Errors
/// The last refusal, when none has agreed for half a minute.
async fn ask<'a, Member, T, Refusal: Display, Asked: Future<Output = Result<T, Refusal>>>(
    clients: &'a [(MemberIndex, Member)],
    request: impl Fn(&'a Member) -> Asked,
) -> Result<T, ActionFailure> {
    ask_for(REFUSING_MAX, clients, request).await
}

/// The same, but a refusal during a partition is not final: etcd is right to refuse then, so it is asked again once the links are intact.
async fn ask_despite_partition<'a, T, Asked: Future<Output = Result<T, ClientError>>>(
    executor: &FaultExecutor,
    clients: &'a [(MemberIndex, Client)],
    request: impl Fn(&'a Client) -> Asked,
) -> Result<T, ActionFailure> {
    let were_links_cut = executor.turns.are_links_cut();
    match ask(clients, &request).await {
        Err(_) if were_links_cut => {
            executor.turns.await_intact_links().await;
            ask(clients, &request).await
        }
        asked => asked,
    }
}

/// The same as [`ask`], with another time limit.
async fn ask_for<'a, Member, T, Refusal: Display, Asked: Future<Output = Result<T, Refusal>>>(
    patience: Duration,
    clients: &'a [(MemberIndex, Member)],
    request: impl Fn(&'a Member) -> Asked,
) -> Result<T, ActionFailure> {
    let began = Instant::now();
    let mut refusal = "no other member responds".to_owned();
    for (_, client) in clients.iter().cycle() {
        match request(client).await {
            Ok(response) => return Ok(response),
            Err(error) => refusal = error.to_string(),
        }
        if began.elapsed() > patience {
            break;
        }
        tokio::time::sleep(INTERVAL).await;
    }
    Err(ActionFailure::Refused { detail: refusal })
}

/// What came of a change, as the record has it.
fn action<T>(member: MemberIndex, change: MembershipChange, result: &Result<T, ActionFailure>) -> FaultAction {
    let result = result.as_ref().map(|_| ActionOutcome::Done).map_err(Clone::clone).into();
    FaultAction::Membership { member, change, result }
}

/// Removes a member, unless it is removed already: an earlier request may have had no response.
async fn remove(client: &Client, member: MemberIndex) -> Result<(), ClientError> {
    let listed = client.member_list(REQUEST_TIMEOUT).await?;
    match listed.iter().find(|listed| listed.name == member.name()) {
        Some(listed) => client.remove_member(listed.id, REQUEST_TIMEOUT).await,
        None => Ok(()),
    }
}

/// Has a new member take the place of a removed one.
pub(super) async fn join(
    executor: &FaultExecutor,
    member: MemberIndex,
    Joining { readdress, as_voter }: Joining,
    healing: &mut Healing,
) -> Result<(), ActionFailure> {
    let Healing { actions, effects } = healing;
    let others = &clients(&executor.testbed, &[member]).await;
    let peer_url = executor.testbed.member(member)?.peer_url().ok_or(ActionFailure::NoSuchMember)?;
    ask_despite_partition(executor, others, |client| remove(client, member)).await.inspect_err(|failure| {
        actions.push(action::<()>(member, MembershipChange::Remove, &Err(failure.clone())));
    })?;
    let added = ask_despite_partition(executor, others, |client| add(client, peer_url.clone(), as_voter)).await;
    actions.push(action(member, if as_voter { MembershipChange::AddVoter } else { MembershipChange::AddLearner }, &added));
    let id = added?;
    // etcd exits if it cannot reach the cluster that it is to join. No further partition can begin during this fault.
    executor.turns.await_intact_links().await;
    if readdress {
        let updated = ask(others, |client| client.readdress(id, vec![peer_url.clone()], REQUEST_TIMEOUT));
        actions.push(action(member, MembershipChange::Readdress, &updated.await));
    }
    let listed = members_with(id, others, |client| client.member_list(REQUEST_TIMEOUT)).await?;
    if as_voter {
        effects.push(FaultEffect::AddedAsVoter { member });
    } else if listed.iter().any(|listed| listed.id == id && !listed.is_learner) {
        effects.push(FaultEffect::VoteWithoutPromotion { member });
    } else if let Some((_, client)) = others.first()
        && client.promote(id, REQUEST_TIMEOUT).await.is_ok()
    {
        // etcd must reject that: with a voter that has no log, the next failure can take the quorum.
        effects.push(FaultEffect::PromotedUnstarted { member });
    }
    let is_running = |other| executor.testbed.member(other).is_ok_and(|control| control.is_running());
    let lagging = await_known_everywhere(id, others, is_running, |client| client.member_list(REQUEST_TIMEOUT)).await;
    let surplus_url = format!("{ABSENT_LEARNER}0");
    let has_surplus = if as_voter { add_beyond_quorum(executor, others, &lagging, &surplus_url).await } else { None };
    match has_surplus {
        Some(true) => effects.push(FaultEffect::AddedBeyondQuorum { member }),
        Some(false) => effects.push(FaultEffect::RefusedBeyondQuorum { member }),
        None => {}
    }
    // etcd exits if it can ask nobody.
    if lagging.len() < others.len() {
        executor.testbed.links().hide_from_new_member(lagging);
    }
    let mut members = initial_cluster(listed, member);
    if has_surplus == Some(true) {
        members.push(("absent".to_owned(), surplus_url));
    }
    let started = executor.rejoin(member, members).await;
    executor.testbed.links().learn(id, member);
    actions.push(FaultAction::Process(started));
    // The new member first receives the database, and then loads it.
    let patience = REFUSING_MAX + 2 * executor.testbed.loading_time();
    let joined = if as_voter {
        let started = ask_for(patience, others, |client| has_started(client, id)).await;
        actions.extend(started.is_err().then(|| action(member, MembershipChange::AddVoter, &started)));
        started
    } else {
        let promoted = ask_for(patience, others, |client| promote(client, id)).await;
        actions.push(action(member, MembershipChange::Promote, &promoted));
        promoted
    };
    executor.testbed.links().hide_from_new_member(Vec::new());
    joined.map(|()| effects.push(FaultEffect::MemberReplaced { member, id }))
}

/// Asks for a fourth voter while only two of three have started, which etcd's strict check must refuse (`IsReadyToAddVotingMember`).
/// Returns whether it was added, or `None` if that check was not tested.
async fn add_beyond_quorum(
    executor: &FaultExecutor,
    others: &[(MemberIndex, Client)],
    lagging: &[MemberIndex],
    peer_url: &str,
) -> Option<bool> {
    if others.len() != 2 || executor.cluster.switch("--strict-reconfig-check") == Some(false) {
        return None;
    }
    // A member that lags does not know the third voter yet, so it may rightly accept another.
    let informed: Vec<_> = others.iter().filter(|(other, _)| !lagging.contains(other)).collect();
    for (_, client) in informed.into_iter().cycle().take(SURPLUS_ATTEMPTS) {
        match client.add_voter(vec![peer_url.to_owned()], REQUEST_TIMEOUT).await {
            Ok(_) => return Some(true),
            Err(error) => {
                // An earlier request may have been applied without a response.
                let listed = client.member_list(REQUEST_TIMEOUT).await.unwrap_or_default();
                if listed.iter().flat_map(|listed| &listed.peer_urls).any(|url| url == peer_url) {
                    return Some(true);
                }
                if protects_quorum(&error) {
                    return Some(false);
                }
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
    None
}

/// Whether it is one of the two errors of etcd's strict check (`mayAddMember`). A timeout, for example, shows nothing.
fn protects_quorum(error: &ClientError) -> bool {
    const REFUSALS: [&str; 2] = ["etcdserver: re-configuration failed due to not enough started members", "etcdserver: unhealthy cluster"];
    matches!(error, ClientError::Call { message, .. } if REFUSALS.contains(&message.as_str()))
}

/// A member publishes its name once it has caught up.
async fn has_started(client: &Client, id: u64) -> Result<(), String> {
    let listed = client.member_list(REQUEST_TIMEOUT).await.map_err(|error| error.to_string())?;
    listed.iter().find(|listed| listed.id == id && !listed.name.is_empty()).map(drop).ok_or_else(|| "it has not started".to_owned())
}

/// The names and peer URLs with which a `new` member starts. It is the one that has no name in the list yet.
fn initial_cluster(listed: Vec<ListedMember>, new: MemberIndex) -> Vec<(String, String)> {
    let name = |name: &str| if name.is_empty() { new.name() } else { name.to_owned() };
    listed.iter().flat_map(|listed| listed.peer_urls.iter().map(|url| (name(&listed.name), url.clone()))).collect()
}

/// Adds the other members to a cluster that began with only its first one (`cluster.grows`). Each joins as a learner and is promoted, both
/// through the newest member, which has to forward that to the leader. The requests are probes, so a cluster that refuses them is reported.
///
/// # Errors
/// When a member cannot be added, does not start, or cannot be promoted.
pub async fn grow(testbed: &Testbed, mut prober: Prober, timeout: Duration) -> Result<(), ActionFailure> {
    let refused = |detail: String| ActionFailure::Refused { detail };
    testbed.await_first_healthy(timeout).await?;
    for (newest, member) in testbed.members().zip(testbed.members().skip(1)) {
        // Until it has applied its own promotion, a member refuses to authenticate clients, and to list the members.
        let client = ask(&[(newest, testbed.access(newest, Route::Harness)?)], |access| access.connect(1)).await?;
        ask(&[(newest, client.clone())], |client| client.member_list(REQUEST_TIMEOUT)).await?;
        prober.clients.push(client.clone());
        let control = testbed.member(member)?;
        let peer_url = control.peer_url().ok_or(ActionFailure::NoSuchMember)?;
        if !prober.probe(newest, &Probe::AddLearner(peer_url.clone())).await {
            return Err(refused(format!("{} could not be added", member.name())));
        }
        let others: Vec<_> = testbed.members().zip(prober.clients.iter().cloned()).collect();
        let id = ask(&[(newest, client)], |client| add(client, peer_url.clone(), false)).await?;
        let listed = members_with(id, &others, |client| client.member_list(REQUEST_TIMEOUT)).await?;
        await_known_everywhere(id, &others, |_| true, |client| client.member_list(REQUEST_TIMEOUT)).await;
        testbed.links().learn(id, member);
        control.rejoin(initial_cluster(listed, member)).await?;
        testbed.await_member_healthy(member, timeout).await?;
        if !prober.probe(newest, &Probe::Promote(id)).await {
            return Err(refused(format!("{} could not be promoted", member.name())));
        }
    }
    Ok(())
}

/// The first member list that includes `id`. `MemberList` is not linearizable: a lagging member omits a new one, and etcd does not start
/// with an `--initial-cluster` that lacks its own name.
async fn members_with<'a, Member, Listed: Future<Output = Result<Vec<ListedMember>, ClientError>>>(
    id: u64,
    others: &'a [(MemberIndex, Member)],
    list: impl Fn(&'a Member) -> Listed,
) -> Result<Vec<ListedMember>, ActionFailure> {
    let complete = |listed: Result<Vec<ListedMember>, ClientError>| match listed {
        Ok(listed) if listed.iter().any(|listed| listed.id == id) => Ok(listed),
        Ok(_) => Err("the new member is not listed".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    ask(others, |member| {
        let listed = list(member);
        async move { complete(listed.await) }
    })
    .await
}

/// Waits up to [`LAGGING_MAX`] until every running member lists `id`. Returns those that have not, including those that are down.
///
/// A new member takes its id from the first peer that responds. From one that lags it gets the id of its predecessor, and exits because
/// that was removed. A member that fails to list the cluster may be lagging too: it may be paused, or unable to authenticate us behind a
/// partition.
async fn await_known_everywhere<'a, Member, Listed: Future<Output = Result<Vec<ListedMember>, ClientError>>>(
    id: u64,
    others: &'a [(MemberIndex, Member)],
    is_running: impl Fn(MemberIndex) -> bool,
    list: impl Fn(&'a Member) -> Listed,
) -> Vec<MemberIndex> {
    let began = Instant::now();
    let mut lagging = Vec::new();
    for (index, member) in others {
        while !list(member).await.is_ok_and(|listed| listed.iter().any(|listed| listed.id == id)) {
            if !is_running(*index) || began.elapsed() >= LAGGING_MAX {
                lagging.push(*index);
                break;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
    lagging
}

/// Adds a member at this address, unless there is a new one already: an earlier request may have had no response.
async fn add(client: &Client, peer_url: String, as_voter: bool) -> Result<u64, ClientError> {
    let listed = client.member_list(REQUEST_TIMEOUT).await?;
    // The removed member had this address, too, and may still be listed.
    let is_new = |listed: &ListedMember| if as_voter { listed.name.is_empty() } else { listed.is_learner };
    match listed.iter().find(|listed| is_new(listed) && listed.peer_urls.contains(&peer_url)) {
        Some(listed) => Ok(listed.id),
        None if as_voter => client.add_voter(vec![peer_url], REQUEST_TIMEOUT).await,
        None => client.add_learner(vec![peer_url], REQUEST_TIMEOUT).await,
    }
}

/// Gives a member its vote, unless it has it: an earlier request may have had no response.
async fn promote(client: &Client, id: u64) -> Result<(), ClientError> {
    let listed = client.member_list(REQUEST_TIMEOUT).await?;
    match listed.iter().find(|listed| listed.id == id) {
        Some(listed) if !listed.is_learner => Ok(()),
        _ => client.promote(id, REQUEST_TIMEOUT).await,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::VecDeque;

    use super::*;

    fn listed(ids: &[u64]) -> Vec<ListedMember> {
        let member = |&id| ListedMember { id, name: String::new(), peer_urls: Vec::new(), client_urls: Vec::new(), is_learner: false };
        ids.iter().map(member).collect()
    }

    #[tokio::test]
    async fn a_member_that_lags_behind_does_not_decide_the_initial_cluster() {
        let others = [(MemberIndex(1), listed(&[2, 3])), (MemberIndex(2), listed(&[2, 3, 9]))];
        let members = members_with(9, &others, |members| async { Ok(members.clone()) }).await.unwrap();
        assert_eq!(members.iter().map(|member| member.id).collect::<Vec<_>>(), [2, 3, 9]);
    }

    #[tokio::test]
    async fn a_new_member_waits_for_one_that_still_lists_its_predecessor() {
        let lists = |ids: &[&[u64]]| RefCell::new(ids.iter().map(|ids| listed(ids)).collect::<VecDeque<_>>());
        let others = [(MemberIndex(1), lists(&[&[2, 3, 9]])), (MemberIndex(2), lists(&[&[1, 2, 3], &[2, 3], &[2, 3, 9]]))];
        let lagging = await_known_everywhere(9, &others, |_| true, |lists| async { Ok(lists.borrow_mut().pop_front().unwrap()) }).await;
        assert!(lagging.is_empty() && others.iter().all(|(_, lists)| lists.borrow().is_empty()));
    }

    #[tokio::test]
    async fn a_member_that_is_down_counts_as_lagging() {
        let others = [(MemberIndex(1), listed(&[1, 2, 3])), (MemberIndex(2), listed(&[2, 3, 9]))];
        let lagging = await_known_everywhere(9, &others, |member| member != MemberIndex(1), |members| async { Ok(members.clone()) }).await;
        assert_eq!(lagging, [MemberIndex(1)]);
    }
}
