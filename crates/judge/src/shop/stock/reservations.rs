//! The tickets that a shop which reserves first has taken from the stock and not sold yet.
//!
//! Its reservations are in keys of its own, so only their sum is known. When the sum falls, the oldest are assumed to have ended, which is
//! the reading that favours the shop.

use std::collections::{BTreeMap, VecDeque};

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{OrderOutcome, OrderPlaced, RejectionCause};
use ticketcd_history::event::{Event, Phase, PhaseBegan};
use ticketcd_history::{Blob, Nanos, OrderKey, Revision, seconds};
use ticketcd_model::Keyspace;

use super::Balance;
use crate::core::check::FaultWindow;
use crate::core::phrase::Phrase;
use crate::core::verdict::Anomaly;
use crate::shop::{anomaly, event_by_id};

#[derive(Default)]
pub(in crate::shop) struct Reservations {
    /// How long one may last.
    lifetime: Nanos,
    /// By event and ticket type, oldest first.
    open: BTreeMap<(Blob, Blob), VecDeque<Reservation>>,
    first_at: Option<Nanos>,
    load_over: Nanos,
    had_faults: bool,
    outages: Vec<(Nanos, Nanos)>,
    /// The orders that the shop gave no definite answer to. Each may still hold its tickets.
    undecided: FxHashMap<OrderKey, OrderPlaced>,
}

struct Reservation {
    revision: Revision,
    at: Nanos,
    tickets: u64,
    /// When its ticket type was last without any reservation.
    unbroken_since: Nanos,
}

fn tickets_in<'open>(reservations: impl IntoIterator<Item = &'open Reservation>) -> u64 {
    reservations.into_iter().map(|reservation| reservation.tickets).fold(0, u64::saturating_add)
}

impl Reservations {
    pub(super) fn new(lifetime: Nanos) -> Self {
        Self { lifetime, ..Self::default() }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Phase(PhaseBegan { phase: Phase::LoadOver, at }) => self.load_over = *at,
            Event::OrderPlaced(placed) => drop(self.undecided.insert(placed.order, placed.clone())),
            Event::OrderClosed(closed) => match closed.outcome {
                OrderOutcome::Unknown | OrderOutcome::Rejected { cause: RejectionCause::ScriptFailed, .. } => {}
                _ => drop(self.undecided.remove(&closed.order)),
            },
            _ => {}
        }
    }

    /// Follows a change of a ticket type's balance.
    pub(super) fn update(&mut self, event: &Blob, kind: &Blob, balance: Balance, revision: Revision, at: Nanos) {
        let [before, now] = [balance.before, balance.now].map(|balance| balance.min(0).unsigned_abs());
        let open = self.open.entry((event.clone(), kind.clone())).or_default();
        if now > before {
            self.first_at.get_or_insert(at);
            let unbroken_since = open.back().map_or(at, |previous| previous.unbroken_since);
            open.push_back(Reservation { revision, at, unbroken_since, tickets: now - before });
        }
        let mut ended = before.saturating_sub(now);
        while let Some(oldest) = open.pop_front_if(|oldest| oldest.tickets <= ended) {
            ended -= oldest.tickets;
        }
        if let Some(oldest) = open.front_mut() {
            oldest.tickets -= ended;
        }
    }

    /// How many tickets are still reserved.
    pub(in crate::shop) fn tickets(&self) -> u64 {
        tickets_in(self.open.values().flatten())
    }

    pub(super) fn sold(&mut self, order: OrderKey) {
        self.undecided.remove(&order);
    }

    /// A shop cannot end a reservation while etcd is out of reach, so its time begins again after such a fault.
    pub(super) fn allow_for(&mut self, faults: &[FaultWindow]) {
        self.had_faults = !faults.is_empty();
        let outages = faults.iter().filter(|fault| !fault.members.is_empty());
        self.outages = outages.map(|fault| (fault.from, fault.until.unwrap_or(Nanos::MAX))).sorted().collect();
    }

    /// Whether the reservations at the end may include abandoned ones: the run was too short for any to expire, or a ticket type has had
    /// some without a break for longer than one may last.
    pub(in crate::shop) fn may_hide_leak(&self) -> bool {
        let (excused, is_short) = (self.excused(), !self.first_at.is_some_and(|at| self.is_overdue(at)));
        self.open.iter().any(|((event, kind), open)| {
            let tickets = tickets_in(open);
            let is_unbroken = open.front().is_some_and(|oldest| self.is_overdue(oldest.unbroken_since));
            // Without a fault, an undecided order still prevents an accusation, but does not earn a pass.
            tickets > excused.get(&(event, kind)).copied().filter(|_| self.had_faults).unwrap_or(0) && (is_short || is_unbroken)
        })
    }

    fn is_overdue(&self, reserved_at: Nanos) -> bool {
        let end = |began: Nanos| began.saturating_add(self.lifetime);
        let postponed = |due: Nanos, (from, until): &(Nanos, Nanos)| if *from <= due { due.max(end(*until)) } else { due };
        self.outages.iter().fold(end(reserved_at), postponed) < self.load_over
    }

    /// The tickets of the undecided orders, by event and ticket type.
    fn excused(&self) -> FxHashMap<(&Blob, &Blob), u64> {
        let mut excused = FxHashMap::default();
        for order in self.undecided.values() {
            order.items.iter().for_each(|(kind, quantity)| *excused.entry((&order.event, kind)).or_default() += quantity.unsigned_abs());
        }
        excused
    }

    /// An anomaly for each ticket type with reservations that never ended, and its time.
    pub(in crate::shop) fn abandoned(&self, keys: &Keyspace) -> Vec<(Nanos, Anomaly)> {
        let excused = self.excused();
        let describe = |((event, kind), open): (&(Blob, Blob), &VecDeque<Reservation>)| {
            let overdue = || open.iter().filter(|reservation| self.is_overdue(reservation.at));
            let tickets = tickets_in(overdue());
            let last = overdue().next_back().filter(|_| tickets > excused.get(&(event, kind)).copied().unwrap_or(0))?;
            let (event, kind, [at, over, lifetime]) =
                (event.to_text(), kind.to_text(), [last.at, self.load_over, self.lifetime].map(seconds));
            let explanation = vec![
                Phrase::from(format!("The stock of {kind} tickets for "))
                    + event_by_id(&event)
                    + format!(" lacks {tickets} that the shop neither sold nor returned."),
                format!("They were taken by revision {} ({at:.3} s) or earlier.", last.revision).into(),
                format!("The load ended at {over:.3} s, and a reservation may last {lifetime} s.").into(),
            ];
            Some((
                last.at,
                Anomaly { severity: tickets, ..anomaly(Some(last.revision), &[keys.ticket(event, kind)], Vec::new(), explanation) },
            ))
        };
        self.open.iter().filter_map(describe).collect()
    }
}
