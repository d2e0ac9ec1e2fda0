//! The whole chain, from workload to verdict, on real etcd with one seeded bug (`tests/seeded-etcd`). `make seeded-bugs` tries all of its
//! bugs on the whole suite of `verify`; these are a few for each RPC, and one for each kind of anomaly that no synthetic run shows.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use serde_json::Value;

use crate::crash_points::LIGHT_LOAD;
use crate::fans::first_sale_of_the_readme;
use crate::retries::with_retries;
use crate::sale::assert_oversold_with_ten_seeds;
use crate::support::{Prerequisite, Until, find_check, go_build, require, ticketcd, ticketcd_binary};

/// A bug, and the check and the kind of anomaly that must report it.
type Detection = (&'static str, &'static str, &'static str);

const OF_KEYS: [Detection; 20] = [
    ("range-limit-plus-one", "reads", "phantom_key"),
    ("range-count-only-wrong", "reads", "wrong_count"),
    ("range-sort-create", "reads", "wrong_order"),
    ("range-min-create-ignored", "reads", "phantom_key"),
    ("range-header-old", "responses", "stale_header"),
    ("range-false-future", "errors", "unjustified_error"),
    ("range-stream-chunk-short", "reads", "missing_key"),
    ("put-prev-kv-missing", "reads", "wrong_prev_kv"),
    ("put-ignore-lease-detaches", "authorship", "altered"),
    ("put-false-key-not-found", "errors", "unjustified_error"),
    ("delete-end-inclusive", "authorship", "altered"),
    ("txn-greater-or-equal", "branch", "guard_ignored"),
    ("txn-nested-compares-ignored", "branch", "guard_ignored"),
    ("txn-response-missing", "responses", "wrong_parts"),
    ("txn-duplicate-key-swallowed", "errors", "missing_error"),
    ("compact-one-more", "compaction", "unrequested_compaction"),
    ("compact-not-applied", "compaction", "compaction_lost"),
    ("header-member-id", "responses", "wrong_member"),
    ("header-cluster-id", "responses", "malformed_response"),
    ("header-term-back", "responses", "term_went_back"),
];

const OF_LEASES_AND_WATCHES: [Detection; 14] = [
    ("lease-expires-early", "leases", "early_expiry"),
    ("lease-revoke-not-applied", "leases", "partial_end"),
    ("lease-revoke-not-found-swallowed", "leases", "lease_outlived"),
    ("lease-ttl-key-missing", "leases", "wrong_lease_response"),
    ("lease-list-phantom", "leases", "wrong_lease_response"),
    ("watch-filtered-event-dropped", "watch", "missed_event"),
    ("watch-filters-swapped", "watch", "unrequested_event"),
    ("watch-prev-kv-unrequested", "watch", "wrong_previous"),
    ("watch-prev-kv-missing", "watch", "wrong_previous"),
    ("watch-event-after-cancel", "watch", "unrequested_event"),
    ("watch-delete-version", "watch", "altered_event"),
    ("watch-fragment-lost", "watch", "missed_event"),
    ("watch-false-cancel", "watch", "cancelled_without_cause"),
    ("watch-progress-ahead", "watch", "bookmark_broken"),
];

/// One member that elects itself at once, so that a short load is enough.
const QUICK: [&str; 5] = [
    "cluster.members=1",
    "cluster.election_timeout=100ms",
    "cluster.heartbeat_interval=10ms",
    "load.housekeeping.compact_every=500ms",
    "load.housekeeping.keep_revisions=200",
];

/// Seconds of load in each try: on a busy machine a short one may not reach a bug.
const TRIES: [u64; 3] = [2, 5, 12];

const NEEDS_TIME: &str = "many bugs show only when a lease expires or a compaction comes due";

pub fn seeded_etcd() -> &'static Path {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| go_build(".", "seeded-etcd"))
}

