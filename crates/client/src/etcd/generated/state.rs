//! Everything that a request can change, as far as the API shows it.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use prost_reflect::DynamicMessage;
use prost_reflect::bytes::Bytes;

use super::request::{Fields as _, quoted};

/// The values of `AlarmType`.
pub(super) const NOSPACE: i32 = 1;
pub(super) const CORRUPT: i32 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) revision: i64,
    pub(super) keys: BTreeMap<Bytes, Stored>,
    pub(super) leases: BTreeSet<i64>,
    pub(super) members: BTreeMap<u64, Member>,
    pub(super) alarms: BTreeSet<Alarm>,
    pub(super) auth: Auth,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) value: Bytes,
    pub(super) lease: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) peer_urls: BTreeSet<String>,
    pub(super) is_learner: bool,
    /// A member that a generated request has added never starts.
    pub(super) has_started: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Alarm {
    pub(super) member: u64,
    pub(super) kind: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Auth {
    pub(super) is_enabled: bool,
    /// It rises with every change to users or roles.
    pub(super) revision: u64,
    /// The roles of each user.
    pub(super) users: BTreeMap<String, BTreeSet<String>>,
    pub(super) roles: BTreeMap<String, BTreeSet<Permission>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Permission {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
    /// The name of its `permType`, or the number if that is not defined.
    pub(super) access: String,
}

impl Member {
    /// Reads a `Member` of etcd's schema.
    pub(super) fn of(listed: &DynamicMessage) -> Self {
        let peer_urls = listed.texts("peerURLs").into_iter().collect();
        Self { peer_urls, is_learner: listed.flag("isLearner"), has_started: !listed.text("name").is_empty() }
    }
}

impl Alarm {
    /// Reads an `AlarmMember` or an `AlarmRequest`.
    pub(super) fn of(message: &DynamicMessage) -> Self {
        Self { member: message.unsigned("memberID"), kind: message.enum_number("alarm") }
    }

    /// Its name, as `/health?exclude=` takes it.
    pub(super) fn name(self) -> String {
        match self.kind {
            NOSPACE => "NOSPACE".to_owned(),
            CORRUPT => "CORRUPT".to_owned(),
            undefined => undefined.to_string(),
        }
    }
}

impl Permission {
    pub(super) fn of(message: &DynamicMessage) -> Self {
        let access = message.choice("permType").unwrap_or_else(|| message.enum_number("permType").to_string());
        Self { key: message.bytes("key"), range_end: message.bytes("range_end"), access }
    }

    pub(super) fn is_for(&self, key: &Bytes, range_end: &Bytes) -> bool {
        self.key == key && self.range_end == range_end
    }
}

impl State {
    pub(super) fn has_alarm(&self, kind: i32) -> bool {
        self.alarms.iter().any(|alarm| alarm.kind == kind)
    }

    /// The first way in which this state is not the expected one, as a clause.
    pub(super) fn difference_from(&self, expected: &Self) -> Option<String> {
        if self == expected {
            return None;
        }
        let found_facts = self.facts();
        let expected_facts = expected.facts();
        let differing =
            expected_facts.iter().chain(&found_facts).find(|fact| !found_facts.contains(fact) || !expected_facts.contains(fact));
        // The revisions say least, because they change along with anything else.
        let Some((subject, _)) = differing else {
            return Some(if self.revision != expected.revision {
                format!("the revision was {} instead of {}", self.revision, expected.revision)
            } else if self.auth.revision != expected.auth.revision {
                format!("the auth revision was {} instead of {}", self.auth.revision, expected.auth.revision)
            } else {
                "a long value was different".to_owned()
            });
        };
        let said_by = |facts: &[(String, String)]| {
            facts.iter().find(|(other, _)| other == subject).map_or_else(|| "absent".to_owned(), |(_, value)| value.clone())
        };
        Some(format!("{subject} was {} instead of {}", said_by(&found_facts), said_by(&expected_facts)))
    }

    /// Each part of the state with its value, in words, apart from the revisions.
    fn facts(&self) -> Vec<(String, String)> {
        let present = || "present".to_owned();
        let mut facts = Vec::new();
        for (key, Stored { value, lease }) in &self.keys {
            let lease = if *lease == 0 { String::new() } else { format!(" with the lease {lease}") };
            facts.push((format!("the key {}", quoted(key)), format!("{}{lease}", quoted(value))));
        }
        facts.extend(self.leases.iter().map(|id| (format!("the lease {id}"), present())));
        for (id, member) in &self.members {
            let progress = if member.has_started { "a started" } else { "an unstarted" };
            let role = if member.is_learner { "learner" } else { "voter" };
            facts.push((format!("the member {id}"), format!("{progress} {role} at [{}]", member.peer_urls.iter().join(", "))));
        }
        facts.extend(self.alarms.iter().map(|alarm| (format!("the alarm {} of the member {}", alarm.name(), alarm.member), present())));
        facts.push(("authentication".to_owned(), if self.auth.is_enabled { "enabled" } else { "disabled" }.to_owned()));
        for (name, roles) in &self.auth.users {
            let roles = roles.iter().map(|role| quoted(role.as_bytes())).join(", ");
            facts.push((format!("the user {}", quoted(name.as_bytes())), format!("listed with the roles [{roles}]")));
        }
        for (name, permissions) in &self.auth.roles {
            let shown =
                |granted: &Permission| format!("{} from {} to {}", granted.access, quoted(&granted.key), quoted(&granted.range_end));
            let permissions = permissions.iter().map(shown).join(", ");
            facts.push((format!("the role {}", quoted(name.as_bytes())), format!("listed with [{permissions}]")));
        }
        facts
    }
}
