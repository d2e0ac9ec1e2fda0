//! How a program begins and ends, and that none of its processes stays.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_report::RunVerdict;

use super::{CALM, Given, Run, set_flags};
use crate::support::{Until, eventually, is_alive, ticketcd, unwrapped};

/// A run whose load has begun.
async fn begun(arguments: &[&str], before: &str) -> (Run, Given) {
    let (run, given) = Run::waiting(arguments, before).await;
    given.connect().await.put("key", "value", None).await.unwrap();
    (run, given)
}

fn signal(process: u32, signal: Signal) {
    kill(Pid::from_raw(process.cast_signed()), signal).unwrap();
}

#[test]
fn what_cannot_run_is_refused_before_anything_starts() {
    let cases: [(&[&str], &str); 4] = [
        (&["--", "no-such-program"], "cannot run no-such-program: No such file"),
        (&["--", "/etc/passwd"], "cannot run /etc/passwd: Permission denied"),
        (
            &["--set", "fault=[{at=\"1s\",inject.kill_instance={target=\"i3\",for=\"1s\"}}]", "--instances", "2", "--", "true"],
            "hits i3, but --instances is 2",
        ),
        (&[], "the program to run must come after `--`"),
    ];
    for (arguments, error) in cases {
        let directory = tempfile::tempdir().unwrap();
        let output = ticketcd(&["exec"]).args(arguments).current_dir(&directory).run();
        assert!(output.code == Some(64) && unwrapped(&output.stderr).contains(error), "{output}");
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
fn a_program_without_a_request_is_no_pass() {
    let impatient = [&CALM[..], &["--set", "program.start_timeout=300ms"]].concat();
    // Unlike dash, sleep would keep a signal mask that blocks SIGTERM: it would be killed, and the exit code would be 7.
    for (arguments, command) in [(&CALM[..], &["true"][..]), (&impatient, &["sleep", "600"])] {
        let ended = Run::start(arguments, command).wait();
        assert_eq!((ended.code, ended.program().etcd), (Some(4), Verdict::Unknown));
        assert!(ended.summary.contains("The program sent no request"));
    }
}

#[tokio::test]
async fn an_exit_code_fails_the_run_and_not_etcd() {
    let (run, given) = begun(&[], "").await;
    let ended = run.exit(3).await;
    assert_eq!((ended.code, ended.result.verdict, ended.program().etcd), (Some(7), RunVerdict::ProgramFailed, Verdict::Pass));
    assert_eq!(ended.program().exit.as_ref().unwrap().code, Some(3));
    assert!(ended.run.read("run/junit.xml").contains(r#"<failure message="sh ended by itself: exit code 3" type="program_failed">"#));
    assert!(!given.processes.into_iter().any(is_alive));

    let again = |command: &str| ticketcd(&[command]).arg(ended.run.path("run")).run();
    again("check").expect_code(7);
    assert!(unwrapped(&again("rerun").stderr).contains("scenario.toml --seed 1 -- COMMAND"));
}

#[tokio::test]
async fn a_program_that_is_killed_has_failed() {
    let (run, given) = begun(&[], "").await;
    signal(given.processes[0], Signal::SIGKILL);
    let ended = run.end().await;
    assert_eq!((ended.code, ended.program().exit.as_ref().unwrap().signal), (Some(7), Some(9)));
    assert!(!given.processes.into_iter().any(is_alive));
}

#[tokio::test]
async fn a_fault_after_the_programs_exit_leaves_the_verdict_unknown() {
    let (run, _) = begun(&["--set", r#"fault=[{at="9m",inject.pause={target="m1",for="1s"}}]"#], "").await;
    let ended = run.exit(0).await;
    assert_eq!(ended.code, Some(2));
    assert!(ended.summary.contains("the load ended before the fault could begin"));
}

#[tokio::test]
async fn at_the_end_of_the_load_a_program_is_stopped_and_then_killed() {
    let cases = [
        ("program.must_exit=false", "", 0, "sh was stopped with SIGTERM at the end of the load"),
        ("program.must_exit=true", "", 7, "sh had to exit by itself"),
        ("program.stop_timeout=200ms", "trap '' TERM", 7, "sh did not exit after SIGTERM at the end of the load, and was killed"),
    ];
    let end = Until::Elapsed { time: "3s", because: "the test is about what happens to a program when its time is up" }.settings();
    for (setting, before, code, sentence) in cases {
        let (run, given) = begun(&[set_flags(&end), vec!["--set", setting]].concat(), before).await;
        let ended = run.end().await;
        assert!(ended.code == Some(code) && ended.summary.contains(sentence), "{setting}");
        assert!(!given.processes.into_iter().any(is_alive));
    }
}

#[tokio::test]
async fn ctrl_c_stops_the_program_and_checks_what_was_recorded() {
    let (run, given) = begun(&[], "").await;
    signal(run.ticketcd.id(), Signal::SIGINT);
    let ended = run.end().await;
    assert_eq!((ended.code, ended.program().etcd), (Some(130), Verdict::Pass));
    assert!(!given.processes.into_iter().any(is_alive));
}

#[tokio::test]
async fn no_process_of_the_program_outlives_a_run_that_is_killed() {
    let (run, given) = begun(&[], "trap '' TERM").await;
    assert!(given.processes.into_iter().all(is_alive));
    signal(run.ticketcd.id(), Signal::SIGKILL);
    eventually("the program is gone", async || !given.processes.into_iter().any(is_alive)).await;
}

#[tokio::test]
async fn a_program_that_gives_up_during_a_fault_does_not_pass() {
    let kill = "fault=[{ at = '0s', inject.kill = { target = 'm1', restart_after = '5s' } }]";
    let (run, given) = Run::waiting(&["--set", kill, "--set", "program.begins_with_key=key"], "").await;
    // The member may be killed before it responds.
    let _ = given.connect().await.put("key", "value", None).await;
    eventually("the member is killed", async || run.read("run/faults.jsonl").contains("injected")).await;
    let ended = run.exit(0).await;
    assert_eq!(ended.code, Some(2));
    assert!(ended.summary.contains("The program ended during fault 1"), "{}", ended.summary);
}
