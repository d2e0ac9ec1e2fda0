//! Refusal: an order that was refused as sold out was sold out at some time during the call.
//!
//! There must be a revision, current at some time between the placing of the order and its outcome, at which fewer of some
//! ticket were available than ordered: in the ticket's record and its shards together. Held tickets and taken seats are not available.
//!
//! Source: linearizability (Herlihy and Wing): a call takes effect at a time between call and return. The relevant revisions
//! are those from the highest that any client had received before the order was placed, which every read since then must
//! include, to the highest that any client had received when it was refused, including its own reads.
//!
//! How the shop decided does not matter: a refusal based on a stale state (a serializable read) is as wrong as any other. A
//! safe strategy confirms it with a linearizable read.
//!
//! What is not judged: revisions after a gap in the log or beyond its end; members that disagree. Without a refusal the check passes.

mod availability;
mod standstill;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use itertools::Itertools;
use rustc_hash::FxHashMap;

use self::availability::Availability;
use self::standstill::Standstills;
use super::{anomaly, event_by_id, event_by_id_and_name, gaps};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::evidence::Evidence;
use crate::core::phrase::Phrase;
use crate::core::reached::Reached;
use crate::core::verdict::{Anomaly, Finding};
use crate::shop::replay::{self, ShopChange};
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced};
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, OrderId, OrderKey, Revision, seconds};
use ticketcd_model::Keyspace;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Refusal.as_str(),
    promise: "An order is rejected as sold out only if there really are too few tickets left, and a script keeps selling while there are enough.",
    source: "the shop's own rule, applied to linearizable reads",
    kinds: &[&REFUSED_THOUGH_AVAILABLE, &STOPPED_SELLING],
    ..super::SHOP_CHECK
};

pub static REFUSED: Evidence = Evidence::new(&CHECK, "refused");

pub static REFUSED_THOUGH_AVAILABLE: AnomalyKind = AnomalyKind::new(
    "refused_though_available",
    "An order was rejected as sold out although enough tickets were available throughout the attempt.",
)
.with_details("Answer \"sold out\" only if a fresh, linearizable read shows fewer tickets than were ordered.");
pub static STOPPED_SELLING: AnomalyKind = AnomalyKind::new("stopped_selling", "An event had tickets and buyers, but never sold again.")
    .with_details("Look for a lock or other state that an earlier order left behind, and clear it even if a request fails.");

/// The evidence that counts true refusals by what the buyer met. One refusal can count under several.
pub static LOST_LAST_TICKET: Evidence = Evidence::new(&CHECK, "refused_after_losing_the_last_ticket");
pub static TOO_FEW_LEFT: Evidence = Evidence::new(&CHECK, "refused_with_too_few_left");
pub static NONE_LEFT: Evidence = Evidence::new(&CHECK, "refused_with_none_left");
pub static ONE_TYPE_GONE: Evidence = Evidence::new(&CHECK, "refused_with_one_type_gone");

#[derive(Default)]
pub struct Refusal {
    run_tag: Box<str>,
    keys: Keyspace,
    available: Availability,
    /// The title of each event, by its id.
    titles: FxHashMap<Blob, String>,
    /// Only for a user's script. When a built-in strategy gives up, that is a result of the benchmark.
    standstills: Option<Standstills>,
    revealed: Reached,
    open: FxHashMap<OrderKey, OpenOrder>,
    /// Refusals that the log has not reached, in the order of their revisions.
    pending: VecDeque<Refused>,
    position: Revision,
    anomalies: Anomalies,
    revisions: u64,
    malformed: u64,
    refused: u64,
    unlisted: u64,
    /// The true refusals, by the name of their evidence.
    reasons: BTreeMap<&'static str, u64>,
}

struct OpenOrder {
    placed: OrderPlaced,
    /// The highest revision that any client had received before.
    from: Revision,
}

/// An order that was refused as sold out.
struct Refused {
    order: OpenOrder,
    /// The highest revision that any client had received by then.
    until: Revision,
    done: Nanos,
}

/// Revisions of responses that are kept: older ones are needed only if the record is out of order by that much.
const KEPT: usize = 1 << 16;

