//! Downloads as this machine is set up for them: through its proxy, and with the CAs that it trusts.
//!
//! A download has no deadline, so that it finishes on a slow link too. It fails when the server goes silent, or when several attempts in a
//! row get no further.
//!
//! The client is `ureq`, because `reqwest` hides the status with which a proxy refuses a connection, so that a busy proxy looks like one
//! that forbids the host. Redirects are followed here, because each host needs its own choice of proxy, and an error must name the host.

use std::io::{ErrorKind, Read as _};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use backon::{BlockingRetryable as _, ExponentialBuilder};
use httpdate::parse_http_date;
use ticketcd_base::terminal::note;
use ticketcd_client::etcd::ring_provider;
use tokio_rustls::rustls::{self, CertificateError};
use tokio_util::sync::CancellationToken;
use ureq::http::header::{CONTENT_RANGE, DATE, LOCATION, RANGE, RETRY_AFTER};
use ureq::http::response::Parts;
use ureq::http::{HeaderMap, HeaderName, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy, Timeout};
use url::Url;

use super::error::FetchError;
use super::proxy::ProxySettings;

/// The longest time for a download by apt or pip. Both give up on a silent server by themselves, so this only ends a program that hangs.
pub(super) const TOOL_DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(3_600);
const DIRECT_TIMEOUTS: Timeouts =
    Timeouts { connect: Duration::from_secs(5), response: Duration::from_secs(10), silence: Duration::from_secs(20) };
/// A proxy may scan a whole file before it sends anything.
const PROXY_TIMEOUTS: Timeouts =
    Timeouts { connect: Duration::from_secs(10), response: Duration::from_secs(60), silence: Duration::from_secs(60) };
/// glibc waits five seconds for each name server that is down before it asks the next one.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(12);
/// The pauses between attempts that get no further.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new().with_min_delay(Duration::from_millis(500)).with_factor(3.0).with_max_times(3);
/// The longest `Retry-After` that is waited for. If a server asks for more, the next source is likely to be quicker.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
const REDIRECTS_MAX: usize = 10;
/// How often a waiting download looks for Ctrl-C.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Where Go and OpenSSL look for CAs unless `SSL_CERT_DIR` is set, also when `SSL_CERT_FILE` is.
const SYSTEM_CERTIFICATES: &str = "/etc/ssl/certs";

struct Timeouts {
    connect: Duration,
    /// Until a connected host responds.
    response: Duration,
    /// How long a download that has begun may be silent.
    silence: Duration,
}

/// A server with release archives.
#[derive(Clone)]
pub(super) struct Server {
    agent: Agent,
    proxy: Option<ProxySettings>,
    /// Why a file of CAs was not read.
    unread_roots: Option<String>,
    /// Whether it has ever responded, which shows that this machine has a network.
    has_responded: Arc<AtomicBool>,
}

impl Server {
    /// Nothing is sent yet.
    pub(super) fn at(base_url: &str) -> Result<Self, FetchError> {
        let url: Uri = base_url.parse().map_err(|_| FetchError::NotUrl)?;
        check_encryption(&url)?;
        let (roots, unread_roots) = roots();
        let config = Agent::config_builder()
            .tls_config(TlsConfig::builder().unversioned_rustls_crypto_provider(Arc::new(ring_provider())).root_certs(roots).build())
            // A redirect must not drop the encryption.
            .https_only(url.scheme_str() == Some("https"))
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_resolve(Some(RESOLVE_TIMEOUT));
        Ok(Self { agent: config.build().into(), proxy: ProxySettings::of_process(), unread_roots, has_responded: Arc::default() })
    }

