//! What the coordinator and a driver send each other.
//!
//! After a [`Welcome`], the coordinator sends a [`Poll`] and reads the whole response before it sends the next: the driver's time, its
//! [`Status`], and packets of events up to an empty one.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use ticketcd_base::settings::catalogue::ListedEvent;
use ticketcd_client::record::clock::Skew;
use ticketcd_client::space::Terms;
use ticketcd_history::Revision;
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::ShedOperation;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_load::{Counts, Interval, Pace};
use ticketcd_testbed::testbed::Access;

/// A driver that does not respond for so long is lost.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A driver that is not polled for so long exits, so that it does not load a cluster for which nobody records.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(20);

/// Shed operations in one [`Status`], which limits its size. The rest follow with later polls.
pub(super) const SHED_PER_STATUS_MAX: usize = 10_000;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Welcome {
    pub(super) driver: DriverIndex,
    pub(super) skew: Skew,
    /// What is added to every poll, to test a distant driver.
    pub(super) round_trip: Duration,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Poll {
    pub(super) commands: Vec<Command>,
    /// How far each collector is, and the last acknowledged compaction: watches start relative to them.
    pub(super) collected: Vec<Revision>,
    pub(super) compacted: Revision,
    /// On an existing cluster, this driver's shares of the leases and of the room in the database.
    pub(super) pace: Option<Pace>,
    pub(super) terms: Option<Terms>,
}

/// A driver carries them out in their order, and counts each as completed then.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    /// Make the workers, unless the next command comes first. The times of all drivers may be this uncertain.
    Assign(Box<Assignment>, Duration),
    /// Generate load until the next command comes.
    Generate(Interval),
    /// Only end what is being generated or made.
    Stop,
    CloseWorkers,
    /// Close the watches, each of which may first receive everything up to the revision, and exit.
    Finish {
        revision: Revision,
        grace: Duration,
    },
}

/// All that a driver needs to make its workers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Assignment {
    /// In TOML.
    pub scenario: String,
    pub listed_events: Vec<ListedEvent>,
    pub seed: u64,
    pub run_tag: String,
    pub prefix: String,
    /// The date of every purchase.
    pub date: String,
    pub owns_key_space: bool,
    /// Whether the cluster is an existing one.
    pub is_guest: bool,
    /// What an average operation is expected to add to the database of an existing cluster.
    pub operation_bytes: f64,
    pub etcd: EtcdInfo,
    /// How the load reaches each member.
    pub members: Vec<Access>,
    /// Where the password of their user is, if they do not have it.
    pub password_file: Option<PathBuf>,
}

impl Assignment {
    /// The same for drivers that have the password in a file, so that it does not cross the network.
    #[must_use]
    pub fn with_password_in(mut self, file: PathBuf) -> Self {
        self.passwords().for_each(String::clear);
        Self { password_file: Some(file), ..self }
    }

    pub(super) fn passwords(&mut self) -> impl Iterator<Item = &mut String> {
        self.members.iter_mut().filter_map(|member| member.security.user.as_mut()).map(|(_, password)| password)
    }
}

/// What a driver reports with every poll. The events of all that it counts follow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Status {
    /// Commands that it has completed.
    pub(super) completed: u64,
    /// Why it could not make its workers.
    pub(super) failure: Option<String>,
    pub(super) counts: Counts,
    /// Shed operations whose waits have ended since the last poll, on the driver's clock.
    pub(super) shed: Vec<ShedOperation>,
    /// The last compaction that it knows to be acknowledged.
    pub(super) compacted: Revision,
    /// Whether it was denied a write because the database is near its quota.
    pub(super) has_run_out: bool,
    pub(super) cpu_us: u64,
    pub(super) late_us: u64,
    /// How far away it is. The poller fills this in, once it has polled often enough to know.
    #[serde(skip)]
    pub(super) round_trip: Option<Duration>,
    /// Whether this is its last response.
    pub(super) is_finished: bool,
}

/// The connection between the coordinator and a driver.
#[derive(Debug)]
pub enum Connection {
    Pod(TcpStream),
    Process(UnixStream),
}

impl Connection {
    pub(super) fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        let timeout = Some(timeout);
        match self {
            Self::Pod(stream) => stream.set_read_timeout(timeout).and_then(|()| stream.set_write_timeout(timeout)),
            Self::Process(stream) => stream.set_read_timeout(timeout).and_then(|()| stream.set_write_timeout(timeout)),
        }
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Pod(stream) => stream.read(buffer),
            Self::Process(stream) => stream.read(buffer),
        }
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Pod(stream) => stream.write(bytes),
            Self::Process(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
