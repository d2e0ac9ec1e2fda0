//! Text of others, in what is printed for people: nothing that a terminal obeys, no forged rows, and no panic over its length.

use std::fs;
use std::path::Path;

use serde_json::Value;
use ticketcd_base::printable::is_hidden;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Request};

use crate::member::{Member, TIMEOUT};
use crate::support::{read_json, ticketcd};

/// Fills the clipboard, clears the screen, forges a line, turns the text around, and hides a part of it.
const HOSTILE: &str = "x\u{1b}]52;c;eA==\u{7}\u{1b}[2J\u{9b}31m\nFORGED\r\u{202e}y\u{200b}\u{feff}\u{e0041}";

fn assert_shown(what: &str, bytes: &[u8]) {
    let text = String::from_utf8(bytes.to_vec()).unwrap();
    let hidden: Vec<char> = text.chars().filter(|letter| *letter != '\n' && is_hidden(*letter)).collect();
    assert!(hidden.is_empty(), "{what}: {hidden:?} in {text}");
    assert!(!text.lines().any(|line| line.starts_with("FORGED")), "{what}: a forged line in {text}");
    assert!(!text.contains("panicked"), "{what}: {text}");
}

/// Puts hostile text behind every text of a JSON value, except where it decides how the file is read.
fn spoil(value: &mut Value) {
    match value {
        Value::String(text) if !text.is_empty() => text.push_str(HOSTILE),
        Value::Array(values) => values.iter_mut().for_each(spoil),
        Value::Object(fields) => {
            let is_read = |name: &str| matches!(name, "layout" | "workload" | "started" | "log" | "prefix");
            fields.iter_mut().filter(|(name, _)| !is_read(name)).for_each(|(_, value)| spoil(value));
        }
        _ => {}
    }
}

#[test]
fn every_report_of_a_shared_run_shows_what_it_would_otherwise_obey() {
    let directory = tempfile::tempdir().unwrap();
    let run = directory.path().join("run");
    let path = run.to_str().unwrap();
    let generated = ["history", "generate", "--operations", "2000", "--tickets", "3", "--buyers", "20", "--seed", "4", "--out", path];
    ticketcd(&generated).run().expect_code(0);
    let mut info = read_json(&run.join("run.json"));
    spoil(&mut info);
    fs::write(run.join("run.json"), info.to_string()).unwrap();
    for arguments in [&["check"][..], &["check", "--json"], &["report"], &["history", "cat"]] {
        let output = ticketcd(&[arguments, &[path]].concat()).run();
        assert!([0, 2].contains(&output.code.unwrap()), "{arguments:?}: {}", output.stderr);
        assert_shown(&format!("{arguments:?}"), output.stdout.as_bytes());
        assert_shown(&format!("standard error of {arguments:?}"), output.stderr.as_bytes());
    }
    for file in ["report.html", "junit.xml", "summary.md", "result.json"] {
        assert_shown(file, &fs::read(run.join(file)).unwrap());
    }
    // For programs it is exact.
    let result = read_json(&run.join("result.json"));
    assert!(result["scenario"].as_str().unwrap().ends_with(HOSTILE));
}

#[test]
fn an_error_shows_the_name_of_a_file_that_it_would_otherwise_obey() {
    let path = format!("/no/such/{HOSTILE}");
    for arguments in [["check", &path], ["scenario", "show"]] {
        let output = ticketcd(&[arguments[0], arguments[1], &path][..if arguments[0] == "check" { 2 } else { 3 }]).run();
        assert!(output.code != Some(0));
        assert!(Path::new(&path).parent().is_some_and(|parent| !parent.exists()));
        assert!(!output.stderr.chars().any(|letter| letter != '\n' && is_hidden(letter)), "{:?}", output.stderr);
    }
}

#[tokio::test]
async fn a_query_of_hostile_and_huge_values_shows_them_cut() {
    let member = Member::start(&[]).await;
    let client = member.client().await;
    let put = async |key: &str, value: String| {
        let put = Request::Put(Put { key: format!("ticketcd/{key}").into(), value: value.into(), ..Put::default() });
        assert!(matches!(client.call(&put, TIMEOUT).await, CallOutcome::Ok(_)));
    };
    let huge = "w".repeat(1_000_000);
    let name = serde_json::to_string(HOSTILE).unwrap();
    put(
        "event:e1",
        format!(r#"{{"name":{name},"description":"","location":"Bonn","type":"concert","date":"2024-06-01","current_quantity":0}}"#),
    )
    .await;
    put("search:type:concert", format!(r#"["e1","{huge}"]"#)).await;
    let endpoint = member.endpoint().to_string();
    let query = ["query", "search", "--type", "concert", "--endpoints", &endpoint];
    let output = ticketcd(&query).run();
    output.expect_code(0);
    assert_shown("query search", output.stdout.as_bytes());
    assert!(output.stdout.contains('…') && output.stdout.len() < 10_000, "{} bytes", output.stdout.len());
    let response = ticketcd(&[&query[..], &["--json"]].concat()).run().json();
    assert!(response["events"].as_array().unwrap().iter().any(|event| event["name"] == HOSTILE));
}

#[test]
fn a_wrong_argument_is_shown_and_not_obeyed() {
    for arguments in [
        &["run", "--seed", HOSTILE][..],
        &[HOSTILE],
        &["check", "--memory", HOSTILE, "x"],
        &["hunt", "--out", HOSTILE, "--runs", "1", "--etcd", "x"],
    ] {
        let output = ticketcd(arguments).run();
        output.expect_code(64);
        assert!(!output.stderr.chars().any(|letter| letter != '\n' && is_hidden(letter)), "{arguments:?}: {:?}", output.stderr);
    }
}

#[tokio::test]
async fn a_purchase_at_a_hostile_event_forges_no_line() {
    let member = Member::start(&[]).await;
    let client = member.client().await;
    let name = serde_json::to_string(HOSTILE).unwrap();
    let event =
        format!(r#"{{"name":{name},"description":"","location":"Bonn","type":"concert","date":"2024-06-01","current_quantity":6}}"#);
    let ticket = r#"{"total_quantity":8,"current_quantity":6,"price":49.90}"#;
    for (key, value) in
        [("event:e1", event.as_str()), ("ticket:e1:pink", ticket), ("user:ann", r#"{"name":"Ann","email":"a","password":"x","role":"c"}"#)]
    {
        let put = Request::Put(Put { key: format!("ticketcd/{key}").into(), value: value.into(), ..Put::default() });
        assert!(matches!(client.call(&put, TIMEOUT).await, CallOutcome::Ok(_)));
    }
    let endpoint = member.endpoint().to_string();
    for (quantity, code) in [("pink=1", 0), ("pink=9", 1)] {
        let output = ticketcd(&["buy", "e1", "--buyer", "ann", quantity, "--endpoints", &endpoint]).run();
        output.expect_code(code);
        assert_shown("buy", output.stdout.as_bytes());
    }
}
