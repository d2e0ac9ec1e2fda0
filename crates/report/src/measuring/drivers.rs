//! The drivers of a run: their clocks, their CPU time, and whether they were frozen or lost.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::driver::{DriverIndex, DriverInfo, DriverLoss, DriverSample, Paused};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::PodInfo;
use ticketcd_history::{Nanos, seconds};

use crate::measuring::short_pauses::{ShortPauses, is_short};
use crate::measuring::spool::Spool;
use crate::measuring::windows::Window;

/// A process that ran a part of the load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DriverResult {
    /// `d1`, …
    pub name: String,
    /// The number of its first buyer. An order id is `run-buyer-sequence`.
    pub first_buyer: u32,
    /// How many buyers it had.
    pub buyers: u32,
    /// By how many milliseconds its clock was ahead of the coordinator's at the end; none if that was never measured.
    pub clock_offset_ms: Option<f64>,
    /// By how many parts per million its clock ran faster than the coordinator's.
    pub clock_drift_ppm: Option<f64>,
    /// By how many milliseconds any of its times may be off. Its calls are widened by up to that much at both ends.
    pub clock_error_ms: Option<f64>,
    /// CPU time during the counted load, in percent of one CPU.
    pub cpu_percent: Option<f64>,
    /// Why it was lost, if it was.
    pub lost: Option<DriverLoss>,
}

/// A time in which a driver or the coordinator did not work, which says nothing about etcd.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Interruption {
    /// `d1`, … or `coordinator`, or `ticketcd` in a run without drivers.
    pub process: String,
    /// When it last reported before it was lost, or else when it was first frozen, in seconds since the run began.
    pub start_seconds: f64,
    /// How long the process was frozen or gone during the measurement window, in all.
    pub seconds: f64,
    /// Whether it was lost in the end.
    pub is_lost: bool,
}

/// The name of the process of a run without drivers.
pub(crate) const ONLY_PROCESS: &str = "ticketcd";

/// If processes were interrupted for less than this share of a window, rates and loads were practically the intended ones.
pub(crate) const INTERRUPTED_SHARE_MAX: f64 = 0.01;

/// A process whose short pauses take this share of the time is reported as frozen.
const THROTTLED_SHARE_MIN: f64 = 0.25;

#[derive(Default)]
pub(crate) struct Drivers {
    samples: BTreeMap<DriverIndex, Spool<DriverSample>>,
    lost: BTreeMap<DriverIndex, DriverLoss>,
    pauses: Vec<Paused>,
    pub(crate) short_pauses: ShortPauses,
}

