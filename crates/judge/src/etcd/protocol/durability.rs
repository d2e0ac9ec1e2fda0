//! Durability: a member syncs its WAL before it votes or acknowledges entries, and a quorum does before a write succeeds.
//!
//! A leader may send entries before it has synced them, and a new commit index needs a sync only with a snapshot. What a member reads back
//! from its WAL after a restart counts as synced: etcd acknowledges it without another sync.

use std::collections::BTreeMap;

use super::driver_responses::DriverResponses;
use super::quorum::Quorum;
use super::restarts::{Restarts, WRONG_LOG_AFTER_RESTART};
use super::snapshots::{SNAPSHOT_BEFORE_COMMIT, Snapshots, WAL_RELEASED_EARLY};
use super::synced_writes::SyncedWrites;
use super::trace::{Trace, has_entry, is_vote};
use super::{IF_SHARED, NO_MESSAGES, expects_messages};
use crate::core::anomalies::evidence;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::verdict::{Anomaly, Finding};
use crate::etcd::calls::Call;
use crate::known_bugs::KnownBug;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, MemberChange, MemberEvent};
use ticketcd_history::names::CheckName;
use ticketcd_history::protocol::{Command, LogPosition, Message, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Durability.as_str(),
    promise: "Votes, acknowledged entries and successful writes are synced to the WAL first, stay in the WAL until the backend has stored them, and are read back after a restart.",
    source: "Ongaro, “Consensus: Bridging Theory and Practice” (2014), sections 3.8 and 10.2.1",
    kinds: &[
        &VOTE_BEFORE_SYNC,
        &ACK_BEFORE_SYNC,
        &RESPONSE_BEFORE_SYNC,
        &SNAPSHOT_BEFORE_COMMIT,
        &WAL_RELEASED_EARLY,
        &WRONG_LOG_AFTER_RESTART,
    ],
    basis: Basis::Protocol,
    view: None,
    online: false,
    if_shared: IF_SHARED,
};

static VOTE_BEFORE_SYNC: AnomalyKind =
    AnomalyKind::new("vote_before_sync", "A member granted or requested a vote before it had synced that vote to its WAL.");
static ACK_BEFORE_SYNC: AnomalyKind =
    AnomalyKind::new("ack_before_sync", "A follower acknowledged entries before it had synced them to its WAL.");
static RESPONSE_BEFORE_SYNC: AnomalyKind =
    AnomalyKind::new("response_before_sync", "A write succeeded before a quorum had synced its entry.");

/// A single member applies a write, and responds, while it still writes its WAL.
const EARLY_RESPONSES: &str = "etcd#14370";

pub struct Durability {
    /// Whether the cluster is known to have that bug.
    responds_early: bool,
    run_tag: String,
    /// A user's program has its values recorded as hashes, by which no entry can be found.
    has_plain_values: bool,
    quorum: Quorum,
    /// For each term, the first entry of its own that the leader was seen to send.
    first_indexes: BTreeMap<u64, u64>,
    /// Of the members whose WAL is recorded.
    wals: BTreeMap<MemberIndex, Wal>,
    driver_responses: DriverResponses,
    syncs: u64,
    votes: u64,
    acknowledgements: u64,
    writes: u64,
    /// Why nothing is checked any more, in a sentence.
    hole: Option<String>,
    trace: Trace,
}

/// The most that a member has ever had on its disk.
#[derive(Default)]
struct Wal {
    /// Every entry up to this index. It stops at a gap, such as the end of a segment that was never synced.
    index: u64,
    /// The latest term, and whether it has voted in it.
    hard_state: (u64, bool),
    /// The end of its most up-to-date log.
    last: LogPosition,
    commit: u64,
    /// A snapshot from the leader that ends its log and is above its commit index. A restart would ignore it (`ValidSnapshotEntries` in
    /// etcd's `wal.go`).
    uncommitted_snapshot: Option<u64>,
    writes: SyncedWrites,
    snapshots: Snapshots,
    restarts: Restarts,
}

