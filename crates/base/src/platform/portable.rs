//! Any Unix, macOS in particular: processes come from `ps`, their sockets from `lsof`, and memory from `getrusage`.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Child, Command};

use itertools::Itertools as _;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::Signal;

use super::{Platform, Process};

/// The unit of `ru_maxrss`.
const RESIDENT_UNIT_BYTES: u64 = if cfg!(target_os = "macos") { 1 } else { 1024 };

pub(super) struct Portable;

impl Platform for Portable {
    fn this_program(&self) -> PathBuf {
        // As a last resort the name is looked up in the PATH.
        std::env::current_exe().unwrap_or_else(|_| "ticketcd".into())
    }

    /// It reaps the child. Its id is not reused as long as its process group has a member.
    fn await_exit(&self, child: &mut Child) -> io::Result<Option<Signal>> {
        Ok(child.wait()?.signal().and_then(|signal| Signal::try_from(signal).ok()))
    }

    fn processes(&self) -> Vec<Process> {
        ps(&["-A"])
    }

    fn process(&self, pid: u32) -> Option<Process> {
        ps(&["-p", &pid.to_string()]).pop()
    }

    fn resident_bytes(&self) -> Option<u64> {
        let peak = getrusage(UsageWho::RUSAGE_SELF).ok()?.max_rss();
        u64::try_from(peak).ok()?.checked_mul(RESIDENT_UNIT_BYTES)
    }

    fn available_bytes(&self) -> Option<u64> {
        super::memory_bytes()
    }

    fn dialing_process(&self, dialer: SocketAddr, own: SocketAddr) -> Option<u32> {
        // Numeric addresses, no call that can block on a file system, and one field a line: process, parent, name.
        let listing = Command::new("lsof").args(["-nPbw", "-FpRn", &format!("-iTCP:{}", dialer.port())]).output().ok()?.stdout;
        socket_owner(&String::from_utf8_lossy(&listing), &format!("{dialer}->{own}"))
    }
}

/// The process in a listing of `lsof` that has the socket with this name, and has not inherited it from its parent.
fn socket_owner(listing: &str, socket: &str) -> Option<u32> {
    let mut parents = BTreeMap::new();
    let mut process = None;
    let mut parent = None;
    for line in listing.lines() {
        match line.split_at_checked(1) {
            Some(("p", id)) => process = id.parse::<u32>().ok(),
            Some(("R", id)) => parent = id.parse::<u32>().ok(),
            Some(("n", name)) if name == socket => drop(parents.insert(process?, parent?)),
            _ => {}
        }
    }
    parents.iter().filter(|(_, parent)| !parents.contains_key(parent)).map(|(process, _)| *process).exactly_one().ok()
}

fn ps(selection: &[&str]) -> Vec<Process> {
    let mut command = Command::new("/bin/ps");
    command.args(selection).env_clear();
    // One column for each flag: on BSD everything after the first `=` is a heading.
    for column in ["pid=", "ppid=", "pgid=", "stat=", "lstart="] {
        command.args(["-o", column]);
    }
    let listing = command.output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&listing).lines().filter_map(parse).collect()
}

fn parse(line: &str) -> Option<Process> {
    let mut fields = line.split_whitespace();
    let pid = fields.next()?.parse().ok()?;
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    let state = fields.next()?.chars().next()?;
    // Start times are only compared for equality.
    let started = BuildHasherDefault::<DefaultHasher>::default().hash_one(fields.collect::<Vec<_>>());
    Some(Process { pid, parent, group, state, started })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_id_is_another_process() {
        let first = parse("  812     1   812 Ss+  Sat Dec  5 08:20:53 2026    ").unwrap();
        assert_eq!((first.pid, first.parent, first.group, first.state), (812, 1, 812, 'S'));
        assert_eq!(parse("812 1 812 T Sat Dec 5 08:20:53 2026").unwrap().started, first.started);
        assert_ne!(parse("812 1 812 S Sat Dec 5 08:20:54 2026").unwrap().started, first.started);
        assert_eq!(parse("ps: illegal option"), None);
    }

    #[test]
    fn a_socket_belongs_to_the_process_that_did_not_inherit_it() {
        let socket = "127.0.0.1:5000->127.0.0.1:2379";
        let listener = "p7\nR1\nf9\nn127.0.0.1:2379->127.0.0.1:5000\n";
        let holder = |process: u32, parent: u32| format!("p{process}\nR{parent}\nf3\nn{socket}\n");
        assert_eq!(socket_owner(&format!("{listener}{}", holder(20, 7)), socket), Some(20));
        assert_eq!(socket_owner(&(holder(10, 20) + &holder(20, 7)), socket), Some(20));
        assert_eq!(socket_owner(&(holder(10, 7) + &holder(20, 7)), socket), None, "either may use it");
        assert_eq!(socket_owner(listener, socket), None);
    }

    #[test]
    #[ignore = "needs /bin/ps"]
    fn a_child_is_listed_until_it_is_reaped() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let listed = Portable.processes().into_iter().find(|process| process.pid == child.id());
        let alone = Portable.process(child.id());
        child.kill().unwrap();
        assert_eq!(Portable.await_exit(&mut child).unwrap(), Some(Signal::SIGKILL));
        assert_eq!(child.wait().unwrap().signal(), Some(9));
        assert_eq!(listed.unwrap().parent, std::process::id());
        assert_eq!(listed.unwrap().started, alone.unwrap().started);
        assert_eq!(Portable.process(child.id()), None);
    }
}
