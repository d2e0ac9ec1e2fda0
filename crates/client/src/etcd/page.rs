//! The pages that a member serves to anybody who asks by HTTP, or by HTTPS with a certificate, such as `/health` and `/metrics`.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::connection;
use super::endpoint::{Endpoint, Security};
use super::tls::Tls;

/// Asks a member for a page and returns its body, which must not be longer than `bytes_max`. Whoever asks sets the time.
///
/// # Errors
/// When the member cannot be reached or trusted, responds with a status other than 200, or with more bytes than that.
pub async fn get(endpoint: &Endpoint, security: &Security, path: &str, bytes_max: u64) -> io::Result<String> {
    let stream = connection::reach(endpoint, None).await.map_err(io::Error::other)?;
    let host = connection::host(endpoint);
    if !connection::uses_tls(endpoint, security) {
        return ask(stream, host, path, bytes_max).await;
    }
    let tls = Tls::load(security, endpoint).map_err(io::Error::other)?;
    let name = connection::server_name(endpoint, security).map_err(io::Error::other)?;
    ask(tls.pages.connect(name, stream).await?, host, path, bytes_max).await
}

/// Version 1.0 of HTTP, for then a response comes in one piece and ends with the connection.
async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, host: &str, path: &str, bytes_max: u64) -> io::Result<String> {
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes()).await?;
    let mut response = Vec::new();
    // One byte more than may be, so that what is too long is noticed rather than cut off.
    (&mut stream).take(bytes_max + 1).read_to_end(&mut response).await?;
    if response.len() as u64 > bytes_max {
        return Err(io::Error::other(format!("{path} has more than {bytes_max} bytes")));
    }
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    match head.split_whitespace().nth(1) {
        Some("200") => Ok(body.to_owned()),
        _ => Err(io::Error::other(head.lines().next().unwrap_or_default().to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn responded(response: &[u8], bytes_max: u64) -> io::Result<String> {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let (asked, ()) = tokio::join!(ask(ours, "member", "/metrics", bytes_max), async {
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
