//! What several rooms' tests need.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use ticketcd::dataset::{Catalogue, CatalogueEvent, CatalogueTicket};
use ticketcd::record::Sink;
use ticketcd::release::EtcdBinary;
use ticketcd::settings::units::Span;
use ticketcd::testbed::local::{self, LocalOptions};
use ticketcd::testbed::{Cluster, StartOptions, Testbed, TestbedError};
use ticketcd_judge::model::Cents;
use ticketcd_judge::model::records::EventRecord;

/// The etcd that tests run: the one that runs use by default.
pub fn etcd() -> EtcdBinary {
    static BINARY: OnceLock<EtcdBinary> = OnceLock::new();
    BINARY.get_or_init(|| ticketcd::release::resolve(None).unwrap_or_else(|error| panic!("{error}"))).clone()
}

/// Its file.
pub fn etcd_binary() -> PathBuf {
    etcd().path
}

/// Set where releases of all lines have to be there, so that tests that mix them fail without. Paths of binaries in it, separated by
/// commas, count as installed.
const RELEASES: &str = "TICKETCD_TEST_RELEASES";

/// The newest installed etcd 3.`minor`. Without one the test is skipped, and says so where output of tests that pass is hidden, too.
pub fn newest_of_line(minor: u16, test: &str) -> Option<EtcdBinary> {
    let required = std::env::var(RELEASES);
    let installed = ticketcd::release::installed().unwrap().into_iter().map(|installed| installed.path);
    let named = required.iter().flat_map(|paths| paths.split(',')).filter(|path| path.contains('/')).map(PathBuf::from);
    let binaries = named.chain(installed).map(|path| EtcdBinary::at(&path).unwrap());
    let newest = binaries.filter(|etcd| etcd.version.minor == minor).max_by(|left, right| left.version.cmp(&right.version));
    if newest.is_none() {
        let message = format!("no etcd 3.{minor} is installed. Run `ticketcd etcd install 3.{minor}`");
        assert!(required.is_err(), "{message}: {RELEASES} is set");
        // What `eprintln!` prints is captured and hidden.
        std::io::stderr().write_all(format!("\nSKIPPED {test}: {message}.\n").as_bytes()).unwrap();
    }
    newest
}

/// This program, as a supervisor or a command.
pub fn ticketcd_binary() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_ticketcd"))
}

/// Members that keep everything in `directory` and elect quickly.
pub fn local_options(directory: &Path, members: u8) -> LocalOptions {
    let (election_timeout, heartbeat_interval) = (Span::milliseconds(500), Span::milliseconds(50));
    LocalOptions {
        etcd: etcd().into(),
        snapshot: None,
        cluster: Cluster { members, election_timeout, heartbeat_interval, ..Cluster::default() },
        start: StartOptions { shape_peers: true, ..StartOptions::new(ticketcd_binary()) },
        data_directory: Some(directory.to_owned()),
    }
}

/// A local testbed of members that keep everything in `directory` and elect quickly.
pub async fn start_testbed(directory: &Path, members: u8, sink: Sink) -> Result<Testbed, TestbedError> {
    local::start(local_options(directory, members), sink).await
}

/// An event with so many tickets left.
pub fn concert(current_quantity: i64) -> EventRecord {
    EventRecord {
        name: "Rock".to_owned(),
        description: "Night".to_owned(),
        location: "Bonn".to_owned(),
        kind: "concert".to_owned(),
        date: "01-06-2026 20:00".to_owned(),
        current_quantity,
    }
}

/// Waits until the condition holds; fails the test after half a minute.
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !holds().await {
        assert!(Instant::now() < deadline, "still not: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Whether a process is there; a zombie is not.
pub fn is_alive(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(')').is_some_and(|(_, rest)| !rest.trim_start().starts_with(['Z', 'X']))
}

/// Whether a signal has stopped a process.
pub fn is_stopped(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap().contains("State:\tT")
}

/// What a shop sells that has pink tickets for a concert, `e1`, and these users.
pub fn catalogue(users: impl Iterator<Item = String>) -> Catalogue {
    let kinds = vec![CatalogueTicket { kind: "pink".to_owned(), total: 0, price: Cents(4990) }];
    Catalogue {
        events: vec![CatalogueEvent { id: "e1".to_owned(), kinds }],
        users: users.collect(),
        types: vec!["concert".to_owned()],
        locations: vec!["Bonn".to_owned()],
        words: vec!["rock".to_owned()],
    }
}
