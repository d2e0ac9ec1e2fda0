use std::fs;
use std::path::Path;

use super::Logs;
use crate::core::check::{Check, End, Observation};
use crate::core::engine::Judge;
use crate::core::key_space::Versions;
use crate::core::revision_log::LogSummary;
use crate::core::verdict::{Finding, Verdict};
use crate::testing::{Etcd, Shape, run_info};
use ticketcd_history::MemberIndex;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange, MemberEvent, MemberSample, MemberStatus, Phase, PhaseBegan};
use ticketcd_history::fault::{DiskChange, FaultAction, FaultEffect, FaultTarget, TargetRole};
use ticketcd_history::generated::{Effect, GeneratedRequest, Reply, Validity};
use ticketcd_history::member::{LOG_CUT, ProcessExit};
use ticketcd_history::probe::ProbeAttempt;
use ticketcd_history::request::{Delete, Put, Request, Txn, TxnOp};

/// The log of a healthy member from its start to SIGTERM.
const HEALTHY: &str = r#"{"level":"info","ts":"2026-05-01T20:00:01.000000Z","caller":"etcdmain/etcd.go:73","msg":"Running: "}
{"level":"warn","ts":"2026-05-01T20:00:01.100000Z","caller":"embed/config.go:689","msg":"Running http and grpc server on single port. This is not recommended for production."}
{"level":"info","ts":"2026-05-01T20:00:01.200000Z","caller":"etcdserver/corrupt.go:95","msg":"starting initial corruption check"}
{"level":"warn","ts":"2026-05-01T20:00:02.000000Z","caller":"rafthttp/probing_status.go:68","msg":"prober detected unhealthy status","error":"EOF"}
{"level":"info","ts":"2026-05-01T20:00:09.000000Z","caller":"osutil/interrupt_unix.go:64","msg":"received signal; shutting down","signal":"terminated"}
{"level":"warn","ts":"2026-05-01T20:00:09.100000Z","caller":"embed/serve.go:180","msg":"stopping insecure grpc server due to error","error":"accept unix client:1: use of closed network connection"}
"#;

/// A panic as etcd logs it, and as Go repeats it.
const PANIC: &str = r#"{"level":"panic","ts":"2026-05-01T20:00:05.500000Z","caller":"raft/log.go:246","msg":"tocommit(11) is out of range [lastIndex(8)]. Was the raft log corrupted, truncated, or lost?"}
panic: tocommit(11) is out of range [lastIndex(8)]. Was the raft log corrupted, truncated, or lost?

goroutine 131 [running]:
"#;

fn judge(logs: &[&[u8]]) -> Finding {
    let directory = tempfile::tempdir().unwrap();
    let mut info = run_info(&Shape { members: logs.len() as u8, ..Shape::default() });
    for (member, log) in info.members.iter_mut().zip(logs) {
        let name = format!("{}.log", member.name);
        fs::write(directory.path().join(&name), log).unwrap();
        member.log = Some(name);
    }
    finish(&info, Some(directory.path()))
}

fn finish(info: &ticketcd_history::run_info::RunInfo, directory: Option<&Path>) -> Finding {
    let (log, versions) = (LogSummary::default(), Versions::default());
    let end = End {
        info,
        directory,
        faults: &[],
        log: &log,
        audited: 0,
        audited_last: false,
        complete: true,
        restore: None,
        versions: &versions,
    };
    let mut logs = Box::new(Logs::default());
    logs.observe(&Observation::Event(&Event::Phase(PhaseBegan { at: 0, phase: Phase::Seed })));
    logs.finish(&end)
}

fn verdict(finding: &Finding) -> (Verdict, Vec<(&str, u64)>) {
    (finding.verdict, finding.anomalies.iter().map(|group| (group.kind.as_str(), group.count)).collect())
}

