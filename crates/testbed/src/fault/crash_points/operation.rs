//! The operations that take several steps on disk: how to make a member carry out each one, and how to audit the member afterwards.

use std::iter::repeat_n;
use std::sync::Arc;
use std::time::{Duration, Instant};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_client::etcd::admission::record_admissions;
use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_client::etcd::probe::{ABSENT_LEARNER, add_and_remove_learner, no_op_write};
use ticketcd_client::etcd::watch::record_past_events;
use ticketcd_client::etcd::{CallError, Client, RecordingClient, member_at};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::audit::Occasion;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::fault::{ActionFailure, FaultEffect, ProcessOperation};
use ticketcd_history::request::{Compact, Put, Request, Txn, TxnOp, delete, get, put, scan};
use ticketcd_history::{Blob, MemberIndex, Revision};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::fault::FaultExecutor;
use crate::fault::membership::hand_over;
use crate::protocol::raftpb::physical_compaction;
use crate::release::Version;
use crate::testbed::local::disk::steps::{Action, Beginning, Role, Step, StepFilter};
use crate::testbed::{Cluster, Disk};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a restarted member may take to serve again before its audit is skipped. The fault then goes on waiting for its recovery.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a WAL segment is filled at most, as when the cluster has lost its quorum.
const FILLING_TIMEOUT: Duration = Duration::from_secs(30);
/// etcd commits its database every 100 ms, so the last steps of most operations come after its response.
const LAST_STEPS: Duration = Duration::from_millis(150);

/// Enough Raft entries for a snapshot, and for a member that misses them to need one, with the flags that the operations ask for.
const BATCHES_FOR_SNAPSHOT: usize = 3;
const ENTRIES_PER_BATCH: usize = 21;
const SNAPSHOT_ENTRIES_MAX: u64 = 20;
/// See etcd#22263.
const NO_SNAPSHOT_FILES_SINCE: Version = Version::new(3, 8, 0);
/// A WAL segment has 64 MB.
const FILLER_BYTES: usize = 1_000_000;
const FILLER_OVERHEAD_BYTES: usize = 512;
const FILLERS_MAX: u32 = 80;

/// How many writes, and how many syncs, belong to the first few batches.
const EARLY_COMPACTION_STEPS: usize = 12;
const EARLY_DEFRAGMENTATION_STEPS: usize = 5;

/// These keep a put and its deletion out of the same batch of a compaction, if the batches are small.
const PUTS_BEFORE_DELETION: u32 = 8;

/// An operation that takes several steps on a member's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DiskOperation {
    /// A member that was down installs the leader's snapshot. Set `--snapshot-count` and `--snapshot-catchup-entries` to 20 or less.
    InstallSnapshot,
    /// A member takes a snapshot of its own. Set `--snapshot-count` to 20 or less.
    TakeSnapshot,
    /// A member starts a new WAL segment. Each time, ticketcd first fills the old segment with 64 MB of entries.
    CutWal,
    /// A member compacts its history up to a deletion. A low `--compaction-batch-limit` gives the compaction more steps.
    Compact,
    /// A member defragments its database.
    Defragment,
    /// A member applies the addition and the removal of a learner. Without `--strict-reconfig-check=false`, each change waits for 5 s.
    ChangeMembership,
    /// A member applies each kind of change to keys, leases, users, roles, alarms and members, and crashes once that is in its database
    /// and before any other write. The load must leave gaps for that: about ten writes a second are fine.
    ChangeState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// One of the later batches, which much resemble the earlier ones. There may be hundreds.
    Last,
    Usual,
    /// A crash here leaves files of a kind that no other step leaves.
    First,
}

