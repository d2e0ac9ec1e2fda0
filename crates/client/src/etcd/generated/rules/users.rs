//! The rules of the auth service. Every request is sent as `root`, because the workload `auth` tests what other users may do.

use std::collections::BTreeSet;

use super::keys::{has_key, is_empty_range};
use super::{Model, Rule, Success};
use crate::etcd::generated::request::{Fields as _, Request};
use crate::etcd::generated::state::Permission;

/// The name of the user, and of the role, that may do everything.
pub(in crate::etcd::generated) const ROOT: &str = "root";

/// The longest key of etcd's database.
pub(super) const NAME_BYTES_MAX: usize = 32_768;
/// bcrypt rejects or truncates a longer password, depending on its version.
const PASSWORD_BYTES_MAX: usize = 72;

pub(super) enum Password {
    /// The user was added with `no_password`.
    None,
    Plain(String),
}

/// The password that a request sets, unless etcd leaves open what becomes of it.
fn plain_password(request: &Request) -> Option<String> {
    let password = request.text("password");
    let is_plain = (1..=PASSWORD_BYTES_MAX).contains(&password.len()) && !password.contains('\0');
    (is_plain && request.text("hashedPassword").is_empty()).then_some(password)
}

fn wants_no_password(request: &Request) -> bool {
    request.nested("options").is_some_and(|options| options.flag("no_password"))
}

fn new_name(name: &str, exists: bool) -> Rule {
    Rule::unless(&[(name.is_empty(), "the name is empty"), (exists, "the name is taken")]).unspecified_if(name.len() > NAME_BYTES_MAX)
}

impl Model {
    pub(super) fn user_rule(&self, request: &Request) -> Option<Rule> {
        let auth = &self.state.auth;
        let user = |field| Rule::unless(&[(!auth.users.contains_key(&request.text(field)), "the user does not exist")]);
        let role = |field| Rule::unless(&[(!auth.roles.contains_key(&request.text(field)), "the role does not exist")]);
        let is_root = |field| request.text(field) == ROOT;
        let keeps_root = |harms_root: bool| {
            Rule::unless(&[(harms_root && auth.is_enabled, "root is needed while authentication is enabled")]).disruptive_if(harms_root)
        };
        Some(match request.method() {
            "AuthEnable" | "AuthDisable" | "AuthStatus" | "UserList" | "RoleList" => Rule::Valid,
            "Authenticate" => {
                let password = match self.passwords.get(&request.text("name")) {
                    Some(Password::Plain(known)) => Rule::unless(&[(*known != request.text("password"), "the password is wrong")]),
                    Some(Password::None) => Rule::Invalid("the user has no password"),
                    None => Rule::Unspecified,
                };
                Rule::unless(&[(!auth.is_enabled, "authentication is not enabled")]).and(user("name")).and(password)
            }
            "UserAdd" => {
                let name = request.text("name");
                new_name(&name, auth.users.contains_key(&name))
                    .unspecified_if(!wants_no_password(request) && plain_password(request).is_none())
            }
            "UserGet" => user("name"),
            "UserDelete" => user("name").and(keeps_root(is_root("name"))),
            "UserChangePassword" => {
                let has_password = matches!(self.passwords.get(&request.text("name")), Some(Password::Plain(_)));
                user("name").unspecified_if(!has_password || plain_password(request).is_none()).disruptive_if(is_root("name"))
            }
            // The role `root` can be granted without being added.
            "UserGrantRole" => user("user").and(if is_root("role") { Rule::Valid } else { role("role") }),
            "UserRevokeRole" => {
                let is_granted = auth.users.get(&request.text("name")).is_some_and(|roles| roles.contains(&request.text("role")));
                Rule::unless(&[(!is_granted, "the user does not have the role")]).and(keeps_root(is_root("name") && is_root("role")))
            }
            "RoleAdd" => new_name(&request.text("name"), auth.roles.contains_key(&request.text("name"))),
            "RoleGet" if is_root("role") => Rule::Unspecified,
            "RoleGet" => role("role"),
            "RoleDelete" => role("role").and(keeps_root(is_root("role"))),
            "RoleGrantPermission" => {
                let Some(permission) = request.nested("perm") else { return Some(Rule::Invalid("it has no permission")) };
                let range = has_key(&permission).and(Rule::unless(&[(is_empty_range(&permission), "the range is empty")]));
                role("name").and(range).unspecified_if(permission.choice("permType").is_none())
            }
            "RoleRevokePermission" if is_root("role") => Rule::Unspecified,
            "RoleRevokePermission" => {
                let mut granted = auth.roles.get(&request.text("role")).into_iter().flatten();
                let is_granted = granted.any(|permission| permission.is_for(&request.bytes("key"), &request.bytes("range_end")));
                Rule::unless(&[(!is_granted, "the role does not have the permission")])
            }
            _ => return None,
        })
    }

