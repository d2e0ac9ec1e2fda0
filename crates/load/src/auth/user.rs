//! A worker that sends random requests as one user, whether or not that user is permitted to.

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
    Compact, Compare, CompareTarget, Delete, Put, Range, Relation, Request, Response, ResponseBody, Txn, TxnOp, delete, get, put,
};

use super::administrator::no_space_alarm_request;
use super::{AuthWorkload, LEASE_TTL_SECONDS, PUBLIC_LEASE, SECRET_LEASE, SHARED_LEASE, SPARE, TRANSIENT_USER, auth_request};
use crate::worker::{ANY_LEASE_ID, NO_LEASE, OPEN_END, Pending, Values, Worker, call_etcd, record_operation_end};

/// No member and no alarm has this id, so removing, promoting or disarming it changes nothing.
const UNUSED_MEMBER_ID: u64 = 2;
/// The leases with a key that no user may write. etcd must not let a user revoke them or attach keys to them.
const RESTRICTED_LEASES: [i64; 2] = [PUBLIC_LEASE, SECRET_LEASE];
/// The percentage of lease operations in which a user grants and revokes a lease of its own.
const OWN_LEASE_PERCENT: u32 = 15;
/// How deeply transactions are nested.
const NESTING_MAX: u8 = 2;

pub(super) struct User {
    pub(super) shared: Arc<AuthWorkload>,
    pub(super) client: RecordingClient,
    pub(super) rng: ChaCha8Rng,
    pub(super) values: Values,
    pub(super) name: &'static str,
    pub(super) is_authenticated: bool,
}

impl User {
    /// Sends a random request of this kind, or authenticates instead if the worker has not yet done so. Returns whether etcd responded,
    /// which includes a denial.
    async fn run_operation(&mut self, purpose: Purpose) -> bool {
        if !self.is_authenticated {
            self.is_authenticated = self.client.authenticate_as(self.name).await;
            return self.is_authenticated;
        }
        if purpose == Purpose::Lease && self.name != ANONYMOUS && self.random().percent(OWN_LEASE_PERCENT) {
            return self.grant_and_revoke_own_lease().await;
        }
        let request = self.random_request(purpose);
        // A member authorizes a request that is not linearizable from its local state. A linearizable read beforehand ensures that
        // this state includes every earlier change to the roles, so that the check knows which decision to expect.
        if !request.is_linearizable() && !self.send(purpose, Request::Range(get(self.shared.public_key()))).await {
            return false;
        }
        self.send(purpose, request).await
    }

    /// Grants a lease, attaches a key that every user may write, and revokes the lease. This is the only revocation in the workload that
    /// etcd should permit. Returns whether etcd responded.
    async fn grant_and_revoke_own_lease(&mut self) -> bool {
        let granted = call_etcd(&mut self.client, Purpose::Lease, Request::LeaseGrant { id: ANY_LEASE_ID, ttl: LEASE_TTL_SECONDS }).await;
        let CallOutcome::Ok(Response { body: ResponseBody::Lease { id, .. }, .. }) = granted else {
            return self.is_success_or_denial(&granted);
        };
        let attach = Put { lease: id, ..put(self.shared.shared_key("revoked"), self.values.next_unique()) };
        self.send(Purpose::Lease, Request::Put(attach)).await && self.send(Purpose::Lease, Request::LeaseRevoke { id }).await
    }

    /// Sends a request. Returns whether etcd either executed it or denied it in a way that this workload provokes on purpose.
    async fn send(&mut self, purpose: Purpose, request: Request) -> bool {
        let uses_wrong_password = matches!(&request, Request::Auth(request) if matches!(**request, AuthRequest::WrongPassword { .. }));
        let outcome = call_etcd(&mut self.client, purpose, request).await;
        self.is_success_or_denial(&outcome) || (uses_wrong_password && outcome.cause() == Some(Cause::WrongPassword))
    }

    /// Whether etcd executed a request, or refused it for a reason that is normal for this user.
    fn is_success_or_denial(&self, outcome: &CallOutcome) -> bool {
        match outcome.cause() {
            // The administrator raises the NOSPACE alarm on purpose.
            Some(Cause::NotPermitted | Cause::NoSpace) => true,
            Some(Cause::TokenNotAccepted) => self.name == ANONYMOUS,
            // The transient user cannot authenticate while it is deleted.
            Some(Cause::WrongPassword) => self.name == TRANSIENT_USER,
            _ => matches!(outcome, CallOutcome::Ok(_)),
        }
    }

