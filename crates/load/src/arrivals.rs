//! The schedule of an open-loop load: when operations are due, however fast or slow the cluster is.

use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_distr::Exp1;
use ticketcd_base::settings::types::{Arrivals as ArrivalSettings, Constant};
use ticketcd_base::settings::units::Rate;
use ticketcd_history::Nanos;

/// An iterator over the times at which operations are due, in nanoseconds since the start of the load.
#[derive(Debug)]
pub struct Arrivals {
    settings: ArrivalSettings,
    /// The calibrated rate in operations per second. A rate that is given as a percentage refers to it.
    base_rate: f64,
    rng: ChaCha8Rng,
    /// How many arrivals have been generated, including those that thinning discarded.
    count: u64,
    /// The time of the latest arrival.
    elapsed_seconds: f64,
    duration_seconds: f64,
}

/// Arrival rates in operations per second.
struct Rates {
    /// The rate at the time of the latest arrival.
    current: f64,
    /// The highest rate during the whole load.
    peak: f64,
}

/// The arrival model for the warm-up. A ramp or a spike warms up at its initial rate, and any other model stays as it is.
pub fn warm_up_arrivals(settings: &ArrivalSettings) -> ArrivalSettings {
    match settings {
        ArrivalSettings::Ramp(ramp) => ArrivalSettings::Poisson(Constant { rate: ramp.from }),
        ArrivalSettings::Spike(spike) => ArrivalSettings::Poisson(Constant { rate: spike.base }),
        steady => steady.clone(),
    }
}

impl Arrivals {
    /// Creates the schedule for a load that lasts `duration`. The schedule is empty for a closed-loop load and for a capacity search.
    pub fn new(settings: ArrivalSettings, base_rate: f64, duration: Duration, rng: ChaCha8Rng) -> Self {
        Self { settings, base_rate, rng, count: 0, elapsed_seconds: 0.0, duration_seconds: duration.as_secs_f64() }
    }

    /// Computes the current rate and the peak rate of the arrival model.
    fn rates(&self) -> Rates {
        let per_second = |rate: Rate| match rate {
            Rate::PerSecond(rate) => rate,
            Rate::Share(share) => share * self.base_rate,
        };
        match &self.settings {
            ArrivalSettings::Closed(_) | ArrivalSettings::Search(_) => Rates { current: 0.0, peak: 0.0 },
            ArrivalSettings::Constant(constant) | ArrivalSettings::Poisson(constant) => {
                Rates { current: per_second(constant.rate), peak: per_second(constant.rate) }
            }
            ArrivalSettings::Ramp(ramp) => {
                let from = per_second(ramp.from);
                let to = per_second(ramp.to);
                Rates { current: from + (to - from) * (self.elapsed_seconds / self.duration_seconds), peak: from.max(to) }
            }
            ArrivalSettings::Spike(spike) => {
                let base = per_second(spike.base);
                let peak = per_second(spike.peak);
                let begins = spike.at.0.as_secs_f64();
                let ends = begins + spike.lasts.0.as_secs_f64();
                let is_in_spike = (begins..ends).contains(&self.elapsed_seconds);
                Rates { current: if is_in_spike { peak } else { base }, peak: base.max(peak) }
            }
        }
    }
}

impl Iterator for Arrivals {
    type Item = Nanos;