impl Refusal {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            run_tag: info.run_tag.as_str().into(),
            keys: Keyspace::new(info.prefix.as_str()),
            standstills: info.has_script().then(Standstills::default),
            ..Self::default()
        }
    }

    fn closed(&mut self, closed: &OrderClosed) {
        let Some(order) = self.open.remove(&closed.order) else { return };
        if let Some(standstills) = &mut self.standstills {
            let left = |kind| self.available.least(&order.placed.event, kind, self.position, self.position, 0);
            standstills.closed(&order.placed, closed, order.placed.items.iter().all(|(kind, quantity)| left(kind) >= Some(*quantity)));
        }
        if closed.outcome == OrderOutcome::SoldOut {
            self.refused += 1;
            self.pending.push_back(Refused { order, until: self.revealed.newest(), done: closed.done });
            self.judge_reached();
        }
    }

    fn revision(&mut self, revision: &SequencedRevision<'_>) {
        for change in replay::changes(revision) {
            self.malformed += u64::from(matches!(change, ShopChange::Malformed { .. }));
            self.available.apply(revision.revision, change);
            if let ShopChange::Event { event, after: Some(after) } = change
                && !self.titles.contains_key(event)
            {
                self.titles.insert(event.clone(), after.name.to_text());
            }
            if let (Some(standstills), ShopChange::Purchases { user, event, .. }) = (&mut self.standstills, change) {
                standstills.sold(event, user, revision.revision, revision.at);
            }
        }
        self.revisions += 1;
        self.position = revision.revision;
        self.judge_reached();
    }

    fn judge_reached(&mut self) {
        while let Some(refused) = self.pending.pop_front_if(|refused| refused.until <= self.position) {
            self.check_refusal(refused);
        }
    }

    fn count_reasons(&mut self, placed: &OrderPlaced, from: Revision, until: Revision) {
        let (mut lost_race, mut too_few, mut none, mut enough) = (false, false, false, false);
        for (kind, quantity) in &placed.items {
            let [before, left] = [from, until].map(|at| self.available.least(&placed.event, kind, at, at, 0));
            lost_race |= before >= Some(*quantity) && left == Some(0);
            too_few |= left.is_some_and(|left| (1..*quantity).contains(&left));
            none |= left == Some(0);
            enough |= left >= Some(*quantity);
        }
        let reasons = [(&LOST_LAST_TICKET, lost_race), (&TOO_FEW_LEFT, too_few), (&NONE_LEFT, none), (&ONE_TYPE_GONE, none && enough)];
        for (reason, _) in reasons.into_iter().filter(|(_, applies)| *applies) {
            *self.reasons.entry(reason.name).or_default() += 1;
        }
    }

    fn check_refusal(&mut self, refused: Refused) {
        let Refused { order: OpenOrder { placed, from }, until, done } = refused;
        let mut enough = Vec::new();
        for (kind, quantity) in &placed.items {
            let Some(available) = self.available.least(&placed.event, kind, from, until, *quantity) else {
                // A ticket that does not exist cannot be bought.
                self.unlisted += 1;
                return;
            };
            if available < *quantity {
                return self.count_reasons(&placed, from, until);
            }
            enough.push((kind, available, available.abs_diff(*quantity)));
        }
        let Some((kind, available, _)) = enough.into_iter().min_by_key(|(_, _, spare)| *spare) else { return };
        let id = OrderId { run: self.run_tag.clone(), key: placed.order }.to_string();
        let (user, event, kind) = (placed.user.to_text(), placed.event.to_text(), kind.to_text());
        let ordered = placed.items.iter().map(|(kind, quantity)| format!("{quantity} {}", kind.to_text())).join(" + ");
        let event_in_words = match self.titles.get(&placed.event) {
            Some(title) => event_by_id_and_name(&event, title),
            None => event_by_id(&event),
        };
        let explanation = vec![
            Phrase::from(format!("Order {id} of user {user} for tickets ({ordered}) to "))
                + event_in_words
                + format!(" was rejected as sold out at {:.3} s.", seconds(done)),
            format!(
                "It was placed at {:.3} s, when some client had already received revision {from}; when it was rejected, the highest \
                 revision that any client had received was {until}. At every revision from the first to the second, enough tickets of \
                 each type were left, and never fewer than {available} {kind}.",
                seconds(placed.sent),
            )
            .into(),
        ];
        let keys: Vec<Blob> = placed.items.iter().map(|(kind, _)| self.keys.ticket(&event, kind.to_text())).collect();
        let anomaly = Anomaly { severity: available.unsigned_abs(), ..anomaly(Some(until), &keys, vec![id], explanation) };
        self.anomalies.add(&REFUSED_THOUGH_AVAILABLE, done, anomaly);
    }
}

impl Check for Refusal {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Annotation, Call, Event, Read, Revision};
        matches!(kind, Annotation | Event | Read | Call | Revision)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let (Some(standstills), Observation::Call(invoke, Some(returned))) = (&mut self.standstills, observation) {
            standstills.call(invoke, returned);
        }
        match observation {
            Observation::Event(Event::OrderPlaced(placed)) => {
                let from = self.revealed.revision_before(placed.sent);
                self.open.insert(placed.order, OpenOrder { placed: placed.clone(), from });
            }
            Observation::Event(Event::OrderClosed(closed)) => self.closed(closed),
            Observation::Call(_, Some(Return { outcome: CallOutcome::Ok(response), done, .. })) => {
                self.revealed.record(*done, response.revision, ());
                self.revealed.keep_last(KEPT);
            }
            Observation::Revision(revision) if !revision.after_hole => self.revision(revision),
            _ => {}
        }
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let beyond = self.pending.len() as u64;
        let mut reasons: Vec<String> = (self.position == 0).then(|| "No revision was delivered.".to_owned()).into_iter().collect();
        reasons.extend(gaps(end, self.malformed));
        if beyond > 0 && end.log.missing == 0 {
            reasons.push(format!("{beyond} rejections are beyond the last delivered revision {}.", self.position));
        }
        for (at, anomaly) in self.standstills.iter().filter(|_| reasons.is_empty()).flat_map(|all| all.found(&self.run_tag, end.faults)) {
            self.anomalies.add(&STOPPED_SELLING, at, anomaly);
        }
        let mut counts = evidence([
            (REFUSED.name, self.refused),
            ("judged", self.refused - self.unlisted - beyond),
            ("of_unknown_tickets", self.unlisted),
            ("beyond_log", beyond),
            ("revisions", self.revisions),
        ]);
        counts.extend(self.reasons.iter().map(|(name, count)| ((*name).to_owned(), *count)));
        let remark = (self.refused == 0).then(|| "No order was rejected as sold out.".to_owned());
        let finding = self.anomalies.into_finding(&CHECK, counts, reasons);
        finding.or_remark(remark)
    }
}
