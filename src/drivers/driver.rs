//! A driver: it runs its share of the workers, and hands their events to the coordinator.

use std::error::Error;
use std::io;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_base::platform;
use ticketcd_client::etcd::{Client, CollectorProgress, Watches};
use ticketcd_client::record::clock::oversleep;
use ticketcd_client::record::{Clock, Guest, PauseWatch, Sink};
use ticketcd_history::driver::{DriverIndex, DriverInfo};
use ticketcd_history::event::Event;
use ticketcd_history::merging::packet::PacketWriter;
use ticketcd_history::store::Feature;
use ticketcd_history::{Nanos, nanos};
use ticketcd_load::workload::WorkloadContext;
use ticketcd_load::{Interval, LoadGenerator as _, Share, Throttle, Workers};
use ticketcd_model::Keyspace;
use ticketcd_testbed::net::control;
use ticketcd_testbed::testbed::Access;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::protocol::{Assignment, Command, Connection, POLL_TIMEOUT, Poll, SHED_PER_STATUS_MAX, Status, Welcome};
use crate::scenario;
use crate::tasks::spawn;

/// Why the workers could not be made.
type NotAssigned = Box<dyn Error + Send + Sync>;

/// What the task that executes commands shares with the thread that responds to polls.
#[derive(Default)]
struct Shared {
    status: Mutex<Status>,
    load: OnceLock<AssignedLoad>,
    throttle: Arc<Throttle>,
}

struct AssignedLoad {
    workers: Workers,
    watches: Option<Watches>,
    collectors: CollectorProgress,
    _pauses: PauseWatch,
}

/// Is a driver until the coordinator has all its events.
///
/// # Errors
/// When the coordinator is gone before that.
pub async fn serve(mut coordinator: Connection) -> io::Result<()> {
    coordinator.set_timeout(POLL_TIMEOUT)?;
    let Welcome { driver, skew, round_trip } = control::receive(&mut coordinator)?;
    let clock = Clock::of_machine(skew);
    let (sink, events) = Sink::of_driver(driver, clock);
    let shared = Arc::new(Shared::default());
    let (commands, received) = mpsc::unbounded_channel();
    let responder =
        Responder { coordinator, clock, round_trip, events, commands, shared: Arc::clone(&shared), packet: PacketWriter::default() };
    let (ended, end) = oneshot::channel();
    std::thread::Builder::new().name("polls".to_owned()).spawn(move || ended.send(responder.run()))?;
    tokio::select! {
        ended = end => match ended.map_err(io::Error::other)? {
            // The run ended before it needed this driver.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && shared.load.get().is_none() => Ok(()),
            ended => ended,
        },
        never = obey(driver, received, &shared, &sink) => never,
        never = spawn(measure_lateness(Arc::clone(&shared))) => Ok(never?),
    }
}

/// It never returns. As a task it waits in line with the workers.
async fn measure_lateness(shared: Arc<Shared>) {
    loop {
        let late = oversleep().await;
        shared.status.lock().late_us += nanos(late) / 1_000;
    }
}

/// Responds to polls, on a thread of its own: a busy runtime would delay the reading of the clock, and widen every call.
struct Responder {
    coordinator: Connection,
    clock: Clock,
    /// Zero except in tests.
    round_trip: Duration,
    events: mpsc::Receiver<Event>,
    commands: mpsc::UnboundedSender<Command>,
    shared: Arc<Shared>,
    packet: PacketWriter,
}

impl Responder {
    fn run(mut self) -> io::Result<()> {
        loop {
            let poll = control::receive_bytes(&mut self.coordinator)?;
            // In this order: every event before that time, and of all that the status counts, is among the queued ones.
            let now = self.read_clock();
            control::send(&mut self.coordinator, &now)?;
            self.accept(serde_json::from_slice(&poll)?);
            let status = self.status();
            control::send(&mut self.coordinator, &status)?;
            self.send_events()?;
            if status.is_finished {
                return Ok(());
            }
        }
    }

    fn read_clock(&self) -> Nanos {
        std::thread::sleep(self.round_trip / 2);
        let now = self.clock.now();
        std::thread::sleep(self.round_trip / 2);
        now
    }

    fn accept(&self, poll: Poll) {
        if let Some(load) = self.shared.load.get() {
            load.collectors.mirror(&poll.collected, poll.compacted);
        }
        if let Some(pace) = poll.pace {
            self.shared.throttle.set_pace(pace);
        }
        if let Some(terms) = poll.terms {
            self.shared.throttle.wallet().set_terms(terms, None);
        }
        for command in poll.commands {
            // It is received until the process ends.
            let _ = self.commands.send(command);
        }
    }

    fn status(&self) -> Status {
        let mut status = self.shared.status.lock().clone();
        if let Some(load) = self.shared.load.get() {
            status.counts = load.workers.counts();
            status.shed = load.workers.take_shed(SHED_PER_STATUS_MAX);
            status.compacted = load.collectors.compacted();
        }
        status.has_run_out = self.shared.throttle.wallet().has_run_out();
        Status { cpu_us: platform::own_cpu_us().unwrap_or(0), ..status }
    }