impl Wal {
    fn extend(&mut self, records: &[WalRecord], at: Nanos) {
        for record in records {
            match *record {
                WalRecord::Entry(entry) => {
                    self.uncommitted_snapshot = None;
                    self.writes.add(&entry, at);
                    self.last = self.last.max(entry.position);
                    if entry.position.index.checked_sub(1) == Some(self.index) {
                        self.index = entry.position.index;
                    }
                }
                WalRecord::HardState { term, vote, commit } => {
                    self.hard_state = self.hard_state.max((term, vote != 0));
                    self.commit = self.commit.max(commit);
                    self.uncommitted_snapshot.take_if(|snapshot| *snapshot <= commit);
                }
                WalRecord::Snapshot(last) => {
                    if last.index > self.index.max(self.commit) {
                        self.uncommitted_snapshot = Some(last.index);
                    }
                    self.index = self.index.max(last.index);
                    self.last = self.last.max(last);
                }
            }
        }
    }
}

impl Check for Durability {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            _ if self.hole.is_some() => {}
            Observation::Event(event) => self.event(event),
            // A transaction is a write only if the branch that ran wrote something. Otherwise a power loss has nothing to take back.
            Observation::Call(invoke, Some(Return { done, outcome: CallOutcome::Ok(response), .. }))
                if self.applies() && response.wrote() =>
            {
                let is_held = self.driver_responses.hold(invoke, *done);
                if !is_held {
                    self.responded(invoke, *done);
                }
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        !self.wals.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.trace.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        // After a hole, the later syncs are missing.
        let whole = self.wals.iter().filter(|_| self.hole.is_none());
        let restarts: Vec<_> = whole.map(|(member, wal)| wal.restarts.check(*member, end, &mut self.trace.anomalies)).collect();
        let snapshots = self.wals.values().map(|wal| wal.snapshots.checked).sum();
        let counts = evidence([
            ("syncs", self.syncs),
            ("votes", self.votes),
            ("acknowledgements", self.acknowledgements),
            ("writes", self.writes),
            ("snapshots", snapshots),
            ("restarts", restarts.iter().flatten().sum()),
        ]);
        let is_idle = self.acknowledgements + self.writes == 0;
        let lacking = self.hole.or_else(|| is_idle.then(|| "No entry was acknowledged and no write succeeded.".to_owned()));
        // Without messages, only the rule about responses to clients was checked.
        let lacks_messages = expects_messages(end.info) && self.votes + self.acknowledgements == 0;
        let lacking = lacking.or_else(|| lacks_messages.then(|| NO_MESSAGES.to_owned()));
        let mut finding = self.trace.anomalies.into_finding(&CHECK, counts, lacking);
        if let Some(group) = finding.anomalies.iter_mut().find(|group| self.responds_early && group.kind == RESPONSE_BEFORE_SYNC.name) {
            group.known_bug = Some(EARLY_RESPONSES.to_owned());
        }
        let has_unchecked = self.wals.values().any(|wal| wal.snapshots.has_unchecked);
        let unchecked = has_unchecked.then(|| "A backend could not be decoded, so its snapshots were not checked.".to_owned());
        let unlogged =
            restarts.contains(&None).then(|| "Restarts were not checked, because that needs the members' logs at level info.".to_owned());
        finding.or_remark(self.quorum.remark().or(unchecked).or(unlogged))
    }
}

impl Durability {
    pub fn new(info: &RunInfo) -> Self {
        let is_affected = KnownBug::named(EARLY_RESPONSES).zip(info.etcd.release()).is_some_and(|(bug, release)| bug.is_in(release));
        Self {
            responds_early: is_affected && info.members.len() == 1,
            run_tag: info.run_tag.clone(),
            has_plain_values: info.sources().has_plain_values,
            quorum: Quorum::new(info),
            first_indexes: BTreeMap::new(),
            wals: BTreeMap::new(),
            driver_responses: DriverResponses::default(),
            syncs: 0,
            votes: 0,
            acknowledgements: 0,
            writes: 0,
            hole: None,
            trace: Trace::default(),
        }
    }

    fn event(&mut self, event: &Event) {
        while let Some((invoke, done)) = self.driver_responses.take_before(event) {
            self.responded(&invoke, done);
        }
        self.quorum.observe(event);
        if let Event::Member(MemberEvent { member, at, change: MemberChange::Exited { .. } }) = event
            && let Some(wal) = self.wals.get_mut(member)
        {
            wal.restarts.exited(*at);
        }
        let Event::Protocol(event) = event else { return };
        self.trace.remember(event);
        if let Some(wal) = self.wals.get_mut(&event.member) {
            wal.snapshots.observe(event, &mut self.trace);
        }
        match &event.step {
            Step::WalObserved => {
                self.wals.entry(event.member).or_default();
            }
            Step::Synced(records) => {
                self.syncs += 1;
                let wal = self.wals.entry(event.member).or_default();
                wal.extend(records, event.at);
                wal.restarts.synced(records);
            }
            Step::Recovered(records) => {
                let wal = self.wals.entry(event.member).or_default();
                wal.extend(records, event.at);
                wal.restarts.recovered(records);
            }
            Step::Sent(message) => self.sent(event, message),
            Step::UndecodedWal => {
                self.hole = Some(format!("The WAL of {} could not be decoded at {:.1} s.", event.member.name(), seconds(event.at)));
            }
            _ => {}
        }
    }

