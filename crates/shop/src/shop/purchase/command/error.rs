//! How a script can fail.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;

use ticketcd_history::io_reason;

use super::protocol::EXPECTED;

/// Why a script could not serve an order. `script` is its command line.
#[derive(Debug, thiserror::Error)]
pub enum ScriptError {
    #[error("cannot create {}: {}", path.display(), io_reason(error))]
    Log { path: PathBuf, error: io::Error },
    #[error("cannot prepare a scratch folder for the script in TMPDIR: {}", io_reason(.0))]
    NoScratch(io::Error),
    #[error("the script `{script}` cannot be started: {}", io_reason(error))]
    NotStarted { script: String, error: io::Error },
    #[error("the script `{script}` ended ({status}) in the middle of an order")]
    Exited { script: String, status: ExitStatus },
    #[error("the script `{script}` stopped communicating: {}", io_reason(error))]
    Disconnected { script: String, error: io::Error },
    #[error("the script `{script}` did not finish the order within load.strategy.command.timeout; expected {}", EXPECTED)]
    TimedOut { script: String },
    #[error("the script `{script}` wrote {line:?} ({error}); expected {}", EXPECTED)]
    MalformedLine { script: String, line: String, error: serde_json::Error },
    #[error("the script wanted to write {key:?}, which is not one of the shop's keys")]
    ForeignKey { key: String },
}
