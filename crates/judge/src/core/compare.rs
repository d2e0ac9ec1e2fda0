//! Evaluates the compares of transactions the way etcd does.

use itertools::Itertools;

use ticketcd_history::program::is_hashed;
use ticketcd_history::request::{Compare, CompareTarget, KeyValue, Relation};
use ticketcd_history::secrets::is_masked;
use ticketcd_history::{Blob, Revision};

/// A compare that does not hold.
pub(crate) struct FailedCompare<'call> {
    pub(crate) compare: &'call Compare,
    /// The key for which it does not hold, or `None` if its range contained no key.
    key: Option<KeyValue>,
}

/// Evaluates a compare on `keys`, the keys that exist in its range. Returns `None` if it holds for all of them.
///
/// If no key exists, the version, revisions and lease compare as 0. A compare of the value then always fails, because etcd cannot
/// distinguish a missing value from an empty one.
pub(crate) fn find_failure<'call, 'key>(
    compare: &'call Compare,
    keys: impl Iterator<Item = &'key KeyValue>,
) -> Option<FailedCompare<'call>> {
    let mut keys = keys.peekable();
    if keys.peek().is_none() {
        let holds_for_missing_key = !matches!(compare.target, CompareTarget::Value(_)) && holds(compare, &KeyValue::default());
        return (!holds_for_missing_key).then_some(FailedCompare { compare, key: None });
    }
    keys.find(|kv| !holds(compare, kv)).map(|kv| FailedCompare { compare, key: Some(kv.clone()) })
}

/// Whether the history contains enough to evaluate a compare. If the compared value was recorded as a hash, only `=` and `!=` on a single
/// key can be evaluated: hashes have no order, and a range may mix hashed and plain values.
pub(crate) fn is_decidable(compare: &Compare) -> bool {
    let is_equality = matches!(compare.relation, Relation::Equal | Relation::NotEqual) && compare.range_end.is_empty();
    is_equality || !matches!(&compare.target, CompareTarget::Value(value) if is_hashed(value))
}

/// Whether a compare depends on the order of values, and a masked secret has hidden that order. `keys` finds those in its range.
pub(crate) fn is_order_masked<'key, Keys: Iterator<Item = &'key KeyValue>>(compare: &Compare, keys: impl FnOnce() -> Keys) -> bool {
    let (CompareTarget::Value(value), Relation::Greater | Relation::Less) = (&compare.target, compare.relation) else { return false };
    is_masked(&value.read()) || keys().any(|kv| is_masked(&kv.value.read()))
}

fn holds(compare: &Compare, kv: &KeyValue) -> bool {
    let ordering = match &compare.target {
        CompareTarget::Version(version) => kv.version.cmp(version),
        CompareTarget::CreateRevision(revision) => kv.create_revision.cmp(revision),
        CompareTarget::ModRevision(revision) => kv.mod_revision.cmp(revision),
        CompareTarget::Value(value) => kv.value.cmp(value),
        CompareTarget::Lease(lease) => kv.lease.cmp(lease),
    };
    match compare.relation {
        Relation::Equal => ordering.is_eq(),
        Relation::NotEqual => ordering.is_ne(),
        Relation::Greater => ordering.is_gt(),
        Relation::Less => ordering.is_lt(),
    }
}

/// A compare in words: `the mod_revision of shop/ticket:e1:pink = 7`.
fn describe_compare(compare: &Compare) -> String {
    let (what, value) = match &compare.target {
        CompareTarget::Version(version) => ("version", version.to_string()),
        CompareTarget::CreateRevision(revision) => ("create_revision", revision.to_string()),
        CompareTarget::ModRevision(revision) => ("mod_revision", revision.to_string()),
        CompareTarget::Value(value) => ("value", quote_value(value)),
        CompareTarget::Lease(lease) => ("lease", format!("{lease:x}")),
    };
    let relation = match compare.relation {
        Relation::Equal => "=",
        Relation::NotEqual => "≠",
        Relation::Greater => ">",
        Relation::Less => "<",
    };
    let keys = match compare.range_end.is_empty() {
        true => compare.key.to_text(),
        false => format!("every key from {} to {}", compare.key.to_text(), compare.range_end.to_text()),
    };
    format!("the {what} of {keys} {relation} {value}")
}

/// The first few compares, in words.
pub(crate) fn describe_compares(compares: &[Compare]) -> String {
    compares.iter().take(4).map(describe_compare).join("; ")
}

impl FailedCompare<'_> {
    /// Describes what the compare required, and the state of the key at revision `at` that made it fail.
    pub(crate) fn describe(&self, at: Revision) -> String {
        let required = format!("required {}; at revision {at}", describe_compare(self.compare));
        let Some(KeyValue { key, value, version, create_revision, mod_revision, lease }) = &self.key else {
            return format!("{required} the key did not exist");
        };
        let written = format!("created at revision {create_revision}, last written at revision {mod_revision}");
        let held = if matches!(self.compare.target, CompareTarget::Value(_)) {
            format!(", and held {}", quote_value(value))
        } else {
            String::new()
        };
        format!("{required} {} was version {version}, {written}, with lease {lease:x}{held}", key.to_text())
    }
}

/// The first 80 characters of a value, in backticks.
fn quote_value(value: &Blob) -> String {
    format!("`{}`", value.to_text().chars().take(80).collect::<String>())
}
