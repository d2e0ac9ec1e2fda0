//! Two orders that were computed from the same stock: the smallest set of orders that explains a lost update.

use ticketcd_history::{Blob, Nanos, OrderId, OrderKey, Revision};

use crate::core::phrase::{Mention, Phrase};
use crate::shop::actor::Actor;

/// Who can base a write on a read. A program may send the two over different connections.
#[derive(Clone, Copy, Hash)]
pub(super) enum Reader {
    Worker(u32),
    Process(u32),
}

/// The effect of an order on the stock of a ticket in one revision.
#[derive(Clone, Default)]
pub(in crate::shop) struct StockChange {
    pub(in crate::shop) revision: Revision,
    /// When its revision was delivered.
    pub(super) at: Nanos,
    pub(in crate::shop) order: Blob,
    pub(in crate::shop) user: Blob,
    /// How many it bought; negative if it returned them.
    pub(in crate::shop) bought: i64,
    /// How many it reserved; negative if they were bought or released.
    pub(in crate::shop) held: i64,
    /// The shard that it took them from, if that is a single key; none for the ticket's own record.
    pub(super) shard: Option<u32>,
    /// The stock in that key before and after it.
    pub(super) before: Option<i64>,
    pub(super) left: i64,
    /// The revision that had written `before`.
    pub(super) replaced: Revision,
    /// The part of a user's program that sent it.
    pub(super) sender: Option<Reader>,
    /// In a conflict, when its author read the stock that the table begins with. None if no such read is recorded.
    pub(super) read_at: Option<Nanos>,
}

/// A sale that wrote a stock other than what was left less what it took.
#[derive(Clone)]
pub(in crate::shop) struct Conflict {
    /// The sale that it overwrote: its author read the stock from before that one, computed its write from it, and never saw the
    /// current stock. None if the recorded reads do not show that.
    pub(in crate::shop) erased: Option<StockChange>,
    /// The sale that wrote the wrong stock.
    pub(in crate::shop) by: StockChange,
    /// The actual stock before it.
    pub(super) really: i64,
    /// Further sales after the erased one, which were overwritten too.
    pub(super) sales_between: usize,
}

impl StockChange {
    /// How many it took from the available stock.
    pub(super) fn taken(&self) -> i64 {
        self.bought.saturating_add(self.held)
    }

    /// The stock that it was computed from, which may never have existed.
    pub(super) fn computed_from(&self) -> i64 {
        self.left.saturating_add(self.taken())
    }

    /// Its effect as a verb, and the number of tickets.
    pub(in crate::shop) fn effect(&self) -> (&'static str, i64) {
        let (verb, quantity) = match (self.bought, self.held) {
            (0, held) if held < 0 => ("released", held),
            (0, held) => ("reserved", held),
            (bought, _) if bought < 0 => ("gave back", bought),
            (bought, _) => ("bought", bought),
        };
        (verb, quantity.saturating_abs())
    }

    /// Its effect as a step of a table: `buys 2`.
    pub(super) fn action(&self) -> String {
        let (verb, quantity) = match (self.bought, self.held) {
            (0, held) => (if held < 0 { "releases" } else { "reserves" }, held),
            (bought, _) => (if bought < 0 { "gives back" } else { "buys" }, bought),
        };
        format!("{verb} {}", quantity.saturating_abs())
    }

    /// Its buyer, as the actor of a row. The orders of a user's program have no buyer's number, so they go by their user.
    pub(super) fn buyer(&self) -> Actor {
        let buyer_number = self.buyer_number();
        let label = buyer_number.map_or_else(|| self.user.to_text(), |number| number.to_string());
        Actor { label, buyer_number }
    }

    fn buyer_number(&self) -> Option<u32> {
        self.order_key().map(|key| key.buyer)
    }

    pub(super) fn order_key(&self) -> Option<OrderKey> {
        self.order.to_text().parse::<OrderId>().ok().map(|id| id.key)
    }

    fn name_in_words(&self) -> Phrase {
        let buyer = self.buyer_number().map(|number| Phrase::mentioning(Mention::Buyer(number), format!("buyer {number}")) + ", ");
        Phrase::from(format!("{} of user {} (", self.order.to_text(), self.user.to_text()))
            + buyer.unwrap_or_default()
            + format!("revision {})", self.revision)
    }
}

impl Conflict {
    pub(super) fn in_words(&self) -> Phrase {
        let Self { erased, by, really, .. } = self;
        let (left, seen, right) = (by.left, by.computed_from(), really.saturating_sub(by.taken()));
        let right = if right < 0 { "been refused".to_owned() } else { format!("written {right}") };
        let place = by.shard.map_or_else(String::new, |number| format!(" in shard {number}"));
        let later = by.name_in_words();
        let (verb, quantity) = by.effect();
        let wrote = format!("{verb} {quantity} and wrote {left} left");
        let were = if *really == 1 { "was" } else { "were" };
        let Some(erased) = erased else {
            return Phrase::from("Order ")
                + later
                + format!(" {wrote}{place}, although {really} {were} left before it: it should have {right}.");
        };
        let (verb, quantity) = erased.effect();
        let earlier = erased.name_in_words();
        let both = if erased.read_at.is_some() {
            Phrase::from("Order ")
                + earlier
                + " and order "
                + later
                + format!(" both saw {seen} left{place}: the first {verb} {quantity}, the second {wrote}")
        } else {
            Phrase::from("Order ")
                + later
                + format!(" {wrote}{place}, computed from the {seen} that were left before order ")
                + earlier
                + format!(", which {verb} {quantity}")
        };
        // Without this, the reader sees the stock rise for no reason.
        let risen = if *really > seen { " Other writes had raised the stock in the meantime." } else { "" };
        both + format!(".{risen} By then {really} {were} left, so it should have {right}: the later write erased the earlier one.")
    }
}
