//! The figures that an objective may be about.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use ticketcd_history::MemberIndex;
use ticketcd_history::annotation::Purpose;

use super::fate::{Fate, FateColumn, FateMetric};
use super::units::Bound;
use super::{did_you_mean, limits};

/// Which clock a latency was taken on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Clock {
    /// From when the operation was sent.
    Service,
    /// From when the operation was meant to be sent.
    Response,
}

/// Operations whose latencies are summarised together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timed {
    /// All operations of a kind, with any outcome.
    All(Purpose),
    /// Orders that were sold. A refusal needs no write and is faster: where most orders are refused, the latency of all hides that of
    /// the sales.
    SoldPurchase,
    /// Deliveries: from when a write was sent until a watch on the whole key space received it, from one member or from any.
    Delivery(Option<MemberIndex>),
}

/// A statistic of many latencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Statistic {
    /// The median.
    P50,
    /// The 90th percentile.
    P90,
    /// The 95th percentile.
    P95,
    /// The 99th percentile.
    P99,
    /// The 99.9th percentile.
    #[serde(rename = "p99.9")]
    P999,
    /// The longest.
    Max,
    /// The mean.
    Mean,
    /// The standard deviation.
    Stddev,
}

impl Statistic {
    /// All statistics, in the order they are listed.
    pub const ALL: [Self; 8] = [Self::P50, Self::P90, Self::P95, Self::P99, Self::P999, Self::Max, Self::Mean, Self::Stddev];

    /// The percentiles, in ascending order.
    pub const PERCENTILES: [Self; 5] = [Self::P50, Self::P90, Self::P95, Self::P99, Self::P999];

    /// The share of operations that a percentile is not exceeded by; none for what is no percentile.
    pub fn quantile(self) -> Option<f64> {
        match self {
            Self::P50 => Some(0.5),
            Self::P90 => Some(0.9),
            Self::P95 => Some(0.95),
            Self::P99 => Some(0.99),
            Self::P999 => Some(0.999),
            Self::Max | Self::Mean | Self::Stddev => None,
        }
    }

    /// The operations that a percentile needs: with fewer, the chance that not one of them reached the true percentile is more than 5%,
    /// so that the measured one may be too low by any amount (Wilks, 1941). 5 for a median, 299 for a p99.
    pub fn operations_min(self) -> u64 {
        const CHANCE_MAX: f64 = 0.05;
        self.quantile().map_or(1, |quantile| (CHANCE_MAX.ln() / quantile.ln()).ceil() as u64)
    }
}

/// A figure of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// How long operations took.
    Latency { operation: Timed, clock: Clock, statistic: Statistic },
    /// How long operations took at the member where that statistic is highest.
    SlowestMember { operation: Timed, clock: Clock, statistic: Statistic },
    /// Orders sold per second.
    PurchasesPerSecond,
    /// Operations per second that succeeded, of all kinds.
    OperationsPerSecond,
    /// Keys per second that the workload `kv` wrote, if it has transactions.
    KeysPerSecond,
    /// Locks that etcd granted per second, if the workload `coordination` has a hold time.
    GrantsPerSecond,
    /// The highest rate at which every other objective is met, operations per second.
    Capacity,
    /// Operations that were due but not made, of all that were due.
    ShedShare,
    /// Operations that failed, of all that ended.
    FailedShare,
    /// Orders whose outcome their buyer never learnt, of all; of a load without orders, operations.
    UnknownShare,
    /// Orders given up after conflicts, of all.
    ConflictShare,
    /// Compare-and-swap transactions that were sent for each one whose compares held.
    AttemptsPerSuccess,
    /// The longest time from the healing of a fault until its members responded again and followed the leader.
    Recovery,
    /// The longest time without a successful request of a kind.
    Outage(Access),
    /// The longest time without a leader.
    LeaderOutage,
    /// Elections that produced a leader.
    LeaderChanges,
    /// The longest time by which a lease outlived its TTL.
    LeaseLateness,
    /// Requests of the load that failed.
    FailedRequests,
    /// What a member needed, by the one that needed most.
    Members(Resource),
    /// What became of the fans or the orders of a sale, and how long they waited.
    Fates(FateMetric),
}

