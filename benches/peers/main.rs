//! ticketcd beside programs in Go that do the same: a loop of puts of the shape of etcd's own `benchmark put`, and the checker Porcupine.
//!
//! `cargo bench --bench peers` measures them in turns on one cluster and prints the tables; it needs Go. CPU time
//! is that of the whole client process: for ticketcd that includes seeding, recording, auditing and judging.
//! `cargo bench --bench peers -- [FILE] [ROUNDS] [SECONDS]` measures otherwise.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

mod cluster;
mod go;
#[path = "../driver/tables.rs"]
mod tables;

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use serde_json::Value;
use ticketcd_history::Blob;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::{RangeResponse, Request, Response, ResponseBody, ResponseOp, TxnOp, TxnResponse};
use ticketcd_history::run_dir::RunDir;
use ticketcd_judge::checks::check_run;
use ticketcd_judge::linearizability::{History, Model, Operation, is_linearizable};
use ticketcd_synth::{Size, run_info, write_run};

use tables::spread;

/// As in the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const CLIENTS: [u32; 2] = [64, 256];
/// What the program in Go does, and its name in the table. The second variant puts the same watch load on the cluster as ticketcd's
/// collectors do.
const LOOPS: [(&str, &str); 2] = [("put", "the loop"), ("put-and-watch", "the loop, which also receives every write from every member")];
/// A million, as the text says.
const OPERATIONS: u64 = 1_000_000;
const TICKETS: u32 = 100;
/// A round of judging is short, and its ratio varies more than that of the puts: this factor multiplies the number of its rounds.
const JUDGING_FACTOR: u64 = 3;

/// What both programs did in the same round.
struct Round {
    throughput: f64,
    cpu: f64,
}

fn main() {
    let (document, rounds, seconds) = tables::arguments(11, 5);
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let peers = go::build(scratch.path());
    let measured = [puts(&peers, scratch.path(), rounds, seconds), judging(&peers, scratch.path(), JUDGING_FACTOR * rounds)].join("\n\n");
    println!("{measured}");
    if let Some(path) = document {
        tables::replace(&path, "peers", &measured);
    }
}

/// Runs a program to its end. Returns what it wrote, and the seconds of CPU time that it took.
fn measured(command: &mut Command) -> (Vec<u8>, f64) {
    let seconds = || {
        let usage = getrusage(UsageWho::RUSAGE_CHILDREN).expect("the usage of this process");
        (usage.user_time().num_microseconds() + usage.system_time().num_microseconds()) as f64 / 1e6
    };
    let before = seconds();
    let output = command.stderr(Stdio::null()).output().expect("the program starts");
    assert!(output.status.success(), "{command:?} ended with {}", output.status);
    (output.stdout, seconds() - before)
}

fn of_peer(peers: &Path, arguments: &[&str]) -> (f64, f64, f64) {
    let (written, cpu) = measured(Command::new(peers).args(arguments));
    let done: Value = serde_json::from_slice(&written).expect("JSON");
    let [operations, seconds] = ["operations", "seconds"].map(|name| done[name].as_f64().expect("a number"));
    (operations, seconds, cpu)
}

/// Puts from the given number of clients on one cluster, in turns.
fn puts(peers: &Path, scratch: &Path, rounds: u64, seconds: u64) -> String {
    let runtime = ticketcd::cli::runtime().expect("a runtime");
    let (testbed, endpoints) = runtime.block_on(cluster::start());
    let mut table = "| clients | ticketcd relative to | throughput, ratio | CPU per put, ratio |\n|---:|---|---:|---:|\n".to_owned();
    for clients in CLIENTS {
        let ours = |round: u64| {
            let out = scratch.join(format!("run-{clients}-{round}"));
            let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
            run.args(["run", "kv", "--json", "--endpoints", &endpoints, "--out"]).arg(&out);
            run.args(["--set", "load.workload.kv={put=100,range=0,txn=0}", "--set", "load.warm_up=0s"]);
            run.args(["--set", &format!("load.duration={seconds}s"), "--set", &format!("load.buyers={clients}")]);
            let (written, cpu) = measured(&mut run);
            let result: Value = serde_json::from_slice(&written).expect("a result in JSON");
            let rate = result["load"]["operations_per_second"].as_f64().expect("a rate");
            (rate, cpu / (rate * seconds as f64))
        };
        let theirs = |mode: &str| {
            let (operations, took, cpu) = of_peer(peers, &[mode, &endpoints, &clients.to_string(), &format!("{seconds}s")]);
            (operations / took, cpu / operations)
        };
        let mut all: [Vec<Round>; 2] = Default::default();
        for number in 0..rounds {
            // Otherwise a machine that becomes slower would favour the first.
            let first = (number % 2 == 0).then(|| ours(number));
            let peers = LOOPS.map(|(mode, _)| theirs(mode));
            let ours = first.unwrap_or_else(|| ours(number));
            eprintln!("{clients} clients: {ours:.6?}, in Go {peers:.6?}");
            for (all, theirs) in all.iter_mut().zip(peers) {
                all.push(Round { throughput: ours.0 / theirs.0, cpu: ours.1 / theirs.1 });
            }
        }
        for (rounds, (_, name)) in all.iter().zip(LOOPS) {
            let ratio = |figure: fn(&Round) -> f64| spread(rounds.iter().map(figure).collect(), 2);
            table.push_str(&format!("| {clients} | {name} | {} | {} |\n", ratio(|round| round.throughput), ratio(|round| round.cpu)));
        }
    }
    runtime.block_on(testbed.stop());
    format!("{table}\n{}", cluster::method(rounds, seconds))
}

