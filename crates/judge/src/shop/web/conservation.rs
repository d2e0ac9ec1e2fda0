//! The stock has fallen by what was sold.

use ticketcd_history::web_shop::WebShopInfo;

use super::Rule;
use super::books::difference;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::check::{CheckInfo, End};
use crate::core::evidence::Evidence;
use crate::core::verdict::Finding;
use crate::shop::conservation::{CHECK, SURPLUS_TICKETS, VANISHED_TICKETS};
use crate::shop::sale::{Books, SaleTally, TicketType};

/// The tickets that left the stock, but were neither confirmed to a buyer nor listed.
pub static TICKETS_UNCONFIRMED: Evidence = Evidence::new(&CHECK, "tickets_taken_without_confirmation");

#[derive(Default)]
pub(super) struct Conservation;

impl Rule for Conservation {
    const CHECK: &'static CheckInfo = &CHECK;

    fn can_judge(shop: WebShopInfo) -> bool {
        shop.reads_stock
    }

    fn finish(self, sale: SaleTally, _: &End<'_>) -> Finding {
        let (mut anomalies, is_list_complete) = (Anomalies::default(), sale.is_list_complete());
        for kind @ &TicketType { confirmed, uncertain, books: Books { listed, is_listed_in_full, .. }, .. } in &sale.types {
            let (Some(left), Some(taken)) = (kind.books.left, kind.taken()) else { continue };
            let possible = confirmed.saturating_add(uncertain);
            let (expected, by) = if taken < confirmed {
                (confirmed, format!("{confirmed} were confirmed to buyers"))
            } else if taken < listed || (is_list_complete || is_listed_in_full) && taken > listed {
                (listed, format!("it lists orders for {listed}"))
            } else if taken > possible.max(listed) {
                // If the list has these tickets, the stock is right, and the ledger reports the orders.
                (possible, format!("buyers can have bought at most {possible}"))
            } else {
                continue;
            };
            let (total, name) = (kind.offer.total, kind.name());
            let sentence = format!("After the sale, the shop has {left} of {total} {name} left, so its stock fell by {taken}. But {by}.");
            anomalies.add(
                if taken < expected { &SURPLUS_TICKETS } else { &VANISHED_TICKETS },
                sale.now,
                difference(taken, expected, sentence),
            );
        }
        let is_list_short = sale.types.iter().any(|kind| kind.taken() > Some(kind.books.listed));
        let read = sale.types.iter().filter_map(TicketType::taken).count();
        let unconfirmed = sale.types.iter().filter_map(|kind| u64::try_from(kind.taken()?.saturating_sub(kind.sold())).ok());
        let unconfirmed = Some(unconfirmed.fold(0, u64::saturating_add)).filter(|tickets| *tickets > 0 && !sale.shop.uses_keys);
        let mut counts = evidence([("ticket_types_read", read as u64)]);
        counts.extend(unconfirmed.map(|tickets| (TICKETS_UNCONFIRMED.name.to_owned(), tickets)));
        anomalies.into_finding(&CHECK, counts, sale.unread().or_else(|| sale.list_doubt().filter(|_| is_list_short)))
    }
}
