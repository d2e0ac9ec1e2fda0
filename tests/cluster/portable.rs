//! The code path of macOS, run on Linux: no `prctl`, no FUSE, and processes from `ps`.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use ticketcd_base::platform;
use ticketcd_client::record::Sink;
use ticketcd_history::run_dir::RunDir;

use crate::support::{Prerequisite, Ticketcd, Until, eventually, read_json, require, start_testbed, ticketcd, unwrapped};

/// A working directory, with the temporary directory of its commands in it.
struct Laptop(TempDir);

impl Laptop {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("tmp")).unwrap();
        Self(directory)
    }

    fn command(&self, arguments: &[&str]) -> Ticketcd {
        ticketcd(arguments).current_dir(self.0.path()).env(platform::VARIABLE, "portable").env("TMPDIR", self.0.path().join("tmp"))
    }

    /// Runs a command that must exit with this code. Returns what it printed.
    async fn expect(&self, code: i32, arguments: &[&str]) -> String {
        self.command(arguments).run_async().await.expect_code(code).unwrapped()
    }

    fn result(&self, run: &str) -> Value {
        read_json(&RunDir::new(self.0.path().join(run)).result())
    }

    /// The live processes whose working directory is below this one.
    fn processes(&self) -> Vec<u32> {
        let works_here = |pid: &u32| fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd.starts_with(self.0.path()));
        platform::current().processes().iter().filter(|process| process.is_alive()).map(|process| process.pid).filter(works_here).collect()
    }

    fn is_clean(&self) -> bool {
        self.processes().is_empty() && fs::read_dir(self.0.path().join("tmp")).unwrap().next().is_none()
    }
}

#[tokio::test]
#[ignore = "extended"]
async fn a_lesson_runs_and_a_member_can_be_paused() {
    require(Prerequisite::Ps);
    let laptop = Laptop::new();
    assert!(laptop.expect(0, &["lesson", "oversell", "--no-wait", "--out", "lesson"]).await.contains("Answer 2"));
    let pause = r#"fault=[{at="1s",inject.pause={target="follower",for="1s"}}]"#;
    let run = laptop.command(&["run", "demo-safe", "--set", pause, "--verbose", "--out", "paused"]);
    let text = run.until(Until::FaultsAreOver { operations: 200 }).run_async().await.expect_code(0).unwrapped();
    assert!(text.contains("Under pauses"), "{text}");
    assert!(laptop.is_clean());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_cluster_is_tested() {
    require(Prerequisite::Ps);
    let directory = tempfile::tempdir().unwrap();
    let testbed = start_testbed(directory.path(), 1, Sink::discarding()).await.unwrap();
    testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
    let endpoint = testbed.members().find_map(|member| testbed.advertised_url(member)).unwrap();
    let laptop = Laptop::new();
    let run = laptop.command(&["run", "demo-safe", "--endpoints", &endpoint, "--out", "run"]);
    run.until(Until::Operations(500)).run_async().await.expect_code(0);
    testbed.stop().await;
}

#[tokio::test]
async fn nothing_outlives_a_run_that_is_killed() {
    require(Prerequisite::Ps);
    let laptop = Laptop::new();
    let run = laptop.command(&["run", "demo-safe", "--out", "run"]).until(Until::Stopped);
    let mut run = run.stdout(Stdio::null()).stderr(Stdio::null()).into_tokio().spawn().unwrap();
    let is_etcd = |pid: &u32| fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|program| program.ends_with(Path::new("etcd")));
    eventually("three members run", async || laptop.processes().into_iter().filter(is_etcd).count() == 3).await;
    run.kill().await.unwrap();
    eventually("no process and no file is left", async || laptop.is_clean()).await;
}

#[tokio::test]
async fn what_needs_linux_is_rejected_before_a_member_starts() {
    let laptop = Laptop::new();
    let power_loss = r#"fault=[{at="1s",inject.power_loss={target="all",restart_after="1s"}}]"#;
    let cases = [["--backend", "docker"], ["--set", power_loss], ["--set", "cluster.snapshot=backup.db"]];
    fs::write(laptop.0.path().join("backup.db"), "").unwrap();
    for arguments in cases {
        let output = laptop.command(&["run", "demo-safe", "--out", "run"]).args(&arguments).run_async().await;
        let text = unwrapped(&output.stderr);
        assert!(output.code != Some(0) && text.contains("Linux"), "{arguments:?}: {text}");
        assert!(!laptop.0.path().join("run").exists(), "{arguments:?}");
    }
}

mod alone {
    use super::*;

    #[tokio::test]
    async fn the_demo_runs_and_can_be_checked() {
        require(Prerequisite::Ps);
        let laptop = Laptop::new();
        let output = laptop.command(&["demo", "--out", "demo"]).run_async().await;
        let text = output.expect_code(0).unwrapped();
        let version = &laptop.result("demo/1-naive")["etcd"]["version"];
        assert!(output.stdout.contains(&format!("The demo uses etcd {}.", version.as_str().unwrap())), "{output}");
        assert!(text.contains("All three runs ended as expected."), "{text}");
        assert!(laptop.is_clean());
        let result = laptop.result("demo/3-faults");
        // The command that the demo ends with describes its last sale.
        let (_, command) = output.stdout.split_once("  ticketcd run sale").unwrap();
        let words = crate::support::manual::words(&format!("run sale {} --dry-run", command.replace("\\\n", "").trim()));
        let plan = laptop.expect(0, &words.iter().map(String::as_str).collect::<Vec<_>>()).await;
        assert!(plan.contains("5,000 tickets") && result["tickets"]["sold"] == 5_000, "{plan}\n{result:#}");
        assert!(result["resources"]["host"].is_null(), "only Linux reports the machine's CPU time: {:#}", result["resources"]);
        assert!(result["host"]["memory_mib"].as_u64().unwrap() > 0);

        assert!(laptop.expect(1, &["check", "demo/1-naive"]).await.contains("lost update"));
        let text = laptop.expect(6, &["check", "demo/3-faults", "--memory", "1MiB"]).await;
        assert!(text.contains("more than 1MiB of memory"), "{text}");
    }
}
