//! Authorization: a user's request is allowed or denied as the permissions were at some moment between its call and its response.
//!
//! Source: etcd's documentation of role-based access control. A worker's calls are those of the user that it has authenticated as; the
//! others are the harness's, which has the role `root`.
//!
//! A member decides some requests from its own state, which may be stale: serializable reads, watches, and reads and renewals of leases.
//! For these the interval begins with the worker's last linearizable read at that member.

mod grants;
mod lease_keys;
mod needs;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeMap;
use std::ops::Range;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use self::grants::{Grant, Keys, Right, Roles};
use self::lease_keys::{LeaseKeys, Moment};
use self::needs::{Need, Subject, needs};
use self::tokens::{FORGED_TOKEN_ACCEPTED, REVOKED_TOKEN_ACCEPTED, Tokens};
use super::calls::Call;
use super::switch::{Change, Period};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::known_bugs::KnownBug;
use ticketcd_history::auth::{ANONYMOUS, AuthRequest};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::error_table::Cause;
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::probe::{FORGED_TOKEN, NO_TOKEN, ProbeAttempt};
use ticketcd_history::request::Request;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, MemberIndex, Nanos, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Authorization.as_str(),
    promise: "Each request is allowed or denied according to the permissions that its user had at some moment while the request was in flight.",
    source: "etcd's role-based access control",
    kinds: &[
        &UNAUTHORIZED,
        &NESTED_TXN_UNCHECKED,
        &TXN_PUT_UNCHECKED,
        &OPEN_WATCH_UNCHECKED,
        &RPC_UNCHECKED,
        &WRONGLY_DENIED,
        &REVOKED_TOKEN_ACCEPTED,
        &FORGED_TOKEN_ACCEPTED,
    ],
    basis: Basis::Audits,
    view: None,
    online: false,
    if_shared: SharedScope::Full("no user is added there"),
};

static UNAUTHORIZED: AnomalyKind = AnomalyKind::new("unauthorized", "A request succeeded although its user lacked a required permission.");
static NESTED_TXN_UNCHECKED: AnomalyKind =
    AnomalyKind::new("nested_txn_unchecked", "A nested transaction succeeded without a required permission.")
        .describing_its_bug("This is CVE-2026-33343.");
static TXN_PUT_UNCHECKED: AnomalyKind = AnomalyKind::new(
    "txn_put_unchecked",
    "A put inside a transaction succeeded without the permission required for its `prev_kv` or its lease.",
)
.describing_its_bug("This is CVE-2026-44283.");
static OPEN_WATCH_UNCHECKED: AnomalyKind =
    AnomalyKind::new("open_watch_unchecked", "A user with permission to read one key was able to watch every key from that key onwards.")
        .describing_its_bug("This is GHSA-xg4h-6gfc-h4m8.");
static RPC_UNCHECKED: AnomalyKind =
    AnomalyKind::new("rpc_unchecked", "A user renewed or listed leases, changed an alarm, or compacted without permission.")
        .describing_its_bug("This is CVE-2026-33413.");
pub static WRONGLY_DENIED: AnomalyKind =
    AnomalyKind::new("wrongly_denied", "A request was denied although its user had every required permission.");

#[derive(Default)]
pub struct Authorization {
    run_tag: String,
    roles: Roles,
    changes: u64,
    sessions: FxHashMap<u32, Session>,
    tokens: Tokens,
    /// Those of tokens. The decisions are judged at the end.
    anomalies: Anomalies,
    decisions: BTreeMap<String, Vec<Decision>>,
    lease_keys: LeaseKeys,
}

/// A worker that has authenticated.
struct Session {
    user: String,
    /// The member of its last linearizable read, and when that was sent.
    caught_up: Option<(MemberIndex, Nanos)>,
}

/// A call that was allowed or denied.
struct Decision {
    call: Call,
    /// The permissions of some moment in it count.
    during: Range<Nanos>,
    /// None if it was denied.
    allowed_at: Option<Moment>,
    needs: Vec<Need>,
}

