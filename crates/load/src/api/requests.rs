//! Random requests of the KV service.

use ticketcd_base::settings::generator::Generator;
use ticketcd_history::KeyRange;
use ticketcd_history::request::{
    Compare, CompareTarget, Delete, KeyValue, Put, Range, Relation, RevisionFilter, Sort, SortOrder, SortTarget, Txn, TxnOp,
};
use ticketcd_history::{Blob, Revision};
use ticketcd_shop::shop::{delete, get, put};

use super::keys::Keys;
use super::leases::Leases;
use crate::worker::Values;

/// No run reaches a revision that is so far above the newest one.
pub(super) const FAR_AHEAD: Revision = 1 << 40;

/// Levels of transactions within a transaction.
const NESTED_MAX: u8 = 2;

/// What one request is generated from.
pub(super) struct Requests<'worker> {
    pub(super) generator: Generator<'worker>,
    pub(super) values: &'worker mut Values,
    pub(super) keys: &'worker Keys,
    /// Neighbouring shared keys as they were a moment ago.
    pub(super) seen: &'worker [KeyValue],
    pub(super) leases: &'worker Leases,
    /// The newest revision that a collector has, and the last acknowledged compaction.
    pub(super) newest: Revision,
    pub(super) compacted: Revision,
    pub(super) old_reads_in_writes: bool,
    pub(super) negative_revisions: bool,
}

/// What the operations of a transaction may be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    /// Serializable ranges: the member responds without consensus.
    Local,
    Read,
    Write,
}

/// The writes of one branch so far, those of nested transactions included: etcd rejects a branch that changes a key twice.
#[derive(Default)]
struct Written {
    put: Vec<Blob>,
    deleted: Vec<Delete>,
}

impl Written {
    /// Adds an operation, unless it conflicts with an earlier one. Deletions may overlap.
    fn admit(&mut self, operation: &TxnOp) -> bool {
        let deletes = |delete: &Delete, key: &Blob| KeyRange::new(&delete.key, &delete.range_end).contains(key.as_bytes());
        match operation {
            TxnOp::Put(put) if self.put.contains(&put.key) || self.deleted.iter().any(|delete| deletes(delete, &put.key)) => return false,
            TxnOp::Delete(delete) if self.put.iter().any(|key| deletes(delete, key)) => return false,
            TxnOp::Put(put) => self.put.push(put.key.clone()),
            TxnOp::Delete(delete) => self.deleted.push(delete.clone()),
            TxnOp::Range(_) | TxnOp::Txn(_) => {}
        }
        true
    }
}

