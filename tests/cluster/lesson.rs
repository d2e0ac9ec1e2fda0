//! `ticketcd lesson`, as a class sees it.

use std::path::Path;

use itertools::Itertools as _;

use crate::support::{Prerequisite, Until, require, ticketcd};

/// Follows the "Try …" of a failed run. The new run must pass, with the same scenario except for the text `before`, which becomes `after`.
fn follow_advice(failed: &Path, before: &str, after: &str) -> String {
    let summary = ticketcd(&["check"]).arg(failed).run().expect_code(1).unwrapped();
    let advice = summary.split_once(" Try ").and_then(|(_, rest)| rest.split_once(". ")).unwrap_or_else(|| panic!("{summary}")).0;
    let fixed = tempfile::tempdir().unwrap();
    let command = ticketcd(&["run", "--seed", "1", "--out"]).arg(fixed.path()).arg(failed.join("scenario.toml"));
    let output = command.args(&advice.split(' ').collect_vec()).run().expect_code(0).unwrapped();
    assert!(!output.contains("does not take over"), "{output}");
    let [first, mut second] =
        [failed, fixed.path()].map(|run| ticketcd::scenario::load(run.join("scenario.toml").to_str().unwrap(), &[]).unwrap());
    let [old, new] =
        [&first, &second].map(|scenario| format!("{} {:?}", scenario.load.strategy.name(), scenario.load.strategy.changed_settings()));
    assert_eq!(old.replace(before, after), new);
    (second.load.strategy, second.load.alternatives) = (first.load.strategy.clone(), first.load.alternatives.clone());
    // An expectation belongs to the strategy that it was written for.
    second.expect.clone_from(&first.expect);
    assert_eq!(first, second);
    output
}

#[test]
fn the_lock_expires_and_oversells_and_the_fence_withstands_the_same_stall() {
    let directory = tempfile::tempdir().unwrap();
    let output = ticketcd(&["lesson", "lock", "--no-wait", "--out"]).arg(directory.path()).run();
    let mut rest = output.expect_code(0).stdout.as_str();
    for part in ["tickets were sold, but only 10 exist", "gets the lock", "its lease expires", "gets the lock", "should have been refused"]
    {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in its place: {output}")).1;
    }
    let fenced = follow_advice(directory.path(), "lock", "fenced-lock");
    assert!(fenced.contains("10 of 10 sold") && fenced.contains("gave up"), "{fenced}");
}

#[test]
#[ignore = "extended"]
fn the_advice_on_blind_retries_and_on_split_transactions_works() {
    let retry = ticketcd(&["run", "lesson-retry"]);
    let split = ticketcd(&["run", "lesson-oversell"]).set(&["load.strategy=two-step", "load.buyers=4"]).until(Until::Operations(200));
    for (run, before, after) in [(retry, "blind", "same-guard"), (split, "two-step", "optimistic")] {
        let directory = tempfile::tempdir().unwrap();
        run.set(&["cluster.members=1"]).arg("--out").arg(directory.path()).run().expect_code(1);
        follow_advice(directory.path(), before, after);
    }
}

#[test]
fn advice_that_is_passed_to_a_lesson_leads_to_its_scenario() {
    let output = ticketcd(&["lesson", "lock", "--strategy", "fenced-lock"]).run();
    output.expect_code(64).expect_unwrapped("add --strategy to `ticketcd run lesson-lock --seed 1`");
}

#[test]
fn a_setting_that_the_new_strategy_lacks_is_reported() {
    let output = ticketcd(&["run", "lesson-lock", "--strategy", "hold", "--dry-run"]).run();
    output.expect_code(0).expect_unwrapped("`hold` does not take over these settings of `lock`:").expect_stderr("stall");
}

#[test]
fn one_purchase_is_drawn_from_its_request_to_its_commit() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let output = ticketcd(&["lesson", "purchase", "--no-wait", "--out", directory.path().to_str().unwrap()]).run();
    let text = &output.expect_code(0).stdout;
    let page = std::fs::read_to_string(directory.path().join("report.html")).unwrap();
    for shown in [text, &page] {
        let (_, diagram) = shown.split_once("  request\n").unwrap_or_else(|| panic!("{shown}"));
        let (in_flight, _) = diagram.split_once("response: OK").unwrap();
        assert!(in_flight.matches("fsync of entr").count() >= 2 && in_flight.contains("MsgAppResp"), "{in_flight}");
    }
    assert!(page.contains("One election") && page.contains("MsgVoteResp term"));
}

