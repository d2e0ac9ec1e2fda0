//! Members in containers: faults reach them, the verdicts are those of local members, and nothing of them is left in the engine.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use testcontainers::bollard::Docker;
use testcontainers::bollard::query_parameters::{
    ListContainersOptionsBuilder, ListImagesOptionsBuilder, ListNetworksOptionsBuilder, RemoveContainerOptionsBuilder,
};

use crate::support::{Prerequisite, Until, etcd_binary, eventually, find_check, read_json, require, ticketcd};

/// The label of everything that the program makes, `…/PID/START`.
const OWNER: &str = "ticketcd.owner";

/// How long a run may take to end once it cannot go on.
const END_TIMEOUT: Duration = Duration::from_secs(30);

const AFTER_THE_FAULTS: Until = Until::FaultsAreOver { operations: 100 };

/// The engine, as a [`Prerequisite`].
async fn engine() -> Docker {
    require(Prerequisite::Docker);
    testcontainers::core::client::docker_client_instance().await.unwrap()
}

/// The containers, networks and images of a process.
async fn belongings(docker: &Docker, pid: u32) -> Vec<String> {
    let filters = std::collections::HashMap::from([("label", vec![OWNER])]);
    let is_its = |label: Option<&String>| label.is_some_and(|label| label.rsplit('/').nth(1) == Some(pid.to_string().as_str()));
    let mut found = Vec::new();
    let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
    for container in docker.list_containers(Some(options)).await.unwrap() {
        if is_its(container.labels.unwrap_or_default().get(OWNER)) {
            found.push(format!(
                "container {} of image {}",
                container.names.unwrap_or_default().concat(),
                container.image.unwrap_or_default()
            ));
        }
    }
    let options = ListNetworksOptionsBuilder::new().filters(&filters).build();
    for network in docker.list_networks(Some(options)).await.unwrap() {
        if is_its(network.labels.unwrap_or_default().get(OWNER)) {
            found.push(format!("network {}", network.name.unwrap_or_default()));
        }
    }
    let options = ListImagesOptionsBuilder::new().filters(&filters).build();
    for image in docker.list_images(Some(options)).await.unwrap() {
        if is_its(image.labels.get(OWNER)) {
            found.push(format!("image {}", image.repo_tags.concat()));
        }
    }
    found
}

/// The leader is disconnected for long enough that another is elected even if the machine pauses: etcd counts no ticks meanwhile.
const SCENARIO: &str = r#"
name = "contained"
[cluster]
backend = "docker"
memory_mib = 512
[dataset]
users = 50
events = 4
stock = { min = 300, max = 600 }
[load]
buyers = 20
arrivals.closed = { think = "20ms" }
[[fault]]
at = "1s"
inject.kill = { target = "leader", restart_after = "500ms" }
[[fault]]
at = "4s"
inject.partition = { isolate = "follower", for = "1500ms" }
[[fault]]
at = "7s"
inject.pause = { target = "follower", for = "1s" }
[[fault]]
at = "9s"
inject.disconnect = { target = "leader", for = "4s" }
"#;

#[tokio::test]
async fn a_run_under_faults_passes_and_leaves_nothing() {
    let docker = engine().await;
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    fs::write(at("contained.toml"), SCENARIO).unwrap();
    let child = ticketcd(&["run", &at("contained.toml"), "--seed", "3", "--out", &at("run")])
        .until(AFTER_THE_FAULTS)
        .stdin(Stdio::null())
        .arg("--etcd")
        .arg(etcd_binary())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let pid = child.id();
    child.finish().expect_code(0);
    assert_eq!(belongings(&docker, pid).await, Vec::<String>::new());
    let result = read_json(&directory.path().join("run/result.json"));
    // The audit after the restart, and the logs that were copied from the containers.
    for check in ["oversell", "ledger", "recovery", "replicas", "logs"] {
        assert_eq!(find_check(&result, check)["verdict"], "pass", "{check}");
    }
    let faults = result["faults"].as_array().unwrap();
    assert_eq!(faults.len(), 4, "{faults:?}");
    let record = fs::read_to_string(directory.path().join("run/faults.jsonl")).unwrap();
    for effect in ["process_ended", "traffic_stopped", "paused"] {
        assert!(record.contains(effect), "{effect}: {record}");
    }
    // Nobody reached the disconnected leader, another one was elected, and it came back.
    let lines: Vec<Value> = record.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let of_last: String = lines.iter().filter(|line| line["fault"] == 3).map(Value::to_string).collect();
    for part in ["\"disconnect\"", "stopped_responding", "leader_elected", "\"reconnect\"", "responds_again"] {
        assert!(of_last.contains(part), "{part}: {record}");
    }
    let log = fs::read_to_string(directory.path().join("run/members/m1.log")).unwrap();
    assert!(log.contains("ready to serve client requests"), "{log}");
}

