//! One direction of a connection: reads, obeys the link, writes.

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ticketcd_history::fault::RaftMessage;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;

use super::link_table::{Connection, Direction, Flow, LinkTable, Port, RaftMessages};
use super::queue::Queue;
use crate::protocol::trigger::Hold;
use crate::protocol::{InTransit, Parcel, asks_for_appends, asks_for_messages};

/// One read takes at most this much.
const READ_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// Bytes between a read and the write or the queue, never kept across an await: idle connections need no buffer.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES_MAX]);
}

/// The largest part of a TCP packet that is the sender's.
const PACKET_BYTES: usize = 1448;

/// Linux sends a packet again after this time if nothing shows the loss earlier, and doubles it each time.
const RESENT_AFTER: Duration = Duration::from_millis(200);

/// As many packets behind a lost one show the loss, and it is sent again at once.
const SHOWING_LOSS: usize = 3;

/// Longer is no loss any more, but a link that is cut.
const RESENDING_MAX: Duration = Duration::from_secs(10);

/// A connected socket, used through a shared reference by both directions.
pub(super) trait Stream: Sync {
    /// Waits until a read may succeed.
    fn readable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Waits until a write may succeed.
    fn writable(&self) -> impl Future<Output = io::Result<()>> + Send;

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize>;

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize>;

    /// Shuts the write direction down.
    fn finish(&self) -> io::Result<()>;
}

macro_rules! stream {
    ($stream:ty, $blocking:ty) => {
        impl Stream for $stream {
            async fn readable(&self) -> io::Result<()> {
                <$stream>::readable(self).await
            }

            async fn writable(&self) -> io::Result<()> {
                <$stream>::writable(self).await
            }

            fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
                <$stream>::try_read(self, buffer)
            }

            fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
                <$stream>::try_write(self, bytes)
            }

            fn finish(&self) -> io::Result<()> {
                // tokio can shut a socket down only through an exclusive reference; a duplicate of the descriptor is the
                // same socket.
                <$blocking>::from(self.as_fd().try_clone_to_owned()?).shutdown(Shutdown::Write)
            }
        }
    };
}

stream!(TcpStream, std::net::TcpStream);
stream!(UnixStream, std::os::unix::net::UnixStream);

/// The connection is of no use any more and must be reset on both sides.
#[derive(Debug)]
pub(super) struct Cut;

/// One direction of a connection.
pub(super) struct Pump<'a, R, W> {
    reader: &'a R,
    writer: &'a W,
    links: &'a LinkTable,
    connection: &'a Connection,
    direction: Direction,
    port: Port,
    /// Changes of the table since `port` was looked up.
    changes: watch::Receiver<()>,
    queue: Queue,
    /// Whether it is a stream of Raft messages. It is then forwarded parcel by parcel, so that single messages can be held back.
    has_messages: bool,
    /// Whether it has nothing but new entries of the log, which are held back together.
    has_appends: bool,
    held: Vec<HeldMessage>,
    /// The faults that a message has triggered. Nothing goes on until they are in place.
    hold: Hold,
    /// The bytes with that message and their parcels, if it is held before its delivery.
    triggering: Option<(Vec<u8>, Vec<Parcel>)>,
    /// When all bytes before are sent, on a link of limited bandwidth.
    free_at: Instant,
    /// Nothing more can be read: the end is in the queue, or was lost.
    drained: bool,
}

/// A Raft message that is held back.
struct HeldMessage {
    kind: RaftMessage,
    bytes: Vec<u8>,
    recorded: InTransit,
    /// Set once it is not to be held any more.
    due: Option<Instant>,
}

/// Why a pump ends.
#[derive(Debug, PartialEq, Eq)]
enum End {
    /// The end of the stream is delivered, or the receiver is gone.
    Over,
    /// The connection lost something and the link is open again.
    Cut,
}

impl<'a, R: Stream, W: Stream> Pump<'a, R, W> {
    pub(super) fn new(reader: &'a R, writer: &'a W, links: &'a LinkTable, connection: &'a Connection, direction: Direction) -> Self {
        // Subscribed before the look, so that no change falls between the two.
        let changes = links.changes();
        let port = links.port(connection, direction);
        Self {
            reader,
            writer,
            links,
            connection,
            direction,
            port,
            changes,
            queue: Queue::default(),
            has_messages: false,
            has_appends: false,
            held: Vec::new(),
            hold: Hold::default(),
            triggering: None,
            free_at: Instant::now(),
            drained: false,
        }
    }

