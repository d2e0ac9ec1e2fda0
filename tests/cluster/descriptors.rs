//! File descriptors: neither a member nor a script inherits those of the program, and their limit does not spoil a run unnoticed.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{Output, Prerequisite, Until, read_json, require, ticketcd_via};

/// A shell that leaves a file open, as a CI system may.
#[test]
fn a_started_program_inherits_no_descriptors() {
    let directory = tempfile::tempdir().unwrap();
    let (secret, seen, etcd) = (directory.path().join("secret"), directory.path().join("seen"), directory.path().join("etcd"));
    fs::write(&secret, "secret").unwrap();
    // It is asked for its version first, which is the same way to be started.
    fs::write(&etcd, format!("#!/bin/sh\nls -l /proc/$$/fd >> {}\nexit 1\n", seen.display())).unwrap();
    fs::set_permissions(&etcd, fs::Permissions::from_mode(0o755)).unwrap();
    let script = format!("exec 7<{}; exec \"$0\" cluster up --etcd {}", secret.display(), etcd.display());
    ticketcd_via(&["bash", "-c", &script], &[]).stdout(Stdio::null()).stderr(Stdio::null()).spawn().finish().expect_code(6);
    let seen = fs::read_to_string(&seen).unwrap();
    assert!(seen.contains(" 0 -> "), "{seen}");
    assert!(!seen.contains("secret"), "{seen}");
}

/// Runs a load with 192 connections, under a limit that `ulimit` sets with these arguments.
fn run_under(limit: &str, faults: &str) -> Output {
    let directory = tempfile::tempdir().unwrap();
    let script = format!("ulimit {limit} && exec \"$0\" \"$@\" 2>&1");
    let end = if faults.is_empty() { Until::Operations(3_000) } else { Until::FaultsAreOver { operations: 0 } };
    ticketcd_via(&["bash", "-c", &script], &["run", "kv", "--seed", "1", "--out", "run"])
        .set(&["load.warm_up=0s", "load.buyers=192", "load.channels=64", "load.timeout=10s", &format!("fault=[{faults}]")])
        .until(end)
        .env("COLUMNS", "1000")
        .current_dir(directory.path())
        .run()
}

#[test]
fn the_soft_limit_of_open_files_is_raised() {
    let output = run_under("-Sn 160", "");
    assert!(output.code == Some(0) && !output.stdout.contains("open files"), "{output}");
}

#[test]
fn a_run_that_reaches_the_hard_limit_of_open_files_is_invalid() {
    run_under("-n 160", "").expect_code(4).expect_stdout("reached the limit of open files");
}

/// This program opens the files of a member whose disk a fault reaches.
#[test]
fn a_member_that_cannot_restart_for_lack_of_our_descriptors_is_no_violation() {
    require(Prerequisite::Fuse);
    run_under("-n 160", r#"{at="1s",inject.power_loss={target="m1",restart_after="500ms"}}"#)
        .expect_code(4)
        .expect_stdout("reached the limit of open files");
}

/// Idle connections to the page take the descriptors, so that no request of the load fails.
#[test]
fn a_run_without_spare_descriptors_is_invalid_although_no_request_fails() {
    const LIMIT: usize = 200;
    let directory = tempfile::tempdir().unwrap();
    let settings = "--set cluster.members=1 --set load.warm_up=0s --set load.arrivals.constant.rate=50";
    let script = format!("ulimit -n {LIMIT} && exec \"$0\" run kv {settings} \"$@\" --live=0 --out run >output 2>&1");
    let mut run =
        ticketcd_via(&["bash", "-c", &script], &[]).until(Until::Stopped).env("COLUMNS", "1000").current_dir(directory.path()).spawn();
    let output = || fs::read_to_string(directory.path().join("output")).unwrap_or_default();
    let address = wait_for("the page", || Some(output().split_once("live: http://")?.1.split_once('/')?.0.to_owned()));
    let mut viewer = TcpStream::connect(&address).unwrap();
    let mut shows = |path: &str, part: &str| {
        write!(viewer, "GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
        let mut response = vec![0; 1 << 20];
        let length = viewer.read(&mut response).unwrap();
        String::from_utf8_lossy(&response[..length]).contains(part)
    };
    let responded = |digit| format!("\nticketcd_answered_per_second {digit}");
    wait_for("the load", || (1..=9).any(|digit| shows("/metrics", &responded(digit))).then_some(()));
    let idle: Vec<_> = (0..LIMIT).map(|_| TcpStream::connect(&address).unwrap()).collect();
    wait_for("the notice", || shows("/picture", "limit of open files").then_some(()));
    drop((idle, viewer));
    kill(Pid::from_raw(run.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    run.wait().unwrap();
    let result = read_json(&directory.path().join("run/result.json"));
    assert_eq!(result["verdict"], "invalid", "{}", output());
    assert!(result["reasons"].to_string().contains("reached the limit of open files (200)"), "{}", result["reasons"]);
}

fn wait_for<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "{what} did not appear");
        std::thread::sleep(Duration::from_millis(50));
    }
}
