//! The file of a history: frames, their chain, and where it is cut off; then what the frames hold, whose checksums are made right.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ticketcd_fuzz::{Run, mended, read_and_judge, write};
use ticketcd_history::read_ahead::ReadAhead;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;

static RUN: LazyLock<Run> = LazyLock::new(Run::synthetic);

fuzz_target!(|bytes: &[u8]| {
    let path = RunDir::new(&RUN.directory).history();
    write(&path, bytes);
    let events = HistoryReader::open(&path).map(|reader| reader.filter_map(Result::ok).count());
    let ahead = HistoryReader::open(&path).map(|reader| ReadAhead::new(reader).filter_map(Result::ok).map(|batch| batch.len()).sum());
    assert_eq!(events.ok(), ahead.ok());
    write(&path, &mended(bytes));
    read_and_judge(&RUN.info, &path);
});
