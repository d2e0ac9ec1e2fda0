//! The instances of a program: each is started, kept running, and stopped. A program without `--instances` is one without a name.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_base::platform::{self, Process};
use ticketcd_client::record::Sink;
use ticketcd_history::event::{Event, Invalid};
use ticketcd_history::invalid::RunStep;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::program::{Instance, ProgramChange, ProgramEvent, ProgramStop};
use ticketcd_judge::explain::Explain as _;
use ticketcd_testbed::testbed::program::{Processes, Program};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::output::Output;
use crate::run::context::failed;
use crate::scenario::types;
use crate::tasks::boxed;

/// The free ports of an instance: the placeholder and the variable of each.
const PORTS: [(&str, &str); 3] = [("{port}", "TICKETCD_PORT"), ("{port2}", "TICKETCD_PORT2"), ("{port3}", "TICKETCD_PORT3")];

const SIGKILL: i32 = 9;

/// The pause before an instance that has exited is started again.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// How long the output of an instance is read after its end: it may have given the pipe to a process that is not its own.
const OUTPUT_GRACE: Duration = Duration::from_secs(2);

/// Changes to the environment. A variable without a value is removed.
type Environment = Vec<(&'static str, Option<String>)>;

/// What every instance is started with.
#[derive(Debug)]
pub(super) struct Launch {
    pub(super) supervisor: PathBuf,
    pub(super) command: Vec<OsString>,
    /// One for each member.
    pub(super) endpoints: Vec<String>,
    pub(super) environment: Environment,
    pub(super) settings: types::Program,
    /// The directory of the instances' logs.
    pub(super) logs: PathBuf,
    pub(super) sink: Sink,
}

#[derive(Debug)]
pub(super) struct Instances {
    launch: Launch,
    slots: Vec<Slot>,
    /// The instance of each process that has been looked up: that takes a list of all processes.
    known: Mutex<HashMap<u32, Instance>>,
    /// Every process that has connected. One that a daemon such as Docker started for the program is in no instance's process tree.
    connected: Mutex<HashMap<u32, Process>>,
    /// Set once, to stop all of them.
    stop: watch::Sender<Option<ProgramStop>>,
}

#[derive(Debug)]
struct Slot {
    ports: Vec<u16>,
    /// The id of its process, or 0 while it is down, for a web shop's buyers.
    process: Arc<AtomicU32>,
    /// None while it does not run. It is locked during a start, so that no process is looked up before it is known.
    running: Mutex<Option<Running>>,
    /// How many faults keep it down.
    kills: watch::Sender<u32>,
}

/// An instance from one start to its exit.
#[derive(Clone, Copy, Debug)]
struct Running {
    processes: Processes,
    was_killed: bool,
}

impl Running {
    fn kill(&mut self) {
        self.was_killed = true;
        self.processes.kill();
    }
}

impl Instances {
    /// # Errors
    /// When there are no free ports.
    pub(super) fn new(launch: Launch) -> io::Result<Arc<Self>> {
        let count = usize::from(launch.settings.instances.unwrap_or(1));
        // All are bound at once, so that they differ.
        let listeners: Vec<_> = (0..count * PORTS.len()).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).try_collect()?;
        let ports: Vec<_> = listeners.iter().map(|listener| listener.local_addr().map(|address| address.port())).try_collect()?;
        let slot = |ports: &[u16]| Slot {
            ports: ports.to_vec(),
            process: Arc::default(),
            running: Mutex::default(),
            kills: watch::Sender::new(0),
        };
        Ok(Arc::new(Self {
            launch,
            slots: ports.chunks(PORTS.len()).map(slot).collect(),
            known: Mutex::default(),
            connected: Mutex::default(),
            stop: watch::Sender::new(None),
        }))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Instance> + use<> {
        (0..self.launch.settings.instances.unwrap_or(1)).map(|position| Instance { position })
    }

    /// The `{port}` of each instance, and its process.
    pub(super) fn first_ports(&self) -> Vec<(u16, Arc<AtomicU32>)> {
        self.slots.iter().map(|slot| (slot.ports[0], Arc::clone(&slot.process))).collect()
    }

    fn is_named(&self) -> bool {
        self.launch.settings.instances.is_some()
    }

    /// Starts them. Each task ends when its instance has ended for good; dropping it kills the instance.
    ///
    /// # Errors
    /// When one cannot be started.
    pub(super) async fn start(self: &Arc<Self>) -> io::Result<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        for instance in self.all() {
            let output = self.is_named().then(|| Output::create(&self.launch.logs, instance)).transpose()?;
            let program = self.start_one(instance).await?;
            tasks.spawn(boxed(Arc::clone(self).supervise(instance, program, output)));
        }
        Ok(tasks)
    }

    /// Sends SIGTERM to all that run. At the regular end of the load, that records which processes have lived to see it.
    pub(super) async fn stop(&self, reason: ProgramStop) {
        if reason == ProgramStop::LoadOver {
            let mut processes = Vec::new();
            for instance in self.all() {
                processes.extend(self.processes(instance).await.into_iter().flat_map(Processes::ids));
            }
            // A program that has exited has ended the load itself, and takes along what it started elsewhere.
            if !processes.is_empty() {
                let connected = self.connected.lock().await;
                let has_connected = |process: &Process| connected.get(&process.pid).is_some_and(|known| known.started == process.started);
                let alive = platform::current().processes().into_iter().filter(|process| process.is_alive() && has_connected(process));
                processes = processes.into_iter().chain(alive.map(|process| process.pid)).unique().collect();
            }
            self.record(ProgramChange::Running { processes }).await;
        }
        self.stop.send_replace(Some(reason));
    }

    pub(super) async fn running(&self) -> Vec<Instance> {
        let mut running = Vec::new();
        for instance in self.all() {
            running.extend(self.processes(instance).await.map(|_| instance));
        }
        running
    }

    pub(super) async fn processes(&self, instance: Instance) -> Option<Processes> {
        self.slots[instance.index()].running.lock().await.map(|running| running.processes)
    }

    /// Notes that a process has connected, and returns the named instance that it belongs to. It blocks.
    pub(super) fn identify(&self, process: u32) -> Option<Instance> {
        if let Some(found) = platform::current().process(process) {
            self.connected.blocking_lock().insert(process, found);
        }
        if let Some(instance) = self.known.blocking_lock().get(&process) {
            return Some(*instance);
        }
        let has_it = |instance: &Instance| {
            let running = *self.slots[instance.index()].running.blocking_lock();
            running.is_some_and(|running| running.processes.ids().contains(&process))
        };
        let instance = self.all().filter(|_| self.is_named()).find(has_it)?;
        self.known.blocking_lock().insert(process, instance);
        Some(instance)
    }

    /// Kills an instance, and keeps it down until [`Self::revive`].
    pub(super) async fn kill(&self, instance: Instance) {
        let slot = &self.slots[instance.index()];
        slot.kills.send_modify(|kills| *kills += 1);
        slot.running.lock().await.iter_mut().for_each(Running::kill);
    }

    pub(super) fn revive(&self, instance: Instance) {
        self.slots[instance.index()].kills.send_modify(|kills| *kills -= 1);
    }

    /// Runs a shell command to its end, unless the run is stopped first.
    ///
    /// # Errors
    /// When it fails, or takes longer than `program.start_timeout`.
    pub(super) async fn set_up(&self, command: &OsStr, stop: &CancellationToken) -> io::Result<()> {
        let Launch { supervisor, settings, .. } = &self.launch;
        let (placeholders, environment) = self.connection(Instance::default());
        let command = ["sh".into(), "-c".into(), filled_in(command.as_bytes(), &placeholders)];
        let mut program = Program::start(supervisor, &command, &environment, Stdio::inherit()).await?;
        let problem = match stop.run_until_cancelled(timeout(settings.start_timeout.0, program.exit())).await {
            Some(Ok(ProcessExit::Code(0))) => return Ok(()),
            Some(Ok(exit)) => format!("the --setup command failed with {}; see its output above", exit.in_words()),
            unfinished => {
                program.stop(Duration::ZERO).await;
                if unfinished.is_none() {
                    return Ok(());
                }
                format!(
                    "the --setup command did not end within {}; it must leave no process running, and program.start_timeout gives it more time",
                    settings.start_timeout
                )
            }
        };
        Err(io::Error::other(problem))
    }

    /// The placeholders and the environment that lead to the cluster. The instances take turns with the members for `{endpoint}`.
    fn connection(&self, instance: Instance) -> (Vec<(&'static str, String)>, Environment) {
        let Launch { endpoints, environment, .. } = &self.launch;
        let endpoint = endpoints.iter().cycle().nth(instance.index()).cloned().unwrap_or_default();
        let environment = environment.iter().cloned().chain([("TICKETCD_ENDPOINT", Some(endpoint.clone()))]).collect();
        (vec![("{endpoints}", endpoints.join(",")), ("{endpoint}", endpoint)], environment)
    }

    /// Starts one instance, without standard input. The output of an unnamed instance goes to ticketcd's standard error. It inherits
    /// ticketcd's umask, so only their owner can read the files that it creates.
    async fn start_one(&self, instance: Instance) -> io::Result<Program> {
        let slot = &self.slots[instance.index()];
        let (mut placeholders, mut environment) = self.connection(instance);
        for (port, (placeholder, variable)) in slot.ports.iter().zip(PORTS) {
            // An inline script may use `{port}` in its own way, unless the user has asked for instances.
            placeholders.extend(self.is_named().then(|| (placeholder, port.to_string())));
            environment.push((variable, Some(port.to_string())));
        }
        if self.is_named() {
            let number = (instance.index() + 1).to_string();
            placeholders.push(("{instance}", number.clone()));
            environment.extend([("TICKETCD_INSTANCE", Some(number)), ("TICKETCD_INSTANCES", Some(self.slots.len().to_string()))]);
        }
        let command = self.launch.command.iter().map(|word| filled_in(word.as_bytes(), &placeholders)).collect_vec();
        let output = if self.is_named() { Stdio::piped() } else { Stdio::inherit() };
        let mut running = slot.running.lock().await;
        let program = Program::start(&self.launch.supervisor, &command, &environment, output).await?;
        slot.process.store(program.id(), Ordering::Relaxed);
        let started = running.insert(Running { processes: program.processes(), was_killed: false });
        // A kill may have come after the decision to start it, and found nothing to kill.
        if *slot.kills.borrow() > 0 {
            started.kill();
        }
        drop(running);
        self.record(ProgramChange::Started { process: program.id() }).await;
        Ok(program)
    }

    /// Waits for an instance to exit, and starts it again for as long as it is meant to run.
    async fn supervise(self: Arc<Self>, instance: Instance, mut program: Program, mut output: Option<Output>) {
        while self.run(instance, program, output.as_mut()).await {
            match self.start_one(instance).await {
                Ok(started) => program = started,
                Err(error) => {
                    let sink = &self.launch.sink;
                    return sink.record(Event::Invalid(Invalid { at: sink.now(), reason: failed(RunStep::StartProgram)(error) })).await;
                }
            }
        }
    }

    /// Follows an instance to its end. Returns whether it is to be started again, when that is due.
    async fn run(&self, instance: Instance, mut program: Program, output: Option<&mut Output>) -> bool {
        let slot = &self.slots[instance.index()];
        let mut kills = slot.kills.subscribe();
        let pipe = program.take_output();
        let has_ended = CancellationToken::new();
        let copying = async {
            let Some((output, pipe)) = output.zip(pipe) else { return };
            tokio::select! {
                () = output.copy(pipe) => {}
                () = async { has_ended.cancelled().await; sleep(OUTPUT_GRACE).await } => {}
            }
        };
        let ending = async {
            let ended = tokio::select! {
                exit = program.exit() => (exit, None),
                reason = self.stopped() => (program.stop(self.launch.settings.stop_timeout.0).await, Some(reason)),
            };
            let running = slot.running.lock().await.take();
            slot.process.store(0, Ordering::Relaxed);
            has_ended.cancel();
            (ended, running)
        };
        let (((exit, stopped), running), ()) = tokio::join!(ending, copying);
        // Any other exit is the program's own, even if a kill came just after it.
        let was_killed = running.is_some_and(|running| running.was_killed) && exit == ProcessExit::Signal(SIGKILL);
        if !was_killed {
            self.record_exit(instance, exit, stopped).await;
        }
        let due = async {
            if !was_killed {
                sleep(RESTART_DELAY).await;
            }
            // The sender is this slot's own.
            drop(kills.wait_for(|kills| *kills == 0).await);
        };
        (was_killed || self.launch.settings.restart)
            && tokio::select! {
                biased;
                _ = self.stopped() => false,
                () = due => true,
            }
    }

    async fn stopped(&self) -> ProgramStop {
        // The sender is this one's own.
        self.stop.subscribe().wait_for(Option::is_some).await.ok().and_then(|reason| *reason).unwrap_or(ProgramStop::RunStopped)
    }

    async fn record_exit(&self, instance: Instance, exit: ProcessExit, stopped: Option<ProgramStop>) {
        let change = if self.is_named() {
            ProgramChange::InstanceExited { instance, exit, stopped }
        } else {
            ProgramChange::Exited { exit, stopped }
        };
        self.record(change).await;
    }

    async fn record(&self, change: ProgramChange) {
        let sink = &self.launch.sink;
        sink.record(Event::Program(ProgramEvent { at: sink.now(), change })).await;
    }
}

/// `${endpoint}` stays as it is, because it is a variable of a shell script.
fn filled_in(mut word: &[u8], placeholders: &[(&str, String)]) -> OsString {
    let mut filled = Vec::new();
    while !word.is_empty() {
        let placeholder = placeholders.iter().find(|(placeholder, _)| word.starts_with(placeholder.as_bytes()));
        let placeholder = placeholder.filter(|_| filled.last() != Some(&b'$'));
        let (length, text) = placeholder.map_or((1, &word[..1]), |(placeholder, value)| (placeholder.len(), value.as_bytes()));
        filled.extend(text);
        word = &word[length..];
    }
    OsString::from_vec(filled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_placeholder_is_replaced_and_nothing_else() {
        let placeholders = [("{endpoints}", "E".to_owned()), ("{port}", "{endpoints}".to_owned())];
        assert_eq!(filled_in(b"--a={endpoints};{port}{other}\xff", &placeholders).as_bytes(), b"--a=E;{endpoints}{other}\xff");
        assert_eq!(filled_in(b"echo ${port}", &placeholders), "echo ${port}");
    }
}
