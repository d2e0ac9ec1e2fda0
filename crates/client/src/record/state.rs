//! What the tasks of one process share during a run: the clock, ids, and what has happened to the run as a whole.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use ticketcd_history::Nanos;
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::merging::clock::UNCERTAINTY_MAX;
use ticketcd_history::restore::Restore;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::losses::Losses;
use super::{Clock, Guest, OutstandingCalls};

/// The state of a run in one process. The coordinator and each driver have their own.
#[derive(Debug)]
pub struct RunState {
    clock: Clock,
    /// The scenario's `time_scale`.
    time_factor: OnceLock<f64>,
    /// Whether this process's events are merged with those of other processes.
    is_merged: bool,
    /// How uncertain the time of a driver's event may be, once the distance of the drivers is known.
    clock_uncertainty: OnceLock<Duration>,
    /// The next id of a worker.
    workers: AtomicU32,
    /// The next id of a watch.
    subscriptions: AtomicU32,
    outstanding: OutstandingCalls,
    guest: OnceLock<Guest>,
    losses: Losses,
    interrupted: OnceLock<CancellationToken>,
    restores: watch::Sender<RestoresSoFar>,
}

#[derive(Clone, Copy, Debug, Default)]
struct RestoresSoFar {
    count: u32,
    latest: Option<Restore>,
}

/// The restores of the cluster that a task has not handled yet.
#[derive(Clone, Debug)]
pub struct Restores(watch::Receiver<RestoresSoFar>);

impl Restores {
    /// Waits for the next restore. It is cancel safe.
    pub async fn next(&mut self) -> Restore {
        while self.0.changed().await.is_ok() {
            if let Some(restore) = self.0.borrow_and_update().latest {
                return restore;
            }
        }
        std::future::pending().await
    }
}

impl RunState {
    /// The state of a run without drivers. Its clock starts now.
    pub(super) fn of_single_process() -> Self {
        Self {
            clock: Clock::start(),
            time_factor: OnceLock::new(),
            is_merged: false,
            clock_uncertainty: OnceLock::new(),
            workers: AtomicU32::new(0),
            subscriptions: AtomicU32::new(0),
            outstanding: OutstandingCalls::default(),
            guest: OnceLock::new(),
            losses: Losses::default(),
            interrupted: OnceLock::new(),
            restores: watch::Sender::default(),
        }
    }

    /// The state of the main process, which may have drivers. Its clock starts now.
    pub(super) fn of_coordinator(drivers: usize) -> Self {
        Self { is_merged: drivers > 0, ..Self::of_single_process() }
    }

    /// Each driver numbers its workers and watches in a range of its own, so that they stay apart in the merged history.
    pub(super) fn of_driver(driver: DriverIndex, clock: Clock) -> Self {
        let first_id = driver.first_id();
        Self { clock, is_merged: true, workers: first_id.into(), subscriptions: first_id.into(), ..Self::of_single_process() }
    }

    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Sets the factor for [`Self::stretched`]. Only the first call has an effect.
    pub fn stretch_by(&self, factor: f64) {
        self.time_factor.get_or_init(|| factor);
    }

    /// One of ticketcd's own intervals or timeouts, at the pace of the scenario. On a slow machine, work that kept its usual pace would
    /// take the CPU time that the scenario was slowed down to free.
    pub fn stretched(&self, time: Duration) -> Duration {
        self.time_factor.get().map_or(time, |factor| time.mul_f64(*factor))
    }

    /// Now, on the run's clock.
    pub fn now(&self) -> Nanos {
        self.clock.now()
    }

    /// A moment of the run as an instant, to sleep until.
    pub fn instant(&self, at: Nanos) -> Instant {
        self.clock.instant(at)
    }

    /// Waits until what was recorded so far precedes, in the history, whatever any other process records from then on. This is Spanner's
    /// commit wait.
    pub async fn outlast_clock_error(&self) {
        if self.is_merged {
            tokio::time::sleep(self.clock_uncertainty()).await;
        }
    }

    /// How uncertain the time of a driver's event may be.
    pub fn clock_uncertainty(&self) -> Duration {
        self.clock_uncertainty.get().copied().unwrap_or(UNCERTAINTY_MAX)
    }

    /// Sets [`Self::clock_uncertainty`]. Every process of a run must set the same before any driver sends a request.
    pub fn allow_clock_uncertainty(&self, uncertainty: Duration) {
        self.clock_uncertainty.get_or_init(|| uncertainty);
    }

    /// A number for a new worker: a task whose calls follow each other.
    pub fn next_worker(&self) -> u32 {
        self.workers.fetch_add(1, Ordering::Relaxed)
    }

    /// A number for a new watch.
    pub fn next_subscription(&self) -> u32 {
        self.subscriptions.fetch_add(1, Ordering::Relaxed)
    }

    /// Tells this process's clients that the cluster is an existing one. Call it before the first request.
    pub fn become_guest(&self, guest: Guest) {
        self.guest.get_or_init(|| guest);
    }

    /// `None` unless the cluster is an existing one.
    pub fn guest(&self) -> Option<&Guest> {
        self.guest.get()
    }

    /// Cancelled once the user has interrupted the run. This process's buyers then stop retrying.
    pub fn interrupted(&self) -> &CancellationToken {
        self.interrupted.get_or_init(CancellationToken::new)
    }

    /// Sets the token of [`Self::interrupted`]. Call it before the first order.
    pub fn follow_interrupt(&self, interrupted: CancellationToken) {
        self.interrupted.get_or_init(|| interrupted);
    }

    /// What the fault `lose_responses` does to this process's buyers.
    pub fn losses(&self) -> &Losses {
        &self.losses
    }

    /// Tells this process that the cluster was restored.
    pub fn announce_restore(&self, restore: Restore) {
        self.restores.send_modify(|restores| {
            restores.count += 1;
            restores.latest = Some(restore);
        });
    }

    /// How often the cluster was restored. Revisions that were learnt under a lower count may belong to other writes now.
    pub fn restore_count(&self) -> u32 {
        self.restores.borrow().count
    }

    /// Follows the restores from now on.
    pub fn restores(&self) -> Restores {
        Restores(self.restores.subscribe())
    }

    /// The requests that were given up without a response: the drain has to outlast them.
    pub fn outstanding(&self) -> &OutstandingCalls {
        &self.outstanding
    }
}
