//! One synthetic run, recorded and checked: from one process, and from drivers with wrong clocks.
//!
//! Each way is measured in a process of its own, and does what a run does: it writes the events into a history, and checks that. Files
//! stand for the processes that the events come from. Those of drivers are put on one clock and merged on the way.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use nix::sys::resource::{UsageWho, getrusage};
use ticketcd_history::Nanos;
use ticketcd_history::driver::DriverInfo;
use ticketcd_history::event::Event;
use ticketcd_history::merging::clock::{DriverClock, Probe};
use ticketcd_history::merging::merge::{Merge, Placed};
use ticketcd_history::read_ahead::ReadAhead;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::Judge;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_synth::{Size, run_info, write_run};

use crate::tables::spread;

const DRIVERS: u8 = 32;
const BUYERS: u32 = 1_024;
/// The coordinator's follows those of the drivers.
const OWN_STREAM: usize = DRIVERS as usize;
const ROUND_TRIP: Nanos = 200_000;

/// The arguments with which this program measures one way.
const ONE: &str = "--check-one";
const MERGED: &str = "--check-merged";

pub(crate) fn table(scratch: &Path, rounds: u64, exponent: u32) -> String {
    let directory = scratch.join("synthetic");
    std::fs::create_dir(&directory).expect("a directory");
    let size = Size { operations: 10_u64.pow(exponent), tickets: 100, buyers: BUYERS, seed: 1 };
    write_run(&directory, &run_info(&size, None), &size, None).expect("a synthetic run");
    split(&directory);
    let all: Vec<[[f64; 2]; 2]> = (0..rounds).map(|_| [ONE, MERGED].map(|way| measure(way, &directory))).collect();
    let mut table = format!("| 10^{exponent} operations | one history | {DRIVERS} drivers, merged | ratio |\n|---|---:|---:|---:|\n");
    for (figure, (name, decimals)) in [("seconds", 1), ("peak memory, MiB", 0)].into_iter().enumerate() {
        let [one, merged] = [0, 1].map(|way| spread(all.iter().map(|round| round[way][figure]).collect(), decimals));
        let ratio = spread(all.iter().map(|[one, merged]| merged[figure] / one[figure]).collect(), 2);
        table.push_str(&format!("| {name} | {one} | {merged} | {ratio} |\n"));
    }
    table
}

/// Seconds and MiB.
fn measure(way: &str, directory: &Path) -> [f64; 2] {
    let output = Command::new(std::env::current_exe().expect("this program")).arg(way).arg(directory).output().expect("it runs");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)))
}

/// Records and checks the run in one way and prints the figures, if the arguments ask for that.
pub(crate) fn measure_if_asked() -> bool {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [way, directory] = &arguments[..] else { return false };
    if way != ONE && way != MERGED {
        return false;
    }
    let run = RunDir::new(directory);
    let began = Instant::now();
    let mut info = run.read_info().expect("run.json");
    info.drivers = DriverInfo::sharing(BUYERS, if way == MERGED { DRIVERS } else { 0 });
    let recorded = run.path().join("recorded.zst");
    let mut history = HistoryWriter::create(&recorded).expect("a file");
    let mut record = |event: &Event| history.append(event).expect("it is written");
    if way == ONE {
        HistoryReader::open(&run.history()).expect("the history").for_each(|event| record(&event.expect("an event")));
    } else {
        merge(run.path(), record);
    }
    history.finish(Vec::new()).expect("it is written");
    let mut judge = Judge::in_parallel(&info, standard_checks(&info));
    ReadAhead::new(HistoryReader::open(&recorded).expect("the history")).for_each(|events| judge.observe_batch(&events.expect("events")));
    let judgement = judge.finish(Some(run.path()));
    let seconds = began.elapsed().as_secs_f64();
    std::fs::remove_file(recorded).expect("it is removed");
    let failed: Vec<_> = judgement.findings.iter().filter(|finding| finding.verdict != Verdict::Pass).collect();
    assert!(judgement.verdict == Verdict::Pass, "{:?} {failed:#?}", judgement.flaws);
    println!("[{seconds}, {}]", getrusage(UsageWho::RUSAGE_SELF).expect("its usage").max_rss() as f64 / 1024.0);
    true
}

