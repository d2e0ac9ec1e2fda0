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
use crate::tap::{Closer, Tap};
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
    /// Who ended it first.
    ended_by: OnceLock<Closer>,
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
            connection.end(Closer::Fault);
        };
        tokio::join!(
            connection.pump(Side::Program, from_program, to_member),
            connection.pump(Side::Member, from_member, to_program),
            resetting
        );
    }
    // Recorded before the sockets are closed: the program may send its retry as soon as it sees the end.
    connection.tap.into_inner().close(connection.ended_by.into_inner().unwrap_or(Closer::Program)).await;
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
            let Some(Ok(length @ 1..)) = self.cut.run_until_cancelled(reading.read(&mut chunk)).await else { break from.into() };
            if let Err(closer) = self.pass(from, &chunk[..length], &mut writing).await {
                break closer;
            }
        };
        self.end(ended_by);
    }

    /// A closed gate holds a request after it is recorded and a response before, so that the times are those of the program. The error
    /// says who has ended the connection.
    async fn pass(&self, from: Side, bytes: &[u8], writing: &mut (impl AsyncWrite + Unpin)) -> Result<(), Closer> {
        let to = if from == Side::Program { Side::Member } else { Side::Program };
        if from == Side::Member {
            self.wait_at_gate(bytes).await.ok_or(from)?;
        }
        let mut tap = self.tap.lock().await;
        tap.read(from, bytes);
        tap.journal.flush().await;
        if tap.journal.has_lost_response {
            return Err(Closer::Fault);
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

    fn end(&self, by: Closer) {
        if !self.cut.is_cancelled() {
            self.ended_by.get_or_init(|| by);
            self.cut.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use ticketcd_client::record::{Clock, Sink};
    use ticketcd_history::driver::DriverIndex;
    use ticketcd_history::event::Event;
    use ticketcd_history::program::{Instance, ProgramChange, ProgramEvent};
    use ticketcd_history::{Blob, MemberIndex};
    use tokio::net::TcpListener;

    use super::*;
    use crate::gates::Gates;
    use crate::journal::Traffic;

    const ASKS_TO_CLOSE: &str = "POST /v3/kv/range HTTP/1.1\r\nConnection: close";
    const RESPONSE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 27\r\n\r\n{\"header\":{\"revision\":\"8\"}}";

    /// What happens once the program has received the response.
    enum Then {
        MemberCloses,
        FaultResets,
    }

    /// Carries one request and its response, and returns whether the record says that the program lost the connection.
    async fn is_lost(head: &str, response: &str, then: Then) -> bool {
        let (sink, mut events) = Sink::of_driver(DriverIndex { position: 0 }, Clock::start());
        let gates = Gates::new(1);
        let traffic = Arc::new(Traffic::new(sink, true, Blob::default(), None, Arc::clone(&gates)));
        let journal = Journal::open(traffic, 1, None, MemberIndex(0));

        let member_port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let endpoints = Endpoint::list(&[member_port.local_addr().unwrap().to_string()], false).unwrap();
        let proxy_port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut program = TcpStream::connect(proxy_port.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = proxy_port.accept().await.unwrap();

        let exchange = async {
            let request = format!("{head}\r\nContent-Length: 2\r\n\r\n{{}}");
            program.write_all(request.as_bytes()).await.unwrap();
            let (mut member, _) = member_port.accept().await.unwrap();
            member.read_exact(&mut vec![0; request.len()]).await.unwrap();
            member.write_all(response.as_bytes()).await.unwrap();
            program.read_exact(&mut vec![0; response.len()]).await.unwrap();
            match then {
                Then::MemberCloses => member.shutdown().await.unwrap(),
                Then::FaultResets => gates.reset(Instance::default()),
            }
            program.read_to_end(&mut Vec::new()).await.unwrap();
        };
        let both = async { tokio::join!(exchange, carry(accepted, &endpoints[0], None, journal, CancellationToken::new())) };
        tokio::time::timeout(Duration::from_secs(30), both).await.unwrap();

        let mut events = std::iter::from_fn(|| events.try_recv().ok());
        events.any(|event| matches!(event, Event::Program(ProgramEvent { change: ProgramChange::Disconnected { .. }, .. })))
    }

    #[tokio::test]
    async fn a_close_that_the_program_asked_for_is_not_a_lost_connection() {
        for head in [ASKS_TO_CLOSE, "POST /v3/kv/range HTTP/1.1\r\nconnection: TE, Close", "POST /v3/kv/range HTTP/1.0"] {
            assert!(!is_lost(head, RESPONSE, Then::MemberCloses).await, "{head}");
        }
    }

    #[tokio::test]
    async fn a_connection_that_the_program_wanted_to_keep_is_lost() {
        for head in ["POST /v3/kv/range HTTP/1.1", "POST /v3/kv/range HTTP/1.0\r\nConnection: keep-alive"] {
            assert!(is_lost(head, RESPONSE, Then::MemberCloses).await, "{head}");
        }
    }

    #[tokio::test]
    async fn a_connection_that_breaks_is_lost_even_if_the_program_asked_to_close_it() {
        assert!(is_lost(ASKS_TO_CLOSE, "", Then::MemberCloses).await, "without a response");
        assert!(is_lost(ASKS_TO_CLOSE, &RESPONSE[..RESPONSE.len() - 1], Then::MemberCloses).await, "within the response");
        assert!(is_lost(ASKS_TO_CLOSE, RESPONSE, Then::FaultResets).await, "by a fault");

        let watch = "POST /v3/watch HTTP/1.1\r\nConnection: close";
        let ended = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
        assert!(is_lost(watch, ended, Then::MemberCloses).await, "at the end of a watch");
    }
}
