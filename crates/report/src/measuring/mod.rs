//! What happened in a run, in numbers: load, latency, availability, resources and coverage, gathered from its events.

/// Defines `all` and a lookup method for an enum from one table. The lookup is a `match`, so a missing variant does not compile.
macro_rules! variant_table {
    ($visibility:vis fn $lookup:ident() -> $entry:ty { $($variant:ident => $value:expr,)* }) => {
        $visibility fn all() -> impl Iterator<Item = Self> {
            [$(Self::$variant),*].into_iter()
        }

        $visibility fn $lookup(self) -> $entry {
            match self { $(Self::$variant => $value,)* }
        }
    };
}

pub mod attempts;
pub mod availability;
pub mod background;
pub mod bottleneck;
pub(crate) mod buyer_names;
pub(crate) mod calls;
pub(crate) mod concurrency;
pub mod configurations;
pub mod connections;
pub mod coverage;
pub mod coverage_points;
pub mod deletions;
pub(crate) mod delivery;
pub mod disk_latency;
pub mod distribution;
pub mod doubts;
pub(crate) mod downtime;
pub mod drift;
pub mod drivers;
pub mod emergency_stop;
pub mod environment_failures;
pub mod failure_causes;
pub mod failure_tally;
pub mod failures;
pub mod fates;
pub mod fault_kinds;
pub mod fault_name;
pub mod figure;
pub mod figures;
pub mod growth;
pub mod in_flight;
pub(crate) mod intervals;
pub mod latency;
pub mod leadership;
pub(crate) mod list_sizes;
mod load_result;
pub mod majority;
pub mod member_figures;
pub mod member_outages;
pub mod member_remarks;
pub(crate) mod metrics;
pub mod operations;
pub(crate) mod order_book;
pub mod orders;
pub(crate) mod outages;
pub(crate) mod ramp_up;
pub(crate) mod ranked;
pub mod rate_search;
pub mod recovery;
pub(crate) mod resends;
pub mod resources;
pub mod restores;
pub mod rollback;
pub mod sale;
pub(crate) mod sale_points;
pub(crate) mod sale_states;
pub mod series;
pub mod settling;
pub mod short_pauses;
pub(crate) mod sold_by_then;
pub(crate) mod space_alarm;
pub(crate) mod spans;
pub(crate) mod spool;
pub mod statistics;
mod steady_state;
pub mod steps;
pub(crate) mod traffic;
pub mod upgrade;
pub mod watchers;
pub mod windows;
pub(crate) mod write_matcher;
