//! Samples the status of every member several times a second, independently of the others.
//!
//! Each response, and each missing response, goes into the record and into the [`View`], which resolves the targets of
//! faults and which health gates wait on. Requests bypass the link proxies, so that a member behind a partition still reports
//! whom it follows.

use std::time::Duration;

use ticketcd_history::event::{Event, MemberSample, MemberStatus};
pub use ticketcd_history::fault::Leadership;
use ticketcd_history::fault::{HealthGap, ReportedLeader};
use ticketcd_history::leadership::LeaderTracker;
use ticketcd_history::{MemberIndex, Nanos};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::client::Client;
use super::raft_state::RaftState;
use crate::record::Sink;

/// The sampling interval.
const PERIOD: Duration = Duration::from_millis(200);

/// Timeout of a request. Longer than a healthy member needs under load, short enough to notice a pause of a second.
const TIMEOUT: Duration = Duration::from_millis(700);

/// Samples every member until it is stopped or dropped.
#[derive(Debug)]
pub struct Sampler {
    view: watch::Receiver<View>,
    sink: Sink,
    /// Has every member asked at once, instead of after the rest of the interval.
    hurry: watch::Sender<()>,
    tasks: JoinSet<()>,
}

impl Sampler {
    /// Starts sampling. `clients` are in the order of the members.
    pub fn start(clients: Vec<Client>, sink: Sink) -> Self {
        Self::sparing(watch::channel(None).1, clients, sink)
    }

    /// The same, but a member is not asked while it is `leaving` the cluster, and counts as silent. The request would make it panic
    /// (etcd#21966), which hides whether a removed member stops serving by itself.
    pub fn sparing(leaving: watch::Receiver<Option<MemberIndex>>, clients: Vec<Client>, sink: Sink) -> Self {
        let (publisher, view) = watch::channel(View::new(clients.len()));
        let (hurry, hurried) = watch::channel(());
        let polls = (0..).map(MemberIndex).zip(clients);
        let polls = polls.map(|(member, client)| poll(member, client, sink.clone(), publisher.clone(), hurried.clone(), leaving.clone()));
        let tasks = polls.collect();
        Self { view, sink, hurry, tasks }
    }

    /// How the cluster is, as of the latest responses.
    pub fn view(&self) -> watch::Receiver<View> {
        self.view.clone()
    }

    /// Waits until all members respond and follow the same leader, by responses to questions asked from now on.
    ///
    /// # Errors
    /// When that is not so in time; the error has what is missing.
    pub async fn await_all_healthy(&self, timeout: Duration) -> Result<(), NotInTime> {
        let since = self.sink.now();
        self.hurry.send_replace(());
        await_view(&mut self.view(), timeout, |view| view.all_healthy(since)).await
    }

    /// Stops sampling; returns when nothing more will be recorded.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

/// Samples one member for ever.
async fn poll(
    member: MemberIndex,
    client: Client,
    sink: Sink,
    publisher: watch::Sender<View>,
    mut hurried: watch::Receiver<()>,
    leaving: watch::Receiver<Option<MemberIndex>>,
) {
    let mut ticks = interval(sink.stretched(PERIOD));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut terms = LeaderTerms::default();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            // The sampler is gone only when this is stopped.
            Ok(()) = hurried.changed() => {}
        }
        let asked = sink.now();
        let is_leaving = *leaving.borrow() == Some(member);
        let mut status = if is_leaving { None } else { client.status(sink.stretched(TIMEOUT)).await.ok() };
        let at = sink.now();
        if let Some(status) = &mut status {
            terms.add_leader_term(status, &client).await;
        }
        publisher.send_modify(|view| {
            view.note_restores(sink.restore_count());
            view.note(member, asked, status.clone());
        });
        sink.record(Event::Sample(MemberSample { member, at, status, took: at - asked })).await;
    }
}

/// Finds out in which term a member's leader leads. The page that says so is costly for the member, so it is read only when the
/// status has changed.
#[derive(Default)]
struct LeaderTerms {
    /// The leader and the applied term of the last status.
    reported: (u64, u64),
    leader_term: u64,
}

