//! Explains a seat that was sold twice, by its two buyers.

use itertools::Itertools as _;
use ticketcd_history::quantity::count;
use ticketcd_history::{Blob, Nanos, OrderId, seconds};
use ticketcd_model::Keyspace;

use super::Owner;
use super::claims::Claim;
use crate::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable, StateHeading};
use crate::core::phrase::Phrase;
use crate::core::verdict::Anomaly;
use crate::shop::anomaly;

pub(in crate::shop::stock) struct DoubleSale {
    pub(in crate::shop::stock) event: Blob,
    pub(super) kind: String,
    pub(super) seat: u32,
    pub(super) first: Owner,
    pub(super) second: Owner,
    /// If not, the purchase records and the seat keys disagree, and the table's story of a taken key would be false.
    pub(super) overwrote_key: bool,
}

impl DoubleSale {
    /// `event` is the event in words.
    pub(in crate::shop::stock) fn anomaly(&self, keys: &Keyspace, event: Phrase) -> Anomaly {
        let Self { kind, seat, first, second, .. } = self;
        let purchase =
            format!("At revision {} ({:.3} s), order {} bought {kind} seat {seat} of ", second.revision, seconds(second.at), second.order);
        let explanation = vec![
            Phrase::from(purchase) + event + ".",
            format!("Order {} had bought that seat at revision {}, and had not been cancelled.", first.order, first.revision).into(),
        ];
        let (key, orders) = (keys.seat(self.event.to_text(), kind, *seat), vec![first.order.to_string(), second.order.to_string()]);
        Anomaly { table: self.overwrote_key.then(|| self.table()), ..anomaly(Some(second.revision), &[key], orders, explanation) }
    }

    fn table(&self) -> AnomalyTable {
        let (seat, owners) = (format!("seat {}", count(self.seat.into())), [&self.first, &self.second]);
        let row = |at: Nanos, owner: &Owner, action, state| AnomalyRow {
            at_seconds: Some(seconds(at)),
            actor: buyer(owner),
            buyer_number: buyer_number(owner),
            action,
            state,
            ..AnomalyRow::default()
        };
        // A read that was sent after the first sale, and found the seat free, would be stale. The check `real_time` reports that.
        let look = |owner: &Owner| if let Claim::AfterLook(at) = owner.claim { Some(at).filter(|at| *at <= self.first.at) } else { None };
        let looks = owners.into_iter().filter_map(|owner| Some((look(owner)?, owner))).sorted_by_key(|(at, _)| *at);
        let finds_free =
            |(at, owner)| AnomalyRow { is_read: true, ..row(at, owner, format!("looks at {seat}: it is free"), "nobody".to_owned()) };
        let mut rows = looks.map(finds_free).collect_vec();
        let caption = match (rows.len(), self.second.claim) {
            (_, Claim::IfFree) => "A transaction that required its seat to be free was applied although the seat was taken.",
            (2, _) => "Two buyers saw the same seat free, and both bought it.",
            _ => "A buyer bought a seat that already had an owner.",
        };
        let buys = |owner: &Owner| {
            let condition = if owner.claim == Claim::IfFree { " if it is free" } else { "" };
            row(owner.at, owner, format!("buys {seat}{condition}"), buyer(owner))
        };
        rows.extend([buys(&self.first), AnomalyRow { remark: "should have been refused".to_owned(), ..buys(&self.second) }]);
        AnomalyTable {
            caption_without_names: None,
            caption: caption.to_owned(),
            actor_heading: ActorHeading::Buyer,
            state_heading: StateHeading::OwnerOfSeat(self.seat),
            rows,
        }
    }
}

fn buyer(owner: &Owner) -> String {
    buyer_number(owner).map_or_else(|| "someone".to_owned(), |number| count(number.into()))
}

fn buyer_number(owner: &Owner) -> Option<u32> {
    owner.order.parse::<OrderId>().ok().map(|id| id.key.buyer)
}
