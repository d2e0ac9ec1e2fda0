//! Bad input gets one clear error, the right exit code, and changes nothing.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::support::{Output, Ticketcd, ticketcd};

/// Runs a scenario of this text, which must be refused before anything is run or written.
fn run_text(text: &[u8]) -> Output {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("mine.toml"), text).unwrap();
    let output = ticketcd(&["run", "mine.toml"]).current_dir(directory.path()).run();
    assert!(output.stdout.is_empty(), "nothing was run: {}", output.stdout);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing was written");
    output
}

#[test]
fn a_scenario_that_is_wrong_is_refused_with_its_position() {
    let cases: [(&str, &[&str]); 11] = [
        ("name = \"x\"\nexpect = \"violation:reel_time\"\n", &["mine.toml:2:10", "did you mean `violation:real_time`?"]),
        (
            "name = \"x\"\n[load]\nstrategy = \"command\"\n",
            &["mine.toml:3:12", "strategy.command = { run = [", "docs/reference/strategies.md"],
        ),
        ("name = \"x\"\n[load]\nbuyer = 3\n", &["mine.toml:3:1", "buyer", "buyers"]),
        ("name = \"x\"\n[load]\nbuyers = \"many\"\n", &["mine.toml:3:10"]),
        ("name = \"x\"\n[load]\narrivals.constant = { rate = -5 }\n", &["mine.toml:3", "negative"]),
        ("name = \"x\"\n[load]\nduration = \"soon\"\n", &["mine.toml:3:12", "soon"]),
        ("name = \"x\"\n[cluster]\nmembers = 3\n[[fault]]\nat = \"1s\"\ninject.kill = { target = \"m4\" }\n", &["mine.toml:6", "m4"]),
        ("name = \"x\"\n[[fault]]\nat = \"1s\"\ninject.kil = { target = \"m1\" }\n", &["mine.toml:4", "kill"]),
        ("", &["mine.toml is empty"]),
        ("seed = 1", &["mine.toml:1:1", "pass it with --seed"]),
        ("description = \"x\"", &["mine.toml", "missing the key `name`"]),
    ];
    for (text, wanted) in cases {
        let output = run_text(text.as_bytes());
        assert_eq!(output.code, Some(64), "{text}\n{output}");
        for part in wanted {
            output.expect_stderr(part);
        }
        assert!(!output.stderr.contains("panicked"), "{output}");
    }
}

