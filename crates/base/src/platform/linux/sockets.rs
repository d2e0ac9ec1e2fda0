//! Whose a connection of this machine is, as the kernel shows it.
//!
//! The ports of the proxies and the pages are open to every user of the machine, and none of them asks for a password. The kernel
//! shows the user of each socket of the machine in `/proc/net/tcp`, and with it of the other end of a connection over the loopback.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use crate::platform::{DialingUser, Platform as _};

const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// A table of sockets is read a page at a time, and can skip a socket if others close meanwhile.
const TABLE_READS_MAX: usize = 3;

/// The last processes that have dialled, with the files that they had open then. A program that times out opens many connections at once,
/// and a search of `/proc` for each of them would take so long that it timed out again.
static DIALERS: Mutex<Vec<(u32, HashSet<PathBuf>)>> = Mutex::new(Vec::new());
const DIALERS_MAX: usize = 16;

/// The owner of the socket at the other end of a connection over the loopback.
pub(super) fn dialing_user(dialer: SocketAddr, own: SocketAddr) -> DialingUser {
    let from = dialer.ip().to_canonical();
    let to = own.ip().to_canonical();
    // A program may dial the loopback from any address of the machine.
    if !from.is_loopback() && !to.is_loopback() {
        return DialingUser::Unknown;
    }
    if let (IpAddr::V4(from), IpAddr::V4(to)) = (from, to)
        && let Some(user) = super::sock_diag::owner((from, dialer.port()), (to, own.port()))
    {
        return DialingUser::Id(user);
    }
    let in_table = |table| owner(&fs::read_to_string(table).ok()?, (from, dialer.port()), (to, own.port()));
    (0..TABLE_READS_MAX).find_map(|_| TABLES.into_iter().find_map(in_table)).unwrap_or(DialingUser::Unknown)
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
    let local = written((from.into(), dialer.port()));
    let remote = written((to.into(), own.port()));
    let of_line = |line: &str| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        let is_it = fields.next()?.ends_with(&local) && fields.next()?.ends_with(&remote);
        fields.nth(6).filter(|inode| is_it && *inode != "0").map(str::to_owned)
    };
    TABLES.into_iter().find_map(|table| fs::read_to_string(table).ok()?.lines().find_map(of_line))
}

fn files_of(process: u32) -> HashSet<PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    descriptors.flat_map(|descriptor| fs::read_link(descriptor.path())).collect()
}

/// The user of the socket with this local and this remote address.
fn owner(table: &str, local: (IpAddr, u16), remote: (IpAddr, u16)) -> Option<DialingUser> {
    let local = written(local);
    let remote = written(remote);
    table.lines().find_map(|line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        if !is_shown_as(fields.next()?, &local) || !is_shown_as(fields.next()?, &remote) {
            return None;
        }
        // The state, the queues, the timer, and the retransmissions are between the addresses and the user. A socket that its program has
        // closed has no inode and no user any more: the kernel shows 0 for both.
        let user = fields.nth(4)?.parse().ok()?;
        let inode = fields.nth(1)?;
        Some(if inode == "0" { DialingUser::Gone } else { DialingUser::Id(user) })
    })
}

/// Whether a field of a table is this [`written`] address. A socket of IPv6 shows an address of IPv4 behind the prefix `::ffff`.
fn is_shown_as(field: &str, address: &str) -> bool {
    let mapped = if cfg!(target_endian = "little") { "0000000000000000FFFF0000" } else { "00000000000000000000FFFF" };
    field.strip_suffix(address).is_some_and(|prefix| prefix.is_empty() || prefix == mapped)
}

/// An address as the table has it: each four bytes as a number of this machine, in hexadecimal.
fn written((address, port): (IpAddr, u16)) -> String {
    let bytes = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let words = bytes.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{port:04X}", words.collect::<Vec<_>>().concat())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use nix::unistd::geteuid;

    use super::*;

    const TABLE: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
        \x20  0: 0100007F:0BB8 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 21 1 0 100 0 0 10 0\n\
        \x20  1: 0100007F:1F90 0100007F:0BB8 01 00000000:00000000 00:00000000 00000000  1001        0 22 1 0 20 4 30 10 -1\n\
        \x20  2: 0100007F:1F91 0100007F:0BB8 06 00000000:00000000 03:00000176 00000000     0        0 0 3 0\n\
        \x20  3: 0100007F:1F92 0100007F:0BB8 05 00000000:00000000 03:00001770 00000000     0        0 0 3 0\n";

    #[test]
    #[cfg(target_endian = "little")]
    fn the_other_end_of_a_connection_has_an_owner() {
        let at = |port| (IpAddr::from(Ipv4Addr::LOCALHOST), port);
        assert_eq!(owner(TABLE, at(0x1f90), at(0xbb8)), Some(DialingUser::Id(1001)));
        assert_eq!(owner(TABLE, at(0x1f91), at(0xbb8)), Some(DialingUser::Gone), "in TIME_WAIT");
        assert_eq!(owner(TABLE, at(0x1f92), at(0xbb8)), Some(DialingUser::Gone), "in FIN_WAIT2");
        assert_eq!(owner(TABLE, at(0xbb8), at(0x1f90)), None);
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn a_socket_of_ipv6_has_an_owner_too() {
        let line = |address: &str| format!("0: {address}:1F90 {address}:0BB8 01 00000000:00000000 00:00000000 00000000 1001 0 22 1");
        let found = |table: &str, address: IpAddr| owner(table, (address, 0x1f90), (address, 0xbb8));
        let native = line("00000000000000000000000001000000");
        assert_eq!(found(&native, Ipv6Addr::LOCALHOST.into()), Some(DialingUser::Id(1001)));
        assert_eq!(found(&line("0000000000000000FFFF00000100007F"), Ipv4Addr::LOCALHOST.into()), Some(DialingUser::Id(1001)));
        assert_eq!(found(&native, Ipv4Addr::LOCALHOST.into()), None);
    }

    #[test]
    fn a_connection_of_this_process_is_its_own() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let dialer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        let (peer, own) = (accepted.peer_addr().unwrap(), accepted.local_addr().unwrap());
        let this_user = DialingUser::Id(geteuid().as_raw());
        assert_eq!(dialing_user(peer, own), this_user);
        assert_eq!(dialing_process(peer, own), Some(std::process::id()));
        let table = fs::read_to_string("/proc/net/tcp").unwrap();
        assert_eq!(owner(&table, (peer.ip(), peer.port()), (own.ip(), own.port())), Some(this_user));

        let mut child =
            std::process::Command::new("sleep").arg("60").stdin(std::os::fd::OwnedFd::from(dialer.try_clone().unwrap())).spawn().unwrap();
        let found = dialing_process(peer, own);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(found, Some(std::process::id()), "a child has inherited the socket");
    }
}
