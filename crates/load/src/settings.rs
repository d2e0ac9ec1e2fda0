//! The settings of a load, as a scenario has them.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::{Arrivals, Cancellations, Closed, Housekeeping, KeepAlive, Mix, Pinning, Queries, Watchers};
use ticketcd_base::settings::units::Span;
use ticketcd_shop::shop::purchase::{Alternatives, OptimisticSettings, Strategy};

use super::table::Workload;

/// The load to send to the cluster: ticket sales by default, or another workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Load {
    /// Number of buyers, or of clients if the workload is not the shop. Each runs one operation at a time.
    #[serde(alias = "clients")]
    pub buyers: u32,
    /// Minimum number of purchase transactions (in other workloads, requests) that must be in flight when each fault begins, or at the peak
    /// if there are no faults. With fewer, the run is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight_min: Option<u32>,
    /// Number of driver processes to spread the buyers over: pods on Kubernetes, and otherwise processes on this machine. By default, all
    /// buyers run in the main process.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub drivers: Option<u8>,
    /// The workload to run. Only the shop has a dataset, a strategy and a mix.
    pub workload: Workload,
    /// The purchase strategy. Give its name, or a table of its settings such as `strategy.hold = { ttl = "4s" }`.
    #[schemars(schema_with = "name_or_table")]
    pub strategy: Strategy,
    /// Settings for other strategies, used when you select one with `--strategy NAME` or in a matrix.
    #[serde(skip_serializing_if = "Alternatives::is_empty")]
    pub alternatives: Alternatives,
    /// How long the load runs, excluding the warm-up.
    pub duration: Span,
    /// End the load soon after the cluster recovers from the last scheduled fault. `duration` then becomes an upper limit, and random
    /// faults stop when the fault schedule ends.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ends_with_faults: bool,
    /// How long the load runs before the measurement window starts.
    pub warm_up: Span,
    /// The arrival model, which determines when operations start.
    pub arrivals: Arrivals,
    /// The operations that buyers perform, as relative weights.
    pub mix: Mix,
    /// Maximum number of tickets of one type in an order. The quantity is sampled uniformly from 1 to this value.
    pub quantity_max: u32,
    /// Maximum number of ticket types in an order. The number is sampled uniformly from 1 to this value.
    pub types_max: u32,
    /// How buyers choose the member to send a request to.
    pub members: Pinning,
    /// Keep-alive pings. Allowed only with `members = "failover"`.
    #[serde(skip_serializing_if = "KeepAlive::is_default")]
    pub keep_alive: KeepAlive,
    /// Timeout for each request.
    pub timeout: Span,
    /// Settings for queries. Allowed only if `mix` includes queries.
    pub queries: Queries,
    /// Settings for cancellations. Allowed only if `mix` includes cancellations.
    pub cancellations: Cancellations,
    /// Settings for stock boards (watches). Allowed only if `mix` includes them.
    #[serde(rename = "boards")]
    pub watchers: Watchers,
    /// Compaction and defragmentation during the load.
    pub housekeeping: Housekeeping,
    /// Number of connections to each member.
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
            watchers: Watchers::default(),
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
        let Mix { purchase, search, orders, revenue, range_compare, cancel, watcher } = self.mix;
        [
            ("purchase", purchase),
            ("search", search),
            ("orders", orders),
            ("revenue", revenue),
            ("range_guard", range_compare),
            ("cancel", cancel),
            ("board", watcher),
        ]
    }

    /// Whether tickets are to be sold: then a run without sales has shown nothing. A buyer that cancels has to buy first.
    pub fn is_to_sell(&self) -> bool {
        self.workload == Workload::Shop && (self.mix.purchase > 0 || self.mix.cancel > 0)
    }

    /// The settings of the watches that clients open; none if they open none.
    pub fn watches(&self) -> Option<Watchers> {
        self.workload.watches(self)
    }
}

/// The schema of a strategy: a table with one strategy and its settings, or a bare name.
fn name_or_table(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "anyOf": [{ "type": "string", "enum": Strategy::names_with_defaults() }, generator.subschema_for::<Strategy>()] })
}
