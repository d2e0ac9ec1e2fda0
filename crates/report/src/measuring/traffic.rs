//! Who sent each request, and in which part of the run. This is decided here once, and every figure and every claim about coverage reads
//! the result, so that no two of them can disagree about what the load was.

use rustc_hash::FxHashSet;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::watch::WatchRole;

/// On whose behalf a request was sent, or a watch was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// An operation of the load.
    Load,
    /// An operation of the load that etcd must reject.
    InvalidRequest,
    /// What the load's clients send so that their operations can work, such as lease grants and background renewals.
    Support,
    /// A request of a background client. It tests etcd, but says nothing about what the load's clients experience.
    Background,
    /// A compaction or a defragmentation that the scenario asks for.
    Maintenance,
    /// ticketcd writes the initial data.
    Setup,
    /// ticketcd probes the cluster or cleans up. The record does not tell these two apart.
    ProbeOrCleanUp,
    /// ticketcd reads a key back after the load.
    ReadBack,
    /// One of the watches with which ticketcd collects evidence.
    Collector,
}

impl Origin {
    pub(crate) fn of(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Invalid => Self::InvalidRequest,
            Purpose::Grant | Purpose::Renew | Purpose::Acquire | Purpose::Release => Self::Support,
            Purpose::Housekeeping | Purpose::Defragment => Self::Maintenance,
            Purpose::Background => Self::Background,
            Purpose::Seed => Self::Setup,
            Purpose::Barrier | Purpose::Settle => Self::ProbeOrCleanUp,
            Purpose::Unstated
            | Purpose::Purchase
            | Purpose::Search
            | Purpose::Orders
            | Purpose::Revenue
            | Purpose::PastRevenue
            | Purpose::SeatMap
            | Purpose::Cancel
            | Purpose::RangeCompare
            | Purpose::Watcher
            | Purpose::Put
            | Purpose::Range
            | Purpose::Txn
            | Purpose::Update
            | Purpose::Create
            | Purpose::Delete
            | Purpose::Event
            | Purpose::Get
            | Purpose::List
            | Purpose::Watch
            | Purpose::Lease
            | Purpose::Lock
            | Purpose::Election
            | Purpose::Admin
            | Purpose::KeepAlive => Self::Load,
        }
    }

    /// Whether it counts in the totals and rates of the load.
    pub(crate) fn is_operation(self) -> bool {
        matches!(self, Self::Load | Self::InvalidRequest)
    }

    /// Whether a client of the load waits for it to succeed, so that it shows whether the cluster is available.
    pub(crate) fn needs_service(self) -> bool {
        matches!(self, Self::Load | Self::Support)
    }

    /// Whether the scenario asks for it. Everything else is ticketcd's own traffic.
    fn is_of_scenario(self) -> bool {
        matches!(self, Self::Load | Self::InvalidRequest | Self::Support | Self::Background | Self::Maintenance)
    }
}

/// When a request was sent, relative to the measurement window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Before,
    Measured,
    After,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class {
    pub(crate) origin: Origin,
    pub(crate) stage: Stage,
}

impl Class {
    /// Whether a run may claim to have tested what this request relies on. After the load, clients only finish and tidy up.
    pub(crate) fn earns_coverage(self) -> bool {
        self.origin.is_of_scenario() && self.stage != Stage::After
    }

    /// Whether it belongs in the figures of the measurement window.
    pub(crate) fn is_measured(self) -> bool {
        self.origin.needs_service() && self.stage == Stage::Measured
    }
}

#[derive(Default)]
pub(crate) struct Traffic {
    measured_from: Option<Nanos>,
    load_over: Option<Nanos>,
    collectors: FxHashSet<u32>,
}

impl Traffic {
    /// Must see every event. Returns the class of an invocation or of a watch's response, and `None` for any other event.
    pub(crate) fn classify(&mut self, event: &Event) -> Option<Class> {
        match event {
            Event::Invoke(invoke) => {
                let stage = self.stage(invoke.sent);
                // A read of the load is a single request, so one that begins after the load is not part of any operation.
                let is_read_back = invoke.purpose == Purpose::Range && stage == Stage::After;
                return Some(Class { origin: if is_read_back { Origin::ReadBack } else { Origin::of(invoke.purpose) }, stage });
            }
            Event::WatchBatch(batch) => {
                let origin = if self.collectors.contains(&batch.subscription) { Origin::Collector } else { Origin::Load };
                return Some(Class { origin, stage: self.stage(batch.at) });
            }
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector => drop(self.collectors.insert(opened.subscription)),
            Event::Phase(began) => match began.phase {
                Phase::Measurement => self.measured_from = self.measured_from.or(Some(began.at)),
                Phase::LoadOver | Phase::Drain => self.load_over = self.load_over.or(Some(began.at)),
                _ => {}
            },
            _ => {}
        }
        None
    }

    fn stage(&self, at: Nanos) -> Stage {
        match (self.measured_from, self.load_over) {
            (_, Some(over)) if at >= over => Stage::After,
            (Some(from), _) if at >= from => Stage::Measured,
            _ => Stage::Before,
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::metric::{Metric, Timed};

    use super::*;

    #[test]
    fn the_metrics_and_the_classification_agree_on_what_an_operation_is() {
        for operation in Metric::OPERATIONS {
            if let Timed::All(purpose) = operation {
                assert_eq!(Origin::of(purpose).is_operation(), !operation.is_housekeeping(), "{purpose:?}");
            }
        }
    }
}
