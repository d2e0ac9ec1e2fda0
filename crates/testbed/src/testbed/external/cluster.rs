//! An external cluster that was looked at before a run: its members respond, and the run may do what it needs.

use std::any::Any;
use std::fs;
use std::io::BufReader;
use std::path::Path;
use std::sync::Arc;

use ticketcd_base::settings::limits::FILE_BYTES_MAX;
use ticketcd_client::etcd::known_members::KnownMembers;
use ticketcd_client::etcd::quorum::{QuorumGuard, UsedMember};
use ticketcd_client::etcd::{Client, ClientError, Security, variables};
use ticketcd_history::bounded;
use ticketcd_history::io_reason;
use ticketcd_history::left_out::LeftOutMember;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::secrets;
use ticketcd_history::store::CompatibleStore;
use ticketcd_model::Keyspace;
use tokio::runtime::Handle;

use super::discovery::{Addresses, Notice, TIMEOUT, discover};
use super::leftovers::{self, Leftover, OpenRun, Registration};
use super::preflight::{self, FoundMember};
use super::{DEFAULT_PREFIX, External, ExternalError, capabilities, store};
use crate::release::{self, Version};
use crate::testbed::{Cluster, Prepared, TestbedError};

/// An existing cluster.
#[derive(Clone, Debug)]
pub(super) struct ExternalCluster {
    id: u64,
    pub(super) members: Vec<FoundMember>,
    notices: Vec<Notice>,
    left_out: Vec<LeftOutMember>,
    compatible: Option<CompatibleStore>,
    /// Without `known_members`, for what any member may do.
    pub(super) security: Security,
    known_members: KnownMembers,
}

/// Looks at the cluster that the settings name. It blocks, on a thread where that is allowed.
pub(in crate::testbed) fn prepare(cluster: &Cluster, addresses: Addresses) -> Result<Prepared, TestbedError> {
    // The settings were checked: they are there.
    let settings = cluster.external.clone().unwrap_or_default();
    let found = Handle::current().block_on(ExternalCluster::find(&settings, addresses))?;
    let versions: Vec<Version> = found.members.iter().filter_map(|member| member.version.parse().ok()).collect();
    // Members may differ in their versions during an upgrade: the oldest one counts, because it has the most bugs.
    let oldest = versions.iter().min();
    let etcd = EtcdInfo {
        known_bad: oldest.filter(|_| found.compatible.is_none()).and_then(release::known_bad),
        compatible: found.compatible.clone(),
        version: oldest.map(ToString::to_string).unwrap_or_default(),
        ..EtcdInfo::default()
    };
    let capabilities = capabilities(&settings, &found.members);
    // The members as they were found, in place of the endpoints that led there.
    let external = Some(External { endpoints: found.endpoints(), ..settings });
    let cluster = Cluster { members: u8::try_from(found.members.len()).unwrap_or(u8::MAX), external, ..cluster.clone() };
    Ok(Prepared { cluster, capabilities, etcd, versions, source: Arc::new(found) })
}

impl ExternalCluster {
    async fn find(settings: &External, addresses: Addresses) -> Result<Self, ExternalError> {
        let security = security(settings)?;
        let endpoints = settings.endpoints().map_err(|error| ExternalError(error.to_string()))?;
        let discovered = discover(&endpoints, addresses, &security, &security.readable).await.inspect_err(|_| {
            // A member that does not respond may have been broken by an earlier run.
            leftovers::broken_at(&endpoints).iter().for_each(|leftover| tracing::warn!("{leftover}"));
        })?;
        let mut members = preflight::describe(&discovered.used).await?;
        for member in &mut members {
            member.quota_bytes = member.quota_bytes.into_iter().chain(settings.quota_bytes()).min();
        }
        let id = discovered.used.first().map_or(0, |used| used.client.cluster_id());
        let compatible = store::identify(&discovered.used, &security.readable).await;
        Ok(Self {
            id,
            members,
            notices: discovered.notices,
            left_out: discovered.left_out,
            compatible,
            security,
            known_members: discovered.known_members,
        })
    }

    /// For clients whose responses are evidence about one member.
    pub(super) fn identifying_security(&self) -> Security {
        Security { known_members: self.known_members.clone(), ..self.security.clone() }
    }

    fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| member.endpoint.to_string()).collect()
    }

    /// A guard with connections of its own. A store without Raft, whose servers have no ids, has no quorum to guard.
    pub(super) async fn quorum_guard(&self) -> Result<Option<Arc<QuorumGuard>>, ClientError> {
        if self.members.iter().all(|member| member.id == 0) {
            return Ok(None);
        }
        let mut used = Vec::new();
        for member in &self.members {
            let client = Client::connect_lazily(&member.endpoint, &self.identifying_security()).await?;
            used.push(UsedMember { client, id: member.gateway.is_none().then_some(member.id) });
        }
        Ok(Some(QuorumGuard::new(used)))
    }

    /// A client of its first member.
    async fn client(&self) -> Result<Client, ClientError> {
        // Without an endpoint that responds there is no such cluster.
        Client::connect(&self.members[0].endpoint, &self.security, 1).await
    }
}

/// What concerns a cluster that exists already. One that the run starts is empty, and nothing of it is left.
impl Prepared {
    fn existing(&self) -> Option<&ExternalCluster> {
        (self.source.wrapped().unwrap_or(&*self.source) as &dyn Any).downcast_ref()
    }

    /// The members that exist already; none where the run starts them.
    pub fn found(&self) -> &[FoundMember] {
        self.existing().map_or(&[], |cluster| &cluster.members)
    }

    /// The other members of a cluster that exists already, which the run does not use directly.
    pub fn left_out(&self) -> &[LeftOutMember] {
        self.existing().map_or(&[], |cluster| &cluster.left_out)
    }

    /// What is worth knowing about the addresses of a cluster that exists already.
    pub fn notices(&self) -> &[Notice] {
        self.existing().map_or(&[], |cluster| &cluster.notices)
    }

    /// What guards the quorum of a cluster that exists already. The started testbed has a guard of its own.
    pub async fn quorum_guard(&self) -> Result<Option<Arc<QuorumGuard>>, TestbedError> {
        let Some(cluster) = self.existing() else { return Ok(None) };
        Ok(cluster.quorum_guard().await?)
    }

    /// Whether each endpoint that was named is one voting member, and the cluster lists no other.
    pub(in crate::testbed) fn names_exactly_the_members(&self) -> bool {
        self.notices().iter().all(|notice| matches!(notice, Notice::Learner { .. }))
    }

    /// Whether the keys of the run are removed at its end: where the cluster outlives it.
    pub fn removes_keys(&self) -> bool {
        self.cluster.exists() && !self.cluster.external.as_ref().is_some_and(External::keeps_keys)
    }

    /// A client of each member that exists already.
    pub async fn existing_clients(&self) -> Result<Vec<Client>, TestbedError> {
        let Some(cluster) = self.existing() else { return Ok(Vec::new()) };
        let mut clients = Vec::new();
        for member in &cluster.members {
            clients.push(Client::connect(&member.endpoint, &cluster.security, 1).await?);
        }
        Ok(clients)
    }

    /// The settings of a cluster that exists already, with the endpoints of the members that were found.
    pub fn external(&self) -> Option<&External> {
        self.cluster.external.as_ref()
    }

    /// Whether the run may read and write its keys, and there are none yet.
    ///
    /// # Errors
    /// When it may not, or there are.
    pub async fn check_keys(&self, keys: &Keyspace) -> Result<(), TestbedError> {
        let Some(cluster) = self.existing() else { return Ok(()) };
        let user = cluster.security.user.as_ref().map(|(name, _)| name.as_str());
        let reason = match (preflight::keys_below(&cluster.client().await?, keys, user).await?, keys.prefix()) {
            (0, _) => return Ok(()),
            (count, "") => {
                format!("this cluster has keys already ({count}), and with an empty prefix a run cannot tell its own from those of others")
            }
            (count, prefix) => format!("the prefix {prefix:?} has keys already ({count})"),
        };
        Err(ExternalError(format!("{reason}: omit --prefix, so that the run has a dedicated prefix")).into())
    }

