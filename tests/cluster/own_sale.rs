//! Sales with a user's own numbers, and the dry run of every command in the manual.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use ticketcd_history::event::{Event, FaultEvent, FaultStage, Phase, PhaseBegan};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::watch::{WatchBatch, WatchBody};

use crate::fixtures::hooked::HookedCluster;
use crate::sale::revisions_shown_at;
use crate::support::manual::{pages, words};
use crate::support::{Ticketcd, Until, etcd_binary, read_json, ticketcd};

fn command(words: &[String]) -> Ticketcd {
    ticketcd(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

/// How many seats were sold at each of the moments that `moment` finds.
fn seats_sold_at(run: &Path, moment: impl Fn(&Event) -> Option<u64>) -> Vec<usize> {
    let events: Vec<Event> = HistoryReader::open(&RunDir::new(run).history()).unwrap().map(Result::unwrap).collect();
    let sold_by = |revision: i64| {
        let batches = events.iter().filter_map(|event| match event {
            Event::WatchBatch(WatchBatch { body: WatchBody::Events(changes), .. }) => Some(changes),
            _ => None,
        });
        let changes = batches.flat_map(|changes| changes.iter()).filter(|change| change.kv.mod_revision <= revision);
        changes.map(|change| change.kv.key.to_text()).filter(|key| key.starts_with("seat:")).collect::<BTreeSet<_>>().len()
    };
    let moments: Vec<u64> = events.iter().filter_map(moment).collect();
    revisions_shown_at(run, &moments).into_iter().map(sold_by).collect()
}

#[test]
fn faults_come_at_their_shares_although_the_crowd_is_larger_than_the_hall() {
    let out = tempfile::tempdir().unwrap();
    let line =
        "run sale --events 3 --tickets 200 --buyers 400 --fault 'kill follower at 25% for 100ms' --fault 'pause any at 75% for 300ms'";
    // A claim that times out may be applied later, and the gate allows for that only for a while.
    let output = command(&words(line)).set(&["load.timeout=10s"]).arg("--out").arg(out.path()).run();
    output.expect_code(0).expect_unwrapped("200 of 200 sold").expect_unwrapped("ticketcd holds purchases for its faults");
    let sold = seats_sold_at(out.path(), |event| match event {
        Event::Fault(FaultEvent { at, stage: FaultStage::Injected { .. }, .. }) => Some(*at),
        _ => None,
    });
    // The last sales before a fault can end while it is put in place, so the result's own count sets the lower bounds.
    assert!(matches!(sold[..], [..=60, ..=160]), "{sold:?}");
    let result = read_json(&out.path().join("result.json"));
    let reported: Vec<u64> = result["faults"].as_array().unwrap().iter().map(|fault| fault["tickets_sold"].as_u64().unwrap()).collect();
    assert!(matches!(reported[..], [50..=60, 150..=160]), "{reported:?}");
}

#[test]
#[ignore = "extended"]
fn the_progress_has_one_line_for_each_fault_and_leaves_the_rest_to_verbose() {
    let progress = |more: &str| {
        let out = tempfile::tempdir().unwrap();
        let faults = "--fault 'kill leader at 25%' --fault 'partition follower at 60% for 500ms'";
        let run = command(&words(&format!("run sale --tickets 300 --buyers 20 {faults} {more}"))).set(&["load.timeout=10s"]);
        let output = run.env("COLUMNS", "80").arg("--out").arg(out.path()).run();
        output.expect_code(0);
        output.stderr
    };
    let short = progress("");
    let mut lines = short.lines();
    let milestones = ["measuring a sale of 300 tickets to 20 buyers", "fault 1: killed the leader m", "fault 2: cut off m", "sold out"];
    for words in milestones.into_iter().chain(["auditing every member", "checking the history"]) {
        assert!(lines.any(|line| line.contains(&format!(" s  {words}"))), "{words:?} is missing or out of order:\n{short}");
    }
    assert_eq!(["fault 1:", "fault 2:"].map(|words| short.matches(words).count()), [1, 1], "{short}");
    assert!(short.lines().all(|line| line.chars().count() <= 80), "{short}");
    let verbose = progress("--verbose");
    for detail in ["(pid ", "→m", "healed: "] {
        assert!(verbose.contains(detail) && !short.contains(detail), "{detail:?}:\n{short}\n{verbose}");
    }
}

#[test]
fn a_log_gets_a_line_while_nothing_happens() {
    let out = tempfile::tempdir().unwrap();
    let until = Until::Elapsed { time: "6s", because: "the line comes after four seconds of silence" };
    let run = command(&words("run sale --members 1 --buyers 2 --rate 20 --set load.ends_sold_out=false")).until(until);
    run.arg("--out").arg(out.path()).run().expect_code(0).expect_stderr(" s  selling: ");
}

#[test]
fn a_warm_up_leaves_the_stock_to_the_load() {
    let out = tempfile::tempdir().unwrap();
    let line = "run sale --members 1 --tickets 200 --buyers 50";
    let run = command(&words(line)).until(Until::Operations(100)).set(&["load.ends_sold_out=false", "load.warm_up=2m"]);
    run.arg("--out").arg(out.path()).run().expect_code(0);
    let sold = seats_sold_at(out.path(), |event| match event {
        Event::Phase(PhaseBegan { phase: Phase::Measurement, at }) => Some(*at),
        _ => None,
    });
    assert!(matches!(sold[..], [1..=20]), "{sold:?}");
}

/// The lines of a page's `sh` blocks, and the commands in its sentences.
fn command_lines(page: &str) -> Vec<&str> {
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let prose = page.split("```").step_by(2).flat_map(|text| text.split('`').skip(1).step_by(2));
    // A sentence may name a command without its arguments, or with a placeholder.
    let is_complete = |code: &&str| {
        let words = words(code);
        words.len() > 2 && !code.contains(['…', '\n']) && !words.iter().any(|word| word.chars().all(|letter| letter.is_ascii_uppercase()))
    };
    blocks.flat_map(str::lines).map(str::trim).chain(prose.filter(is_complete)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_in_the_manual_that_has_a_dry_run_passes_it() {
    let cluster = HookedCluster::start(3).await;
    let endpoints = cluster.url(0);
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    std::os::unix::fs::symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"), at.join("docs")).unwrap();
    fs::create_dir(at.join("bin")).unwrap();
    std::os::unix::fs::symlink(etcd_binary(), at.join("bin/etcd")).unwrap();
    std::os::unix::fs::symlink(etcd_binary(), at.join("bin/old-etcd")).unwrap();
    let mut seen = BTreeSet::new();
    for (name, page) in pages() {
        for line in command_lines(&page) {
            let line = line.replace("$ETCDCTL_ENDPOINTS", &endpoints).replace("$KINE_ENDPOINT", &endpoints);
            let all = words(&line.replace("$ETCD_IMAGE", "etcd:test").replace("$TICKETCD_IMAGE", "ticketcd:test"));
            if let [copy, from, to] = all.as_slice()
                && copy == "cp"
            {
                fs::copy(at.join(from), at.join(to)).unwrap();
            }
            // `docker run` has the command after the image's name. The reader's own program comes after `--`.
            let own: Vec<String> = all.into_iter().skip_while(|word| word != "ticketcd").skip(1).take_while(|word| word != "--").collect();
            let verb = own.first().map_or("", String::as_str);
            if let Some((_, file)) = line.split_once(" > ").filter(|_| verb == "scenario") {
                fs::write(at.join(&words(file)[0]), &command(&own).current_dir(at).run().expect_code(0).stdout).unwrap();
            }
            let mut own: Vec<String> = own.iter().filter(|word| *word != "--dry-run").cloned().collect();
            if !["run", "exec", "capacity"].contains(&verb) || !seen.insert(own.clone()) {
                continue;
            }
            // A dry run checks that it could write there, and this path is one inside a container.
            own.iter_mut().filter(|word| word.starts_with("/reports/")).for_each(|word| word.insert(0, '.'));
            let dry_run = command(&own).arg("--dry-run").current_dir(at).env("TICKETCD_IMAGE", "ticketcd:test");
            let output = dry_run.env("KUBECONFIG", at.join("no-cluster")).run_async().await;
            assert!(output.code == Some(0) && !output.stderr.contains("warning: The "), "{name}: {output}");
        }
    }
    assert!(seen.len() >= 60, "{seen:?}");
}
