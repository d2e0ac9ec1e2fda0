//! Coverage points: states in which etcd or the purchase code takes another path. A run has reached one only if its history or a member's
//! log proves it. This file finds etcd's, and `sale_points` finds the sale's.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange, MemberEvent};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::maintenance::{AlarmAction, MaintenanceRequest};
use ticketcd_history::protocol::{LogPosition, Message, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::request::Request;
use ticketcd_history::run_file::{self, MEMBER_LOG_BYTES_MAX};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision};
use ticketcd_judge::core::verdict::Finding;
use ticketcd_judge::etcd::leases::CHECKPOINTS_HONOURED;

/// `watchBatchMaxRevs` and `defragLimit` of etcd.
const WATCH_BATCH_REVISIONS: Revision = 1_000;
const DEFRAGMENTATION_BATCH: usize = 10_000;

/// A state in which etcd or the purchase code takes another path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Situation")]
pub enum CoveragePoint {
    /// The cluster has a single member.
    OneMember,
    /// The cluster has five members or more.
    FiveMembers,
    /// Two members requested votes in the same term.
    CompetingCandidates,
    /// A member voted, restarted, and then received another candidate's vote request in the same term.
    VoterRestarted,
    /// A leader received a request and sent a heartbeat after a new leader had been elected.
    DeposedLeader,
    /// A member overwrote entries in its WAL with entries from a later term.
    LogOverwritten,
    /// A new leader sent uncommitted entries from earlier terms in a message that contained no entry from its own term.
    InheritedBacklog,
    /// A member started a new WAL segment.
    WalCut,
    /// A member found a torn record at the end of its WAL and truncated it.
    WalRepaired,
    /// A member started from a snapshot plus the WAL entries that follow it.
    RestartFromSnapshot,
    /// A member replaced its database with a snapshot from the leader.
    SnapshotInstalled,
    /// A snapshot was sent to a member that was serving a client's watch.
    SnapshotWithWatches,
    /// A snapshot was sent to a member that had missed a lease grant or revocation.
    SnapshotWithLeases,
    /// A snapshot was sent to a member that had missed a change to users or roles.
    SnapshotWithRoles,
    /// A snapshot was sent to a member that had missed an alarm being raised or disarmed.
    SnapshotWithAlarms,
    /// A snapshot was sent to a member that had missed a membership change.
    SnapshotWithMembers,
    /// A snapshot from the leader interrupted a member's compaction.
    SnapshotDuringCompaction,
    /// A member resumed a compaction after a crash.
    CompactionInterrupted,
    /// A database with more than 10,000 records was defragmented.
    DefragmentationInBatches,
    /// A member crashed during a defragmentation.
    DefragmentationInterrupted,
    /// A watch started at a past revision.
    WatchUnsynced,
    /// A watch started more than 1,000 revisions in the past, and received events.
    WatchFarBehind,
    /// A watch that started at the current revision received several revisions in one response, and no snapshot was involved.
    WatchBlocked,
    /// A watch started at a revision that did not exist yet.
    WatchInFuture,
    /// A member cancelled a watch because of a compaction.
    WatchCompacted,
    /// A new member caught up as a learner, and was promoted.
    Learner,
    /// A member learned that it had been removed.
    RemovedWhileRunning,
    /// A client gave up waiting for a lock or an election.
    WaiterGaveUp,
    /// The leader compacted by itself, to keep a period of time.
    PeriodicCompaction,
    /// The leader compacted by itself, to keep a number of revisions.
    RevisionCompaction,
    /// A member defragmented its database while it was starting.
    DefragmentationAtStart,
    /// The periodic corruption check raised the `CORRUPT` alarm for a corrupted member.
    CorruptionAlarm,
    /// A lease expired by its checkpoint, after the leader had changed.
    LeaseCheckpoint,
    /// A member was asked for `/livez` and `/readyz` while it was cut off from all others.
    ProbedInIsolation,
    /// A new member was added with a vote, and caught up.
    VoterAdded,
    /// etcd refused a fourth voter while only two of three had started.
    UnsafeVoterRefused,
    /// A member applied a write that exceeded its quota.
    QuotaExceeded,
    /// Several buyers wanted the last ticket of a type at once.
    LastTicketContested,
    /// An order took exactly the tickets that were left of a type.
    ExactlyWhatIsLeft,
    /// An order asked for more tickets of a type than the few that were left.
    MoreThanIsLeft,
    /// An order found a ticket type sold out.
    AfterSellOut,
    /// An order had several ticket types, of which one was sold out and another was not.
    OneTypeSoldOut,
    /// One user had two orders for an event at once.
    UserOrdersTwiceAtOnce,
    /// A user's purchases for an event were written a second time.
    UserBuysAgain,
    /// A read of the purchase code failed.
    ReadFailed,
    /// A purchase was applied, and its response was lost.
    AppliedWithoutResponse,
    /// A purchase got no response, and was not applied.
    UnappliedWithoutResponse,
    /// A fault began while orders were in flight and tickets remained.
    FaultInMidSale,
    /// The history was compacted between two sales.
    CompactionInSale,
    /// A member was defragmented between two sales.
    DefragmentationInSale,
    /// A leader sent a snapshot while it was selling. This needs `cluster.record_protocol`.
    SnapshotFromBusyLeader,
    /// The leader was paused between two sales.
    LeaderPaused,
    /// All members were down at once between two sales.
    FullRestart,
    /// A member lost power between two sales.
    PowerLoss,
}

