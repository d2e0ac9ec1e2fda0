//! One reservation, from its creation to its end.

use super::{CONFIRMED_AFTER_EXPIRY, DOUBLE_RELEASE, EARLY_RELEASE, UNRELEASED_PURCHASE};
use crate::core::anomaly_kind::AnomalyKind;
use ticketcd_history::{Blob, Revision};

/// A reservation of one order.
#[derive(Default)]
pub(super) struct Hold {
    pub(super) event: Blob,
    pub(super) user: String,
    /// The revision that reserved it last.
    pub(super) reserved: Revision,
    /// Whether its record exists.
    pub(super) is_reserved: bool,
    /// Whether the key with its lease exists, and the revision that deleted it last.
    pub(super) is_alive: bool,
    pub(super) gone: Revision,
    /// How its last reservation ended, and where.
    pub(super) ending: Option<Ending>,
    ended: Revision,
    /// Whether its stock was returned and it was reserved again without taking stock.
    has_stock_back: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Ending {
    /// It became a purchase.
    Confirmed,
    /// Its owner cancelled it.
    GivenUp,
    /// It was released after it had expired.
    Released,
}

/// What a revision does to one reservation.
#[derive(Default)]
pub(super) struct HoldChanges {
    /// The record: created (true) or deleted.
    pub(super) record: Option<bool>,
    /// The key with its lease: written (true) or deleted.
    pub(super) alive: Option<bool>,
    /// Whether the purchase of its order is written.
    pub(super) bought: bool,
}

impl Hold {
    /// Applies the changes of a revision, in which the stock of some ticket may decrease. Returns a violation, if any: its kind, and in
    /// words.
    pub(super) fn apply(&mut self, revision: Revision, changes: &HoldChanges, takes_stock: bool) -> Option<(&'static AnomalyKind, String)> {
        let Self { is_reserved: was_reserved, is_alive: was_alive, ending, ended, .. } = *self;
        self.is_reserved = changes.record.unwrap_or(was_reserved);
        self.is_alive = changes.alive.unwrap_or(was_alive);
        if was_alive && !self.is_alive {
            self.gone = revision;
        }
        if changes.record == Some(true) {
            self.has_stock_back = matches!(ending, Some(Ending::GivenUp | Ending::Released)) && !takes_stock;
            self.reserved = revision;
        }
        if changes.bought {
            (self.ending, self.ended) = (Some(Ending::Confirmed), revision);
            if was_reserved && was_alive {
                let explanation = "it was bought, but its reservation still exists: its tickets are counted twice";
                return self.is_reserved.then(|| (&UNRELEASED_PURCHASE, explanation.to_owned()));
            }
            let (how, when) = match ending {
                _ if was_reserved => ("had expired", self.gone),
                Some(Ending::GivenUp) => ("had been given up", ended),
                Some(Ending::Released) => ("had been released", ended),
                // The ledger reports double purchases.
                Some(Ending::Confirmed) | None => return None,
            };
            return Some((&CONFIRMED_AFTER_EXPIRY, format!("it was bought although its reservation {how} at revision {when}")));
        }
        if self.is_reserved || !was_reserved {
            return None;
        }
        (self.ending, self.ended) = (Some(if was_alive { Ending::GivenUp } else { Ending::Released }), revision);
        if was_alive && self.is_alive {
            let explanation = "its reservation was released before it expired: the key with its lease still existed";
            return Some((&EARLY_RELEASE, explanation.to_owned()));
        }
        let twice = || format!("its tickets were returned at revision {ended} and again now, although it had not taken any in between");
        self.has_stock_back.then(|| (&DOUBLE_RELEASE, twice()))
    }
}
