//! Downloads as this machine is set up for them: through its proxy, and with the CAs that it trusts.

use std::cell::Cell;
use std::io::{ErrorKind, Read as _};
use std::net::IpAddr;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use ticketcd_base::terminal::note;
use tokio_rustls::rustls::{self, CertificateError};
use tokio_util::sync::CancellationToken;
use ureq::http::Uri;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy, Timeout};

use super::error::FetchError;
use super::proxy::ProxySettings;

/// Longest time for a download.
pub(super) const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(300);
/// Longest times to connect, and until a connected host responds.
const DIRECT_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(10));
/// The same through a proxy, which may scan a whole file before it responds.
const PROXY_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(60));
/// glibc waits five seconds for each name server that is down before it asks the next one.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(12);
/// How long a download that has begun may be silent.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before each further attempt.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(4)];
/// How often a waiting download looks for Ctrl-C.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const CHUNK_BYTES: usize = 64 << 10;
/// Where Go and OpenSSL look for CAs unless `SSL_CERT_DIR` is set, also when `SSL_CERT_FILE` is.
const SYSTEM_CERTIFICATES: &str = "/etc/ssl/certs";

/// A server with release archives.
pub(super) struct Server {
    agent: Agent,
    /// The proxy in front of it, without credentials.
    proxy: Option<String>,
    /// Why a file of CAs was not read.
    unread_roots: Option<String>,
    /// Whether a download from it has succeeded.
    has_responded: Cell<bool>,
}

impl Server {
    /// Nothing is sent yet.
    pub(super) fn at(base_url: &str) -> Result<Self, FetchError> {
        let url: Uri = base_url.parse().map_err(|_| FetchError::NotUrl)?;
        let is_encrypted = url.scheme_str() == Some("https");
        if !is_encrypted && !is_on_this_machine(&url) {
            return Err(FetchError::Unencrypted);
        }
        let proxy = ProxySettings::of_process().map(|settings| settings.proxy_for(&url)).transpose()?.flatten();
        let used_proxy = proxy.as_ref().filter(|proxy| !proxy.is_no_proxy(&url)).map(address_of);
        let (connect_timeout, response_timeout) = if used_proxy.is_some() { PROXY_TIMEOUTS } else { DIRECT_TIMEOUTS };
        let (roots, unread_roots) = roots();
        let config = Agent::config_builder()
            .proxy(proxy)
            .tls_config(TlsConfig::builder().root_certs(roots).build())
            // A redirection must not drop the encryption.
            .https_only(is_encrypted)
            .timeout_resolve(Some(RESOLVE_TIMEOUT))
            .timeout_connect(Some(connect_timeout))
            .timeout_recv_response(Some(response_timeout))
            .timeout_global(Some(DOWNLOAD_TIMEOUT));
        Ok(Self { agent: config.build().into(), proxy: used_proxy, unread_roots, has_responded: Cell::new(false) })
    }

