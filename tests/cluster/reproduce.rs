//! Bringing a failure back: `rerun --until-violation`, and the faults that were injected by hand.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::live::Run;
use crate::support::{Until, eventually, read_json, ticketcd};

const SMALL: [&str; 4] = ["cluster.members=1", "cluster.election_timeout=100ms", "cluster.heartbeat_interval=10ms", "load.buyers=1"];

/// The main loop of a purchase script that takes a word off the file `mistakes` in each run, and makes that mistake with its first order.
const WITH_MISTAKES: &str = r#"
for number, line in enumerate(sys.stdin):
    order, mistake = json.loads(line)["order"], "none"
    if number == 0:
        mistake, *later = open("mistakes").read().split() or ["none"]
        open("mistakes", "w").write(" ".join(later))
    if mistake == "double":
        buy(order)
    print(json.dumps({"sold": True} if mistake == "lose" else buy(order)), flush=True)
"#;

/// The failures and errors in a directory's JUnit report.
fn red_cases(directory: &Path) -> usize {
    let junit = fs::read_to_string(directory.join("junit.xml")).unwrap();
    junit.matches("<failure").count() + junit.matches("<error").count()
}

#[test]
fn a_run_is_repeated_until_its_own_violation_is_back() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let example = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/buy.py")).unwrap();
    let (functions, _) = example.split_once("for line in sys.stdin:").unwrap();
    fs::write(at("buy.py"), format!("{functions}{WITH_MISTAKES}")).unwrap();
    let command = |mistakes: &str, arguments: &[&str]| {
        fs::write(at("mistakes"), mistakes).unwrap();
        ticketcd(arguments).current_dir(&directory)
    };
    command("lose", &["run", "quickstart", "--seed", "1", "--out", "run"])
        .until(Until::Operations(10))
        .set(&SMALL)
        // With so many tickets, a lost order cannot also be one beyond the stock, which would take over the headline.
        .set(&["dataset.stock={min=1000,max=1000}"])
        .set(&["objective=[]", "load.mix={purchase=1}", "load.strategy.command={run=['python3','buy.py'],timeout='30s'}"])
        .run()
        .expect_code(1);

    let reproduced = "The violation ledger: lost_order was reproduced in try 2 of 10.";
    let output = command("double lose", &["rerun", "run", "--until-violation", "--out", "back"]).run();
    output
        .expect_code(1)
        .expect_unwrapped(reproduced)
        .expect_unwrapped("A different violation appeared in try 1: ledger: duplicate_order.");
    assert_eq!(output.runs, 2);
    assert!(fs::read_to_string(at("back/summary.md")).unwrap().contains("was reproduced in try 2 of 10"));
    assert!(red_cases(&at("back")) > 0);

    let output = command("none none lose", &["rerun", "run", "--until-violation=2", "--out", "gone"]).run();
    output.expect_code(0).expect_unwrapped("The violation ledger: lost_order was not reproduced in 2 tries.");
    assert_eq!(red_cases(&at("gone")), 0);

    let output = command("double lose", &["rerun", "run", "--until-violation", "--budget", "1ms", "--json", "--out", "other"]).run();
    output.expect_code(1).expect_unwrapped("was not reproduced in 1 try. The budget of 1ms is used up. A different violation appeared");
    assert_eq!(output.json()["rows"][0]["verdict"], "violation");

    for (run, reason) in [("gone/try-1", "the run has no violation to reproduce"), ("back", "--until-violation repeats a single run")] {
        let output = command("", &["rerun", run, "--until-violation"]).run();
        assert_eq!(output.expect_code(64).expect_unwrapped(reason).runs, 0);
    }
}

/// When the only fault of a run began, and how long it lasted without the recovery.
fn start_and_length(result: &Value) -> [f64; 2] {
    let [fault] = &result["faults"].as_array().unwrap()[..] else { panic!("{:#}", result["faults"]) };
    assert!(fault["kind"] == "pause" && fault["target"] == "leader", "{fault:#}");
    let seconds = |name: &str| fault[name].as_f64().unwrap();
    [seconds("start_seconds"), seconds("end_seconds") - seconds("recovered_after_seconds") - seconds("start_seconds")]
}

#[tokio::test]
async fn a_fault_from_the_live_page_is_replayed_for_as_long_as_it_lasted() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let settings = SMALL.into_iter().chain(["objective=[]", "fault=[]", "load.warm_up=0s"]).flat_map(|setting| ["--set", setting]);
    let arguments: Vec<&str> = ["run", "kv"].into_iter().chain(settings).collect();
    let end = Until::Elapsed { time: "5s", because: "the fault has to come back at the same time of a load that lasts as long" };
    let run = Run::start_until(end, &arguments, &at("run"), None);
    let pause = r#"{"pause":{"target":"leader","for":"1m"}}"#;
    eventually("the page takes a fault", async || run.press("/faults", pause) == 204).await;
    let recorded = || fs::read_to_string(at("run/faults.jsonl")).unwrap();
    eventually("the fault has an effect", async || recorded().contains("\"effect\"")).await;
    assert_eq!(run.press("/heal", ""), 204);
    run.end(0);

    let command = |arguments: &[&str]| ticketcd(arguments).current_dir(&directory).run();
    let replaying = "replaying a fault that was injected by hand: pause leader at ";
    command(&["rerun", "run", "--out", "again"]).expect_code(0).expect_unwrapped(replaying);
    let [first, again] = ["run/result.json", "again/result.json"].map(|file| start_and_length(&read_json(&at(file))));
    assert!(first.iter().zip(again).all(|(first, again)| (first - again).abs() < 2.0), "{first:?} and {again:?}");
    // The run has nothing to shrink, but that is found only once its scenario is put together.
    command(&["shrink", "run"]).expect_code(64).expect_unwrapped(replaying);

    // Earlier versions did not record the settings.
    fs::write(at("run/faults.jsonl"), recorded().replace("\"by_hand\"", "\"unknown\"")).unwrap();
    command(&["shrink", "run"]).expect_unwrapped("was injected by hand and is not replayed");
}
