//! Whether Kubernetes would bring the members of an existing cluster back, judged from one listing of its objects.

use serde_json::Value;

use super::super::KubernetesError;
use super::super::object::{count, is_deleted, is_observed, list, name, selects, text};
use super::super::pod::Pod;
use super::storage;
use crate::testbed::error::hazard::Hazard;

/// The objects that decide what happens after a member's pod is deleted.
#[derive(Debug)]
pub struct Survey {
    /// The names of the members' pods when the run began.
    pub(super) members: Vec<String>,
    pub(super) pods: Vec<Pod>,
    /// The StatefulSets, claims, disruption budgets and Services of the namespace, and the pods' nodes if the user may read them.
    pub(super) objects: Vec<Value>,
}

/// Members that are down, and those about to be.
#[derive(Default)]
struct Outage<'a> {
    down: Vec<&'a str>,
    /// Those of them that the run did not delete.
    unexplained: Vec<&'a str>,
    deletions: usize,
}

impl Survey {
    /// Checks before a run that any members, this many at once, would come back.
    pub fn check_plan(&self, deletions: usize) -> Result<(), KubernetesError> {
        let down: Vec<&str> = self.unready().collect();
        let outage = Outage { unexplained: down.clone(), down, deletions };
        self.pods.iter().try_for_each(|pod| self.check(pod, &outage).map_err(|hazard| rejection(pod.name(), hazard)))
    }

    /// Whether the cluster would recover from the deletion of a majority.
    pub fn survives_quorum_loss(&self) -> bool {
        let outage = Outage { deletions: self.members.len() / 2 + 1, ..Outage::default() };
        self.pods.iter().all(|pod| self.check(pod, &outage).is_ok())
    }

    /// Checks that a pod may be deleted now, and returns it. `deleted` are the members that the run has taken down, and `silent` those
    /// that do not respond: the API server may still report both as ready.
    pub(super) fn check_deletion(&self, target: &str, deleted: &[&str], silent: &[String]) -> Result<&Pod, KubernetesError> {
        let is_member = self.members.iter().any(|member| member == target);
        let pod = self.pod(target).filter(|pod| is_member && pod.address().is_some());
        let pod = pod.ok_or_else(|| rejection(target, Hazard::NotAMember))?;
        let mut down: Vec<&str> = self.unready().chain(deleted.iter().copied()).chain(silent.iter().map(String::as_str)).collect();
        down.retain(|member| *member != target);
        down.sort_unstable();
        down.dedup();
        let unexplained = down.iter().copied().filter(|member| !deleted.contains(member)).collect();
        self.check(pod, &Outage { down, unexplained, deletions: 1 }).map_err(|hazard| rejection(target, hazard))?;
        Ok(pod)
    }

    fn pod(&self, name: &str) -> Option<&Pod> {
        self.pods.iter().find(|pod| pod.name() == name)
    }

    fn unready(&self) -> impl Iterator<Item = &str> {
        self.members.iter().map(String::as_str).filter(|member| !self.pod(member).is_some_and(Pod::is_ready))
    }

    fn all(&self, kind: &'static str) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(move |object| object["kind"] == kind)
    }

    fn find(&self, kind: &'static str, wanted: &str) -> Option<&Value> {
        self.all(kind).find(|object| name(object) == wanted)
    }

    fn check(&self, pod: &Pod, outage: &Outage<'_>) -> Result<(), Hazard> {
        let set = self.stateful_set(pod)?;
        self.check_replacement(pod, set)?;
        for claim in storage::claims(pod.object(), self.members.len() > 1)? {
            if !self.find("PersistentVolumeClaim", claim).is_some_and(outlives_pod) {
                return Err(Hazard::ClaimNotRetained(claim.to_owned()));
            }
        }
        if outage.deletions == 0 {
            return Ok(());
        }
        self.check_quorum(set, outage)?;
        check_order(pod, set, outage)?;
        let covers_pod = |budget: &&Value| selects(&budget["spec"]["selector"], &pod.object()["metadata"]["labels"]);
        self.all("PodDisruptionBudget").filter(covers_pod).try_for_each(|budget| self.check_budget(budget, outage))
    }

