//! A user's program as the load of a run. Its requests are calls and watches like any other; here is what else is known of it.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::member::ProcessExit;
use crate::request::lease_in_hex;
use crate::web_shop::WebShopInfo;
use crate::{Blob, Nanos};

/// What a value begins with that stands for another one: see [`is_hashed`].
pub const HASHED: &str = "hash:";

/// Bytes of such a value: its beginning, and 16 hexadecimal digits.
pub const HASHED_BYTES: usize = HASHED.len() + 16;

/// The names under which [`ProgramChange::Unrecorded`] counts traffic whose method is not known, and methods beyond the first few dozen.
pub const UNREADABLE_CONNECTION: &str = "a connection that is neither gRPC nor HTTP/1.1";
pub const OTHER_METHODS: &str = "other methods";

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
    /// Set if it is a web shop, which ticketcd's buyers order from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub web_shop: Option<WebShopInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramEvent {
    pub at: Nanos,
    pub change: ProgramChange,
}

recorded!(ProgramEvent { at, change });

/// One of the copies of a program that `--instances` starts, by its position from 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Instance {
    pub position: u8,
}

recorded!(Instance { position });

impl Instance {
    pub fn index(self) -> usize {
        self.position.into()
    }

    /// `i1` for the first.
    pub fn name(self) -> String {
        format!("i{}", self.index() + 1)
    }
}

/// The name of the lock or election that a key queues for, if the key is named after its lease: in hexadecimal by etcd and its Go
/// client, in decimal by others. Outside Go, a negative id in hexadecimal is usually its two's complement.
pub fn queue_of(key: &[u8], lease: i64) -> Option<&[u8]> {
    let name = |id: String| key.strip_suffix(id.as_bytes()).filter(|name| name.ends_with(b"/"));
    name(lease_in_hex(lease)).or_else(|| name(format!("{lease:x}"))).or_else(|| name(lease.to_string()))
}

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
    /// This many requests were passed on without a record: their gRPC method, or what else they were.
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
    /// A process is one of this instance.
    Belongs {
        process: u32,
        instance: Instance,
    },
    /// As `Exited`, of one instance.
    InstanceExited {
        instance: Instance,
        exit: ProcessExit,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stopped: Option<ProgramStop>,
    },
    /// The processes that were alive when the load had lasted its time: the program's own, and others that had connected to the proxy.
    Running {
        processes: Vec<u32>,
    },
    /// A connection of a process was ended by its member or by a fault.
    Disconnected {
        process: u32,
    },
}

recorded!(enum ProgramChange {
    0 => Started { process },
    1 => Worker { worker, process },
    2 => WatchStream { stream, process },
    3 => Unrecorded { method, requests },
    4 => Exited { exit; stopped },
    5 => Belongs { process, instance },
    6 => InstanceExited { instance, exit; stopped },
    7 => Running { processes },
    8 => Disconnected { process },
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::lock_key;

    #[test]
    fn a_lock_key_has_the_sign_of_a_negative_lease() {
        assert_eq!(lock_key(&"lock".into(), -255).as_bytes(), b"lock/-ff");
        assert_eq!(lock_key(&"lock".into(), i64::MIN).as_bytes(), b"lock/-8000000000000000");
        for key in ["lock/-ff", "lock/-255", "lock/ffffffffffffff01"] {
            assert_eq!(queue_of(key.as_bytes(), -255), Some(&b"lock/"[..]), "{key}");
        }
        assert_eq!(queue_of(b"lock/-ff", 255), None);
    }
}