impl LeaderTerms {
    async fn add_leader_term(&mut self, status: &mut MemberStatus, client: &Client) {
        if status.leader_term != 0 {
            return;
        }
        if self.reported != (status.leader_id, status.raft_term) {
            let state = if status.leader_id == 0 {
                None
            } else {
                timeout(TIMEOUT, RaftState::read(client.endpoint(), client.security())).await.ok().flatten()
            };
            // The leader may have changed again between the two requests.
            status.leader_id = state.map_or(status.leader_id, |state| state.leader_id);
            *self = Self { reported: (status.leader_id, status.raft_term), leader_term: state.map_or(0, |state| state.term) };
        }
        status.leader_term = self.leader_term;
    }
}

#[derive(Clone, Debug, Default)]
pub struct MemberView {
    /// The status that it reported last, if it ever did; it may have stopped responding since.
    pub status: Option<MemberStatus>,
    /// When the latest request was sent whose outcome is known.
    pub asked_at: Option<Nanos>,
    pub responding: bool,
}

impl MemberView {
    /// Its status, unless it has stopped responding.
    pub fn current(&self) -> Option<&MemberStatus> {
        self.status.as_ref().filter(|_| self.responding)
    }

    /// Whether its latest request was sent at or after that moment.
    pub fn is_newer_than(&self, since: Nanos) -> bool {
        self.asked_at.is_some_and(|asked| asked >= since)
    }
}

/// The state of the cluster, as of the latest responses of its members.
#[derive(Clone, Debug)]
pub struct View {
    members: Vec<MemberView>,
    leaders: LeaderTracker,
    /// The latest leader, which is remembered while the cluster has none.
    last_leader: Option<MemberIndex>,
    former_leader: Option<MemberIndex>,
    restore_count: u32,
}

impl View {
    /// The view before anyone has responded.
    pub fn new(size: usize) -> Self {
        Self {
            members: vec![MemberView::default(); size],
            leaders: LeaderTracker::with_members(size),
            last_leader: None,
            former_leader: None,
            restore_count: 0,
        }
    }

    fn note_restores(&mut self, count: u32) {
        if std::mem::replace(&mut self.restore_count, count) != count {
            self.leaders.restart();
        }
    }

    /// How often the cluster was restored. Terms can be compared only under the same count.
    pub fn restore_count(&self) -> u32 {
        self.restore_count
    }

    /// Takes in the outcome of one request.
    pub fn note(&mut self, member: MemberIndex, asked: Nanos, status: Option<MemberStatus>) {
        let Some(entry) = self.members.get_mut(member.index()) else { return };
        self.leaders.observe(member, status.as_ref());
        *entry = MemberView { asked_at: Some(asked), responding: status.is_some(), status: status.or(entry.status.take()) };
        if let Some(leader) = self.leader().filter(|leader| self.last_leader != Some(*leader)) {
            self.former_leader = self.last_leader.replace(leader);
        }
    }

    /// The member that led before the latest leader.
    pub fn former_leader(&self) -> Option<MemberIndex> {
        self.former_leader
    }

    /// The state of a member; `None` for one that does not exist.
    pub fn member(&self, member: MemberIndex) -> Option<&MemberView> {
        self.members.get(member.index())
    }

    /// The member with etcd's id, once it has reported it.
    pub fn index_of(&self, member_id: u64) -> Option<MemberIndex> {
        let is_it = |member: &MemberView| member.status.as_ref().is_some_and(|status| status.member_id == member_id);
        self.each().find(|(_, member)| is_it(member)).map(|(index, _)| index)
    }

    /// The leader: see [`View::leadership`].
    pub fn leader(&self) -> Option<MemberIndex> {
        self.leadership().map(|leadership| leadership.member)
    }

    /// The leader and its term: see [`LeaderTracker::current`].
    pub fn leadership(&self) -> Option<Leadership> {
        self.leaders.current()
    }

    /// Whether all members follow one leader, by responses to requests sent since that moment.
    pub fn all_healthy(&self, since: Nanos) -> Result<(), Vec<HealthGap>> {
        let everyone: Vec<_> = self.each().map(|(index, _)| index).collect();
        self.healthy(&everyone, since)
    }

