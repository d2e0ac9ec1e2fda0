//! What faults do to the connections of one instance of the program, and what they need to know to choose it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use ticketcd_client::record::losses::Countdown;
use ticketcd_history::program::Instance;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A retry gets its response: one is lost in this time, at most.
const LOSS_INTERVAL: Duration = Duration::from_millis(500);
/// The same for requests that wrote nothing. Only a shop loses their responses.
const READ_LOSS_INTERVAL: Duration = Duration::from_millis(100);
/// After that time, the seed picks one of this many responses. Taking the first would fall into step with the program's loop.
const LOSS_GAP_MAX: u32 = 4;

/// Leases that are remembered, at most; and how long one is after its last renewal, beyond its TTL, since an election extends it.
const LEASES_MAX: usize = 256;
const LEASE_GRACE: Duration = Duration::from_secs(10);

/// The gates of all instances.
#[derive(Debug)]
pub struct Gates {
    gates: Vec<Arc<Gate>>,
    /// Who waits for the next write.
    awaited_write: Mutex<Option<oneshot::Sender<Closed>>>,
    leases: Mutex<FxHashMap<i64, GrantedLease>>,
}

#[derive(Debug)]
pub(crate) struct Gate {
    instance: Instance,
    /// How many faults keep it closed.
    closures: watch::Sender<u32>,
    /// Cancelled and replaced by a reset.
    connections: Mutex<CancellationToken>,
    /// How many faults lose its responses, which one is next, and how many were lost.
    losing: AtomicU32,
    next_loss: Mutex<Option<NextLoss>>,
    next_lost_read: Mutex<Option<NextLoss>>,
    lost: AtomicU64,
    /// The bytes that had to wait at it, and the watch streams that failed.
    stopped: Mutex<Stopped>,
}

#[derive(Debug)]
struct NextLoss {
    /// `None` before a fault's first loss. That one hits the first write, because a program may write rarely.
    not_before: Option<Instant>,
    countdown: Countdown,
}