/// The messages with which members log that they have reached a coverage point.
const LOGGED: [(&str, CoveragePoint); 11] = [
    ("created a new WAL segment", CoveragePoint::WalCut),
    ("repaired WAL", CoveragePoint::WalRepaired),
    ("recovered v2 store from snapshot", CoveragePoint::RestartFromSnapshot),
    ("Recovered v3 backend from snapshot", CoveragePoint::RestartFromSnapshot),
    ("constructed a snapshot from WAL record", CoveragePoint::RestartFromSnapshot),
    ("applied snapshot", CoveragePoint::SnapshotInstalled),
    ("resume scheduled compaction", CoveragePoint::CompactionInterrupted),
    ("completed auto periodic compaction", CoveragePoint::PeriodicCompaction),
    ("completed auto revision compaction", CoveragePoint::RevisionCompaction),
    ("message exceeded backend quota; raising alarm", CoveragePoint::QuotaExceeded),
    ("server error", CoveragePoint::RemovedWhileRunning),
];

impl CoveragePoint {
    variant_table!(pub fn name() -> &'static str {
        OneMember => "one member",
        FiveMembers => "five members",
        CompetingCandidates => "two candidates in a term",
        VoterRestarted => "restart between two candidates",
        DeposedLeader => "deposed leader with clients",
        LogOverwritten => "log overwritten",
        InheritedBacklog => "backlog of an earlier term",
        WalCut => "WAL cut",
        WalRepaired => "torn WAL repaired",
        RestartFromSnapshot => "restart from a snapshot",
        SnapshotInstalled => "snapshot installed",
        SnapshotWithWatches => "snapshot with open watches",
        SnapshotWithLeases => "snapshot with changed leases",
        SnapshotWithRoles => "snapshot with changed roles",
        SnapshotWithAlarms => "snapshot with changed alarms",
        SnapshotWithMembers => "snapshot with changed members",
        SnapshotDuringCompaction => "snapshot during a compaction",
        CompactionInterrupted => "compaction interrupted",
        DefragmentationInBatches => "defragmentation in batches",
        DefragmentationInterrupted => "defragmentation interrupted",
        WatchUnsynced => "unsynced watch",
        WatchFarBehind => "watch over 1,000 revisions behind",
        WatchBlocked => "blocked watch",
        WatchInFuture => "watch in the future",
        WatchCompacted => "compacted watch",
        Learner => "learner",
        RemovedWhileRunning => "member removed while running",
        WaiterGaveUp => "waiter gave up",
        PeriodicCompaction => "periodic compaction",
        RevisionCompaction => "compaction by revision",
        DefragmentationAtStart => "defragmentation at start-up",
        CorruptionAlarm => "corruption alarm",
        LeaseCheckpoint => "lease checkpoint",
        ProbedInIsolation => "readiness without a quorum",
        VoterAdded => "voter added directly",
        UnsafeVoterRefused => "unsafe voter refused",
        QuotaExceeded => "write beyond the quota",
        LastTicketContested => "race for the last ticket",
        ExactlyWhatIsLeft => "order for exactly what is left",
        MoreThanIsLeft => "order for more than is left",
        AfterSellOut => "order after the sell-out",
        OneTypeSoldOut => "order with one of its types sold out",
        UserOrdersTwiceAtOnce => "two orders of one user at once",
        UserBuysAgain => "user buys again",
        ReadFailed => "failed read",
        AppliedWithoutResponse => "purchase applied without a response",
        UnappliedWithoutResponse => "purchase lost without a response",
        FaultInMidSale => "fault in mid-sale",
        CompactionInSale => "compaction",
        DefragmentationInSale => "defragmentation",
        SnapshotFromBusyLeader => "snapshot transfer",
        LeaderPaused => "leader pause",
        FullRestart => "full restart",
        PowerLoss => "power loss",
    });

    /// Whether only a sale can reach it. These are declared last.
    pub fn is_of_sale(self) -> bool {
        self >= Self::LastTicketContested
    }

    /// Whether only a refused order can show it.
    pub(crate) fn is_refusal(self) -> bool {
        matches!(self, Self::LastTicketContested | Self::MoreThanIsLeft | Self::AfterSellOut | Self::OneTypeSoldOut)
    }

    pub fn of_etcd() -> impl Iterator<Item = Self> {
        Self::all().filter(|point| !point.is_of_sale())
    }
}

