//! How many of each ticket were available, revision by revision.

use rustc_hash::FxHashMap;

use crate::core::galloping::partition_point_from_end;
use crate::shop::find_or_add;
use crate::shop::replay::ShopChange;
use ticketcd_history::{Blob, Revision};

/// The availability of every ticket.
#[derive(Default)]
pub(super) struct Availability {
    events: FxHashMap<Blob, Vec<Ticket>>,
}

#[derive(Default)]
struct Ticket {
    kind: Blob,
    /// In its own record.
    current: i64,
    /// What is left in its shards, less the taken seats of its hall.
    elsewhere: i64,
    /// The revisions that changed the sum, with the sum from then on.
    history: Vec<(Revision, i64)>,
}

impl Availability {
    /// Records a change. Of several changes in one revision the last one counts.
    pub(super) fn apply(&mut self, revision: Revision, change: &ShopChange) {
        if let ShopChange::Malformed { event, is_purchase: false, .. } = change {
            self.events.remove(event);
        }
        let (event, kind, moved) = match change {
            ShopChange::Ticket { event, kind, .. } => (event, kind, 0),
            ShopChange::Shard { event, kind, before, after, .. } => (event, kind, after.unwrap_or(0).saturating_sub(before.unwrap_or(0))),
            ShopChange::Seat { event, kind, taken, .. } | ShopChange::Hall { event, kind, taken } => (event, kind, -taken),
            _ => return,
        };
        let tickets = self.events.entry(event.clone()).or_default();
        let ticket = find_or_add(tickets, |ticket| ticket.kind == *kind, || Ticket { kind: kind.clone(), ..Ticket::default() });
        if let ShopChange::Ticket { after, .. } = change {
            ticket.current = after.as_ref().map_or(0, |after| after.current_quantity);
        }
        ticket.elsewhere = ticket.elsewhere.saturating_add(moved);
        let available = ticket.current.saturating_add(ticket.elsewhere);
        match ticket.history.last_mut() {
            Some((last, value)) if *last == revision => *value = available,
            Some((_, value)) if *value == available => {}
            _ => ticket.history.push((revision, available)),
        }
    }

    /// The lowest availability of a ticket at any revision of a window, or the first one below `enough` that is found,
    /// searched from the end. None if the ticket did not exist before the window.
    pub(super) fn least(&self, event: &Blob, kind: &Blob, from: Revision, until: Revision, enough: i64) -> Option<i64> {
        let ticket = self.events.get(event)?.iter().find(|ticket| ticket.kind == *kind)?;
        let end = partition_point_from_end(&ticket.history, ticket.history.len(), |(revision, _)| *revision <= until);
        let mut least = i64::MAX;
        // A ticket that is sold out usually stays so: the last value decides immediately.
        for (revision, available) in ticket.history.get(..end)?.iter().rev() {
            least = least.min(*available);
            if *available < enough || *revision <= from {
                return Some(least);
            }
        }
        None
    }
}
