//! Random choices: by weight, and by popularity.

use rand::RngExt;
use rand::distr::Distribution;
use rand_chacha::ChaCha8Rng;
use rand_distr::Zipf;
use ticketcd_base::settings::types::Popularity as PopularitySettings;
use ticketcd_history::annotation::Purpose;

/// Draws a position in a list, all alike; `None` of an empty one.
pub fn position(length: usize, random: &mut ChaCha8Rng) -> Option<usize> {
    (length > 0).then(|| random.random_range(0..length))
}

/// Operations with their weights, at least one. The first is drawn when no other has a weight.
pub struct Weights(pub Vec<(Purpose, u32)>);

impl Weights {
    pub fn sample(&self, random: &mut ChaCha8Rng) -> Purpose {
        let total: u64 = self.0.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut left = if total == 0 { 0 } else { random.random_range(0..total) };
        for &(choice, weight) in &self.0 {
            if left < u64::from(weight) {
                return choice;
            }
            left -= u64::from(weight);
        }
        self.0[0].0
    }
}

/// Draws positions in a list that is ordered from the most to the least popular.
#[derive(Clone, Debug)]
pub struct Popularity {
    length: usize,
    /// None when all are equally popular.
    zipf: Option<Zipf<f64>>,
}

impl Popularity {
    /// The popularity of so many events or keys. An exponent that is not a positive number makes all alike.
    pub fn new(settings: PopularitySettings, length: usize) -> Self {
        let zipf = match settings {
            PopularitySettings::Zipf(exponent) if exponent > 0.0 => Zipf::new(length as f64, exponent).ok(),
            _ => None,
        };
        Self { length, zipf }
    }

    /// Draws a position, from 0; `None` of an empty list.
    pub fn sample(&self, random: &mut ChaCha8Rng) -> Option<usize> {
        let Some(zipf) = &self.zipf else { return position(self.length, random) };
        let last = self.length.checked_sub(1)?;
        Some((zipf.sample(random) as usize).saturating_sub(1).min(last))
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;

    fn generator(settings: PopularitySettings, length: usize, count: usize) -> Vec<usize> {
        let popularity = Popularity::new(settings, length);
        let mut random = stream(1, "popularity", 0);
        (0..count).map(|_| popularity.sample(&mut random).unwrap()).collect()
    }

    #[test]
    fn the_first_is_hottest() {
        let generator = generator(PopularitySettings::Zipf(1.1), 50, 20_000);
        let count = |wanted| generator.iter().filter(|sampled| **sampled == wanted).count() as f64;
        let weight = |rank: f64| rank.powf(-1.1);
        let whole: f64 = (1..=50).map(|rank| weight(f64::from(rank))).sum();
        for rank in [1_u32, 2, 10] {
            let expected = 20_000.0 * weight(f64::from(rank)) / whole;
            assert!((count(rank as usize - 1) - expected).abs() < 5.0 * expected.sqrt(), "rank {rank}");
        }
        assert!(generator.iter().all(|sampled| *sampled < 50));
    }

    #[test]
    fn uniform_draws_favour_no_event() {
        let generator = generator(PopularitySettings::Uniform, 4, 8000);
        for wanted in 0..4 {
            assert!(generator.iter().filter(|sampled| **sampled == wanted).count().abs_diff(2000) < 200);
        }
    }

    #[test]
    fn the_plan_of_a_seed_does_not_change() {
        assert_eq!(generator(PopularitySettings::Zipf(1.1), 50, 10), PINNED);
        assert_eq!(Popularity::new(PopularitySettings::Uniform, 0).sample(&mut stream(1, "popularity", 0)), None);
    }

    /// Changing these changes what every seed means.
    const PINNED: [usize; 10] = [1, 21, 7, 19, 0, 2, 42, 0, 0, 13];
}
