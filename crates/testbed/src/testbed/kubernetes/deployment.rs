//! The objects of a run from their creation to their deletion, as the user's machine sees them. Everything here blocks.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};
use ticketcd_base::terminal::{Screen, note};
use tokio_util::sync::CancellationToken;

use super::kubectl::{Kubectl, Permission};
use super::manifests::{COORDINATOR, Manifests};
use super::pod::{Pod, StartFailure};
use super::{KubernetesError, START_TIMEOUT};

/// What every run needs. `deploy/kubernetes/role.yaml` grants it.
const PERMISSIONS: [Permission; 7] = [
    Permission { verb: "create", group: "batch", resource: "jobs" },
    Permission { verb: "delete", group: "batch", resource: "jobs" },
    Permission { verb: "create", group: "", resource: "pods" },
    Permission { verb: "list", group: "", resource: "pods" },
    // `kubectl exec` reads the pod first.
    Permission { verb: "get", group: "", resource: "pods" },
    Permission { verb: "create", group: "", resource: "pods/exec" },
    Permission { verb: "list", group: "", resource: "events" },
];

/// What the deletion of members needs besides: most of it to prove that they will come back.
const DELETION_PERMISSIONS: [Permission; 5] = [
    Permission { verb: "delete", group: "", resource: "pods" },
    Permission { verb: "list", group: "apps", resource: "statefulsets" },
    Permission { verb: "list", group: "", resource: "persistentvolumeclaims" },
    Permission { verb: "list", group: "policy", resource: "poddisruptionbudgets" },
    Permission { verb: "list", group: "", resource: "services" },
];

/// Pause between two looks at the pods.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// After so long, what is still awaited is named.
const PATIENCE: Duration = Duration::from_secs(20);

/// The objects of a run. Dropping it deletes them, unless they were [released](Self::release).
#[derive(Debug)]
pub struct Deployment {
    kubectl: Kubectl,
    manifests: Manifests,
    is_released: AtomicBool,
}

/// A pod of the run that something else has ended.
#[derive(Debug, Serialize, Deserialize)]
pub struct Disruption {
    pub role: String,
    pub detail: String,
}

impl Deployment {
    /// Whether the user may do all that a run does.
    pub fn check_permissions(kubectl: &Kubectl, deletes_pods: bool) -> Result<(), KubernetesError> {
        let needed: Vec<Permission> = PERMISSIONS.into_iter().chain(DELETION_PERMISSIONS.into_iter().filter(|_| deletes_pods)).collect();
        let missing = kubectl.missing(&needed)?;
        if missing.is_empty() {
            return Ok(());
        }
        let missing = missing.iter().map(|permission| format!("{} {}", permission.verb, permission.resource)).join(", ");
        Err(KubernetesError::Forbidden { namespace: kubectl.namespace.clone(), missing })
    }

    /// Creates the owner, and then what it owns.
    pub fn create(kubectl: Kubectl, manifests: Manifests) -> Result<Self, KubernetesError> {
        let owner = kubectl.create("create the coordinator's Job", &[manifests.owner()])?;
        let deployment = Self { kubectl, manifests, is_released: AtomicBool::new(false) };
        let owned = deployment.manifests.owned(owner.first().and_then(|job| job["metadata"]["uid"].as_str()).unwrap_or_default());
        if !owned.is_empty() {
            deployment.kubectl.create("create the pods of members and drivers", &owned)?;
        }
        Ok(deployment)
    }

