//! Histories that are valid, small, and huge in memory: checking one ends within its memory, with a verdict or with exit code 6.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::thread;
use std::time::Duration;

use ticketcd_history::annotation::Purpose;
use ticketcd_history::audit::{AuditPage, AuditStage};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Ended, Event};
use ticketcd_history::request::{KeyValue, Put, Request, Response, ResponseBody};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchOpened};
use ticketcd_history::writer::HistoryWriter;
use ticketcd_history::{Blob, MemberIndex};

use crate::support::ticketcd;

const MIB: u64 = 1 << 20;
/// What may be allocated between two looks at the memory on a busy machine. Without a limit it would be two gigabytes.
const SLACK: u64 = 700 * MIB;
/// The id of the first member of a synthetic run.
const SYNTHETIC_M1: u64 = 0x1000;

/// The directory of a synthetic run with another history.
fn run_with(directory: &Path, events: impl Iterator<Item = Event>) -> String {
    let run = directory.join("run");
    let path = run.to_str().unwrap();
    let generated = ["history", "generate", "--operations", "100", "--tickets", "2", "--buyers", "4", "--seed", "4", "--out", path];
    ticketcd(&generated).run().expect_code(0);
    let history = RunDir::new(&run).history();
    fs::remove_file(&history).unwrap();
    let mut writer = HistoryWriter::create(&history).unwrap();
    for event in events {
        writer.append(&event).unwrap();
    }
    writer.finish(Vec::new()).unwrap();
    assert!(fs::metadata(&history).unwrap().len() < 4 * MIB, "a bomb is small: {} bytes", fs::metadata(&history).unwrap().len());
    path.to_owned()
}

/// A record of 20 MiB, whose keys take many times that.
fn record_of_tiny_keys() -> Event {
    let kvs = vec![KeyValue::default(); 2_500_000];
    Event::AuditPage(AuditPage { stage: AuditStage::Healed, member: MemberIndex(0), revision: 1, kvs })
}

fn tiny_events(count: u64) -> impl Iterator<Item = Event> {
    (0..count).map(|at| Event::Ended(Ended { at, interrupted: false, stopped: None }))
}

/// Checks a run. Returns the exit code, what was written to standard error, and the most memory that it had.
fn check(run: &str, flags: &[&str]) -> (i32, String, u64) {
    let mut child = ticketcd(&["check", run]).args(flags).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let status = format!("/proc/{}/status", child.id());
    let mut peak = 0;
    loop {
        // The last reading counts: until `exec` has completed, it is that of this process. One that has ended has none.
        let high = fs::read_to_string(&status).ok().and_then(|text| {
            let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
            line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()
        });
        peak = high.map_or(peak, |kibibytes| kibibytes << 10);
        if child.try_wait().unwrap().is_some() {
            break;
        }
        thread::sleep(Duration::from_millis(2));
    }
    let output = child.finish();
    (output.code.unwrap_or_else(|| panic!("{output}")), output.stderr, peak)
}

#[test]
fn a_record_that_grows_in_memory_ends_within_the_limit() {
    let directory = tempfile::tempdir().unwrap();
    let run = run_with(directory.path(), (0..3).map(|_| record_of_tiny_keys()));
    let (code, text, peak) = check(&run, &["--memory", "300MiB"]);
    assert_eq!(code, 6, "{text}");
    assert!(text.contains("more than 300MiB of memory is needed") && text.contains("--memory"), "{text}");
    assert!(peak < 300 * MIB + SLACK, "{} MiB", peak / MIB);
}

#[test]
fn millions_of_tiny_events_take_no_more_memory_than_a_few() {
    let directory = tempfile::tempdir().unwrap();
    let run = run_with(directory.path(), tiny_events(2_000_000));
    let (code, text, peak) = check(&run, &["--memory", "1GiB"]);
    assert!([1, 2, 4].contains(&code), "{code}: {text}");
    assert!(peak < 300 * MIB, "{} MiB", peak / MIB);
}

#[test]
fn a_database_of_large_values_is_checked_in_less_memory_than_its_size() {
    let value = Blob::from(vec![b'x'; MIB as usize]);
    let written_and_audited = |revision: i64| {
        let key = format!("k{revision:03}").into();
        let kv = KeyValue { key, value: value.clone(), create_revision: revision, mod_revision: revision, version: 1, lease: 0 };
        let page = AuditPage { stage: AuditStage::Healed, member: MemberIndex(0), revision: 401, kvs: vec![kv.clone()] };
        let body = WatchBody::Events(vec![WatchEvent::new(false, kv)]);
        let (id, put) = (
            CallId { worker: 0, sequence: revision as u32 - 1 },
            Put { key: page.kvs[0].key.clone(), value: value.clone(), ..Put::default() },
        );
        let invoke = Invoke { id, member: MemberIndex(0), sent: 0, purpose: Purpose::Put, orders: Vec::new(), request: Request::Put(put) };
        let outcome =
            CallOutcome::Ok(Response { member_id: SYNTHETIC_M1, revision, raft_term: 2, body: ResponseBody::Put { prev_kv: None } });
        [
            Event::Invoke(invoke),
            Event::WatchBatch(WatchBatch { subscription: 0, at: 0, revision, body }),
            Event::Return(Return { id, done: 1, outcome, retried: false }),
            Event::AuditPage(page),
        ]
    };
    let opened = Event::WatchOpened(WatchOpened::collector(0, MemberIndex(0), 1, 0));
    let directory = tempfile::tempdir().unwrap();
    let run = run_with(directory.path(), [opened].into_iter().chain((2..=401).flat_map(written_and_audited)));
    let (code, text, _) = check(&run, &["--memory", "400MiB"]);
    assert!([1, 2, 4].contains(&code), "{code}: {text}");
}
