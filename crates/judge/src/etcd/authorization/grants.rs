//! Who had which permission when, from the requests that change users and roles.

use std::collections::BTreeMap;

use crate::etcd::switch::{Change, Period, Switch};
use ticketcd_history::Blob;
use ticketcd_history::auth::{Access, AuthRequest};

/// The keys from one on, up to another or to the end.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Keys {
    pub(super) from: Vec<u8>,
    pub(super) until: Option<Vec<u8>>,
}

impl Keys {
    /// From a key and a range end, as requests have them.
    pub(super) fn new(key: &Blob, range_end: &Blob) -> Self {
        let until = match range_end.as_bytes() {
            [] => Some([key.as_bytes(), &[0]].concat()),
            [0] => None,
            end => Some(end.to_vec()),
        };
        Self { from: key.as_bytes().to_vec(), until }
    }

    /// Whether some ranges, in the order of their first keys, together have all of these keys.
    pub(super) fn are_within<'range>(&self, ranges: impl Iterator<Item = &'range Self>) -> bool {
        let mut reached = &self.from[..];
        for range in ranges {
            if range.from[..] > *reached {
                return false;
            }
            let Some(until) = &range.until else { return true };
            reached = reached.max(until);
            if self.until.as_deref().is_some_and(|needed| reached >= needed) {
                return true;
            }
        }
        false
    }

    pub(super) fn describe(&self) -> String {
        let text = |bytes: &[u8]| Blob::from(bytes).to_text();
        match &self.until {
            Some(until) if until.strip_suffix(&[0]) == Some(&self.from) => text(&self.from),
            Some(until) => format!("the keys from {} up to {}", text(&self.from), text(until)),
            None => format!("all keys from {} on", text(&self.from)),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Right {
    Read,
    Write,
}

/// A right that a user had through one role.
pub(super) struct Grant {
    pub(super) right: Right,
    pub(super) keys: Keys,
    pub(super) period: Period,
}

#[derive(Default)]
pub(super) struct Roles {
    by_name: BTreeMap<String, Role>,
    /// A user that is deleted loses every role, and does not get it back by being added again.
    user_deletions: BTreeMap<String, Vec<Change>>,
}

#[derive(Default)]
struct Role {
    exists: Switch,
    deletions: Vec<Change>,
    users: BTreeMap<String, Switch>,
    permissions: BTreeMap<(Keys, Right), Switch>,
}

impl Roles {
    /// Notes a request. Returns whether it changes roles.
    pub(super) fn change(&mut self, request: &AuthRequest, change: Change) -> bool {
        match request {
            AuthRequest::RoleAdd { role } => self.role(role).exists.set(true, change),
            AuthRequest::RoleDelete { role } => self.role(role).deletions.push(change),
            AuthRequest::UserDelete { user } => self.user_deletions.entry(user.clone()).or_default().push(change),
            AuthRequest::UserGrantRole { user, role } => self.role(role).users.entry(user.clone()).or_default().set(true, change),
            AuthRequest::UserRevokeRole { user, role } => self.role(role).users.entry(user.clone()).or_default().set(false, change),
            AuthRequest::RoleGrantPermission { role, permission } => {
                // It replaces an earlier permission on the same range.
                let rights = [(Right::Read, permission.access != Access::Write), (Right::Write, permission.access != Access::Read)];
                self.role(role).permit(&Keys::new(&permission.key, &permission.range_end), rights, change);
            }
            AuthRequest::RoleRevokePermission { role, key, range_end } => {
                self.role(role).permit(&Keys::new(key, range_end), [(Right::Read, false), (Right::Write, false)], change);
            }
            _ => return false,
        }
        true
    }

    fn role(&mut self, name: &str) -> &mut Role {
        self.by_name.entry(name.to_owned()).or_default()
    }

    /// The grants of each user, the one that may have begun last first.
    pub(super) fn into_grants(self) -> BTreeMap<String, Vec<Grant>> {
        let mut grants: BTreeMap<String, Vec<Grant>> = BTreeMap::new();
        for Role { mut exists, deletions, mut users, mut permissions } in self.by_name.into_values() {
            for switch in users.values_mut().chain(permissions.values_mut()).chain([&mut exists]) {
                deletions.iter().for_each(|deletion| switch.set(false, *deletion));
            }
            for (user, mut has_role) in users {
                self.user_deletions.get(&user).into_iter().flatten().for_each(|deletion| has_role.set(false, *deletion));
                for ((keys, right), is_permitted) in &permissions {
                    let factors = [&exists, &has_role, is_permitted].map(|switch| switch.periods().collect::<Vec<_>>());
                    let periods =
                        itertools::iproduct!(&factors[0], &factors[1], &factors[2]).map(|(one, two, three)| one.and(two).and(three));
                    let possible = periods.filter(|period| !period.may.is_empty());
                    grants.entry(user.clone()).or_default().extend(possible.map(|period| Grant {
                        right: *right,
                        keys: keys.clone(),
                        period,
                    }));
                }
            }
        }
        grants.values_mut().for_each(|grants| grants.sort_by_key(|grant| std::cmp::Reverse(grant.period.may.start)));
        grants
    }
}

impl Role {
    fn permit(&mut self, keys: &Keys, rights: [(Right, bool); 2], change: Change) {
        for (right, is_granted) in rights {
            self.permissions.entry((keys.clone(), right)).or_default().set(is_granted, change);
        }
    }
}
