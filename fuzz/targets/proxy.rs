//! One connection as the recording proxy of `exec` reads it: HTTP/2 frames, HPACK, gRPC messages, and the watches in them.
//!
//! The first byte of each part of an input selects its sender and how much of its framing is added here: see [`chunk`]. Otherwise most
//! insertions and deletions would end at a wrong length.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ticketcd_client::record::{Clock, Sink};
use ticketcd_fuzz::split;
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::Event;
use ticketcd_proxy::{Side, replay};
use tokio::runtime::{Builder, Runtime};

const SEPARATOR: &[u8] = b"\n--";
const DATA: u8 = 0;
/// The size of the reads in the second replay. It is prime, so that they end anywhere within headers.
const SHORT_READ_BYTES: usize = 13;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Builder::new_current_thread().enable_time().build().expect("a runtime"));

fuzz_target!(|input: &[u8]| {
    let chunks: Vec<_> = split(input, SEPARATOR).into_iter().filter_map(chunk).collect();
    let whole = record(chunks.iter().map(|(side, bytes)| (*side, bytes.as_slice())));
    assert_eq!(whole.invocations, whole.returns, "every call has an outcome");
    let in_short_reads = record(chunks.iter().flat_map(|(side, bytes)| bytes.chunks(SHORT_READ_BYTES).map(|read| (*side, read))));
    assert_eq!(whole, in_short_reads, "the record depends on where the reads end");
});

/// A lower-case letter is the program's, and an upper-case one the member's.
fn chunk(part: &[u8]) -> Option<(Side, Vec<u8>)> {
    let (letter, content) = part.split_first()?;
    let bytes = match (letter.to_ascii_lowercase(), content) {
        (b'b', bytes) => bytes.to_vec(),
        (b'f', [kind, flags, stream, payload @ ..]) => frame(*kind, *flags, *stream, payload),
        (b'm', [stream, message @ ..]) => frame(DATA, 0, *stream, &[&[0], &(message.len() as u32).to_be_bytes()[..], message].concat()),
        _ => return None,
    };
    Some((if letter.is_ascii_lowercase() { Side::Program } else { Side::Member }, bytes))
}

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

/// The numbers of events in a record.
#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    invocations: usize,
    returns: usize,
    opened_watches: usize,
}

fn record<'input>(chunks: impl Iterator<Item = (Side, &'input [u8])>) -> Counts {
    let (sink, mut events) = Sink::of_driver(DriverIndex { position: 0 }, Clock::start());
    let mut counts = Counts::default();
    let count = async {
        while let Some(event) = events.recv().await {
            match event {
                Event::Invoke(_) => counts.invocations += 1,
                Event::Return(_) => counts.returns += 1,
                Event::WatchOpened(_) => counts.opened_watches += 1,
                _ => {}
            }
        }
    };
    RUNTIME.block_on(async { tokio::join!(replay(chunks, sink), count) });
    counts
}
