//! One connection of the program, and its counterpart to a member.

use std::io;
use std::sync::OnceLock;

use ticketcd_client::etcd::{Endpoint, unix_socket};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::journal::Journal;
use crate::tap::{Side, Tap};

/// Bytes that are read at once, and written at once: under load, many messages.
const CHUNK_BYTES: usize = 64 << 10;

type Halves = (Box<dyn AsyncRead + Send + Unpin>, Box<dyn AsyncWrite + Send + Unpin>);

/// What both directions share.
struct Connection {
    tap: Mutex<Tap>,
    /// Ends both directions, but only where they wait for a socket: no event is lost with them.
    cut: CancellationToken,
    /// The side that ended first.
    ended_by: OnceLock<Side>,
}

/// Carries a connection until one side ends it, or `cut` does.
pub(crate) async fn carry(mut program: TcpStream, member: &Endpoint, journal: Journal, cut: CancellationToken) {
    // Small messages must not wait for each other; without it they are only slower.
    let _ = program.set_nodelay(true);
    let connection = Connection { tap: Mutex::new(Tap::new(journal)), cut, ended_by: OnceLock::new() };
    if let Some(Ok((from_member, to_member))) = connection.cut.run_until_cancelled(connect(member)).await {
        let (from_program, to_program) = program.split();
        tokio::join!(connection.pump(Side::Program, from_program, to_member), connection.pump(Side::Member, from_member, to_program));
    }
    // Recorded first: the program may send its retry as soon as it sees the end.
    connection.tap.into_inner().close(connection.ended_by.into_inner().unwrap_or(Side::Program)).await;
}

async fn connect(member: &Endpoint) -> io::Result<Halves> {
    if let Endpoint::Unix(path) = member {
        let (reading, writing) = unix_socket::connect(path).await?.into_split();
        return Ok((Box::new(reading), Box::new(writing)));
    }
    let parts = member.parts().ok_or(io::ErrorKind::InvalidInput)?;
    let stream = TcpStream::connect((parts.host, parts.port)).await?;
    stream.set_nodelay(true)?;
    let (reading, writing) = stream.into_split();
    Ok((Box::new(reading), Box::new(writing)))
}

impl Connection {
    /// Nothing is read while the last bytes are not recorded and written: that is the backpressure.
    async fn pump(&self, from: Side, mut reading: impl AsyncRead + Unpin, mut writing: impl AsyncWrite + Unpin) {
        let to = if from == Side::Program { Side::Member } else { Side::Program };
        let mut chunk = vec![0; CHUNK_BYTES];
        let ended_by = loop {
            let Some(Ok(length @ 1..)) = self.cut.run_until_cancelled(reading.read(&mut chunk)).await else { break from };
            let mut tap = self.tap.lock().await;
            tap.read(from, &chunk[..length]);
            tap.journal.flush().await;
            drop(tap);
            let Some(Ok(())) = self.cut.run_until_cancelled(writing.write_all(&chunk[..length])).await else { break to };
        };
        if !self.cut.is_cancelled() {
            self.ended_by.get_or_init(|| ended_by);
            self.cut.cancel();
        }
    }
}