    /// Waits until all pods run, and returns them: the coordinator, the members, the drivers.
    ///
    /// # Errors
    /// As soon as it is clear that one will not run.
    pub fn await_pods(&self, interrupted: &CancellationToken) -> Result<Vec<Pod>, KubernetesError> {
        let began = Instant::now();
        let roles = self.manifests.roles();
        let mut has_named_delay = false;
        let mut failing_pulls = HashMap::new();
        while !interrupted.is_cancelled() {
            let listed = self.kubectl.pods(&self.manifests.selector())?;
            let pods: Vec<Option<&Pod>> = roles.iter().map(|role| listed.iter().find(|pod| pod.role() == *role)).collect();
            let awaited = roles.iter().zip(&pods).filter(|(_, pod)| pod.and_then(Pod::address).is_none());
            let Some((role, pod)) = awaited.clone().next() else { return Ok(pods.into_iter().flatten().cloned().collect()) };
            let waited = began.elapsed();
            // The coordinator comes last, because it may only be waiting for a member.
            for (role, pod) in awaited.sorted_by_key(|(role, _)| *role == COORDINATOR) {
                self.check_progress(role, *pod, waited, &mut failing_pulls)?;
            }
            if waited > START_TIMEOUT {
                return Err(KubernetesError::NotStarted { role: role.clone(), reason: self.delay(*pod) });
            }
            if waited > PATIENCE && !std::mem::replace(&mut has_named_delay, true) {
                note(Screen::of_stderr().message(&format!("still waiting for the pod of {role}: {}", self.delay(*pod))));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(KubernetesError::Interrupted)
    }

    /// Whether a pod that does not run yet may still do so. `failing_pulls` has the time of the first failure, by role and image.
    fn check_progress(
        &self,
        role: &str,
        pod: Option<&Pod>,
        waited: Duration,
        failing_pulls: &mut HashMap<(String, String), Instant>,
    ) -> Result<(), KubernetesError> {
        let role = role.to_owned();
        let Some(pod) = pod else {
            // A quota or an admission policy rejects the pods of a Job silently.
            let rejection = (waited > PATIENCE).then(|| self.kubectl.last_warning(&self.manifests.job_of(&role))).flatten();
            return rejection.map_or(Ok(()), |reason| Err(KubernetesError::NotStarted { role, reason }));
        };
        match pod.start_failure() {
            Some(StartFailure::Unschedulable(reason)) if waited > self.manifests.settings.schedule_timeout.0 => {
                Err(KubernetesError::Unschedulable { constraints: self.manifests.constraints(&role), role, reason })
            }
            Some(StartFailure::NotPulled { image, reason, is_retried }) => {
                let since = failing_pulls.entry((role, image.clone())).or_insert_with(Instant::now);
                let may_succeed = is_retried && since.elapsed() < self.manifests.settings.pull_timeout.0;
                if may_succeed { Ok(()) } else { Err(KubernetesError::NotPulled { image, reason }) }
            }
            Some(StartFailure::NotStarted(reason)) => Err(KubernetesError::NotStarted { role, reason }),
            Some(StartFailure::Unschedulable(_)) | None => Ok(()),
        }
    }

    fn delay(&self, pod: Option<&Pod>) -> String {
        let Some(pod) = pod else { return "it was not created yet".to_owned() };
        self.kubectl.last_warning(pod.name()).unwrap_or_else(|| "its image is being pulled, or its volume attached".to_owned())
    }

    /// Those of the pods that ran which were evicted or deleted since.
    pub fn disruptions(&self, ran: &[Pod]) -> Result<Vec<Disruption>, KubernetesError> {
        let listed = self.kubectl.pods(&self.manifests.selector())?;
        let disruption = |pod: &Pod| {
            let now = listed.iter().find(|now| now.uid() == pod.uid());
            let detail = now.map_or_else(|| Some("it was evicted or deleted".to_owned()), Pod::disruption)?;
            Some(Disruption { role: pod.role(), detail })
        };
        Ok(ran.iter().filter_map(disruption).collect())
    }

    /// Waits until the coordinator's container has ended, and returns its exit code. `None` when its pod is gone, or the wait is over
    /// first. The API server may be unavailable meanwhile.
    pub fn await_coordinator(&self, timeout: Duration, interrupted: &CancellationToken) -> Option<i64> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Ok(pods) = self.kubectl.pods(&self.manifests.selector())
                && let Some(code) = pods.iter().find(|pod| pod.role() == COORDINATOR)?.exit_code(COORDINATOR)
            {
                return Some(code);
            }
            if interrupted.is_cancelled() || Instant::now() >= deadline {
                return None;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Leaves the objects to Kubernetes, which deletes them after the coordinator has ended.
    pub fn release(&self) {
        self.is_released.store(true, Ordering::Relaxed);
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        if *self.is_released.get_mut() {
            return;
        }
        if let Err(error) = self.kubectl.delete("job", &self.manifests.name, None) {
            tracing::warn!("{error}; Kubernetes deletes it when it has ended");
        }
    }
}
