//! Replaces the counters and the purchase records of the log by those that a member holds in the end.

use super::Revenue;
use crate::shop::final_data::Holdings;

impl Revenue {
    pub(super) fn restate(&mut self, holdings: &Holdings) {
        self.last_revision = holdings.revision;
        self.books.values_mut().for_each(super::Book::clear);
        self.accounts.values_mut().for_each(|account| account.recorded = 0);
        for ((event, kind), ticket) in &holdings.tickets {
            let Some(record) = &ticket.record else { continue };
            let book = self.book(event);
            book.restore_ticket(record);
            book.put_aside(kind.as_bytes(), ticket.beside_record(), Some(record.price));
        }
        for entry in &holdings.entries {
            self.record(&entry.event, &entry.purchase, 1);
        }
        // The receipts of settled orders are known only by their sum, so no single order can be named.
        self.accounts.retain(|_, account| account.is_uncertain);
        for book in self.books.values_mut() {
            let unproven = book.seconds.iter_mut().filter(|second| self.unproven_from.is_some_and(|from| second.second >= from));
            unproven.for_each(|second| second.residual_cents = 0);
            book.record_stock(0);
        }
    }
}
