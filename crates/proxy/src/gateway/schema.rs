//! The routes of the JSON gateway that are recorded, and the fields of their messages, as `rpc.proto`, `v3lock.proto` and
//! `v3election.proto` define them. Messages whose fields do not conflict share a table.

use self::Kind::{Bool, Bytes, Enum, Integer, Text};

/// A function, because messages contain each other.
pub(super) type Message = fn() -> Fields;

/// The number, the name and the type of each.
type Fields = &'static [(u32, &'static str, Kind)];

pub(super) enum Kind {
    Integer,
    Bool,
    /// Its names, from 0.
    Enum(&'static [&'static str]),
    Bytes,
    Text,
    Message(Message),
}

pub(super) struct Route {
    path: &'static str,
    /// The path of its gRPC method.
    pub(super) method: &'static str,
    pub(super) request: Message,
    pub(super) response: Message,
    pub(super) is_stream: bool,
}

const fn unary(path: &'static str, method: &'static str, request: Message, response: Message) -> Route {
    Route { path, method, request, response, is_stream: false }
}

const fn stream(path: &'static str, method: &'static str, request: Message, response: Message) -> Route {
    Route { path, method, request, response, is_stream: true }
}

static ROUTES: [Route; 17] = [
    unary("kv/range", "/etcdserverpb.KV/Range", range, range_response),
    unary("kv/put", "/etcdserverpb.KV/Put", put, with_previous),
    unary("kv/deleterange", "/etcdserverpb.KV/DeleteRange", delete, delete_response),
    unary("kv/txn", "/etcdserverpb.KV/Txn", txn, txn_response),
    unary("kv/compaction", "/etcdserverpb.KV/Compact", compaction, only_header),
    unary("lease/grant", "/etcdserverpb.Lease/LeaseGrant", grant, lease_response),
    unary("lease/revoke", "/etcdserverpb.Lease/LeaseRevoke", lease, only_header),
    unary("lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive", lease, lease_response),
    unary("lease/leases", "/etcdserverpb.Lease/LeaseLeases", nothing, leases_response),
    stream("lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive", lease, lease_response),
    stream("watch", "/etcdserverpb.Watch/Watch", watch, watch_response),
    unary("lock/lock", "/v3lockpb.Lock/Lock", candidacy, lock_response),
    unary("lock/unlock", "/v3lockpb.Lock/Unlock", unlock, only_header),
    unary("election/campaign", "/v3electionpb.Election/Campaign", candidacy, campaign_response),
    unary("election/proclaim", "/v3electionpb.Election/Proclaim", proclaim, only_header),
    unary("election/leader", "/v3electionpb.Election/Leader", candidacy, leader_response),
    unary("election/resign", "/v3electionpb.Election/Resign", proclaim, only_header),
];

impl Route {
    pub(super) fn of(path: &str) -> Option<&'static Self> {
        let path = ["/v3/", "/v3beta/"].into_iter().find_map(|version| path.strip_prefix(version))?;
        // Some routes of leases have an older path too.
        let path = path.strip_prefix("kv/").filter(|rest| rest.starts_with("lease/")).unwrap_or(path);
        ROUTES.iter().find(|route| route.path == path)
    }
}

fn nothing() -> Fields {
    &[]
}

fn header() -> Fields {
    &[(1, "cluster_id", Integer), (2, "member_id", Integer), (3, "revision", Integer), (4, "raft_term", Integer)]
}

fn only_header() -> Fields {
    &[(1, "header", Kind::Message(header))]
}

fn key_value() -> Fields {
    &[
        (1, "key", Bytes),
        (2, "create_revision", Integer),
        (3, "mod_revision", Integer),
        (4, "version", Integer),
        (5, "value", Bytes),
        (6, "lease", Integer),
    ]
}

fn range() -> Fields {
    &[
        (1, "key", Bytes),
        (2, "range_end", Bytes),
        (3, "limit", Integer),
        (4, "revision", Integer),
        (5, "sort_order", Enum(&["NONE", "ASCEND", "DESCEND"])),
        (6, "sort_target", Enum(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"])),
        (7, "serializable", Bool),
        (8, "keys_only", Bool),
        (9, "count_only", Bool),
        (10, "min_mod_revision", Integer),
        (11, "max_mod_revision", Integer),
        (12, "min_create_revision", Integer),
        (13, "max_create_revision", Integer),
    ]
}

fn range_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "kvs", Kind::Message(key_value)), (3, "more", Bool), (4, "count", Integer)]
}

