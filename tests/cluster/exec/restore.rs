//! A program whose watch outlives a restore.

use etcd_client::{Client, WatchOptions};

use super::{Ended, Run};
use crate::support::{eventually, restoring};

/// Watches a key across a restore, and resumes from the next revision as Go's client does. Returns whether etcd cancelled the watch.
async fn resume_after_restore(bump: u64) -> (bool, Ended) {
    let etcd = restoring(7);
    // Each step waits for a line in the member's log, which the test provokes with a defragmentation.
    let step = |inject: &str, previous| {
        format!("{{at=\"0s\",after_previous={previous},when={{event.log=\"finished defragmenting\"}},inject.{inject}}}")
    };
    let faults = format!("fault=[{},{}]", step("save_snapshot={}", false), step(&format!("restore={{bump_revision={bump}}}"), true));
    let arguments = ["--etcd", etcd.path.to_str().unwrap(), "--set", "load.duration=10m", "--set", "cluster.members=1", "--set", &faults];
    // The test follows the steps of the faults in the progress lines.
    let (run, given) = Run::waiting_in_scenario(&[], &[&["--verbose"], &arguments[..]].concat(), "").await;
    let mut client = given.connect().await;
    // The faults begin with the program's first request.
    client.put("key", "kept", None).await.unwrap();
    let trigger = async |client: &mut Client, stage: &str| {
        let is_reached = async || {
            // It fails while the member is down.
            let _ = client.defragment().await;
            run.read("stderr").contains(stage)
        };
        eventually(stage, is_reached).await;
    };
    trigger(&mut client, "saved a snapshot").await;
    let mut stream = client.watch("key", None).await.unwrap();
    stream.message().await.unwrap();
    let lost = client.put("key", "lost", None).await.unwrap().header().unwrap().revision();
    assert_eq!(stream.message().await.unwrap().unwrap().events().len(), 1);
    trigger(&mut client, "fault 2: healed").await;

    let mut client = given.connect().await;
    let mut stream = client.watch("key", Some(WatchOptions::new().with_start_revision(lost + 1))).await.unwrap();
    assert!(stream.message().await.unwrap().unwrap().created());
    client.put("key", "missed", None).await.unwrap();
    client.put("key", "delivered", None).await.unwrap();
    let is_cancelled = stream.message().await.unwrap().unwrap().canceled();
    (is_cancelled, run.exit(0).await)
}

#[tokio::test]
async fn a_watch_that_resumes_from_a_lost_revision_gets_a_warning() {
    let (is_cancelled, ended) = resume_after_restore(0).await;
    assert_eq!((is_cancelled, ended.code, ended.warnings()), (false, Some(7), vec!["watch_ahead"]));
    assert_eq!(ended.result.restores[0].lost_writes, 1);
}

#[tokio::test]
async fn a_revision_bump_cancels_the_watch_instead() {
    let (is_cancelled, ended) = resume_after_restore(1_000_000).await;
    assert_eq!((is_cancelled, ended.code, ended.warnings()), (true, Some(0), Vec::new()));
}
