//! How a scenario says where on Kubernetes it runs, and in which pods.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::{Checked, Problem, between, span};
use ticketcd_base::settings::units::Span;

use super::pod::{PodSettings, RoleSettings};

/// The longest that a pod may wait for a node or an image: all pods must run within five minutes.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// Settings for the pods that a run uses with the `"kubernetes"` backend.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Kubernetes {
    /// The kubeconfig context. The default is the current context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// The namespace for all pods. The default is the context's namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// An image with this version of `ticketcd` on its `PATH`. The default is the value of the `TICKETCD_IMAGE` environment variable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ticketcd_image: Option<String>,
    /// The Secret that holds the credentials for the image registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_pull_secret: Option<String>,
    /// CPU request and limit for each member, as a Kubernetes quantity such as `"2"` or `"500m"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_cpu: Option<String>,
    /// Memory request and limit for each member, such as `"8Gi"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_memory: Option<String>,
    /// CPU request and limit for the coordinator and for each driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_cpu: Option<String>,
    /// Memory request and limit for the coordinator and for each driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_memory: Option<String>,
    /// Storage class for the members' volumes, which are deleted with their pods. By default, members keep their data on the node's disk
    /// (`emptyDir`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class: Option<String>,
    /// Size of each member's volume when `storage_class` is set.
    pub storage_size: String,
    /// How long a pod may stay unschedulable. Allow several minutes if you rely on an autoscaler.
    pub schedule_timeout: Span,
    /// How long an image pull may keep failing. The kubelet retries after about 10 s and 30 s.
    pub pull_timeout: Span,
    /// Settings that are merged into every pod of the run.
    #[serde(skip_serializing_if = "PodSettings::is_default")]
    pub pod: PodSettings,
    /// Nodes and resources for the members.
    #[serde(skip_serializing_if = "RoleSettings::is_default")]
    pub members: RoleSettings,
    /// Nodes and resources for the drivers.
    #[serde(skip_serializing_if = "RoleSettings::is_default")]
    pub drivers: RoleSettings,
    /// Nodes and resources for the coordinator.
    #[serde(skip_serializing_if = "RoleSettings::is_default")]
    pub coordinator: RoleSettings,
    /// Require every member to have a node or a zone of its own. By default, members only prefer different nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub one_member_per: Option<Domain>,
    /// Require the coordinator and the drivers to run on other nodes than the members. By default, they only prefer that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub separate_load: bool,
    /// Label selector for the pods of an existing etcd cluster, such as `"app=etcd"`. The run uses that cluster instead of starting one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The client port of the pods that `selector` matches.
    pub port: u16,
    /// The Secret that holds the credentials for an existing cluster. It is mounted into the load's pods and never leaves Kubernetes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The names of the keys in `secret`. Any that the Secret does not contain are ignored.
    pub secret_keys: SecretKeys,
}

/// What members must not share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Domain {
    /// A node.
    Node,
    /// A zone, which is the node label `topology.kubernetes.io/zone`.
    Zone,
}

impl Domain {
    /// The node label that has its name.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Node => "kubernetes.io/hostname",
            Self::Zone => "topology.kubernetes.io/zone",
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Zone => "zone",
        }
    }
}

/// The keys under which a Secret stores the etcd credentials.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SecretKeys {
    /// CA certificate that signed the members' certificates.
    pub cacert: String,
    /// Client certificate.
    pub cert: String,
    /// Private key for the client certificate.
    pub key: String,
    /// Password for `cluster.external.user`.
    pub password: String,
}

impl Default for SecretKeys {
    fn default() -> Self {
        Self { cacert: "ca.crt".to_owned(), cert: "tls.crt".to_owned(), key: "tls.key".to_owned(), password: "password".to_owned() }
    }
}

impl Default for Kubernetes {
    fn default() -> Self {
        Self {
            context: None,
            namespace: None,
            ticketcd_image: None,
            image_pull_secret: None,
            member_cpu: None,
            member_memory: None,
            load_cpu: None,
            load_memory: None,
            storage_class: None,
            storage_size: "8Gi".to_owned(),
            schedule_timeout: Span::seconds(20),
            pull_timeout: Span::seconds(60),
            pod: PodSettings::default(),
            members: RoleSettings::default(),
            drivers: RoleSettings::default(),
            coordinator: RoleSettings::default(),
            one_member_per: None,
            separate_load: false,
            selector: None,
            port: 2379,
            secret: None,
            secret_keys: SecretKeys::default(),
        }
    }
}

impl Kubernetes {
    /// Whether the settings make sense. The API server checks names and quantities.
    pub(super) fn check(&self) -> Checked {
        let path = |name: &str| format!("cluster.kubernetes.{name}");
        // An empty selector matches every pod, and an empty context is the current one: neither is what an unset variable meant.
        let named = [
            ("context", &self.context),
            ("namespace", &self.namespace),
            ("ticketcd_image", &self.ticketcd_image),
            ("selector", &self.selector),
            ("secret", &self.secret),
            ("storage_class", &self.storage_class),
        ];
        if let Some((name, _)) = named.iter().find(|(_, value)| value.as_ref().is_some_and(|value| value.trim().is_empty())) {
            return Err(Problem::new(path(name), "is empty").help("give it a value, or omit it"));
        }
        between(&path("port"), self.port.into(), 1, u16::MAX.into())?;
        span(&path("schedule_timeout"), self.schedule_timeout, TIMEOUT_MAX)?;
        span(&path("pull_timeout"), self.pull_timeout, TIMEOUT_MAX)?;
        self.pod.check()
    }
}
