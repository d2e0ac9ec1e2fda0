//! How long a run takes from its start to its verdict, which for a short load is several times `load.duration`.

use std::fmt;
use std::time::Duration;

use ticketcd_model::Keyspace;
use ticketcd_report::numbers::{MIB, time_left};

use super::{ASSUMED_RATE, Scenario};

/// Starting the members, and restarting them for the second audit.
const START_SECONDS: f64 = 2.0;
pub(super) const CALIBRATION_SECONDS: f64 = 3.0;
/// After a request without a response, the drain waits this long and two election timeouts, until etcd has given the request up.
const DRAIN_SECONDS: f64 = 5.0;

/// How fast the initial keys are written on a slow machine.
const KEYS_PER_SECOND: f64 = 20_000.0;
const BYTES_PER_SECOND: f64 = 20.0 * MIB;
/// The cluster's state is read after each of them.
const GENERATED_REQUESTS_PER_SECOND: f64 = 150.0;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RunTime {
    pub usual_seconds: f64,
    /// The time if the cluster cannot keep up, so that each phase ends with a queue of operations.
    overloaded_seconds: f64,
}

impl Scenario {
    /// How long the load lasts at this rate, without its warm-up.
    pub(crate) fn expected_duration(&self, rate: f64) -> Duration {
        let operations = self.load.workload_settings().operations_to_sell_out(&self.workload_plan(0, &Keyspace::default()));
        // A sale stands still during its faults.
        let faults: f64 = self.faults.iter().map(|fault| fault.inject.lasts().as_secs_f64()).sum();
        let sell_out = Duration::try_from_secs_f64(operations / rate + faults).ok();
        self.load.duration_at(rate).min(sell_out.filter(|_| self.load.ends_sold_out).unwrap_or(Duration::MAX))
    }

    /// The time that a run is expected to take, if the scenario's times are already [scaled](Self::scaled). It leaves out downloads and the
    /// start of containers or pods.
    pub(crate) fn run_time(&self) -> RunTime {
        let (load, space) = (&self.load, self.estimated_space());
        let seconds_if = |applies: bool, seconds: f64| if applies { seconds } else { 0.0 };
        let rate = self.fixed_rate().unwrap_or(ASSUMED_RATE);
        let duration = self.expected_duration(rate);
        let (length, calibrates) = (load.warm_up.0 + duration, load.arrivals.has_share());
        let seeding = space.keys.initial / KEYS_PER_SECOND + space.bytes.initial / BYTES_PER_SECOND;
        let finishing = self.volume(rate, length).finishing_time();
        let generating = f64::from(self.cluster.generated_requests.unwrap_or(0)) / GENERATED_REQUESTS_PER_SECOND;
        let planned =
            START_SECONDS + seeding + generating + seconds_if(calibrates, CALIBRATION_SECONDS) + (length + finishing).as_secs_f64();
        // For these loads the duration is only an upper limit.
        let unused = seconds_if(load.ends_with_faults || load.arrivals.is_search(), duration.as_secs_f64() / 2.0);
        let drain = DRAIN_SECONDS + 2.0 * self.cluster.effective_election_timeout().0.as_secs_f64();
        let phases = 1 + u8::from(calibrates) + u8::from(!load.warm_up.0.is_zero());
        // Faults leave requests without a response, but the rest of the load covers a part of the wait for them.
        let has_faults = !self.faults.is_empty() || self.random_faults.is_some();
        RunTime {
            usual_seconds: planned - unused + seconds_if(has_faults, drain / 2.0),
            overloaded_seconds: planned + f64::from(phases) * load.timeout.0.as_secs_f64() + drain,
        }
    }
}

impl RunTime {
    pub fn add(&mut self, run: Self, repetitions: u32) {
        self.usual_seconds += run.usual_seconds * f64::from(repetitions);
        self.overloaded_seconds += run.overloaded_seconds * f64::from(repetitions);
    }
}

impl fmt::Display for RunTime {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match [self.usual_seconds, self.overloaded_seconds].map(time_left) {
            [usual, overloaded] if usual == overloaded => write!(formatter, "about {usual}"),
            [usual, overloaded] => write!(formatter, "about {usual}, or {overloaded} if operations queue up or time out"),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::scenario;

    #[test]
    fn a_short_load_is_the_smaller_part_of_its_run() {
        // On two busy cores, this plan took 11 s with `batched`, 22 s with `optimistic`, and 28 s with `fenced-lock`.
        let time = scenario::load("contention", &["load.duration=3s".to_owned(), "load.buyers=500".to_owned()]).unwrap().run_time();
        assert!((11.0..20.0).contains(&time.usual_seconds) && (28.0..40.0).contains(&time.overloaded_seconds), "{time:?}");
    }

    #[test]
    fn a_sell_out_takes_as_many_orders_as_its_tickets_need() {
        let seconds = |cancellations: u32| {
            let settings = ["load.strategy=batched", "dataset.stock=5000000", "load.duration=1h"].map(str::to_owned);
            let mut concert = scenario::load("concert", &settings).unwrap();
            concert.load.mix.cancel = cancellations;
            concert.expected_duration(5_000.0).as_secs()
        };
        // 3.3 million orders are 95% of the operations.
        assert!((650..800).contains(&seconds(0)), "{}", seconds(0));
        assert!((1_000..1_200).contains(&seconds(20)), "{}", seconds(20));
        assert_eq!(seconds(95), 3_600, "this sale never sells out");
    }

    #[test]
    fn a_total_decides_the_time_even_without_a_limit() {
        let settings = ["load.total=1000", "load.duration=7d", "time_scale=2"].map(str::to_owned);
        let time = scenario::load("kv", &settings).unwrap().scaled().run_time();
        assert!(time.usual_seconds < 120.0, "{time:?}");
    }
}
