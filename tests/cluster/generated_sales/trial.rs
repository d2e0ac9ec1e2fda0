//! Runs one wish, and lists what is wrong with how it went.

use std::fs::{self, File};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ticketcd_history::event::FaultStage;
use ticketcd_history::fault::NotInjected;
use ticketcd_judge::core::cause::Standing;
use ticketcd_report::summary::{self, verdict_word};
use ticketcd_report::{RunResult, RunVerdict};

use super::printed::Printed;
use super::recount::Recount;
use super::wish::{FILE, Wish};
use crate::guest::panic_message;
use crate::support::{Ticketcd, read_json, ticketcd, unwrapped};

/// A directory in which each sale gets one of its own, with its output in `stdout` and `stderr`. By default, nothing is kept.
const KEEP: &str = "TICKETCD_TEST_KEEP";

/// Far more than any of these sales needs.
const HANG_LIMIT: Duration = Duration::from_secs(300);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// By the dry run.
    Refused,
    CarriedOut,
}

/// What a trial found.
struct Finding {
    outcome: Outcome,
    /// How it ended, in a few words.
    ending: String,
    flaws: Vec<String>,
}

/// Runs a wish, and prints a line about it. The error has the command, what is wrong and the command's output.
pub fn try_wish(wish: &Wish) -> Result<Outcome, String> {
    let temporary = tempfile::tempdir().unwrap();
    let directory = std::env::var_os(KEEP).map_or_else(|| temporary.path().to_owned(), PathBuf::from).join(&wish.name);
    let started = Instant::now();
    // A panic must neither hide the command's output nor keep the next sale from running.
    let finding = catch_unwind(AssertUnwindSafe(|| carry_out(wish, &directory))).unwrap_or_else(|panic| Finding {
        outcome: Outcome::CarriedOut,
        ending: "the test could not go on".to_owned(),
        flaws: vec![panic_message(&*panic).to_owned()],
    });
    let label = if finding.flaws.is_empty() { "ok    " } else { "FAILED" };
    println!("{label} {} | {} s | {} | {}", wish.name, started.elapsed().as_secs(), finding.ending, wish.command_line());
    if finding.flaws.is_empty() {
        return Ok(finding.outcome);
    }
    let [stdout, stderr] = ["stdout", "stderr"].map(|name| read(&directory, name));
    Err(format!("{wish}\n--- what is wrong\n  - {}\n--- stderr\n{stderr}--- stdout\n{stdout}", finding.flaws.join("\n  - ")))
}

fn read(directory: &Path, name: &str) -> String {
    fs::read_to_string(directory.join(name)).unwrap_or_default()
}

fn command(wish: &Wish, directory: &Path) -> Ticketcd {
    let arguments: Vec<&str> = wish.arguments.iter().map(String::as_str).collect();
    ticketcd(&arguments).current_dir(directory).env("COLUMNS", "1000")
}

fn carry_out(wish: &Wish, directory: &Path) -> Finding {
    fs::create_dir_all(directory).unwrap();
    if let Some(content) = &wish.file {
        fs::write(directory.join(FILE), content).unwrap();
    }
    let dry_run = command(wish, directory).arg("--dry-run").run();
    if dry_run.code == Some(64) {
        return Finding { outcome: Outcome::Refused, ending: format!("refused: {}", unwrapped(&dry_run.stderr)), flaws: Vec::new() };
    }
    dry_run.expect_code(0);

    let code = run(wish, directory);
    let run = directory.join("run");
    assert!(run.join("result.json").exists(), "the dry run accepted the plan, but the run ended with exit code {code} and no result");
    let result: RunResult = serde_json::from_value(read_json(&run.join("result.json"))).unwrap();
    let recount = Recount::of(&run);
    let stdout = read(directory, "stdout");

    let mut flaws = false_violations(wish, &result);
    flaws.extend(plan_not_carried_out(&result, &recount, &unwrapped(&dry_run.stderr)));
    flaws.extend(different_stories(code, &result, &stdout, &run));
    flaws.extend(recount.disagreements_with_objective(wish, &result));
    for (output, printed) in
        [("the terminal", Printed::on_terminal(&stdout)), ("summary.md", Printed::in_markdown(&read(&run, "summary.md")))]
    {
        flaws.extend(recount.disagreements(&printed, wish).into_iter().map(|flaw| format!("{output}: {flaw}")));
    }
    let reason = result.reasons.first().map(|reason| format!(": {reason}")).unwrap_or_default();
    Finding { outcome: Outcome::CarriedOut, ending: format!("exit code {code}{reason}"), flaws }
}

