//! etcd's maintenance service, as requests and responses.

use serde::{Deserialize, Serialize};

use crate::Revision;
use crate::coding::recorded;

/// A request to the maintenance service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceRequest {
    /// An alarm is listed, raised or disarmed.
    Alarm(AlarmRequest),
    /// How the member is.
    Status,
    /// The member's own database file is defragmented.
    Defragment,
    /// The hash of the member's whole database, history included.
    Hash,
    /// The hash of the keys up to a revision; 0 for the newest.
    HashKv { revision: Revision },
    /// The member's database is sent.
    Snapshot,
    /// The leadership is handed over to the member with this id.
    MoveLeader { target: u64 },
    /// A downgrade of the cluster is checked, enabled or cancelled.
    Downgrade { action: DowngradeAction, version: String },
}

recorded!(enum MaintenanceRequest {
    0 => Alarm(value), 1 => Status, 2 => Defragment, 3 => Hash, 4 => HashKv { revision }, 5 => Snapshot, 6 => MoveLeader { target },
    7 => Downgrade { action, version },
});

/// What is done about alarms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlarmAction {
    #[default]
    List,
    Raise,
    Disarm,
}

recorded!(number AlarmAction { 0 => List, 1 => Raise, 2 => Disarm });

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmRequest {
    pub action: AlarmAction,
    pub alarm: Alarm,
}

recorded!(AlarmRequest { action, alarm });

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// The id of the member; 0 in a request for every one.
    pub member_id: u64,
    pub kind: AlarmKind,
}

recorded!(Alarm { member_id, kind });

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlarmKind {
    /// In a request: any.
    #[default]
    Any,
    /// The quota of the database is used up: etcd accepts no more writes.
    NoSpace,
    /// A member's database differs from the others'.
    Corrupt,
}

recorded!(number AlarmKind { 0 => Any, 1 => NoSpace, 2 => Corrupt });

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DowngradeAction {
    /// Whether it is possible is checked.
    Validate,
    /// It begins.
    Enable,
    /// It is called off.
    Cancel,
}

recorded!(number DowngradeAction { 0 => Validate, 1 => Enable, 2 => Cancel });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceResponse {
    /// The alarms that are raised.
    Alarms(Vec<Alarm>),
    /// How the member is.
    Status(Box<MaintenanceStatus>),
    /// The file is defragmented.
    Defragmented,
    /// The hash of the whole database.
    Hash { hash: u32 },
    /// The hash of the keys.
    HashKv {
        hash: u32,
        /// The revision that the member was compacted at when it was computed.
        compact_revision: Revision,
        /// The revision up to which it was computed; 0 where the release does not report it.
        revision: Revision,
    },
    /// The database was received.
    Snapshot { bytes: u64 },
    /// Another member leads.
    LeaderMoved,
    /// The downgrade was accepted. The version is that of the cluster.
    Downgrade { version: String },
}

recorded!(enum MaintenanceResponse {
    0 => Alarms(value), 1 => Status(value), 2 => Defragmented, 3 => Hash { hash }, 4 => HashKv { hash, compact_revision, revision },
    5 => Snapshot { bytes }, 6 => LeaderMoved, 7 => Downgrade { version },
});

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceStatus {
    pub version: String,
    /// The id of the leader that it follows; 0 for none.
    pub leader_id: u64,
    pub raft_term: u64,
    /// The last raft entry that it knows to be committed.
    pub raft_index: u64,
    /// The last raft entry that it applied.
    pub applied_index: u64,
    /// Size of its database file, bytes.
    pub database_bytes: i64,
    pub database_in_use_bytes: i64,
    pub is_learner: bool,
    /// Alarms and other complaints.
    pub errors: Vec<String>,
}

recorded!(MaintenanceStatus {
    version,
    leader_id,
    raft_term,
    raft_index,
    applied_index,
    database_bytes,
    database_in_use_bytes,
    is_learner,
    errors,
});
