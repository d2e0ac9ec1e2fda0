//! Limits the memory for the values that a check keeps.

use ticketcd_history::Blob;
use ticketcd_history::watch::WatchEvent;

/// Moving a smaller value to disk would save next to nothing.
const SPILLED_BYTES_MIN: usize = 128;
const LARGE_BYTES_MIN: usize = 512;
pub(super) const BUDGET_FOR_LARGE_BYTES: usize = 32 << 20;
/// Smaller values stay in memory for longer, because moving one takes as long and saves less.
const BUDGET_BYTES: usize = 64 << 20;

/// Counts the bytes of the values that are in memory, and [spills](Blob::spill) further ones.
#[derive(Debug, Default)]
pub(crate) struct ValueBudget {
    used_bytes: usize,
}

impl ValueBudget {
    /// Returns a copy of the value, which is on disk if the budget is used up.
    #[inline]
    pub(crate) fn keep(&mut self, value: &Blob) -> Blob {
        let bytes = counted_bytes(value);
        let budget = if bytes >= LARGE_BYTES_MIN { BUDGET_FOR_LARGE_BYTES } else { BUDGET_BYTES };
        if self.used_bytes + bytes > budget {
            return value.spill();
        }
        self.used_bytes += bytes;
        value.clone()
    }

    /// The same for the values of events.
    pub(crate) fn keep_events(&mut self, events: &[WatchEvent]) -> Vec<WatchEvent> {
        let mut events = events.to_vec();
        for kv in events.iter_mut().flat_map(|event| std::iter::once(&mut event.kv).chain(event.previous.as_deref_mut())) {
            kv.value = self.keep(&kv.value);
        }
        events
    }

    /// Makes room again when a value that [`Self::keep`] returned is dropped.
    #[inline]
    pub(crate) fn release(&mut self, value: &Blob) {
        self.used_bytes -= counted_bytes(value);
    }

    pub(crate) fn is_half_used(&self) -> bool {
        self.used_bytes >= BUDGET_FOR_LARGE_BYTES / 2
    }
}

#[inline]
fn counted_bytes(value: &Blob) -> usize {
    if value.len() < SPILLED_BYTES_MIN || value.is_spilled() { 0 } else { value.len() }
}
