//! A crowd of fans: its settings, and when each fan arrives.

use std::ops::Range;
use std::time::Duration;

use rand::RngExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::Span;
use ticketcd_history::run_info::CrowdInfo;
use ticketcd_history::{Nanos, nanos};

/// A crowd of fans, in the place of buyers who order again and again. Each fan is a user of their own, arrives on schedule whatever
/// happens to the others, and places one order. The load ends when the last fan has left.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Fans {
    /// Number of fans. By default, there are enough to buy every ticket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// The time within which all fans arrive. With `"0s"`, they all come at once. By default, they come at a pace that two cores can
    /// serve, and slowly enough to leave room for each fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub over: Option<Span>,
    /// How the arrivals are spread over that time.
    pub shape: Shape,
    /// How long after arriving a fan gives up and leaves.
    pub patience: Span,
    /// How often a fan tries again after an error or a lost response. By default, the fan keeps trying until the patience is used up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retries: Option<u32>,
    /// How many other ticket types a fan tries after hearing "sold out". The other types of the same event come first.
    pub other_choices: u32,
}

impl Default for Fans {
    fn default() -> Self {
        Self { count: None, over: None, shape: Shape::Even, patience: Span::seconds(10), retries: None, other_choices: 0 }
    }
}

/// How the fans' arrivals are spread over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Shape {
    /// At equal intervals.
    Even,
    /// Each fan at a random moment, so that some come in bursts.
    Random,
    /// At twice the mean rate when the doors open. The rate then falls steadily to zero.
    Rush,
}

/// One fan of a crowd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fan {
    /// Its place in the order of arrival. That decides what it wants, so that drivers don't change the crowd.
    pub place: u32,
    /// The number under which its orders are recorded. Each process has a range of these.
    pub number: u32,
}

/// What a worker is to do for a fan.
#[derive(Clone, Copy, Debug)]
pub struct Visit {
    pub fan: Fan,
    /// Whether an existing cluster had no room for the order before the fan left. The order is then recorded, but not sent.
    pub is_held_back: bool,
}

impl Fans {
    /// The number of fans. Loading a scenario for a run fills in the default.
    pub fn count(&self) -> u32 {
        self.count.unwrap_or(1)
    }

    /// The time within which they arrive. Loading a scenario for a run fills in the default.
    pub fn over(&self) -> Duration {
        self.over.unwrap_or_default().0
    }

    /// How long it can take until the last fan has left.
    pub fn duration(&self) -> Span {
        Span(self.over().saturating_add(self.patience.0))
    }

    /// The mean number of arrivals per second. Fans who come at once count as coming within a millisecond.
    pub fn rate(&self) -> f64 {
        f64::from(self.count()) / self.over().max(Duration::from_millis(1)).as_secs_f64()
    }

    /// How many fans arrive within this time, at the mean rate.
    pub fn arriving_within(&self, time: Duration) -> u32 {
        ((self.rate() * time.as_secs_f64()).ceil() as u32).min(self.count())
    }

    pub fn info(&self, timeout: Duration) -> CrowdInfo {
        CrowdInfo {
            fans: self.count(),
            over_nanos: nanos(self.over()),
            patience_nanos: nanos(self.patience.0),
            timeout_nanos: nanos(timeout),
        }
    }

    /// The arrival time of every fan, in nanoseconds since the start of the load.
    fn arrival_times(&self, seed: u64) -> impl Iterator<Item = Nanos> + use<> {
        let count = self.count();
        let shape = self.shape;
        let over_nanos = nanos(self.over()) as f64;
        let mut random = stream(seed, "fan arrivals", 0);
        let mut time_left = 1.0;
        (0..count).map(move |place| {
            let share_of_crowd = f64::from(place) / f64::from(count);
            let share_of_time = match shape {
                Shape::Even => share_of_crowd,
                Shape::Rush => 1.0 - (1.0 - share_of_crowd).sqrt(),
                Shape::Random => {
                    // This samples the earliest of the remaining fans' uniform times, so that the times need no sorting.
                    time_left *= random.random::<f64>().powf(f64::from(count - place).recip());
                    1.0 - time_left
                }
            };
            (share_of_time * over_nanos) as Nanos
        })
    }

    /// The fans of the process at `position` among `processes`, each with its arrival time. The processes take the fans in turn, and this
    /// one records its fans under `numbers`.
    pub(crate) fn arrivals(
        &self,
        seed: u64,
        numbers: Range<u32>,
        position: u32,
        processes: u32,
    ) -> impl Iterator<Item = (Fan, Nanos)> + use<> {
        let rounds = self.count() / processes;
        // The fans after the last full round go to the processes that have a number to spare, in the order of those processes.
        let spare_place = rounds * processes + (numbers.start - position * rounds);
        let is_own = move |place: u32| if place < rounds * processes { place % processes == position } else { place == spare_place };
        let own = (0..).zip(self.arrival_times(seed)).filter(move |(place, _)| is_own(*place));
        numbers.zip(own).map(|(number, (place, at))| (Fan { place, number }, at))
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::driver::DriverInfo;

    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    fn crowd(count: u32, shape: Shape) -> Fans {
        Fans { count: Some(count), over: Some(Span::seconds(10)), shape, ..Fans::default() }
    }

    #[test]
    fn each_shape_spreads_the_whole_crowd_over_its_time() {
        for (shape, in_first_half) in [(Shape::Even, 5_000..=5_000), (Shape::Random, 4_800..=5_200), (Shape::Rush, 7_500..=7_500)] {
            let times: Vec<Nanos> = crowd(10_000, shape).arrival_times(1).collect();
            assert!(times.len() == 10_000 && times.is_sorted() && times[9_999] < 10 * SECOND, "{shape:?}");
            assert!(in_first_half.contains(&times.partition_point(|at| *at < 5 * SECOND)), "{shape:?}");
        }
        let at_once = Fans { over: Some(Span::default()), ..crowd(100, Shape::Random) };
        assert!(at_once.arrival_times(1).eq([0; 100]));
    }

    #[test]
    fn drivers_share_the_same_crowd_that_one_process_would_serve() {
        for (count, drivers) in [(10, 4), (7, 7), (100, 3), (64, 1), (1_003, 64)] {
            let fans = crowd(count, Shape::Random);
            let mut arrivals = Vec::new();
            for (position, driver) in (0..).zip(DriverInfo::sharing(count, drivers)) {
                arrivals.extend(fans.arrivals(1, driver.buyers, position, drivers.into()));
            }
            assert!(arrivals.iter().map(|(fan, _)| fan.number).eq(0..count));
            arrivals.sort_by_key(|(fan, _)| fan.place);
            assert!(arrivals.iter().map(|(fan, at)| (fan.place, *at)).eq((0..).zip(fans.arrival_times(1))));
        }
    }
}
