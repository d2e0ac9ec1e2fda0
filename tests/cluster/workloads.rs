//! Workloads beside the shop, and repeated runs, on a real etcd.

use std::fs;
use std::path::Path;

use serde_json::Value;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::{Request, Response, ResponseBody, TxnOp};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_judge::checks::check_run;
use ticketcd_judge::core::verdict::Verdict;

use crate::support::{Until, read_json, ticketcd};

/// Runs a scenario on one member, in `DIRECTORY/run`, and expects it to pass.
fn run(directory: &Path, end: Until<'_>, load: &str) -> Value {
    let scenario = format!("name = \"mine\"\n[cluster]\nmembers = 1\n[load]\n{load}");
    fs::write(directory.join("mine.toml"), scenario).unwrap();
    ticketcd(&["run", "mine.toml", "--seed", "1", "--out", "run"]).until(end).current_dir(directory).run().expect_code(0);
    read_json(&directory.join("run/result.json"))
}

/// The names of the checks that passed; there are no others.
fn passed(result: &Value) -> Vec<&str> {
    let checks = result["checks"].as_array().unwrap();
    assert!(checks.iter().all(|check| check["verdict"] == "pass"), "{checks:#?}");
    checks.iter().map(|check| check["name"].as_str().unwrap()).collect()
}

/// What was timed over the whole load.
fn timed(result: &Value) -> Vec<&str> {
    let mut timed: Vec<&str> = result["latency"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|line| line["phase"] == "steady" && line["count"].as_u64().unwrap() > 0)
        .map(|line| line["operation"].as_str().unwrap())
        .collect();
    timed.dedup();
    timed
}

/// The requests of the load, without those that prepare and end the run.
fn requests(run: &Path) -> Vec<(Purpose, Request)> {
    let events = HistoryReader::open(&RunDir::new(run).history()).unwrap().map(Result::unwrap);
    let of_load = |purpose| !matches!(purpose, Purpose::Seed | Purpose::Barrier);
    let request = |event| match event {
        Event::Invoke(invoke) if of_load(invoke.purpose) => Some((invoke.purpose, invoke.request)),
        _ => None,
    };
    events.filter_map(request).collect()
}

const SHOP_CHECKS: [&str; 8] = ["oversell", "conservation", "revenue", "ledger", "holds", "locks", "refusal", "indexes"];

#[test]
fn with_a_hold_time_no_client_gives_up_and_no_lock_changes_hands_sooner() {
    let directory = tempfile::tempdir().unwrap();
    let workload = r#"workload.coordination = { lock = 1, election = 0, names = 1, lease_ttl = "30s", hold = "200ms" }"#;
    run(directory.path(), Until::Operations(10), &format!("buyers = 2\n{workload}\n"));
    let events = HistoryReader::open(&RunDir::new(directory.path().join("run")).history()).unwrap().map(Result::unwrap);
    let sent: Vec<_> = events.filter_map(|event| if let Event::Invoke(invoke) = event { Some(invoke) } else { None }).collect();
    let mut unlocks: Vec<u64> = sent.iter().filter(|call| matches!(call.request, Request::Unlock { .. })).map(|call| call.sent).collect();
    unlocks.sort_unstable();
    assert!(unlocks.len() >= 3 && unlocks.windows(2).all(|pair| pair[1] - pair[0] >= 200_000_000), "{unlocks:?}");
    assert_eq!(sent.iter().filter(|call| matches!(call.request, Request::Lock { .. })).count(), unlocks.len());
}

