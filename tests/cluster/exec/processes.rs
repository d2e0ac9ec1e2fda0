//! A lost update between two processes shows only if the proxy can tell their connections apart.

use std::os::unix::fs::PermissionsExt as _;
use std::{env, fs, thread};

use etcd_client::Client;
use ticketcd_base::platform;
use ticketcd_history::event::Event;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::program::{Conduct, Unchecked};
use tokio::process::Command;

use super::{Ended, Run};
use crate::support::{Prerequisite, require};

const PORTABLE: (&str, &str) = (platform::VARIABLE, "portable");

/// Set in the second process, which is the same test again: the endpoint at which it overwrites the counter.
const OVERWRITE_AT: &str = "TEST_OVERWRITE_AT";

/// Loses one update. None in the second process.
async fn lose_an_update(environment: &[(&str, &str)], arguments: &[&str]) -> Option<Ended> {
    if let Ok(endpoint) = env::var(OVERWRITE_AT) {
        Client::connect([endpoint], None).await.unwrap().put("counter", "10", None).await.unwrap();
        return None;
    }
    let (run, given) = Run::waiting_with(environment, arguments, "").await;
    let mut etcd = given.connect().await;
    etcd.get("counter", None).await.unwrap();
    let mut second = Command::new(env::current_exe().unwrap());
    second.args(["--exact", thread::current().name().unwrap()]).env(OVERWRITE_AT, &given.endpoints[0]);
    assert!(second.output().await.unwrap().status.success());
    etcd.put("counter", "1", None).await.unwrap();
    assert_eq!(etcd.get("counter", None).await.unwrap().kvs()[0].version(), 2);
    Some(run.exit(0).await)
}

fn assert_found(ended: &Ended) {
    assert_eq!((ended.code, ended.warnings()), (Some(7), vec!["lost_update"]));
    assert_eq!(ended.program().warnings_unchecked, None);
}

#[tokio::test]
async fn a_lost_update_between_two_processes_is_found() {
    let Some(ended) = lose_an_update(&[], &[]).await else { return };
    assert_found(&ended);

    // Without the collector's events there is no log in which to find it.
    let mut conduct = Conduct::default();
    assert_eq!(conduct.unchecked(), Some(Unchecked::NoRequests));
    ended.events().filter(|event| !matches!(event, Event::WatchBatch(_))).for_each(|event| conduct.observe(&event));
    assert_eq!(conduct.unchecked(), Some(Unchecked::LogEnds(1)));
}

#[tokio::test]
async fn the_portable_path_finds_it_with_lsof() {
    require(Prerequisite::Ps);
    require(Prerequisite::Lsof);
    let Some(ended) = lose_an_update(&[PORTABLE], &[]).await else { return };
    assert_found(&ended);
}

#[tokio::test]
async fn where_processes_are_unknown_every_output_says_that_warnings_were_not_checked() {
    require(Prerequisite::Ps);
    let tools = tempfile::tempdir().unwrap();
    let lsof = tools.path().join("lsof");
    fs::write(&lsof, "#!/bin/sh\nexit 1\n").unwrap();
    fs::set_permissions(&lsof, fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", tools.path().display(), env::var("PATH").unwrap());
    let Some(ended) = lose_an_update(&[PORTABLE, ("PATH", &path)], &[]).await else { return };

    assert_eq!((ended.code, ended.program().etcd, ended.warnings()), (Some(2), Verdict::Pass, Vec::new()));
    let reason = ended.program().warnings_unchecked.as_ref().unwrap();
    assert!(reason.starts_with("the process behind a connection was not found"), "{reason}");
    let files = ["report.html", "summary.md", "junit.xml"].map(|file| ended.run.read(&format!("run/{file}")));
    for output in files.iter().chain([&ended.summary]) {
        assert!(output.contains("not checked: the process behind a connection"), "{output}");
        assert!(!output.contains("checked and not found") && !output.contains("none of the 10 kinds"), "{output}");
    }
    assert!(ended.summary.contains("could not rule out any kind of warning"), "{}", ended.summary);
    assert_eq!(files[2].matches("<error").count(), 1 + 10, "one for the run, and one for each kind of warning");

    // If every warning is accepted, the run passes, and still says so.
    let scenario = ended.run.read("run/scenario.toml") + "\n[program]\nfail_on_warnings = false\n";
    fs::write(ended.run.path("run/scenario.toml"), scenario).unwrap();
    let lenient = ticketcd_report::build(&ended.run.path("run"), ticketcd::scenario::terms).unwrap().result;
    assert_eq!((lenient.exit_code, lenient.program.unwrap().warnings_unchecked.as_ref()), (0, Some(reason)));
}
