//! Each kind of change to a member's stored state, made so that it is the last one in the member's database.
//!
//! Every kind has its own code to store itself and the index of its Raft entry. If that code forgets something, the next write usually
//! makes up for it. So only a crash in between shows that a change is lost, or that it is applied twice.

use std::time::{Duration, Instant};

use itertools::Itertools as _;
use ticketcd_client::etcd::Client;
use ticketcd_client::etcd::probe::{add_absent_learner, add_and_remove_learner, readdress_absent_learner};
use ticketcd_history::Revision;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::auth::{Access, AuthRequest, Permission};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::maintenance::{Alarm, AlarmAction, AlarmKind, AlarmRequest, MaintenanceRequest};
use ticketcd_history::request::{Put, Range, Request, Txn, TxnOp, delete, get};
use tokio::time::sleep;

use super::operation::{Execution, START_TIMEOUT};

/// How often a change is made before its crash is given up, because a write of the load came after it each time.
const ATTEMPTS: u32 = 8;
/// A request that fails may have waited for its timeout, so only this many attempts may end like that.
const FAILURES_MAX: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Long enough that a lease which wrongly survives its revocation is still there in the audit.
const LEASE_TTL_SECONDS: i64 = 3_600;
/// No member has this id, so the alarm can't be mistaken for a real one. The `auth` workload uses id 1 for its own alarm.
const ALARM_MEMBER_ID: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Change {
    Put,
    Txn,
    Delete,
    Compact,
    LeaseGrant,
    LeaseAttach,
    LeaseDetach,
    LeaseRevoke,
    RoleAdd,
    RoleGrantPermission,
    UserAdd,
    UserGrantRole,
    UserChangePassword,
    RoleRevokePermission,
    UserRevokeRole,
    RoleDelete,
    UserDelete,
    AlarmRaise,
    AlarmDisarm,
    MemberAdd,
    MemberUpdate,
    MemberRemove,
}

/// Each change needs those before it in its series, and a whole series leaves nothing behind.
const SERIES: [&[Change]; 6] = {
    use Change::{
        AlarmDisarm, AlarmRaise, Compact, Delete, LeaseAttach, LeaseDetach, LeaseGrant, LeaseRevoke, MemberAdd, MemberRemove, MemberUpdate,
        Put, RoleAdd, RoleDelete, RoleGrantPermission, RoleRevokePermission, Txn, UserAdd, UserChangePassword, UserDelete, UserGrantRole,
        UserRevokeRole,
    };
    [
        &[Put, Txn, Delete, Compact],
        &[LeaseGrant, LeaseAttach, LeaseRevoke],
        &[LeaseGrant, LeaseAttach, LeaseDetach, LeaseRevoke, Put, Delete],
        &[
            RoleAdd,
            RoleGrantPermission,
            UserAdd,
            UserGrantRole,
            UserChangePassword,
            RoleRevokePermission,
            UserRevokeRole,
            RoleDelete,
            UserDelete,
        ],
        &[AlarmRaise, AlarmDisarm],
        &[MemberAdd, MemberUpdate, MemberRemove],
    ]
};

impl Change {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        SERIES.into_iter().flatten().copied().unique()
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Put => "a put",
            Self::Txn => "a transaction",
            Self::Delete => "a deletion",
            Self::Compact => "a compaction",
            Self::LeaseGrant => "a LeaseGrant",
            Self::LeaseAttach => "a put with a lease",
            Self::LeaseDetach => "a put that detaches a lease",
            Self::LeaseRevoke => "a LeaseRevoke",
            Self::RoleAdd => "a RoleAdd",
            Self::RoleGrantPermission => "a RoleGrantPermission",
            Self::UserAdd => "a UserAdd",
            Self::UserGrantRole => "a UserGrantRole",
            Self::UserChangePassword => "a UserChangePassword",
            Self::RoleRevokePermission => "a RoleRevokePermission",
            Self::UserRevokeRole => "a UserRevokeRole",
            Self::RoleDelete => "a RoleDelete",
            Self::UserDelete => "a UserDelete",
            Self::AlarmRaise => "the raising of an alarm",
            Self::AlarmDisarm => "the disarming of an alarm",
            Self::MemberAdd => "a MemberAdd",
            Self::MemberUpdate => "a MemberUpdate",
            Self::MemberRemove => "a MemberRemove",
        }
    }
}