/// Finds the coverage points of a run.
#[derive(Default)]
pub(crate) struct CoveragePoints {
    reached: BTreeSet<CoveragePoint>,
    members: BTreeMap<MemberIndex, Member>,
    /// The first candidate of the latest election.
    candidate: Option<(u64, MemberIndex)>,
    /// The latest term with a leader, and when that first showed.
    led: (u64, Nanos),
    /// What the calls in flight prove if they end in a certain way.
    calls: FxHashMap<CallId, (CoveragePoint, Nanos)>,
    /// When the last acknowledged change was sent that a snapshot carries.
    changed: BTreeMap<CoveragePoint, Nanos>,
    last_conf_change: LogPosition,
    /// The member and the start revision of each client's watch, and how far behind it began.
    watches: FxHashMap<u32, Watch>,
    /// The newest revision that a collector has, and the events up to it; none since the first compaction.
    newest: Revision,
    records: usize,
    has_compacted: bool,
    /// Whether the member that is being replaced is no learner.
    is_adding_voter: bool,
}

#[derive(Default)]
struct Member {
    /// One that replaces it has another id.
    id: u64,
    last_request: Nanos,
    last_acknowledgement: Nanos,
    last_synced: LogPosition,
    was_sent_snapshot: bool,
    /// The term and the candidate of its latest vote, and of the latest one before it last started.
    vote: Option<(u64, MemberIndex)>,
    vote_before_start: Option<(u64, MemberIndex)>,
}

struct Watch {
    member: MemberIndex,
    start: Revision,
    is_far_behind: bool,
}

impl CoveragePoints {
    /// Begins with what the description of a run and the logs of its members prove. A log that cannot be read proves nothing.
    pub(crate) fn new(info: &RunInfo, directory: &Path) -> Self {
        let mut coverage_points = Self::default();
        coverage_points.note(CoveragePoint::OneMember, info.members.len() == 1 && !info.is_shared());
        coverage_points.note(CoveragePoint::FiveMembers, info.members.len() >= 5);
        for log in info.members.iter().filter_map(|member| member.log.as_deref()) {
            if let Ok((file, _)) = run_file::open(directory, log, MEMBER_LOG_BYTES_MAX) {
                coverage_points.scan(BufReader::new(file.take(MEMBER_LOG_BYTES_MAX)).split(b'\n').map_while(Result::ok));
            }
        }
        coverage_points
    }

    fn note(&mut self, coverage_point: CoveragePoint, is_reached: bool) {
        self.reached.extend(is_reached.then_some(coverage_point));
    }

