//! The cache of installed versions: `etcd/VERSION/etcd`, and its tools beside it. A version appears there whole or not at all.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use itertools::Itertools as _;
use tempfile::TempDir;
use ticketcd_base::terminal::note;
use ticketcd_history::io_reason;

use super::builds::{NOTE, Source, has_note, write_note};
use super::versions::{NEWEST_KNOWN_GOOD, is_good, is_wanted};
use super::{Environment, EtcdBinary, ReleaseError, Version};

/// The programs that are kept beside etcd where its source has them.
pub(super) const TOOLS: [&str; 2] = ["etcdutl", "etcdctl"];
/// What the names of directories that are worked in begin with.
const WORKSHOP: &str = ".ticketcd-install-";
/// A directory that was just made may not be locked yet.
const MADE_LONG_AGO: Duration = Duration::from_secs(60);
/// The file whose time tells when sources were last asked for the newest release.
const ASKED: &str = ".latest";
/// For how long their response holds.
const ASK_EVERY: Duration = Duration::from_secs(24 * 3600);
/// How often it is looked whether somebody else's build is done.
const TURN_INTERVAL: Duration = Duration::from_millis(100);

/// Where a version is, or would be.
pub(super) fn path_of(environment: &Environment, version: &Version) -> PathBuf {
    environment.cache.join("etcd").join(version.to_string()).join("etcd")
}

/// The versions that have a directory, the newest first.
pub(super) fn versions(environment: &Environment) -> Vec<Version> {
    let Ok(entries) = std::fs::read_dir(environment.cache.join("etcd")) else { return Vec::new() };
    entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).sorted().rev().collect()
}

