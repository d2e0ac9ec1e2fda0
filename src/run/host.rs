//! What machine this is, and how busy it and we are.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ticketcd_base::platform::{self, CpuTimes};
use ticketcd_client::record::clock::oversleep;
use ticketcd_client::record::{Reader, Sink};
use ticketcd_history::event::Event;
use ticketcd_history::metrics::HostSample;
use ticketcd_history::run_info::HostInfo;
use tokio::time::Instant;

use super::open_files;

/// How often the machine is looked at: as often as the members.
const PERIOD: Duration = Duration::from_secs(1);
const THREAD_PERIOD: Duration = Duration::from_millis(100);

/// The CPU time of the threads whose work cannot be spread over cores.
#[derive(Clone, Default)]
pub(super) struct Threads {
    pub(super) recorder: ThreadTime,
    pub(super) compressor: ThreadTime,
    pub(super) proxies: ThreadTime,
}

/// The CPU time of one thread in microseconds, which that thread keeps up to date for others to read.
#[derive(Clone, Default)]
pub(super) struct ThreadTime(Arc<AtomicU64>);

impl ThreadTime {
    pub(super) fn update(&self) {
        self.0.store(platform::current().thread_cpu_us().unwrap_or(0), Ordering::Relaxed);
    }

    /// Keeps updating the time and never returns. Spawn it on a runtime that has a single thread.
    pub(super) async fn follow(self) {
        loop {
            self.update();
            tokio::time::sleep(THREAD_PERIOD).await;
        }
    }
}

impl Reader for ThreadTime {
    fn observe(&mut self, _: &Event) -> io::Result<()> {
        Ok(())
    }

    fn idle(&mut self) -> io::Result<()> {
        self.update();
        Ok(())
    }
}

/// Describes this machine. What cannot be read is empty or 0.
pub fn describe() -> HostInfo {
    HostInfo {
        system: platform::system_name().unwrap_or_default(),
        processors: std::thread::available_parallelism().map_or(0, |count| u32::try_from(count.get()).unwrap_or(u32::MAX)),
        memory_mib: platform::memory_bytes().unwrap_or(0) >> 20,
    }
}

/// Observes this machine for as long as a run lasts.
pub(super) async fn watch(sink: Sink, threads: Threads) {
    tokio::join!(open_files::watch(sink.clone()), record_samples(sink, threads));
}

/// Records how busy the machine and this program are, for ever. A system without these figures is not recorded.
async fn record_samples(sink: Sink, threads: Threads) {
    let mut late = Duration::ZERO;
    while let Some(sample) = sample(&sink, late, &threads) {
        sink.record(Event::Host(sample)).await;
        let looked = Instant::now();
        while looked.elapsed() < PERIOD {
            late += oversleep().await;
        }
    }
}

fn sample(sink: &Sink, late: Duration, threads: &Threads) -> Option<HostSample> {
    let CpuTimes { busy_us, idle_us } = platform::current().cpu_times()?;
    let own_resident_bytes = platform::current().resident_bytes()?;
    let own_cpu_us = platform::own_cpu_us()?;
    let own_late_us = u64::try_from(late.as_micros()).unwrap_or(u64::MAX);
    let [recorder, compressor, proxies_cpu_us] =
        [&threads.recorder, &threads.compressor, &threads.proxies].map(|thread| thread.0.load(Ordering::Relaxed));
    // The busier of the recorder's two threads is the one that limits it.
    let recorder_cpu_us = recorder.max(compressor);
    Some(HostSample { at: sink.now(), own_cpu_us, busy_us, idle_us, own_resident_bytes, own_late_us, recorder_cpu_us, proxies_cpu_us })
}
