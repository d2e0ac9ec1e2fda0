//! Clients that choose the ids of their watches. Neither etcd nor the client does anything wrong here.

use etcd_client::{Client, WatchOptions, WatchResponse, WatchStream};
use ticketcd_judge::core::verdict::Verdict;

use super::{Ended, Run};

const UNRECORDED: &str = "etcdserverpb.Watch/Watch (the events of a watch whose id is reused or -1)";

fn with_id(id: i64) -> Option<WatchOptions> {
    Some(WatchOptions::new().with_watch_id(id))
}

/// Reads up to the first response that is wanted, and returns it.
async fn until(stream: &mut WatchStream, mut is_wanted: impl FnMut(&WatchResponse) -> bool) -> WatchResponse {
    loop {
        let response = stream.message().await.unwrap().unwrap();
        if is_wanted(&response) {
            return response;
        }
    }
}

fn has_event(response: &WatchResponse, key: &str) -> bool {
    response.events().iter().any(|event| event.kv().unwrap().key() == key.as_bytes())
}

/// A run, and a stream with an ordinary watch.
async fn start() -> (Run, Client, WatchStream) {
    let (run, given) = Run::waiting(&[], "").await;
    let mut etcd = given.connect().await;
    let mut stream = etcd.watch("ordinary", None).await.unwrap();
    until(&mut stream, WatchResponse::created).await;
    (run, etcd, stream)
}

/// Ends the run, in which the ordinary watch must still have been checked.
async fn end(run: Run, mut etcd: Client, mut stream: WatchStream) -> Ended {
    etcd.put("ordinary", "value", None).await.unwrap();
    until(&mut stream, |response| has_event(response, "ordinary")).await;
    let ended = run.exit(0).await;
    assert_eq!((ended.check("watch").verdict, ended.warnings()), (Verdict::Pass, Vec::new()));
    assert!(ended.check("watch").evidence["events"] > 0);
    ended
}

#[tokio::test]
async fn an_id_is_cancelled_and_used_again_without_waiting() {
    let (run, etcd, mut stream) = start().await;
    for _ in 0..20 {
        stream.watch("key", with_id(7)).await.unwrap();
        stream.cancel(7).await.unwrap();
    }
    for _ in 0..20 {
        until(&mut stream, WatchResponse::canceled).await;
    }
    let ended = end(run, etcd, stream).await;
    assert_eq!((ended.code, ended.check("watch").evidence["watches"]), (Some(0), 21));
}

#[tokio::test]
async fn events_of_a_cancelled_watch_arrive_under_its_reused_id() {
    let (run, mut etcd, mut stream) = start().await;
    stream.watch("old", with_id(7)).await.unwrap();
    until(&mut stream, WatchResponse::created).await;
    // Far more than the stream's flow control window: most events wait in the member, where the confirmations overtake them.
    for _ in 0..60 {
        etcd.put("old", vec![b'x'; 256 << 10], None).await.unwrap();
    }
    stream.cancel(7).await.unwrap();
    stream.watch("new", with_id(7)).await.unwrap();
    etcd.put("other", "value", None).await.unwrap();
    until(&mut stream, WatchResponse::created).await;
    etcd.put("new", "value", None).await.unwrap();
    let first = until(&mut stream, |response| !response.events().is_empty()).await;
    assert!(has_event(&first, "old"), "no event of the old watch was late");

    let ended = end(run, etcd, stream).await;
    ended.expect_only_warnings_unchecked();
    assert_eq!(ended.program().unrecorded[UNRECORDED], 1);
    assert!(ended.program().warnings_unchecked.is_some());
}

#[tokio::test]
async fn events_under_the_id_minus_one_are_no_progress_notifications() {
    let (run, mut etcd, mut stream) = start().await;
    stream.watch("key", with_id(-1)).await.unwrap();
    until(&mut stream, WatchResponse::created).await;
    for _ in 0..5 {
        etcd.put("key", "value", None).await.unwrap();
        assert_eq!(until(&mut stream, |response| has_event(response, "key")).await.watch_id(), -1);
    }
    let ended = end(run, etcd, stream).await;
    ended.expect_only_warnings_unchecked();
    assert_eq!((ended.program().unrecorded[UNRECORDED], ended.check("watch").evidence["bookmarks"]), (1, 0));
}

#[tokio::test]
async fn a_rejected_duplicate_is_no_broken_watch() {
    let (run, mut etcd, mut stream) = start().await;
    stream.watch("key", with_id(7)).await.unwrap();
    until(&mut stream, WatchResponse::created).await;
    etcd.put("key", "watched", None).await.unwrap();
    until(&mut stream, |response| has_event(response, "key")).await;
    stream.watch("key", with_id(7)).await.unwrap();
    assert!(until(&mut stream, WatchResponse::created).await.canceled());
    // The client chooses to miss a change.
    stream.cancel(7).await.unwrap();
    until(&mut stream, WatchResponse::canceled).await;
    etcd.put("key", "missed", None).await.unwrap();
    stream.watch("key", with_id(8)).await.unwrap();
    until(&mut stream, WatchResponse::created).await;
    let ended = end(run, etcd, stream).await;
    assert_eq!((ended.code, ended.check("watch").evidence["events"]), (Some(0), 2));
}
