//! `ticketcd verify` as CI runs it. `make releases` requires the whole suite to pass on the newest release.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::request::{Range, ResponseBody};
use ticketcd_report::matrix::MatrixResult;
use ticketcd_report::verification::Verification;
use ticketcd_testbed::testbed::Route;

use crate::fault::PATIENCE;
use crate::support::{Output, Prerequisite, Ticketcd, Until, etcd_binary, read_json, require, start_testbed, ticketcd};

/// A command in a directory, with `step.md` as the step summary of a CI job.
fn in_ci(directory: &Path, arguments: &[&str]) -> Ticketcd {
    ticketcd(arguments).current_dir(directory).env("GITHUB_STEP_SUMMARY", "step.md")
}

fn run_in_ci(directory: &Path, arguments: &[&str]) -> Output {
    in_ci(directory, arguments).run()
}

fn matrix(directory: &Path) -> Value {
    let matrix = read_json(&directory.join("out/matrix.json"));
    let schema = serde_json::from_str(include_str!("../../docs/matrix.schema.json")).unwrap();
    jsonschema::validate(&schema, &matrix).unwrap();
    matrix
}

#[test]
fn an_etcd_that_never_syncs_fails_in_the_first_run_and_every_file_says_so() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let etcd = etcd_binary();
    let flags = ["--etcd-flag=--unsafe-no-fsync", "--seed", "1", "--budget", "4m", "-j", "1", "--out", "out"];
    let output = run_in_ci(at, &[&["verify", "--etcd", etcd.to_str().unwrap()][..], &flags].concat());
    output.expect_code(1);
    for part in
        ["VIOLATION", "in the run `sale` (1 of ", "others were not run", "This matches no known bug.", "Reproduce   ticketcd rerun "]
    {
        output.expect_stdout(part);
    }
    output.expect_stdout("The run's configuration: members=");
    assert!(!output.stdout.contains("api-faults") && !output.stdout.contains("etcd#22294"), "{output}");
    let matrix = matrix(at);
    assert_eq!((&matrix["rows"][0]["variant"], &matrix["verification"]["exit_code"]), (&"sale".into(), &1.into()));
    let junit = fs::read_to_string(at.join("out/junit.xml")).unwrap();
    assert!(junit.lines().any(|line| line.contains("<failure ") && line.contains(" type=\"violation\">")), "{junit}");
    for (file, part) in [
        ("out/junit.xml", "<testsuite name=\"sale\""),
        ("out/junit.xml", "<error message=\"the suite ended before this run\" type=\"not_run\""),
        ("out/report.html", "sale/report.html"),
        ("out/report.html", "Not run: api, api-faults, auth,"),
        ("out/report.html", "etcd#22294"),
        ("out/report.html", "sale: members="),
        ("out/report.html", "pairs of settings"),
        ("out/summary.md", "Tested"),
        ("out/summary.md", ": violation"),
        ("step.md", ": violation"),
        ("out/sale/scenario.toml", "assertions = true"),
        ("out/sale/scenario.toml", "check_availability = true"),
        ("out/sale/result.json", "ack_before_sync"),
    ] {
        assert!(fs::read_to_string(at.join(file)).unwrap().contains(part), "{part} is not in {file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_cluster_gets_no_fault_and_keeps_no_key() {
    let directory = tempfile::tempdir().unwrap();
    let data = tempfile::tempdir().unwrap();
    let testbed = start_testbed(data.path(), 1, Sink::discarding()).await.unwrap();
    testbed.await_healthy(PATIENCE).await.unwrap();
    let endpoint = testbed.access(MemberIndex(0), Route::Load).unwrap().endpoint.to_string();

    tokio::task::block_in_place(|| run_in_ci(directory.path(), &["verify", "--endpoints", &endpoint, "--out", "out"])).expect_code(0);
    let coverage = &matrix(directory.path())["verification"]["coverage"];
    assert_eq!(coverage["faults_not_injected"].as_array().unwrap().len(), 4, "{coverage}");
    assert!(coverage["not_exercised"].as_array().unwrap().contains(&"compaction".into()), "{coverage}");

    let client = &testbed.clients(Route::Harness, 1).await.unwrap()[0];
    let everything = Range { key: [0].into(), range_end: [0].into(), keys_only: true, ..Range::default() };
    let ResponseBody::Range(left) = client.range(&everything, PATIENCE).await.unwrap().body else { panic!("no range") };
    assert_eq!(left.kvs, []);
    testbed.stop().await;
}

#[test]
fn a_release_with_published_bypasses_fails_the_authorization_check_and_they_are_named() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let settings = ["load.workload.auth.raises_alarms=false", r#"cluster.flags=["--bcrypt-cost=4"]"#];
    in_ci(at, &["run", "verify-auth", "--etcd", "3.5.1", "--out", "out"])
        .until(Until::Operations(1_500))
        .set(&settings)
        .run()
        .expect_code(1);
    let result = fs::read_to_string(at.join("out/result.json")).unwrap();
    for part in ["nested_txn_unchecked", "CVE-2026-33343", "rpc_unchecked"] {
        assert!(result.contains(part), "{part} is not in the result");
    }
}

/// `verify` checks the flags of all its runs before it starts the first one.
#[test]
fn the_suite_starts_on_an_old_release() {
    let directory = tempfile::tempdir().unwrap();
    let mut child = ticketcd(&["verify", "--etcd", "3.5.1", "--jobs", "1", "--budget", "150s"])
        .current_dir(directory.path())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn();
    let mut notes = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|line| line.starts_with("[1/")), "no run was started");
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
    let notes: String = notes.map(|line| line + "\n").collect();
    assert_eq!(child.wait().unwrap().code(), Some(130), "{notes}");
}

