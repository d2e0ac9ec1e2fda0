//! The thread of the coordinator that polls one driver, measures its clock, and passes its events to the record.

use std::io::{self, ErrorKind};
use std::process::Child;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ticketcd_client::etcd::CollectorProgress;
use ticketcd_client::record::clock::unix_nanos;
use ticketcd_client::record::{DriverQueue, Sink};
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::driver::{DriverIndex, DriverLoss, DriverLost, DriverSample};
use ticketcd_history::event::{Event, ShedOperation};
use ticketcd_history::merging::clock::{DriverClock, Probe};
use ticketcd_history::merging::merge::Placed;
use ticketcd_history::merging::packet::PacketReader;
use ticketcd_history::{Nanos, nanos};
use ticketcd_load::{ShedQueue, Throttle};
use ticketcd_testbed::net::control;
use tokio::sync::watch;

use super::protocol::{Command, Connection, POLL_TIMEOUT, Poll, RESPONSE_TIMEOUT, Status, Welcome};

/// The history and the progress display are behind by about this much.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The quickest of this many polls shows how far away a driver is.
const POLLS_FOR_DISTANCE: u32 = 5;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Poller {
    pub(super) driver: DriverIndex,
    pub(super) connection: Connection,
    /// The driver, where it is a child of this process.
    pub(super) process: Option<Child>,
    pub(super) commands: Receiver<Command>,
    /// Dropped when the driver has finished or is lost.
    pub(super) status: watch::Sender<Status>,
    /// Set before the driver has anything to do.
    pub(super) progress: Arc<OnceLock<CollectorProgress>>,
    /// On an existing cluster, the pace and the room that this many drivers share.
    pub(super) throttle: Option<Arc<Throttle>>,
    pub(super) drivers: usize,
    pub(super) shed: Arc<ShedQueue>,
    pub(super) queue: DriverQueue,
    pub(super) sink: Sink,
}

/// The response to a poll.
struct Response {
    probe: Probe,
    status: Status,
    events: Vec<Event>,
}

impl Poller {
    /// Polls until the driver has finished, is lost, or is not needed any more.
    pub(super) fn run(mut self, welcome: &Welcome) {
        if let Err(cause) = self.poll_to_end(welcome) {
            self.record_loss(cause);
        }
        if let Some(mut process) = self.process.take() {
            // It has exited already, unless it was lost.
            let _ = process.kill().and_then(|()| process.wait());
        }
    }

    fn poll_to_end(&mut self, welcome: &Welcome) -> Result<(), DriverLoss> {
        self.connection.set_timeout(RESPONSE_TIMEOUT).map_err(loss)?;
        control::send(&mut self.connection, welcome).map_err(loss)?;
        // The time of this machine at which the run's clock began.
        let epoch = unix_nanos().cast_signed() - self.sink.now().cast_signed();
        let mut packets = PacketReader::default();
        let mut clock = DriverClock::new(self.poll(Vec::new(), &mut packets).map_err(loss)?.probe);
        let mut sample_due = 0;
        let mut is_assigned = false;
        let mut polls = 0_u32;
        loop {
            let commands = match self.commands.recv_timeout(POLL_INTERVAL) {
                Ok(command) => vec![command],
                Err(RecvTimeoutError::Timeout) => Vec::new(),
                Err(RecvTimeoutError::Disconnected) => return if is_assigned { Err(DriverLoss::Disconnected) } else { Ok(()) },
            };
            if !is_assigned {
                // The first polls wait for the driver to start, and no event has a time of theirs.
                clock.take_error();
                clock.allow(self.sink.clock_uncertainty());
                is_assigned = !commands.is_empty();
            }
            let Response { probe, status, events } = self.poll(commands, &mut packets).map_err(loss)?;
            clock.observe(probe)?;
            let mut events = clock.place(events)?;
            self.note_without_response(&events);
            if is_assigned && (probe.received >= sample_due || status.is_finished) {
                sample_due = probe.received + nanos(SAMPLE_INTERVAL);
                let sample = DriverSample {
                    driver: self.driver,
                    at: clock.polled(),
                    offset: -clock.offset().saturating_add(epoch),
                    error: clock.take_error(),
                    cpu_us: status.cpu_us,
                    late_us: status.late_us,
                    is_local: self.process.is_some(),
                };
                events.push(Event::DriverSample(sample).into());
            }
            self.queue.add(events, clock.polled());
            if let Some(progress) = self.progress.get() {
                progress.note_compaction(status.compacted);
            }
            if let Some(throttle) = &self.throttle
                && status.has_run_out
            {
                throttle.wallet().note_run_out();
            }
            let on_our_clock = |due: Nanos| probe.received.saturating_sub(probe.shown.saturating_sub(due));
            self.shed.extend(status.shed.iter().map(|shed| ShedOperation { due: on_our_clock(shed.due), ..*shed }));
            let is_finished = status.is_finished;
            polls = polls.saturating_add(1);
            self.status.send_replace(Status { round_trip: (polls >= POLLS_FOR_DISTANCE).then(|| clock.round_trip()), ..status });
            if is_finished {
                return Ok(());
            }
        }
    }

    fn poll(&mut self, commands: Vec<Command>, packets: &mut PacketReader) -> io::Result<Response> {
        let progress = self.progress.get();
        let collected = progress.map(CollectorProgress::of_each).unwrap_or_default();
        let pace = self.throttle.as_ref().map(|throttle| throttle.pace().shared_by(self.drivers));
        let terms = self.throttle.as_ref().map(|throttle| throttle.wallet().terms_for(self.drivers));
        let compacted = progress.map_or(0, CollectorProgress::compacted);
        let poll = serde_json::to_vec(&Poll { commands, collected, compacted, pace, terms })?;
        let sent = self.sink.now();
        control::send_bytes(&mut self.connection, &poll)?;
        let shown: Nanos = control::receive(&mut self.connection)?;
        let probe = Probe { sent, shown, received: self.sink.now() };
        let status = control::receive(&mut self.connection)?;
        let mut events = Vec::new();
        loop {
            let packet = control::receive_bytes(&mut self.connection)?;
            if packet.is_empty() {
                return Ok(Response { probe, status, events });
            }
            packets.decode(packet, &mut events).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        }
    }

    /// The drain has to outlast requests without a response.
    fn note_without_response(&self, events: &[Placed]) {
        let given_up = |placed: &Placed| match &placed.event {
            Event::Return(Return { done, outcome: CallOutcome::Unknown { .. }, .. }) => Some(*done),
            _ => None,
        };
        if let Some(last) = events.iter().filter_map(given_up).max() {
            self.sink.outstanding().note_any(last);
        }
    }

    fn record_loss(&self, cause: DriverLoss) {
        let at = self.sink.now();
        // A pod that cannot be reached goes on until it misses the polls.
        let is_cut_off = cause == DriverLoss::Silent && self.process.is_none();
        self.sink.outstanding().note_any(if is_cut_off { at + nanos(POLL_TIMEOUT - RESPONSE_TIMEOUT) } else { at });
        self.status.send_modify(|status| status.counts.ended = status.counts.started);
        // It has no place of its own: it follows the driver's last event, and precedes the effects of what is missing.
        self.queue.add(vec![Event::DriverLost(DriverLost { driver: self.driver, at, cause }).into()], Nanos::MAX);
    }
}

fn loss(error: io::Error) -> DriverLoss {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => DriverLoss::Silent,
        ErrorKind::InvalidData => DriverLoss::Malformed,
        _ => DriverLoss::Disconnected,
    }
}