#[test]
fn plain_keys_are_written_and_read_as_asked_for_and_judged_without_a_shop() {
    let directory = tempfile::tempdir().unwrap();
    let workload =
        "workload.kv = { put = 2, range = 1, txn = 1, key_size = 6, val_size = 100, key_space_size = 50, txn_ops = 3, limit = 5 }";
    let result = run(directory.path(), Until::Operations(1_500), &format!("buyers = 8\n{workload}\n"));
    let passed = passed(&result);
    assert!(["real_time", "authorship", "reads", "replicas"].iter().all(|name| passed.contains(name)), "{passed:?}");
    assert!(SHOP_CHECKS.iter().all(|name| !passed.contains(name)), "{passed:?}");
    let not_checked = result["coverage"]["not_checked"].as_array().unwrap();
    assert!(not_checked.iter().any(|check| check["name"] == "divergence"), "one member cannot disagree: {not_checked:?}");
    assert_eq!(timed(&result), ["put", "range", "txn", "delivery", "delivery.m1"]);
    let schema: Value = serde_json::from_str(include_str!("../../docs/result.schema.json")).unwrap();
    assert!(jsonschema::is_valid(&schema, &result));

    let run = directory.path().join("run");
    let written =
        |(purpose, _): &(Purpose, Request)| [(Purpose::Put, 1.0), (Purpose::Txn, 3.0)].iter().find(|(of, _)| of == purpose).map(|of| of.1);
    let sent: f64 = requests(&run).iter().filter_map(written).sum();
    let counted = result["load"]["keys_per_second"].as_f64().unwrap() * result["load"]["seconds"].as_f64().unwrap();
    // Each client's last request may end after the load, and each client may write once more at the end.
    assert!(counted <= sent + 0.5 && counted >= sent - 8.0 * 4.5, "{counted} of {sent}");
    for (purpose, request) in requests(&run) {
        match (purpose, request) {
            (Purpose::Put, Request::Put(put)) => assert_eq!((put.key.len(), put.value.len()), (6, 100)),
            (Purpose::Txn, Request::Txn(txn)) => assert_eq!(txn.success.len(), 3),
            // At the end, each client reads the key that it wrote last.
            (Purpose::Range, Request::Range(range)) => assert_eq!(range.limit, if range.range_end.is_empty() { 0 } else { 5 }),
            other => panic!("{other:?}"),
        }
    }
    assert_stale_read_is_detected(&run);
}

/// The same history, but for one read that does not see a write that was acknowledged before.
fn assert_stale_read_is_detected(run: &Path) {
    let mut events: Vec<Event> = HistoryReader::open(&RunDir::new(run).history()).unwrap().map(Result::unwrap).collect();
    let is_read = |event: &Event| {
        matches!(event, Event::Return(returned) if matches!(&returned.outcome, CallOutcome::Ok(response)
            if response.revision > 100 && matches!(&response.body, ResponseBody::Range(range) if !range.kvs.is_empty())))
    };
    let place = events.iter().rposition(is_read).expect("a read after many writes");
    let Event::Return(returned) = &mut events[place] else { unreachable!("it is a read") };
    let CallOutcome::Ok(response) = &mut returned.outcome else { unreachable!("it was answered") };
    response.revision = 60;
    let stale = run.with_file_name("stale");
    fs::create_dir_all(stale.join("members")).unwrap();
    fs::copy(run.join("run.json"), stale.join("run.json")).unwrap();
    let mut writer = HistoryWriter::create(&RunDir::new(&stale).history()).unwrap();
    events.iter().for_each(|event| writer.append(event).unwrap());
    writer.finish(RunDir::new(&stale).bound_files().unwrap()).unwrap();
    let judgement = check_run(&stale).unwrap();
    let real_time = judgement.findings.iter().find(|finding| finding.name == "real_time").unwrap();
    assert_eq!(real_time.verdict, Verdict::Violation, "{judgement:#?}");
}

fn evidence(result: &Value, check: &str, name: &str) -> u64 {
    let check = result["checks"].as_array().unwrap().iter().find(|finding| finding["name"] == check).unwrap();
    check["evidence"][name].as_u64().unwrap()
}

#[test]
fn reads_return_only_counts_or_only_keys_if_asked_to() {
    for (option, keys) in [("count_only", 0), ("keys_only", 25)] {
        let directory = tempfile::tempdir().unwrap();
        let load = format!("buyers = 2\nworkload.kv = {{ only = 'list', key_space_size = 25, {option} = true }}\n");
        assert!(passed(&run(directory.path(), Until::Operations(20), &load)).contains(&"reads"));
        let events = HistoryReader::open(&RunDir::new(directory.path().join("run")).history()).unwrap().map(Result::unwrap);
        let lists = events.filter_map(|event| match event {
            Event::Return(Return { outcome: CallOutcome::Ok(Response { body: ResponseBody::Range(found), .. }), .. }) => Some(found),
            _ => None,
        });
        let bare = lists.filter(|found| found.count == 25 && found.kvs.len() == keys && found.kvs.iter().all(|kv| kv.value.is_empty()));
        assert!(bare.count() >= 20, "{option}");
    }
}

#[test]
fn deletions_remove_their_keys_and_those_that_find_none_are_counted() {
    let directory = tempfile::tempdir().unwrap();
    let load = "buyers = 2\nworkload.kv = { only = 'delete', key_space_size = 30, sequential_keys = true }\nwarm_up = '0s'\n";
    let result = run(directory.path(), Until::Operations(50), load);
    assert_eq!(result["load"]["deletions"], serde_json::json!({ "all": 50, "missed": 20 }));
    ticketcd(&["check"]).arg(directory.path().join("run")).run().expect_unwrapped("20 of 50 found no key");
}

