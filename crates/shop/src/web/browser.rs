//! One connection to the shop, with its cookies. It connects only to the ports of the instances, and never repeats a request by itself.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cookie::Cookie;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, USER_AGENT};
use http::{HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use itertools::Itertools as _;
use ticketcd_history::io_reason;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use url::{Position, Url};

use super::response::Response;
use super::template::Filled;

const REDIRECTS_MAX: usize = 5;
/// Each connection keeps its buffer, which also limits the headers of a response.
const BUFFER_BYTES_MAX: usize = 32 << 10;
const COOKIES_MAX: usize = 50;
/// How long a server may take to close a connection after its response.
const CLOSING_TIME: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) time: Duration,
    pub(super) response_bytes: usize,
    /// A server may close a connection just as the next request is sent on it, and that request cannot be repeated.
    pub(super) reuses_connection: bool,
}

/// Why there is no response. The messages are recorded, so they quote nothing that the shop has sent.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoResponse {
    #[error("the request cannot be written: {0}")]
    Invalid(#[from] http::Error),
    #[error("cannot connect to the shop: {}", io_reason(.0))]
    Unreachable(io::Error),
    #[error("the shop was not listening")]
    Down,
    #[error("the shop did not respond in time")]
    TimedOut,
    #[error("the shop's response was cut off, or was not HTTP")]
    Broken,
    #[error("the response is larger than {} KiB", .0 >> 10)]
    TooLarge(usize),
    #[error("the shop's redirect could not be followed")]
    Redirect,
}

impl NoResponse {
    pub(super) fn may_have_arrived(&self) -> bool {
        !matches!(self, Self::Invalid(_) | Self::Unreachable(_) | Self::Down)
    }
}

#[derive(Debug)]
struct Connection {
    port: u16,
    host: HeaderValue,
    sender: SendRequest<Full<Bytes>>,
    is_used: bool,
    _driver: AbortOnDropHandle<hyper::Result<()>>,
}

#[derive(Debug, Default)]
pub(super) struct Browser {
    connection: Option<Connection>,
    /// Their domains and paths are ignored, because a shop under test is rarely configured for 127.0.0.1.
    pub(super) cookies: BTreeMap<String, String>,
}

impl Browser {
    /// Follows redirects as long as they lead to one of `redirect_ports`.
    pub(super) async fn send(
        &mut self,
        mut port: u16,
        mut request: Filled,
        redirect_ports: &[u16],
        limits: Limits,
    ) -> Result<Response, NoResponse> {
        let deadline = Instant::now() + limits.time;
        if redirect_ports.is_empty() {
            return self.exchange(port, request, deadline, limits).await;
        }
        let mut response = self.exchange(port, request.clone(), deadline, limits).await?;
        for _ in 0..=REDIRECTS_MAX {
            let location = response.header("location").next().filter(|_| response.status.is_redirection());
            let Some(target) = location.and_then(|location| resolve(port, &request.path, &location, redirect_ports)) else {
                return Ok(response);
            };
            (port, request.path) = target;
            if !matches!(response.status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT) {
                (request.method, request.body) = (Method::GET, Bytes::new());
                request.headers.remove(CONTENT_TYPE);
            }
            // The first request has arrived, whatever happens to this one.
            let next = self.exchange(port, request.clone(), deadline, limits).await;
            response = next.map_err(|error| if error.may_have_arrived() { error } else { NoResponse::Redirect })?;
            response.was_redirected = true;
            // A confirmation page that fails does not take the order back.
            if request.method == Method::GET && response.status >= StatusCode::BAD_REQUEST {
                break;
            }
        }
        Err(NoResponse::Redirect)
    }

    pub(super) async fn connect(&mut self, port: u16, limits: Limits) -> Result<(), NoResponse> {
        self.connection = Some(self.take_connection(port, Instant::now() + limits.time).await?);
        Ok(())
    }

    pub(super) fn hang_up(&mut self) {
        self.connection = None;
    }

    /// Whether the server leaves the connection open after the last response. Some close it without saying so.
    pub(super) async fn stays_connected(&self) -> bool {
        sleep(CLOSING_TIME).await;
        self.connection.as_ref().is_some_and(|open| !open.sender.is_closed())
    }

    async fn take_connection(&mut self, port: u16, deadline: Instant) -> Result<Connection, NoResponse> {
        let connecting = async {
            if let Some(mut open) = self.connection.take().filter(|open| open.port == port)
                && open.sender.ready().await.is_ok()
            {
                return Ok(open);
            }
            Box::pin(Connection::open(port)).await
        };
        let connected = timeout_at(deadline, connecting).await.unwrap_or_else(|late| Err(late.into()));
        connected.map_err(
            |error| if error.kind() == io::ErrorKind::ConnectionRefused { NoResponse::Down } else { NoResponse::Unreachable(error) },
        )
    }

