//! Finding etcd: the binary a run uses.

use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use serde::Serialize;
use ticketcd_base::terminal::announce;
use ticketcd_history::known_bugs::{KnownBug, bugs_of};

use super::install::{Request, install_in};
use super::versions::{is_good, may_be_default};
use super::{Candidate, Environment, EtcdBinary, ReleaseError, Reported, Version, cache, known_bad};

/// Where an installed binary was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// `$TICKETCD_ETCD` names it.
    Environment,
    Path,
    Cache,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Installed {
    pub version: Version,
    /// The commit it was built from.
    pub git_sha: String,
    /// The Go version it was built with.
    pub go_version: String,
    pub path: PathBuf,
    /// Where it was found.
    pub source: Origin,
    /// Why it must not be trusted, if its version is known to be bad.
    pub known_bad: Option<String>,
    /// Every known bug that it has.
    #[serde(rename = "known_defects")]
    pub known_bugs: Vec<Bug>,
}

/// A known bug of a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Bug {
    /// Where it is known.
    pub issue: &'static str,
    pub title: &'static str,
    /// `loses_data`, `stale_reads` or `other`.
    pub severity: &'static str,
    /// The first release without it that a cluster can move to; none while it is open.
    pub fixed_in: Option<Version>,
}

impl Installed {
    fn new(source: Origin, binary: Candidate) -> Self {
        let Candidate { path, reported: Reported { version, git_sha, go_version } } = binary;
        let describe = |bug: &KnownBug| {
            let fixed_in = bug.next_fix(&version.to_string());
            Bug { issue: bug.name, title: bug.title, severity: bug.severity.as_str(), fixed_in }
        };
        let known_bugs = bugs_of(&version.to_string()).into_iter().map(describe).collect();
        Self { known_bad: known_bad(&version), version, git_sha, go_version, path, source, known_bugs }
    }
}

/// Every etcd that is there and runs, the newest first.
///
/// # Errors
/// When it cannot be known where the cache is.
pub fn installed() -> Result<Vec<Installed>, ReleaseError> {
    let all = present(&Environment::of_process()?).into_iter().map(|(source, binary)| Installed::new(source, binary));
    Ok(all.sorted_by(|left, right| right.version.cmp(&left.version).then(left.source.cmp(&right.source))).collect())
}

/// The etcd to use. Nothing requested: `$TICKETCD_ETCD`, or else the newest known-good one on `$PATH` and in the cache, or
/// else the newest known-good one that a source has. A version: exactly that one. A line such as 3.6: the newest known-good release of it
/// that is there. What is missing is installed. A path: that file.
///
/// # Errors
/// When it is not available, does not run, or the request is neither a version nor a file.
pub fn resolve(request: Option<&str>) -> Result<EtcdBinary, ReleaseError> {
    resolve_in(&Environment::of_process()?, request)
}

/// The version that [`resolve`] would find, if that can be known without installing anything or running a binary that `request` names. A
/// release line that is not installed counts as its first release.
pub fn foresee(request: Option<&str>) -> Option<Version> {
    let present = || Environment::of_process().map(|environment| present(&environment)).unwrap_or_default().into_iter();
    let versions = || present().map(|(_, binary)| binary.reported.version);
    let Some(text) = request else {
        let chosen = present().find(|(origin, _)| *origin == Origin::Environment);
        return chosen.map(|(_, binary)| binary.reported.version).or_else(|| versions().filter(may_be_default).max());
    };
    match text.parse() {
        Ok(Request::Exactly(version)) => Some(version),
        Ok(Request::Newest(line)) => {
            let newest = versions().filter(|version| version.line() == line && is_good(version)).max();
            Some(newest.unwrap_or(Version::new(line.major, line.minor, 0)))
        }
        _ => present().find(|(_, binary)| binary.path == Path::new(text)).map(|(_, binary)| binary.reported.version),
    }
}

fn resolve_in(environment: &Environment, request: Option<&str>) -> Result<EtcdBinary, ReleaseError> {
    let Some(text) = request else { return by_default(environment) };
    let request = text.parse();
    let there = match &request {
        Ok(Request::Latest) => None,
        Ok(Request::Exactly(version)) => {
            cache::find(environment, version)?.or_else(|| newest_present(environment, |other| other == version))
        }
        _ if text.contains('/') || Path::new(text).is_file() => return EtcdBinary::at(Path::new(text)),
        Ok(Request::Newest(line)) => newest_present(environment, |version| version.line() == *line && is_good(version)),
        Ok(Request::Revision(_)) | Err(_) => None,
    };
    there.map_or_else(|| install_in(environment, &request?), Ok)
}

fn by_default(environment: &Environment) -> Result<EtcdBinary, ReleaseError> {
    if let Some(path) = &environment.etcd {
        return EtcdBinary::at(path);
    }
    if let Some(binary) = newest_present(environment, may_be_default) {
        return Ok(binary);
    }
    // One that is there and does not start is what the user meant: another one would hide what is wrong with it.
    let does_not_start = |error: &ReleaseError| matches!(error, ReleaseError::NotEtcd { .. });
    if let Some(error) = places(environment).into_iter().find_map(|(_, path)| EtcdBinary::at(&path).err().filter(does_not_start)) {
        return Err(error);
    }
    announce(&format!("found no good etcd release on this machine; installing one into {} …", environment.cache.display()));
    install_in(environment, &Request::Latest)
}

fn newest_present(environment: &Environment, is_wanted: impl Fn(&Version) -> bool) -> Option<EtcdBinary> {
    let wanted = present(environment).into_iter().map(|(_, binary)| binary).filter(|binary| is_wanted(&binary.reported.version));
    wanted.sorted_by(|left, right| left.reported.version.cmp(&right.reported.version)).rev().find_map(|binary| binary.choose().ok())
}

/// The files that are looked for, whether they are there or not.
fn places(environment: &Environment) -> Vec<(Origin, PathBuf)> {
    let named = environment.etcd.iter().cloned().map(|path| (Origin::Environment, path));
    let on_path = environment.on_path("etcd").map(|path| (Origin::Path, path));
    let cached = cache::versions(environment).into_iter().map(|version| (Origin::Cache, cache::path_of(environment, &version)));
    named.chain(on_path).chain(cached).collect()
}

/// Every etcd that is there and runs, each file once.
fn present(environment: &Environment) -> Vec<(Origin, Candidate)> {
    let found = places(environment).into_iter().filter_map(|(source, path)| Some((source, Candidate::at(&path).ok()?)));
    found.unique_by(|(_, binary)| binary.path.clone()).collect()
}

#[cfg(test)]
#[path = "find_tests.rs"]
mod tests;
