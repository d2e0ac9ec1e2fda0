//! The worker that changes users, roles and alarms.
//!
//! Each role is used once and then deleted. If a change to a role gets no response, the permission is therefore in doubt only until the
//! role's deletion.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::ops;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::generator::Generator;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::auth::{Access, AuthRequest, Permission};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::error_table::Cause;
use ticketcd_history::maintenance::{Alarm, AlarmAction, AlarmKind, AlarmRequest, MaintenanceRequest};
use ticketcd_history::request::{Range, Request, delete, get, put};

use super::{AuthWorkload, PUBLIC_ROLE, TRANSIENT_USER, USERS, auth_request, requests_to_add_user};
use crate::worker::{OPEN_END, Pending, Values, Worker, call_etcd, record_operation_end};

/// How many of the administrator's roles exist at the same time.
const ROLES_MAX: usize = 8;
/// Each change makes the requests in flight fail with an old auth revision, so their clients need time to authenticate again.
const PAUSE_BETWEEN_CHANGES: Duration = Duration::from_millis(30);
/// The administrator makes changes only in the first part of each cycle. Every change rebuilds a member's permission cache, so a cache
/// that is wrong after a snapshot or a restart can only be noticed during the quiet rest of the cycle.
pub(super) const CYCLE: Duration = Duration::from_millis(4_500);
const CHANGING_PART_OF_CYCLE: Duration = Duration::from_secs(2);
/// When the alarm is active, in milliseconds within each pair of cycles. A member that is down during the changes of the first cycle
/// does not see the alarm being raised, and a member that is down during the second cycle's changes does not see it being disarmed.
const ALARM_PERIODS_MS: [ops::Range<u128>; 2] = [1_200..3_500, 4_500..5_500];
/// Once in this many changes, a user is deleted. The next change adds it again.
const CHANGES_PER_USER_DELETION: u64 = 19;
/// Once in this many changes, a user's password is set. The password stays the same, but the user's tokens become invalid.
const CHANGES_PER_PASSWORD_RESET: u64 = 11;
/// The alarm is raised for an id that no member has, which distinguishes it from a real alarm.
const ALARM_MEMBER_ID: u64 = 1;
/// How long the administrator tries to disarm the alarm at the end. This is long enough for every fault to be healed.
const DISARM_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Administrator {
    shared: Arc<AuthWorkload>,
    client: RecordingClient,
    rng: ChaCha8Rng,
    values: Values,
    /// The roles that may exist, oldest first.
    roles: VecDeque<Role>,
    /// An authenticated client for each user, which tries to use a permission right after the user has lost it.
    probe_clients: FxHashMap<String, RecordingClient>,
    began: Instant,
    change_count: u64,
    revocation_count: u64,
    /// True from an attempt to raise the alarm until etcd confirms that it is disarmed.
    alarm_may_be_active: bool,
    /// True from an attempt to delete the transient user until etcd confirms that it exists again.
    user_may_be_deleted: bool,
}

/// A role that gives one permission to one user.
#[derive(Clone)]
struct Role {
    name: String,
    user: String,
    permission: Permission,
    /// Whether the user has lost the permission. The role is kept for a while after that, so that a stale cache has time to show.
    is_revoked: bool,
}

impl Role {
    fn delete_request(&self) -> AuthRequest {
        AuthRequest::RoleDelete { role: self.name.clone() }
    }
}

/// Builds a request that raises, disarms or lists the NOSPACE alarm.
pub(super) fn no_space_alarm_request(action: AlarmAction, member_id: u64) -> Request {
    Request::Maintenance(MaintenanceRequest::Alarm(AlarmRequest { action, alarm: Alarm { member_id, kind: AlarmKind::NoSpace } }))
}

impl Administrator {
    pub(super) fn new(shared: Arc<AuthWorkload>, client: RecordingClient, rng: ChaCha8Rng, values: Values) -> Self {
        Self {
            shared,
            client,
            rng,
            values,
            roles: VecDeque::new(),
            probe_clients: FxHashMap::default(),
            began: Instant::now(),
            change_count: 0,
            revocation_count: 0,
            alarm_may_be_active: false,
            user_may_be_deleted: false,
        }
    }

    /// How far the schedule has advanced, in the milliseconds of a cycle of the default length.
    fn schedule_ms(&self) -> u128 {
        self.began.elapsed().as_nanos() * CYCLE.as_millis() / self.shared.cycle.as_nanos().max(1)
    }

