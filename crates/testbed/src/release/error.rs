//! Why there is no etcd to run.

use std::env::consts::{ARCH, OS};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_history::io_reason;
use ticketcd_history::quantity::count;
use ticketcd_history::version::MalformedVersion;
use tokio_rustls::rustls::CertificateError;

use super::Version;
use super::process::ProcessError;
use super::zip::ZipError;

/// Why there is no etcd to run.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    #[error("{0:?} is neither an etcd release, such as 3.5.30 or 3.6, nor a branch or commit of etcd, nor the path of a binary")]
    Malformed(String),
    #[error("ticketcd knows no good release of etcd {0}: specify a release, such as {0}.0")]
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
    #[error("the installation was interrupted")]
    Interrupted,
    #[error("cannot use the cache {path}: {reason}")]
    Cache { path: PathBuf, reason: String },
    #[error("etcd {version} rejects the flags of the cluster: {reason}; change --etcd-flag or cluster.flags, or choose another release")]
    Flags { version: Version, reason: String },
    #[error("{path} reports version {found}, expected {wanted}")]
    OtherVersion { path: PathBuf, wanted: Version, found: Version },
}

/// A line for each source.
fn listed(tried: &[String]) -> String {
    tried.iter().map(|source| format!("  {source}")).collect::<Vec<_>>().join("\n")
}

impl From<MalformedVersion> for ReleaseError {
    fn from(error: MalformedVersion) -> Self {
        Self::Malformed(error.text)
    }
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
    #[error("it is not a URL: correct TICKETCD_ETCD_BASE_URL")]
    NotUrl,
    #[error("the download would not be encrypted: use https://, or a server on this machine")]
    Unencrypted,
    #[error("{variable} is not the URL of an HTTP proxy: set HTTPS_PROXY to one, such as http://proxy:3128")]
    UnusableProxy { variable: &'static str },
    /// `unread_roots` is why a file of CAs was not read.
    #[error(
        "its certificate is not signed by a CA that this machine trusts: set SSL_CERT_FILE to the CA's certificate file{}",
        unread_roots.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default()
    )]
    UntrustedCertificate { unread_roots: Option<String> },
    #[error("its certificate was rejected ({0}): the server needs a certificate for its host name from a trusted CA")]
    RejectedCertificate(CertificateError),
    #[error("it does not have this version")]
    NoVersion,
    #[error("it has no archive for {OS} on {ARCH}")]
    NoPlatform,
    #[error("its checksums do not list {0}")]
    NoChecksum(String),
    #[error("rejected {name}: its SHA-256 is {found}, expected {expected}")]
    WrongChecksum { name: String, found: String, expected: String },
    #[error("the {container} contains no {program} binary")]
    NoBinary { container: &'static str, program: &'static str },
    #[error("{program} reported success but downloaded no file")]
    NothingDownloaded { program: &'static str },
    #[error("the keyring of the Debian archive is not installed")]
    NoKeyring,
    #[error("apt-get has no mirror configured")]
    NoMirror,
    /// With the versions that each suite has instead.
    #[error("{}", .0.join("; "))]
    NotInDebian(Vec<String>),
    #[error("go is not on the PATH; install Go to build etcd 3.5 and later from source")]
    NoGo,
    #[error("Go can build etcd 3.5.0 and later only")]
    TooOldForGo,
    #[error("{0:?} is not an etcd commit with a known version")]
    NoCommit(String),
    /// With the end of Go's output.
    #[error("{0}")]
    GoFailed(String),
    #[error("go reported success but built nothing")]
    NothingBuilt,
    #[error("the download failed: {}", http_reason(.0))]
    Http(#[from] ureq::Error),
    #[error("the download through the proxy {proxy} failed: {}; check HTTPS_PROXY and NO_PROXY", http_reason(error))]
    HttpThroughProxy { proxy: String, error: ureq::Error },
    #[error("the download through the proxy {proxy} failed, because it responded with status {status}; {}", proxy_advice(*status, host))]
    ProxyStatus { proxy: String, host: String, status: u16 },
    #[error(
        "the server responded with status {status}{}",
        retry_after.map(|pause| format!(", and asks to wait {} s", count(pause.as_secs()))).unwrap_or_default()
    )]
    Status { status: u16, retry_after: Option<Duration> },
    /// The error is that of another host than the one that was asked first.
    #[error("after a redirect to {host}, {error}")]
    Redirected { host: String, error: Box<FetchError> },
    #[error("the download broke off after {} bytes: {}", count(*bytes as u64), http_reason(error))]
    Cut { bytes: usize, error: ureq::Error },
    #[error("the server sent nothing for {} s, after {} bytes", after.as_secs(), count(*bytes as u64))]
    Stalled { bytes: usize, after: Duration },
    #[error("the download was interrupted")]
    Interrupted,
    #[error("cannot write the downloaded file: {}", io_reason(.0))]
    File(#[from] io::Error),
    #[error("the zip archive cannot be unpacked: {0}")]
    Zip(#[from] ZipError),
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// The file that it provided is not usable.
    #[error(transparent)]
    Unusable(#[from] ReleaseError),
}

impl FetchError {
    /// How much of the file had arrived when a download was cut or stalled. It is 0 for other failures.
    pub(super) fn bytes_received(&self) -> usize {
        match self {
            Self::Cut { bytes, .. } | Self::Stalled { bytes, .. } => *bytes,
            Self::Redirected { error, .. } => error.bytes_received(),
            _ => 0,
        }
    }
}

fn proxy_advice(status: u16, host: &str) -> String {
    match status {
        403 => format!("it must allow connections to {host}"),
        407 => "check the user and the password in HTTPS_PROXY".to_owned(),
        429 | 500.. => format!("it is busy or cannot reach {host}"),
        _ => "check HTTPS_PROXY and NO_PROXY".to_owned(),
    }
}

fn http_reason(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Io(error) => io_reason(error),
        other => other.to_string(),
    }
}