/// The version, if it is there; nothing when there is no such file.
///
/// # Errors
/// When the file is there and cannot be used. Another source would not change what is there.
pub(super) fn find(environment: &Environment, version: &Version) -> Result<Option<EtcdBinary>, ReleaseError> {
    match EtcdBinary::at(&path_of(environment, version)) {
        Ok(binary) if binary.version == *version => Ok(Some(binary)),
        Ok(binary) => Err(ReleaseError::OtherVersion { path: binary.path, wanted: version.clone(), found: binary.version }),
        Err(ReleaseError::NoFile { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The newest installed release that is good and is chosen.
///
/// # Errors
/// When it is there and cannot be used.
pub(super) fn newest_good(environment: &Environment, is_chosen: impl Fn(&Version) -> bool) -> Result<Option<EtcdBinary>, ReleaseError> {
    let mut wanted = versions(environment).into_iter().filter(|version| is_good(version) && is_chosen(version));
    wanted.find_map(|version| find(environment, &version).transpose()).transpose()
}

/// Whether sources were asked for the newest release within a day.
pub(super) fn asked_today(environment: &Environment) -> bool {
    let asked = std::fs::metadata(environment.cache.join("etcd").join(ASKED)).and_then(|metadata| metadata.modified());
    asked.is_ok_and(|asked| asked.elapsed().is_ok_and(|elapsed| elapsed < ASK_EVERY))
}

/// Notes that sources were asked for the newest release. If it cannot be noted, they are asked again.
pub(super) fn asked_now(environment: &Environment) {
    let file = File::options().create(true).append(true).open(environment.cache.join("etcd").join(ASKED));
    if let Err(error) = file.and_then(|file| file.set_modified(SystemTime::now())) {
        tracing::debug!("cannot record the time of the last check for a newer etcd: {error}");
    }
}

/// A directory to work in, which is removed with everything in it. It is on the same file system as the cache, so that a rename is all
/// that is left to do.
pub(super) struct Workshop {
    pub(super) directory: TempDir,
    /// Whoever finds the directory without this lock may remove it: its process was killed.
    _lock: File,
}

/// Makes a directory to work in, and removes those that killed processes left.
pub(super) fn workshop(environment: &Environment) -> Result<Workshop, ReleaseError> {
    let parent = environment.cache.join("etcd");
    let make = || {
        std::fs::create_dir_all(&parent)?;
        remove_abandoned(&parent);
        let directory = tempfile::Builder::new().prefix(WORKSHOP).tempdir_in(&parent)?;
        let lock = File::open(directory.path())?;
        lock.lock()?;
        Ok(Workshop { directory, _lock: lock })
    };
    make().map_err(|error: std::io::Error| ReleaseError::Cache { path: parent.clone(), reason: io_reason(&error) })
}

/// Removes the directories that nobody works in any more. What cannot be removed stays.
fn remove_abandoned(parent: &Path) {
    let Ok(entries) = std::fs::read_dir(parent) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(WORKSHOP)) {
        let made = entry.metadata().and_then(|metadata| metadata.modified());
        let is_old = made.is_ok_and(|made| made.elapsed().is_ok_and(|elapsed| elapsed >= MADE_LONG_AGO));
        if is_old && File::open(entry.path()).is_ok_and(|directory| directory.try_lock().is_ok()) {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// The right to build, which one process has at a time; it ends when this is dropped.
pub(super) fn turn(environment: &Environment) -> Result<File, ReleaseError> {
    let path = environment.cache.join("etcd");
    let failed = |error: std::io::Error| ReleaseError::Cache { path: path.clone(), reason: io_reason(&error) };
    let directory = File::open(&path).map_err(failed)?;
    let mut is_waiting = false;
    loop {
        match directory.try_lock() {
            Ok(()) => return Ok(directory),
            // Who is interrupted builds nothing.
            Err(std::fs::TryLockError::WouldBlock) if environment.interrupted.is_cancelled() => return Ok(directory),
            Err(std::fs::TryLockError::WouldBlock) => {}
            Err(std::fs::TryLockError::Error(error)) => return Err(failed(error)),
        }
        if !is_waiting {
            note("waiting for another build of etcd to end …");
            is_waiting = true;
        }
        std::thread::sleep(TURN_INTERVAL);
    }
}

/// Puts a binary into the cache under the version that it reports, when that is `wanted`, or, when none is given, one that may be
/// used by default. The tools that are beside it go with it. Of two concurrent calls the first wins; both succeed.
///
/// # Errors
/// When it is another version, and then nothing is in the cache that was not there before; when the cache cannot be written.
pub(super) fn put(environment: &Environment, file: &Path, source: Source, wanted: Option<&Version>) -> Result<EtcdBinary, ReleaseError> {
    let failed = |error: std::io::Error| ReleaseError::Cache { path: environment.cache.clone(), reason: io_reason(&error) };
    std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o755)).map_err(failed)?;
    let version = EtcdBinary::at(file)?.version;
    if !is_wanted(&version, wanted) {
        let wanted = wanted.cloned().unwrap_or(NEWEST_KNOWN_GOOD);
        return Err(ReleaseError::OtherVersion { path: file.to_owned(), wanted, found: version });
    }
    let workshop = workshop(environment)?;
    let ready = workshop.directory.path().join("ready");
    std::fs::create_dir(&ready).map_err(failed)?;
    std::fs::rename(file, ready.join("etcd")).map_err(failed)?;
    move_tools(file, &ready).map_err(failed)?;
    write_note(&ready, source).map_err(failed)?;
    let destination = environment.cache.join("etcd").join(version.to_string());
    if std::fs::rename(&ready, &destination).is_err() {
        if let Ok(Some(binary)) = find(environment, &version) {
            return Ok(binary);
        }
        move_in(&ready, &destination).map_err(|error| ReleaseError::Cache { path: destination, reason: io_reason(&error) })?;
    }
    EtcdBinary::at(&path_of(environment, &version))
}

/// Moves a version into a directory that exists, but has no etcd that runs. A file there is replaced only if our note shows that we
/// installed it. etcd goes last, because it makes the version count as installed.
fn move_in(ready: &Path, destination: &Path) -> std::io::Result<()> {
    let is_ours = has_note(destination);
    let is_users = |name: &str| !is_ours && destination.join(name).symlink_metadata().is_ok();
    if let Some(name) = ["etcd", NOTE].into_iter().find(|name| is_users(name)) {
        return Err(std::io::Error::other(format!("it has a file named {name} that ticketcd did not install; move that file away")));
    }
    for name in TOOLS.into_iter().chain([NOTE, "etcd"]) {
        if ready.join(name).exists() && !is_users(name) {
            std::fs::rename(ready.join(name), destination.join(name))?;
        }
    }
    Ok(())
}

fn move_tools(etcd: &Path, destination: &Path) -> std::io::Result<()> {
    for name in TOOLS {
        let tool = etcd.with_file_name(name);
        if tool.symlink_metadata().is_ok_and(|metadata| metadata.is_file()) {
            std::fs::set_permissions(&tool, std::fs::Permissions::from_mode(0o755))?;
            std::fs::rename(tool, destination.join(name))?;
        }
    }
    Ok(())
}
