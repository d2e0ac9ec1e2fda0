//! Why there is no etcd to run.

use std::io;
use std::path::PathBuf;

use ticketcd_history::io_reason;

use super::Version;
use super::process::ProcessError;
use crate::settings::units::ReleaseLine;

/// Why there is no etcd to run.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    #[error("{0:?} is neither an etcd release, such as 3.5.30 or 3.6, nor a branch or commit of etcd, nor the path of a binary")]
    Malformed(String),
    #[error("there is no good release of etcd {0} that this program knows: name a release, such as {0}.0")]
    Unsupported(ReleaseLine),
    #[error("no etcd at {path}: {reason}")]
    NoFile { path: PathBuf, reason: String },
    #[error("{path} is not a working etcd binary: {reason}")]
    NotEtcd { path: PathBuf, reason: String },
    #[error(
        "{wanted} is not available:\n{}\nPut the binary at {destination}, pass a binary with --etcd PATH, or set TICKETCD_ETCD.",
        listed(.tried)
    )]
    NotAvailable { wanted: String, tried: Vec<String>, destination: PathBuf },
    #[error("a snapshot is restored by {name} {version}, which is not available:\n{}\nPut it at {destination}.", listed(.tried))]
    NoEtcdutl { name: &'static str, version: Version, tried: Vec<String>, destination: PathBuf },
    #[error("{tool} cannot restore the snapshot for {member}: {reason}")]
    Restore { tool: PathBuf, member: String, reason: String },
    #[error("etcd {version} is not in the cache ({path}); install it with `ticketcd etcd install {version}`")]
    NotInstalled { version: Version, path: PathBuf },
    #[error("cannot use the cache {path}: {reason}")]
    Cache { path: PathBuf, reason: String },
    #[error("etcd {version} rejects the flags of the cluster: {reason}; change cluster.flags, or choose another release")]
    Flags { version: Version, reason: String },
    #[error("{path} reports version {found}, expected {wanted}")]
    OtherVersion { path: PathBuf, wanted: Version, found: Version },
}

/// A line for each source.
fn listed(tried: &[String]) -> String {
    tried.iter().map(|source| format!("  {source}")).collect::<Vec<_>>().join("\n")
}

impl ReleaseError {
    /// Whether the request itself was wrong, rather than that it could not be met.
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::Malformed(_) | Self::Unsupported(_) | Self::Flags { .. } | Self::NoFile { .. })
    }
}

/// Why one source did not provide an etcd.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error("{0}")]
    Refused(String),
    #[error("the download failed: {0}")]
    Http(#[from] ureq::Error),
    #[error("cannot write the downloaded file: {}", io_reason(.0))]
    File(#[from] io::Error),
    #[error("the zip archive cannot be unpacked: {0}")]
    Zip(#[from] rawzip::Error),
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// The file that it provided is not usable.
    #[error(transparent)]
    Unusable(#[from] ReleaseError),
}

impl From<&str> for FetchError {
    fn from(reason: &str) -> Self {
        Self::Refused(reason.to_owned())
    }
}

impl From<String> for FetchError {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}
