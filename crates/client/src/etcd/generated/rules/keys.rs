//! The rules of the KV and watch services.
//!
//! The workload `api` checks what reads and transactions return. These rules are about which requests etcd accepts.

use itertools::Itertools as _;
use prost_reflect::DynamicMessage;
use ticketcd_history::KeyRange;
use ticketcd_history::version::ReleaseLine;

use super::{Checked, Model, Rule, Success};
use crate::etcd::generated::request::{Fields as _, Request};
use crate::etcd::generated::state::Stored;

const VALIDATES_SORTING: ReleaseLine = ReleaseLine::new(3, 6);
const HAS_RANGE_STREAM: ReleaseLine = ReleaseLine::new(3, 7);

const EMPTY_KEY: &str = "the key is empty";
const REVISION_FILTERS: [&str; 4] = ["min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"];

/// An operation of a transaction.
pub(super) enum Operation {
    Range(DynamicMessage),
    Put(DynamicMessage),
    Delete(DynamicMessage),
    Txn(DynamicMessage),
    Empty,
}

impl Operation {
    /// The operations of the branch `success` or `failure`.
    pub(super) fn of_branch(txn: &DynamicMessage, branch: &str) -> Vec<Self> {
        let read = |operation: &DynamicMessage| {
            (operation.nested("request_range").map(Self::Range))
                .or_else(|| operation.nested("request_put").map(Self::Put))
                .or_else(|| operation.nested("request_delete_range").map(Self::Delete))
                .or_else(|| operation.nested("request_txn").map(Self::Txn))
                .unwrap_or(Self::Empty)
        };
        txn.messages(branch).iter().map(read).collect()
    }

    /// The operations of both branches, including those of nested transactions.
    pub(super) fn all(txn: &DynamicMessage) -> Vec<Self> {
        let mut all = Vec::new();
        for operation in ["success", "failure"].into_iter().flat_map(|branch| Self::of_branch(txn, branch)) {
            if let Self::Txn(nested) = &operation {
                all.extend(Self::all(nested));
            }
            all.push(operation);
        }
        all
    }

    pub(super) fn as_range(&self) -> Option<&DynamicMessage> {
        if let Self::Range(range) = self { Some(range) } else { None }
    }

    pub(super) fn as_put(&self) -> Option<&DynamicMessage> {
        if let Self::Put(put) = self { Some(put) } else { None }
    }

    pub(super) fn as_delete(&self) -> Option<&DynamicMessage> {
        if let Self::Delete(delete) = self { Some(delete) } else { None }
    }
}

/// Whether the `key` and `range_end` of a message include a key.
pub(super) fn covers(range: &DynamicMessage, key: &[u8]) -> bool {
    KeyRange { key: &range.bytes("key"), end: &range.bytes("range_end") }.contains(key)
}

/// Whether a message has a `range_end` that is not above its `key`. That includes the open end.
fn ends_early(range: &DynamicMessage) -> bool {
    let end = range.bytes("range_end");
    !end.is_empty() && end <= range.bytes("key")
}

/// Whether a message has a range that cannot contain any key.
pub(super) fn is_empty_range(range: &DynamicMessage) -> bool {
    ends_early(range) && range.bytes("range_end") != [0][..]
}

pub(super) fn deletes_what_it_puts(operations: &[Operation]) -> bool {
    let is_deleted =
        |put: &DynamicMessage| operations.iter().filter_map(Operation::as_delete).any(|delete| covers(delete, &put.bytes("key")));
    operations.iter().filter_map(Operation::as_put).any(is_deleted)
}

fn puts_twice(operations: &[Operation]) -> bool {
    !operations.iter().filter_map(Operation::as_put).map(|put| put.bytes("key")).all_unique()
}

fn has_revision_filter(range: &DynamicMessage) -> bool {
    REVISION_FILTERS.iter().any(|filter| range.signed(filter) != 0)
}

pub(super) fn has_key(message: &DynamicMessage) -> Rule {
    Rule::unless(&[(message.bytes("key").is_empty(), EMPTY_KEY)])
}

fn put_form(put: &DynamicMessage) -> Rule {
    has_key(put).and(Rule::unless(&[
        (put.flag("ignore_value") && !put.bytes("value").is_empty(), "a put has both a value and ignore_value"),
        (put.flag("ignore_lease") && put.signed("lease") != 0, "a put has both a lease and ignore_lease"),
    ]))
}

impl Model {
    pub(super) fn key_rule(&self, request: &Request) -> Option<Rule> {
        Some(match request.method() {
            "Range" => self.range_rule(request),
            "RangeStream" => {
                let is_sorted = request.enum_number("sort_order") != 0 || request.enum_number("sort_target") != 0;
                self.range_rule(request).unspecified_if(self.line < HAS_RANGE_STREAM || is_sorted || has_revision_filter(request))
            }
            "Put" => self.put_rule(request),
            "DeleteRange" => has_key(request).and(self.may_change()),
            "Txn" => self.txn_rule(request),
            "Compact" => {
                let revision = request.signed("revision");
                let reasons = [
                    (revision > self.state.revision, "the revision is in the future"),
                    (revision < 0, "the revision is negative"),
                    (self.compacted > 0 && revision <= self.compacted, "the revision is compacted already"),
                ];
                Rule::unless(&reasons).and(self.may_change()).unspecified_if(revision <= self.readable_from)
            }
            "Watch" => request.nested("create_request").map_or(Rule::Valid, |watch| {
                // Releases differ in what they make of a negative revision.
                let is_open = watch.signed("start_revision") < 0 || watch.signed("watch_id") < 0;
                Rule::unless(&[(is_empty_range(&watch), "the range is empty")]).unspecified_if(is_open)
            }),
            _ => return None,
        })
    }

