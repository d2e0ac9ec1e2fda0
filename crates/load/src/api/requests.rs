//! Generates random requests of the KV service.

use ticketcd_base::settings::generator::Generator;
use ticketcd_history::request::{
    Compare, CompareTarget, Delete, KeyValue, Put, Range, Relation, RevisionFilter, Sort, SortOrder, SortTarget, Txn, TxnOp, delete, get,
};
use ticketcd_history::{Blob, KeyRange, Revision};

use super::ApiSettings;
use super::keys::Keys;
use super::leases::Leases;
use crate::worker::{NO_LEASE, Values};

/// No run gets this many revisions past the newest one.
pub(super) const FAR_AHEAD: Revision = 1 << 40;

/// How deeply transactions are nested.
const NESTING_MAX: u8 = 2;

/// Generates one random request from what a worker currently knows.
pub(super) struct RequestGenerator<'worker> {
    pub(super) random: Generator<'worker>,
    pub(super) values: &'worker mut Values,
    pub(super) keys: &'worker Keys,
    /// A few neighbouring shared keys, as they were a moment ago.
    pub(super) recently_read: &'worker [KeyValue],
    pub(super) leases: &'worker Leases,
    /// The newest revision that this run has observed.
    pub(super) newest_revision: Revision,
    /// The revision of the last acknowledged compaction, or 0 if there was none.
    pub(super) compacted_revision: Revision,
    pub(super) settings: &'worker ApiSettings,
}

/// Which operations a transaction may contain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TxnKind {
    /// Only serializable reads, which a member serves without consensus.
    SerializableReads,
    ReadOnly,
    ReadWrite,
}

/// The writes in one branch of a transaction so far, including those of nested transactions.
#[derive(Default)]
struct BranchWrites {
    put_keys: Vec<Blob>,
    deletes: Vec<Delete>,
}

impl BranchWrites {
    /// Adds an operation and returns true, or returns false if etcd would reject the branch with it. A branch must not put a key twice,
    /// or both put and delete a key. Overlapping deletes are allowed.
    fn try_add(&mut self, operation: &TxnOp) -> bool {
        let covers = |delete: &Delete, key: &Blob| KeyRange::new(&delete.key, &delete.range_end).contains(key.as_bytes());
        match operation {
            TxnOp::Put(put) if self.put_keys.contains(&put.key) => return false,
            TxnOp::Put(put) if self.deletes.iter().any(|delete| covers(delete, &put.key)) => return false,
            TxnOp::Delete(delete) if self.put_keys.iter().any(|key| covers(delete, key)) => return false,
            TxnOp::Put(put) => self.put_keys.push(put.key.clone()),
            TxnOp::Delete(delete) => self.deletes.push(delete.clone()),
            TxnOp::Range(_) | TxnOp::Txn(_) => {}
        }
        true
    }
}