impl Check for Authorization {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Read | ObservationKind::Call | ObservationKind::Revision)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match *observation {
            Observation::Call(invoke, returned) => {
                if let Request::Auth(request) = &invoke.request {
                    self.auth_call(request, invoke, returned);
                }
                if let Some(returned) = returned.filter(|_| self.changes > 0) {
                    self.check_token(invoke, returned);
                    self.decided(invoke, returned);
                }
            }
            Observation::Event(Event::TokensRenewed(renewal)) if self.changes > 0 => self.tokens.renewed(renewal),
            Observation::Event(Event::Probe(ProbeAttempt { member, at, failure: Some(failure), .. }))
                if failure.request == FORGED_TOKEN =>
            {
                let what = format!("At {:.3} s {} served a read for a token although {}.", seconds(*at), member.name(), failure.error);
                self.anomalies.add(&FORGED_TOKEN_ACCEPTED, *at, Anomaly::of_member(*member, vec![what]));
            }
            Observation::Event(Event::Probe(ProbeAttempt { member, at, failure: Some(failure), .. })) if failure.request == NO_TOKEN => {
                let what =
                    format!("At {:.3} s {} served a read without a token, although authentication was on.", seconds(*at), member.name());
                self.anomalies.add(&UNAUTHORIZED, *at, Anomaly::of_member(*member, vec![what]));
            }
            Observation::Revision(revision) if self.changes > 0 => self.lease_keys.observe_revision(revision),
            Observation::Revision(revision) => self.lease_keys.is_incomplete |= revision.events.iter().any(|event| event.kv.lease != 0),
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        !self.sessions.is_empty() || !self.anomalies.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        self.lease_keys.is_incomplete |= !end.complete || end.log.missing > 0 || !end.info.testbed.records_every_write();
        let mut grants = std::mem::take(&mut self.roles).into_grants();
        let mut anomalies = std::mem::take(&mut self.anomalies);
        for (user, decisions) in &self.decisions {
            let mut ahead = grants.remove(user).unwrap_or_default();
            let mut current: Vec<Grant> = Vec::new();
            for decision in decisions.iter().sorted_by_key(|decision| decision.during.start) {
                current.extend(std::iter::from_fn(|| ahead.pop_if(|grant| grant.period.may.start <= decision.during.end)));
                current.retain(|grant| grant.period.may.end >= decision.during.start);
                current.sort_by(|one, other| one.keys.cmp(&other.keys));
                self.check_decision(user, decision, &current, &mut anomalies);
            }
        }
        let (allowed, denied) = self.decisions.values().flatten().fold((0, 0), |(allowed, denied), decision| match decision.allowed_at {
            Some(_) => (allowed + 1, denied),
            None => (allowed, denied + 1),
        });
        let lacking = (allowed == 0 || denied == 0).then(|| "The check needs at least one allowed and one denied request.".to_owned());
        let names_lease = |decision: &&Decision| decision.needs.iter().any(|need| matches!(need.of, Subject::Lease(..)));
        let with_lease = self.decisions.values().flatten().filter(names_lease).filter(|decision| decision.allowed_at.is_some());
        let counts = evidence([
            ("allowed", allowed),
            ("allowed_with_lease", with_lease.count() as u64),
            ("denied", denied),
            ("role_changes", self.changes),
        ]);
        let mut finding = anomalies.into_finding(&CHECK, counts, lacking);
        blame_general_bypass(&mut finding, end.info.etcd.release());
        finding
    }
}

/// Where plain requests need no permission either, a special one does not show that a published bypass is back.
fn blame_general_bypass(finding: &mut Finding, release: Option<&str>) {
    if finding.anomalies.iter().all(|group| group.kind != UNAUTHORIZED.name) {
        return;
    }
    let is_fixed = |bug: &KnownBug| release.is_none_or(|release| !bug.is_in(release));
    for group in finding.anomalies.iter_mut().filter(|group| KnownBug::of(CHECK.name, &group.kind).is_some_and(is_fixed)) {
        group.known_bug = None;
        group.set_cause(Some(crate::core::cause::Cause::GeneralBypass));
    }
}