    /// Makes this the pump for the response to `request`, so that its Raft messages can be held back one by one.
    pub(super) fn responding(self, request: &[u8]) -> Self {
        Self { has_messages: asks_for_messages(request), has_appends: asks_for_appends(request), ..self }
    }

    /// Pumps until the end of the stream is delivered or the receiver is gone, `first` before anything that is read.
    ///
    /// A receiver that is gone is no reason to cut: the dialer may notice it only over the other direction, if that is
    /// open.
    ///
    /// # Errors
    /// When the connection lost something and the link is open again.
    pub(super) async fn run(mut self, first: &[u8]) -> Result<(), Cut> {
        match self.pump(first).await {
            Err(End::Over) => Ok(()),
            Err(End::Cut) => Err(Cut),
        }
    }

    async fn pump(&mut self, first: &[u8]) -> Result<Infallible, End> {
        self.look_up();
        self.arrive(first)?;
        loop {
            if !self.hold.is_released() {
                std::mem::take(&mut self.hold).released().await;
            }
            if let Some((bytes, parcels)) = self.triggering.take() {
                self.apply_link_changes();
                self.forward(&bytes, parcels)?;
            }
            let is_blocked = self.obey()?;
            if !self.hold.is_released() {
                continue;
            }
            let due = if self.port.state.flow == Flow::Open && !is_blocked { self.next_due() } else { None };
            tokio::select! {
                // The link table is borrowed here, so its channel cannot close.
                _ = self.changes.changed() => self.look_up(),
                ready = self.reader.readable(), if !self.drained && self.queue.has_room() => {
                    // Recording a backlog of Raft messages can take seconds. The other links share this thread, and without their
                    // heartbeats the members would elect a new leader.
                    if self.take_in(ready.is_ok())? > PACKET_BYTES && self.links.observer().is_some() {
                        tokio::task::yield_now().await;
                    }
                }
                _ = self.writer.writable(), if is_blocked => {}
                () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now).into()), if due.is_some() => {}
            }
        }
    }

    /// Does with the queue what the link's state asks for. Returns whether the receiver takes no more at the moment.
    fn obey(&mut self) -> Result<bool, End> {
        match self.port.state.flow {
            Flow::Open if self.connection.has_lost(self.direction) => return Err(End::Cut),
            Flow::Open => return self.deliver(),
            Flow::Lost if !self.queue.is_empty() => {
                self.queue = Queue::default();
                self.connection.lose(self.direction);
            }
            Flow::Held | Flow::Lost => {}
        }
        Ok(false)
    }

    /// Looks the link's state up again if the table has announced a change.
    fn apply_link_changes(&mut self) {
        // The link table is borrowed here, so its channel cannot close.
        if self.changes.has_changed().unwrap_or(false) {
            self.changes.mark_unchanged();
            self.look_up();
        }
    }

    fn look_up(&mut self) {
        let before = self.port.state;
        self.port = self.links.port(self.connection, self.direction);
        if self.has_appends && self.port.state.flow == Flow::Open && self.port.state.held.contains(RaftMessage::Append) {
            self.port.state.flow = Flow::Held;
        }
        let (state, now) = (self.port.state, Instant::now());
        if !state.is_stalling() {
            self.queue.hurry(now, state.delay + state.jitter);
        }
        if before.flow == Flow::Open && state.flow != Flow::Open {
            self.count_stopped(self.queue.bytes());
        }
        for message in self.held.iter_mut().filter(|message| message.due.is_none() && !state.held.contains(message.kind)) {
            message.due = Some(now + before.released_within.mul_f64(rand::random_range(0.0..1.0)));
        }
    }

    /// When there is something to deliver.
    fn next_due(&self) -> Option<Instant> {
        self.queue.next_due().into_iter().chain(self.held.iter().filter_map(|message| message.due)).min()
    }

    /// Returns how many bytes it has read.
    fn take_in(&mut self, ready: bool) -> Result<usize, End> {
        SCRATCH.with_borrow_mut(|scratch| {
            let read = if ready { self.reader.try_read(scratch) } else { Ok(0) };
            // What arrives after a link was changed obeys the change, also where both are noticed at the same moment.
            self.apply_link_changes();
            match read {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Ok(0) | Err(_) => self.arrive_end(),
                // A read never returns more than the buffer holds.
                Ok(count) => return self.arrive(scratch.get(..count).unwrap_or_default()).map(|()| count),
            }
            Ok(0)
        })
    }

    fn arrive(&mut self, bytes: &[u8]) -> Result<(), End> {
        if bytes.is_empty() {
            return Ok(());
        }
        let state = self.port.state;
        let is_direct = state.is_immediate() && state.held == RaftMessages::NONE && self.queue.is_empty();
        let flow = if is_direct { Flow::Open } else { state.flow.max(Flow::Held) };
        let (parcels, hold) = self.links.decode_and_record(self.connection, self.direction, bytes, flow);
        // What is recorded as dropped must not outlast the fault that drops it.
        if flow == Flow::Lost || hold.is_released() {
            return self.forward(bytes, parcels);
        }
        self.hold = hold;
        self.triggering = Some((bytes.to_vec(), parcels));
        Ok(())
    }

    /// Drops, holds or delivers bytes, as the link's state demands. `parcels` are those that the bytes complete.
    fn forward(&mut self, bytes: &[u8], parcels: Vec<Parcel>) -> Result<(), End> {
        let state = self.port.state;
        match state.flow {
            Flow::Lost => {
                self.count_stopped(bytes.len());
                self.connection.lose(self.direction);
                return Ok(());
            }
            Flow::Held => self.count_stopped(bytes.len()),
            // The link was healed this moment, and the connection is about to be cut. A receiver that got what follows a gap would see
            // what TCP never does: etcd panics.
            Flow::Open if self.connection.has_lost(self.direction) => return Ok(()),
            Flow::Open => {}
        }
        let mut passing = Vec::new();
        let mut recorded = InTransit::default();
        for parcel in parcels {
            if let Some(kind) = parcel.kind.filter(|kind| self.has_messages && state.held.contains(*kind)) {
                self.port.counters.held_messages.fetch_add(1, Ordering::Relaxed);
                self.held.push(HeldMessage { kind, bytes: parcel.bytes, recorded: InTransit::from_step(parcel.step), due: None });
            } else {
                passing.extend(parcel.bytes);
                recorded.append(&mut InTransit::from_step(parcel.step));
            }
        }
        self.pass_on(if self.has_messages { &passing } else { bytes }, recorded)
    }

    /// Delivers bytes, now or when they are due.
    fn pass_on(&mut self, bytes: &[u8], mut recorded: InTransit) -> Result<(), End> {
        let is_immediate = bytes.is_empty() || self.port.state.is_immediate() && self.queue.is_empty();
        let written = if is_immediate { self.delivering(&std::mem::take(&mut recorded), |pump| pump.write(bytes))? } else { 0 };
        if let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
            let due = self.sample_due(rest.len());
            self.queue.push(rest, recorded, due);
        }
        Ok(())
    }

    /// Makes a write that may deliver these messages, and reports them where the protocol is recorded.
    fn delivering(&mut self, messages: &InTransit, write: impl FnOnce(&Self) -> Result<usize, End>) -> Result<usize, End> {
        let Some(observer) = self.links.observer() else { return write(self) };
        let (written, hold) = observer.deliver(messages, || write(self));
        self.hold.join(hold);
        written
    }

    /// The sender closed or reset the connection. Either reaches the other side as a close.
    fn arrive_end(&mut self) {
        self.drained = true;
        if self.port.state.flow == Flow::Lost {
            self.connection.lose(self.direction);
        } else {
            let due = self.sample_due(0);
            self.queue.push_end(due);
        }
    }

    /// When `length` bytes that arrive now are due.
    fn sample_due(&mut self, length: usize) -> Instant {
        let (state, now) = (self.port.state, Instant::now());
        let jitter = if state.jitter.is_zero() { Duration::ZERO } else { state.jitter.mul_f64(rand::random_range(0.0..1.0)) };
        let mut sent = now;
        if let Some(rate) = state.bytes_per_second {
            self.free_at = self.free_at.max(now) + Duration::from_secs_f64(length as f64 / rate as f64);
            sent = self.free_at;
        }
        sent += self.resending(length);
        if sent > now {
            self.port.counters.stalls.fetch_add(1, Ordering::Relaxed);
        }
        let latency = state.delay + jitter;
        if !latency.is_zero() {
            self.port.counters.delayed_bytes.fetch_add(length as u64, Ordering::Relaxed);
        }
        sent + latency
    }

    /// The extra time that `length` bytes take because packets are lost. A loss that later packets reveal is repaired without a pause.
    fn resending(&self, length: usize) -> Duration {
        let loss = f64::from(self.port.state.loss_percent) / 100.0;
        if loss == 0.0 {
            return Duration::ZERO;
        }
        let mut longest = Duration::ZERO;
        for _ in 0..length.div_ceil(PACKET_BYTES).min(SHOWING_LOSS) {
            let (mut wait, mut pause) = (Duration::ZERO, RESENT_AFTER);
            while rand::random_bool(loss) && wait < RESENDING_MAX {
                wait += pause;
                pause *= 2;
            }
            longest = longest.max(wait);
        }
        longest
    }

    /// Writes what is due. Returns whether the receiver takes no more at the moment.
    fn deliver(&mut self) -> Result<bool, End> {
        let now = Instant::now();
        for message in self.held.extract_if(.., |message| message.due.is_some_and(|due| due <= now)) {
            self.queue.push(&message.bytes, message.recorded, now);
        }
        while !self.queue.due(now).is_empty() {
            let messages = self.queue.take_due_messages(now);
            match self.delivering(&messages, |pump| pump.write(pump.queue.due(now)))? {
                0 => return Ok(true),
                count => self.queue.consume(count),
            }
        }
        if !self.queue.is_at_end(now) {
            return Ok(false);
        }
        // It fails only when the receiver is gone already.
        let _ = self.writer.finish();
        Err(End::Over)
    }

    /// Writes as much as fits; 0 when nothing does.
    fn write(&self, bytes: &[u8]) -> Result<usize, End> {
        if bytes.is_empty() {
            return Ok(0);
        }
        match self.writer.try_write(bytes) {
            Ok(count) => {
                self.port.counters.carried_bytes.fetch_add(count as u64, Ordering::Relaxed);
                Ok(count)
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(0),
            Err(_) => Err(End::Over),
        }
    }

    fn count_stopped(&self, count: usize) {
        self.port.counters.stopped_bytes.fetch_add(count as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use ticketcd_history::MemberIndex;
    use tokio_util::sync::CancellationToken;

    use super::super::link_table::{Dialer, Link, LinkState};
    use super::*;

    const MEMBER: MemberIndex = MemberIndex(0);

    /// A sender whose bytes arrive right after its link was changed, before the pump has noticed.
    struct ChangedMeanwhile<'a>(&'a LinkTable, Flow);

    impl Stream for ChangedMeanwhile<'_> {
        async fn readable(&self) -> io::Result<()> {
            Ok(())
        }

        async fn writable(&self) -> io::Result<()> {
            Ok(())
        }

        fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.set(Link::ToMember(MEMBER), LinkState::of(self.1));
            buffer[..4].copy_from_slice(b"sent");
            Ok(4)
        }

        fn try_write(&self, _: &[u8]) -> io::Result<usize> {
            unreachable!("only read from")
        }

        fn finish(&self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Keeps what is written.
    #[derive(Default)]
    struct Kept(Mutex<Vec<u8>>);

    impl Stream for Kept {
        async fn readable(&self) -> io::Result<()> {
            std::future::pending().await
        }

        async fn writable(&self) -> io::Result<()> {
            Ok(())
        }

        fn try_read(&self, _: &mut [u8]) -> io::Result<usize> {
            unreachable!("only written to")
        }

        fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend(bytes);
            Ok(bytes.len())
        }

        fn finish(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn bytes_that_arrive_after_a_change_obey_it_even_if_it_was_not_noticed_yet() {
        let (links, written) = (LinkTable::new(), Kept::default());
        let sender = ChangedMeanwhile(&links, Flow::Held);
        let connection = Connection::new(MEMBER, Dialer::Client, None, CancellationToken::new());
        let mut pump = Pump::new(&sender, &written, &links, &connection, Direction::Forward);
        assert_eq!(pump.take_in(true), Ok(4));
        assert!(pump.obey().is_ok());
        assert_eq!((links.stopped_bytes(Link::ToMember(MEMBER)), written.0.lock().unwrap().len()), (4, 0));
        links.heal_all();
        pump.apply_link_changes();
        assert!(pump.obey().is_ok());
        assert_eq!(*written.0.lock().unwrap(), b"sent");
    }

    #[tokio::test]
    async fn nothing_arrives_behind_a_gap() {
        let (links, written) = (LinkTable::new(), Kept::default());
        links.set(Link::ToMember(MEMBER), LinkState::of(Flow::Lost));
        let sender = ChangedMeanwhile(&links, Flow::Open);
        let connection = Connection::new(MEMBER, Dialer::Client, None, CancellationToken::new());
        let mut pump = Pump::new(&sender, &written, &links, &connection, Direction::Forward);
        assert_eq!(pump.arrive(b"lost"), Ok(()));
        // The link opens while the next bytes are read.
        assert_eq!(pump.take_in(true), Ok(4));
        assert_eq!(pump.obey(), Err(End::Cut));
        assert_eq!(*written.0.lock().unwrap(), b"");
    }
}
