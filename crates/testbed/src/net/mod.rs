//! The links between members, and between clients and members, under control.
//!
//! A [`Proxy`] listens in front of each member, on the TCP port that others know the member by. The [`LinkTable`] holds
//! the state of every directed link, and the proxies obey it. The processes of a run talk to each other through [`control`].

pub mod control;
pub mod link_table;
pub mod peer_header;
mod proxy;
mod pump;
mod queue;

use std::net::SocketAddr;

pub use link_table::{Flow, Link, LinkState, LinkTable, RaftMessages};
pub use proxy::{Proxy, ProxyOptions, Side};

/// The process at the other end of a loopback connection; none if it is another user's. If it is not found, the result is 0, which the
/// history has for an unknown process.
pub fn own_process(dialer: SocketAddr, own: SocketAddr) -> Option<u32> {
    let platform = ticketcd_base::platform::current();
    (!platform.is_other_user(dialer, own)).then(|| platform.dialing_process(dialer, own).unwrap_or(0))
}
