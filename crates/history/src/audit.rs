//! The audit of every member, after the load is over and everything is healed.

use serde::{Deserialize, Serialize};

use crate::auth::Permission;
use crate::coding::{ARRAY, Input, Output, Recorded, UNSIGNED, Visitor, recorded};
use crate::maintenance::Alarm;
use crate::request::KeyValue;
use crate::{MemberIndex, Nanos, Revision};

/// When an audit was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditStage {
    /// After everything was healed and the drain.
    Healed,
    /// After all members were restarted.
    Restarted,
}

recorded!(number AuditStage { 0 => Healed, 1 => Restarted });

/// A page of a member's own content, read serializably from that member: the whole key space, or on a cluster that others use too
/// what is under the run's prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditPage {
    pub stage: AuditStage,
    pub member: MemberIndex,
    /// The revision of the read, the same on every page of this member.
    pub revision: Revision,
    /// The keys, in order; pages follow each other.
    pub kvs: Vec<KeyValue>,
}

recorded!(AuditPage { stage, member, revision, kvs });

/// The end of the audit of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditClosed {
    pub stage: AuditStage,
    pub member: MemberIndex,
    pub at: Nanos,
    /// What the member reported, or why it could not be audited.
    pub outcome: Result<Box<AuditFacts>, AuditFailure>,
}

recorded!(AuditClosed { stage, member, at, outcome });

/// Why a member could not be audited, after several attempts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum AuditFailure {
    /// It responded, but its state changed during each attempt. These are from before and after the content was read the last time.
    #[error(
        "not quiescent: applied index {} then {}, revision {} then {}, hash {} then {}",
        before.applied_index, after.applied_index, before.revision, after.revision, before.hash, after.hash
    )]
    NotAtRest { before: AuditStatus, after: AuditStatus },
    /// It did not respond the last attempt.
    #[error("{detail}")]
    #[serde(rename = "not_answered")]
    NoResponse { detail: String },
}

recorded!(enum AuditFailure { 0 => NotAtRest { before, after }, 1 => NoResponse { detail } });

impl Recorded for Result<Box<AuditFacts>, AuditFailure> {
    fn encode(&self, output: &mut Output) {
        output.head(ARRAY, 2);
        output.head(UNSIGNED, self.is_err().into());
        match self {
            Ok(facts) => facts.encode(output),
            Err(failure) => failure.encode(output),
        }
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        match (input.head(ARRAY)?, input.head(UNSIGNED)?) {
            (2, 0) => Box::decode(input).map(Ok),
            // Early runs of format 3 contain a failure as text.
            (2, 1) => match String::decode(input) {
                Some(detail) => Some(Err(AuditFailure::NoResponse { detail })),
                None => AuditFailure::decode(input).map(Err),
            },
            _ => None,
        }
    }

    fn visit(&mut self, field: &str, visitor: &mut dyn Visitor) {
        match self {
            Ok(facts) => facts.visit(field, visitor),
            Err(failure) => failure.visit(field, visitor),
        }
    }
}

/// The state of a member. It is taken twice; only when both are equal is the member at rest.
///
/// On a cluster that others use too, no member is ever at rest. There the content is read at one revision, the same at every member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditFacts {
    /// Before the content was read.
    pub before: AuditStatus,
    pub after: AuditStatus,
    /// Ids of the leases the member knows, in order. They are not requested on a cluster that others use too.
    pub leases: Vec<i64>,
    /// The revision at which the content was read, where the member was not at rest.
    pub read_at: Option<Revision>,
    /// The cluster as the member knows it. It is not requested on a cluster that others use too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<MemberList>,
}

recorded!(AuditFacts { before, after, leases; read_at, members });

/// The users, roles, alarms and member lists that members had at one moment. A member that did not tell is left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admissions {
    pub at: Nanos,
    pub occasion: Occasion,
    pub members: Vec<(MemberIndex, Admission)>,
}

recorded!(Admissions { at, occasion, members });

/// Why members were compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Occasion {
    Audit(AuditStage),
    /// This member has restarted from a crash point.
    Crash(MemberIndex),
}

recorded!(enum Occasion { 0 => Audit(value), 1 => Crash(value) });

/// What a member consults before it applies a request: its users, roles, alarms and member list. Every list is sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    /// It counts the changes to users and roles. etcd 3.4 does not report it.
    pub auth_revision: Option<u64>,
    /// Each user with its roles. Only the first users of a long list have theirs.
    pub users: Vec<(String, Vec<String>)>,
    /// Each role with its permissions. Only the first roles of a long list have theirs.
    pub roles: Vec<(String, Vec<Permission>)>,
    pub alarms: Vec<Alarm>,
    /// The member list, which includes the member itself. Earlier builds did not record it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<Peer>,
}

recorded!(Admission { auth_revision, users, roles, alarms; peers });

/// The parts of an entry in the member list that membership changes set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: u64,
    pub is_learner: bool,
    pub urls: Vec<String>,
}

recorded!(Peer { id, is_learner, urls });

/// The ids of a cluster's members, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberList {
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
}

recorded!(MemberList { voters, learners });

impl AuditFacts {
    /// The revision of the content that was read.
    pub fn content_revision(&self) -> Revision {
        self.read_at.unwrap_or(self.after.revision)
    }
}

/// A member's position and the hash of its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditStatus {
    /// The last raft entry it applied.
    pub applied_index: u64,
    /// The revision of its key space.
    pub revision: Revision,
    /// HashKV at `revision`; 0 where it was not requested, because others use the cluster too.
    pub hash: u32,
    /// The revision up to which it is compacted; hashes are comparable only where this is equal. 0 where no hash was requested.
    pub compact_revision: Revision,
}

recorded!(AuditStatus { applied_index, revision, hash, compact_revision });

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::dictionary::Read;

    #[test]
    fn a_failure_that_was_recorded_as_text_is_read() {
        let decode = |recorded: Output| {
            let buffer = Arc::new(recorded.bytes);
            AuditClosed::decode(&mut Input::new(&buffer, buffer.len(), &mut Read::default()))
        };
        let (stage, member, at) = (AuditStage::Restarted, MemberIndex(2), 7_u64);
        let detail = "asked 20 times: it does not respond".to_owned();
        let mut early = Output::default();
        early.head(ARRAY, 4);
        stage.encode(&mut early);
        member.encode(&mut early);
        at.encode(&mut early);
        early.head(ARRAY, 2);
        early.head(UNSIGNED, 1);
        detail.encode(&mut early);
        let closed = AuditClosed { stage, member, at, outcome: Err(AuditFailure::NoResponse { detail }) };
        assert_eq!(decode(early).as_ref(), Some(&closed));
        let mut now = Output::default();
        closed.encode(&mut now);
        assert_eq!(decode(now), Some(closed));
    }
}
