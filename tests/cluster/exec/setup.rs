//! `--setup`, and what a program is told about its ports and endpoints.

use std::fs;

use super::CALM;
use crate::support::{is_alive, read_json, ticketcd};

/// Writes a key with the JSON gateway at its argument, and notes the revision.
const PUT: &str = r#"import json, sys, urllib.request
response = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(sys.argv[1] + "/v3/kv/put", b'{"key": "YQ=="}')
print(sys.argv[2], sys.argv[1], json.load(response)["header"]["revision"], file=open("puts", "a"))"#;

#[test]
fn the_setup_runs_once_before_the_instances_and_each_gets_an_endpoint_of_its_own() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("put.py"), PUT).unwrap();
    let exec = ticketcd(&["exec", "--out", "run", "--instances", "2", "--setup", "python3 put.py {endpoint} setup; sleep 0.5"]);
    let exec = exec.args(&CALM[..4]).args(&["--", "python3", "put.py", "{endpoint}", "i{instance}"]);
    exec.current_dir(directory.path()).run().expect_code(0);
    let puts = fs::read_to_string(directory.path().join("puts")).unwrap();
    let puts: Vec<Vec<&str>> = puts.lines().map(|line| line.split(' ').collect()).collect();
    assert!(matches!(&puts[..], [setup, one, other] if setup[0] == "setup" && setup[2] == "2" && one[1] != other[1]), "{puts:?}");
    assert_eq!(read_json(&directory.path().join("run/result.json"))["load"]["achieved"], 2, "the set-up is no part of the load");
}

#[test]
fn a_setup_that_fails_or_hangs_starts_no_program() {
    // Only the command that hangs may reach its timeout.
    let failing = ["--setup", "echo $$ >pid; exit 3"];
    let hanging = ["--setup", "echo $$ >pid; exec sleep 600", "--set", "program.start_timeout=2s"];
    for (setup, message) in [(&failing[..], "--setup command failed with exit code 3"), (&hanging[..], "did not end within")] {
        let directory = tempfile::tempdir().unwrap();
        let exec = ticketcd(&["exec"]).args(setup).args(&CALM).args(&["--", "touch", "started"]);
        exec.current_dir(directory.path()).run().expect_code(4).expect_unwrapped(message);
        assert!(!directory.path().join("started").exists());
        assert!(!is_alive(fs::read_to_string(directory.path().join("pid")).unwrap().trim().parse().unwrap()));
    }
}

#[test]
fn a_single_program_has_a_port_and_an_endpoint_in_its_environment() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("put.py"), PUT).unwrap();
    let exec = ticketcd(&["exec"]).args(&CALM).args(&["--", "sh", "-c", r#"python3 put.py "$TICKETCD_ENDPOINT" "$TICKETCD_PORT""#]);
    exec.current_dir(directory.path()).run().expect_code(0);
    let put = fs::read_to_string(directory.path().join("puts")).unwrap();
    assert!(put.split(' ').next().unwrap().parse::<u16>().is_ok(), "{put}");
}
