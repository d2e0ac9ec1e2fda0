//! A user's program as the load of a run. Its requests are calls and watches like any other; here is what else is known of it.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::member::ProcessExit;
use crate::{Blob, Nanos};

/// What a value begins with that stands for another one: see [`is_hashed`].
pub const HASHED: &str = "hash:";

/// Bytes of such a value: its beginning, and 16 hexadecimal digits.
pub const HASHED_BYTES: usize = HASHED.len() + 16;

/// Whether a recorded value is the hash of the real one. Equal values have equal hashes, but their order is lost.
pub fn is_hashed(value: &Blob) -> bool {
    value.len() == HASHED_BYTES && value.as_bytes().starts_with(HASHED.as_bytes())
}

/// The program of a run, in `run.json`. Its arguments, its environment and its output are not recorded: they may hold passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramInfo {
    /// The name of its file.
    pub name: String,
    /// Whether values other than the shop's are recorded as hashes.
    pub hashes_values: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramEvent {
    pub at: Nanos,
    pub change: ProgramChange,
}

recorded!(ProgramEvent { at, change });

/// A `process` is the id of one of the program's processes; 0 where it was not found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramChange {
    Started {
        process: u32,
    },
    /// The calls of this worker are requests of a process. A process has as many workers as it has had requests in flight.
    Worker {
        worker: u32,
        process: u32,
    },
    /// A process opened this stream of watches.
    WatchStream {
        stream: u32,
        process: u32,
    },
    /// So many requests were passed on without a record: their gRPC method, or what else they were.
    Unrecorded {
        method: String,
        requests: u64,
    },
    /// It ended: by itself, or after the run had sent it SIGTERM.
    Exited {
        exit: ProcessExit,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stopped: Option<ProgramStop>,
    },
}

recorded!(enum ProgramChange {
    0 => Started { process },
    1 => Worker { worker, process },
    2 => WatchStream { stream, process },
    3 => Unrecorded { method, requests },
    4 => Exited { exit; stopped },
});

/// Why a run stopped its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramStop {
    /// The load had lasted as long as the scenario says.
    LoadOver,
    /// The run ended early: it was interrupted, had found a violation, or had waited in vain for the first request.
    RunStopped,
}

recorded!(number ProgramStop { 0 => LoadOver, 1 => RunStopped });
