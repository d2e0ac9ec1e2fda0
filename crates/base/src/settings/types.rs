//! The settings of each part of a run in a scenario file, as plain data. Unknown keys are refused everywhere; enums are
//! externally tagged, so that they read as dotted keys and every error keeps its position.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::limits;
use super::problem::{Checked, Problem};
use super::units::{Bound, Rate, Span};

/// Transactions for one order, by default.
pub const ATTEMPTS: u32 = 12;
/// Longest pause after the first conflict, by default.
pub const BACK_OFF: Span = Span::milliseconds(2);

/// The shop that is written before the load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Dataset {
    /// Number of users.
    pub users: u32,
    /// Number of events.
    pub events: u32,
    /// Ticket types of each event.
    pub ticket_types: u8,
    /// Tickets of each type.
    pub stock: Stock,
    /// Popularity of events: how the event of an order is sampled.
    pub popularity: Popularity,
}

impl Default for Dataset {
    fn default() -> Self {
        Self { users: 1000, events: 50, ticket_types: 3, stock: Stock { min: 50, max: 500 }, popularity: Popularity::Zipf(1.1) }
    }
}

/// Tickets of each type: a uniform random number from `min` to `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Stock {
    /// Lower bound.
    pub min: u32,
    /// Upper bound.
    pub max: u32,
}

/// Popularity of events or keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Popularity {
    /// All are equally popular.
    #[default]
    Uniform,
    /// The k-th has weight k^-s, so that a few are hot. The number is s.
    Zipf(f64),
}

impl Popularity {
    /// Whether its exponent is one, for the setting at this path.
    pub fn check(self, path: &str) -> Checked {
        match self {
            Self::Zipf(exponent) if !(0.0..=limits::ZIPF_MAX).contains(&exponent) => {
                let most = limits::ZIPF_MAX;
                Err(Problem::new(format!("{path}.zipf"), format!("{exponent} is not from 0 to {most}"))
                    .help("0 makes all alike; around 1, a few are hot"))
            }
            Self::Zipf(_) | Self::Uniform => Ok(()),
        }
    }
}

/// How reads are made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ReadMode {
    /// Through consensus: never stale.
    #[default]
    Linearizable,
    /// From the member's own state: fast, available without a leader, and possibly stale.
    Serializable,
}

/// The queries of the mix: `search`, `orders` and `revenue`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Queries {
    /// How queries read.
    pub read: ReadMode,
}

/// The cancellations of the mix.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Cancellations {
    /// Transactions sent for one cancellation before it ends as a conflict.
    pub attempts: u32,
    /// Longest pause after the first conflict. The limit doubles with each conflict, up to 100 times this value.
    pub back_off: Span,
}

impl Default for Cancellations {
    fn default() -> Self {
        Self { attempts: ATTEMPTS, back_off: BACK_OFF }
    }
}

/// Stock boards: watches on the tickets of an event, several on one stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Boards {
    /// Boards open at the same time, at most. Opening another closes the oldest.
    pub open_max: u32,
    /// Watch streams to each member, shared by the boards.
    pub streams: u8,
    /// Interval of progress requests on each stream; 0 for none.
    pub progress_every: Span,
}

impl Default for Boards {
    fn default() -> Self {
        Self { open_max: 100, streams: 2, progress_every: Span::seconds(1) }
    }
}

/// Compactions and defragmentations during the load; on an existing cluster only with `cluster.external.allow` (`--allow`).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Housekeeping {
    /// Interval of compactions; 0 for none.
    pub compact_every: Span,
    /// Revisions that a compaction keeps.
    pub keep_revisions: u32,
    /// Interval of defragmentations, one member at a time; 0 for none.
    pub defragment_every: Span,
}

impl Default for Housekeeping {
    fn default() -> Self {
        Self { compact_every: Span::seconds(0), keep_revisions: 5_000, defragment_every: Span::seconds(0) }
    }
}

/// An SLO, a bound on a metric: exactly one of `below` and `above` is set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Objective {
    /// The metric: `purchase.response.p99`, `purchases_per_second`, `shed_share`, … `ticketcd scenario metrics` lists them.
    pub metric: String,
    /// The part of the run: `steady` (the whole load), `before fault 1`, `during fault 1`, …
    #[serde(default = "steady")]
    pub phase: String,
    /// The metric must be less than this: a time (`"250ms"`), a share or a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub below: Option<Bound>,
    /// The metric must be more than this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub above: Option<Bound>,
    /// The metric must be computed from at least so many operations; with fewer the objective is unknown, neither met nor missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operations_min: Option<u32>,
    /// Whether the load ends as soon as the operations so far miss it. For the latency of operations, `failed_share`, `unknown_share` and
    /// `conflict_share`, of the whole load, with `below`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abort: bool,
}

fn steady() -> String {
    "steady".to_owned()
}

/// A known bug. The findings of one check are shown as waived and do not fail the run until a date.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// The issue of the bug: `etcd#18667`.
    pub issue: String,
    /// The check whose findings are waived; or `"any"` for the findings of all checks that have the signature of this bug, and no others.
    pub check: String,
    /// The last day on which it is waived, `YYYY-MM-DD`.
    pub until: String,
}

impl Known {
    /// In the place of a check: whatever has the signature of the bug.
    pub const ANY_CHECK: &str = "any";

    /// A waiver that does not expire, for a generated scenario: rerunning it years later must end the same.
    pub fn forever(issue: &str, check: &str) -> Self {
        Self { issue: issue.to_owned(), check: check.to_owned(), until: "9999-12-31".to_owned() }
    }
}

