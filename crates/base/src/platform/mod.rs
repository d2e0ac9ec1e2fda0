//! The operating system. Everything that only Linux has is behind [`Platform`]; the rest of the program is POSIX.

#[cfg(target_os = "linux")]
mod linux;
mod portable;

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use nix::libc;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::Signal;
use nix::sys::time::TimeValLike as _;
use nix::sys::utsname::uname;
use nix::unistd::geteuid;

/// With the value `portable`, Linux is used like any other Unix. Tests run the code path of macOS this way.
pub const VARIABLE: &str = "TICKETCD_PLATFORM";

/// The running program on Linux, also after a build or an update has replaced its file. [`Platform::this_program`] works everywhere.
pub const THIS_PROGRAM: &str = "/proc/self/exe";

/// The platform of this process.
pub fn current() -> &'static dyn Platform {
    #[cfg(target_os = "linux")]
    {
        static IS_PORTABLE: std::sync::LazyLock<bool> =
            std::sync::LazyLock::new(|| std::env::var_os(VARIABLE).is_some_and(|value| value == "portable"));
        if !*IS_PORTABLE {
            return &linux::Linux;
        }
    }
    &portable::Portable
}

/// The owner of the socket at the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialingUser {
    Id(u32),
    /// The program has closed its socket already, and the kernel has forgotten whose it was.
    Gone,
    /// The connection comes from elsewhere, or the kernel does not show it.
    Unknown,
}

/// What differs between operating systems. A provided method is what a system without the feature does.
pub trait Platform: Sync {
    /// Whether FUSE disks, containers on a bridge of this machine and [`Self::path_of`] are available.
    fn is_linux(&self) -> bool {
        false
    }

    /// A path that executes this program again.
    fn this_program(&self) -> PathBuf;

    /// Gives a process that was started as [`Self::this_program`] its name in `ps` and `top`.
    fn restore_process_name(&self) {}

    /// Makes this process the parent of every descendant that loses its own.
    fn adopt_orphans(&self) -> io::Result<()> {
        Ok(())
    }

    /// Has the kernel kill this process when its parent dies, also after an `exec`.
    fn die_with_parent(&self) -> io::Result<()> {
        Ok(())
    }

    /// Enables transparent huge pages again. Our allocator disables them, and child processes inherit that.
    fn allow_huge_pages(&self) -> io::Result<()> {
        Ok(())
    }

    /// Waits until a child has exited, and returns the signal that ended it, if one did. [`Child::wait`] still returns its status.
    fn await_exit(&self, child: &mut Child) -> io::Result<Option<Signal>>;

    /// All processes, including zombies.
    fn processes(&self) -> Vec<Process>;

    fn process(&self, pid: u32) -> Option<Process>;

    /// Identifies the boot and the namespace in which process ids are valid.
    fn pid_namespace(&self) -> String {
        String::new()
    }

    /// The files that are mapped into this process: the program, its loader and its shared libraries.
    fn mapped_files(&self) -> io::Result<Vec<PathBuf>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The time of all CPUs since the boot.
    fn cpu_times(&self) -> Option<CpuTimes> {
        None
    }

    /// The CPU time of the calling thread, in microseconds.
    fn thread_cpu_us(&self) -> Option<u64> {
        None
    }

    /// The resident memory of this process, or its peak where only that is known.
    fn resident_bytes(&self) -> Option<u64>;

    /// How much more memory this process can get, or all of the machine's memory where only that is known.
    fn available_bytes(&self) -> Option<u64>;

    /// Who has dialled a loopback connection.
    fn dialing_user(&self, _dialer: SocketAddr, _own: SocketAddr) -> DialingUser {
        DialingUser::Unknown
    }

    /// Whether the dialer of a loopback connection is known to be another user.
    fn is_other_user(&self, dialer: SocketAddr, own: SocketAddr) -> bool {
        matches!(self.dialing_user(dialer, own), DialingUser::Id(id) if id != geteuid().as_raw())
    }

