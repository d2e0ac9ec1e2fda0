//! The TCP port on which a member listens for peers that use TLS. etcd's peer listener offers no TLS on a Unix socket.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use ticketcd_client::etcd::{Endpoint, Security};
use tokio::net::TcpSocket;

use crate::testbed::{Access, LOOPBACK};

/// A port that stays reserved while its member is down, so that the kernel gives it to no other connection.
pub(super) struct PeerPort {
    pub(super) url: String,
    security: Security,
    _reservation: TcpSocket,
}

impl PeerPort {
    /// `security` is what ticketcd needs to be let in there.
    pub(super) fn reserve(security: &Security) -> io::Result<Self> {
        let reservation = TcpSocket::new_v4()?;
        // This socket never listens. etcd sets the same option, which lets it bind the port on the loopback address.
        reservation.set_reuseaddr(true)?;
        reservation.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
        let address = SocketAddr::new(LOOPBACK, reservation.local_addr()?.port());
        Ok(Self { url: format!("https://{address}"), security: security.clone(), _reservation: reservation })
    }

    pub(super) fn access(&self) -> Access {
        Access { endpoint: Endpoint::Url(self.url.clone()), security: self.security.clone() }
    }
}
