use super::Authorization;
use crate::core::engine::Judge;
use crate::testing::{Etcd, anomalies_of};
use ticketcd_history::auth::{ANONYMOUS, Access, AuthRequest, AuthResponse, Permission};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::{Event, TokensRenewed};
use ticketcd_history::membership::MembershipRequest;
use ticketcd_history::request::{Put, Range, Request, ResponseBody, Txn, TxnOp};
use ticketcd_history::{Blob, MemberIndex};

const ADMIN: u32 = 1;
const USER: u32 = 2;
const GUEST: u32 = 3;
const ADMIN_AT_MEMBER_OF_USER: u32 = USER + 3;

fn auth(request: AuthRequest) -> Request {
    Request::Auth(Box::new(request))
}

fn change(etcd: &mut Etcd, worker: u32, request: AuthRequest) {
    etcd.responded(worker, auth(request), ResponseBody::Auth(AuthResponse::Done));
}

/// A user who may read `r` and write the keys from `a` up to `c`, by two permissions.
fn granted() -> Etcd {
    let mut etcd = Etcd::default();
    change(&mut etcd, ADMIN, AuthRequest::RoleAdd { role: "role".into() });
    for (access, key, range_end) in [(Access::Read, "r", ""), (Access::Write, "a", "b"), (Access::Write, "b", "c")] {
        let permission = Permission { access, key: key.into(), range_end: range_end.into() };
        change(&mut etcd, ADMIN, AuthRequest::RoleGrantPermission { role: "role".into(), permission });
    }
    change(&mut etcd, ADMIN, AuthRequest::UserGrantRole { user: "user".into(), role: "role".into() });
    change(&mut etcd, USER, AuthRequest::Authenticate { user: "user".into() });
    etcd.call(USER, read());
    etcd
}

fn denied() -> CallOutcome {
    CallOutcome::Refused { code: "PermissionDenied".to_owned(), message: "etcdserver: permission denied".to_owned() }
}

fn read() -> Request {
    Request::Range(Range { key: "r".into(), ..Range::default() })
}

fn put(key: &str) -> Put {
    Put { key: key.into(), value: "v".into(), ..Put::default() }
}

fn txn(operation: TxnOp) -> Txn {
    Txn { success: vec![operation], ..Txn::default() }
}

fn found(etcd: Etcd) -> Vec<String> {
    anomalies_of(&etcd.finish(), "authorization")
}

fn after_success(request: Request) -> Vec<String> {
    let mut etcd = granted();
    etcd.call(ADMIN, Request::LeaseGrant { id: 7, ttl: 100 });
    etcd.call(ADMIN, Request::Put(Put { lease: 7, ..put("r") }));
    etcd.call(USER, read());
    if let Request::TrialWatch { .. } = request {
        etcd.responded(USER, request, ResponseBody::WatchCreated);
    } else {
        etcd.call(USER, request);
    }
    found(etcd)
}

#[test]
fn each_way_around_a_permission_has_its_kind() {
    let with_previous = Put { prev_kv: true, ..put("a") };
    let watch = |range_end: Blob| Request::TrialWatch { key: "r".into(), range_end };
    let deletion = |range_end: &str| {
        Request::Delete(ticketcd_history::request::Delete { key: "a".into(), range_end: range_end.into(), prev_kv: false })
    };
    for (request, kinds) in [
        (Request::Put(put("b")), &[][..]),
        (deletion("c"), &[]),
        (watch(Blob::default()), &[]),
        (Request::LeaseTimeToLive { id: 7, keys: true }, &[]),
        (Request::Put(put("c")), &["unauthorized"]),
        (deletion("d"), &["unauthorized"]),
        (Request::Put(with_previous.clone()), &["unauthorized"]),
        (Request::LeaseRevoke { id: 7 }, &["unauthorized"]),
        (Request::Txn(txn(TxnOp::Put(with_previous))), &["txn_put_unchecked"]),
        (Request::Txn(txn(TxnOp::Txn(Box::new(txn(TxnOp::Put(put("c"))))))), &["nested_txn_unchecked"]),
        (watch([0].into()), &["open_watch_unchecked"]),
        (Request::LeaseKeepAlive { id: 7 }, &["rpc_unchecked"]),
    ] {
        assert_eq!(after_success(request.clone()), kinds, "{request:?}");
    }
}

#[test]
fn a_general_bypass_is_not_taken_for_a_published_one_that_the_release_has_fixed() {
    let named_on = |version: &str, is_general: bool| {
        let mut etcd = granted();
        etcd.call(USER, Request::Txn(txn(TxnOp::Txn(Box::new(txn(TxnOp::Put(put("c"))))))));
        if is_general {
            etcd.call(USER, Request::Put(put("c")));
        }
        let mut record = etcd.finish();
        record.info.etcd.version = version.to_owned();
        let mut judge = Judge::new(&record.info, vec![Box::new(Authorization::new(&record.info))]);
        record.events.iter().for_each(|event| judge.observe(event));
        judge.finish(None).findings[0].anomalies[0].known_bug.is_some()
    };
    assert_eq!([named_on("3.7.5", true), named_on("3.7.5", false), named_on("3.6.8", true)], [false, true, true]);
}

#[test]
fn a_revocation_binds_once_it_is_acknowledged_and_excuses_once_it_is_sent() {
    let revocation = || AuthRequest::RoleRevokePermission { role: "role".into(), key: "r".into(), range_end: Blob::default() };
    let judged = |revoke: &dyn Fn(&mut Etcd), is_allowed: bool| {
        let mut etcd = granted();
        revoke(&mut etcd);
        if is_allowed {
            etcd.call(USER, read());
        } else {
            etcd.ended(USER, read(), denied());
        }
        found(etcd)
    };
    let acknowledged = |etcd: &mut Etcd| change(etcd, ADMIN, revocation());
    let without_response = |etcd: &mut Etcd| etcd.without_response(ADMIN, auth(revocation()), false);
    assert_eq!(judged(&acknowledged, true), ["unauthorized"]);
    assert_eq!(judged(&|_| {}, false), ["wrongly_denied"]);
    for kinds in [judged(&acknowledged, false), judged(&without_response, true), judged(&without_response, false)] {
        assert_eq!(kinds, [""; 0]);
    }
}

