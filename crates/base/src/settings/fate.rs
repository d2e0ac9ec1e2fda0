//! What became of the fans of a crowd, or of the orders of another sale, and the metrics that count and time each outcome.

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The default of `load.wait_bound`.
pub const WAIT_BOUND: Duration = Duration::from_secs(1);

/// What a table of outcomes counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Demand {
    /// The fans of a crowd.
    Fans,
    /// The orders of any other load that sells.
    Orders,
}

impl Demand {
    pub fn singular(self) -> &'static str {
        match self {
            Self::Fans => "fan",
            Self::Orders => "order",
        }
    }

    pub fn plural(self) -> &'static str {
        match self {
            Self::Fans => "fans",
            Self::Orders => "orders",
        }
    }

    /// The outcomes that have metrics. The others say that the load was not offered in full, and nothing about the shop.
    pub fn judged_fates(self) -> &'static [Fate] {
        match self {
            Self::Fans => &[Fate::GotTickets, Fate::Accepted, Fate::SoldOut, Fate::Refused, Fate::GaveUp],
            Self::Orders => &[Fate::GotTickets, Fate::Accepted, Fate::SoldOut, Fate::Refused, Fate::GaveUp, Fate::Failed],
        }
    }
}

/// How the wait of a fan or of an order ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    /// The shop confirmed the order.
    GotTickets,
    /// A web shop took the order, and decided later.
    Accepted,
    /// Too few tickets were left.
    SoldOut,
    /// The shop declined the order for another reason.
    Refused,
    /// The fan's patience or tries were used up. In other loads, the buyer stopped trying after conflicts or in the queue for a lock.
    GaveUp,
    /// The order got an error or no response. A fan to whom this happens has given up.
    Failed,
    /// The order was never sent, because every buyer was busy.
    Shed,
    /// The end of the run cut the wait short.
    Unfinished,
    /// The run ended before the fan arrived.
    NeverArrived,
}

impl Fate {
    /// Its name in metrics, results and exports.
    pub fn name(self) -> &'static str {
        match self {
            Self::GotTickets => "got_tickets",
            Self::Accepted => "accepted",
            Self::SoldOut => "sold_out",
            Self::Refused => "refused",
            Self::GaveUp => "gave_up",
            Self::Failed => "failed",
            Self::Shed => "shed",
            Self::Unfinished => "unfinished",
            Self::NeverArrived => "never_arrived",
        }
    }

    pub fn in_words(self) -> String {
        self.name().replace('_', " ")
    }
}

/// A figure that each outcome has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FateColumn {
    Count,
    /// The median wait.
    P50,
    /// The 99th percentile of the waits.
    P99,
    /// How many waited longer than `load.wait_bound`.
    WaitedOverBound,
}

impl FateColumn {
    pub const ALL: [Self; 4] = [Self::Count, Self::P50, Self::P99, Self::WaitedOverBound];

    pub fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::WaitedOverBound => "waited_over_bound",
        }
    }
}

/// A figure of the table of outcomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FateMetric {
    Cell(Demand, Fate, FateColumn),
    /// How many waited longer than `load.wait_bound`, whatever their outcome.
    WaitedOverBound(Demand),
    /// Fans who came in time, but lost their tickets to fans who came later.
    Overtaken,
    /// Fans who gave up, and whose order took effect nevertheless.
    ChargedAfterLeaving,
}

impl FateMetric {
    pub fn all() -> impl Iterator<Item = Self> {
        let of_demand = |demand: Demand| {
            let cells = demand.judged_fates().iter().flat_map(move |fate| FateColumn::ALL.map(|column| Self::Cell(demand, *fate, column)));
            cells.chain([Self::WaitedOverBound(demand)])
        };
        [Demand::Fans, Demand::Orders].into_iter().flat_map(of_demand).chain([Self::Overtaken, Self::ChargedAfterLeaving])
    }

    /// The kind of load that has it.
    pub fn demand(self) -> Demand {
        match self {
            Self::Cell(demand, ..) | Self::WaitedOverBound(demand) => demand,
            Self::Overtaken | Self::ChargedAfterLeaving => Demand::Fans,
        }
    }

    /// Whether it is a time. The others are counts.
    pub fn is_percentile(self) -> bool {
        matches!(self, Self::Cell(.., FateColumn::P50 | FateColumn::P99))
    }

    /// Whether it is computed from the lengths of the waits.
    pub fn is_of_waits(self) -> bool {
        self.is_percentile() || matches!(self, Self::Cell(.., FateColumn::WaitedOverBound) | Self::WaitedOverBound(_))
    }
}

impl fmt::Display for FateMetric {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.", self.demand().plural())?;
        match self {
            Self::Cell(_, fate, column) => write!(formatter, "{}.{}", fate.name(), column.name()),
            Self::WaitedOverBound(_) => formatter.write_str(FateColumn::WaitedOverBound.name()),
            Self::Overtaken => formatter.write_str("overtaken"),
            Self::ChargedAfterLeaving => formatter.write_str("charged_after_leaving"),
        }
    }
}
