//! Durability: a member syncs its WAL before it votes or acknowledges entries, and a quorum does before a write succeeds.
//!
//! A leader may send entries before it has synced them, and a new commit index alone is never synced. What a member reads back from its WAL
//! after a restart counts as synced: etcd acknowledges it without another sync.

use std::collections::BTreeMap;

use super::IF_SHARED;
use super::quorum::Quorum;
use super::trace::{Trace, has_entry, is_vote};
use crate::core::anomalies::evidence;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::verdict::{Anomaly, Finding};
use crate::etcd::calls::{Call, deletions, puts};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::protocol::{Message, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: "durability",
    promise: "Votes, acknowledged entries and successful writes are synced to the WAL first.",
    source: "Ongaro, “Consensus: Bridging Theory and Practice” (2014), sections 3.8 and 10.2.1",
    kinds: &[&VOTE_BEFORE_SYNC, &ACK_BEFORE_SYNC, &RESPONSE_BEFORE_SYNC],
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
    AnomalyKind::new("response_before_sync", "A write succeeded although no quorum had synced any entry since it was sent.");

pub struct Durability {
    run_tag: String,
    quorum: Quorum,
    /// Of the members whose WAL is recorded.
    wals: BTreeMap<MemberIndex, Wal>,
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
    /// When it last synced an entry.
    appended_at: Option<Nanos>,
}

impl Wal {
    fn extend(&mut self, records: &[WalRecord], at: Nanos) {
        for record in records {
            match *record {
                WalRecord::Entry(entry) => {
                    self.appended_at = Some(at);
                    if entry.position.index.checked_sub(1) == Some(self.index) {
                        self.index = entry.position.index;
                    }
                }
                WalRecord::HardState { term, vote, .. } => self.hard_state = self.hard_state.max((term, vote != 0)),
                WalRecord::Snapshot(last) => self.index = self.index.max(last.index),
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
            Observation::Event(Event::Protocol(event)) => self.step(event),
            Observation::Call(invoke, Some(Return { done, outcome: CallOutcome::Ok(_), .. })) if self.applies() => {
                self.responded(invoke, *done)
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        !self.wals.is_empty()
    }

    fn finish(self: Box<Self>, _end: &End<'_>) -> Finding {
        let counts =
            evidence([("syncs", self.syncs), ("votes", self.votes), ("acknowledgements", self.acknowledgements), ("writes", self.writes)]);
        let is_idle = self.acknowledgements + self.writes == 0;
        let lacking = self.hole.or_else(|| is_idle.then(|| "No entry was acknowledged and no write succeeded.".to_owned()));
        let finding = self.trace.anomalies.into_finding(&CHECK, counts, lacking);
        Finding { reason: finding.reason.or(self.quorum.remark()), ..finding }
    }
}

impl Durability {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            run_tag: info.run_tag.clone(),
            quorum: Quorum::new(info),
            wals: BTreeMap::new(),
            syncs: 0,
            votes: 0,
            acknowledgements: 0,
            writes: 0,
            hole: None,
            trace: Trace::default(),
        }
    }

    fn step(&mut self, event: &ProtocolEvent) {
        self.trace.remember(event);
        self.quorum.observe(event);
        match &event.step {
            Step::WalObserved => {
                self.wals.entry(event.member).or_default();
            }
            Step::Synced(records) | Step::Recovered(records) => {
                self.syncs += u64::from(matches!(event.step, Step::Synced(_)));
                self.wals.entry(event.member).or_default().extend(records, event.at);
            }
            Step::Sent(message) => self.sent(event, message),
            Step::UndecodedWal => {
                self.hole = Some(format!("The WAL of {} could not be decoded at {:.1} s.", event.member.name(), seconds(event.at)));
            }
            Step::UndecodedTraffic => {}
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
            MessageBody::AppendAccepted { index } => {
                self.acknowledgements += 1;
                if index > wal.index {
                    let synced = if wal.index == 0 { "no synced entry".to_owned() } else { format!("no synced entry {}", wal.index + 1) };
                    let explanation = vec![
                        format!("{} acknowledged the log up to entry {index} to {}, the leader of term {term}.", opening(), to.name()),
                        format!("Its WAL had {synced}."),
                        "The leader counts this towards a quorum, so a power loss could lose a committed write.".to_owned(),
                    ];
                    let anomaly = Anomaly { severity: index - wal.index, ..Anomaly::of_member(event.member, explanation) };
                    self.trace.report(&ACK_BEFORE_SYNC, anomaly, |step| ends_at(step, event.member) && has_entry(step, wal.index..=index));
                }
            }
            _ => {}
        }
    }

    /// The history does not show which entry is that of a write, only that it was created after the write was sent.
    fn responded(&mut self, invoke: &Invoke, done: Nanos) {
        let is_write = puts(&invoke.request).next().is_some() || deletions(&invoke.request).next().is_some();
        let Some(needed) = self.quorum.size().filter(|_| is_write) else { return };
        self.writes += 1;
        let synced = self.wals.values().filter(|wal| wal.appended_at.is_some_and(|at| at >= invoke.sent)).count();
        if synced < needed {
            let response = format!("acknowledged a write that was sent at {:.3} s", seconds(invoke.sent));
            let however = format!("In between, {synced} of {} members synced an entry; a quorum is {needed}.", self.wals.len());
            let mut anomaly = Call::new(invoke).contradicted(&self.run_tag, done, &response, however);
            anomaly.explanation.push("A power loss could lose this write.".to_owned());
            self.trace.report_call(&RESPONSE_BEFORE_SYNC, anomaly, (invoke, done), |step| step.at >= invoke.sent && has_entry(step, ..));
        }
    }
}

/// Whether it is a message to this member, or a step on its disk.
fn ends_at(step: &ProtocolEvent, member: MemberIndex) -> bool {
    if let Step::Sent(message) = &step.step { message.to == member } else { step.member == member }
}
