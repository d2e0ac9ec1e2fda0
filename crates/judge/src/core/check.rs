//! The `Check` trait and its inputs. A check verifies one guarantee against the recorded history.
//!
//! A check first observes the history and then finishes with a finding. The same code runs during the load and afterwards from the files.

use std::any::Any;
use std::path::Path;

use crate::core::anomaly_kind::AnomalyKind;
pub use crate::core::anomaly_kind::Basis;
use crate::core::key_space::Versions;
use crate::core::recorded_restore::RecordedRestore;
use crate::core::revision_log::{Disagreement, Irregularity, LogSummary};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Finding, TicketSales};
use ticketcd_history::call::{Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// A check's name, what it verifies, and what it can report. Each check declares one as a static.
#[derive(Debug)]
pub struct CheckInfo {
    /// Its name, as in results: `oversell`.
    pub name: &'static str,
    /// What it verifies, in a sentence.
    pub promise: &'static str,
    /// Where the promise comes from: a paper, etcd's documentation, a rule of the shop.
    pub source: &'static str,
    /// Every kind of anomaly that it reports.
    pub kinds: &'static [&'static AnomalyKind],
    /// The evidence that its findings rest on.
    pub basis: Basis,
    /// Creates the [`View`] that the check needs in [`SequencedRevision::view`]. The engine computes only one view for all checks, so every
    /// check that sets this must set the same function.
    pub view: Option<MakeView>,
    /// Whether it is cheap enough to run during any load. `--fail-fast` runs the others too.
    pub online: bool,
    /// How much it can verify on a shared cluster.
    pub if_shared: SharedScope,
}

/// A promise that is verified against the recorded history.
pub trait Check: Send {
    /// The check's name, what it verifies, and what it can report.
    fn info(&self) -> &'static CheckInfo;

    /// Processes one observation. See [`Observation`] for the order in which they arrive.
    fn observe(&mut self, observation: &Observation<'_>);

    /// Asks a check with a [view](CheckInfo::view) to judge the members' final data too, because the log does not explain it. This is
    /// called before the first observation, and only in a second pass over a run in which etcd broke a guarantee.
    fn recount(&mut self) {}

    /// The first violation so far, in a sentence: polled during the load, to end a run at its first violation.
    fn alarm(&self) -> Option<String> {
        None
    }

    /// What has been sold so far, if this check counts it: polled during the load, for the live page.
    fn sales(&self) -> Option<TicketSales> {
        None
    }

    /// Whether the run did anything that the promise is about. If not, the check is left out of the verdict.
    fn applies(&self) -> bool {
        true
    }

    /// Whether the check uses this kind of observation. It may still receive kinds that it does not use.
    ///
    /// Every operation causes several observations and most checks need only one of them, so overriding this saves time.
    fn observes(&self, _kind: ObservationKind) -> bool {
        true
    }

    /// Whether the check needs the key space, and [`Observation::Replayed`] to compare responses with it. Maintaining the key space costs
    /// time and memory, so it stays empty unless a check asks for it.
    fn replays(&self) -> bool {
        self.observes(ObservationKind::Replayed)
    }

    /// Returns the finding once the history has ended. The verdict must be unknown if the evidence is insufficient.
    fn finish(self: Box<Self>, end: &End<'_>) -> Finding;
}

pub type MakeView = fn(&RunInfo) -> Box<dyn View>;

/// Interprets each revision for a layer above etcd, such as the shop.
pub trait View: std::fmt::Debug + Send {
    /// Interprets the events of the next revision of the log.
    fn read(&mut self, events: &[WatchEvent]) -> Viewed;
}

/// The result of a [`View`] for a revision.
pub type Viewed = Box<dyn Any + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObservationKind {
    /// [`Observation::Event`] of the beginning or end of what a client is doing: an order, a cancellation, a query.
    Annotation,
    /// [`Observation::Event`] of a transaction that may write, when it is sent.
    SentWrite,
    /// [`Observation::Event`] of anything else.
    Event,
    /// [`Observation::Call`] of a plain read. These are two thirds of all calls.
    Read,
    /// [`Observation::Call`] of anything else.
    Call,
    /// [`Observation::Revision`].
    Revision,
    /// [`Observation::Replayed`] of a plain read.
    ReplayedRead,
    /// [`Observation::Replayed`] of anything else.
    Replayed,
    /// [`Observation::Irregularity`] and [`Observation::Disagreement`].
    Delivery,
}

/// An input of a check.
#[derive(Clone, Copy, Debug)]
pub enum Observation<'run> {
    /// An event, in recorded order. Requests and responses arrive as calls instead. Only compactions and transactions that may write
    /// also arrive as events, because they take effect before their response.
    Event(&'run Event),
    /// A request together with its outcome, when the call ends. Calls that never ended come last, without an outcome.
    Call(&'run Invoke, Option<&'run Return>),
    /// A revision, each once and in order, as soon as one collector has delivered it.
    Revision(&'run SequencedRevision<'run>),
    /// A successful call, delivered a second time once the log has reached the revision of its response. This is omitted if the log ends or
    /// has a gap before that revision.
    Replayed(&'run ReplayedCall<'run>),
    /// A collector's delivery that is out of place in its own stream.
    Irregularity(&'run Irregularity),
    /// A collector's delivery of a revision that differs from an earlier delivery of it.
    Disagreement(&'run Disagreement),
}

impl Observation<'_> {
    pub fn kind(&self) -> ObservationKind {
        match self {
            Self::Event(Event::OrderPlaced(_) | Event::OrderClosed(_) | Event::CancelPlaced(_) | Event::QueryClosed(_)) => {
                ObservationKind::Annotation
            }
            Self::Event(Event::Invoke(Invoke { request: Request::Txn(_), .. })) => ObservationKind::SentWrite,
            Self::Event(_) => ObservationKind::Event,
            Self::Call(Invoke { request: Request::Range(_), .. }, _) => ObservationKind::Read,
            Self::Call(..) => ObservationKind::Call,
            Self::Revision(_) => ObservationKind::Revision,
            Self::Replayed(ReplayedCall { invoke: Invoke { request: Request::Range(_), .. }, .. }) => ObservationKind::ReplayedRead,
            Self::Replayed(_) => ObservationKind::Replayed,
            Self::Irregularity(_) | Self::Disagreement(_) => ObservationKind::Delivery,
        }
    }
}

/// A revision of the key space as the collectors delivered it.
#[derive(Debug)]
pub struct SequencedRevision<'run> {
    pub revision: Revision,
    /// When it was first seen.
    pub at: Nanos,
    pub events: &'run [WatchEvent],
    /// The result of the [view](CheckInfo::view); none if no check uses one.
    pub view: Option<&'run (dyn Any + Send + Sync)>,
    /// Whether a revision before this one was delivered by no collector. A replay after such a gap is not evidence.
    pub after_hole: bool,
    /// The key space up to and including this revision, for checks that [replay](Check::replays). Call [`Versions::covers`] before you read
    /// it at some revision.
    pub versions: &'run Versions,
}

/// A call with a response, passed on when the log has reached the revision of the response.
#[derive(Clone, Copy, Debug)]
pub struct ReplayedCall<'run> {
    pub invoke: &'run Invoke,
    pub returned: &'run Return,
    pub response: &'run Response,
    /// The key space. Call [`Versions::covers`] first, because a response may be older than the revisions that are kept.
    pub versions: &'run Versions,
}

/// What is known when the history ends.
#[derive(Clone, Copy, Debug)]
pub struct End<'run> {
    pub info: &'run RunInfo,
    /// The run directory, when there is one: member logs are read from it.
    pub directory: Option<&'run Path>,
    /// The faults, with when they were in force.
    pub faults: &'run [FaultWindow],
    /// A summary of the log of revisions.
    pub log: &'run LogSummary,
    /// The highest revision that a member had when it was audited; 0 when none was.
    pub audited: Revision,
    /// Whether every member was audited, and no call ended after that: then no response can have a higher revision than `audited`.
    pub audited_last: bool,
    /// Whether the history has its final event, so that neither the run nor its files were cut short.
    pub complete: bool,
    /// The restore at which this part of the history ends; `None` for the last part.
    pub restore: Option<RecordedRestore>,
    /// The key space at the last revisions.
    pub versions: &'run Versions,
}

