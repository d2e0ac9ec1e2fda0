//! The rules of the lease service, and of the lock and election services, which build on it.

use prost_reflect::Value;

use super::keys::has_key;
use super::{Checked, Model, Rule, Success};
use crate::etcd::generated::request::{Fields as _, Request};

/// A lease with this TTL outlasts the run. Any other is revoked before the next request, so that the state never changes by itself.
pub(in crate::etcd::generated) const LASTING_TTL_SECONDS: i64 = 1_000_000;

/// `MaxLeaseTTL` in etcd's `lease/lessor.go`.
const TTL_SECONDS_MAX: i64 = 9_000_000_000;

const NO_SUCH_LEASE: &str = "the lease does not exist";

/// Whether etcd serves a request through a session, which needs a lease.
pub(super) fn opens_session(request: &Request) -> bool {
    matches!(request.method(), "Lock" | "Campaign" | "Proclaim" | "Resign")
}

impl Model {
    pub(super) fn lease_rule(&self, request: &Request) -> Option<Rule> {
        Some(match request.method() {
            "LeaseGrant" => {
                let id = request.signed("ID");
                let reasons = [
                    (request.signed("TTL") > TTL_SECONDS_MAX, "the TTL is above etcd's maximum of 9,000,000,000 s"),
                    (self.state.leases.contains(&id), "the lease exists already"),
                ];
                Rule::unless(&reasons).and(self.may_grow()).unspecified_if(id < 0)
            }
            "LeaseRevoke" => Rule::unless(&[(!self.state.leases.contains(&request.signed("ID")), NO_SUCH_LEASE)]).and(self.may_change()),
            "LeaseKeepAlive" | "LeaseTimeToLive" | "LeaseLeases" => Rule::Valid,
            "Lock" | "Campaign" => self.may_attach(request.signed("lease")).and(self.may_grow()).disruptive_if(self.is_held(request)),
            "Unlock" => has_key(request).and(self.may_change()),
            "Leader" => Rule::unless(&[(!self.is_held(request), "the election has no leader")]),
            "Observe" => Rule::Valid.disruptive_if(!self.is_held(request)),
            "Proclaim" | "Resign" => Rule::unless(&[(request.nested("leader").is_none(), "it names no leader")]).and(Rule::Unspecified),
            _ => return None,
        })
    }

    /// Whether a key can get this lease, where 0 means none.
    pub(super) fn may_attach(&self, lease: i64) -> Rule {
        Rule::unless(&[(lease != 0 && !self.state.leases.contains(&lease), NO_SUCH_LEASE)])
    }

    /// Whether the lock or the election that a request names has a holder.
    fn is_held(&self, request: &Request) -> bool {
        let prefix = [&request.bytes("name")[..], b"/"].concat();
        self.state.keys.keys().any(|key| key.starts_with(&prefix))
    }

    /// A request that revokes a lease which might expire, if there is one.
    pub(in crate::etcd::generated) fn revoke_expiring_lease(&self) -> Option<Request> {
        let id = self.state.leases.difference(&self.lasting_leases).next()?;
        Some(Request::new("LeaseRevoke").with("ID", Value::I64(*id)))
    }

    pub(super) fn change_leases(&mut self, Success { request, response, found }: &Success<'_>) -> Checked {
        match request.method() {
            "LeaseGrant" => {
                let granted = response.signed("TTL");
                if granted < request.signed("TTL").max(1) {
                    return Err(format!("the granted TTL was {granted} s"));
                }
                let id = Some(request.signed("ID")).filter(|id| *id != 0).unwrap_or_else(|| response.signed("ID"));
                if granted >= LASTING_TTL_SECONDS {
                    self.lasting_leases.insert(id);
                }
                // A short lease may have expired already.
                if granted >= LASTING_TTL_SECONDS || found.leases.contains(&id) {
                    self.state.leases.insert(id);
                }
            }
            "LeaseRevoke" => {
                let id = request.signed("ID");
                self.state.leases.remove(&id);
                self.delete(|_, stored| stored.lease == id);
            }
            "LeaseKeepAlive" | "LeaseTimeToLive" => {
                let left = response.signed("TTL");
                let exists = self.state.leases.contains(&request.signed("ID"));
                if exists != (left > 0) {
                    return Err(format!(
                        "it reported a TTL of {left} s for a lease that {}",
                        if exists { "exists" } else { "does not exist" }
                    ));
                }
            }
            "Unlock" => self.delete(|key, _| request.bytes("key") == key),
            // The model does not predict these keys. The workload `coordination` tests what locks and elections do.
            _ if opens_session(request) => {
                self.state.keys.clone_from(&found.keys);
                self.state.revision = found.revision;
            }
            _ => {}
        }
        Ok(())
    }
}
