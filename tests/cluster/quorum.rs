//! A run costs an existing cluster its quorum only if it was asked to, and names the members that it left out.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use serde_json::json;
use ticketcd_base::settings::footprint::Blocked;
use ticketcd_base::settings::units::Target;
use ticketcd_client::etcd::quorum::{QuorumGuard, UsedMember};
use ticketcd_client::etcd::{Client, Security};
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_testbed::testbed::{Route, local};

use crate::fixtures::hooked::{HookedCluster, PATIENCE};
use crate::support::{Until, eventually, local_options, newest_of_line, read_json, unwrapped};

const PAUSE_FOLLOWER: &str = "fault=[{at='0s',inject.pause={target='follower',for='1s'}}]";

/// Three members, of which the last is down.
async fn degraded() -> HookedCluster {
    let cluster = HookedCluster::start(3).await;
    // A leader that shuts down hands over first.
    cluster.testbed.member(MemberIndex(2)).unwrap().terminate(PATIENCE).await.unwrap();
    for member in [0, 1] {
        let mut client = cluster.client(member).await;
        eventually("the others accept writes", async || client.put("other/key", "1", None).await.is_ok()).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fault_that_would_cost_the_quorum_is_refused_unless_its_target_says_so() {
    let cluster = degraded().await;
    let defragments = ["fault=[{at='0s',inject.defragment.target='all'}]", "load.housekeeping.defragment_every='1s'"];
    for setting in [PAUSE_FOLLOWER].into_iter().chain(defragments) {
        for flags in [&[][..], &["--dry-run"]] {
            let output = cluster.run(&[setting]).args(&["--allow", "defragment"]).args(flags).run_within(PATIENCE).await;
            output.expect_code(64).expect_unwrapped("leaving 1 of 3 voting members").expect_unwrapped("\"m3\" is down or unreachable");
        }
    }
    assert_eq!(cluster.read("hooks.log"), "");
    assert!(!cluster.path("run").exists());
    let output =
        cluster.run(&[&PAUSE_FOLLOWER.replace("follower", "majority")]).args(&["--dry-run", "--quota", "2GiB"]).run_within(PATIENCE).await;
    output.expect_code(0).expect_unwrapped("which stops the cluster");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_that_was_left_out_is_named_under_the_verdict() {
    let cluster = degraded().await;
    let end = Until::Elapsed {
        time: "2s",
        because: "a scenario with a fault cannot have a total, and this fault is skipped, so it cannot end the load",
    };
    let run = cluster.run(&[PAUSE_FOLLOWER, "load.operations_min=50"]).until(end);
    let output = run.args(&["--skip-unavailable-faults", "--quota", "2GiB"]).run_within(PATIENCE).await;
    output.expect_code(0).expect_unwrapped("The run skipped the pause fault, because it would cost the quorum");
    assert_eq!(cluster.read("hooks.log"), "");
    for file in ["run/run.json", "run/result.json"] {
        let left_out = &read_json(&cluster.path(file))["left_out_members"];
        let expected = json!([{ "name": "m3", "id": left_out[0]["id"], "client_urls": [cluster.url(2)], "reason": "unreachable" }]);
        assert_eq!(*left_out, expected, "{file}");
    }
    for text in [output.stdout.clone(), cluster.read("run/summary.md"), cluster.read("run/report.html")] {
        let text = unwrapped(&text);
        let (_, under_verdict) = text.split_once("the 2 members that were compared hold").unwrap_or_else(|| panic!("{text}"));
        let named = under_verdict.find("was left out and not checked, because it was down");
        assert!(named.is_some_and(|position| position < 250) && !text.contains("odd number"), "{text}");
        let (_, after_commands) = text.split_once(" defrag").unwrap_or_else(|| panic!("{text}"));
        assert!(after_commands.contains("command does not reach") && after_commands.contains(&cluster.url(2)), "{text}");
    }
    cluster.testbed.stop().await;
}

/// The missing voter is one that is added and never started, so only a fresh member list shows it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_is_blocked_once_a_voter_goes_missing_during_the_run() {
    let cluster = HookedCluster::start(3).await;
    fs::write(cluster.path("hold"), "").unwrap();
    let faults = "fault=[{at='0s',inject.slow_cpu={target='m1',share_percent=50,for='2s'}},{at='2s',inject.pause={target='m2',for='1s'}}]";
    let run = cluster.run(&[faults, "load.housekeeping.defragment_every='1s'"]).until(Until::FaultsAreOver { operations: 50 });
    let silent_peer = TcpListener::bind("127.0.0.1:0").unwrap();
    let add_voter = async {
        eventually("the first member has been paused once", async || cluster.read("hooks.log").contains("CONT")).await;
        cluster.client(1).await.member_add([format!("http://{}", silent_peer.local_addr().unwrap())], None).await.unwrap();
        fs::remove_file(cluster.path("hold")).unwrap();
    };
    let (output, ()) = tokio::join!(run.args(&["--allow", "defragment"]).run_within(PATIENCE), add_voter);
    assert_eq!(cluster.read("hooks.log"), "STOP m1\nCONT m1\n", "{output}");
    output.expect_code(4).expect_unwrapped("was not injected: it would cost the quorum");
    output.expect_unwrapped("was not defragmented: it was skipped, because it would cost the quorum");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_that_meet_take_turns() {
    let cluster = HookedCluster::start(3).await;
    let mut used = Vec::new();
    for client in cluster.testbed.clients(Route::Harness, 1).await.unwrap() {
        used.push(UsedMember { id: Some(client.status(PATIENCE).await.unwrap().member_id), client });
    }
    let guard = QuorumGuard::new(used);
    let reserve = async |member| guard.reserve(Blocked::AtOnce(Target::Any), &[MemberIndex(member)]).await;
    let (first, second) = tokio::join!(reserve(0), reserve(1));
    assert!(first.is_ok() != second.is_ok(), "{first:?}, {second:?}");

    // By the plan the first is over when the second is due, but a hook takes a second to show its effect.
    let faults = "fault=[{at='0s',inject.pause={target='m1',for='200ms'}},{at='200ms',inject.pause={target='m2',for='200ms'}}]";
    let run = cluster.run(&[faults]).until(Until::FaultsAreOver { operations: 50 }).run_within(PATIENCE);
    let watch = async {
        while (0..3).filter(|member| cluster.is_paused(*member)).count() < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let output = tokio::select! {
        output = run => output,
        () = watch => panic!("two of three members are paused"),
    };
    output.expect_code(0);
    assert_eq!(cluster.read("hooks.log").matches("STOP").count(), 2);
    cluster.testbed.stop().await;
}

/// Recent releases hide the member list from a client without a user.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_may_not_read_the_member_list_learns_the_members_from_the_leader() {
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let mut options = local_options(directory.path(), 3);
    options.etcd = newest_of_line(7).into();
    options.cluster.auth = true;
    let testbed = local::start(options, Sink::discarding()).await.unwrap();
    testbed.await_healthy(PATIENCE).await.unwrap();
    let mut used = Vec::new();
    for member in testbed.members() {
        let client = Client::connect(&testbed.access(member, Route::Harness).unwrap().endpoint, &Security::default(), 1).await.unwrap();
        client.member_list(PATIENCE).await.unwrap_err();
        used.push(UsedMember { client, id: None });
    }
    let guard = QuorumGuard::new(used);
    eventually("all voters are counted", async || guard.voters().await.is_ok_and(|voters| voters.len() == 3)).await;
    testbed.stop().await;
}