    /// The logins that show whether a successful request has left the right passwords. The state does not show those.
    pub(in crate::etcd::generated) fn logins_after(&self, request: &Request) -> Vec<Request> {
        let is_concerned = |user: &str| match request.method() {
            "AuthEnable" => true,
            "UserAdd" | "UserChangePassword" => self.state.auth.is_enabled && request.text("name") == user,
            _ => false,
        };
        let login = |(user, password): (&String, &Password)| {
            let password = if let Password::Plain(password) = password { password.as_str() } else { "" };
            Request::new("Authenticate").with_text("name", user).with_text("password", password)
        };
        self.passwords.iter().filter(|(user, _)| is_concerned(user)).map(login).collect()
    }

    pub(super) fn change_users(&mut self, Success { request, found, .. }: &Success<'_>) {
        let auth = &mut self.state.auth;
        match request.method() {
            "AuthEnable" => auth.is_enabled = true,
            "AuthDisable" => auth.is_enabled = false,
            "UserAdd" => {
                let password = if wants_no_password(request) { Some(Password::None) } else { plain_password(request).map(Password::Plain) };
                self.passwords.extend(password.map(|password| (request.text("name"), password)));
                auth.users.insert(request.text("name"), BTreeSet::new());
            }
            "UserDelete" => {
                auth.users.remove(&request.text("name"));
            }
            "UserChangePassword" => {
                if let Some(Password::Plain(_)) = self.passwords.remove(&request.text("name")) {
                    self.passwords.extend(plain_password(request).map(|password| (request.text("name"), Password::Plain(password))));
                }
            }
            "UserGrantRole" => {
                auth.users.entry(request.text("user")).or_default().insert(request.text("role"));
            }
            "UserRevokeRole" => {
                auth.users.entry(request.text("name")).or_default().remove(&request.text("role"));
            }
            "RoleAdd" => {
                auth.roles.insert(request.text("name"), BTreeSet::new());
            }
            "RoleDelete" => {
                let role = request.text("role");
                auth.roles.remove(&role);
                for roles in auth.users.values_mut() {
                    roles.remove(&role);
                }
            }
            "RoleGrantPermission" => {
                let granted = request.nested("perm").as_ref().map(Permission::of);
                if let Some(granted) = granted.filter(|_| request.text("name") != ROOT) {
                    let permissions = auth.roles.entry(request.text("name")).or_default();
                    permissions.retain(|permission| !permission.is_for(&granted.key, &granted.range_end));
                    permissions.insert(granted);
                }
            }
            "RoleRevokePermission" => {
                let permissions = auth.roles.entry(request.text("role")).or_default();
                permissions.retain(|permission| !permission.is_for(&request.bytes("key"), &request.bytes("range_end")));
            }
            _ => return,
        }
        // etcd does not say which changes raise it, but it never falls.
        auth.revision = auth.revision.max(found.auth.revision);
    }
}
