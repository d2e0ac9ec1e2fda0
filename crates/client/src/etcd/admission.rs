//! Reads each member's own users, roles and alarms.
//!
//! etcd sends these requests through Raft, and the member that was asked responds from its own store when it applies them. So members
//! can only differ if one of them is damaged, or if something was changed between the requests.

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, PermissionType};
use itertools::Itertools as _;
use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_history::MemberIndex;
use ticketcd_history::audit::{Admission, Admissions, Occasion};
use ticketcd_history::auth::{Access, Permission};
use ticketcd_history::event::Event;
use ticketcd_history::maintenance::Alarm;

use super::services::recorded_alarm;
use super::{Client, ClientError, ask_all, cluster_version};
use crate::record::Sink;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A difference counts only if this many readings in a row show it. With just two, an alarm that is switched on and off could cause the
/// same difference twice.
const READINGS: usize = 3;

/// Each user's roles and each role's permissions cost an fsync, so only this many of each are read. The auth revision covers the rest.
const DETAILED_MAX: usize = 100;

/// Records what the chosen members have. `clients` are in the order of the members. Nothing is recorded if something keeps changing.
pub async fn record_admissions(occasion: Occasion, clients: &[Client], is_chosen: impl Fn(MemberIndex) -> bool, sink: &Sink) {
    let read_all = || async {
        let readings = ask_all(clients, |member, client| {
            let is_chosen = is_chosen(member);
            async move { if is_chosen { read(&client).await.ok().flatten() } else { None } }
        });
        readings.await.into_iter().filter_map(|(member, admission)| Some((member, admission?))).collect()
    };
    let members = once_steady(read_all).await;
    if !members.is_empty() {
        sink.record(Event::Admissions(Admissions { at: sink.now(), occasion, members })).await;
    }
}

type Readings = Vec<(MemberIndex, Admission)>;

async fn once_steady<Reading: Future<Output = Readings>>(read_all: impl Fn() -> Reading) -> Readings {
    let mut differing = Vec::new();
    for _ in 0..READINGS {
        let readings = read_all().await;
        if readings.iter().map(|(_, admission)| admission).all_equal() {
            return readings;
        }
        differing.push(readings);
    }
    differing.into_iter().all_equal_value().unwrap_or_default()
}

/// `None` if the member has no leader, because then every request would wait for its timeout.
async fn read(client: &Client) -> Result<Option<Admission>, ClientError> {
    if client.status(TIMEOUT).await?.leader_id == 0 {
        return Ok(None);
    }
    let auth_revision = if knows_auth_status(client).await { Some(client.auth_revision(TIMEOUT).await?) } else { None };
    Ok(Some(Admission { auth_revision, users: users(client).await?, roles: roles(client).await?, alarms: alarms(client).await? }))
}

/// Whether every member runs etcd 3.5 or later, according to the cluster version. `AuthStatus` goes through Raft, and a member that runs
/// 3.4 panics when it applies the request.
async fn knows_auth_status(client: &Client) -> bool {
    let versions = cluster_version::read(client.endpoint(), client.security(), TIMEOUT).await;
    versions.and_then(|versions| ReleaseLine::of_version(&versions.cluster)).is_some_and(|line| line >= ReleaseLine { major: 3, minor: 5 })
}

async fn users(client: &Client) -> Result<Vec<(String, Vec<String>)>, ClientError> {
    let listed = client.ask(TIMEOUT, |etcd| async { etcd.auth_client().user_list().await }).await?;
    let mut users = listed.users().iter().sorted().map(|user| (user.clone(), Vec::new())).collect_vec();
    for (user, roles) in users.iter_mut().take(DETAILED_MAX) {
        let found = client.ask(TIMEOUT, |etcd| async { etcd.auth_client().user_get(user.as_str()).await }).await?;
        roles.extend(found.roles().iter().sorted().cloned());
    }
    Ok(users)
}

async fn roles(client: &Client) -> Result<Vec<(String, Vec<Permission>)>, ClientError> {
    let listed = client.ask(TIMEOUT, |etcd| async { etcd.auth_client().role_list().await }).await?;
    let mut roles = listed.roles().iter().sorted().map(|role| (role.clone(), Vec::new())).collect_vec();
    // The role `root` may do everything. Since 3.6 etcd lists a permission for that, and before then it listed none.
    for (role, permissions) in roles.iter_mut().filter(|(role, _)| role != "root").take(DETAILED_MAX) {
        let found = client.ask(TIMEOUT, |etcd| async { etcd.auth_client().role_get(role.as_str()).await }).await?;
        let mut granted = found.permissions();
        granted.sort_by(|one, other| (one.key(), one.range_end()).cmp(&(other.key(), other.range_end())));
        permissions.extend(granted.iter().map(recorded_permission));
    }
    Ok(roles)
}

fn recorded_permission(granted: &etcd_client::Permission) -> Permission {
    let access = match PermissionType::try_from(granted.get_type()) {
        Ok(PermissionType::Read) => Access::Read,
        Ok(PermissionType::Write) => Access::Write,
        _ => Access::ReadWrite,
    };
    Permission { access, key: granted.key().to_vec().into(), range_end: granted.range_end().to_vec().into() }
}

async fn alarms(client: &Client) -> Result<Vec<Alarm>, ClientError> {
    let list = async |etcd: &etcd_client::Client| etcd.maintenance_client().alarm(AlarmAction::Get, AlarmType::None, None).await;
    let listed = client.ask(TIMEOUT, list).await?;
    Ok(listed.alarms().iter().map(recorded_alarm).sorted_by_key(|alarm| (alarm.member_id, alarm.kind as u8)).collect())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// The auth revisions that are reported after readings with these revisions of two members.
    async fn reported(rounds: &[[u64; 2]]) -> Vec<u64> {
        let rounds = RefCell::new(rounds.iter());
        let at = |revision| (MemberIndex(0), Admission { auth_revision: Some(revision), ..Admission::default() });
        let read_all = || async { rounds.borrow_mut().next().expect("one reading too many").map(at).to_vec() };
        once_steady(read_all).await.into_iter().filter_map(|(_, admission)| admission.auth_revision).collect()
    }

    #[tokio::test]
    async fn only_a_difference_that_stays_the_same_is_reported() {
        assert_eq!(reported(&[[4, 4]]).await, [4, 4]);
        assert_eq!(reported(&[[4, 5], [5, 5]]).await, [5, 5]);
        assert_eq!(reported(&[[4, 5], [4, 5], [4, 5]]).await, [4, 5]);
        assert!(reported(&[[4, 5], [6, 7], [8, 9]]).await.is_empty());
    }
}
