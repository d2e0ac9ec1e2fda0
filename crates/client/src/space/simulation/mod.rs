//! Runs the account against a simulated cluster with unequal quotas, learners, paused and lagging members, stalls, lost responses and late
//! commits, with up to five runs at once.

mod cluster;
mod run;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use cluster::{Cluster, SECOND};
use run::{Run, Shortcut};

const SEEDS: u64 = 200;
/// Every outage is over by then, so that the writes which a paused member has kept are applied too.
const DURATION: u64 = 32 * SECOND;

/// How a simulation ended.
struct Ending {
    /// The share of its quota that the fullest member has.
    fullest_share: f64,
    has_stopped_a_load: bool,
}

fn simulate(seed: u64, shortcut: Option<Shortcut>) -> Ending {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut cluster = Cluster::sample(&mut random);
    let run_count = [1, 1, 2, 3, 5, 5][random.random_range(0..6)];
    let mut runs: Vec<Run> = (0..run_count).map(|_| Run::sample(&mut random, &cluster, run_count == 1, shortcut)).collect();
    while cluster.now < DURATION {
        for run in &mut runs {
            run.step(&mut cluster, &mut random);
        }
        cluster.tick();
    }
    Ending { fullest_share: cluster.fullest_share(), has_stopped_a_load: runs.iter().any(Run::is_cleaning_up) }
}

#[test]
fn no_known_quota_is_ever_exceeded() {
    let mut near_quota = 0;
    for seed in 0..SEEDS {
        let ending = simulate(seed, None);
        assert!(ending.fullest_share < 1.0, "with seed {seed}, a member reached {:.1}% of its quota", ending.fullest_share * 100.0);
        if ending.has_stopped_a_load && ending.fullest_share > 0.85 {
            near_quota += 1;
        }
    }
    // An account that allowed nothing would be safe too.
    assert!(near_quota > SEEDS / 2, "only {near_quota} of {SEEDS} simulations came near a quota");
}

#[test]
fn each_shortcut_lets_a_quota_be_exceeded() {
    for shortcut in [Shortcut::IgnoresLearners, Shortcut::ForgetsSilentMembers, Shortcut::RefundsLostWrites, Shortcut::TakesHalfOfTheRoom] {
        let is_exceeded = (0..SEEDS).any(|seed| simulate(seed, Some(shortcut)).fullest_share >= 1.0);
        assert!(is_exceeded, "the simulation does not notice {shortcut:?}");
    }
}
