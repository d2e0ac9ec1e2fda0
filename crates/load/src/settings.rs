//! The `[load]` table of a scenario.

use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::{
    Arrivals, Cancellations, Closed, Constant, Dataset, Housekeeping, KeepAlive, Mix, Pinning, Queries, Watchers,
};
use ticketcd_base::settings::units::{Rate, Span, Target};
use ticketcd_history::MemberIndex;
use ticketcd_model::Keyspace;

use super::fans::Fans;
use super::shop::{Alternatives, OptimisticSettings, ShopSettings, Strategy};
use super::table::{ApiSettings, Workload};
use super::workload::{WorkloadPlan, WorkloadSettings};

/// The load to send to the cluster: ticket sales by default, or another workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Load {
    /// Sell to a crowd of fans, who order once each, instead of to buyers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fans: Option<Fans>,
    /// Number of buyers, or of clients if the workload is not the shop. Each runs one operation at a time.
    #[serde(alias = "clients")]
    pub buyers: u32,
    /// Minimum number of purchase transactions (in other workloads, requests) that must be in flight when each fault begins, or at the peak
    /// if there are no faults. With fewer, the run is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight_min: Option<u32>,
    /// Minimum number of operations that must get a response. On a slow machine, the load goes on for up to 30 s longer to reach it. If
    /// that is not enough, the run is invalid. For an open-loop load, or one with a `total`, it applies only if a limit such as a full disk
    /// ends the load early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operations_min: Option<u32>,
    /// Number of driver processes to spread the buyers over: pods on Kubernetes, and otherwise processes on this machine. By default, all
    /// buyers run in the main process.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub drivers: Option<u8>,
    /// The workload to run. Only the shop has a dataset, a strategy and a mix.
    pub workload: Workload,
    /// The purchase strategy. Give its name, or a table of its settings such as `strategy.hold = { ttl = "4s" }`.
    #[schemars(schema_with = "strategy_schema")]
    pub strategy: Strategy,
    /// Settings for other strategies, used when you select one with `--strategy NAME` or in a matrix.
    #[serde(skip_serializing_if = "Alternatives::is_empty")]
    pub alternatives: Alternatives,
    /// How long the load runs, excluding the warm-up. A crowd of fans sets this itself.
    pub duration: Span,
    /// End the load after this many operations, excluding the warm-up. `duration` then becomes an upper limit. Each fault must wait for a
    /// share of the sale, or be due before a fixed rate reaches the total.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u32>,
    /// End the load soon after the cluster recovers from the last scheduled fault. `duration` then becomes an upper limit, and random
    /// faults stop when the fault schedule ends.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ends_with_faults: bool,
    /// End the load when every ticket is sold. `duration` and `total` then become upper limits, and a sale that has not sold out by then
    /// cannot pass.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ends_sold_out: bool,
    /// Hold purchases back so that a fault with `when.event.sold` comes at its share, however large the crowd is. With `false`, the fault
    /// meets every buyer's transaction in flight, but can miss its share by as many tickets as those transactions claim.
    // Always written, because a recorded scenario without this key is from before exact shares.
    pub exact_shares: bool,
    /// How long the load runs before the measurement window starts. It ends early if it could sell more than a tenth of the tickets. A web
    /// shop, and a load that waits for the sale, have no warm-up by default.
    pub warm_up: Span,
    /// The arrival model, which determines when operations start.
    pub arrivals: Arrivals,
    /// The operations that buyers perform, as relative weights.
    pub mix: Mix,
    /// Minimum number of tickets of one type in an order. For orders of a fixed size, give `quantity_max` the same value.
    pub quantity_min: u32,
    /// Maximum number of tickets of one type in an order. The quantity is sampled uniformly from `quantity_min` to this value.
    pub quantity_max: u32,
    /// Maximum number of ticket types in an order. The number is sampled uniformly from 1 to this value.
    pub types_max: u32,
    /// Number of buyers who order for the same users. With more than 1, they compete for those users' purchase lists.
    pub buyers_per_user: u32,
    /// How buyers choose the member to send a request to.
    pub members: Pinning,
    /// The members that the buyers are spread over, such as `["m1", "m2"]` for one site. By default they use all members. Allowed only
    /// with `members = "pinned"`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub only_members: Vec<Target>,
    /// Keep-alive pings. Allowed only with `members = "failover"`.
    #[serde(skip_serializing_if = "KeepAlive::is_default")]
    pub keep_alive: KeepAlive,
    /// Timeout for each request.
    pub timeout: Span,
    /// The summary counts the fans or orders that waited longer than this, and so do the metrics that end in `waited_over_bound`. The
    /// default is "1s". It changes nothing in the load, and `time_scale` does not apply to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_bound: Option<Span>,
    /// Settings for queries. Allowed only if `mix` includes queries.
    pub queries: Queries,
    /// Settings for cancellations. Allowed only if `mix` includes cancellations.
    pub cancellations: Cancellations,
    /// Settings for stock boards (watches). Allowed only if `mix` includes them.
    #[serde(rename = "boards")]
    pub watchers: Watchers,
    /// Compaction and defragmentation during the load.
    pub housekeeping: Housekeeping,
    /// Clients that run another workload beside the buyers.
    #[serde(skip_serializing_if = "Background::is_default")]
    pub background: Background,
    /// Number of connections to each member. Drivers divide them among themselves, but each needs at least one.
    pub channels: u16,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            fans: None,
            buyers: 100,
            in_flight_min: None,
            operations_min: None,
            drivers: None,
            workload: Workload::Shop,
            strategy: Strategy::Optimistic(OptimisticSettings::default()),
            alternatives: Alternatives::default(),
            duration: Span::seconds(10),
            total: None,
            ends_with_faults: false,
            ends_sold_out: false,
            exact_shares: true,
            warm_up: Span::seconds(1),
            arrivals: Arrivals::Closed(Closed { think: Span::milliseconds(0) }),
            mix: Mix::default(),
            quantity_min: 1,
            quantity_max: 2,
            types_max: 1,
            buyers_per_user: 1,
            members: Pinning::Pinned,
            only_members: Vec::new(),
            keep_alive: KeepAlive::default(),
            timeout: Span::milliseconds(2000),
            wait_bound: None,
            queries: Queries::default(),
            cancellations: Cancellations::default(),
            watchers: Watchers::default(),
            housekeeping: Housekeeping::default(),
            background: Background::default(),
            channels: 1,
        }
    }
}

