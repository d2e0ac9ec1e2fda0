//! The requests that trigger a known bug. On a release that has the bug, only its canary sends them.

use prost_reflect::DynamicMessage;
use ticketcd_history::known_bugs::DIVERGES_ON_OLD_READS;

use super::keys::{Operation, covers, deletes_what_it_puts};
use super::users::NAME_BYTES_MAX;
use super::{Model, Rule};
use crate::etcd::generated::request::{Fields as _, Request};
use crate::etcd::generated::state::Permission;

pub(in crate::etcd::generated) struct Trigger {
    /// Its name in the table of known bugs.
    pub(in crate::etcd::generated) bug: &'static str,
    pub(in crate::etcd::generated) methods: &'static [&'static str],
    condition: fn(&Model, &Request) -> bool,
}

impl Trigger {
    pub(in crate::etcd::generated) fn is_met_by(&self, request: &Request, model: &Model) -> bool {
        self.methods.contains(&request.method()) && (self.condition)(model, request)
    }
}

pub(in crate::etcd::generated) static TRIGGERS: [Trigger; 13] = [
    Trigger { bug: "etcd#9173", methods: &["MemberUpdate"], condition: updates_to_bad_urls },
    Trigger { bug: "etcd/update-replayed", methods: &["MemberUpdate"], condition: updates_to_taken_url },
    Trigger { bug: "etcd/learner-promotion", methods: &["MemberUpdate"], condition: updates_learner },
    Trigger { bug: "etcd/ignore-value", methods: &["Txn"], condition: updates_deleted_key },
    Trigger { bug: "etcd#22376", methods: &["Txn"], condition: recreates_key },
    Trigger { bug: DIVERGES_ON_OLD_READS, methods: &["Txn"], condition: writes_and_fails_to_read },
    Trigger { bug: "etcd#13871", methods: &["Txn"], condition: |_, txn| ranges(txn).iter().any(|range| range.signed("revision") < 0) },
    Trigger {
        bug: "etcd#13554",
        methods: &["Range", "Txn"],
        condition: |_, request| ranges(request).iter().any(|range| range.choice("sort_target").is_none()),
    },
    Trigger {
        bug: "etcd/long-name",
        methods: &["UserAdd", "RoleAdd"],
        condition: |_, request| request.text("name").len() > NAME_BYTES_MAX,
    },
    Trigger { bug: "etcd/alarm-action", methods: &["Alarm"], condition: |_, request| request.choice("action").is_none() },
    Trigger { bug: "etcd/alarm-type", methods: &["Alarm"], condition: raises_undefined_alarm },
    Trigger { bug: "etcd/mixed-alarms", methods: &["Alarm"], condition: raises_second_type },
    Trigger { bug: "etcd#21845", methods: &["RoleGrantPermission"], condition: replaces_one_of_several },
];

/// The range requests in a request: itself, or those of a transaction.
fn ranges(request: &Request) -> Vec<DynamicMessage> {
    if request.method() == "Txn" {
        Operation::all(request).iter().filter_map(Operation::as_range).cloned().collect()
    } else {
        vec![request.message.clone()]
    }
}

fn updates_to_bad_urls(model: &Model, request: &Request) -> bool {
    model.state.members.contains_key(&request.unsigned("ID")) && !model.has_proper_urls(request)
}

fn updates_to_taken_url(model: &Model, request: &Request) -> bool {
    let id = request.unsigned("ID");
    model.state.members.contains_key(&id) && model.has_proper_urls(request) && model.has_taken_url(request, Some(id))
}

fn raises_undefined_alarm(_: &Model, request: &Request) -> bool {
    request.choice("action").as_deref() == Some("ACTIVATE") && request.choice("alarm").is_none()
}

fn raises_second_type(model: &Model, request: &Request) -> bool {
    let kind = request.enum_number("alarm");
    request.choice("action").as_deref() == Some("ACTIVATE") && model.state.alarms.iter().any(|alarm| alarm.kind != kind)
}

fn updates_learner(model: &Model, request: &Request) -> bool {
    model.state.members.get(&request.unsigned("ID")).is_some_and(|member| member.is_learner)
}

/// Whether etcd may accept a transaction that both deletes and puts a key, which it means to reject.
fn recreates_key(model: &Model, txn: &Request) -> bool {
    deletes_what_it_puts(&Operation::all(txn)) && !matches!(model.txn_rule(txn), Rule::Invalid(_))
}

/// The plainest case of such a transaction, in which the put certainly runs and needs the deleted key.
fn updates_deleted_key(model: &Model, txn: &Request) -> bool {
    let operations = Operation::of_branch(txn, "success");
    let follows_deletion = |(position, operation): (usize, &Operation)| {
        operation.as_put().is_some_and(|put| {
            let mut earlier = operations[..position].iter().filter_map(Operation::as_delete);
            (put.flag("ignore_value") || put.flag("ignore_lease")) && earlier.any(|delete| covers(delete, &put.bytes("key")))
        })
    };
    operations.iter().enumerate().any(follows_deletion) && txn.messages("compare").is_empty() && recreates_key(model, txn)
}

fn writes_and_fails_to_read(model: &Model, txn: &Request) -> bool {
    let is_read_only = Operation::all(txn).iter().all(|operation| operation.as_range().is_some());
    !is_read_only && ranges(txn).iter().any(|range| model.revision_rule(range.signed("revision")) != Rule::Valid)
}

/// Whether a role has a permission for the granted range already, and another one that starts at the same key.
fn replaces_one_of_several(model: &Model, request: &Request) -> bool {
    let Some(granted) = request.nested("perm").as_ref().map(Permission::of) else { return false };
    let permissions = model.state.auth.roles.get(&request.text("name")).into_iter().flatten();
    let ends = Vec::from_iter(permissions.filter(|permission| permission.key == granted.key).map(|permission| &permission.range_end));
    ends.len() > 1 && ends.contains(&&granted.range_end)
}
