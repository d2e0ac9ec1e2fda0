//! Carries out the steps of etcd's maintenance guide: compaction, defragmentation and the recovery from the NOSPACE alarm.
//!
//! Every request that changes something is recorded, so that the checks know about it. No compaction removes a revision that the
//! collectors have yet to record.

use std::fmt;
use std::time::Duration;

use ticketcd_base::settings::footprint::Blocked;
use ticketcd_base::settings::units::Target;
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::fault::{FaultAction, FaultEffect, MaintenanceStep};
use ticketcd_history::maintenance::{Alarm, AlarmAction, AlarmKind, AlarmRequest, MaintenanceRequest, MaintenanceResponse};
use ticketcd_history::quorum::QuorumRisk;
use ticketcd_history::request::{Compact, Range, Request, Response, ResponseBody, put};
use ticketcd_history::{Blob, MemberIndex, Revision};
use tokio::time::{Instant, sleep};

use super::{Client, CollectorProgress, RecordingClient, ask_all};
use crate::record::Sink;

/// A physical compaction or a defragmentation works through the whole database, which may have several gigabytes.
const WORK_TIMEOUT_MIN: Duration = Duration::from_secs(120);
const WORK_TIMEOUT_PER_GIB: Duration = Duration::from_secs(60);
/// etcd itself gives up on a proposal after 7 s, which includes the time for an election.
const ALARM_TIMEOUT: Duration = Duration::from_secs(8);
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a step waits for a member that does not respond, which may just have been restarted.
const MEMBER_WAIT: Duration = Duration::from_secs(5);
/// How long a request that needs a leader is retried.
const RETRY_TIME: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A collector that is behind and has not advanced for this long belongs to a member that is down or cut off.
const COLLECTOR_STALLED_AFTER: Duration = Duration::from_secs(1);
/// How long a compaction waits for collectors that are still advancing. After that, it keeps more revisions than it was asked to, because
/// the checks need every revision.
const COLLECTOR_WAIT: Duration = Duration::from_secs(5);
const COLLECTOR_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Sends the maintenance requests of a run. Cloning shares its connections.
#[derive(Clone)]
pub struct Maintainer {
    /// One client per member, in member order.
    pub clients: Vec<Client>,
    pub collected: CollectorProgress,
    /// The members' database quota.
    pub quota_bytes: u64,
    /// Whether compactions and defragmentations count in the latency figures.
    pub is_measured: bool,
    pub sink: Sink,
}

impl fmt::Debug for Maintainer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Maintainer").finish_non_exhaustive()
    }
}

/// What a step achieved, and which of its parts failed.
#[derive(Debug, Default)]
pub struct StepOutcome {
    pub effects: Vec<FaultEffect>,
    pub failures: Vec<FaultAction>,
}

