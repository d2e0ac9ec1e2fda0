//! Verdicts, and what they are based on.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::core::anomaly_table::AnomalyTable;
use crate::core::cause::{Cause, Standing};
use crate::core::grounds::Grounds;
use crate::core::phrase::Phrase;
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// The key in a finding's `evidence` that marks a check that panicked.
pub(crate) const INTERNAL_ERRORS: &str = "internal_errors";

/// A verdict. A check that crashes or lacks evidence is unknown; a violation dominates everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The promise was kept, with enough evidence.
    Pass,
    /// No violation was found, but there is not enough evidence.
    Unknown,
    /// The promise was broken.
    Violation,
}

/// What one check found.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// Name of the check: `oversell`, `ledger`, …
    pub name: String,
    /// Its verdict.
    pub verdict: Verdict,
    /// Why the verdict is unknown, or another remark, in a sentence.
    pub reason: Option<String>,
    /// The reason as a value. It is needed only to decide the verdict of the run, so it is not stored.
    #[serde(skip)]
    pub grounds: Option<Grounds>,
    /// What was checked: counts by name, such as `revisions` or `orders_resolved`.
    pub evidence: BTreeMap<String, u64>,
    /// What is wrong, grouped by kind.
    pub anomalies: Vec<AnomalyGroup>,
    /// The revenue, counted in three ways: only from the check of that name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revenue: Vec<RevenueRow>,
    /// The stock of the events that sold most, over time: only from the check of the revenue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stock: Vec<EventStock>,
    /// How much of the stock was sold: only from the check `oversell`.
    #[serde(skip)]
    pub sales: Option<TicketSales>,
}

/// How much of the stock was sold, by the log of revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TicketSales {
    /// Tickets that exist, of all events.
    pub stock: u64,
    /// Tickets sold by the purchase records, less cancelled ones.
    pub sold: u64,
    /// Ticket types, of all events.
    pub types: u64,
    /// When the last ticket of a type was sold, for each type that sold out. Ascending.
    pub sold_out_at: Vec<Nanos>,
    /// `sold` over time. A long sale has only some of its points, but always the first and the last.
    pub curve: Vec<SalePoint>,
    /// The ticket type that was oversold by the most tickets at any revision.
    pub worst: Option<Box<OversoldType>>,
    /// When a seat was first sold although it had an owner.
    pub first_double_sale: Option<Nanos>,
    /// The ticket types that were sold by seat, or a few of them if there are many.
    pub halls: Vec<HallSales>,
}

/// The seats of one ticket type at the end of a sale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HallSales {
    /// The name of its event.
    pub event: String,
    pub kind: String,
    pub seats: u64,
    /// The seats that have an owner, and those that have had two at once.
    pub sold: u64,
    pub sold_twice: u64,
    /// In a large hall, one place stands for this many consecutive seats.
    pub seats_per_place: u64,
    pub places: Vec<Place>,
}

/// What became of the first seat of a place, unless any of its seats was sold twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Free,
    Sold,
    SoldTwice,
}

/// How many tickets had been sold after a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SalePoint {
    pub at: Nanos,
    pub revision: Revision,
    pub sold: i64,
}

/// The sales of a ticket type that was oversold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OversoldType {
    /// The name of its event.
    pub event: String,
    pub kind: String,
    pub stock: i64,
    /// Tickets that had been sold before the history began.
    pub sold_before: i64,
    /// The first sale beyond the stock.
    pub crossing: SalePoint,
    /// The sales over time, including the crossing and the peak.
    pub curve: Vec<SalePoint>,
}

impl Finding {
    /// Replaces the reason, both as a value and in words.
    pub fn set_reason(&mut self, sentence: String) {
        self.set_grounds(Grounds::new([sentence]));
    }

    /// Adds a sentence to the reason. If there was no reason, the sentence becomes the cause.
    pub fn add_reason(&mut self, sentence: String) {
        match self.grounds.take() {
            Some(grounds) => self.set_grounds(Some(grounds.with(sentence))),
            None => self.set_reason(sentence),
        }
    }

    /// Uses `remark` as the reason, unless the finding already has one.
    pub(crate) fn or_remark(mut self, remark: Option<String>) -> Self {
        if self.grounds.is_none() {
            self.set_grounds(Grounds::new(remark));
        }
        self
    }

    pub(crate) fn set_grounds(&mut self, grounds: Option<Grounds>) {
        self.reason = grounds.as_ref().map(Grounds::to_string);
        self.grounds = grounds;
    }

    /// Whether the check itself failed with an internal error.
    pub fn has_internal_error(&self) -> bool {
        self.evidence.contains_key(INTERNAL_ERRORS)
    }

    /// Whether every anomaly of this finding is the consequence of something else. This is also true if there are no anomalies.
    pub fn is_consequence(&self) -> bool {
        self.anomalies.iter().all(|group| group.consequence_of.is_some())
    }
}

/// The stock of one event over time, by the log of revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventStock {
    /// The event's id.
    pub event: String,
    /// Its name.
    pub name: String,
    /// How it was at the end of each second in which it changed, the first second always included.
    pub seconds: Vec<StockSecond>,
}

