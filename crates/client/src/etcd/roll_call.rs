//! Finds the members of an existing cluster that are not worth waiting for at the end of a run.
//!
//! Their processes cannot be observed, so a member is *lost* once it has shown no sign of life for a while. Any response is such a sign,
//! because a member that is merely slow can still be audited.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::raft_state::RaftState;
use super::{Client, Endpoint};

/// Long enough for a restart, and short enough for a run to finish within 30 s of its load.
pub const LOST_AFTER: Duration = Duration::from_secs(15);
/// The pause between two requests to a member.
const PAUSE: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
#[error("it did not respond at {0} for {seconds} s", seconds = LOST_AFTER.as_secs())]
pub(super) struct Lost(Endpoint);

/// Marks the clients of lost members ([`Client::is_lost`]) until it is dropped. A mark is never removed.
pub struct RollCall {
    _tasks: JoinSet<()>,
}

impl RollCall {
    pub fn start(clients: &[Client]) -> Self {
        let follow = |client: Client| async move {
            while timeout(LOST_AFTER, sign_of_life(&client)).await.is_ok() {
                sleep(PAUSE).await;
            }
            client.mark_lost();
        };
        Self { _tasks: clients.iter().cloned().map(follow).collect() }
    }
}

async fn sign_of_life(client: &Client) {
    let status = async {
        while client.status(LOST_AFTER).await.is_err_and(|error| !error.is_refusal()) {
            sleep(PAUSE).await;
        }
    };
    // The status waits for the database, which a defragmentation or a stalled disk blocks. This page does not.
    let page = async {
        sleep(PAUSE).await;
        while RaftState::read(client.endpoint(), client.security()).await.is_none() {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = status => {}
        () = page => {}
    }
}

pub fn is_any_lost(clients: &[Client]) -> bool {
    clients.iter().any(Client::is_lost)
}

/// Whether the members that are left are no majority of these.
pub fn is_majority_lost(clients: &[Client]) -> bool {
    2 * clients.iter().filter(|client| client.is_lost()).count() >= clients.len()
}

/// Waits until a condition such as [`is_any_lost`] holds.
pub async fn await_loss(clients: &[Client], condition: fn(&[Client]) -> bool) {
    while !condition(clients) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits for something that needs the client's member.
pub(super) async fn unless_lost<T>(client: &Client, wait: impl Future<Output = T>) -> Result<T, Lost> {
    tokio::select! {
        biased;
        () = await_loss(std::slice::from_ref(client), is_any_lost) => Err(Lost(client.endpoint().clone())),
        done = wait => Ok(done),
    }
}
