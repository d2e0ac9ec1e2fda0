//! gRPC's keep-alive: a connection that has calls in flight and receives nothing is pinged, and closed if there is no response.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use h2::{Ping, PingPong};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::TransportError;

#[derive(Clone, Copy, Debug)]
pub struct KeepAlive {
    /// How long nothing is received before a ping.
    pub interval: Duration,
    /// How long its response may take.
    pub timeout: Duration,
    /// The least time from a response to the next ping. A gRPC server closes a connection that pings more often than it allows.
    pub spacing: Duration,
}

impl KeepAlive {
    /// Returns when a ping has failed.
    pub(super) async fn until_dead(self, mut pings: PingPong, activity: &Activity) {
        loop {
            let due = *activity.last_read.lock() + self.interval;
            if Instant::now() < due {
                sleep_until(due).await;
            } else if activity.calls.load(Ordering::Acquire) == 0 {
                // etcd closes a connection that pings without a call.
                activity.first_call.notified().await;
            } else {
                match timeout(self.timeout, pings.ping(Ping::opaque())).await {
                    Ok(Ok(_)) => sleep(self.spacing).await,
                    Ok(Err(_)) => return,
                    Err(_) => {
                        activity.ping_timeout.get_or_init(|| self.timeout);
                        return;
                    }
                }
            }
        }
    }
}

/// What happens on one connection.
pub(super) struct Activity {
    last_read: Mutex<Instant>,
    /// Those in flight.
    calls: AtomicUsize,
    first_call: Notify,
    /// Set before the connection is closed for it.
    ping_timeout: OnceLock<Duration>,
}

impl Activity {
    pub(super) fn new() -> Self {
        Self { last_read: Mutex::new(Instant::now()), calls: AtomicUsize::new(0), first_call: Notify::new(), ping_timeout: OnceLock::new() }
    }

    pub(super) fn note_read(&self) {
        *self.last_read.lock() = Instant::now();
    }

    pub(super) fn begin_call(self: &Arc<Self>) -> Call {
        if self.calls.fetch_add(1, Ordering::AcqRel) == 0 {
            self.first_call.notify_one();
        }
        Call(Arc::clone(self))
    }
}

/// A call is in flight until this is dropped.
pub(super) struct Call(Arc<Activity>);

impl Call {
    /// What an error of its stream means, if the server may have processed the request.
    pub(super) fn failure(&self, error: h2::Error) -> TransportError {
        match self.0.ping_timeout.get() {
            Some(timeout) => TransportError::PingTimeout(*timeout),
            None if error.is_io() => TransportError::Closed,
            None => TransportError::Protocol(Arc::new(error)),
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, Ordering::AcqRel);
    }
}
