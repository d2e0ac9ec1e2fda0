//! Requests of users whose permissions change all the time. The workload expects nothing of a response: the check `authorization` does.
//!
//! The keys are in areas, for which the administrator grants and revokes roles. Two keys have a lease: every user may read the one, and no
//! user may access the other. A third one every user may write and not read. Every user may read and write the shared keys, and
//! so may use the leases that only those keys are attached to.

mod administrator;
mod settings;
mod user;

use std::sync::Arc;

use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::Blob;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::auth::{ANONYMOUS, Access, AuthRequest, Permission};
use ticketcd_history::request::{Put, Range, Request};
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::{get, put, scan};

use self::administrator::Administrator;
pub use self::settings::AuthSettings;
use self::user::User;
use super::choice::Weights;
use super::worker::{Values, Worker};
use super::workload::{ActiveWorkload, WorkloadPlan};

const USERS: [&str; 3] = ["user1", "user2", "user3"];
/// The user that is deleted and added again.
const TRANSIENT_USER: &str = USERS[2];
/// A user and its role that no client uses. Users try to change them, which they may not.
const SPARE: &str = "spare";
/// The role that every user has.
const PUBLIC_ROLE: &str = "public";
const AREAS: u8 = 3;
const KEYS_IN_AREA: u8 = 3;
const VALUE_BYTES: u32 = 8;

/// The leases of the key that every user may read, and of the one that none may.
const LEASES: [i64; 2] = [0x7001, 0x7002];
/// The lease of a key that every user may read and write. No user revokes it.
const SHARED_LEASE: i64 = 0x7003;
/// Seconds: longer than a run.
const LEASE_TTL: i64 = 30 * 24 * 3_600;

struct AuthWorkload {
    keys: Keyspace,
    seed: u64,
    mix: Weights,
    raises_alarms: bool,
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
        Self { keys: plan.keys.clone(), seed: plan.seed, mix, raises_alarms: settings.raises_alarms }
    }

    /// Adds the users with their common role, and the leased keys.
    async fn prepare(&self, mut client: RecordingClient) -> Result<(), CallError> {
        let mut requests = Vec::new();
        for role in [PUBLIC_ROLE, SPARE].map(str::to_owned) {
            requests.push(auth(AuthRequest::RoleAdd { role: role.clone() }));
            requests.push(auth(AuthRequest::RoleGrantPermission { role, permission: self.public_permission() }));
        }
        let permission = Permission { access: Access::Write, key: self.write_only_key(), range_end: Blob::default() };
        requests.push(auth(AuthRequest::RoleGrantPermission { role: PUBLIC_ROLE.to_owned(), permission }));
        let Range { key, range_end, .. } = scan(self.shared_key(""));
        let permission = Permission { access: Access::ReadWrite, key, range_end };
        requests.push(auth(AuthRequest::RoleGrantPermission { role: PUBLIC_ROLE.to_owned(), permission }));
        requests.extend(USERS.into_iter().flat_map(|user| add_user(user, PUBLIC_ROLE)));
        requests.extend(add_user(SPARE, SPARE));
        let mut values = Values::new(client.worker(), VALUE_BYTES);
        let restricted = LEASES.into_iter().zip([self.public_key(), self.keys.key("auth/0/secret")]);
        for (lease, key) in restricted.chain([(SHARED_LEASE, self.shared_key("kept"))]) {
            requests.push(Request::LeaseGrant { id: lease, ttl: LEASE_TTL });
            requests.push(Request::Put(Put { lease, ..put(key, values.fresh()) }));
        }
        for request in requests {
            CallError::response(client.call(Purpose::Seed, &[], request).await)?;
        }
        client.close().await;
        Ok(())
    }

    /// It precedes the areas, so that no open-ended permission includes it.
    fn public_key(&self) -> Blob {
        self.keys.key("auth/0/public")
    }

    fn write_only_key(&self) -> Blob {
        self.keys.key("auth/0/inbox")
    }

    fn shared_key(&self, name: &str) -> Blob {
        self.keys.key(format_args!("auth/0/shared/{name}"))
    }

    fn public_permission(&self) -> Permission {
        Permission { access: Access::Read, key: self.public_key(), range_end: Blob::default() }
    }

    fn key(&self, generator: &mut Generator<'_>) -> Blob {
        self.keys.key(format_args!("auth/{}/{}", generator.number(1..=AREAS), generator.number(0..KEYS_IN_AREA)))
    }

    /// One key, an area, or an area with those after it. Requests and permissions have the same few bounds, so that they often just fit.
    fn range(&self, generator: &mut Generator<'_>) -> Range {
        let area = generator.number(1..=AREAS);
        let start = |area: u8| self.keys.key(format_args!("auth/{area}/"));
        match generator.number(0..10_u8) {
            0..4 => get(self.key(generator)),
            4..8 => Range { range_end: start(area + 1), ..get(start(area)) },
            _ => Range { range_end: start(area + 2), ..get(start(area)) },
        }
    }
}

fn auth(request: AuthRequest) -> Request {
    Request::Auth(Box::new(request))
}

fn add_user(user: &str, role: &str) -> [Request; 2] {
    let added = AuthRequest::UserAdd { user: user.to_owned(), no_password: false };
    [added, AuthRequest::UserGrantRole { user: user.to_owned(), role: role.to_owned() }].map(auth)
}

impl ActiveWorkload for AuthWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let random = stream(self.seed, "choices", number);
        let values = Values::of_load(number, VALUE_BYTES);
        if number == 0 {
            return Box::new(Administrator::new(self, client, random, values));
        }
        // Neighbouring workers have different members, so that each user is at every member.
        let name = USERS.get(number as usize / 3 % (USERS.len() + 1)).unwrap_or(&ANONYMOUS);
        Box::new(User { shared: self, client, random, values, name, is_authenticated: false })
    }
}
