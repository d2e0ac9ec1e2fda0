//! Which nodes the pods of a run get, and what happens when one of those is lost. Only these tests use the spare node.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::{Ended, Namespace, Run, eventually, kubectl, nodes};
use crate::short_run::Until;
use crate::{LASTING, stateful_set, until};

const ON_ANY_NODE: &str = r#"cluster.kubernetes.pod.tolerations=[{key="spare",operator="Exists"}]"#;
const APART: [&str; 3] = [ON_ANY_NODE, "cluster.kubernetes.one_member_per=zone", "cluster.kubernetes.separate_load=true"];

fn spare_node() -> String {
    format!("node{}", nodes().len())
}

/// Cuts the spare node off, without a word to anybody, until it is dropped.
struct Cut(String);

impl Cut {
    fn begin() -> Self {
        let node = spare_node();
        assert!(Command::new("ip").args(["link", "set", &node, "nomaster"]).status().unwrap().success());
        Self(node)
    }
}

impl Drop for Cut {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["link", "set", &self.0, "master", "lan"]).status();
    }
}

/// The role and the node of each pod of the run in a namespace, as Kubernetes has them.
fn places(namespace: &Namespace) -> Vec<(String, String)> {
    let format = "{range.items[*]}{.metadata.labels.ticketcd/role},{.spec.nodeName};{end}";
    let listed = namespace.kubectl(&format!("get pods --selector=ticketcd/role -o=jsonpath={format}"));
    listed.split(';').filter_map(|pod| pod.split_once(',')).map(|(role, node)| (role.to_owned(), node.to_owned())).collect()
}

fn summary(namespace: &Namespace, out: &str) -> String {
    crate::program::unwrapped(&String::from_utf8(namespace.shell(&format!("ticketcd check {out}")).stdout).unwrap())
}

/// Starts a small run with two drivers, and checks that its members are in three zones with no load beside them.
fn run_in_three_zones(namespace: &Namespace, out: &str) {
    let small = ["fault=[]", "load.buyers=4", "load.warm_up=0s", "cluster.kubernetes.schedule_timeout=120s"];
    let end = Until::Elapsed { time: "3s", because: "the pods must live long enough for the test to see which nodes they are on" };
    let run = namespace.start_in_pods(out, &until("run kv --drivers 2", end), &[&APART[..], &small].concat());
    let mut placed = Vec::new();
    eventually("every pod has a node", || {
        placed = places(namespace);
        placed.iter().filter(|(_, node)| !node.is_empty()).count() == 6
    });
    let zone = |node: &str| kubectl(&format!(r"get node {node} -o=jsonpath={{.metadata.labels.topology\.kubernetes\.io/zone}}"), None);
    let (members, load): (Vec<_>, Vec<_>) = placed.iter().partition(|(role, _)| role.starts_with('m'));
    let zones: BTreeMap<String, &String> = members.iter().map(|(_, node)| (zone(node), node)).collect();
    assert_eq!(zones.len(), 3, "{placed:?}");
    assert!(load.iter().all(|(_, node)| !zones.values().any(|of_member| *of_member == node)), "{placed:?}");
    run.end().assert(0, "");
    let summary = summary(namespace, out);
    assert!(summary.contains("(zone-a, zone-b, zone-c); load on") && !summary.contains(" share node"), "{summary}");
    namespace.await_nothing_left();
}

#[test]
fn members_get_a_zone_each_or_the_run_is_refused() {
    let namespace = Namespace::new("zones");
    namespace.grant_reading_nodes();
    run_in_three_zones(&namespace, "run");
    let five = [&APART[..], &["fault=[]", "cluster.members=5", "cluster.kubernetes.schedule_timeout=2s"]].concat();
    namespace.start_in_pods("five", "run kv", &five).end().assert(6, "one_member_per");
    namespace.await_nothing_left();
}

