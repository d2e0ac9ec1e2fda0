//! The objects of a run. Unless the settings change their security context, all meet the Pod Security level `restricted`.
//!
//! The coordinator's Job owns the others. It ends when the command disconnects, or at its deadline, and Kubernetes then deletes it with
//! all that it owns.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use ticketcd_history::MemberIndex;
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::run_info::PodInfo;

use super::KubernetesError;
use super::affinity::{self, Members};
use super::supervisor::{LOADER, PROGRAM};
use crate::testbed::Cluster;
use crate::testbed::settings::Kubernetes;
use crate::testbed::settings::pod::{Resources, RoleSettings};

/// Names the image of ticketcd where the settings do not.
pub const IMAGE_VARIABLE: &str = "TICKETCD_IMAGE";

/// The role of a pod, and the name of its container.
pub const COORDINATOR: &str = PodInfo::COORDINATOR;
pub(super) const DRIVER: &str = "driver";
/// What all members have in common, whose roles are their names.
pub(super) const MEMBER: &str = "member";

pub(super) const ROLE_LABEL: &str = "ticketcd/role";
pub(super) const RUN_LABEL: &str = "ticketcd/run";
pub(super) const COMPONENT_LABEL: &str = "app.kubernetes.io/component";

/// Where the coordinator and the drivers may write.
pub const WORK_DIRECTORY: &str = "/work";
/// Where they have the files of the Secret.
pub const SECRET_DIRECTORY: &str = "/secret";

const SUPERVISOR_DIRECTORY: &str = "/supervisor";
const DATA_VOLUME: &str = "/var/lib/etcd";
pub(super) const DATA_DIRECTORY: &str = "/var/lib/etcd/data";

/// The user `nonroot` of distroless images.
const USER: u32 = 65_532;

/// How long a Job that has ended stays, with all that it owns: the command must still find out how its pod ended.
const FINISHED_SECONDS: u32 = 20;

/// What the objects of a run are made from.
#[derive(Clone, Debug)]
pub struct Manifests {
    /// Of the coordinator's Job. The other names begin with it.
    pub name: String,
    pub settings: Kubernetes,
    /// The nodes of an existing cluster's members, once they have been looked up.
    pub nodes_of_existing: Vec<String>,
    ticketcd_image: String,
    /// How many members the run starts, and their image.
    members: Option<(u8, String)>,
    drivers: u8,
    deadline: Duration,
    token_digest: String,
}

impl Manifests {
    /// The objects of a run that ends within `deadline`, with a new name.
    ///
    /// # Errors
    /// When an image is not named.
    pub fn new(cluster: &Cluster, drivers: u8, deadline: Duration, token_digest: String) -> Result<Self, KubernetesError> {
        let mut settings = cluster.kubernetes.clone().unwrap_or_default();
        let of_variable = || std::env::var(IMAGE_VARIABLE).ok().filter(|image| !image.trim().is_empty());
        let ticketcd_image = settings.ticketcd_image.clone().or_else(of_variable).ok_or(KubernetesError::NoTicketcdImage)?;
        settings.ticketcd_image = Some(ticketcd_image.clone());
        let members =
            if cluster.exists() { None } else { Some((cluster.members, cluster.image.clone().ok_or(KubernetesError::NoEtcdImage)?)) };
        let name = format!("ticketcd-{:08x}", rand::random::<u32>());
        Ok(Self { name, settings, nodes_of_existing: Vec::new(), ticketcd_image, members, drivers, deadline, token_digest })
    }

    /// All objects as one list. The owner has no uid before it is created.
    pub fn list(&self) -> Value {
        let items: Vec<Value> = [self.owner()].into_iter().chain(self.owned("UID-OF-THE-JOB")).collect();
        json!({ "apiVersion": "v1", "kind": "List", "items": items })
    }

    /// Selects the pods of the run.
    pub(super) fn selector(&self) -> String {
        format!("{RUN_LABEL}={}", self.name)
    }

    /// The roles of its pods: the coordinator, the members, the drivers.
    pub(super) fn roles(&self) -> Vec<String> {
        let members = (0..self.members.as_ref().map_or(0, |(members, _)| *members)).map(|member| MemberIndex(member).name());
        [COORDINATOR.to_owned()].into_iter().chain(members).chain(DriverIndex::all(self.drivers).map(DriverIndex::name)).collect()
    }

    /// The Job that creates the pod with a role; a member has none.
    pub(super) fn job_of(&self, role: &str) -> String {
        if role == COORDINATOR { self.name.clone() } else { format!("{}-{DRIVER}", self.name) }
    }

