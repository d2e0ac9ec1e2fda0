//! Situations: the states in which etcd takes another code path. A run has reached one only if its history or a member's log proves that.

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

/// `watchBatchMaxRevs` and `defragLimit` of etcd.
const WATCH_BATCH_REVISIONS: Revision = 1_000;
const DEFRAGMENTATION_BATCH: usize = 10_000;

/// A state in which etcd takes another code path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Situation {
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
}

/// Each situation, and its name for people.
const SITUATIONS: [(Situation, &str); 27] = [
    (Situation::OneMember, "one member"),
    (Situation::FiveMembers, "five members"),
    (Situation::CompetingCandidates, "two candidates in a term"),
    (Situation::VoterRestarted, "restart between two candidates"),
    (Situation::DeposedLeader, "deposed leader with clients"),
    (Situation::LogOverwritten, "log overwritten"),
    (Situation::InheritedBacklog, "backlog of an earlier term"),
    (Situation::WalCut, "WAL cut"),
    (Situation::WalRepaired, "torn WAL repaired"),
    (Situation::RestartFromSnapshot, "restart from a snapshot"),
    (Situation::SnapshotInstalled, "snapshot installed"),
    (Situation::SnapshotWithWatches, "snapshot with open watches"),
    (Situation::SnapshotWithLeases, "snapshot with changed leases"),
    (Situation::SnapshotWithRoles, "snapshot with changed roles"),
    (Situation::SnapshotWithAlarms, "snapshot with changed alarms"),
    (Situation::SnapshotWithMembers, "snapshot with changed members"),
    (Situation::CompactionInterrupted, "compaction interrupted"),
    (Situation::DefragmentationInBatches, "defragmentation in batches"),
    (Situation::DefragmentationInterrupted, "defragmentation interrupted"),
    (Situation::WatchUnsynced, "unsynced watch"),
    (Situation::WatchFarBehind, "watch over 1,000 revisions behind"),
    (Situation::WatchBlocked, "blocked watch"),
    (Situation::WatchInFuture, "watch in the future"),
    (Situation::WatchCompacted, "compacted watch"),
    (Situation::Learner, "learner"),
    (Situation::RemovedWhileRunning, "member removed while running"),
    (Situation::WaiterGaveUp, "waiter gave up"),
];

/// The messages with which members log that they are in a situation.
const LOGGED: [(&str, Situation); 8] = [
    ("created a new WAL segment", Situation::WalCut),
    ("repaired WAL", Situation::WalRepaired),
    ("recovered v2 store from snapshot", Situation::RestartFromSnapshot),
    ("Recovered v3 backend from snapshot", Situation::RestartFromSnapshot),
    ("constructed a snapshot from WAL record", Situation::RestartFromSnapshot),
    ("applied snapshot", Situation::SnapshotInstalled),
    ("resume scheduled compaction", Situation::CompactionInterrupted),
    ("server error", Situation::RemovedWhileRunning),
];

impl Situation {
    pub fn all() -> impl Iterator<Item = Self> {
        SITUATIONS.into_iter().map(|(situation, _)| situation)
    }

    pub fn name(self) -> &'static str {
        SITUATIONS[self as usize].1
    }
}

/// Finds the situations of a run.
#[derive(Default)]
pub(crate) struct Situations {
    reached: BTreeSet<Situation>,
    members: BTreeMap<MemberIndex, Member>,
    /// The first candidate of the latest election.
    candidate: Option<(u64, MemberIndex)>,
    /// The latest term with a leader, and when that first showed.
    led: (u64, Nanos),
    /// What the calls in flight prove if they end in a certain way.
    calls: FxHashMap<CallId, (Situation, Nanos)>,
    /// When the last acknowledged change was sent that a snapshot carries.
    changed: BTreeMap<Situation, Nanos>,
    last_conf_change: LogPosition,
    /// The member and the start revision of each client's watch, and how far behind it began.
    watches: FxHashMap<u32, Watch>,
    /// The newest revision that a collector has, and the events up to it; none since the first compaction.
    newest: Revision,
    records: usize,
    has_compacted: bool,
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

impl Situations {
    /// Begins with what the description of a run and the logs of its members prove. A log that cannot be read proves nothing.
    pub(crate) fn new(info: &RunInfo, directory: &Path) -> Self {
        let mut situations = Self::default();
        situations.note(Situation::OneMember, info.members.len() == 1 && !info.is_shared());
        situations.note(Situation::FiveMembers, info.members.len() >= 5);
        for log in info.members.iter().filter_map(|member| member.log.as_deref()) {
            if let Ok((file, _)) = run_file::open(directory, log, MEMBER_LOG_BYTES_MAX) {
                situations.scan(BufReader::new(file.take(MEMBER_LOG_BYTES_MAX)).split(b'\n').map_while(Result::ok));
            }
        }
        situations
    }

