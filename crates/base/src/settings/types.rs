//! The settings of each part of a run in a scenario file, as plain data. Unknown keys are refused everywhere; enums are
//! externally tagged, so that they read as dotted keys and every error keeps its position.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::catalogue::{CatalogueFile, ColumnNames, Listing};
use super::limits;
use super::period::Period;
use super::problem::{Checked, Problem, between};
pub use super::ranges::{Prices, Stock, price_in_cents};
use super::units::{Bound, Rate, Span};

/// Transactions for one order, by default.
pub const ATTEMPTS: u32 = 12;
/// Longest pause after the first conflict, by default.
pub const BACK_OFF: Span = Span::milliseconds(2);

/// The shop's data, which is written to etcd before the load starts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Dataset {
    /// Number of users.
    pub users: u32,
    /// Path of a CSV or .xlsx file with your own events, ticket types, prices and quantities. It replaces `events`, `ticket_types`, `stock`,
    /// `tickets` and `price`, and also `popularity` if it has such a column.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub catalogue: Option<CatalogueFile>,
    /// Headings of the catalogue's columns, for those that ticketcd does not recognise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub columns: Option<Box<ColumnNames>>,
    /// Encoding of a CSV catalogue that is not Unicode, such as `"windows-1250"` or `"macintosh"`. Without it, ticketcd guesses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<String>,
    /// Number of events.
    pub events: u32,
    /// Number of ticket types per event.
    pub ticket_types: u8,
    /// Initial number of tickets of each type: an exact number such as `100`, or a range.
    pub stock: Stock,
    /// Exact number of tickets in the whole shop. It replaces `stock`, and is divided evenly among the events and their ticket types.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tickets: Option<u32>,
    /// Price of each ticket type: an exact price such as `9.90`, or a range. Without it, prices range from 5.00 to 250.00.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub price: Option<Prices>,
    /// How orders are distributed over the events.
    pub popularity: Popularity,
    /// Number of extra events with two ticket types of 3 to 12 tickets each. They go on sale one by one during the load, and each draws a
    /// crowd that orders more than there is, which provokes the mistakes of purchase code. They are dropped with a catalogue. They are
    /// also dropped if the command line sets `events`, `ticket_types`, `stock`, `tickets`, `load.types_max` or `load.quantity_max`,
    /// unless it sets `scarce_events` too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scarce_events: Option<u32>,
}

impl Default for Dataset {
    fn default() -> Self {
        Self {
            users: 1000,
            catalogue: None,
            columns: None,
            encoding: None,
            events: 50,
            ticket_types: 3,
            stock: Stock { min: 50, max: 500 },
            tickets: None,
            price: None,
            popularity: Popularity::Zipf(1.1),
            scarce_events: None,
        }
    }
}

impl Dataset {
    /// Checks the limits of a shop, wherever its settings come from.
    pub fn check(&self) -> Checked {
        between("dataset.users", self.users, 1, limits::USERS_MAX)?;
        between("dataset.events", self.events, 1, limits::EVENTS_MAX)?;
        between("dataset.scarce_events", self.scarce_events.unwrap_or(0), 0, limits::EVENTS_MAX - self.events)?;
        between("dataset.ticket_types", self.ticket_types.into(), 1, limits::TICKET_TYPES_MAX.into())?;
        between("dataset.stock.max", self.stock.max, 1, limits::STOCK_MAX)?;
        if self.stock.min > self.stock.max {
            let max = self.stock.max;
            return Err(
                Problem::new("dataset.stock.min", format!("{} is more than `max`, which is {max}", self.stock.min)).range("0 to `max`")
            );
        }
        if let Some(tickets) = self.tickets {
            between("dataset.tickets", tickets, 1, limits::STOCK_MAX)?;
            if self.scarce().events > 0 {
                let problem = Problem::new("dataset.scarce_events", "these events would add tickets to the exact total of dataset.tickets");
                return Err(problem.help("remove this setting, or use dataset.stock instead of dataset.tickets"));
            }
        }
        self.price.map(Prices::in_cents).transpose()?;
        self.popularity.check("dataset.popularity")
    }

