//! File descriptors: neither a member nor a script inherits those of the program, and their limit does not spoil a run unnoticed.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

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
    let status =
        Command::new("bash").args(["-c", &script, env!("CARGO_BIN_EXE_ticketcd")]).stdout(Stdio::null()).stderr(Stdio::null()).status();
    assert_eq!(status.unwrap().code(), Some(6));
    let seen = fs::read_to_string(&seen).unwrap();
    assert!(seen.contains(" 0 -> "), "{seen}");
    assert!(!seen.contains("secret"), "{seen}");
}

/// The exit code and the output of a run with 192 connections, under a limit that `ulimit` sets with these arguments.
fn run_under(limit: &str) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().unwrap();
    let load = "--set load.warm_up=0s --set load.duration=4s --set load.buyers=192 --set load.channels=64";
    let script = format!("ulimit {limit} && exec \"$0\" run kv --seed 1 {load} --set load.timeout=10s --out run 2>&1");
    let mut shell = Command::new("bash");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_ticketcd")]).env("COLUMNS", "1000").current_dir(directory.path());
    let output = shell.output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn the_soft_limit_of_open_files_is_raised() {
    let (code, text) = run_under("-Sn 160");
    assert!(code == Some(0) && !text.contains("open files"), "{text}");
}

#[test]
fn a_run_that_reaches_the_hard_limit_of_open_files_is_invalid() {
    let (code, text) = run_under("-n 160");
    assert!(code == Some(4) && text.contains("reached the limit of open files"), "{text}");
}
