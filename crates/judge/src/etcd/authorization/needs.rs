//! What a user needs for a request: `authApplierV3` in etcd's `apply/auth.go`, and the checks in its `v3_server.go`.

use super::grants::{Keys, Right};
use super::{NESTED_TXN_UNCHECKED, OPEN_WATCH_UNCHECKED, RPC_UNCHECKED, TXN_PUT_UNCHECKED, UNAUTHORIZED};
use crate::core::anomaly_kind::AnomalyKind;
use ticketcd_history::Blob;
use ticketcd_history::auth::AuthRequest;
use ticketcd_history::maintenance::{AlarmAction, MaintenanceRequest};
use ticketcd_history::membership::MembershipRequest;
use ticketcd_history::request::{Delete, Put, Request, Txn, TxnOp};

pub(super) struct Need {
    pub(super) of: Subject,
    /// What it is called if the request succeeds without it.
    pub(super) kind: &'static AnomalyKind,
}

pub(super) enum Subject {
    Keys(Right, Keys),
    /// The keys that are attached to a lease, or to any.
    Lease(Right, Option<i64>),
    RootRole,
    /// That of the user who is named, which a request with a wrong one lacks.
    Password,
}

/// All that a request needs, in every branch: etcd checks before it compares.
pub(super) fn needs(request: &Request) -> Vec<Need> {
    let mut needs = Needs(Vec::new());
    match request {
        Request::Range(range) => needs.keys(Right::Read, &range.key, &range.range_end, &UNAUTHORIZED),
        Request::Put(put) => needs.put(put, &UNAUTHORIZED, &UNAUTHORIZED),
        Request::Delete(delete) => needs.delete(delete, &UNAUTHORIZED),
        Request::Txn(txn) => needs.txn(txn, &UNAUTHORIZED, &TXN_PUT_UNCHECKED),
        Request::TrialWatch { key, range_end } => {
            needs.keys(Right::Read, key, &Blob::default(), &UNAUTHORIZED);
            needs.keys(Right::Read, key, range_end, if range_end.as_bytes() == [0] { &OPEN_WATCH_UNCHECKED } else { &UNAUTHORIZED });
        }
        Request::LeaseRevoke { id } => needs.add(Subject::Lease(Right::Write, Some(*id)), &UNAUTHORIZED),
        Request::LeaseKeepAlive { id } => needs.add(Subject::Lease(Right::Write, Some(*id)), &RPC_UNCHECKED),
        Request::LeaseTimeToLive { id, keys: true } => needs.add(Subject::Lease(Right::Read, Some(*id)), &UNAUTHORIZED),
        Request::Leases => needs.add(Subject::Lease(Right::Read, None), &RPC_UNCHECKED),
        Request::Maintenance(MaintenanceRequest::Alarm(alarm)) if alarm.action != AlarmAction::List => {
            needs.add(Subject::RootRole, &RPC_UNCHECKED)
        }
        Request::Maintenance(
            MaintenanceRequest::Defragment | MaintenanceRequest::Hash | MaintenanceRequest::HashKv { .. } | MaintenanceRequest::Snapshot,
        )
        | Request::Membership(MembershipRequest::Remove { .. } | MembershipRequest::Promote { .. }) => {
            needs.add(Subject::RootRole, &UNAUTHORIZED)
        }
        Request::Compact(_) => needs.add(Subject::RootRole, &RPC_UNCHECKED),
        Request::Auth(request) if matches!(**request, AuthRequest::WrongPassword { .. }) => needs.add(Subject::Password, &UNAUTHORIZED),
        Request::Auth(request) if request.needs_root() => needs.add(Subject::RootRole, &UNAUTHORIZED),
        _ => {}
    }
    needs.0
}

struct Needs(Vec<Need>);

impl Needs {
    fn add(&mut self, of: Subject, kind: &'static AnomalyKind) {
        self.0.push(Need { of, kind });
    }

    fn keys(&mut self, right: Right, key: &Blob, range_end: &Blob, kind: &'static AnomalyKind) {
        self.add(Subject::Keys(right, Keys::new(key, range_end)), kind);
    }

    /// `of_options` is the kind for `prev_kv` and the lease.
    fn put(&mut self, put: &Put, kind: &'static AnomalyKind, of_options: &'static AnomalyKind) {
        self.keys(Right::Write, &put.key, &Blob::default(), kind);
        if put.prev_kv {
            self.keys(Right::Read, &put.key, &Blob::default(), of_options);
        }
        if put.lease != 0 {
            self.add(Subject::Lease(Right::Write, Some(put.lease)), of_options);
        }
    }

    fn delete(&mut self, delete: &Delete, kind: &'static AnomalyKind) {
        self.keys(Right::Write, &delete.key, &delete.range_end, kind);
        if delete.prev_kv {
            self.keys(Right::Read, &delete.key, &delete.range_end, kind);
        }
    }

    fn txn(&mut self, txn: &Txn, kind: &'static AnomalyKind, of_put_options: &'static AnomalyKind) {
        for compare in &txn.compares {
            self.keys(Right::Read, &compare.key, &compare.range_end, kind);
        }
        for operation in txn.success.iter().chain(&txn.failure) {
            match operation {
                TxnOp::Range(range) => self.keys(Right::Read, &range.key, &range.range_end, kind),
                TxnOp::Put(put) => self.put(put, kind, of_put_options),
                TxnOp::Delete(delete) => self.delete(delete, kind),
                TxnOp::Txn(nested) => self.txn(nested, &NESTED_TXN_UNCHECKED, of_put_options),
            }
        }
    }
}
