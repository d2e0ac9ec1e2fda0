//! What a web shop's final stock and list of orders can prove.

use crate::core::check::SequencedRevision;
use crate::core::verdict::Anomaly;
use crate::shop::anomaly;
use crate::shop::replay::{self, ShopChange};
use crate::shop::sale::{Reading, SaleTally, TicketType, add};

impl TicketType {
    /// By how much the stock has fallen.
    pub(super) fn taken(&self) -> Option<i64> {
        Some(self.offer.total.saturating_sub(self.books.left?))
    }

    /// The list also has the orders that took effect without a confirmation.
    pub(super) fn sold(&self) -> i64 {
        self.confirmed.max(self.books.listed)
    }
}

impl SaleTally {
    pub(super) fn count_stored(&mut self, revision: &SequencedRevision<'_>) {
        for change in replay::changes(revision) {
            let ShopChange::Purchases { event, added, removed, .. } = change else { continue };
            for (purchases, sign) in [(added, 1), (removed, -1)] {
                for line in purchases.iter().flat_map(|purchase| &purchase.tickets) {
                    if let Some(kind) = self.position(event, &line.kind.as_str().into()) {
                        add(&mut self.types[kind].books.stored, line.quantity.saturating_mul(sign));
                    }
                }
            }
        }
    }

    /// Why there is no final reading.
    pub(super) fn unread(&self) -> Option<String> {
        match &self.reading {
            Reading::Missing => Some("The run ended before the shop's stock and orders were read.".to_owned()),
            Reading::Failed(reason) => Some(format!("The shop's stock and orders could not be read ({reason}).")),
            Reading::MayBeFirstPage(_) | Reading::Complete => None,
        }
    }

    /// Whether the list is known to have every order. That is so if it accounts for every ticket that has left the stock.
    pub(super) fn is_list_complete(&self) -> bool {
        let agrees = || self.types.iter().all(|kind| kind.taken() == Some(kind.books.listed));
        self.shop.lists_orders && (self.reading == Reading::Complete || self.unread().is_none() && agrees())
    }

    /// How many tickets of a type are left according to the stock, or else to a complete list.
    pub(super) fn left_by_books(&self, kind: &TicketType) -> Option<i64> {
        kind.books.left.or_else(|| self.is_list_complete().then(|| kind.offer.total.saturating_sub(kind.sold())))
    }

    /// Why tickets that are missing from the list need not be lost.
    pub(super) fn list_doubt(&self) -> Option<String> {
        let Reading::MayBeFirstPage(doubt) = &self.reading else { return None };
        (!self.is_list_complete())
            .then(|| format!("Tickets are missing from the shop's list of orders, but it may be incomplete: {doubt}."))
    }
}

/// An anomaly in which two counts differ that should not.
pub(super) fn difference(one: i64, other: i64, sentence: String) -> Anomaly {
    Anomaly { severity: one.abs_diff(other), ..anomaly(None, &[], Vec::new(), vec![sentence]) }
}
