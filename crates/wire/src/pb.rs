//! etcd's messages and gRPC methods. `build.rs` generates both from the files in `proto/`.

pub use self::messages::{etcdserverpb, mvccpb, v3electionpb, v3lockpb};

#[allow(clippy::all)]
mod messages {
    include!(concat!(env!("OUT_DIR"), "/messages.rs"));
}

// Defines the enum `Method`, which has a variant for each `rpc`, and the table `METHODS`, which is in the same order.
include!(concat!(env!("OUT_DIR"), "/schema.rs"));

impl Method {
    /// The method with this HTTP/2 path, if it is one that ticketcd records.
    pub fn from_path(path: &[u8]) -> Option<Self> {
        METHODS.iter().find(|schema| schema.path.as_bytes() == path).map(|schema| schema.method)
    }

    pub fn schema(self) -> &'static MethodSchema {
        &METHODS[self as usize]
    }
}

/// What the `.proto` files say about a method. The proxy needs the fields to read requests to etcd's JSON gateway.
pub struct MethodSchema {
    method: Method,
    /// For example, `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    pub request: &'static [Field],
    pub response: &'static [Field],
    pub streams_responses: bool,
}

pub struct Field {
    pub number: u32,
    pub name: &'static str,
    /// The name in lower camel case. JSON may use either name.
    pub json_name: &'static str,
    pub kind: FieldKind,
}

pub enum FieldKind {
    Integer,
    Bool,
    /// The name and the number of each value.
    Enum(&'static [(&'static str, u64)]),
    Bytes,
    Text,
    Message(&'static [Field]),
}