impl RequestGenerator<'_> {
    /// Generates a put of a shared key with random options. etcd requires an ignored value or lease to be left empty.
    pub(super) fn random_put(&mut self) -> Put {
        let key = self.random_key();
        let value = self.random_value();
        let lease = if self.random.percent(25) { self.leases.random_live_lease(&mut self.random) } else { NO_LEASE };
        let ignore_value = self.random.percent(12);
        let ignore_lease = self.random.percent(15);
        Put {
            key,
            value: if ignore_value { Blob::default() } else { value },
            lease: if ignore_lease { NO_LEASE } else { lease },
            prev_kv: self.random.percent(50),
            ignore_value,
            ignore_lease,
        }
    }

    /// Generates a delete of one shared key or of a few neighbouring ones.
    pub(super) fn random_delete(&mut self) -> Delete {
        let range = if self.random.percent(50) { get(self.random_key()) } else { self.keys.random_narrow_range(&mut self.random) };
        Delete { prev_kv: self.random.percent(50), ..delete(range) }
    }

    /// Generates a range request with random keys, options and revision.
    pub(super) fn random_range(&mut self) -> Range {
        Range { revision: self.random_revision(), ..self.random_range_at_latest_revision() }
    }

    /// Generates a `RangeStream` request, which supports neither sorting nor revision filters.
    pub(super) fn random_range_stream(&mut self) -> Range {
        Range { stream: true, sort: Sort::default(), filter: None, ..self.random_range() }
    }

    /// Generates a transaction with random compares and branches. 75% may write, 20% only read, and 5% only make serializable reads.
    pub(super) fn random_txn(&mut self) -> Txn {
        let kind = match self.random.number(0..100_u32) {
            0..5 => TxnKind::SerializableReads,
            5..25 => TxnKind::ReadOnly,
            _ => TxnKind::ReadWrite,
        };
        Txn {
            compares: self.random_compares(),
            success: self.random_branch(kind, NESTING_MAX, &mut BranchWrites::default()),
            failure: self.random_branch(kind, NESTING_MAX, &mut BranchWrites::default()),
        }
    }

    /// Generates up to four operations for one branch of a transaction, and drops those that conflict with the branch's earlier `writes`.
    fn random_branch(&mut self, kind: TxnKind, nesting_left: u8, writes: &mut BranchWrites) -> Vec<TxnOp> {
        let mut operations = Vec::new();
        for _ in 0..self.random.pick(&[0, 1, 2, 2, 3, 4]) {
            let operation = self.random_operation(kind, nesting_left, writes);
            if writes.try_add(&operation) {
                operations.push(operation);
            }
        }
        operations
    }

    /// Generates one operation that a transaction of this kind may contain. It can be a nested transaction while `nesting_left` is above 0.
    fn random_operation(&mut self, kind: TxnKind, nesting_left: u8, writes: &mut BranchWrites) -> TxnOp {
        match (self.random.number(0..100_u32), kind) {
            (_, TxnKind::SerializableReads) => TxnOp::Range(Range { serializable: true, ..self.random_range() }),
            (0..18, _) if nesting_left > 0 => {
                let compares = self.random_compares();
                let success = self.random_branch(kind, nesting_left - 1, writes);
                let failure = self.random_branch(kind, nesting_left - 1, writes);
                TxnOp::Txn(Box::new(Txn { compares, success, failure }))
            }
            (_, TxnKind::ReadOnly) => TxnOp::Range(self.random_range()),
            (..55, TxnKind::ReadWrite) => TxnOp::Put(self.random_put()),
            (55..65, TxnKind::ReadWrite) => TxnOp::Delete(self.random_delete()),
            // Reading the key that was just put shows whether a read sees the earlier writes of its transaction.
            (65..80, TxnKind::ReadWrite) => TxnOp::Range(get(writes.put_keys.last().cloned().unwrap_or_else(|| self.random_key()))),
            (_, TxnKind::ReadWrite) if self.settings.old_reads_in_writes => TxnOp::Range(self.random_range()),
            (_, TxnKind::ReadWrite) => TxnOp::Range(self.random_range_at_latest_revision()),
        }
    }

    /// Generates up to three compares for a transaction.
    fn random_compares(&mut self) -> Vec<Compare> {
        (0..self.random.pick(&[0, 1, 1, 1, 2, 2, 3])).map(|_| self.random_compare()).collect()
    }

    /// Generates a compare, usually on a key that was read a moment ago. The operand is what was read or is off by one, because only
    /// such operands expose a mix-up of `>` and `>=`.
    fn random_compare(&mut self) -> Compare {
        let kv = match self.random_recently_read() {
            Some(kv) if self.random.percent(85) => kv,
            _ if self.random.percent(50) => KeyValue { key: self.keys.never_written_key(), ..KeyValue::default() },
            _ => KeyValue { key: self.random_key(), ..KeyValue::default() },
        };
        let offset = self.random.pick(&[-1, 0, 0, 1]);
        let target = match self.random.number(0..5_u8) {
            0 => CompareTarget::Version(kv.version + offset),
            1 => CompareTarget::CreateRevision(kv.create_revision + offset),
            2 => CompareTarget::ModRevision(kv.mod_revision + offset),
            3 => CompareTarget::Lease(kv.lease.saturating_add(offset)),
            _ => CompareTarget::Value(neighbouring_value(&kv.value, offset)),
        };
        let relation = self.random.pick(&[Relation::Equal, Relation::NotEqual, Relation::Greater, Relation::Less]);
        // Some compares cover a range, from the key up to the last key that was read.
        let range_end = match self.recently_read.last() {
            Some(last) if kv.version > 0 && self.random.percent(25) => last.key.clone(),
            _ => Blob::default(),
        };
        Compare { key: kv.key, range_end, target, relation }
    }

    /// Generates a range request with random keys and options that reads the latest revision.
    fn random_range_at_latest_revision(&mut self) -> Range {
        let sort = if self.random.percent(45) { self.random_sort() } else { Sort::default() };
        Range {
            limit: if self.random.percent(50) { self.random.pick(&[1, 2, 3, 5, 10, 11, 25]) } else { 0 },
            serializable: self.random.percent(15),
            keys_only: self.random.percent(15),
            count_only: self.random.percent(10),
            sort,
            filter: self.random.percent(30).then(|| Box::new(self.random_revision_filter())),
            ..self.keys.random_read_range(&mut self.random)
        }
    }

    fn random_sort(&mut self) -> Sort {
        use SortOrder::{Ascend, Descend, None};
        use SortTarget::{CreateRevision, Key, ModRevision, Value, Version};
        Sort {
            order: self.random.pick(&[None, Ascend, Ascend, Descend, Descend]),
            target: self.random.pick(&[Key, Version, CreateRevision, ModRevision, Value]),
        }
    }

    /// Generates one or two revision bounds for a range request. Each bound is the revision of a recently read key, so that the key lies
    /// exactly on the bound unless it has changed since.
    fn random_revision_filter(&mut self) -> RevisionFilter {
        let mut filter = RevisionFilter::default();
        for _ in 0..self.random.pick(&[1, 1, 2]) {
            let kv = self.random_recently_read().unwrap_or_default();
            match self.random.number(0..4_u8) {
                0 => filter.min_mod = kv.mod_revision,
                1 => filter.max_mod = kv.mod_revision,
                2 => filter.min_create = kv.create_revision,
                _ => filter.max_create = kv.create_revision,
            }
        }
        filter
    }

    /// Chooses the revision of a read: one of the last 500 (favouring recent ones), one next to the compacted revision, one in the future,
    /// a negative one if the scenario allows that, or most often 0, which means the latest.
    fn random_revision(&mut self) -> Revision {
        match self.random.number(0..100_u32) {
            0..18 => (self.newest_revision - Revision::from(self.random.magnitude(1, 500)) + 1).max(1),
            18..27 if self.compacted_revision > 1 => self.compacted_revision + self.random.number(-1..=1),
            27..30 => self.newest_revision + self.random.pick(&[1, 3, 10, FAR_AHEAD]),
            30..50 if self.settings.negative_revisions => -self.random.number(1..=3),
            _ => 0,
        }
    }

    /// Picks one of the recently read keys, with its value and revisions. Returns `None` if there are none.
    fn random_recently_read(&mut self) -> Option<KeyValue> {
        (!self.recently_read.is_empty()).then(|| self.recently_read[self.random.number(0..self.recently_read.len())].clone())
    }

    /// Picks a shared key. Recently read keys are favoured, so that a transaction often writes a key that it also compares.
    fn random_key(&mut self) -> Blob {
        match self.random_recently_read() {
            Some(kv) if self.random.percent(30) => kv.key,
            _ => self.keys.random_shared_key(&mut self.random),
        }
    }

    /// Generates a value. Most are unique text, but 3% are empty and 12% end in bytes that are not valid UTF-8.
    fn random_value(&mut self) -> Blob {
        match self.random.number(0..100_u32) {
            0..3 => Blob::default(),
            3..15 => [self.values.next_unique().as_bytes(), b"\0\xff "].concat().into(),
            _ => self.values.next_unique(),
        }
    }
}

/// Returns a value that sorts just before `value` if `offset` is negative, just after it if `offset` is positive, and otherwise `value`.
fn neighbouring_value(value: &Blob, offset: i64) -> Blob {
    match (offset.signum(), value.as_bytes()) {
        (-1, [without_last_byte @ .., _]) => without_last_byte.into(),
        (1, bytes) => [bytes, b"\0"].concat().into(),
        _ => value.clone(),
    }
}
