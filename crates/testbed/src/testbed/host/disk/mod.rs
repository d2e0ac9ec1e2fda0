//! A member's disk that a fault can make slow, full or broken, or switch off so that it loses what was not synced.
//!
//! etcd sees its data through FUSE: this program serves every request from a directory of its own, unless a fault says otherwise. Members
//! have such a disk only in runs with a fault that needs it, and in runs that record the protocol.
//!
//! The model differs from Linux in two known ways:
//!
//! - A failing disk rejects writes at once, and a later sync saves what a failed one did not. Linux accepts buffered writes, fails the sync
//!   and marks the pages clean: they stay readable, but never reach the disk. So no run shows data that is lost after a failed sync.
//! - [`NameOrder::Journaled`] models ext4. XFS can keep a rename that this mode loses, so a finding in it holds for ext4 only.

mod cache;
mod contents;
mod directories;
mod files;
pub(crate) mod steps;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use fuser::{BackgroundSession, Config, MountOption};
use nix::errno::Errno;
use parking_lot::{Condvar, Mutex, MutexGuard};
use rand::Rng;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::cleaner::temporary_directory;
use ticketcd_base::platform;
use ticketcd_history::MemberIndex;
use tokio::sync::oneshot;

use crate::protocol::trigger::{Moment, TriggerEvent, Triggers};
use crate::protocol::{Observer, StorageTap, WalTap};
use cache::{Cache, Power};
use files::{Files, Names};
use steps::{Action, Role, Step, StepFilter, Trace};

/// The kernel's interface to programs that serve files.
const FUSE_DEVICE: &str = "/dev/fuse";

/// Requests that are served at the same time: etcd syncs its log and its database while it reads.
const THREADS: usize = 8;

/// A file's blocks are counted in units of this size, whatever their own is.
const BLOCK_BYTES: u64 = 512;

/// How long a member waits before a step for its crash, and how often it looks whether that has come.
const STOP_MAX: Duration = Duration::from_secs(10);
const STOP_INTERVAL: Duration = Duration::from_millis(1);

/// What a fault makes of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskState {
    /// How much longer each sync takes.
    pub sync_delay: Duration,
    /// How much longer each sync of the database takes.
    pub database_sync_delay: Duration,
    pub refusal: Refusal,
}

/// Which writes fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    #[default]
    None,
    /// Those to the copy that a defragmentation makes.
    NearlyFull,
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

/// The file system model, which determines when file creations, renames and removals become durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NameOrder {
    /// Like ext4: after a sync of the directory, or any later sync that writes metadata such as a new length or block.
    #[default]
    Journaled,
    /// The POSIX minimum for renames and removals: only after a sync of a directory. ext4 and XFS lose less than this.
    Unordered,
}

/// What a power cut took from a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Of what was written.
    pub bytes: u64,
    /// Creations, renames and removals.
    pub name_changes: usize,
}

/// What the sync of a file covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncScope {
    /// `fdatasync`
    Data,
    /// `fsync`
    All,
}

/// A member's disk. It is unmounted when it is dropped.
///
/// This process must not use the mount. If it were killed while it served its own request, the asking thread would wait for good, and
/// neither the process nor the mount would go away. It works on the storage instead.
#[derive(Debug)]
pub struct Disk {
    storage: PathBuf,
    shared: Arc<Shared>,
    session: Mutex<Option<BackgroundSession>>,
}

#[derive(Debug)]
struct Shared {
    /// What each fault in force makes of it.
    demands: Mutex<BTreeMap<u32, DiskState>>,
    /// Locked before `names`.
    cache: Mutex<Cache>,
    power_changed: Condvar,
    names: Mutex<Names>,
    counts: Mutex<DiskCounts>,
    /// Set where the protocol is recorded.
    observed: OnceLock<Observed>,
    /// Set while the steps of an operation are traced.
    trace: Mutex<Option<Trace>>,
    /// How often its user was killed, and how often it was sent any signal.
    kills: AtomicU32,
    signals: AtomicU32,
}

#[derive(Debug)]
struct Observed {
    member: MemberIndex,
    wal: WalTap,
    storage: StorageTap,
    triggers: Triggers,
}

/// ticketcd's own program, which removes the trial mount of [`is_possible`] if this process is killed. Other programs leave it unset.
pub static SUPERVISOR: OnceLock<PathBuf> = OnceLock::new();