    /// Downloads a file of at most `limit` bytes. After a failure that may be temporary, it asks for the rest of the file.
    pub(super) fn download(&self, url: &str, limit: u64, interrupted: &CancellationToken) -> Result<Vec<u8>, FetchError> {
        let url: Uri = url.parse().map_err(|_| FetchError::NotUrl)?;
        // Looking up a name, connecting and pausing cannot be interrupted, so Ctrl-C leaves them behind in a thread.
        let server = self.clone();
        let token = interrupted.clone();
        let worker = thread::spawn(move || server.download_with_retries(&url, limit, &token));
        while !worker.is_finished() && !interrupted.is_cancelled() {
            thread::sleep(POLL_INTERVAL);
        }
        if interrupted.is_cancelled() {
            self.agent.clone().shutdown();
            return Err(FetchError::Interrupted);
        }
        worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// The backoff starts again whenever an attempt gets further than those before it. That ends, because a file has at most `limit` bytes.
    fn download_with_retries(&self, url: &Uri, limit: u64, interrupted: &CancellationToken) -> Result<Vec<u8>, FetchError> {
        let announce = |error: &FetchError| note(format_args!("{}: {error}; trying again", host_of(url)));
        let mut content = Vec::new();
        let mut most_bytes = 0;
        loop {
            let got_further = |error: &FetchError| error.bytes_received() > most_bytes;
            let outcome = (|| self.attempt(url, &mut content, limit))
                .retry(BACKOFF)
                .when(|error| !interrupted.is_cancelled() && !got_further(error) && self.retry_after(error).is_some())
                .notify(|error, pause| {
                    announce(error);
                    // The backoff's own pause follows, and counts towards the one that the server asks for.
                    thread::sleep(self.retry_after(error).unwrap_or_default().saturating_sub(pause));
                })
                .call();
            match outcome {
                Err(error) if got_further(&error) && !interrupted.is_cancelled() => announce(&error),
                outcome => return outcome.map(|()| content),
            }
            most_bytes = content.len();
        }
    }

    /// Every attempt begins at the first URL, because the URL that GitHub redirects to expires.
    fn attempt(&self, first: &Uri, content: &mut Vec<u8>, limit: u64) -> Result<(), FetchError> {
        let mut url = first.clone();
        for _ in 0..=REDIRECTS_MAX {
            match self.request(&url, content, limit) {
                Ok(None) => return Ok(()),
                Ok(Some(next)) => url = next,
                Err(error) if host_of(&url) == host_of(first) => return Err(error),
                Err(error) => return Err(FetchError::Redirected { host: host_of(&url), error: Box::new(error) }),
            }
        }
        Err(ureq::Error::TooManyRedirects.into())
    }

    /// Completes `content`, or returns the URL to ask instead.
    fn request(&self, url: &Uri, content: &mut Vec<u8>, limit: u64) -> Result<Option<Uri>, FetchError> {
        check_encryption(url)?;
        let proxy = self.proxy.as_ref().map(|settings| settings.proxy_for(url)).transpose()?.flatten();
        let timeouts = if proxy.is_some() { PROXY_TIMEOUTS } else { DIRECT_TIMEOUTS };
        let config = self.agent.get(url).config().proxy(proxy.clone()).timeout_connect(Some(timeouts.connect));
        let mut request = config.timeout_recv_response(Some(timeouts.response)).timeout_per_read(Some(timeouts.silence)).build();
        if !content.is_empty() {
            request = request.header(RANGE, format!("bytes={}-", content.len()));
        }
        let (head, body) = request.call().map_err(|error| self.classify(url, proxy.as_ref(), error))?.into_parts();
        self.has_responded.store(true, Ordering::Relaxed);
        if let Some(next) = read_head(url, &head, content)? {
            return Ok(Some(next));
        }
        let mut body = body.into_with_config().limit(limit.saturating_sub(content.len() as u64)).reader();
        match body.read_to_end(content).map_err(ureq::Error::from) {
            Ok(_) => Ok(None),
            Err(ureq::Error::BodyExceedsLimit(_)) => Err(ureq::Error::BodyExceedsLimit(limit).into()),
            Err(ureq::Error::Timeout(_)) => Err(FetchError::Stalled { bytes: content.len(), after: timeouts.silence }),
            Err(error) => Err(FetchError::Cut { bytes: content.len(), error }),
        }
    }

    /// Why a request got no response.
    fn classify(&self, url: &Uri, proxy: Option<&Proxy>, error: ureq::Error) -> FetchError {
        match (certificate_error(&error), proxy.map(address_of)) {
            (Some(CertificateError::UnknownIssuer | CertificateError::BadSignature), _) => {
                FetchError::UntrustedCertificate { unread_roots: self.unread_roots.clone() }
            }
            (Some(other), _) => FetchError::RejectedCertificate(other.clone()),
            (None, Some(proxy)) => match proxy_status(&error) {
                Some(status) => FetchError::ProxyStatus { proxy, host: host_of(url), status },
                None => FetchError::HttpThroughProxy { proxy, error },
            },
            (None, None) => FetchError::Http(error),
        }
    }

    /// How long the server wants us to wait before the next attempt; `None` if another attempt would not help.
    fn retry_after(&self, error: &FetchError) -> Option<Duration> {
        let is_temporary = match error {
            FetchError::Redirected { error, .. } => return self.retry_after(error),
            // The status does not matter, because GitHub also limits rates with 403.
            FetchError::Status { retry_after: Some(pause), .. } => return (*pause <= RETRY_AFTER_MAX).then_some(*pause),
            FetchError::Status { status, .. } | FetchError::ProxyStatus { status, .. } => matches!(status, 408 | 429 | 500 | 502..=504),
            FetchError::Cut { .. } | FetchError::Stalled { .. } => true,
            FetchError::Http(error) | FetchError::HttpThroughProxy { error, .. } => {
                is_dropped(error) || (self.has_responded.load(Ordering::Relaxed) && is_unreachable(error))
            }
            _ => false,
        };
        is_temporary.then_some(Duration::ZERO)
    }
}

/// Prepares `content` for the body of a response, or returns the URL to ask instead.
fn read_head(url: &Uri, head: &Parts, content: &mut Vec<u8>) -> Result<Option<Uri>, FetchError> {
    let continues = header(&head.headers, &CONTENT_RANGE).is_some_and(|range| range.starts_with(&format!("bytes {}-", content.len())));
    match head.status.as_u16() {
        206 if continues => Ok(None),
        // The server cannot send the rest, so it is asked for the whole file.
        206 | 416 if !content.is_empty() => {
            content.clear();
            Ok(Some(url.clone()))
        }
        200 | 203 => {
            content.clear();
            Ok(None)
        }
        301..=303 | 307 | 308 => {
            let target = |location: &str| Url::parse(&url.to_string()).ok()?.join(location).ok()?.as_str().parse::<Uri>().ok();
            Ok(Some(header(&head.headers, &LOCATION).and_then(target).ok_or(ureq::Error::RedirectFailed)?))
        }
        404 => Err(FetchError::NoVersion),
        status => Err(FetchError::Status { status, retry_after: requested_pause(&head.headers) }),
    }
}

fn header<'headers>(headers: &'headers HeaderMap, name: &HeaderName) -> Option<&'headers str> {
    headers.get(name)?.to_str().ok().map(str::trim)
}

