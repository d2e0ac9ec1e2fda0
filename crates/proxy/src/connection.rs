//! One connection of the program, and its counterpart to a member.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ticketcd_client::etcd::{Endpoint, unix_socket};
use ticketcd_wire::transport::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::frames::Side;
use crate::gates::Gate;
use crate::journal::Journal;
use crate::tap::Tap;
use crate::tls::Tls;

/// Bytes that are read at once, and written at once: under load, many messages.
const CHUNK_BYTES: usize = 64 << 10;

/// The head start of a request that was held back. Its cancellation may be right behind it, and etcd would then drop it unread.
const HEAD_START: Duration = Duration::from_millis(50);

/// What both directions share.
struct Connection {
    tap: Mutex<Tap>,
    gate: Arc<Gate>,
    /// Ends both directions, but only where they wait: no event is lost with them.
    cut: CancellationToken,
    /// The side that ended first.
    ended_by: OnceLock<Side>,
}

/// Carries a connection until one side ends it, or `cut` does.
pub(crate) async fn carry(program: TcpStream, member: &Endpoint, tls: Option<&Tls>, journal: Journal, cut: CancellationToken) {
    // Small messages must not wait for each other; without it they are only slower.
    let _ = program.set_nodelay(true);
    let gate = journal.gate();
    let reset = gate.until_reset();
    let connection = Connection { tap: Mutex::new(Tap::new(journal)), gate, cut, ended_by: OnceLock::new() };
    let mut sockets = connection.cut.run_until_cancelled(connect(program, member, tls)).await.and_then(Result::ok);
    if let Some((program, member)) = &mut sockets {
        let (from_program, to_program) = split(program);
        let (from_member, to_member) = split(member);
        let resetting = async {
            connection.cut.run_until_cancelled(reset.cancelled()).await;
            connection.end(Side::Member);
        };
        tokio::join!(
            connection.pump(Side::Program, from_program, to_member),
            connection.pump(Side::Member, from_member, to_program),
            resetting
        );
    }
    // Recorded before the sockets are closed: the program may send its retry as soon as it sees the end.
    connection.tap.into_inner().close(connection.ended_by.into_inner().unwrap_or(Side::Program)).await;
}

async fn connect(program: TcpStream, member: &Endpoint, tls: Option<&Tls>) -> io::Result<(Box<dyn Stream>, Box<dyn Stream>)> {
    let member: Box<dyn Stream> = if let Endpoint::Unix(path) = member {
        Box::new(unix_socket::connect(path).await?)
    } else {
        let parts = member.parts().ok_or(io::ErrorKind::InvalidInput)?;
        let stream = TcpStream::connect((parts.host, parts.port)).await?;
        stream.set_nodelay(true)?;
        Box::new(stream)
    };
    let Some(tls) = tls else { return Ok((Box::new(program), member)) };
    let (program, member) = tls.between(program, member).await?;
    Ok((Box::new(program), Box::new(member)))
}

impl Connection {
    /// Nothing is read while the last bytes are not recorded and written: that is the backpressure.
    async fn pump(&self, from: Side, mut reading: impl AsyncRead + Unpin, mut writing: impl AsyncWrite + Unpin) {
        let mut chunk = vec![0; CHUNK_BYTES];
        let ended_by = loop {
            let Some(Ok(length @ 1..)) = self.cut.run_until_cancelled(reading.read(&mut chunk)).await else { break from };
            if let Err(side) = self.pass(from, &chunk[..length], &mut writing).await {
                break side;
            }
        };
        self.end(ended_by);
    }

    /// A closed gate holds a request after it is recorded and a response before, so that the times are those of the program. The error
    /// is the side that has ended the connection.
    async fn pass(&self, from: Side, bytes: &[u8], writing: &mut (impl AsyncWrite + Unpin)) -> Result<(), Side> {
        let to = if from == Side::Program { Side::Member } else { Side::Program };
        if from == Side::Member {
            self.wait_at_gate(bytes).await.ok_or(from)?;
        }
        let mut tap = self.tap.lock().await;
        tap.read(from, bytes);
        tap.journal.flush().await;
        if tap.journal.has_lost_response {
            return Err(Side::Member);
        }
        drop(tap);
        let was_held = from == Side::Program && self.wait_at_gate(bytes).await.ok_or(to)?;
        let written = async {
            writing.write_all(bytes).await?;
            writing.flush().await
        };
        self.cut.run_until_cancelled(written).await.and_then(Result::ok).ok_or(to)?;
        if was_held {
            sleep(HEAD_START).await;
        }
        Ok(())
    }

    /// Whether it was closed; none if the connection is cut meanwhile.
    async fn wait_at_gate(&self, bytes: &[u8]) -> Option<bool> {
        if !self.gate.is_closed() {
            return Some(false);
        }
        self.cut.run_until_cancelled(self.gate.hold(bytes.len())).await.map(|()| true)
    }

    fn end(&self, by: Side) {
        if !self.cut.is_cancelled() {
            self.ended_by.get_or_init(|| by);
            self.cut.cancel();
        }
    }
}