impl StepOutcome {
    fn add(&mut self, step: MaintenanceStep, result: Result<FaultEffect, StepError>) {
        match result {
            Ok(effect) => self.effects.push(effect),
            Err(error) => self.failures.push(FaultAction::MaintenanceFailed { step, detail: error.to_string() }),
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Skipped(#[from] DefragmentationSkipped),
    #[error("the cluster has no leader")]
    NoLeader,
    #[error("{} does not respond", .0.name())]
    Unresponsive(MemberIndex),
    #[error("the request to {} failed: {message}", .member.name())]
    Request { member: MemberIndex, message: String },
    #[error("the current keys alone fill the quota, so delete keys or raise --quota-backend-bytes")]
    StillFull,
}

/// The state of a member that responds.
#[derive(Clone, Copy)]
struct MemberState {
    member: MemberIndex,
    is_leader: bool,
    has_leader: bool,
    revision: Revision,
    file_bytes: u64,
    in_use_bytes: u64,
}

impl Maintainer {
    /// Compacts all but the newest `keep_revisions`. A `physical` compaction ends when every member has removed the old revisions.
    pub async fn compact(&self, keep_revisions: u32, physical: bool) -> StepOutcome {
        // The collectors may be behind the members. They never reach revision 1, the empty key space, because it has no event.
        let revisions = self.states().await.into_iter().map(|state| state.revision).filter(|revision| *revision > 1);
        let current = revisions.fold(self.collected.newest(), Revision::max);
        let mut outcome = StepOutcome::default();
        outcome.add(MaintenanceStep::Compact, self.compact_history(current - i64::from(keep_revisions), physical).await);
        outcome
    }

    /// Compacts the history up to `revision`, and waits until every member has removed the old revisions.
    pub async fn compact_at(&self, revision: Revision) -> StepOutcome {
        let mut outcome = StepOutcome::default();
        outcome.add(MaintenanceStep::Compact, self.compact_history(revision, true).await);
        outcome
    }

    /// Defragments these members one after the other, and the leader last.
    pub async fn defragment(&self, members: Vec<MemberIndex>) -> StepOutcome {
        self.defragment_target(Target::All, members).await
    }

    /// The same for the members that a user's `target` has selected. The target decides whether an existing cluster may stop meanwhile.
    pub async fn defragment_target(&self, target: Target, mut members: Vec<MemberIndex>) -> StepOutcome {
        if members.len() > 1 {
            let leader = self.leader().await.map(|leader| leader.member);
            members.sort_by_key(|member| Some(*member) == leader);
        }
        let mut outcome = StepOutcome::default();
        for member in members {
            outcome.add(MaintenanceStep::Defragment, self.defragment_member(target, member).await);
        }
        outcome
    }

    /// Compacts the whole history, defragments every member and disarms the NOSPACE alarm.
    pub async fn recover_nospace(&self) -> StepOutcome {
        let mut outcome = self.compact(0, true).await;
        let is_compacted = outcome.failures.is_empty();
        let StepOutcome { effects, failures } = self.defragment((0..).map(MemberIndex).take(self.clients.len()).collect()).await;
        let sizes = effects.iter().filter_map(|effect| match effect {
            FaultEffect::Defragmented { bytes_after, .. } => Some(*bytes_after),
            _ => None,
        });
        // The smallest database counts, because a member that is cut off has missed the compaction.
        let is_full = is_compacted && sizes.min().is_some_and(|bytes| bytes >= self.quota_bytes);
        outcome.effects.extend(effects);
        outcome.failures.extend(failures);
        let disarmed = if is_full { Err(StepError::StillFull) } else { self.disarm(AlarmKind::NoSpace).await };
        outcome.add(MaintenanceStep::RecoverNospace, disarmed);
        outcome
    }

    /// The leader, once there is one. `None` if an election takes too long.
    pub async fn await_leader(&self) -> Option<MemberIndex> {
        let deadline = Instant::now() + RETRY_TIME;
        while Instant::now() < deadline {
            if let Some(leader) = self.leader().await {
                return Some(leader.member);
            }
            sleep(RETRY_PAUSE).await;
        }
        None
    }

    /// Whether the cluster lists a NOSPACE alarm.
    pub async fn has_nospace_alarm(&self) -> bool {
        self.has_alarm(AlarmKind::NoSpace).await == Some(true)
    }

    /// Whether the cluster lists an alarm of this kind. `None` if it does not respond.
    pub async fn has_alarm(&self, kind: AlarmKind) -> Option<bool> {
        self.alarms(kind).await.ok().map(|alarms| !alarms.is_empty())
    }

    /// Disarms every alarm of this kind, and returns whether that succeeded.
    pub async fn disarm_all(&self, kind: AlarmKind) -> bool {
        self.disarm(kind).await.is_ok()
    }

    /// Writes a key, and returns whether that succeeded.
    pub async fn put(&self, key: Blob, value: Blob) -> bool {
        matches!(self.send_to_leader(&Request::Put(put(key, value)), ALARM_TIMEOUT).await, Ok((_, CallOutcome::Ok(_))))
    }

    /// Sends a request once through every member, and records the responses for the checks.
    pub async fn try_everywhere(&self, request: &Request) {
        for member in (0..).map(MemberIndex).take(self.clients.len()) {
            self.send(member, request, STATUS_TIMEOUT, false).await;
        }
    }

    /// Waits for the collectors to record `revision`, and returns the highest revision up to it at which a compaction is safe.
    pub async fn await_collected(&self, revision: Revision) -> Revision {
        let (before, began) = (self.collected.of_each(), Instant::now());
        loop {
            let collected = self.collected.of_each();
            let safe = revision_to_compact(&collected, &before, 0).min(revision);
            let is_settled = began.elapsed() >= COLLECTOR_STALLED_AFTER || collected.iter().all(|reached| *reached >= revision);
            if (is_settled && safe == revision) || began.elapsed() >= COLLECTOR_WAIT {
                return safe;
            }
            sleep(COLLECTOR_POLL_INTERVAL).await;
        }
    }

    async fn compact_history(&self, revision: Revision, physical: bool) -> Result<FaultEffect, StepError> {
        let revision = self.await_collected(revision).await;
        if revision <= self.collected.compacted() {
            return Ok(FaultEffect::NothingToCompact);
        }
        let request = Request::Compact(Compact { revision, physical });
        let began = self.sink.now();
        let (leader, outcome) = self.send_to_leader(&request, work_timeout(self.quota_bytes)).await?;
        let is_new = outcome.api_error() != Some(ApiError::Compacted);
        if is_new {
            response(leader.member, outcome)?;
            self.collected.note_compaction(revision);
        }
        if physical {
            // etcd waits only for the member that received the request. Another member rejects the same request as "compacted", but
            // not before its own compaction has finished.
            for other in self.states().await.into_iter().filter(|state| state.has_leader && state.member != leader.member) {
                self.send(other.member, &request, work_timeout(other.file_bytes), false).await;
            }
        }
        if !is_new {
            return Ok(FaultEffect::NothingToCompact);
        }
        let took = self.sink.now() - began;
        let bytes_after = self.state(leader.member).await?.in_use_bytes;
        Ok(FaultEffect::HistoryCompacted { revision, took, bytes_before: leader.in_use_bytes, bytes_after })
    }

    async fn defragment_member(&self, target: Target, member: MemberIndex) -> Result<FaultEffect, StepError> {
        let bytes_before = self.state(member).await?.file_bytes;
        let (outcome, took) = defragment_alone_for(target, &self.clients, &self.sink, member, async {
            let began = self.sink.now();
            let outcome = self.send(member, &Request::Maintenance(MaintenanceRequest::Defragment), work_timeout(bytes_before), true).await;
            (outcome, self.sink.now() - began)
        })
        .await?;
        response(member, outcome)?;
        Ok(FaultEffect::Defragmented { member, took, bytes_before, bytes_after: self.state(member).await?.file_bytes })
    }

    /// Each member that reached the quota has raised an alarm of its own, and writes are rejected until all of them are disarmed.
    async fn disarm(&self, kind: AlarmKind) -> Result<FaultEffect, StepError> {
        let began = self.sink.now();
        for alarm in self.alarms(kind).await? {
            self.send_alarm(AlarmAction::Disarm, alarm).await?;
        }
        Ok(FaultEffect::AlarmDisarmed { took: self.sink.now() - began })
    }

    async fn alarms(&self, kind: AlarmKind) -> Result<Vec<Alarm>, StepError> {
        Ok(match self.send_alarm(AlarmAction::List, Alarm::default()).await?.body {
            ResponseBody::Maintenance(MaintenanceResponse::Alarms(alarms)) => {
                alarms.into_iter().filter(|alarm| alarm.kind == kind).collect()
            }
            _ => Vec::new(),
        })
    }

    async fn send_alarm(&self, action: AlarmAction, alarm: Alarm) -> Result<Response, StepError> {
        let request = Request::Maintenance(MaintenanceRequest::Alarm(AlarmRequest { action, alarm }));
        let (leader, outcome) = self.send_to_leader(&request, ALARM_TIMEOUT).await?;
        response(leader.member, outcome)
    }

    /// Sends a request to the leader, and retries it across elections. Returns the leader's state before the last attempt.
    async fn send_to_leader(&self, request: &Request, timeout: Duration) -> Result<(MemberState, CallOutcome), StepError> {
        let deadline = Instant::now() + RETRY_TIME;
        loop {
            let attempt = match self.leader().await {
                Some(leader) => Ok((leader, self.send(leader.member, request, timeout, matches!(request, Request::Compact(_))).await)),
                None => Err(StepError::NoLeader),
            };
            let is_final =
                attempt.as_ref().is_ok_and(|(_, outcome)| matches!(outcome, CallOutcome::Ok(_)) || outcome.api_error().is_some());
            if is_final || Instant::now() >= deadline {
                return attempt;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Sends a request and records it. One that `is_timed` is also recorded as an operation, so that the report shows its latency.
    async fn send(&self, member: MemberIndex, request: &Request, timeout: Duration, is_timed: bool) -> CallOutcome {
        let is_defragment = matches!(request, Request::Maintenance(MaintenanceRequest::Defragment));
        let purpose = if is_defragment { Purpose::Defragment } else { Purpose::Housekeeping };
        let mut client = RecordingClient::new(self.clients.clone(), member, timeout, self.sink.clone());
        let sent = self.sink.now();
        let outcome = client.call(purpose, &[], request.clone()).await;
        if is_timed && self.is_measured {
            let responded = matches!(outcome, CallOutcome::Ok(_));
            let closed = QueryClosed { worker: client.worker(), purpose, due: sent, sent, done: self.sink.now(), responded };
            self.sink.record(Event::QueryClosed(closed)).await;
        }
        client.close().await;
        outcome
    }

    async fn leader(&self) -> Option<MemberState> {
        self.states().await.into_iter().find(|state| state.is_leader)
    }

    async fn states(&self) -> Vec<MemberState> {
        ask_all(&self.clients, read_state).await.into_iter().filter_map(|(_, state)| state).collect()
    }

    async fn state(&self, member: MemberIndex) -> Result<MemberState, StepError> {
        let client = self.clients.get(member.index()).ok_or(StepError::Unresponsive(member))?;
        let deadline = Instant::now() + MEMBER_WAIT;
        while Instant::now() < deadline {
            if let Some(state) = read_state(member, client.clone()).await {
                return Ok(state);
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(StepError::Unresponsive(member))
    }
}

/// Why a member of an existing cluster was not defragmented.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefragmentationSkipped {
    #[error("it was skipped, because the defragmentation of {} got no response and may still be running", .0.name())]
    Unfinished(MemberIndex),
    #[error("it was skipped, because {} does not serve reads and no second member may be blocked", .0.name())]
    Blocked(MemberIndex),
    #[error("it was skipped, because {0}")]
    QuorumAtRisk(#[from] QuorumRisk),
}

/// Runs `defragment`, which sends the request to `member` and returns the outcome with anything else that its caller needs.
///
/// On an existing cluster, this keeps the promise that only one member is blocked at a time, because two blocked members can cost the
/// quorum. etcd goes on defragmenting after its client has given up, so no defragmentation follows one whose outcome is unknown.
///
/// # Errors
/// When another member is blocked or may be, or when the cluster needs this member for its quorum.
pub async fn defragment_alone<T>(
    clients: &[Client],
    sink: &Sink,
    member: MemberIndex,
    defragment: impl Future<Output = (CallOutcome, T)>,
) -> Result<(CallOutcome, T), DefragmentationSkipped> {
    defragment_alone_for(Target::All, clients, sink, member, defragment).await
}

async fn defragment_alone_for<T>(
    target: Target,
    clients: &[Client],
    sink: &Sink,
    member: MemberIndex,
    defragment: impl Future<Output = (CallOutcome, T)>,
) -> Result<(CallOutcome, T), DefragmentationSkipped> {
    let Some(guest) = sink.guest() else { return Ok(defragment.await) };
    let _turn = guest.defragmenting.lock().await;
    if let Some(unfinished) = guest.unfinished_defragmentation() {
        return Err(DefragmentationSkipped::Unfinished(unfinished));
    }
    // An operator or an earlier run may be defragmenting a member too. Its status still responds then, but its reads don't.
    let reads = ask_all(clients, |asked, client| async move {
        let any = Range { key: client.probe_key(), serializable: true, ..Range::default() };
        let Ok(response) = client.range(&any, STATUS_TIMEOUT).await else { return false };
        // The load's clients follow an address that fails over, and so would the defragmentation.
        client.quorum.as_ref().is_none_or(|quorum| quorum.is_from(asked, response.member_id))
    });
    if let Some((blocked, _)) = reads.await.into_iter().find(|(_, responds)| !responds) {
        return Err(DefragmentationSkipped::Blocked(blocked));
    }
    // The cluster may have voters that the run does not use, and a fault may be about to block another member. Tested by
    // `quorum::no_member_is_blocked_once_a_voter_goes_missing_during_the_run` in `tests/cluster`.
    let _reservation = match clients.get(member.index()).and_then(|client| client.quorum.as_ref()) {
        Some(quorum) => Some(quorum.reserve(Blocked::OneAtATime(target), &[member]).await?),
        None => None,
    };
    let (outcome, rest) = defragment.await;
    if matches!(outcome, CallOutcome::Unknown { .. }) {
        guest.unfinished_defragmentation.get_or_init(|| member);
    }
    Ok((outcome, rest))
}

/// How long a compaction or a defragmentation may take on a database of at most this size. A disabled quota counts as a large one.
fn work_timeout(bytes: u64) -> Duration {
    const GIB_MAX: u64 = 32;
    WORK_TIMEOUT_MIN.max(WORK_TIMEOUT_PER_GIB * (bytes >> 30).min(GIB_MAX) as u32)
}

async fn read_state(member: MemberIndex, client: Client) -> Option<MemberState> {
    let CallOutcome::Ok(response) = client.call(&Request::Maintenance(MaintenanceRequest::Status), STATUS_TIMEOUT).await else {
        return None;
    };
    let ResponseBody::Maintenance(MaintenanceResponse::Status(status)) = &response.body else { return None };
    Some(MemberState {
        member,
        is_leader: status.leader_id == response.member_id,
        has_leader: status.leader_id != 0,
        revision: response.revision,
        file_bytes: status.database_bytes.unsigned_abs(),
        in_use_bytes: status.database_in_use_bytes.unsigned_abs(),
    })
}

fn response(member: MemberIndex, outcome: CallOutcome) -> Result<Response, StepError> {
    match outcome {
        CallOutcome::Ok(response) => Ok(response),
        CallOutcome::Refused { message, .. } | CallOutcome::Unknown { message, .. } => Err(StepError::Request { member, message }),
    }
}

/// Chooses the revision to compact at: `keep_revisions` behind the newest one, but never past a revision that a live collector has yet
/// to record. `collected` is the revision that each member's collector has reached, and `collected_before` is the same a while ago.
///
/// A collector counts as live if it has advanced or is at the newest revision. Any other collector's member is probably down. It must
/// not hold up compaction, and the other collectors record the revisions that it misses.
pub fn revision_to_compact(collected: &[Revision], collected_before: &[Revision], keep_revisions: u32) -> Revision {
    // Without collectors the result is at most 0, so nothing is compacted.
    let newest = collected.iter().copied().max().unwrap_or(0);
    let live = collected.iter().zip(collected_before).filter(|(now, before)| now > before || **now == newest);
    let slowest_live = live.map(|(now, _)| *now).min().unwrap_or(0);
    (newest - i64::from(keep_revisions)).min(slowest_live)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_compacted_that_a_living_collector_still_needs() {
        assert_eq!(revision_to_compact(&[9_000, 9_100, 9_050], &[8_000, 8_000, 8_000], 1_000), 8_100);
        // A collector that lags but advances.
        assert_eq!(revision_to_compact(&[9_000, 7_000, 9_050], &[8_000, 6_000, 8_000], 1_000), 7_000);
        // A collector whose member is down.
        assert_eq!(revision_to_compact(&[9_000, 7_000, 9_050], &[8_000, 7_000, 8_000], 1_000), 8_050);
        // No writes.
        assert_eq!(revision_to_compact(&[9_000, 9_000, 9_000], &[9_000, 9_000, 9_000], 1_000), 8_000);
        assert_eq!(revision_to_compact(&[10, 10], &[0, 0], 1_000), -990);
        assert_eq!(revision_to_compact(&[], &[], 10), -10);
    }
}
