//! What happened to members' processes, as data.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::{MemberIndex, Nanos};

/// The beginning of a line in a member's log where a part of it was left out, because the log was too large.
pub const LOG_CUT: &str = "ticketcd: this log is cut here";

/// Something happened to a member's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberEvent {
    pub member: MemberIndex,
    pub at: Nanos,
    pub change: MemberChange,
}

recorded!(MemberEvent { member, at, change });

/// What happened to a member's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// The first incarnation is 1.
    Started { incarnation: u32, pid: u32 },
    /// It ended, which was expected when we ended it.
    Exited { exit: ProcessExit, expected: bool },
}

recorded!(enum MemberChange { 0 => Started { incarnation, pid }, 1 => Exited { exit, expected } });

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessExit {
    /// By itself, with this exit code.
    Code(i32),
    Signal(i32),
    /// Killed by the kernel, because its supervisor had ended.
    WithSupervisor,
    /// It is not known how.
    Unknown,
}

recorded!(enum ProcessExit { 0 => Code(value), 1 => Signal(value), 2 => WithSupervisor, 3 => Unknown });

impl ProcessExit {
    /// Whether something else ended it: etcd sends itself none of these signals.
    pub fn is_from_outside(self) -> bool {
        // SIGHUP, SIGINT, SIGKILL and SIGTERM.
        let is_foreign = |signal: i32| matches!(signal, 1 | 2 | 9 | 15);
        match self {
            Self::Signal(signal) => is_foreign(signal),
            // A container reports 128 and the signal.
            Self::Code(code) => is_foreign(code - 128),
            Self::WithSupervisor => true,
            Self::Unknown => false,
        }
    }
}

impl fmt::Display for ProcessExit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Code(code) => write!(formatter, "exit code {code}"),
            Self::Signal(signal) => match signal_name(signal) {
                Some(name) => formatter.write_str(name),
                None => write!(formatter, "signal {signal}"),
            },
            Self::WithSupervisor => formatter.write_str("SIGKILL, because its supervisor had exited"),
            Self::Unknown => formatter.write_str("exit status unknown"),
        }
    }
}

/// The names of signals that end processes; their numbers are the same on every architecture.
fn signal_name(signal: i32) -> Option<&'static str> {
    Some(match signal {
        1 => "SIGHUP",
        2 => "SIGINT",
        3 => "SIGQUIT",
        4 => "SIGILL",
        6 => "SIGABRT",
        8 => "SIGFPE",
        9 => "SIGKILL",
        11 => "SIGSEGV",
        13 => "SIGPIPE",
        15 => "SIGTERM",
        _ => return None,
    })
}