/// Clients that run another workload beside the buyers. Their requests are checked, but don't count in the load's figures or objectives.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Background {
    /// Number of background clients. With 0, there are none.
    pub clients: u32,
    /// Mean pause between two operations of a client.
    pub think: Span,
    /// The workload to run. It must not use locks or users. If the buyers have stock boards, its watches count towards `load.boards.open_max`.
    pub workload: Workload,
}

impl Default for Background {
    fn default() -> Self {
        let workload = Workload::Api(ApiSettings { watch: 0, ..ApiSettings::default() });
        Self { clients: 0, think: Span::milliseconds(10), workload }
    }
}

impl Background {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Load {
    /// A one-word label for the load: the name of the purchase strategy for the shop, and otherwise the name of the workload.
    pub fn subject(&self) -> &'static str {
        match &self.workload {
            Workload::Shop => self.strategy.name(),
            other => other.name(),
        }
    }

    /// How many clients take part: the fans, or else the buyers.
    pub fn clients(&self) -> u32 {
        self.fans.as_ref().map_or(self.buyers, Fans::count)
    }

    /// How many clients are likely to have a request in flight at the worst moment. Fans pile up for as long as a request may take.
    pub fn concurrency(&self) -> u32 {
        self.fans.as_ref().map_or(self.buyers, |fans| fans.arriving_within(self.timeout.0))
    }

    /// The number of operations after which the load ends, if that is fixed. Each fan counts as one.
    pub fn operations(&self) -> Option<u32> {
        self.fans.as_ref().map(Fans::count).or(self.total)
    }

    /// The arrival model that describes the load. Fans are an open loop.
    pub fn arrival_model(&self) -> Arrivals {
        match &self.fans {
            Some(fans) => Arrivals::Constant(Constant { rate: Rate::PerSecond(fans.rate()) }),
            None => self.arrivals.clone(),
        }
    }

    /// Whether `duration` is only an upper limit, because something else ends the load.
    pub fn is_open_ended(&self) -> bool {
        self.operations().is_some() || self.ends_with_faults || self.ends_sold_out || self.arrivals.is_search()
    }

    /// The minimum number of operations, if the load has one and can be extended to reach it. A closed-loop load completes fewer operations
    /// on a busy machine, so without a minimum a short run could pass after testing very little. For any other load, `operations_min`
    /// counts only if the run has to stop that load early.
    pub fn minimum_operations(&self) -> Option<u64> {
        self.operations_min.filter(|_| self.arrivals.is_closed() && self.operations().is_none()).map(u64::from)
    }