    /// The headings that the user has set, which may be none.
    pub fn column_names(&self) -> ColumnNames {
        self.columns.as_deref().cloned().unwrap_or_default()
    }

    /// The ticket types of all generated events together, without the scarce events.
    pub fn all_types(&self) -> u64 {
        u64::from(self.events) * u64::from(self.ticket_types)
    }

    /// The smallest and the largest stock that a generated ticket type can have.
    pub fn stock_range(&self) -> Stock {
        let Some(tickets) = self.tickets else { return self.stock };
        let types = u32::try_from(self.all_types()).unwrap_or(u32::MAX).max(1);
        Stock { min: tickets / types, max: tickets.div_ceil(types) }
    }

    /// The part of `tickets` that one ticket type of one event gets, both counted from 0. The remainder goes to one event after the
    /// other, so that no event has two tickets more than another.
    pub fn tickets_of(&self, event: u32, ticket_type: u8) -> Option<u32> {
        let remainder = u64::from(self.tickets?).checked_rem(self.all_types())?;
        let position = u64::from(ticket_type) * u64::from(self.events) + u64::from(event);
        Some(self.stock_range().min + u32::from(position < remainder))
    }

    /// The scarce events, described as a shop of their own. It has no events if a catalogue replaces them.
    #[must_use]
    pub fn scarce(&self) -> Self {
        let events = self.scarce_events.filter(|_| self.catalogue.is_none()).unwrap_or(0);
        Self { events, ticket_types: 2, stock: Stock { min: 3, max: 12 }, price: self.price, ..Self::default() }
    }

    /// The content of the catalogue file, if there is one and it has been read.
    pub fn listing(&self) -> Option<&Arc<Listing>> {
        self.catalogue.as_ref()?.listing.as_ref()
    }
}

/// How requests are distributed over events or keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Popularity {
    /// All are equally popular.
    #[default]
    Uniform,
    /// A Zipf distribution with this exponent s, so that a few events or keys are hot. The k-th most popular has weight k^-s.
    Zipf(f64),
}

impl Popularity {
    /// The relative weight of the item at this position, counted from 0.
    pub fn weight(self, position: usize) -> f64 {
        match self {
            Self::Zipf(exponent) => (position as f64 + 1.0).powf(-exponent),
            Self::Uniform => 1.0,
        }
    }

    /// Whether its exponent is one, for the setting at this path.
    pub fn check(self, path: &str) -> Checked {
        match self {
            Self::Zipf(exponent) if !(0.0..=limits::ZIPF_MAX).contains(&exponent) => {
                let most = limits::ZIPF_MAX;
                Err(Problem::new(format!("{path}.zipf"), format!("{exponent} is not from 0 to {most}"))
                    .range(format!("0 to {most}"))
                    .help("with 0, all items are equally popular; with about 1, a few are hot"))
            }
            Self::Zipf(_) | Self::Uniform => Ok(()),
        }
    }
}

/// The consistency of reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ReadMode {
    /// The read goes through consensus, so it is never stale.
    #[default]
    Linearizable,
    /// The member reads its local state. This is fast and works without a leader, but the result may be stale.
    Serializable,
}

/// Settings for the queries in `load.mix`: `search`, `orders`, `revenue`, `past_revenue` and `seat_map`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Queries {
    /// Consistency of the queries' reads.
    pub read: ReadMode,
}

/// Settings for the cancellations in `load.mix`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Cancellations {
    /// Maximum number of transactions to try before a cancellation ends as a conflict.
    pub attempts: u32,
    /// Maximum backoff after the first conflict. It doubles with each further conflict, up to 100 times this value.
    pub back_off: Span,
}

impl Default for Cancellations {
    fn default() -> Self {
        Self { attempts: ATTEMPTS, back_off: BACK_OFF }
    }
}

/// A stock board is a watch on the tickets of one event. Several boards share each watch stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "Boards")]
pub struct Watchers {
    /// Maximum number of open boards. At the limit, opening a board closes the oldest one.
    pub open_max: u32,
    /// Number of watch streams per member. The boards share these streams.
    pub streams: u8,
    /// Interval between progress requests on each stream. Set it to 0 to send none.
    pub progress_every: Span,
}

