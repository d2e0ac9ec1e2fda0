//! The keys of the workload, in three groups: large values, keys that are attached to leases, and the keys that all clients share.

use ticketcd_base::settings::generator::Generator;
use ticketcd_client::etcd::audit::successor;
use ticketcd_history::Blob;
use ticketcd_history::request::{Range, get, scan};
use ticketcd_model::Keyspace;

use crate::worker::OPEN_END;

/// This prefix sorts after every other key of a run, and the shared keys come last under it. An open-ended delete that starts at a
/// shared key therefore removes only shared keys.
const ROOT: &str = "~api/";

/// Shared keys come in families with these suffixes, so that some keys are prefixes of others and some are not valid text.
const SUFFIXES: [&[u8]; 4] = [b"", b"\0", b"/x", b"\xff"];

pub(super) struct Keys {
    root: Blob,
    /// The shared keys, sorted.
    shared: Vec<Blob>,
    /// Whether every key in the cluster belongs to this run. Only then may a range be open-ended.
    owns_key_space: bool,
}

impl Keys {
    pub(super) const LARGE_VALUE_COUNT: u64 = 12;

    /// Builds the names of `shared_count` shared keys: `shared/000`, then `shared/000` with each suffix, then `shared/001`, and so on.
    pub(super) fn new(keys: &Keyspace, shared_count: u32, owns_key_space: bool) -> Self {
        let family = |number: usize| keys.key(format_args!("{ROOT}shared/{:03}", number / SUFFIXES.len()));
        let key = |number: usize| [family(number).as_bytes(), SUFFIXES[number % SUFFIXES.len()]].concat().into();
        Self { root: keys.key(ROOT), shared: (0..shared_count as usize).map(key).collect(), owns_key_space }
    }

    /// Prepends the workload's key prefix to `name`.
    fn under_root(&self, name: &str) -> Blob {
        [self.root.as_bytes(), name.as_bytes()].concat().into()
    }

    /// The keys that all clients read and write, sorted.
    pub(super) fn shared_keys(&self) -> &[Blob] {
        &self.shared
    }

    pub(super) fn large_value_keys(&self) -> impl Iterator<Item = Blob> {
        (0..Self::LARGE_VALUE_COUNT).map(|number| self.under_root(&format!("large/{number:02}")))
    }

    /// The range that covers the keys of all large values.
    pub(super) fn large_value_range(&self) -> Range {
        scan(self.under_root("large/"))
    }

    /// A key to attach to this lease. No request deletes such a key, so it disappears only when the lease ends.
    pub(super) fn lease_key(&self, lease: i64, number: u8) -> Blob {
        self.under_root(&format!("lease/{lease:x}/{number}"))
    }

    pub(super) fn never_written_key(&self) -> Blob {
        self.under_root("never-written")
    }

    /// The range that covers every key of the workload.
    pub(super) fn whole_range(&self) -> Range {
        scan(self.root.clone())
    }

    pub(super) fn random_shared_key(&self, random: &mut Generator<'_>) -> Blob {
        self.shared[random.number(0..self.shared.len())].clone()
    }

    /// The range that starts at the last shared key. It is open-ended if the run owns the key space.
    pub(super) fn range_from_last_shared_key(&self) -> Range {
        self.shared_range(self.shared.len() - 1, 1)
    }

    /// Chooses a range of one to five neighbouring shared keys.
    pub(super) fn random_narrow_range(&self, random: &mut Generator<'_>) -> Range {
        let first = random.number(0..self.shared.len());
        self.shared_range(first, random.number(1..=5))
    }

    /// Chooses the keys of a read: a single shared key, an empty range, everything from one key on, all shared keys, or up to 24 of them.
    pub(super) fn random_read_range(&self, random: &mut Generator<'_>) -> Range {
        let first = random.number(0..self.shared.len());
        match random.number(0..100_u32) {
            0..15 => get(self.shared[first].clone()),
            15..18 => self.shared_range(first, 0),
            18..30 => self.shared_range(first, self.shared.len()),
            30..55 => scan(self.under_root("shared/")),
            _ => self.shared_range(first, random.number(1..=24)),
        }
    }

    /// Chooses the keys of a watch: a single shared key, all lease keys, the large values, all shared keys, or a quarter of them. There
    /// are only a few distinct ranges, because the check of watches keeps a list of changes for each.
    pub(super) fn random_watch_range(&self, random: &mut Generator<'_>) -> Range {
        let quarter = self.shared.len() / 4;
        let first = quarter * random.number(0..4_usize);
        match random.number(0..100_u32) {
            0..15 => get(self.shared[first].clone()),
            15..25 => scan(self.under_root("lease/")),
            25..35 => self.large_value_range(),
            35..45 => scan(self.under_root("shared/")),
            _ => self.shared_range(first, quarter),
        }
    }

    /// The range of `count` shared keys from index `first`. It ends exactly at the next shared key, which tests that the end is exclusive.
    /// If there is no next key, the range is open-ended, or stops right after the last shared key in a cluster that others use too.
    fn shared_range(&self, first: usize, count: usize) -> Range {
        let past_last_key = || if self.owns_key_space { OPEN_END.into() } else { successor(&self.shared[self.shared.len() - 1]) };
        let range_end = self.shared.get(first + count).cloned().unwrap_or_else(past_last_key);
        Range { key: self.shared[first].clone(), range_end, ..Range::default() }
    }
}