impl DiskOperation {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::InstallSnapshot => "a snapshot installation",
            Self::TakeSnapshot => "a snapshot",
            Self::CutWal => "a WAL cut",
            Self::Compact => "a compaction",
            Self::Defragment => "a defragmentation",
            Self::ChangeMembership => "a membership change",
            Self::ChangeState => "a series of changes",
        }
    }

    /// Whether the operation has taken all of its steps when etcd responds. Such an operation works in batches, so the number of its steps
    /// depends on the data.
    fn ends_with_response(self) -> bool {
        matches!(self, Self::Compact | Self::Defragment)
    }

    /// How soon a step gets its crash, in case the time does not suffice for all.
    pub(super) fn urgency(self, step: Step) -> Urgency {
        let early_steps = if self == Self::Compact { EARLY_COMPACTION_STEPS } else { EARLY_DEFRAGMENTATION_STEPS };
        match (self, step.action) {
            // The segment has outgrown its preallocated length, and the end of its last record is still in etcd's buffer.
            (Self::CutWal, Action::Truncate) if step.number == 1 && step.role == Role::Wal => Urgency::First,
            // The copy is complete, so it is the leftover that can do the most harm.
            (Self::Defragment, Action::Rename) => Urgency::First,
            // Between these writes, the WAL has only one of the snapshot and the commit index that depends on it.
            (Self::InstallSnapshot, Action::Write) if step.role == Role::Wal => Urgency::First,
            _ if step.number > early_steps => Urgency::Last,
            _ => Urgency::Usual,
        }
    }

    /// Why members with these flags cannot be crashed at the steps of this operation, as a sentence. `None` if they can.
    pub fn obstacle(self, cluster: &Cluster, release: Option<&Version>) -> Option<String> {
        let is_low = |flag| cluster.flag::<u64>(flag).is_some_and(|entries| entries <= SNAPSHOT_ENTRIES_MAX);
        let reason = match self {
            Self::TakeSnapshot if release.is_some_and(|release| release.line() >= NO_SNAPSHOT_FILES_SINCE.line()) => {
                "ticketcd recognises one by its .snap file, which etcd 3.8 no longer writes".to_owned()
            }
            Self::TakeSnapshot | Self::InstallSnapshot if !is_low("--snapshot-count") => {
                format!("--snapshot-count is above {SNAPSHOT_ENTRIES_MAX}")
            }
            Self::InstallSnapshot if !is_low("--snapshot-catchup-entries") => {
                format!("they need a --snapshot-catchup-entries of at most {SNAPSHOT_ENTRIES_MAX}, which etcd has from 3.5.14 on")
            }
            Self::CutWal if cluster.limits().request_bytes < FILLER_BYTES + FILLER_OVERHEAD_BYTES => {
                "--max-request-bytes does not allow requests of 1 MB".to_owned()
            }
            _ => return None,
        };
        Some(format!("Crashes during {} were not tested, because {reason}.", self.name()))
    }

    pub(super) fn why_not_seen(self) -> String {
        let advice = match self {
            Self::InstallSnapshot | Self::TakeSnapshot => "; set --snapshot-count=10 and --snapshot-catchup-entries=20 in cluster.flags",
            Self::CutWal => "; --max-request-bytes must allow requests of 1 MB",
            Self::Compact | Self::Defragment | Self::ChangeMembership | Self::ChangeState => "",
        };
        format!("no member began {}{advice}", self.name())
    }
}

/// One execution of an operation, and the member that is watched during it.
#[derive(Clone)]
pub(super) struct Execution {
    operation: DiskOperation,
    pub(super) executor: FaultExecutor,
    pub(super) maintainer: Maintainer,
    pub(super) member: MemberIndex,
    pub(super) disk: Arc<Disk>,
    /// A member that stays up, and gets the requests.
    pub(super) other: MemberIndex,
    /// The revision at which to compact.
    compact_at: Option<Revision>,
}

