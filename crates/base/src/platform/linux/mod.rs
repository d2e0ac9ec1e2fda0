//! Linux: `prctl`, `/proc`, control groups and mounts.

mod cgroup;
mod proc;
mod sock_diag;
mod sockets;

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use itertools::Itertools as _;
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MntFlags, umount2};
use nix::sys::prctl;
use nix::sys::resource::UsageWho;
use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use socket2::SockRef;

use super::{CpuTimes, DialingUser, Platform, Process, THIS_PROGRAM};

/// What unmounts FUSE for users who may not do it themselves.
const MOUNT_HELPERS: [&str; 2] = ["fusermount3", "fusermount"];

pub(super) struct Linux;

impl Platform for Linux {
    fn is_linux(&self) -> bool {
        true
    }

    fn this_program(&self) -> PathBuf {
        THIS_PROGRAM.into()
    }

    fn restore_process_name(&self) {
        // Without it the process is called `exe`, which harms nothing.
        let _ = prctl::set_name(c"ticketcd");
    }

    fn adopt_orphans(&self) -> io::Result<()> {
        Ok(prctl::set_child_subreaper(true)?)
    }

    fn die_with_parent(&self) -> io::Result<()> {
        Ok(prctl::set_pdeathsig(Signal::SIGKILL)?)
    }

    fn allow_huge_pages(&self) -> io::Result<()> {
        Ok(prctl::set_thp_disable(false)?)
    }

    /// It leaves the child unreaped, so that nothing else gets its id and with that the id of its group. Adopted processes that exit
    /// in the meantime are reaped.
    fn await_exit(&self, child: &mut Child) -> io::Result<Option<Signal>> {
        loop {
            match waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) {
                Ok(WaitStatus::Exited(pid, _)) if u32::try_from(pid.as_raw()) == Ok(child.id()) => return Ok(None),
                Ok(WaitStatus::Signaled(pid, signal, _)) if u32::try_from(pid.as_raw()) == Ok(child.id()) => return Ok(Some(signal)),
                Ok(WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, ..)) => {
                    // It is there to be reaped, and nobody else does.
                    let _ = waitpid(pid, Some(WaitPidFlag::WNOHANG));
                }
                Ok(_) | Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn processes(&self) -> Vec<Process> {
        proc::pids().filter_map(|pid| self.process(pid)).collect()
    }

    fn process(&self, pid: u32) -> Option<Process> {
        proc::process(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    fn pid_namespace(&self) -> String {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let namespace = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
        format!("{}/{}", boot.trim(), namespace.display())
    }

    fn mapped_files(&self) -> io::Result<Vec<PathBuf>> {
        let maps = fs::read_to_string("/proc/self/maps")?;
        Ok(maps.lines().filter_map(|line| line.find('/').map(|start| PathBuf::from(&line[start..]))).unique().collect())
    }

    fn cpu_times(&self) -> Option<CpuTimes> {
        proc::cpu_times(&fs::read_to_string("/proc/stat").ok()?)
    }

    fn thread_cpu_us(&self) -> Option<u64> {
        super::cpu_us(UsageWho::RUSAGE_THREAD)
    }

    fn resident_bytes(&self) -> Option<u64> {
        proc::bytes_of("VmRSS:", &fs::read_to_string("/proc/self/status").ok()?)
    }

    fn available_bytes(&self) -> Option<u64> {
        let of_machine = proc::bytes_of("MemAvailable:", &fs::read_to_string("/proc/meminfo").ok()?)?;
        let of_group = cgroup::available_bytes(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/self/cgroup").unwrap_or_default());
        Some(of_machine.min(of_group.unwrap_or(u64::MAX)))
    }

    fn dialing_user(&self, dialer: SocketAddr, own: SocketAddr) -> DialingUser {
        sockets::dialing_user(dialer, own)
    }

    fn dialing_process(&self, dialer: SocketAddr, own: SocketAddr) -> Option<u32> {
        sockets::dialing_process(dialer, own)
    }

    fn path_of(&self, file: &File) -> Option<PathBuf> {
        // Our own id is of no use where /proc is that of another namespace.
        let this_process = fs::read_link("/proc/self").ok()?;
        Some(Path::new("/proc").join(this_process).join("fd").join(file.as_raw_fd().to_string()))
    }

    fn set_tcp_user_timeout(&self, socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
        SockRef::from(&socket).set_tcp_user_timeout(Some(timeout))
    }

    fn allocate(&self, file: &File, mode: i32, offset: u64, length: u64) -> io::Result<()> {
        let size = |bytes| i64::try_from(bytes).map_err(io::Error::other);
        Ok(fallocate(file, FallocateFlags::from_bits_retain(mode), size(offset)?, size(length)?)?)
    }

    fn unmount_below(&self, directory: &Path) -> Vec<PathBuf> {
        // The kernel's list escapes spaces.
        let list = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let mounts = list.lines().filter_map(|line| line.split(' ').nth(1)).map(|path| PathBuf::from(path.replace("\\040", " ")));
        mounts.filter(|mount| mount.starts_with(directory) && !detach(mount)).collect()
    }
}

fn detach(mount: &Path) -> bool {
    let unmounts = |helper| Command::new(helper).args(["-u", "-z"]).arg(mount).output().is_ok_and(|output| output.status.success());
    umount2(mount, MntFlags::MNT_DETACH).is_ok() || MOUNT_HELPERS.into_iter().any(unmounts)
}
