//! The availability of a run as results have it: outages of writes and of linearizable reads, and the failed requests of the load.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Access;

use crate::measuring::figure::{Figure, Precision, Unfinished};
use crate::numbers::{count, counted};

/// What a part of a run cost its clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AvailabilityResult {
    /// The longest time in which no write was both sent and acknowledged; none when no write was sent. Responses to earlier writes
    /// can still arrive in it.
    pub write_outage: Option<Outage>,
    /// The same for linearizable reads.
    pub read_outage: Option<Outage>,
    /// The longest time without a leader: 0 seconds if there always was one, and none if the members never reported one.
    pub leader_outage: Option<Outage>,
    /// Requests of the load that ended with an error or timed out. An attempt that a client with failover retried is not counted, nor is an
    /// error that etcd returns for the content of a request, such as a compacted revision, or a wait that
    /// `coordination` gives up on purpose.
    pub failed_requests: u64,
}

/// A time without a leader, or without a successful request of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Outage {
    /// When it began, seconds since the counted load began (`load.began_seconds`).
    pub start_seconds: f64,
    /// How long it lasted in seconds, without ticketcd's own pauses.
    pub seconds: f64,
    /// Whether the load ended in the middle of an outage, so that the longest one may have been longer than this.
    pub is_lower_bound: bool,
    /// Whether it was measured without the probe. It then includes the times in which the load's clients sent nothing or waited for lost
    /// requests, so etcd's outage may have been shorter.
    pub is_upper_bound: bool,
}

/// The availability of the whole counted load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LoadAvailability {
    #[serde(flatten)]
    pub whole: AvailabilityResult,
    /// Attempts that failed and that clients with failover sent again.
    pub retried_requests: u64,
    /// The length of each of `intervals`, seconds: a tenth, or more in a load of over a minute.
    pub interval_seconds: f64,
    /// The requests that ended in each interval, from the start of the counted load.
    #[serde(serialize_with = "crate::json::a_line_each")]
    pub intervals: Vec<RequestCounts>,
}

/// Requests that ended in an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RequestCounts {
    /// Writes that succeeded.
    pub writes: u64,
    /// Linearizable reads that succeeded.
    pub reads: u64,
    /// Requests of any kind that failed.
    pub failed: u64,
}

impl AvailabilityResult {
    pub fn outage(&self, access: Access) -> Option<Outage> {
        match access {
            Access::Write => self.write_outage,
            Access::Read => self.read_outage,
        }
    }

    /// The longest time without a leader, if there was any.
    pub fn without_leader(&self) -> Option<Outage> {
        self.leader_outage.filter(|outage| outage.seconds > 0.0)
    }

    /// The outages of writes and of reads as cells of a table.
    pub(crate) fn outage_cells(&self) -> [String; 2] {
        Access::ALL.map(|access| self.outage(access).map_or_else(|| "–".to_owned(), Outage::length))
    }

    /// `longest outage: writes 1.2 s, linearizable reads 1.1 s; 364 requests failed`.
    pub(crate) fn sentence(&self) -> String {
        self.sentence_after("longest outage")
    }

    fn sentence_after(&self, lead: &str) -> String {
        let outage = |access: Access| Some(format!("{}s {}", access.request(), self.outage(access)?.length()));
        let leaderless = self.without_leader().map(|outage| format!("no leader for {}", outage.length()));
        let outages = Access::ALL.into_iter().filter_map(outage).chain(leaderless).join(", ");
        let longest = if outages.is_empty() { outages } else { format!("{lead}: {outages}; ") };
        match self.failed_requests {
            // An error that etcd returns for the content of a request is not counted here, but may make its operation fail.
            0 => format!("{longest}no request failed because of an outage"),
            failed => format!("{longest}{} failed", counted(failed, "request")),
        }
    }
}

impl LoadAvailability {
    /// What stands behind the label "Outage".
    pub(crate) fn sentence(&self) -> String {
        let whole = self.whole.sentence_after("longest");
        if self.retried_requests == 0 { whole } else { format!("{whole}, {} retried", count(self.retried_requests)) }
    }
}

impl Outage {
    pub(crate) fn length(self) -> String {
        self.figure().in_cell()
    }

    pub(crate) fn figure(self) -> Figure {
        let figure = Figure::milliseconds(self.seconds * 1e3);
        if self.is_upper_bound {
            return Figure { precision: Precision::Unprobed { is_open: self.is_lower_bound }, ..figure };
        }
        figure.at_least_for(self.is_lower_bound.then_some(Unfinished::Outage))
    }
}
