//! `etcdutl`, etcd's own tool that makes a new member's data from a snapshot. In 3.4 `etcdctl` does that.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ticketcd_base::printable;
use ticketcd_base::terminal::note;

use super::error::FetchError;
use super::go_build::Go;
use super::process::{run, run_checked};
use super::{Environment, EtcdBinary, ReleaseError, Version, archive, cache};

const NAME: &str = "etcdutl";
/// The first release that has it.
const SINCE: Version = Version::new(3, 5, 0);
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time for one member: as much as is copied from a slow disk.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(600);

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
    /// `--data-dir`, which must be empty. For etcd 3.4, it must not exist yet.
    pub data_directory: PathBuf,
}

impl Etcdutl {
    /// The tool of an etcd's release line: beside the binary, in the cache, on the PATH, from the release archive, or built with Go.
    pub fn of(etcd: &EtcdBinary) -> Result<Self, ReleaseError> {
        let environment = Environment::of_process()?;
        let name = if etcd.version.line() < SINCE.line() { "etcdctl" } else { NAME };
        let cached = |version: &Version| cache::path_of(&environment, version).with_file_name(name);
        let of_line = cache::versions(&environment).into_iter().filter(|version| version.line() == etcd.version.line());
        let there = [etcd.path.with_file_name(name), cached(&etcd.version)].into_iter().chain(of_line.map(|version| cached(&version)));
        if let Some(path) = there.chain(environment.on_path(name)).find(|path| path.is_file() && is_of_line(path, &etcd.version)) {
            return Ok(Self { path });
        }
        install(&environment, name, &etcd.version, &cached(&etcd.version))?;
        Ok(Self { path: cached(&etcd.version) })
    }

    /// Whether it can bump the revision, which older patch releases cannot.
    pub fn can_bump(&self) -> bool {
        let help = run_checked(command(&self.path).args(["snapshot", "restore", "--help"]), VERSION_TIMEOUT);
        help.is_ok_and(|help| help.contains("--bump-revision"))
    }

    /// Makes the data directory of a member from a snapshot, and adds `bump` to the revision. The caller must have verified the snapshot's
    /// hash: the tool skips that check, because a copy of a member's database has no hash.
    pub fn restore(&self, snapshot: &Path, member: &RestoredMember, bump: u64) -> Result<(), ReleaseError> {
        let failed = |reason: String| ReleaseError::Restore { tool: self.path.clone(), member: member.name.clone(), reason };
        let mut command = command(&self.path);
        command.args(["snapshot", "restore", "--skip-hash-check"]).arg(snapshot).arg("--data-dir").arg(&member.data_directory);
        command.args(["--name", &member.name, "--initial-advertise-peer-urls", &member.peer_url]);
        command.args(["--initial-cluster", &member.cluster, "--initial-cluster-token", "ticketcd"]);
        if bump > 0 {
            command.arg(format!("--bump-revision={bump}")).arg("--mark-compacted");
        }
        let output = run(&mut command, RESTORE_TIMEOUT, &mut |_| true).map_err(|error| failed(error.to_string()))?;
        if output.status.success() {
            return Ok(());
        }
        // Its log comes before the cause, and a stack may follow.
        let cause = output.stderr.lines().find(|line| ["Error:", "panic:", "fatal error:"].iter().any(|lead| line.starts_with(lead)));
        let reason = cause.or_else(|| output.stderr.lines().last()).map_or_else(|| output.status.to_string(), printable::cell);
        Err(failed(reason))
    }
}

/// `etcdctl` takes flags from the environment, where an operator has those for the real cluster.
fn command(tool: &Path) -> Command {
    let mut command = Command::new(tool);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ETCDCTL_")) {
        command.env_remove(name);
    }
    command
}

/// Whether a tool is of the same line as a release: another line may write a database that this one cannot read.
fn is_of_line(path: &Path, version: &Version) -> bool {
    let output = run_checked(command(path).arg("version"), VERSION_TIMEOUT).unwrap_or_default();
    let reported = output.lines().find_map(|line| line.split_once("tl version:")?.1.trim().parse::<Version>().ok());
    reported.is_some_and(|reported| reported.line() == version.line())
}

/// Puts the tool of a release beside that release in the cache.
fn install(environment: &Environment, name: &'static str, version: &Version, destination: &Path) -> Result<(), ReleaseError> {
    let workshop = cache::workshop(environment)?;
    let mut tried = Vec::new();
    let source = &environment.base_url;
    let fetched = archive::fetch(source, version, name, workshop.directory.path(), &environment.interrupted).or_else(|error| {
        tried.push(format!("{source}: {error}"));
        if name != NAME {
            return Err(FetchError::TooOldForGo);
        }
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
        environment.failure(ReleaseError::NoEtcdutl { name, version: version.clone(), tried, destination: destination.to_owned() })
    })
}
