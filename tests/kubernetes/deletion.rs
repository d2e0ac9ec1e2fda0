//! `--allow delete-pod` deletes only what comes back.

use serde_json::json;

use crate::cluster::{Ended, Namespace, eventually};
use crate::stateful_set::{self, CONTAINER, PeerPorts, await_ready};

const KILL_ANY: &str = r#"{at="1s",inject.kill={target="any"}}"#;
const KILL_MAJORITY: &str = r#"{at="1s",inject.kill={target="majority"}}"#;

fn run(namespace: &Namespace, out: &str, app: &str, faults: &str) -> Ended {
    let faults = format!("fault=[{faults}]");
    let settings = [&faults, "load.buyers=4", "dataset.users=20", "load.duration=120s", "load.ends_with_faults=true"];
    namespace.start(out, &format!("run quickstart --selector app={app} --allow delete-pod"), &settings).end()
}

fn uids(namespace: &Namespace) -> Vec<String> {
    namespace.kubectl("get pods --selector=app -o=jsonpath={.items[*].metadata.uid}").split(' ').map(str::to_owned).collect()
}

fn replaced(namespace: &Namespace, before: &[String]) -> usize {
    let now = uids(namespace);
    before.iter().filter(|uid| !now.contains(uid)).count()
}

#[test]
fn a_member_that_would_lose_its_data_or_leave_the_cluster_is_not_deleted() {
    let namespace = Namespace::new("fragile");
    namespace.grant("ticketcd-delete-pod");
    namespace.create(&stateful_set::manifest(&namespace, "scratch", 1, &["--data-dir=/scratch/etcd"]));
    let mut hooked = stateful_set::manifest(&namespace, "hooked", 1, &[]);
    hooked.pointer_mut(CONTAINER).unwrap()["lifecycle"] = json!({ "preStop": { "exec": { "command": ["leave-cluster"] } } });
    namespace.create(&hooked);
    await_ready(&namespace, "scratch");
    await_ready(&namespace, "hooked");
    let before = uids(&namespace);

    run(&namespace, "run", "scratch", KILL_ANY)
        .assert(64, "the pod scratch-0 must not be deleted: etcd's data in /scratch/etcd is on the emptyDir volume scratch");
    run(&namespace, "run", "hooked", KILL_ANY).assert(64, "the pod hooked-0 must not be deleted: its container etcd has a preStop hook");
    assert_eq!(replaced(&namespace, &before), 0);
    assert_eq!(namespace.kubectl("get jobs -o=name"), "");
}

#[test]
fn a_quorum_is_deleted_only_where_it_comes_back() {
    let namespace = Namespace::new("quorum");
    namespace.grant("ticketcd-delete-pod");
    let _peers = PeerPorts::open(&namespace, "etcd");
    let mut set = stateful_set::manifest(&namespace, "etcd", 3, &PeerPorts::FLAGS);
    set["spec"]["podManagementPolicy"] = "Parallel".into();
    namespace.create(&set);
    await_ready(&namespace, "etcd");
    let before = uids(&namespace);

    namespace.kubectl("create poddisruptionbudget quorum --selector=app=etcd --min-available=2");
    namespace.kubectl("wait poddisruptionbudget/quorum --for=jsonpath={.status.currentHealthy}=3");
    run(&namespace, "run", "etcd", KILL_MAJORITY).assert(64, "the PodDisruptionBudget quorum requires 2 healthy pods, and 1 would be left");
    namespace.kubectl("delete poddisruptionbudget quorum");
    run(&namespace, "parallel", "etcd", KILL_MAJORITY).assert(0, "killed m");
    assert_eq!(replaced(&namespace, &before), 2);

    // With this policy the cluster could not have formed. The new StatefulSet adopts the pods.
    namespace.kubectl("delete statefulset etcd --cascade=orphan");
    set["spec"]["podManagementPolicy"] = "OrderedReady".into();
    namespace.create(&set);
    await_ready(&namespace, "etcd");
    let before = uids(&namespace);
    let ordered =
        "2 of 3 members would be down at once, which loses the quorum, and the StatefulSet etcd has the podManagementPolicy OrderedReady";
    run(&namespace, "run", "etcd", KILL_MAJORITY).assert(64, ordered);
    assert_eq!(replaced(&namespace, &before), 0);

    // These do not overlap in the plan, but no pod is replaced that fast.
    let hasty = r#"{at="1s",inject.kill={target="m2",restart_after="10ms"}},{at="1.1s",inject.kill={target="m3",restart_after="10ms"}}"#;
    let ended = run(&namespace, "hasty", "etcd", hasty);
    ended.assert(4, "would cost the quorum");
    let faults = ended.result["faults"].as_array().unwrap();
    assert_eq!(faults.iter().filter(|fault| fault["recovered_after_seconds"].is_number()).count(), 1, "{faults:#?}");
    assert_eq!(replaced(&namespace, &before), 1);
    eventually("all are ready", || namespace.kubectl("get statefulset etcd -o=jsonpath={.status.readyReplicas}") == "3");
}