#[test]
fn healthy_logs_pass() {
    let finding = judge(&[HEALTHY.as_bytes(), HEALTHY.as_bytes()]);
    assert_eq!(verdict(&finding), (Verdict::Pass, vec![]), "{finding:#?}");
    assert_eq!((finding.evidence["m1_lines"], finding.evidence["m2_bytes"]), (6, HEALTHY.len() as u64));
}

#[test]
fn a_panic_is_reported_once_with_its_member_and_its_time() {
    let log = format!("{HEALTHY}{PANIC}");
    let finding = judge(&[HEALTHY.as_bytes(), log.as_bytes()]);
    assert_eq!(verdict(&finding), (Verdict::Violation, vec![("panic", 1)]));
    let anomaly = &finding.anomalies[0].first;
    assert_eq!((anomaly.members.as_slice(), anomaly.at_seconds), (&["m2".to_owned()][..], Some(5.5)));
    assert!(anomaly.explanation[0].contains("line 7") && anomaly.explanation[0].contains("tocommit(11)"), "{:?}", anomaly.explanation);
}

#[test]
fn a_log_in_local_time_has_the_same_moments() {
    for local in ["22:00:05.500000+0200", "14:30:05.500-0530", "21:00:05.5+01:00"] {
        let log = PANIC.replace("20:00:05.500000Z", local);
        assert_eq!(judge(&[log.as_bytes()]).anomalies[0].first.at_seconds, Some(5.5), "{local}");
    }
}

