//! The rules of the cluster service. The members that the run has started are never removed or moved, and the added ones never start.

use std::collections::BTreeSet;

use prost_reflect::Value;

use super::{Model, Rule, Success};
use crate::etcd::generated::request::{Fields as _, Request};
use crate::etcd::generated::state::Member;
use crate::etcd::probe::ABSENT_LEARNER;

const NO_SUCH_MEMBER: &str = "the member does not exist";

/// With fewer started voters, etcd may refuse to add one that is absent, or lose its quorum by doing so.
const STARTED_VOTERS_MIN: usize = 3;

fn peer_urls(request: &Request) -> BTreeSet<String> {
    request.texts("peerURLs").into_iter().collect()
}

impl Model {
    pub(super) fn member_rule(&self, request: &Request) -> Option<Rule> {
        let members = &self.state.members;
        Some(match request.method() {
            "MemberList" => Rule::Valid,
            "MemberAdd" => {
                // etcd limits the number of learners, and adds nobody while it misses a voter.
                let has_added = members.values().any(|member| !member.has_started);
                let started = members.values().filter(|member| member.has_started && !member.is_learner).count();
                let costs_quorum = !request.flag("isLearner") && (started < STARTED_VOTERS_MIN || self.absent_voter().is_some());
                let is_barred = request.flag("isLearner") && !self.limits.accepts_learners;
                let rule = self.url_rule(request, None).and(Rule::unless(&[(is_barred, "the members accept no learner")]));
                rule.unspecified_if(has_added).disruptive_if(costs_quorum)
            }
            "MemberRemove" | "MemberUpdate" | "MemberPromote" => {
                let id = request.unsigned("ID");
                let Some(member) = members.get(&id) else { return Some(Rule::Invalid(NO_SUCH_MEMBER)) };
                match request.method() {
                    "MemberRemove" => Rule::Valid.disruptive_if(member.has_started),
                    "MemberUpdate" => {
                        self.url_rule(request, Some(id)).disruptive_if(member.has_started && member.peer_urls != peer_urls(request))
                    }
                    _ => Rule::unless(&[
                        (!member.is_learner, "the member is not a learner"),
                        (!member.has_started, "the learner has not started"),
                    ]),
                }
            }
            // Only the leader accepts it, and the leader can change at any time.
            "MoveLeader" => match members.get(&request.unsigned("targetID")) {
                None => Rule::Invalid(NO_SUCH_MEMBER),
                Some(member) => Rule::unless(&[(member.is_learner, "the member is a learner")])
                    .and(Rule::Unspecified)
                    .disruptive_if(!member.has_started),
            },
            _ => return None,
        })
    }

    /// Whether a request has peer URLs, and all of them are well formed. The generated ones that are follow one of two patterns.
    pub(super) fn has_proper_urls(&self, request: &Request) -> bool {
        let is_listed = |url: &String| self.state.members.values().any(|member| member.peer_urls.contains(url));
        let urls = peer_urls(request);
        !urls.is_empty() && urls.iter().all(|url| url.starts_with(ABSENT_LEARNER) || is_listed(url))
    }

    /// Whether a request has a peer URL of another member than this one.
    pub(super) fn has_taken_url(&self, request: &Request, own_id: Option<u64>) -> bool {
        let urls = peer_urls(request);
        self.state.members.iter().any(|(id, member)| Some(*id) != own_id && !member.peer_urls.is_disjoint(&urls))
    }

    fn url_rule(&self, request: &Request, own_id: Option<u64>) -> Rule {
        Rule::unless(&[
            (!self.has_proper_urls(request), "its peer URLs are missing or malformed"),
            (self.has_taken_url(request, own_id), "another member has one of these peer URLs"),
        ])
    }

    fn absent_voter(&self) -> Option<u64> {
        self.state.members.iter().find(|(_, member)| !member.has_started && !member.is_learner).map(|(id, _)| *id)
    }

    /// A request that removes a voter which never starts, if there is one.
    pub(in crate::etcd::generated) fn remove_absent_voter(&self) -> Option<Request> {
        Some(Request::new("MemberRemove").with("ID", Value::U64(self.absent_voter()?)))
    }

    pub(super) fn change_members(&mut self, Success { request, response, .. }: &Success<'_>) {
        let members = &mut self.state.members;
        match request.method() {
            "MemberAdd" => {
                let id = response.nested("member").map_or(0, |added| added.unsigned("ID"));
                members.insert(id, Member { peer_urls: peer_urls(request), is_learner: request.flag("isLearner"), has_started: false });
            }
            "MemberRemove" => {
                members.remove(&request.unsigned("ID"));
            }
            "MemberUpdate" => {
                members.entry(request.unsigned("ID")).and_modify(|member| member.peer_urls = peer_urls(request));
            }
            "MemberPromote" => {
                members.entry(request.unsigned("ID")).and_modify(|member| member.is_learner = false);
            }
            _ => {}
        }
    }
}