    fn scan(&mut self, lines: impl Iterator<Item = Vec<u8>>) {
        let (mut is_defragmenting, mut is_starting) = (false, false);
        let mut is_restoring = false;
        for line in lines {
            let line = String::from_utf8_lossy(&line);
            let Some((message, _)) = line.split_once(r#""msg":""#).and_then(|(_, rest)| rest.split_once('"')) else { continue };
            match LOGGED.into_iter().find(|(logged, _)| *logged == message) {
                Some((_, CoveragePoint::RemovedWhileRunning)) => {
                    self.note(CoveragePoint::RemovedWhileRunning, line.contains("permanently removed"))
                }
                // Every WAL begins with the record of an empty snapshot.
                Some((_, CoveragePoint::RestartFromSnapshot)) if line.contains(r#""snapshot-index":0,"#) => {}
                Some((_, coverage_point)) => self.note(coverage_point, true),
                None if message == "starting an etcd server" => {
                    self.note(CoveragePoint::DefragmentationInterrupted, std::mem::take(&mut is_defragmenting));
                    is_starting = true;
                    is_restoring = false;
                }
                None if message == "restoring mvcc store" => is_restoring = true,
                None if message == "restored mvcc store" => is_restoring = false,
                // A shutdown interrupts a compaction with the same message.
                None if message == "Failed compaction" => self.note(CoveragePoint::SnapshotDuringCompaction, is_restoring),
                // This one follows when the database is open.
                None if message == "starting etcd server" => is_starting = false,
                None if message == "defragmenting" => is_defragmenting = true,
                None if message == "finished defragmenting directory" && is_starting => {
                    self.note(CoveragePoint::DefragmentationAtStart, std::mem::take(&mut is_defragmenting))
                }
                None => is_defragmenting &= !["finished defragmenting directory", "defragmented"].contains(&message),
            }
        }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke(invoke) => self.invoked(invoke),
            Event::Return(returned) => self.returned(returned),
            Event::Protocol(ProtocolEvent { member, at, step: Step::Sent(message) }) => self.sent(*member, *at, message),
            Event::Protocol(ProtocolEvent { member, at, step: Step::Synced(records) }) => self.synced(*member, *at, records),
            Event::WatchOpened(opened) if opened.role == WatchRole::Client => {
                self.watches
                    .insert(opened.subscription, Watch { member: opened.member, start: opened.start_revision, is_far_behind: false });
            }
            Event::Member(MemberEvent { member, change: MemberChange::Started { .. }, .. }) => {
                let member = self.members.entry(*member).or_default();
                member.vote_before_start = member.vote;
            }
            Event::WatchBatch(batch) => self.delivered(batch),
            Event::WatchClosed(closed) => drop(self.watches.remove(&closed.subscription)),
            Event::Fault(FaultEvent { stage: FaultStage::Effect(effect), .. }) => self.caused(effect),
            _ => {}
        }
    }

    fn caused(&mut self, effect: &FaultEffect) {
        let coverage_point = match effect {
            FaultEffect::AddedAsVoter { .. } => {
                self.is_adding_voter = true;
                return;
            }
            FaultEffect::MemberReplaced { .. } if std::mem::take(&mut self.is_adding_voter) => CoveragePoint::VoterAdded,
            FaultEffect::MemberReplaced { .. } => CoveragePoint::Learner,
            FaultEffect::RefusedBeyondQuorum { .. } => CoveragePoint::UnsafeVoterRefused,
            FaultEffect::CorruptionNoticed { .. } => CoveragePoint::CorruptionAlarm,
            FaultEffect::ProbedInIsolation { .. } => CoveragePoint::ProbedInIsolation,
            _ => return,
        };
        self.note(coverage_point, true);
    }

    fn invoked(&mut self, invoke: &Invoke) {
        self.members.entry(invoke.member).or_default().last_request = invoke.sent;
        self.has_compacted |= matches!(invoke.request, Request::Compact(_));
        let coverage_point = match &invoke.request {
            Request::LeaseGrant { .. } | Request::LeaseRevoke { .. } => CoveragePoint::SnapshotWithLeases,
            Request::Auth(request) if request.changes_roles() => CoveragePoint::SnapshotWithRoles,
            Request::Maintenance(MaintenanceRequest::Alarm(alarm)) if alarm.action != AlarmAction::List => {
                CoveragePoint::SnapshotWithAlarms
            }
            Request::Maintenance(MaintenanceRequest::Defragment) if !self.has_compacted && self.records > DEFRAGMENTATION_BATCH => {
                CoveragePoint::DefragmentationInBatches
            }
            request if request.queues_at().is_some() => CoveragePoint::WaiterGaveUp,
            _ => return,
        };
        self.calls.insert(invoke.id, (coverage_point, invoke.sent));
    }

    fn returned(&mut self, Return { id, outcome, .. }: &Return) {
        match (self.calls.remove(id), outcome) {
            (Some((CoveragePoint::WaiterGaveUp, _)), _) => self.note(CoveragePoint::WaiterGaveUp, outcome.is_timeout()),
            (Some((CoveragePoint::DefragmentationInBatches, _)), CallOutcome::Ok(_)) => {
                self.note(CoveragePoint::DefragmentationInBatches, true)
            }
            (Some((coverage_point, sent)), CallOutcome::Ok(_)) => drop(self.changed.insert(coverage_point, sent)),
            _ => {}
        }
    }

    fn sent(&mut self, from: MemberIndex, at: Nanos, Message { to, term, body, dropped, sender_id, .. }: &Message) {
        let sender = self.members.entry(from).or_default();
        // A new member has missed nothing from before it joined. The stream of appends names no sender.
        if *sender_id != 0 && std::mem::replace(&mut sender.id, *sender_id) != *sender_id {
            sender.last_acknowledgement = at;
        }
        match body {
            MessageBody::VoteRequest { .. } => {
                sender.vote = sender.vote.max(Some((*term, from)));
                self.vote_requested(from, *term, (!dropped).then_some(*to));
            }
            MessageBody::VoteGranted => sender.vote = sender.vote.max(Some((*term, *to))),
            MessageBody::Heartbeat { .. } if *term > self.led.0 => self.led = (*term, at),
            MessageBody::Heartbeat { .. } if *term < self.led.0 => {
                let has_clients = self.members.entry(from).or_default().last_request > self.led.1;
                self.note(CoveragePoint::DeposedLeader, has_clients);
            }
            MessageBody::Append { entries, commit, .. } if !dropped => {
                let is_inherited = entries.last().is_some_and(|last| last.position.term < *term && last.position.index > *commit);
                self.note(CoveragePoint::InheritedBacklog, is_inherited);
            }
            MessageBody::AppendAccepted { .. } if !dropped => self.members.entry(from).or_default().last_acknowledgement = at,
            MessageBody::Snapshot { .. } if !dropped => {
                let receiver = self.members.entry(*to).or_default();
                receiver.was_sent_snapshot = true;
                let missed = self.changed.iter().filter(|(_, sent)| **sent > receiver.last_acknowledgement);
                self.reached.extend(missed.map(|(coverage_point, _)| *coverage_point));
                self.note(CoveragePoint::SnapshotWithWatches, self.watches.values().any(|watch| watch.member == *to));
            }
            _ => {}
        }
    }

    fn vote_requested(&mut self, candidate: MemberIndex, term: u64, receiver: Option<MemberIndex>) {
        match self.candidate {
            Some((latest, first)) if latest >= term => self.note(CoveragePoint::CompetingCandidates, latest == term && first != candidate),
            _ => self.candidate = Some((term, candidate)),
        }
        let voter = receiver.and_then(|receiver| self.members.get(&receiver)).filter(|voter| voter.vote == voter.vote_before_start);
        let has_voted = voter.and_then(|voter| voter.vote).is_some_and(|(voted_in, chosen)| voted_in == term && chosen != candidate);
        self.note(CoveragePoint::VoterRestarted, has_voted);
    }

    fn synced(&mut self, member: MemberIndex, at: Nanos, records: &[WalRecord]) {
        for record in records {
            let WalRecord::Entry(entry) = record else { continue };
            if entry.is_conf_change && entry.position > self.last_conf_change {
                self.last_conf_change = entry.position;
                self.changed.insert(CoveragePoint::SnapshotWithMembers, at);
            }
            let last = std::mem::replace(&mut self.members.entry(member).or_default().last_synced, entry.position);
            self.note(CoveragePoint::LogOverwritten, entry.position.index <= last.index && entry.position.term > last.term);
        }
    }

    fn delivered(&mut self, WatchBatch { subscription, revision, body, .. }: &WatchBatch) {
        let Some(watch) = self.watches.get_mut(subscription) else {
            if let WatchBody::Events(events) = body {
                self.records += events.iter().filter(|event| event.kv.mod_revision > self.newest).count();
                self.newest = events.last().map_or(0, |event| event.kv.mod_revision).max(self.newest);
            }
            return;
        };
        let coverage_point = match body {
            WatchBody::Created if (1..=*revision).contains(&watch.start) => {
                watch.is_far_behind = revision - watch.start > WATCH_BATCH_REVISIONS;
                CoveragePoint::WatchUnsynced
            }
            WatchBody::Created if watch.start > revision.saturating_add(1) => CoveragePoint::WatchInFuture,
            WatchBody::Cancelled { compact_revision: 1.., .. } => CoveragePoint::WatchCompacted,
            WatchBody::Events(_) if watch.is_far_behind => CoveragePoint::WatchFarBehind,
            // A synced watch gets one revision at a time. Only a full channel or a snapshot makes it fall behind.
            WatchBody::Events(events)
                if watch.start == 0 && events.windows(2).any(|pair| pair[0].kv.mod_revision != pair[1].kv.mod_revision) =>
            {
                if self.members.get(&watch.member).is_some_and(|member| member.was_sent_snapshot) || self.has_unseen_snapshot() {
                    return;
                }
                CoveragePoint::WatchBlocked
            }
            _ => return,
        };
        self.note(coverage_point, true);
    }

    /// Whether the logs show a snapshot in a run whose Raft messages are not recorded.
    fn has_unseen_snapshot(&self) -> bool {
        self.led.0 == 0 && self.reached.contains(&CoveragePoint::SnapshotInstalled)
    }

    pub(crate) fn into_reached(mut self, findings: &[Finding]) -> BTreeSet<CoveragePoint> {
        self.note(CoveragePoint::LeaseCheckpoint, CHECKPOINTS_HONOURED.count_in(findings) > Some(0));
        self.reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(messages: &[&str]) -> Vec<CoveragePoint> {
        let mut coverage_points = CoveragePoints::default();
        coverage_points.scan(messages.iter().map(|message| format!(r#"{{"level":"info","msg":"{message}"}}"#).into_bytes()));
        coverage_points.into_reached(&[]).into_iter().collect()
    }

    #[test]
    fn a_defragmentation_is_interrupted_only_if_the_member_starts_before_its_end() {
        assert_eq!(logged(&["defragmenting", "starting an etcd server"]), [CoveragePoint::DefragmentationInterrupted]);
        assert_eq!(logged(&["defragmenting", "finished defragmenting directory", "starting an etcd server"]), []);
    }

    #[test]
    fn a_defragmentation_is_at_the_start_only_before_the_server_runs() {
        let [start, running, begun, done] =
            ["starting an etcd server", "starting etcd server", "defragmenting", "finished defragmenting directory"];
        assert_eq!(logged(&[start, begun, done, running]), [CoveragePoint::DefragmentationAtStart]);
        assert_eq!(logged(&[start, running, begun, done]), []);
    }

    #[test]
    fn a_voter_counts_as_restarted_only_between_two_candidates_of_one_term() {
        let request = |from, to, term| {
            let body = MessageBody::VoteRequest { last: LogPosition::default() };
            let message = Message { to: MemberIndex(to), term, body, dropped: false, sender_id: 0, delayed: false };
            Event::Protocol(ProtocolEvent { member: MemberIndex(from), at: 0, step: Step::Sent(message) })
        };
        let start =
            || Event::Member(MemberEvent { member: MemberIndex(0), at: 0, change: MemberChange::Started { incarnation: 2, pid: 7 } });
        let is_reached = |events: [Event; 3]| {
            let mut coverage_points = CoveragePoints::default();
            events.iter().for_each(|event| coverage_points.observe(event));
            coverage_points.into_reached(&[]).contains(&CoveragePoint::VoterRestarted)
        };
        assert!(is_reached([request(0, 1, 3), start(), request(1, 0, 3)]));
        assert!(!is_reached([start(), request(0, 1, 3), request(1, 0, 3)]));
        assert!(!is_reached([request(0, 1, 3), start(), request(1, 0, 4)]));
    }
}
