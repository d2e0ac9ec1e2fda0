//! `--vary` from the command line to the members, the table and `compare`.

use std::fs;

use serde_json::Value;

use crate::support::{Until, read_json, ticketcd};

#[test]
fn each_variant_runs_with_its_own_settings_and_compare_accepts_them() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = "name = \"mine\"\n[cluster]\nmembers = 1\nflags = [\"--snapshot-count=7\"]\n[load]\nworkload.kv = {}\n";
    fs::write(directory.path().join("mine.toml"), scenario).unwrap();
    let run = |arguments: &[&str]| ticketcd(arguments).until(Until::Operations(500)).current_dir(directory.path()).run();
    let vary = ["run", "mine.toml", "--vary", "--snapshot-count=1234,56789", "--with", "clients=1,2", "--out", "out"];
    run(&[&vary[..], &["--dry-run"]].concat()).expect_code(0).expect_stdout("snapshot-count-56789").expect_stdout("Total time  about ");
    run(&vary).expect_code(0).expect_unwrapped("--snapshot-count clients verdict").expect_stderr("load.buyers=2 · about ");

    let out = directory.path().join("out");
    let matrix: Value = read_json(&out.join("matrix.json"));
    for (position, count) in ["1234", "56789"].into_iter().enumerate() {
        assert_eq!(matrix["rows"][position]["settings"][0]["value"], count);
        let log = fs::read_to_string(out.join(format!("snapshot-count-{count}/members/m1.log"))).unwrap();
        assert!(log.contains(&format!("\"snapshot-count\":{count}")), "{log}");
    }
    assert!(fs::read_to_string(out.join("report.html")).unwrap().contains("id=\"curve-0\""));
    assert!(fs::read_to_string(out.join("summary.md")).unwrap().contains("| --snapshot-count | clients | verdict |"));

    // A busy machine disturbs the runs, and only --force gets past that. An unintended difference would still show as a warning.
    let compare = ticketcd(&["compare", "--force", "out/snapshot-count-1234", "--", "out/snapshot-count-56789"]);
    let compared = compare.current_dir(directory.path()).run();
    compared.expect_code(0).expect_unwrapped("varied: --snapshot-count: 1234 → 56789 varied: load.buyers: 1 → 2");
    assert!(!compared.unwrapped().contains("the sides differ"), "{}", compared.text());
}
