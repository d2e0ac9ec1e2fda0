//! How a scenario names a cluster that exists already, and what a run may do to it.

use std::path::{self, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::printable::shell;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::Bound;
use ticketcd_client::etcd::{Endpoint, EndpointError};

use super::hooks::{HookKind, Hooks};
use crate::testbed::capabilities::{Capabilities, Capability};

/// The prefix of every run that has none of its own.
pub(in crate::testbed) const DEFAULT_PREFIX: &str = "ticketcd/";

/// An existing cluster, for the `"external"` backend. A run writes only under its own prefix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct External {
    /// Client URLs, such as `"https://etcd-1.example:2379"`, in the order m1, m2, and so on. One URL is enough to discover the other
    /// members.
    pub endpoints: Vec<String>,
    /// Prefix for all of the run's keys, which are removed when the run ends. The default is `ticketcd/` followed by a name that is unique
    /// to the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// CA certificate that signed the members' certificates (PEM).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cacert: Option<PathBuf>,
    /// Client certificate (PEM).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert: Option<PathBuf>,
    /// Private key for the client certificate (PEM).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// Accept the members' certificates without verifying them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub insecure_skip_tls_verify: bool,
    /// The name to verify the members' certificates against. The default is the endpoint's host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
    /// The etcd user. The password is read from `password_file` or the `ETCDCTL_PASSWORD` environment variable, and is never written
    /// anywhere.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// A file whose first line is the password for `user`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// The cluster-wide operations that the run may perform. By default, none are allowed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<Maintenance>,
    /// The members' database quota, such as `"8GiB"`; a run and its clean-up stay below 90% of it. It is required if a member's quota cannot be read.
    /// A smaller quota that a member reports always takes precedence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<Bound>,
    /// Leave the run's keys in the cluster when the run ends. Its leases are still revoked, which removes the keys that are attached to them.
    pub keep_data: bool,
    /// Commands that ticketcd runs to inject and heal process faults.
    #[serde(skip_serializing_if = "Hooks::is_empty")]
    pub hooks: Hooks,
}

/// Maintenance that concerns every user of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Maintenance {
    /// Compact the history, which removes old revisions for every client.
    Compact,
    /// Defragment the members one at a time. A member does not respond while it is being defragmented, so the others must have a quorum.
    Defragment,
    /// Delete a member's pod for the `kill`, `terminate` and `restart` faults. Requires `cluster.kubernetes.selector`.
    #[serde(rename = "delete-pod")]
    DeletePod,
    /// Leave leases behind as fast as the load asks for. Other clients' leases may then expire many seconds late.
    Leases,
}

impl Maintenance {
    /// All of them, by their names.
    pub const ALL: [(&str, Self); 4] =
        [("compact", Self::Compact), ("defragment", Self::Defragment), ("delete-pod", Self::DeletePod), ("leases", Self::Leases)];
}

fn path(name: &str) -> String {
    format!("cluster.external.{name}")
}

/// A flag with an absolute path, so that the command works in any directory.
fn file_flag(name: &str, file: Option<&PathBuf>) -> Option<String> {
    let file = file?;
    Some(shell::option(name, &path::absolute(file).as_ref().unwrap_or(file).to_string_lossy()))
}

impl External {
    /// What may be done on the cluster, as far as that is known before it was looked at.
    pub(in crate::testbed) fn capabilities(&self) -> Capabilities {
        Capabilities {
            allowed: 0,
            // Its owner may have turned that off, which nobody can see from outside; etcd's default is assumed.
            syncs_writes: true,
            owns_key_space: false,
            collects_from_first_revision: false,
            restarts_for_audit: false,
            members_on_this_host: false,
            gateway: None,
        }
        .with(Capability::Kill, self.hooks.allow(HookKind::Kill))
        .with(Capability::Terminate, self.hooks.allow(HookKind::Terminate))
        .with(Capability::Pause, self.hooks.allow(HookKind::Pause))
        .with(Capability::Start, self.hooks.allow(HookKind::Start))
        .with(Capability::LoseQuorum, true)
        .with(Capability::ShapeClientLinks, true)
        // Tested by `external::a_cluster_that_does_not_fit_is_refused_with_the_reason_and_left_alone` in `tests/cluster`.
        .with(Capability::Compact, self.allow.contains(&Maintenance::Compact))
        .with(Capability::Defragment, self.allow.contains(&Maintenance::Defragment))
    }

    /// The endpoints.
    ///
    /// # Errors
    /// The first that cannot be read.
    pub(in crate::testbed) fn endpoints(&self) -> Result<Vec<Endpoint>, EndpointError> {
        let with_tls = self.cacert.is_some() || self.cert.is_some();
        Endpoint::list(&self.endpoints, with_tls)
    }

    /// The quota in bytes, if it is named as a size.
    pub fn quota_bytes(&self) -> Option<u64> {
        match self.quota? {
            Bound::Size(bytes) | Bound::Number(bytes) if bytes >= 1.0 => Some(bytes as u64),
            _ => None,
        }
    }

