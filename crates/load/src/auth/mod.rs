//! Sends requests as users whose permissions keep changing. The workload does not validate responses; the `authorization` check does that.
//!
//! Most keys are grouped into areas (`auth/1/`, `auth/2/` and so on), for which the administrator grants and revokes roles. The keys
//! under `auth/0/` have fixed permissions:
//!
//! - `public` has a lease, and every user may read it.
//! - `secret` has a lease, and no user may access it.
//! - `inbox` may be written by every user, but not read.
//! - `shared/` may be read and written by every user, who may therefore use the leases that have only these keys attached.

mod administrator;
mod settings;
mod user;

use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::Blob;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::auth::{ANONYMOUS, Access, AuthRequest, Permission};
use ticketcd_history::request::{Put, Range, Request, get, put, scan};
use ticketcd_model::Keyspace;

use self::administrator::Administrator;
pub use self::settings::AuthSettings;
use self::user::User;
use super::choice::Weights;
use super::worker::{Values, Worker, call_etcd};
use super::workload::{ActiveWorkload, WorkloadPlan};

/// The user that the administrator repeatedly deletes and adds again.
const TRANSIENT_USER: &str = "user3";
const USERS: [&str; 3] = ["user1", "user2", TRANSIENT_USER];
/// This many consecutive workers act as the same user. They use different members, so each user reaches all of a three-member cluster.
const WORKERS_PER_USER: usize = 3;
/// The name of a user and of its role that no client uses. Ordinary users try to change them, which etcd must deny.
const SPARE: &str = "spare";
/// The role that every user has.
const PUBLIC_ROLE: &str = "public";
const AREAS: u8 = 3;
const KEYS_PER_AREA: u8 = 3;
const VALUE_BYTES: u32 = 8;

/// The lease of the key that every user may read but not write.
const PUBLIC_LEASE: i64 = 0x7001;
/// The lease of the key that no user may access.
const SECRET_LEASE: i64 = 0x7002;
/// The lease of a key that every user may read and write. No user revokes it.
const SHARED_LEASE: i64 = 0x7003;
/// Thirty days, so that no lease expires during a run.
const LEASE_TTL_SECONDS: i64 = 30 * 24 * 3_600;

/// What the clients of the workload share.
struct AuthWorkload {
    keys: Keyspace,
    seed: u64,
    mix: Weights,
    raises_alarms: bool,
    cycle: Duration,
}

impl AuthWorkload {
    fn new(settings: &AuthSettings, plan: &WorkloadPlan<'_>) -> Self {
        let mix = Weights(vec![
            (Purpose::Put, settings.put),
            (Purpose::Range, settings.range),
            (Purpose::Txn, settings.txn),
            (Purpose::Delete, settings.delete),
            (Purpose::Lease, settings.lease),
            (Purpose::Watch, settings.watch),
            (Purpose::Admin, settings.admin),
        ]);
        Self { keys: plan.keys.clone(), seed: plan.seed, mix, raises_alarms: settings.raises_alarms, cycle: settings.cycle.0 }
    }

    /// Sets up the cluster before the load: the roles with fixed permissions, the users, and three leases with one key each.
    async fn create_users_and_leases(&self, mut client: RecordingClient) -> Result<(), CallError> {
        let mut requests = Vec::new();
        for role in [PUBLIC_ROLE, SPARE].map(str::to_owned) {
            requests.push(auth_request(AuthRequest::RoleAdd { role: role.clone() }));
            requests.push(auth_request(AuthRequest::RoleGrantPermission { role, permission: self.permission_to_read_public_key() }));
        }
        let permission = Permission { access: Access::Write, key: self.write_only_key(), range_end: Blob::default() };
        requests.push(auth_request(AuthRequest::RoleGrantPermission { role: PUBLIC_ROLE.to_owned(), permission }));
        let Range { key, range_end, .. } = scan(self.shared_key(""));
        let permission = Permission { access: Access::ReadWrite, key, range_end };
        requests.push(auth_request(AuthRequest::RoleGrantPermission { role: PUBLIC_ROLE.to_owned(), permission }));
        requests.extend(USERS.into_iter().flat_map(|user| requests_to_add_user(user, PUBLIC_ROLE)));
        requests.extend(requests_to_add_user(SPARE, SPARE));
        let mut values = Values::new(client.worker(), VALUE_BYTES);
        let secret_key = self.keys.key("auth/0/secret");
        for (lease, key) in [(PUBLIC_LEASE, self.public_key()), (SECRET_LEASE, secret_key), (SHARED_LEASE, self.shared_key("kept"))] {
            requests.push(Request::LeaseGrant { id: lease, ttl: LEASE_TTL_SECONDS });
            requests.push(Request::Put(Put { lease, ..put(key, values.next_unique()) }));
        }
        for request in requests {
            CallError::response(call_etcd(&mut client, Purpose::Seed, request).await)?;
        }
        client.close().await;
        Ok(())
    }

    /// The key that every user may read but not write. It sorts before the areas, so no open-ended permission on an area includes it.
    fn public_key(&self) -> Blob {
        self.keys.key("auth/0/public")
    }

    /// The key that every user may write but not read.
    fn write_only_key(&self) -> Blob {
        self.keys.key("auth/0/inbox")
    }

    /// A key that every user may read and write.
    fn shared_key(&self, name: &str) -> Blob {
        self.keys.key(format_args!("auth/0/shared/{name}"))
    }

    fn permission_to_read_public_key(&self) -> Permission {
        Permission { access: Access::Read, key: self.public_key(), range_end: Blob::default() }
    }

    /// Picks a key in one of the areas, which are the key prefixes whose permissions keep changing.
    fn random_area_key(&self, random: &mut Generator<'_>) -> Blob {
        self.keys.key(format_args!("auth/{}/{}", random.number(1..=AREAS), random.number(0..KEYS_PER_AREA)))
    }

    /// Picks a single key, one whole area, or two neighbouring areas. Requests and permissions both use these few ranges, so a request
    /// often matches the bounds of a permission exactly.
    fn random_area_range(&self, random: &mut Generator<'_>) -> Range {
        let area = random.number(1..=AREAS);
        let start_of = |area: u8| self.keys.key(format_args!("auth/{area}/"));
        match random.number(0..10_u8) {
            0..4 => get(self.random_area_key(random)),
            4..8 => Range { range_end: start_of(area + 1), ..get(start_of(area)) },
            _ => Range { range_end: start_of(area + 2), ..get(start_of(area)) },
        }
    }
}

/// Wraps a request of the Auth service as a general request.
fn auth_request(request: AuthRequest) -> Request {
    Request::Auth(Box::new(request))
}

/// Builds the requests that add a user with a password and grant it a role.
fn requests_to_add_user(user: &str, role: &str) -> [Request; 2] {
    let add = AuthRequest::UserAdd { user: user.to_owned(), no_password: false };
    [add, AuthRequest::UserGrantRole { user: user.to_owned(), role: role.to_owned() }].map(auth_request)
}

impl ActiveWorkload for AuthWorkload {
    /// Worker 0 is the administrator. The other workers are assigned in groups to each user in turn, and then to the anonymous user.
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let rng = stream(self.seed, "choices", number);
        let values = Values::for_load_worker(number, VALUE_BYTES);
        if number == 0 {
            return Box::new(Administrator::new(self, client, rng, values));
        }
        let name = USERS.get(number as usize / WORKERS_PER_USER % (USERS.len() + 1)).unwrap_or(&ANONYMOUS);
        Box::new(User { shared: self, client, rng, values, name, is_authenticated: false })
    }
}
