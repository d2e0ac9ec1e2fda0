//! A member's disk that a fault can make slow, full or broken, and that can lose what was never synced.
//!
//! etcd sees its data through FUSE: this program answers every request from a directory of its own, unless a fault says otherwise. Members
//! have such a disk only in runs with a fault that needs it.

mod files;
mod unsynced;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fuser::{BackgroundSession, Config, MountOption};
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};

use crate::testbed::lock;
use files::Files;
use unsynced::Unsynced;

/// The kernel's interface to programs that serve files.
const FUSE_DEVICE: &str = "/dev/fuse";

/// What mounts for users who may not do it themselves, and what unmounts for them.
const MOUNT_HELPERS: [&str; 2] = ["fusermount3", "fusermount"];

/// The bit of the capability to mount, `CAP_SYS_ADMIN`, in the sets that `/proc` shows.
const MAY_MOUNT: u64 = 1 << 21;

/// Requests that are served at the same time: etcd syncs its log and its database while it reads.
const THREADS: usize = 8;

/// A file's blocks are counted in units of this size, whatever their own is.
const BLOCK_BYTES: u64 = 512;

/// What a fault makes of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskState {
    /// How much longer each sync takes.
    pub sync_delay: Duration,
    pub refusal: Refusal,
}

/// Which writes fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    #[default]
    None,
    /// Those that need more room.
    Full,
    /// All of them, and every sync.
    Failing,
}

/// What happened on a disk so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCounts {
    pub delayed_syncs: u64,
    pub refused_writes: u64,
}

/// A member's disk. It is unmounted when it is dropped.
#[derive(Debug)]
pub struct Disk {
    shared: Arc<Shared>,
    session: Mutex<Option<BackgroundSession>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// What each fault in force makes of it.
    demands: Mutex<BTreeMap<u32, DiskState>>,
    unsynced: Mutex<Unsynced>,
    counts: Mutex<DiskCounts>,
}

/// Whether members can have such disks on this machine.
pub fn is_possible() -> bool {
    let may_mount = || {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let effective = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
        effective.is_some_and(|capabilities| capabilities & MAY_MOUNT != 0)
    };
    let has_helper = || {
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&path).any(|directory| MOUNT_HELPERS.iter().any(|helper| directory.join(helper).exists()))
    };
    OpenOptions::new().read(true).write(true).open(FUSE_DEVICE).is_ok() && (may_mount() || has_helper())
}

impl Disk {
    /// Puts a disk at `path`, with what is there already. Its content is kept in `storage`.
    pub fn mount(path: &Path, storage: &Path) -> io::Result<Self> {
        if path.exists() {
            fs::rename(path, storage)?;
        }
        for directory in [storage, path] {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        }
        let shared = Arc::new(Shared::default());
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("ticketcd".to_owned()), MountOption::NoAtime];
        config.n_threads = Some(THREADS);
        let session = fuser::spawn_mount(Files::new(storage, &shared), path, &config)?;
        Ok(Self { shared, session: Mutex::new(Some(session)) })
    }

    /// Demands a state for a fault. The disk has the worst that any fault demands.
    pub fn demand(&self, fault: u32, state: DiskState) {
        lock(&self.shared.demands).insert(fault, state);
    }

    pub fn withdraw(&self, fault: u32) {
        lock(&self.shared.demands).remove(&fault);
    }

    pub fn counts(&self) -> DiskCounts {
        *lock(&self.shared.counts)
    }

    /// Takes back everything that was not synced, as a power failure does; returns how many bytes that were. Nothing may use the disk.
    pub fn lose_unsynced(&self) -> io::Result<u64> {
        lock(&self.shared.unsynced).lose()
    }

    /// Unmounts it. Nothing may use it any more.
    pub fn unmount(&self) {
        // Dropping a session ends it.
        drop(lock(&self.session).take());
    }
}

impl Shared {
    fn state(&self) -> DiskState {
        lock(&self.demands).values().fold(DiskState::default(), |one, other| DiskState {
            sync_delay: one.sync_delay.max(other.sync_delay),
            refusal: one.refusal.max(other.refusal),
        })
    }

    /// Whether so much of a file may be written.
    fn check_write(&self, file: &File, end: u64) -> io::Result<()> {
        let errno = match self.state().refusal {
            Refusal::Failing => Errno::EIO,
            Refusal::Full if end > file.metadata()?.blocks() * BLOCK_BYTES => Errno::ENOSPC,
            Refusal::None | Refusal::Full => return Ok(()),
        };
        lock(&self.counts).refused_writes += 1;
        Err(errno.into())
    }

    /// Waits as long as a sync takes longer now.
    fn wait_for_sync(&self) -> io::Result<()> {
        let DiskState { sync_delay, refusal } = self.state();
        if !sync_delay.is_zero() {
            lock(&self.counts).delayed_syncs += 1;
            std::thread::sleep(sync_delay);
        }
        if refusal == Refusal::Failing {
            lock(&self.counts).refused_writes += 1;
            return Err(Errno::EIO.into());
        }
        Ok(())
    }
}

/// Unmounts the disks below a directory that a harness has left behind.
pub(super) fn unmount_below(directory: &Path) {
    // The kernel's list escapes spaces.
    let list = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mounts = list.lines().filter_map(|line| line.split(' ').nth(1)).map(|path| PathBuf::from(path.replace("\\040", " ")));
    for mount in mounts.filter(|mount| mount.starts_with(directory)) {
        let unmounts = |helper| Command::new(helper).args(["-u", "-z"]).arg(&mount).output().is_ok_and(|output| output.status.success());
        if umount2(&mount, MntFlags::MNT_DETACH).is_err() && !MOUNT_HELPERS.into_iter().any(unmounts) {
            tracing::debug!("{} stays mounted", mount.display());
        }
    }
}