#[test]
fn lessons_are_listed_and_another_scenario_is_none() {
    let output = ticketcd(&["lesson"]).run();
    assert!(output.code == Some(0) && ["oversell", "quorum", "upgrade"].iter().all(|name| output.stdout.contains(name)), "{output}");
    ticketcd(&["lesson", "quickstart"]).run().expect_code(64).expect_stderr("no [lesson] table");
}

#[test]
#[ignore = "extended"]
fn scripts_are_ranked_by_what_they_did_and_none_stays_behind() {
    let directory = tempfile::tempdir().unwrap();
    let scripts = directory.path().join("scripts");
    std::fs::create_dir(&scripts).unwrap();
    let correct = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/buy.py")).unwrap();
    let foreign = correct.replace(
        r#"answer = ask({"txn": {"success": reads}})"#,
        r#"answer = ask({"txn": {"success": [{"put": {"key": "theirs", "value": "mine"}}]}})"#,
    );
    // It writes only when two buyers have read, so that they race however slow the machine is.
    let readers = directory.path().join("readers");
    std::fs::create_dir(&readers).unwrap();
    let meet = format!(
        "        import os, time\n        open(os.path.join({readers:?}, str(os.getpid())), 'w').close()\n        \
         while len(os.listdir({readers:?})) < 2: time.sleep(0.01)\n        puts = "
    );
    let racy = correct.replace(r#""guards": guards"#, r#""guards": []"#).replace("        puts = ", &meet);
    assert!(racy.contains("listdir") && racy.contains(r#""guards": []"#));
    assert!(foreign != correct && racy != correct);
    let hanging = "import sys, time\nfor line in sys.stdin:\n    time.sleep(4321)\n".to_owned();
    for (name, text) in [("a-racy.py", &racy), ("b-hanging.py", &hanging), ("c-foreign.py", &foreign), ("d-correct.py", &correct)] {
        std::fs::write(scripts.join(name), text).unwrap();
    }
    let out = directory.path().join("out");
    // The first order of a process includes the start of Python, which takes seconds on an overloaded machine.
    let patient = ["load.strategy.command.timeout=20s", "load.timeout=20s"];
    let output = ticketcd(&["grade", "--seeds", "1", "--out"])
        .arg(&out)
        .arg(&scripts)
        .until(Until::Elapsed { time: "3s", because: "the script that hangs would need its whole timeout for each operation" })
        .set(&["load.buyers=3", "dataset.events=1", "cluster.members=1"])
        .set(&patient)
        .run();
    let text = &output.expect_code(0).stdout;
    let place = |name: &str| text.find(name).unwrap_or_else(|| panic!("no {name} in {text}"));
    assert!(place("d-correct") < place("b-hanging") && place("d-correct") < place("c-foreign"), "{text}");
    assert!(place("b-hanging") < place("a-racy") && place("c-foreign") < place("a-racy"), "{text}");
    let row = |name: &str| text[place(name)..].split_whitespace().take(2).join(" ");
    assert_eq!([row("d-correct"), row("a-racy")], ["d-correct pass", "a-racy violation"], "{text}");
    let scripts = scripts.display().to_string();
    let is_left = |entry: std::fs::DirEntry| {
        std::fs::read(entry.path().join("cmdline")).is_ok_and(|line| String::from_utf8_lossy(&line).contains(&scripts))
    };
    assert!(!std::fs::read_dir("/proc").unwrap().flatten().any(is_left), "a script still runs");
}

mod alone {
    use super::*;

    /// With the advice, the buyers lose most of their races. A fraction of two cores does not finish the sale in the time that it has.
    #[test]
    fn a_lesson_asks_runs_and_explains() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("run").display().to_string();
        let output = ticketcd(&["lesson", "oversell", "--no-wait", "--out", &out]).run();
        output.expect_code(0);
        let place = |part: &str| output.stdout.find(part).unwrap_or_else(|| panic!("no {part:?} in {output}"));
        let order =
            ["60 buyers want the same tickets", "  2  more than exist", "VIOLATION", "should be", "(r reads the stock", "Answer 2", &out];
        assert!(order.map(place).is_sorted(), "{output}");
        for jargon in ["Throughput", "Disturbed", "Checks", "conservation", "pink"] {
            assert!(!output.stdout.contains(jargon), "{jargon} is in {output}");
        }
        // Both buyers of the violation are drawn.
        assert!(
            output.stdout.lines().filter(|line| line.trim_start().starts_with("buyer ") && line.contains('W')).count() >= 2,
            "{output}"
        );
        follow_advice(out.as_ref(), "naive", "optimistic");
    }
}