    pub(super) fn owner(&self) -> Value {
        let spec = json!({
            "activeDeadlineSeconds": self.deadline.as_secs(),
            "ttlSecondsAfterFinished": FINISHED_SECONDS,
            "backoffLimit": 0,
            "template": self.load_pod(COORDINATOR, &["pod".to_owned(), "hold".to_owned()]),
        });
        json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": self.metadata(&self.name, COORDINATOR, None), "spec": spec })
    }

    pub(super) fn owned(&self, owner_uid: &str) -> Vec<Value> {
        let members = self.members.iter().flat_map(|(members, image)| (0..*members).map(move |member| (MemberIndex(member), image)));
        let members = members.map(|(member, image)| self.member(member, image, owner_uid));
        members.chain((self.drivers > 0).then(|| self.drivers(owner_uid))).collect()
    }

    fn drivers(&self, owner_uid: &str) -> Value {
        let spec = json!({
            "activeDeadlineSeconds": self.deadline.as_secs(),
            "completionMode": "Indexed",
            "completions": self.drivers,
            "parallelism": self.drivers,
            // A driver that fails is not replaced, and does not end the others.
            "backoffLimitPerIndex": 0,
            "template": self.load_pod(DRIVER, &self.listening(DRIVER)),
        });
        json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": self.metadata(&self.job_of(DRIVER), DRIVER, Some(owner_uid)), "spec": spec })
    }

    /// The template of a pod that runs ticketcd with these arguments.
    fn load_pod(&self, role: &str, arguments: &[String]) -> Value {
        let mut volumes = vec![json!({ "name": "work", "emptyDir": {} })];
        let mut mounts = vec![json!({ "name": "work", "mountPath": WORK_DIRECTORY })];
        if let Some(secret) = &self.settings.secret {
            // Optional, so that a missing one is reported by the coordinator at once, and is no pod that waits.
            volumes.push(json!({ "name": "secret", "secret": { "secretName": secret, "optional": true } }));
            mounts.push(json!({ "name": "secret", "mountPath": SECRET_DIRECTORY, "readOnly": true }));
        }
        let command: Vec<&str> = [PROGRAM].into_iter().chain(arguments.iter().map(String::as_str)).collect();
        let resources = self.resources(role, &self.settings.load_cpu, &self.settings.load_memory);
        let mut container = self.container(role, &self.ticketcd_image, &command, &resources, mounts);
        container["env"] = json!([pod_ip(), { "name": "HOME", "value": WORK_DIRECTORY }, { "name": "TMPDIR", "value": WORK_DIRECTORY }]);
        json!({ "metadata": self.pod_metadata(role, json!({})), "spec": self.pod_spec(role, &container, volumes) })
    }

