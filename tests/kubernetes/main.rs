//! Runs on a real Kubernetes cluster: `make test-kubernetes`. Each has the Role of `deploy/kubernetes` and no more, in a namespace
//! that admits only `restricted` pods.

#[path = "../support/agreement.rs"]
mod agreement;
mod cleanup;
mod cluster;
mod deletion;
mod existing;
mod nodes;
#[allow(dead_code, reason = "these tests need only a part of it")]
#[path = "../support/program.rs"]
mod program;
#[allow(dead_code, reason = "these tests need only a part of it")]
#[path = "../support/short_run.rs"]
mod short_run;
mod stateful_set;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::{Value, json};

use crate::program::ticketcd;
use crate::short_run::Until;
use cluster::{ETCD_IMAGE, Namespace, kubectl};

/// A load that lasts until something ends it.
const LASTING: [&str; 3] = ["fault=[]", "load.buyers=10", "load.duration=120s"];

/// Adds the end of the load to a command line.
fn until(arguments: &str, end: Until<'_>) -> String {
    format!("{arguments} --set {}", end.settings().join(" --set "))
}

fn roles(result: &Value) -> Vec<&str> {
    result["pods"].as_array().unwrap().iter().map(|pod| pod["role"].as_str().unwrap()).collect()
}

/// Volumes of a storage class, on the node's disk.
fn create_volumes(namespace: &Namespace, class: &str, count: usize) {
    let on_any_node =
        json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [{ "key": "kubernetes.io/os", "operator": "Exists" }] }] } });
    for number in 0..count {
        let name = format!("{class}-{number}");
        let path = namespace.path(&name);
        fs::create_dir(&path).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o777)).unwrap();
        let spec = json!({
            "storageClassName": class, "capacity": { "storage": "8Gi" }, "accessModes": ["ReadWriteOnce"], "local": { "path": path },
            "nodeAffinity": on_any_node,
        });
        kubectl(
            "create -f -",
            Some(&json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name }, "spec": spec })),
        );
    }
}

#[test]
fn quickstart_passes_with_its_faults_and_leaves_nothing() {
    let namespace = Namespace::new("quickstart");
    let ended = namespace.start_in_pods("run", "run quickstart", &[]).end();
    ended.assert(0, "fault 1: killed the leader");
    let context = "Kubernetes context several-nodes (https://10.87.0.1:6443), namespace quickstart";
    assert!(ended.printed.starts_with(context), "{}", ended.printed);
    assert_eq!(
        ended.result["faults"].as_array().unwrap().iter().map(|fault| &fault["kind"]).collect::<Vec<_>>(),
        ["kill", "partition", "lose_responses"]
    );
    assert_eq!(roles(&ended.result), ["coordinator", "m1", "m2", "m3"]);
    ticketcd(&["check"]).arg(namespace.path("run")).run().expect_code(0);
    namespace.await_nothing_left();
}

#[test]
fn three_drivers_oversell_and_the_explanation_names_orders_of_different_ones() {
    let namespace = Namespace::new("oversell");
    // Times are not stretched in pods, so the stock must run out however slowly they sell.
    let ended = namespace.start_in_pods("run", "run naive-oversell --drivers 3", &["dataset.stock={min=10,max=10}"]).end();
    ended.assert(1, "oversold");
    assert_eq!(roles(&ended.result)[4..], ["d1", "d2", "d3"]);
    let groups = ended.result["checks"].as_array().unwrap().iter().flat_map(|check| check["anomalies"].as_array().unwrap());
    let anomalies = groups.flat_map(|group| ["first", "worst", "last"].map(|which| &group[which]));
    let sentences: Vec<&str> = anomalies.flat_map(|anomaly| anomaly["explanation"].as_array().unwrap()).filter_map(Value::as_str).collect();
    assert!(sentences.iter().any(|sentence| sentence.starts_with("Driver d") && sentence.contains("; d")), "{sentences:#?}");
    namespace.await_nothing_left();
}

#[test]
fn members_on_volumes_are_paused_and_restarted_while_the_links_of_drivers_are_slow() {
    let namespace = Namespace::new("volumes");
    create_volumes(&namespace, "fast", 3);
    let faults = r#"fault=[
        {at="1s",inject.pause={target="follower",for="1s"}},
        {at="3s",inject.restart={target="follower"}},
        {at="5s",inject.latency={on={clients="any"},delay="20ms",for="1s"}},
    ]"#;
    let resources = ["cluster.kubernetes.storage_class=fast", "cluster.kubernetes.member_memory=512Mi"];
    let load = [faults, "load.buyers=20"];
    let arguments = until("run quickstart --drivers 2", Until::FaultsAreOver { operations: 20 });
    namespace.start_in_pods("run", &arguments, &[&resources[..], &load].concat()).end().assert(0, "paused m");
    assert!(namespace.path("fast-0/data/member/wal").is_dir());
    cluster::eventually("the claims are gone", || namespace.kubectl("get persistentvolumeclaims -o=name").is_empty());
}

#[test]
fn nothing_is_left_after_the_command_was_killed() {
    let namespace = Namespace::new("killed");
    let mut run =
        namespace.start_in_pods("run", "run quickstart --drivers 1", &[&LASTING[..], &["load.duration=30m"]].concat()).await_load();
    assert_eq!(namespace.kubectl("get jobs,pods -o=name").lines().count(), 7);
    run.child.kill().unwrap();
    run.child.wait().unwrap();
    namespace.await_nothing_left();
}

