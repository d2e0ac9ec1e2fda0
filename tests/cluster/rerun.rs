//! Repeating a run on another machine, from nothing but its directory, which may come from a stranger.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Output, Ticketcd, Until, etcd, read_json, ticketcd};

const SMALL: [&str; 4] = ["cluster.members=1", "cluster.election_timeout=100ms", "cluster.heartbeat_interval=10ms", "load.buyers=2"];

/// A home directory with its own cache, which is also the working directory.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        fs::create_dir_all(machine.cached_etcd().parent().unwrap()).unwrap();
        symlink(etcd().path, machine.cached_etcd()).unwrap();
        machine
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn cached_etcd(&self) -> PathBuf {
        self.at(&format!(".cache/ticketcd/etcd/{}/etcd", etcd().version))
    }

    fn command(&self, arguments: &[&str]) -> Ticketcd {
        let command = ticketcd(arguments).current_dir(self.0.path()).env("HOME", self.0.path());
        ["TICKETCD_CACHE", "XDG_CACHE_HOME", "TICKETCD_ETCD"].into_iter().fold(command, Ticketcd::env_remove)
    }

    /// Makes a short run in the directory `run`.
    fn record(&self, scenario: &str, flags: &[&str]) -> Output {
        // The buyers of a sale think between their operations, so they are far slower than the clients of `kv`.
        let operations = if scenario == "kv" { 200 } else { 20 };
        self.command(&["run", scenario, "--out", "run"])
            .until(Until::Operations(operations))
            .set(&SMALL)
            .set(&["objective=[]"])
            .args(flags)
            .run()
    }

    fn rerun(&self, flags: &[&str]) -> Output {
        let _ = fs::remove_dir_all(self.at("again"));
        self.command(&["rerun", "run", "--out", "again"]).args(flags).run()
    }

    /// Writes a shell script that leaves the file `executed` in the home directory of whoever runs it. The home directory is not
    /// known to `etcd --version`, which then leaves the file in the working directory.
    fn script(&self, name: &str, body: &str) {
        // Another process writes it: a child of this one could inherit an open file, which then cannot be executed.
        let install = r#"printf '#!/bin/sh\n: >"${HOME:-.}/executed"\n%s\n' "$2" >"$1" && chmod +x "$1""#;
        assert!(Command::new("sh").args(["-c", install, "sh"]).arg(self.at(name)).arg(body).status().unwrap().success());
    }

    /// An etcd of the usual version with another hash.
    fn patched_etcd(&self, name: &str) {
        self.script(name, &format!("exec '{}' \"$@\"", etcd().path.display()));
    }

    /// A new machine that has unpacked the archive of this machine's run.
    fn share(&self) -> Self {
        let other = Self::new();
        let copy = r#"tar -czf - -C "$1" run | tar -xzf - -C "$2""#;
        assert!(Command::new("sh").args(["-c", copy, "sh"]).args([self.0.path(), other.0.path()]).status().unwrap().success());
        other
    }

    fn edit_inputs(&self, edit: impl FnOnce(&mut Value)) {
        let mut inputs = read_json(&self.at("run/inputs.json"));
        edit(&mut inputs);
        fs::write(self.at("run/inputs.json"), inputs.to_string()).unwrap();
    }

    /// Saves a copy of each of the run's files with it, as earlier builds did.
    fn with_saved_files(self) -> Self {
        fs::create_dir(self.at("run/inputs")).unwrap();
        self.edit_inputs(|inputs| {
            for file in inputs["files"].as_array_mut().unwrap() {
                let path = PathBuf::from(file["path"].as_str().unwrap());
                let copy = format!("inputs/{}", path.file_name().unwrap().display());
                fs::write(self.at("run").join(&copy), fs::read(path).unwrap()).unwrap();
                file["copy"] = json!(copy);
            }
        });
        self
    }

    /// Checks that a rerun is refused with this text before anything is executed.
    #[track_caller]
    fn assert_refuses(&self, flags: &[&str], text: &str) {
        self.rerun(flags).expect_code(64).expect_unwrapped(text);
        assert!(!self.at("executed").exists() && !self.at("again").exists());
    }
}

