//! The processes of a member, one after the other: each is started, responds and ends, and the record says so.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ticketcd_client::etcd::{Endpoint, Security, page};
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::event::{Event, MemberChange, MemberEvent};
use ticketcd_history::member::ProcessExit;
use tokio::sync::watch;

use super::TestbedError;

/// How long a member may take to respond to others; it takes less than a tenth of a second unless the machine is busy.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A response has a few dozen bytes.
const VERSION_BYTES_MAX: u64 = 4096;

/// Pause between two requests.
const RESPONSE_INTERVAL: Duration = Duration::from_millis(10);

/// What is known about the processes of a member. Cloning shares it.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    pub(super) index: MemberIndex,
    pub(super) sink: Sink,
    process: watch::Sender<ProcessState>,
    /// How many [`ExitTolerance`]s exist.
    tolerances: Arc<AtomicUsize>,
}

/// While this exists, no exit of the member is a surprise.
#[derive(Debug)]
pub(crate) struct ExitTolerance(Arc<AtomicUsize>);

impl Drop for ExitTolerance {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The process that runs for a member, or ran last.
#[derive(Clone, Copy, Debug, Default)]
struct ProcessState {
    /// How often the member was started so far.
    incarnation: u32,
    /// Its id on this machine; 0 where it has none.
    pid: u32,
    /// Set before we end it.
    is_expected_to_end: bool,
    /// How it ended; set once the exit is in the record.
    exit: Option<ProcessExit>,
}

impl ProcessState {
    fn is_running(&self) -> bool {
        self.incarnation > 0 && self.exit.is_none()
    }
}

impl Lifecycle {
    /// Of a member that was started so often before: not yet, or by somebody else.
    pub(super) fn new(index: MemberIndex, sink: Sink, incarnation: u32) -> Self {
        let process = watch::Sender::new(ProcessState { incarnation, ..ProcessState::default() });
        Self { index, sink, process, tolerances: Arc::default() }
    }

    /// Whether its process is running (paused or not).
    pub fn is_running(&self) -> bool {
        self.process.borrow().is_running()
    }

    /// Its process id on this machine, while it runs there.
    pub fn pid(&self) -> Option<u32> {
        let process = *self.process.borrow();
        (process.is_running() && process.pid != 0).then_some(process.pid)
    }

    /// How often it was started so far.
    pub fn incarnation(&self) -> u32 {
        self.process.borrow().incarnation
    }

    /// How its last process ended; `None` while one runs.
    pub(super) fn exit(&self) -> Option<ProcessExit> {
        self.process.borrow().exit
    }

    /// Whether it is no surprise when its process ends.
    pub fn expect_end(&self, is_expected: bool) {
        self.process.send_modify(|process| process.is_expected_to_end = is_expected);
    }

    /// Unlike [`Self::expect_end`], this also covers the processes that other faults start meanwhile, and its end leaves their
    /// expectations alone.
    pub(crate) fn tolerate_exits(&self) -> ExitTolerance {
        self.tolerances.fetch_add(1, Ordering::Relaxed);
        ExitTolerance(Arc::clone(&self.tolerances))
    }

    fn is_end_expected(&self) -> bool {
        self.process.borrow().is_expected_to_end || self.tolerances.load(Ordering::Relaxed) > 0
    }

    /// A process was started for it.
    pub(super) async fn started(&self, pid: u32) {
        let incarnation = self.incarnation() + 1;
        self.process.send_replace(ProcessState { incarnation, pid, ..ProcessState::default() });
        self.record(MemberChange::Started { incarnation, pid }).await;
    }

    pub(super) async fn exited(self, exit: ProcessExit) {
        let expected = self.is_end_expected();
        self.record(MemberChange::Exited { exit, expected }).await;
        let Self { sink, process, .. } = self;
        // The recorder waits for every sink, and who waits for the exit may wait for the recorder next.
        drop(sink);
        process.send_modify(|process| process.exit = Some(exit));
    }

    async fn record(&self, change: MemberChange) {
        self.sink.record(Event::Member(MemberEvent { member: self.index, at: self.sink.now(), change })).await;
    }

    /// Waits until its process is gone and that is in the record.
    pub async fn await_exit(&self) {
        let mut process = self.process.subscribe();
        let incarnation = process.borrow().incarnation;
        // The sender is a field. Another process is there only when the one before it has ended.
        let _ = process.wait_for(|now| !now.is_running() || now.incarnation != incarnation).await;
    }

    /// Waits until a member that was just started responds to others at its own address, has ended, or has had time enough.
    /// The health check of the testbed finds a member that does not respond.
    ///
    /// A new member asks the others whether it is known already. One that listens but does not respond yet holds it up for two seconds; one
    /// that cannot be reached does not.
    pub(super) async fn await_response(&self, address: &Endpoint, security: &Security) {
        let responded = async {
            while page::get(address, security, "/version", VERSION_BYTES_MAX).await.is_err() {
                tokio::time::sleep(RESPONSE_INTERVAL).await;
            }
        };
        tokio::select! {
            () = responded => {}
            () = self.await_exit() => {}
            () = tokio::time::sleep(RESPONSE_TIMEOUT) => {}
        }
    }

    pub(super) fn not_running(&self) -> TestbedError {
        TestbedError::NotRunning(self.index.name())
    }

    /// A signal was sent, and this process runs on.
    pub(super) fn without_effect(&self, pid: u32) -> TestbedError {
        TestbedError::WithoutEffect { member: self.index.name(), pid }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_member_that_listens_is_awaited_until_it_responds() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Endpoint::Url(format!("http://{}", listener.local_addr().unwrap()));
        let has_responded = Cell::new(false);
        let member = async {
            let mut stream = listener.accept().await.unwrap().0;
            assert!(stream.read(&mut [0; 256]).await.unwrap() > 0);
            has_responded.set(true);
            stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
            drop(stream);
            pending::<()>().await;
        };
        let lifecycle = Lifecycle::new(MemberIndex(0), Sink::discarding(), 1);
        let security = Security::default();
        tokio::select! {
            () = lifecycle.await_response(&address, &security) => {}
            () = member => {}
        }
        assert!(has_responded.get());
    }

    #[tokio::test]
    async fn exits_are_tolerated_across_restarts_until_the_last_disk_fault_ends() {
        let lifecycle = Lifecycle::new(MemberIndex(0), Sink::discarding(), 1);
        let first = lifecycle.tolerate_exits();
        let second = lifecycle.tolerate_exits();
        drop(first);
        lifecycle.started(7).await;
        assert!(lifecycle.is_end_expected());
        drop(second);
        assert!(!lifecycle.is_end_expected());

        let during_shutdown = lifecycle.tolerate_exits();
        lifecycle.expect_end(true);
        drop(during_shutdown);
        assert!(lifecycle.is_end_expected());
    }

    #[tokio::test]
    async fn an_exit_is_noticed_even_if_the_next_process_has_started() {
        let lifecycle = Lifecycle::new(MemberIndex(0), Sink::discarding(), 0);
        lifecycle.await_exit().await;
        lifecycle.started(7).await;
        assert_eq!((lifecycle.pid(), lifecycle.exit()), (Some(7), None));
        let mut exit = Box::pin(lifecycle.await_exit());
        assert!(tokio::time::timeout(Duration::ZERO, &mut exit).await.is_err());
        lifecycle.clone().exited(ProcessExit::Code(0)).await;
        assert_eq!((lifecycle.pid(), lifecycle.exit()), (None, Some(ProcessExit::Code(0))));
        lifecycle.started(8).await;
        exit.await;
        assert_eq!(lifecycle.incarnation(), 2);
    }
}