#[test]
fn ctrl_c_ends_the_load_and_fetches_the_record() {
    let namespace = Namespace::new("interrupted");
    let run = namespace.start_in_pods("run", "run quickstart", &[&LASTING[..], &["cluster.members=1"]].concat()).await_load();
    assert!(Command::new("kill").args(["-INT", &run.child.id().to_string()]).status().unwrap().success());
    let ended = run.end();
    ended.assert(130, "Interrupted");
    assert_eq!(ended.result["verdict"], "pass");
    namespace.await_nothing_left();
}

#[test]
fn an_eviction_makes_the_run_invalid() {
    let namespace = Namespace::new("evicted");
    let soon =
        Until::Elapsed { time: "15s", because: "the load must last until its driver is evicted, and no count of operations ensures that" };
    for (role, named, end) in [("m1", "m1", Until::Stopped), ("driver", "d1", soon), ("coordinator", "coordinator", Until::Stopped)] {
        let settings = ["fault=[]", "load.buyers=10", "cluster.members=1"];
        let run = namespace.start_in_pods(role, &until("run quickstart --drivers 1", end), &settings).await_load();
        namespace.evict(role);
        run.end().assert(4, &format!("pod of {named} was lost during the run: it was evicted"));
        namespace.await_nothing_left();
    }
}

#[test]
fn what_keeps_the_pods_from_running_is_named() {
    let namespace = Namespace::new("obstacles");
    let one = ["cluster.members=1", "fault=[]"];
    let run = |image: &str, settings: &[&str]| {
        namespace.start("run", &format!("run kv --backend kubernetes --image {image}"), &[&one, settings].concat()).end()
    };
    run("localhost/absent:test", &["cluster.kubernetes.pull_timeout=1s"]).assert(6, "the image localhost/absent:test cannot be pulled");
    run("localhost/pause:test", &[]).assert(6, "the image localhost/pause:test has no working etcd on its PATH");
    let too_much = ["cluster.kubernetes.member_cpu=\"4000\"", "cluster.kubernetes.schedule_timeout=2s"];
    run(ETCD_IMAGE, &too_much).assert(6, "Insufficient cpu");
    run(ETCD_IMAGE, &["cluster.kubernetes.pod.security_context.runAsUsr=1"]).assert(6, "runAsUsr");
    run(ETCD_IMAGE, &[r#"cluster.kubernetes.pod.labels={"ticketcd/run"="x"}"#]).assert(64, "which ticketcd uses to find the run's pods");
    namespace.await_nothing_left();
    namespace.kubectl("delete rolebinding ticketcd");
    run(ETCD_IMAGE, &[]).assert(6, "you lack permissions in the namespace obstacles: create jobs, delete jobs, create pods");
}

#[test]
fn pods_have_the_users_settings_and_outlast_a_failed_pull() {
    let namespace = Namespace::new("settings");
    let pod = r#"cluster.kubernetes.pod={
        labels = { "example.com/client" = "etcd" },
        annotations = { "sidecar.istio.io/inject" = "false" },
        node_selector = { "kubernetes.io/os" = "linux" },
        tolerations = [{ key = "dedicated", operator = "Exists" }],
        resources = { requests = { ephemeral-storage = "10Mi" } },
        security_context = { runAsUser = 1234 },
        default_ids = false,
        image_pull_policy = "IfNotPresent",
    }"#;
    let settings = [pod, "cluster.members=1", "load.buyers=2"];
    // Without a tag Kubernetes would pull it for every pod.
    let run = namespace.start("run", &until("run kv --backend kubernetes --image localhost/late", Until::Operations(200)), &settings);
    let listed = || namespace.kubectl("get pods --selector=example.com/client=etcd -o=json");
    cluster::eventually("a pull has failed", || ["ErrImagePull", "ImagePullBackOff"].iter().any(|reason| listed().contains(reason)));
    let pods: Value = serde_json::from_str(&listed()).unwrap();
    let pods = pods["items"].as_array().unwrap();
    assert_eq!(pods.len(), 2);
    for pod in pods {
        assert_eq!(pod["metadata"]["annotations"]["sidecar.istio.io/inject"], "false");
        let context = json!({ "runAsNonRoot": true, "runAsUser": 1234, "seccompProfile": { "type": "RuntimeDefault" } });
        assert_eq!(pod["spec"]["securityContext"], context);
    }
    cluster::tag_image(ETCD_IMAGE, "localhost/late:latest");
    run.end().assert(0, "");
    namespace.await_nothing_left();
}

#[test]
fn a_dry_run_prints_what_the_api_server_accepts_and_creates_nothing() {
    let namespace = Namespace::new("dry");
    let manifests = namespace.start_in_pods("run", "run quickstart --drivers 2 --dry-run", &[]).end().result;
    let accepted = kubectl("--namespace=dry create --dry-run=server -o=name -f -", Some(&manifests));
    assert_eq!(
        accepted.lines().map(|name| name.split('/').next().unwrap()).collect::<Vec<_>>(),
        ["job.batch", "pod", "pod", "pod", "job.batch"]
    );
    let [owner, owned @ ..] = &manifests["items"].as_array().unwrap()[..] else { panic!("{manifests}") };
    for object in owned {
        assert_eq!(object["metadata"]["ownerReferences"][0]["name"], owner["metadata"]["name"]);
        assert!(object["spec"]["activeDeadlineSeconds"].is_u64() && owner["spec"]["activeDeadlineSeconds"].is_u64());
    }
    assert_eq!(namespace.kubectl("get jobs,pods -o=name"), "");
}