    /// Whether users and roles should be changed now: during the first part of each cycle, and after it until a deleted user is back.
    fn should_change_permissions(&self) -> bool {
        self.schedule_ms() % CYCLE.as_millis() < CHANGING_PART_OF_CYCLE.as_millis() || self.user_may_be_deleted
    }

    /// Whether the schedule, which repeats every two cycles, says that the NOSPACE alarm should be active now.
    fn should_alarm_be_active(&self) -> bool {
        let now_ms = self.schedule_ms() % (2 * CYCLE.as_millis());
        self.shared.raises_alarms && ALARM_PERIODS_MS.iter().any(|period| period.contains(&now_ms))
    }

    /// Makes the first of these changes that is due: switching the alarm, restoring or deleting the transient user, resetting a
    /// password, adding a role, or revoking or deleting a role. Returns whether etcd gave a definite response.
    async fn make_next_change(&mut self) -> bool {
        let should_be_active = self.should_alarm_be_active();
        if should_be_active != self.alarm_may_be_active {
            return self.switch_alarm(should_be_active).await;
        }
        self.change_count += 1;
        if self.user_may_be_deleted {
            let is_restored = self.send_all(requests_to_add_user(TRANSIENT_USER, PUBLIC_ROLE)).await;
            self.user_may_be_deleted = !is_restored;
            is_restored
        } else if self.change_count.is_multiple_of(CHANGES_PER_USER_DELETION) {
            self.user_may_be_deleted = true;
            self.send(auth_request(AuthRequest::UserDelete { user: TRANSIENT_USER.to_owned() })).await
        } else if self.change_count.is_multiple_of(CHANGES_PER_PASSWORD_RESET) {
            let user = Generator::new(&mut self.rng).pick(&USERS).to_owned();
            self.send(auth_request(AuthRequest::UserChangePassword { user })).await
        } else if self.roles.len() < ROLES_MAX {
            self.add_random_role().await
        } else {
            self.revoke_or_delete_random_role().await
        }
    }

    /// The operation of the quiet part of a cycle. It changes nothing, but every turn counts towards the load, so it must send something.
    async fn read_a_key(&mut self) -> bool {
        let key = self.shared.random_area_key(&mut Generator::new(&mut self.rng));
        self.send(Request::Range(get(key))).await
    }

    /// Picks a role. If its user still has the permission, takes the permission away and then tries to use it. Otherwise deletes the role.
    /// Returns whether etcd gave a definite response.
    async fn revoke_or_delete_random_role(&mut self) -> bool {
        let index = Generator::new(&mut self.rng).number(0..ROLES_MAX);
        let role = self.roles[index].clone();
        let request = if role.is_revoked { role.delete_request() } else { self.next_revocation_request(&role) };
        let is_deletion = request == role.delete_request();
        self.roles[index].is_revoked = true;
        if !self.send(auth_request(request)).await {
            return false;
        }
        if is_deletion {
            self.roles.remove(index);
        }
        if !role.is_revoked {
            self.try_revoked_permission(role).await;
        }
        true
    }

    /// Builds a request that takes the role's permission away from its user. The four ways to do so are used in turn, because a run has
    /// too few revocations to cover them all by chance.
    fn next_revocation_request(&mut self, revoked: &Role) -> AuthRequest {
        let Role { name: role, user, permission, .. } = revoked.clone();
        self.revocation_count += 1;
        match self.revocation_count % 4 {
            1 => AuthRequest::RoleRevokePermission { role, key: permission.key, range_end: permission.range_end },
            2 => AuthRequest::UserRevokeRole { user, role },
            // Granting a different kind of access on the same range replaces the old access.
            3 => {
                let access = if permission.access == Access::Write { Access::Read } else { Access::Write };
                AuthRequest::RoleGrantPermission { role, permission: Permission { access, ..permission } }
            }
            _ => revoked.delete_request(),
        }
    }

