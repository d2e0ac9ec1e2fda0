//! How much CPU time this machine has to offer, and the factor for a scenario's times that follows from it.
//!
//! The measurement is in wall-clock time, so it sees slow processors, missing ones, CPU quotas and other programs alike. It does not use
//! etcd, because a build that is slow by mistake must not get more time. It does not see a slow disk.

use std::hint::black_box;
use std::time::{Duration, Instant};
use std::{env, thread};

use ticketcd_base::terminal::{Screen, note};

use super::RunError;
use crate::scenario::Scenario;
use crate::scenario::types::{Factor, TimeScale};
use crate::tasks::blocking;

/// Replaces the measurement.
const VARIABLE: &str = "TICKETCD_TIME_SCALE";

/// The scenarios are written for two processors, and gain little from more.
const THREADS: usize = 2;

/// The speed at which the scenarios need no more time, in rounds per second. Two idle virtual CPUs of an AMD EPYC reach about 1,850.
const SPEED_NEEDED: f64 = 1_400.0;

/// One measurement spans several periods of a container's CPU quota.
const WINDOW: Duration = Duration::from_millis(400);

/// A fast machine shows its speed at once. But even an idle virtual machine drops to half of its speed for seconds at a time, and that
/// should not double the length of a whole suite. So a low speed is measured up to this often, and the best result counts.
const MEASUREMENTS_MAX: usize = 12;

/// A factor is rounded up to a multiple of this.
const STEP: f64 = 0.25;

/// Gives the scenarios with `time_scale = "auto"` one common factor. Call it while no run is in progress.
///
/// # Errors
/// When the machine is too slow for the largest factor.
pub async fn adapt_to_machine(scenarios: Vec<&mut Scenario>) -> Result<(), RunError> {
    let adapting: Vec<_> = scenarios.into_iter().filter(|scenario| scenario.adapts_to_machine()).collect();
    if adapting.is_empty() {
        return Ok(());
    }
    let factor = match env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
        Some(value) => value
            .to_str()
            .and_then(|text| Factor::new(text.parse().ok()?))
            .ok_or_else(|| RunError::Refused(format!("{VARIABLE} must be a number from 1 to {}", Factor::MAX)))?,
        None => {
            let factor = blocking(|| factor_for(measure)).await??;
            if factor > Factor::ONE {
                note(Screen::of_stderr().message(&format!("note: this machine is slow or busy, so all times are multiplied by {factor}")));
            }
            factor
        }
    };
    for scenario in adapting {
        scenario.time_scale = Some(TimeScale::Fixed(factor));
    }
    Ok(())
}

fn factor_for(mut speed: impl FnMut() -> f64) -> Result<Factor, RunError> {
    let mut best = 0.0;
    for _ in 0..MEASUREMENTS_MAX {
        best = speed().max(best);
        if best >= SPEED_NEEDED {
            return Ok(Factor::ONE);
        }
    }
    let needed = (SPEED_NEEDED / best / STEP).ceil() * STEP;
    Factor::new(needed).ok_or_else(|| {
        RunError::NotCarriedOut(format!(
            "this machine is too slow or too busy: the scenario's times would have to be multiplied by {needed}, and the limit is {0}. \
             Nothing was tested, so this says nothing about etcd. Stop other programs or use a faster machine, or set {VARIABLE}={0} to \
             try anyway",
            Factor::MAX
        ))
    })
}

/// The rounds per second of all threads together.
fn measure() -> f64 {
    let began = Instant::now();
    let rounds: u32 = thread::scope(|scope| {
        let threads = [(); THREADS].map(|()| thread::Builder::new().spawn_scoped(scope, || rounds_until(began + WINDOW)));
        threads.into_iter().filter_map(|thread| thread.ok()?.join().ok()).sum()
    });
    f64::from(rounds) / began.elapsed().as_secs_f64()
}

/// Each round copies and decodes 1 MiB of text. Both happen in the standard library, which is optimised even in a development build.
fn rounds_until(end: Instant) -> u32 {
    let text = "aé€".repeat((1 << 20) / 6).into_bytes();
    let mut copy = text.clone();
    let mut rounds = 0;
    while rounds == 0 || Instant::now() < end {
        copy.copy_from_slice(black_box(&text));
        black_box(str::from_utf8(black_box(&copy)).is_ok());
        rounds += 1;
    }
    rounds
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The factor for these results of the measurements, as multiples of the speed that is needed.
    fn factor(speeds: &[f64]) -> Result<String, RunError> {
        let mut speeds = speeds.iter();
        factor_for(|| speeds.next().unwrap() * SPEED_NEEDED).map(|factor| factor.to_string())
    }

    #[test]
    fn a_fast_machine_is_measured_once_and_keeps_its_times() {
        assert_eq!(factor(&[3.0]).unwrap(), "1");
    }

    #[test]
    fn a_slow_machine_gets_at_least_the_time_that_it_lacks() {
        assert_eq!([0.99, 0.5, 0.3, 0.101].map(|speed| factor(&[speed; MEASUREMENTS_MAX]).unwrap()), ["1.25", "2", "3.5", "10"]);
    }

    #[test]
    fn a_passing_disturbance_does_not_count() {
        assert_eq!(factor(&[0.01, 0.5, 0.5, 2.0]).unwrap(), "1");
        assert_eq!(factor(&[0.25, 0.5, 0.25].repeat(MEASUREMENTS_MAX)).unwrap(), "2");
    }

    #[test]
    fn a_machine_that_is_too_slow_is_a_failure_of_the_environment() {
        assert!(matches!(factor(&[0.05; MEASUREMENTS_MAX]), Err(RunError::NotCarriedOut(text)) if text.contains("multiplied by 20")));
    }
}