    /// Finds out how the responses of a store that is not etcd differ, with a key of the run that is deleted again. Nothing is sent to etcd.
    ///
    /// # Errors
    /// When the store does not support the requests of a Kubernetes API server.
    pub async fn try_writes(&mut self, keys: &Keyspace) -> Result<(), TestbedError> {
        let Some(cluster) = self.existing().filter(|cluster| cluster.compatible.is_some()) else { return Ok(()) };
        let mut others = Vec::new();
        for member in &cluster.members[1..] {
            others.push(Client::connect(&member.endpoint, &cluster.security, 1).await?);
        }
        let lacks = store::try_writes(&cluster.client().await?, &others, &keys.meta("probe")).await?;
        self.etcd.compatible.get_or_insert_default().lacks.extend(lacks);
        Ok(())
    }

    /// What runs that have ended left on a cluster that exists already.
    pub async fn leftovers(&self) -> Vec<Leftover> {
        let Some(cluster) = self.existing() else { return Vec::new() };
        let Ok(client) = cluster.client().await else { return Vec::new() };
        // Its first response tells which cluster it is.
        let _ = client.status(TIMEOUT).await;
        leftovers::of_everyone(&client).await
    }

    /// Writes down that a run goes on, until it has removed everything, where something of it may outlive it.
    pub fn register(&self, run_tag: &str, keys: &Keyspace, directory: &Path) -> Option<Registration> {
        let cluster = self.existing()?;
        let (prefix, directory) = (keys.prefix().to_owned(), directory.to_owned());
        let clean_command = self.external().and_then(|external| external.clean_command(&prefix));
        let open = OpenRun {
            cluster: cluster.id,
            endpoints: cluster.endpoints(),
            prefix,
            directory,
            removes_keys: self.removes_keys(),
            clean_command,
        };
        // Without that, nobody finds out later.
        open.register(run_tag).inspect_err(|error| tracing::debug!("the run is not registered: {error}")).ok()
    }

    /// How many writes a second a cluster that exists already takes from this many clients, about. Nothing is written.
    pub async fn write_rate(&self, keys: &Keyspace, clients: u32) -> Result<f64, TestbedError> {
        let Some(cluster) = self.existing() else { return Ok(0.0) };
        Ok(preflight::write_rate(&cluster.client().await?, keys, clients).await)
    }
}

fn security(settings: &External) -> Result<Security, ExternalError> {
    let password = settings.user.as_ref().map(|user| password(user, settings.password_file.as_deref())).transpose()?;
    Ok(Security {
        ca_certificate: settings.cacert.clone(),
        certificate: settings.cert.clone(),
        key: settings.key.clone(),
        skip_verification: settings.insecure_skip_tls_verify,
        server_name: settings.server_name.clone(),
        user: settings.user.clone().zip(password),
        readable: settings.prefix.clone().unwrap_or_else(|| DEFAULT_PREFIX.to_owned()),
        known_members: KnownMembers::default(),
    })
}

/// The password: from the first line of a file, or from the environment. It is never an argument and never in a record.
///
/// # Errors
/// When the file cannot be read, or without a file when no variable has it.
pub fn password(user: &str, file: Option<&Path>) -> Result<String, ExternalError> {
    let Some(path) = file else {
        // As for `etcdctl`: alone, or behind the user's name and a colon.
        let behind_name = |variable: String| variable.split_once(':').filter(|(name, _)| *name == user).map(|(_, text)| text.to_owned());
        let password = variables::read(variables::PASSWORD).or_else(|| variables::read(variables::USER).and_then(behind_name));
        return password
            .ok_or_else(|| ExternalError(format!("no password for user {user:?}: set ETCDCTL_PASSWORD, or pass --password-file")));
    };
    let unreadable = |error| ExternalError(format!("cannot read {}: {}", path.display(), io_reason(&error)));
    let first = bounded::lines(BufReader::new(fs::File::open(path).map_err(unreadable)?), FILE_BYTES_MAX).next();
    let line = String::from_utf8(first.transpose().map_err(unreadable)?.unwrap_or_default());
    let line = line.map_err(|error| unreadable(std::io::Error::other(error)))?;
    let password = line.trim_end_matches('\r');
    secrets::add(variables::PASSWORD, password);
    Ok(password.to_owned())
}
