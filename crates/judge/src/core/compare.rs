//! Compares of transactions, evaluated as etcd does.

use itertools::Itertools;

use ticketcd_history::program::is_hashed;
use ticketcd_history::request::{Compare, CompareTarget, KeyValue, Relation};
use ticketcd_history::{Blob, Revision};

/// A compare that does not hold.
pub(crate) struct Failed<'call> {
    pub(crate) compare: &'call Compare,
    /// The key it fails for; `None` if the range had none.
    key: Option<KeyValue>,
}

/// Evaluates a compare on the keys of its range; `None` if it holds.
///
/// A compare on a range must hold for every key of it. A key that does not exist compares as zeros; only its value compares as
/// false for every relation, because a message cannot distinguish it from an empty value.
pub(crate) fn failed<'call, 'key>(compare: &'call Compare, keys: impl Iterator<Item = &'key KeyValue>) -> Option<Failed<'call>> {
    let mut keys = keys.peekable();
    if keys.peek().is_none() {
        let holds = !matches!(compare.target, CompareTarget::Value(_)) && holds(compare, &KeyValue::default());
        return (!holds).then_some(Failed { compare, key: None });
    }
    keys.find(|kv| !holds(compare, kv)).map(|kv| Failed { compare, key: Some(kv.clone()) })
}

/// Whether the record shows if a compare holds. Hashes have no order, and a range may have values that are hashed and others that are not.
pub(crate) fn is_decidable(compare: &Compare) -> bool {
    let is_equality = matches!(compare.relation, Relation::Equal | Relation::NotEqual) && compare.range_end.is_empty();
    is_equality || !matches!(&compare.target, CompareTarget::Value(value) if is_hashed(value))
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
fn described(compare: &Compare) -> String {
    let (what, value) = match &compare.target {
        CompareTarget::Version(version) => ("version", version.to_string()),
        CompareTarget::CreateRevision(revision) => ("create_revision", revision.to_string()),
        CompareTarget::ModRevision(revision) => ("mod_revision", revision.to_string()),
        CompareTarget::Value(value) => ("value", shown(value)),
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
pub(crate) fn some_described(compares: &[Compare]) -> String {
    compares.iter().take(4).map(described).join("; ")
}

impl Failed<'_> {
    /// The compare, and why it failed at a revision: the fields of the key that compares can refer to.
    pub(crate) fn describe(&self, at: Revision) -> String {
        let required = format!("required {}; at revision {at}", described(self.compare));
        let Some(KeyValue { key, value, version, create_revision, mod_revision, lease }) = &self.key else {
            return format!("{required} the key did not exist");
        };
        let written = format!("created at revision {create_revision}, last written at revision {mod_revision}");
        let held =
            if matches!(self.compare.target, CompareTarget::Value(_)) { format!(", and held {}", shown(value)) } else { String::new() };
        format!("{required} {} was version {version}, {written}, with lease {lease:x}{held}", key.to_text())
    }
}

fn shown(value: &Blob) -> String {
    format!("`{}`", value.to_text().chars().take(80).collect::<String>())
}