    /// Whether these members follow one leader, by responses to requests sent since that moment. On a cluster that exists already it may be
    /// a member that is not among those here.
    pub fn healthy(&self, members: &[MemberIndex], since: Nanos) -> Result<(), Vec<HealthGap>> {
        let leadership = self.leadership();
        let followed = match leadership.and_then(|leader| self.member(leader.member)?.current()) {
            Some(leader) => (leader.member_id, leader.raft_term),
            None => self.leader_elsewhere().ok_or_else(|| vec![self.no_leader()])?,
        };
        let gap = |member: MemberIndex| {
            let Some(entry) = self.member(member) else { return Some(HealthGap::NoSuchMember(member)) };
            match entry.current() {
                _ if !entry.is_newer_than(since) => Some(HealthGap::NoResponseYet(member)),
                None => Some(HealthGap::Silent(member)),
                Some(status) if (status.leader_id, status.raft_term) != followed => {
                    Some(leadership.map_or_else(|| self.no_leader(), |leader| HealthGap::NotFollowing { member, leader }))
                }
                Some(_) => None,
            }
        };
        let missing: Vec<_> = members.iter().filter_map(|member| gap(*member)).collect();
        if missing.is_empty() { Ok(()) } else { Err(missing) }
    }

    /// The id and the term of a leader that is none of the members here: all that respond follow it, and each has reported its own id.
    fn leader_elsewhere(&self) -> Option<(u64, u64)> {
        let all_known = self.members.iter().all(|member| member.status.is_some());
        let mut followed = self.members.iter().filter_map(MemberView::current).map(|status| (status.leader_id, status.raft_term));
        let first = followed.next().filter(|(leader, _)| all_known && *leader != 0 && self.index_of(*leader).is_none())?;
        followed.all(|other| other == first).then_some(first)
    }

    /// That no quorum has a leader, with what each member reports.
    pub fn no_leader(&self) -> HealthGap {
        let reported = |member: &MemberView| match (member.current(), &member.status) {
            (Some(status), _) if status.leader_id == 0 => ReportedLeader::None { term: status.raft_term },
            (Some(status), _) => {
                let term = status.term();
                match self.index_of(status.leader_id) {
                    Some(leader) => ReportedLeader::Member(Leadership { member: leader, term }),
                    None => ReportedLeader::Unknown { member_id: status.leader_id, term },
                }
            }
            (None, Some(_)) => ReportedLeader::Silent,
            (None, None) => ReportedLeader::NoResponseYet,
        };
        HealthGap::NoLeader { members: self.each().map(|(index, member)| (index, reported(member))).collect() }
    }

    fn each(&self) -> impl Iterator<Item = (MemberIndex, &MemberView)> {
        (0..).map(MemberIndex).zip(&self.members)
    }
}

/// The cluster did not get into the state that was waited for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotInTime<M = Vec<HealthGap>> {
    /// How long was waited.
    pub after: Duration,
    /// What was missing at the end.
    pub missing: M,
    /// Whether members were still sampled at the end.
    pub is_sampled: bool,
}

