//! `etcdutl`, etcd's own tool that makes a new member's data from a snapshot.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ticketcd_judge::history::io_reason;

use super::go_build::Go;
use super::process::run_checked;
use super::{Environment, EtcdBinary, ReleaseError, Version, archive, cache};
use crate::terminal::note;

const NAME: &str = "etcdutl";
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time for one member: as much as is copied from a slow disk.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(600);
/// A snapshot that etcd saved ends with its SHA-256; everything before it is pages of this size or a multiple.
const PAGE_BYTES: u64 = 512;

/// The tool, as a file that runs here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Etcdutl {
    path: PathBuf,
}

/// A member that is to begin with a snapshot, as etcd's flags describe it.
#[derive(Clone, Debug)]
pub struct RestoredMember {
    /// `--name`
    pub name: String,
    /// `--initial-advertise-peer-urls`
    pub peer_url: String,
    /// `--initial-cluster`
    pub cluster: String,
    /// `--data-dir`, which must not exist yet.
    pub data_directory: PathBuf,
}

impl Etcdutl {
    /// The tool of an etcd's release: beside the binary, in the cache, on the PATH, from the release archive, or built with Go.
    pub fn of(etcd: &EtcdBinary) -> Result<Self, ReleaseError> {
        let environment = Environment::of_process()?;
        let cached = cache::path_of(&environment, &etcd.version).with_file_name(NAME);
        let there = [etcd.path.with_file_name(NAME), cached.clone()].into_iter().chain(environment.on_path(NAME));
        if let Some(path) = there.filter(|path| path.is_file()).find(|path| is_of_line(path, &etcd.version)) {
            return Ok(Self { path });
        }
        install(&environment, &etcd.version, &cached)?;
        Ok(Self { path: cached })
    }

    /// Makes the data directory of a member from a snapshot.
    pub fn restore(&self, snapshot: &Path, member: &RestoredMember) -> Result<(), ReleaseError> {
        let failed = |reason: String| ReleaseError::Snapshot { path: snapshot.to_owned(), reason };
        let bytes = fs::metadata(snapshot).map_err(|error| failed(io_reason(&error)))?.len();
        let mut command = Command::new(&self.path);
        command.args(["snapshot", "restore"]).arg(snapshot).arg("--data-dir").arg(&member.data_directory);
        command.args(["--name", &member.name, "--initial-advertise-peer-urls", &member.peer_url]);
        command.args(["--initial-cluster", &member.cluster, "--initial-cluster-token", "ticketcd"]);
        if bytes.is_multiple_of(PAGE_BYTES) {
            // A copy of a member's database has no hash at its end.
            command.arg("--skip-hash-check");
        }
        run_checked(&mut command, RESTORE_TIMEOUT).map(drop).map_err(|error| failed(error.to_string()))
    }
}

/// Whether a tool is of the same line as a release: another line may write a database that this one cannot read.
fn is_of_line(path: &Path, version: &Version) -> bool {
    let output = run_checked(Command::new(path).arg("version"), VERSION_TIMEOUT).unwrap_or_default();
    let reported = output.lines().find_map(|line| line.strip_prefix("etcdutl version:")?.trim().parse::<Version>().ok());
    reported.is_some_and(|reported| reported.line() == version.line())
}

/// Puts the tool of a release beside that release in the cache.
fn install(environment: &Environment, version: &Version, destination: &Path) -> Result<(), ReleaseError> {
    let workshop = cache::workshop(environment)?;
    let mut tried = Vec::new();
    let source = &environment.base_url;
    let fetched = archive::fetch(source, version, NAME, workshop.directory.path()).or_else(|error| {
        tried.push(format!("{source}: {error}"));
        let go = Go::prepare(environment, workshop.directory.path())?;
        note(format_args!("building {NAME} with Go, which restores the snapshot …"));
        go.build_etcdutl(version)
    });
    let put = fetched.and_then(|file| {
        use std::os::unix::fs::PermissionsExt;
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755))?;
        fs::create_dir_all(destination.parent().unwrap_or(Path::new("/")))?;
        Ok(fs::rename(&file, destination)?)
    });
    put.map_err(|error| {
        tried.push(format!("Go: {error}"));
        ReleaseError::NoEtcdutl { version: version.clone(), tried, destination: destination.to_owned() }
    })
}
