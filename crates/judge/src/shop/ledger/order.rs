//! The state of one order, small enough for ten million of them.

use std::hash::Hasher;

use rustc_hash::{FxHashMap, FxHasher};
use serde::{Deserialize, Serialize};

use crate::core::audits::MemberSet;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::{Blob, Nanos, Revision};
use ticketcd_model::records::Purchase;

/// The outcome that the buyer received.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Acknowledgement {
    /// The record has no such order: only its id was found in the data. That is so for all orders of a user's program.
    #[default]
    Unplaced,
    Sold,
    /// Not bought: sold out, rejected, or given up after conflicts.
    Refused,
    /// Its outcome is unknown, or not recorded: it may or may not have been applied.
    Unknown,
}

/// The members that have an entry or a value, by audit.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplicaSet([MemberSet; 2]);

impl ReplicaSet {
    pub(super) const STAGES: [AuditStage; 2] = [AuditStage::Healed, AuditStage::Restarted];

    pub(super) fn members_at(&self, stage: AuditStage) -> MemberSet {
        self.0[stage as usize]
    }

    /// Adds members. Returns those that had it already.
    pub(super) fn add(&mut self, stage: AuditStage, members: MemberSet) -> MemberSet {
        let replicas = &mut self.0[stage as usize];
        let again = *replicas & members;
        *replicas |= members;
        again
    }

    pub(super) fn in_any_audit(&self) -> MemberSet {
        self.0[0] | self.0[1]
    }
}

/// The state of one order: 56 bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Order {
    /// When it was placed, then when it was closed, or when its id was first seen.
    pub(super) at: Nanos,
    /// [`content`] of what was ordered; 0 while it is not placed.
    pub(super) content: u64,
    /// The acknowledged revision; 0 for none.
    pub(super) acknowledged_revision: Revision,
    /// The revision that wrote it first, in the log; 0 for none.
    pub(super) log_revision: Revision,
    /// Its key: see [`Names`].
    pub(super) user: u32,
    pub(super) event: u32,
    /// The members that had it when they were audited.
    pub(super) replicas: ReplicaSet,
    pub(super) acknowledgement: Acknowledgement,
    /// How often it exists at the current revision of the log.
    pub(super) copies: u16,
    /// Whether the shop took its entry back. That is a loss only if the order was confirmed.
    pub(super) is_withdrawn: bool,
}

/// A fingerprint of how many tickets of each type the lines add up to; never 0.
pub(super) fn content<'lines>(lines: impl Iterator<Item = (&'lines [u8], i64)>) -> u64 {
    // A sum of well-mixed hashes, one for each ticket, depends neither on the order of the lines nor on how they are split.
    let fingerprint = |(kind, quantity): (&[u8], i64)| {
        let mut hasher = FxHasher::default();
        hasher.write(kind);
        (hasher.finish() | 1).wrapping_mul(quantity.cast_unsigned())
    };
    lines.map(fingerprint).fold(0u64, u64::wrapping_add).max(1)
}

/// The fingerprint of an entry. With the sign -1, that of the order which it would cancel entirely.
pub(super) fn content_of(purchase: &Purchase, sign: i64) -> u64 {
    content(purchase.tickets.iter().map(|line| (line.kind.as_bytes(), line.quantity.saturating_mul(sign))))
}

/// Interned names: a number in each order takes less memory than a name.
#[derive(Default)]
pub(super) struct Names {
    numbers: FxHashMap<Blob, u32>,
    names: Vec<Blob>,
}

impl Names {
    pub(super) fn number(&mut self, name: &[u8]) -> u32 {
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        let number = u32::try_from(self.names.len()).unwrap_or(u32::MAX);
        let name = Blob::from(name);
        self.names.push(name.clone());
        self.numbers.insert(name, number);
        number
    }

    pub(super) fn is(&self, number: u32, name: &[u8]) -> bool {
        self.names.get(number as usize).is_some_and(|known| known.as_bytes() == name)
    }

    pub(super) fn name(&self, number: u32) -> String {
        self.names.get(number as usize).map_or_else(String::new, Blob::to_text)
    }
}
