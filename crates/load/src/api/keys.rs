//! The keys of the workload, in three areas: large values, the keys of leases, and the keys that all clients share.

use ticketcd_base::settings::generator::Generator;
use ticketcd_history::Blob;
use ticketcd_history::request::Range;
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::{get, scan};

/// It sorts behind every other key of a run, and the shared keys come last in it: an open-ended deletion removes nothing else.
const ROOT: &str = "~api/";

/// Keys come in families whose members are prefixes of each other, and are not all text.
const ENDINGS: [&[u8]; 4] = [b"", b"\0", b"/x", b"\xff"];

/// The range end that means "to the end of the key space".
const OPEN_END: [u8; 1] = [0];

pub(super) struct Keys {
    root: Blob,
    /// In their order.
    shared: Vec<Blob>,
    owns_key_space: bool,
}

impl Keys {
    /// How many large values there are.
    pub(super) const LARGE: u64 = 12;

    pub(super) fn new(keys: &Keyspace, count: u32, owns_key_space: bool) -> Self {
        let family = |number: usize| keys.key(format_args!("{ROOT}shared/{:03}", number / ENDINGS.len()));
        let key = |number: usize| [family(number).as_bytes(), ENDINGS[number % ENDINGS.len()]].concat().into();
        Self { root: keys.key(ROOT), shared: (0..count as usize).map(key).collect(), owns_key_space }
    }

    fn below_root(&self, name: &str) -> Blob {
        [self.root.as_bytes(), name.as_bytes()].concat().into()
    }

    pub(super) fn shared(&self) -> &[Blob] {
        &self.shared
    }

    pub(super) fn large(&self) -> impl Iterator<Item = Blob> {
        (0..Self::LARGE).map(|number| self.below_root(&format!("large/{number:02}")))
    }

    pub(super) fn large_range(&self) -> Range {
        scan(self.below_root("large/"))
    }

    /// A key that only the end of its lease deletes.
    pub(super) fn of_lease(&self, lease: i64, number: u8) -> Blob {
        self.below_root(&format!("lease/{lease:x}/{number}"))
    }

    /// A key that is never written.
    pub(super) fn absent(&self) -> Blob {
        self.below_root("never-written")
    }

    /// Every key of the workload.
    pub(super) fn all(&self) -> Range {
        scan(self.root.clone())
    }

    pub(super) fn shared_key(&self, generator: &mut Generator<'_>) -> Blob {
        self.shared[generator.number(0..self.shared.len())].clone()
    }

    /// The last shared key, as a range that is open-ended where the run owns the key space.
    pub(super) fn tail(&self) -> Range {
        self.between(self.shared.len() - 1, 1)
    }

    /// Up to five shared keys.
    pub(super) fn narrow_range(&self, generator: &mut Generator<'_>) -> Range {
        self.between(generator.number(0..self.shared.len()), generator.number(1..=5))
    }

    /// The shared keys of a read: one, some, all, or none because the range is empty.
    pub(super) fn any_range(&self, generator: &mut Generator<'_>) -> Range {
        let first = generator.number(0..self.shared.len());
        match generator.number(0..100_u32) {
            0..15 => get(self.shared[first].clone()),
            15..18 => self.between(first, 0),
            18..30 => self.between(first, self.shared.len()),
            30..55 => scan(self.below_root("shared/")),
            _ => self.between(first, generator.number(1..=24)),
        }
    }

    /// The range of a watch. There are few different ones, because the check keeps the changes of each.
    pub(super) fn watched_range(&self, generator: &mut Generator<'_>) -> Range {
        let quarter = self.shared.len() / 4;
        let first = quarter * generator.number(0..4_usize);
        match generator.number(0..100_u32) {
            0..15 => get(self.shared[first].clone()),
            15..25 => scan(self.below_root("lease/")),
            25..35 => self.large_range(),
            35..45 => scan(self.below_root("shared/")),
            _ => self.between(first, quarter),
        }
    }

    /// So many shared keys from one on. The range ends at the next key, which exists too; behind the last one it is open-ended.
    fn between(&self, first: usize, count: usize) -> Range {
        let behind_all = || if self.owns_key_space { OPEN_END.into() } else { self.all().range_end };
        let range_end = self.shared.get(first + count).cloned().unwrap_or_else(behind_all);
        Range { key: self.shared[first].clone(), range_end, ..Range::default() }
    }
}
