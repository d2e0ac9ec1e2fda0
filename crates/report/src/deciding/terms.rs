//! What a run owes by its scenario.

use std::time::Duration;

use ticketcd_base::settings::types::{Arrivals, Known, Objective, Pinning};
use ticketcd_judge::program::Acceptance;

use crate::measuring::coverage_points::CoveragePoint;

/// What a run owes by its scenario: all that a report needs of it.
#[derive(Clone, Debug)]
pub struct Terms {
    /// SHA-256 of the scenario's text.
    pub scenario_sha256: String,
    pub objectives: Vec<Objective>,
    pub known: Vec<Known>,
    /// The situations that the scenario is meant to reach.
    pub reaches: Vec<CoveragePoint>,
    pub arrivals: Arrivals,
    pub buyers: u32,
    /// The scenario's `load.wait_bound`, if it sets one.
    pub wait_bound: Option<Duration>,
    /// Whether the report calls each buyer by the name of its user, instead of by its number.
    pub names_buyers: bool,
    pub amounts: Amounts,
    /// The concurrency below which the run is invalid.
    pub in_flight_min: Option<u32>,
    pub members: Pinning,
    /// How many keys each transaction of the workload `kv` writes.
    pub keys_per_txn: Option<u32>,
    /// Whether tickets are to be sold: then a run without sales has shown nothing.
    pub is_to_sell: bool,
    /// Whether `hunt` generated it with a strategy that oversells on any etcd. Only then can an oversell be waived.
    pub may_oversell: bool,
    /// What the author of the scenario probably did not intend, in sentences.
    pub advice: Vec<String>,
    pub program: ProgramTerms,
}

/// How much a scenario asks for, where the history alone does not say.
#[derive(Clone, Copy, Debug, Default)]
pub struct Amounts {
    /// The number of operations after which the load was to end.
    pub total: Option<u32>,
    /// Whether that total is a number of fans.
    pub has_fans: bool,
    /// How long the load was to last, unless something else was to end it.
    pub duration: Option<Duration>,
    /// Whether the load was to last until every ticket was sold.
    pub ends_sold_out: bool,
    pub warm_up: Duration,
    /// What the scenario's times were multiplied by, if they were.
    pub time_scale: Option<f64>,
    /// Whether at least one random fault was to take effect.
    pub needs_random_fault: bool,
    /// Whether the load was to be the same throughout, so that its rate can settle.
    pub is_constant: bool,
    /// Whether the load may pause by design, as a class does between rounds. A period without requests is then not an outage.
    pub may_idle: bool,
    /// Whether a missed objective was to stop the load.
    pub may_abort: bool,
}

/// Says that a scenario's times were multiplied by this factor.
pub fn time_scale_note(factor: f64) -> String {
    format!("All times in the scenario were multiplied by {factor} (time_scale).")
}

/// What fails a run whose load is a user's program, besides an exit with an error.
#[derive(Clone, Debug, Default)]
pub struct ProgramTerms {
    /// That it still runs at the end of the load.
    pub must_exit: bool,
    pub fails_on_warnings: bool,
    /// Whether it is started again when it exits, which is no failure then.
    pub restarts: bool,
    pub accepted: Vec<Acceptance>,
}
