//! What the tests of several modules need.

pub mod agreement;
pub mod explanations;
pub mod manual;
pub mod orders;
mod program;
mod short_run;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use serde_json::Value;
use ticketcd_base::settings::units::Span;
use ticketcd_client::record::Sink;
use ticketcd_history::request::Put;
use ticketcd_model::Cents;
use ticketcd_model::records::EventRecord;
use ticketcd_shop::dataset::{Catalogue, CatalogueEvent, CatalogueTicket};
use ticketcd_testbed::release::{Candidate, EtcdBinary, Etcdutl, ReleaseError};
use ticketcd_testbed::testbed::local::{self, LocalOptions};
use ticketcd_testbed::testbed::{Cluster, StartOptions, Testbed, TestbedError};

pub use program::{Output, Running, Ticketcd, read_json, ticketcd, ticketcd_binary, ticketcd_via, unwrapped};
pub use short_run::Until;

/// The etcd that tests run: the one that runs use by default.
pub fn etcd() -> EtcdBinary {
    static BINARY: OnceLock<EtcdBinary> = OnceLock::new();
    BINARY.get_or_init(|| ticketcd_testbed::release::resolve(None).unwrap_or_else(|error| panic!("{error}"))).clone()
}

/// Whether the machine stalled during a run's load. A test that measures time must then expect what ticketcd says after a freeze.
pub fn was_frozen(result: &serde_json::Value) -> bool {
    result["load"]["interruptions"].as_array().is_some_and(|interruptions| !interruptions.is_empty())
}

/// How many lines a summary has on a quiet machine. Tests that run side by side disturb each other.
pub fn undisturbed_lines(summary: &str) -> usize {
    let lines_of = |label: &str| {
        let from_warning = summary.lines().skip_while(|line| !line.starts_with(label));
        from_warning.enumerate().take_while(|(index, line)| *index == 0 || line.starts_with("     ")).count()
    };
    summary.lines().count() - lines_of("  Disturbed ") - lines_of("  Interrupted ")
}

/// Its file.
pub fn etcd_binary() -> PathBuf {
    etcd().path
}

/// What a test needs and a developer's machine may lack.
#[derive(Clone, Copy, Debug)]
pub enum Prerequisite {
    Browser,
    Docker,
    Fuse,
    Go,
    Node,
    ApiServer,
    Debian,
    Pip,
    Openssl,
    Ps,
    Lsof,
    /// An installed etcd 3.MINOR.
    Release(u16),
    /// The `etcdutl` of the newest installed etcd 3.MINOR, or its `etcdctl` for 3.4. The first test that needs it may build it.
    Etcdutl(u16),
    Root,
    MountNamespace,
}

impl Prerequisite {
    fn is_there(self) -> bool {
        match self {
            Self::Browser => find_chromium().is_some(),
            Self::Docker => docker_responds(),
            Self::Fuse => local::disk::is_possible(),
            Self::Go => succeeds("go", &["version"]),
            Self::Node => succeeds("node", &["--version"]) && succeeds("npm", &["--version"]),
            Self::ApiServer => succeeds("kube-apiserver", &["--version"]) && succeeds("curl", &["--version"]),
            Self::Debian => succeeds("grep", &["-qx", "ID=debian", "/etc/os-release"]),
            Self::Pip => succeeds("python3", &["-m", "pip", "--version"]),
            Self::Openssl => succeeds("openssl", &["version"]),
            Self::Ps => succeeds("/bin/ps", &["-A"]),
            Self::Lsof => succeeds("lsof", &["-v"]),
            Self::Release(minor) => find_newest_of_line(minor).is_some(),
            Self::Etcdutl(minor) => match find_newest_of_line(minor).map(|path| Etcdutl::of(&EtcdBinary::at(&path).unwrap())) {
                Some(Ok(_)) => true,
                None => false,
                // With Go it can be built: then a failure is a bug of the program.
                Some(Err(ReleaseError::NoEtcdutl { .. })) if minor == 4 || !Self::Go.is_there() => false,
                Some(Err(error)) => panic!("{error}"),
            },
            Self::Root => nix::unistd::geteuid().is_root(),
            Self::MountNamespace => succeeds("unshare", &["--mount", "true"]),
        }
    }

    fn description(self) -> String {
        match self {
            Self::Browser => "Chromium on the PATH (`apt-get install chromium`)".to_owned(),
            Self::Docker => "a running Docker engine".to_owned(),
            Self::Fuse => "/dev/fuse, and root or fusermount3 (`apt-get install fuse3`)".to_owned(),
            Self::Go => "Go on the PATH".to_owned(),
            Self::Node => "Node.js and npm on the PATH (`apt-get install npm`)".to_owned(),
            Self::ApiServer => "kube-apiserver (conda-forge: kubernetes-server) and curl on the PATH".to_owned(),
            Self::Debian => "Debian, with a mirror for apt".to_owned(),
            Self::Pip => "pip (`apt-get install python3-pip`)".to_owned(),
            Self::Openssl => "openssl on the PATH (`apt-get install openssl`)".to_owned(),
            Self::Ps => "/bin/ps (`apt-get install procps`)".to_owned(),
            Self::Lsof => "lsof (`apt-get install lsof`)".to_owned(),
            Self::Release(minor) => format!("etcd 3.{minor} (`ticketcd etcd install 3.{minor}`)"),
            Self::Etcdutl(4) => "etcd 3.4 with its etcdctl (`ticketcd etcd install 3.4.23`)".to_owned(),
            Self::Etcdutl(minor) => format!("etcd 3.{minor} (`ticketcd etcd install 3.{minor}`), and its etcdutl or Go to build it"),
            Self::Root => "root".to_owned(),
            Self::MountNamespace => "the right to create a mount namespace (`unshare --mount`)".to_owned(),
        }
    }
}

