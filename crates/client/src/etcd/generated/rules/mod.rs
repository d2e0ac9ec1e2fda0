//! What etcd's API says about a request: whether it is valid in the cluster's state, and what it changes.
//!
//! The rules come from the comments in etcd's `rpc.proto` and from its errors in `rpctypes/error.go`. Where those say nothing, or releases
//! differ, a request is unspecified: it may succeed or fail, but a failure must still change nothing. A method without a rule is
//! unspecified too, so a newer schema accuses nobody.

mod keys;
mod known_bugs;
mod leases;
mod maintenance;
mod members;
mod users;

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::DynamicMessage;
use prost_reflect::prost::Message as _;
use ticketcd_history::version::ReleaseLine;

pub(super) use self::known_bugs::{TRIGGERS, Trigger};
pub(super) use self::leases::LASTING_TTL_SECONDS;
use self::users::Password;
pub(super) use self::users::ROOT;
use super::request::Request;
use super::state::{CORRUPT, NOSPACE, State};
use crate::etcd::probe::Limits;

/// Room for what etcd adds to a request before it compares its size with `--max-request-bytes`.
const HEADER_BYTES: usize = 1024;
/// gRPC accepts this much more than `--max-request-bytes`, and may reset the stream of a larger request.
const GRPC_OVERHEAD_BYTES: usize = 512 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    Valid,
    /// The reason is a clause.
    Invalid(&'static str),
    Unspecified,
    /// A correct etcd would block, lose its quorum or lock ticketcd out, so the request is not sent.
    Disruptive,
}

impl Rule {
    /// Invalid for the first reason that applies, and otherwise valid.
    fn unless(reasons: &[(bool, &'static str)]) -> Self {
        reasons.iter().find(|(applies, _)| *applies).map_or(Self::Valid, |(_, reason)| Self::Invalid(reason))
    }

    /// Combines the rules of two parts of a request.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Invalid(_), _) | (_, Self::Valid) => self,
            (_, Self::Invalid(_)) | (Self::Valid | Self::Unspecified, _) => other,
            (Self::Disruptive, _) => self,
        }
    }

    fn unspecified_if(self, is_open: bool) -> Self {
        self.and(if is_open { Self::Unspecified } else { Self::Valid })
    }

    fn disruptive_if(self, is_disruptive: bool) -> Self {
        self.and(if is_disruptive { Self::Disruptive } else { Self::Valid })
    }
}

/// A request that has succeeded.
pub(super) struct Success<'step> {
    pub(super) request: &'step Request,
    pub(super) response: &'step DynamicMessage,
    /// The state afterwards. It supplies what the rules leave open, such as the keys after a transaction.
    pub(super) found: &'step State,
}

/// What is wrong with a response, as a clause.
type Checked = Result<(), String>;

/// The cluster's state, and what else the earlier requests have shown about it.
pub(super) struct Model {
    pub(super) state: State,
    pub(super) limits: Limits,
    /// The oldest line among the members.
    pub(super) line: ReleaseLine,
    compacts_itself: bool,
    /// Revisions below this one are certainly compacted, or 0.
    pub(super) compacted: i64,
    /// Revisions from this one on are certainly not compacted.
    readable_from: i64,
    /// The leases that cannot expire during the run.
    lasting_leases: BTreeSet<i64>,
    /// The passwords that are known.
    passwords: BTreeMap<String, Password>,
}

impl Model {
    pub(super) fn new(limits: Limits, line: ReleaseLine, compacts_itself: bool) -> Self {
        Self {
            state: State::default(),
            limits,
            line,
            compacts_itself,
            compacted: 0,
            readable_from: 0,
            lasting_leases: BTreeSet::new(),
            passwords: BTreeMap::new(),
        }
    }

    pub(super) fn previous_line(&self) -> ReleaseLine {
        ReleaseLine::new(self.line.major, self.line.minor.saturating_sub(1))
    }

    pub(super) fn rule(&self, request: &Request) -> Rule {
        let rule = self
            .key_rule(request)
            .or_else(|| self.lease_rule(request))
            .or_else(|| self.member_rule(request))
            .or_else(|| self.maintenance_rule(request))
            .or_else(|| self.user_rule(request))
            .unwrap_or(Rule::Unspecified);
        let bytes = request.encoded_len();
        let limit = self.limits.request_bytes;
        if bytes + HEADER_BYTES > limit.saturating_add(GRPC_OVERHEAD_BYTES) {
            return Rule::Disruptive;
        }
        // Only what goes through Raft is limited.
        let is_too_large = bytes > limit && request.method() == "Put";
        // etcd turns a lock or a campaign into a transaction that holds the name up to seven times.
        let proposed_bytes = if leases::opens_session(request) { 8 * bytes } else { bytes };
        rule.and(Rule::unless(&[(is_too_large, "it is larger than --max-request-bytes")]))
            .unspecified_if(proposed_bytes + HEADER_BYTES > limit)
    }

    /// Moves on to the state after a successful request.
    ///
    /// # Errors
    /// How that state or the response differs from what the request should have done.
    pub(super) fn succeed(&mut self, success: &Success<'_>) -> Checked {
        self.change_members(success);
        self.change_maintenance(success);
        self.change_users(success);
        let checked = self.change_keys(success).and(self.change_leases(success));
        checked.and(self.stay(success.request, success.found.clone()))
    }

    /// Moves on to the state after a request that should have changed nothing more.
    ///
    /// # Errors
    /// What it has changed.
    pub(super) fn stay(&mut self, request: &Request, found: State) -> Checked {
        // The lock and election services grant a lease for a request that names none, and don't revoke it if the request fails.
        if leases::opens_session(request) {
            self.state.leases.extend(&found.leases);
        }
        let difference = found.difference_from(&self.state);
        self.adopt(found);
        difference.map_or(Ok(()), Err)
    }

    /// Moves on to a state without judging it.
    pub(super) fn adopt(&mut self, found: State) {
        self.state = found;
        self.lasting_leases.retain(|id| self.state.leases.contains(id));
        self.passwords.retain(|user, _| self.state.auth.users.contains_key(user));
        if self.compacts_itself {
            self.readable_from = self.state.revision;
        }
    }

    /// Forgets what the state does not show, because unknown requests may have changed it.
    pub(super) fn forget(&mut self) {
        self.passwords.clear();
        self.readable_from = self.state.revision;
    }

    /// Whether the alarms allow a change to keys or leases.
    fn may_change(&self) -> Rule {
        Rule::unless(&[(self.state.has_alarm(CORRUPT), "a CORRUPT alarm is raised")])
    }

    /// Whether the alarms allow a change that needs space.
    fn may_grow(&self) -> Rule {
        self.may_change().and(Rule::unless(&[(self.state.has_alarm(NOSPACE), "a NOSPACE alarm is raised")]))
    }
}