/// `Retry-After` is a number of seconds or a date (RFC 9110, 10.2.3). A date is compared with the server's clock, because ours may differ.
fn requested_pause(headers: &HeaderMap) -> Option<Duration> {
    let date = |text: &str| parse_http_date(text).ok();
    let requested = header(headers, &RETRY_AFTER)?;
    requested.parse().ok().map(Duration::from_secs).or_else(|| {
        let now = header(headers, &DATE).and_then(date).unwrap_or_else(SystemTime::now);
        Some(date(requested)?.duration_since(now).unwrap_or_default())
    })
}

/// The status with which a proxy has refused to connect. ureq reports it only as text: "proxy server responded 503/503".
fn proxy_status(error: &ureq::Error) -> Option<u16> {
    let ureq::Error::ConnectProxyFailed(reason) = error else { return None };
    reason.split([' ', '/']).find_map(|word| word.parse().ok())
}

/// Whether the server or the proxy accepted the connection, and then did not respond.
fn is_dropped(error: &ureq::Error) -> bool {
    match error {
        ureq::Error::Timeout(Timeout::RecvResponse | Timeout::PerRead) | ureq::Error::ConnectProxyFailed(_) => true,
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

/// The host and any port. The rest of a URL may contain a password or a token.
fn host_of(url: &Uri) -> String {
    let host = url.host().unwrap_or_default();
    url.port_u16().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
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

fn check_encryption(url: &Uri) -> Result<(), FetchError> {
    if url.scheme_str() == Some("https") || is_on_this_machine(url) { Ok(()) } else { Err(FetchError::Unencrypted) }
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
    use std::sync::mpsc;
    use std::time::Instant;

    use super::*;

    const WHOLE: &str = "200 OK\r\nContent-Length: 4\r\n\r\netcd";
    const CUT: &str = "200 OK\r\nContent-Length: 4\r\n\r\net";
    const BUSY: &str = "503 Busy\r\nContent-Length: 0\r\n\r\n";

    /// Sends these responses, one on each connection. With `ctrl_c`, it presses Ctrl-C instead of closing. Returns its address, and each
    /// request as it arrives.
    fn serve(responses: &[&str], ctrl_c: Option<CancellationToken>) -> (String, mpsc::Receiver<String>) {
        let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
        let address = listener.local_addr().unwrap().to_string();
        let responses: Vec<String> = responses.iter().map(|response| response.replacen("\r\n", "\r\nConnection: close\r\n", 1)).collect();
        std::thread::spawn(move || {
            for (response, mut stream) in responses.iter().zip(listener.incoming().map(Result::unwrap)) {
                let request: Vec<String> =
                    BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
                let _ = sender.send(request.join("\n").to_lowercase());
                stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).unwrap();
                if let Some(ctrl_c) = &ctrl_c {
                    ctrl_c.cancel();
                    let _ = stream.read(&mut [0]);
                }
            }
        });
        (address, requests)
    }

    fn download_from(address: &str, interrupted: &CancellationToken) -> Result<Vec<u8>, String> {
        let url = format!("http://{address}/v1/file");
        Server::at(&url).unwrap().download(&url, 100, interrupted).map_err(|error| error.to_string())
    }

    fn download(responses: &[&str], interrupts: bool) -> Result<Vec<u8>, String> {
        let interrupted = CancellationToken::new();
        download_from(&serve(responses, interrupts.then(|| interrupted.clone())).0, &interrupted)
    }

    fn empty(status: u16, header: &str) -> String {
        format!("{status} X\r\n{header}\r\nContent-Length: 0\r\n\r\n")
    }

    #[test]
    fn retry_after_is_obeyed_unless_it_is_too_long() {
        let began = Instant::now();
        assert_eq!(download(&[&empty(403, "Retry-After: 2"), WHOLE], false), Ok(b"etcd".to_vec()));
        assert!(began.elapsed() >= Duration::from_secs(2));
        let error = download(&[&empty(429, "Retry-After: 3600"), WHOLE], false).unwrap_err();
        assert_eq!(error, "the server responded with status 429, and asks to wait 3,600 s");
        assert_eq!(download(&[&empty(503, "Retry-After: 60"), WHOLE], true).unwrap_err(), "the download was interrupted");
    }

    #[test]
    fn a_date_in_retry_after_is_compared_with_the_servers_clock() {
        for (requested, seconds) in [
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(7)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(7)),
            ("Sun Nov  6 08:49:37 1994", Some(7)),
            ("Sun, 06 Nov 1994 08:00:00 GMT", Some(0)),
            ("soon", None),
        ] {
            let headers = [(DATE, "Sun, 06 Nov 1994 08:49:30 GMT"), (RETRY_AFTER, requested)];
            let headers: HeaderMap = headers.into_iter().map(|(name, value)| (name, ureq::http::HeaderValue::from_static(value))).collect();
            assert_eq!(requested_pause(&headers), seconds.map(Duration::from_secs), "{requested}");
        }
    }

    #[test]
    fn a_cut_download_is_continued_as_long_as_it_gets_further() {
        let part = |from: usize| format!("206 Part\r\nContent-Range: bytes {from}-4/5\r\nContent-Length: {}\r\n\r\n{from}", 5 - from);
        let (address, requests) = serve(&["200 OK\r\nContent-Length: 5\r\n\r\n0", &part(1), &part(2), &part(3), &part(4)], None);
        assert_eq!(download_from(&address, &CancellationToken::new()), Ok(b"01234".to_vec()));
        assert!(requests.try_iter().last().unwrap().contains("range: bytes=4-"));
        assert_eq!(download(&[CUT, &part(4), WHOLE], false), Ok(b"etcd".to_vec()), "another part than the one that was asked for");
    }

    #[test]
    fn a_failure_after_a_redirect_names_the_host_but_not_the_token() {
        let (second, requests) = serve(&[BUSY, &empty(307, "Location: ../moved"), WHOLE, &empty(403, "Server: x")], None);
        let redirect = empty(302, &format!("Location: http://{second}/assets/1?token=secret"));
        assert_eq!(download(&[&redirect, &redirect], false), Ok(b"etcd".to_vec()));
        assert!(requests.try_iter().last().unwrap().starts_with("get /moved "));
        let error = download(&[&redirect], false).unwrap_err();
        assert_eq!(error, format!("after a redirect to {second}, the server responded with status 403"));
        assert!(download(&[empty(302, "Location: /").as_str(); 11], false).unwrap_err().contains("too many redirects"));
    }

    #[test]
    fn a_busy_proxy_is_asked_again_and_a_refusal_names_the_host() {
        let (address, requests) = serve(&[BUSY, &empty(403, "Server: x")], None);
        let url = "https://127.0.0.1:1/file";
        let proxy = ProxySettings { variable: "HTTPS_PROXY", url: format!("http://{address}"), no_proxy: String::new() };
        let server = Server { proxy: Some(proxy), ..Server::at(url).unwrap() };
        let error = server.download(url, 100, &CancellationToken::new()).unwrap_err().to_string();
        assert!(error.ends_with("status 403; it must allow connections to 127.0.0.1:1"), "{error}");
        assert_eq!(requests.try_iter().count(), 2);
    }

    #[test]
    fn a_file_beyond_the_limit_is_rejected() {
        let error = download(&[&format!("200 OK\r\nContent-Length: 101\r\n\r\n{}", "x".repeat(101))], false).unwrap_err();
        assert!(error.contains("limit"), "{error}");
    }

    #[test]
    fn a_busy_server_and_a_cut_connection_are_tried_again() {
        assert_eq!(download(&[BUSY, CUT, WHOLE], false), Ok(b"etcd".to_vec()));
    }

    #[test]
    fn the_last_failure_names_its_cause_and_a_missing_file_is_asked_for_once() {
        assert!(download(&[CUT; 5], false).unwrap_err().starts_with("the download broke off after 2 bytes"));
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
            assert!(Server::at(url).is_err_and(|error| error.to_string().contains("would not be encrypted")), "{url}");
        }
    }
}