impl Requests<'_> {
    pub(super) fn put(&mut self) -> Put {
        let plain = put(self.key(), self.value());
        let lease = if self.generator.percent(25) { self.leases.any(&mut self.generator) } else { 0 };
        let ignore_value = self.generator.percent(12);
        let ignore_lease = self.generator.percent(15);
        Put {
            value: if ignore_value { Blob::default() } else { plain.value },
            lease: if ignore_lease { 0 } else { lease },
            prev_kv: self.generator.percent(50),
            ignore_value,
            ignore_lease,
            key: plain.key,
        }
    }

    pub(super) fn delete(&mut self) -> Delete {
        let range = if self.generator.percent(50) { get(self.key()) } else { self.keys.narrow_range(&mut self.generator) };
        Delete { prev_kv: self.generator.percent(50), ..delete(range) }
    }

    pub(super) fn range(&mut self) -> Range {
        Range { revision: self.revision(), ..self.newest_range() }
    }

    /// `RangeStream` has neither sort orders nor filters.
    pub(super) fn range_stream(&mut self) -> Range {
        Range { stream: true, sort: Sort::default(), filter: None, ..self.range() }
    }

    pub(super) fn txn(&mut self) -> Txn {
        let access = match self.generator.number(0..100_u32) {
            0..5 => Access::Local,
            5..25 => Access::Read,
            _ => Access::Write,
        };
        Txn {
            compares: self.compares(),
            success: self.branch(access, NESTED_MAX, &mut Written::default()),
            failure: self.branch(access, NESTED_MAX, &mut Written::default()),
        }
    }

    fn branch(&mut self, access: Access, levels: u8, written: &mut Written) -> Vec<TxnOp> {
        let mut operations = Vec::new();
        for _ in 0..self.generator.one_of(&[0, 1, 2, 2, 3, 4], 1) {
            let operation = self.operation(access, levels, written);
            if written.admit(&operation) {
                operations.push(operation);
            }
        }
        operations
    }

    fn operation(&mut self, access: Access, levels: u8, written: &mut Written) -> TxnOp {
        match (self.generator.number(0..100_u32), access) {
            (_, Access::Local) => TxnOp::Range(Range { serializable: true, ..self.range() }),
            (0..18, _) if levels > 0 => {
                let compares = self.compares();
                let success = self.branch(access, levels - 1, written);
                let failure = self.branch(access, levels - 1, written);
                TxnOp::Txn(Box::new(Txn { compares, success, failure }))
            }
            (_, Access::Read) => TxnOp::Range(self.range()),
            (..55, Access::Write) => TxnOp::Put(self.put()),
            (55..65, Access::Write) => TxnOp::Delete(self.delete()),
            // It shows whether a range sees the writes before it.
            (65..80, Access::Write) => TxnOp::Range(get(written.put.last().cloned().unwrap_or_else(|| self.key()))),
            (_, Access::Write) if self.old_reads_in_writes => TxnOp::Range(self.range()),
            (_, Access::Write) => TxnOp::Range(self.newest_range()),
        }
    }

    fn compares(&mut self) -> Vec<Compare> {
        (0..self.generator.one_of(&[0, 1, 1, 1, 2, 2, 3], 1)).map(|_| self.compare()).collect()
    }

    /// A compare with what a key is, or with one more or less: only there do `>` and `≥` differ.
    fn compare(&mut self) -> Compare {
        let kv = match self.seen_key() {
            Some(kv) if self.generator.percent(85) => kv,
            _ if self.generator.percent(50) => KeyValue { key: self.keys.absent(), ..KeyValue::default() },
            _ => KeyValue { key: self.key(), ..KeyValue::default() },
        };
        let offset = self.generator.one_of(&[-1, 0, 0, 1], 0);
        let target = match self.generator.number(0..5_u8) {
            0 => CompareTarget::Version(kv.version + offset),
            1 => CompareTarget::CreateRevision(kv.create_revision + offset),
            2 => CompareTarget::ModRevision(kv.mod_revision + offset),
            3 => CompareTarget::Lease(kv.lease.saturating_add(offset)),
            _ => CompareTarget::Value(beside(&kv.value, offset)),
        };
        let relation = self.generator.one_of(&[Relation::Equal, Relation::NotEqual, Relation::Greater, Relation::Less], Relation::Equal);
        let range_end = match self.seen.last() {
            Some(last) if kv.version > 0 && self.generator.percent(25) => last.key.clone(),
            _ => Blob::default(),
        };
        Compare { key: kv.key, range_end, target, relation }
    }

    fn newest_range(&mut self) -> Range {
        let sort = if self.generator.percent(45) { self.sort() } else { Sort::default() };
        Range {
            limit: if self.generator.percent(50) { self.generator.one_of(&[1, 2, 3, 5, 10, 11, 25], 1) } else { 0 },
            serializable: self.generator.percent(15),
            keys_only: self.generator.percent(15),
            count_only: self.generator.percent(10),
            sort,
            filter: self.generator.percent(30).then(|| Box::new(self.filter())),
            ..self.keys.any_range(&mut self.generator)
        }
    }

    fn sort(&mut self) -> Sort {
        use SortOrder::{Ascend, Descend, None};
        use SortTarget::{CreateRevision, Key, ModRevision, Value, Version};
        Sort {
            order: self.generator.one_of(&[None, Ascend, Ascend, Descend, Descend], None),
            target: self.generator.one_of(&[Key, Version, CreateRevision, ModRevision, Value], Key),
        }
    }

    /// Bounds that a key lies on, unless it has changed.
    fn filter(&mut self) -> RevisionFilter {
        let mut filter = RevisionFilter::default();
        for _ in 0..self.generator.one_of(&[1, 1, 2], 1) {
            let kv = self.seen_key().unwrap_or_default();
            match self.generator.number(0..4_u8) {
                0 => filter.min_mod = kv.mod_revision,
                1 => filter.max_mod = kv.mod_revision,
                2 => filter.min_create = kv.create_revision,
                _ => filter.max_create = kv.create_revision,
            }
        }
        filter
    }

    /// The newest revision, an old one, one at the edge of the compaction, one that does not exist yet, or a negative one.
    fn revision(&mut self) -> Revision {
        match self.generator.number(0..100_u32) {
            0..18 => (self.newest - Revision::from(self.generator.magnitude(1, 500)) + 1).max(1),
            18..27 if self.compacted > 1 => self.compacted + self.generator.number(-1..=1),
            27..30 => self.newest + self.generator.one_of(&[1, 3, 10, FAR_AHEAD], 1),
            30..50 if self.negative_revisions => -self.generator.number(1..=3),
            _ => 0,
        }
    }

    fn seen_key(&mut self) -> Option<KeyValue> {
        (!self.seen.is_empty()).then(|| self.seen[self.generator.number(0..self.seen.len())].clone())
    }

    /// Often one that compares refer to.
    fn key(&mut self) -> Blob {
        match self.seen_key() {
            Some(kv) if self.generator.percent(30) => kv.key,
            _ => self.keys.shared_key(&mut self.generator),
        }
    }

    /// Now and then an empty one, or one that is no text.
    fn value(&mut self) -> Blob {
        match self.generator.number(0..100_u32) {
            0..3 => Blob::default(),
            3..15 => [self.values.fresh().as_bytes(), b"\0\xff "].concat().into(),
            _ => self.values.fresh(),
        }
    }
}

/// The value itself, or one that sorts right before or behind it.
fn beside(value: &Blob, offset: i64) -> Blob {
    match (offset.signum(), value.as_bytes()) {
        (-1, [shorter @ .., _]) => shorter.into(),
        (1, bytes) => [bytes, b"\0"].concat().into(),
        _ => value.clone(),
    }
}