    /// The members in `only_members`.
    pub fn chosen_members(&self) -> Vec<MemberIndex> {
        self.only_members
            .iter()
            .filter_map(|target| if let Target::Member(index) = target { Some(MemberIndex(*index)) } else { None })
            .collect()
    }

    /// How long the measurement window lasts at this many operations per second.
    pub fn duration_at(&self, rate: f64) -> Duration {
        let needed = self.operations().and_then(|total| Duration::try_from_secs_f64(f64::from(total) / rate).ok());
        needed.map_or(self.duration.0, |needed| needed.min(self.duration.0))
    }

    /// Operations a second that the load offers at most; infinite where only the cluster limits them.
    pub fn offered_rate(&self) -> f64 {
        let per_second = |rate: &Rate| match rate {
            Rate::PerSecond(rate) => *rate,
            Rate::Share(_) => f64::INFINITY,
        };
        match &self.arrival_model() {
            Arrivals::Search(_) => f64::INFINITY,
            Arrivals::Closed(closed) => f64::from(self.buyers) / closed.think.0.as_secs_f64(),
            Arrivals::Constant(constant) | Arrivals::Poisson(constant) => per_second(&constant.rate),
            Arrivals::Ramp(ramp) => f64::midpoint(per_second(&ramp.from), per_second(&ramp.to)),
            Arrivals::Spike(spike) => {
                let share = (spike.lasts.0.as_secs_f64() / self.duration.0.as_secs_f64()).min(1.0);
                per_second(&spike.base) * (1.0 - share) + per_second(&spike.peak) * share
            }
        }
    }

    /// The background clients as a load of their own, which reaches the members as the buyers do. `None` if there are no such clients.
    pub fn background_load(&self) -> Option<Self> {
        let Background { clients, think, workload } = &self.background;
        (*clients > 0).then(|| Self {
            buyers: *clients,
            workload: workload.clone(),
            arrivals: Arrivals::Closed(Closed { think: *think }),
            duration: self.duration,
            members: self.members,
            only_members: self.only_members.clone(),
            keep_alive: self.keep_alive,
            timeout: self.timeout,
            housekeeping: self.housekeeping.clone(),
            ..Self::default()
        })
    }

    /// The settings of whichever workload the scenario runs.
    pub fn workload_settings(&self) -> Box<dyn WorkloadSettings + '_> {
        self.workload.settings(self.into())
    }

    /// Collects what a workload needs to know about a run with this load.
    pub fn workload_plan<'a>(&'a self, dataset: &'a Dataset, seed: u64, keys: &'a Keyspace) -> WorkloadPlan<'a> {
        WorkloadPlan { clients: self.clients(), duration: self.duration.0, housekeeping: &self.housekeeping, dataset, seed, keys }
    }

    /// The weights in the shop's `mix`, each with its key in the scenario.
    pub fn weights(&self) -> Vec<(&'static str, u32)> {
        ShopSettings::from(self).weights_by_key()
    }

    /// Whether the load is meant to sell tickets, in which case a run without any sale proves nothing. Cancellations count, because a
    /// buyer must buy before it can cancel.
    pub fn is_to_sell(&self) -> bool {
        self.workload == Workload::Shop && (self.mix.purchase > 0 || self.mix.cancel > 0)
    }

    /// The settings of the watches that the clients open, or `None` if they open no watches.
    pub fn watches(&self) -> Option<Watchers> {
        self.workload_settings().watches()
    }
}

impl<'a> From<&'a Load> for ShopSettings<'a> {
    /// Borrows the keys of `[load]` that configure the shop.
    fn from(load: &'a Load) -> Self {
        let Load { fans, buyers_per_user, strategy, mix, quantity_min, quantity_max, types_max, queries, cancellations, watchers, .. } =
            load;
        Self {
            fans: fans.as_ref(),
            buyers: load.clients(),
            buyers_per_user: *buyers_per_user,
            ends_sold_out: load.ends_sold_out,
            strategy,
            mix,
            quantity_min: *quantity_min,
            quantity_max: *quantity_max,
            types_max: *types_max,
            queries,
            cancellations,
            watchers,
        }
    }
}

/// The JSON schema of `load.strategy`, which is either the name of a strategy or a table with its settings.
fn strategy_schema(schemas: &mut SchemaGenerator) -> Schema {
    json_schema!({ "anyOf": [{ "type": "string", "enum": Strategy::names_with_defaults() }, schemas.subschema_for::<Strategy>()] })
}