/// The result of a scenario on etcd with this bug.
fn run(scenario: &str, bug: &str, seconds: u64) -> Value {
    let directory = tempfile::tempdir().unwrap();
    ticketcd(&["run", scenario, "--json", "--out", "run", "--etcd"])
        .arg(seeded_etcd())
        .until(Until::Elapsed { time: &format!("{seconds}s"), because: NEEDS_TIME })
        .set(&QUICK)
        .args(&["--set", r#"known=[{issue="etcd/prev-kv-at-creation",check="watch",until="9999-12-31"}]"#])
        .env("SEEDED_BUG", bug)
        .current_dir(directory.path())
        .run()
        .json()
}

fn reports(result: &Value, check: &str, kind: &str) -> bool {
    let findings = result["checks"].as_array().unwrap().iter().filter(|finding| finding["name"] == check);
    let mut anomalies = findings.flat_map(|finding| finding["anomalies"].as_array().unwrap());
    result["exit_code"] == 1 && anomalies.any(|group| group["kind"] == kind && group["consequence_of"].is_null())
}

/// Two at a time: a run waits for its cluster half of the time.
fn assert_detected(detections: &[Detection]) {
    let left = Mutex::new(detections.iter());
    let missed = Mutex::new(Vec::new());
    let next = || left.lock().unwrap().next();
    let work = || {
        while let Some(&(bug, check, kind)) = next() {
            let detect = |seconds| reports(&run("api", bug, seconds), check, kind).then_some(());
            let detected = with_retries(&format!("detecting {bug} as {check}/{kind}"), &TRIES, detect);
            missed.lock().unwrap().extend(detected.err());
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(work);
        work();
    });
    assert_eq!(missed.into_inner().unwrap(), [""; 0]);
}

#[test]
fn without_a_bug_nothing_is_reported_and_every_part_of_the_api_is_covered() {
    let result = run("api", "", 8);
    assert_eq!(result["verdict"], "pass", "{}", result["reasons"]);
    assert_eq!(
        result["coverage"]["not_exercised"],
        serde_json::json!(["ticket_sale", "locks", "elections", "permissions", "alarms", "raft", "wal"])
    );
}

#[test]
fn bugs_of_ranges_writes_transactions_and_compactions_are_detected() {
    assert_detected(&OF_KEYS);
}

#[test]
fn bugs_of_leases_and_watches_are_detected() {
    assert_detected(&OF_LEASES_AND_WATCHES);
}

#[test]
fn leases_that_never_expire_are_detected() {
    let detect = |seconds| reports(&run("api", "lease-never-expires", seconds), "leases", "late_expiry").then_some(());
    with_retries("detecting lease-never-expires", &[10, 25], detect).unwrap();
}

#[test]
fn an_etcd_whose_compares_are_not_atomic_oversells_the_concert_and_is_blamed() {
    assert_oversold_with_ten_seeds(
        |concert| concert.arg("--etcd").arg(seeded_etcd()).env("SEEDED_BUG", "txn-compare-not-atomic"),
        &["etcd is at fault: it applied transactions whose compare was false.", "if it is free", "should have been refused"],
    );
}

#[test]
fn an_etcd_whose_compares_are_not_atomic_oversells_the_first_sale_of_the_readme() {
    let directory = tempfile::tempdir().unwrap();
    let run = first_sale_of_the_readme().arg("--etcd").arg(seeded_etcd()).env("SEEDED_BUG", "txn-compare-not-atomic");
    let output = run.current_dir(&directory).run();
    output.expect_code(1).expect_unwrapped("tickets were sold, but only 5,000 exist.");
    output.expect_unwrapped("etcd is at fault: it applied transactions whose compare was false.");
}

#[test]
fn an_ignored_compare_is_the_headline_with_counters_too() {
    let directory = tempfile::tempdir().unwrap();
    let run = ticketcd(&["run", "quickstart", "--seed", "1", "--etcd"]).arg(seeded_etcd()).env("SEEDED_BUG", "txn-compare-not-atomic");
    let output = run.current_dir(&directory).run();
    output.expect_code(1).expect_unwrapped("etcd is at fault: it applied transactions whose compare was false.");
    assert!(output.unwrapped().contains("oversold. ") || output.unwrapped().contains("tickets were sold, but only"), "{}", output.stdout);
}

/// Runs a short `kv` load on etcd with this bug, and returns the explanation of the first anomaly of a check.
fn explanation(bug: &str, end: Until<'_>, settings: &[&str], check: &str, kind: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let run = || {
        let run = ticketcd(&["run", "kv", "--json", "--etcd"]).arg(seeded_etcd()).set(&LIGHT_LOAD).until(end).set(settings);
        run.env("SEEDED_BUG", bug).current_dir(&directory).run().json()
    };
    // If the machine stalls during a control, the right verdict is unknown. A pass gets no second try.
    let result =
        with_retries(&format!("reaching a verdict on {bug}"), &[(); 2], |()| Some(run()).filter(|result| result["verdict"] != "unknown"))
            .unwrap();
    assert!(reports(&result, check, kind), "{bug}: {}", result["reasons"]);
    find_check(&result, check)["anomalies"][0]["first"]["explanation"].to_string()
}

#[test]
fn a_valid_request_that_always_fails_is_detected() {
    let settings = ["cluster.members=1", "cluster.check_availability=true"];
    let explanation = explanation("user-get-fails", Until::Operations(50), &settings, "availability", "request_fails");
    assert!(explanation.contains("UserGet failed through m1") && explanation.contains("user name not found"), "{explanation}");
}

/// The requests end at the first anomaly, so their number only limits a run that finds none.
const GENERATED: [&str; 3] = ["cluster.members=1", "cluster.flags=['--bcrypt-cost=4']", "cluster.generated_requests=20000"];

#[test]
fn a_member_that_an_invalid_request_crashes_is_detected() {
    let explanation = explanation("sort-target-panics", Until::Operations(50), &GENERATED, "logs", "panic");
    assert!(explanation.contains("unknown sort target") && explanation.contains("This followed Range {"), "{explanation}");
}

#[test]
fn generated_requests_detect_a_wrong_reply_and_a_wrong_effect() {
    for (bug, kind, method) in [
        ("lease-revoke-not-found-swallowed", "invalid_request_accepted", "LeaseRevoke"),
        ("put-false-key-not-found", "valid_request_rejected", "Put"),
        // The requests end at the first anomaly, so each of these bugs must be unable to cause another kind.
        ("delete-end-inclusive", "wrong_effect", "DeleteRange"),
    ] {
        let explanation = explanation(bug, Until::Operations(50), &GENERATED, "availability", kind);
        assert!(explanation.contains(&format!("{method} {{")), "{bug}: {explanation}");
    }
}

#[test]
fn a_cluster_that_cannot_grow_is_detected() {
    let explanation = explanation(
        "promote-refused",
        Until::Operations(50),
        &["cluster.members=2", "cluster.grows=true"],
        "availability",
        "request_fails",
    );
    assert!(explanation.contains("MemberPromote failed through m1"), "{explanation}");
}

#[test]
fn a_member_whose_hash_differs_after_a_crash_point_is_detected() {
    require(Prerequisite::Fuse);
    let crash = r#"fault=[{at="0s",inject.crash_points={during="defragment",time_limit="1ms"}}]"#;
    let explanation = explanation("hash-kv-differs", Until::FaultsAreOver { operations: 20 }, &[crash], "replicas", "different_hash");
    assert!(explanation.contains("After its crash, m1's hash differs from m2's"), "{explanation}");
}

/// The workload `api` is the program. The bugs are in responses, so only what the proxy has recorded shows them.
#[test]
fn exec_reports_bugs_of_etcd_in_the_requests_of_a_program() {
    let exec = |bug: &str, seconds: u64| {
        let directory = tempfile::tempdir().unwrap();
        ticketcd(&["exec", "--json", "--set", "fault=[]", "--etcd"])
            .arg(seeded_etcd())
            .until(Until::Stopped)
            .set(&QUICK[..3])
            .arg("--")
            .arg(ticketcd_binary())
            .args(&["run", "api", "--endpoints", "{endpoints}", "--allow", "compact", "--set", "cluster.flags=[]"])
            .until(Until::Elapsed { time: &format!("{seconds}s"), because: NEEDS_TIME })
            // Few watches have a filter, and the proxy slows the load down, so two seconds of the usual mix often don't reach the bug.
            .set(&["load.workload.api.watch=12", "load.operations_min=3000"])
            .env("SEEDED_BUG", bug)
            .current_dir(&directory)
            .run()
            .json()
    };
    for (bug, check, kind) in
        [("range-count-only-wrong", "reads", "wrong_count"), ("watch-filtered-event-dropped", "watch", "missed_event")]
    {
        let detect =
            |seconds| Some(exec(bug, seconds)).filter(|result| reports(result, check, kind) && result["program"]["etcd"] == "violation");
        with_retries(&format!("detecting {bug} under exec"), &TRIES, detect).unwrap();
    }
}
