//! Objectives and bottlenecks, on a real etcd.

use std::path::Path;

use serde_json::Value;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;

use crate::support::{Output, Until, read_json, ticketcd};

/// A short sale on one member, with objectives.
fn scenario(objectives: &str) -> String {
    format!(
        r#"
name = "objectives"

[cluster]
members = 1

[dataset]
users = 20
events = 4
ticket_types = 2
stock = {{ min = 1_000, max = 2_000 }}

[load]
buyers = 10
arrivals.closed = {{ think = "20ms" }}

{objectives}
"#
    )
}

/// Checks the directory again, as if its scenario had asked for these objectives.
fn judged_again(directory: &Path, objectives: &str) -> Output {
    let file = RunDir::new(directory).scenario();
    let mut recorded: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    recorded.extend(objectives.parse::<toml::Table>().unwrap());
    std::fs::write(file, recorded.to_string()).unwrap();
    ticketcd(&["check"]).arg(directory).run()
}

#[test]
fn a_run_is_held_against_its_objectives_and_says_what_limited_it() {
    let temporary = tempfile::tempdir().unwrap();
    let file = temporary.path().join("objectives.toml");
    let possible = "[[objective]]\nmetric = \"purchases_per_second\"\nabove = 0\n";
    let impossible = "[[objective]]\nmetric = \"purchase.response.p50\"\nbelow = \"0.000001ms\"\n";
    std::fs::write(&file, scenario(&format!("{possible}{impossible}"))).unwrap();
    let directory = temporary.path().join("run");
    // The buyers think for three seconds in all, which is long enough for three samples of the metrics.
    ticketcd(&["run", file.to_str().unwrap(), "--seed", "1", "--out", directory.to_str().unwrap()])
        .until(Until::Operations(1_500))
        .run()
        .expect_code(3)
        .expect_text("MISSED    purchase.response.p50 was ");

    let result = read_json(&RunDir::new(&directory).result());
    assert_eq!(result["verdict"], "objective_missed");
    let outcomes: Vec<&Value> = result["objectives"].as_array().unwrap().iter().map(|objective| &objective["outcome"]).collect();
    assert_eq!(outcomes, ["met", "missed"]);
    assert!(result["objectives"][1]["measured"].as_f64().unwrap() > 0.0);
    assert_schema(&result);
    assert_resources(&result);
    assert_samples(&directory);

    // Judging is from the directory alone, so what it asks for decides.
    judged_again(&directory, possible).expect_code(0);
    judged_again(&directory, impossible).expect_code(3);
    let unmeasured = "[[objective]]\nmetric = \"search.response.p50\"\nbelow = \"1h\"\n";
    let output = judged_again(&directory, unmeasured);
    output.expect_stdout("scenario.toml was modified after the run");
    assert_eq!(output.code, Some(2), "an unmeasured objective is never met: {output}");
    std::fs::remove_file(RunDir::new(&directory).scenario()).unwrap();
    let output = ticketcd(&["check", directory.to_str().unwrap()]).run();
    assert_eq!(output.code, Some(2), "the objectives are unknown");
}

fn assert_schema(result: &Value) {
    let schema: Value = serde_json::from_str(include_str!("../../docs/result.schema.json")).unwrap();
    let validator = jsonschema::validator_for(&schema).unwrap();
    let errors: Vec<String> = validator.iter_errors(result).map(|error| format!("{error} at {}", error.instance_path())).collect();
    assert!(errors.is_empty(), "{errors:#?}");
}

/// The figures are those of a member that wrote, on a machine that was busy with it.
fn assert_resources(result: &Value) {
    assert_ne!(result["limited_by"]["by"], "not_known", "{}", result["limited_by"]);
    let member = &result["resources"]["members"][0];
    let positive = |figure: &Value| figure.as_f64().is_some_and(|figure| figure > 0.0);
    for name in ["seconds", "fsync_ms", "backend_commit_ms", "cpu_percent", "resident_mib", "database_mib", "quota_mib"] {
        assert!(positive(&member[name]), "{name}: {member:#}");
    }
    assert_eq!((&member["name"], &member["no_space"]), (&Value::from("m1"), &Value::from(false)));
    let host = &result["resources"]["host"];
    assert!(positive(&host["own_cpu_percent"]) && positive(&host["processors"]), "{host:#}");
    let busy = host["busy_percent"].as_f64().unwrap();
    assert!((0.1..=100.0).contains(&busy), "{host:#}");
}

/// Totals only grow, and a member that took the load has synced its log.
fn assert_samples(directory: &Path) {
    let mut members = Vec::new();
    let mut host = Vec::new();
    for event in HistoryReader::open(&RunDir::new(directory).history()).unwrap() {
        match event.unwrap() {
            Event::Metrics(sample) => members.push(sample),
            Event::Host(sample) => host.push(sample),
            _ => {}
        }
    }
    let first_life: Vec<_> = members.iter().filter(|sample| sample.incarnation == 1).filter_map(|sample| sample.metrics.as_ref()).collect();
    assert!(first_life.len() >= 3, "{members:?}");
    for pair in first_life.windows(2) {
        assert!(pair[0].fsync.count <= pair[1].fsync.count && pair[0].cpu_us <= pair[1].cpu_us, "{pair:?}");
    }
    let (first, last) = (first_life.first().unwrap(), first_life.last().unwrap());
    assert!(last.fsync.count > first.fsync.count && last.fsync.sum_us > first.fsync.sum_us, "{first:?} {last:?}");
    assert!(host.len() >= 3 && host.windows(2).all(|pair| pair[0].own_cpu_us <= pair[1].own_cpu_us), "{host:?}");
}

#[test]
fn a_full_database_stops_the_load_and_makes_the_run_invalid() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("full.toml");
    let text = r#"
        name = "full"
        cluster = { members = 1, flags = ["--quota-backend-bytes=4194304"] }
        load = { buyers = 16, warm_up = "0s", workload.kv = { put = 1, key_space_size = 20, val_size = 16384 } }
    "#;
    std::fs::write(&file, text).unwrap();
    let out = directory.path().join("run").display().to_string();
    let run = ticketcd(&["run", &file.display().to_string(), "--seed", "1", "--out", &out]).until(Until::Stopped).run();
    let result = read_json(&RunDir::new(&out).result());
    assert_eq!(run.code, Some(4), "{}", result["reasons"]);
    assert!(result["reasons"][0].as_str().unwrap().starts_with("The database reached its quota"), "{}", result["reasons"]);
    assert!(result["load"]["seconds"].as_f64().unwrap() < 100.0, "{}", result["load"]);
    assert_eq!(ticketcd(&["check", &out]).run().code, Some(4), "the cause is in the history");
}
