//! Records when ticketcd itself is frozen or interrupted, so that neither is charged to etcd or to a fault.

use ticketcd_client::record::{PauseWatch, Sink};
use ticketcd_history::event::{Event, Interrupted};
use ticketcd_history::io_reason;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::RunError;
use crate::tasks::spawn;

/// Watches until it is dropped. It holds a sink, so the recorder cannot finish before that.
pub(super) struct DisruptionWatch {
    _pauses: PauseWatch,
    _interruption: AbortOnDropHandle<()>,
}

impl DisruptionWatch {
    pub(super) fn start(sink: &Sink, interrupted: CancellationToken) -> Result<Self, RunError> {
        let pauses = PauseWatch::start(None, sink.clone())
            .map_err(|error| RunError::NotCarriedOut(format!("cannot start a thread: {}", io_reason(&error))))?;
        // The buyers learn of Ctrl-C only once it is recorded, so every order that it cuts short comes later in the history.
        let recorded = CancellationToken::new();
        sink.follow_interrupt(recorded.clone());
        let sink = sink.clone();
        let interruption = spawn(async move {
            interrupted.cancelled().await;
            sink.record(Event::Interrupted(Interrupted { at: sink.now() })).await;
            recorded.cancel();
        });
        Ok(Self { _pauses: pauses, _interruption: AbortOnDropHandle::new(interruption) })
    }
}