    fn note(&mut self, situation: Situation, is_reached: bool) {
        self.reached.extend(is_reached.then_some(situation));
    }

    fn scan(&mut self, lines: impl Iterator<Item = Vec<u8>>) {
        let mut is_defragmenting = false;
        for line in lines {
            let line = String::from_utf8_lossy(&line);
            let Some((message, _)) = line.split_once(r#""msg":""#).and_then(|(_, rest)| rest.split_once('"')) else { continue };
            match LOGGED.into_iter().find(|(logged, _)| *logged == message) {
                Some((_, Situation::RemovedWhileRunning)) => {
                    self.note(Situation::RemovedWhileRunning, line.contains("permanently removed"))
                }
                // Every WAL begins with the record of an empty snapshot.
                Some((_, Situation::RestartFromSnapshot)) if line.contains(r#""snapshot-index":0,"#) => {}
                Some((_, situation)) => self.note(situation, true),
                None if message == "starting an etcd server" => {
                    self.note(Situation::DefragmentationInterrupted, std::mem::take(&mut is_defragmenting))
                }
                None if message == "defragmenting" => is_defragmenting = true,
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
            Event::Fault(FaultEvent { stage: FaultStage::Effect(FaultEffect::MemberReplaced { .. }), .. }) => {
                self.note(Situation::Learner, true)
            }
            _ => {}
        }
    }

    fn invoked(&mut self, invoke: &Invoke) {
        self.members.entry(invoke.member).or_default().last_request = invoke.sent;
        self.has_compacted |= matches!(invoke.request, Request::Compact(_));
        let situation = match &invoke.request {
            Request::LeaseGrant { .. } | Request::LeaseRevoke { .. } => Situation::SnapshotWithLeases,
            Request::Auth(request) if request.changes_roles() => Situation::SnapshotWithRoles,
            Request::Maintenance(MaintenanceRequest::Alarm(alarm)) if alarm.action != AlarmAction::List => Situation::SnapshotWithAlarms,
            Request::Maintenance(MaintenanceRequest::Defragment) if !self.has_compacted && self.records > DEFRAGMENTATION_BATCH => {
                Situation::DefragmentationInBatches
            }
            request if request.queues_at().is_some() => Situation::WaiterGaveUp,
            _ => return,
        };
        self.calls.insert(invoke.id, (situation, invoke.sent));
    }

    fn returned(&mut self, Return { id, outcome, .. }: &Return) {
        match (self.calls.remove(id), outcome) {
            (Some((Situation::WaiterGaveUp, _)), _) => self.note(Situation::WaiterGaveUp, outcome.is_timeout()),
            (Some((Situation::DefragmentationInBatches, _)), CallOutcome::Ok(_)) => self.note(Situation::DefragmentationInBatches, true),
            (Some((situation, sent)), CallOutcome::Ok(_)) => drop(self.changed.insert(situation, sent)),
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
                self.note(Situation::DeposedLeader, has_clients);
            }
            MessageBody::Append { entries, commit, .. } if !dropped => {
                let is_inherited = entries.last().is_some_and(|last| last.position.term < *term && last.position.index > *commit);
                self.note(Situation::InheritedBacklog, is_inherited);
            }
            MessageBody::AppendAccepted { .. } if !dropped => self.members.entry(from).or_default().last_acknowledgement = at,
            MessageBody::Snapshot { .. } if !dropped => {
                let receiver = self.members.entry(*to).or_default();
                receiver.was_sent_snapshot = true;
                let missed = self.changed.iter().filter(|(_, sent)| **sent > receiver.last_acknowledgement);
                self.reached.extend(missed.map(|(situation, _)| *situation));
                self.note(Situation::SnapshotWithWatches, self.watches.values().any(|watch| watch.member == *to));
            }
            _ => {}
        }
    }

    fn vote_requested(&mut self, candidate: MemberIndex, term: u64, receiver: Option<MemberIndex>) {
        match self.candidate {
            Some((latest, first)) if latest >= term => self.note(Situation::CompetingCandidates, latest == term && first != candidate),
            _ => self.candidate = Some((term, candidate)),
        }
        let voter = receiver.and_then(|receiver| self.members.get(&receiver)).filter(|voter| voter.vote == voter.vote_before_start);
        let has_voted = voter.and_then(|voter| voter.vote).is_some_and(|(voted_in, chosen)| voted_in == term && chosen != candidate);
        self.note(Situation::VoterRestarted, has_voted);
    }

    fn synced(&mut self, member: MemberIndex, at: Nanos, records: &[WalRecord]) {
        for record in records {
            let WalRecord::Entry(entry) = record else { continue };
            if entry.is_conf_change && entry.position > self.last_conf_change {
                self.last_conf_change = entry.position;
                self.changed.insert(Situation::SnapshotWithMembers, at);
            }
            let last = std::mem::replace(&mut self.members.entry(member).or_default().last_synced, entry.position);
            self.note(Situation::LogOverwritten, entry.position.index <= last.index && entry.position.term > last.term);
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
        let situation = match body {
            WatchBody::Created if (1..=*revision).contains(&watch.start) => {
                watch.is_far_behind = revision - watch.start > WATCH_BATCH_REVISIONS;
                Situation::WatchUnsynced
            }
            WatchBody::Created if watch.start > revision.saturating_add(1) => Situation::WatchInFuture,
            WatchBody::Cancelled { compact_revision: 1.., .. } => Situation::WatchCompacted,
            WatchBody::Events(_) if watch.is_far_behind => Situation::WatchFarBehind,
            // A synced watch gets one revision at a time. Only a full channel or a snapshot makes it fall behind.
            WatchBody::Events(events)
                if watch.start == 0 && events.windows(2).any(|pair| pair[0].kv.mod_revision != pair[1].kv.mod_revision) =>
            {
                if self.members.get(&watch.member).is_some_and(|member| member.was_sent_snapshot) || self.has_unseen_snapshot() {
                    return;
                }
                Situation::WatchBlocked
            }
            _ => return,
        };
        self.note(situation, true);
    }

    /// Whether the logs show a snapshot in a run whose Raft messages are not recorded.
    fn has_unseen_snapshot(&self) -> bool {
        self.led.0 == 0 && self.reached.contains(&Situation::SnapshotInstalled)
    }

    pub(crate) fn into_reached(self) -> BTreeSet<Situation> {
        self.reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(messages: &[&str]) -> Vec<Situation> {
        let mut situations = Situations::default();
        situations.scan(messages.iter().map(|message| format!(r#"{{"level":"info","msg":"{message}"}}"#).into_bytes()));
        situations.into_reached().into_iter().collect()
    }

    #[test]
    fn a_defragmentation_is_interrupted_only_if_the_member_starts_before_its_end() {
        assert_eq!(logged(&["defragmenting", "starting an etcd server"]), [Situation::DefragmentationInterrupted]);
        assert_eq!(logged(&["defragmenting", "finished defragmenting directory", "starting an etcd server"]), []);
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
            let mut situations = Situations::default();
            events.iter().for_each(|event| situations.observe(event));
            situations.into_reached().contains(&Situation::VoterRestarted)
        };
        assert!(is_reached([request(0, 1, 3), start(), request(1, 0, 3)]));
        assert!(!is_reached([start(), request(0, 1, 3), request(1, 0, 3)]));
        assert!(!is_reached([request(0, 1, 3), start(), request(1, 0, 4)]));
    }

    #[test]
    fn the_table_is_in_the_order_of_the_situations() {
        assert!(Situation::all().enumerate().all(|(index, situation)| situation as usize == index));
    }
}
