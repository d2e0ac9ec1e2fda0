//! An etcd binary, and the version that it reports.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ticketcd_history::blob::to_hex;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::{integrity, io_reason};

use super::process::{ProcessError, run_checked};
use super::{ReleaseError, Version, known_bad};

/// `etcd --version` responds at once; a busy machine is given time.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// An etcd binary that runs here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdBinary {
    /// The file, absolute.
    pub path: PathBuf,
    pub version: Version,
    /// The commit it was built from, as it reports.
    pub git_sha: String,
    /// The Go version it was built with.
    pub go_version: String,
    /// SHA-256 of the file, in hexadecimal.
    pub sha256: String,
    /// Why it must not be trusted, if its version is known to be bad.
    pub known_bad: Option<String>,
}

impl EtcdBinary {
    /// Its description in a run directory.
    pub fn info(&self) -> EtcdInfo {
        let Self { path, version, git_sha, go_version, sha256, known_bad } = self.clone();
        EtcdInfo {
            version: version.to_string(),
            git_sha,
            go_version,
            sha256,
            path: path.display().to_string(),
            known_bad,
            compatible: None,
        }
    }

    /// Runs the file at `path` to find its version, and hashes it.
    ///
    /// # Errors
    /// When it is not there, does not run, or is no etcd.
    pub fn at(path: &Path) -> Result<Self, ReleaseError> {
        Candidate::at(path)?.choose()
    }
}

/// An etcd binary that runs here, and has not been hashed yet. Hashing takes several times as long as asking for the version, so a search
/// hashes only the binary that it chooses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The file, absolute.
    pub path: PathBuf,
    pub reported: Reported,
}

impl Candidate {
    /// Runs the file at `path` to find its version.
    ///
    /// # Errors
    /// When it is not there, does not run, or is no etcd.
    pub fn at(path: &Path) -> Result<Self, ReleaseError> {
        let not_etcd = |reason: String| ReleaseError::NotEtcd { path: path.to_owned(), reason };
        let no_file = |reason: &str| ReleaseError::NoFile { path: path.to_owned(), reason: reason.to_owned() };
        match std::fs::metadata(path) {
            Ok(metadata) if metadata.is_file() => {}
            Ok(_) => return Err(no_file("it is not a file")),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Err(no_file("no such file")),
            Err(error) => return Err(not_etcd(error.to_string())),
        }
        let path = std::path::absolute(path).map_err(|error| not_etcd(io_reason(&error)))?;
        // Settings meant for a server in the environment are not for this, except one without which etcd 3.4 refuses to run on Arm.
        let architecture = std::env::vars_os().filter(|(name, _)| name == "ETCD_UNSUPPORTED_ARCH");
        let output = run_checked(Command::new(&path).arg("--version").env_clear().envs(architecture), VERSION_TIMEOUT).map_err(
            |error| match error {
                // The file is there: it is what should load it that is not.
                ProcessError::NotInstalled(_) => not_etcd("the interpreter or loader that it names does not exist here".to_owned()),
                error => not_etcd(error.to_string()),
            },
        )?;
        let reported = Reported::parse(&output).ok_or_else(|| not_etcd("its --version output is not etcd's".to_owned()))?;
        Ok(Self { path, reported })
    }

    /// Hashes the file.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn choose(self) -> Result<EtcdBinary, ReleaseError> {
        let Self { path, reported: Reported { version, git_sha, go_version } } = self;
        let sha256 = sha256(&path).map_err(|error| ReleaseError::NotEtcd { path: path.clone(), reason: io_reason(&error) })?;
        Ok(EtcdBinary { known_bad: known_bad(&version), path, version, git_sha, go_version, sha256 })
    }
}

/// What `etcd --version` reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    pub version: Version,
    /// The commit it was built from.
    pub git_sha: String,
    /// The Go version it was built with.
    pub go_version: String,
}

impl Reported {
    /// Reads the output of `etcd --version`; `None` when it is not etcd's.
    pub fn parse(output: &str) -> Option<Self> {
        let field = |name: &str| output.lines().find_map(|line| line.strip_prefix(name)).map(|value| value.trim().to_owned());
        let version = field("etcd Version:")?.parse().ok()?;
        // Debian's builds print a sentence instead.
        let is_commit = |output: &String| !output.is_empty() && output.bytes().all(|byte| byte.is_ascii_hexdigit());
        let git_sha = field("Git SHA:").filter(is_commit).unwrap_or_else(|| "unknown".to_owned());
        Some(Self { version, git_sha, go_version: field("Go Version:").unwrap_or_default() })
    }
}

/// SHA-256 of a file, in hexadecimal.
pub(super) fn sha256(path: &Path) -> std::io::Result<String> {
    Ok(to_hex(&integrity::sha256(File::open(path)?)?))
}

#[cfg(test)]
mod tests {
    use super::{Reported, Version};

    #[test]
    fn the_output_of_etcd_version_is_parsed() {
        let output = "etcd Version: 3.5.1\nGit SHA: e8732fb5f\nGo Version: go1.16.3\nGo OS/Arch: linux/amd64\n";
        let parse = |output: &str| Reported::parse(output).map(|reported| (reported.version, reported.git_sha, reported.go_version));
        assert_eq!(parse(output), Some((Version::new(3, 5, 1), "e8732fb5f".to_owned(), "go1.16.3".to_owned())));
        let debian = "etcd Version: 3.5.30\nGit SHA: Not provided (use ./build instead of go build)\nGo Version: go1.26.4\n";
        assert_eq!(parse(debian), Some((Version::new(3, 5, 30), "unknown".to_owned(), "go1.26.4".to_owned())));
        assert_eq!(parse("hello"), None);
        assert_eq!(parse("etcd Version: soon\n"), None);
    }
}
