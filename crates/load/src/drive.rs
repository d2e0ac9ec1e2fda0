//! Drives the load through its phases: calibration, warm-up, and then the measurement window or the steps of a capacity search.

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

use super::arrivals::warm_up_arrivals;
use super::generator::{Counts, Interval, LoadGenerator};
use super::settings::Load as LoadSettings;
use super::share::Share;
use super::workers::Workers;
use super::workload::ActiveWorkload;

/// How long the load runs at a new rate before it is measured, so that connections are open and caches are warm.
const SETTLING_TIME: Duration = Duration::from_secs(1);
/// How long one attempt at calibration measures.
const CALIBRATION_TIME: Duration = Duration::from_secs(2);
/// How often calibration is attempted while no operation gets a response. A shared disk or machine can stall for several seconds.
const CALIBRATION_ATTEMPTS: u32 = 4;

/// How often a [`LoadSample`] is recorded.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// How often a warm-up with a limit is asked whether it has reached that limit.
const SPENT_INTERVAL: Duration = Duration::from_millis(100);

/// The most shed operations in one sample, which limits the size of the event. The rest go into later samples.
const SHED_PER_SAMPLE_MAX: usize = 200_000;

/// Each phase samples its arrival times from its own random stream, so that it does not depend on how long earlier phases took.
const MEASUREMENT_STREAM: u32 = 0;
const WARM_UP_STREAM: u32 = 1;
/// Each step of a capacity search uses two streams, counting up from this one.
const FIRST_SEARCH_STREAM: u32 = 2;
/// Calibration is closed-loop, so it samples no arrival times.
const UNUSED_STREAM: u32 = 0;

/// The load of a run. The caller tells it which phase to run next, and records the start of each phase.
pub struct Load {
    generator: Arc<dyn LoadGenerator>,
    arrivals: ArrivalSettings,
    /// The calibrated rate in operations per second. A rate that is given as a percentage refers to it.
    base_rate: f64,
    /// The number of operations in the measurement window, if that is fixed.
    total: Option<u32>,
    sink: Sink,
}

impl Load {
    /// Creates a load whose workers all run `workload` in this process. `clients` has one client per member, in member order.
    pub fn new(settings: &LoadSettings, seed: u64, workload: Box<dyn ActiveWorkload>, clients: &[Client], sink: Sink) -> Self {
        let workers = Workers::new(settings, Share::whole(settings), seed, workload, clients, sink.clone());
        Self::with_generator(settings, Arc::new(workers), sink)
    }

    /// Creates a load whose operations are sent by `generator`, such as a pool of driver processes.
    pub fn with_generator(settings: &LoadSettings, generator: Arc<dyn LoadGenerator>, sink: Sink) -> Self {
        Self { generator, arrivals: settings.arrivals.clone(), base_rate: 0.0, total: settings.operations(), sink }
    }

    /// What sends the operations, and counts them.
    pub fn generator(&self) -> Arc<dyn LoadGenerator> {
        Arc::clone(&self.generator)
    }

    /// Whether the scenario gives a rate as a percentage of the maximum throughput, which must then be measured first.
    pub fn needs_calibration(&self) -> bool {
        self.arrivals.has_share()
    }

    /// Measures and records the maximum throughput: the operations per second that the clients reach without think time. The operations
    /// are real, and are part of the history. This takes 3 s, or up to 9 s while no operation gets a response.
    /// Returns `None` if no operation got a response, or if `cancel` came first.
    pub async fn calibrate(&mut self, cancel: &CancellationToken) -> Option<f64> {
        let without_think_time = ArrivalSettings::Closed(Closed::default());
        self.run(self.interval(&without_think_time, UNUSED_STREAM, SETTLING_TIME), cancel).await;
        for _ in 0..CALIBRATION_ATTEMPTS {
            let began = self.sink.now();
            let counts = self.run(self.interval(&without_think_time, UNUSED_STREAM, CALIBRATION_TIME), cancel).await;
            let ended = self.sink.now();
            if cancel.is_cancelled() {
                break;
            }
            if counts.responded > 0 {
                let rate = counts.responded as f64 / seconds(ended - began).max(CALIBRATION_TIME.as_secs_f64());
                self.sink.record(Event::Calibrated(Calibrated { at: ended, millihertz: (rate * 1000.0) as u64 })).await;
                return Some(rate);
            }
        }
        None
    }