#[test]
fn random_bytes_are_no_scenario() {
    let noise: Vec<u8> = (0..4096_u32).map(|index| (index.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    run_text(&noise).expect_code(64).expect_stderr("mine.toml");
}

#[test]
fn a_scenario_that_is_not_there_names_its_neighbours() {
    let directory = tempfile::tempdir().unwrap();
    ticketcd(&["run", "flash-sail"]).current_dir(directory.path()).run().expect_code(64).expect_stderr("flash-sale");
}

#[test]
fn etcd_that_is_not_there_is_refused_before_anything_is_written() {
    let directory = tempfile::tempdir().unwrap();
    ticketcd(&["run", "quickstart", "--etcd", "./nowhere/etcd"])
        .current_dir(directory.path())
        .run()
        .expect_code(64)
        .expect_stderr("nowhere/etcd");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn a_directory_that_cannot_be_used_is_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    let full = directory.path().join("full");
    fs::create_dir(&full).unwrap();
    fs::write(full.join("precious"), b"mine").unwrap();
    for out in ["full", "full/precious", "full/precious/deeper", "/proc/nowhere"] {
        ticketcd(&["run", "quickstart", "--out", out]).current_dir(directory.path()).run().expect_code(64).expect_stderr("--out");
    }
    assert_eq!(fs::read(full.join("precious")).unwrap(), b"mine");
    assert_eq!(fs::read_dir(&full).unwrap().count(), 1);
}

#[test]
fn a_command_line_that_is_wrong_exits_with_64() {
    let directory = tempfile::tempdir().unwrap();
    let cases: [&[&str]; 9] = [
        &["run", "quickstart", "--expect", "violation:nonsense"],
        &["run", "quickstart", "--strategy", "command"],
        &["check", ".", "--timeout", "5s"],
        &["rum"],
        &["run"],
        &["run", "quickstart", "--seed", "x"],
        &["run", "quickstart", "--expect", "green"],
        &["check", "nowhere"],
        &["rerun", "nowhere"],
    ];
    for arguments in cases {
        let output = ticketcd(arguments).current_dir(directory.path()).run();
        output.expect_code(64);
        assert!(!output.stderr.is_empty() && output.stdout.is_empty());
    }
}

/// Generates a synthetic run in `name` of the directory.
fn generate(directory: &Path, name: &str) {
    let arguments = ["history", "generate", "--operations", "300", "--mutation", "oversell", "--out", name];
    ticketcd(&arguments).current_dir(directory).run().expect_code(0);
}

#[test]
fn each_cause_of_an_unusable_run_has_its_own_remedy() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["runs/whole", "runs/torn", "runs/newer", "runs/broken"] {
        generate(directory.path(), name);
    }
    let path = |name: &str| directory.path().join("runs").join(name);
    fs::remove_file(path("torn/history.zst")).unwrap();
    fs::write(path("newer/run.json"), r#"{"format_version": 99}"#).unwrap();
    fs::write(path("broken/run.json"), "{").unwrap();
    fs::write(directory.path().join("etcd.log"), "").unwrap();
    let cases = [
        ("nowhere", "Pass a run directory"),
        ("etcd.log", "--format jepsen-etcd or --format jsonl"),
        ("runs/whole/history.zst", "ticketcd check runs/whole"),
        ("runs", "pass one of them: runs/broken, runs/newer, runs/torn, runs/whole."),
        ("runs/torn", "history.zst is missing"),
        ("runs/newer", "written by a newer ticketcd"),
        ("runs/broken", "run.json is damaged"),
    ];
    for (run, remedy) in cases {
        let output = ticketcd(&["check", run]).current_dir(directory.path()).run();
        output.expect_code(64).expect_stderr(remedy);
        assert!(!output.stderr.contains("os error"), "{run}: {output}");
    }
}

#[test]
fn a_run_directory_is_no_scenario_and_a_synthetic_run_is_generated_again() {
    let directory = tempfile::tempdir().unwrap();
    generate(directory.path(), "g");
    for named in ["g", "./g/"] {
        ticketcd(&["run", named])
            .current_dir(directory.path())
            .run()
            .expect_code(64)
            .expect_stderr("ticketcd rerun ")
            .expect_stderr("g/scenario.toml");
    }
    let again = "ticketcd history generate --operations 300 --tickets 1 --buyers 100 --seed 1 --mutation oversell --out NEW_DIR";
    ticketcd(&["rerun", "g"]).current_dir(directory.path()).run().expect_code(64).expect_stderr(again);
    let output = ticketcd(&["check", "g"]).current_dir(directory.path()).run();
    assert!(output.code == Some(1) && output.stdout.ends_with(&format!("rerun: {again}\n")), "{output}");
    let arguments: Vec<&str> = again.split(' ').skip(1).map(|word| if word == "NEW_DIR" { "h" } else { word }).collect();
    ticketcd(&arguments).current_dir(directory.path()).run().expect_code(0);
    let history = |name: &str| fs::read(directory.path().join(name).join("history.zst")).unwrap();
    assert_eq!(history("g"), history("h"), "it is the same run");
}

#[test]
fn an_unexpected_verdict_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    generate(directory.path(), "g");
    let difference = "expected violation:logs, got violation (";
    let output = ticketcd(&["check", "g", "--expect", "violation:logs"]).current_dir(directory.path()).run();
    output.expect_code(5);
    assert!(output.stdout.lines().rev().nth(1).is_some_and(|line| line.starts_with(difference)), "{output}");
    let output = ticketcd(&["check", "g", "--expect", "violation:logs", "--json"]).current_dir(directory.path()).run();
    assert!(output.stderr.starts_with(difference), "{output}");
}

/// An etcd that only reads its flags, of which it refuses one.
fn reader_of_flags(directory: &Path, version: &str, refused: &str) -> String {
    let path = directory.join(version).join("etcd");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let refuse = format!("case \"$*\" in *--{refused}*) echo 'flag provided but not defined: -{refused}' >&2; exit 2 ;; esac");
    fs::write(&path, format!("#!/bin/sh\n{refuse}\necho etcd Version: {version}\necho Git SHA: abc\necho Go Version: go1\n")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path.display().to_string()
}

#[test]
fn a_flag_that_one_of_several_releases_lacks_is_refused_before_the_first_run() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("mine.toml"), "name = \"x\"\n[cluster]\nflags = [\"--enable-v2\"]\n").unwrap();
    let (old, new) = (reader_of_flags(directory.path(), "3.5.30", "nothing"), reader_of_flags(directory.path(), "3.7.4", "enable-v2"));
    ticketcd(&["run", "mine.toml", "--etcd", &format!("{old},{new}"), "--out", "runs"])
        .current_dir(directory.path())
        .run()
        .expect_code(64)
        .expect_stderr("etcd 3.7.4 rejects the flags of the cluster: it has no flag --enable-v2");
    assert!(!directory.path().join("runs").exists(), "nothing was run");
}