impl Execution {
    /// Chooses the member, and does everything that comes before the first step.
    pub(super) async fn prepare(operation: DiskOperation, executor: &FaultExecutor) -> Result<Self, ActionFailure> {
        let refused = |detail: &str| ActionFailure::Refused { detail: detail.to_owned() };
        let maintainer = executor.maintainer.clone().ok_or_else(|| refused("crash points need a run"))?;
        let size = executor.testbed.size();
        let leader = || async { maintainer.await_leader().await.ok_or_else(|| refused("the cluster has no leader")) };
        let member = match operation {
            // A leader that has sent a snapshot keeps its log for 30 s, and would not send another. So each leader is the next one to fall
            // behind.
            DiskOperation::InstallSnapshot => leader().await?,
            // Every member applies a change in the same way, and the crash of a follower costs no election.
            DiskOperation::ChangeState => member_at((leader().await?.index() + 1) % size),
            _ => member_at(executor.fault as usize % size),
        };
        let (other, disk) = (member_at((member.index() + 1) % size), executor.testbed.member(member)?.disk()?);
        let maintainer = Maintainer { is_measured: false, ..maintainer };
        let mut execution = Self { operation, executor: executor.clone(), maintainer, member, disk, other, compact_at: None };
        execution.get_ready().await;
        Ok(execution)
    }

    /// Which of the member's file operations are the steps of this execution.
    pub(super) fn steps(&self) -> StepFilter {
        use Action::{Truncate, Write};
        use Role::{Database, Directory, NewDatabase, NewWal, ReceivedDatabase, Snapshot, Wal};
        let (beginning, roles, repeats_max): (_, &[Role], _) = match self.operation {
            DiskOperation::InstallSnapshot => {
                (Beginning::Step(Write, ReceivedDatabase), &[ReceivedDatabase, Snapshot, Wal, Database, Directory], Some(2))
            }
            DiskOperation::TakeSnapshot => (Beginning::Step(Write, Snapshot), &[Snapshot, Wal, Database], Some(1)),
            DiskOperation::CutWal => (Beginning::Step(Truncate, Wal), &[Wal, NewWal, Directory], Some(2)),
            DiskOperation::Compact => (Beginning::Entry(physical_compaction(self.compact_at.unwrap_or_default())), &[Database], None),
            DiskOperation::Defragment => (Beginning::Step(Write, NewDatabase), &[NewDatabase, Directory], None),
            DiskOperation::ChangeMembership => (Beginning::Entry(ABSENT_LEARNER.into()), &[Wal, Database], Some(2)),
            // Its crashes come between changes, and not within one.
            DiskOperation::ChangeState => (Beginning::Step(Write, Wal), &[], None),
        };
        StepFilter { beginning, roles, repeats_max }
    }

    /// A request that fails here is ignored. At worst, the operation does not happen and its step stays uncovered.
    async fn get_ready(&mut self) {
        match self.operation {
            DiskOperation::InstallSnapshot => {
                // Without the transfer there is an election, which only takes longer.
                let _ = hand_over(&self.executor, self.other).await;
                self.executor.clone().apply(self.member, ProcessOperation::Kill).await;
                self.append_entries().await;
            }
            // etcd keeps a deletion at the compacted revision and removes the rest of its key, which has been the cause of several bugs.
            DiskOperation::Compact => {
                self.compact_at = match self.replace_key().await {
                    // The trace must know the revision, which is lower if the collectors are far behind.
                    Some((deletion, _)) => Some(self.maintainer.await_collected(deletion).await),
                    None => None,
                };
            }
            DiskOperation::Defragment | DiskOperation::TakeSnapshot | DiskOperation::CutWal | DiskOperation::ChangeMembership => {
                self.outdate_leftovers().await;
            }
            DiskOperation::ChangeState => {}
        }
    }

    /// Removes every trace of a key from the database, so that whatever an interrupted operation has left behind is out of date.
    async fn outdate_leftovers(&self) {
        if let Some((_, after_deletion)) = self.replace_key().await {
            self.maintainer.compact_at(after_deletion).await;
        }
    }

