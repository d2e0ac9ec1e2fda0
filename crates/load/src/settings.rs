//! The settings of a load, as a scenario has them.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::{Arrivals, Boards, Cancellations, Closed, Housekeeping, KeepAlive, Mix, Pinning, Queries};
use ticketcd_base::settings::units::Span;
use ticketcd_shop::shop::purchase::{Alternatives, OptimisticSettings, Strategy};

use super::table::Workload;

/// The load on the shop, or on plain keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Load {
    /// Number of buyers, or of clients of another workload. Each runs one operation at a time.
    #[serde(alias = "clients")]
    pub buyers: u32,
    /// Purchase transactions, or requests of another workload, that must be in flight when each fault begins; without faults, at the peak.
    /// With fewer the run is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight_min: Option<u32>,
    /// Number of processes that share the buyers: pods on Kubernetes, else processes on this machine. By default the run's own process
    /// runs all of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub drivers: Option<u8>,
    /// What the load does. Another workload than the shop has no dataset, no strategy and no mix.
    pub workload: Workload,
    /// The purchase strategy: a name, or a table with its settings, such as `strategy.hold = { ttl = "4s" }`.
    #[schemars(schema_with = "name_or_table")]
    pub strategy: Strategy,
    /// Settings of other strategies, for `--strategy NAME` and for a matrix.
    #[serde(skip_serializing_if = "Alternatives::is_empty")]
    pub alternatives: Alternatives,
    /// How long the load lasts, warm-up not counted.
    pub duration: Span,
    /// Whether the load ends soon after the recovery from the last scheduled fault. `duration` is the longest it may last then, and
    /// random faults come only until the fault schedule is over.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ends_with_faults: bool,
    /// Load before the measurement window.
    pub warm_up: Span,
    /// When operations begin.
    pub arrivals: Arrivals,
    /// What buyers do, by weight.
    pub mix: Mix,
    /// Tickets of one type in an order, at most: a uniform random number from 1.
    pub quantity_max: u32,
    /// Ticket types in one order, at most: a uniform random number from 1.
    pub types_max: u32,
    /// Which member a buyer uses.
    pub members: Pinning,
    /// Keep-alive pings of `members = "failover"`. Rejected with another mode.
    #[serde(skip_serializing_if = "KeepAlive::is_default")]
    pub keep_alive: KeepAlive,
    /// Timeout of a request.
    pub timeout: Span,
    /// Settings of the queries of the mix. Rejected when the mix has none.
    pub queries: Queries,
    /// Settings of the cancellations of the mix. Rejected when the mix has none.
    pub cancellations: Cancellations,
    /// Settings of the watches (stock boards) of the mix. Rejected when the mix has none.
    pub boards: Boards,
    /// Compactions and defragmentations during the load.
    pub housekeeping: Housekeeping,
    /// Connections to each member.
    pub channels: u8,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            buyers: 100,
            in_flight_min: None,
            drivers: None,
            workload: Workload::Shop,
            strategy: Strategy::Optimistic(OptimisticSettings::default()),
            alternatives: Alternatives::default(),
            duration: Span::seconds(10),
            ends_with_faults: false,
            warm_up: Span::seconds(1),
            arrivals: Arrivals::Closed(Closed { think: Span::milliseconds(0) }),
            mix: Mix::default(),
            quantity_max: 2,
            types_max: 1,
            members: Pinning::Pinned,
            keep_alive: KeepAlive::default(),
            timeout: Span::milliseconds(2000),
            queries: Queries::default(),
            cancellations: Cancellations::default(),
            boards: Boards::default(),
            housekeeping: Housekeeping::default(),
            channels: 1,
        }
    }
}

impl Load {
    /// What is run, in a word: the purchase strategy, or the name of another workload.
    pub fn subject(&self) -> &'static str {
        match &self.workload {
            Workload::Shop => self.strategy.name(),
            other => other.name(),
        }
    }

    /// The weights of the mix, each with its key.
    pub fn weights(&self) -> [(&'static str, u32); 7] {
        let Mix { purchase, search, orders, revenue, range_guard, cancel, board } = self.mix;
        [
            ("purchase", purchase),
            ("search", search),
            ("orders", orders),
            ("revenue", revenue),
            ("range_guard", range_guard),
            ("cancel", cancel),
            ("board", board),
        ]
    }

    /// Whether tickets are to be sold: then a run without sales has shown nothing. A buyer that cancels has to buy first.
    pub fn is_to_sell(&self) -> bool {
        self.workload == Workload::Shop && (self.mix.purchase > 0 || self.mix.cancel > 0)
    }

    /// The settings of the watches that clients open; none if they open none.
    pub fn watches(&self) -> Option<Boards> {
        self.workload.watches(self)
    }
}

/// The schema of a strategy: a table with one strategy and its settings, or a bare name.
fn name_or_table(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "anyOf": [{ "type": "string", "enum": Strategy::names_with_defaults() }, generator.subschema_for::<Strategy>()] })
}
