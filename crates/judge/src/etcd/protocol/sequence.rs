//! The lines of sequence diagrams, in the names of etcd's Raft library.

use itertools::Itertools as _;
use ticketcd_history::call::Invoke;
use ticketcd_history::protocol::{Entry, Message, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::{Nanos, seconds};

use crate::core::verdict::{SequenceStep, StepRole};

const CLIENT: &str = "client";

/// The line of a step, if it has one. A delayed message has two, and its arrow is in the second.
pub(super) fn to_sequence_step(event: &ProtocolEvent) -> Option<SequenceStep> {
    let label = match &event.step {
        Step::Sent(message) if message.delayed => format!("{}, to {}, delayed", message_label(message), message.to.name()),
        Step::Sent(message) | Step::Delivered(message) => message_label(message),
        Step::Synced(records) => sync_label(indexes(event.step.entries()), records),
        Step::BackendCommitted { index } => format!("backend commit up to entry {}", (*index)?),
        Step::SnapshotSaved { index } => format!("snapshot file at {index}"),
        Step::SnapshotReceived { index } => format!("the leader's backend at {index} is stored"),
        Step::WalCut { index } => format!("WAL cut before entry {index}"),
        Step::WalReleased { index } => format!("WAL removed before entry {index}"),
        Step::WalObserved | Step::Recovered(_) | Step::UndecodedTraffic | Step::UndecodedWal => return None,
    };
    let to = match &event.step {
        Step::Sent(Message { to, delayed: false, .. }) | Step::Delivered(Message { to, .. }) => *to,
        _ => event.member,
    };
    Some(SequenceStep { at_seconds: seconds(event.at), from: event.member.name(), to: to.name(), label, role: role_of(&event.step) })
}

fn role_of(step: &Step) -> Option<StepRole> {
    match step {
        Step::Sent(message) | Step::Delivered(message) if matches!(message.body, MessageBody::Append { .. }) => Some(StepRole::Append),
        Step::Synced(_) if step.entries().next().is_some() => Some(StepRole::EntrySync),
        _ => None,
    }
}

/// Puts the request and the response of a successful call among other steps.
pub(super) fn with_call(mut steps: Vec<SequenceStep>, invoke: &Invoke, done: Nanos) -> Vec<SequenceStep> {
    let member = invoke.member.name();
    steps.push(SequenceStep {
        at_seconds: seconds(invoke.sent),
        from: CLIENT.into(),
        to: member.clone(),
        label: "request".into(),
        role: Some(StepRole::Request),
    });
    steps.push(SequenceStep {
        at_seconds: seconds(done),
        from: member,
        to: CLIENT.into(),
        label: "response: OK".into(),
        role: Some(StepRole::Response),
    });
    steps.sort_by(|one, other| one.at_seconds.total_cmp(&other.at_seconds));
    steps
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

fn sync_label(entries: Option<String>, records: &[WalRecord]) -> String {
    let hard_state = |record: &WalRecord| match record {
        WalRecord::HardState { term, vote: 0, .. } => Some(format!("term {term}, no vote")),
        WalRecord::HardState { term, .. } => Some(format!("term {term}, vote")),
        WalRecord::Snapshot(last) => Some(format!("snapshot at {}", last.index)),
        WalRecord::Entry(_) => None,
    };
    let content = entries.or_else(|| records.iter().rev().find_map(hard_state));
    content.map_or_else(|| "fsync".to_owned(), |content| format!("fsync of {content}"))
}

fn indexes<'entry>(entries: impl Iterator<Item = &'entry Entry>) -> Option<String> {
    let (first, last) = entries.map(|entry| entry.position.index).minmax().into_option()?;
    Some(if first == last { format!("entry {first}") } else { format!("entries {first}–{last}") })
}
