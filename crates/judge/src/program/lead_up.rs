//! Tells a retry from new work that happens to make the same write, such as the log entry of the next sale.
//!
//! The history does not show which thread or task of a process sent a call, so this looks at all writes of the process. In doubt, a
//! repetition counts as new work, because a false warning is worse than a missed one.

use std::hash::BuildHasher;

use rustc_hash::FxBuildHasher;
use ticketcd_history::{Blob, Nanos};

/// The longest time that a busy process is assumed to take from one write's response to the next write of the same task.
const FOLLOW_UP_MAX: Nanos = 100_000_000;

/// How many of a process's writes are searched, so that the cost of a repetition does not grow with the run.
const SEARCHED_MAX: usize = 128;

/// A write that was acknowledged.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub(super) sent: Nanos,
    pub(super) done: Nanos,
    /// The shape of its first key.
    pub(super) shape: Shape,
    /// The hashes of its keys, and of its keys with their values.
    pub(super) keys: u64,
    pub(super) puts: u64,
}

/// A write that a process has sent again.
pub(super) struct Repetition {
    /// The hash of its keys.
    pub(super) keys: u64,
    pub(super) shape: Shape,
    pub(super) first_sent: Nanos,
    /// When the attempt before this one ended without a response.
    pub(super) failed: Nanos,
    pub(super) sent: Nanos,
}

/// Hashes of a key's words, without its numbers and random ids.
#[derive(Clone, Copy, Default)]
pub(super) struct Shape {
    /// Keys that share it are of one kind: `/shop/orders/17` and `/shop/orders/18`.
    pattern: u64,
    /// Keys that share it may be of one kind. It leaves out the last word, which may be a name: `/shop/orders/ann`.
    family: u64,
}

impl Shape {
    pub(super) fn of(key: &Blob) -> Self {
        let words: Vec<&[u8]> = key.as_bytes().split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let hash = |words: &[&[u8]]| FxBuildHasher.hash_one(words.iter().copied().filter_map(without_id).collect::<Vec<_>>());
        let parents = if words.len() > 1 { &words[..words.len() - 1] } else { &words[..] };
        Self { pattern: hash(&words), family: hash(parents) }
    }
}

/// The word without a number at its end, or `None` if all of it looks like an id.
fn without_id(word: &[u8]) -> Option<&[u8]> {
    let stem = &word[..=word.iter().rposition(u8::is_ascii_alphabetic)?];
    (stem.iter().all(u8::is_ascii_alphabetic) && !stem.iter().all(u8::is_ascii_hexdigit)).then_some(stem)
}

impl Repetition {
    /// Whether it may follow a step of its own: a write like one that led up to the first attempt, but with new values. `writes` are those
    /// of the process, in the order of their responses.
    pub(super) fn is_new_work(&self, writes: &[Write]) -> bool {
        let before_first = || self.others_before(self.first_sent, writes);
        let recent = self.others_before(self.sent, writes).take_while(|step| step.done.saturating_add(FOLLOW_UP_MAX) >= self.failed);
        // A step that came before the first attempt is used up if another kind of write followed it.
        let is_used = |step: &Write| before_first().any(|later| later.sent >= step.done && later.shape.family != step.shape.family);
        // A write of the repetition's own kind is another item of a series, not a step towards it.
        let mut unused = recent.filter(|step| step.shape.pattern != self.shape.pattern && !is_used(step));
        unused.any(|step| {
            before_first().find(|lead_up| lead_up.shape.family == step.shape.family).is_some_and(|lead_up| lead_up.puts != step.puts)
        })
    }

    /// The writes of other keys that were acknowledged by a moment, the latest first.
    fn others_before<'all>(&self, at: Nanos, writes: &'all [Write]) -> impl Iterator<Item = &'all Write> + use<'all> {
        let keys = self.keys;
        writes[..writes.partition_point(|write| write.done <= at)].iter().rev().take(SEARCHED_MAX).filter(move |write| write.keys != keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    /// A note is sent at 1,000 ms, fails at `failed`, and is sent again 10 ms later. Each of the other writes has its key and the time of its
    /// response.
    fn is_new_work(failed: Nanos, others: &[(&str, Nanos)]) -> bool {
        let write = |&(key, done): &(&str, Nanos)| {
            let hash = FxBuildHasher.hash_one(key);
            Write { sent: (done - 1) * MS, done: done * MS, shape: Shape::of(&key.into()), keys: hash, puts: hash }
        };
        let shape = Shape::of(&"/notes/9".into());
        let repetition = Repetition { keys: 0, shape, first_sent: 1_000 * MS, failed: failed * MS, sent: (failed + 10) * MS };
        repetition.is_new_work(&others.iter().map(write).collect::<Vec<_>>())
    }

    #[test]
    fn a_second_sale_explains_a_second_note_even_if_both_sales_came_first() {
        assert!(is_new_work(1_005, &[("/orders/1", 999), ("/orders/2", 1_010)]));
        assert!(is_new_work(1_005, &[("/orders/1", 995), ("/orders/2", 999)]));
        assert!(is_new_work(1_005, &[("/orders/ann", 999), ("/orders/bob", 1_010)]));
        assert!(is_new_work(1_005, &[("/orders/3f2a9c1e-beef-4a01", 999), ("/orders/77c0d1aa-12d4-4b9e", 1_010)]));
    }

    #[test]
    fn a_series_of_writes_of_one_kind_does_not_hide_a_retry() {
        assert!(!is_new_work(1_005, &[("/notes/7", 995), ("/notes/8", 999)]));
        assert!(!is_new_work(1_005, &[("/notes/8", 999), ("/notes/10", 1_010)]));
    }

    #[test]
    fn a_common_prefix_does_not_make_keys_alike() {
        assert!(!is_new_work(1_005, &[("/shop/orders/1", 999), ("/shop/errors/1", 1_010)]));
    }

    #[test]
    fn other_writes_do_not_hide_a_retry() {
        assert!(!is_new_work(1_005, &[("/orders/1", 990), ("/notes/1", 995), ("/orders/2", 999)]), "the first sale has its note");
        assert!(!is_new_work(1_005, &[("/orders/1", 999), ("/errors/1", 1_010)]), "nothing of that kind led up to the first attempt");
        assert!(!is_new_work(3_000, &[("/orders/1", 999), ("/orders/2", 2_000)]), "that sale was over long before the timeout");
    }
}
