//! Reading the files of a run or an imported history ends with a result or an error, never with a panic, whatever bytes they
//! contain.

use std::cell::Cell;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use ticketcd_history::MemberIndex;
use ticketcd_history::read_ahead::ReadAhead;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_judge::checks::{check_run, standard_checks};
use ticketcd_judge::core::engine::Judge;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::linearizability::import::{jepsen, json_lines};
use ticketcd_judge::linearizability::register::judge;
use ticketcd_synth::{Size, run_info, write_run};

/// Bytes before the first frame, and before and behind the compressed bytes of a frame.
const FILE_HEADER: usize = 12;
const FRAME_HEADER: usize = 48;
const CHECKSUM: usize = 4;

/// Positions and what is changed there.
type Mutations = Vec<(usize, u8, u8)>;

/// Runs a test on `cases` lists of mutations, the same ones every time.
fn on_mutations(cases: u32, test: impl Fn(&Mutations)) {
    let config = Config { cases, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let mutations = prop::collection::vec((any::<usize>(), any::<u8>(), any::<u8>()), 1..6);
    runner
        .run(&mutations, |mutations| {
            test(&mutations);
            Ok(())
        })
        .unwrap();
}

fn mutated(bytes: &[u8], mutations: &Mutations) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for (place, kind, value) in mutations {
        if bytes.is_empty() {
            break;
        }
        let place = place % bytes.len();
        match kind % 5 {
            0 => bytes[place] = *value,
            1 => bytes[place] ^= 1 << (value % 8),
            2 => bytes.truncate(place),
            3 => bytes.insert(place, *value),
            _ => drop(bytes.drain(place..(place + usize::from(*value)).min(bytes.len()))),
        }
    }
    bytes
}

fn synthetic(directory: &Path) -> RunDir {
    let size = Size { operations: 60, tickets: 2, buyers: 4, seed: 9 };
    write_run(directory, &run_info(&size, None), &size, None).unwrap();
    RunDir::new(directory)
}

/// Reads a history in both ways, which must agree.
fn read(path: &Path) {
    let events = HistoryReader::open(path).map(|reader| reader.filter_map(Result::ok).count());
    let ahead = HistoryReader::open(path).map(|reader| ReadAhead::new(reader).filter_map(Result::ok).map(|batch| batch.len()).sum());
    assert_eq!(events.ok(), ahead.ok());
}

#[test]
fn damaged_history_files_are_read_as_far_as_they_go() {
    let directory = tempfile::tempdir().unwrap();
    let run = synthetic(directory.path());
    let bytes = fs::read(run.history()).unwrap();
    let path = directory.path().join("damaged.zst");
    on_mutations(400, |mutations| {
        fs::write(&path, mutated(&bytes, mutations)).unwrap();
        read(&path);
    });
}

#[test]
fn damaged_events_in_whole_frames_are_errors() {
    let directory = tempfile::tempdir().unwrap();
    let run = synthetic(directory.path());
    let bytes = fs::read(run.history()).unwrap();
    let (header, frame) = bytes.split_at(FILE_HEADER);
    let number = |at: usize| u32::from_le_bytes(frame[at..at + 4].try_into().unwrap()) as usize;
    // All frames are one stream, which this is the beginning of.
    let mut plain = vec![0; number(4)];
    let content = &frame[FRAME_HEADER..FRAME_HEADER + number(0) - CHECKSUM];
    zstd::stream::read::Decoder::new(content).unwrap().read_exact(&mut plain).unwrap();
    let whole = |plain: &[u8]| {
        let compressed = zstd::bulk::compress(plain, 1).unwrap();
        // As many records as its lengths announce, so that the frame counts as complete.
        let (mut position, mut records) = (0_usize, 0_u32);
        while let Some(length) = plain.get(position..position + 4) {
            position = position.saturating_add(4 + u32::from_le_bytes(length.try_into().unwrap()) as usize);
            records += 1;
        }
        let numbers = [(compressed.len() + CHECKSUM) as u32, plain.len() as u32, records, 0].map(u32::to_le_bytes).concat();
        let frame = [&numbers[..], &frame[FRAME_HEADER - 32..FRAME_HEADER], &compressed].concat();
        let hash = blake3::hash(&frame);
        [header, &frame, &hash.as_bytes()[..CHECKSUM]].concat()
    };
    let path = directory.path().join("damaged.zst");
    fs::write(&path, whole(&plain)).unwrap();
    assert!(HistoryReader::open(&path).unwrap().next().is_some_and(|event| event.is_ok()), "such a frame is read");
    on_mutations(600, |mutations| {
        fs::write(&path, whole(&mutated(&plain, mutations))).unwrap();
        read(&path);
    });
}

