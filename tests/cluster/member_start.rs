//! What members inherit from the user's environment, and what is reported of one that does not become healthy.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::Event;
use ticketcd_judge::core::restores::read_again;
use ticketcd_testbed::release::EtcdBinary;
use ticketcd_testbed::testbed::local::{self, LocalOptions};
use ticketcd_testbed::testbed::{Testbed, TestbedError};

use crate::support::{Until, etcd_binary, eventually, local_options, ticketcd};

/// A script that runs a line of shell, and then etcd.
fn wrapper(directory: &Path, line: &str) -> PathBuf {
    let path = directory.join("etcd.sh");
    std::fs::write(&path, format!("#!/bin/sh\n{line}\nexec '{}' \"$@\"\n", etcd_binary().display())).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    path
}

async fn start_wrapped(directory: &Path, line: &str) -> Testbed {
    let etcd = EtcdBinary::at(&wrapper(directory, line)).unwrap();
    local::start(LocalOptions { etcd: etcd.into(), ..local_options(directory, 3) }, Sink::discarding()).await.unwrap()
}

#[test]
fn members_get_etcds_assertions_but_no_proxy_and_no_flag_from_the_environment() {
    let directory = tempfile::tempdir().unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    proxy.set_nonblocking(true).unwrap();
    let url = format!("http://{}", proxy.local_addr().unwrap());
    let etcd = wrapper(directory.path(), r#"echo "inherited: [$ETCD_VERIFY] [$ETCD_NAME]" >&2"#);
    let out = directory.path().join("run");
    ticketcd(&["run", "kv", "--set", "load.buyers=2", "--etcd"])
        .arg(etcd)
        .arg("--out")
        .arg(&out)
        .until(Until::Operations(200))
        .envs(&["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy", "ALL_PROXY"].map(|name| (name, url.as_str())))
        .env_remove("NO_PROXY")
        .env_remove("no_proxy")
        .env("ETCD_VERIFY", "all")
        .env("ETCD_NAME", "mine")
        .run()
        .expect_code(0)
        .expect_stderr("ETCD_NAME");
    assert_eq!(proxy.accept().unwrap_err().kind(), ErrorKind::WouldBlock, "nothing connected to the proxy");
    assert!(std::fs::read_to_string(out.join("members/m1.log")).unwrap().contains("inherited: [all] []"));
}

#[test]
fn a_benchmark_takes_only_the_tuning_from_a_configuration_file_and_sends_its_total_to_the_leader() {
    let directory = tempfile::tempdir().unwrap();
    let [file, production, first, again] = ["etcd.yml", "production", "first", "again"].map(|name| directory.path().join(name));
    let paths = format!("data-dir: {0}\nwal-dir: {0}\nlog-outputs: [{0}]", production.display());
    std::fs::write(&file, format!("{paths}\nquota-backend-bytes: 4294967296\nelection-timeout: 2000\nmax-wals: 3")).unwrap();
    ticketcd(&["run", "kv", "--total", "101", "--target-leader", "--clients", "6", "--etcd-flag=--max-wals=7", "--etcd-config"])
        .arg(&file)
        .arg("--out")
        .arg(&first)
        .set(&["load.workload.kv.only=put", "load.warm_up=0s", "load.timeout=20s", "load.drivers=2"])
        .run()
        .expect_code(0)
        .expect_unwrapped("are taken: data-dir, wal-dir, log-outputs");
    std::fs::remove_file(file).unwrap();
    ticketcd(&["rerun"]).arg(&first).arg("--out").arg(&again).run().expect_code(0);
    assert!(!production.exists());

    let mut members = Vec::new();
    read_again(&again, &mut |events| {
        members.extend(events.iter().filter_map(|event| match event {
            Event::Invoke(invoke) if invoke.purpose == Purpose::Put => Some(invoke.member),
            _ => None,
        }));
    })
    .unwrap();
    assert_eq!(members, [members[0]; 101]);
    let log = std::fs::read_to_string(again.join(format!("members/{}.log", members[0].name()))).unwrap();
    for part in ["became leader", r#""quota-backend-bytes":4294967296"#, r#""election-timeout":"2s""#, r#""max-wals":7"#] {
        assert!(log.contains(part), "{part}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_exits_is_quoted_while_another_waits_for_a_quorum() {
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let testbed = start_wrapped(directory.path(), r#"case "$1" in --name=m[23]) set -- "$@" --no-such-flag;; esac"#).await;
    let error = testbed.await_healthy(Duration::from_secs(60)).await.unwrap_err();
    assert!(matches!(error, TestbedError::Exited { .. }) && error.to_string().contains("not defined: -no-such-flag"), "{error}");
    testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_runs_and_is_not_healthy_is_quoted() {
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let testbed = start_wrapped(directory.path(), r#"case "$1" in --name=m[23]) exec sleep 600;; esac"#).await;
    eventually("m1 is quoted on its peers", async || {
        let error = testbed.await_member_healthy(MemberIndex(0), Duration::from_millis(200)).await.unwrap_err();
        matches!(error, TestbedError::NotHealthy { reason: Some(_), .. }) && error.to_string().contains("peer")
    })
    .await;
    testbed.stop().await;
}
