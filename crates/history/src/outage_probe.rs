//! The probe that measures outages: requests that ticketcd sends at a steady pace beside the load, and that change nothing.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::{MemberIndex, Nanos};

/// One request of the probe has ended. It is not recorded as a call, because it is not load and the checks have nothing to learn from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutageProbe {
    /// Whether it was a transaction that goes through Raft. Otherwise it was a linearizable read.
    pub is_write: bool,
    pub member: MemberIndex,
    pub sent: Nanos,
    pub done: Nanos,
    pub succeeded: bool,
}

recorded!(OutageProbe { is_write, member, sent, done, succeeded });