fn file_of(directory: &Path, stream: usize) -> PathBuf {
    directory.join(format!("lane-{stream}.zst"))
}

/// By how much the clock of a driver is ahead: they are spread over four seconds.
fn ahead(stream: usize) -> Nanos {
    10_000_000_000 + stream as Nanos * 125_000_000
}

/// Writes the events of each process into a file of its own, on its clock.
fn split(directory: &Path) {
    let mut files: Vec<_> = (0..=OWN_STREAM).map(|stream| HistoryWriter::create(&file_of(directory, stream)).expect("a file")).collect();
    for event in HistoryReader::open(&RunDir::new(directory).history()).expect("the history") {
        let mut event = event.expect("an event");
        let stream = buyer_of(&event).map_or(OWN_STREAM, |buyer| (buyer * u32::from(DRIVERS) / BUYERS) as usize);
        if let Some(at) = event.time().filter(|_| stream != OWN_STREAM) {
            // A poll that takes no time translates exactly, here in the other direction.
            let mut backwards = DriverClock::new(Probe { sent: at + ahead(stream), shown: at, received: at + ahead(stream) });
            event = backwards.place([event]).expect("an exact clock").remove(0).event;
        }
        files[stream].append(&event).expect("it is written");
    }
    files.into_iter().for_each(|file| file.finish(Vec::new()).expect("it is written"));
}

/// In a synthetic run a buyer's worker has its number.
fn buyer_of(event: &Event) -> Option<u32> {
    let number = match event {
        Event::Invoke(invoke) => invoke.id.worker,
        Event::Return(returned) => returned.id.worker,
        Event::QueryClosed(query) => query.worker,
        Event::WorkerClosed(closed) => closed.worker,
        Event::OrderPlaced(placed) => placed.order.buyer,
        Event::CancelPlaced(placed) => placed.order.buyer,
        Event::OrderClosed(closed) => closed.order.buyer,
        _ => return None,
    };
    (number < BUYERS).then_some(number)
}

/// A process, as the coordinator sees it. Each frame of its file stands for the response to a poll.
struct Source {
    stream: usize,
    file: HistoryReader,
    clock: Option<DriverClock>,
    complete_until: Nanos,
}

impl Source {
    fn poll(&mut self, events: &mut Vec<Event>) -> Vec<Placed> {
        if !self.file.next_batch(events).expect("a frame") {
            self.complete_until = Nanos::MAX;
        }
        let Some(shown) = events.iter().rev().find_map(Event::time) else { return events.drain(..).map(Placed::from).collect() };
        if self.stream == OWN_STREAM {
            self.complete_until = self.complete_until.max(shown);
            return events.drain(..).map(Placed::from).collect();
        }
        let at = shown - ahead(self.stream);
        let probe = Probe { sent: at.saturating_sub(ROUND_TRIP / 2), shown, received: at + ROUND_TRIP / 2 };
        let clock = self.clock.get_or_insert_with(|| DriverClock::new(probe));
        clock.observe(probe).expect("a steady clock");
        self.complete_until = clock.polled();
        clock.place(events.drain(..)).expect("a clock that is known")
    }
}

fn merge(directory: &Path, mut record: impl FnMut(&Event)) {
    let open =
        |stream| Source { stream, file: HistoryReader::open(&file_of(directory, stream)).expect("a file"), clock: None, complete_until: 0 };
    let mut sources: Vec<Source> = (0..=OWN_STREAM).map(open).collect();
    let mut merge = Merge::new(sources.len());
    let mut frame = Vec::new();
    while let Some(source) =
        sources.iter_mut().filter(|source| source.complete_until < Nanos::MAX).min_by_key(|source| source.complete_until)
    {
        let placed = source.poll(&mut frame);
        merge.add(source.stream, placed, source.complete_until);
        while let Some(event) = merge.pop() {
            record(&event);
        }
    }
}
