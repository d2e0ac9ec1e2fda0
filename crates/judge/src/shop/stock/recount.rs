//! Replaces the sales of the log by those that a member holds in the end.

use ticketcd_history::Blob;
use ticketcd_model::Keyspace;

use super::StockBook;
use crate::core::phrase::Phrase;
use crate::core::verdict::Anomaly;
use crate::shop::anomaly;
use crate::shop::final_data::Holdings;

/// What a recount has found, beside its anomalies.
pub(in crate::shop) struct Recount {
    /// The members whose final data was counted.
    pub(in crate::shop) members: u64,
    /// By how many tickets the sales of the members that are up to date differ.
    pub(in crate::shop) spread: u64,
}

impl StockBook {
    pub(in crate::shop) fn restate_sales(&mut self, all: &[Holdings]) {
        let sales = || all.iter().filter(|holdings| holdings.is_up_to_date).map(Holdings::sold);
        let spread = sales().max().zip(sales().min()).map_or(0, |(most, least)| most.abs_diff(least));
        self.recount = Some(Recount { members: all.len() as u64, spread });
        let Some(fullest) = Holdings::fullest(all) else { return };
        let mut sold = 0_i64;
        let mut stock = 0_i64;
        for event in &mut self.events {
            for ticket in &mut event.tickets {
                let by_run = fullest.of_type(&event.id, &ticket.kind).map_or(0, |held| held.sold);
                ticket.sold_on_record = ticket.sold_on_record.saturating_sub(ticket.sold_by_run).saturating_add(by_run);
                ticket.sold_by_run = by_run;
                if by_run > 0 && ticket.total.is_some_and(|total| ticket.sold() >= total) {
                    ticket.sold_out_at = ticket.sold_out_at.or(self.curves.last_sale());
                } else if !ticket.is_sell_out_proved {
                    ticket.sold_out_at = None;
                }
                sold = sold.saturating_add(ticket.sold_on_record);
                stock = stock.saturating_add(ticket.total.unwrap_or(0));
            }
        }
        self.curves.end_at(sold, stock);
    }

    /// Takes the seats' owners from the final data, and returns the double sales there that the log has not proved.
    pub(in crate::shop) fn restate_seats(&mut self, keys: &Keyspace, all: &[Holdings]) -> Vec<Anomaly> {
        let last_sale = self.curves.last_sale().unwrap_or(0);
        let Some(seats) = &mut self.seats else { return Vec::new() };
        let name = |event: &Blob| self.by_id.get(event).map(|index| self.events[*index].name_in_words()).unwrap_or_default();
        let found = all.iter().flat_map(|holdings| seats.double_sales_in(holdings, keys, name)).collect();
        if let Some(fullest) = Holdings::fullest(all) {
            seats.take_owners_from(fullest, last_sale);
        }
        found
    }
}

/// An anomaly of a ticket type in a member's final data. `what` completes "In the end, m1 …".
pub(in crate::shop) fn in_final_data(holdings: &Holdings, key: Blob, severity: u64, what: Phrase) -> Anomaly {
    let member = holdings.member.name();
    let explanation = vec![Phrase::from(format!("In the end, {member} ")) + what + "."];
    Anomaly { severity, members: vec![member], ..anomaly(Some(holdings.revision), &[key], Vec::new(), explanation) }
}
