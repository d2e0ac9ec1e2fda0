//! A version of etcd, as a request for a release contains it.

use ticketcd_history::version::MalformedVersion;
pub use ticketcd_history::version::Version;

use super::ReleaseError;

impl From<MalformedVersion> for ReleaseError {
    fn from(error: MalformedVersion) -> Self {
        Self::Malformed(error.text)
    }
}