/// Runs a command line without etcd or a cache, so that it could not start a cluster.
fn without_etcd(directory: &Path, line: &str) -> Output {
    let command = crate::support::manual::words(line).iter().fold(ticketcd(&[]), Ticketcd::arg);
    command.env_clear().env("HOME", directory).env("PATH", "/nonexistent").env("COLUMNS", "1000").current_dir(directory).run()
}

#[test]
fn ordinary_mistakes_get_the_right_advice() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("my-service"), "").unwrap();
    fs::write(directory.path().join("mine.toml"), "name = 'mine'").unwrap();
    for (line, advice) in [
        ("run kv --concurrency 5", "did you mean --clients?"),
        ("run kv -c 5", "did you mean --clients?"),
        ("run kv --time 5s", "did you mean --duration?"),
        ("run kv --duraton 5s", "did you mean --duration?"),
        ("run kv --qps=5", "did you mean --rate?"),
        ("run kv --dry_run", "did you mean --dry-run?"),
        ("run kv --nodes 5", "did you mean --members?"),
        ("run kv --warm-up 0s", "--set load.warm_up=VALUE"),
        ("cluster up --nodes 5", "did you mean --members?"),
        ("verify --duration 5m", "did you mean --budget?"),
        ("demo --rate 5", "other commands, such as `run`"),
        ("run kv --clients many", "--clients many: "),
        ("run kv --buyers 0", "--buyers 0: "),
        ("run kv --rate -5", "--rate -5: "),
        ("run kv --duration 30", "--duration 30: "),
        ("capacity --rate 5", "searches for the rate itself"),
        ("capacity --qps 5", "does not apply to this command"),
        ("exec --clients 5 -- true", "--instances"),
        ("rehearse --from 3.5 --to 3.6 --no-faults", "only injects faults if you pass --faults"),
        ("run kv load.buyers=5", "--set load.buyers=5"),
        ("run kv --set load.buyers 5", "--set load.buyers=5"),
        ("run kv --objective put.response.p99 below 5ms", "in quotes"),
        ("run kv --objective 'failed_share below 1%' --objective 'p99 below 5ms'", "--objective 'p99 below 5ms': `metric` of objective 2"),
        ("run kv --objective 'p99 below 5ms'", "did you mean `put.response.p99`?"),
        ("run kv --live 8099", "--live=8099"),
        ("exec --live 8099 -- true", "--live=8099"),
        ("compare --gate 5% A -- B", "--gate=5%"),
        ("compare A B", "ticketcd compare A -- B"),
        ("exec python3 svc.py --port 1", "ticketcd exec -- python3 svc.py --port 1"),
        ("exec exec-shop --seed 1 ./svc", "ticketcd exec exec-shop --seed 1 -- ./svc"),
        ("exec -- ./my-servce", "did you mean ./my-service?"),
        ("exec -- my-service", "write ./my-service"),
        ("exec -- ./my-service", "chmod +x ./my-service"),
        ("run kv --junit out.xml", "every run writes junit.xml"),
        ("run kv --conns=100", "divide by the number of members"),
        ("run kv --val-size=256", "--set load.workload.kv.val_size=VALUE"),
        ("run kv --etcd-flag=--config-file=etcd.yml", "--etcd-config"),
        ("run kv --etcd-config nowhere.yml", "cannot read it"),
        ("cluster fault resume leader", "m1"),
        ("run quickstart --total 100", "--no-faults"),
        ("run quickstart --set fault.0.inject.partition.target=leader", "did you mean `isolate`?"),
        ("lesson oversel", "Did you mean `oversell`?"),
        ("run mine", "did you mean `mine.toml`?"),
        ("validate mine.toml", "--dry-run"),
        ("quickstart", "ticketcd run quickstart"),
        ("install 3.6", "ticketcd etcd install"),
        ("run quickstart --dry-run --strategy optimistic,hodl", "did you mean `hold`?"),
        ("run kv --dry-run --etcd ./nowhere", "no etcd at ./nowhere"),
    ] {
        without_etcd(directory.path(), line).expect_code(64).expect_text(advice);
    }
}

