//! The fault `lose_responses` for ticketcd's own buyers: which of their requests end without a response.
//!
//! Losses are spaced by a random number of requests, and not by time. A slow script therefore meets them as surely as a fast one, and they
//! cannot fall into step with its loop.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// How long a buyer waits for a response that is lost. Others buy in the meantime, as they would during a real timeout.
pub(crate) const NOTICED_AFTER: Duration = Duration::from_millis(100);
/// The gaps grow by their first size after each this many picks. A fast shop meets enough losses without most of its orders failing.
const PICKS_PER_WIDENING: u64 = 30;

/// What is lost. To the buyer, they all look the same.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    Read,
    /// A write that never reaches etcd.
    Write,
    /// The response to a write that etcd has applied.
    Response,
}

impl Loss {
    /// At first, at least one in this many is lost. An order may need many reads and attempts, but is applied only once.
    fn gap_max(self) -> u32 {
        match self {
            Self::Read | Self::Write => 15,
            Self::Response => 6,
        }
    }
}

/// How many of each kind were lost since the run began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    pub reads: u64,
    pub writes: u64,
    pub responses: u64,
}

#[derive(Debug, Default)]
pub struct Losses {
    active_faults: AtomicU32,
    /// By [`Loss`]. `None` before the first fault.
    countdowns: Mutex<Option<[Countdown; 3]>>,
}

/// Picks occasions at random distances.
#[derive(Debug)]
pub struct Countdown {
    random: StdRng,
    gap_max: u32,
    left: u32,
    picked: u64,
}

impl Countdown {
    /// Picks at least one of every `gap_max` occasions at first, and fewer later.
    pub fn new(seed: u64, gap_max: u32) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        Self { left: random.random_range(1..=gap_max), random, gap_max, picked: 0 }
    }

    /// Counts an occasion, and returns whether it is picked.
    pub fn picks(&mut self) -> bool {
        self.left -= 1;
        let is_picked = self.left == 0;
        if is_picked {
            let widening = u32::try_from(1 + self.picked / PICKS_PER_WIDENING).unwrap_or(u32::MAX);
            self.left = self.random.random_range(1..=self.gap_max.saturating_mul(widening));
            self.picked += 1;
        }
        is_picked
    }
}

impl Losses {
    /// Loses requests until the matching [`Losses::end`]. The seed of the first fault decides which.
    pub fn begin(&self, seed: u64) -> Lost {
        let countdown = |loss: Loss| Countdown::new(seed.rotate_left(2) ^ loss as u64, loss.gap_max());
        self.countdowns.lock().get_or_insert_with(|| [Loss::Read, Loss::Write, Loss::Response].map(countdown));
        let before = self.lost();
        self.active_faults.fetch_add(1, Ordering::Relaxed);
        before
    }

    /// Takes what `begin` returned, and returns what was lost since.
    pub fn end(&self, before: Lost) -> Lost {
        self.active_faults.fetch_sub(1, Ordering::Relaxed);
        let Lost { reads, writes, responses } = self.lost();
        Lost { reads: reads - before.reads, writes: writes - before.writes, responses: responses - before.responses }
    }

    fn lost(&self) -> Lost {
        let lost =
            |[reads, writes, responses]: &[Countdown; 3]| Lost { reads: reads.picked, writes: writes.picked, responses: responses.picked };
        self.countdowns.lock().as_ref().map(lost).unwrap_or_default()
    }

    pub(crate) fn is_active(&self) -> bool {
        self.active_faults.load(Ordering::Relaxed) > 0
    }

    /// Whether this one is lost.
    pub(crate) fn hits(&self, loss: Loss) -> bool {
        self.is_active() && self.countdowns.lock().as_mut().is_some_and(|countdowns| countdowns[loss as usize].picks())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost_responses(seed: u64) -> Vec<u32> {
        let losses = Losses::default();
        let before = losses.begin(seed);
        let lost: Vec<_> = (0..100).filter(|_| losses.hits(Loss::Response)).collect();
        assert_eq!(losses.end(before), Lost { responses: lost.len() as u64, ..Lost::default() });
        assert!(!(0..100).any(|_| losses.hits(Loss::Response)), "the fault is over");
        lost
    }

    #[test]
    fn losses_follow_the_seed_and_hit_every_step_of_a_loop() {
        assert_eq!(lost_responses(1), lost_responses(1));
        assert_ne!(lost_responses(1), lost_responses(2));
        assert!((0..3).all(|step| lost_responses(1).iter().any(|position| position % 3 == step)));
    }
}
