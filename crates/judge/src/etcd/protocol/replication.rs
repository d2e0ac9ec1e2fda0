//! Log replication: an index and a term identify an entry, a write has one entry, a commit needs a quorum, and a committed entry is never
//! replaced.

use std::collections::{BTreeMap, HashMap};

use super::quorum::{BOOTSTRAP_TERM, Peer, Quorum, raise};
use super::trace::{Trace, body, has_entry, is_vote};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::protocol::{Command, Entry, LogPosition, Message, MessageBody, ProtocolEvent};
use ticketcd_history::{MemberIndex, seconds};

pub(super) static ENTRY_MISMATCH: AnomalyKind =
    AnomalyKind::new("entry_mismatch", "Two entries with the same index and term have different content.");
pub(super) static REPEATED_ENTRY: AnomalyKind =
    AnomalyKind::new("repeated_entry", "A put, or a transaction with a put, entered the Raft log twice.");
pub(super) static COMMIT_WITHOUT_QUORUM: AnomalyKind = AnomalyKind::new(
    "commit_without_quorum",
    "A leader committed an index before a quorum had acknowledged an entry from the leader's own term at that index.",
);
pub(super) static COMMITTED_ENTRY_REPLACED: AnomalyKind =
    AnomalyKind::new("committed_entry_replaced", "A leader wrote its own entry at an index that an earlier leader had already committed.");

/// How many of the newest entries are compared with their copies.
const COPIES_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct Replication {
    /// The terms that had a leader.
    terms: BTreeMap<u64, Term>,
    /// The first copy of each entry, and the member at which it was seen.
    copies: BTreeMap<LogPosition, (Entry, MemberIndex)>,
    /// The position of each write among the `copies`, by the hash of its entry.
    writes: HashMap<u64, LogPosition>,
    /// The highest index that any leader was entitled to commit. It may announce that in a later term.
    committable: u64,
    /// The highest commit index that was announced.
    pub(super) committed: u64,
    pub(super) copies_compared: u64,
}

#[derive(Default)]
struct Term {
    /// The lowest known index of an entry of this term.
    first_index: Option<u64>,
    /// The highest commit index that its leader announced.
    commit: u64,
    /// The highest index that each follower acknowledged.
    acknowledged: BTreeMap<Peer, u64>,
    /// The same, of the acknowledgements that were delivered.
    matched: BTreeMap<Peer, u64>,
}

impl Replication {
    pub(super) fn sent(&mut self, event: &ProtocolEvent, message: &Message, quorum: &Quorum, trace: &mut Trace) {
        match &message.body {
            MessageBody::Append { after, entries, commit } => {
                self.locate(event, *after, trace);
                for entry in entries {
                    self.locate(event, entry.position, trace);
                    self.compare(event, entry, trace);
                }
                self.announce(event, message.term, *commit, quorum, trace);
            }
            MessageBody::Heartbeat { commit, .. } => self.announce(event, message.term, *commit, quorum, trace),
            MessageBody::Snapshot { last } => {
                self.locate(event, *last, trace);
                self.announce(event, message.term, last.index, quorum, trace);
            }
            MessageBody::AppendAccepted { index } => {
                if let Some(term) = self.terms.get_mut(&message.term) {
                    raise(&mut term.acknowledged, Peer::sender(event, message), *index);
                }
            }
            MessageBody::VoteRequest { .. } | MessageBody::VoteGranted | MessageBody::HeartbeatResponse { .. } => {}
        }
    }

    pub(super) fn delivered(&mut self, sender: Peer, message: &Message, quorum: &Quorum) {
        if let MessageBody::AppendAccepted { index } = message.body
            && let Some(term) = self.terms.get_mut(&message.term)
        {
            raise(&mut term.matched, sender, index);
            self.committable = self.committable.max(term.committable(quorum));
        }
    }

    /// Counts all acknowledgements again, after a change of membership.
    pub(super) fn recount(&mut self, quorum: &Quorum) {
        self.committable = self.terms.values().map(|term| term.committable(quorum)).fold(self.committable, u64::max);
    }

    /// Compares an entry that a member sent or synced with its earlier copies.
    pub(super) fn compare(&mut self, event: &ProtocolEvent, entry: &Entry, trace: &mut Trace) {
        let Some(&(Entry { hash, command, .. }, first)) = self.copies.get(&entry.position) else {
            self.copies.insert(entry.position, (*entry, event.member));
            self.note_write(event, entry, trace);
            if self.copies.len() > COPIES_MAX
                && let Some((_, (oldest, _))) = self.copies.pop_first()
            {
                self.writes.remove(&oldest.hash);
            }
            return;
        };
        self.copies_compared += 1;
        // Each member encodes the entries of a new cluster itself (`Bootstrap` in raft's `bootstrap.go`), and 3.6 writes a field that 3.7
        // leaves out. So these entries must only ask for the same.
        let is_bootstrap = entry.position.term <= BOOTSTRAP_TERM && entry.is_conf_change;
        let is_same_command = command.zip(entry.command).is_none_or(|(first, copy)| first == copy);
        if hash != entry.hash && !(is_bootstrap && is_same_command) {
            let LogPosition { term, index } = entry.position;
            let explanation = vec![
                format!("Entry {index} of term {term} had the hash {hash:016x} at {}.", first.name()),
                format!("At {:.3} s it had the hash {:016x} at {}.", seconds(event.at), entry.hash, event.member.name()),
                "Raft compares logs by index and term alone, so it never repairs this difference.".to_owned(),
            ];
            trace.report(&ENTRY_MISMATCH, Anomaly::of_member(event.member, explanation), |step| has_entry(step, index..=index));
        }
    }