    /// A member repeats the installation of a snapshot as soon as it starts, so the data must change while it is down.
    pub(super) async fn before_restart(&self) {
        if self.operation == DiskOperation::InstallSnapshot {
            self.replace_key().await;
        }
    }

    /// Carries out the operation, or as much of it as is in flight when the member has `crashed`.
    pub(super) async fn run(&self, crashed: &CancellationToken) {
        match self.operation {
            DiskOperation::InstallSnapshot => {
                self.executor.clone().apply(self.member, ProcessOperation::Start).await;
                crashed.run_until_cancelled(self.await_serving()).await;
            }
            DiskOperation::TakeSnapshot => self.append_entries().await,
            DiskOperation::CutWal => self.fill_wal_segment(crashed).await,
            DiskOperation::Compact => drop(self.maintainer.compact_at(self.compact_at.unwrap_or_default()).await),
            DiskOperation::Defragment => drop(self.maintainer.defragment(vec![self.member]).await),
            DiskOperation::ChangeMembership => {
                crashed.run_until_cancelled(add_and_remove_learner(self.client(self.other), self.timeout())).await;
            }
            DiskOperation::ChangeState => {}
        }
        if !crashed.is_cancelled() && !self.operation.ends_with_response() {
            // The member may be behind the one that responded.
            crashed.run_until_cancelled(self.await_serving()).await;
            crashed.run_until_cancelled(sleep(self.executor.stretched(LAST_STEPS))).await;
        }
    }

    /// Audits the restarted member, repeats the operation, and audits the member again. Returns the last comparison of its hash.
    pub(super) async fn repeat_and_audit(mut self) -> Option<FaultEffect> {
        self.await_serving().await.then_some(())?;
        // The member resumes an interrupted compaction by itself. The repetition would remove the evidence of how that went.
        if let Some(compacted) = self.compact_at {
            let request = Request::Compact(Compact { revision: compacted, physical: true });
            self.call(self.member, request).await;
            let keys = self.executor.keys.everything();
            record_past_events(self.client(self.member), self.member, keys, compacted, self.timeout(), &self.maintainer.sink).await;
        }
        // The member could not serve unless it had installed the snapshot after all.
        if self.operation != DiskOperation::InstallSnapshot {
            self.get_ready().await;
            drop(self.disk.trace(self.steps(), None));
            self.run(&CancellationToken::new()).await;
            self.disk.end_trace();
        }
        // A member indexes its database only when it starts. Until then it ignores any record that the new file should not have.
        if self.operation == DiskOperation::Defragment {
            self.executor.clone().apply(self.member, ProcessOperation::Kill).await;
            self.executor.clone().apply(self.member, ProcessOperation::Start).await;
            self.await_serving().await.then_some(())?;
        }
        let has_admissions = self.record_admissions().await;
        self.compare_hashes(has_admissions).await
    }

    /// Returns false if one of the two members could not be read.
    pub(super) async fn record_admissions(&self) -> bool {
        // The users and roles of a cluster that began from a snapshot are the user's own, and don't belong in the history.
        if !self.executor.testbed.capabilities().owns_key_space {
            return true;
        }
        let Maintainer { clients, sink, .. } = &self.maintainer;
        let pair = [self.member, self.other];
        record_admissions(Occasion::Crash(self.member), clients, |member| pair.contains(&member), sink).await == pair.len()
    }

    /// Equal hashes make the crash point count as covered, so they are withheld if the rest of the audit has failed.
    pub(super) async fn compare_hashes(&self, is_rest_audited: bool) -> Option<FaultEffect> {
        let compared = match self.try_to_compare_hashes().await {
            // An election or a compaction may have got in the way.
            None => self.try_to_compare_hashes().await,
            compared => compared,
        };
        compared.filter(|compared| is_rest_audited || matches!(compared, FaultEffect::HashCompared { is_equal: false, .. }))
    }