    /// The connection is kept only after a whole response, so a late one cannot be taken for that of the next order.
    async fn exchange(&mut self, port: u16, request: Filled, deadline: Instant, limits: Limits) -> Result<Response, NoResponse> {
        let bytes_max = limits.response_bytes;
        self.connection.take_if(|open| open.is_used && !limits.reuses_connection);
        let mut connection = self.take_connection(port, deadline).await?;
        let request = self.with_usual_headers(request, &connection.host)?;
        let exchanging = async {
            let (head, body) = connection.sender.send_request(request).await.map_err(|_| NoResponse::Broken)?.into_parts();
            match Limited::new(body, bytes_max).collect().await {
                Ok(body) => Ok(Response::new(head.status, head.headers, body.to_bytes())),
                Err(error) if error.is::<LengthLimitError>() => Err(NoResponse::TooLarge(bytes_max)),
                Err(_) => Err(NoResponse::Broken),
            }
        };
        let response = timeout_at(deadline, exchanging).await.map_err(|_| NoResponse::TimedOut)??;
        self.connection = Some(Connection { is_used: true, ..connection });
        self.keep_cookies(&response);
        Ok(response)
    }

    fn with_usual_headers(&self, request: Filled, host: &HeaderValue) -> Result<http::Request<Full<Bytes>>, http::Error> {
        let Filled { method, path, mut headers, body } = request;
        headers.entry(HOST).or_insert_with(|| host.clone());
        headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        // Without this header, a server may compress its response.
        headers.entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("identity"));
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("ticketcd"));
        if !method.is_safe() {
            headers.insert(CONTENT_LENGTH, body.len().into());
        }
        if !self.cookies.is_empty() {
            // A request may have only one Cookie header, so it carries both the scenario's cookies and the shop's.
            let described = headers.get(COOKIE).map(|cookies| String::from_utf8_lossy(cookies.as_bytes()).into_owned());
            let cookies = described.into_iter().chain(self.cookies.iter().map(|(name, value)| format!("{name}={value}"))).join("; ");
            headers.insert(COOKIE, cookies.try_into()?);
        }
        let mut request = http::Request::builder().method(method).uri(path).body(Full::new(body))?;
        *request.headers_mut() = headers;
        Ok(request)
    }

    fn keep_cookies(&mut self, response: &Response) {
        for cookie in response.header("set-cookie").flat_map(Cookie::parse) {
            let is_past = || cookie.expires_datetime().is_some_and(|expires| expires <= SystemTime::now());
            self.cookies.remove(cookie.name());
            if cookie.max_age().map_or_else(|| !is_past(), |age| age.is_positive()) && self.cookies.len() < COOKIES_MAX {
                self.cookies.insert(cookie.name().to_owned(), cookie.value().to_owned());
            }
        }
    }
}

impl Connection {
    async fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        let (sender, driver) = Builder::new()
            .title_case_headers(true)
            .max_buf_size(BUFFER_BYTES_MAX)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        let host = format!("127.0.0.1:{port}").try_into().map_err(io::Error::other)?;
        Ok(Self { port, host, sender, is_used: false, _driver: AbortOnDropHandle::new(tokio::spawn(driver)) })
    }
}

/// The port and the path that a link leads to. `None` unless that is one of `ports` on this machine.
pub(super) fn resolve(port: u16, path: &str, link: &str, ports: &[u16]) -> Option<(u16, String)> {
    let url = Url::parse(&format!("http://127.0.0.1:{port}{path}")).ok()?.join(link).ok()?;
    let is_local = url.scheme() == "http" && matches!(url.host_str(), Some("127.0.0.1" | "localhost"));
    let port = url.port().filter(|port| is_local && ports.contains(port))?;
    Some((port, url[Position::BeforePath..Position::AfterQuery].to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_cookies_are_sent_in_one_header() {
        let browser = Browser { cookies: [("session".to_owned(), "1".to_owned())].into(), ..Browser::default() };
        let headers = http::HeaderMap::from_iter([(COOKIE, HeaderValue::from_static("consent=yes"))]);
        let request = Filled { method: Method::GET, path: "/".to_owned(), headers, body: Bytes::new() };
        let request = browser.with_usual_headers(request, &HeaderValue::from_static("shop")).unwrap();
        assert_eq!(request.headers().get_all(COOKIE).iter().collect_vec(), ["consent=yes; session=1"]);
    }

    #[test]
    fn a_link_leads_only_to_an_instance() {
        let target = |link| resolve(7001, "/shop/buy", link, &[7001, 7002]);
        assert_eq!(target("done?id=1#top"), Some((7001, "/shop/done?id=1".to_owned())));
        assert_eq!(target("http://localhost:7002/"), Some((7002, "/".to_owned())));
        for elsewhere in
            ["http://127.0.0.1:7003/", "//shop.invalid:7001/", "https://127.0.0.1:7001/", "http://127.0.0.1:7001@shop.invalid/"]
        {
            assert_eq!(target(elsewhere), None, "{elsewhere}");
        }
    }
}