    /// The process that dialled a loopback connection, if it can be found. Its children may have inherited the socket.
    fn dialing_process(&self, dialer: SocketAddr, own: SocketAddr) -> Option<u32>;

    /// A short path of an open file or directory, which need not have a name any more. Child processes can open it too.
    fn path_of(&self, _file: &File) -> Option<PathBuf> {
        None
    }

    /// Has the kernel close a TCP connection whose sent data stays unacknowledged for this long (`TCP_USER_TIMEOUT`).
    fn set_tcp_user_timeout(&self, _socket: BorrowedFd<'_>, _timeout: Duration) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// `fallocate`
    fn allocate(&self, _file: &File, _mode: i32, _offset: u64, _length: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Detaches the FUSE mounts below a directory. Returns those that remain.
    fn unmount_below(&self, _directory: &Path) -> Vec<PathBuf> {
        Vec::new()
    }
}

/// A process at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Process {
    pub pid: u32,
    pub parent: u32,
    pub group: u32,
    /// As in `ps`: `T` is stopped, `Z` and `X` have exited.
    pub state: char,
    /// Stands for its start time. With the id it identifies one process, even when ids are reused.
    pub started: u64,
}

impl Process {
    /// Whether it runs or is stopped: a zombie has exited.
    pub fn is_alive(&self) -> bool {
        !matches!(self.state, 'Z' | 'X' | 'x')
    }

    /// Whether the same process is still alive.
    pub fn still_runs(&self) -> bool {
        current().process(self.pid).is_some_and(|now| now.started == self.started && now.is_alive())
    }

    /// Sends it a signal, if it is still alive.
    pub fn signal(&self, signal: Signal) {
        if self.still_runs() {
            send(self.pid, signal);
        }
    }
}

/// Sends a signal to a process; `false` when there is none.
pub fn send(pid: u32, signal: Signal) -> bool {
    i32::try_from(pid).is_ok_and(|pid| nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), signal).is_ok())
}

/// Time that a hypervisor took away counts as busy: it was not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuTimes {
    pub busy_us: u64,
    pub idle_us: u64,
}

/// How a workload's child processes are supervised.
#[derive(Clone, Copy, Debug)]
pub struct Supervision<'a> {
    /// The path of this program, which is started as a supervisor and ends the processes if the run is killed.
    pub supervisor: &'a std::path::Path,
    /// The file that their standard error goes to.
    pub log: &'a std::path::Path,
}

/// The kernel and its release: `Linux 6.1.0`.
pub fn system_name() -> Option<String> {
    let names = uname().ok()?;
    Some(format!("{} {}", names.sysname().display(), names.release().display()))
}

/// The physical memory of this machine.
pub fn memory_bytes() -> Option<u64> {
    // SAFETY: `sysconf` takes no pointer. `nix` does not offer these names on macOS.
    let value_of = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    value_of(libc::_SC_PHYS_PAGES)?.checked_mul(value_of(libc::_SC_PAGESIZE)?)
}

/// The space that is left for ordinary users on the file system that holds `path`.
pub fn free_disk_bytes(path: &Path) -> io::Result<u64> {
    let disk = nix::sys::statvfs::statvfs(path)?;
    #[allow(clippy::useless_conversion, reason = "it has 32 bits on macOS")]
    let blocks = u64::from(disk.blocks_available());
    // A file system without a size, such as ramfs, reports no blocks at all.
    Ok(if disk.blocks() == 0 { u64::MAX } else { blocks.saturating_mul(disk.fragment_size()) })
}

/// The user and system time of this process so far, microseconds.
pub fn own_cpu_us() -> Option<u64> {
    cpu_us(UsageWho::RUSAGE_SELF)
}

fn cpu_us(who: UsageWho) -> Option<u64> {
    let usage = getrusage(who).ok()?;
    u64::try_from((usage.user_time() + usage.system_time()).num_microseconds()).ok()
}