#[test]
fn the_shorthands_work_on_every_built_in_scenario_and_so_does_their_advice() {
    let directory = tempfile::tempdir().unwrap();
    for scenario in ticketcd::scenario::library().iter().filter(|scenario| !scenario.name.starts_with("exec")) {
        let dry_run =
            |flags: &str| without_etcd(directory.path(), &format!("run {} --dry-run --skip-unavailable-faults {flags}", scenario.name));
        let load = ticketcd::scenario::load(scenario.name, &[]).unwrap().load;
        // These flags replace a crowd with buyers who order until the last ticket is gone.
        let ends_sold_out = load.ends_sold_out || load.fans.is_some();
        dry_run("--clients 7 --rate 500 --duration 11m")
            .expect_code(0)
            .expect_text(" 7 ")
            .expect_text(if ends_sold_out { "(at most 660 s)" } else { "s for 660 s" })
            .expect_text("a constant 500/s");
        let too_short = dry_run("--duration 1s");
        if too_short.code != Some(0) {
            let error = too_short.text();
            let enough = error.split_once("use --duration ").unwrap().1.split(' ').next().unwrap();
            dry_run(&format!("--duration {enough}")).expect_code(0);
            assert_eq!(dry_run("--duration 1s --no-faults").code == Some(0), error.contains("--no-faults"), "{too_short}");
        }
    }
}

#[test]
fn a_dry_run_prints_the_plan_and_leaves_nothing_behind() {
    let directory = tempfile::tempdir().unwrap();
    for (line, parts) in [
        ("run quickstart --etcd 3.5.30", &["3 members on this machine, etcd 3.5.30", "500 users", "2. at 8 s: partition"][..]),
        ("run kv --backend docker --objective 'put.response.p99 below 5ms'", &["in containers", "put.response.p99 below 5ms"]),
        ("run soak --seed 7 --runs 3", &["--seed 7", "Runs        3"]),
        ("run exec-instances", &["valid for `ticketcd exec`"]),
        ("exec --instances 2 --no-faults --duration 5s", &["2 instances of your program, for 5 s", "Faults      none"]),
        ("capacity kv", &["searching for the highest rate"]),
    ] {
        let output = without_etcd(directory.path(), &format!("{line} --dry-run"));
        assert!(output.code == Some(0) && parts.iter().all(|part| output.text().contains(part)), "{output}");
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}