    /// `None` if a request fails, or if a compaction makes the hashes incomparable.
    async fn try_to_compare_hashes(&self) -> Option<FaultEffect> {
        let Self { member, other, .. } = *self;
        // The revision is new, so it is above the compacted one. Each member has applied it once it has served a linearizable read.
        let revision = self.put("").await?;
        let mut hashes = Vec::new();
        for client in [member, other].map(|member| self.client(member)) {
            client.range(&get(self.key("")), self.timeout()).await.ok()?;
            hashes.push(client.hash_kv(revision, self.timeout()).await.ok()?);
        }
        let is_comparable = hashes[0].compact_revision == hashes[1].compact_revision && hashes[0].compact_revision < revision;
        is_comparable.then_some(FaultEffect::HashCompared { member, other, revision, is_equal: hashes[0].hash == hashes[1].hash })
    }

    /// Deletes the key that the previous call wrote, and writes a new one. Returns the revisions of the deletion and of the put.
    async fn replace_key(&self) -> Option<(Revision, Revision)> {
        let puts = (0..PUTS_BEFORE_DELETION).map(|number| TxnOp::Put(self.unique_put(&format!("-{number}"))));
        self.call(self.other, Request::Txn(Txn { success: puts.collect(), ..Txn::default() })).await?;
        let deletion = self.call(self.other, Request::Delete(delete(scan(self.key(":"))))).await?;
        Some((deletion, self.put(&format!(":{deletion}")).await?))
    }

    async fn put(&self, suffix: &str) -> Option<Revision> {
        self.call(self.other, Request::Put(self.unique_put(suffix))).await
    }

    pub(super) fn unique_put(&self, suffix: &str) -> Put {
        put(self.key(suffix), self.maintainer.sink.now().to_string().into())
    }

    /// One of the keys that give a compaction something to remove.
    pub(super) fn key(&self, suffix: &str) -> Blob {
        self.executor.keys.meta(format_args!("crash-points{suffix}"))
    }

    /// Sends a request and records it. Returns the revision of its response.
    pub(super) async fn call(&self, member: MemberIndex, request: Request) -> Option<Revision> {
        CallError::response(self.outcome_of(member, request).await).ok().map(|response| response.revision)
    }

    pub(super) async fn outcome_of(&self, member: MemberIndex, request: Request) -> CallOutcome {
        let mut client = RecordingClient::new(self.maintainer.clients.clone(), member, self.timeout(), self.maintainer.sink.clone());
        let outcome = client.call(Purpose::Settle, &[], request).await;
        client.close().await;
        outcome
    }

    /// Adds enough entries to the Raft log for a snapshot. They change nothing, so they need not be in the history.
    async fn append_entries(&self) {
        let timeout = self.timeout();
        let append = |client: Client| async move { client.call(&no_op_write(1), timeout).await };
        // A member takes a snapshot only between two batches of entries.
        for _ in 0..BATCHES_FOR_SNAPSHOT {
            repeat_n(self.client(self.other).clone(), ENTRIES_PER_BATCH).map(append).collect::<JoinSet<_>>().join_all().await;
        }
    }

    async fn fill_wal_segment(&self, crashed: &CancellationToken) {
        let (filler, began) = (no_op_write(FILLER_BYTES), Instant::now());
        let is_full = || crashed.is_cancelled() || !self.disk.steps().is_empty();
        for _ in (0..FILLERS_MAX).take_while(|_| !is_full() && began.elapsed() < self.executor.stretched(FILLING_TIMEOUT)) {
            self.client(self.other).call(&filler, self.timeout()).await;
        }
    }

    async fn await_serving(&self) -> bool {
        self.executor.testbed.await_member_healthy(self.member, self.executor.stretched(START_TIMEOUT)).await.is_ok()
    }

    /// How long a request may take.
    pub(super) fn timeout(&self) -> Duration {
        self.executor.stretched(REQUEST_TIMEOUT)
    }

    pub(super) fn client(&self, member: MemberIndex) -> &Client {
        &self.maintainer.clients[member.index()]
    }
}
