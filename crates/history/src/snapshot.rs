//! The keys of the snapshot that a cluster began with, read from every member before the load and after it.
//!
//! They are somebody's own data: the record has their names and positions, but of each value only a hash.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::request::KeyValue;
use crate::{Blob, MemberIndex, Nanos, Revision};

/// When the keys of a snapshot were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotStage {
    /// Before the first request of the run.
    Before,
    /// After the load, with everything healed.
    After,
}

recorded!(number SnapshotStage { 0 => Before, 1 => After });

/// A part of the keys that a member has and the run did not write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPage {
    pub stage: SnapshotStage,
    pub member: MemberIndex,
    pub at: Nanos,
    /// In order; pages of a reading follow each other.
    pub keys: Vec<KeyState>,
    /// Whether the reading is complete with it.
    pub is_last: bool,
}

recorded!(SnapshotPage { stage, member, at, keys, is_last });

/// A key, with as much of its state as tells whether it changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyState {
    pub key: Blob,
    pub create_revision: Revision,
    pub mod_revision: Revision,
    pub version: i64,
    /// 0 without one.
    pub lease: i64,
    /// A keyed hash of the value. The key is forgotten with the process, so a short value cannot be guessed from its hash.
    pub value_hash: u64,
}

recorded!(KeyState { key, create_revision, mod_revision, version, lease, value_hash });

impl From<KeyValue> for KeyState {
    fn from(kv: KeyValue) -> Self {
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let value_hash = KEY.hash_one(kv.value.as_bytes());
        let KeyValue { key, create_revision, mod_revision, version, lease, .. } = kv;
        Self { key, create_revision, mod_revision, version, lease, value_hash }
    }
}
