//! How many instructions the hot functions take for an event, counted by valgrind. Unlike a time, that does not depend on what else the
//! machine does.

#![allow(clippy::print_stdout, reason = "it prints for developers")]

use std::hint::black_box;
use std::path::Path;
use std::process::Command;

use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::Judge;
use ticketcd_synth::{Size, generate, run_info};

/// The functions that are counted, in the order of [`work`].
const FUNCTIONS: [&str; 3] = ["write_history", "read_history", "judge_history"];

/// The argument with which this program runs itself under valgrind.
const WORK: &str = "work";

const SIZE: Size = Size { operations: 10_000, tickets: 10, buyers: 500, seed: 1 };

#[inline(never)]
fn write_history(path: &Path, events: &[Event]) {
    let mut writer = HistoryWriter::create(path).unwrap();
    events.iter().for_each(|event| writer.append(event).unwrap());
    writer.finish(Vec::new()).unwrap();
}

#[inline(never)]
fn read_history(path: &Path) -> usize {
    HistoryReader::open(path).unwrap().map(|event| drop(black_box(event.unwrap()))).count()
}

/// On one thread, so that the count does not depend on how threads wait for each other.
#[inline(never)]
fn judge_history(info: &RunInfo, events: &[Event]) -> usize {
    let mut judge = Judge::new(info, standard_checks(info));
    events.iter().for_each(|event| judge.observe(event));
    judge.finish(None).findings.len()
}

/// Valgrind writes a file with what it has counted since the last call.
#[inline(never)]
fn end_count() {
    black_box(());
}

fn events() -> Vec<Event> {
    let mut events = Vec::new();
    let generated = generate(&SIZE, None, &mut |event| {
        events.push(event.clone());
        Ok(())
    });
    generated.unwrap();
    events
}

fn work() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.zst");
    let events = events();
    write_history(&path, &events);
    end_count();
    assert_eq!(read_history(&path), events.len());
    end_count();
    assert!(judge_history(&run_info(&SIZE, None), &events) > 10);
    end_count();
}

/// The instructions of the whole program while it is in each function of [`FUNCTIONS`]. Names of closures go on behind that of their
/// function: they would end the count.
fn count() -> Vec<u64> {
    let directory = tempfile::tempdir().unwrap();
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=counts"]).current_dir(directory.path());
    valgrind.args(["--toggle-collect=*instructions::*_history", "--dump-before=instructions::end_count"]);
    valgrind.arg(std::env::current_exe().unwrap()).arg(WORK);
    let output = valgrind.output().expect("this benchmark needs valgrind on the PATH");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let total = |number| {
        let dump = std::fs::read_to_string(directory.path().join(format!("counts.{number}"))).unwrap();
        dump.lines().find_map(|line| line.strip_prefix("totals: ")).unwrap().parse().unwrap()
    };
    (1..=FUNCTIONS.len()).map(total).collect()
}

fn main() {
    if std::env::args().any(|argument| argument == WORK) {
        return work();
    }
    let events = events().len() as u64;
    for (function, instructions) in FUNCTIONS.into_iter().zip(count()) {
        println!("{function}: {} instructions for an event", instructions / events);
    }
}