#[test]
fn a_deleted_user_has_no_role_until_it_is_granted_again() {
    let after = |changes: &[AuthRequest]| {
        let mut etcd = granted();
        changes.iter().for_each(|request| change(&mut etcd, ADMIN, request.clone()));
        etcd.call(USER, read());
        found(etcd)
    };
    let changes = [
        AuthRequest::UserDelete { user: "user".into() },
        AuthRequest::UserAdd { user: "user".into(), no_password: false },
        AuthRequest::UserGrantRole { user: "user".into(), role: "role".into() },
    ];
    assert_eq!(after(&changes[..1]), ["unauthorized"]);
    assert_eq!(after(&changes[..2]), ["unauthorized"]);
    assert_eq!(after(&changes), [""; 0]);
}

#[test]
fn a_client_without_a_token_may_read_nothing_whatever_its_member_has_applied() {
    let mut etcd = granted();
    etcd.ended(GUEST, auth(AuthRequest::Authenticate { user: ANONYMOUS.into() }), denied());
    etcd.call(GUEST, Request::Range(Range { key: "r".into(), serializable: true, ..Range::default() }));
    assert_eq!(found(etcd), ["unauthorized"]);
}

#[test]
fn only_root_manages_users_and_roles() {
    let mut etcd = granted();
    change(&mut etcd, USER, AuthRequest::UserChangePassword { user: "other".into() });
    assert_eq!(found(etcd), ["unauthorized"]);
}

#[test]
fn a_serializable_read_may_be_decided_by_roles_that_its_member_has_not_been_shown_to_have_lost() {
    let stale = |catches_up: bool| {
        let mut etcd = granted();
        change(&mut etcd, ADMIN, AuthRequest::RoleDelete { role: "role".into() });
        if catches_up {
            etcd.ended(USER, read(), denied());
        }
        etcd.call(USER, Request::Range(Range { key: "r".into(), serializable: true, ..Range::default() }));
        found(etcd)
    };
    assert_eq!(stale(false), [""; 0]);
    assert_eq!(stale(true), ["unauthorized"]);
}

#[test]
fn a_wrong_password_gets_no_token() {
    let mut etcd = granted();
    change(&mut etcd, USER, AuthRequest::WrongPassword { user: "other".into() });
    assert_eq!(found(etcd), ["unauthorized"]);
}

#[test]
fn only_root_learns_that_a_member_to_be_removed_does_not_exist() {
    let not_found = CallOutcome::Refused { code: "NotFound".to_owned(), message: "etcdserver: member not found".to_owned() };
    for (outcome, kinds) in [(not_found, &["unauthorized"][..]), (denied(), &[])] {
        let mut etcd = granted();
        etcd.ended(USER, Request::Membership(MembershipRequest::Remove { id: 2 }), outcome);
        assert_eq!(found(etcd), kinds);
    }
}

#[test]
fn a_token_ends_with_the_password_of_its_user() {
    let read_after_change_of = |user: &str, is_renewed: bool| {
        let mut etcd = granted();
        change(&mut etcd, ADMIN_AT_MEMBER_OF_USER, AuthRequest::UserChangePassword { user: user.into() });
        etcd.call(USER, read());
        let position = etcd.events.iter().rposition(|event| matches!(event, Event::Return(_))).unwrap();
        if is_renewed && let Event::Return(returned) = &etcd.events[position] {
            etcd.events.insert(position, Event::TokensRenewed(TokensRenewed { at: returned.done, member: MemberIndex(2), tokens: 1 }));
        }
        etcd.call(USER, read());
        found(etcd)
    };
    assert_eq!(read_after_change_of("user", false), ["revoked_token_accepted"]);
    assert_eq!(read_after_change_of("user", true), [""; 0]);
    assert_eq!(read_after_change_of("other", false), [""; 0]);
}

/// The same user, and lease 7 with these keys.
fn with_lease(keys: &[&str]) -> Etcd {
    let mut etcd = granted();
    etcd.call(ADMIN, Request::LeaseGrant { id: 7, ttl: 100 });
    for key in keys {
        etcd.call(ADMIN, Request::Put(Put { lease: 7, ..put(key) }));
    }
    etcd.call(USER, read());
    etcd
}

#[test]
fn a_user_who_may_write_all_keys_of_a_lease_may_use_it() {
    for request in [Request::LeaseKeepAlive { id: 7 }, Request::LeaseRevoke { id: 7 }, Request::Put(Put { lease: 7, ..put("b") })] {
        for (keys, kinds) in [(&["a", "b"], &["wrongly_denied"][..]), (&["a", "r"], &[])] {
            let mut etcd = with_lease(keys);
            etcd.ended(USER, request.clone(), denied());
            assert_eq!(found(etcd), kinds, "{request:?} with {keys:?}");
        }
    }
}

#[test]
fn a_key_that_another_call_has_just_detached_needs_no_permission() {
    for request in [Request::LeaseKeepAlive { id: 7 }, Request::LeaseRevoke { id: 7 }] {
        let mut etcd = with_lease(&["r"]);
        etcd.call(ADMIN, Request::Put(put("r")));
        etcd.call(USER, request.clone());
        assert_eq!(found(etcd), [""; 0], "{request:?}");
    }
}
