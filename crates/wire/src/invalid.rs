//! Requests that no client library sends, because a field is missing or out of range. etcd must survive them, and change nothing.
//!
//! They are encoded field by field, because typed messages can't express all of them. The numbers are the field numbers in etcd's `rpc.proto`.

use prost::encoding;

use crate::Pending;
use crate::request::grpc_frame;
use crate::transport::Transport;

/// A value that none of etcd's enums has.
const UNKNOWN: i64 = 99;

pub struct InvalidRequest {
    /// Completes the phrase "sent after …".
    pub description: &'static str,
    method: &'static str,
    fields: Vec<u8>,
}

impl InvalidRequest {
    /// Sends the request, and waits for any response.
    pub fn send<'call>(&'call self, transport: &'call Transport) -> Pending<'call, ()> {
        let message = grpc_frame(|buffer| buffer.extend(&self.fields));
        Box::pin(async move { Ok(transport.call(self.method, message).await.map(drop)?) })
    }
}

/// All invalid requests. `name` must be the name of an existing role.
pub fn requests(name: &str) -> Vec<InvalidRequest> {
    let request = |description, method, fields: &[Vec<u8>]| InvalidRequest { description, method, fields: fields.concat() };
    let named = || bytes(1, name);
    // Sorting needs more than one key. The limit and `keys_only` keep the response small.
    let everything = || [bytes(1, [0]), bytes(2, [0]), number(3, 2), number(8, 1)].concat();
    let unknown_compare = [number(1, UNKNOWN), number(2, UNKNOWN), bytes(3, name)].concat();
    vec![
        request("a range with an unknown sort order", "/etcdserverpb.KV/Range", &[everything(), number(5, UNKNOWN)]),
        request("a range with an unknown sort target", "/etcdserverpb.KV/Range", &[everything(), number(5, 1), number(6, UNKNOWN)]),
        request("a range with a negative limit and revision", "/etcdserverpb.KV/Range", &[named(), number(3, -1), number(4, -1)]),
        request("a transaction with an empty operation", "/etcdserverpb.KV/Txn", &[bytes(2, "")]),
        request("a transaction with an unknown compare", "/etcdserverpb.KV/Txn", &[bytes(1, unknown_compare)]),
        request("a compaction at a negative revision", "/etcdserverpb.KV/Compact", &[number(1, -2)]),
        request("a lease with the largest possible TTL", "/etcdserverpb.Lease/LeaseGrant", &[number(1, i64::MAX)]),
        request("an unlock without a key", "/v3lockpb.Lock/Unlock", &[]),
        request("a proclamation without a leader", "/v3electionpb.Election/Proclaim", &[]),
        request("a resignation without a leader", "/v3electionpb.Election/Resign", &[]),
        request("an alarm without a type", "/etcdserverpb.Maintenance/Alarm", &[number(1, 1)]),
        request("a hash at a negative revision", "/etcdserverpb.Maintenance/HashKV", &[number(1, -1)]),
        request("a leadership transfer to nobody", "/etcdserverpb.Maintenance/MoveLeader", &[]),
        request("a downgrade to no version", "/etcdserverpb.Maintenance/Downgrade", &[]),
        request("a new member without a URL", "/etcdserverpb.Cluster/MemberAdd", &[]),
        request("a new member with an unknown URL scheme", "/etcdserverpb.Cluster/MemberAdd", &[bytes(1, "unknown://absent:1")]),
        request("a login without a name", "/etcdserverpb.Auth/Authenticate", &[]),
        request("a new user without a name", "/etcdserverpb.Auth/UserAdd", &[]),
        request("a new role without a name", "/etcdserverpb.Auth/RoleAdd", &[]),
        request("a grant without a permission", "/etcdserverpb.Auth/RoleGrantPermission", &[named()]),
    ]
}

fn number(field: u32, value: i64) -> Vec<u8> {
    let mut encoded = Vec::new();
    encoding::int64::encode(field, &value, &mut encoded);
    encoded
}

/// A string, or a nested message.
fn bytes(field: u32, value: impl Into<Vec<u8>>) -> Vec<u8> {
    let mut encoded = Vec::new();
    encoding::bytes::encode(field, &value.into(), &mut encoded);
    encoded
}
