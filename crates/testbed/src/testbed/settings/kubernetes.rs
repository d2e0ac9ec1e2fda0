//! How a scenario says where on Kubernetes it runs, and in which pods.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pod::PodSettings;
use crate::settings::problem::{Checked, Problem, between, span};
use crate::settings::units::Span;

/// The longest that a pod may wait for a node or an image: all pods must run within five minutes.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// The pods of a run, for the backend `"kubernetes"`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Kubernetes {
    /// Context of the kubeconfig; by default its current one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// Namespace of all pods; by default that of the context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Image that has this version of `ticketcd` on its `PATH`; by default the variable TICKETCD_IMAGE.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ticketcd_image: Option<String>,
    /// Secret with the credentials of the registry that has the images.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_pull_secret: Option<String>,
    /// CPU request and limit of each member, as a Kubernetes quantity: `"2"`, `"500m"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_cpu: Option<String>,
    /// Memory request and limit of each member: `"8Gi"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_memory: Option<String>,
    /// CPU request and limit of the coordinator and of each driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_cpu: Option<String>,
    /// Memory request and limit of the coordinator and of each driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_memory: Option<String>,
    /// Storage class of the members' volumes, which are deleted with their pods; by default their data is on the node's disk (`emptyDir`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class: Option<String>,
    /// Size of each member's volume of `storage_class`.
    pub storage_size: String,
    /// How long a pod may be unschedulable. An autoscaler needs minutes.
    pub schedule_timeout: Span,
    /// How long the pull of an image may keep failing. The kubelet retries after about 10 s and 30 s.
    pub pull_timeout: Span,
    /// Settings that are merged into every pod of the run.
    #[serde(skip_serializing_if = "PodSettings::is_default")]
    pub pod: PodSettings,
    /// Label selector of the pods of an existing etcd cluster, which is used instead of starting one: `"app=etcd"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Client port of the pods of `selector`.
    pub port: u16,
    /// Secret with the credentials for an existing cluster. It is mounted into the pods of the load, and never leaves Kubernetes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The keys of `secret`. Those that it lacks are not used.
    pub secret_keys: SecretKeys,
}

/// The keys of a Secret with credentials for etcd.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SecretKeys {
    /// CA certificate that signed the members' certificates.
    pub cacert: String,
    /// Client certificate.
    pub cert: String,
    /// Key of the client certificate.
    pub key: String,
    /// Password of `cluster.external.user`.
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