    /// Whether a revision can be read. Anything below 1 means the newest.
    pub(super) fn revision_rule(&self, revision: i64) -> Rule {
        let reasons = [
            (revision > self.state.revision, "the revision is in the future"),
            ((1..self.compacted).contains(&revision), "the revision is compacted"),
        ];
        Rule::unless(&reasons).unspecified_if((1..self.readable_from).contains(&revision))
    }

    fn range_form(&self, range: &DynamicMessage) -> Rule {
        let is_undefined = range.choice("sort_order").is_none() || range.choice("sort_target").is_none();
        let sorting = Rule::unless(&[(is_undefined && self.line >= VALIDATES_SORTING, "a sort option is undefined")]);
        has_key(range).and(sorting).unspecified_if(is_undefined)
    }

    fn range_rule(&self, range: &DynamicMessage) -> Rule {
        self.range_form(range).and(self.revision_rule(range.signed("revision")))
    }

    fn put_rule(&self, put: &DynamicMessage) -> Rule {
        let needs_key = put.flag("ignore_value") || put.flag("ignore_lease");
        let has_key = Rule::unless(&[(needs_key && !self.state.keys.contains_key(&put.bytes("key")), "the key to update does not exist")]);
        put_form(put).and(has_key).and(self.may_attach(put.signed("lease"))).and(self.may_grow())
    }

    /// What etcd checks in both branches, whatever the state. Nested transactions share the limit on operations.
    fn txn_form(&self, txn: &DynamicMessage, operations_max: usize) -> Rule {
        let compares = txn.messages("compare");
        let branches = ["success", "failure"].map(|branch| Operation::of_branch(txn, branch));
        let longest = branches.iter().map(Vec::len).fold(compares.len(), usize::max);
        let Some(left) = operations_max.checked_sub(longest) else { return Rule::Invalid("it has more operations than --max-txn-ops") };
        let mut rule = Rule::Valid;
        for compare in &compares {
            rule = rule.and(has_key(compare)).unspecified_if(compare.choice("result").is_none() || compare.choice("target").is_none());
        }
        for branch in &branches {
            // etcd's search for overlaps works only for ranges that end after their start.
            let is_searchable = !branch.iter().filter_map(Operation::as_delete).any(ends_early);
            rule = rule.and(Rule::unless(&[
                (puts_twice(branch), "it puts a key twice"),
                (is_searchable && deletes_what_it_puts(branch), "it both puts and deletes a key"),
            ]));
        }
        branches.iter().flatten().fold(rule, |rule, operation| {
            rule.and(match operation {
                Operation::Range(range) => self.range_form(range),
                Operation::Put(put) => put_form(put),
                Operation::Delete(delete) => has_key(delete),
                Operation::Txn(nested) => self.txn_form(nested, left),
                Operation::Empty => Rule::Invalid("an operation is empty"),
            })
        })
    }

    /// Compares are not evaluated. So a transaction is valid if every branch would be, and its state matters only if it has no compare.
    pub(super) fn txn_rule(&self, txn: &DynamicMessage) -> Rule {
        let if_run = |operation: &Operation| match operation {
            Operation::Range(range) => self.range_rule(range),
            Operation::Put(put) => self.put_rule(put),
            Operation::Delete(_) | Operation::Txn(_) | Operation::Empty => self.may_change(),
        };
        let mut rule = self.txn_form(txn, self.limits.txn_operations);
        if txn.messages("compare").is_empty() {
            rule = Operation::of_branch(txn, "success").iter().map(if_run).fold(rule, Rule::and);
        }
        let all = Operation::all(txn);
        rule.unspecified_if(all.iter().any(|operation| if_run(operation) != Rule::Valid) || puts_twice(&all) || deletes_what_it_puts(&all))
    }

    pub(super) fn change_keys(&mut self, Success { request, response, found }: &Success<'_>) -> Checked {
        match request.method() {
            "Range" => return self.check_range(request, response),
            "Put" => {
                let key = request.bytes("key");
                let previous = self.state.keys.remove(&key).unwrap_or_default();
                let value = if request.flag("ignore_value") { previous.value } else { request.bytes("value") };
                let lease = if request.flag("ignore_lease") { previous.lease } else { request.signed("lease") };
                self.state.keys.insert(key, Stored { value, lease });
                self.state.revision += 1;
            }
            "DeleteRange" => self.delete(|key, _| covers(request, key)),
            "Txn" if Operation::all(request).iter().any(|operation| matches!(operation, Operation::Put(_) | Operation::Delete(_))) => {
                // Whatever it has changed, that takes one revision.
                if found.revision != self.state.revision || found.keys != self.state.keys {
                    self.state.revision += 1;
                }
                self.state.keys.clone_from(&found.keys);
            }
            "Compact" => {
                self.compacted = request.signed("revision");
                self.readable_from = self.compacted;
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, is_deleted: impl Fn(&[u8], &Stored) -> bool) {
        let before = self.state.keys.len();
        self.state.keys.retain(|key, stored| !is_deleted(key, stored));
        if self.state.keys.len() < before {
            self.state.revision += 1;
        }
    }

    /// Checks the number of keys in a read of the present, which an extreme limit or range end could get wrong.
    fn check_range(&self, range: &DynamicMessage, response: &DynamicMessage) -> Checked {
        if range.signed("revision") > 0 || range.flag("count_only") || has_revision_filter(range) {
            return Ok(());
        }
        let limit = usize::try_from(range.signed("limit")).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let expected = self.state.keys.keys().filter(|key| covers(range, key)).take(limit).count();
        let returned = response.messages("kvs").len();
        if returned == expected { Ok(()) } else { Err(format!("the number of keys that it returned was {returned} instead of {expected}")) }
    }
}
