//! One client that makes each of the three mistakes, and the same client without them, under the same faults of its links.

use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp, WatchOptions};
use ticketcd_judge::core::verdict::Verdict;
use tokio::time::timeout;

use super::{Ended, Given, Run};
use crate::support::eventually;

const FAULTS: &str = r#"fault=[
    {at="0s",inject.latency={on.clients="all",delay="700ms",jitter="0ms",for="9s"}},
    {at="10s",inject.reset={on.clients="all"}},
]"#;

/// Less than a round trip under the first fault, and enough for etcd to apply a write before it learns that its client has given up.
/// It equals the delay, so the client gives up as the write arrives. If it waited longer, a stall of the machine could let the response
/// arrive together with the timeout.
const IMPATIENCE: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, PartialEq)]
enum Care {
    Careless,
    Careful,
}

/// Puts a key; with care, only if its last write is still the one at this revision.
async fn put(mut etcd: Client, key: &str, value: &str, revision: i64, care: Care) {
    if care == Care::Careless {
        etcd.put(key, value, None).await.unwrap();
    } else {
        let unchanged = Compare::mod_revision(key, CompareOp::Equal, revision);
        etcd.txn(Txn::new().when([unchanged]).and_then([TxnOp::put(key, value, None)])).await.unwrap();
    }
}

async fn increment_twice_at_once(etcd: &Client, care: Care) {
    let read = async || etcd.clone().get("counter", None).await.unwrap().kvs()[0].mod_revision();
    let (first, second) = tokio::join!(read(), read());
    tokio::join!(put(etcd.clone(), "counter", "1", first, care), put(etcd.clone(), "counter", "1", second, care));
}

async fn retry_after_a_timeout(etcd: &Client, care: Care) {
    let write = || put(etcd.clone(), "payment", "10", 0, care);
    assert!(timeout(IMPATIENCE, write()).await.is_err(), "the fault does not reach the program's connection");
    write().await;
}

async fn resume_a_watch(given: &Given, mut broken: etcd_client::WatchStream, care: Care) {
    let mut received = 0;
    while let Ok(Some(response)) = broken.message().await {
        received = response.header().unwrap().revision();
    }
    let mut etcd = given.connect().await;
    let changed = etcd.put("config", "new", None).await.unwrap().header().unwrap().revision();
    let from = |revision| Some(WatchOptions::new().with_start_revision(revision));
    if care == Care::Careless {
        assert!(etcd.watch("config", None).await.unwrap().message().await.unwrap().unwrap().created());
        return;
    }
    // The revision that it needs is compacted: it reads the key again, and watches from there.
    let later = etcd.put("other", changed.to_string(), None).await.unwrap().header().unwrap().revision();
    etcd.compact(later, None).await.unwrap();
    let mut resumed = etcd.watch("config", from(received + 1)).await.unwrap();
    while !resumed.message().await.unwrap().unwrap().canceled() {}
    let read = etcd.get("config", None).await.unwrap().header().unwrap().revision();
    assert!(etcd.watch("config", from(read + 1)).await.unwrap().message().await.unwrap().unwrap().created());
}

async fn run(care: Care) -> Ended {
    let (run, given) = Run::waiting(&["--set", FAULTS, "--set", "program.begins_with_key=counter"], "").await;
    let mut etcd = given.connect().await;
    let watch = etcd.watch("config", None).await.unwrap();
    etcd.put("counter", "0", None).await.unwrap();
    let faults = |stage: &str| run.read("run/faults.jsonl").matches(&format!(r#"{{"{stage}":"#)).count();
    eventually("the links are slow", async || faults("injected") > 0).await;
    tokio::join!(retry_after_a_timeout(&etcd, care), increment_twice_at_once(&etcd, care));
    resume_a_watch(&given, watch, care).await;
    run.exit(0).await
}

#[tokio::test]
async fn a_careless_client_is_warned_about_and_etcd_is_not_accused() {
    let ended = run(Care::Careless).await;
    assert_eq!(ended.warnings(), ["applied_twice", "lost_update", "watch_gap"]);
    assert_eq!((ended.code, ended.program().etcd), (Some(7), Verdict::Pass));
    assert!(!ended.program().exit.as_ref().unwrap().failed);
    let files = ["report.html", "summary.md", "junit.xml"].map(|file| ended.run.read(&format!("run/{file}")));
    for output in files.iter().chain([&ended.summary]) {
        for sentence in ["a write that had no compare", "the retry was applied as well", "reopened at too late a revision"] {
            assert!(output.contains(sentence), "{sentence}: {output}");
        }
    }

    assert!(ended.summary.contains("etcd kept its guarantees, so the fix belongs in the program"));
    assert!(files[2].contains("(call ") && !ended.summary.contains("(call "), "call ids are details");

    // They are only shown if the scenario accepts every warning.
    let scenario = ended.run.read("run/scenario.toml").replace("fail_on_warnings = true", "fail_on_warnings = false");
    std::fs::write(ended.run.path("run/scenario.toml"), scenario).unwrap();
    let lenient = ticketcd_report::build(&ended.run.path("run"), ticketcd::scenario::terms).unwrap().result;
    let summary = ticketcd_report::summary::render(&lenient, ticketcd_base::terminal::Screen::plain(200));
    assert!(summary.contains("WARNING") && summary.contains("lost an update") && !summary.contains("PASS"), "{summary}");
    assert_eq!((lenient.exit_code, lenient.program.unwrap().warnings.len()), (0, 3));
}

#[tokio::test]
async fn a_careful_client_is_not_warned_about() {
    let ended = run(Care::Careful).await;
    assert_eq!((ended.code, ended.warnings()), (Some(0), Vec::new()));
    assert_eq!(ended.check("authorship").evidence["resolved_attempts"], 1, "the write whose response was lost");
}
