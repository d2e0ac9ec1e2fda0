//! Anomalies of the protocol, each with the recent steps that explain it.

use std::collections::VecDeque;

use ticketcd_history::Nanos;
use ticketcd_history::call::Invoke;
use ticketcd_history::protocol::{Message, MessageBody, ProtocolEvent, Step};

use super::sequence::{to_sequence_step, with_call};
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::{Anomaly, SequenceStep};

/// How many steps are remembered.
const RECENT_MAX: usize = 512;

/// How many of them an anomaly shows.
const SHOWN_MAX: usize = 6;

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
        sequence.extend(to_sequence_step(last));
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
        let sequence = with_call(related(self.recent.iter(), is_related), invoke, done);
        self.anomalies.add(kind, done, Anomaly { sequence, ..anomaly });
    }
}

/// The last few related steps, oldest first.
fn related<'trace>(
    latest_first: impl Iterator<Item = &'trace ProtocolEvent>,
    is_related: impl Fn(&ProtocolEvent) -> bool,
) -> Vec<SequenceStep> {
    let mut steps: Vec<_> = latest_first.filter(|event| is_related(event)).filter_map(to_sequence_step).take(SHOWN_MAX).collect();
    steps.reverse();
    steps
}

/// The message that a step sends or delivers, if it is one.
pub(super) fn message(event: &ProtocolEvent) -> Option<&Message> {
    if let Step::Sent(message) | Step::Delivered(message) = &event.step { Some(message) } else { None }
}

pub(super) fn body(event: &ProtocolEvent) -> Option<&MessageBody> {
    message(event).map(|message| &message.body)
}

/// Whether it is a vote, or a request for one, in this term.
pub(super) fn is_vote(event: &ProtocolEvent, in_term: u64) -> bool {
    matches!(message(event), Some(Message { term, body: MessageBody::VoteRequest { .. } | MessageBody::VoteGranted, .. }) if *term == in_term)
}

/// Whether it sends or stores an entry with an index in this range.
pub(super) fn has_entry(event: &ProtocolEvent, indexes: impl std::ops::RangeBounds<u64>) -> bool {
    event.step.entries().any(|entry| indexes.contains(&entry.position.index))
}