/// A question that the run answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Lesson {
    /// What is asked before the run.
    pub question: String,
    /// What a class can vote for.
    pub guesses: Vec<String>,
    /// The number of the right one, from 1.
    pub answer: u8,
    /// Why, in a few sentences.
    pub explanation: String,
}

impl Lesson {
    /// Whether the answer is one of the guesses.
    pub fn check(&self) -> Checked {
        if (1..=self.guesses.len()).contains(&usize::from(self.answer)) {
            return Ok(());
        }
        let message = format!("{} is none of the {} guesses, which are numbered from 1", self.answer, self.guesses.len());
        Err(Problem::new("lesson.answer", message))
    }
}

/// The known etcd bug that a run shows on a release that has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Canary {
    /// Its name, as in `[[known]]`: `etcd#18667`.
    pub defect: String,
    /// The kinds of anomaly that show it, when a check reports them that may find this bug.
    pub anomalies: Vec<String>,
}

/// When operations begin.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Arrivals {
    /// Closed-loop: each buyer begins when its last operation has ended and its think time is over.
    Closed(Closed),
    /// Open-loop: evenly spaced.
    Constant(Constant),
    /// Open-loop: a Poisson process.
    Poisson(Constant),
    /// Open-loop: a Poisson process whose rate changes linearly over the load.
    Ramp(Ramp),
    /// Open-loop: a Poisson process with a flash sale in it.
    Spike(Spike),
    /// Open-loop: a Poisson process whose rate is searched for, the highest at which every SLO is met.
    Search(RateSearch),
}

impl Arrivals {
    /// Whether buyers begin when they are ready, and not when an operation is due.
    pub fn is_closed(&self) -> bool {
        matches!(self, Self::Closed(_))
    }

    /// Whether the highest rate is searched for.
    pub fn is_search(&self) -> bool {
        matches!(self, Self::Search(_))
    }

    /// Whether a rate is a share of what a calibration reaches.
    pub fn has_share(&self) -> bool {
        let share = |rate: &Rate| matches!(rate, Rate::Share(_));
        match self {
            Self::Closed(_) => false,
            // It begins at a share of it.
            Self::Search(_) => true,
            Self::Constant(constant) | Self::Poisson(constant) => share(&constant.rate),
            Self::Ramp(ramp) => share(&ramp.from) || share(&ramp.to),
            Self::Spike(spike) => share(&spike.base) || share(&spike.peak),
        }
    }
}

/// The closed model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Closed {
    /// Mean think time; each is sampled from an exponential distribution.
    pub think: Span,
}

/// A constant rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Constant {
    /// Operations per second, or a percentage of the calibrated rate.
    pub rate: Rate,
}

/// A rate that changes linearly.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Ramp {
    /// The rate at the start.
    pub from: Rate,
    /// The rate at the end.
    pub to: Rate,
}

/// The search for the highest rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RateSearch {
    /// How long each rate is measured. The resulting rate is measured three times as long once more.
    pub step: Span,
}

impl Default for RateSearch {
    fn default() -> Self {
        Self { step: Span::seconds(3) }
    }
}

/// A rate with a spike in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Spike {
    /// The rate before and after the spike.
    pub base: Rate,
    /// The rate during the spike.
    pub peak: Rate,
    /// When the spike begins, from the start of the steady phase.
    pub at: Span,
    /// Duration of the spike.
    #[serde(rename = "for")]
    pub lasts: Span,
}

/// What buyers do, by weight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Mix {
    /// Buys tickets with the strategy of the load.
    pub purchase: u32,
    /// Searches events.
    pub search: u32,
    /// Reads the buyer's own purchases.
    pub orders: u32,
    /// Reads the revenue of an event type.
    pub revenue: u32,
    /// Writes a key in a transaction guarded by a *range* compare. Not shop business: it exposes a bug of etcd 3.5.0 and
    /// 3.5.1 (etcd issue 13766) that purchases rarely expose.
    pub range_guard: u32,
    /// Cancels one of the buyer's own sold orders; a buyer without one buys instead.
    pub cancel: u32,
    /// Opens a stock board: a watch from an old, the current or a future revision.
    pub board: u32,
}

impl Default for Mix {
    fn default() -> Self {
        Self { purchase: 100, search: 0, orders: 0, revenue: 0, range_guard: 0, cancel: 0, board: 0 }
    }
}

/// Which member a buyer uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Pinning {
    /// Buyer k uses member k mod N, also while that member is down.
    Pinned,
    /// Each operation uses the next member in turn, also one that is down.
    Balanced,
    /// As etcd's Go client: each request uses the next member that is connected, and reads are retried on another. It shows what an
    /// application would see.
    Failover,
}

/// gRPC keep-alive pings of clients with failover. They end the connection to a member that is paused or cannot be reached, so that it gets
/// no more requests. The defaults are those of Kubernetes' API server.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KeepAlive {
    /// How long a connection with requests in flight may be silent before it is pinged; 0 for no pings. Go's `DialKeepAliveTime`, which
    /// is at least 10 s there.
    pub interval: Span,
    /// How long the response to a ping may take. Go's `DialKeepAliveTimeout`.
    pub timeout: Span,
}

impl Default for KeepAlive {
    fn default() -> Self {
        Self { interval: Span::seconds(30), timeout: Span::seconds(10) }
    }
}

impl KeepAlive {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
