//! Looks up one TCP socket through netlink: see sock_diag(7).
//!
//! Reading `/proc/net/tcp` walks the kernel's whole hash table, which takes milliseconds, and partitioned members redial many times a second.

use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;

use nix::libc::{AF_INET, IPPROTO_TCP, NLM_F_REQUEST};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_ESTABLISHED: u8 = 1;
const REQUEST_BYTES: u32 = 72;

/// Offsets in the response: of `nlmsg_type`, `idiag_state`, `idiag_uid` and `idiag_inode`.
const TYPE_AT: usize = 4;
const STATE_AT: usize = 17;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

/// The user of the established socket with these addresses. `None` also if the kernel lacks this interface.
pub(super) fn owner(local: (Ipv4Addr, u16), remote: (Ipv4Addr, u16)) -> Option<u32> {
    field(local, remote, UID_AT)
}

/// The same for its inode.
pub(super) fn inode(local: (Ipv4Addr, u16), remote: (Ipv4Addr, u16)) -> Option<u32> {
    field(local, remote, INODE_AT)
}

fn field(local: (Ipv4Addr, u16), remote: (Ipv4Addr, u16), at: usize) -> Option<u32> {
    let netlink = socket(AddressFamily::Netlink, SockType::Datagram, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkSockDiag).ok()?;
    send(netlink.as_raw_fd(), &request(local, remote), MsgFlags::empty()).ok()?;
    let mut response = [0; INODE_AT + size_of::<u32>()];
    // The kernel has responded when `send` returns.
    let received = recv(netlink.as_raw_fd(), &mut response, MsgFlags::MSG_DONTWAIT).ok()?;
    let is_socket = received == response.len() && response[TYPE_AT..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    let value = u32::from_ne_bytes(*response[at..].first_chunk()?);
    (is_socket && response[STATE_AT] == TCP_ESTABLISHED).then_some(value)
}

fn request((local, local_port): (Ipv4Addr, u16), (remote, remote_port): (Ipv4Addr, u16)) -> Vec<u8> {
    let fields: [&[u8]; _] = [
        // nlmsghdr, without a sequence number and a sender
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &(NLM_F_REQUEST as u16).to_ne_bytes(),
        &[0; 8],
        // inet_diag_req_v2, for any state
        &[AF_INET as u8, IPPROTO_TCP as u8, 0, 0],
        &[0xff; 4],
        // inet_diag_sockid, whose addresses have room for IPv6; any interface, no cookie
        &local_port.to_be_bytes(),
        &remote_port.to_be_bytes(),
        &local.octets(),
        &[0; 12],
        &remote.octets(),
        &[0; 12],
        &[0; 4],
        &[0xff; 8],
    ];
    fields.concat()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use nix::unistd::{Uid, fchown, geteuid};

    use super::*;

    #[test]
    fn only_an_established_socket_has_an_owner() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let dialer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let [from, to] = [dialer.local_addr(), listener.local_addr()].map(|address| (Ipv4Addr::LOCALHOST, address.unwrap().port()));
        // Root's number is 0, like that of many other fields.
        let user = if geteuid().is_root() { Uid::from_raw(4_321) } else { geteuid() };
        fchown(&dialer, Some(user), None).unwrap();
        assert_eq!(owner(from, to), Some(user.as_raw()));
        assert_eq!(inode(from, to).map(u64::from), Some(nix::sys::stat::fstat(&dialer).unwrap().st_ino));
        assert_eq!(owner(to, (Ipv4Addr::LOCALHOST, 1)), None, "the listener");
        assert_eq!(owner(from, (Ipv4Addr::LOCALHOST, 1)), None);
    }
}