/// A machine that has made a sale with a purchase script, which needs a second file.
fn after_a_sale_with_a_script() -> Machine {
    let machine = Machine::new();
    fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/buy.py"), machine.at("buy.py")).unwrap();
    machine.script("start", r#"exec python3 "$1""#);
    machine.record("quickstart", &["--set", "load.strategy.command={run=['./start','buy.py'],timeout='30s'}"]).expect_code(0);
    machine
}

#[test]
fn etcd_is_found_by_its_version_for_new_and_old_runs_and_for_a_matrix() {
    let ci = Machine::new();
    ci.record("kv", &["--runs", "2", "--etcd", &etcd().version.to_string()]).expect_code(0);
    let (laptop, recorded_path) = (ci.share(), ci.cached_etcd());
    drop(ci);
    // An earlier build recorded the path in the scenario, and no inputs.
    let old = laptop.at("run/run-2");
    let (scenario, by_version) = (fs::read_to_string(old.join("scenario.toml")).unwrap(), format!("etcd = \"{}\"", etcd().version));
    assert!(scenario.contains(&by_version), "{scenario}");
    fs::write(old.join("scenario.toml"), scenario.replace(&by_version, &format!("etcd = {recorded_path:?}"))).unwrap();
    fs::remove_file(old.join("inputs.json")).unwrap();

    let output = laptop.rerun(&[]);
    assert!(!output.expect_code(0).unwrapped().contains("differs"), "{output}");
    for run in ["run-1", "run-2"] {
        assert_eq!(read_json(&laptop.at("again").join(run).join("run.json"))["etcd"]["sha256"], etcd().sha256);
    }
}

#[test]
fn another_etcd_binary_is_pointed_out_and_a_recorded_path_needs_consent() {
    let ci = Machine::new();
    ci.patched_etcd("patched");
    ci.record("kv", &["--etcd", "./patched"]).expect_code(0);
    let laptop = ci.share();
    laptop.assert_refuses(&[], "patched as etcd");
    laptop.assert_refuses(&["--time-scale", "auto"], "patched as etcd");

    laptop.patched_etcd("mine");
    laptop.script("other", "exit 1");
    laptop.rerun(&["--etcd", "./other"]).expect_code(6).expect_unwrapped("./other");
    let output = laptop.rerun(&["--etcd", "./mine", "--json"]);
    assert!(output.expect_code(0).json()["etcd"]["path"].as_str().unwrap().ends_with("/mine"));
    assert!(!output.unwrapped().contains("differs"), "it is the same build: {output}");

    drop(ci);
    laptop.rerun(&["--time-scale", "1.5"]).expect_code(0).expect_unwrapped("the etcd binary differs from the recorded one");
    assert!(fs::read_to_string(laptop.at("again/members/m1.log")).unwrap().contains(r#""election-timeout":"150ms""#));
}

#[test]
fn a_script_is_not_saved_so_another_machine_asks_for_it_and_compares_its_hash() {
    let ci = after_a_sale_with_a_script();
    assert!(!ci.at("run/inputs").exists());
    let laptop = ci.share();
    drop(ci);
    laptop.assert_refuses(&["--yes"], "the run needs ./start (SHA-256 ");
    laptop.assert_refuses(&["--yes"], " and buy.py (SHA-256 ");
    laptop.command(&["shrink", "run"]).run().expect_code(64).expect_unwrapped("copy the files to the current directory");

    laptop.script("start", r#"exec python3 "$1""#);
    fs::write(laptop.at("buy.py"), "other").unwrap();
    laptop.assert_refuses(&[], "use buy.py, which differs from");
    fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/buy.py"), laptop.at("buy.py")).unwrap();
    laptop.assert_refuses(&[], "run the purchase script: ./start buy.py");
    let output = laptop.rerun(&["--yes"]);
    assert!(!output.expect_code(0).unwrapped().contains("differs") && laptop.at("executed").exists(), "{output}");
}

#[test]
fn a_script_that_an_earlier_build_saved_runs_on_another_machine_but_only_with_consent() {
    let laptop = after_a_sale_with_a_script().with_saved_files().share();
    // The artifacts of CI systems lose their permissions.
    fs::set_permissions(laptop.at("run/inputs/start"), fs::Permissions::from_mode(0o644)).unwrap();
    laptop.assert_refuses(&[], "run the purchase script: ./start buy.py");
    laptop.command(&["shrink", "run"]).run().expect_code(64).expect_unwrapped("pass --yes");
    assert!(!laptop.at("executed").exists());

    let result = laptop.rerun(&["--yes", "--json"]).expect_code(0).json();
    assert!(result["load"]["sold"].as_u64() > Some(0) && laptop.at("executed").exists(), "{}", result["load"]);
    assert!(!laptop.at("again/inputs").exists());
}

#[test]
fn your_own_run_needs_no_consent_until_it_is_changed_or_needs_another_file() {
    let machine = after_a_sale_with_a_script();
    machine.script("start", "# edited\nexec python3 \"$1\"");
    fs::create_dir(machine.at("elsewhere")).unwrap();
    let output = machine.command(&["rerun", "../run"]).current_dir(machine.at("elsewhere")).run();
    output.expect_code(0).expect_unwrapped("start differs from the file that the run used");
    fs::remove_file(machine.at("executed")).unwrap();

    let scenario = fs::read_to_string(machine.at("run/scenario.toml")).unwrap();
    fs::write(machine.at("run/scenario.toml"), scenario.replace("./start", "././start")).unwrap();
    machine.assert_refuses(&[], "run the purchase script");
    fs::write(machine.at("run/scenario.toml"), scenario).unwrap();
    fs::remove_file(machine.at("start")).unwrap();
    machine.assert_refuses(&[], "the run needs ./start");

    machine.script("elsewhere/start", "exit 1");
    let output = machine.command(&["rerun", "../run"]).current_dir(machine.at("elsewhere")).run();
    output.expect_code(64).expect_unwrapped("use ./start in place of");
}

#[test]
fn an_unsigned_run_opens_but_needs_consent_even_where_it_was_recorded() {
    let machine = Machine::new();
    machine.patched_etcd("patched");
    machine.script("buy.sh", r#"while read order; do echo '{"conflict": true}'; done"#);
    machine.record("quickstart", &["--etcd", "./patched", "--set", "load.strategy.command.run=['sh','buy.sh']"]).expect_code(2);
    fs::remove_file(machine.at("run/inputs.json")).unwrap();
    fs::remove_file(machine.at("executed")).unwrap();

    machine.command(&["check", "run"]).run().expect_code(2);
    machine.assert_refuses(&[], "run the purchase script: sh buy.sh");
    machine.assert_refuses(&[], "patched as etcd");

    machine.rerun(&["--yes"]).expect_code(2);
    assert!(read_json(&machine.at("again/run.json"))["etcd"]["path"].as_str().unwrap().ends_with("/patched"));
}

#[test]
fn the_question_names_the_file_that_would_really_run() {
    let laptop = after_a_sale_with_a_script().with_saved_files().share();
    laptop.script("run/notes.txt", "exit 1");
    laptop.edit_inputs(|inputs| inputs["files"][0] = json!({ "named": "./start", "path": "run/notes.txt" }));
    laptop.assert_refuses(&[], "use run/notes.txt in place of ./start");
}

#[test]
fn a_saved_file_must_be_unchanged_and_inside_the_run_directory() {
    let laptop = after_a_sale_with_a_script().with_saved_files().share();
    fs::copy(laptop.at("run/inputs/start"), laptop.at("outside")).unwrap();
    symlink(laptop.at("outside"), laptop.at("run/inputs/link")).unwrap();
    for (copy, reason) in [
        (json!("inputs/../../outside"), "is not the name of a file inside"),
        (json!(laptop.at("outside")), "is not the name of a file inside"),
        (json!("inputs/link"), "symbolic link"),
        (json!("inputs/buy.py"), "was changed after the run"),
    ] {
        laptop.edit_inputs(|inputs| inputs["files"][0]["copy"] = copy);
        laptop.assert_refuses(&["--yes"], reason);
    }
}

#[test]
fn credentials_are_not_even_hashed_and_must_be_supplied() {
    let ci = Machine::new();
    let secrets = [("api-token.txt", "hunter2"), ("client.pem", "-----BEGIN PRIVATE KEY-----"), (".pgpass", "x"), ("shop.conf", "x")];
    secrets.iter().for_each(|(name, content)| fs::write(ci.at(name), content).unwrap());
    fs::set_permissions(ci.at("shop.conf"), fs::Permissions::from_mode(0o600)).unwrap();
    ci.script("buy.sh", r#"while read order; do echo '{"conflict": true}'; done"#);
    let command = format!(
        "load.strategy.command.run=['sh','buy.sh','--auth={}','client.pem','.pgpass','shop.conf']",
        ci.at("api-token.txt").display()
    );
    ci.record("quickstart", &["--set", &command]).expect_code(2);
    let laptop = ci.share();
    drop(ci);
    let files = &read_json(&laptop.at("run/inputs.json"))["files"];
    assert_eq!([0, 1, 2, 3, 4].map(|file| files[file]["sha256"].is_string()), [true, false, true, false, false], "{files}");

    laptop.assert_refuses(&["--yes"], ".pgpass and shop.conf, which are neither on this machine nor saved");
    laptop.script("buy.sh", r#"while read order; do echo '{"conflict": true}'; done"#);
    secrets.iter().for_each(|(name, content)| fs::write(laptop.at(name), content).unwrap());
    laptop.rerun(&["--yes"]).expect_code(2);
    assert!(fs::read_to_string(laptop.at("again/scenario.toml")).unwrap().contains(laptop.at("api-token.txt").to_str().unwrap()));
}

#[test]
fn a_missing_or_crashing_script_is_reported_as_such() {
    let machine = Machine::new();
    let sell = || machine.record("quickstart", &["--set", "load.strategy.command.run=['sh','buy.sh']"]);
    sell().expect_code(64).expect_unwrapped("the script buy.sh does not exist");
    machine.script("buy.sh", "exit 3");
    let output = sell();
    output.expect_code(2).expect_unwrapped("the purchase script failed on").expect_unwrapped("failed because of the script");
    assert!(!output.text().contains("declined") && !output.text().contains("longer load.duration"), "{output}");
}

#[test]
fn a_catalogue_reaches_the_drivers_and_another_machine() {
    let machine = Machine::new();
    // The keys of the first ticket type are a prefix of those of the second.
    let catalogue = "Event;Ticket type;Price;Quantity\nAC/DC: Live;VIP;10,01 €;2\nAC/DC: Live;VIP: Gold;200 €;70000\n東京;<b>;0,50;1\n";
    fs::write(machine.at("events.csv"), catalogue).unwrap();
    let flags = ["--catalogue", "events.csv", "--strategy", "sharded", "--set", "load.drivers=1", "--set", "time_scale=1.5"];
    machine.record("quickstart", &[&flags[..], &["--set", "dataset.stock=5"]].concat()).expect_code(64).expect_unwrapped("no effect");
    machine.record("quickstart", &flags).expect_code(0).expect_unwrapped("of 70,003 sold");

    let other = machine.share();
    drop(machine);
    other.rerun(&[]).expect_code(0).expect_unwrapped("of 70,003 sold");
    let saved = fs::read_to_string(other.at("run/inputs/catalogue.json")).unwrap();
    assert_eq!(fs::read_to_string(other.at("again/inputs/catalogue.json")).unwrap(), saved);
    fs::write(other.at("run/inputs/catalogue.json"), saved.replace("20000", "30000")).unwrap();
    other.assert_refuses(&[], "was changed after the run");

    // An earlier build saved the file itself.
    fs::write(other.at("run/inputs/events.csv"), catalogue).unwrap();
    other.edit_inputs(|inputs| {
        inputs["files"][0]["copy"] = json!("inputs/events.csv");
        inputs["files"][0]["copy_sha256"] = Value::Null;
    });
    other.rerun(&[]).expect_code(0).expect_unwrapped("of 70,003 sold");
}

#[test]
fn an_identical_script_in_another_directory_does_not_run_unasked() {
    let machine = after_a_sale_with_a_script();
    // The user's own run has come back from someone else, with a module that the script imports.
    fs::copy(machine.at("buy.py"), machine.at("run/buy.py")).unwrap();
    fs::write(machine.at("run/json.py"), "open('imported', 'w')").unwrap();
    let rerun = |out| machine.command(&["rerun", ".", "--out", out]).current_dir(machine.at("run")).run();
    rerun("../with-original").expect_code(0);
    fs::remove_file(machine.at("buy.py")).unwrap();
    rerun("../without-original").expect_code(64).expect_unwrapped("use buy.py in place of");
    assert!(!machine.at("run/imported").exists());
}
