//! Control connections between the processes of a run: messages in JSON, each behind its length, and the token that admits a peer.
//!
//! They block. Each has a thread of its own, so that a busy runtime delays neither a signal nor the reading of a clock.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use ticketcd_history::blob::to_hex;

/// The longest message: an event may have 64 MiB.
const BYTES_MAX: u32 = 128 << 20;

/// How long a peer may take to connect, and to present its token.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a pod that is running may take to listen.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// The response to the right token.
const ADMITTED: u8 = 1;

const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Sends a message.
pub fn send(to: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    send_bytes(to, &serde_json::to_vec(message)?)
}

/// Receives a message. One of another type is [`ErrorKind::InvalidData`].
pub fn receive<Message: DeserializeOwned>(from: &mut impl Read) -> io::Result<Message> {
    serde_json::from_slice(&receive_bytes(from)?).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

pub fn send_bytes(to: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= BYTES_MAX).ok_or(ErrorKind::InvalidInput)?;
    // In one piece, so that it is one segment.
    to.write_all(&[&length.to_le_bytes(), bytes].concat())?;
    to.flush()
}

pub fn receive_bytes(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    if length > BYTES_MAX {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; length as usize];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Admits the coordinator to the pods of its run. Their manifests have only its digest.
#[derive(Clone, Serialize, Deserialize)]
pub struct Token([u8; 32]);

impl std::fmt::Debug for Token {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Token").field(&self.digest()).finish()
    }
}

impl Token {
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// SHA-256, hexadecimal.
    pub fn digest(&self) -> String {
        to_hex(&Sha256::digest(self.0))
    }

    /// Connects to a process that [admits](admit) this token, and may not be listening yet.
    pub fn dial(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let deadline = Instant::now() + DIAL_TIMEOUT;
        loop {
            match self.present(address) {
                Err(_) if Instant::now() < deadline => std::thread::sleep(RETRY_PAUSE),
                outcome => return outcome,
            }
        }
    }

    /// Only the response shows that the process listens: the sidecar of a service mesh accepts connections before that.
    fn present(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.write_all(&self.0)?;
        stream.set_read_timeout(Some(DIAL_TIMEOUT))?;
        let mut response = [0];
        stream.read_exact(&mut response)?;
        stream.set_read_timeout(None)?;
        if response == [ADMITTED] { Ok(stream) } else { Err(ErrorKind::InvalidData.into()) }
    }
}

/// Waits for the one peer that has the token with this digest. Others are disconnected.
///
/// # Errors
/// [`ErrorKind::TimedOut`] when it does not come in time.
pub fn admit(listener: TcpListener, digest: &str, timeout: Duration) -> io::Result<TcpStream> {
    let deadline = Instant::now() + timeout;
    listener.set_nonblocking(true)?;
    while Instant::now() < deadline {
        match listener.accept().and_then(|(stream, _)| read_token(stream)) {
            Ok((token, mut stream)) if token.digest() == digest => return stream.write_all(&[ADMITTED]).map(|()| stream),
            Ok(_) | Err(_) => std::thread::sleep(RETRY_PAUSE),
        }
    }
    Err(ErrorKind::TimedOut.into())
}

fn read_token(mut stream: TcpStream) -> io::Result<(Token, TcpStream)> {
    stream.set_nonblocking(false)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    let mut token = [0; 32];
    stream.read_exact(&mut token)?;
    stream.set_read_timeout(None)?;
    Ok((Token(token), stream))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_holder_of_the_token_is_admitted() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let token = Token::random();
        let digest = token.digest();
        let admitting = std::thread::spawn(move || admit(listener, &digest, Duration::from_secs(60)).unwrap());
        Token::random().present(address).unwrap_err();
        send(&mut token.dial(address).unwrap(), &"holder").unwrap();
        assert_eq!(receive::<String>(&mut admitting.join().unwrap()).unwrap(), "holder");
    }

    #[test]
    fn a_connection_that_a_sidecar_accepts_and_closes_is_retried() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let token = Token::random();
        let digest = token.digest();
        let dialing = std::thread::spawn(move || token.dial(address).unwrap());
        drop(listener.accept().unwrap());
        admit(listener, &digest, DIAL_TIMEOUT).unwrap();
        dialing.join().unwrap();
    }

    #[test]
    fn a_length_that_no_message_has_is_rejected_before_anything_is_allocated() {
        assert_eq!(receive_bytes(&mut &b"text of another program"[..]).unwrap_err().kind(), ErrorKind::InvalidData);
    }
}