#[test]
fn every_watcher_is_open_before_the_load_and_times_every_write_while_lists_read_every_key() {
    let directory = tempfile::tempdir().unwrap();
    let workload = "workload.kv = { put = 3, list = 1, key_space_size = 25, page_size = 10, watchers = 7 }";
    let load = format!("buyers = 3\ndrivers = 2\narrivals.closed = {{ think = \"50ms\" }}\n{workload}\n");
    let result = run(directory.path(), Until::Operations(120), &load);
    assert!(passed(&result).contains(&"watch"));
    assert_eq!((result["watchers"]["count"].as_u64(), result["watchers"]["undelivered"].as_u64()), (Some(7), Some(0)));
    let line = result["latency"].as_array().unwrap().iter().find(|line| line["operation"] == "delivery").unwrap();
    let (samples, puts) = (line["count"].as_u64().unwrap(), requests(&directory.path().join("run")));
    let puts = puts.iter().filter(|(purpose, _)| *purpose == Purpose::Put).count() as u64;
    // A put may be sent just after the measurement window has ended, and is not timed then.
    assert!(samples > 0 && samples.is_multiple_of(7) && samples <= 7 * puts, "{samples} samples of {puts} puts");
    // The watchers also receive the write that ends the drain.
    assert!(evidence(&result, "watch", "events") > 7 * puts);
    let notes = result["notes"].to_string();
    assert!(notes.contains("whole key range: 25 keys. The largest response had 10 keys"), "{notes}");
}

#[test]
fn leases_of_puts_expire_and_the_initial_leases_are_revoked_before_the_audit() {
    let directory = tempfile::tempdir().unwrap();
    let workload = "workload.kv = { put = 1, keep_alive = 1, put_ttl = \"2s\", leases = 5, lease_ttl = \"45s\" }";
    let objective = "[[objective]]\nmetric = \"lease.lateness.max\"\nbelow = \"60s\"";
    let load = format!("buyers = 8\narrivals.closed = {{ think = \"200ms\" }}\n{workload}\n{objective}\n");
    let result = run(directory.path(), Until::Operations(100), &load);
    let lateness = result["objectives"][0]["measured"].as_f64().unwrap();
    assert_eq!(Some(lateness), result["lease_expiry"]["expired"]["max_ms"].as_f64());
    assert!(passed(&result).contains(&"leases"));
    assert!(["put", "keep_alive", "grant"].iter().all(|operation| timed(&result).contains(operation)), "{:?}", timed(&result));
    assert_eq!(evidence(&result, "leases", "revocations_judged"), 5);
    let expired = result["lease_expiry"]["expired"]["count"].as_u64().unwrap();
    assert!(expired > 0 && expired + 5 == evidence(&result, "leases", "keys_attached"), "{expired}");
}

#[test]
fn the_storage_of_an_api_server_guards_its_writes_and_shares_leases() {
    let directory = tempfile::tempdir().unwrap();
    let workload = "workload.kubernetes = { objects = 40, object_size = 200, page_size = 7, watch = 10, list = 10 }";
    let result = run(directory.path(), Until::Operations(1_500), &format!("buyers = 8\n{workload}\n"));
    let passed = passed(&result);
    let expected = ["real_time", "authorship", "branch", "reads", "watch", "leases", "replicas"];
    assert!(expected.iter().all(|name| passed.contains(name)), "{passed:?}");
    assert!(SHOP_CHECKS.iter().all(|name| !passed.contains(name)), "{passed:?}");

    let (mut events, mut leases, mut next_pages) = (0, 0, 0);
    for (purpose, request) in requests(&directory.path().join("run")) {
        match (purpose, request) {
            (Purpose::Event, Request::LeaseGrant { .. }) => leases += 1,
            (Purpose::Update | Purpose::Create | Purpose::Delete | Purpose::Event, Request::Txn(txn)) => {
                assert_eq!((txn.compares.len(), txn.success.len()), (1, 1));
                let has_lease = matches!(&txn.success[0], TxnOp::Put(put) if put.lease != 0);
                assert_eq!(has_lease, purpose == Purpose::Event);
                events += u32::from(has_lease);
            }
            (Purpose::List | Purpose::Watch, Request::Range(range)) => {
                assert_eq!(range.limit, 7);
                next_pages += u32::from(range.revision > 0);
            }
            (Purpose::Get, Request::Range(_)) => {}
            other => panic!("{other:?}"),
        }
    }
    assert!(events > 1 && leases == 1, "{events} events share a lease, of {leases}");
    assert!(next_pages > 0, "lists have several pages");
    assert!(result["notes"].to_string().contains("Each list read one namespace"), "{}", result["notes"]);
}

