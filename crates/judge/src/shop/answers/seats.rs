//! Two confirmed orders share a seat only if the first was cancelled in between. A cancellation may take effect as soon as it is placed,
//! whatever its outcome.

use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::annotation::CancelPlaced;
use ticketcd_history::quantity::count;
use ticketcd_history::{Nanos, OrderKey, seconds};

use super::SEAT_CONFIRMED_TWICE;
use super::clocks::Clocks;
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable};
use crate::core::phrase::Phrase;
use crate::core::verdict::Anomaly;
use crate::shop::anomaly;
use crate::shop::sale::{Order, SaleTally};

/// The position of a ticket type in the sale, and the number of a seat.
type Seat = (usize, u32);

#[derive(Clone, Copy)]
struct Confirmation {
    order: OrderKey,
    at: Nanos,
}

#[derive(Default)]
pub(super) struct ConfirmedSeats {
    /// The last confirmation of each seat.
    holders: FxHashMap<Seat, Confirmation>,
    /// When the first cancellation of each order was placed.
    cancelled: FxHashMap<OrderKey, Nanos>,
    /// The history may show a driver's cancellation later than another driver's sale, so these are judged at the end.
    suspects: Vec<(Seat, Confirmation, Confirmation)>,
    /// What a web shop calls each order.
    names: FxHashMap<OrderKey, String>,
    pub(super) confirmed: u64,
    /// A web shop's confirmations that do not have one seat for each ticket. The description probably misreads them.
    miscounted: u64,
}

impl ConfirmedSeats {
    pub(super) fn cancel(&mut self, placed: &CancelPlaced) {
        self.cancelled.entry(placed.cancels).or_insert(placed.sent);
    }

    pub(super) fn confirm(&mut self, sale: &SaleTally, order: &Order) {
        if sale.shop.reports_seats && !order.seats.is_empty() {
            if order.tickets().any(|(_, quantity)| quantity != order.seats.len() as i64) {
                self.miscounted += 1;
                return;
            }
            self.names.insert(order.key, sale.known_as(order));
        }
        self.confirmed += order.seats.len() as u64;
        for seat in &order.seats {
            let second = Confirmation { order: order.key, at: order.at };
            let first = self.holders.insert(*seat, second).filter(|first| !self.cancelled.contains_key(&first.order));
            self.suspects.extend(first.map(|first| (*seat, first, second)));
        }
    }

    /// Forgets the seats that were confirmed a second time after `until`, and returns whether there were any.
    pub(super) fn drop_suspects_after(&mut self, until: Nanos) -> bool {
        self.suspects.extract_if(.., |(_, first, second)| first.at.max(second.at) > until).count() > 0
    }

    /// Call this at the end, when every cancellation is known. On several clocks, either order may have been the first.
    /// Returns the number of different seats that it has reported.
    pub(super) fn report_shared(&self, sale: &SaleTally, clocks: &Clocks, anomalies: &mut Anomalies) -> u64 {
        let mut shared = FxHashSet::default();
        let gave_way = |one: &Confirmation, other: &Confirmation| {
            self.cancelled.get(&one.order).is_some_and(|at| *at <= clocks.latest_before(other.at))
        };
        for ((kind, seat), first, second) in self.suspects.iter().filter(|(_, one, other)| !gave_way(one, other) && !gave_way(other, one)) {
            let [earlier, later] =
                [first.order, second.order].map(|order| self.names.get(&order).cloned().unwrap_or_else(|| sale.id(order)));
            let explanation = vec![
                Phrase::from(format!("At {:.3} s, order {later} was confirmed with ", seconds(second.at)))
                    + sale.seat_in_words(*kind, *seat)
                    + ".",
                format!("Order {earlier} had been confirmed with that seat at {:.3} s, and had not been cancelled.", seconds(first.at))
                    .into(),
            ];
            let orders = vec![sale.id(first.order), sale.id(second.order)];
            // The owner of a web shop needs the orders' ids, which a table leaves out.
            let table = (!sale.shop.reports_seats).then(|| table(*seat, *first, *second));
            anomalies.add(&SEAT_CONFIRMED_TWICE, second.at, Anomaly { table, ..anomaly(None, &[], orders, explanation) });
            shared.insert((*kind, *seat));
        }
        shared.len() as u64
    }

    pub(super) fn doubt(&self) -> Option<String> {
        let orders = Some(self.miscounted).filter(|orders| *orders > 0)?;
        Some(format!("In {orders} of the confirmations, shop.buy.seats did not find one seat for each ticket."))
    }
}

fn table(seat: u32, first: Confirmation, second: Confirmation) -> AnomalyTable {
    let row = |Confirmation { order, at }, remark: &str| AnomalyRow {
        at_seconds: Some(seconds(at)),
        actor: count(order.buyer.into()),
        buyer_number: Some(order.buyer),
        action: format!("gets a confirmation for seat {}", count(seat.into())),
        remark: remark.to_owned(),
        ..AnomalyRow::default()
    };
    AnomalyTable {
        caption: "A seat was confirmed for two orders, and neither had been cancelled.".to_owned(),
        actor_heading: ActorHeading::Buyer,
        rows: vec![row(first, ""), row(second, "should have been refused")],
        ..AnomalyTable::default()
    }
}
