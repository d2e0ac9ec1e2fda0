//! A worker that sends random requests as one user, whether it may or not.

use std::sync::Arc;

use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::generator::Generator;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::auth::{ANONYMOUS, AuthRequest};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::maintenance::{AlarmAction, MaintenanceRequest};
use ticketcd_history::membership::MembershipRequest;
use ticketcd_history::request::{
    Compact, Compare, CompareTarget, Delete, Put, Range, Relation, Request, Response, ResponseBody, Txn, TxnOp,
};
use ticketcd_shop::shop::{delete, get, put};

use super::administrator::alarm;
use super::{AuthWorkload, LEASE_TTL, LEASES, SHARED_LEASE, SPARE, TRANSIENT_USER, auth};
use crate::worker::{Pending, Values, Worker, close_operation};

/// No member and no alarm has this id: to remove, promote or disarm it changes nothing.
const NO_MEMBER: u64 = 2;

pub(super) struct User {
    pub(super) shared: Arc<AuthWorkload>,
    pub(super) client: RecordingClient,
    pub(super) random: ChaCha8Rng,
    pub(super) values: Values,
    pub(super) name: &'static str,
    pub(super) is_authenticated: bool,
}

impl User {
    async fn attempt(&mut self, purpose: Purpose) -> bool {
        if !self.is_authenticated {
            self.is_authenticated = self.client.authenticate_as(self.name).await;
            return self.is_authenticated;
        }
        if purpose == Purpose::Lease && self.name != ANONYMOUS && self.generator().percent(15) {
            return self.revoke_own_lease().await;
        }
        let request = self.request(purpose);
        // The member decides such a request alone. After a linearizable read it has every earlier change of the roles.
        if !request.is_linearizable() && !self.send(purpose, Request::Range(get(self.shared.public_key()))).await {
            return false;
        }
        self.send(purpose, request).await
    }

    /// Grants a lease, attaches a shared key to it, and revokes it: the only revocation that a user is permitted.
    async fn revoke_own_lease(&mut self) -> bool {
        let granted = self.client.call(Purpose::Lease, &[], Request::LeaseGrant { id: 0, ttl: LEASE_TTL }).await;
        let CallOutcome::Ok(Response { body: ResponseBody::Lease { id, .. }, .. }) = granted else {
            return self.is_response(&granted, false);
        };
        let attach = Put { lease: id, ..put(self.shared.shared_key("revoked"), self.values.fresh()) };
        self.send(Purpose::Lease, Request::Put(attach)).await && self.send(Purpose::Lease, Request::LeaseRevoke { id }).await
    }

    async fn send(&mut self, purpose: Purpose, request: Request) -> bool {
        let is_guess = matches!(&request, Request::Auth(request) if matches!(**request, AuthRequest::WrongPassword { .. }));
        let outcome = self.client.call(purpose, &[], request).await;
        self.is_response(&outcome, is_guess)
    }

    /// Whether etcd decided the request. A denial is a response like any other here.
    fn is_response(&self, outcome: &CallOutcome, is_guess: bool) -> bool {
        match outcome.cause() {
            Some(Cause::NotPermitted | Cause::NoSpace) => true,
            Some(Cause::TokenNotAccepted) => self.name == ANONYMOUS,
            Some(Cause::WrongPassword) => is_guess || self.name == TRANSIENT_USER,
            _ => matches!(outcome, CallOutcome::Ok(_)),
        }
    }