    /// Samples numbers and choices from this worker's random stream.
    fn random(&mut self) -> Generator<'_> {
        Generator::new(&mut self.rng)
    }

    /// Generates a random request of the kind that `purpose` names.
    fn random_request(&mut self, purpose: Purpose) -> Request {
        match purpose {
            Purpose::Put => Request::Put(self.random_put()),
            Purpose::Delete => Request::Delete(self.random_delete()),
            Purpose::Txn => Request::Txn(self.random_txn(NESTING_MAX)),
            Purpose::Lease => self.random_lease_request(),
            Purpose::Admin => self.random_admin_request(),
            Purpose::Watch => {
                // A trial watch only finds out whether etcd accepts the watch.
                let Range { key, range_end, .. } = self.random_range();
                Request::TrialWatch { key, range_end }
            }
            _ => Request::Range(Range { serializable: self.random().percent(30), ..self.random_range() }),
        }
    }

    /// Chooses the keys to read or watch: usually a range whose permissions keep changing, and sometimes the key that everyone may
    /// read. One in five ranges is extended to the end of the key space.
    fn random_range(&mut self) -> Range {
        let mut random = Generator::new(&mut self.rng);
        let range = if random.percent(10) { get(self.shared.public_key()) } else { self.shared.random_area_range(&mut random) };
        if random.percent(20) { Range { range_end: OPEN_END.into(), ..range } } else { range }
    }

    /// Generates a put. Some need more than write permission on their key: `prev_kv` needs read permission too, and a lease needs write
    /// permission on every key that is attached to it.
    fn random_put(&mut self) -> Put {
        let mut random = Generator::new(&mut self.rng);
        if random.percent(5) {
            // Every user is permitted to use this key and this lease.
            return Put { lease: SHARED_LEASE, ..put(self.shared.shared_key("kept"), self.values.next_unique()) };
        }
        let lease = if random.percent(15) { random.pick(&RESTRICTED_LEASES) } else { NO_LEASE };
        let key = if random.percent(20) { self.shared.write_only_key() } else { self.shared.random_area_key(&mut random) };
        Put { lease, prev_kv: random.percent(35), ..put(key, self.values.next_unique()) }
    }

    /// Generates a delete of the write-only key or of a range whose permissions keep changing. `prev_kv` needs read permission too.
    fn random_delete(&mut self) -> Delete {
        let mut random = Generator::new(&mut self.rng);
        let range = if random.percent(30) { get(self.shared.write_only_key()) } else { self.shared.random_area_range(&mut random) };
        Delete { prev_kv: random.percent(40), ..delete(range) }
    }

    /// Generates a transaction in which only one part may lack permission: the compare, or the single operation in either branch. The
    /// other part uses the public key, so the response shows whether etcd checks that one part.
    fn random_txn(&mut self, nesting_left: u8) -> Txn {
        let operation = match self.random().number(0..10_u8) {
            0..3 if nesting_left > 0 => TxnOp::Txn(Box::new(self.random_txn(nesting_left - 1))),
            0..7 => TxnOp::Put(self.random_put()),
            7 => TxnOp::Delete(self.random_delete()),
            _ => TxnOp::Range(self.random_range()),
        };
        if self.random().percent(60) {
            return Txn { success: vec![operation], ..Txn::default() };
        }
        let public = get(self.shared.public_key());
        let (compared, operation) =
            if self.random().percent(50) { (public, operation) } else { (self.random_range(), TxnOp::Range(public)) };
        let Range { key, range_end, .. } = compared;
        let compares = vec![Compare { key, range_end, target: CompareTarget::Version(0), relation: Relation::Equal }];
        if self.random().percent(50) {
            Txn { compares, success: vec![operation], failure: Vec::new() }
        } else {
            Txn { compares, success: Vec::new(), failure: vec![operation] }
        }
    }

    /// Generates a request that renews, inspects, revokes or lists the initial leases. It never revokes the shared lease, because etcd
    /// would permit that and other requests still need the lease.
    fn random_lease_request(&mut self) -> Request {
        let restricted = self.random().pick(&RESTRICTED_LEASES);
        let shared_or_restricted = if self.random().percent(35) { SHARED_LEASE } else { restricted };
        match self.random().number(0..4_u8) {
            0 => Request::LeaseKeepAlive { id: shared_or_restricted },
            1 => Request::LeaseTimeToLive { id: shared_or_restricted, keys: true },
            2 => Request::LeaseRevoke { id: restricted },
            _ => Request::Leases,
        }
    }

    /// Generates a request that needs the root role, or a login with a wrong password. Each is harmless even if etcd wrongly permits it.
    fn random_admin_request(&mut self) -> Request {
        match self.random().number(0..19_u8) {
            0 => Request::Maintenance(MaintenanceRequest::Hash),
            1 => Request::Maintenance(MaintenanceRequest::Defragment),
            2 => no_space_alarm_request(AlarmAction::Disarm, UNUSED_MEMBER_ID),
            3 => Request::Compact(Compact { revision: 1, physical: false }),
            4 => Request::Maintenance(MaintenanceRequest::HashKv { revision: 0 }),
            5 => Request::Maintenance(MaintenanceRequest::Snapshot),
            6 => Request::Membership(MembershipRequest::Remove { id: UNUSED_MEMBER_ID }),
            7 => Request::Membership(MembershipRequest::Promote { id: UNUSED_MEMBER_ID }),
            8 => auth_request(AuthRequest::WrongPassword { user: SPARE.to_owned() }),
            _ => auth_request(self.random_user_or_role_request()),
        }
    }

    /// Generates a request that manages users or roles, which etcd must deny. It touches only names that no client depends on.
    fn random_user_or_role_request(&mut self) -> AuthRequest {
        let user = SPARE.to_owned();
        let role = SPARE.to_owned();
        let permission = self.shared.permission_to_read_public_key();
        match self.random().number(0..11_u8) {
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

    /// Samples a kind of request from the mix, runs it as this user, and records it. Returns whether etcd responded.
    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            let purpose = self.shared.mix.sample(&mut self.rng);
            let sent = self.client.sink().now();
            let responded = self.run_operation(purpose).await;
            record_operation_end(&self.client, purpose, due, sent, responded).await
        })
    }

    fn close(self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(self.client.close())
    }
}
