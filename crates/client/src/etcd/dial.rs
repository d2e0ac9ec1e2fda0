//! Opens a Unix socket or a TCP connection to an endpoint, and names the server for TLS and HTTP.

use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::time::Duration;

use ticketcd_base::platform;
use ticketcd_history::io_reason;
use ticketcd_wire::transport::Stream;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::codegen::http::Uri;

use super::connect_failure::ConnectFailure;
use super::endpoint::{Endpoint, Security};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The name of a member that is reached by a Unix socket: a socket has no host, but HTTP/2 and certificates require one.
const LOCAL_HOST: &str = "localhost";

/// Whether an endpoint is reached with TLS.
pub(super) fn uses_tls(endpoint: &Endpoint, security: &Security) -> bool {
    match endpoint {
        Endpoint::Unix(_) => security.uses_tls(),
        Endpoint::Url(url) => url.starts_with("https://"),
    }
}

/// What requests name as their server.
pub(super) fn origin(endpoint: &Endpoint, with_tls: bool) -> Uri {
    let uri = match endpoint {
        Endpoint::Url(url) => url.parse(),
        Endpoint::Unix(_) => format!("{}://{LOCAL_HOST}", if with_tls { "https" } else { "http" }).parse(),
    };
    // An address with a zone, say, is none that a URI may have; a member does not look at it.
    uri.unwrap_or_else(|_| Uri::from_static("http://localhost"))
}

pub(super) fn host(endpoint: &Endpoint) -> &str {
    endpoint.parts().map_or(LOCAL_HOST, |parts| parts.host)
}

/// The name that the server's certificate must have.
pub(super) fn server_name(endpoint: &Endpoint, security: &Security) -> Result<ServerName<'static>, ConnectFailure> {
    let name = security.server_name.as_deref().unwrap_or(host(endpoint));
    // The zone of an address is of this machine.
    let name = name.split_once('%').map_or(name, |(address, _)| address);
    ServerName::try_from(name.to_owned()).map_err(|_| ConnectFailure::Host(format!("{name:?} is not a valid server name for TLS")))
}

/// A connection without TLS.
pub(super) async fn reach(endpoint: &Endpoint, tcp_user_timeout: Option<Duration>) -> Result<Box<dyn Stream>, ConnectFailure> {
    match (endpoint, endpoint.parts()) {
        (Endpoint::Unix(path), _) => match super::unix_socket::connect(path).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(ConnectFailure::Unix { path: path.clone(), reason: io_reason(&error) }),
        },
        (_, Some(parts)) => tcp(parts.host, parts.port, tcp_user_timeout).await,
        (Endpoint::Url(url), None) => Err(ConnectFailure::Host(format!("{url:?} is no URL"))),
    }
}

/// Tries every address of the host, one after the other, within the time.
async fn tcp(host: &str, port: u16, user_timeout: Option<Duration>) -> Result<Box<dyn Stream>, ConnectFailure> {
    let resolved = timeout(CONNECT_TIMEOUT, lookup_host((host, port))).await.map_err(|_| ConnectFailure::Silent(CONNECT_TIMEOUT))?;
    let addresses: Vec<SocketAddr> = resolved.map_err(|error| ConnectFailure::Host(io_reason(&error)))?.collect();
    let mut failure = ConnectFailure::Host("it has no address".to_owned());
    for address in &addresses {
        let share = CONNECT_TIMEOUT / u32::try_from(addresses.len()).unwrap_or(u32::MAX);
        match timeout(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                // Without it small requests wait for the response to the one before; a connection that has just ended reports itself.
                let _ = stream.set_nodelay(true);
                if let Some(limit) = user_timeout {
                    // Where the system lacks the option, pings still find a dead peer.
                    let _ = platform::current().set_tcp_user_timeout(stream.as_fd(), limit);
                }
                return Ok(Box::new(stream));
            }
            Ok(Err(error)) => failure = ConnectFailure::Tcp(io_reason(&error)),
            Err(_) => failure = ConnectFailure::Silent(CONNECT_TIMEOUT),
        }
    }
    Err(failure)
}
