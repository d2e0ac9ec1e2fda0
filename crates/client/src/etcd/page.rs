//! Requests by HTTP or HTTPS: the pages that a member serves to anybody, such as `/health` and `/metrics`, and its JSON gateway.

use std::io;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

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
#[error("{status}")]
pub(super) struct Refusal {
    status: String,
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

/// Version 1.0 of HTTP, for then a response comes in one piece and ends with the connection.
async fn ask(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    host: &str,
    path: &str,
    json: Option<Json<'_>>,
    bytes_max: u64,
) -> io::Result<String> {
    let request = match json {
        None => format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n"),
        Some(Json { body, token }) => {
            let authorization = if token.is_empty() { String::new() } else { format!("Authorization: {token}\r\n") };
            format!("POST {path} HTTP/1.0\r\nHost: {host}\r\n{authorization}Content-Length: {}\r\n\r\n{body}", body.len())
        }
    };
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    // One byte more than may be, so that what is too long is noticed rather than cut off.
    let mut reader = BufReader::new(stream.take(bytes_max + 1));
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") && reader.read_until(b'\n', &mut response).await? > 0 {}
    match json {
        None => reader.read_to_end(&mut response).await?,
        Some(_) => reader.read_until(b'\n', &mut response).await?,
    };
    if response.len() as u64 > bytes_max {
        return Err(io::Error::other(format!("{path} has more than {bytes_max} bytes")));
    }
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let status = head.lines().next().unwrap_or_default();
    match status.split_whitespace().nth(1) {
        Some("200") => Ok(body.to_owned()),
        _ if json.is_some() => Err(io::Error::other(format!("{status}: {}", body.trim_end()))),
        _ => Err(io::Error::other(Refusal { status: status.to_owned(), body: body.to_owned() })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn responded(response: &[u8], bytes_max: u64) -> io::Result<String> {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let (asked, ()) = tokio::join!(ask(ours, "member", "/metrics", None, bytes_max), async {
            let mut request = [0; 256];
            let length = theirs.read(&mut request).await.unwrap();
            assert!(request[..length].starts_with(b"GET /metrics HTTP/1.0\r\n"));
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
    async fn an_incomplete_response_is_an_error() {
        for (response, bytes_max) in [
            (&b"HTTP/1.0 503 Service Unavailable\r\n\r\n"[..], 100),
            (b"HTTP/1.0 200 OK\r\n\r\nfar more than was asked for", 30),
            (b"HTTP/1.0 200 OK\r\n", 100),
            (b"", 100),
        ] {
            responded(response, bytes_max).await.unwrap_err();
        }
    }
}