    /// The StatefulSet whose replicas are exactly the members. Otherwise the size of a quorum is not known.
    fn stateful_set(&self, pod: &Pod) -> Result<&Value, Hazard> {
        let set = self.all("StatefulSet").find(|set| pod.is_owned_by(set)).ok_or(Hazard::NoStatefulSet)?;
        let replicas = count(set, "/spec/replicas");
        if replicas != self.members.len() || !self.pods.iter().all(|pod| pod.is_owned_by(set)) {
            return Err(Hazard::NotAllReplicas { set: name(set).to_owned(), replicas, selected: self.members.len() });
        }
        Ok(set)
    }

    /// Whether an identical pod would follow it.
    fn check_replacement(&self, pod: &Pod, set: &Value) -> Result<(), Hazard> {
        if is_deleted(set) {
            return Err(Hazard::StatefulSetDeleted(name(set).to_owned()));
        }
        if !is_observed(set) || text(set, "/status/updateRevision") != text(pod.object(), "/metadata/labels/controller-revision-hash") {
            return Err(Hazard::UpdatePending(name(set).to_owned()));
        }
        if self.find("Node", pod.node()).is_some_and(|node| node["spec"]["unschedulable"] == true) {
            return Err(Hazard::NodeCordoned(pod.node().to_owned()));
        }
        let finalizer = list(pod.object(), "/metadata/finalizers").iter().find_map(Value::as_str);
        finalizer.map_or(Ok(()), |finalizer| Err(Hazard::Finalizer(finalizer.to_owned())))
    }

    /// etcd's `/health` and `/readyz` need a quorum. Without one no pod is ready, so nothing may wait for readiness.
    fn check_quorum(&self, set: &Value, outage: &Outage<'_>) -> Result<(), Hazard> {
        let members = self.members.len();
        let tolerated = members.saturating_sub(1) / 2;
        let down = members.min(outage.down.len() + outage.deletions);
        if down <= tolerated || members == 1 {
            return Ok(());
        }
        // Once the run has taken the quorum, the remaining members are unready because of that.
        let deleted = outage.down.len() - outage.unexplained.len();
        if let Some(member) = outage.unexplained.first().filter(|_| deleted <= tolerated) {
            return Err(Hazard::AlreadyDown((*member).to_owned()));
        }
        if text(set, "/spec/podManagementPolicy") != "Parallel" {
            return Err(Hazard::OrderedReady { set: name(set).to_owned(), down, members });
        }
        let hides_unready =
            |service: &&Value| service["spec"]["clusterIP"] == "None" && service["spec"]["publishNotReadyAddresses"] != true;
        let service = self.find("Service", text(set, "/spec/serviceName")).filter(hides_unready);
        service.map_or(Ok(()), |service| Err(Hazard::UnreadyNotPublished(name(service).to_owned())))
    }

    /// Unlike an eviction, a deletion bypasses budgets. A budget's status also lags behind the run's own deletions.
    fn check_budget(&self, budget: &Value, outage: &Outage<'_>) -> Result<(), Hazard> {
        let covered = count(budget, "/status/expectedPods").max(self.members.len());
        let healthy = count(budget, "/status/currentHealthy").min(covered.saturating_sub(outage.down.len()));
        let required = count(budget, "/status/desiredHealthy");
        if is_observed(budget) && healthy >= required + outage.deletions {
            return Ok(());
        }
        Err(Hazard::Budget { budget: name(budget).to_owned(), required, left: healthy.saturating_sub(outage.deletions) })
    }
}

