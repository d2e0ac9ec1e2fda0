//! `ticketcd cluster fault`: breaks and heals members of a cluster that is up in another terminal, through its control socket.
//!
//! A request is one line of JSON, and so is the reply. The socket is in a directory that only its owner can enter.

use std::error::Error;
use std::fs::{self, DirBuilder};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::net::UnixStream as BlockingStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Subcommand;
use itertools::Itertools;
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::units::Target;
use ticketcd_base::terminal::note;
use ticketcd_client::etcd::find_leader;
use ticketcd_history::{MemberIndex, io_reason};
use ticketcd_testbed::fault::isolating;
use ticketcd_testbed::net::{Flow, LinkState};
use ticketcd_testbed::testbed::{Route, Testbed};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::task::AbortOnDropHandle;

use super::STATUS_TIMEOUT;
use crate::cli::{Exit, Failure, print};
use crate::tasks::spawn;

/// A request has a few dozen bytes.
const REQUEST_BYTES_MAX: u64 = 4096;

/// How long the client waits for a reply: a start may take as long as an engine needs.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
    /// Process ID of `ticketcd cluster up`, if several clusters are running
    #[arg(long, value_name = "PID", global = true)]
    cluster: Option<u32>,
}

#[derive(Clone, Copy, Subcommand, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    /// Kill a member (SIGKILL)
    Kill(Member),
    /// Restart a member with its existing data
    Start(NamedMember),
    /// Pause a member (SIGSTOP)
    Pause(Member),
    /// Resume a paused member
    Resume(NamedMember),
    /// Cut a member off from the other members, but not from clients
    Partition(Member),
    /// Undo all faults: restore the network, and resume or restart every member
    Heal,
}

#[derive(Clone, Copy, clap::Args, Serialize, Deserialize)]
struct Member {
    /// The member: leader, follower, or a name such as m1
    #[arg(value_parser = member)]
    member: Target,
}

fn member(text: &str) -> Result<Target, &'static str> {
    let is_one = |target: &Target| matches!(target, Target::Member(_) | Target::Leader | Target::Follower);
    text.parse().ok().filter(is_one).ok_or("not a member: use leader, follower, or a name such as m1")
}

// A member that is down or paused has no role.
#[derive(Clone, Copy, clap::Args, Serialize, Deserialize)]
struct NamedMember {
    /// The member's name, such as m1
    #[arg(value_parser = named_member)]
    member: Target,
}

fn named_member(text: &str) -> Result<Target, &'static str> {
    member(text)
        .ok()
        .filter(|target| matches!(target, Target::Member(_)))
        .ok_or("not a member name: use a name such as m1, or `heal` to bring back every member")
}

/// The member that has this name, or this role at the moment.
async fn find(target: Target, testbed: &Testbed) -> Result<MemberIndex, Box<dyn Error + Send + Sync>> {
    if let Target::Member(index) = target {
        testbed.member(MemberIndex(index))?;
        return Ok(MemberIndex(index));
    }
    let clients = testbed.clients(Route::Harness, 1).await?;
    let leader = find_leader(&clients, STATUS_TIMEOUT).await.ok_or("the cluster has no leader at the moment: name a member, such as m1")?;
    if target == Target::Leader {
        return Ok(leader);
    }
    for (member, client) in testbed.members().zip(&clients).filter(|(member, _)| *member != leader) {
        if client.status(STATUS_TIMEOUT).await.is_ok_and(|status| status.leader_id != 0) {
            return Ok(member);
        }
    }
    Err("the leader has no follower at the moment".into())
}

pub(super) fn execute(args: &Args) -> Result<Exit, Failure> {
    let pid = match running().into_iter().filter(|pid| args.cluster.is_none_or(|wanted| wanted == *pid)).at_most_one() {
        Ok(Some(pid)) => pid,
        Ok(None) => return Err(Failure::not_executed("no such cluster is up: start one with `ticketcd cluster up`")),
        Err(mut pids) => {
            return Err(Failure::Usage(format!("several clusters are up: use --cluster to choose one of {}", pids.join(", "))));
        }
    };
    match ask(&socket_of(pid), args.action) {
        Ok(Ok(done)) => print(&format!("{done}\n")),
        Ok(Err(reason)) => Err(Failure::NotCarriedOut(reason)),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(Failure::not_executed("the cluster ended before it replied")),
        Err(error) => Err(Failure::NotCarriedOut(format!("the cluster does not respond: {}", io_reason(&error)))),
    }
}

/// The process ids of this user's clusters that are up. Removes sockets that nobody serves.
fn running() -> Vec<u32> {
    let is_served = |pid: &u32| {
        let connected = BlockingStream::connect(socket_of(*pid));
        if connected.as_ref().is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
            // It may be gone already.
            let _ = fs::remove_file(socket_of(*pid));
        }
        connected.is_ok()
    };
    let entries = fs::read_dir(directory()).into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.strip_suffix(".sock")?.parse().ok());
    pids.filter(is_served).sorted().collect()
}

fn socket_of(pid: u32) -> PathBuf {
    directory().join(format!("{pid}.sock"))
}