/// Returns the exit code.
fn run(wish: &Wish, directory: &Path) -> i32 {
    let [stdout, stderr] = ["stdout", "stderr"].map(|name| File::create(directory.join(name)).unwrap());
    let mut running = command(wish, directory).args(&["--out", "run"]).stdout(stdout).stderr(stderr).spawn();
    let started = Instant::now();
    let mut interruption = wish.interrupt_after;
    let mut load_began = None;
    while running.try_wait().unwrap().is_none() {
        if let Some(after) = interruption {
            if load_began.is_none() && has_load_begun(&read(directory, "stderr")) {
                load_began = Some(Instant::now());
            }
            if load_began.is_some_and(|began| began.elapsed() >= after) {
                kill(Pid::from_raw(running.id().cast_signed()), Signal::SIGINT).unwrap();
                interruption = None;
            }
        }
        if started.elapsed() > HANG_LIMIT {
            running.kill().unwrap();
            running.wait().unwrap();
            panic!("the command was still running after {HANG_LIMIT:?}");
        }
        sleep(POLL_INTERVAL);
    }
    // This also checks that the result agrees with itself.
    running.wait().unwrap().code().expect("a signal killed the command")
}

fn has_load_begun(progress: &str) -> bool {
    progress.contains(" measuring") || progress.contains(" selling ")
}

fn false_violations(wish: &Wish, result: &RunResult) -> Vec<String> {
    let checks = result.checks.iter().filter(|finding| !wish.may_fail.contains(&finding.check()));
    let groups = checks.flat_map(|finding| finding.anomalies.iter().map(move |group| (finding, group)));
    let unexplained = groups.filter(|(_, group)| group.standing == Some(Standing::Violation) && group.known_bug.is_none());
    unexplained.map(|(finding, group)| format!("the check {} reports {} on stock etcd", finding.name, group.kind)).collect()
}

fn plan_not_carried_out(result: &RunResult, recount: &Recount, warnings: &str) -> Vec<String> {
    let was_foreseen = warnings.contains("of the tickets are sold");
    // No dry run can know how much of the machine other programs will take.
    let was_disturbed = summary::markdown(result).contains("| Disturbed |");
    let mut flaws = Vec::new();
    let mut was_too_slow = false;
    for event in &recount.faults {
        match &event.stage {
            FaultStage::NotInjected(NotInjected::SaleTooSlow { .. }) if was_foreseen || was_disturbed => was_too_slow = true,
            FaultStage::NotInjected(NotInjected::LoadOver | NotInjected::Interrupted | NotInjected::PreviousFailed) => {}
            FaultStage::NotInjected(reason) => flaws.push(format!("fault {} was not injected: {reason:?}", event.fault + 1)),
            // After Ctrl-C, the cluster gets only a few seconds.
            FaultStage::NotRecovered { reason, .. } if !result.interrupted => {
                flaws.push(format!("the cluster did not recover from fault {}: {reason:?}", event.fault + 1));
            }
            _ => {}
        }
    }
    if result.verdict == RunVerdict::Invalid && !was_too_slow {
        flaws.push(format!("the run is invalid: {}", result.reasons.join(" ")));
    }
    flaws
}

fn different_stories(code: i32, result: &RunResult, stdout: &str, run: &Path) -> Vec<String> {
    let junit = read(run, "junit.xml");
    let summary = read(run, "summary.md");
    let verdict = verdict_word(result.verdict);
    let is_red = junit.contains("<failure ") || junit.contains("<error ");
    let mentions_interruption = [stdout, &summary, &junit].map(|text| text.contains("The run was interrupted"));
    let rules = [
        ("the exit code is that of result.json", code == i32::from(result.exit_code)),
        ("junit.xml is green exactly if the exit code is 0", is_red == (code != 0)),
        ("the last line begins with the verdict", stdout.lines().last().is_some_and(|line| line.starts_with(verdict))),
        ("the heading of summary.md ends with the verdict", summary.lines().next().is_some_and(|line| line.ends_with(verdict))),
        ("every output says whether the run was interrupted", mentions_interruption == [result.interrupted; 3]),
    ];
    rules.into_iter().filter(|(_, holds)| !holds).map(|(rule, _)| format!("it is not true that {rule}")).collect()
}
