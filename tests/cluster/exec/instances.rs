//! `--instances`: copies of a program, the faults that hit them, and the bugs that the default scenario brings out.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::Event;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::program::{ProgramChange, ProgramEvent};

use super::{CALM, Ended, Run, set_flags};
use crate::support::{Until, go_build_in};

/// Runs `docs/examples/service-go`.
fn service(arguments: &[&str], roles: &[&str]) -> Ended {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/examples/service-go");
    let program = BUILT.get_or_init(|| go_build_in(&source, ".", "service-go")).to_str().unwrap();
    Run::start(&[&["--instances", "3", "--fail-on-warnings"], arguments].concat(), &[&[program], roles].concat()).wait()
}

#[test]
fn the_default_scenario_brings_out_a_stale_leader_a_lost_registration_and_a_lost_watch() {
    let ended = service(&[], &["-buggy", "leader", "registration", "cache"]);
    assert_eq!(ended.code, Some(7));
    assert_eq!(ended.warnings(), ["registration_lost", "stale_holder", "watch_lost"]);
    assert_eq!(ended.program().swimlanes.iter().map(|swimlane| swimlane.name.as_str()).collect::<Vec<_>>(), ["i1", "i2", "i3"]);
    assert!(ended.run.read("run/report.html").contains("holds /election/"));
}

#[test]
fn the_corrected_service_gets_no_warning() {
    let ended = service(&[], &["leader", "mutex", "registration", "cache"]);
    assert_eq!((ended.code, ended.warnings()), (Some(0), Vec::new()));
}

#[test]
fn the_holder_of_a_lock_is_cut_off_in_front_of_its_write_paused_and_killed() {
    let faults = r#"fault=[
        {at="2s",inject.cut_instance={target="holder",for="3s",plus_lease_ttl=true}},
        {at="1s",after_previous=true,inject.pause_instance={target="i1",for="500ms"}},
        {at="0s",after_previous=true,inject.kill_instance={target="i2",for="500ms"}},
    ]"#;
    let accept = r#"program.accept=[{warning="lost_update",prefix="/counter",reason="It follows from the stale holder."}]"#;
    let ended = service(&["--set", faults, "--set", accept, "--set", "program.recovery_time=2s"], &["-buggy", "mutex"]);
    assert_eq!(ended.warnings(), ["stale_holder"]);
    assert!(ended.summary.contains("lost update under /counter: It follows from the stale holder"));
    assert_eq!(ended.result.faults[2].instances, ["i2"]);
    assert!(ended.program().instances.iter().map(|instance| instance.exit.stopped && !instance.exit.failed).eq([true; 3]));
}

#[test]
fn each_instance_has_its_number_its_ports_and_its_log_and_reaches_the_gateway_over_tls() {
    let script = r#"echo "I am {instance} of $TICKETCD_INSTANCES on {port} $TICKETCD_PORT2"
        put() { curl -sf --noproxy '*' --cacert "$ETCDCTL_CACERT" "$@" "$ETCDCTL_ENDPOINTS/v3/kv/put" -d '{"key":"YQ=="}' >/dev/null; }
        put && exit 9
        put --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" && exit $(({instance} - 1))"#;
    let arguments = [&CALM[..], &["--set", "cluster.tls=true", "--instances", "2"]].concat();
    let ended = Run::start(&arguments, &["sh", "-c", script]).wait();
    assert_eq!(ended.code, Some(7));
    assert!(ended.summary.contains("sh (i1) ended by itself: exit code 0; sh (i2) ended by itself: exit code 1"));
    assert_eq!(ended.events().filter(|event| matches!(event, Event::Invoke(invoke) if invoke.purpose == Purpose::Put)).count(), 2);
    let logs = ["i1", "i2"].map(|name| ended.run.read(&format!("run/instances/{name}.log")));
    assert!(logs[1].starts_with("I am 2 of 2 on ") && ended.run.read("stderr").contains(&format!("i2 | {}", logs[1])));
    let ports: std::collections::BTreeSet<&str> = logs.iter().flat_map(|log| log.split_whitespace().skip(6)).collect();
    assert_eq!(ports.len(), 4);
}

#[test]
fn a_script_that_starts_a_process_for_each_request_is_caught_losing_an_update() {
    let script = r#"ask() { curl -sf --noproxy '*' "$ETCDCTL_ENDPOINTS/v3/kv/$1" -d '{"key":"YQ=="}' >/dev/null; }
        await() { for _ in $(seq 600); do [ -e "$1" ] && return; sleep 0.1; done; exit 9; }
        if [ {instance} = 1 ]; then ask range; touch read; await written; ask put; touch over
        else await read; ask put; touch written; await over; fi"#;
    let ended = Run::start(&[&CALM[..], &["--instances", "2"]].concat(), &["sh", "-c", script]).wait();
    assert_eq!((ended.code, ended.warnings()), (Some(7), vec!["lost_update"]));
}

#[test]
fn an_instance_that_exits_is_started_again_only_with_restart() {
    let script = r#"curl -sf --noproxy '*' "$ETCDCTL_ENDPOINTS/v3/kv/put" -d '{"key":"YQ=="}' >/dev/null
        [ -e first ] || { touch first; exit 3; }
        touch second; exec sleep 600"#;
    let end =
        Until::Elapsed { time: "5s", because: "the restarted program never exits, and a program's load cannot end by count" }.settings();
    for (restart, code) in [(true, 0), (false, 7)] {
        let setting = format!("program.restart={restart}");
        let arguments = [&CALM[..], &set_flags(&end), &["--set", &setting, "--instances", "1"]].concat();
        let ended = Run::start(&arguments, &["sh", "-c", script]).wait();
        assert_eq!((ended.code, ended.run.path("second").exists()), (Some(code), restart));
    }
}

#[test]
fn a_kill_between_an_exit_and_the_restart_hides_no_later_crash() {
    // After a stall of the machine, the restart may overtake the kill. The next process then crashes instead.
    let script = r#"if [ ! -e first ]; then
            touch first; curl -sf --noproxy '*' "$ETCDCTL_ENDPOINTS/v3/kv/put" -d '{"key":"YQ=="}' >/dev/null; exit 3
        fi
        [ -e second ] && exec sleep 600
        until grep -q healed run/faults.jsonl; do sleep 0.05; done
        touch second
        exit 5"#;
    let kill = r#"fault=[{at="500ms",inject.kill_instance={target="i1",for="2s"}}]"#;
    let settings = [kill, "cluster.members=1", "program.restart=true", "program.recovery_time=5s"].map(|setting| ["--set", setting]);
    let ended = Run::start(&[settings.as_flattened(), &["--instances", "1"]].concat(), &["sh", "-c", script]).wait();
    let crashed = |event: Event| {
        matches!(event, Event::Program(ProgramEvent { change: ProgramChange::InstanceExited { exit: ProcessExit::Code(5), .. }, .. }))
    };
    assert!(ended.events().any(crashed));
}