/// Sends a request and waits for the reply: either what was done, or an error message for the user.
fn ask(socket: &Path, action: Action) -> io::Result<Result<String, String>> {
    let mut stream = BlockingStream::connect(socket)?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    writeln!(stream, "{}", serde_json::to_string(&action)?)?;
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply)?;
    Ok(serde_json::from_str(&reply)?)
}

/// Where the sockets of a user's clusters are.
fn directory() -> PathBuf {
    match std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|directory| directory.is_absolute() && directory.is_dir()) {
        Some(directory) => directory.join("ticketcd"),
        None => std::env::temp_dir().join(format!("ticketcd-clusters-{}", geteuid())),
    }
}

/// The control socket of a cluster. Dropping it removes the socket.
pub(super) struct ControlSocket {
    path: PathBuf,
    _serving: AbortOnDropHandle<()>,
}

impl ControlSocket {
    /// Opens the socket of this process.
    pub(super) fn open(testbed: &Arc<Testbed>) -> io::Result<Self> {
        let directory = directory();
        match DirBuilder::new().mode(0o700).create(&directory) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        // Somebody else may have made it, to be asked in our place.
        let metadata = fs::symlink_metadata(&directory)?;
        if !metadata.is_dir() || metadata.uid() != geteuid().as_raw() || metadata.mode() & 0o077 != 0 {
            return Err(io::Error::new(
                ErrorKind::PermissionDenied,
                format!("{} is not a directory that only you can access; remove it and try again", directory.display()),
            ));
        }
        let path = socket_of(std::process::id());
        // An earlier process of this id may have left one.
        let _ = fs::remove_file(&path);
        let serving = spawn(serve(UnixListener::bind(&path)?, Arc::clone(testbed)));
        Ok(Self { path, _serving: AbortOnDropHandle::new(serving) })
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // The next client removes it otherwise.
        let _ = fs::remove_file(&self.path);
        // It has sockets of other clusters otherwise.
        let _ = self.path.parent().map(fs::remove_dir);
    }
}

async fn serve(listener: UnixListener, testbed: Arc<Testbed>) {
    // A connection that cannot be accepted was closed by its client, or descriptors are short for a moment.
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                spawn(respond(stream, Arc::clone(&testbed)));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Responds to one request. A client that is gone needs no response.
async fn respond(mut stream: UnixStream, testbed: Arc<Testbed>) {
    let mut line = String::new();
    let (reader, mut writer) = stream.split();
    if tokio::io::BufReader::new(reader.take(REQUEST_BYTES_MAX)).read_line(&mut line).await.is_err() {
        return;
    }
    let reply = match serde_json::from_str(&line) {
        Ok(action) => apply(action, &testbed).await.map_err(|error| error.to_string()),
        Err(error) => Err(format!("the request cannot be read: {error}")),
    };
    if let Ok(done) = &reply {
        note(format_args!("from another terminal: {done}"));
    }
    if let Ok(text) = serde_json::to_string(&reply) {
        let _ = writer.write_all(format!("{text}\n").as_bytes()).await;
    }
}

/// Carries out an action, and returns what was done.
async fn apply(action: Action, testbed: &Testbed) -> Result<String, Box<dyn Error + Send + Sync>> {
    let (member, done) = match action {
        Action::Kill(Member { member }) => {
            let member = find(member, testbed).await?;
            testbed.member(member)?.kill().await?;
            (member, "was killed")
        }
        Action::Start(NamedMember { member }) => {
            let member = find(member, testbed).await?;
            testbed.member(member)?.start().await?;
            (member, "was started")
        }
        Action::Pause(Member { member }) => {
            let member = find(member, testbed).await?;
            testbed.member(member)?.pause().await?;
            (member, "is paused")
        }
        Action::Resume(NamedMember { member }) => {
            let member = find(member, testbed).await?;
            testbed.member(member)?.resume().await?;
            (member, "continues")
        }
        Action::Partition(Member { member }) => {
            let member = find(member, testbed).await?;
            for link in isolating(&[member], testbed.size()) {
                testbed.links().set(link, LinkState::of(Flow::Lost));
            }
            (member, "is cut off from the other members")
        }
        Action::Heal => {
            heal(testbed).await?;
            return Ok("every link is open, and every member runs".to_owned());
        }
    };
    Ok(format!("{} {done}", member.name()))
}

/// Opens the links, resumes and starts every member, even if that fails for some of them. Returns when all serve: the user's next command
/// may need them.
async fn heal(testbed: &Testbed) -> Result<(), String> {
    testbed.links().heal_all();
    let mut failures = Vec::new();
    for control in testbed.members().filter_map(|member| testbed.member(member).ok()) {
        let healed = if control.is_running() { control.resume().await } else { control.start().await };
        failures.extend(healed.err().map(|error| error.to_string()));
    }
    if !failures.is_empty() {
        return Err(failures.join("; "));
    }
    testbed.await_healthy(REPLY_TIMEOUT / 2).await.map_err(|error| error.to_string())
}