/// The stock of an event at the end of a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StockSecond {
    /// Which second, from 0, counted from the start of the steady phase. What happened before is part of second 0.
    pub second: u64,
    /// Tickets left by the counters, those in shards and held ones included.
    pub left: i64,
    /// Tickets sold by the purchase records, less cancelled ones.
    pub sold: i64,
    /// The revenue by the counters less that by the purchase records, cents: not 0 when they contradict each other.
    pub residual_cents: i64,
}

/// The revenue of one event type, in cents, counted in ways that must agree:
/// counters = records = receipts + unknown + other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevenueRow {
    /// `concert`, `theatre`, …
    pub event_type: String,
    /// Σ price × (total − current) over the tickets, less what is in shards or held.
    pub counters_cents: i64,
    /// Σ price × quantity over the purchase records.
    pub records_cents: i64,
    /// Σ of the buyers' receipts for purchases, less those for refunds.
    pub receipts_cents: i64,
    /// The records of orders whose outcome was unknown to the buyer, but which were applied.
    pub unknown_cents: i64,
    /// The records that are not of this run.
    pub other_cents: i64,
}

/// All anomalies of one kind.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AnomalyGroup {
    /// `oversold`, `lost_order`, …
    pub kind: String,
    /// How many there are.
    pub count: u64,
    /// What they follow from, in words: another finding, or a fault that etcd does not promise to survive. None if they are violations
    /// in their own right.
    pub consequence_of: Option<String>,
    /// The same for programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// Whether they count against the run, and why. Warnings about a program have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<Standing>,
    /// The defect of etcd that they match, on a release that has it: `etcd#22294`. They still count as violations; a
    /// `[[known]]` entry of that name waives them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "known_defect")]
    pub known_bug: Option<String>,
    /// The first in time.
    pub first: Anomaly,
    /// The worst, by the measure of its kind.
    pub worst: Anomaly,
    /// The last in time.
    pub last: Anomaly,
}

impl AnomalyGroup {
    /// Sets the cause of these anomalies, both as a value and in words.
    pub fn set_cause(&mut self, cause: Option<Cause>) {
        self.consequence_of = cause.as_ref().map(Cause::to_string);
        self.cause = cause;
    }

    /// The first, worst and last anomaly, which are the ones that a report shows.
    pub(crate) fn shown_mut(&mut self) -> [&mut Anomaly; 3] {
        [&mut self.first, &mut self.worst, &mut self.last]
    }
}

/// One violation, with an explanation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Anomaly {
    /// Sentences that explain it, in order, with tickets, orders, buyers, revisions, members and seconds.
    pub explanation: Vec<String>,
    /// The sentences with which a check of the shop began the explanation. They are needed only to write the brief, so they are not stored.
    #[serde(skip)]
    pub phrases: Vec<Phrase>,
    /// What exactly was wrong, in a sentence without keys or values. It is needed only to write the brief, so it is not stored.
    #[serde(skip)]
    pub clue: Option<String>,
    /// In a sale, a shorter explanation that speaks of buyers and seats instead of keys and requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub brief: Vec<String>,
    /// How bad, by the measure of its kind (tickets too many, revisions behind, …).
    pub severity: u64,
    /// The revision at which it occurs.
    pub revision: Option<i64>,
    /// Seconds since the run began.
    pub at_seconds: Option<f64>,
    /// The keys it is about.
    pub keys: Vec<String>,
    /// The orders it is about.
    pub orders: Vec<String>,
    /// The members it is about.
    pub members: Vec<String>,
    /// Of several members, the one whose response is wrong or that differs from all others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspect: Option<String>,
    /// What that member, or else each of the members, had just done, such as a restart: a sentence for each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lead_up: Vec<String>,
    /// The watch it is about: its number in the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watch: Option<u32>,
    /// The faults in force then, in words.
    pub faults: Vec<String>,
    /// The messages and syncs that lead to it, in order: only from the checks `raft` and `durability`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sequence: Vec<SequenceStep>,
    /// Who read and wrote what, where a few steps show how it came about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<AnomalyTable>,
    /// The line of the first member's log that shows it: only from the check `logs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_line: Option<LogLine>,
}

/// A line of a member's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// Its number, from 1.
    pub number: u64,
    /// Its message, without the time, the stack trace and other fields.
    pub message: String,
}

/// A line of a sequence diagram.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SequenceStep {
    /// Seconds since the run began.
    pub at_seconds: f64,
    /// Who acts: a member, or `client`.
    pub from: String,
    /// The receiver of a message; `from` again for a step on its own disk.
    pub to: String,
    /// What happens, in the names of etcd's Raft library: `MsgAppResp term 2, index 7`.
    pub label: String,
    /// Its part in the replication of a write. Other steps, such as votes and heartbeats, have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<StepRole>,
}

/// The part that a step plays in the replication of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepRole {
    /// The client sends its request.
    Request,
    /// The leader sends a `MsgApp`.
    Append,
    /// A member syncs entries to its WAL.
    EntrySync,
    /// The client gets its response.
    Response,
}

impl Anomaly {
    /// An anomaly about one member, with the default severity of 1.
    pub(crate) fn of_member(member: MemberIndex, explanation: Vec<String>) -> Self {
        Self { explanation, severity: 1, members: vec![member.name()], ..Self::default() }
    }
}
