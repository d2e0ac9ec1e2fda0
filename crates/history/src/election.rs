//! etcd's election service, as requests and responses. A candidate queues with a key, like a client that waits for a lock.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::dictionary::KeyValue;
use crate::{Blob, Revision};

/// A request to the election service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ElectionRequest {
    /// Puts the key `name/lease`, and waits until no older one is left.
    Campaign { name: Blob, lease: i64, value: Blob },
    /// Writes a new value to the key of a candidacy, if that still exists.
    Proclaim { leader: LeaderKey, value: Blob },
    /// Reads the oldest key.
    Leader { name: Blob },
    /// Deletes the key of a candidacy, if that still exists.
    Resign { leader: LeaderKey },
}

recorded!(enum ElectionRequest {
    0 => Campaign { name, lease, value }, 1 => Proclaim { leader, value }, 2 => Leader { name }, 3 => Resign { leader },
});

/// One candidacy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderKey {
    /// The name of the election.
    pub name: Blob,
    pub key: Blob,
    /// The revision that created the key. The next candidacy with the same lease has the same key.
    pub created: Revision,
    pub lease: i64,
}

recorded!(LeaderKey { name, key, created, lease });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ElectionResponse {
    /// To a campaign. The header has the revision at which the candidate queued, not that at which it was elected.
    Elected(LeaderKey),
    /// The oldest key.
    Leader(KeyValue),
    /// To a proclamation or a resignation.
    Done,
}

recorded!(enum ElectionResponse { 0 => Elected(value), 1 => Leader(value), 2 => Done });
