//! The worker that changes users, roles and alarms.
//!
//! Each role is used once and then deleted. So a change without a response leaves a permission in doubt only until that deletion.

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};
use std::ops;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::generator::Generator;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::auth::{Access, AuthRequest, Permission};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::error_table::Cause;
use ticketcd_history::maintenance::{Alarm, AlarmAction, AlarmKind, AlarmRequest, MaintenanceRequest};
use ticketcd_history::request::{Range, Request};
use ticketcd_shop::shop::{delete, get, put};

use super::{AuthWorkload, PUBLIC_ROLE, TRANSIENT_USER, USERS, add_user, auth};
use crate::worker::{Pending, Values, Worker, close_operation};

/// Roles that exist at the same time.
const ROLES: usize = 8;
/// The time between two changes. Each makes the requests in flight fail with an old auth revision, and their clients authenticate again.
const PAUSE: Duration = Duration::from_millis(30);
/// It makes changes for the first part of each cycle. Every change rebuilds a member's cache of permissions, so one that is wrong after a
/// snapshot or a restart shows only in the rest.
const CYCLE: Duration = Duration::from_millis(4_500);
const CHANGING: Duration = Duration::from_secs(2);
/// When the alarm is raised, in milliseconds of two cycles. A member that is away during the changes of the first misses how it is raised,
/// and during those of the second how it is disarmed.
const ALARMED_MS: [ops::Range<u128>; 2] = [1_200..3_500, 4_500..5_500];
/// A user is deleted once in this many changes, and added again by the next.
const DELETION_EVERY: u64 = 19;
/// A user's password is set once in this many changes. It stays the same, but the user's tokens end.
const PASSWORD_EVERY: u64 = 11;
/// No member has this id, which distinguishes the alarm from a real one.
const ALARM_ID: u64 = 1;
/// How long it tries to disarm the alarm at the end: until every fault is healed.
const DISARMING_MAX: Duration = Duration::from_secs(30);

pub(super) struct Administrator {
    shared: Arc<AuthWorkload>,
    client: RecordingClient,
    random: ChaCha8Rng,
    values: Values,
    /// The oldest first.
    roles: VecDeque<Role>,
    /// A client of each user, which tries a permission right after the user has lost it.
    probes: BTreeMap<String, RecordingClient>,
    began: Instant,
    changes: u64,
    revocations: u64,
    may_be_alarmed: bool,
    may_lack_user: bool,
}

#[derive(Clone)]
struct Role {
    name: String,
    user: String,
    permission: Permission,
    /// Whether its permission or its user was taken from it. It stays for a while then, so that a stale cache can show.
    is_revoked: bool,
}

impl Role {
    fn deletion(&self) -> AuthRequest {
        AuthRequest::RoleDelete { role: self.name.clone() }
    }
}

pub(super) fn alarm(action: AlarmAction, member_id: u64) -> Request {
    Request::Maintenance(MaintenanceRequest::Alarm(AlarmRequest { action, alarm: Alarm { member_id, kind: AlarmKind::NoSpace } }))
}

impl Administrator {
    pub(super) fn new(shared: Arc<AuthWorkload>, client: RecordingClient, random: ChaCha8Rng, values: Values) -> Self {
        Self {
            shared,
            client,
            random,
            values,
            roles: VecDeque::new(),
            probes: BTreeMap::new(),
            began: Instant::now(),
            changes: 0,
            revocations: 0,
            may_be_alarmed: false,
            may_lack_user: false,
        }
    }

    /// No cycle ends without the user that it has deleted.
    fn is_changing(&self) -> bool {
        self.began.elapsed().as_millis() % CYCLE.as_millis() < CHANGING.as_millis() || self.may_lack_user
    }

    fn is_alarm_due(&self) -> bool {
        let now = self.began.elapsed().as_millis() % (2 * CYCLE.as_millis());
        self.shared.raises_alarms && ALARMED_MS.iter().any(|alarmed| alarmed.contains(&now))
    }

    async fn change(&mut self) -> bool {
        let is_alarm_due = self.is_alarm_due();
        if is_alarm_due != self.may_be_alarmed {
            return self.switch_alarm(is_alarm_due).await;
        }
        self.changes += 1;
        if self.may_lack_user {
            self.may_lack_user = !self.send_all(add_user(TRANSIENT_USER, PUBLIC_ROLE)).await;
            return !self.may_lack_user;
        }
        if self.changes.is_multiple_of(DELETION_EVERY) {
            self.may_lack_user = true;
            return self.send(auth(AuthRequest::UserDelete { user: TRANSIENT_USER.to_owned() })).await;
        }
        let mut generator = Generator::new(&mut self.random);
        if self.changes.is_multiple_of(PASSWORD_EVERY) {
            let user = generator.one_of(&USERS, "").to_owned();
            return self.send(auth(AuthRequest::UserChangePassword { user })).await;
        }
        if self.roles.len() < ROLES {
            return self.add_role().await;
        }
        let index = generator.number(0..ROLES);
        let role = self.roles[index].clone();
        let request = if role.is_revoked { role.deletion() } else { self.revocation(&role) };
        let is_deletion = request == role.deletion();
        self.roles[index].is_revoked = true;
        if !self.send(auth(request)).await {
            return false;
        }
        if is_deletion {
            self.roles.remove(index);
        }
        if !role.is_revoked {
            self.probe(role).await;
        }
        true
    }