    /// Runs the warm-up or the measurement window for `duration`, or until `cancel`, and then waits for the operations in flight.
    /// `base_rate` is the calibrated rate in operations per second. Returns the counts of this phase.
    pub async fn drive(&mut self, phase: Phase, duration: Duration, base_rate: f64, cancel: &CancellationToken) -> Counts {
        // Without this, each worker would start one operation even in a phase of zero length. A capacity search runs steps instead.
        if duration.is_zero() || self.arrivals.is_search() {
            return Counts::default();
        }
        self.base_rate = base_rate;
        if phase == Phase::WarmUp {
            self.run(self.interval(&warm_up_arrivals(&self.arrivals), WARM_UP_STREAM, duration), cancel).await
        } else {
            self.run(Interval { total: self.total, ..self.interval(&self.arrivals, MEASUREMENT_STREAM, duration) }, cancel).await
        }
    }

    /// Runs a warm-up that ends after `operations_max` operations, unless `duration` is over first.
    pub async fn warm_up_within(&mut self, operations_max: u32, duration: Duration, base_rate: f64, cancel: &CancellationToken) {
        if operations_max == 0 || duration.is_zero() || self.arrivals.is_search() {
            return;
        }
        self.base_rate = base_rate;
        let interval =
            Interval { total: Some(operations_max), ..self.interval(&warm_up_arrivals(&self.arrivals), WARM_UP_STREAM, duration) };
        let offered_before = self.generator.counts().offered;
        let over = cancel.child_token();
        let send_load = async {
            let _signal_on_return = over.drop_guard_ref();
            self.run(interval, &over).await;
        };
        let end_when_spent = async {
            while timeout(SPENT_INTERVAL, over.cancelled()).await.is_err() {
                if self.generator.counts().offered - offered_before >= u64::from(operations_max) {
                    over.cancel();
                }
            }
        };
        tokio::join!(send_load, end_when_spent);
    }

    /// Runs step `number` of a capacity search. It lets the load settle at `rate` operations per second, measures for `length`, and
    /// records the counts. Returns false, and records no step, if `cancel` came first.
    pub async fn keep_rate(&mut self, number: u32, rate: f64, length: Duration, cancel: &CancellationToken) -> bool {
        let arrivals = ArrivalSettings::Poisson(Constant { rate: Rate::PerSecond(rate) });
        let settling_stream = FIRST_SEARCH_STREAM + 2 * number;
        self.run(self.interval(&arrivals, settling_stream, SETTLING_TIME), cancel).await;
        let from = self.sink.now();
        let Counts { offered, shed, started, responded, held_back, .. } =
            self.run(self.interval(&arrivals, settling_stream + 1, length), cancel).await;
        // Operations that were held back count as shed, because the cluster has not shown that it can keep up with them.
        let unsent = held_back.for_leases + held_back.for_space;
        let offered = offered + unsent;
        let shed = shed + unsent;
        if cancel.is_cancelled() {
            return false;
        }
        let step = RateStep { from, until: from + nanos(length), millihertz: (rate * 1e3) as u64, offered, shed, started, responded };
        self.sink.record(Event::RateStep(step)).await;
        true
    }

    /// Closes every worker, which marks that worker's part of the history as complete.
    pub async fn close(self) {
        self.generator.close().await;
    }

    fn interval(&self, arrivals: &ArrivalSettings, stream: u32, duration: Duration) -> Interval {
        Interval { arrivals: arrivals.clone(), base_rate: self.base_rate, stream, duration, total: None }
    }

    /// Sends the load of an interval, unless `cancel` ends it early, and records a sample of the counts every second. Returns the counts
    /// of this interval once all its operations have ended.
    async fn run(&self, interval: Interval, cancel: &CancellationToken) -> Counts {
        let duration = interval.duration;
        let counts_before = self.generator.counts();
        let stop = cancel.child_token();
        let drained = CancellationToken::new();
        let send_load = async {
            let _signal_on_return = drained.drop_guard_ref();
            self.generator.generate(interval, &stop).await;
        };
        let stop_in_time = async {
            // It makes no difference whether the time ran out or the run was cancelled.
            let _ = timeout(duration, cancel.cancelled()).await;
            stop.cancel();
        };
        tokio::join!(send_load, stop_in_time, self.record_samples(counts_before, &drained));
        self.generator.counts() - counts_before
    }

    /// Every second, records how the counts have changed since the previous sample. Records one last sample when `drained` is cancelled.
    async fn record_samples(&self, mut previous: Counts, drained: &CancellationToken) {
        let mut is_last = false;
        while !is_last {
            is_last = timeout(SAMPLE_INTERVAL, drained.cancelled()).await.is_ok();
            let counts = self.generator.counts();
            let change = counts - previous;
            let sample = LoadSample {
                at: self.sink.now(),
                offered: change.offered,
                started: change.started,
                shed: change.shed,
                in_flight: counts.started.saturating_sub(counts.ended) as u32,
                recorder_wait: change.recorder_wait,
                waited_for_buyer: change.waited_for_client,
                shed_operations: self.generator.take_shed(SHED_PER_SAMPLE_MAX),
            };
            self.sink.record(Event::Load(sample)).await;
            previous = counts;
        }
    }
}
