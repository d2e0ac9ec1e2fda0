//! Keeps a page as private as the run directory. A loopback port is open to every user of the machine, and to every website in the
//! owner's browser that points its own name at 127.0.0.1 (DNS rebinding).

use std::net::IpAddr;

use axum::extract::{ConnectInfo, Request};
use axum::http::header;
use axum::http::uri::Authority;

use super::connections::Peer;

/// Why a request is not known to come from the user who started ticketcd.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotOwner {
    #[error("this page is only served to the user who started ticketcd")]
    OtherUser,
    #[error("this page is only served to this machine, at localhost")]
    ForeignHost,
}

/// Checks a request that came through a [`LimitedListener`](super::LimitedListener).
pub(crate) fn check_owner(request: &Request) -> Result<(), NotOwner> {
    let peer = request.extensions().get::<ConnectInfo<Peer>>();
    if !peer.is_some_and(|ConnectInfo(peer)| peer.is_owner) {
        return Err(NotOwner::OtherUser);
    }
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    if host.is_some_and(is_here) { Ok(()) } else { Err(NotOwner::ForeignHost) }
}

/// Whether a `Host` header names the browser's own machine and nothing else. Its port is any: one may be forwarded to ours.
fn is_here(header: &str) -> bool {
    let Some(authority) = header.parse::<Authority>().ok().filter(|_| !header.contains('@')) else { return false };
    let host = authority.host();
    host.eq_ignore_ascii_case("localhost") || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_this_machine_or_foreign() {
        for here in ["localhost:9000", "localhost", "LocalHost:80", "127.0.0.1:80", "127.0.0.2", "[::1]:80", "[::1]"] {
            assert!(is_here(here), "{here}");
        }
        for foreign in ["example.org:80", "localhost.example.org:80", "127.0.0.1.example.org", "example.org@localhost", "10.0.0.1:80", ""] {
            assert!(!is_here(foreign), "{foreign}");
        }
    }
}
