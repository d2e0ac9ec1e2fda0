//! The open model: when operations are due, independent of the speed of the cluster.

use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_distr::Exp1;
use ticketcd_base::settings::types::{Arrivals as ArrivalSettings, Constant};
use ticketcd_base::settings::units::Rate;
use ticketcd_history::Nanos;

/// The moments at which operations are due: nanoseconds from the start of the load, ascending, all within it.
#[derive(Debug)]
pub struct Arrivals {
    settings: ArrivalSettings,
    /// What shares of a rate refer to, operations a second.
    base_rate: f64,
    random: ChaCha8Rng,
    count: u64,
    seconds: f64,
    seconds_max: f64,
}

/// The arrivals of the warm-up: at the rate at which the load will begin, unchanging.
pub fn warm_up(settings: &ArrivalSettings) -> ArrivalSettings {
    match settings {
        ArrivalSettings::Ramp(ramp) => ArrivalSettings::Poisson(Constant { rate: ramp.from }),
        ArrivalSettings::Spike(spike) => ArrivalSettings::Poisson(Constant { rate: spike.base }),
        unchanging => unchanging.clone(),
    }
}

impl Arrivals {
    /// The arrivals of a load of `duration`. The closed model and a search have none.
    pub fn new(settings: ArrivalSettings, base_rate: f64, duration: Duration, random: ChaCha8Rng) -> Self {
        Self { settings, base_rate, random, count: 0, seconds: 0.0, seconds_max: duration.as_secs_f64() }
    }

    /// The rate at this moment, and the highest rate that there ever is, operations a second.
    fn rates(&self) -> (f64, f64) {
        let per_second = |rate: Rate| match rate {
            Rate::PerSecond(rate) => rate,
            Rate::Share(share) => share * self.base_rate,
        };
        match &self.settings {
            ArrivalSettings::Closed(_) | ArrivalSettings::Search(_) => (0.0, 0.0),
            ArrivalSettings::Constant(constant) | ArrivalSettings::Poisson(constant) => {
                (per_second(constant.rate), per_second(constant.rate))
            }
            ArrivalSettings::Ramp(ramp) => {
                let (from, to) = (per_second(ramp.from), per_second(ramp.to));
                (from + (to - from) * (self.seconds / self.seconds_max), from.max(to))
            }
            ArrivalSettings::Spike(spike) => {
                let (base, peak, begins) = (per_second(spike.base), per_second(spike.peak), spike.at.0.as_secs_f64());
                let is_in_spike = (begins..begins + spike.lasts.0.as_secs_f64()).contains(&self.seconds);
                (if is_in_spike { peak } else { base }, base.max(peak))
            }
        }
    }
}

impl Iterator for Arrivals {
    type Item = Nanos;

    fn next(&mut self) -> Option<Nanos> {
        let (_, rate_max) = self.rates();
        // A rate of nothing has no arrivals; a NaN is no rate.
        if rate_max.is_nan() || rate_max <= 0.0 {
            return None;
        }
        loop {
            if let ArrivalSettings::Constant(_) = self.settings {
                // From the count, for a sum of intervals would drift.
                self.seconds = self.count as f64 / rate_max;
            } else {
                let interval: f64 = self.random.sample(Exp1);
                self.seconds += interval / rate_max;
            }
            self.count += 1;
            if self.seconds >= self.seconds_max {
                return None;
            }
            // Thinning: arrivals at the highest rate, of which each is kept with the share that its moment's rate is of it.
            let varies = matches!(self.settings, ArrivalSettings::Ramp(_) | ArrivalSettings::Spike(_));
            if !varies || self.random.random::<f64>() * rate_max < self.rates().0 {
                return Some((self.seconds * 1e9) as Nanos);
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
        assert_eq!(warm_up(&settings), ArrivalSettings::Poisson(Constant { rate: Rate::Share(0.3) }));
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