    /// Downloads a file of at most `limit` bytes. It tries again after a failure that may be temporary.
    pub(super) fn download(&self, url: &str, limit: u64, interrupted: &CancellationToken) -> Result<Vec<u8>, FetchError> {
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let (error, is_temporary) = match self.attempt(url, limit, interrupted) {
                Ok(content) => {
                    self.has_responded.set(true);
                    return Ok(content);
                }
                Err(Failure::Interrupted) => return Err(FetchError::Interrupted),
                Err(Failure::Stalled { bytes }) => (FetchError::Stalled { bytes, after: STALL_TIMEOUT }, true),
                Err(Failure::Body { bytes, error }) => {
                    let is_temporary = is_temporary(&error);
                    (FetchError::Cut { bytes, error }, is_temporary)
                }
                Err(Failure::Request(error)) => {
                    let is_temporary = is_temporary(&error) || (self.has_responded.get() && is_unreachable(&error));
                    (self.classify(error), is_temporary)
                }
            };
            let Some(pause) = pauses.next().filter(|_| is_temporary) else { return Err(error) };
            note(format_args!("{error}; trying again"));
            let failed = Instant::now();
            while failed.elapsed() < pause && !interrupted.is_cancelled() {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
    }

    /// A blocking read cannot be interrupted, so a thread does the reading. If it is abandoned, it ends with its next read.
    fn attempt(&self, url: &str, limit: u64, interrupted: &CancellationToken) -> Result<Vec<u8>, Failure> {
        let (request, (sender, chunks)) = (self.agent.get(url), mpsc::sync_channel(16));
        let read = move |sender: &mpsc::SyncSender<_>| {
            let mut body = request.call()?.into_body().into_with_config().limit(limit).reader();
            // The first chunk is empty, and says that the response has begun.
            let (mut buffer, mut length) = (vec![0; CHUNK_BYTES], 0);
            while sender.send(Ok(Some(buffer[..length].to_vec()))).is_ok() {
                length = body.read(&mut buffer)?;
                if length == 0 {
                    break;
                }
            }
            Ok::<_, ureq::Error>(None)
        };
        std::thread::spawn(move || sender.send(read(&sender)));
        let (mut content, mut last_chunk) = (Vec::new(), None::<Instant>);
        while !interrupted.is_cancelled() {
            match chunks.recv_timeout(POLL_INTERVAL) {
                Ok(Ok(None)) => return Ok(content),
                Ok(Ok(Some(chunk))) => {
                    content.extend(chunk);
                    last_chunk = Some(Instant::now());
                }
                Ok(Err(error)) if last_chunk.is_some() => return Err(Failure::Body { bytes: content.len(), error }),
                Ok(Err(error)) => return Err(Failure::Request(error)),
                Err(RecvTimeoutError::Timeout) if last_chunk.is_none_or(|last| last.elapsed() < STALL_TIMEOUT) => {}
                Err(_) => return Err(Failure::Stalled { bytes: content.len() }),
            }
        }
        Err(Failure::Interrupted)
    }

    fn classify(&self, error: ureq::Error) -> FetchError {
        match (certificate_error(&error), &self.proxy) {
            (Some(CertificateError::UnknownIssuer | CertificateError::BadSignature), _) => {
                FetchError::UntrustedCertificate { unread_roots: self.unread_roots.clone() }
            }
            (Some(other), _) => FetchError::RejectedCertificate(other.clone()),
            (None, _) if matches!(error, ureq::Error::StatusCode(404)) => FetchError::NoVersion,
            (None, Some(proxy)) => FetchError::HttpThroughProxy { proxy: proxy.clone(), error },
            (None, None) => FetchError::Http(error),
        }
    }
}

/// Why one attempt at a download failed, with the bytes that it had received.
enum Failure {
    Interrupted,
    Request(ureq::Error),
    Body { bytes: usize, error: ureq::Error },
    Stalled { bytes: usize },
}

fn is_temporary(error: &ureq::Error) -> bool {
    match error {
        ureq::Error::StatusCode(status) => matches!(status, 408 | 429 | 500 | 502..=504),
        ureq::Error::Timeout(timeout) => *timeout == Timeout::RecvResponse,
        ureq::Error::Io(error) => {
            matches!(
                error.kind(),
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted | ErrorKind::BrokenPipe
            )
        }
        _ => false,
    }
}

/// A server that has never been reached is not asked again, so that a machine without a network soon gets to the next source.
fn is_unreachable(error: &ureq::Error) -> bool {
    matches!(error, ureq::Error::Timeout(Timeout::Resolve | Timeout::Connect) | ureq::Error::HostNotFound | ureq::Error::ConnectionFailed)
        || (matches!(error, ureq::Error::Io(_)) && certificate_error(error).is_none())
}

fn address_of(proxy: &Proxy) -> String {
    format!("{}:{}", proxy.host(), proxy.port())
}

fn certificate_error(error: &ureq::Error) -> Option<&CertificateError> {
    let tls = match error {
        ureq::Error::Rustls(error) => error,
        ureq::Error::Io(error) => error.get_ref()?.downcast_ref()?,
        _ => return None,
    };
    match tls {
        rustls::Error::InvalidCertificate(rejected) => Some(rejected),
        _ => None,
    }
}

/// The CAs of this machine, or Mozilla's where it has none; and why a file of them was not read.
fn roots() -> (RootCerts, Option<String>) {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let mut found = rustls_native_certs::load_native_certs();
    if !is_set("SSL_CERT_DIR") {
        found.certs.extend(rustls_native_certs::load_certs_from_paths(None, Some(Path::new(SYSTEM_CERTIFICATES))).certs);
    }
    let unread = found.errors.first().map(ToString::to_string);
    if found.certs.is_empty() {
        return (RootCerts::WebPki, unread);
    }
    (found.certs.iter().map(|root| Certificate::from_der(root).to_owned()).into(), unread)
}

/// Whether a URL without encryption leads to this machine, where nobody is in between.
fn is_on_this_machine(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    const WHOLE: &str = "200 OK\r\nContent-Length: 4\r\n\r\netcd";
    const CUT: &str = "200 OK\r\nContent-Length: 4\r\n\r\net";
    const BUSY: &str = "503 Busy\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

    /// Downloads from a server that sends these responses, one on each connection. With `interrupts`, it presses Ctrl-C instead of closing.
    fn download(responses: &'static [&'static str], interrupts: bool) -> Result<Vec<u8>, String> {
        let (listener, interrupted) = (TcpListener::bind("127.0.0.1:0").unwrap(), CancellationToken::new());
        let (url, ctrl_c) = (format!("http://{}", listener.local_addr().unwrap()), interrupted.clone());
        let server = std::thread::spawn(move || {
            let mut open = Vec::new();
            for (response, stream) in responses.iter().zip(listener.incoming().map(Result::unwrap)) {
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(&stream, "HTTP/1.1 {response}").unwrap();
                if interrupts {
                    ctrl_c.cancel();
                    open.push(stream);
                }
            }
            open
        });
        let downloaded = Server::at(&url).unwrap().download(&url, 100, &interrupted);
        server.join().unwrap();
        downloaded.map_err(|error| error.to_string())
    }

    #[test]
    fn a_busy_server_and_a_cut_connection_are_tried_again() {
        assert_eq!(download(&[BUSY, CUT, WHOLE], false), Ok(b"etcd".to_vec()));
    }

    #[test]
    fn the_last_failure_names_its_cause_and_a_missing_file_is_asked_for_once() {
        assert!(download(&[CUT; 4], false).unwrap_err().starts_with("the download broke off after 2 bytes"));
        assert_eq!(download(&["404 No\r\nContent-Length: 0\r\n\r\n"], false).unwrap_err(), "it does not have this version");
    }

    #[test]
    fn ctrl_c_ends_a_download_that_has_stalled() {
        assert_eq!(download(&[CUT], true).unwrap_err(), "the download was interrupted");
    }

    #[test]
    fn only_this_machine_is_asked_without_encryption() {
        for url in ["http://127.0.0.1:80/x", "http://[::1]:1", "http://localhost/x"] {
            assert!(is_on_this_machine(&url.parse().unwrap()), "{url}");
        }
        for url in ["http://example.com", "http://127.0.0.1.example.com", "http://localhost@example.com", "http://127.1:1", "ftp://x"] {
            assert!(Server::at(url).is_err_and(|error| error.to_string().contains("without encryption")), "{url}");
        }
    }
}
