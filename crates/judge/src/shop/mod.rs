//! The checks of the shop's rules.

mod actor;
pub mod answers;
pub mod changes;
pub mod consequences;
pub mod conservation;
mod final_data;
pub mod holds;
pub mod indexes;
pub mod ledger;
pub mod locks;
#[cfg(test)]
mod other_shops_tests;
pub mod oversell;
#[cfg(test)]
mod recount_tests;
pub mod refusal;
mod replay;
pub mod retelling;
pub mod revenue;
mod sale;
#[cfg(test)]
mod seat_tests;
mod stock;
pub mod web;

use crate::core::check::{Basis, CheckInfo, End};
use crate::core::phrase::{Mention, Phrase};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::Anomaly;
use ticketcd_history::event::Event;
use ticketcd_history::{Blob, Revision};

/// What the checks of the shop have in common. Each has its own name, promise, source and kinds.
const SHOP_CHECK: CheckInfo = CheckInfo {
    name: "",
    promise: "",
    source: "",
    kinds: &[],
    basis: Basis::OwnKeys,
    view: Some(replay::view),
    online: false,
    if_shared: SharedScope::Full("all keys of the shop are under the prefix"),
};

const NO_SINGLE_LOG: &str = "What the members delivered and what they hold do not form one history, so there is no single log to replay.";

/// Whether a run had any purchase attempts. Searches alone do not test a promise about sales, but only a complete record shows
/// that there was nothing else.
#[derive(Debug, Default)]
struct Demand {
    attempted: bool,
    ended: bool,
}

impl Demand {
    fn observe(&mut self, event: &Event) {
        self.attempted |= matches!(event, Event::OrderPlaced(_) | Event::CancelPlaced(_) | Event::Program(_));
        self.ended |= matches!(event, Event::Ended(_));
    }

    /// Whether there was, or may have been, a purchase attempt.
    fn may_be(&self) -> bool {
        self.attempted || !self.ended
    }
}

/// An anomaly of severity 1.
fn anomaly(revision: Option<Revision>, keys: &[Blob], orders: Vec<String>, sentences: Vec<impl Into<Phrase>>) -> Anomaly {
    let phrases: Vec<Phrase> = sentences.into_iter().map(Into::into).collect();
    let explanation = phrases.iter().map(Phrase::to_string).collect();
    Anomaly { explanation, phrases, severity: 1, revision, keys: keys.iter().map(Blob::to_text).collect(), orders, ..Anomaly::default() }
}

/// `event {id}`. A brief shows the event's name instead.
fn event_by_id(id: &str) -> Phrase {
    Phrase::mentioning(Mention::Event(id.to_owned()), format!("event {id}"))
}

/// `event {id} ‘{name}’`. A brief shows only the name.
fn event_by_id_and_name(id: &str, name: &str) -> Phrase {
    Phrase::mentioning(Mention::Event(id.to_owned()), format!("event {id} ‘{name}’"))
}

/// The wanted item of a short list. It is added if there is none.
fn find_or_add<Item>(items: &mut Vec<Item>, is_wanted: impl Fn(&Item) -> bool, new: impl FnOnce() -> Item) -> &mut Item {
    match items.iter().position(is_wanted) {
        Some(index) => &mut items[index],
        None => items.push_mut(new()),
    }
}

/// Why the log of revisions is not enough evidence about the shop. `malformed` is the number of its values that could not be parsed.
fn gaps(end: &End<'_>, malformed: u64) -> Vec<String> {
    let mut reasons = Vec::new();
    let mut when = |so: bool, reason: &str| reasons.extend(so.then(|| reason.to_owned()));
    when(end.log.missing > 0, "The log of revisions has a gap.");
    when(end.log.diverged_from.is_some(), NO_SINGLE_LOG);
    when(malformed > 0, &format!("{malformed} values of the shop could not be parsed."));
    when(!end.complete, "The record is incomplete: its end is missing.");
    reasons
}