    /// Returns the time of the next arrival, or `None` once the load's duration has passed.
    fn next(&mut self) -> Option<Nanos> {
        let peak_rate = self.rates().peak;
        if peak_rate.is_nan() || peak_rate <= 0.0 {
            return None;
        }
        loop {
            if let ArrivalSettings::Constant(_) = self.settings {
                // Computed from the count, because adding up the gaps would accumulate rounding errors.
                self.elapsed_seconds = self.count as f64 / peak_rate;
            } else {
                // The gaps of a Poisson process are exponentially distributed.
                let gap: f64 = self.rng.sample(Exp1);
                self.elapsed_seconds += gap / peak_rate;
            }
            self.count += 1;
            if self.elapsed_seconds >= self.duration_seconds {
                return None;
            }
            // A varying rate is produced by thinning: generate arrivals at the peak rate, and keep each with probability current / peak.
            let rate_varies = matches!(self.settings, ArrivalSettings::Ramp(_) | ArrivalSettings::Spike(_));
            if !rate_varies || self.rng.random::<f64>() * peak_rate < self.rates().current {
                return Some((self.elapsed_seconds * 1e9) as Nanos);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;
    use ticketcd_base::settings::types::{Ramp, Spike};
    use ticketcd_base::settings::units::Span;

    use super::*;

    fn arrivals(settings: &ArrivalSettings, base_rate: f64, seconds: u64) -> Vec<Nanos> {
        Arrivals::new(settings.clone(), base_rate, Duration::from_secs(seconds), stream(1, "arrivals", 0)).collect()
    }

    fn even(rate: f64) -> ArrivalSettings {
        ArrivalSettings::Constant(Constant { rate: Rate::PerSecond(rate) })
    }

    fn poisson(rate: f64) -> ArrivalSettings {
        ArrivalSettings::Poisson(Constant { rate: Rate::PerSecond(rate) })
    }

    fn between(arrivals: &[Nanos], from: f64, until: f64) -> f64 {
        arrivals.iter().filter(|at| (from..until).contains(&(**at as f64 / 1e9))).count() as f64
    }

    /// Five standard deviations of a Poisson count: never left by chance, with this seed or another.
    fn expect(count: f64, mean: f64) {
        assert!((count - mean).abs() < 5.0 * mean.sqrt(), "{count} arrivals, expected about {mean}");
    }

    #[test]
    fn even_arrivals_are_evenly_spaced() {
        let arrivals = arrivals(&even(1000.0), 1.0, 3);
        assert_eq!(arrivals.len(), 3000);
        assert!(arrivals.iter().enumerate().all(|(at, due)| due.abs_diff(at as u64 * 1_000_000) <= 1));
    }

    #[test]
    fn poisson_arrivals_are_irregular_with_the_right_mean() {
        let arrivals = arrivals(&poisson(500.0), 1.0, 20);
        expect(arrivals.len() as f64, 10_000.0);
        assert!(arrivals.is_sorted());
        // The share of intervals below half the mean is 1 - e^-0.5 for a Poisson process, and none for even arrivals.
        let short = arrivals.windows(2).filter(|pair| pair[1] - pair[0] < 1_000_000).count();
        expect(short as f64, arrivals.len() as f64 * 0.3935);
    }

    #[test]
    fn a_spike_is_where_it_was_asked_for() {
        let settings = ArrivalSettings::Spike(Spike {
            base: Rate::Share(0.3),
            peak: Rate::Share(1.2),
            at: Span::seconds(10),
            lasts: Span::seconds(5),
        });
        let arrivals = arrivals(&settings, 1000.0, 30);
        expect(between(&arrivals, 0.0, 10.0), 3000.0);
        expect(between(&arrivals, 10.0, 15.0), 6000.0);
        expect(between(&arrivals, 15.0, 30.0), 4500.0);
        assert_eq!(warm_up_arrivals(&settings), ArrivalSettings::Poisson(Constant { rate: Rate::Share(0.3) }));
    }

    #[test]
    fn a_ramp_goes_from_one_rate_to_the_other() {
        let settings = ArrivalSettings::Ramp(Ramp { from: Rate::PerSecond(100.0), to: Rate::PerSecond(900.0) });
        let arrivals = arrivals(&settings, 1.0, 20);
        expect(between(&arrivals, 0.0, 10.0), 3000.0);
        expect(between(&arrivals, 10.0, 20.0), 7000.0);
    }

    #[test]
    fn nothing_arrives_at_no_rate() {
        let settings = ArrivalSettings::Poisson(Constant { rate: Rate::Share(0.5) });
        assert!(arrivals(&settings, 0.0, 5).is_empty());
        assert!(arrivals(&even(f64::NAN), 1.0, 5).is_empty());
    }

    #[test]
    fn the_plan_of_a_seed_does_not_change() {
        let first: Vec<_> = arrivals(&poisson(100.0), 1.0, 5).into_iter().take(3).collect();
        assert_eq!(first, PINNED);
    }

    /// Changing these changes what every seed means.
    const PINNED: [Nanos; 3] = [964_536, 1_293_111, 8_056_988];
}
