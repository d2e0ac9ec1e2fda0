//! A token ends when its user gets a new password or is deleted.
//!
//! Tokens are not recorded. But each worker has its own at each member, and the history shows when it got one. Only the member that
//! acknowledged the change is known to have applied it.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::core::anomaly_kind::AnomalyKind;
use ticketcd_history::auth::AuthRequest;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::TokensRenewed;
use ticketcd_history::request::Request;
use ticketcd_history::{MemberIndex, Nanos, seconds};

pub(super) static REVOKED_TOKEN_ACCEPTED: AnomalyKind =
    AnomalyKind::new("revoked_token_accepted", "A token was accepted after its user had been deleted or given a new password.");

pub(super) static FORGED_TOKEN_ACCEPTED: AnomalyKind =
    AnomalyKind::new("forged_token_accepted", "A member accepted a token that it had not issued, such as a JWT with a wrong signature.")
        .with_details("The probes of `cluster.check_availability` send such tokens.");

#[derive(Default)]
pub(super) struct Tokens {
    /// Each precedes the return of its call, and has the same time.
    renewals: FxHashSet<(MemberIndex, Nanos)>,
    /// By when each worker got its token at a member.
    issued: FxHashMap<(u32, MemberIndex), Nanos>,
    /// The last one of each user that a member acknowledged.
    revocations: FxHashMap<(String, MemberIndex), Revocation>,
}

struct Revocation {
    sent: Nanos,
    done: Nanos,
}

impl Tokens {
    pub(super) fn renewed(&mut self, renewal: &TokensRenewed) {
        self.renewals.insert((renewal.member, renewal.at));
    }

    pub(super) fn call(&mut self, invoke: &Invoke, returned: &Return) {
        let request = if let Request::Auth(request) = &invoke.request { Some(&**request) } else { None };
        if self.renewals.remove(&(invoke.member, returned.done)) || matches!(request, Some(AuthRequest::Authenticate { .. })) {
            self.issued.insert((invoke.id.worker, invoke.member), returned.done);
        }
        if let Some(AuthRequest::UserChangePassword { user } | AuthRequest::UserDelete { user }) = request
            && matches!(returned.outcome, CallOutcome::Ok(_))
        {
            self.revocations.insert((user.clone(), invoke.member), Revocation { sent: invoke.sent, done: returned.done });
        }
    }

    /// Why the token with which a user made this call had ended, in a sentence. The call itself must have been noted.
    pub(super) fn why_revoked(&self, user: &str, invoke: &Invoke) -> Option<String> {
        let issued = *self.issued.get(&(invoke.id.worker, invoke.member))?;
        let revocation = self.revocations.get(&(user.to_owned(), invoke.member))?;
        (issued < revocation.sent && revocation.done < invoke.sent).then(|| {
            let [issued, revoked] = [issued, revocation.done].map(seconds);
            format!("Its token was issued by {issued:.3} s. At {revoked:.3} s that member had deleted the user or changed its password.")
        })
    }
}
