//! The end of a run on an existing cluster: removes its keys and leases, and then looks at what is really left.

use std::time::Duration;

use ticketcd_client::etcd::Client;
use ticketcd_client::etcd::quota::size_lag;
use ticketcd_client::etcd::remains::{count_keys, count_leases};
use ticketcd_client::record::{Guest, Sink};
use ticketcd_client::space::Plan;
use ticketcd_history::MemberIndex;
use ticketcd_history::event::MemberStatus;
use ticketcd_history::impact::{Impact, Obstacle};
use ticketcd_load::workload::Leases;
use ticketcd_shop::dataset::{CleanUp, DatasetError, Survey};
use ticketcd_testbed::testbed::external::FoundMember;
use tokio_util::sync::CancellationToken;

use super::Guard;
use super::claim::Tenure;
use crate::run::context::target;
use crate::run::plan::VisitPart;
use crate::run::resources::Resources;

/// How long a member gets to say what is left.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Guard {
    /// Cleans up after the load has ended and everything is recorded. Leases are revoked even if the keys are to be kept.
    pub(in crate::run) async fn clean_up(&self, plan: VisitPart<'_>, resources: &Resources, clients: Vec<Client>, sink: &Sink) -> Impact {
        let held_back = self.counts().held_back;
        // The generator holds the record open, and keeps drivers alive.
        self.generator.lock().take();

        self.account.set_plan(Plan::Finish);
        let target = target(clients, self.account.unrecorded_sink(), CancellationToken::new());
        let mut clean_up = CleanUp::new(&self.keys, &target);
        let removes_keys = resources.prepared.removes_keys();
        let tenure = std::mem::take(&mut *self.tenure.lock());
        match tenure {
            Tenure::Held(mut claim) => {
                if !removes_keys && let Err(error) = claim.mark_end(&target).await {
                    tracing::debug!("the marker does not show the end of the run: {error}");
                }
                claim.release().await;
                clean_up.trust(&claim);
            }
            Tenure::Lost => return Impact { keys_left: Some(0), leases_left: Some(0), ..Impact::default() },
            Tenure::Uncertain => {}
        }
        let has_leases = self.load.leases != Leases::NONE && self.has_leases;
        let outcome = match (removes_keys, has_leases) {
            (true, _) => clean_up.remove_all(|_| {}).await,
            (false, true) => clean_up.revoke_leases(|_| {}).await,
            (false, false) => Ok(()),
        };
        let obstacle = match outcome {
            Ok(()) => (!removes_keys).then_some(Obstacle::Kept),
            // A compaction would not help a silent member. The error says what does.
            Err(DatasetError::NearQuota(member)) if !member.is_silent => Some(Obstacle::NearQuota),
            Err(error) => Some(Obstacle::Failed { error: error.to_string() }),
        };

        let clients = &target.clients;
        // A clean-up succeeds only after it has gone through all keys without finding one of the run.
        let keys_left = if obstacle.is_none() { Some(0) } else { self.count_own_keys(clients).await };
        let statuses = settled_statuses(clients).await;
        let (database_bytes_before, database_bytes_after) = telling_sizes(&self.database_sizes(&statuses));
        if self.account.fullest().is_some_and(|member| member.database_bytes >= member.quota.0) {
            tracing::warn!(
                "the database has reached its quota, so etcd rejects writes: compact, defragment, and run `etcdctl alarm disarm`"
            );
        }
        let settings = resources.site.cluster_for_user(&resources.prepared);
        let etcdctl = if plan.etcd.compatible.is_none() { settings.map(|settings| settings.etcdctl()) } else { None };
        let foreign_keys = clean_up.foreign_keys(etcdctl.as_deref());
        Impact {
            held_back,
            lease_limit: self.lease_limit.get().copied(),
            keys_removed: clean_up.removed.keys as u64,
            leases_revoked: clean_up.removed.leases as u64,
            keys_left,
            leases_left: if has_leases { count_leases(clients, self.keys.prefix(), TIMEOUT).await } else { Some(0) },
            obstacle,
            clean_command: settings.and_then(|settings| settings.clean_command(self.keys.prefix())),
            database_bytes_before,
            database_bytes_after,
            revision: statuses.iter().map(|status| status.revision).max().unwrap_or(0),
            etcdctl,
            unfinished_defragmentation: sink.guest().and_then(Guest::unfinished_defragmentation).map(MemberIndex::name),
            foreign_keys,
        }
    }

    /// Behind a gateway, any member may respond, so its status is compared with that of whichever responded before the run.
    fn database_sizes(&self, statuses: &[MemberStatus]) -> Vec<Sizes> {
        let sizes_of = |member: &FoundMember| {
            let status = statuses.iter().find(|status| status.member_id == member.id || member.gateway.is_some());
            (member.database_bytes, status.map(|status| status.database_bytes.unsigned_abs()).filter(|bytes| *bytes > 0))
        };
        self.members.iter().map(sizes_of).collect()
    }

    async fn count_own_keys(&self, clients: &[Client]) -> Option<u64> {
        let mut survey = Survey::default();
        if count_keys(clients, &self.keys, TIMEOUT).await? > 0 {
            survey.count(clients, &self.keys, TIMEOUT).await.ok()?;
        }
        Some(survey.own_keys)
    }
}

/// The bytes of a member's database before the run, and afterwards if it has reported them.
type Sizes = (u64, Option<u64>);

/// The sizes of the member that grew most. The largest file would hide that growth, because it may have had free pages. If no member is
/// known to have grown, these are the sizes of a member whose growth is unknown, or else of the largest.
fn telling_sizes(members: &[Sizes]) -> Sizes {
    let rank = |(before, after): &Sizes| (after.unwrap_or(0).saturating_sub(*before), after.is_none(), *after);
    members.iter().copied().max_by_key(rank).unwrap_or_default()
}

/// The status of each member that responds, once its size includes the last deletions.
async fn settled_statuses(clients: &[Client]) -> Vec<MemberStatus> {
    let read = async || {
        let mut statuses = Vec::new();
        for client in clients {
            statuses.extend(client.status(TIMEOUT).await);
        }
        statuses
    };
    let Some(lag) = read().await.iter().map(size_lag).max() else { return Vec::new() };
    tokio::time::sleep(lag).await;
    read().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_or_silent_member_hides_no_growth() {
        assert_eq!(telling_sizes(&[(90, Some(90)), (10, Some(40)), (10, None)]), (10, Some(40)));
        assert_eq!(telling_sizes(&[(90, Some(90)), (10, None)]), (10, None));
        assert_eq!(telling_sizes(&[(90, Some(90)), (10, Some(10))]), (90, Some(90)));
    }
}