#[test]
fn a_truncated_description_of_a_run_is_an_error_and_no_damage_is_a_panic() {
    let directory = tempfile::tempdir().unwrap();
    let run = synthetic(directory.path());
    let bytes = fs::read(run.run_info()).unwrap();
    for length in 0..bytes.trim_ascii_end().len() {
        fs::write(run.run_info(), &bytes[..length]).unwrap();
        assert!(run.read_info().is_err(), "{length} of {} bytes were accepted", bytes.len());
    }
    // A changed digit or name is still a description.
    on_mutations(600, |mutations| {
        fs::write(run.run_info(), mutated(&bytes, mutations)).unwrap();
        let _ = run.read_info();
    });
}

/// What a member wrote to its standard error is anything: the check of logs gives its finding.
#[test]
fn damaged_logs_of_members_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let size = Size { operations: 60, tickets: 2, buyers: 4, seed: 9 };
    let mut info = run_info(&size, None);
    info.members[0].log = Some(RunDir::member_log_name(MemberIndex(0)));
    let run = RunDir::new(directory.path());
    let log = concat!(
        r#"{"level":"fatal","ts":"2026-01-01T00:00:01.000000Z","caller":"wal/wal.go:1","msg":"failed","error":"no space left on device"}"#,
        "\npanic: unexpected error during txn\n\ngoroutine 1 [running]:\n[ticketcd] started\n"
    );
    fs::create_dir_all(run.members()).unwrap();
    on_mutations(400, |mutations| {
        fs::write(run.member_log(MemberIndex(0)), mutated(log.as_bytes(), mutations)).unwrap();
        let checks = standard_checks(&info).into_iter().filter(|check| check.info().name == "logs").collect();
        assert_eq!(Judge::new(&info, checks).finish(Some(directory.path())).findings.len(), 1);
    });
}

/// Damage is not a violation: a valid run with a damaged file is judged as far as it goes, or is an error.
#[test]
fn a_valid_run_with_a_damaged_record_is_never_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let size = Size { operations: 6_000, tickets: 3, buyers: 20, seed: 9 };
    write_run(directory.path(), &run_info(&size, None), &size, None).unwrap();
    let run = RunDir::new(directory.path());
    let bytes = fs::read(run.history()).unwrap();
    let judged = Cell::new(0);
    on_mutations(300, |mutations| {
        fs::write(run.history(), mutated(&bytes, mutations)).unwrap();
        if let Ok(judgement) = check_run(directory.path()) {
            assert_ne!(judgement.verdict, Verdict::Violation, "{mutations:?}: {:#?}", judgement.findings);
            judged.set(judged.get() + u32::from(judgement.events > 0));
        }
    });
    assert!(judged.get() > 100, "{} of 300 were judged beyond their beginning", judged.get());
}

#[test]
fn damaged_imported_histories_are_errors_or_judged() {
    let log: String = (0..40)
        .map(|number| {
            format!(
                "INFO  jepsen.util - {}\t:invoke\t:cas\t[{number} 2]\nINFO  jepsen.util - {}\t:ok\t:cas\t[{number} 2]\n",
                number % 5,
                number % 5
            )
        })
        .collect();
    let lines: String = (0..40)
        .map(|number| {
            format!(
                "{{\"process\":{},\"type\":\"invoke\",\"f\":\"write\",\"key\":\"k\",\"value\":{number}}}\n{{\"process\":{},\"type\":\"ok\",\"f\":\"write\"}}\n",
                number % 5,
                number % 5
            )
        })
        .collect();
    let maps: String = (0..40)
        .map(|number| {
            format!(
                "{{:process {}, :type :invoke, :f :cas, :value [{number} 2]}}\n#jepsen.history.Op{{:process {}, :type :fail, :f :cas, :value [{number} 2], :error \"no\"}}\n",
                number % 5,
                number % 5
            )
        })
        .collect();
    let timeout = Duration::from_millis(20);
    on_mutations(400, |mutations| {
        if let Ok(parsed) = jepsen::read(mutated(log.as_bytes(), mutations).as_slice()) {
            judge(&parsed, timeout);
        }
        if let Ok(parsed) = jepsen::read(mutated(maps.as_bytes(), mutations).as_slice()) {
            judge(&parsed, timeout);
        }
        if let Ok(parsed) = json_lines::read(mutated(lines.as_bytes(), mutations).as_slice()) {
            judge(&parsed, timeout);
        }
    });
}