#[test]
fn the_load_stays_off_the_node_of_an_existing_member() {
    let namespace = Namespace::new("beside");
    namespace.create(&stateful_set::manifest(&namespace, "etcd", 1, &[]));
    stateful_set::await_ready(&namespace, "etcd");
    let node = namespace.kubectl("get pod etcd-0 -o=jsonpath={.spec.nodeName}");
    let on_that_node = format!(r#"cluster.kubernetes.drivers.node_selector={{"kubernetes.io/hostname"="{node}"}}"#);
    let settings = ["fault=[]", "cluster.kubernetes.separate_load=true", "cluster.kubernetes.schedule_timeout=2s", &on_that_node];
    namespace.start("run", "run kv --selector app=etcd --drivers 1", &settings).end().assert(6, "separate_load");
}

/// Starts a sale in which one pod of a role is on the spare node. The role is limited to `node_count` nodes.
fn start_on_spare_node(namespace: &Namespace, role: &str, node_count: usize, arguments: &str, settings: &[&str]) -> Run {
    let chosen: Vec<String> = nodes().into_iter().take(node_count - 1).chain([spare_node()]).collect();
    kubectl(&format!("label nodes {} {role}=yes", chosen.join(" ")), None);
    let role = format!(r#"cluster.kubernetes.{role}={{node_selector={{{role}="yes"}},tolerations=[{{key="spare",operator="Exists"}}]}}"#);
    namespace.start_in_pods("run", arguments, &[settings, &[&role, "cluster.kubernetes.schedule_timeout=120s"]].concat())
}

/// The three runs lose their node at once, because each has to wait for it.
#[test]
fn a_run_that_loses_a_node_ends_with_a_true_verdict_and_leaves_no_pod() {
    let namespaces = ["lost-driver", "lost-member", "lost-coordinator"].map(Namespace::new);
    let [driver, member, coordinator] = &namespaces;
    let gentle = [&LASTING[..], &["load.arrivals.closed.think=50ms", "load.duration=30m"]].concat();
    let single = [&gentle[..], &["cluster.members=1"]].concat();
    let racing = ["cluster.members=1", "dataset.stock={min=10,max=10}", "load.buyers=8", "load.duration=30m"];
    let runs = [
        start_on_spare_node(driver, "drivers", 1, "run naive-oversell --drivers 1", &racing),
        start_on_spare_node(member, "members", 3, "run quickstart", &[&gentle[..], &["cluster.kubernetes.one_member_per=node"]].concat()),
        start_on_spare_node(coordinator, "coordinator", 1, "run quickstart --drivers 1", &single),
    ]
    .map(Run::await_load);

    let cut = Cut::begin();
    let began = Instant::now();
    let ended: [Ended; 3] = thread::scope(|scope| runs.map(|run| scope.spawn(|| run.end())).map(|run| run.join().unwrap()));
    assert!(began.elapsed() < Duration::from_secs(90), "{:?}", began.elapsed());
    ended[0].assert(1, "oversold");
    ended[1].assert(4, &cut.0);
    ended[2].assert(4, &format!("check its node, {}", cut.0));
    let of_driver = summary(driver, "run");
    assert!(of_driver.contains(&format!("d1 on {}", cut.0)), "{of_driver}");
    assert!(ended[2].result["load"]["sold"].as_u64() > Some(0), "{}", ended[2].result["load"]);
    for namespace in &namespaces {
        eventually("no pod is left on a reachable node", || places(namespace).iter().all(|(_, node)| *node == cut.0));
    }
}

#[test]
#[ignore = "extended: it is meant for NODES=7"]
fn members_get_a_zone_each_ten_times_in_a_row() {
    let namespace = Namespace::new("ten-times");
    namespace.grant_reading_nodes();
    (0..10).for_each(|number| run_in_three_zones(&namespace, &format!("run-{number}")));
}

#[test]
#[ignore = "extended: it needs idle CPUs"]
fn with_three_drivers_the_concert_passes_and_naive_seats_is_caught() {
    let namespace = Namespace::new("concert");
    let ended = namespace.start_in_pods("concert", "run concert --skip-unavailable-faults --drivers 3", &[]).end();
    ended.assert(0, "");
    let used: BTreeSet<&str> = ended.result["pods"].as_array().unwrap().iter().filter_map(|pod| pod["node"].as_str()).collect();
    assert!(used.len() >= 3, "{used:?}");
    let naive = namespace.start_in_pods("naive", "run concert --skip-unavailable-faults --drivers 3 --strategy naive-seats", &[]).end();
    naive.assert(1, "");
    let oversell = naive.result["checks"].as_array().unwrap().iter().find(|check| check["name"] == "oversell").unwrap();
    assert_eq!(oversell["verdict"], "violation", "{oversell}");
    namespace.await_nothing_left();
}
