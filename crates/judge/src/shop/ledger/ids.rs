//! Which order an entry in the purchase records belongs to.

use rustc_hash::FxHashMap;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{OrderId, OrderKey};
use ticketcd_model::records::Purchase;

use crate::shop::actor::Actor;

/// ticketcd's buyers put the key of an order in its id. A user's program chooses its own ids, so they are numbered as they appear.
#[derive(Default)]
pub(super) struct OrderIds {
    run_tag: Box<str>,
    pub(super) are_of_program: bool,
    numbers: FxHashMap<ProgramId, u32>,
    by_number: Vec<Box<str>>,
}

/// A program may count the orders of each user and event separately, and may give a cancellation the id of its order.
#[derive(PartialEq, Eq, Hash)]
struct ProgramId {
    user_and_event: [Box<[u8]>; 2],
    id: Box<str>,
    is_cancellation: bool,
}

impl OrderIds {
    pub(super) fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.as_str().into(), are_of_program: !info.sources().has_order_ids, ..Self::default() }
    }

    /// `None` if the entry has no id, or one of another run.
    pub(super) fn of(&mut self, user: &[u8], event: &[u8], entry: &Purchase) -> Option<OrderKey> {
        self.key(user, event, entry.id.as_deref()?, entry.cancels.is_some())
    }

    pub(super) fn cancelled_by(&mut self, user: &[u8], event: &[u8], entry: &Purchase) -> Option<OrderKey> {
        self.key(user, event, entry.cancels.as_deref()?, false)
    }

    fn key(&mut self, user: &[u8], event: &[u8], id: &str, is_cancellation: bool) -> Option<OrderKey> {
        if !self.are_of_program {
            return OrderKey::in_run(&self.run_tag, id);
        }
        let next = u32::try_from(self.by_number.len()).ok()?;
        let scoped = ProgramId { user_and_event: [user.into(), event.into()], id: id.into(), is_cancellation };
        let sequence = *self.numbers.entry(scoped).or_insert(next);
        if sequence == next {
            self.by_number.push(id.into());
        }
        Some(OrderKey { buyer: 0, sequence })
    }

    pub(super) fn id(&self, key: OrderKey) -> String {
        self.by_number
            .get(key.sequence as usize)
            .map_or_else(|| OrderId { run: self.run_tag.clone(), key }.to_string(), ToString::to_string)
    }

    /// Who placed an order, for a table.
    pub(super) fn actor(&self, key: OrderKey) -> Actor {
        if self.are_of_program {
            Actor::other("the program")
        } else {
            Actor { label: format!("buyer {}", key.buyer), buyer_number: Some(key.buyer) }
        }
    }
}