impl NextLoss {
    fn is_due(&mut self, interval: Duration) -> bool {
        let is_due = self.not_before.is_none_or(|moment| Instant::now() >= moment && self.countdown.picks());
        if is_due {
            self.not_before = Some(Instant::now() + interval);
        }
        is_due
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Stopped {
    bytes: u64,
    watch_streams: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct GrantedLease {
    pub id: i64,
    pub instance: Instance,
    pub ttl: Duration,
    renewed: Instant,
}

/// No byte of an instance passes, in either direction, until this is dropped.
#[derive(Debug)]
pub struct Closed {
    gate: Arc<Gate>,
    before: Stopped,
}

/// Responses to the writes of an instance are lost until this is dropped.
#[derive(Debug)]
pub struct Losing {
    gate: Arc<Gate>,
    before: u64,
}

impl Gates {
    pub fn new(instances: u8) -> Arc<Self> {
        let gate = |position| {
            Arc::new(Gate {
                instance: Instance { position },
                closures: watch::Sender::new(0),
                connections: Mutex::default(),
                losing: AtomicU32::new(0),
                next_loss: Mutex::default(),
                next_lost_read: Mutex::default(),
                lost: AtomicU64::new(0),
                stopped: Mutex::default(),
            })
        };
        Arc::new(Self { gates: (0..instances.max(1)).map(gate).collect(), awaited_write: Mutex::default(), leases: Mutex::default() })
    }

    pub(crate) fn of(&self, instance: Instance) -> &Arc<Gate> {
        &self.gates[instance.index()]
    }

    pub fn close(&self, instance: Instance) -> Closed {
        let gate = self.of(instance);
        let before = *gate.stopped.lock();
        gate.closures.send_modify(|closures| *closures += 1);
        Closed { gate: Arc::clone(gate), before }
    }

    /// Closes the gate of the next instance that writes a key without a lease, in front of that write. A later call supersedes this one.
    pub async fn close_at_next_write(&self) -> Option<Closed> {
        let (sender, closed) = oneshot::channel();
        *self.awaited_write.lock() = Some(sender);
        closed.await.ok()
    }

    /// Ends the connections of an instance.
    pub fn reset(&self, instance: Instance) {
        std::mem::take(&mut *self.of(instance).connections.lock()).cancel();
    }

    pub fn lose_responses(&self, instance: Instance, seed: u64, also_of_reads: bool) -> Losing {
        let gate = Arc::clone(self.of(instance));
        *gate.next_loss.lock() = Some(NextLoss { not_before: None, countdown: Countdown::new(seed, LOSS_GAP_MAX) });
        // The gaps are wider, so that a slow program still gets from its reads to a write.
        let next_read = NextLoss { not_before: Some(Instant::now()), countdown: Countdown::new(!seed, 4 * LOSS_GAP_MAX) };
        *gate.next_lost_read.lock() = also_of_reads.then_some(next_read);
        gate.losing.fetch_add(1, Ordering::Relaxed);
        Losing { before: gate.lost.load(Ordering::Relaxed), gate }
    }

    /// The leases that may be alive.
    pub fn leases(&self) -> Vec<GrantedLease> {
        self.leases.lock().values().filter(|lease| lease.may_be_alive()).copied().collect()
    }

    pub(crate) fn writes(&self, instance: Instance) {
        if let Some(waiting) = self.awaited_write.lock().take() {
            // If nobody waits any more, the gate opens again.
            let _ = waiting.send(self.close(instance));
        }
    }

    /// etcd has granted or renewed a lease; with a TTL of 0, it is gone.
    pub(crate) fn lease(&self, instance: Instance, id: i64, ttl: i64) {
        let mut leases = self.leases.lock();
        let Ok(ttl @ 1..) = u32::try_from(ttl) else {
            leases.remove(&id);
            return;
        };
        leases.insert(id, GrantedLease { id, instance, ttl: Duration::from_secs(ttl.into()), renewed: Instant::now() });
        if leases.len() > LEASES_MAX
            && let Some(oldest) = leases.values().min_by_key(|lease| lease.renewed).map(|lease| lease.id)
        {
            leases.remove(&oldest);
        }
    }
}

impl GrantedLease {
    fn may_be_alive(&self) -> bool {
        self.renewed.elapsed() < self.ttl + LEASE_GRACE
    }
}

impl Gate {
    pub(crate) fn is_closed(&self) -> bool {
        *self.closures.borrow() > 0
    }

    pub(crate) fn count_broken_watch_stream(&self) {
        self.stopped.lock().watch_streams += 1;
    }

    /// Keeps a number of bytes waiting until the gate is open.
    pub(crate) async fn hold(&self, bytes: usize) {
        self.stopped.lock().bytes += bytes as u64;
        // The sender is this gate's own.
        let _ = self.closures.subscribe().wait_for(|closures| *closures == 0).await;
    }

    /// Cancelled by the next reset.
    pub(crate) fn until_reset(&self) -> CancellationToken {
        self.connections.lock().clone()
    }

    /// Whether the response to a write is to be lost. It counts as lost then.
    pub(crate) fn loses_response(&self) -> bool {
        if self.losing.load(Ordering::Relaxed) == 0 {
            return false;
        }
        let is_due = self.next_loss.lock().as_mut().is_some_and(|next| next.is_due(LOSS_INTERVAL));
        self.lost.fetch_add(is_due.into(), Ordering::Relaxed);
        is_due
    }

    /// Whether the response to a read is to be lost. That is not counted, because it does not test what the fault is for.
    pub(crate) fn loses_read(&self) -> bool {
        self.losing.load(Ordering::Relaxed) > 0 && self.next_lost_read.lock().as_mut().is_some_and(|next| next.is_due(READ_LOSS_INTERVAL))
    }
}

impl Closed {
    pub fn instance(&self) -> Instance {
        self.gate.instance
    }

    /// How many bytes have had to wait so far.
    pub fn held_bytes(&self) -> u64 {
        self.gate.stopped.lock().bytes - self.before.bytes
    }

    /// How many watch streams have failed since the gate was closed.
    pub fn broken_watch_streams(&self) -> u64 {
        self.gate.stopped.lock().watch_streams - self.before.watch_streams
    }
}

impl Drop for Closed {
    fn drop(&mut self) {
        self.gate.closures.send_modify(|closures| *closures -= 1);
    }
}

impl Losing {
    /// How many responses were lost so far.
    pub fn lost(&self) -> u64 {
        self.gate.lost.load(Ordering::Relaxed) - self.before
    }
}

impl Drop for Losing {
    fn drop(&mut self) {
        self.gate.losing.fetch_sub(1, Ordering::Relaxed);
    }
}