    /// The ways in which a user can lose a permission take turns: a run has too few revocations to leave them to chance.
    fn revocation(&mut self, revoked: &Role) -> AuthRequest {
        let Role { name: role, user, permission, .. } = revoked.clone();
        self.revocations += 1;
        match self.revocations % 4 {
            1 => AuthRequest::RoleRevokePermission { role, key: permission.key, range_end: permission.range_end },
            2 => AuthRequest::UserRevokeRole { user, role },
            // A grant on the same range replaces the access.
            3 => {
                let access = if permission.access == Access::Write { Access::Read } else { Access::Write };
                AuthRequest::RoleGrantPermission { role, permission: Permission { access, ..permission } }
            }
            _ => revoked.deletion(),
        }
    }

    /// Reads and deletes as the user of a role, before the next change rebuilds a stale cache. An alarm would stop a put.
    async fn probe(&mut self, Role { user, permission, .. }: Role) {
        let client = match self.probes.entry(user) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let mut client = self.client.fork();
                if !client.authenticate_as(new.key()).await {
                    return client.close().await;
                }
                new.insert(client)
            }
        };
        let read = Request::Range(Range { range_end: permission.range_end, ..get(permission.key.clone()) });
        if let CallOutcome::Unknown { .. } = client.call(Purpose::Admin, &[], read).await {
            return client.rotate();
        }
        client.call(Purpose::Admin, &[], Request::Delete(delete(get(permission.key)))).await;
    }

    async fn add_role(&mut self) -> bool {
        let mut generator = Generator::new(&mut self.random);
        let Range { key, range_end, .. } = self.shared.range(&mut generator);
        let range_end = if generator.percent(5) { [0].into() } else { range_end };
        let access = generator.one_of(&[Access::Read, Access::Write, Access::ReadWrite], Access::Read);
        let permission = Permission { access, key, range_end };
        let user = generator.one_of(&USERS, "").to_owned();
        let name = format!("role{}", self.changes);
        let mut grants = [
            AuthRequest::RoleGrantPermission { role: name.clone(), permission: permission.clone() },
            AuthRequest::UserGrantRole { user: user.clone(), role: name.clone() },
        ];
        // Either of them may be the one that takes effect.
        if generator.percent(50) {
            grants.reverse();
        }
        self.roles.push_back(Role { name: name.clone(), user, permission, is_revoked: false });
        self.send_all([AuthRequest::RoleAdd { role: name }].into_iter().chain(grants).map(auth)).await
    }

    /// Sends requests up to the first without a definite response. Returns whether each had one.
    async fn send_all(&mut self, requests: impl IntoIterator<Item = Request>) -> bool {
        for request in requests {
            if !self.send(request).await {
                return false;
            }
        }
        true
    }

    /// Raises or disarms the alarm, and tries its effect.
    async fn switch_alarm(&mut self, is_raised: bool) -> bool {
        let has_response = self.send(alarm(if is_raised { AlarmAction::Raise } else { AlarmAction::Disarm }, ALARM_ID)).await;
        self.may_be_alarmed = is_raised || !has_response;
        let written = put(self.shared.key(&mut Generator::new(&mut self.random)), self.values.fresh());
        self.client.call(Purpose::Admin, &[], Request::Put(written)).await;
        has_response && self.send(alarm(AlarmAction::List, 0)).await
    }

    /// Returns whether there was a definite response. Without one, the next request goes to another member.
    async fn send(&mut self, request: Request) -> bool {
        let outcome = self.client.call(Purpose::Admin, &[], request).await;
        let has_response = match &outcome {
            CallOutcome::Ok(_) => true,
            // Such as a role that an earlier request has deleted.
            CallOutcome::Refused { .. } => outcome.cause() == Some(Cause::AuthStateDiffers),
            CallOutcome::Unknown { .. } => false,
        };
        if !has_response {
            self.client.rotate();
        }
        has_response
    }
}

impl Worker for Administrator {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            if !self.is_changing() && self.is_alarm_due() == self.may_be_alarmed {
                tokio::time::sleep(PAUSE).await;
                return true;
            }
            let sent = self.client.sink().now();
            let responded = self.change().await;
            close_operation(&self.client, Purpose::Admin, due, sent, responded).await;
            tokio::time::sleep(PAUSE).await;
            responded
        })
    }

    /// The run ends with writes, which an alarm would prevent.
    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            let began = Instant::now();
            while self.shared.raises_alarms && !self.send(alarm(AlarmAction::Disarm, ALARM_ID)).await && began.elapsed() < DISARMING_MAX {
                tokio::time::sleep(PAUSE).await;
            }
            for client in self.probes.into_values().chain([self.client]) {
                client.close().await;
            }
        })
    }
}
