//! What the API server reports about a pod.

use std::net::IpAddr;

use serde_json::Value;
use ticketcd_history::driver::DriverIndex;

use super::manifests::{DRIVER, ROLE_LABEL};
use crate::printable;

/// Why a container waits, where waiting longer does not help.
const PULL_FAILURES: [&str; 4] = ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"];
const START_FAILURES: [&str; 3] = ["CreateContainerConfigError", "CreateContainerError", "RunContainerError"];

/// A pod, as it was when it was listed. Texts of it are safe to print.
#[derive(Clone, Debug)]
pub struct Pod(Value);

/// Why a pod does not run.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The scheduler's reason; a node may still be added, or a volume bound.
    Unschedulable(String),
    NotPulled {
        image: String,
        reason: String,
    },
    NotStarted(String),
}

impl Pod {
    pub(super) fn new(object: Value) -> Self {
        Self(object)
    }

    fn text(&self, pointer: &str) -> &str {
        self.0.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    fn list(&self, pointer: &str) -> &[Value] {
        self.0.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    fn condition(&self, kind: &str, status: &str) -> Option<&Value> {
        self.list("/status/conditions").iter().find(|condition| condition["type"] == kind && condition["status"] == status)
    }

    fn containers(&self) -> impl Iterator<Item = &Value> {
        self.list("/status/initContainerStatuses").iter().chain(self.list("/status/containerStatuses"))
    }

    pub fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    /// It tells a pod from the one of the same name that replaces it.
    pub fn uid(&self) -> &str {
        self.text("/metadata/uid")
    }

    pub fn node(&self) -> &str {
        self.text("/spec/nodeName")
    }

    /// Its address, while its containers run.
    pub fn address(&self) -> Option<IpAddr> {
        let is_running = self.text("/status/phase") == "Running" && !self.is_deleted();
        self.text("/status/podIP").parse().ok().filter(|_| is_running)
    }

    fn is_deleted(&self) -> bool {
        !self.text("/metadata/deletionTimestamp").is_empty()
    }

    /// `coordinator`, `m1` or `d1`, for a pod of a run.
    pub fn role(&self) -> String {
        let metadata = &self.0["metadata"];
        let role = metadata["labels"][ROLE_LABEL].as_str().unwrap_or_default();
        let index = metadata["annotations"]["batch.kubernetes.io/job-completion-index"].as_str().and_then(|index| index.parse().ok());
        index.filter(|_| role == DRIVER).map_or_else(|| role.to_owned(), |position| DriverIndex { position }.name())
    }

    /// Whether it comes back under its name and with its data when it is deleted.
    pub fn survives_deletion(&self) -> bool {
        let is_of_stateful_set = self.list("/metadata/ownerReferences").iter().any(|owner| owner["kind"] == "StatefulSet");
        let is_persistent = |volume: &Value| volume.get("persistentVolumeClaim").or(volume.get("hostPath")).is_some();
        is_of_stateful_set && self.list("/spec/volumes").iter().any(is_persistent)
    }

    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        if let Some(disruption) = self.disruption() {
            return Some(Obstacle::NotStarted(disruption));
        }
        let unscheduled = self.condition("PodScheduled", "False").map(|condition| Obstacle::Unschedulable(explanation(condition)));
        let refused = (self.text("/status/phase") == "Failed").then(|| Obstacle::NotStarted(explanation(&self.0["status"])));
        unscheduled.or_else(|| self.containers().find_map(container_obstacle)).or(refused)
    }

    /// How Kubernetes, or one of its users, has ended it or is ending it.
    pub(super) fn disruption(&self) -> Option<String> {
        if let Some(condition) = self.condition("DisruptionTarget", "True") {
            return Some(format!("it was evicted ({})", explanation(condition)));
        }
        if self.text("/status/reason") == "Evicted" {
            return Some(format!("it was evicted ({})", explanation(&self.0["status"])));
        }
        if self.containers().any(|container| container["state"]["terminated"]["reason"] == "OOMKilled") {
            return Some("it exceeded its memory limit (OOMKilled)".to_owned());
        }
        self.is_deleted().then(|| "it was deleted".to_owned())
    }
}

fn container_obstacle(container: &Value) -> Option<Obstacle> {
    let waiting = &container["state"]["waiting"];
    let terminated = &container["state"]["terminated"];
    match waiting["reason"].as_str() {
        Some(reason) if PULL_FAILURES.contains(&reason) => {
            let image = printable::cell(container["image"].as_str().unwrap_or_default());
            Some(Obstacle::NotPulled { image, reason: explanation(waiting) })
        }
        Some(reason) if START_FAILURES.contains(&reason) => Some(Obstacle::NotStarted(explanation(waiting))),
        _ => terminated["exitCode"].as_i64().filter(|code| *code != 0).map(|_| Obstacle::NotStarted(explanation(terminated))),
    }
}

/// A message of Kubernetes, to stand in a sentence. It is not cut: its cause comes last.
pub(super) fn clause(message: &str) -> String {
    printable::text(message.trim_end_matches('.')).into_owned()
}

/// The message of a condition or a state, else its reason.
fn explanation(state: &Value) -> String {
    let texts = ["message", "reason"].into_iter().filter_map(|field| state[field].as_str());
    texts.map(str::trim).find(|text| !text.is_empty()).map_or_else(|| "no reason is given".to_owned(), clause)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_kubelets_own_evictions_and_its_memory_limit_are_disruptions() {
        let evicted = Pod::new(json!({ "status": { "phase": "Failed", "reason": "Evicted", "message": "The node was low on memory." } }));
        assert_eq!(evicted.disruption().unwrap(), "it was evicted (The node was low on memory)");
        let ended = |reason: &str| {
            Pod::new(json!({ "status": { "containerStatuses": [{ "state": { "terminated": { "reason": reason, "exitCode": 137 } } }] } }))
        };
        assert!(ended("OOMKilled").disruption().unwrap().contains("memory limit"));
        assert_eq!(ended("Error").disruption(), None);
    }

    #[test]
    fn only_a_pod_of_a_stateful_set_with_a_lasting_volume_survives_its_deletion() {
        let survives = |owner: &str, volume: &str| {
            Pod::new(json!({ "metadata": { "ownerReferences": [{ "kind": owner }] }, "spec": { "volumes": [{ volume: {} }] } }))
                .survives_deletion()
        };
        assert!(survives("StatefulSet", "persistentVolumeClaim"));
        assert!(!survives("StatefulSet", "emptyDir"));
        assert!(!survives("ReplicaSet", "persistentVolumeClaim"));
    }
}
