//! Requests by HTTP or HTTPS: the pages that a member serves to anybody, such as `/health` and `/metrics`, and its JSON gateway.

use std::error::Error as _;
use std::io;

use http_body_util::BodyExt as _;
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, CONNECTION, HOST};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::task::AbortOnDropHandle;

use super::dial;
use super::endpoint::{Endpoint, Security};
use super::tls::Tls;

/// Asks a member for a page and returns its body, which must not be longer than `bytes_max`. Whoever asks sets the time.
///
/// # Errors
/// When the member cannot be reached or trusted, responds with a status other than 200, or with more bytes than that.
pub async fn get(endpoint: &Endpoint, security: &Security, path: &str, bytes_max: u64) -> io::Result<String> {
    send(endpoint, security, path, None, bytes_max).await
}

/// The cause of the error for a page with a status other than 200.
#[derive(Debug, thiserror::Error)]
#[error("HTTP {status}")]
pub(super) struct Refusal {
    status: StatusCode,
    pub(super) body: String,
}

/// A request to the JSON gateway.
#[derive(Clone, Copy)]
pub(super) struct Json<'a> {
    pub(super) body: &'a str,
    /// Empty without authentication.
    pub(super) token: &'a str,
}

/// Like [`get`], but posts `json` if there is any. It then returns only the first line of the response, because a stream does not end.
pub(super) async fn send(
    endpoint: &Endpoint,
    security: &Security,
    path: &str,
    json: Option<Json<'_>>,
    bytes_max: u64,
) -> io::Result<String> {
    let stream = dial::reach(endpoint, None).await.map_err(io::Error::other)?;
    let host = dial::host(endpoint);
    if !dial::uses_tls(endpoint, security) {
        return ask(stream, host, path, json, bytes_max).await;
    }
    let tls = Tls::load(security, endpoint).map_err(io::Error::other)?;
    let name = dial::server_name(endpoint, security).map_err(io::Error::other)?;
    ask(tls.pages.connect(name, stream).await?, host, path, json, bytes_max).await
}

/// Each request has its own connection, so that the response shows whether the member can be reached now.
async fn ask(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    host: &str,
    path: &str,
    json: Option<Json<'_>>,
    bytes_max: u64,
) -> io::Result<String> {
    let request = request(host, path, json).map_err(io::Error::other)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(with_cause)?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let mut response = sender.send_request(request).await.map_err(with_cause)?;
    let mut body = Vec::new();
    while let Some(frame) = response.frame().await {
        let data = frame.map_err(with_cause)?.into_data().unwrap_or_default();
        let line_end = if json.is_some() { data.iter().position(|byte| *byte == b'\n') } else { None };
        body.extend_from_slice(&data[..line_end.unwrap_or(data.len())]);
        if body.len() as u64 > bytes_max {
            return Err(io::Error::other(format!("{path} has more than {bytes_max} bytes")));
        }
        if line_end.is_some() {
            break;
        }
    }
    let body = String::from_utf8_lossy(&body).into_owned();
    match response.status() {
        StatusCode::OK => Ok(body),
        status if json.is_some() => Err(io::Error::other(format!("HTTP {status}: {body}"))),
        status => Err(io::Error::other(Refusal { status, body })),
    }
}

fn request(host: &str, path: &str, json: Option<Json<'_>>) -> hyper::http::Result<Request<String>> {
    let mut request = Request::builder().uri(path).header(HOST, host).header(CONNECTION, "close");
    let Some(Json { body, token }) = json else { return request.body(String::new()) };
    if !token.is_empty() {
        request = request.header(AUTHORIZATION, token);
    }
    request.method(Method::POST).body(body.to_owned())
}

/// For a failure of the socket or of TLS, hyper's own text is only "connection error".
fn with_cause(error: hyper::Error) -> io::Error {
    match error.source() {
        Some(cause) => io::Error::other(format!("{error}: {cause}")),
        None => io::Error::other(error),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    async fn responded(response: &[u8], bytes_max: u64) -> io::Result<String> {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let (asked, ()) = tokio::join!(ask(ours, "member", "/metrics", None, bytes_max), async {
            let mut request = [0; 256];
            let length = theirs.read(&mut request).await.unwrap();
            assert!(request[..length].starts_with(b"GET /metrics HTTP/1.1\r\n"));
            theirs.write_all(response).await.unwrap();
            drop(theirs);
        });
        asked
    }

    #[tokio::test]
    async fn the_body_of_a_response_is_returned() {
        assert_eq!(responded(b"HTTP/1.0 200 OK\r\nServer: x\r\n\r\na 1\nb 2\n", 100).await.unwrap(), "a 1\nb 2\n");
    }

    #[tokio::test]
    async fn the_first_line_of_a_stream_is_returned_without_waiting_for_its_end() {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let (asked, ()) = tokio::join!(ask(ours, "member", "/v3/watch", Some(Json { body: "{}", token: "" }), 100), async {
            theirs.read_u8().await.unwrap();
            theirs.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nfi\r\n6\r\nrst\nse\r\n").await.unwrap();
        });
        assert_eq!(asked.unwrap(), "first");
    }

    #[tokio::test]
    async fn an_incomplete_response_is_an_error() {
        for (response, bytes_max) in [
            (&b"HTTP/1.0 503 Service Unavailable\r\n\r\n"[..], 100),
            (b"HTTP/1.0 200 OK\r\n\r\nfar more than was asked for", 26),
            (b"HTTP/1.0 200 OK\r\n", 100),
            (b"HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\na 1\n", 100),
            (b"", 100),
        ] {
            responded(response, bytes_max).await.unwrap_err();
        }
    }
}