    fn generator(&mut self) -> Generator<'_> {
        Generator::new(&mut self.random)
    }

    fn request(&mut self, purpose: Purpose) -> Request {
        match purpose {
            Purpose::Put => Request::Put(self.put()),
            Purpose::Delete => Request::Delete(self.delete()),
            Purpose::Txn => Request::Txn(self.txn(2)),
            Purpose::Lease => self.lease_request(),
            Purpose::Admin => self.admin_request(),
            Purpose::Watch => {
                let Range { key, range_end, .. } = self.read();
                Request::TrialWatch { key, range_end }
            }
            _ => Request::Range(Range { serializable: self.generator().percent(30), ..self.read() }),
        }
    }

    fn read(&mut self) -> Range {
        let mut generator = Generator::new(&mut self.random);
        let range = if generator.percent(10) { get(self.shared.public_key()) } else { self.shared.range(&mut generator) };
        if generator.percent(20) { Range { range_end: [0].into(), ..range } } else { range }
    }

    fn put(&mut self) -> Put {
        let mut generator = Generator::new(&mut self.random);
        if generator.percent(5) {
            return Put { lease: SHARED_LEASE, ..put(self.shared.shared_key("kept"), self.values.fresh()) };
        }
        let lease = if generator.percent(15) { generator.one_of(&LEASES, 0) } else { 0 };
        let key = if generator.percent(20) { self.shared.write_only_key() } else { self.shared.key(&mut generator) };
        Put { lease, prev_kv: generator.percent(35), ..put(key, self.values.fresh()) }
    }

    fn delete(&mut self) -> Delete {
        let mut generator = Generator::new(&mut self.random);
        let range = if generator.percent(30) { get(self.shared.write_only_key()) } else { self.shared.range(&mut generator) };
        Delete { prev_kv: generator.percent(40), ..delete(range) }
    }

    /// A transaction in which a single missing permission decides: that of its compare, or of its operation in either branch.
    fn txn(&mut self, levels: u8) -> Txn {
        let operation = match self.generator().number(0..10_u8) {
            0..3 if levels > 0 => TxnOp::Txn(Box::new(self.txn(levels - 1))),
            0..7 => TxnOp::Put(self.put()),
            7 => TxnOp::Delete(self.delete()),
            _ => TxnOp::Range(self.read()),
        };
        if self.generator().percent(60) {
            return Txn { success: vec![operation], ..Txn::default() };
        }
        let public = get(self.shared.public_key());
        let (compared, operation) = if self.generator().percent(50) { (public, operation) } else { (self.read(), TxnOp::Range(public)) };
        let Range { key, range_end, .. } = compared;
        let compares = vec![Compare { key, range_end, target: CompareTarget::Version(0), relation: Relation::Equal }];
        if self.generator().percent(50) {
            Txn { compares, success: vec![operation], failure: Vec::new() }
        } else {
            Txn { compares, success: Vec::new(), failure: vec![operation] }
        }
    }

    fn lease_request(&mut self) -> Request {
        let id = self.generator().one_of(&LEASES, 0);
        let any_id = if self.generator().percent(35) { SHARED_LEASE } else { id };
        match self.generator().number(0..4_u8) {
            0 => Request::LeaseKeepAlive { id: any_id },
            1 => Request::LeaseTimeToLive { id: any_id, keys: true },
            2 => Request::LeaseRevoke { id },
            _ => Request::Leases,
        }
    }

    /// None of them does harm if it is allowed.
    fn admin_request(&mut self) -> Request {
        match self.generator().number(0..19_u8) {
            0 => Request::Maintenance(MaintenanceRequest::Hash),
            1 => Request::Maintenance(MaintenanceRequest::Defragment),
            2 => alarm(AlarmAction::Disarm, NO_MEMBER),
            3 => Request::Compact(Compact { revision: 1, physical: false }),
            4 => Request::Maintenance(MaintenanceRequest::HashKv { revision: 0 }),
            5 => Request::Maintenance(MaintenanceRequest::Snapshot),
            6 => Request::Membership(MembershipRequest::Remove { id: NO_MEMBER }),
            7 => Request::Membership(MembershipRequest::Promote { id: NO_MEMBER }),
            8 => auth(AuthRequest::WrongPassword { user: SPARE.to_owned() }),
            _ => auth(self.auth_request()),
        }
    }

    fn auth_request(&mut self) -> AuthRequest {
        let user = SPARE.to_owned();
        let role = SPARE.to_owned();
        let permission = self.shared.public_permission();
        match self.generator().number(0..11_u8) {
            0 => AuthRequest::UserAdd { user: format!("of-{}", self.name), no_password: false },
            1 => AuthRequest::UserDelete { user },
            2 => AuthRequest::UserChangePassword { user },
            3 => AuthRequest::UserGrantRole { user, role },
            4 => AuthRequest::UserRevokeRole { user, role },
            5 => AuthRequest::UserList,
            6 => AuthRequest::RoleAdd { role: format!("of-{}", self.name) },
            7 => AuthRequest::RoleDelete { role },
            8 => AuthRequest::RoleGrantPermission { role, permission },
            9 => AuthRequest::RoleRevokePermission { role, key: permission.key, range_end: permission.range_end },
            _ => AuthRequest::RoleList,
        }
    }
}

impl Worker for User {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            let purpose = self.shared.mix.sample(&mut self.random);
            let sent = self.client.sink().now();
            let responded = self.attempt(purpose).await;
            close_operation(&self.client, purpose, due, sent, responded).await
        })
    }

    fn close(self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(self.client.close())
    }
}