/// A kind of request that needs a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Write,
    /// A linearizable read.
    Read,
}

impl Access {
    pub const ALL: [Self; 2] = [Self::Write, Self::Read];

    /// What such a request is called.
    pub fn request(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "linearizable read",
        }
    }
}

/// What a member of the cluster needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Memory, at most.
    Memory,
    /// The size of its database, at most.
    Database,
    /// Processor time, on average.
    Processor,
    /// Time to write to its disk.
    Disk(DiskWrite, Statistic),
}

/// A write to a member's disk that etcd times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskWrite {
    /// An fsync of the write-ahead log, which every write waits for.
    Fsync,
    /// A commit of a batch of changes to the backend database.
    Commit,
}

impl DiskWrite {
    pub const ALL: [Self; 2] = [Self::Fsync, Self::Commit];

    /// Its name in metrics and in table headings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fsync => "fsync",
            Self::Commit => "commit",
        }
    }

    /// Its name in sentences.
    pub fn title(self) -> &'static str {
        match self {
            Self::Fsync => "WAL fsync",
            Self::Commit => "backend commit",
        }
    }
}

impl Resource {
    /// The resources that are measured exactly, so that runs can be compared by them. Disk percentiles are only known to a bucket.
    pub const ALL: [Self; 3] = [Self::Memory, Self::Database, Self::Processor];
}

/// The unit of a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// Milliseconds.
    Milliseconds,
    /// Per second.
    PerSecond,
    /// A share, from 0 to 1.
    Share,
    /// Bytes.
    Bytes,
    /// Processors: 1 is one that is always busy.
    Processors,
    /// A number of things.
    Count,
}

impl Metric {
    /// The operations that are timed, in the order they are listed.
    pub const OPERATIONS: [Timed; 31] = [
        Timed::All(Purpose::Purchase),
        Timed::SoldPurchase,
        Timed::All(Purpose::Search),
        Timed::All(Purpose::Orders),
        Timed::All(Purpose::Revenue),
        Timed::All(Purpose::PastRevenue),
        Timed::All(Purpose::SeatMap),
        Timed::All(Purpose::Cancel),
        Timed::All(Purpose::Watcher),
        Timed::All(Purpose::RangeCompare),
        Timed::All(Purpose::Put),
        Timed::All(Purpose::Range),
        Timed::All(Purpose::Txn),
        Timed::All(Purpose::Update),
        Timed::All(Purpose::Create),
        Timed::All(Purpose::Delete),
        Timed::All(Purpose::Event),
        Timed::All(Purpose::Get),
        Timed::All(Purpose::List),
        Timed::All(Purpose::Watch),
        Timed::All(Purpose::Lease),
        Timed::All(Purpose::Invalid),
        Timed::All(Purpose::Lock),
        Timed::All(Purpose::Election),
        Timed::All(Purpose::Admin),
        Timed::All(Purpose::KeepAlive),
        Timed::All(Purpose::Grant),
        Timed::All(Purpose::Renew),
        Timed::All(Purpose::Acquire),
        Timed::All(Purpose::Housekeeping),
        Timed::All(Purpose::Defragment),
    ];

    const CLOCKS: [Clock; 2] = [Clock::Response, Clock::Service];