#[test]
fn a_waiver_by_signature_covers_the_aftermath_of_its_bug_and_of_no_other() {
    let directory = tempfile::tempdir().unwrap();
    let default = etcd_binary();
    let default = default.to_str().unwrap();
    let judged = |canary: &str, etcd: &str, issue: &str| {
        let known = format!(r#"known=[{{issue="{issue}",check="any",until="9999-12-31"}}]"#);
        let output = run_in_ci(directory.path(), &["run", canary, "--etcd", etcd, "--fail-fast", "--set", &known, "--json"]);
        let result = output.json();
        (output.code, result["known"][0]["state"].clone())
    };
    assert_eq!(judged("canary-18667", "3.5.1", "etcd#18667"), (Some(0), "waived".into()));
    assert_eq!(judged("canary-22376", default, "etcd#22376"), (Some(0), "waived".into()));
    assert_eq!(judged("canary-22376", default, "etcd#20426"), (Some(1), "unused".into()));
}

#[test]
fn a_violation_survives_the_error_of_a_later_run() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    // Once the first run has begun, the directory of the second is no longer empty.
    let out = at.join("out");
    let script =
        format!("#!/bin/sh\n[ -d {0}/naive ] && mkdir -p {0}/optimistic/taken\nexec {1} \"$@\"\n", out.display(), etcd_binary().display());
    fs::write(at.join("etcd"), script).unwrap();
    fs::set_permissions(at.join("etcd"), fs::Permissions::from_mode(0o755)).unwrap();
    let command = in_ci(at, &["run", "hot-ticket", "--strategy", "naive,optimistic", "--etcd", "./etcd", "--out", "out"]);
    let output = command.until(Until::Operations(1_000)).set(&["cluster.members=1"]).run();
    let (table, errors) = (&output.stdout, &output.stderr);
    output.expect_code(1);
    assert!(table.contains("violation") && table.contains("not run: optimistic") && errors.contains("still counts"), "{table}{errors}");
    assert_eq!(matrix(at)["rows"][0]["verdict"], "violation");
    assert!(fs::read_to_string(out.join("junit.xml")).unwrap().contains("<failure"));
}

/// `rerun` repeats a suite with one job, as `verify` runs it on Docker and Kubernetes.
#[test]
fn a_run_without_a_verdict_gets_a_second_try_even_with_one_job() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    // Its clients think too long for all of them to be busy at once, which makes the run invalid.
    let load = ["load.buyers=500", "load.in_flight_min=500", "load.arrivals={closed={think='5s'}}"];
    let command = in_ci(at, &["run", "kv", "--json", "--out", "first/kv"]).until(Until::Operations(50));
    let output = command.set(&load).set(&["cluster.members=1", "time_scale=1"]).run();
    output.expect_code(4);
    let mut suite =
        MatrixResult { verification: Some(Verification::default()), ..MatrixResult::new("verify".to_owned(), 1, 1, Vec::new()) };
    suite.finish("kv", &serde_json::from_str(&output.stdout).unwrap(), "kv".to_owned(), "kv".to_owned());
    fs::write(at.join("first/matrix.json"), serde_json::to_vec(&suite).unwrap()).unwrap();

    run_in_ci(at, &["rerun", "first", "--out", "out"]).expect_code(4).expect_stdout("Repeated    kv");
    assert!(at.join("out/kv-first-try/result.json").exists() && at.join("out/kv/result.json").exists());
    let recorded = |run: &str| fs::read_to_string(at.join("out").join(run).join("scenario.toml")).unwrap();
    assert!(recorded("kv-first-try").contains("time_scale = 1.0") && recorded("kv").contains("time_scale = 2.0"));
}