/// What a call learned of a ticket: the revision at which it was written last.
type Sighting = (Blob, Operation<i64>);

/// The question for Porcupine, as in its program: can the calls on each ticket be put in an order in which revisions never fall, and which no
/// clock contradicts?
struct Growing;

impl Model for Growing {
    type State = i64;
    type Action = i64;

    fn initial(&self) -> i64 {
        0
    }

    fn step(&self, state: &i64, revision: &i64) -> Option<i64> {
        (revision >= state).then_some(*revision)
    }

    fn without_response(&self, _: &i64) -> Option<i64> {
        None
    }
}

/// Every check of a whole record, and one question about it, beside Porcupine with the same question. The time of the checks includes
/// reading, verifying, decompressing and decoding the history. Both the checks and Porcupine use several CPUs.
fn judging(peers: &Path, scratch: &Path, rounds: u64) -> String {
    let (run, file) = (scratch.join("synthetic"), scratch.join("sightings"));
    let size = Size { operations: OPERATIONS, tickets: TICKETS, buyers: 1_000, seed: 1 };
    fs::create_dir(&run).expect("a new directory");
    write_run(&run, &run_info(&size, None), &size, None).expect("a run can be generated");
    let sightings = sightings(&run);
    write(&sightings, &file);
    let round = |_| {
        let checks = seconds_of(|| drop(check_run(&run).expect("a run can be judged")));
        let question = seconds_of(|| assert!(is_linearizable(&Growing, &by_ticket(&sightings))));
        let (operations, theirs, _) = of_peer(peers, &["porcupine", &file.display().to_string()]);
        eprintln!(
            "{checks:.2} s for all checks, {question:.2} s for the question; Porcupine took {theirs:.2} s for {operations} operations"
        );
        (question / theirs, checks / theirs)
    };
    let (question, checks) = (0..rounds).map(round).unzip();
    format!(
        "Porcupine was asked one question about a record of a million operations on {TICKETS} tickets: whether the reads and writes of each ticket are\n\
         linearizable. The general search of ticketcd takes {} times as long to answer it. All checks together, from the file\n\
         to their verdicts, take {} times as long. Median (lowest–highest) of {rounds} rounds.",
        spread(question, 2),
        spread(checks, 2)
    )
}

fn seconds_of(work: impl FnOnce()) -> f64 {
    let began = Instant::now();
    work();
    began.elapsed().as_secs_f64()
}

/// What every call of a run learned of each ticket.
fn sightings(run: &Path) -> Vec<Sighting> {
    let (mut open, mut sightings) = (HashMap::new(), Vec::new());
    for event in HistoryReader::open(&RunDir::new(run).history()).expect("a history") {
        match event.expect("an event") {
            Event::Invoke(call) => {
                open.insert(call.id, (call.sent, call.request));
            }
            Event::Return(call) => {
                let (Some((sent, request)), CallOutcome::Ok(response)) = (open.remove(&call.id), call.outcome) else { continue };
                let of_tickets = seen(request, response).into_iter().filter(|(key, _)| key.as_bytes().starts_with(b"ticket:"));
                let worker = call.id.worker;
                sightings
                    .extend(of_tickets.map(|(key, revision)| (key, Operation::responded(worker.to_string(), revision, sent, call.done))));
            }
            _ => {}
        }
    }
    sightings
}

/// Writes them for Porcupine.
fn write(sightings: &[Sighting], path: &Path) {
    let mut output = BufWriter::new(File::create(path).expect("a new file"));
    for (ticket, Operation { process, action: revision, call, done }) in sightings {
        let done = done.expect("an answered operation");
        writeln!(output, "{} {process} {call} {done} {revision}", ticket.to_text()).expect("space for the lines");
    }
    output.flush().expect("space for the lines");
}

/// The history of each ticket.
fn by_ticket(sightings: &[Sighting]) -> Vec<History<i64>> {
    let mut tickets: HashMap<&Blob, Vec<Operation<i64>>> = HashMap::new();
    for (ticket, operation) in sightings {
        tickets.entry(ticket).or_default().push(operation.clone());
    }
    let history = |(ticket, mut operations): (&Blob, Vec<Operation<i64>>)| {
        operations.sort_by_key(|operation| operation.call);
        History { key: ticket.to_text(), operations }
    };
    tickets.into_iter().map(history).collect()
}

/// The keys that a call wrote or read, each with its revision. Reads that may be stale are left out.
fn seen(request: Request, response: Response) -> Vec<(Blob, i64)> {
    let revisions = |found: RangeResponse| found.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision)).collect();
    let (txn, succeeded, responses) = match (request, response.body) {
        (Request::Range(range), ResponseBody::Range(found)) if !range.serializable => return revisions(found),
        (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) => (txn, succeeded, responses),
        _ => return Vec::new(),
    };
    let branch = if succeeded { txn.success } else { txn.failure };
    let of_one = |(operation, result): (TxnOp, TxnResponse)| match (operation, result.body) {
        (TxnOp::Put(put), _) => vec![(put.key, response.revision)],
        (TxnOp::Range(range), ResponseOp::Range(found)) if !range.serializable => revisions(found),
        _ => Vec::new(),
    };
    branch.into_iter().zip(responses).flat_map(of_one).collect()
}
