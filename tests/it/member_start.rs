//! What members inherit from the user's environment, and what is reported of one that does not become healthy.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_testbed::release::EtcdBinary;
use ticketcd_testbed::testbed::local::{self, LocalOptions};
use ticketcd_testbed::testbed::{Testbed, TestbedError};

use crate::support::{etcd_binary, eventually, local_options, ticketcd};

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
    ticketcd(&["run", "kv", "--set", "load.duration=1s", "--set", "load.buyers=2", "--etcd"])
        .arg(etcd)
        .arg("--out")
        .arg(&out)
        .envs(&["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy", "ALL_PROXY"].map(|name| (name, url.as_str())))
        .env_remove("NO_PROXY")
        .env_remove("no_proxy")
        .env("ETCD_VERIFY", "all")
        .env("ETCD_NAME", "mine")
        .run()
        .expect_code(0);
    assert_eq!(proxy.accept().unwrap_err().kind(), ErrorKind::WouldBlock, "nothing connected to the proxy");
    assert!(std::fs::read_to_string(out.join("members/m1.log")).unwrap().contains("inherited: [all] []"));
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
