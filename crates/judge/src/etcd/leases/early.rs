//! A lease lives for the granted time, counted from when the last acknowledged grant or keep-alive was sent: etcd starts to count when it
//! applies it, which is later.
//!
//! Three things contradict that, if they are received before that time: the deletion of an attached key that no client requested, a
//! response that the lease does not exist, and an audit without it.
//!
//! A new leader renews every lease, so a change of leader alone shortens none. But a leader that was stalled or cut off may respond to a
//! keep-alive that no successor hears of. Where that may have happened only the grant obliges, which went through consensus. Across any
//! change of leader, only what went through consensus is evidence. Other early ends are counted.

use super::book::{Lease, Renewal, SECOND, Use, UseResult};
use super::late::CHECKPOINT_INTERVAL;
use super::{EARLY_EXPIRY, LOST_LEASE, REVOKED_AFTER_PAUSE, Review};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use crate::explain::call_name;
use ticketcd_history::{Nanos, seconds};

/// How long a leader that has handed over may still respond to keep-alives: its lessor is demoted after its Raft node.
const DEMOTED_WITHIN: Nanos = SECOND / 2;

/// etcd proposes 16 revocations at a time. If these are lost, the next ones wait for their timeout: 7 s by default.
const QUEUED_FOR: Nanos = 7 * SECOND;

/// Evidence that a lease did not exist.
struct Ending {
    kind: &'static AnomalyKind,
    at: Nanos,
    is_by_consensus: bool,
    anomaly: Anomaly,
}

impl Review<'_> {
    pub(super) fn early_ends(&mut self, id: i64, lease: &Lease, grant: &Use) {
        let revoke_sent = lease.revoke_sent();
        for (attachment, at) in self.book.deleted_with(lease).filter(|(_, at)| *at < revoke_sent) {
            self.expiries += 1;
            let key = attachment.key.to_text();
            let deleted = format!("At revision {} ({:.3} s) {key} was deleted", attachment.until, seconds(at));
            let explanation = vec![format!("{deleted} although no client had requested that: its lease {id:x} had expired.")];
            let anomaly = Anomaly { explanation, revision: Some(attachment.until), keys: vec![key], ..Anomaly::default() };
            self.judge_ending(
                lease,
                grant,
                lease.renewal_by(Nanos::MAX),
                Ending { kind: &EARLY_EXPIRY, at, is_by_consensus: true, anomaly },
            );
        }
        for denial in lease.uses.iter().filter(|used| used.done < revoke_sent && used.sent >= grant.done) {
            let is_by_consensus = match denial.result {
                UseResult::Denied => true,
                // A leader looks a lease up without confirming its leadership, and a deposed one lacks what its successor has granted.
                UseResult::DeniedByLeader if self.conditions.knows_leader(denial.call.member, denial.sent) => false,
                _ => continue,
            };
            let call = call_name(denial.call.id, "", None);
            let responded = format!("At {:.3} s {} responded to call {call}", seconds(denial.done), denial.call.member.name());
            let explanation = vec![format!("{responded} that lease {id:x} does not exist, although no client had revoked it.")];
            let anomaly = Anomaly::of_member(denial.call.member, explanation);
            self.judge_ending(
                lease,
                grant,
                lease.renewal_by(denial.sent),
                Ending { kind: &LOST_LEASE, at: denial.done, is_by_consensus, anomaly },
            );
        }
        let owed_until = grant.renewal().map_or(0, |renewal| renewal.owed_until).min(revoke_sent);
        for audit in self.audits.iter().filter(|audit| audit.at < owed_until && audit.revision > grant.revision && !audit.has(id)) {
            let audited = format!("At {:.3} s {} was audited", seconds(audit.at), audit.member.name());
            let anomaly =
                Anomaly::of_member(audit.member, vec![format!("{audited}: it lacks lease {id:x}, although no client had revoked it.")]);
            self.judge_ending(lease, grant, grant.renewal(), Ending { kind: &LOST_LEASE, at: audit.at, is_by_consensus: true, anomaly });
        }
    }

    fn judge_ending(&mut self, lease: &Lease, grant: &Use, last: Option<Renewal>, ending: Ending) {
        let is_owed = |renewal: &Renewal| ending.at < renewal.owed_until;
        let Some(last) = last.filter(is_owed) else { return };
        let (renewal, what, how) = if !self.conditions.may_elect_within(last.sent, ending.at) {
            (last, "The last acknowledged grant or keep-alive", ", without a change of leader")
        } else if ending.is_by_consensus && self.binds_next_leader(last, ending.at) {
            (last, "The last acknowledged grant or keep-alive", ". The leader changed in between, and a new leader renews every lease")
        } else if let Some(granted) = grant.renewal().filter(is_owed).filter(|_| ending.is_by_consensus) {
            (granted, "The grant", "")
        } else {
            self.early_across_leader_change += 1;
            return;
        };
        let missing = renewal.owed_until - ending.at;
        let [sent, until, early] = [renewal.sent, renewal.owed_until, missing].map(seconds);
        let mut anomaly = ending.anomaly;
        anomaly.explanation.push(format!(
            "{what} of the lease was sent at {sent:.3} s, so the lease could not expire before {until:.3} s: it ended {early:.3} s too early{how}."
        ));
        // In milliseconds.
        anomaly.severity = missing / 1_000_000;
        let kind = if self.expired_for_paused_leader(lease, grant, renewal, ending.at) { &REVOKED_AFTER_PAUSE } else { ending.kind };
        self.add(kind, ending.at, anomaly);
    }

    /// Whether a renewal that an end at this time breaks holds across the elections in between.
    fn binds_next_leader(&self, renewal: Renewal, ended_at: Nanos) -> bool {
        let ttl = renewal.owed_until - renewal.sent;
        // A stalled leader revokes what it has not seen renewed for a whole TTL.
        let is_clean = self.conditions.has_only_clean_elections(renewal.sent.saturating_sub(ttl), ended_at);
        is_clean && ttl <= CHECKPOINT_INTERVAL && renewal.owed_until - ended_at > DEMOTED_WITHIN
    }

    /// Whether the lease had expired for a leader that was paused: it knew the lease, and resumed in time to revoke it. Either it missed the
    /// renewal `broken`, or its revocation was still queued then.
    fn expired_for_paused_leader(&self, lease: &Lease, grant: &Use, broken: Renewal, ended_at: Nanos) -> bool {
        let has_missed = |until: Nanos| broken.sent < until || ended_at < until.saturating_add(QUEUED_FOR);
        self.conditions.paused_leaders().filter(|(from, until)| grant.sent < *from && has_missed(*until)).any(|(from, until)| {
            let last_seen = lease.renewal_by(from).or(grant.renewal());
            last_seen.is_some_and(|renewal| renewal.owed_until <= ended_at.min(until))
        })
    }
}