    /// Takes note of a new entry. etcd gives each request an id of its own, which is part of the entry, and proposes it once
    /// (`processInternalRaftRequestOnce` in `v3_server.go`). So the same data at two positions is never a client's retry.
    fn note_write(&mut self, event: &ProtocolEvent, entry: &Entry, trace: &mut Trace) {
        // Other entries may be empty, or have no such id.
        let Some(Command::Write(_)) = entry.command else { return };
        let Some(earlier) = self.writes.insert(entry.hash, entry.position) else { return };
        let LogPosition { term, index } = entry.position;
        let explanation = vec![
            format!("Entry {} of term {} was a write.", earlier.index, earlier.term),
            format!(
                "At {:.3} s {} had the same request, with the same id, as entry {index} of term {term}.",
                seconds(event.at),
                event.member.name()
            ),
            "etcd applies every committed entry, so the write can take effect twice.".to_owned(),
        ];
        let is_related = |step: &ProtocolEvent| has_entry(step, earlier.index..=earlier.index) || has_entry(step, index..=index);
        trace.report(&REPEATED_ENTRY, Anomaly::of_member(event.member, explanation), is_related);
    }

    /// An entry that a member must still have when it votes in this term: one that the last leader created and the member acknowledged.
    /// Entries of earlier leaders may have been overwritten since.
    pub(super) fn kept_by(&self, member: Peer, voting_in: u64) -> Option<LogPosition> {
        let (&term, last) = self.terms.range(..voting_in).next_back()?;
        let index = *last.acknowledged.get(&member)?;
        (index >= last.first_index?).then_some(LogPosition { term, index })
    }

    /// Whether the leader of a term may have committed an entry of its own.
    pub(super) fn may_have_committed_in(&self, term: u64, quorum: &Quorum) -> bool {
        quorum.followers().is_none() || self.terms.get(&term).is_some_and(|term| term.committable(quorum) > 0)
    }

    /// Takes note that a leader's log has an entry at this position.
    fn locate(&mut self, event: &ProtocolEvent, LogPosition { term, index }: LogPosition, trace: &mut Trace) {
        if term <= BOOTSTRAP_TERM {
            self.committable = self.committable.max(index);
            return;
        }
        let first_index = &mut self.terms.entry(term).or_default().first_index;
        if first_index.is_some_and(|first| first <= index) {
            return;
        }
        *first_index = Some(index);
        let Some((earlier, Term { commit, .. })) = self.terms.range(..term).rfind(|(_, earlier)| earlier.commit >= index) else { return };
        let explanation = vec![
            format!("The leader of term {earlier} had committed the log up to entry {commit}."),
            format!("At {:.3} s {} had an entry of term {term} at index {index}.", seconds(event.at), event.member.name()),
            "Every leader must have all committed entries. Otherwise, a write that a client saw succeed can be lost.".to_owned(),
        ];
        let anomaly = Anomaly { severity: commit - index + 1, ..Anomaly::of_member(event.member, explanation) };
        trace.report(&COMMITTED_ENTRY_REPLACED, anomaly, |step| is_vote(step, term) || has_entry(step, index..=index));
    }

    fn announce(&mut self, event: &ProtocolEvent, term: u64, commit: u64, quorum: &Quorum, trace: &mut Trace) {
        let announced = &mut self.terms.entry(term).or_default().commit;
        *announced = commit.max(*announced);
        if commit <= self.committed {
            return;
        }
        self.committed = commit;
        if quorum.followers().is_some() && commit > self.committable {
            let explanation = vec![
                format!("At {:.3} s {}, the leader of term {term}, committed entry {commit}.", seconds(event.at), event.member.name()),
                format!("The acknowledgements received by then allowed a commit only up to entry {}.", self.committable),
                "A leader may commit only when a quorum has an entry of its own term. Otherwise its successor can overwrite it.".to_owned(),
            ];
            let anomaly = Anomaly { severity: commit - self.committable, ..Anomaly::of_member(event.member, explanation) };
            let is_ack = |step: &ProtocolEvent| matches!(body(step), Some(MessageBody::AppendAccepted { .. }));
            trace.report(&COMMIT_WITHOUT_QUORUM, anomaly, |step| is_ack(step) || has_entry(step, commit..=commit));
        }
    }
}

impl Term {
    /// A quorum commits only entries of the leader's own term, and with them all before (section 5.4.2 of the paper).
    fn committable(&self, quorum: &Quorum) -> u64 {
        quorum.reached(&self.matched).filter(|index| self.first_index.is_some_and(|first| first <= *index)).unwrap_or(0)
    }
}
