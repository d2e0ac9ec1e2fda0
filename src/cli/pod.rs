//! `ticketcd pod` and `ticketcd driver`: the other processes of a run, started by this program and its manifests, and the cleanup
//! after a coordinator that was lost.

use std::fs;
use std::io;
use std::net::{IpAddr, TcpListener, TcpStream};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use ticketcd_base::settings::units::Bound;
use ticketcd_testbed::net::control;
use ticketcd_testbed::testbed::kubernetes::{CONTROL_PORT, UNUSED_TIMEOUT, supervisor};

use super::connection::NamedQuota;
use super::{Exit, Failure, block_on, cannot};
use crate::drivers::{self, Connection};
use crate::run::kubernetes;
use crate::scenario;

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Keep the coordinator's pod running for as long as `coordinate` does
    Hold,
    /// Conduct the run that the command at the other end of standard input orders
    Coordinate,
    /// Copy this program and its libraries into a directory
    Install { directory: PathBuf },
    /// Run etcd for the coordinator
    Member(Listen),
    /// Run a part of the load for the coordinator
    Driver(Listen),
    /// Remove the keys that a run left in an existing cluster on Kubernetes, from a new pod
    Clean {
        /// Prefix of the keys
        #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
        prefix: String,
        #[command(flatten)]
        quota: NamedQuota,
        /// Also remove unmarked keys that look like ticketcd's. Earlier versions left such keys behind
        #[arg(long)]
        yes: bool,
        /// The run's scenario.toml, which names the cluster
        scenario: PathBuf,
    },
}

#[derive(clap::Args)]
pub(super) struct Listen {
    /// The address of the pod
    #[arg(long)]
    listen: IpAddr,
    /// SHA-256 of the coordinator's token
    #[arg(long)]
    token_digest: String,
}

impl Listen {
    fn await_coordinator(&self) -> Result<TcpStream, Failure> {
        let listener = TcpListener::bind((self.listen, CONTROL_PORT));
        listener
            .and_then(|listener| control::admit(listener, &self.token_digest, UNUSED_TIMEOUT))
            .map_err(failed("wait for the coordinator"))
    }
}

pub(super) fn execute(command: Command) -> Result<Exit, Failure> {
    match command {
        Command::Hold => kubernetes::hold().map_err(failed("wait for the run"))?,
        Command::Coordinate => {
            return block_on(async { kubernetes::coordinate().await.map(|()| Exit::PASS).map_err(failed("coordinate the run")) });
        }
        Command::Install { directory } => supervisor::install(&directory).map_err(failed("install the supervisor"))?,
        Command::Member(listen) => supervisor::serve(listen.await_coordinator()?).map_err(failed("supervise etcd"))?,
        Command::Driver(listen) => return drive(Connection::Pod(listen.await_coordinator()?)),
        Command::Clean { prefix, quota, yes, scenario } => return clean(prefix, &quota, yes, &scenario),
    }
    Ok(Exit::PASS)
}

fn clean(prefix: String, quota: &NamedQuota, is_confirmed: bool, file: &Path) -> Result<Exit, Failure> {
    let text = fs::read_to_string(file).map_err(cannot(Failure::Usage, format!("read {}", file.display())))?;
    let scenario = scenario::parse(&file.to_string_lossy(), &text).map_err(Failure::usage)?;
    let quota = quota.bytes.map(|bytes| Bound::Size(bytes as f64));
    block_on(async {
        kubernetes::clean(&scenario, prefix, quota, is_confirmed).await?;
        Ok(Exit::PASS)
    })
}

/// A driver on the coordinator's machine: its standard input is a socket.
pub(super) fn drive_for_parent() -> Result<Exit, Failure> {
    let socket = io::stdin().as_fd().try_clone_to_owned().map_err(failed("read standard input"))?;
    drive(Connection::Process(UnixStream::from(socket)))
}

fn drive(coordinator: Connection) -> Result<Exit, Failure> {
    block_on(async { drivers::serve(coordinator).await.map(|()| Exit::PASS).map_err(failed("serve the coordinator as a driver")) })
}

fn failed(what: &'static str) -> impl Fn(io::Error) -> Failure {
    cannot(Failure::NotCarriedOut, what)
}