/// A series of changes that has begun.
pub(super) struct Series {
    execution: Execution,
    /// The id of its lease, which also names its key, its user and its role.
    id: i64,
    remaining: &'static [Change],
}

/// Makes `change`, and has the member commit its database before any other write. Returns the unfinished series of that change.
pub(super) async fn make_last(change: Change, execution: &Execution) -> Option<Series> {
    let changes = SERIES.into_iter().find(|series| series.contains(&change))?;
    let mut failures = 0;
    for _ in 0..ATTEMPTS {
        let mut series = Series { execution: execution.clone(), id: execution.maintainer.sink.now().cast_signed(), remaining: changes };
        let changed_at = series.make_up_to(change).await;
        if changed_at.is_some() && series.commit().await == changed_at {
            return Some(series);
        }
        series.finish().await;
        failures += u32::from(changed_at.is_none());
        if failures == FAILURES_MAX {
            break;
        }
    }
    None
}

impl Series {
    /// Returns the revision that `last` left the key space at.
    async fn make_up_to(&mut self, last: Change) -> Option<Revision> {
        while let Some((&change, later)) = self.remaining.split_first() {
            let revision = self.make(change).await?;
            self.remaining = later;
            if change == last {
                return Some(revision);
            }
        }
        None
    }

    /// Waits for the member to apply what was changed, and has it commit its database. Returns its revision at that moment.
    async fn commit(&self) -> Option<Revision> {
        let client = self.execution.client(self.execution.member);
        self.read(client).await?;
        // `Hash` begins with a commit, and adds no entry to the log.
        match client.call(&Request::Maintenance(MaintenanceRequest::Hash), self.execution.timeout()).await {
            CallOutcome::Ok(response) => Some(response.revision),
            _ => None,
        }
    }

    /// Compares the restarted member with another. The hashes come after the rest of the series, because a lost change to a lease only
    /// shows in what then happens to its key.
    pub(super) async fn audit_and_finish(self) -> Option<FaultEffect> {
        let execution = self.execution.clone();
        // `/health` would fail while the alarm is raised.
        if !self.retry(|| self.read(execution.client(execution.member))).await {
            self.finish().await;
            return None;
        }
        let has_admissions = execution.record_admissions().await;
        let has_responded = self.read_compacted_revision().await;
        self.finish().await;
        execution.compare_hashes(has_admissions && has_responded).await
    }

    /// The check `compaction` reports the member if it serves this read. Its hash could not show a forgotten compaction, because that only
    /// makes hashes incomparable. Returns false if the read had no clear outcome.
    async fn read_compacted_revision(&self) -> bool {
        let Self { execution, .. } = self;
        let revision @ 1.. = execution.maintainer.collected.compacted() - 1 else { return true };
        let outcome = execution.outcome_of(execution.member, Request::Range(Range { revision, ..get(execution.key("")) })).await;
        matches!(outcome, CallOutcome::Ok(_)) || outcome.api_error() == Some(ApiError::Compacted)
    }

    /// Makes the remaining changes. It insists on those without which the cluster would stay blocked or keep a learner.
    pub(super) async fn finish(self) {
        for &change in self.remaining {
            match change {
                Change::AlarmDisarm | Change::MemberRemove => drop(self.retry(|| self.make(change)).await),
                _ => drop(self.make(change).await),
            }
        }
    }

