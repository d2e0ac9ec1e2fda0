//! What a run was about to run out of when it stopped its load.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Nanos;
use crate::coding::recorded;
use crate::quantity::{duration, size};

/// What a run was short of. What it `needed` is an estimate for the drain, the audit and the checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Shortage {
    Memory {
        available_bytes: u64,
        needed_bytes: u64,
    },
    Disk {
        directory: String,
        available_bytes: u64,
        needed_bytes: u64,
    },
    Budget {
        needed: Nanos,
    },
    /// A client had nearly used up the numbers of its calls.
    CallNumbers,
}

recorded!(enum Shortage {
    0 => Memory { available_bytes, needed_bytes }, 1 => Disk { directory, available_bytes, needed_bytes }, 2 => Budget { needed },
    3 => CallNumbers,
});

impl Shortage {
    /// What would let the load run longer, as a sentence.
    pub fn advice(&self) -> &'static str {
        match self {
            Self::Memory { .. } => "Give the run more memory, or write less.",
            Self::Disk { .. } => "Free some space, or choose another disk with --out and TMPDIR.",
            Self::Budget { .. } => "Pass a longer --budget, or write less.",
            Self::CallNumbers => "Spread the load over more clients.",
        }
    }
}

/// The clause after "because".
impl fmt::Display for Shortage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        const FINISHING: &str = "and finishing the run could take";
        match self {
            Self::Memory { available_bytes, needed_bytes } => {
                write!(out, "only {} of memory was left, {FINISHING} {}", size(*available_bytes), size(*needed_bytes))
            }
            Self::Disk { directory, available_bytes, needed_bytes } => {
                write!(out, "only {} of disk space was left in {directory}, {FINISHING} {}", size(*available_bytes), size(*needed_bytes))
            }
            Self::Budget { needed } => write!(out, "the time budget was running out, {FINISHING} {}", duration(*needed)),
            Self::CallNumbers => out.write_str("a client had sent over 4 billion requests, which is all that the history can number"),
        }
    }
}
