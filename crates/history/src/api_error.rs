//! The errors that are part of etcd's API: the request and the state of the key space determine them, not the health of the cluster.

/// An error that a working etcd returns for a request that cannot be executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiError {
    /// The revision is below the last compaction.
    Compacted,
    /// The revision does not exist yet.
    FutureRevision,
    /// A put that keeps the value or the lease found no key.
    KeyNotFound,
    LeaseNotFound,
    LeaseExists,
    /// One branch of a transaction changes a key twice.
    DuplicateKey,
    EmptyKey,
    /// A put has a value, and is to keep the present one.
    ValueProvided,
    /// A put has a lease, and is to keep the present one.
    LeaseProvided,
}

impl ApiError {
    /// Its text in `api/v3rpc/rpctypes/error.go`. etcd's own client recognises errors by it: several share one gRPC code.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Compacted => "etcdserver: mvcc: required revision has been compacted",
            Self::FutureRevision => "etcdserver: mvcc: required revision is a future revision",
            Self::KeyNotFound => "etcdserver: key not found",
            Self::LeaseNotFound => "etcdserver: requested lease not found",
            Self::LeaseExists => "etcdserver: lease already exists",
            Self::DuplicateKey => "etcdserver: duplicate key given in txn request",
            Self::EmptyKey => "etcdserver: key is not provided",
            Self::ValueProvided => "etcdserver: value is provided",
            Self::LeaseProvided => "etcdserver: lease is provided",
        }
    }

    /// The message of `etcd-client` for a keep-alive of a lease that does not exist, to which etcd itself responds with a TTL of 0.
    pub const LEASE_GONE: &str = "lease not found";
}