    /// The shell command that removes the keys and leases of a prefix from this cluster. The empty prefix has none. Unless there is a
    /// password file, the password comes from `ETCDCTL_PASSWORD`.
    pub fn clean_command(&self, prefix: &str) -> Option<String> {
        let mut words = vec!["ticketcd dataset clean".to_owned(), shell::option("prefix", prefix)];
        words.extend(self.connection_flags());
        words.extend(self.server_name.iter().map(|name| shell::option("server-name", name)));
        words.extend(file_flag("password-file", self.password_file.as_ref()));
        words.extend(self.quota.map(|quota| shell::option("quota", &quota.to_string())));
        (!prefix.is_empty()).then(|| words.join(" "))
    }

    /// `etcdctl` with the flags that reach this cluster, and with enough time for maintenance.
    pub fn etcdctl(&self) -> String {
        format!("etcdctl {} --command-timeout 5m", self.connection_flags().join(" "))
    }

    /// The flags that ticketcd and `etcdctl` have in common.
    fn connection_flags(&self) -> Vec<String> {
        let files = [("cacert", &self.cacert), ("cert", &self.cert), ("key", &self.key)];
        let mut words = vec![shell::option("endpoints", &self.endpoints.join(","))];
        words.extend(files.into_iter().filter_map(|(name, file)| file_flag(name, file.as_ref())));
        words.extend(self.insecure_skip_tls_verify.then(|| "--insecure-skip-tls-verify".to_owned()));
        words.extend(self.user.iter().map(|name| shell::option("user", name)));
        words
    }

    /// Whether the keys of a run stay.
    pub(in crate::testbed) fn keeps_keys(&self) -> bool {
        // Without a prefix nobody can tell the run's keys from others that were written meanwhile.
        self.keep_data || self.prefix.as_deref() == Some("")
    }

    /// Whether the settings make sense for this many members.
    pub(in crate::testbed) fn check(&self, members: u8) -> Checked {
        let endpoints = self.endpoints().map_err(|error| match error {
            EndpointError::Empty => Problem::new(path("endpoints"), "is empty")
                .help("list the client URL of each member: endpoints = [\"http://127.0.0.1:2379\"]"),
            error @ EndpointError::Unreadable { .. } => {
                let place = self.endpoints.iter().position(|text| Endpoint::list(&[text], false).is_err_and(|other| other == error));
                Problem::new(path(&place.map_or_else(|| "endpoints".to_owned(), |index| format!("endpoints.{index}"))), error.to_string())
            }
        })?;
        if endpoints.len() > usize::from(*limits::MEMBERS.end()) {
            return Err(Problem::new(path("endpoints"), format!("names more than {} members", limits::MEMBERS.end())));
        }
        if let Some(index) = (1..endpoints.len()).find(|&index| endpoints[..index].contains(&endpoints[index])) {
            return Err(Problem::new(path(&format!("endpoints.{index}")), "is there twice"));
        }
        if endpoints.len() != usize::from(members) {
            let count = endpoints.len();
            return Err(Problem::new("cluster.members", format!("is {members}, and cluster.external.endpoints names {count}"))
                .help(format!("set cluster.members = {count}")));
        }
        self.check_use()
    }

    /// Whether the settings but the endpoints make sense.
    pub(in crate::testbed) fn check_use(&self) -> Checked {
        if self.cert.is_some() != self.key.is_some() {
            return Err(Problem::new(path(if self.cert.is_some() { "cert" } else { "key" }), "needs both a certificate and its key")
                .help("a client certificate consists of cluster.external.cert and cluster.external.key"));
        }
        if self.user.is_none() && self.password_file.is_some() {
            return Err(Problem::new(path("password_file"), "is set without a user").help("set cluster.external.user"));
        }
        if self.user.as_deref().is_some_and(|user| user.contains(':')) {
            let help = "write only the user name; the password is read from cluster.external.password_file or ETCDCTL_PASSWORD";
            return Err(Problem::new(path("user"), "contains a password, which would be recorded").help(help));
        }
        if self.quota.is_some() && self.quota_bytes().is_none() {
            return Err(Problem::new(path("quota"), "is not a size").help("write the members' --quota-backend-bytes, such as \"8GiB\""));
        }
        self.hooks.check(&path("hooks"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(change: impl FnOnce(&mut External)) -> String {
        let mut external = External { endpoints: vec!["http://a:1".to_owned(), "b:2".to_owned()], ..External::default() };
        change(&mut external);
        external.check(2).unwrap_err().sentence()
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        assert_eq!(problem(|external| external.endpoints.clear()), "`cluster.external.endpoints`: is empty");
        assert_eq!(problem(|external| external.endpoints[1] = "http://a:1".to_owned()), "`cluster.external.endpoints.1`: is there twice");
        assert!(problem(|external| external.endpoints[1] = "ftp://a".to_owned()).starts_with("`cluster.external.endpoints.1`"));
        assert!(problem(|external| external.endpoints.push("c:3".to_owned())).starts_with("`cluster.members`: is 2"));
        assert!(problem(|external| external.user = Some("root:secret".to_owned())).contains("contains a password"));
        assert_eq!(
            problem(|external| external.cert = Some("c.pem".into())),
            "`cluster.external.cert`: needs both a certificate and its key"
        );
    }
}