    const OTHERS: [(Self, &str, &str); 20] = [
        (Self::PurchasesPerSecond, "purchases_per_second", "Orders sold per second"),
        (Self::OperationsPerSecond, "operations_per_second", "Successful operations per second"),
        (Self::KeysPerSecond, "keys_per_second", "Keys written per second (the workload `kv`, with transactions)"),
        (Self::GrantsPerSecond, "grants_per_second", "Locks granted per second (the workload `coordination`, with `hold`)"),
        (Self::Capacity, "capacity_per_second", "Highest rate that meets every other objective (rate search only)"),
        (Self::ShedShare, "shed_share", "Share of operations not sent because every client was busy"),
        (Self::FailedShare, "failed_share", "Share of operations that failed or timed out"),
        (Self::UnknownShare, "unknown_share", "Share of orders (or operations) whose outcome the client never learnt"),
        (Self::ConflictShare, "conflict_share", "Share of orders abandoned after conflicts with other buyers"),
        (Self::AttemptsPerSuccess, "attempts_per_success", "Compare-and-swap transactions sent for each that succeeded"),
        (Self::Recovery, "recovery.max", "Longest time that members took to rejoin after a fault was healed"),
        (Self::Outage(Access::Write), "outage.write.max", "Longest time without a successful write"),
        (Self::Outage(Access::Read), "outage.read.max", "Longest time without a successful linearizable read"),
        (Self::LeaderOutage, "outage.leader.max", "Longest time without a leader"),
        (Self::LeaderChanges, "leader_changes", "Elections that produced a leader"),
        (Self::LeaseLateness, "lease.lateness.max", "Longest time by which a lease expired late"),
        (Self::FailedRequests, "failed_requests", "Requests that failed or timed out, not counting failover retries"),
        (Self::Members(Resource::Memory), "members.memory_max", "Peak memory of any member, such as 500MB"),
        (Self::Members(Resource::Database), "members.database_max", "Largest database of any member, such as 2GiB"),
        (Self::Members(Resource::Processor), "members.cpu_max", "Mean CPU use of the busiest member; 100% is one core"),
    ];

    /// Every metric with its name.
    pub fn all() -> impl Iterator<Item = (Self, String)> {
        let all = |operation, clock| Statistic::ALL.map(|statistic| Self::Latency { operation, clock, statistic });
        let latencies = Self::OPERATIONS.into_iter().flat_map(move |operation| Self::CLOCKS.map(|clock| all(operation, clock)).concat());
        // Nobody means a delivery to be due: it has one clock.
        let deliveries = Timed::deliveries().flat_map(move |operation| all(operation, Clock::Service));
        let others = Self::OTHERS.into_iter().map(|(metric, ..)| metric);
        // etcd's histograms say nothing about the standard deviation.
        let of_disk = Statistic::ALL.into_iter().filter(|statistic| *statistic != Statistic::Stddev);
        let disks =
            DiskWrite::ALL.into_iter().flat_map(move |write| of_disk.clone().map(move |of| Self::Members(Resource::Disk(write, of))));
        let by_member = latencies.clone().filter_map(|metric| match metric {
            Self::Latency { operation, clock, statistic } => Some(Self::SlowestMember { operation, clock, statistic }),
            _ => None,
        });
        let fates = FateMetric::all().map(Self::Fates);
        others.chain(fates).chain(disks).chain(latencies).chain(deliveries).chain(by_member).map(|metric| (metric, metric.to_string()))
    }

    /// Every metric whose name follows no pattern, with a short description.
    pub fn descriptions() -> impl Iterator<Item = (Self, &'static str)> {
        Self::OTHERS.into_iter().map(|(metric, _, description)| (metric, description))
    }

    /// Whether it is known while the load runs, so that it can end the load.
    pub fn is_watched(self) -> bool {
        match self {
            Self::Latency { operation, .. } => !matches!(operation, Timed::Delivery(_)),
            Self::Members(resource) => !matches!(resource, Resource::Processor | Resource::Disk(_, Statistic::Mean)),
            _ => matches!(self, Self::FailedShare | Self::UnknownShare | Self::ConflictShare | Self::Outage(_) | Self::LeaderOutage),
        }
    }

    pub fn unit(self) -> Unit {
        match self {
            Self::Latency { .. } | Self::Outage(_) | Self::LeaderOutage | Self::LeaseLateness | Self::Recovery => Unit::Milliseconds,
            Self::SlowestMember { .. } | Self::Members(Resource::Disk(..)) => Unit::Milliseconds,
            Self::FailedRequests | Self::LeaderChanges | Self::AttemptsPerSuccess => Unit::Count,
            Self::PurchasesPerSecond | Self::OperationsPerSecond | Self::KeysPerSecond | Self::GrantsPerSecond | Self::Capacity => {
                Unit::PerSecond
            }
            Self::ShedShare | Self::FailedShare | Self::UnknownShare | Self::ConflictShare => Unit::Share,
            Self::Members(Resource::Memory | Resource::Database) => Unit::Bytes,
            Self::Members(Resource::Processor) => Unit::Processors,
            Self::Fates(metric) if metric.is_percentile() => Unit::Milliseconds,
            Self::Fates(_) => Unit::Count,
        }
    }