impl Authorization {
    pub fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.clone(), ..Self::default() }
    }

    fn auth_call(&mut self, request: &AuthRequest, invoke: &Invoke, returned: Option<&Return>) {
        if let AuthRequest::Authenticate { user } = request {
            self.sessions.insert(invoke.id.worker, Session { user: user.clone(), caught_up: None });
        } else if let Some(change) = Change::from_call(invoke, returned) {
            self.changes += u64::from(self.roles.change(request, change));
        }
    }

    /// Only of ranges: a member serves some other requests without looking at the token.
    fn check_token(&mut self, invoke: &Invoke, returned: &Return) {
        self.tokens.call(invoke, returned);
        if let (Request::Range(_), CallOutcome::Ok(_)) = (&invoke.request, &returned.outcome)
            && let Some(Session { user, .. }) = self.sessions.get(&invoke.id.worker)
            && let Some(contradiction) = self.tokens.why_revoked(user, invoke)
        {
            let anomaly = Call::new(invoke).contradicted(&self.run_tag, returned.done, &format!("was allowed for {user}"), contradiction);
            self.anomalies.add(&REVOKED_TOKEN_ACCEPTED, returned.done, anomaly);
        }
    }

    fn decided(&mut self, invoke: &Invoke, returned: &Return) {
        let Some(session) = self.sessions.get_mut(&invoke.id.worker) else { return };
        let allowed_at = match &returned.outcome {
            CallOutcome::Ok(response) => Some(Moment::of_decision(&invoke.request, response)),
            // etcd looks for the member only after it has checked the permission.
            outcome if outcome.cause() == Some(Cause::MemberNotFound) => Some(Moment::UNKNOWN),
            outcome if outcome.cause() == Some(Cause::NotPermitted) => None,
            outcome if outcome.cause() == Some(Cause::TokenNotAccepted) && session.user == ANONYMOUS => None,
            _ => return,
        };
        let is_ordered = invoke.request.is_linearizable() || matches!(invoke.request, Request::LeaseRevoke { .. });
        let from = match session.caught_up {
            _ if is_ordered || session.user == ANONYMOUS => invoke.sent,
            Some((member, at)) if member == invoke.member => at,
            _ => return,
        };
        if is_ordered && matches!(invoke.request, Request::Range(_)) {
            session.caught_up = Some((invoke.member, invoke.sent));
        }
        let decision = Decision { call: Call::new(invoke), during: from..returned.done, allowed_at, needs: needs(&invoke.request) };
        if !decision.needs.is_empty() {
            self.decisions.entry(session.user.clone()).or_default().push(decision);
        }
    }

    fn check_decision(&self, user: &str, decision: &Decision, grants: &[Grant], anomalies: &mut Anomalies) {
        let Decision { call, during, needs, .. } = decision;
        let covers = |right: Right, keys: &Keys, holds: fn(&Period, &Range<Nanos>) -> bool| {
            keys.are_within(grants.iter().filter(|grant| grant.right == right && holds(&grant.period, during)).map(|grant| &grant.keys))
        };
        let user = if user == ANONYMOUS { "a client without a token" } else { user };
        let since = format!("From {:.3} s until then", seconds(during.start));
        let Some(moment) = decision.allowed_at else {
            let is_met = |need: &Need| match &need.of {
                Subject::Keys(right, keys) => covers(*right, keys, Period::holds_throughout),
                // A denial carries no revision, so any key that the lease ever had may explain it.
                Subject::Lease(right, Some(lease)) => self
                    .lease_keys
                    .possible(*lease)
                    .is_some_and(|keys| keys.iter().all(|key| covers(*right, &Keys::new(key, &Blob::default()), Period::holds_throughout))),
                Subject::Lease(_, None) | Subject::RootRole | Subject::Password => false,
            };
            if needs.iter().all(is_met) {
                let contradiction = format!("{since}, the user had every permission that it needs.");
                anomalies.add(
                    &WRONGLY_DENIED,
                    during.end,
                    call.contradicted(&self.run_tag, during.end, &format!("was denied to {user}"), contradiction),
                );
            }
            return;
        };
        let lacked = |right: Right, keys: &Keys| {
            let verb = if right == Right::Read { "read" } else { "write" };
            (!covers(right, keys, Period::may_hold_in)).then(|| format!("no permission to {verb} {}", keys.describe()))
        };
        let unmet = needs.iter().find_map(|need| {
            let lack = match &need.of {
                Subject::Keys(right, keys) => lacked(*right, keys)?,
                Subject::Lease(right, lease) => {
                    let mut keys = self.lease_keys.certain(*lease, during.start, moment);
                    keys.find_map(|key| lacked(*right, &Keys::new(key, &Blob::default())))? + ", which was attached to the lease"
                }
                Subject::RootRole => "no role root".to_owned(),
                Subject::Password => "only a wrong password".to_owned(),
            };
            Some((need.kind, lack))
        });
        if let Some((kind, lack)) = unmet {
            let contradiction = format!("{since}, the user had {lack}.");
            anomalies.add(
                kind,
                during.end,
                call.contradicted(&self.run_tag, during.end, &format!("was allowed for {user}"), contradiction),
            );
        }
    }
}
