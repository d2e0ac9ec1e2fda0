//! All drivers of a run, as one generator of load.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use ticketcd_client::etcd::CollectorProgress;
use ticketcd_client::record::clock::Skew;
use ticketcd_client::record::{DriverQueue, Sink};
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::ShedOperation;
use ticketcd_history::merging::clock::{ROUND_TRIP_MAX, uncertainty_max};
use ticketcd_history::{Revision, io_reason};
use ticketcd_load::worker::Pending;
use ticketcd_load::{Counts, Interval, LoadGenerator, ShedQueue, Throttle};
use ticketcd_testbed::net::control::Token;
use ticketcd_testbed::testbed::kubernetes::{CONTROL_PORT, KubernetesError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::poller::Poller;
use super::protocol::{Assignment, Command, Connection, Status, Welcome};
use crate::tasks::blocking;

/// Makes the clocks of drivers wrong, to test the checks: `OFFSET_MS:DRIFT_PPM` for each, separated by commas. A third
/// number makes a driver seem distant, by adding that many milliseconds to the round trip of its polls.
pub const SKEW_VARIABLE: &str = "TICKETCD_DRIVER_SKEW";

/// Where the drivers of a run are.
#[derive(Clone)]
pub enum Placement {
    /// Children of this process, which are yet to be started from this file.
    Processes { program: PathBuf },
    /// Pods that wait for the holder of the token.
    Pods { addresses: Vec<IpAddr>, token: Token },
}

/// The drivers of a run could not be started.
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    #[error("cannot start driver {}: {}", .0.name(), io_reason(.1))]
    NotStarted(DriverIndex, io::Error),
    #[error(transparent)]
    Unreachable(KubernetesError),
    #[error("driver {}: {reason}", driver.name())]
    NotAssigned { driver: DriverIndex, reason: String },
    #[error(
        "a round trip to driver {} takes {} ms, and the limit is {} ms: move the drivers or the coordinator closer",
        driver.name(), round_trip.as_millis(), ROUND_TRIP_MAX.as_millis()
    )]
    TooDistant { driver: DriverIndex, round_trip: Duration },
    #[error("{SKEW_VARIABLE} has {0:?}; write OFFSET_MS:DRIFT_PPM for each driver, such as 2000:200,-2000:-200")]
    Skew(String),
}

/// Dropping it disconnects the drivers, which then exit.
pub struct Drivers {
    drivers: Vec<Driver>,
    /// Commands that each was sent.
    sent: AtomicU64,
    progress: Arc<OnceLock<CollectorProgress>>,
    shed: Arc<ShedQueue>,
}

struct Driver {
    index: DriverIndex,
    commands: mpsc::Sender<Command>,
    status: watch::Receiver<Status>,
}

impl Drivers {
    /// Connects to one driver for each queue, and polls it from then on. The drivers share the pace of the `throttle`.
    ///
    /// # Errors
    /// When one cannot be started or reached.
    pub async fn start(
        placement: Placement,
        queues: Vec<DriverQueue>,
        throttle: Option<Arc<Throttle>>,
        sink: &Sink,
    ) -> Result<Self, DriverError> {
        let mut skews = skews(&std::env::var(SKEW_VARIABLE).unwrap_or_default())?.into_iter();
        let (progress, shed) = (Arc::default(), Arc::default());
        let (mut drivers, count) = (Vec::new(), queues.len());
        for (index, queue) in DriverIndex::all(u8::MAX).zip(queues) {
            let not_started = |error| DriverError::NotStarted(index, error);
            let placement = placement.clone();
            let connected = blocking(move || placement.connect(index)).await;
            let (connection, process) = connected.map_err(|error| not_started(error.into()))??;
            let (commands, received) = mpsc::channel();
            let status = watch::Sender::default();
            drivers.push(Driver { index, commands, status: status.subscribe() });
            let (progress, shed) = (Arc::clone(&progress), Arc::clone(&shed));
            let poller = Poller {
                driver: index,
                connection,
                process,
                commands: received,
                status,
                progress,
                throttle: throttle.clone(),
                drivers: count,
                shed,
                queue,
                sink: sink.clone(),
            };
            let (skew, round_trip) = skews.next().unwrap_or_default();
            let welcome = Welcome { driver: index, skew, round_trip };
            std::thread::Builder::new().name(index.name()).spawn(move || poller.run(&welcome)).map_err(not_started)?;
        }
        Ok(Self { drivers, sent: AtomicU64::new(0), progress, shed })
    }