fn put() -> Fields {
    &[
        (1, "key", Bytes),
        (2, "value", Bytes),
        (3, "lease", Integer),
        (4, "prev_kv", Bool),
        (5, "ignore_value", Bool),
        (6, "ignore_lease", Bool),
    ]
}

fn with_previous() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "prev_kv", Kind::Message(key_value))]
}

fn delete() -> Fields {
    &[(1, "key", Bytes), (2, "range_end", Bytes), (3, "prev_kv", Bool)]
}

fn delete_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "deleted", Integer), (3, "prev_kvs", Kind::Message(key_value))]
}

fn compare() -> Fields {
    &[
        (1, "result", Enum(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])),
        (2, "target", Enum(&["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])),
        (3, "key", Bytes),
        (4, "version", Integer),
        (5, "create_revision", Integer),
        (6, "mod_revision", Integer),
        (7, "value", Bytes),
        (8, "lease", Integer),
        (64, "range_end", Bytes),
    ]
}

fn operation() -> Fields {
    &[
        (1, "request_range", Kind::Message(range)),
        (2, "request_put", Kind::Message(put)),
        (3, "request_delete_range", Kind::Message(delete)),
        (4, "request_txn", Kind::Message(txn)),
    ]
}

fn operation_response() -> Fields {
    &[
        (1, "response_range", Kind::Message(range_response)),
        (2, "response_put", Kind::Message(with_previous)),
        (3, "response_delete_range", Kind::Message(delete_response)),
        (4, "response_txn", Kind::Message(txn_response)),
    ]
}

fn txn() -> Fields {
    &[(1, "compare", Kind::Message(compare)), (2, "success", Kind::Message(operation)), (3, "failure", Kind::Message(operation))]
}

fn txn_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "succeeded", Bool), (3, "responses", Kind::Message(operation_response))]
}

fn compaction() -> Fields {
    &[(1, "revision", Integer), (2, "physical", Bool)]
}

fn grant() -> Fields {
    &[(1, "TTL", Integer), (2, "ID", Integer)]
}

fn lease() -> Fields {
    &[(1, "ID", Integer), (2, "keys", Bool)]
}

fn lease_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "ID", Integer), (3, "TTL", Integer), (4, "grantedTTL", Integer), (5, "keys", Bytes)]
}

fn leases_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "leases", Kind::Message(lease))]
}

fn watch() -> Fields {
    &[
        (1, "create_request", Kind::Message(create_watch)),
        (2, "cancel_request", Kind::Message(cancel_watch)),
        (3, "progress_request", Kind::Message(nothing)),
    ]
}

fn create_watch() -> Fields {
    &[
        (1, "key", Bytes),
        (2, "range_end", Bytes),
        (3, "start_revision", Integer),
        (4, "progress_notify", Bool),
        (5, "filters", Enum(&["NOPUT", "NODELETE"])),
        (6, "prev_kv", Bool),
        (7, "watch_id", Integer),
        (8, "fragment", Bool),
    ]
}

fn cancel_watch() -> Fields {
    &[(1, "watch_id", Integer)]
}

fn watch_response() -> Fields {
    &[
        (1, "header", Kind::Message(header)),
        (2, "watch_id", Integer),
        (3, "created", Bool),
        (4, "canceled", Bool),
        (5, "compact_revision", Integer),
        (6, "cancel_reason", Text),
        (7, "fragment", Bool),
        (11, "events", Kind::Message(event)),
    ]
}

fn event() -> Fields {
    &[(1, "type", Enum(&["PUT", "DELETE"])), (2, "kv", Kind::Message(key_value)), (3, "prev_kv", Kind::Message(key_value))]
}

fn candidacy() -> Fields {
    &[(1, "name", Bytes), (2, "lease", Integer), (3, "value", Bytes)]
}

fn lock_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "key", Bytes)]
}

fn unlock() -> Fields {
    &[(1, "key", Bytes)]
}

fn leader_key() -> Fields {
    &[(1, "name", Bytes), (2, "key", Bytes), (3, "rev", Integer), (4, "lease", Integer)]
}

fn campaign_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "leader", Kind::Message(leader_key))]
}

fn proclaim() -> Fields {
    &[(1, "leader", Kind::Message(leader_key)), (2, "value", Bytes)]
}

fn leader_response() -> Fields {
    &[(1, "header", Kind::Message(header)), (2, "kv", Kind::Message(key_value))]
}