#[test]
fn a_stretched_run_records_its_factor_and_is_repeated_with_it() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let script = format!("#!/bin/sh\necho \"flags: $*\" >&2\nexec {} \"$@\"\n", etcd_binary().display());
    fs::write(at.join("etcd"), script).unwrap();
    fs::set_permissions(at.join("etcd"), fs::Permissions::from_mode(0o755)).unwrap();
    let end = Until::Elapsed { time: "2s", because: "the test measures the intervals between the samples of the members' metrics" };
    // It goes into the file, because a time on the command line would switch off the scenario's `time_scale`.
    let setting = end.settings().concat();
    let time = setting.strip_prefix("load.duration=").unwrap();
    let scenario = format!(
        "name = 'mine'\ntime_scale = 'auto'\ncluster = {{ members = 1, election_timeout = '200ms', heartbeat_interval = '20ms' }}\n\
         load = {{ buyers = 2, workload.kv = {{}}, warm_up = '0s', duration = '{time}', arrivals.closed = {{ think = '5ms' }} }}"
    );
    fs::write(at.join("mine.toml"), scenario).unwrap();
    for (arguments, out, time_scale) in
        [(&["run", "mine.toml", "--etcd", "./etcd"][..], "first", "1.5"), (&["rerun", "first"], "again", "1")]
    {
        let output = ticketcd(arguments).args(&["--json", "--out", out]).current_dir(at).env("TICKETCD_TIME_SCALE", time_scale).run();
        let notes = output.expect_code(0).json()["notes"].to_string();
        assert!(notes.contains("multiplied by 1.5") && !notes.contains("modified"), "{notes}");
        let log = fs::read_to_string(at.join(out).join("members/m1.log")).unwrap();
        assert!(log.replace('=', " ").contains("--election-timeout 300"), "{log}");
        // The members' metrics are usually read once a second, and once more when the load ends.
        let samples = ticketcd(&["history", "cat", out, "--kind", "metrics"]).current_dir(at).run().stdout.clone();
        let at_of = |line| serde_json::from_str::<Value>(line).unwrap()["metrics"]["at"].as_u64().unwrap();
        let (last, later_samples) = samples.lines().map(at_of).zip(0..).last().unwrap();
        let intervals: u64 = later_samples - 1;
        assert!(last >= intervals * 1_500_000_000, "{samples}");
    }
}

#[test]
fn members_get_the_assertions_of_etcd_only_where_a_scenario_asks_for_them() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let script = format!("#!/bin/sh\necho \"assertions: [$ETCD_VERIFY]\" >&2\nexec {} \"$@\"\n", etcd_binary().display());
    fs::write(at.join("etcd"), script).unwrap();
    fs::set_permissions(at.join("etcd"), fs::Permissions::from_mode(0o755)).unwrap();
    for (is_on, logged) in [("true", "assertions: [all]"), ("false", "assertions: []")] {
        let settings = ["cluster.members=1", &format!("cluster.assertions={is_on}")];
        let output = in_ci(at, &["run", "kv", "--etcd", "./etcd", "--out", is_on]).until(Until::Operations(200)).set(&settings).run();
        let log = fs::read_to_string(at.join(is_on).join("members/m1.log")).unwrap_or_else(|_| panic!("{output}"));
        assert!(log.contains(logged), "{logged} is not in the log");
    }
}

#[test]
fn what_cannot_work_is_rejected_before_anything_starts() {
    let directory = tempfile::tempdir().unwrap();
    for (flags, part) in [
        (&["--budget", "1m"][..], "too short"),
        (&["--etcd-flag=--no-such-flag"], "no-such-flag"),
        (&["--etcd-flag=--data-dir=x"], "is set by ticketcd"),
        (&["--etcd", "3.7", "--endpoints", "127.0.0.1:1"], "cannot be used with"),
    ] {
        run_in_ci(directory.path(), &[&["verify"], flags].concat()).expect_code(64).expect_stderr(part);
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}