    /// Has every driver make its workers. They learn how far the collectors are from `progress`. Returns false if `stop` came first.
    ///
    /// # Errors
    /// When one cannot, or is too far away.
    pub async fn assign(
        &self,
        assignment: Assignment,
        progress: CollectorProgress,
        sink: &Sink,
        stop: &CancellationToken,
    ) -> Result<bool, DriverError> {
        self.progress.get_or_init(|| progress);
        sink.allow_clock_uncertainty(uncertainty_max(self.longest_round_trip().await?));
        let command = Command::Assign(Box::new(assignment), sink.clock_uncertainty());
        if stop.run_until_cancelled(self.execute(command)).await.is_none() {
            self.execute(Command::Stop).await;
            self.execute(Command::CloseWorkers).await;
            return Ok(false);
        }
        let failure =
            |driver: &Driver| Some(DriverError::NotAssigned { driver: driver.index, reason: driver.status.borrow().failure.clone()? });
        self.drivers.iter().find_map(failure).map_or(Ok(true), Err)
    }

    /// Of the drivers that are not lost.
    async fn longest_round_trip(&self) -> Result<Duration, DriverError> {
        let mut longest = Duration::ZERO;
        for driver in &self.drivers {
            let mut status = driver.status.clone();
            let round_trip = status.wait_for(|status| status.round_trip.is_some()).await.ok().and_then(|status| status.round_trip);
            longest = longest.max(round_trip.unwrap_or_default());
            if longest > ROUND_TRIP_MAX {
                return Err(DriverError::TooDistant { driver: driver.index, round_trip: longest });
            }
        }
        Ok(longest)
    }

    /// Closes the drivers' watches, each of which may first receive everything up to `revision` until `grace` is over. When it returns,
    /// all that the drivers did is on its way into the record. Finishing again does nothing.
    pub async fn finish(&self, revision: Revision, grace: Duration) {
        self.execute(Command::Finish { revision, grace }).await;
    }

    /// Waits until every driver is lost or has finished.
    pub async fn all_gone(&self) {
        for driver in &self.drivers {
            // It fails when the poller has ended.
            let _ = driver.status.clone().wait_for(|_| false).await;
        }
    }

    /// Returns how many commands there were with this one.
    fn send(&self, command: &Command) -> u64 {
        for driver in &self.drivers {
            // One that is lost or has finished takes none.
            let _ = driver.commands.send(command.clone());
        }
        self.sent.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Waits until every driver has completed a command, or is gone.
    async fn execute(&self, command: Command) {
        let number = self.send(&command);
        for driver in &self.drivers {
            let _ = driver.status.clone().wait_for(|status| status.completed >= number).await;
        }
    }
}

impl LoadGenerator for Drivers {
    fn generate<'a>(&'a self, interval: Interval, over: &'a CancellationToken) -> Pending<'a, ()> {
        Box::pin(async move {
            self.send(&Command::Generate(interval));
            over.cancelled().await;
            self.execute(Command::Stop).await;
        })
    }

    fn counts(&self) -> Counts {
        self.drivers.iter().fold(Counts::default(), |all, driver| all + driver.status.borrow().counts)
    }

    fn has_lost_workers(&self) -> bool {
        self.drivers.iter().any(|driver| driver.status.has_changed().is_err())
    }

    fn take_shed(&self, limit: usize) -> Vec<ShedOperation> {
        self.shed.take(limit)
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(self.execute(Command::CloseWorkers))
    }
}

impl Placement {
    /// It blocks.
    fn connect(&self, driver: DriverIndex) -> Result<(Connection, Option<Child>), DriverError> {
        match self {
            Self::Processes { program } => {
                let spawn = || -> io::Result<_> {
                    let (ours, theirs) = UnixStream::pair()?;
                    let mut command = std::process::Command::new(program);
                    // Ctrl-C is for the coordinator, which drains the load.
                    command.arg("driver").stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).process_group(0);
                    Ok((Connection::Process(ours), Some(command.spawn()?)))
                };
                spawn().map_err(|error| DriverError::NotStarted(driver, error))
            }
            Self::Pods { addresses, token } => {
                let address = addresses.get(usize::from(driver.position)).ok_or_else(|| io::ErrorKind::NotFound.into());
                let stream = address.and_then(|address| token.dial(SocketAddr::new(*address, CONTROL_PORT)));
                let unreachable = |error| KubernetesError::Unreachable { role: driver.name(), reason: io_reason(&error) };
                Ok((Connection::Pod(stream.map_err(unreachable).map_err(DriverError::Unreachable)?), None))
            }
        }
    }
}

fn skews(text: &str) -> Result<Vec<(Skew, Duration)>, DriverError> {
    let skew = |text: &str| {
        let (offset, rest) = text.trim().split_once(':')?;
        let (drift, round_trip) = rest.split_once(':').unwrap_or((rest, "0"));
        Some((Skew { offset_ms: offset.parse().ok()?, drift_ppm: drift.parse().ok()? }, Duration::from_millis(round_trip.parse().ok()?)))
    };
    let named = text.split(',').filter(|part| !part.trim().is_empty());
    named.map(|part| skew(part).ok_or_else(|| DriverError::Skew(part.to_owned()))).collect()
}
