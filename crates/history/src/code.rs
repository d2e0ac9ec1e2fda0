//! The code of a failed call.

/// Defines [`Code`] with the name of each variant as its recorded name.
macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// A gRPC status code, or a client's reason to end a call without one. Histories and results store its [name](Self::name).
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($(#[$doc])* $name,)+
        }

        impl Code {
            const ALL: &[Self] = &[$(Self::$name),+];

            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }
        }
    };
}

// The names are part of the file format. gRPC's codes come first, in the order of their numbers.
codes! {
    Ok,
    Cancelled,
    Unknown,
    InvalidArgument,
    DeadlineExceeded,
    NotFound,
    AlreadyExists,
    PermissionDenied,
    ResourceExhausted,
    FailedPrecondition,
    Aborted,
    OutOfRange,
    Unimplemented,
    Internal,
    Unavailable,
    DataLoss,
    Unauthenticated,
    /// The client stopped waiting for the response.
    Timeout,
    /// The protocol does not allow the response.
    Malformed,
    /// A client with failover found no member ready, and sent nothing.
    NoMember,
    /// The client library failed.
    Client,
    /// ticketcd did not send a write, because a member's database was too near its quota.
    NearQuota,
    /// ticketcd did not send a write, because its earlier writes were not known to be committed.
    Unconfirmed,
}

impl Code {
    /// `None` for any other name: an imported history may contain anything.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// The code with this number in gRPC, which treats an undefined number as `Unknown`.
    pub fn from_number(number: i32) -> Self {
        let grpc = &Self::ALL[..=Self::Unauthenticated as usize];
        usize::try_from(number).ok().and_then(|index| grpc.get(index)).copied().unwrap_or(Self::Unknown)
    }

    /// Whether the client or the server ran out of time.
    pub fn is_timeout(self) -> bool {
        matches!(self, Self::Timeout | Self::DeadlineExceeded)
    }

    /// Whether the next attempt may succeed. A member that shuts down cancels its requests.
    pub fn is_transient(self) -> bool {
        matches!(self, Self::Unavailable | Self::Cancelled | Self::DeadlineExceeded)
    }

    /// Whether the user or the request was rejected, so that another member would reject it too.
    pub fn is_refusal(self) -> bool {
        matches!(self, Self::PermissionDenied | Self::Unauthenticated | Self::InvalidArgument)
    }
}
