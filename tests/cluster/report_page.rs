//! The report page of a run directory, as `ticketcd report` writes it.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::{find_check, read_json, ticketcd};

/// A synthetic run with a lost order, and its page.
fn page() -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    let arguments = ["history", "generate", "--operations", "3000", "--buyers", "20", "--mutation", "lost-order", "--out", "run"];
    ticketcd(&arguments).current_dir(directory.path()).run().expect_code(0);
    let output = ticketcd(&["report", "run"]).current_dir(directory.path()).run();
    output.expect_code(0);
    assert_eq!(output.stdout, "run/report.html\n");
    let page = fs::read_to_string(directory.path().join("run/report.html")).unwrap();
    (directory, page)
}

#[test]
fn the_page_of_a_violation_explains_it_and_draws_the_load() {
    let (directory, page) = page();
    for part in [
        "<strong>violation</strong>",
        "<b>ledger</b> · lost order",
        "id=\"throughput\"",
        "id=\"latency\"",
        "<path class=\"line one\" d=\"M",
    ] {
        assert!(page.contains(part), "{part} is not on the page");
    }
    let result = read_json(&directory.path().join("run/result.json"));
    let sold: u64 = result["series"].as_array().unwrap().iter().map(|second| second["sold"].as_u64().unwrap()).sum();
    assert_eq!(sold, result["load"]["sold"].as_u64().unwrap());
    assert!(directory.path().join("run/junit.xml").exists() && directory.path().join("run/latency.hlog").exists());
}

#[test]
fn the_chart_and_the_junit_file_of_an_oversell_have_the_figures_of_the_check() {
    let directory = tempfile::tempdir().unwrap();
    let (example, run) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("reports/example/violation"), directory.path().join("run"));
    assert!(Command::new("cp").arg("-R").arg(example).arg(&run).status().unwrap().success());
    ticketcd(&["report"]).arg(&run).run().expect_code(0);
    let result = read_json(&run.join("result.json"));
    let oversold = find_check(&result, "oversell")["anomalies"].as_array().unwrap().iter().find(|group| group["kind"] == "oversold");
    let (excess, sold, stock) = (&oversold.unwrap()["worst"]["severity"], &result["tickets"]["sold"], &result["tickets"]["stock"]);
    for (file, part) in [
        ("report.html", format!("oversold by {excess} tickets")),
        ("report.html", format!("{sold} tickets were sold, but only {stock} exist.")),
        ("junit.xml", format!("message=\"{sold} tickets were sold, but only {stock} exist.")),
    ] {
        assert!(fs::read_to_string(run.join(file)).unwrap().contains(&part), "{part} is not in {file}");
    }
}

#[test]
fn the_page_needs_no_network_and_runs_no_script() {
    let (_directory, page) = page();
    for foreign in ["<script", "http:", "https:", "@import", "url("] {
        assert!(!page.contains(foreign), "{foreign} is on the page");
    }
    assert!(page.len() < 300_000, "{} bytes", page.len());
}

#[test]
fn a_report_on_no_run_says_what_to_do() {
    let directory = tempfile::tempdir().unwrap();
    ticketcd(&["report", "nowhere"]).current_dir(directory.path()).run().expect_code(64).expect_stderr("cannot report on nowhere");
}

#[test]
fn the_step_summary_of_a_ci_system_is_appended_to() {
    let (directory, _) = page();
    let summary = directory.path().join("step.md");
    fs::write(&summary, "before\n").unwrap();
    let check = |summary: &Path| ticketcd(&["check", "run"]).current_dir(directory.path()).env("GITHUB_STEP_SUMMARY", summary).run();
    check(&summary).expect_code(1);
    let text = fs::read_to_string(&summary).unwrap();
    assert!(text.starts_with("before\n## ") && text.contains("| ledger | ❌ violation |"), "{text}");
    assert!(directory.path().join("run/summary.md").exists());
    check(directory.path()).expect_code(1).expect_stderr("cannot write the step summary");
}

#[test]
fn the_operations_of_a_run_are_exported_and_a_directory_of_runs_has_an_index() {
    let (directory, _) = page();
    ticketcd(&["report", "run", "--csv", "operations.csv"]).current_dir(directory.path()).run().expect_code(0);
    let table = fs::read_to_string(directory.path().join("operations.csv")).unwrap();
    let result = read_json(&directory.path().join("run/result.json"));
    // Sold purchases are among all purchases, and deliveries are no operations of a client.
    let lines = result["latency"].as_array().unwrap().iter().filter(|line| line["phase"] == "steady" && line["clock"] == "response");
    let timed: u64 = lines.filter(|line| line["operation"] != "purchase.sold").map(|line| line["count"].as_u64().unwrap()).sum();
    let with_latency = table.lines().skip(1).filter(|line| line.split(',').nth(4) != Some(""));
    // The export has every operation, but the latencies leave out sold-out responses and the load after the sell-out.
    let sale = &result["load"]["sale"];
    let is_in_sale = |line: &&str| line.split(',').nth(1).unwrap().parse::<f64>().unwrap() < sale["seconds"].as_f64().unwrap();
    assert_eq!(with_latency.filter(is_in_sale).count() as u64, timed + sale["orders"]["sold_out"].as_u64().unwrap());
    assert_eq!(table.lines().count() as u64, result["load"]["offered"].as_u64().unwrap() + 1);
    assert!(table.lines().all(|line| line.split(',').count() == 9), "{}", table.lines().next().unwrap());

    let output = ticketcd(&["report", "."]).current_dir(directory.path()).run();
    assert_eq!(output.stdout, "./index.html\n");
    assert!(fs::read_to_string(directory.path().join("index.html")).unwrap().contains("run/report.html"));
    ticketcd(&["report", ".", "--csv", "operations.csv"]).current_dir(directory.path()).run().expect_code(64);
}

#[test]
fn runs_are_not_compared_with_flags_behind_the_separator() {
    let (directory, _) = page();
    ticketcd(&["compare", "run", "--", "run", "--gate=5%"])
        .current_dir(directory.path())
        .run()
        .expect_code(64)
        .expect_stderr("--gate=5% is read as a run directory: flags come before the `--`");
    ticketcd(&["compare", "run", "--", "run"]).current_dir(directory.path()).run().expect_code(64).expect_stderr("run is given twice");
}

#[test]
fn a_gate_fails_a_candidate_with_a_violation_and_rejects_a_misspelt_metric() {
    let (directory, _) = page();
    let gate = |metric| {
        let arguments = ["compare", "--force", "--gate=1000%", "--metric", metric, "--junit", "gate.xml", "run", "--", "run"];
        ticketcd(&arguments).current_dir(directory.path()).run()
    };
    gate("purchase.respons.p99").expect_code(64).expect_stderr("purchase.response.p99");
    let (output, line) = (gate("purchase.response.p99"), "Gate failed: the candidate run run had a violation.");
    output.expect_code(1);
    assert_eq!(output.stdout.lines().next(), Some(line));
    assert!(fs::read_to_string(directory.path().join("gate.xml")).unwrap().contains(&format!("<failure message=\"{line}\"")));
}