    fn sent(&mut self, event: &ProtocolEvent, message: &Message) {
        let Some(wal) = self.wals.get(&event.member) else { return };
        let Message { to, term, .. } = *message;
        let opening = || format!("At {:.3} s {}", seconds(event.at), event.member.name());
        match message.body {
            MessageBody::VoteRequest { .. } | MessageBody::VoteGranted => {
                self.votes += 1;
                // A later term will do: the member can never vote in this one again.
                if wal.hard_state < (term, true) {
                    let candidate = if message.body == MessageBody::VoteGranted { to.name() } else { "itself".to_owned() };
                    let explanation = vec![
                        format!("{} voted for {candidate} in term {term}.", opening()),
                        "Its WAL had no synced vote in that term.".to_owned(),
                        "After a power loss it could vote again in the same term, and two leaders could be elected.".to_owned(),
                    ];
                    self.trace.report(&VOTE_BEFORE_SYNC, Anomaly::of_member(event.member, explanation), |step| is_vote(step, term));
                }
            }
            MessageBody::Append { ref entries, .. } => {
                if let Some(own) = entries.iter().find(|entry| entry.position.term == term) {
                    self.first_indexes.entry(term).or_insert(own.position.index);
                }
            }
            MessageBody::AppendAccepted { index } => {
                self.acknowledgements += 1;
                let is_of_this_term = self.first_indexes.get(&term).is_some_and(|first| *first <= index);
                let lacks_commit = wal.uncommitted_snapshot == Some(index);
                if lacks_commit || index > wal.index || is_of_this_term && wal.last < (LogPosition { term, index }) {
                    let synced = match wal.index {
                        _ if lacks_commit => "a snapshot there, but not the commit index that a restart needs to use it".to_owned(),
                        0 => "no synced entry".to_owned(),
                        last if last < index => format!("no synced entry {}", last + 1),
                        _ => format!("only the entry {index} of an earlier term"),
                    };
                    let from = wal.index.min(index.saturating_sub(1));
                    let explanation = vec![
                        format!("{} acknowledged the log up to entry {index} to {}, the leader of term {term}.", opening(), to.name()),
                        format!("Its WAL had {synced}."),
                        "The leader counts this towards a quorum, so a power loss could lose a committed write.".to_owned(),
                    ];
                    let anomaly = Anomaly { severity: index - from, ..Anomaly::of_member(event.member, explanation) };
                    self.trace.report(&ACK_BEFORE_SYNC, anomaly, |step| ends_at(step, event.member) && has_entry(step, from..=index));
                }
            }
            _ => {}
        }
    }

    fn responded(&mut self, invoke: &Invoke, done: Nanos) {
        let Some(needed) = self.quorum.size() else { return };
        self.writes += 1;
        let can_match = self.has_plain_values && self.wals.values().any(|wal| wal.writes.has_decoded());
        let command = Command::of(&invoke.request).filter(|_| can_match);
        let synced = self.wals.values().filter(|wal| wal.writes.may_have(command, invoke.sent)).count();
        if synced < needed {
            let response = format!("acknowledged a write that was sent at {:.3} s", seconds(invoke.sent));
            let entry = if command.is_some() { "its entry" } else { "an entry" };
            let contradiction = format!("In between, {synced} of {} members synced {entry}; a quorum is {needed}.", self.wals.len());
            let mut anomaly = Call::new(invoke).contradicted(&self.run_tag, done, &response, contradiction);
            anomaly.explanation.push("A power loss could lose this write.".to_owned());
            self.trace.report_call(&RESPONSE_BEFORE_SYNC, anomaly, (invoke, done), |step| step.at >= invoke.sent && has_entry(step, ..));
        }
    }
}

/// Whether it is a message to this member, or a step on its disk.
fn ends_at(step: &ProtocolEvent, member: MemberIndex) -> bool {
    if let Step::Sent(message) = &step.step { message.to == member } else { step.member == member }
}
