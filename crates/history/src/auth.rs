//! etcd's auth service, as requests and responses. Passwords and tokens are not recorded.

use serde::{Deserialize, Serialize};

use crate::Blob;
use crate::coding::recorded;

/// The name of a client without a token.
pub const ANONYMOUS: &str = "";

/// A request to the auth service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthRequest {
    /// Authentication is required from now on.
    Enable,
    /// Authentication is no longer required.
    Disable,
    /// Whether authentication is required.
    Status,
    /// A token is requested. For [`ANONYMOUS`] that fails, and marks a client whose further requests have no token.
    Authenticate { user: String },
    /// A user without a password has a certificate.
    UserAdd { user: String, no_password: bool },
    /// The roles of a user.
    UserGet { user: String },
    /// The names of all users.
    UserList,
    /// A user is removed.
    UserDelete { user: String },
    /// A user gets another password.
    UserChangePassword { user: String },
    /// A user is given a role.
    UserGrantRole { user: String, role: String },
    /// A role is taken from a user.
    UserRevokeRole { user: String, role: String },
    /// A new role, without permissions.
    RoleAdd { role: String },
    /// The permissions of a role.
    RoleGet { role: String },
    /// All roles.
    RoleList,
    /// A role is removed.
    RoleDelete { role: String },
    /// A role is given a permission.
    RoleGrantPermission { role: String, permission: Permission },
    /// A permission is taken from a role.
    RoleRevokePermission { role: String, key: Blob, range_end: Blob },
    /// A token is requested with a password that the user never had.
    WrongPassword { user: String },
}

recorded!(enum AuthRequest {
    0 => Enable, 1 => Disable, 2 => Status, 3 => Authenticate { user }, 4 => UserAdd { user, no_password }, 5 => UserGet { user },
    6 => UserList, 7 => UserDelete { user }, 8 => UserChangePassword { user }, 9 => UserGrantRole { user, role },
    10 => UserRevokeRole { user, role }, 11 => RoleAdd { role }, 12 => RoleGet { role }, 13 => RoleList, 14 => RoleDelete { role },
    15 => RoleGrantPermission { role, permission }, 16 => RoleRevokePermission { role, key, range_end }, 17 => WrongPassword { user },
});

impl AuthRequest {
    /// Whether it changes what a user may do.
    pub fn changes_roles(&self) -> bool {
        matches!(
            self,
            Self::UserDelete { .. }
                | Self::UserGrantRole { .. }
                | Self::UserRevokeRole { .. }
                | Self::RoleDelete { .. }
                | Self::RoleGrantPermission { .. }
                | Self::RoleRevokePermission { .. }
        )
    }

    /// Whether only a user with the role `root` may send it. Any user may inspect itself and its own roles.
    pub fn needs_root(&self) -> bool {
        !matches!(self, Self::Status | Self::Authenticate { .. } | Self::WrongPassword { .. } | Self::UserGet { .. } | Self::RoleGet { .. })
    }
}

/// What a role may do with the keys in `[key, range_end)`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    pub access: Access,
    /// First key.
    pub key: Blob,
    /// First key behind the range; empty for a single key.
    pub range_end: Blob,
}

recorded!(Permission { access, key, range_end });

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    #[default]
    Read,
    Write,
    ReadWrite,
}

recorded!(number Access { 0 => Read, 1 => Write, 2 => ReadWrite });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthResponse {
    /// To a request that changes something.
    Done,
    /// Whether authentication is required, and the revision of the auth store.
    Status { enabled: bool, auth_revision: u64 },
    /// Users or roles.
    Names(Vec<String>),
    /// The permissions of a role.
    Permissions(Vec<Permission>),
}

recorded!(enum AuthResponse { 0 => Done, 1 => Status { enabled, auth_revision }, 2 => Names(value), 3 => Permissions(value) });
