//! Who acts in a row of one of the shop's tables.

use crate::core::anomaly_table::AnomalyRow;

/// A buyer, or anyone else who acts in a table. The default is nobody.
#[derive(Clone, Default)]
pub(super) struct Actor {
    /// The text of the cell.
    pub(super) label: String,
    pub(super) buyer_number: Option<u32>,
}

impl Actor {
    /// Someone who is not a single known buyer: `etcd`, `others`.
    pub(super) fn other(label: &str) -> Self {
        Self { label: label.to_owned(), buyer_number: None }
    }

    /// The row in which this actor does `action`.
    pub(super) fn row(&self, action: String) -> AnomalyRow {
        AnomalyRow { actor: self.label.clone(), buyer_number: self.buyer_number, action, ..AnomalyRow::default() }
    }
}