    /// Whether a higher value is the better one.
    pub fn is_more_better(self) -> bool {
        let is_served = matches!(self, Self::Fates(FateMetric::Cell(_, Fate::GotTickets | Fate::Accepted, FateColumn::Count)));
        is_served || self.unit() == Unit::PerSecond
    }

    /// Whether it is a latency, a wait or a rate of the load. In a staged sale, these would describe ticketcd, so it has none of them.
    pub fn is_timing(self) -> bool {
        match self {
            Self::Latency { .. } | Self::SlowestMember { .. } => true,
            Self::Fates(metric) => metric.is_of_waits(),
            _ => self.unit() == Unit::PerSecond,
        }
    }

    /// Whether it exists for parts of the load too, rather than for the whole only.
    pub fn has_parts(self) -> bool {
        matches!(
            self,
            Self::Latency { .. }
                | Self::SlowestMember { .. }
                | Self::LeaderChanges
                | Self::PurchasesPerSecond
                | Self::Outage(_)
                | Self::LeaderOutage
                | Self::FailedRequests
                | Self::Recovery
                | Self::Members(_)
        )
    }
}

impl Unit {
    /// The bound as a number in this unit; nothing when it is of another kind.
    pub fn of(self, bound: Bound) -> Option<f64> {
        match (self, bound) {
            (Self::Milliseconds, Bound::Time(span)) => Some(span.0.as_secs_f64() * 1e3),
            (Self::PerSecond | Self::Count, Bound::Number(number))
            | (Self::Share | Self::Processors, Bound::Number(number) | Bound::Share(number)) => Some(number),
            (Self::Bytes, Bound::Size(bytes)) => Some(bytes),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a metric: `ticketcd scenario metrics` lists them{}", did_you_mean(nearest.as_deref()))]
pub struct UnknownMetric {
    pub text: String,
    /// The metric whose name is most like it.
    pub nearest: Option<String>,
}

impl FromStr for Metric {
    type Err = UnknownMetric;

    fn from_str(text: &str) -> Result<Self, UnknownMetric> {
        if let Some((metric, _)) = Self::all().find(|(_, name)| name == text) {
            return Ok(metric);
        }
        let names: Vec<String> = Self::all().map(|(_, name)| name).collect();
        let nearest = super::nearest(text, names.iter().map(String::as_str)).map(str::to_owned);
        Err(UnknownMetric { text: text.to_owned(), nearest })
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latency { operation, clock, statistic } => write!(formatter, "{}.{}.{}", operation.name(), name(clock), name(statistic)),
            &Self::SlowestMember { operation, clock, statistic } => {
                write!(formatter, "members.{}", Self::Latency { operation, clock, statistic })
            }
            Self::Members(Resource::Disk(write, statistic)) => write!(formatter, "members.{}.{}", write.name(), name(statistic)),
            Self::Fates(metric) => metric.fmt(formatter),
            other => formatter.write_str(Self::OTHERS.iter().find(|(candidate, ..)| candidate == other).map_or("", |(_, name, _)| name)),
        }
    }
}

/// The name of a kind of operation, as in results.
pub fn operation_name(operation: Purpose) -> String {
    if operation == Purpose::Housekeeping { "compact".to_owned() } else { name(operation) }
}

/// The name of one of several values, as in results.
fn name(value: impl Serialize) -> String {
    serde_json::to_value(value).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

impl Timed {
    /// Its name, as in results and metrics: `purchase`, `purchase.sold`, `delivery`, `delivery.m1`.
    pub fn name(self) -> String {
        match self {
            Self::All(operation) => operation_name(operation),
            Self::SoldPurchase => "purchase.sold".to_owned(),
            Self::Delivery(None) => "delivery".to_owned(),
            Self::Delivery(Some(member)) => format!("delivery.{}", member.name()),
        }
    }

    /// Whether it is timed without counting as an operation of the load: a compaction, a defragmentation, a put's lease grant, a background
    /// renewal or the wait for a lock.
    pub fn is_housekeeping(self) -> bool {
        matches!(self, Self::All(Purpose::Housekeeping | Purpose::Defragment | Purpose::Grant | Purpose::Renew | Purpose::Acquire))
    }

    /// Deliveries by any member, and by each that a cluster may have.
    fn deliveries() -> impl Iterator<Item = Self> {
        std::iter::once(None).chain((0..*limits::MEMBERS.end()).map(|index| Some(MemberIndex(index)))).map(Self::Delivery)
    }

    fn every() -> impl Iterator<Item = Self> {
        Metric::OPERATIONS.into_iter().chain(Self::deliveries())
    }
}

impl Serialize for Timed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.name())
    }
}