/// Whether members can have such disks on this machine. Only a mount shows it: a security profile may forbid what permissions allow.
pub fn is_possible() -> bool {
    static IS_POSSIBLE: LazyLock<bool> = LazyLock::new(|| {
        if !platform::current().is_linux() || OpenOptions::new().read(true).write(true).open(FUSE_DEVICE).is_err() {
            return false;
        }
        // Without a temporary directory no member starts, and that error names the cause.
        let Ok((directory, _cleaner)) = temporary_directory("ticketcd-fuse-", SUPERVISOR.get().map(PathBuf::as_path)) else { return true };
        try_mount(&directory).inspect_err(|error| tracing::debug!("FUSE is not available: {error}")).is_ok()
    });
    *IS_POSSIBLE
}

/// Mounting includes the handshake with the kernel, so the trial needs no request.
fn try_mount(directory: &Path) -> io::Result<()> {
    Disk::mount(&directory.join("data"), &directory.join("storage")).map(drop)
}

impl Disk {
    /// Puts a disk at `path`, with what is there already. Its content is kept in `storage`, and removed files in a directory beside it.
    pub fn mount(path: &Path, storage: &Path) -> io::Result<Self> {
        if path.exists() {
            fs::rename(path, storage)?;
        }
        let removed = storage.with_extension("removed");
        for directory in [storage, &removed, path] {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        }
        let shared = Arc::new(Shared {
            demands: Mutex::default(),
            cache: Mutex::new(Cache::new(removed)),
            power_changed: Condvar::new(),
            names: Mutex::default(),
            counts: Mutex::default(),
            observed: OnceLock::new(),
            trace: Mutex::default(),
            kills: AtomicU32::new(0),
            signals: AtomicU32::new(0),
        });
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("ticketcd".to_owned()), MountOption::NoAtime];
        config.n_threads = Some(THREADS);
        let session = fuser::spawn_mount(Files::new(storage, &shared), path, &config)?;
        Ok(Self { storage: storage.to_owned(), shared, session: Mutex::new(Some(session)) })
    }

    /// The directory that holds its content. Neither faults nor observers see what is done there.
    pub(crate) fn storage(&self) -> &Path {
        &self.storage
    }

    /// Reports this member's WAL and file operations to an observer from now on. A second one is ignored.
    pub(crate) fn report_to(&self, observer: &Observer, member: MemberIndex) {
        self.shared.observed.get_or_init(|| Observed {
            member,
            wal: WalTap::new(member, observer.clone()),
            storage: StorageTap::new(member, observer.clone()),
            triggers: observer.triggers.clone(),
        });
    }

    /// Begins to note the steps of an operation. If the member comes to the step `stop`, it waits there to be killed, and the receiver
    /// gets a message.
    pub(crate) fn trace(&self, filter: StepFilter, stop: Option<Step>) -> oneshot::Receiver<()> {
        let (stopped, has_stopped) = oneshot::channel();
        *self.shared.trace.lock() = Some(Trace::new(filter, stop.map(|step| (step, stopped))));
        has_stopped
    }

    /// The steps since the last trace began.
    pub(crate) fn steps(&self) -> Vec<Step> {
        self.shared.trace.lock().as_ref().map(|trace| trace.steps.clone()).unwrap_or_default()
    }

    pub(crate) fn end_trace(&self) {
        *self.shared.trace.lock() = None;
    }

    /// Demands a state for a fault. The disk has the worst that any fault demands.
    pub fn demand(&self, fault: u32, state: DiskState) {
        self.shared.demands.lock().insert(fault, state);
    }

    pub fn withdraw(&self, fault: u32) {
        self.shared.demands.lock().remove(&fault);
    }

    pub fn counts(&self) -> DiskCounts {
        *self.shared.counts.lock()
    }

    /// Makes everything durable that was written so far, as the kernel does by itself after a while.
    pub fn write_back(&self) {
        self.shared.cache.lock().write_back();
    }

    /// Turns it into an empty disk, and no power loss takes that back. Nothing may use the disk.
    pub fn wipe(&self) -> io::Result<()> {
        self.write_back();
        self.shared.names.lock().forget();
        fs::remove_dir_all(&self.storage)?;
        DirBuilder::new().mode(0o700).create(&self.storage)
    }

    /// From now on no sync completes, not even one that has begun.
    pub fn switch_off(&self) {
        self.shared.switch(Power::On, Power::Off);
    }

    /// Its user was sent SIGKILL. If it is off, the syncs that hang fail now, so that the process can end.
    pub fn user_killed(&self) {
        self.shared.kills.fetch_add(1, Ordering::SeqCst);
        self.user_signalled();
        self.shared.switch(Power::Off, Power::OffAndKilled);
    }

    /// Its user was sent a signal. That ends the holds of triggers, because a process that waits for its disk can neither stop nor end.
    pub(crate) fn user_signalled(&self) {
        self.shared.signals.fetch_add(1, Ordering::SeqCst);
    }

    pub fn switch_on(&self) {
        self.shared.cache.lock().power = Power::On;
        self.shared.power_changed.notify_all();
    }

    /// Takes back all that was not synced, or a random part of it, as a power cut does. Nothing may use the disk.
    pub fn lose_unsynced(&self, order: NameOrder, loses_all: bool, random: &mut impl Rng) -> io::Result<Loss> {
        let loss = self.shared.cache.lock().lose(order, loses_all, random);
        // A name may belong to another file now.
        self.shared.names.lock().forget();
        loss
    }

    /// Unmounts it. Nothing may use it any more.
    pub fn unmount(&self) {
        self.user_killed();
        // Dropping a session ends it.
        drop(self.session.lock().take());
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.unmount();
    }
}

