//! Waits for requests whose time grows with the database, such as its hash.
//!
//! etcd does not show how far such a request has got. It may not even report its status meanwhile: the hash holds a read lock, the next
//! commit waits for that lock, and `Status` waits behind the commit. So the size is asked for first, and sets a limit that even a slow disk
//! meets. Ctrl-C does not shorten that limit.

use std::time::Duration;

use super::RESPONSE_TIMEOUT;
use crate::etcd::roll_call::Lost;
use crate::etcd::{Client, ClientError};

const SLOWEST_BYTES_PER_SECOND: u64 = 2 << 20;
/// The limit, whatever size a member claims.
const WAIT_MAX: Duration = Duration::from_secs(2 * 60 * 60);

/// Why a member could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Request(#[from] ClientError),
    #[error(transparent)]
    Lost(#[from] Lost),
    #[error("it did not respond to {request} within {} s, with a database of {} MiB", waited.as_secs(), database_bytes.div_ceil(1 << 20))]
    TooSlow { request: &'static str, waited: Duration, database_bytes: u64 },
}

/// How long one member is waited for. The default is for a small database.
#[derive(Clone, Copy, Default)]
pub(super) struct Patience {
    database_bytes: u64,
}

impl Patience {
    pub(super) async fn with(client: &Client) -> Result<Self, ClientError> {
        Ok(Self { database_bytes: client.status(RESPONSE_TIMEOUT).await?.database_bytes.unsigned_abs() })
    }

    pub(super) fn timeout(self) -> Duration {
        (RESPONSE_TIMEOUT + Duration::from_secs(self.database_bytes / SLOWEST_BYTES_PER_SECOND)).min(WAIT_MAX)
    }

    /// Adds the request's name and the database's size to a timeout.
    pub(super) fn explain(self, request: &'static str, error: ClientError) -> ReadError {
        match error {
            ClientError::Timeout { after, .. } if self.database_bytes > 0 => {
                ReadError::TooSlow { request, waited: after, database_bytes: self.database_bytes }
            }
            error => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_grows_with_the_database_up_to_a_limit() {
        let seconds = |database_bytes| Patience { database_bytes }.timeout().as_secs();
        assert_eq!([1_000, 1 << 30, u64::MAX].map(seconds), [10, 522, 7_200]);
    }
}
