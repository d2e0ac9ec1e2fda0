//! What a member wrote to standard error: read by the check of logs.
#![no_main]

use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use ticketcd_fuzz::{Run, write};
use ticketcd_history::MemberIndex;
use ticketcd_history::run_dir::RunDir;
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::Judge;

static RUN: LazyLock<Run> = LazyLock::new(|| {
    let mut run = Run::synthetic();
    let directory = RunDir::new(&run.directory);
    std::fs::create_dir_all(directory.members()).expect("a directory");
    run.info.members[0].log = Some(RunDir::member_log_name(MemberIndex(0)));
    run
});

fuzz_target!(|bytes: &[u8]| {
    write(&RunDir::new(&RUN.directory).member_log(MemberIndex(0)), bytes);
    let checks = standard_checks(&RUN.info).into_iter().filter(|check| check.info().name == "logs").collect();
    let mut judge = Judge::new(&RUN.info, checks);
    judge.observe_batch(&Arc::clone(&RUN.events));
    let judgement = judge.finish_flawed(Some(&RUN.directory), Vec::new());
    assert_eq!(judgement.findings.len(), 1);
});