/// Waits until the view meets a condition, which returns what is missing while it does not.
///
/// # Errors
/// When it does not in time, or the sampler has stopped.
pub async fn await_view<T, M>(
    view: &mut watch::Receiver<View>,
    timeout: Duration,
    mut condition: impl FnMut(&View) -> Result<T, M>,
) -> Result<T, NotInTime<M>> {
    let began = tokio::time::Instant::now();
    let mut deadline = std::pin::pin!(tokio::time::sleep(timeout));
    loop {
        let missing = match condition(&view.borrow_and_update()) {
            Ok(met) => return Ok(met),
            Err(missing) => missing,
        };
        tokio::select! {
            changed = view.changed() => if changed.is_err() {
                return Err(NotInTime { after: began.elapsed(), missing, is_sampled: false });
            },
            () = &mut deadline => return Err(NotInTime { after: began.elapsed(), missing, is_sampled: true }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const M1: MemberIndex = MemberIndex(0);
    const M2: MemberIndex = MemberIndex(1);
    const M3: MemberIndex = MemberIndex(2);

    /// A view by (leader's number or 0, term) for each member; `None` for one that does not respond. Ids are 10, 20, ….
    fn view(members: &[Option<(u64, u64)>]) -> View {
        let mut view = View::new(members.len());
        for (index, entry) in (0..).zip(members) {
            let status = |(leader, term): (u64, u64)| MemberStatus {
                member_id: (u64::from(index) + 1) * 10,
                leader_id: leader * 10,
                raft_term: term,
                applied_index: 0,
                revision: 1,
                database_bytes: 0,
                ..MemberStatus::default()
            };
            view.note(MemberIndex(index), 100, Some(status((0, 1))));
            view.note(MemberIndex(index), 200, entry.map(status));
        }
        view
    }

    #[test]
    fn a_leader_needs_a_majority_of_all_members() {
        assert_eq!(view(&[Some((1, 2)), Some((1, 2)), None]).leader(), Some(M1));
        assert_eq!(view(&[Some((1, 2)), None, None]).leader(), None);
        assert_eq!(view(&[Some((0, 2)), Some((0, 2)), Some((0, 2))]).leader(), None);
        assert_eq!(view(&[Some((1, 7))]).leader(), Some(M1));
    }

    #[test]
    fn a_deposed_leader_that_still_claims_its_old_term_is_not_the_leader() {
        let split = view(&[Some((1, 2)), Some((2, 3)), Some((2, 3))]);
        assert_eq!(split.leadership(), Some(Leadership { member: M2, term: 3 }));
    }

    #[test]
    fn an_isolated_member_with_a_high_term_does_not_depose_the_leader() {
        assert_eq!(view(&[Some((1, 2)), Some((1, 2)), Some((0, 9))]).leader(), Some(M1));
    }

    #[test]
    fn a_silent_leader_is_not_the_leader_although_others_still_follow_it() {
        let paused = view(&[None, Some((1, 2)), Some((1, 2))]);
        assert_eq!(paused.leader(), None);
        assert_eq!([M1, M2, M3].map(|member| paused.member(member).unwrap().responding), [false, true, true]);
        assert_eq!(paused.index_of(10), Some(M1), "its id is remembered");
    }

    #[test]
    fn health_names_what_is_missing() {
        let cluster = view(&[Some((1, 2)), Some((1, 2)), None]);
        assert_eq!(cluster.all_healthy(150), Err(vec![HealthGap::Silent(M3)]));
        assert_eq!(cluster.healthy(&[M2], 150), Ok(()));
        assert_eq!(cluster.healthy(&[M2], 300), Err(vec![HealthGap::NoResponseYet(M2)]), "old responses are no evidence");
        let behind = view(&[Some((1, 3)), Some((1, 3)), Some((1, 2))]);
        assert_eq!(behind.all_healthy(150), Err(vec![HealthGap::NotFollowing { member: M3, leader: Leadership { member: M1, term: 3 } }]));
        let none = view(&[None, Some((1, 2)), Some((0, 2))]);
        let follows = ReportedLeader::Member(Leadership { member: M1, term: 2 });
        let members = vec![(M1, ReportedLeader::Silent), (M2, follows), (M3, ReportedLeader::None { term: 2 })];
        assert_eq!(none.all_healthy(150), Err(vec![HealthGap::NoLeader { members }]));
    }

    #[test]
    fn a_leader_that_is_not_among_the_members_here_leads_all_the_same() {
        // A follower of a cluster whose other members are not known.
        assert_eq!(view(&[Some((7, 2))]).all_healthy(150), Ok(()));
        assert_eq!(view(&[Some((7, 2)), Some((7, 2))]).all_healthy(150), Ok(()));
        view(&[Some((7, 2)), Some((8, 3))]).all_healthy(150).unwrap_err();
        view(&[Some((7, 2)), None]).all_healthy(150).unwrap_err();
        // The member that they follow is here, and silent.
        view(&[None, Some((1, 2)), Some((1, 2))]).healthy(&[M2, M3], 150).unwrap_err();
    }

    #[tokio::test]
    async fn waiting_ends_when_the_condition_is_met_or_returns_what_is_missing() {
        let (publisher, mut receiver) = watch::channel(view(&[None, None, None]));
        let waiting = tokio::spawn(async move {
            await_view(&mut receiver, Duration::from_secs(60), |view| view.leader().ok_or_else(|| view.no_leader())).await
        });
        publisher.send_replace(view(&[Some((3, 2)), Some((3, 2)), Some((3, 2))]));
        assert_eq!(waiting.await.unwrap(), Ok(M3));

        let mut receiver = publisher.subscribe();
        let late = await_view(&mut receiver, Duration::ZERO, |_| Err::<(), _>("the impossible")).await;
        let late = late.unwrap_err();
        assert_eq!((late.missing, late.is_sampled), ("the impossible", true));
        drop(publisher);
        let stopped = await_view(&mut receiver, Duration::from_secs(60), |_| Err::<(), _>("the impossible")).await;
        assert!(!stopped.unwrap_err().is_sampled);
    }
}
