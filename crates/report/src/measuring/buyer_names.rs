//! The names of buyers who are people. The checks know a buyer only by a number, which means nothing to the person who placed the order.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_history::event::Event;
use ticketcd_judge::core::anomaly_table::{ActorHeading, AnomalyTable, StateHeading};
use ticketcd_judge::core::verdict::Finding;

/// The user for whom each buyer ordered, by the buyer's number.
#[derive(Clone, Debug, Default)]
pub(crate) struct BuyerNames {
    users: BTreeMap<u32, String>,
    /// Whether a buyer has ordered for several users.
    is_ambiguous: bool,
}

impl BuyerNames {
    pub(crate) fn observe(&mut self, event: &Event) {
        let Event::OrderPlaced(placed) = event else { return };
        let user = printable::text(&placed.user.to_text()).into_owned();
        self.is_ambiguous |= *self.users.entry(placed.order.buyer).or_insert_with(|| user.clone()) != user;
    }

    /// Forgets the names unless each stands for one buyer. Generated buyers may share users, as they do when a round is rerun.
    pub(crate) fn finish(self) -> Self {
        if self.is_ambiguous || !self.users.values().all_unique() { Self::default() } else { self }
    }

    /// The buyer's name, or else `buyer 7`.
    pub(crate) fn of(&self, buyer: u32) -> String {
        self.users.get(&buyer).cloned().unwrap_or_else(|| format!("buyer {buyer}"))
    }

    /// Replaces the numbers of buyers in the tables and short explanations. The long explanations identify orders, and stay as they are.
    pub(crate) fn apply_to(&self, findings: &mut [Finding]) {
        let groups = findings.iter_mut().flat_map(|finding| &mut finding.anomalies);
        for anomaly in groups.flat_map(|group| [&mut group.first, &mut group.worst, &mut group.last]) {
            anomaly.brief.iter_mut().for_each(|sentence| *sentence = self.in_text(sentence));
            anomaly.table.iter_mut().for_each(|table| self.apply_to_table(table));
        }
    }

    fn apply_to_table(&self, table: &mut AnomalyTable) {
        let in_cell = |cell: &str| self.by_number(cell).map_or_else(|| cell.to_owned(), str::to_owned);
        for row in &mut table.rows {
            row.actor = if table.actor_heading == ActorHeading::Buyer { in_cell(&row.actor) } else { self.in_text(&row.actor) };
            row.action = self.in_text(&row.action);
            if matches!(table.state_heading, StateHeading::OwnerOfSeat(_)) {
                row.state = in_cell(&row.state);
            }
        }
    }

    /// Replaces each `buyer 7` in a text.
    fn in_text(&self, text: &str) -> String {
        let mut parts = text.split("buyer ");
        let start = parts.next().unwrap_or_default().to_owned();
        parts.fold(start, |named, part| {
            let number =
                part.split(|letter: char| !letter.is_ascii_digit() && letter != ',').next().unwrap_or_default().trim_end_matches(',');
            match self.by_number(number) {
                Some(name) => named + name + &part[number.len()..],
                None => named + "buyer " + part,
            }
        })
    }

    fn by_number(&self, number: &str) -> Option<&str> {
        let buyer: u32 = number.replace(',', "").parse().ok()?;
        self.users.get(&buyer).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::OrderKey;
    use ticketcd_history::annotation::OrderPlaced;
    use ticketcd_judge::core::anomaly_table::AnomalyRow;

    use super::*;

    fn names(orders: &[(u32, &str)]) -> BuyerNames {
        let mut names = BuyerNames::default();
        for &(buyer, user) in orders {
            let (order, items) = (OrderKey { buyer, sequence: 1 }, Default::default());
            names.observe(&Event::OrderPlaced(OrderPlaced { order, user: user.into(), event: "e1".into(), items, due: 0, sent: 0 }));
        }
        names.finish()
    }

    #[test]
    fn an_owner_gets_a_name_and_a_stock_does_not() {
        // A name may look like another buyer's number.
        let names = names(&[(0, "1"), (1, "Ann")]);
        let named = |state_heading| {
            let rows = ["0", "1"].map(|cell| AnomalyRow { actor: cell.to_owned(), state: cell.to_owned(), ..AnomalyRow::default() }).into();
            let mut table = AnomalyTable { actor_heading: ActorHeading::Buyer, state_heading, rows, ..AnomalyTable::default() };
            names.apply_to_table(&mut table);
            table.rows.iter().map(|row| format!("{}: {}", row.actor, row.state)).join(", ")
        };
        assert_eq!(named(StateHeading::OwnerOfSeat(3)), "1: 1, Ann: Ann");
        assert_eq!(named(StateHeading::Stock), "1: 0, Ann: 1");
    }

    #[test]
    fn a_sentence_gets_the_names_that_are_known() {
        let text = names(&[(1, "Ann"), (1_002, "Bob")]).in_text("A buyer saw buyer 1, buyer 12 and buyer 1,002.");
        assert_eq!(text, "A buyer saw Ann, buyer 12 and Bob.");
    }

    #[test]
    fn buyers_keep_their_numbers_if_names_cannot_tell_them_apart() {
        assert_eq!(names(&[(0, "Ann"), (0, "Ann"), (1, "Bob")]).of(0), "Ann");
        assert_eq!(names(&[(0, "Ann"), (1, "Ann")]).of(0), "buyer 0");
        assert_eq!(names(&[(0, "Ann"), (0, "Bob")]).of(0), "buyer 0");
    }
}