    /// A bare pod: no controller may replace or restart a member behind the run's back.
    fn member(&self, member: MemberIndex, image: &str, owner_uid: &str) -> Value {
        let role = member.name();
        let resources = self.resources(MEMBER, &self.settings.member_cpu, &self.settings.member_memory);
        let supervisor = json!({ "name": "supervisor", "mountPath": SUPERVISOR_DIRECTORY });
        let install = [PROGRAM, "pod", "install", SUPERVISOR_DIRECTORY];
        let install = self.container("install", &self.ticketcd_image, &install, &resources, vec![supervisor.clone()]);
        let [loader, program] = [LOADER, PROGRAM].map(|file| format!("{SUPERVISOR_DIRECTORY}/{file}"));
        let arguments = self.listening(MEMBER);
        let loading = [loader.as_str(), "--library-path", SUPERVISOR_DIRECTORY, program.as_str()];
        let command: Vec<&str> = loading.into_iter().chain(arguments.iter().map(String::as_str)).collect();
        let mut etcd =
            self.container("etcd", image, &command, &resources, vec![supervisor, json!({ "name": "data", "mountPath": DATA_VOLUME })]);
        etcd["env"] = json!([pod_ip()]);
        let mut spec = self.pod_spec(MEMBER, &etcd, vec![json!({ "name": "supervisor", "emptyDir": {} }), self.data_volume()]);
        spec["initContainers"] = json!([install]);
        spec["activeDeadlineSeconds"] = self.deadline.as_secs().into();
        let metadata = self.pod_metadata(&role, self.metadata(&format!("{}-{role}", self.name), &role, Some(owner_uid)));
        json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec })
    }

    fn data_volume(&self) -> Value {
        let Some(class) = &self.settings.storage_class else { return json!({ "name": "data", "emptyDir": {} }) };
        let size = json!({ "requests": { "storage": self.settings.storage_size } });
        let claim = json!({ "accessModes": ["ReadWriteOnce"], "storageClassName": class, "resources": size });
        json!({ "name": "data", "ephemeral": { "volumeClaimTemplate": { "spec": claim } } })
    }

    /// The arguments of a process that waits for the coordinator.
    fn listening(&self, what: &str) -> Vec<String> {
        vec!["pod".to_owned(), what.to_owned(), "--listen=$(POD_IP)".to_owned(), format!("--token-digest={}", self.token_digest)]
    }

    fn settings_of(&self, component: &str) -> &RoleSettings {
        match component {
            COORDINATOR => &self.settings.coordinator,
            DRIVER => &self.settings.drivers,
            _ => &self.settings.members,
        }
    }

    /// The settings that limit which nodes the pod with a role may run on.
    pub(super) fn constraints(&self, role: &str) -> Vec<&'static str> {
        let is_member = role.starts_with('m');
        let (component, own) = match role {
            COORDINATOR => (COORDINATOR, "coordinator"),
            _ if is_member => (MEMBER, "members"),
            _ => (DRIVER, "drivers"),
        };
        let settings = [
            ("one_member_per", is_member && self.settings.one_member_per.is_some()),
            ("separate_load", self.settings.separate_load),
            (own, *self.settings_of(component) != RoleSettings::default()),
            ("pod.node_selector", !self.settings.pod.node_selector.is_empty()),
        ];
        settings.into_iter().filter_map(|(key, is_set)| is_set.then_some(key)).collect()
    }

    fn pod_spec(&self, component: &str, container: &Value, volumes: Vec<Value>) -> Value {
        let (all, own) = (&self.settings.pod, self.settings_of(component));
        let members = self.members.as_ref().map_or(Members::Existing(&self.nodes_of_existing), |(count, _)| Members::Started(*count));
        let pull_secrets: Vec<Value> = self.settings.image_pull_secret.iter().map(|name| json!({ "name": name })).collect();
        json!({
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "imagePullSecrets": pull_secrets,
            "securityContext": self.security_context(),
            "nodeSelector": all.node_selector.iter().chain(&own.node_selector).collect::<BTreeMap<_, _>>(),
            "tolerations": all.tolerations.iter().chain(&own.tolerations).collect::<Vec<_>>(),
            "affinity": affinity::of(component, &self.name, &self.settings, members),
            "containers": [container],
            "volumes": volumes,
        })
    }

    fn security_context(&self) -> Value {
        let mut context = json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } });
        if self.settings.pod.default_ids {
            for field in ["runAsUser", "runAsGroup", "fsGroup"] {
                context[field] = USER.into();
            }
        }
        for (field, value) in &self.settings.pod.security_context {
            context[field] = value.clone();
        }
        context
    }

    fn container(&self, name: &str, image: &str, command: &[&str], resources: &Resources, mounts: Vec<Value>) -> Value {
        let mut container = json!({
            "name": name,
            "image": image,
            "command": command,
            "resources": resources,
            "volumeMounts": mounts,
            // So that the status of a pod says why it failed.
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": { "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] } },
        });
        if let Some(policy) = self.settings.pod.image_pull_policy {
            container["imagePullPolicy"] = json!(policy);
        }
        container
    }

    /// The request and the limit of `cpu` and `memory` are equal: a measurement must not depend on what a node has to spare.
    fn resources(&self, component: &str, cpu: &Option<String>, memory: &Option<String>) -> Resources {
        let mut resources = self.settings.pod.resources.clone();
        for (name, quantity) in [("cpu", cpu), ("memory", memory)] {
            let entry = quantity.clone().map(|quantity| (name.to_owned(), quantity));
            resources.requests.extend(entry.clone());
            resources.limits.extend(entry);
        }
        // A role that names a resource replaces both its request and its limit, or the request might end up above the limit.
        let own = self.settings_of(component).resources.clone();
        for inherited in [&mut resources.requests, &mut resources.limits] {
            inherited.retain(|name, _| !own.requests.contains_key(name) && !own.limits.contains_key(name));
        }
        resources.requests.extend(own.requests);
        resources.limits.extend(own.limits);
        resources
    }

    /// Adds the labels and annotations of a pod to its metadata. The run's own labels win.
    fn pod_metadata(&self, role: &str, mut metadata: Value) -> Value {
        let mut labels = self.labels(role);
        for (key, value) in &self.settings.pod.labels {
            if labels.get(key).is_none() {
                labels[key] = json!(value);
            }
        }
        metadata["labels"] = labels;
        metadata["annotations"] = json!(self.settings.pod.annotations);
        metadata
    }

    fn labels(&self, role: &str) -> Value {
        let component = if [COORDINATOR, DRIVER].contains(&role) { role } else { MEMBER };
        json!({ "app.kubernetes.io/name": "ticketcd", COMPONENT_LABEL: component, RUN_LABEL: self.name, ROLE_LABEL: role })
    }

    fn metadata(&self, name: &str, role: &str, owner_uid: Option<&str>) -> Value {
        let mut metadata = json!({ "name": name, "labels": self.labels(role) });
        if let Some(uid) = owner_uid {
            metadata["ownerReferences"] = json!([{ "apiVersion": "batch/v1", "kind": "Job", "name": self.name, "uid": uid }]);
        }
        metadata
    }
}

