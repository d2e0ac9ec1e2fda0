//! Events in a whole frame of a history: decoded, and judged by every check.
#![no_main]

use std::path::PathBuf;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ticketcd_fuzz::{Run, history_of, read_and_judge, records_of, write};
use ticketcd_history::run_dir::RunDir;

static RUN: LazyLock<(Run, u32, PathBuf)> = LazyLock::new(|| {
    let run = Run::synthetic();
    let path = RunDir::new(&run.directory).history();
    let (_, version) = records_of(&std::fs::read(&path).expect("its history"));
    (run, version, path)
});

fuzz_target!(|records: &[u8]| {
    let (run, version, path) = &*RUN;
    write(path, &history_of(records, *version));
    read_and_judge(&run.info, path);
});