impl Shared {
    fn state(&self) -> DiskState {
        self.demands.lock().values().fold(DiskState::default(), |one, other| DiskState {
            sync_delay: one.sync_delay.max(other.sync_delay),
            database_sync_delay: one.database_sync_delay.max(other.database_sync_delay),
            refusal: one.refusal.max(other.refusal),
        })
    }

    /// Notes a file operation if steps are traced, and keeps it from being executed if the member is to crash before it.
    ///
    /// # Errors
    /// When the member was killed meanwhile.
    fn step(&self, action: Action, role: Option<Role>, written: &[u8]) -> io::Result<()> {
        let kills = self.kills.load(Ordering::SeqCst);
        let must_stop = self.trace.lock().as_mut().zip(role).is_some_and(|(trace, role)| trace.note(action, role, written));
        let began = Instant::now();
        while must_stop && began.elapsed() < STOP_MAX {
            if self.kills.load(Ordering::SeqCst) != kills {
                return Err(Errno::EIO.into());
            }
            std::thread::sleep(STOP_INTERVAL);
        }
        Ok(())
    }

    /// Executes an operation, and holds it before or after that for the faults that it triggers.
    ///
    /// # Errors
    /// Those of the operation. It is not executed if the member was killed while it was held.
    fn triggering(&self, event: Option<TriggerEvent>, operation: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let Some((event, Observed { member, triggers, .. })) = event.zip(self.observed.get()) else { return operation() };
        let kills = self.kills.load(Ordering::SeqCst);
        let signals = self.signals.load(Ordering::SeqCst);
        let hold = |moment| triggers.pass(*member, &event, moment).block(|| self.signals.load(Ordering::SeqCst) != signals);
        hold(Moment::Before);
        if self.kills.load(Ordering::SeqCst) != kills {
            return Err(Errno::EIO.into());
        }
        operation()?;
        hold(Moment::After);
        Ok(())
    }

    /// Whether so much of a file may be written.
    fn check_write(&self, file: &File, role: Option<Role>, end: u64) -> io::Result<()> {
        let errno = match self.state().refusal {
            Refusal::Failing => Errno::EIO,
            Refusal::Full if end > file.metadata()?.blocks() * BLOCK_BYTES => Errno::ENOSPC,
            Refusal::NearlyFull if role == Some(Role::NewDatabase) => Errno::ENOSPC,
            Refusal::None | Refusal::NearlyFull | Refusal::Full => return Ok(()),
        };
        self.counts.lock().refused_writes += 1;
        Err(errno.into())
    }

    fn switch(&self, from: Power, to: Power) {
        let mut cache = self.cache.lock();
        if cache.power == from {
            cache.power = to;
            self.power_changed.notify_all();
        }
    }

    /// Waits as long as a sync takes longer now, and while the disk is off. Returns the cache, in which the sync may count.
    fn complete_sync(&self, role: Option<Role>) -> io::Result<MutexGuard<'_, Cache>> {
        let DiskState { sync_delay, database_sync_delay, refusal } = self.state();
        let sync_delay = if role == Some(Role::Database) { sync_delay.max(database_sync_delay) } else { sync_delay };
        self.counts.lock().delayed_syncs += u64::from(!sync_delay.is_zero());
        let mut cache = self.cache.lock();
        self.power_changed.wait_while_for(&mut cache, |cache| cache.power != Power::OffAndKilled, sync_delay);
        self.power_changed.wait_while(&mut cache, |cache| cache.power == Power::Off);
        if cache.power == Power::OffAndKilled {
            return Err(Errno::EIO.into());
        }
        if refusal == Refusal::Failing {
            self.counts.lock().refused_writes += 1;
            return Err(Errno::EIO.into());
        }
        Ok(cache)
    }
}
