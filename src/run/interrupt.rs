//! Ctrl-C: the first shuts the run down cleanly, the second exits immediately. A closed terminal acts like the first.

use std::io;
use std::mem::MaybeUninit;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use parking_lot::Mutex;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_testbed::release;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::tasks::spawn;

/// The exit code on the second interrupt.
const EXIT_INTERRUPTED: i32 = 130;

/// systemd ends a session with SIGTERM and SIGHUP together, and they may be noticed in either order. So one signal that follows a hang-up
/// within this time is not a second interrupt.
const SAME_REQUEST: Duration = Duration::from_secs(1);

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

/// Cancels the token on the first SIGINT, SIGTERM or SIGHUP, and prints what happens next. On a further SIGINT or SIGTERM the process
/// exits; members end with it, because each is supervised.
///
/// A SIGHUP never makes the process exit, because a closed terminal often sends two: one from the shell and one from the kernel.
///
/// Tested by the module `hang_up` in `tests/cluster`.
pub fn watch(token: CancellationToken, what_happens_now: &'static str) -> io::Result<tokio::task::AbortHandle> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let hung_up = hang_up()?;
    let task = spawn(async move {
        let mut next = async || {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        let is_hang_up = hung_up.run_until_cancelled(next()).await.is_none();
        let cause = if is_hang_up { "Interrupted by SIGHUP" } else { "Interrupted" };
        note(Screen::of_stderr().message(&format!("\n{cause}: {what_happens_now}. Press Ctrl-C again to exit immediately.")));
        token.cancel();
        release::interrupt_installations();
        if is_hang_up {
            // Whether a signal came makes no difference: it is part of the same request.
            let _ = tokio::time::timeout(SAME_REQUEST, next()).await;
        }
        next().await;
        FAREWELLS.lock().iter().for_each(note);
        std::process::exit(EXIT_INTERRUPTED);
    });
    Ok(task.abort_handle())
}

/// A token that is cancelled by the first SIGHUP, unless that signal is ignored.
///
/// The process has only one, which stays cancelled. A hang-up between two runs must stop the second one, because nobody is left who could
/// send it again.
fn hang_up() -> io::Result<CancellationToken> {
    static HUNG_UP: Mutex<Option<CancellationToken>> = Mutex::new(None);
    let mut shared = HUNG_UP.lock();
    if let Some(token) = &*shared {
        return Ok(token.clone());
    }
    let token = CancellationToken::new();
    // A handler would undo what `nohup` has done.
    if !is_hang_up_ignored()? {
        let mut hang_ups = signal(SignalKind::hangup())?;
        let token = token.clone();
        drop(spawn(async move {
            if hang_ups.recv().await.is_some() {
                token.cancel();
            }
        }));
    }
    Ok(shared.insert(token).clone())
}

fn is_hang_up_ignored() -> io::Result<bool> {
    let mut current = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action, the call only writes the current one to `current`. nix cannot read an action without replacing it.
    Errno::result(unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), current.as_mut_ptr()) })?;
    // SAFETY: it was zeroed, which is valid for this struct, and the call has filled it in.
    Ok(unsafe { current.assume_init() }.sa_sigaction == libc::SIG_IGN)
}