/// A container that starts gets the lowest free address. After the first two faults, m1 has a lower address than m2. Then m2 takes it while m1
/// is disconnected, and m1 takes it back while m2 is shut down. The shop's watches would delay that shutdown, hence `kv`.
/// The three steps are far apart, because a busy engine takes several seconds to start a container.
const SWAPPED_ADDRESSES: &str = r#"
name = "swapped"
[cluster]
backend = "docker"
[load]
buyers = 10
workload.kv = {}
arrivals.closed = { think = "200ms" }
[[fault]]
at = "0s"
inject.kill = { target = "m1", restart_after = "500ms" }
[[fault]]
at = "0s"
inject.kill = { target = "m2", restart_after = "3s" }
[[fault]]
at = "12s"
inject.disconnect = { target = "m1", for = "6s" }
[[fault]]
at = "12s"
inject.kill = { target = "m2", restart_after = "500ms" }
[[fault]]
at = "26s"
inject.terminate = { target = "m2", restart_after = "6s" }
[[fault]]
at = "28s"
inject.kill = { target = "m1", restart_after = "500ms" }
"#;

#[tokio::test]
async fn a_member_that_takes_over_an_address_does_not_get_the_requests_for_its_former_owner() {
    let _docker = engine().await;
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    fs::write(at("swapped.toml"), SWAPPED_ADDRESSES).unwrap();
    ticketcd(&["run", &at("swapped.toml"), "--seed", "1", "--out", &at("run")])
        .until(AFTER_THE_FAULTS)
        .arg("--etcd")
        .arg(etcd_binary())
        .run()
        .expect_code(0);
    let samples = ticketcd(&["history", "cat", &at("run"), "--kind", "sample"]).run().stdout;
    let samples = samples.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["sample"].take());
    let identities: BTreeSet<_> =
        samples.filter_map(|sample| sample["member"].as_u64().zip(sample["status"]["member_id"].as_u64())).collect();
    assert_eq!(identities.len(), 3, "each member must always report the same id: {identities:?}");
}

const RESTARTED_OFF_THE_NETWORK: &str = r#"
name = "restarted"
[cluster]
backend = "docker"
[load]
buyers = 10
workload.kv = {}
arrivals.closed = { think = "200ms" }
[[fault]]
at = "1s"
inject.disconnect = { target = "m1", for = "10s" }
[[fault]]
at = "3s"
inject.kill = { target = "m1", restart_after = "500ms" }
"#;

#[tokio::test]
async fn a_member_that_restarts_while_it_is_disconnected_comes_back() {
    let _docker = engine().await;
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    fs::write(at("restarted.toml"), RESTARTED_OFF_THE_NETWORK).unwrap();
    ticketcd(&["run", &at("restarted.toml"), "--seed", "1", "--out", &at("run")])
        .until(AFTER_THE_FAULTS)
        .arg("--etcd")
        .arg(etcd_binary())
        .run()
        .expect_code(0);
    let result = read_json(&directory.path().join("run/result.json"));
    for check in ["recovery", "replicas"] {
        assert_eq!(find_check(&result, check)["verdict"], "pass", "{check}");
    }
}

#[tokio::test]
async fn an_oversell_is_found() {
    let docker = engine().await;
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run").display().to_string();
    let child = ticketcd(&["run", "demo-naive", "--backend", "docker", "--seed", "1", "--out", &out])
        .until(Until::Operations(1_500))
        .stdin(Stdio::null())
        .arg("--etcd")
        .arg(etcd_binary())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn();
    let pid = child.id();
    child.finish().expect_code(1);
    assert_eq!(read_json(&Path::new(&out).join("result.json"))["verdict"], "violation");
    assert_eq!(belongings(&docker, pid).await, Vec::<String>::new());
}

