//! The requests that are generated from etcd's schema, on a correct etcd. `seeded_bugs.rs` and `canary.rs` show that they detect bugs.

use serde_json::Value;

use crate::member::{Member, TIMEOUT};
use crate::support::{Until, find_check, newest_of_line, ticketcd};

/// The evidence of `availability` in a run that passes on the newest installed etcd 3.`minor`.
fn evidence(minor: u16, settings: &[&str]) -> Value {
    let directory = tempfile::tempdir().unwrap();
    let run = ticketcd(&["run", "verify-requests", "--json", "--seed", "1", "--etcd"]).arg(newest_of_line(minor).path);
    let result = run.until(Until::Operations(50)).set(settings).current_dir(&directory).run().expect_code(0).json();
    find_check(&result, "availability")["evidence"].clone()
}

fn assert_covers_the_api(evidence: &Value) {
    let count = |name: &str| evidence[name].as_u64().unwrap();
    assert!(count("generated_methods") >= 45 && count("generated_valid") > 200 && count("generated_invalid") > 200, "{evidence}");
    assert!(count("generated_withheld") > 0, "{evidence}");
}

#[test]
#[ignore = "extended"]
fn the_newest_release_follows_the_rules_with_tls_and_jwt() {
    assert_covers_the_api(&evidence(7, &["cluster.generated_requests=1200", "cluster.tls=true", "cluster.auth=true", "cluster.jwt=true"]));
}

#[test]
fn members_that_accept_no_learner_may_refuse_one() {
    assert_covers_the_api(&evidence(7, &["cluster.generated_requests=1200", "cluster.members=1", "cluster.flags=['--max-learners=0']"]));
}

#[test]
#[ignore = "extended"]
fn the_older_lines_follow_the_rules() {
    for minor in [5, 6] {
        assert_covers_the_api(&evidence(minor, &[]));
    }
}

#[tokio::test]
async fn an_existing_cluster_gets_none_of_them() {
    let member = Member::start(&[]).await;
    let client = member.client().await;
    let before = client.status(TIMEOUT).await.unwrap().revision;
    let directory = tempfile::tempdir().unwrap();
    let run = ticketcd(&["run", "kv", "--endpoints", &member.endpoint().to_string()]).set(&["cluster.generated_requests=100"]);
    run.current_dir(&directory).run().expect_code(64).expect_stderr("cluster.generated_requests");
    assert_eq!(client.status(TIMEOUT).await.unwrap().revision, before);
}
