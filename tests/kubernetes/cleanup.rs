//! The keys of a run that loses its coordinator.

use serde_json::Value;

use crate::cluster::{Namespace, restart_api_server};
use crate::program::ticketcd;
use crate::stateful_set::{self, await_ready};

/// A prefix that a shell would take apart.
const PREFIX: &str = "it's  \"café\" $HOME/";

/// Removes the keys below the prefix without Kubernetes, and returns how many there were.
fn keys_left(namespace: &Namespace) -> u64 {
    let endpoint = namespace.kubectl("get pod etcd-0 -o=jsonpath={.status.podIP}:2379");
    let output = ticketcd(&["dataset", "clean", "--json", "--prefix", PREFIX, "--endpoints", &endpoint]).run();
    output.expect_code(0);
    output.json()["removed"].as_u64().unwrap()
}

#[test]
fn they_are_removed_or_the_summary_has_the_command_that_removes_them() {
    let mut namespace = Namespace::new("cleanup");
    namespace.create(&stateful_set::manifest(&namespace, "etcd", 1, &[]));
    await_ready(&namespace, "etcd");
    let prefix = format!("cluster.external.prefix={}", Value::from(PREFIX));
    let settings = [&prefix, "fault=[]", "load.buyers=4", "dataset.users=200", "load.duration=30m"];

    let run = namespace.start("evicted", "run quickstart --selector app=etcd", &settings).await_load();
    namespace.evict("coordinator");
    run.end().assert(4, "it was evicted");
    let summary = namespace.shell("ticketcd check evicted").stdout;
    let summary = String::from_utf8(summary).unwrap();
    let command = summary.lines().find(|line| line.trim_start().starts_with("ticketcd pod clean")).unwrap_or_else(|| panic!("{summary}"));
    let cleaned = namespace.shell(command);
    let printed = String::from_utf8_lossy(&cleaned.stderr);
    assert!(cleaned.status.success() && printed.contains("Removed ") && !printed.contains("Removed 0 "), "{command}: {printed}");
    assert_eq!(keys_left(&namespace), 0);

    namespace.await_other_tests();
    let run = namespace.start("restarted", "run quickstart --selector app=etcd", &settings).await_load();
    restart_api_server();
    run.end().assert(4, "the connection to it ended. It removed the run's keys before it exited");
    assert_eq!(keys_left(&namespace), 0);
}