    fn send_events(&mut self) -> io::Result<()> {
        for _ in 0..self.events.len() {
            let Ok(event) = self.events.try_recv() else { break };
            self.packet.append(&event);
            if self.packet.is_full() {
                control::send_bytes(&mut self.coordinator, &self.packet.take())?;
            }
        }
        let last = self.packet.take();
        if !last.is_empty() {
            control::send_bytes(&mut self.coordinator, &last)?;
        }
        control::send_bytes(&mut self.coordinator, &[])
    }
}

/// Executes commands. It never returns.
async fn obey(driver: DriverIndex, mut commands: mpsc::UnboundedReceiver<Command>, shared: &Shared, sink: &Sink) -> io::Result<()> {
    let mut next = commands.recv().await;
    while let Some(command) = next.take() {
        match (command, shared.load.get()) {
            (Command::Assign(assignment, clock_uncertainty), _) => {
                sink.allow_clock_uncertainty(clock_uncertainty);
                let stop = CancellationToken::new();
                let mut assigning = pin!(assign(driver, *assignment, &shared.throttle, sink, &stop));
                let assigned = tokio::select! {
                    assigned = &mut assigning => assigned,
                    command = commands.recv() => {
                        next = command;
                        stop.cancel();
                        assigning.await
                    }
                };
                match assigned {
                    Ok(load) => drop(shared.load.get_or_init(|| load)),
                    Err(error) => shared.status.lock().failure = Some(error.to_string()),
                }
            }
            (Command::Generate(interval), Some(load)) => next = generate(&load.workers, interval, &mut commands).await,
            (Command::CloseWorkers, Some(load)) => load.workers.close().await,
            (Command::Finish { revision, grace }, load) => {
                if let Some(watches) = load.and_then(|load| load.watches.as_ref()) {
                    watches.close(revision, grace).await;
                }
                shared.status.lock().is_finished = true;
            }
            (Command::Stop, _) | (Command::Generate(_) | Command::CloseWorkers, None) => {}
        }
        shared.status.lock().completed += 1;
        if next.is_none() {
            next = commands.recv().await;
        }
    }
    std::future::pending().await
}

/// Generates load until the next command comes, and returns that when no operation is in flight any more.
async fn generate(workers: &Workers, interval: Interval, commands: &mut mpsc::UnboundedReceiver<Command>) -> Option<Command> {
    let over = CancellationToken::new();
    let next = async {
        let _ends = over.drop_guard_ref();
        commands.recv().await
    };
    tokio::join!(next, workers.generate(interval, &over)).0
}

async fn assign(
    driver: DriverIndex,
    mut assignment: Assignment,
    throttle: &Arc<Throttle>,
    sink: &Sink,
    stop: &CancellationToken,
) -> Result<AssignedLoad, NotAssigned> {
    if let Some(file) = &assignment.password_file {
        let text = std::fs::read_to_string(file)?;
        assignment.passwords().for_each(|password| text.lines().next().unwrap_or_default().clone_into(password));
    }
    if assignment.is_guest {
        let guest = Guest::new(&assignment.prefix, driver.position + 1, assignment.etcd.supports(Feature::Leases));
        sink.become_guest(guest.paying_from(Arc::clone(throttle.wallet())));
        throttle.wallet().expect_operations_of(assignment.operation_bytes);
    }
    let scenario =
        scenario::parse("the coordinator's scenario", &assignment.scenario)?.with_listed_events(assignment.listed_events.clone()).scaled();
    let settings = &scenario.load;
    let collectors = CollectorProgress::new(assignment.members.len());
    let drivers = DriverInfo::sharing(settings.clients(), settings.drivers.unwrap_or(1));
    let position = usize::from(driver.position);
    let workers = drivers.get(position).ok_or("the scenario has fewer drivers")?.buyers.clone();
    let share = Share { workers, processes: drivers.len(), position };
    let mut members = Vec::new();
    for Access { endpoint, security } in &assignment.members {
        members.push(Client::connect_lazily(endpoint, security).await?);
    }
    let watches = settings
        .watches()
        .map(|whole| Watches::start_on(&assignment.etcd, &members, &share.watches(&whole), settings.timeout.0, collectors.clone(), sink));
    let keys = Keyspace::new(assignment.prefix.as_str());
    let workload = settings.workload_settings().start(&WorkloadContext {
        plan: scenario.workload_plan(assignment.seed, &keys),
        run_tag: &assignment.run_tag,
        date: &assignment.date,
        store: &assignment.etcd,
        owns_key_space: assignment.owns_key_space,
        progress: collectors.clone(),
        watches: watches.clone(),
        supervision: None,
    })?;
    let clients = share.clients(settings, &members).await?;
    let workers = Workers::new(settings, share, assignment.seed, workload, &clients, sink.clone());
    let workers = workers.throttled_by(assignment.is_guest.then(|| Arc::clone(throttle)));
    workers.connect(stop).await?;
    workers.open(stop).await?;
    Ok(AssignedLoad { workers, watches, collectors, _pauses: PauseWatch::start(Some(driver), sink.clone())? })
}
