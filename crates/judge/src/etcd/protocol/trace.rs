//! Anomalies of the protocol, each with the recent steps that explain it.

use std::collections::VecDeque;

use itertools::Itertools as _;
use ticketcd_history::call::Invoke;
use ticketcd_history::protocol::{Entry, Message, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::{Nanos, seconds};

use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::{Anomaly, SequenceStep};

/// How many steps are remembered.
const RECENT_MAX: usize = 512;

/// How many of them an anomaly shows.
const SHOWN_MAX: usize = 6;

const CLIENT: &str = "client";

#[derive(Default)]
pub(super) struct Trace {
    /// The latest first.
    recent: VecDeque<ProtocolEvent>,
    pub(super) anomalies: Anomalies,
}

impl Trace {
    pub(super) fn remember(&mut self, event: &ProtocolEvent) {
        self.recent.truncate(RECENT_MAX - 1);
        self.recent.push_front(event.clone());
    }

    /// Reports the step that was remembered last, after those before it that are related.
    pub(super) fn report(&mut self, kind: &'static AnomalyKind, anomaly: Anomaly, is_related: impl Fn(&ProtocolEvent) -> bool) {
        let Some(last) = self.recent.front() else { return };
        let mut sequence = related(self.recent.iter().skip(1), is_related);
        sequence.extend(drawn(last));
        self.anomalies.add(kind, last.at, Anomaly { sequence, ..anomaly });
    }

    /// Reports a call that has just succeeded, with its request and its response among the related steps.
    pub(super) fn report_call(
        &mut self,
        kind: &'static AnomalyKind,
        anomaly: Anomaly,
        (invoke, done): (&Invoke, Nanos),
        is_related: impl Fn(&ProtocolEvent) -> bool,
    ) {
        let member = invoke.member.name();
        let step = |at, from: &str, to: &str, label: &str| SequenceStep {
            at_seconds: seconds(at),
            from: from.into(),
            to: to.into(),
            label: label.into(),
        };
        let mut sequence = related(self.recent.iter(), is_related);
        sequence.extend([step(invoke.sent, CLIENT, &member, "request"), step(done, &member, CLIENT, "response: OK")]);
        sequence.sort_by(|one, other| one.at_seconds.total_cmp(&other.at_seconds));
        self.anomalies.add(kind, done, Anomaly { sequence, ..anomaly });
    }
}

/// The last few related steps, oldest first.
fn related<'trace>(
    latest_first: impl Iterator<Item = &'trace ProtocolEvent>,
    is_related: impl Fn(&ProtocolEvent) -> bool,
) -> Vec<SequenceStep> {
    let mut steps: Vec<_> = latest_first.filter(|event| is_related(event)).filter_map(drawn).take(SHOWN_MAX).collect();
    steps.reverse();
    steps
}

/// The message that a step sends, if it is one.
pub(super) fn body(event: &ProtocolEvent) -> Option<&MessageBody> {
    if let Step::Sent(message) = &event.step { Some(&message.body) } else { None }
}

/// Whether it is a vote, or a request for one, in this term.
pub(super) fn is_vote(event: &ProtocolEvent, in_term: u64) -> bool {
    matches!(event.step, Step::Sent(Message { term, body: MessageBody::VoteRequest { .. } | MessageBody::VoteGranted, .. }) if term == in_term)
}

/// Whether it sends or syncs an entry with an index in this range.
pub(super) fn has_entry(event: &ProtocolEvent, indexes: impl std::ops::RangeBounds<u64>) -> bool {
    let is_wanted = |entry: &Entry| indexes.contains(&entry.position.index);
    match &event.step {
        Step::Sent(Message { body: MessageBody::Append { entries, .. }, .. }) => entries.iter().any(is_wanted),
        Step::Synced(records) => synced_entries(records).any(is_wanted),
        _ => false,
    }
}

fn synced_entries(records: &[WalRecord]) -> impl Iterator<Item = &Entry> {
    records.iter().filter_map(|record| if let WalRecord::Entry(entry) = record { Some(entry) } else { None })
}

fn drawn(event: &ProtocolEvent) -> Option<SequenceStep> {
    let (to, label) = match &event.step {
        Step::Sent(message) => (message.to, message_label(message)),
        Step::Synced(records) => (event.member, sync_label(records)),
        _ => return None,
    };
    Some(SequenceStep { at_seconds: seconds(event.at), from: event.member.name(), to: to.name(), label })
}

fn message_label(Message { term, body, dropped, .. }: &Message) -> String {
    let for_read = |context: &Option<u64>| context.map(|_| "for ReadIndex".to_owned());
    let (name, fields) = match body {
        MessageBody::VoteRequest { last } => ("MsgVote", [Some(format!("log ends at {} of term {}", last.index, last.term)), None]),
        MessageBody::VoteGranted => ("MsgVoteResp", [Some("granted".to_owned()), None]),
        MessageBody::Append { entries, commit, .. } => ("MsgApp", [indexes(entries.iter()), Some(format!("commit {commit}"))]),
        MessageBody::AppendAccepted { index } => ("MsgAppResp", [Some(format!("index {index}")), None]),
        MessageBody::Heartbeat { commit, context } => ("MsgHeartbeat", [Some(format!("commit {commit}")), for_read(context)]),
        MessageBody::HeartbeatResponse { context } => ("MsgHeartbeatResp", [for_read(context), None]),
        MessageBody::Snapshot { last } => ("MsgSnap", [Some(format!("index {}", last.index)), None]),
    };
    let mut parts =
        std::iter::once(format!("{name} term {term}")).chain(fields.into_iter().flatten()).chain(dropped.then(|| "dropped".to_owned()));
    parts.join(", ")
}

fn sync_label(records: &[WalRecord]) -> String {
    let hard_state = |record: &WalRecord| match record {
        WalRecord::HardState { term, vote: 0, .. } => Some(format!("term {term}, no vote")),
        WalRecord::HardState { term, .. } => Some(format!("term {term}, vote")),
        WalRecord::Snapshot(last) => Some(format!("snapshot at {}", last.index)),
        WalRecord::Entry(_) => None,
    };
    let content = indexes(synced_entries(records)).or_else(|| records.iter().rev().find_map(hard_state));
    content.map_or_else(|| "fsync".to_owned(), |content| format!("fsync of {content}"))
}

fn indexes<'entry>(entries: impl Iterator<Item = &'entry Entry>) -> Option<String> {
    let (first, last) = entries.map(|entry| entry.position.index).minmax().into_option()?;
    Some(if first == last { format!("entry {first}") } else { format!("entries {first}–{last}") })
}
