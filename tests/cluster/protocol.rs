//! Raft and the WAL of a real etcd are recorded and checked, and faults wait for their events.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;
use ticketcd_history::event::Event;
use ticketcd_history::fault::FaultStage;
use ticketcd_history::protocol::{MessageBody, Step};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;

use crate::support::{Prerequisite, Until, read_json, require, ticketcd};

/// A run of puts and reads that has ended.
struct Run {
    directory: TempDir,
    code: Option<i32>,
    text: String,
}

impl Run {
    fn of(cluster: &str, end: Until<'_>, faults: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let load =
            "buyers = 6\nwarm_up = \"0s\"\ntimeout = \"1s\"\narrivals.closed = { think = \"5ms\" }\nworkload.kv = { put = 1, range = 1 }";
        let scenario = format!("name = \"mine\"\n[cluster]\n{cluster}\n[load]\n{load}\n{faults}");
        fs::write(directory.path().join("mine.toml"), scenario).unwrap();
        let output = ticketcd(&["run", "mine.toml", "--verbose", "--out", "run"]).until(end).current_dir(&directory).run();
        Self { directory, code: output.code, text: output.unwrapped() }
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join("run").join(name)).unwrap()
    }

    fn check(&self, name: &str) -> Value {
        let result = read_json(&self.directory.path().join("run/result.json"));
        result["checks"].as_array().unwrap().iter().find(|check| check["name"] == name).cloned().unwrap_or_default()
    }

    fn steps(&self) -> Vec<Step> {
        self.events().into_iter().filter_map(|event| if let Event::Protocol(event) = event { Some(event.step) } else { None }).collect()
    }

    fn events(&self) -> Vec<Event> {
        HistoryReader::open(&RunDir::new(self.directory.path().join("run")).history()).unwrap().map(Result::unwrap).collect()
    }
}

const RECORDED: &str = "record_protocol = true";
const AFTER_THE_FAULTS: Until<'_> = Until::FaultsAreOver { operations: 200 };

#[test]
fn members_that_never_sync_are_a_violation_without_any_fault() {
    require(Prerequisite::Fuse);
    for (members, kind, generated) in [(3, "ack_before_sync", "MsgAppResp term"), (1, "response_before_sync", "response: OK")] {
        let run = Run::of(&format!("{RECORDED}\nmembers = {members}\nflags = [\"--unsafe-no-fsync\"]"), Until::Operations(200), "");
        assert_eq!(run.code, Some(1), "{}", run.text);
        assert!(run.check("durability")["anomalies"].as_array().unwrap().iter().any(|group| group["kind"] == kind), "{}", run.text);
        assert!(run.text.contains(generated) && run.file("report.html").contains(generated), "{}", run.text);
    }
}

#[test]
fn a_voter_is_killed_when_it_grants_its_vote_and_etcd_follows_every_rule() {
    require(Prerequisite::Fuse);
    let faults = r#"
        [[fault]]
        at = "0s"
        when = { event.send = "vote_granted" }
        inject.kill = { target = "any", restart_after = "100ms" }
        [[fault]]
        at = "1s"
        inject.kill = { target = "leader", restart_after = "100ms" }"#;
    let run = Run::of(&format!("{RECORDED}\nelection_timeout = \"500ms\"\nheartbeat_interval = \"50ms\""), AFTER_THE_FAULTS, faults);
    assert_eq!(run.code, Some(0), "{}", run.text);
    for (check, counted) in [("raft", "linearizable_reads"), ("raft", "copies_compared"), ("durability", "votes"), ("durability", "writes")]
    {
        let check = run.check(check);
        assert!(check["verdict"] == "pass" && check["evidence"][counted].as_u64() > Some(0), "{check}");
    }

    let events = run.events();
    let injected = |number| {
        let is_it = |event: &Event| match event {
            Event::Fault(fault) if fault.fault == number => {
                if let FaultStage::Injected { members, .. } = &fault.stage {
                    Some((fault.at, members.clone()))
                } else {
                    None
                }
            }
            _ => None,
        };
        events.iter().find_map(is_it).unwrap()
    };
    let (killed_at, killed) = injected(0);
    let has_voted = |event: &Event| {
        let Event::Protocol(event) = event else { return false };
        let is_vote = matches!(&event.step, Step::Sent(message) if message.body == MessageBody::VoteGranted);
        is_vote && killed == [event.member] && event.at.abs_diff(killed_at) < 2_000_000_000
    };
    assert!(events.iter().any(has_voted), "{}", run.text);
}

#[test]
fn a_member_that_waits_for_its_sync_can_lose_power() {
    require(Prerequisite::Fuse);
    let faults = r#"
        [[fault]]
        at = "200ms"
        when = { event.sync = "wal", nth = 3 }
        inject.power_loss = { target = "any", restart_after = "100ms" }"#;
    let run = Run::of(&format!("{RECORDED}\nmembers = 1"), AFTER_THE_FAULTS, faults);
    assert_eq!(run.code, Some(0), "{}", run.text);
    assert_eq!(run.check("durability")["verdict"], "pass");
    assert!(run.file("faults.jsonl").contains("powered_off"), "{}", run.file("faults.jsonl"));
}

