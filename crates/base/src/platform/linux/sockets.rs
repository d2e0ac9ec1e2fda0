//! Whose a connection of this machine is, as the kernel shows it.
//!
//! The ports of the proxies are open to every user of the machine, and the members behind them have no authentication. The kernel
//! shows the user of each socket of the machine in `/proc/net/tcp`, and with it of the other end of a connection over the loopback.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use nix::unistd::geteuid;

use crate::platform::Platform as _;

/// A table of sockets is read a page at a time, and can skip a socket if others close meanwhile.
const TABLE_READS_MAX: usize = 3;

/// The last processes that have dialled, with the files that they had open then. A program that times out opens many connections at once,
/// and a search of `/proc` for each of them would take so long that it timed out again.
static DIALERS: Mutex<Vec<(u32, HashSet<PathBuf>)>> = Mutex::new(Vec::new());
const DIALERS_MAX: usize = 16;

/// Whether the other end of a connection over the loopback is a socket of another user. A connection from elsewhere, one that is closed
/// already, and one that the kernel does not show are not known to be.
pub(super) fn is_foreign(dialer: SocketAddr, own: SocketAddr) -> bool {
    // The proxies listen on addresses of IPv4.
    let (IpAddr::V4(from), IpAddr::V4(to)) = (dialer.ip(), own.ip()) else { return false };
    if !from.is_loopback() {
        return false;
    }
    let local = (from, dialer.port());
    let remote = (to, own.port());
    let in_table = || owner(&fs::read_to_string("/proc/net/tcp").ok()?, local, remote);
    super::sock_diag::owner(local, remote).or_else(in_table).is_some_and(|owner| owner != geteuid().as_raw())
}

/// The process at the other end of a connection over the loopback.
pub(super) fn dialing_process(dialer: SocketAddr, own: SocketAddr) -> Option<u32> {
    let inode = (0..TABLE_READS_MAX).find_map(|_| inode(dialer, own))?;
    let socket = PathBuf::from(format!("socket:[{inode}]"));
    let mut dialers = DIALERS.lock().unwrap_or_else(PoisonError::into_inner);
    // A child has its parent's sockets too, at least between its fork and its exec.
    let parent = |child: &u32| super::Linux.process(*child).map(|child| child.parent).filter(|parent| files_of(*parent).contains(&socket));
    let eldest = |holder| std::iter::successors(Some(holder), parent).last();
    if let Some((holder, _)) = dialers.iter().find(|(_, files)| files.contains(&socket)) {
        return eldest(*holder);
    }
    // Those that have dialled before are the likeliest, and then the newest processes.
    let newest = std::iter::once_with(|| BTreeSet::from_iter(super::proc::pids()).into_iter().rev()).flatten();
    let candidates = dialers.iter().map(|(process, _)| *process).chain(newest);
    let (holder, files) = candidates.map(|process| (process, files_of(process))).find(|(_, files)| files.contains(&socket))?;
    let dialer = eldest(holder)?;
    if dialer == holder {
        dialers.retain(|(process, _)| *process != dialer);
        dialers.insert(0, (dialer, files));
        dialers.truncate(DIALERS_MAX);
    }
    Some(dialer)
}

/// The inode of the dialer's socket. One of IPv6, as Java has them, shows an address of IPv4 at the end of its own.
fn inode(dialer: SocketAddr, own: SocketAddr) -> Option<String> {
    let (IpAddr::V4(from), IpAddr::V4(to)) = (dialer.ip(), own.ip()) else { return None };
    if let Some(inode) = super::sock_diag::inode((from, dialer.port()), (to, own.port())) {
        return Some(inode.to_string());
    }
    let local = written((from, dialer.port()));
    let remote = written((to, own.port()));
    let of_line = |line: &str| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        let is_it = fields.next()?.ends_with(&local) && fields.next()?.ends_with(&remote);
        fields.nth(6).filter(|inode| is_it && *inode != "0").map(str::to_owned)
    };
    ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().find_map(|table| fs::read_to_string(table).ok()?.lines().find_map(of_line))
}

fn files_of(process: u32) -> HashSet<PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    descriptors.flat_map(|descriptor| fs::read_link(descriptor.path())).collect()
}

/// The user of the socket with this local and this remote address.
fn owner(table: &str, local: (Ipv4Addr, u16), remote: (Ipv4Addr, u16)) -> Option<u32> {
    let (local, remote) = (written(local), written(remote));
    table.lines().find_map(|line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        let is_it = fields.next()? == local && fields.next()? == remote;
        // The state, the queues, the timer, and the retransmissions are between the addresses and the user. A socket that its program has
        // closed has no inode and no user any more: the kernel shows 0 for both.
        let (user, inode) = (fields.nth(4)?, fields.nth(1)?);
        user.parse().ok().filter(|_| is_it && inode != "0")
    })
}

/// An address as the table has it: the four bytes as a number of this machine, in hexadecimal.
fn written((address, port): (Ipv4Addr, u16)) -> String {
    format!("{:08X}:{port:04X}", u32::from_ne_bytes(address.octets()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
        \x20  0: 0100007F:0BB8 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 21 1 0 100 0 0 10 0\n\
        \x20  1: 0100007F:1F90 0100007F:0BB8 01 00000000:00000000 00:00000000 00000000  1001        0 22 1 0 20 4 30 10 -1\n\
        \x20  2: 0100007F:1F91 0100007F:0BB8 06 00000000:00000000 03:00000176 00000000     0        0 0 3 0\n\
        \x20  3: 0100007F:1F92 0100007F:0BB8 05 00000000:00000000 03:00001770 00000000     0        0 0 3 0\n";

    #[test]
    #[cfg(target_endian = "little")]
    fn the_other_end_of_a_connection_has_an_owner() {
        let at = |port| (Ipv4Addr::LOCALHOST, port);
        assert_eq!(owner(TABLE, at(0x1f90), at(0xbb8)), Some(1001));
        assert_eq!(owner(TABLE, at(0x1f91), at(0xbb8)), None, "in TIME_WAIT");
        assert_eq!(owner(TABLE, at(0x1f92), at(0xbb8)), None, "in FIN_WAIT2");
        assert_eq!(owner(TABLE, at(0xbb8), at(0x1f90)), None);
    }

    #[test]
    fn a_connection_of_this_process_is_its_own() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let dialer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        let (peer, own) = (accepted.peer_addr().unwrap(), accepted.local_addr().unwrap());
        assert!(!is_foreign(peer, own));
        assert_eq!(dialing_process(peer, own), Some(std::process::id()));
        let table = fs::read_to_string("/proc/net/tcp").unwrap();
        let (IpAddr::V4(from), IpAddr::V4(to)) = (peer.ip(), own.ip()) else { panic!() };
        assert_eq!(owner(&table, (from, peer.port()), (to, own.port())), Some(geteuid().as_raw()));

        let mut child =
            std::process::Command::new("sleep").arg("60").stdin(std::os::fd::OwnedFd::from(dialer.try_clone().unwrap())).spawn().unwrap();
        let found = dialing_process(peer, own);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(found, Some(std::process::id()), "a child has inherited the socket");
    }
}
