//! Computes something once for bytes that are seen several times in a row.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

const RESULTS_MAX: usize = 256;

/// The results for the most recent inputs. An input is recognised by all of its bytes, so a corrupted copy gets a result of its own.
pub(super) struct Memo<T> {
    newest_first: Mutex<VecDeque<(blake3::Hash, Arc<OnceLock<T>>)>>,
}

impl<T: Copy> Memo<T> {
    pub(super) const fn new() -> Self {
        Self { newest_first: Mutex::new(VecDeque::new()) }
    }

    /// While `compute` runs, only callers with the same input wait for it.
    pub(super) fn get_or_compute(&self, input: &[u8], compute: impl FnOnce() -> T) -> T {
        *self.slot(blake3::hash(input)).get_or_init(compute)
    }

    fn slot(&self, key: blake3::Hash) -> Arc<OnceLock<T>> {
        let mut slots = self.newest_first.lock();
        if let Some((_, slot)) = slots.iter().find(|(known, _)| known.as_bytes() == key.as_bytes()) {
            return Arc::clone(slot);
        }
        let slot = Arc::default();
        slots.push_front((key, Arc::clone(&slot)));
        slots.truncate(RESULTS_MAX);
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_reused_until_newer_ones_push_it_out() {
        let memo = Memo::new();
        memo.get_or_compute(b"first", || "old");
        for other in 0..RESULTS_MAX {
            assert_eq!(memo.get_or_compute(b"first", || "new"), "old");
            assert_eq!(memo.get_or_compute(&other.to_be_bytes(), || "other"), "other");
        }
        assert_eq!(memo.get_or_compute(b"first", || "new"), "new");
    }
}
