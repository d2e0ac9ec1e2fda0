//! Which member has to respond at which address.
//!
//! A virtual IP, a proxy with standby servers and a Kubernetes service with client affinity all lead to one member until it dies, and then
//! to another. Taking that one's responses for the first's would hide a dead member from the audit and from the quorum guard.

use serde::{Deserialize, Serialize};

use super::endpoint::Endpoint;

/// The member that an address stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    /// Only the member with this id.
    Only(u64),
    /// Any member but these. A member that is replaced at its own address comes back with a new id.
    NoneOf(Vec<u64>),
}

impl Expected {
    /// Whether a response with this member id counts. An id of 0 names no member.
    pub(super) fn admits(&self, id: u64) -> bool {
        match self {
            _ if id == 0 => true,
            Self::Only(expected) => id == *expected,
            Self::NoneOf(others) => !others.contains(&id),
        }
    }
}

/// The members that were found at some addresses. Any member may respond at every other address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownMembers(pub Vec<(Endpoint, Expected)>);

impl KnownMembers {
    pub(super) fn at(&self, endpoint: &Endpoint) -> Option<&Expected> {
        self.0.iter().find(|(known, _)| known == endpoint).map(|(_, expected)| expected)
    }

    /// Whether a response from this address counts, if it has this member id.
    pub(super) fn admits(&self, endpoint: &Endpoint, id: u64) -> bool {
        self.at(endpoint).is_none_or(|expected| expected.admits(id))
    }
}

/// A response came from a member, with this id, that its address does not stand for.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the address now leads to another member, with the id {0:x}")]
pub struct OtherMember(pub(super) u64);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_may_be_replaced_only_at_its_own_address() {
        let [standby, own, unknown] = ["a:1", "b:1", "c:1"].map(|text| Endpoint::parse(text, false).unwrap());
        let known = KnownMembers(vec![(standby.clone(), Expected::Only(1)), (own.clone(), Expected::NoneOf(vec![1]))]);
        let admitted = |endpoint| [1, 2, 3].map(|id| known.admits(endpoint, id));
        assert_eq!(admitted(&standby), [true, false, false]);
        assert_eq!(admitted(&own), [false, true, true]);
        assert_eq!(admitted(&unknown), [true; 3]);
    }
}