#[test]
fn a_trigger_that_never_fires_makes_the_run_invalid() {
    let end = Until::Elapsed { time: "1s", because: "the fault waits for its event until the time is up" };
    let run = Run::of(RECORDED, end, "[[fault]]\nat = \"0s\"\nwhen.event.send = \"snapshot\"\ninject.kill = { target = \"any\" }");
    assert_eq!(run.code, Some(4), "{}", run.text);
    assert!(run.text.contains("the event that it waited for did not occur"), "{}", run.text);
}

#[test]
fn a_trigger_that_cannot_work_is_rejected_with_the_reason() {
    for (cluster, when, reason) in [
        ("", "event.send = \"append\"", "set cluster.record_protocol = true"),
        (RECORDED, "event.sync = \"wal\", to = \"m1\"", "only a message has a receiver"),
        (RECORDED, "event.send = \"append\", member = \"m1\", to = \"m1\"", "sends no message to itself"),
        (RECORDED, "event.sync = \"wal\", member = \"leader\"", "can change while the fault waits"),
        (RECORDED, "event.sync = \"wal\", member = \"m4\"", "there is no member m4"),
        (RECORDED, "event.sync = \"wal\", nth = 0", "counted from 1"),
    ] {
        let fault = format!("[[fault]]\nat = \"0s\"\nwhen = {{ {when} }}\ninject.kill = {{ target = \"any\" }}");
        let run = Run::of(cluster, AFTER_THE_FAULTS, &fault);
        assert!(run.code == Some(64) && run.text.contains(reason), "{}", run.text);
    }
}

#[test]
fn a_fault_waits_for_a_line_in_the_log_and_hits_the_member_that_wrote_it() {
    let faults = "[[fault]]\nat = \"0s\"\nwhen.event.log = \"became leader\"\ninject.pause = { target = \"any\", for = \"100ms\" }\n\
                  [[fault]]\nat = \"500ms\"\ninject.move_leader = { to = \"m2\" }\n\
                  [[fault]]\nat = \"2s\"\ninject.move_leader = { to = \"m3\" }";
    let run = Run::of(RECORDED, AFTER_THE_FAULTS, faults);
    let injected = |event: Event| match event {
        Event::Fault(event) if event.fault == 0 => Some(event.stage).filter(|stage| matches!(stage, FaultStage::Injected { .. })),
        _ => None,
    };
    let Some(FaultStage::Injected { members, .. }) = run.events().into_iter().find_map(injected) else { panic!("{}", run.text) };
    let mut leaders = std::collections::BTreeMap::new();
    for name in ["m1", "m2", "m3"] {
        for rest in run.file(&format!("members/{name}.log")).split("became leader at term ").skip(1) {
            let term: String = rest.chars().take_while(char::is_ascii_digit).collect();
            leaders.insert(term.parse::<u64>().unwrap(), name);
        }
    }
    // The first election precedes the fault. No move goes to m1, but it can win an unplanned election before them.
    let later: Vec<&str> = leaders.values().copied().skip(1).collect();
    let hit = members[0].name();
    assert!(later.contains(&hit.as_str()) && (hit != "m1" || later[0] == "m1"), "{hit}, with the leaders {leaders:?}\n{}", run.text);
}

#[test]
#[ignore = "extended"]
fn snapshots_are_checked_against_the_backend_and_quorums_across_a_replacement() {
    require(Prerequisite::Fuse);
    let faults = "[[fault]]\nat = \"1s\"\ninject.new_disk = { target = \"follower\", rejoin_after = \"100ms\" }";
    let run =
        Run::of(&format!("{RECORDED}\nflags = [\"--snapshot-count=10\", \"--snapshot-catchup-entries=5\"]"), AFTER_THE_FAULTS, faults);
    assert_eq!(run.code, Some(0), "{}", run.text);
    assert!(run.check("durability")["evidence"]["snapshots"].as_u64() > Some(0), "{}", run.check("durability"));
    assert_eq!(run.check("raft")["reason"], Value::Null);
    let steps = run.steps();
    assert!(steps.iter().any(|step| matches!(step, Step::SnapshotSaved { .. })));
    assert!(steps.iter().any(|step| matches!(step, Step::SnapshotReceived { .. })));
}

#[test]
#[ignore = "extended"]
fn a_message_on_a_link_is_delayed_only_if_it_is_held_before_its_delivery() {
    for (hold, is_delayed) in [("before", true), ("after", false)] {
        let faults = format!(
            r#"
            [[fault]]
            at = "0s"
            inject.move_leader = {{ to = "m1" }}
            [[fault]]
            after_previous = true
            at = "0s"
            when = {{ event.send = "heartbeat", to = "m3", hold = "{hold}" }}
            inject.pause = {{ target = "m2", for = "100ms" }}"#
        );
        let run = Run::of(RECORDED, AFTER_THE_FAULTS, &faults);
        assert_eq!(run.code, Some(0), "{}", run.text);
        let receiver = |step| if let Step::Delivered(message) = step { Some(message.to.name()) } else { None };
        let receivers: Vec<String> = run.steps().into_iter().filter_map(receiver).collect();
        assert!(receivers.is_empty() != is_delayed && receivers.iter().all(|name| name == "m3"), "{hold}: {receivers:?}");
    }
}
