//! A client that never reopens its watches. It is the test itself, and so runs outside the program's process tree.

use ticketcd_judge::program::NotCheckedCause;

use super::{Ended, Run};
use crate::support::eventually;

/// Watches a key on each member, so that the kill of any member breaks a watch. Afterwards it changes all of the keys.
async fn lose_a_watch(arguments: &[&str]) -> Ended {
    let (run, given) = Run::waiting_in_scenario(&[], &[arguments, &["--fail-on-warnings"]].concat(), "").await;
    let mut watches = Vec::new();
    for endpoint in &given.endpoints {
        let mut etcd = etcd_client::Client::connect([endpoint], None).await.unwrap();
        watches.push(etcd.watch(endpoint.as_str(), None).await.unwrap());
    }
    eventually("the killed member is back", async || run.read("run/faults.jsonl").contains("healed")).await;
    for endpoint in &given.endpoints {
        // The load may be over by now, if the scenario is short.
        for _ in 0..20 {
            if given.connect().await.put(endpoint.as_str(), "changed", None).await.is_ok() {
                break;
            }
        }
    }
    run.end().await
}

#[tokio::test]
async fn the_default_scenario_finds_a_lost_watch_even_outside_the_programs_process_tree() {
    let ended = lose_a_watch(&[]).await;
    assert_eq!((ended.code, ended.warnings()), (Some(7), vec!["watch_lost"]));
}

#[tokio::test]
async fn a_load_that_ends_too_soon_after_the_last_fault_is_no_pass() {
    let kill = r#"fault=[{at="2s",inject.kill={target="follower",restart_after="500ms"}}]"#;
    let ended = lose_a_watch(&["--set", kill, "--set", "load.ends_with_faults=true", "--set", "program.recovery_time=1s"]).await;
    assert_eq!((ended.code, ended.warnings()), (Some(2), Vec::new()));
    let cause = |warning: &str| ended.program().not_checked.iter().find(|kind| kind.warning == warning).unwrap().cause;
    assert_eq!((cause("watch_lost"), cause("stale_holder")), (NotCheckedCause::MissingEvidence, NotCheckedCause::NotApplicable));
    let files = ["report.html", "summary.md", "junit.xml"].map(|file| ended.run.read(&format!("run/{file}")));
    for output in files.iter().chain([&ended.summary]) {
        for text in ["not checked: the load ended", "raise load.duration", "the program uses no locks"] {
            assert!(output.contains(text), "{text}: {output}");
        }
    }
    let warnings = files[2].split("<testcase").filter(|case| case.lines().next().is_some_and(|tag| tag.contains("warning")));
    let kinds = warnings.filter(|case| case.contains("<error") || case.contains("<skipped")).count();
    assert_eq!(kinds, ended.program().not_checked.len(), "none of them is a test case that passed");
}