    /// Returns the revision of the key space directly after the change, or one from before a change that leaves it alone.
    async fn make(&self, change: Change) -> Option<Revision> {
        let (execution, id) = (&self.execution, self.id);
        let client = execution.client(execution.other);
        let put = execution.unique_put(&format!("-{id}"));
        let (key, name) = (put.key.clone(), || format!("crash-points-{id}"));
        let auth = |request| Request::Auth(Box::new(request));
        let alarm = |action| {
            let alarm = Alarm { member_id: ALARM_MEMBER_ID, kind: AlarmKind::NoSpace };
            Request::Maintenance(MaintenanceRequest::Alarm(AlarmRequest { action, alarm }))
        };
        let request = match change {
            Change::Put | Change::LeaseDetach => Request::Put(put),
            Change::Txn => Request::Txn(Txn { success: vec![TxnOp::Put(put)], ..Txn::default() }),
            Change::Delete => Request::Delete(delete(get(key))),
            Change::LeaseGrant => Request::LeaseGrant { id, ttl: LEASE_TTL_SECONDS },
            Change::LeaseAttach => Request::Put(Put { lease: id, ..put }),
            Change::LeaseRevoke => Request::LeaseRevoke { id },
            Change::RoleAdd => auth(AuthRequest::RoleAdd { role: name() }),
            Change::RoleGrantPermission => {
                let permission = Permission { access: Access::Read, key, ..Permission::default() };
                auth(AuthRequest::RoleGrantPermission { role: name(), permission })
            }
            Change::UserAdd => auth(AuthRequest::UserAdd { user: name(), no_password: false }),
            Change::UserGrantRole => auth(AuthRequest::UserGrantRole { user: name(), role: name() }),
            Change::UserChangePassword => auth(AuthRequest::UserChangePassword { user: name() }),
            Change::RoleRevokePermission => auth(AuthRequest::RoleRevokePermission { role: name(), key, range_end: "".into() }),
            Change::UserRevokeRole => auth(AuthRequest::UserRevokeRole { user: name(), role: name() }),
            Change::RoleDelete => auth(AuthRequest::RoleDelete { role: name() }),
            Change::UserDelete => auth(AuthRequest::UserDelete { user: name() }),
            Change::AlarmRaise => alarm(AlarmAction::Raise),
            Change::AlarmDisarm => {
                // The check of alarms needs evidence that this one was raised, and the load may have sent no put meanwhile.
                execution.call(execution.other, alarm(AlarmAction::List)).await?;
                alarm(AlarmAction::Disarm)
            }
            Change::Compact => {
                let before = self.read(client).await?;
                return execution.maintainer.compact_at(before).await.failures.is_empty().then_some(before);
            }
            Change::MemberAdd => {
                let before = self.read(client).await?;
                return add_absent_learner(client, self.execution.timeout()).await.ok().map(|_| before);
            }
            Change::MemberUpdate => {
                let before = self.read(client).await?;
                return readdress_absent_learner(client, self.execution.timeout()).await.ok().map(|()| before);
            }
            Change::MemberRemove => {
                let before = self.read(client).await?;
                // It takes over the learner that is there.
                return add_and_remove_learner(client, self.execution.timeout()).await.ok().map(|()| before);
            }
        };
        execution.call(execution.other, request).await
    }

    /// Reads linearizably, and returns the revision.
    async fn read(&self, client: &Client) -> Option<Revision> {
        Some(client.range(&get(self.execution.key("")), self.execution.timeout()).await.ok()?.revision)
    }

    /// Returns whether an attempt succeeded within the time that a member may need to start.
    async fn retry<Attempt: Future<Output = Option<Revision>>>(&self, attempt: impl Fn() -> Attempt) -> bool {
        let began = Instant::now();
        while attempt().await.is_none() {
            if began.elapsed() > self.execution.executor.stretched(START_TIMEOUT) {
                return false;
            }
            sleep(RETRY_PAUSE).await;
        }
        true
    }
}
