//! etcd binaries: finding, installing, and what differs between versions.
//!
//! Everything here blocks (for as long as a download takes); from async code, call it on a blocking thread.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::LazyLock;

use ticketcd_history::io_reason;
use tokio_util::sync::CancellationToken;

pub mod binary;
pub mod builds;
pub mod flags;
pub mod upgrade_path;
pub mod version;
pub mod versions;
pub mod zip;

mod archive;
mod cache;
mod debian;
mod download;
mod error;
mod etcdutl;
mod find;
mod go_build;
mod install;
mod process;
mod proxy;
mod wheel;

pub use binary::{Candidate, EtcdBinary, Reported};
pub use builds::{BuildState, Source, VerifiedBuild, verify};
pub use error::ReleaseError;
pub use etcdutl::{Etcdutl, RestoredMember};
pub use find::{Installed, Origin, foresee, installed, resolve};
pub use install::install;
pub use upgrade_path::{UpgradePath, UpgradePathError, upgrade_path};
pub use version::Version;
pub use versions::known_bad;

/// Where the project's releases are.
const BASE_URL: &str = "https://github.com/etcd-io/etcd/releases/download";

static INTERRUPTED: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);

/// Ends the downloads and builds of this process, now and later. Any [`resolve`] may start one, so call this at Ctrl-C.
pub fn interrupt_installations() {
    INTERRUPTED.cancel();
}

/// Where etcd is looked for and installed.
#[derive(Clone, Debug)]
struct Environment {
    /// `$TICKETCD_ETCD`: the binary to use when none is named.
    etcd: Option<PathBuf>,
    /// `$PATH`.
    path: OsString,
    /// `$TICKETCD_CACHE`, or the user's cache directory. Versions are in `etcd/VERSION/etcd` below it.
    cache: PathBuf,
    /// `$TICKETCD_ETCD_BASE_URL`, without a slash at the end.
    base_url: String,
    /// Ends what is being installed, of which nothing is left then.
    interrupted: CancellationToken,
}

impl Environment {
    fn of_process() -> Result<Self, ReleaseError> {
        let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let cache = variable("TICKETCD_CACHE")
            .map(PathBuf::from)
            .or_else(|| variable("XDG_CACHE_HOME").map(|home| PathBuf::from(home).join("ticketcd")))
            .or_else(|| variable("HOME").map(|home| PathBuf::from(home).join(".cache/ticketcd")))
            .ok_or_else(|| ReleaseError::Cache { path: "~/.cache".into(), reason: "HOME is not set; set TICKETCD_CACHE".to_owned() })?;
        // A member's working directory is its own, so the path of its binary must be absolute.
        let cache = std::path::absolute(&cache).map_err(|error| ReleaseError::Cache { path: cache, reason: io_reason(&error) })?;
        let base_url = std::env::var("TICKETCD_ETCD_BASE_URL").ok().filter(|url| !url.is_empty());
        Ok(Self {
            etcd: variable("TICKETCD_ETCD").map(PathBuf::from),
            path: variable("PATH").unwrap_or_default(),
            cache,
            base_url: base_url.as_deref().unwrap_or(BASE_URL).trim_end_matches('/').to_owned(),
            interrupted: INTERRUPTED.clone(),
        })
    }

    /// The error of an installation that no source completed. After Ctrl-C, the sources are not to blame.
    fn failure(&self, error: ReleaseError) -> ReleaseError {
        if self.interrupted.is_cancelled() { ReleaseError::Interrupted } else { error }
    }

    /// The files of this name on `$PATH`, whether they are there or not. An empty entry means the working directory, from which nothing is
    /// run unasked.
    fn on_path(&self, name: &str) -> impl Iterator<Item = PathBuf> {
        std::env::split_paths(&self.path).filter(|directory| directory.is_absolute()).map(move |directory| directory.join(name))
    }
}

/// The user's cache directory of this program.
///
/// # Errors
/// When no variable tells where it is.
pub fn cache_directory() -> Result<PathBuf, ReleaseError> {
    Environment::of_process().map(|environment| environment.cache)
}