    /// Reads and deletes as the user who has just lost this role's permission, before the next change can rebuild a stale permission
    /// cache. Write access is tested with a delete, because the NOSPACE alarm would block a put.
    async fn try_revoked_permission(&mut self, Role { user, permission, .. }: Role) {
        let client = match self.probe_clients.entry(user) {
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
        if let CallOutcome::Unknown { .. } = call_etcd(client, Purpose::Admin, read).await {
            // The member may be down, so use the next member next time.
            return client.rotate();
        }
        call_etcd(client, Purpose::Admin, Request::Delete(delete(get(permission.key)))).await;
    }

    /// Adds a role with one random permission, and grants it to a random user. Returns whether etcd gave a definite response to each step.
    async fn add_random_role(&mut self) -> bool {
        let mut random = Generator::new(&mut self.rng);
        let Range { key, range_end, .. } = self.shared.random_area_range(&mut random);
        let range_end = if random.percent(5) { OPEN_END.into() } else { range_end };
        let access = random.pick(&[Access::Read, Access::Write, Access::ReadWrite]);
        let permission = Permission { access, key, range_end };
        let user = random.pick(&USERS).to_owned();
        let name = format!("role{}", self.change_count);
        let mut grants = [
            AuthRequest::RoleGrantPermission { role: name.clone(), permission: permission.clone() },
            AuthRequest::UserGrantRole { user: user.clone(), role: name.clone() },
        ];
        // The user gains the permission with the second grant, so both orders are tested.
        if random.percent(50) {
            grants.reverse();
        }
        self.roles.push_back(Role { name: name.clone(), user, permission, is_revoked: false });
        self.send_all([AuthRequest::RoleAdd { role: name }].into_iter().chain(grants).map(auth_request)).await
    }

    /// Sends requests in order, and stops at the first that gets no definite response. Returns whether they all got one.
    async fn send_all(&mut self, requests: impl IntoIterator<Item = Request>) -> bool {
        for request in requests {
            if !self.send(request).await {
                return false;
            }
        }
        true
    }

    /// Raises or disarms the NOSPACE alarm. It then sends a put and lists the alarms, so that the checks can see whether the switch took
    /// effect. Returns whether the switch and the list got definite responses.
    async fn switch_alarm(&mut self, raise: bool) -> bool {
        let action = if raise { AlarmAction::Raise } else { AlarmAction::Disarm };
        let responded = self.send(no_space_alarm_request(action, ALARM_MEMBER_ID)).await;
        self.alarm_may_be_active = raise || !responded;
        let trial_put = put(self.shared.random_area_key(&mut Generator::new(&mut self.rng)), self.values.next_unique());
        call_etcd(&mut self.client, Purpose::Admin, Request::Put(trial_put)).await;
        // Member id 0 stands for all members.
        responded && self.send(no_space_alarm_request(AlarmAction::List, 0)).await
    }

    /// Sends a request as root, and returns whether etcd gave a definite response. If not, the next request goes to another member.
    async fn send(&mut self, request: Request) -> bool {
        let outcome = call_etcd(&mut self.client, Purpose::Admin, request).await;
        let responded = match &outcome {
            CallOutcome::Ok(_) => true,
            // An error such as "role not found" is definite: an earlier request whose response was lost has already made the change.
            CallOutcome::Refused { .. } => outcome.cause() == Some(Cause::AuthStateDiffers),
            CallOutcome::Unknown { .. } => false,
        };
        if !responded {
            self.client.rotate();
        }
        responded
    }
}

impl Worker for Administrator {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    /// Makes and records one change, and then pauses. If no change is due, it only pauses and reports success.
    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            let is_change_due = self.should_change_permissions() || self.should_alarm_be_active() != self.alarm_may_be_active;
            let sent = self.client.sink().now();
            let responded = if is_change_due { self.make_next_change().await } else { self.read_a_key().await };
            record_operation_end(&self.client, Purpose::Admin, due, sent, responded).await;
            tokio::time::sleep(PAUSE_BETWEEN_CHANGES).await;
            responded
        })
    }

    /// Disarms the alarm, with retries, because it would block the writes at the end of the run. Then closes all of this worker's clients.
    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            let began = Instant::now();
            while self.shared.raises_alarms
                && !self.send(no_space_alarm_request(AlarmAction::Disarm, ALARM_MEMBER_ID)).await
                && began.elapsed() < DISARM_TIMEOUT
            {
                tokio::time::sleep(PAUSE_BETWEEN_CHANGES).await;
            }
            for client in self.probe_clients.into_values().chain([self.client]) {
                client.close().await;
            }
        })
    }
}
