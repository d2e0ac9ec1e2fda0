//! ticketcd never harms a cluster that it is given. A seed decides the cluster's layout, a command, its prefix and its ending. Afterwards,
//! a neighbour's keys, lease and watch are intact, every voter accepts a put, no alarm is raised, and every member runs. No fault has cost
//! the quorum, and no key of ticketcd is left unless its output says so.
//!
//! ticketcd may refuse a command, so each seed prints a line that shows how much work it did. A seed reproduces the plan, but not the
//! timing. To run other seeds:
//!
//! ```sh
//! TICKETCD_TEST_SEEDS=1..101 cargo test --test cluster guest::many -- --ignored --nocapture
//! ```

mod cluster;
mod credentials;
mod job;
mod neighbour;
mod plan;
mod scenario;
mod visit;

use std::any::Any;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use nix::sys::signal::Signal;

use self::plan::{Command, Login, Plan, Prefix, Trouble};
use self::visit::{Outcome, Visit};

/// A seed such as `17`, or a range such as `1..101`, which excludes its end.
const SEEDS: &str = "TICKETCD_TEST_SEEDS";
const DEFAULT_SEEDS: Range<u64> = 1..11;

// The seeds that CI runs. If you change how plans are sampled, choose new ones that do real work and cover as much.
const PARALLEL_RUNS: u64 = 5815;
const HANG_UP: u64 = 3453;
const KILLED_RUN: u64 = 1763;
const VOTER_DOWN: u64 = 2325;

/// Carries out a plan, and prints a line about it. The error has the plan, the harms and the output of every command.
fn try_plan(plan: &Plan) -> Result<Outcome, String> {
    let started = Instant::now();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let mut visit = None;
    // A panic must neither hide the commands' output nor keep the next seed from running.
    let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(async { visit.insert(Visit::prepare(plan).await).carry_out().await })));
    let seconds = started.elapsed().as_secs();
    let harms = match result {
        Ok(outcome) if outcome.harms.is_empty() => {
            println!("ok     {plan} | {seconds} s | {outcome}");
            return Ok(outcome);
        }
        Ok(outcome) => {
            println!("HARM   {plan} | {seconds} s | {outcome}");
            outcome.harms
        }
        Err(panic) => {
            println!("BROKEN {plan} | {seconds} s");
            vec![format!("the test could not go on: {}", panic_message(&*panic))]
        }
    };
    let transcript = visit.as_ref().map(Visit::transcript).unwrap_or_default();
    Err(format!("{plan}\n  - {}\n{transcript}", harms.join("\n  - ")))
}

pub fn panic_message(panic: &dyn Any) -> &str {
    panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default()
}

fn expect_harmless_work(seed: u64) {
    let plan = Plan::sample(seed);
    let outcome = try_plan(&plan).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(outcome.revisions_written > 0, "the command wrote nothing, so the seed tested little:\n{plan}\n{outcome}");
    assert_eq!(outcome.was_signalled, plan.signal().is_some(), "the command ended before its signal:\n{plan}\n{outcome}");
}

#[test]
fn parallel_runs_respect_the_quota_of_a_learner() {
    expect_harmless_work(PARALLEL_RUNS);
}

#[test]
fn a_hang_up_during_a_fault_leaves_nothing_behind() {
    expect_harmless_work(HANG_UP);
}

#[test]
fn the_printed_commands_undo_a_killed_run() {
    expect_harmless_work(KILLED_RUN);
}

#[test]
fn a_run_keeps_the_quorum_when_a_voter_is_down() {
    expect_harmless_work(VOTER_DOWN);
}

#[test]
fn the_fixed_seeds_cover_the_main_cases() {
    let plan = Plan::sample(PARALLEL_RUNS);
    let layout = &plan.layout;
    assert!(layout.minor == 7 && layout.login == Login::Root, "{plan}");
    assert!(layout.has_learner() && layout.quotas_mib.last() == layout.quotas_mib.iter().min(), "{plan}");
    assert!(matches!(plan.command, Command::Run(run) if run.copies > 1), "{plan}");

    let has_fault = |plan: &Plan| matches!(plan.command, Command::Run(run) if run.fault.is_some());
    let plan = Plan::sample(HANG_UP);
    assert!(plan.layout.minor == 5 && plan.layout.login == Login::Restricted, "{plan}");
    assert!(has_fault(&plan) && plan.signal() == Some(Signal::SIGHUP), "{plan}");

    let plan = Plan::sample(KILLED_RUN);
    assert!(has_fault(&plan) && plan.signal() == Some(Signal::SIGKILL), "{plan}");

    let plan = Plan::sample(VOTER_DOWN);
    assert!(plan.layout.voters == 3 && matches!(plan.layout.trouble, Some(Trouble::Down { .. })), "{plan}");
    assert!(has_fault(&plan) && plan.prefix == Prefix::Shared, "{plan}");
}

pub fn chosen_seeds() -> Range<u64> {
    let Ok(text) = std::env::var(SEEDS) else { return DEFAULT_SEEDS };
    let parse = |number: &str| number.parse::<u64>().unwrap_or_else(|_| panic!("{SEEDS} must look like 17 or 1..101, but is {text:?}"));
    match text.split_once("..") {
        Some((start, end)) => parse(start)..parse(end),
        None => parse(&text)..parse(&text) + 1,
    }
}

#[test]
#[ignore = "extended"]
fn many_seeds_do_no_harm() {
    let seeds = chosen_seeds();
    assert!(!seeds.is_empty(), "{SEEDS} is an empty range");
    let mut failed = Vec::new();
    let mut idle = Vec::new();
    for seed in seeds.clone() {
        match try_plan(&Plan::sample(seed)) {
            Ok(outcome) if outcome.revisions_written == 0 => idle.push(seed),
            Ok(_) => {}
            Err(failure) => {
                eprintln!("{failure}");
                failed.push(seed);
            }
        }
    }
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    // A few seeds may all be refused by chance.
    let count = seeds.count();
    assert!(count < 10 || idle.len() <= count / 2, "most seeds wrote nothing, so they tested little: {idle:?}");
}
