//! `ReadIndex`: before a linearizable read returns, a quorum has responded to a heartbeat that the leader sent after the read began. The
//! leader sends it only after it has committed an entry of its term (section 6.4 of Ongaro's dissertation).

use std::collections::{BTreeMap, VecDeque};

use super::quorum::{Peer, Quorum, raise};
use super::replication::Replication;
use super::trace::{self, Trace, body};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use crate::etcd::calls::Call;
use ticketcd_history::call::Invoke;
use ticketcd_history::protocol::{Message, MessageBody, ProtocolEvent};
use ticketcd_history::{Nanos, seconds};

pub(super) static UNCONFIRMED_READ: AnomalyKind =
    AnomalyKind::new("unconfirmed_read", "A linearizable read returned although no quorum had confirmed the leader since the read began.");
pub(super) static READ_BEFORE_COMMIT: AnomalyKind =
    AnomalyKind::new("read_before_commit", "A new leader served a `ReadIndex` request before it had committed an entry from its own term.");

/// How many rounds of heartbeats are remembered. A response to an older one counts as a response to a new one.
const ROUNDS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct ReadIndex {
    /// The term, the context and the first heartbeat of the latest rounds.
    rounds: VecDeque<(u64, u64, Nanos)>,
    /// For each term and follower, when the latest round began that it responded to.
    responded: BTreeMap<u64, BTreeMap<Peer, Nanos>>,
    /// When the latest round began that a quorum responded to.
    confirmed: Option<Nanos>,
    pub(super) reads: u64,
}

impl ReadIndex {
    pub(super) fn sent(&mut self, event: &ProtocolEvent, message: &Message, quorum: &Quorum, replication: &Replication, trace: &mut Trace) {
        let Message { term, body: MessageBody::Heartbeat { context: Some(context), .. }, .. } = *message else { return };
        if self.began(term, context).is_some() {
            return;
        }
        self.rounds.truncate(ROUNDS_MAX - 1);
        self.rounds.push_front((term, context, event.at));
        if !replication.may_have_committed_in(term, quorum) {
            let leader = event.member.name();
            let explanation = vec![
                format!("At {:.3} s {leader}, the leader of term {term}, began a round of ReadIndex heartbeats.", seconds(event.at)),
                "No quorum had acknowledged an entry of that term yet.".to_owned(),
                "Until then its commit index may be behind that of its predecessor, and a read at that index is stale.".to_owned(),
            ];
            let is_relevant = |step: &ProtocolEvent| trace::message(step).is_some_and(|earlier| earlier.term == term);
            trace.report(&READ_BEFORE_COMMIT, Anomaly::of_member(event.member, explanation), is_relevant);
        }
    }

    pub(super) fn delivered(&mut self, at: Nanos, sender: Peer, message: &Message, quorum: &Quorum) {
        let MessageBody::HeartbeatResponse { context: Some(context) } = message.body else { return };
        let began = self.began(message.term, context).unwrap_or(at);
        let followers = self.responded.entry(message.term).or_default();
        raise(followers, sender, began);
        self.confirmed = self.confirmed.max(quorum.reached(followers));
    }

    /// Counts all responses again, after a change of membership.
    pub(super) fn recount(&mut self, quorum: &Quorum) {
        self.confirmed = self.responded.values().map(|followers| quorum.reached(followers)).fold(self.confirmed, Option::max);
    }

    fn began(&self, term: u64, context: u64) -> Option<Nanos> {
        self.rounds.iter().find(|(of_term, of_context, _)| (*of_term, *of_context) == (term, context)).map(|(.., began)| *began)
    }

    /// Checks a linearizable read that succeeded.
    pub(super) fn check(&mut self, invoke: &Invoke, done: Nanos, run_tag: &str, trace: &mut Trace) {
        self.reads += 1;
        if self.confirmed.is_some_and(|began| began >= invoke.sent) {
            return;
        }
        let response = format!("returned a linearizable read that began at {:.3} s", seconds(invoke.sent));
        let contradiction = match self.confirmed {
            Some(began) => {
                format!("The last round of ReadIndex heartbeats that a quorum answered began before it, at {:.3} s.", seconds(began))
            }
            None => "No quorum had answered any round of ReadIndex heartbeats.".to_owned(),
        };
        let mut anomaly = Call::new(invoke).contradicted(run_tag, done, &response, contradiction);
        anomaly.explanation.push("Without that round, a leader that was deposed unnoticed serves stale data.".to_owned());
        trace.report_call(&UNCONFIRMED_READ, anomaly, (invoke, done), is_of_a_round);
    }
}

fn is_of_a_round(step: &ProtocolEvent) -> bool {
    matches!(body(step), Some(MessageBody::Heartbeat { context: Some(_), .. } | MessageBody::HeartbeatResponse { context: Some(_) }))
}
