//! The flags and the environment that a member is started with.

use std::path::Path;
use std::process::Command;

use itertools::Itertools as _;
use ticketcd_base::terminal::announce_once;

use super::Cluster;
use crate::release::RestoredMember;
use crate::release::Version;
use crate::release::flags::translate;

/// With one of these, Go sends a member's requests to its peers through a proxy, even those for a Unix socket.
pub(super) const PROXY_VARIABLES: [&str; 6] = ["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"];

/// Variables that etcd reads and that stand for no flag.
const NO_FLAGS: [&str; 2] = ["ETCD_VERIFY", "ETCD_UNSUPPORTED_ARCH"];

/// Removes the variables of the user's environment that members must not get. etcd takes every flag from the environment too, and the
/// user's own settings are not meant for these members.
pub(super) fn withhold_variables(member: &mut Command) {
    let is_withheld = |name: &str| PROXY_VARIABLES.contains(&name) || is_flag_variable(name);
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_withheld(&name.to_string_lossy())) {
        member.env_remove(name);
    }
}

fn is_flag_variable(name: &str) -> bool {
    name.starts_with("ETCD_") && !NO_FLAGS.contains(&name)
}

/// Tells the user which of etcd's variables have no effect. It leaves out their values, which may be secret.
pub(super) fn announce_withheld_variables() {
    let names = std::env::vars_os().filter(|(_, value)| !value.is_empty()).filter_map(|(name, _)| name.into_string().ok());
    let names = names.filter(|name| is_flag_variable(name)).sorted().join(", ");
    if !names.is_empty() {
        announce_once(&format!(
            "note: the members do not get {names} from your environment; to tune them, use --etcd-flag or --etcd-config"
        ));
    }
}

/// What the flags of a member depend on, besides its release.
#[derive(Clone)]
pub(super) struct Setting {
    pub(super) name: String,
    /// Where it keeps its data.
    pub(super) data_directory: &'static str,
    /// Where it listens for other members.
    pub(super) listen_peer_url: String,
    pub(super) listen_client_url: String,
    /// The URL other members know it by.
    pub(super) peer_url: String,
    /// The URL clients know it by.
    pub(super) client_url: String,
    /// Name and peer URL of every member.
    pub(super) members: Vec<(String, String)>,
    /// Whether it is added to a cluster that exists.
    pub(super) joins: bool,
    /// The flags for TLS and for JWT tokens, if it has them.
    pub(super) security: Vec<String>,
    /// Its timeouts, and the user's own flags. These come last, and etcd lets the last one win.
    pub(super) cluster: Cluster,
}

impl Setting {
    /// Every member with its URL, as `--initial-cluster` takes them.
    pub(super) fn initial_cluster(&self) -> String {
        let members: Vec<String> = self.members.iter().map(|(name, url)| format!("{name}={url}")).collect();
        members.join(",")
    }

    /// What `etcdutl` needs to know to restore the member that runs in this directory.
    pub(super) fn to_restore(&self, directory: &Path) -> RestoredMember {
        RestoredMember {
            name: self.name.clone(),
            peer_url: self.peer_url.clone(),
            cluster: self.initial_cluster(),
            data_directory: directory.join(self.data_directory),
        }
    }
}

/// The flags for a release. Those of the harness are the same for etcd 3.4 to 3.7, and the user's are called as the release calls them.
pub(super) fn arguments(setting: &Setting, release: &Version) -> Vec<String> {
    let mut arguments = vec![
        format!("--name={}", setting.name),
        format!("--data-dir={}", setting.data_directory),
        format!("--listen-peer-urls={}", setting.listen_peer_url),
        format!("--listen-client-urls={}", setting.listen_client_url),
        format!("--initial-advertise-peer-urls={}", setting.peer_url),
        format!("--advertise-client-urls={}", setting.client_url),
        format!("--initial-cluster={}", setting.initial_cluster()),
        "--initial-cluster-token=ticketcd".to_owned(),
        format!("--initial-cluster-state={}", if setting.joins { "existing" } else { "new" }),
        format!("--election-timeout={}", setting.cluster.election_timeout.0.as_millis()),
        format!("--heartbeat-interval={}", setting.cluster.heartbeat_interval.0.as_millis()),
        // JSON lines on standard error, which is the member's log file; 3.4 writes plain text by default.
        "--logger=zap".to_owned(),
        "--log-outputs=stderr".to_owned(),
        // `exec` and `verify` switch the JSON gateway on where they need it.
        "--enable-grpc-gateway=false".to_owned(),
    ];
    arguments.extend_from_slice(&setting.security);
    arguments.extend(translate(&setting.cluster.flags, release));
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_knows_all_by_their_proxies_and_the_users_flags_come_last() {
        let members = vec![("m1".to_owned(), "http://127.0.0.1:1".to_owned()), ("m2".to_owned(), "http://127.0.0.1:2".to_owned())];
        let setting = Setting {
            name: "m2".to_owned(),
            data_directory: "data",
            listen_peer_url: "unix://peer:1".to_owned(),
            listen_client_url: "unix://client:1".to_owned(),
            peer_url: "http://127.0.0.1:2".to_owned(),
            client_url: "http://127.0.0.1:3".to_owned(),
            members,
            joins: false,
            security: Vec::new(),
            cluster: Cluster { flags: vec!["--compaction-batch-limit=10".to_owned()], ..Cluster::default() },
        };
        let arguments = arguments(&setting, &Version::new(3, 5, 30));
        assert!(arguments.contains(&"--initial-cluster=m1=http://127.0.0.1:1,m2=http://127.0.0.1:2".to_owned()));
        assert!(arguments.contains(&"--initial-advertise-peer-urls=http://127.0.0.1:2".to_owned()));
        assert!(arguments.contains(&"--election-timeout=1000".to_owned()));
        assert_eq!(arguments.last().unwrap(), "--experimental-compaction-batch-limit=10");
    }
}
