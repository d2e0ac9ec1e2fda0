//! Waits for requests whose time grows with the database, such as its hash.
//!
//! etcd does not show how far such a request has got. So we wait while the member still reports its status, up to a limit that even a
//! slow disk meets.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::Instant;

use super::RESPONSE_TIMEOUT;
use crate::etcd::{Client, ClientError};

const SLOWEST_BYTES_PER_SECOND: u64 = 2 << 20;
/// A busy member may miss a status request, so only this many failures in a row end the wait.
const FAILURES_MAX: u32 = 3;
/// The limit, whatever size a member claims. Requests use this as their own timeout.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(2 * 60 * 60);

/// Why a member could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Request(#[from] ClientError),
    #[error("it did not respond to {request} within {} s, with a database of {} MiB", waited.as_secs(), database_bytes.div_ceil(1 << 20))]
    TooSlow { request: &'static str, waited: Duration, database_bytes: u64 },
}

/// Waits for the `response` to the request with this name.
pub(super) async fn patiently<T>(
    client: &Client,
    request: &'static str,
    response: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ReadError> {
    let database_bytes = || async { Ok(client.status(RESPONSE_TIMEOUT).await?.database_bytes.unsigned_abs()) };
    tokio::select! {
        biased;
        response = response => Ok(response?),
        Err(error) = Box::pin(lose_patience(request, RESPONSE_TIMEOUT, database_bytes)) => Err(error),
    }
}

/// Asks for the size of the database at intervals, until that keeps failing or the request has had enough time.
async fn lose_patience<Size: Future<Output = Result<u64, ClientError>>>(
    request: &'static str,
    interval: Duration,
    ask_size: impl Fn() -> Size,
) -> Result<Infallible, ReadError> {
    let (began, mut known_bytes, mut failures) = (Instant::now(), None, 0);
    loop {
        tokio::time::sleep(interval).await;
        let size = ask_size().await;
        failures = if size.is_ok() { 0 } else { failures + 1 };
        let database_bytes = size.or_else(|error| known_bytes.filter(|_| failures < FAILURES_MAX).ok_or(error))?;
        known_bytes = Some(database_bytes);
        if began.elapsed() >= interval + Duration::from_secs(database_bytes / SLOWEST_BYTES_PER_SECOND) {
            return Err(ReadError::TooSlow { request, waited: began.elapsed(), database_bytes });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_member_with_a_large_database_is_waited_for_until_it_stops_responding() {
        for (bytes, expected_questions) in [(1_000, 1), (8 << 30, 4 + FAILURES_MAX)] {
            let questions = Cell::new(0);
            let ask_size = || async { if questions.replace(questions.get() + 1) < 4 { Ok(bytes) } else { Err(ClientError::NoEndpoint) } };
            let Err(error) = lose_patience("HashKV", Duration::from_millis(1), ask_size).await;
            assert_eq!((questions.get(), error.to_string().contains("HashKV")), (expected_questions, expected_questions == 1));
        }
    }
}
