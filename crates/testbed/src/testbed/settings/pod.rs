//! What a scenario adds to every pod that a run creates.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use ticketcd_base::settings::problem::{Checked, Problem};

/// Labels and annotations by which the run and the Job controller find the pods.
const RESERVED_PREFIXES: [&str; 2] = ["ticketcd/", "batch.kubernetes.io/"];
const RESERVED_KEYS: [&str; 4] = ["app.kubernetes.io/name", "app.kubernetes.io/component", "job-name", "controller-uid"];

/// Settings that are merged into every pod that the run creates: coordinator, members and drivers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PodSettings {
    /// Extra labels, such as one that a NetworkPolicy requires. You cannot override the run's own labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations, such as one that turns off a service mesh's sidecar.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Labels that a node must have, such as `{ "kubernetes.io/arch" = "amd64" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Node taints that the pods tolerate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// Resource requests and limits for every container. Specific settings such as `member_cpu` take precedence.
    #[serde(skip_serializing_if = "Resources::is_empty")]
    pub resources: Resources,
    /// Fields for the pod's `securityContext`, using their Kubernetes names, such as `{ runAsUser = 1000 }`. Each one overrides the value
    /// that ticketcd would set.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub security_context: BTreeMap<String, Value>,
    /// Default `runAsUser`, `runAsGroup` and `fsGroup` to 65532. Turn this off if your platform assigns these IDs, as OpenShift does.
    pub default_ids: bool,
    /// When to pull images. By default, Kubernetes decides based on the tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<PullPolicy>,
}

/// Where the pods of one role run, and with which resources. These settings are added to those in `pod`, and take precedence.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RoleSettings {
    /// Labels that a node must have, such as `{ pool = "etcd" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Node taints that these pods tolerate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// Resource requests and limits. They take precedence over `member_cpu`, `load_cpu` and the like too.
    #[serde(skip_serializing_if = "Resources::is_empty")]
    pub resources: Resources,
}

impl RoleSettings {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A toleration, as in Kubernetes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Toleration {
    /// The taint key to match. By default, all keys match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// `"Equal"` (the default) or `"Exists"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
    /// The taint value to match when the operator is `"Equal"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The taint effect to match, such as `"NoSchedule"`. By default, all effects match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effect: Option<String>,
}

/// Requests and limits. Each is a table from resource name to quantity, such as `{ ephemeral-storage = "20Gi" }`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Resources {
    /// The resources that each container requests.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<String, String>,
    /// The maximum resources that each container may use.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, String>,
}

/// The `imagePullPolicy` of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PullPolicy {
    /// Pull the image for every pod.
    Always,
    /// Pull the image only if the node does not have it.
    IfNotPresent,
    /// Never pull, so the node must already have the image.
    Never,
}

impl Resources {
    fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.limits.is_empty()
    }
}

impl Default for PodSettings {
    fn default() -> Self {
        Self {
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            resources: Resources::default(),
            security_context: BTreeMap::new(),
            default_ids: true,
            image_pull_policy: None,
        }
    }
}

impl PodSettings {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The API server checks the rest.
    pub(super) fn check(&self) -> Checked {
        let path = |name: &str| format!("cluster.kubernetes.pod.{name}");
        let is_reserved = |key: &&String| RESERVED_KEYS.contains(&key.as_str()) || RESERVED_PREFIXES.iter().any(|own| key.starts_with(own));
        for (name, entries) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            if let Some(key) = entries.keys().find(is_reserved) {
                return Err(
                    Problem::new(path(name), format!("contains {key}, which ticketcd uses to find the run's pods")).help("use another key")
                );
            }
        }
        match self.security_context.iter().find(|(_, value)| has_null(value)) {
            Some((field, _)) => Err(Problem::new(path("security_context"), format!("has a number in {field} that is not finite"))),
            None => Ok(()),
        }
    }
}

/// TOML's `nan` and `inf` are read as null, which cannot be written to the run's scenario file.
fn has_null(value: &Value) -> bool {
    match value {
        Value::Array(values) => values.iter().any(has_null),
        Value::Object(fields) => fields.values().any(has_null),
        value => value.is_null(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_labels_that_identify_the_pods_of_a_run_are_reserved() {
        let with_label = |key: &str| PodSettings { labels: [(key.to_owned(), "x".to_owned())].into(), ..PodSettings::default() }.check();
        assert!(with_label("app.kubernetes.io/part-of").is_ok());
        for key in ["ticketcd/run", "ticketcd/role", "app.kubernetes.io/name", "batch.kubernetes.io/controller-uid"] {
            assert!(with_label(key).unwrap_err().sentence().contains(key));
        }
    }
}
