//! Elections: one vote in a term, for a candidate whose log is up to date, and one leader, elected by a quorum.

use std::collections::{BTreeMap, BTreeSet};

use super::quorum::{Peer, Quorum};
use super::replication::Replication;
use super::trace::{Trace, is_vote};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::protocol::{LogPosition, Message, MessageBody, ProtocolEvent};
use ticketcd_history::{MemberIndex, Nanos, seconds};

pub(super) static TWO_LEADERS: AnomalyKind = AnomalyKind::new("two_leaders", "Two members acted as the leader of the same term.");
pub(super) static UNELECTED_LEADER: AnomalyKind =
    AnomalyKind::new("unelected_leader", "A member acted as the leader without having received votes from a quorum.");
pub(super) static DOUBLE_VOTE: AnomalyKind = AnomalyKind::new("double_vote", "A member voted for two candidates in the same term.");
pub(super) static VOTE_FOR_STALE_LOG: AnomalyKind = AnomalyKind::new(
    "vote_for_stale_log",
    "A member voted for a candidate whose log was behind the entries that the voter had already acknowledged.",
);

#[derive(Default)]
pub(super) struct Elections {
    terms: BTreeMap<u64, Election>,
}

#[derive(Default)]
struct Election {
    /// The end of each candidate's log.
    candidates: BTreeMap<MemberIndex, LogPosition>,
    /// The first vote of each member: for whom, and when.
    votes: BTreeMap<Peer, (MemberIndex, Nanos)>,
    /// The voters whose vote may have reached each candidate.
    received: BTreeMap<MemberIndex, BTreeSet<Peer>>,
    /// When each member first acted as the leader.
    leaders: BTreeMap<MemberIndex, Nanos>,
}

impl Elections {
    pub(super) fn sent(&mut self, event: &ProtocolEvent, message: &Message, quorum: &Quorum, log: &Replication, trace: &mut Trace) {
        let election = self.terms.entry(message.term).or_default();
        match message.body {
            MessageBody::Append { .. } | MessageBody::Heartbeat { .. } | MessageBody::Snapshot { .. } => {
                election.lead(event, message.term, quorum, trace);
            }
            // A record without decoded changes of membership may lack the ids that distinguish a member from its replacement.
            _ if quorum.size().is_none() => {}
            MessageBody::VoteRequest { last } => {
                election.candidates.insert(event.member, last);
                election.vote(event, message, event.member, trace);
            }
            MessageBody::VoteGranted => {
                election.vote(event, message, message.to, trace);
                election.check_candidate(event, message, log, trace);
            }
            MessageBody::AppendAccepted { .. } | MessageBody::HeartbeatResponse { .. } => {}
        }
    }

    pub(super) fn delivered(&mut self, sender: Peer, message: &Message) {
        if message.body == MessageBody::VoteGranted {
            self.terms.entry(message.term).or_default().received.entry(message.to).or_default().insert(sender);
        }
    }

    /// How many terms had a leader.
    pub(super) fn won(&self) -> u64 {
        self.terms.values().filter(|election| !election.leaders.is_empty()).count() as u64
    }
}

impl Election {
    fn vote(&mut self, event: &ProtocolEvent, message: &Message, candidate: MemberIndex, trace: &mut Trace) {
        let term = message.term;
        let (first, first_at) = *self.votes.entry(Peer::sender(event, message)).or_insert((candidate, event.at));
        if first == candidate {
            return;
        }
        let voter = event.member.name();
        let explanation = vec![
            format!("At {:.3} s {voter} voted for {} in term {term}.", seconds(first_at), first.name()),
            format!("At {:.3} s it voted for {} in the same term.", seconds(event.at), candidate.name()),
            "A member has one vote per term, even across restarts. If it votes twice, both candidates can win.".to_owned(),
        ];
        trace.report(&DOUBLE_VOTE, Anomaly::of_member(event.member, explanation), |step| is_vote(step, term));
    }

    fn check_candidate(&self, event: &ProtocolEvent, vote: &Message, log: &Replication, trace: &mut Trace) {
        let Some(last) = self.candidates.get(&vote.to) else { return };
        let Some(kept) = log.kept_by(Peer::sender(event, vote), vote.term).filter(|kept| kept > last) else { return };
        let voter = event.member.name();
        let candidate = vote.to.name();
        let explanation = vec![
            format!("{voter} had acknowledged entry {} of term {}.", kept.index, kept.term),
            format!(
                "{candidate} requested votes for term {} with a log that ends at entry {} of term {}.",
                vote.term, last.index, last.term
            ),
            format!("At {:.3} s {voter} granted its vote.", seconds(event.at)),
            "A member must reject a candidate whose log is older than its own: that leader could overwrite committed entries.".to_owned(),
        ];
        trace.report(&VOTE_FOR_STALE_LOG, Anomaly::of_member(event.member, explanation), |step| is_vote(step, vote.term));
    }

    fn lead(&mut self, event: &ProtocolEvent, term: u64, quorum: &Quorum, trace: &mut Trace) {
        if self.leaders.contains_key(&event.member) {
            return;
        }
        let acted = format!("At {:.3} s {} acted as the leader of term {term}.", seconds(event.at), event.member.name());
        if let Some((other, since)) = self.leaders.first_key_value() {
            let before = format!("At {:.3} s {} acted as the leader of term {term}.", seconds(*since), other.name());
            let rule = "A term has at most one leader. Two can write different entries at the same index.".to_owned();
            trace.report(&TWO_LEADERS, Anomaly::of_member(event.member, vec![before, acted.clone(), rule]), |step| is_vote(step, term));
        }
        self.leaders.insert(event.member, event.at);
        let votes = 1 + self.received.get(&event.member).into_iter().flatten().filter(|voter| quorum.may_be_voter(**voter)).count();
        if let Some(needed) = quorum.size().filter(|needed| votes < *needed) {
            let counted = format!("It had {votes} of the {needed} votes that make a quorum, its own included.");
            trace.report(&UNELECTED_LEADER, Anomaly::of_member(event.member, vec![acted, counted]), |step| is_vote(step, term));
        }
    }
}
