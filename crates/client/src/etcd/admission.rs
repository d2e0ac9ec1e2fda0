//! Reads each member's own users, roles, alarms and member list.
//!
//! etcd sends these requests through Raft, and the member that was asked responds from its own store when it applies them. So members
//! can only differ if one of them is damaged, or if something was changed between the requests.

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, PermissionType};
use itertools::Itertools as _;
use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_history::MemberIndex;
use ticketcd_history::audit::{Admission, Admissions, Occasion, Peer};
use ticketcd_history::auth::{Access, Permission};
use ticketcd_history::event::Event;
use ticketcd_history::maintenance::Alarm;
use tokio::time::{Instant, sleep};

use super::services::recorded_alarm;
use super::{Client, ClientError, ListedMember, ask_all, cluster_version};
use crate::record::Sink;

const TIMEOUT: Duration = Duration::from_secs(10);
const FAILURES_MAX: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A difference counts only if this many readings in a row show it. With just two, an alarm that is switched on and off could cause the
/// same difference twice.
const READINGS: usize = 3;

/// Each user's roles and each role's permissions cost an fsync, so only this many of each are read. The auth revision covers the rest.
const DETAILED_MAX: usize = 100;

/// Records what the chosen members have, and returns how many of them that is known for. `clients` are in the order of the members. All
/// members are left out if something keeps changing.
pub async fn record_admissions(occasion: Occasion, clients: &[Client], is_chosen: impl Fn(MemberIndex) -> bool, sink: &Sink) -> usize {
    let timeout = sink.stretched(TIMEOUT);
    let read_all = || async {
        let readings = ask_all(clients, |member, client| {
            let is_chosen = is_chosen(member);
            async move { if is_chosen { read_patiently(&client, timeout).await } else { None } }
        });
        readings.await.into_iter().filter_map(|(member, admission)| Some((member, admission?))).collect()
    };
    let members = once_steady(read_all).await;
    let known = members.len();
    sink.record(Event::Admissions(Admissions { at: sink.now(), occasion, members })).await;
    known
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

/// Outlasts an election, but soon gives up on a member that is down.
async fn read_patiently(client: &Client, timeout: Duration) -> Option<Admission> {
    let (began, mut failures) = (Instant::now(), 0);
    while failures < FAILURES_MAX {
        match read(client, timeout).await {
            Ok(Some(admission)) => return Some(admission),
            Ok(None) if began.elapsed() < timeout => {}
            Ok(None) | Err(_) => failures += 1,
        }
        sleep(RETRY_PAUSE).await;
    }
    None
}

/// `None` if the member has no leader, because then every request would wait for its timeout.
async fn read(client: &Client, timeout: Duration) -> Result<Option<Admission>, ClientError> {
    if client.status(timeout).await?.leader_id == 0 {
        return Ok(None);
    }
    let auth_revision = if knows_auth_status(client, timeout).await { Some(client.auth_revision(timeout).await?) } else { None };
    let (users, roles, alarms) = (users(client, timeout).await?, roles(client, timeout).await?, alarms(client, timeout).await?);
    // This request does not go through Raft. It comes last, when the others have shown that the member has caught up.
    let listed = client.member_list(timeout).await?.into_iter().sorted_by_key(|listed| listed.id);
    let peer =
        |listed: ListedMember| Peer { id: listed.id, is_learner: listed.is_learner, urls: listed.peer_urls.into_iter().sorted().collect() };
    Ok(Some(Admission { auth_revision, users, roles, alarms, peers: listed.map(peer).collect() }))
}

/// Whether every member runs etcd 3.5 or later, according to the cluster version. `AuthStatus` goes through Raft, and a member that runs
/// 3.4 panics when it applies the request.
async fn knows_auth_status(client: &Client, timeout: Duration) -> bool {
    let versions = cluster_version::read(client.endpoint(), client.security(), timeout).await;
    versions.and_then(|versions| ReleaseLine::of_version(&versions.cluster)).is_some_and(|line| line >= ReleaseLine { major: 3, minor: 5 })
}

async fn users(client: &Client, timeout: Duration) -> Result<Vec<(String, Vec<String>)>, ClientError> {
    let listed = client.ask(timeout, |etcd| async { etcd.auth_client().user_list().await }).await?;
    let mut users = listed.users().iter().sorted().map(|user| (user.clone(), Vec::new())).collect_vec();
    for (user, roles) in users.iter_mut().take(DETAILED_MAX) {
        let found = client.ask(timeout, |etcd| async { etcd.auth_client().user_get(user.as_str()).await }).await?;
        roles.extend(found.roles().iter().sorted().cloned());
    }
    Ok(users)
}

async fn roles(client: &Client, timeout: Duration) -> Result<Vec<(String, Vec<Permission>)>, ClientError> {
    let listed = client.ask(timeout, |etcd| async { etcd.auth_client().role_list().await }).await?;
    let mut roles = listed.roles().iter().sorted().map(|role| (role.clone(), Vec::new())).collect_vec();
    // The role `root` may do everything. Since 3.6 etcd lists a permission for that, and before then it listed none.
    for (role, permissions) in roles.iter_mut().filter(|(role, _)| role != "root").take(DETAILED_MAX) {
        let found = client.ask(timeout, |etcd| async { etcd.auth_client().role_get(role.as_str()).await }).await?;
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

async fn alarms(client: &Client, timeout: Duration) -> Result<Vec<Alarm>, ClientError> {
    let list = async |etcd: &etcd_client::Client| etcd.maintenance_client().alarm(AlarmAction::Get, AlarmType::None, None).await;
    let listed = client.ask(timeout, list).await?;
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
