//! Ctrl-C: the first shuts the run down cleanly, the second exits immediately.

use parking_lot::Mutex;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_testbed::release;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::tasks::spawn;

/// The exit code on the second interrupt.
const EXIT_INTERRUPTED: i32 = 130;

/// What the user has to know if the process exits now. A series may have several runs going at once.
static FAREWELLS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// A message that is printed if a second Ctrl-C ends the process before this is dropped.
pub(super) struct Farewell(String);

impl Farewell {
    pub(super) fn new(message: String) -> Self {
        FAREWELLS.lock().push(message.clone());
        Self(message)
    }
}

impl Drop for Farewell {
    fn drop(&mut self) {
        FAREWELLS.lock().retain(|message| *message != self.0);
    }
}

/// Cancels the token on the first SIGINT or SIGTERM, and prints what happens next. On the second the process exits; members end
/// with it, because each is supervised.
pub fn watch(token: CancellationToken, what_happens_now: &'static str) -> std::io::Result<tokio::task::AbortHandle> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let task = spawn(async move {
        let mut next = async || {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        next().await;
        note(Screen::of_stderr().message(&format!("\nInterrupted: {what_happens_now}. Press Ctrl-C again to exit immediately.")));
        token.cancel();
        release::interrupt_installations();
        next().await;
        FAREWELLS.lock().iter().for_each(note);
        std::process::exit(EXIT_INTERRUPTED);
    });
    Ok(task.abort_handle())
}