#[test]
#[ignore = "extended"]
fn repeated_runs_have_a_median_and_can_be_compared_and_run_again() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = "name = \"mine\"\n[cluster]\nmembers = 1\n[dataset]\nusers = 20\nevents = 4\n[load]\nbuyers = 4\n";
    fs::write(directory.path().join("mine.toml"), scenario).unwrap();
    let arguments = ["run", "mine.toml", "--seed", "5", "--strategy", "optimistic,batched", "--runs", "2", "--out", "first"];
    ticketcd(&arguments).until(Until::Operations(200)).current_dir(directory.path()).run().expect_code(0);
    let matrix = |name: &str| -> Value { read_json(&directory.path().join(name).join("matrix.json")) };
    let runs = |matrix: &Value| -> Vec<(String, u64)> {
        let rows = matrix["rows"].as_array().unwrap().iter();
        rows.map(|row| (row["directory"].as_str().unwrap().to_owned(), row["seed"].as_u64().unwrap())).collect()
    };
    let first = matrix("first");
    let made = runs(&first);
    let names: Vec<&str> = made.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["optimistic-1", "batched-1", "optimistic-2", "batched-2"], "one repetition after the other");
    assert!(made[0].1 == 5 && made[1].1 == 5 && made[2].1 == made[3].1 && made[2].1 != 5, "{made:?}");
    for variant in first["variants"].as_array().unwrap() {
        let sales = variant["metrics"].as_array().unwrap().iter().find(|metric| metric["metric"] == "purchases_per_second").unwrap();
        let value = |name: &str| sales[name].as_f64().unwrap();
        assert!(sales["runs"] == 2 && 0.0 < value("low") && value("low") <= value("median") && value("median") <= value("high"), "{sales}");
    }
    let schema: Value = serde_json::from_str(include_str!("../../docs/matrix.schema.json")).unwrap();
    assert!(jsonschema::is_valid(&schema, &first));

    ticketcd(&["compare", "--force", "first/optimistic", "--", "first/batched"])
        .current_dir(directory.path())
        .run()
        .expect_code(0)
        .expect_text("optimistic-2")
        .expect_text("strategy: optimistic → batched");
    ticketcd(&["rerun", "first", "--out", "second"]).current_dir(directory.path()).run().expect_code(0);
    assert_eq!(runs(&matrix("second")), made);
}

#[test]
#[ignore = "extended"]
fn a_load_that_only_writes_is_read_back_although_the_member_stalls_as_the_load_ends() {
    use std::io::{BufRead as _, BufReader};
    use std::os::unix::fs::PermissionsExt as _;

    use nix::sys::signal::{Signal, kill};

    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let script = format!("#!/bin/sh\necho $$ >{}/pid\nexec {} \"$@\"\n", at.display(), crate::support::etcd_binary().display());
    fs::write(at.join("etcd"), script).unwrap();
    fs::set_permissions(at.join("etcd"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(at.join("mine.toml"), "name = 'mine'\ncluster.members = 1\nload = { buyers = 2, workload.kv = {}, timeout = '1s' }").unwrap();
    let end = Until::Elapsed { time: "1s", because: "the load has to end while the member does not respond" };
    let command = ticketcd(&["run", "mine.toml", "--etcd", "./etcd", "--out", "run"]).until(end).current_dir(at);
    let mut child = command.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::piped()).spawn();
    let mut notes = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|line| line.contains("measuring")));
    let member = nix::unistd::Pid::from_raw(fs::read_to_string(at.join("pid")).unwrap().trim().parse().unwrap());
    kill(member, Signal::SIGSTOP).unwrap();
    // The load, its last requests and the first read take a second each.
    std::thread::sleep(std::time::Duration::from_secs(4));
    kill(member, Signal::SIGCONT).unwrap();
    let notes: Vec<String> = notes.collect();
    child.wait().unwrap();
    assert_eq!(crate::support::find_check(&read_json(&at.join("run/result.json")), "reads")["verdict"], "pass", "{notes:?}");
}