impl Drivers {
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::DriverSample(sample) => self.samples.entry(sample.driver).or_default().push(sample.clone()),
            Event::DriverLost(lost) => {
                self.lost.insert(lost.driver, lost.cause);
            }
            Event::Paused(paused) if is_short(paused) => self.short_pauses.add(paused),
            Event::Paused(paused) => self.pauses.push(*paused),
            _ => {}
        }
    }

    /// When each lost driver last reported.
    pub(crate) fn last_reports(&self) -> impl Iterator<Item = (DriverIndex, Nanos)> {
        let last_sample = |driver| self.samples.get(driver).and_then(|samples| samples.iter().next_back());
        self.lost.keys().map(move |driver| (*driver, last_sample(driver).map_or(0, |sample| sample.at)))
    }

    /// The processes that were frozen or gone in a window, the longest first.
    pub(crate) fn interruptions(&self, window: &Window) -> Vec<Interruption> {
        let losses = self.last_reports().map(|(driver, from)| Paused { from, until: Nanos::MAX, driver: Some(driver) });
        let overlapping = self.pauses.iter().copied().chain(losses).filter(|time| time.from < window.until && time.until > window.from);
        let interruption = |(driver, times): (Option<DriverIndex>, Vec<Paused>)| {
            let loss = times.iter().find(|time| time.until == Nanos::MAX);
            Interruption {
                process: self.process_name(driver),
                start_seconds: seconds(loss.unwrap_or(&times[0]).from),
                seconds: seconds(times.iter().map(|time| time.until.min(window.until) - time.from.max(window.from)).sum()),
                is_lost: loss.is_some(),
            }
        };
        let by_process = overlapping.into_group_map_by(|time| time.driver).into_iter().map(interruption);
        by_process.sorted_by(|one, other| other.seconds.total_cmp(&one.seconds).then_with(|| one.process.cmp(&other.process))).collect()
    }

    /// The same, but with the short pauses of each process that had so many that its timings say little about etcd.
    pub(crate) fn interruptions_of_any_length(&self, window: &Window) -> Vec<Interruption> {
        let mut interruptions = self.interruptions(window);
        for total in self.short_pauses.totals(window).filter(|total| total.share >= THROTTLED_SHARE_MIN) {
            let process = self.process_name(total.driver);
            match interruptions.iter_mut().find(|interruption| interruption.process == process) {
                Some(interruption) => interruption.seconds += total.seconds,
                None => {
                    let start_seconds = seconds(total.first_began);
                    interruptions.push(Interruption { process, start_seconds, seconds: total.seconds, is_lost: false });
                }
            }
        }
        interruptions.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
        interruptions
    }

    /// `driver` is `None` for the main process.
    fn process_name(&self, driver: Option<DriverIndex>) -> String {
        let main_process = if self.samples.is_empty() { ONLY_PROCESS } else { PodInfo::COORDINATOR };
        driver.map_or_else(|| main_process.to_owned(), DriverIndex::name)
    }

    /// Whether the run had no drivers.
    pub(crate) fn is_one_process(&self) -> bool {
        self.samples.is_empty() && self.lost.is_empty() && self.pauses.iter().all(|pause| pause.driver.is_none())
    }

    /// By how much the time between two events of different processes may be too long. Each is moved by up to twice the clock error.
    pub(crate) fn widening_ms(&self) -> f64 {
        let error = self.samples.values().flat_map(|samples| samples.iter().map(|sample| sample.error)).max();
        4.0 * error.unwrap_or(0) as f64 / 1e6
    }

    /// The CPU time of all drivers on the coordinator's machine, in percent of one CPU.
    pub(crate) fn local_cpu_percent(&self, window: &Window) -> f64 {
        let local = self.samples.values().filter(|samples| samples.iter().next().is_some_and(|sample| sample.is_local));
        local.filter_map(|samples| cpu_percent(samples, window)).sum()
    }

    /// The largest share of the time that a driver waited for a CPU.
    pub(crate) fn late_share_max(&self, window: &Window) -> f64 {
        let late = |samples: &Spool<DriverSample>| slope(samples.range(window.from..window.until), |sample| sample.late_us as f64 * 1e3);
        self.samples.values().filter_map(late).fold(0.0, f64::max)
    }

    pub(crate) fn results(&self, drivers: &[DriverInfo], load: Option<&Window>) -> Vec<DriverResult> {
        DriverIndex::all(u8::MAX).zip(drivers).map(|(driver, info)| self.result(driver, info, load)).collect()
    }

    fn result(&self, driver: DriverIndex, info: &DriverInfo, load: Option<&Window>) -> DriverResult {
        let none = Spool::default();
        let samples = self.samples.get(&driver).unwrap_or(&none);
        DriverResult {
            name: driver.name(),
            first_buyer: info.buyers.start,
            buyers: info.buyers.end.saturating_sub(info.buyers.start),
            clock_offset_ms: samples.iter().next_back().map(|sample| sample.offset as f64 / 1e6),
            clock_drift_ppm: slope(samples.iter(), |sample| sample.offset as f64).map(|slope| slope * 1e6),
            clock_error_ms: samples.iter().map(|sample| sample.error).max().map(|error| error as f64 / 1e6),
            cpu_percent: load.and_then(|load| cpu_percent(samples, load)),
            lost: self.lost.get(&driver).copied(),
        }
    }
}

fn cpu_percent(samples: &Spool<DriverSample>, window: &Window) -> Option<f64> {
    slope(samples.range(window.from..window.until), |sample| sample.cpu_us as f64 * 1e3).map(|slope| slope * 100.0)
}

/// By how much a number of nanoseconds grew per nanosecond, from the first sample to the last.
fn slope(mut samples: impl DoubleEndedIterator<Item = DriverSample>, nanos: fn(&DriverSample) -> f64) -> Option<f64> {
    let first = samples.next()?;
    let last = samples.next_back().filter(|last| last.at > first.at)?;
    Some((nanos(&last) - nanos(&first)) / (last.at - first.at) as f64)
}

#[cfg(test)]
mod tests {
    use ticketcd_history::driver::DriverLost;
    use ticketcd_history::event::{Ended, Phase, PhaseBegan};

    use super::*;
    use crate::measuring::statistics::Statistics;
    use crate::measuring::windows::SECOND;

    #[test]
    fn a_loss_is_dated_by_the_last_report_and_from_the_start_of_the_run() {
        let (mut statistics, driver) = (Statistics::default(), DriverIndex { position: 0 });
        for event in [
            Event::Phase(PhaseBegan { at: 2 * SECOND, phase: Phase::Measurement }),
            Event::DriverSample(DriverSample { driver, at: 5 * SECOND, offset: 0, error: 0, cpu_us: 0, late_us: 0, is_local: true }),
            Event::DriverLost(DriverLost { driver, at: 6 * SECOND, cause: DriverLoss::Silent }),
            Event::Phase(PhaseBegan { at: 9 * SECOND, phase: Phase::Drain }),
            Event::Ended(Ended { at: 10 * SECOND, interrupted: false, stopped: None }),
        ] {
            statistics.observe(&event);
        }
        let interruptions = statistics.resources.drivers.interruptions(&statistics.timeline.load().unwrap());
        assert_eq!(interruptions, [Interruption { process: "d1".to_owned(), start_seconds: 5.0, seconds: 4.0, is_lost: true }]);
    }
}