fn pod_ip() -> Value {
    json!({ "name": "POD_IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_settings_reach_every_pod_and_container() {
        let pod = json!({
            "labels": { "client": "etcd", RUN_LABEL: "other" },
            "annotations": { "sidecar.istio.io/inject": "false" },
            "node_selector": { "kubernetes.io/arch": "amd64" },
            "tolerations": [{ "key": "etcd", "operator": "Exists" }],
            "resources": { "requests": { "ephemeral-storage": "20Gi", "cpu": "1" } },
            "security_context": { "supplementalGroups": [7] },
            "default_ids": false,
            "image_pull_policy": "Never",
        });
        let settings = serde_json::from_value(json!({ "ticketcd_image": "ticketcd", "member_cpu": "2", "pod": pod })).unwrap();
        let cluster = Cluster { members: 1, image: Some("etcd".to_owned()), kubernetes: Some(settings), ..Cluster::default() };
        let manifests = Manifests::new(&cluster, 1, Duration::from_secs(60), String::new()).unwrap();
        let list = manifests.list();
        let objects = list["items"].as_array().unwrap();
        assert_eq!(objects.len(), 3);
        for (object, cpu) in objects.iter().zip(["1", "2", "1"]) {
            let created = object.pointer("/spec/template").unwrap_or(object);
            assert_eq!(created["metadata"]["labels"]["client"], "etcd");
            assert_eq!(created["metadata"]["labels"][RUN_LABEL], manifests.name);
            assert_eq!(created["metadata"]["annotations"], pod["annotations"]);
            let spec = &created["spec"];
            assert_eq!(spec["nodeSelector"], pod["node_selector"]);
            assert_eq!(spec["tolerations"], pod["tolerations"]);
            let context = json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" }, "supplementalGroups": [7] });
            assert_eq!(spec["securityContext"], context);
            for container in ["initContainers", "containers"].iter().filter_map(|kind| spec[kind].as_array()).flatten() {
                assert_eq!(container["imagePullPolicy"], "Never");
                assert_eq!(container["resources"]["requests"], json!({ "ephemeral-storage": "20Gi", "cpu": cpu }));
            }
        }
    }

    #[test]
    fn each_role_adds_its_own_nodes_and_resources_to_those_of_all_pods() {
        let settings = json!({
            "ticketcd_image": "ticketcd",
            "load_cpu": "1",
            "pod": { "node_selector": { "arch": "amd64", "pool": "load" }, "tolerations": [{ "key": "test" }] },
            "members": { "node_selector": { "pool": "etcd" }, "tolerations": [{ "key": "etcd" }] },
            "coordinator": { "resources": { "requests": { "cpu": "4" } } },
        });
        let kubernetes = Some(serde_json::from_value(settings).unwrap());
        let cluster = Cluster { members: 1, image: Some("etcd".to_owned()), kubernetes, ..Cluster::default() };
        let list = Manifests::new(&cluster, 1, Duration::from_secs(60), String::new()).unwrap().list();
        let expected = [
            ("load", 1, json!({ "requests": { "cpu": "4" } })),
            ("etcd", 2, json!({})),
            ("load", 1, json!({ "requests": { "cpu": "1" }, "limits": { "cpu": "1" } })),
        ];
        for (object, (pool, tolerations, resources)) in list["items"].as_array().unwrap().iter().zip(expected) {
            let spec = &object.pointer("/spec/template").unwrap_or(object)["spec"];
            assert_eq!(spec["nodeSelector"], json!({ "arch": "amd64", "pool": pool }));
            assert_eq!(spec["tolerations"].as_array().unwrap().len(), tolerations);
            assert_eq!(spec["containers"][0]["resources"], resources);
        }
    }
}
