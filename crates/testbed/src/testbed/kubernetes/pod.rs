//! What the API server reports about a pod.

use std::net::IpAddr;

use serde_json::Value;
use ticketcd_base::printable;
use ticketcd_history::driver::DriverIndex;

use super::manifests::{DRIVER, ROLE_LABEL};
use super::object;

/// Why a container waits for its image. The kubelet tries again.
const PULL_FAILURES: [&str; 2] = ["ErrImagePull", "ImagePullBackOff"];

/// Why a container waits, where waiting longer does not help.
const IMAGE_FAILURES: [&str; 2] = ["ErrImageNeverPull", "InvalidImageName"];
const START_FAILURES: [&str; 3] = ["CreateContainerConfigError", "CreateContainerError", "RunContainerError"];

/// A pod, as it was when it was listed. Texts of it are safe to print.
#[derive(Clone, Debug)]
pub struct Pod(Value);

/// Why a pod does not run.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum StartFailure {
    /// The scheduler's reason; a node may still be added, or a volume bound.
    Unschedulable(String),
    NotPulled {
        image: String,
        reason: String,
        is_retried: bool,
    },
    NotStarted(String),
}

impl Pod {
    pub(super) fn new(object: Value) -> Self {
        Self(object)
    }

    pub(super) fn object(&self) -> &Value {
        &self.0
    }

    fn text(&self, pointer: &str) -> &str {
        object::text(&self.0, pointer)
    }

    fn list(&self, pointer: &str) -> &[Value] {
        object::list(&self.0, pointer)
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
        object::is_deleted(&self.0)
    }

    /// `coordinator`, `m1` or `d1`, for a pod of a run.
    pub fn role(&self) -> String {
        let metadata = &self.0["metadata"];
        let role = metadata["labels"][ROLE_LABEL].as_str().unwrap_or_default();
        let index = metadata["annotations"]["batch.kubernetes.io/job-completion-index"].as_str().and_then(|index| index.parse().ok());
        index.filter(|_| role == DRIVER).map_or_else(|| role.to_owned(), |position| DriverIndex { position }.name())
    }

    pub(super) fn is_ready(&self) -> bool {
        self.address().is_some() && self.condition("Ready", "True").is_some()
    }

    pub(super) fn is_owned_by(&self, owner: &Value) -> bool {
        self.list("/metadata/ownerReferences").iter().any(|reference| reference["uid"] == owner["metadata"]["uid"])
    }

    /// The exit code of a container that has ended. A sidecar may keep the pod running after that.
    pub(super) fn exit_code(&self, container: &str) -> Option<i64> {
        self.containers().find(|status| status["name"] == container)?["state"]["terminated"]["exitCode"].as_i64()
    }

    pub(super) fn start_failure(&self) -> Option<StartFailure> {
        if let Some(disruption) = self.disruption() {
            return Some(StartFailure::NotStarted(disruption));
        }
        let unscheduled = self.condition("PodScheduled", "False").map(|condition| StartFailure::Unschedulable(explanation(condition)));
        let refused = (self.text("/status/phase") == "Failed").then(|| StartFailure::NotStarted(explanation(&self.0["status"])));
        unscheduled.or_else(|| self.containers().find_map(container_start_failure)).or(refused)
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

fn container_start_failure(container: &Value) -> Option<StartFailure> {
    let waiting = &container["state"]["waiting"];
    let terminated = &container["state"]["terminated"];
    match waiting["reason"].as_str() {
        Some(reason) if PULL_FAILURES.contains(&reason) || IMAGE_FAILURES.contains(&reason) => {
            let image = printable::cell(container["image"].as_str().unwrap_or_default());
            Some(StartFailure::NotPulled { image, reason: explanation(waiting), is_retried: PULL_FAILURES.contains(&reason) })
        }
        Some(reason) if START_FAILURES.contains(&reason) => Some(StartFailure::NotStarted(explanation(waiting))),
        _ => terminated["exitCode"].as_i64().filter(|code| *code != 0).map(|_| StartFailure::NotStarted(explanation(terminated))),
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
}