/// Fails the test, with advice, if the machine lacks the prerequisite.
#[track_caller]
pub fn require(prerequisite: Prerequisite) {
    assert!(prerequisite.is_there(), "this test needs {}", prerequisite.description());
}

fn succeeds(program: &str, arguments: &[&str]) -> bool {
    Command::new(program).args(arguments).output().is_ok_and(|output| output.status.success())
}

fn docker_responds() -> bool {
    let ping = async {
        let Ok(docker) = testcontainers::core::client::docker_client_instance().await else { return false };
        docker.ping().await.is_ok()
    };
    // On a thread of its own, because the test may be within a runtime.
    std::thread::spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(ping)).join().unwrap()
}

fn find_chromium() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let binaries = std::env::split_paths(&path).flat_map(|directory| ["chromium", "chromium-browser"].map(|name| directory.join(name)));
    binaries.into_iter().find(|binary| binary.is_file())
}

/// Chromium, as a [`Prerequisite`].
pub fn chromium() -> PathBuf {
    require(Prerequisite::Browser);
    find_chromium().unwrap()
}

/// Paths of etcd binaries that count as installed, separated by commas.
const RELEASES: &str = "TICKETCD_TEST_RELEASES";

fn find_newest_of_line(minor: u16) -> Option<PathBuf> {
    let installed = ticketcd_testbed::release::installed().unwrap().into_iter().map(|installed| (installed.version, installed.path));
    let named = std::env::var(RELEASES).unwrap_or_default();
    let named = named.split(',').filter(|path| path.contains('/')).map(|path| Candidate::at(Path::new(path)).unwrap());
    let binaries = named.map(|named| (named.reported.version, named.path)).chain(installed);
    binaries.filter(|(version, _)| version.minor == minor).max_by(|(left, _), (right, _)| left.cmp(right)).map(|(_, path)| path)
}

/// The newest installed etcd 3.`minor`, as a [`Prerequisite`].
pub fn newest_of_line(minor: u16) -> EtcdBinary {
    let path = find_newest_of_line(minor).unwrap_or_else(|| panic!("this test needs {}", Prerequisite::Release(minor).description()));
    EtcdBinary::at(&path).unwrap()
}

/// Builds a package of the Go module in `tests/seeded-etcd`, or one of its tools, as the program `name`.
pub fn go_build(package: &str, name: &str) -> PathBuf {
    go_build_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/seeded-etcd"), package, name)
}

/// The same for any module.
pub fn go_build_in(module: &Path, package: &str, name: &str) -> PathBuf {
    require(Prerequisite::Go);
    let binary = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _building = lock(name);
    // As `etcd install` builds etcd, so that Go compiles what they share once.
    let mut go = Command::new("go");
    go.args(["build", "-trimpath", "-ldflags", "-s -w", "-o"]).arg(&binary).arg(package).current_dir(module).env("CGO_ENABLED", "0");
    let output = go.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    binary
}

/// Waits until no other test holds the lock with this name. Under nextest, each test is a process of its own.
pub fn lock(name: &str) -> File {
    let file = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.lock"))).unwrap();
    file.lock().unwrap();
    file
}

/// The newest installed etcd 3.`minor`. The test fails if the tool that restores its snapshots is missing.
pub fn restoring(minor: u16) -> EtcdBinary {
    require(Prerequisite::Etcdutl(minor));
    newest_of_line(minor)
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

/// An event with this number of tickets left.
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
pub fn eventually(what: &str, holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    eventually_within(Duration::from_secs(30), what, holds)
}

pub async fn eventually_within(limit: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + limit;
    while !holds().await {
        pause_before_retry(what, deadline).await;
    }
}

/// Separate from [`eventually_within`], which is compiled once for each of its many callers.
async fn pause_before_retry(what: &str, deadline: Instant) {
    assert!(Instant::now() < deadline, "still not: {what}");
    tokio::time::sleep(Duration::from_millis(10)).await;
}

/// The check with this name in the contents of a `result.json`.
pub fn find_check<'result>(result: &'result Value, name: &str) -> &'result Value {
    let found = result["checks"].as_array().unwrap().iter().find(|check| check["name"] == name);
    found.unwrap_or_else(|| panic!("there is no check {name} in {result:#}"))
}

/// A request that writes a key, without a lease or other options.
pub fn put(key: &str, value: &str) -> Put {
    Put { key: key.into(), value: value.into(), ..Put::default() }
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

/// The id of the parent of a process.
pub fn parent(pid: u32) -> i32 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let (_, rest) = stat.rsplit_once(')').unwrap();
    rest.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// What a shop sells that has pink tickets for a concert, `e1`, and these users.
pub fn catalogue(users: impl Iterator<Item = String>) -> Catalogue {
    let kinds = vec![CatalogueTicket { kind: "pink".to_owned(), total: 0, price: Cents(4990) }];
    Catalogue {
        scarce: 0,
        events: vec![CatalogueEvent { id: "e1".to_owned(), listed_name: None, kinds }],
        weights: Vec::new(),
        users: users.collect(),
        types: vec!["concert".to_owned()],
        locations: vec!["Bonn".to_owned()],
        words: vec!["rock".to_owned()],
    }
}