#[test]
fn each_kind_of_trouble_is_distinguished() {
    let cases = [
        (r#"{"level":"fatal","ts":"2026-05-01T20:00:05Z","msg":"discovery failed"}"#, "fatal"),
        (r#"{"level":"panic","ts":"2026-05-01T20:00:05Z","msg":"failed to find local ID in cluster members"}"#, "panic_while_removed"),
        ("fatal error: concurrent map writes", "panic"),
        ("panic: assertion failed: freepages", "panic"),
        (r#"{"level":"warn","ts":"2026-05-01T20:00:05Z","msg":"alarm raised","alarm":"CORRUPT","from":"1c7faf9ba376a645"}"#, "corruption"),
        (r#"{"level":"error","ts":"2026-05-01T20:00:05Z","msg":"found data inconsistency with peers"}"#, "corruption"),
        // 3.6 and 3.7.
        (r#"{"level":"error","ts":"2026-05-01T20:00:05Z","msg":"Detected compaction hash mismatch","leader-id":"1"}"#, "corruption"),
        (r#"{"level":"fatal","ts":"2026-05-01T20:00:05Z","msg":"range failed to find revision pair"}"#, "corruption"),
        ("2026-05-01 20:00:05.000000 C | etcdserver: recovering backend from snapshot error", "fatal"),
    ];
    for (line, kind) in cases {
        let log = format!("{HEALTHY}{line}\n{HEALTHY}");
        assert_eq!(verdict(&judge(&[log.as_bytes()])), (Verdict::Violation, vec![(kind, 1)]), "{line}");
    }
}

/// The anomalies of a member that logs this line at 5 s, after these steps of the run.
fn kinds_after(line: &str, steps: impl FnOnce(&mut Etcd)) -> Vec<String> {
    let mut etcd = Etcd::default();
    etcd.record(|at| Event::Phase(PhaseBegan { at, phase: Phase::Measurement }));
    steps(&mut etcd);
    let mut record = etcd.finish();
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("m1.log"), format!("{HEALTHY}{line}\n")).unwrap();
    record.info.members[0].log = Some("m1.log".to_owned());
    let mut judge = Judge::new(&record.info, vec![Box::new(Logs::default())]);
    record.events.iter().for_each(|event| judge.observe(event));
    judge.finish(Some(directory.path())).findings.remove(0).anomalies.into_iter().map(|group| group.kind).collect()
}

#[test]
fn a_missing_value_is_a_known_bug_only_at_the_revision_that_recreated_its_key() {
    let line = |revision| {
        format!(r#"{{"level":"fatal","ts":"2026-05-01T20:00:05Z","msg":"range failed to find revision pair","revision-main":{revision}}}"#)
    };
    let recreate = |etcd: &mut Etcd| {
        let put = Put { key: "k".into(), ..Put::default() };
        let delete = Delete { key: "k".into(), range_end: [0].into(), prev_kv: false };
        etcd.call(1, Request::Put(put.clone()));
        etcd.call(1, Request::Txn(Txn { success: vec![TxnOp::Delete(delete), TxnOp::Put(put)], ..Txn::default() }));
    };
    assert_eq!(kinds_after(&line(3), recreate), ["recreated_key_compacted"]);
    assert_eq!(kinds_after(&line(2), recreate), ["corruption"]);
}

#[test]
fn a_commit_index_that_lags_is_a_known_bug_only_after_a_kill_of_that_member() {
    let line = r#"{"level":"fatal","ts":"2026-05-01T20:00:05Z","msg":"Verification failed","error":"backend.ConsistentIndex (9) must be <= WAL.HardState.commit (8)"}"#;
    let after_signal = |line, member, signal| {
        let change = MemberChange::Exited { exit: ProcessExit::Signal(signal), expected: true };
        kinds_after(line, |etcd| etcd.record(|at| Event::Member(MemberEvent { member: MemberIndex(member), at, change })))
    };
    assert_eq!(after_signal(line, 0, 9), ["commit_index_behind"]);
    assert_eq!(after_signal(line, 0, 15), ["fatal"]);
    assert_eq!(after_signal(line, 1, 9), ["fatal"]);
    assert_eq!(after_signal(&line.replace("<= WAL.HardState.commit", ">= last snapshot index"), 0, 9), ["fatal"]);
}

#[test]
fn a_failed_snapshot_assertion_is_a_known_bug_only_after_a_kill_and_with_a_database_that_is_ahead() {
    let of_3_6 = |index| format!("panic: consistent_index({index}) isn't equal to snapshot index (337)");
    let of_3_7 = r#"{"level":"panic","ts":"2026-05-01T20:00:05Z","msg":"execute job failed","panic":"consistent_index isn't equal to snapshot index. details: map[consistent_index:527 snapshot_index:526]."}"#;
    let kill = |etcd: &mut Etcd| {
        let change = MemberChange::Exited { exit: ProcessExit::Signal(9), expected: true };
        etcd.record(|at| Event::Member(MemberEvent { member: MemberIndex(1), at, change }))
    };
    assert_eq!(kinds_after(&of_3_6(338), kill), ["snapshot_index_behind"]);
    assert_eq!(kinds_after(of_3_7, kill), ["snapshot_index_behind"]);
    assert_eq!(kinds_after(&of_3_6(336), kill), ["panic"]);
    assert_eq!(kinds_after(of_3_7, |_| {}), ["panic"]);
}

/// The anomalies of a log with this line, in a run whose last generated request triggers this bug and has this effect.
fn kinds_after_request(line: &str, bug: Option<&str>, effect: Effect) -> Vec<String> {
    let text = "Alarm { action: -1 }".to_owned();
    let known_bug = bug.map(str::to_owned);
    let generated = Some(Box::new(GeneratedRequest { text, validity: Validity::Unspecified, reply: Reply::Succeeded, effect, known_bug }));
    let started = r#"{"level":"info","ts":"2026-05-01T20:00:10Z","msg":"starting an etcd server"}"#;
    kinds_after(&format!("{started}\n{line}"), |etcd| {
        etcd.record(|at| Event::Probe(ProbeAttempt { member: MemberIndex(0), at, probe: "Alarm".to_owned(), failure: None, generated }));
    })
}

#[test]
fn a_crash_on_a_generated_request_is_a_known_bug_only_with_both_its_trigger_and_its_message() {
    let nil_pointer = "panic: runtime error: invalid memory address or nil pointer dereference";
    let kinds = |line, bug| kinds_after_request(line, bug, Effect::Exited { member: MemberIndex(0) });
    for (line, bug, kind) in [
        ("panic: failed NewURLs", "etcd#9173", "peer_urls_unchecked"),
        (r#"{"level":"fatal","ts":"2026-05-01T20:00:11Z","error":"key too large"}"#, "etcd/long-name", "name_too_long"),
        ("panic: runtime error: index out of range [0] with length 0", "etcd/ignore-value", "ignored_value_deleted"),
        (nil_pointer, "etcd/alarm-action", "undefined_alarm_action"),
        ("panic: unimplemented alarm activation", "etcd/alarm-type", "undefined_alarm_type"),
        (nil_pointer, "etcd#13554", "undefined_sort_target"),
    ] {
        assert_eq!(kinds(line, Some(bug)), [kind]);
        assert_eq!(kinds("panic: close of closed channel", Some(bug)), ["panic"]);
    }
    assert_eq!(kinds(nil_pointer, None), ["panic"]);
}

#[test]
fn generated_requests_explain_the_warning_of_an_alarm_and_no_other_corruption() {
    let line = |text| format!(r#"{{"level":"warn","ts":"2026-05-01T20:00:11Z","msg":"{text}"}}"#);
    assert_eq!(kinds_after_request(&line("alarm:CORRUPT"), None, Effect::Consistent), [""; 0]);
    assert_eq!(kinds_after_request(&line("found hash mismatch"), None, Effect::Consistent), ["corruption"]);
}

#[test]
fn a_nil_pointer_is_a_known_bug_only_while_the_member_shuts_down() {
    let panic = "panic: runtime error: invalid memory address or nil pointer dereference";
    let started = r#"{"level":"info","ts":"2026-05-01T20:00:10Z","msg":"starting an etcd server"}"#;
    let removed = r#"{"level":"warn","ts":"2026-05-01T20:00:11Z","msg":"server error","error":"the member has been permanently removed"}"#;
    let kinds = |lines: &[&str]| kinds_after(&lines.join("\n"), |_| {});
    assert_eq!(kinds(&[started, removed, panic]), ["panic_while_stopping"]);
    assert_eq!(kinds(&[removed, started, panic]), ["panic"]);
    assert_eq!(kinds(&[started, removed, "panic: close of closed channel"]), ["panic"]);
}

#[test]
fn a_nil_pointer_during_a_snapshot_is_a_known_bug_only_once_and_in_a_permission_check() {
    let logged = |second: u8, text: &str| format!(r#"{{"level":"info","ts":"2026-05-01T20:00:{second}Z","msg":"{text}"}}"#);
    let [started, closing, restored] =
        &["starting an etcd server", "closing old backend file", "restored auth store"].map(|text| logged(10, text));
    let panic = "panic: runtime error: invalid memory address or nil pointer dereference\n\ngoroutine 7 [running]:\ngo.etcd.io/bbolt.(*Tx).Bucket(...)";
    let check = "go.etcd.io/etcd/server/v3/auth.(*authStore).isOpPermitted(0x0)";
    let kinds = |lines: &[&str]| kinds_after(&format!("{started}\n{}", lines.join("\n")), |_| {});

    assert_eq!(kinds(&[closing, panic, check]), ["panic_on_old_backend"]);
    assert_eq!(kinds(&[closing, restored, panic, check]), ["panic_on_old_backend"], "the request had waited for the last commit");
    assert_eq!(kinds(&[closing, panic, restored, check]), ["panic_on_old_backend"]);

    assert_eq!(kinds(&[panic, check]), ["panic"]);
    assert_eq!(kinds(&[closing, started, panic, check]), ["panic"]);
    assert_eq!(kinds(&[closing, &logged(20, "much later"), panic, check]), ["panic"]);
    assert_eq!(kinds(&[closing, panic, "", "goroutine 8 [select]:", check]), ["panic"]);
    assert_eq!(kinds(&[closing, panic, check, "go.etcd.io/etcd/server/v3/etcdserver.(*EtcdServer).applyAll(0x0)"]), ["panic"]);
    assert!(kinds(&[closing, panic, check, started, closing, panic, check]).iter().any(|kind| kind == "panic"));
}

/// 3.6 and 3.7 log nothing when an alarm is raised; every member shows it.
#[test]
fn an_alarm_of_corrupt_data_is_reported_once() {
    let directory = tempfile::tempdir().unwrap();
    let mut info = run_info(&Shape { members: 2, ..Shape::default() });
    for member in &mut info.members {
        member.log = Some("m.log".to_owned());
    }
    fs::write(directory.path().join("m.log"), HEALTHY).unwrap();
    let judged_after = |faults: &[(u64, FaultStage)], alarm: &str| {
        let mut judge = Judge::new(&info, vec![Box::new(Logs::default())]);
        faults.iter().cloned().for_each(|(at, stage)| judge.observe(&Event::Fault(FaultEvent { fault: 0, at, stage })));
        for (member, at) in [(0, 7_000_000_000), (1, 7_200_000_000), (1, 7_400_000_000)] {
            let errors = [alarm.to_owned()].into();
            let status = MemberStatus {
                member_id: 1,
                leader_id: 1,
                raft_term: 2,
                applied_index: 9,
                revision: 9,
                database_bytes: 9,
                errors,
                ..MemberStatus::default()
            };
            judge.observe(&Event::Sample(MemberSample { member: MemberIndex(member), at, status: Some(status), took: 0 }));
        }
        judge.finish(Some(directory.path())).findings.into_iter().find(|finding| finding.name == "logs").unwrap()
    };
    let judged = |alarm| judged_after(&[], alarm);
    let corrupted_until = |healed| {
        let actions = vec![FaultAction::Disk { member: MemberIndex(1), change: DiskChange::Corrupted }];
        let stages = [
            (
                0,
                FaultStage::Planned {
                    kind: "corrupt".into(),
                    target: FaultTarget::Members(TargetRole::Follower),
                    due: 0,
                    survivable: true,
                    miss: None,
                    by_hand: None,
                },
            ),
            (1, FaultStage::Injected { members: vec![MemberIndex(1)], actions, leader: None }),
            (healed, FaultStage::Healed { actions: Vec::new(), recovered_after: 0 }),
        ];
        judged_after(&stages, "memberID:7 alarm:CORRUPT ").verdict
    };
    assert_eq!([7_500_000_000, 5_000_000_000].map(corrupted_until), [Verdict::Pass, Verdict::Violation]);
    let finding = judged("memberID:7 alarm:CORRUPT ");
    assert_eq!(verdict(&finding), (Verdict::Violation, vec![("corruption", 1)]), "{finding:#?}");
    assert_eq!(finding.anomalies[0].first.at_seconds, Some(7.0));
    assert_eq!(verdict(&judged("memberID:7 alarm:NOSPACE ")), (Verdict::Pass, vec![]));
}

#[test]
fn bytes_that_are_no_text_and_endless_lines_are_scanned() {
    let mut log = vec![0xff; 3 * crate::core::member_log::LINE_BYTES_MAX];
    log.extend_from_slice(b"\n\xfe\xff{\n");
    log.extend_from_slice(PANIC.as_bytes());
    let finding = judge(&[&log]);
    assert_eq!(verdict(&finding), (Verdict::Violation, vec![("panic", 1)]));
    assert_eq!(finding.evidence["m1_bytes"], log.len() as u64);
}

#[test]
fn logs_that_are_missing_or_empty_leave_it_unknown() {
    let finding = judge(&[HEALTHY.as_bytes(), b""]);
    assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]));
    assert!(finding.reason.unwrap().contains("m2 is empty"));
    let info = run_info(&Shape::default());
    assert_eq!(finish(&info, None).verdict, Verdict::Unknown);
    let mut named = info.clone();
    named.members[0].log = Some("m1.log".to_owned());
    assert_eq!(finish(&named, Some(Path::new("/nonexistent"))).verdict, Verdict::Unknown);
}

#[test]
fn a_machine_that_failed_is_no_violation_of_etcd() {
    let lines = [
        r#"{"level":"fatal","ts":"2026-05-01T20:00:05Z","msg":"failed to save","error":"write wal: no space left on device"}"#,
        r#"{"level":"fatal","ts":"2026-05-01T20:00:05Z","msg":"failed to save","error":"write wal: transport endpoint is not connected"}"#,
        r#"{"level":"panic","ts":"2026-05-01T20:00:05Z","msg":"failed to create","error":"open 0.snap: read-only file system"}"#,
        "fatal error: runtime: cannot allocate memory\n\ngoroutine 1 [running]:",
    ];
    for line in lines {
        let log = format!("{HEALTHY}{line}\n");
        let finding = judge(&[HEALTHY.as_bytes(), log.as_bytes()]);
        assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]), "{finding:#?}");
        assert!(finding.reason.unwrap().contains("m2"), "{line}");
    }
}

/// Other parts of the process log something in between.
#[test]
fn a_panic_that_is_logged_again_counts_once() {
    let panic = r#"{"level":"panic","ts":"2026-05-01T20:00:05.1Z","msg":"failed to save snapshot","error":"write 2.snap: CAUSE"}"#;
    let between = r#"{"level":"info","ts":"2026-05-01T20:00:05.2Z","msg":"saved snapshot"}"#;
    let again = r#"{"level":"panic","ts":"2026-05-01T20:00:05.3Z","msg":"execute job failed","panic":"failed to save snapshot"}"#;
    let go = "panic: failed to save snapshot [recovered]";
    let judged = |cause| judge(&[[HEALTHY, &panic.replace("CAUSE", cause), between, again, go].join("\n").as_bytes()]);
    assert_eq!(verdict(&judged("out of range")), (Verdict::Violation, vec![("panic", 1)]));
    assert_eq!(verdict(&judged("no space left on device")), (Verdict::Unknown, vec![]));
    let alone = judge(&[[HEALTHY, again, go].join("\n").as_bytes()]);
    assert_eq!(verdict(&alone), (Verdict::Violation, vec![("panic", 1)]), "the only trace of a panic counts");
}

#[test]
fn a_disk_that_a_fault_had_filled_is_no_trouble_of_the_machine() {
    let line = r#"{"level":"fatal","ts":"2026-05-01T20:00:05Z","msg":"failed to save","error":"write wal: no space left on device"}"#;
    let directory = tempfile::tempdir().unwrap();
    let mut info = run_info(&Shape { members: 1, ..Shape::default() });
    info.members[0].log = Some("m1.log".to_owned());
    fs::write(directory.path().join("m1.log"), format!("{HEALTHY}{line}\n")).unwrap();
    let judged = |change, healed_at| {
        let mut judge = Judge::new(&info, vec![Box::new(Logs::default())]);
        let actions = vec![FaultAction::Disk { member: MemberIndex(0), change }];
        let injected = FaultStage::Injected { members: vec![MemberIndex(0)], actions, leader: None };
        let healed = FaultStage::Healed { actions: Vec::new(), recovered_after: 0 };
        for (at, stage) in [(4_000_000_000, injected), (healed_at, healed)] {
            judge.observe(&Event::Fault(FaultEvent { fault: 0, at, stage }));
        }
        judge.finish(Some(directory.path())).findings.into_iter().find(|finding| finding.name == "logs").unwrap().verdict
    };
    assert_eq!(judged(DiskChange::Full, 6_000_000_000), Verdict::Pass);
    assert_eq!(judged(DiskChange::Full, 4_500_000_000), Verdict::Unknown, "the fault was over");
    assert_eq!(judged(DiskChange::Slow { delay: 1 }, 6_000_000_000), Verdict::Unknown, "a slow disk takes every write");
}

#[test]
fn a_snapshot_file_that_a_power_cut_tore_is_no_corruption() {
    let line = r#"{"level":"warn","ts":"2026-05-01T20:00:05Z","msg":"failed to read a snap file","error":"snap: crc mismatch"}"#;
    let directory = tempfile::tempdir().unwrap();
    let mut info = run_info(&Shape { members: 1, ..Shape::default() });
    info.members[0].log = Some("m1.log".to_owned());
    fs::write(directory.path().join("m1.log"), format!("{HEALTHY}{line}\n")).unwrap();
    let judged = |member, at| {
        let mut judge = Judge::new(&info, vec![Box::new(Logs::default())]);
        let stage = FaultStage::Effect(FaultEffect::UnsyncedLost { member: MemberIndex(member), bytes: 512 });
        judge.observe(&Event::Fault(FaultEvent { fault: 0, at, stage }));
        judge.finish(Some(directory.path())).findings.into_iter().find(|finding| finding.name == "logs").unwrap().verdict
    };
    assert_eq!(judged(0, 4_000_000_000), Verdict::Pass);
    assert_eq!(judged(0, 6_000_000_000), Verdict::Violation, "the cut came later");
    assert_eq!(judged(1, 4_000_000_000), Verdict::Violation, "it hit another member");
}

#[test]
fn a_member_that_never_ran_broke_no_promise() {
    let line = r#"{"level":"fatal","ts":"2026-05-01T20:00:01Z","msg":"discovery failed","error":"member count is unequal"}"#;
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("m1.log"), line).unwrap();
    let mut info = run_info(&Shape { members: 1, ..Shape::default() });
    info.members[0].log = Some("m1.log".to_owned());
    let judge = |began: Option<u64>| {
        let mut judge = Judge::new(&info, vec![Box::new(Logs::default())]);
        let phase = began.map(|at| Event::Phase(PhaseBegan { at, phase: Phase::Seed }));
        phase.iter().for_each(|event| judge.observe(event));
        judge.finish(Some(directory.path())).findings.into_iter().find(|finding| finding.name == "logs").unwrap()
    };
    for began in [None, Some(2_000_000_000)] {
        let finding = judge(began);
        assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]), "{finding:#?}");
        assert!(finding.reason.unwrap().contains("member count is unequal"));
    }
    assert_eq!(verdict(&judge(Some(500_000_000))), (Verdict::Violation, vec![("fatal", 1)]));
}

#[test]
fn a_log_outside_of_the_run_directory_is_refused_by_name() {
    let directory = tempfile::tempdir().unwrap();
    let outside = tempfile::NamedTempFile::new().unwrap();
    fs::write(outside.path(), PANIC).unwrap();
    let mut info = run_info(&Shape { members: 1, ..Shape::default() });
    let name = outside.path().display().to_string();
    info.members[0].log = Some(name.clone());
    let finding = finish(&info, Some(directory.path()));
    assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]));
    let reason = finding.reason.unwrap();
    assert!(reason.contains(&name) && reason.contains("not the name of a file inside of the run directory"), "{reason}");
}

#[test]
fn a_log_of_which_a_part_was_cut_does_not_pass_and_a_panic_in_the_rest_counts() {
    let cut = format!("{HEALTHY}\n{LOG_CUT}: it grew too large\n{LOG_CUT}: 7 bytes are missing\n");
    let finding = judge(&[cut.as_bytes()]);
    assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]));
    assert!(finding.reason.unwrap().contains("log of m1 grew too large"));
    assert_eq!(verdict(&judge(&[format!("{cut}{PANIC}").as_bytes()])), (Verdict::Violation, vec![("panic", 1)]));
}
