//! Invalidates a run in which this program has no file descriptors left.
//!
//! Only some of the consequences are recorded as errors of requests. A link proxy that cannot accept a connection, or a sample that cannot
//! be taken, looks like a fault of the cluster or like nothing at all.

use std::fs::File;
use std::io;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};
use ticketcd_client::record::Sink;
use ticketcd_history::event::{Event, Invalid};
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_report::numbers::count;

const INTERVAL: Duration = Duration::from_millis(50);

/// What one more connection through a link proxy needs. An attempt that fails closes its descriptors, so some may always be free.
const SPARE_DESCRIPTORS: usize = 4;

/// Returns when it has recorded that descriptors ran out.
pub(super) async fn watch(sink: Sink) {
    let cause = loop {
        match open_spares().err().and_then(|error| error.raw_os_error()).map(Errno::from_raw) {
            Some(Errno::EMFILE) => break process_limit(),
            Some(Errno::ENFILE) => break "this machine reached its limit of open files; raise fs.file-max".to_owned(),
            _ => tokio::time::sleep(INTERVAL).await,
        }
    };
    let reason = InvalidReason::StepFailed { step: RunStep::Load, detail: format!("{cause}, or use fewer connections (load.channels)") };
    sink.record(Event::Invalid(Invalid { at: sink.now(), reason })).await;
}

fn open_spares() -> io::Result<Vec<File>> {
    (0..SPARE_DESCRIPTORS).map(|_| File::open("/dev/null")).collect()
}

fn process_limit() -> String {
    let limit = getrlimit(Resource::RLIMIT_NOFILE).map(|(soft, _)| format!(" ({})", count(soft))).unwrap_or_default();
    format!("ticketcd reached the limit of open files{limit}; raise the hard limit (ulimit -Hn)")
}