/// A fault and when it was in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultWindow {
    /// Its position in the plan.
    pub fault: u32,
    /// In words: `kill of m2 (leader)`.
    pub name: String,
    pub members: Vec<MemberIndex>,
    /// The members that it kept from writing to their disks.
    pub refusing_disks: Vec<MemberIndex>,
    /// Whether its members were frozen, and continue with what they knew before.
    pub is_pause: bool,
    /// Whether it altered a member's database.
    pub corrupts: bool,
    /// How long it delays each sync of the member that was the leader.
    pub leader_sync_delay: Option<Nanos>,
    /// Whether it ended the term of the leader at once, by ending its process or by a transfer: no deposed leader acts afterwards.
    pub ends_term: bool,
    pub from: Nanos,
    /// Until when; `None` if the record does not show it.
    pub until: Option<Nanos>,
    /// Whether etcd promises to survive it.
    pub survivable: bool,
}

impl End<'_> {
    /// Whether no other fault was in force at any time during this one.
    pub fn was_alone(&self, fault: u32) -> bool {
        let Some(own) = self.faults.iter().find(|window| window.fault == fault) else { return false };
        !self.faults.iter().any(|other| other.fault != fault && other.is_in_force(own.from, own.until.unwrap_or(Nanos::MAX)))
    }

    /// The highest revision that the cluster can have reached, or `None` if the history does not rule out higher ones.
    pub fn last_that_existed(&self) -> Option<Revision> {
        let is_whole = self.complete && self.log.missing == 0 && self.audited > 0;
        // Other clients of a shared cluster may keep writing, so there the audit bounds only the responses that came before it.
        let has_no_later_write = if self.info.is_shared() { self.audited_last } else { self.info.testbed.records_every_write() };
        let is_certain = is_whole && has_no_later_write && self.faults.iter().all(|fault| fault.survivable);
        if is_certain { Some(self.log.unbroken_until.max(self.audited)) } else { None }
    }
}

impl FaultWindow {
    /// Whether the fault was in force at any time from `from` to `until`, inclusive.
    pub fn is_in_force(&self, from: Nanos, until: Nanos) -> bool {
        self.from <= until && self.until.is_none_or(|end| end >= from)
    }
}
