//! Random choices that are uniform, weighted or skewed by popularity.

use rand::RngExt;
use rand::distr::Distribution;
use rand_chacha::ChaCha8Rng;
use rand_distr::Zipf;
use ticketcd_base::settings::types::Popularity as PopularitySettings;
use ticketcd_history::annotation::Purpose;

/// Samples an index into a list of this length, uniformly. Returns `None` if the list is empty.
pub fn random_index(length: usize, rng: &mut ChaCha8Rng) -> Option<usize> {
    if length == 0 { None } else { Some(rng.random_range(0..length)) }
}

/// The kinds of operation in a workload, each with its relative weight. The list must not be empty.
pub struct Weights(pub Vec<(Purpose, u32)>);

impl Weights {
    /// Samples a kind of operation, with a probability proportional to its weight. If every weight is 0, returns the first kind.
    pub fn sample(&self, rng: &mut ChaCha8Rng) -> Purpose {
        let total: u64 = self.0.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut remaining = if total == 0 { 0 } else { rng.random_range(0..total) };
        for &(purpose, weight) in &self.0 {
            if remaining < u64::from(weight) {
                return purpose;
            }
            remaining -= u64::from(weight);
        }
        let (first, _) = self.0[0];
        first
    }
}

/// Samples indexes into a list that is ordered from the most popular item to the least popular.
#[derive(Clone, Debug)]
pub struct Popularity {
    length: usize,
    /// `None` if all items are equally popular.
    zipf: Option<Zipf<f64>>,
}

impl Popularity {
    /// Creates the distribution for a list of `length` items. It is uniform unless the settings give a positive Zipf exponent.
    pub fn new(settings: PopularitySettings, length: usize) -> Self {
        let zipf = match settings {
            PopularitySettings::Zipf(exponent) if exponent > 0.0 => Zipf::new(length as f64, exponent).ok(),
            _ => None,
        };
        Self { length, zipf }
    }

    /// Samples an index. Returns `None` if the list is empty.
    pub fn sample(&self, rng: &mut ChaCha8Rng) -> Option<usize> {
        let Some(zipf) = &self.zipf else { return random_index(self.length, rng) };
        let last_index = self.length.checked_sub(1)?;
        // Zipf ranks start at 1.
        Some((zipf.sample(rng) as usize).saturating_sub(1).min(last_index))
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;

    fn sample_many(settings: PopularitySettings, length: usize, count: usize) -> Vec<usize> {
        let popularity = Popularity::new(settings, length);
        let mut random = stream(1, "popularity", 0);
        (0..count).map(|_| popularity.sample(&mut random).unwrap()).collect()
    }

    #[test]
    fn the_first_is_hottest() {
        let indexes = sample_many(PopularitySettings::Zipf(1.1), 50, 20_000);
        let count = |wanted| indexes.iter().filter(|sampled| **sampled == wanted).count() as f64;
        let weight = |rank: f64| rank.powf(-1.1);
        let whole: f64 = (1..=50).map(|rank| weight(f64::from(rank))).sum();
        for rank in [1_u32, 2, 10] {
            let expected = 20_000.0 * weight(f64::from(rank)) / whole;
            assert!((count(rank as usize - 1) - expected).abs() < 5.0 * expected.sqrt(), "rank {rank}");
        }
        assert!(indexes.iter().all(|sampled| *sampled < 50));
    }

    #[test]
    fn uniform_samples_favour_no_event() {
        let indexes = sample_many(PopularitySettings::Uniform, 4, 8000);
        for wanted in 0..4 {
            assert!(indexes.iter().filter(|sampled| **sampled == wanted).count().abs_diff(2000) < 200);
        }
    }

    #[test]
    fn the_plan_of_a_seed_does_not_change() {
        assert_eq!(sample_many(PopularitySettings::Zipf(1.1), 50, 10), PINNED);
        assert_eq!(Popularity::new(PopularitySettings::Uniform, 0).sample(&mut stream(1, "popularity", 0)), None);
    }

    /// Changing these changes what every seed means.
    const PINNED: [usize; 10] = [1, 21, 7, 19, 0, 2, 42, 0, 0, 13];
}