impl<'de> Deserialize<'de> for Timed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        Self::every().find(|operation| operation.name() == name).ok_or_else(|| D::Error::custom(format!("{name:?} is no operation")))
    }
}

impl JsonSchema for Timed {
    fn schema_name() -> Cow<'static, str> {
        "Timed".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "enum": Self::every().map(Self::name).collect::<Vec<_>>(),
            "description": "What was timed: a kind of operation, or deliveries of writes to a watch, by all members or by one.",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_is_read_by_its_name() {
        let mut count = 0;
        for (metric, name) in Metric::all() {
            assert_eq!(name.parse::<Metric>(), Ok(metric), "{name}");
            count += 1;
        }
        assert_eq!(count, 2 * Metric::OPERATIONS.len() * 2 * 8 + 8 * 8 + 2 * 7 + 20 + (5 + 6) * 4 + 4);
        let p999 = |operation| Metric::Latency { operation, clock: Clock::Response, statistic: Statistic::P999 };
        assert_eq!("purchase.response.p99.9".parse(), Ok(p999(Timed::All(Purpose::Purchase))));
        assert_eq!("purchase.sold.response.p99.9".parse(), Ok(p999(Timed::SoldPurchase)));
        assert_eq!("members.fsync.p99".parse(), Ok(Metric::Members(Resource::Disk(DiskWrite::Fsync, Statistic::P99))));
        assert!(matches!("fans.sold_out.waited_over_bound".parse(), Ok(Metric::Fates(FateMetric::Cell(_, Fate::SoldOut, _)))));
        assert!(matches!("members.put.response.stddev".parse(), Ok(Metric::SlowestMember { .. })));
    }

    #[test]
    fn names_in_results_are_those_of_metrics() {
        for operation in Timed::every() {
            assert_eq!(serde_json::to_value(operation).unwrap(), operation.name());
            assert_eq!(serde_json::from_value::<Timed>(operation.name().into()).unwrap(), operation);
        }
        assert_eq!(Statistic::ALL.map(name), ["p50", "p90", "p95", "p99", "p99.9", "max", "mean", "stddev"]);
    }

    #[test]
    fn a_percentile_needs_more_operations_the_further_out_it_lies() {
        let needed = Statistic::PERCENTILES.map(Statistic::operations_min);
        assert_eq!(needed, [5, 29, 59, 299, 2_995]);
        assert_eq!([Statistic::Max, Statistic::Mean].map(Statistic::operations_min), [1, 1]);
    }

    #[test]
    fn any_other_is_refused_with_a_hint() {
        let error = |text: &str| text.parse::<Metric>().unwrap_err().to_string();
        assert!(error("purchase.response.p98").contains("did you mean `purchase.response.p9"));
        assert!(error("purchases_per_sec").contains("did you mean `purchases_per_second`?"));
        assert!(error("").contains("scenario metrics"));
    }

    #[test]
    fn a_bound_of_another_kind_is_none() {
        assert_eq!(Unit::Milliseconds.of("1.5s".parse().unwrap()), Some(1500.0));
        assert_eq!(Unit::Milliseconds.of("250".parse().unwrap()), None);
        assert_eq!(Unit::PerSecond.of("5%".parse().unwrap()), None);
        assert_eq!(Unit::Share.of("5%".parse().unwrap()), Some(0.05));
        assert_eq!(Unit::Share.of("0.05".parse().unwrap()), Some(0.05));
    }
}
