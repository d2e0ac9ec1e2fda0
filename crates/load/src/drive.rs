//! The load of a run, phase after phase: calibration, warm-up, the counted load, the steps of a search; and its samples.

use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::settings::types::{Arrivals as ArrivalSettings, Closed, Constant};
use ticketcd_base::settings::units::Rate;
use ticketcd_client::etcd::Client;
use ticketcd_client::record::Sink;
use ticketcd_history::event::{Calibrated, Event, LoadSample, Phase, RateStep};
use ticketcd_history::{nanos, seconds};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::arrivals::warm_up;
use super::generator::{Counts, Generator, Interval};
use super::settings::Load as LoadSettings;
use super::workers::{Share, Workers};
use super::workload::ActiveWorkload;

/// What the load gets to settle at a new rate before it is measured: connections are made and caches are filled.
const SETTLE: Duration = Duration::from_secs(1);
/// How long a calibration measures.
const MEASURE: Duration = Duration::from_secs(2);
/// How often it measures until something is answered: a disk or machine that others use too may stall for a while.
const ATTEMPTS: u32 = 4;

/// How often a [`LoadSample`] is recorded.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Shed operations in one sample, which limits the size of the event. The rest follow in later samples.
const SHED_PER_SAMPLE_MAX: usize = 200_000;

/// The random streams of the arrivals before the steps of a search: those of the load itself.
const STREAMS_BEFORE: u32 = 2;

pub struct Load {
    generator: Arc<dyn Generator>,
    arrivals: ArrivalSettings,
    /// What shares of a rate refer to, operations a second.
    base_rate: f64,
    sink: Sink,
}

impl Load {
    /// The load of a scenario that does what `workload` does. `clients` are in the order of the members, one each, at least one. The
    /// caller records the phases.
    pub fn new(settings: &LoadSettings, seed: u64, workload: Box<dyn ActiveWorkload>, clients: &[Client], sink: Sink) -> Self {
        Self::of(settings, Arc::new(Workers::new(settings, Share::whole(settings), seed, workload, clients, sink.clone())), sink)
    }

    /// The load of a scenario, from any generator.
    pub fn of(settings: &LoadSettings, generator: Arc<dyn Generator>, sink: Sink) -> Self {
        Self { generator, arrivals: settings.arrivals.clone(), base_rate: 0.0, sink }
    }

    /// Whether a rate of the load is a share of the calibrated one.
    pub fn needs_calibration(&self) -> bool {
        self.arrivals.has_share()
    }

    /// Measures how many operations of the mix per second all buyers reach without think time, and records it, so that a scenario's rates
    /// can be shares of it. The orders are real purchases and are recorded as such. Takes 3 s, or up to 9 s while nothing is answered.
    /// None when nothing was, or when `cancel` came first.
    pub async fn calibrate(&mut self, cancel: &CancellationToken) -> Option<f64> {
        let without_thinking = ArrivalSettings::Closed(Closed::default());
        self.run(&without_thinking, 0, SETTLE, cancel).await;
        for _ in 0..ATTEMPTS {
            let began = self.sink.now();
            let counts = self.run(&without_thinking, 0, MEASURE, cancel).await;
            let at = self.sink.now();
            if cancel.is_cancelled() {
                break;
            }
            if counts.responded > 0 {
                let rate = counts.responded as f64 / seconds(at - began).max(MEASURE.as_secs_f64());
                self.sink.record(Event::Calibrated(Calibrated { at, millihertz: (rate * 1000.0) as u64 })).await;
                return Some(rate);
            }
        }
        None
    }

    /// Runs the workers for `duration`, or until `cancel`, and then drains in-flight operations: that takes as long as
    /// the requests do, which have a timeout. `base_rate` is what shares of a rate refer to, operations a second.
    /// In the warm-up the open model keeps the rate that the load begins with.
    pub async fn drive(&mut self, phase: Phase, duration: Duration, base_rate: f64, cancel: &CancellationToken) -> Counts {
        if duration.is_zero() || self.arrivals.is_search() {
            // A zero duration runs nothing, not one operation of each worker. A search has steps instead.
            return Counts::default();
        }
        let is_warm_up = phase == Phase::WarmUp;
        let settings = if is_warm_up { warm_up(&self.arrivals) } else { self.arrivals.clone() };
        self.base_rate = base_rate;
        self.run(&settings, u32::from(is_warm_up), duration, cancel).await
    }

    /// A step of the search for the highest rate: keeps a rate, operations a second, for so long, and records how that went. Returns
    /// whether the step was completed; `cancel` ends it.
    pub async fn keep_rate(&mut self, number: u32, rate: f64, length: Duration, cancel: &CancellationToken) -> bool {
        let arrivals = ArrivalSettings::Poisson(Constant { rate: Rate::PerSecond(rate) });
        let first_stream = STREAMS_BEFORE + 2 * number;
        self.run(&arrivals, first_stream, SETTLE, cancel).await;
        let from = self.sink.now();
        let Counts { offered, shed, started, responded, .. } = self.run(&arrivals, first_stream + 1, length, cancel).await;
        if cancel.is_cancelled() {
            return false;
        }
        let step = RateStep { from, until: from + nanos(length), millihertz: (rate * 1e3) as u64, offered, shed, started, responded };
        self.sink.record(Event::RateStep(step)).await;
        true
    }

    /// Closes every worker, and marks the record of every worker as complete.
    pub async fn close(self) {
        self.generator.close().await;
    }

    /// Works with these arrivals, drawn from the random stream with this number. Samples what is counted, and returns it.
    async fn run(&self, arrivals: &ArrivalSettings, stream: u32, duration: Duration, cancel: &CancellationToken) -> Counts {
        let before = self.generator.counts();
        let over = cancel.child_token();
        let done = CancellationToken::new();
        let working = async {
            let _ends = done.drop_guard_ref();
            self.generator.generate(Interval { arrivals: arrivals.clone(), base_rate: self.base_rate, stream, duration }, &over).await;
        };
        let ending = async {
            // Both are an end of the phase.
            let _ = timeout(duration, cancel.cancelled()).await;
            over.cancel();
        };
        tokio::join!(working, ending, self.sample(before, &done));
        self.generator.counts() - before
    }

    /// Records a sample of what was counted since `seen` every second until `done`, and a last one then.
    async fn sample(&self, mut seen: Counts, done: &CancellationToken) {
        let mut is_done = false;
        while !is_done {
            is_done = timeout(SAMPLE_INTERVAL, done.cancelled()).await.is_ok();
            let counts = self.generator.counts();
            let Counts { offered, started, shed, recorder_wait, waited_for_buyer, .. } = counts - seen;
            let in_flight = counts.started.saturating_sub(counts.ended) as u32;
            let (at, shed_operations) = (self.sink.now(), self.generator.take_shed(SHED_PER_SAMPLE_MAX));
            let sample = LoadSample { at, offered, started, shed, in_flight, recorder_wait, waited_for_buyer, shed_operations };
            self.sink.record(Event::Load(sample)).await;
            seen = counts;
        }
    }
}