#[tokio::test]
async fn a_container_that_someone_removes_ends_the_run_with_its_name() {
    let docker = engine().await;
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run").display().to_string();
    let mut child = ticketcd(&["run", "demo-safe", "--backend", "docker", "--seed", "1", "--out", &out])
        .until(Until::Stopped)
        .stdin(Stdio::null())
        .arg("--etcd")
        .arg(etcd_binary())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn();
    let pid = child.id();
    let mut notes = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|line| line.contains("measuring")), "there never was any load");
    let owned = belongings(&docker, pid).await;
    let name = owned.iter().find_map(|found| found.strip_prefix("container /")?.split(' ').next().filter(|name| name.ends_with("-m2")));
    let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
    docker.remove_container(name.unwrap(), Some(options)).await.unwrap();
    let removed = Instant::now();
    let notes: String = notes.map(|line| line + "\n").collect();
    assert_eq!(child.wait().unwrap().code(), Some(4), "{notes}");
    assert!(removed.elapsed() < END_TIMEOUT, "it took {} s to end", removed.elapsed().as_secs());
    let expected = format!("container of m2 disappeared during the run: something other than ticketcd removed {}", name.unwrap());
    let reasons = read_json(&Path::new(&out).join("result.json"))["reasons"].to_string();
    assert!(notes.contains(&expected) && reasons.contains(&expected), "{reasons}: {notes}");
    assert_eq!(belongings(&docker, pid).await, Vec::<String>::new());
}

#[tokio::test]
async fn a_harness_that_is_killed_leaves_nothing_and_a_named_image_is_run() {
    let docker = engine().await;
    let logs = tempfile::tempdir().unwrap();
    let mut up = ticketcd(&["cluster", "up", "--backend", "docker", "--members", "1"])
        .stdin(Stdio::null())
        .env("TMPDIR", logs.path())
        .env_remove("XDG_RUNTIME_DIR")
        .arg("--etcd")
        .arg(etcd_binary())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn();
    let mut lines = BufReader::new(up.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("ready")), "the cluster never was ready");
    let owned = belongings(&docker, up.id()).await;
    assert_eq!(owned.len(), 3, "a container, a network and an image: {owned:?}");
    let container = owned.iter().find_map(|found| found.strip_prefix("container /")?.split(' ').next()).unwrap();
    let variables = docker.inspect_container(container, None).await.unwrap().config.unwrap().env.unwrap();
    assert!(variables.contains(&"HTTP_PROXY=".to_owned()), "the proxy of an image or of the engine is overridden: {variables:?}");
    // Its image, while it is there.
    let image = owned.iter().find_map(|found| found.strip_prefix("image ")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run").display().to_string();
    ticketcd(&["run", "demo-safe", "--image", image, "--seed", "1", "--out", &out])
        .stdin(Stdio::null())
        .set(&["cluster.members=1"])
        .until(Until::Operations(300))
        .run()
        .expect_code(0);
    let info = read_json(&directory.path().join("run/run.json"));
    assert_eq!(info["etcd"]["path"], image);
    assert!(info["etcd"]["version"].as_str().unwrap().starts_with("3."), "{info}");

    kill(Pid::from_raw(up.id().cast_signed()), Signal::SIGKILL).unwrap();
    up.wait().unwrap();
    eventually("nothing is left in the engine", async || belongings(&docker, up.id()).await.is_empty()).await;
    // What it could not remove, its socket, is for the next client.
    let is_log = |entry: &fs::DirEntry| !entry.file_name().to_string_lossy().starts_with("ticketcd-clusters-");
    let logs_left = || fs::read_dir(logs.path()).unwrap().map(Result::unwrap).filter(is_log).count();
    eventually("no log is left", async || logs_left() == 0).await;
}

#[test]
fn without_an_engine_nothing_is_carried_out() {
    let output = ticketcd(&["run", "quickstart", "--backend", "docker"])
        .stdin(Stdio::null())
        .env("DOCKER_HOST", "unix:///nowhere/docker.sock")
        .arg("--etcd")
        .arg(etcd_binary())
        .run();
    let text = output.stderr.replace('\n', " ");
    output.expect_code(6);
    assert!(text.contains("no container engine can be reached") && text.contains("start Docker"), "{text}");
}

#[test]
fn an_image_is_for_containers_and_excludes_a_binary() {
    for (flags, expected) in [
        (["--set", "cluster.image=etcd:v3.5.30", "--seed", "1"], "is for containers only"),
        (["--set", "cluster.memory_mib=512", "--seed", "1"], "is for containers only"),
        (["--set", "fault=[{at=\"1s\",inject.disconnect={target=\"any\",for=\"1s\"}}]", "--seed", "1"], "cannot take a member off"),
        (["--image", "etcd:v3.5.30", "--etcd", "latest"], "both specify which etcd to run"),
        (["--image", "", "--seed", "1"], "is empty"),
    ] {
        let output = ticketcd(&["run", "quickstart"]).stdin(Stdio::null()).args(&flags).run();
        let text = output.stderr.replace('\n', " ");
        output.expect_code(64);
        assert!(text.contains(expected), "{text}");
    }
}