impl Default for Watchers {
    fn default() -> Self {
        Self { open_max: 100, streams: 2, progress_every: Span::seconds(1) }
    }
}

/// Compaction and defragmentation during the load. On an existing cluster, you must permit them with `cluster.external.allow` (`--allow`).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Housekeeping {
    /// Interval between compactions. Set it to 0 to never compact.
    pub compact_every: Span,
    /// Number of recent revisions that each compaction keeps.
    pub keep_revisions: u32,
    /// Interval between defragmentations, which run on one member at a time. Set it to 0 to never defragment.
    pub defragment_every: Span,
    /// Skip the housekeeping on an existing cluster. By default, it needs `--allow` there, and ticketcd rejects the run otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

impl Default for Housekeeping {
    fn default() -> Self {
        Self { compact_every: Span::seconds(0), keep_revisions: 5_000, defragment_every: Span::seconds(0), optional: false }
    }
}

/// An objective (an SLO) is a limit on a metric. Set either `below` or `above`, but not both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Objective {
    /// The metric to limit, such as `purchase.response.p99`, `purchases_per_second` or `shed_share`. Run `ticketcd scenario metrics` for
    /// the full list.
    pub metric: String,
    /// The part of the run to measure, such as `steady` (the whole measurement window), `before fault 1` or `during fault 1`.
    #[serde(default)]
    pub phase: Period,
    /// The metric must be less than this value, which is a time (`"250ms"`), a share or a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub below: Option<Bound>,
    /// The metric must be greater than this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub above: Option<Bound>,
    /// Minimum number of operations needed to compute the metric. With fewer, the objective is reported as unknown rather than met or
    /// missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operations_min: Option<u32>,
    /// Stop the load as soon as this objective is missed, either by the whole load so far or by its last few seconds. This works only for
    /// a `below` limit without a phase, on operation latency, an outage, `failed_share`, `unknown_share`, `conflict_share`, or the members'
    /// memory, database size or disk percentiles.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abort: bool,
}

/// A waiver for a known bug. Until it expires, the findings that it covers are shown as waived and do not fail the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// The issue that tracks the bug, such as `etcd#18667`.
    pub issue: String,
    /// The check whose findings are waived. Use `"any"` to waive findings from every check, but only those that match this bug's signature.
    pub check: String,
    /// The last day on which the waiver applies, as `YYYY-MM-DD`.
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

/// A multiple-choice question for a class, which the run then answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Lesson {
    /// The question to ask before the run.
    pub question: String,
    /// The answers that the class can vote for.
    pub guesses: Vec<String>,
    /// The position of the correct answer in `guesses`, counting from 1.
    pub answer: u8,
    /// A few sentences that explain the correct answer.
    pub explanation: String,
    /// Rounds in which the class buys the seats, on phones. Each is a run of this scenario with its own strategy.
    #[serde(default, rename = "round", skip_serializing_if = "Vec::is_empty")]
    pub rounds: Vec<Round>,
}

/// One sale of a lesson in which the class buys seats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Round {
    /// A description of the shop, which the class sees before the round.
    pub introduction: String,
    /// The purchase strategy: `seats` or `naive-seats`. Its settings come from `load.strategy` or `load.alternatives`.
    pub strategy: String,
    /// The verdict that the round is meant to show, written like the scenario's `expect`.
    pub expect: String,
}

impl Lesson {
    /// Whether the answer is one of the guesses.
    pub fn check(&self) -> Checked {
        if (1..=self.guesses.len()).contains(&usize::from(self.answer)) {
            return Ok(());
        }
        let message = format!("{} is not the number of one of the {} guesses, which are numbered from 1", self.answer, self.guesses.len());
        Err(Problem::new("lesson.answer", message).range("1 to the number of `guesses`"))
    }
}

/// The known etcd bug that this scenario reproduces on affected releases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Canary {
    /// The name of the bug, written as in `[[known]]`, such as `etcd#18667`.
    #[serde(rename = "defect")]
    pub bug: String,
    /// The kinds of anomaly that indicate the bug. They count only when reported by a check that can detect this bug.
    pub anomalies: Vec<String>,
}

