//! `query`, `buy` and `dataset` against an endpoint that is no etcd: they end in bounded time, say so, and act on nothing that was
//! not asked for.

mod protobuf;
mod server;

use std::process::Stdio;
use std::time::Duration;

use ticketcd_base::printable::is_hidden;
use tokio::task::JoinSet;

use server::{EVERY, Endpoint, Wrong};

use crate::support::{Output, ticketcd};

/// Every command that takes `--endpoints`. The endpoint reports no quota, and has no marker.
const COMMANDS: [&[&str]; 7] = [
    &["query", "purchases", "ann"],
    &["query", "revenue"],
    &["query", "search"],
    &["buy", "e1", "--buyer", "ann", "pink=1", "--quota", "2GiB"],
    &["dataset", "load", "--users", "5", "--events", "2", "--quota", "2GiB"],
    &["dataset", "verify", "--users", "5", "--events", "2"],
    &["dataset", "clean", "--yes", "--quota", "2GiB"],
];

/// What the tests allow a command that gets no complete response.
const LIMIT: &str = "2s";
/// What they allow any other command. A request gets a fifth of it, which must outlast a pause of the machine.
const AMPLE_LIMIT: &str = "10s";
/// How long they wait for a command at most: a child that hangs fails the test.
const PATIENCE: Duration = Duration::from_secs(20);

async fn run(command: &[&str], endpoints: &str, limit: &str) -> Output {
    ticketcd(command).args(&["--endpoints", endpoints, "--command-timeout", limit]).stdin(Stdio::null()).run_within(PATIENCE).await
}

/// Runs a command against an endpoint that responds in this way. Returns its exit code and its standard error, which is short and safe.
async fn against(wrong: Wrong, command: &[&str]) -> (i32, String) {
    let endpoint = Endpoint::start(wrong).await;
    let limit = if matches!(wrong, Wrong::Silence | Wrong::HalfAndSilence) { LIMIT } else { AMPLE_LIMIT };
    let output = run(command, &endpoint.address.to_string(), limit).await;
    let text = output.stderr;
    assert!(!text.contains("panicked") && text.len() < 20_000, "{wrong:?} {command:?}: {text}");
    assert!(!text.chars().any(|letter| letter != '\n' && is_hidden(letter)), "{wrong:?} {command:?}: {text:?}");
    assert!(!text.lines().any(|line| line.starts_with("FORGED")), "{wrong:?} {command:?}: {text:?}");
    (output.code.unwrap_or_else(|| panic!("{wrong:?} {command:?} was killed: {text}")), text)
}

/// What a command ends with. `Wrong::Nothing` has only the responses of a shop that is never written to.
fn expected(wrong: Wrong, command: &[&str]) -> (i32, &'static str) {
    let is_dataset = command[0] == "dataset";
    let slow = if is_dataset { "tried for 1s" } else { "no response within 400 ms" };
    match (wrong, command) {
        // Its marker was not written by this program, and so on: what the response is made of does not matter, or not yet.
        (
            Wrong::Nothing | Wrong::FewerParts | Wrong::EmptyParts | Wrong::DeepValues | Wrong::SilenceAboutWrites | Wrong::OldRevision,
            ["dataset", "load", ..],
        ) => (6, "not written by this program"),
        (
            Wrong::Nothing | Wrong::FewerParts | Wrong::EmptyParts | Wrong::DeepValues | Wrong::SilenceAboutWrites,
            ["dataset", "verify", ..],
        ) => (1, ""),
        (Wrong::Nothing | Wrong::FewerParts | Wrong::EmptyParts | Wrong::DeepValues | Wrong::SilenceAboutWrites, _) if is_dataset => {
            (6, "it still has a key whose deletion was acknowledged")
        }
        (Wrong::Nothing, _) | (Wrong::SilenceAboutWrites, ["query", ..]) => (0, ""),
        (Wrong::SilenceAboutWrites, _) => (2, ""),
        (Wrong::SamePage | Wrong::EndlessKeys, ["dataset", "load", ..]) => (6, "it announces more keys and contains none"),
        (Wrong::SamePage, _) => (6, "it has a key outside the requested range"),
        (Wrong::EndlessKeys, _) => (6, "the command did not end within 10s"),
        (Wrong::EmptyPages, _) => (6, "it announces more keys and contains none"),
        (Wrong::OtherKeys, _) => (6, "it has a key outside the requested range"),
        (Wrong::OtherResponse, ["query" | "buy", ..]) => (6, "failed to decode"),
        (Wrong::OtherResponse, _) if is_dataset => (6, "failed to decode"),
        (Wrong::EmptyParts, _) => (6, "the response has an operation without a response"),
        (Wrong::OtherResponse | Wrong::FewerParts, _) => (6, "it belongs to another kind of request"),
        (Wrong::NegativeCount, _) => (6, "its number of keys contradicts the keys"),
        // All responses are of one cluster: with a single endpoint there is no other to compare it with.
        (Wrong::OtherCluster, ["query" | "buy", ..]) => (0, ""),
        (Wrong::OtherCluster, ["dataset", "clean", ..]) => (6, "it still has a key whose deletion was acknowledged"),
        (Wrong::OtherCluster, ["dataset", "load", ..]) => (6, "not written by this program"),
        (Wrong::OtherCluster, _) => (1, ""),
        (Wrong::OldRevision, _) => (6, "its revision contradicts the request or the keys"),
        (Wrong::NoHeader, _) => (6, "the response has no header"),
        (Wrong::Garbage, _) => (6, "failed to decode"),
        (Wrong::Huge, _) => (6, "too large"),
        (Wrong::DeepValues, _) => (6, "the keys under this prefix are not a shop's"),
        // A protocol error or a broken transport, by what is noticed first.
        (Wrong::Reset | Wrong::Hangup, _) => (6, "error"),
        (Wrong::HostileError, _) => (6, r"Unknown: \u{1b}]52"),
        (Wrong::Silence | Wrong::HalfAndSilence, _) => (6, slow),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_ends_in_time_whatever_the_response() {
    let cases = std::iter::once(Wrong::Nothing).chain(EVERY).flat_map(|wrong| COMMANDS.map(|command| (wrong, command)));
    let mut running = JoinSet::new();
    let mut unexpected = Vec::new();
    for (wrong, command) in cases {
        // Most of them wait.
        if running.len() == 6 {
            unexpected.extend(running.join_next().await.unwrap().unwrap());
        }
        running.spawn(async move {
            let (code, words) = expected(wrong, command);
            let (exit, text) = against(wrong, command).await;
            // One request runs out of time, or the whole command, by which comes first.
            let is_late = matches!(wrong, Wrong::Silence | Wrong::HalfAndSilence) && text.contains("the command did not end within 2s");
            let is_expected = exit == code && (text.contains(words) || is_late);
            (!is_expected).then(|| format!("{wrong:?} {command:?}: {exit} instead of {code} and \"{words}\": {text}"))
        });
    }
    while let Some(ended) = running.join_next().await {
        unexpected.extend(ended.unwrap());
    }
    assert!(unexpected.is_empty(), "{}", unexpected.join("\n"));
}

/// One endpoint of each of two clusters: writes would go to both.
#[tokio::test]
async fn endpoints_of_different_clusters_are_refused() {
    let (first, second) = (Endpoint::start(Wrong::Nothing).await, Endpoint::of_cluster(Wrong::Nothing, 8).await);
    for command in COMMANDS {
        run(command, &format!("{},{}", first.address, second.address), AMPLE_LIMIT)
            .await
            .expect_code(64)
            .expect_stderr("are members of different clusters");
    }
}
