//! The end of a lease is complete and final: all its keys are deleted in one revision, and it is not used again.
//!
//! Keep-alives and requests for the TTL are handled by the leader alone. They are judged only while there is no doubt who that is. From
//! etcd 3.7 on the leader renews a lease without waiting until it has applied what is committed (`FastLeaseKeepAlive`), so a keep-alive
//! is judged only against what the leader itself has responded before.

use super::book::{Lease, Use, UseResult};
use super::{LEASE_OUTLIVED, PARTIAL_END, Review};
use crate::core::verdict::Anomaly;
use ticketcd_history::{Nanos, seconds};

impl Review<'_> {
    pub(super) fn complete_end(&mut self, id: i64, lease: &Lease) {
        let revoked = lease.uses.iter().find(|used| used.result == UseResult::Revoked);
        self.revocations += u64::from(revoked.is_some());
        let by_revocation = revoked.map(|revoked| (revoked.revision, revoked.done));
        let by_deletion = self.book.deleted_with(lease).map(|(attachment, at)| (attachment.until, at)).min();
        let Some((revision, at)) = by_deletion.into_iter().chain(by_revocation).min() else { return };
        if let Some(left) = lease.attachments.iter().find(|attachment| attachment.until > revision).filter(|_| revision <= self.log_end) {
            let ended = match revoked {
                Some(revoked) if by_revocation == Some((revision, at)) => {
                    format!(
                        "At {:.3} s call {} revoked lease {id:x}, at revision {revision}.",
                        seconds(at),
                        revoked.call.describe(self.run_tag)
                    )
                }
                _ => format!("At revision {revision} ({:.3} s) the end of lease {id:x} deleted keys.", seconds(at)),
            };
            let key = left.key.to_text();
            let explanation = vec![ended, format!("However, {key} exists after that revision, attached to the lease.")];
            self.add(
                &PARTIAL_END,
                at,
                Anomaly { explanation, severity: 1, revision: Some(revision), keys: vec![key], ..Anomaly::default() },
            );
        }
        if let Some(revoked) = revoked {
            for audit in self.audits.iter().filter(|audit| audit.revision > revoked.revision && audit.has(id)) {
                let explanation = vec![
                    format!("At {:.3} s call {} revoked lease {id:x}.", seconds(revoked.done), revoked.call.describe(self.run_tag)),
                    format!("At {:.3} s {} was audited, and still has it.", seconds(audit.at), audit.member.name()),
                ];
                self.add(&LEASE_OUTLIVED, audit.at, Anomaly::of_member(audit.member, explanation));
            }
        }
    }

    pub(super) fn final_end(&mut self, id: i64, lease: &Lease, grant: &Use) {
        let first = |is_meant: fn(UseResult) -> bool| {
            lease
                .uses
                .iter()
                .filter(|used| used.sent >= grant.done && is_meant(used.result))
                .map(|used| used.done)
                .min()
                .unwrap_or(Nanos::MAX)
        };
        let denied_by_leader = first(|result| result == UseResult::DeniedByLeader);
        let deleted = self.book.deleted_with(lease).map(|(_, at)| at).min().unwrap_or(Nanos::MAX);
        let ended = first(|result| matches!(result, UseResult::Revoked | UseResult::Denied)).min(deleted);
        for used in &lease.uses {
            let (gone_by, is_of_leader) = match used.result {
                UseResult::Revoked | UseResult::Attached | UseResult::Taken => (ended, false),
                UseResult::Inspected { .. } => (ended.min(denied_by_leader), true),
                UseResult::Renewed { .. } => (denied_by_leader, true),
                _ => continue,
            };
            if used.sent > gone_by && (!is_of_leader || self.conditions.is_calm(gone_by, used.done)) {
                let contradiction = format!("The lease was known to have ended at {:.3} s, before the call was sent.", seconds(gone_by));
                self.contradict(&LEASE_OUTLIVED, id, used, contradiction);
            }
        }
    }
}