/// The arrival model, which determines when operations start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Arrivals {
    /// Closed-loop: each buyer starts its next operation once the previous one has finished and the think time has passed.
    Closed(Closed),
    /// Open-loop: operations arrive at even intervals.
    Constant(Constant),
    /// Open-loop: operations arrive at random times (a Poisson process).
    Poisson(Constant),
    /// Open-loop: Poisson arrivals at a rate that changes linearly during the load.
    Ramp(Ramp),
    /// Open-loop: Poisson arrivals with a temporary peak, as in a flash sale.
    Spike(Spike),
    /// Open-loop: Poisson arrivals, with a search for the highest rate that meets every objective.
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

/// Closed-loop arrivals.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Closed {
    /// Mean pause between a buyer's operations. Each pause is sampled from an exponential distribution.
    pub think: Span,
}

/// Arrivals at a constant rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Constant {
    /// Operations per second, or a percentage of the calibrated rate.
    pub rate: Rate,
}

/// Arrivals at a rate that changes linearly.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Ramp {
    /// The rate at the start of the load.
    pub from: Rate,
    /// The rate at the end of the load.
    pub to: Rate,
}

/// A search for the highest rate that meets every objective.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RateSearch {
    /// How long to measure each rate. The final rate is then measured again for three times as long.
    pub step: Span,
}

impl Default for RateSearch {
    fn default() -> Self {
        Self { step: Span::seconds(3) }
    }
}

/// Arrivals with a temporary peak in the rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Spike {
    /// The rate before and after the spike.
    pub base: Rate,
    /// The rate during the spike.
    pub peak: Rate,
    /// When the spike begins, relative to the start of the measurement window.
    pub at: Span,
    /// Duration of the spike.
    #[serde(rename = "for")]
    pub lasts: Span,
}

/// The operations that buyers perform, as relative weights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Mix {
    /// Buy tickets using `load.strategy`.
    pub purchase: u32,
    /// Search for events.
    pub search: u32,
    /// Read the buyer's own purchases.
    pub orders: u32,
    /// Read the revenue for an event type.
    pub revenue: u32,
    /// Read that revenue as it was at the buyer's last purchase, which is a read of an old revision.
    pub past_revenue: u32,
    /// Read all taken seats of a ticket type with their owners, in pages at one revision. There are none unless the strategy sells by seat.
    pub seat_map: u32,
    /// Write a key in a transaction with a *range* compare. This is unrelated to ticket sales: it exposes a bug in etcd 3.5.0 and 3.5.1
    /// (etcd#13766) that purchases rarely trigger.
    #[serde(rename = "range_guard")]
    pub range_compare: u32,
    /// Cancel one of the buyer's own purchases. A buyer who has nothing to cancel buys tickets instead.
    pub cancel: u32,
    /// Open a stock board, which is a watch that starts at a past, current or future revision.
    #[serde(rename = "board")]
    pub watcher: u32,
}

impl Default for Mix {
    fn default() -> Self {
        Self { purchase: 100, search: 0, orders: 0, revenue: 0, past_revenue: 0, seat_map: 0, range_compare: 0, cancel: 0, watcher: 0 }
    }
}

/// How buyers choose the member to send a request to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Pinning {
    /// Buyer k always uses member k mod N, even while that member is down.
    Pinned,
    /// Operations go to each member in turn, including members that are down.
    Balanced,
    /// Requests go to each connected member in turn and reads are retried on another, as with etcd's Go client. Use this to see what an
    /// application would see.
    Failover,
    /// Every buyer uses the member that is the leader when the load starts, even after that member has lost the leadership.
    Leader,
}

/// gRPC keep-alive pings for clients that use failover. When a member is paused or unreachable, an unanswered ping closes the connection,
/// so that no more requests go to that member. The defaults match those of the Kubernetes API server.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KeepAlive {
    /// How long a connection with requests in flight may be silent before the client sends a ping, or 0 for no pings. This corresponds to
    /// `DialKeepAliveTime` in the Go client, where the minimum is 10 s.
    pub interval: Span,
    /// How long to wait for the response to a ping. This corresponds to `DialKeepAliveTimeout` in the Go client.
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
