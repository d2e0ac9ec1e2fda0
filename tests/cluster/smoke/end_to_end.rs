//! The whole chain on real etcd: a run, its verdict, what it leaves behind, and what is left when it is killed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::support::{Ticketcd, Until, find_check, read_json, ticketcd, ticketcd_binary};

/// Small enough to be quick, large enough that a killed leader is felt.
const SMALL: &[&str] =
    &["--set", "load.buyers=40", "--set", "load.warm_up=200ms", "--set", "dataset.users=60", "--set", "dataset.events=6"];

const AFTER_THE_FAULT: Until<'_> = Until::FaultsAreOver { operations: 500 };

/// It only catches hangs.
const PATIENCE: Duration = Duration::from_secs(60);

const KILL_LEADER: &str = "[[fault]]\nat = \"1s\"\ninject.kill = { target = \"leader\", restart_after = \"500ms\" }\n";

struct Runs {
    directory: tempfile::TempDir,
}

impl Runs {
    fn new() -> Self {
        let runs = Self { directory: tempfile::tempdir().unwrap() };
        fs::create_dir(runs.path("t")).unwrap();
        runs
    }

    /// What is left of runs that are over, outside of their run directories: processes, and directories of members.
    fn remains(&self) -> Vec<String> {
        let scratch = fs::read_dir(self.path("t")).unwrap().map(|entry| entry.unwrap().path().display().to_string());
        processes_of(self.directory.path()).into_iter().chain(scratch).collect()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn command(&self, arguments: &[&str]) -> Ticketcd {
        ticketcd(arguments).current_dir(self.directory.path()).env("TMPDIR", self.path("t"))
    }

    /// A scenario file with these faults, and the arguments that run it small.
    fn scenario(&self, name: &str, faults: &str) -> Vec<String> {
        let file = format!("{name}.toml");
        fs::write(self.path(&file), format!("name = \"{name}\"\n{faults}")).unwrap();
        ["run", &file, "--out", name, "--seed", "3"].iter().chain(SMALL).map(ToString::to_string).collect()
    }

    fn result(&self, name: &str) -> Value {
        read_json(&self.path(name).join("result.json"))
    }
}

fn words(arguments: &[String]) -> Vec<&str> {
    arguments.iter().map(String::as_str).collect()
}

/// Processes whose command line names this directory.
fn processes_of(directory: &Path) -> Vec<String> {
    let needle = directory.to_str().unwrap();
    let processes = fs::read_dir("/proc").unwrap().filter_map(|entry| {
        let path = entry.ok()?.path();
        let line = fs::read(path.join("cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        let own = path.file_name()?.to_str()?.parse::<u32>().ok()? == std::process::id();
        (!own && line.contains(needle)).then_some(line)
    });
    processes.collect()
}

/// Allows 2 s. It counts its own short sleeps instead of reading the clock, so that a stall of the whole machine does not use up that time.
fn await_promptly(what: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..100 {
        if condition() {
            return;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    panic!("{what} did not happen within 2 s");
}

fn await_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "{what} did not happen within {PATIENCE:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Waits until a run has begun to sell.
fn await_sales(child: &mut Child, run: &Path) {
    await_until("the sale", || {
        assert!(child.try_wait().unwrap().is_none(), "the run ended before it began to sell");
        let shown = ticketcd(&["history", "cat", "--kind", "order_closed"]).arg(run).stderr(Stdio::null()).run();
        shown.stdout.matches('\n').count() > 50
    });
}

#[test]
fn a_sale_with_a_killed_leader_passes_and_is_judged_alike_afterwards() {
    let runs = Runs::new();
    let output = runs.command(&words(&runs.scenario("sale", KILL_LEADER))).until(AFTER_THE_FAULT).run();
    output.expect_code(0);
    let last = output.stdout.lines().last().unwrap().to_owned();
    assert!(last.starts_with("pass · seed 3 · ") && last.contains("ticketcd rerun"), "{last}");

    let result = runs.result("sale");
    let schema: Value = serde_json::from_str(include_str!("../../../docs/result.schema.json")).unwrap();
    let validator = jsonschema::validator_for(&schema).unwrap();
    let errors: Vec<String> = validator.iter_errors(&result).map(|error| format!("{} at {}", error, error.instance_path())).collect();
    assert!(errors.is_empty(), "{errors:#?}");
    assert!(result["load"]["sold"].as_u64().unwrap() > 0);
    assert_eq!(result["faults"][0]["kind"], "kill");
    assert!(result["faults"][0]["end_seconds"].as_f64().unwrap() > result["faults"][0]["start_seconds"].as_f64().unwrap());
    assert!(!result["faults"][0]["effects"].as_array().unwrap().is_empty(), "the kill had an effect");
    let periods = result["leadership"].as_array().unwrap();
    assert!(periods.len() >= 2, "the killed leader has a successor: {periods:?}");
    for period in periods {
        let log = fs::read_to_string(runs.path(&format!("sale/members/{}.log", period["member"].as_str().unwrap()))).unwrap();
        assert!(log.contains(&format!("became leader at term {}\"", period["term"])), "the member's log does not have {period}");
    }
    assert!(result["faults"][0]["availability"]["leader_outage"]["seconds"].as_f64().unwrap() >= 0.5, "the leader was down that long");

    let rerun = runs.command(&["scenario", "show", "sale/scenario.toml", "--resolved"]).run().stdout;
    assert!(rerun.contains("buyers = 40") && rerun.contains("target = \"leader\""), "what ran can be run again: {rerun}");

    let again = runs.command(&["check", "sale", "--json"]).run();
    again.expect_code(0);
    let judged = again.json();
    assert_eq!(judged["checks"], result["checks"]);
    assert_eq!(judged["load"], result["load"]);
    assert_eq!(runs.remains(), Vec::<String>::new());
}

#[test]
fn naive_buyers_oversell_and_the_report_says_how() {
    let runs = Runs::new();
    runs.command(&["run", "naive-oversell", "--seed", "5", "--out", "naive"]).until(Until::Operations(2_000)).run().expect_code(1);
    let result = runs.result("naive");
    let oversell = find_check(&result, "oversell");
    assert_eq!(oversell["verdict"], "violation");
    let first = &oversell["anomalies"][0]["first"];
    assert!(!first["orders"].as_array().unwrap().is_empty() && first["revision"].as_i64().is_some(), "{first:#}");
    assert!(!first["keys"].as_array().unwrap().is_empty() && !first["explanation"].as_array().unwrap().is_empty(), "{first:#}");

    runs.command(&["check", "naive", "--expect", "violation:oversell"]).run().expect_code(0);
    runs.command(&["check", "naive", "--expect", "pass"]).run().expect_code(5);
}

#[test]
fn a_killed_harness_leaves_no_process_and_a_record_that_raises_no_false_alarm() {
    let runs = Runs::new();
    let arguments = runs.scenario("killed", "");
    let mut child = runs.command(&words(&arguments)).until(Until::Stopped).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    await_sales(&mut child, &runs.path("killed"));
    let supervised = descendants(child.id());
    assert!(supervised.len() >= 6, "three members ran, each with its supervisor: {supervised:?}");
    assert!(runs.remains().len() >= 2, "their directory and its keeper can be seen: {:?}", runs.remains());
    child.kill().unwrap();
    child.wait().unwrap();
    await_promptly("the end of every member", || supervised.iter().all(|pid| !alive(*pid)) && runs.remains().is_empty());
    runs.command(&["check", "killed"]).run().expect_code(2);
}

#[test]
fn an_interrupted_run_is_healed_stopped_kept_and_judged() {
    let runs = Runs::new();
    let pause = "[[fault]]\nat = \"500ms\"\ninject.pause = { target = \"follower\", for = \"40s\" }\n";
    let arguments = runs.scenario("stopped", pause);
    let mut child = runs.command(&words(&arguments)).until(Until::Stopped).stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
    await_sales(&mut child, &runs.path("stopped"));
    await_until("the pause", || fs::read_to_string(runs.path("stopped/faults.jsonl")).is_ok_and(|text| text.contains("injected")));
    let supervised = descendants(child.id());
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
    let output = child.finish();
    output.expect_code(130);
    assert!(fs::read_to_string(runs.path("stopped/faults.jsonl")).unwrap().contains("healed"));
    assert!(supervised.iter().all(|pid| !alive(*pid)));
    assert_eq!(runs.remains(), Vec::<String>::new());
    let result = runs.result("stopped");
    assert_eq!((&result["verdict"], &result["interrupted"]), (&Value::from("pass"), &Value::from(true)), "{output}");
    output.expect_text("The run was interrupted");
    // Whoever checks it later interrupted nothing.
    runs.command(&["check", "stopped"]).run().expect_code(0);
}

/// The process and every process below it, but not the process itself.
fn descendants(pid: u32) -> Vec<u32> {
    let mut found = Vec::new();
    let mut open = vec![pid];
    while let Some(parent) = open.pop() {
        for task in fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten() {
            let children = fs::read_to_string(task.path().join("children")).unwrap_or_default();
            let children: Vec<u32> = children.split_whitespace().filter_map(|child| child.parse().ok()).collect();
            found.extend(&children);
            open.extend(&children);
        }
    }
    found
}

fn alive(pid: u32) -> bool {
    // A zombie is dead: it only waits for its parent.
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Between the stop and the start of all members no member is running.
#[test]
fn a_second_interrupt_leaves_at_once_and_leaves_nothing_even_when_every_member_is_down() {
    let runs = Runs::new();
    let arguments = runs.scenario("twice", "");
    let log = fs::File::create(runs.path("twice.log")).unwrap();
    let mut child = runs.command(&words(&arguments)).until(Until::Operations(200)).stdout(Stdio::null()).stderr(log).spawn();
    await_until("the audit", || fs::read_to_string(runs.path("twice.log")).unwrap().contains("auditing every member"));
    await_until("the end of a member", || {
        let shown = runs.command(&["history", "cat", "--kind", "member", "twice"]).run();
        shown.stdout.contains("exited")
    });
    for _ in 0..2 {
        kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(child.wait().unwrap().code(), Some(130));
    await_promptly("the end of what it had begun", || runs.remains().is_empty());
}

#[test]
fn members_keep_their_data_in_a_tmpdir_that_is_too_long_for_the_address_of_a_socket() {
    let runs = Runs::new();
    let long = runs.path("t").join("d".repeat(200));
    fs::create_dir(&long).unwrap();
    // Members reach each other directly, or through proxies.
    let partition = "[[fault]]\nat = \"500ms\"\ninject.partition = { isolate = \"follower\", for = \"500ms\" }\n";
    for (name, faults) in [("direct", KILL_LEADER), ("proxied", partition)] {
        let arguments = runs.scenario(name, faults);
        let command = runs.command(&words(&arguments)).until(AFTER_THE_FAULT).env("TMPDIR", &long);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        await_sales(&mut child, &runs.path(name));
        assert!(fs::read_dir(&long).unwrap().any(|entry| entry.unwrap().path().join("m1/data").is_dir()));
        child.finish().expect_code(0);
        assert_eq!(runs.remains(), [long.display().to_string()]);
    }
}

#[test]
fn members_restart_after_the_binary_of_the_program_was_replaced() {
    let runs = Runs::new();
    let program = runs.path("ticketcd");
    // Written by another process: a child of this one could inherit the open file, which then cannot be executed.
    assert!(Command::new("cp").arg(ticketcd_binary()).arg(&program).status().unwrap().success());
    let command = Ticketcd::at(&program)
        .args(&words(&runs.scenario("replaced", KILL_LEADER)))
        .until(AFTER_THE_FAULT)
        .current_dir(runs.directory.path())
        .env("TMPDIR", runs.path("t"));
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    fs::remove_file(&program).unwrap();
    fs::write(&program, "half a binary").unwrap();
    child.finish().expect_code(0);
    assert_eq!(runs.remains(), Vec::<String>::new());
}