/// Unless its policy is `Parallel`, a StatefulSet creates no pod while one with a lower ordinal is unready. A pod that the run has
/// deleted comes back first; one that is down for another reason may never be ready.
fn check_order(pod: &Pod, set: &Value, outage: &Outage<'_>) -> Result<(), Hazard> {
    if text(set, "/spec/podManagementPolicy") == "Parallel" {
        return Ok(());
    }
    // The pods of a StatefulSet differ only in the ordinal at the end of their names.
    let earlier = outage.unexplained.iter().find(|other| (other.len(), **other) < (pod.name().len(), pod.name()));
    earlier.map_or(Ok(()), |earlier| Err(Hazard::EarlierPodDown { set: name(set).to_owned(), earlier: (*earlier).to_owned() }))
}

/// A claim that is being deleted lasts only while a pod uses it, and a retention policy deletes a claim by making its pod the owner.
fn outlives_pod(claim: &Value) -> bool {
    let is_owned_by_pod = list(claim, "/metadata/ownerReferences").iter().any(|owner| owner["kind"] == "Pod");
    text(claim, "/status/phase") == "Bound" && !is_deleted(claim) && !is_owned_by_pod
}

fn rejection(pod: &str, hazard: Hazard) -> KubernetesError {
    KubernetesError::UnsafeDeletion { pod: pod.to_owned(), hazard }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SET: usize = 0;
    const CLAIM: usize = 1;

    fn pod(name: &str, is_ready: bool) -> Pod {
        Pod::new(json!({
            "metadata": { "name": name, "labels": { "controller-revision-hash": "r1" }, "ownerReferences": [{ "uid": "set" }] },
            "spec": {
                "nodeName": "node",
                "containers": [{ "command": ["etcd", "--data-dir=/data"], "volumeMounts": [{ "name": "data", "mountPath": "/data" }] }],
                "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": "data" } }],
            },
            "status": {
                "phase": "Running", "podIP": "127.0.0.1",
                "conditions": [{ "type": "Ready", "status": if is_ready { "True" } else { "False" } }],
            },
        }))
    }

    /// Healthy members named `e0`, `e1`, …
    fn survey(members: usize, policy: &str) -> Survey {
        let set = json!({
            "kind": "StatefulSet",
            "metadata": { "name": "etcd", "uid": "set" },
            "spec": { "replicas": members, "podManagementPolicy": policy, "serviceName": "peers" },
            "status": { "updateRevision": "r1" },
        });
        let claim = json!({ "kind": "PersistentVolumeClaim", "metadata": { "name": "data" }, "status": { "phase": "Bound" } });
        let members: Vec<String> = (0..members).map(|ordinal| format!("e{ordinal}")).collect();
        Survey { pods: members.iter().map(|name| pod(name, true)).collect(), members, objects: vec![set, claim] }
    }

    #[track_caller]
    fn assert_rejected<T: std::fmt::Debug>(checked: Result<T, KubernetesError>, cause: &str) {
        let error = checked.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }

    #[test]
    fn only_a_parallel_stateful_set_or_a_single_member_may_lose_its_quorum() {
        for (members, most) in [(1, 1), (2, 0), (3, 1), (5, 2)] {
            let ordered = survey(members, "OrderedReady");
            ordered.check_plan(most).unwrap();
            assert_eq!(ordered.survives_quorum_loss(), members == 1);
            survey(members, "Parallel").check_plan(members).unwrap();
        }
        assert_rejected(survey(3, "OrderedReady").check_plan(2), "2 of 3 members would be down at once");
        let mut hidden = survey(3, "Parallel");
        hidden.objects.push(json!({ "kind": "Service", "metadata": { "name": "peers" }, "spec": { "clusterIP": "None" } }));
        hidden.check_plan(1).unwrap();
        assert_rejected(hidden.check_plan(2), "lacks publishNotReadyAddresses");
    }

    #[test]
    fn members_that_are_down_count_against_a_deletion() {
        let ordered = survey(3, "OrderedReady");
        ordered.check_deletion("e0", &[], &["e0".to_owned()]).unwrap();
        assert_rejected(ordered.check_deletion("e0", &["e1"], &[]), "OrderedReady");
        assert_rejected(ordered.check_deletion("web", &[], &[]), "not a running member");
        let mut parallel = survey(3, "Parallel");
        assert_rejected(parallel.check_deletion("e0", &[], &["e2".to_owned()]), "e2 is down already");
        parallel.pods[2] = pod("e2", false);
        assert_rejected(parallel.check_plan(1), "e2 is down already");
        parallel.pods.pop();
        assert_rejected(parallel.check_deletion("e0", &[], &[]), "e2 is down already");
        parallel.check_deletion("e0", &["e2"], &[]).unwrap();
        // The run's deletions took the quorum, which makes e4 unready.
        let mut five = survey(5, "Parallel");
        five.pods[4] = pod("e4", false);
        five.check_deletion("e3", &["e0", "e1", "e2"], &[]).unwrap();
        assert_rejected(five.check_deletion("e3", &["e0"], &[]), "e4 is down already");
    }

    #[test]
    fn an_ordered_stateful_set_would_not_replace_a_pod_behind_one_that_is_down() {
        let with_unready = |members, policy, ordinal: usize| {
            let mut survey = survey(members, policy);
            survey.pods[ordinal] = pod(&format!("e{ordinal}"), false);
            survey
        };
        assert_rejected(with_unready(5, "OrderedReady", 0).check_deletion("e3", &[], &[]), "no replacement until e0 is ready");
        assert_rejected(with_unready(5, "OrderedReady", 0).check_plan(1), "no replacement until e0 is ready");
        assert_rejected(survey(5, "OrderedReady").check_deletion("e3", &[], &["e1".to_owned()]), "until e1 is ready");
        assert_rejected(with_unready(11, "OrderedReady", 9).check_deletion("e10", &[], &[]), "until e9 is ready");
        with_unready(5, "OrderedReady", 4).check_deletion("e3", &[], &[]).unwrap();
        with_unready(5, "OrderedReady", 0).check_deletion("e3", &["e0"], &[]).unwrap();
        with_unready(5, "Parallel", 0).check_deletion("e3", &[], &[]).unwrap();
    }

    #[test]
    fn a_disruption_budget_holds_even_while_its_status_lags() {
        let mut survey = survey(3, "Parallel");
        let status = json!({ "expectedPods": 3, "currentHealthy": 3, "desiredHealthy": 2 });
        survey
            .objects
            .push(json!({ "kind": "PodDisruptionBudget", "metadata": { "name": "b" }, "spec": { "selector": {} }, "status": status }));
        survey.check_plan(1).unwrap();
        assert!(!survey.survives_quorum_loss());
        assert_rejected(survey.check_deletion("e0", &["e1"], &[]), "PodDisruptionBudget b requires 2 healthy pods, and 1 would be left");
    }

    #[test]
    fn a_pod_whose_replacement_or_claim_is_in_doubt_is_not_deleted() {
        for (object, section, field, value, cause) in [
            (SET, "metadata", "uid", json!("other"), "does not belong to a StatefulSet"),
            (SET, "spec", "replicas", json!(2), "not exactly the 2 replicas"),
            (SET, "metadata", "deletionTimestamp", json!("now"), "StatefulSet etcd is being deleted"),
            (SET, "metadata", "generation", json!(2), "newer template"),
            (SET, "status", "updateRevision", json!("r2"), "newer template"),
            (CLAIM, "metadata", "deletionTimestamp", json!("now"), "its claim data"),
            (CLAIM, "metadata", "ownerReferences", json!([{ "kind": "Pod" }]), "its claim data"),
            (CLAIM, "status", "phase", json!("Lost"), "its claim data"),
        ] {
            let mut survey = survey(3, "Parallel");
            survey.objects[object][section][field] = value;
            assert_rejected(survey.check_plan(0), cause);
            assert_rejected(survey.check_deletion("e1", &[], &[]), cause);
        }
        let mut cordoned = survey(3, "Parallel");
        cordoned.objects.push(json!({ "kind": "Node", "metadata": { "name": "node" }, "spec": { "unschedulable": true } }));
        assert_rejected(cordoned.check_plan(1), "cordoned");
    }
}
