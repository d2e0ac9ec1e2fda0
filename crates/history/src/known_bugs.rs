//! Known bugs of etcd: which releases have each, how bad it is, and how it shows.
//!
//! Everything that depends on them reads this table: the list of installed releases, the choice of a default, what a run and its report
//! say of their release, and waivers. The releases are those of etcd's changelogs and sources. A finding that a bug explains is a violation like any
//! other: it names the bug, so that a scenario can waive exactly that bug.

use Condition::{Compaction, Defragmentation, EarlierReads, OneMember, Pause, PowerCut, SeveralMembers, UnorderedNames};

use crate::names::CheckName::{
    self, Alarms, Answers, Authorization, Authorship, Availability, Branch, Collectors, Conservation, Divergence, Durability, Errors,
    Exclusion, Indexes, Leases, Ledger, Logs, Raft, Reads, RealTime, Recovery, Refusal, Replicas, Responses, Revenue, Serializable,
    Sessions, Watch,
};
use crate::version::Version;

/// When the table was last compared with etcd's releases.
const TABLE_DATE: &str = "2026-12-25";

/// The newest release of each supported line on that day, the newest line last.
pub const NEWEST_RELEASES: [Version; 4] = [Version::new(3, 4, 45), Version::new(3, 5, 37), Version::new(3, 6, 18), Version::new(3, 7, 5)];

/// The table's shorthand for releases, oldest first: `(5, 3)` is 3.5.3. Only [`versions`] reads it.
type Releases = &'static [(u16, u16)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownBug {
    /// How a scenario's `[[known]]` names it: by its number among etcd's issues where it has one.
    pub name: &'static str,
    /// What is wrong, as a clause without a full stop.
    pub title: &'static str,
    pub severity: Severity,
    /// The checks that may find it. A waiver of this bug covers no finding of another check, except the exit of its member.
    pub checks: &'static [CheckName],
    /// The kind of anomaly that indicates this bug and no other one; none where a new bug would look the same.
    pub kind: Option<&'static str>,
    /// The state in which it leaves the cluster, if findings of that state are attributed to it.
    pub follow_on: Option<FollowOnFailures>,
    /// Why no scenario of `ticketcd canary` shows it, if none does.
    pub no_canary: Option<&'static str>,
    /// What a run must have to meet it.
    pub needs: &'static [Condition],
    /// What a member logs when this bug makes it panic.
    pub panic: Option<&'static str>,
    /// A name that it had before it had a number. Scenarios may still use it.
    former_name: Option<&'static str>,
    /// The first release of each line that has it. Later lines have it from their start; earlier lines never had it.
    since: Releases,
    /// The first release of each line in which it is fixed. Later lines never had it; other lines have it.
    fixed_in: Releases,
}

/// Something without which a run cannot meet a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    OneMember,
    SeveralMembers,
    Compaction,
    Defragmentation,
    /// Transactions that write and also read an earlier revision.
    EarlierReads,
    /// A member's process is stopped for a while, or waits for its disk.
    Pause,
    PowerCut,
    /// A power cut that undoes renames which ext4 and XFS keep.
    UnorderedNames,
}

/// The state in which a bug leaves a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowOnFailures {
    MemberDown,
    MembersDiffer,
}

/// A result of the checks, which may quote lines from the members' logs.
pub trait QuotesLogs {
    /// Whether one of the quoted lines contains `text`.
    fn quotes(&self, text: &str) -> bool;
}

/// How bad a bug is for somebody who uses etcd as most do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// No reason to avoid a release: it is rare, or needs requests that hardly any client sends.
    Other,
    /// Linearizable reads may return old data.
    StaleReads,
    /// Acknowledged writes may be lost, or members differ for good.
    LosesData,
}

impl Severity {
    /// Whether releases with such a bug are used only when they are asked for.
    pub fn is_serious(self) -> bool {
        self > Self::Other
    }

    /// Its name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::StaleReads => "stale_reads",
            Self::LosesData => "loses_data",
        }
    }
}

const fn bug(name: &'static str, title: &'static str, checks: &'static [CheckName], fixed_in: Releases) -> KnownBug {
    KnownBug {
        name,
        title,
        severity: Severity::Other,
        checks,
        kind: None,
        follow_on: None,
        no_canary: None,
        needs: &[],
        panic: None,
        former_name: None,
        since: &[(0, 0)],
        fixed_in,
    }
}

impl KnownBug {
    const fn serious(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    const fn since(self, since: Releases) -> Self {
        Self { since, ..self }
    }

    const fn formerly(self, name: &'static str) -> Self {
        Self { former_name: Some(name), ..self }
    }

    const fn without_canary(self, reason: &'static str) -> Self {
        Self { no_canary: Some(reason), ..self }
    }

    const fn needing(self, needs: &'static [Condition]) -> Self {
        Self { needs, ..self }
    }

    const fn panicking_with(self, message: &'static str) -> Self {
        Self { panic: Some(message), ..self }
    }

    const fn recognised_by(self, kind: &'static str) -> Self {
        Self { kind: Some(kind), ..self }
    }

    const fn leaving(self, follow_on: FollowOnFailures) -> Self {
        Self { follow_on: Some(follow_on), ..self }
    }
}

/// Members diverge when a transaction that writes also reads an old revision.
pub const DIVERGES_ON_OLD_READS: &str = "etcd#18667";
/// A member goes back to its old data when it loses power just after it installed a snapshot.
pub const SNAPSHOT_INSTALL: &str = "etcd/snapshot-install";
/// The bug that makes a read of keys only leave out the leases.
pub const KEYS_WITHOUT_LEASES: &str = "etcd#22209";

const REPLICAS: &[CheckName] = &[Divergence, Replicas];
/// What shows that a member applied a request again after a crash. A single member has none to differ from.
const REAPPLIED: &[CheckName] = &[Divergence, Replicas, Authorship];
const READS: &[CheckName] = &[RealTime, Reads, Sessions];
const WATCH: &[CheckName] = &[Watch];
const AUTHORIZATION: &[CheckName] = &[Authorization];
const SHOWN_BY_VERIFY: &str = "the run `auth` of `verify` shows it";
const LEASES: &[CheckName] = &[Leases];
/// What shows that a member ended by itself.
const EXITS: &[CheckName] = &[Logs, Recovery];
/// A member starts with a database that is older than the last snapshot in its log.
const DATABASE_TOO_OLD: &str = "failed to recover v3 backend from snapshot";

pub const KNOWN_BUGS: [KnownBug; 59] = [
    bug("etcd#13766", "members differ after a crash under load", REAPPLIED, &[(5, 3), (6, 0)])
        .since(&[(5, 0)])
        .serious(Severity::LosesData),
    bug(
        "etcd#14370",
        "a single member loses acknowledged writes in a crash",
        &[Ledger, Answers, Recovery, Replicas, Authorship, RealTime, Durability],
        &[(4, 21), (5, 5), (6, 0)],
    )
    .needing(&[OneMember])
    .serious(Severity::LosesData),
    bug("etcd#14571", "authentication makes members differ", REPLICAS, &[(4, 22), (5, 6), (6, 0)])
        .serious(Severity::LosesData)
        .without_canary("the run `auth` of `verify` has its conditions"),
    bug("etcd#14685", "a crash during a defragmentation makes members differ", REAPPLIED, &[(5, 6), (6, 0)])
        .needing(&[Defragmentation])
        .since(&[(5, 0)])
        .serious(Severity::LosesData),
    bug("etcd#18799", "part of a transaction is applied", &[Authorship, Divergence, Replicas], &[(5, 17), (6, 0)])
        .since(&[(5, 0)])
        .serious(Severity::LosesData)
        .without_canary("no load makes a transaction fail halfway"),
    bug(
        "etcd#20271",
        "a member that is defragmented while it receives a snapshot goes back to its old data",
        &[Authorship, Divergence, Ledger, Answers, Logs, RealTime, Recovery, Replicas],
        &[(4, 38), (5, 23), (6, 5)],
    )
    .needing(&[SeveralMembers, Defragmentation])
    .panicking_with(DATABASE_TOO_OLD)
    .serious(Severity::LosesData),
    bug("etcd#20418", "linearizable reads are stale after a member was paused", READS, &[(4, 42), (5, 28), (6, 9)])
        .needing(&[SeveralMembers])
        .since(&[(4, 20)])
        .serious(Severity::StaleReads),
    // Members differ for good, but only where a client reads an explicit revision inside a transaction. No release before 3.7 is without it.
    // A member that starts again applies what it had refused, too: then writes that it acknowledged after that may be gone.
    bug(
        DIVERGES_ON_OLD_READS,
        "a transaction that reads a compacted or future revision is rejected, and other members apply it",
        &[
            Authorship,
            Availability,
            Branch,
            Conservation,
            Divergence,
            Errors,
            Indexes,
            Ledger,
            Reads,
            RealTime,
            Refusal,
            Answers,
            Replicas,
            Responses,
            Revenue,
            Serializable,
            Sessions,
            Watch,
        ],
        &[(7, 0)],
    )
    .needing(&[EarlierReads])
    .leaving(FollowOnFailures::MembersDiffer),
    // `Mutex.Lock` of clientv3/concurrency/mutex.go, which the lock service runs, checks its own key after the wait only from 3.5 on.
    bug("etcd#11408", "`Lock` succeeds although the waiter's lease has expired", &[Exclusion], &[(5, 0)])
        .recognised_by("holder_without_key")
        .without_canary("the run `coordination` of `verify` shows it"),
    bug("etcd#14110", "a member panics when a client gives up a transaction that only reads", EXITS, &[(5, 5), (6, 0)])
        .panicking_with(r#""unexpected error during txn","error":"context "#)
        .since(&[(5, 0)]),
    bug("etcd#15220", "a watch receives a progress notification before the events", WATCH, &[(4, 25), (5, 8), (6, 0)]),
    bug("etcd#15271", "a watch goes back in time after its member received a snapshot", &[Watch, Collectors], &[(4, 25), (5, 8), (6, 0)])
        .needing(&[SeveralMembers]),
    bug("etcd#15247", "an old leader revokes leases that are alive", LEASES, &[(4, 31), (5, 13), (6, 0)]).needing(&[SeveralMembers]),
    bug("etcd/idle-watch-progress", "an idle watch receives no progress notification", WATCH, &[(4, 31), (5, 13), (6, 0)])
        .without_canary("no check expects that notification"),
    bug("etcd#17529", "a watch from a compacted revision goes on without the lost events", WATCH, &[(4, 31), (5, 13), (6, 0)])
        .needing(&[Compaction]),
    bug(
        "etcd#17780",
        "the revision decreases after a crash during a compaction",
        &[RealTime, Recovery, Replicas],
        &[(4, 32), (5, 14), (6, 0)],
    )
    .needing(&[Compaction]),
    bug("etcd#18089", "a compaction at a deletion drops its event", WATCH, &[(4, 34), (5, 16), (6, 0)]).needing(&[Compaction]),
    bug("etcd#19179", "a watch from the compacted revision lacks the deletion of that revision", WATCH, &[(4, 36), (5, 18), (6, 0)])
        .without_canary("the run `compaction` of `verify` has its conditions"),
    bug("etcd#20221", "a watch from a future revision receives older events", WATCH, &[(4, 38), (5, 22), (6, 2)])
        .needing(&[SeveralMembers]),
    bug("etcd/revoked-lease-renewed", "renewing a revoked lease succeeds", LEASES, &[(4, 38), (5, 23), (6, 5)])
        .without_canary("no scenario has shown it yet"),
    bug("etcd/watch-at-minus-one", "a watch from revision -1 resumes wrongly", WATCH, &[(4, 38), (5, 24), (6, 6)])
        .without_canary("no load watches from there"),
    bug("etcd/watch-memory", "memory grows with watches", &[Recovery], &[(6, 9)]).since(&[(6, 0)]).without_canary("no check judges memory"),
    bug("etcd/learner-promotion", "a learner whose address is updated is listed with a vote", &[Recovery], &[(5, 31), (6, 12)])
        .recognised_by("vote_without_promotion"),
    bug("etcd#15069", "a member does not start when the last record of its log is torn", EXITS, &[(5, 7), (6, 0)])
        .since(&[(5, 5)])
        .needing(&[PowerCut])
        .panicking_with("max entry size limit exceeded")
        .without_canary("no scenario has shown it yet"),
    bug("etcd/defrag-disk-full", "a member panics when its disk fills during a defragmentation", EXITS, &[(4, 35), (5, 17), (6, 0)])
        .needing(&[Defragmentation])
        .without_canary("the run `defragment` of `verify` has its conditions"),
    // `SaveDBFrom` of etcdserver/api/snap/db.go. On ext4 and XFS the sync of the next new file commits the rename.
    bug("etcd#22340", "the name of a received snapshot is not synced", EXITS, &[(5, 35), (6, 15), (7, 2)])
        .needing(&[SeveralMembers, UnorderedNames])
        .panicking_with(DATABASE_TOO_OLD),
    // `defrag` of storage/backend/backend.go.
    bug("etcd/defrag-dir-sync", "the name of a defragmented database is not synced", EXITS, &[(5, 37), (6, 18), (7, 5)])
        .needing(&[Defragmentation, UnorderedNames])
        .panicking_with(DATABASE_TOO_OLD),
    // `OpenSnapshotBackend` of storage/backend.go; see docs/findings/power-cut-after-snapshot-loses-data.md. It loses data, on ext4 too.
    // But no release is without it, and it needs a power cut within seconds of a snapshot.
    // It lists the same checks as etcd#18667, plus `compaction`, `leases`, `logs` and `recovery`.
    bug(
        SNAPSHOT_INSTALL,
        "a member that loses power just after it installed a snapshot goes back to its old data",
        &[
            Authorship,
            Availability,
            Branch,
            CheckName::Compaction,
            Conservation,
            Divergence,
            Errors,
            Indexes,
            Leases,
            Ledger,
            Logs,
            Reads,
            RealTime,
            Recovery,
            Refusal,
            Answers,
            Replicas,
            Responses,
            Revenue,
            Serializable,
            Sessions,
            Watch,
        ],
        &[],
    )
    .since(&[(5, 0)])
    .needing(&[SeveralMembers, PowerCut])
    .leaving(FollowOnFailures::MembersDiffer)
    .panicking_with(DATABASE_TOO_OLD),
    // `mkGteRange` of etcdserver/txn/delete.go.
    bug(
        "etcd/empty-range-end",
        "a range end that is sent but empty means all keys from the start on, also in a deletion",
        &[Authorship, Reads],
        &[(5, 37), (6, 18), (7, 5)],
    )
    .without_canary("the client sends no empty field"),
    // `processMessages` of etcdserver/raft.go.
    bug("etcd/reversed-messages", "the Raft messages of a batch are sent in reverse order", &[Recovery], &[(7, 3)])
        .since(&[(7, 0)])
        .needing(&[SeveralMembers])
        .without_canary("Raft tolerates any order"),
    bug("etcd/range-stream-key", "RangeStream appends to a key without copying it", &[Reads], &[(7, 3)])
        .since(&[(7, 0)])
        .without_canary("no scenario has shown it yet"),
    // `Apply` of etcdserver/apply/apply.go.
    bug("etcd/entries-of-3.5", "a member panics on log entries that 3.5 wrote", EXITS, &[(7, 4)])
        .since(&[(7, 0)])
        .panicking_with("unmarshal should never fail")
        .without_canary("it needs an upgrade from 3.5"),
    bug("CVE-2026-33343", "a nested transaction needs no permission", AUTHORIZATION, &[(4, 42), (5, 28), (6, 9)])
        .recognised_by("nested_txn_unchecked")
        .without_canary(SHOWN_BY_VERIFY),
    bug("CVE-2026-33413", "requests for leases, alarms and compactions need no permission", AUTHORIZATION, &[(4, 42), (5, 28), (6, 9)])
        .recognised_by("rpc_unchecked")
        .without_canary(SHOWN_BY_VERIFY),
    bug(
        "CVE-2026-44283",
        "`prev_kv` and the lease of a put in a transaction need no permission",
        AUTHORIZATION,
        &[(4, 44), (5, 30), (6, 11)],
    )
    .recognised_by("txn_put_unchecked")
    .without_canary(SHOWN_BY_VERIFY),
    bug("GHSA-xg4h-6gfc-h4m8", "a user who may read one key can watch all keys from there on", AUTHORIZATION, &[(5, 33), (6, 14), (7, 1)])
        .recognised_by("open_watch_unchecked")
        .without_canary(SHOWN_BY_VERIFY),
    // The open rest of etcd#15247: `ensureLeadership` of etcdserver/server.go asks nobody when the member has ticked just before, as it
    // has once it was resumed. See docs/findings/resumed-leader-revokes-leases.md.
    bug("etcd/resumed-leader", "a leader that was paused or stalled revokes leases that are alive", LEASES, &[])
        .needing(&[SeveralMembers, Pause])
        .recognised_by("revoked_after_pause")
        .without_canary("it shows in few runs"),
    // `verifySnapshotIndex` of etcdserver/server.go; see docs/findings/assertion-fails-after-restart.md.
    bug("etcd#20426", "with ETCD_VERIFY, a member that sends a snapshot right after a crash panics", &[Logs], &[])
        .formerly("etcd/snapshot-assertion")
        .since(&[(6, 0)])
        .needing(&[SeveralMembers])
        .recognised_by("snapshot_index_behind")
        .leaving(FollowOnFailures::MemberDown)
        .without_canary("it shows in few runs"),
    // `validateConsistentIndex` of verify/verify.go. As in etcd#20426, a crash has lost the last commit index.
    bug("etcd#22028", "with ETCD_VERIFY, a member that stops soon after a crash fails the verification of its files", &[Logs], &[])
        .since(&[(5, 0)])
        .recognised_by("commit_index_behind")
        .without_canary("no scenario has shown it yet"),
    // `doCompact` of storage/mvcc/key_index.go, since the fix of etcd#18089. It loses data, but only after a transaction that etcd means to
    // reject: one that deletes an open-ended range and puts a key in it.
    bug("etcd#22376", "a compaction drops a key that one transaction deleted and put again, and the member exits", &[Logs], &[])
        .since(&[(4, 34), (5, 16)])
        .needing(&[Compaction])
        .recognised_by("recreated_key_compacted")
        .leaving(FollowOnFailures::MemberDown),
    // `checkRange` of etcdserver/txn/range.go.
    bug("etcd#13871", "a transaction that reads a negative revision fails as compacted", &[Errors], &[])
        .recognised_by("negative_revision_rejected"),
    // `MemberUpdate` of etcdserver/api/v3rpc/member.go; see docs/findings/member-update-destroys-cluster.md.
    bug("etcd#9173", "a MemberUpdate without valid peer URLs makes the other members panic, and again at every restart", &[Logs], &[])
        .needing(&[SeveralMembers])
        .recognised_by("peer_urls_unchecked")
        .leaving(FollowOnFailures::MemberDown),
    // `put` of etcdserver/txn/put.go; see docs/findings/ignore-value-destroys-cluster.md.
    bug(
        "etcd/ignore-value",
        "a transaction that deletes a key and puts it with `ignore_value` makes every member panic, and again at every restart",
        &[Logs],
        &[],
    )
    .recognised_by("ignored_value_deleted")
    .leaving(FollowOnFailures::MemberDown),
    // `UserAdd` and `RoleAdd` of auth/store.go; see docs/findings/long-name-destroys-cluster.md.
    bug("etcd/long-name", "a user or role with a name above 32 KiB makes every member exit, and again at every restart", &[Logs], &[])
        .recognised_by("name_too_long")
        .leaving(FollowOnFailures::MemberDown),
    // `Alarm` of etcdserver/apply/backend.go; see docs/findings/alarm-action-crashes-member.md.
    bug("etcd/alarm-action", "a member panics on an Alarm request with an undefined action", &[Logs], &[])
        .recognised_by("undefined_alarm_action")
        .leaving(FollowOnFailures::MemberDown),
    // `Alarm` of etcdserver/apply.go; see docs/findings/alarm-type-destroys-cluster.md.
    bug("etcd/alarm-type", "an alarm of an undefined type makes every member panic", &[Logs], &[(6, 0)])
        .since(&[(5, 0)])
        .recognised_by("undefined_alarm_type")
        .leaving(FollowOnFailures::MemberDown),
    // The same function; see docs/findings/second-alarm-lifts-the-first.md.
    bug("etcd/mixed-alarms", "raising or disarming an alarm of one type lifts the block of the other type", &[Availability], &[(6, 0)])
        .without_canary("it takes a write after the alarms to show it"),
    // `ValidateConfigurationChange` of etcdserver/api/membership/cluster.go; see docs/findings/rejected-update-applied-at-restart.md.
    bug("etcd/update-replayed", "a member that restarts applies a MemberUpdate that was rejected", &[Availability], &[])
        .since(&[(7, 0)])
        .needing(&[SeveralMembers]),
    // See docs/findings/sort-target-crashes-member.md.
    bug("etcd#13554", "a member panics on a range request with an undefined sort target", &[Logs], &[(6, 0)])
        .recognised_by("undefined_sort_target")
        .leaving(FollowOnFailures::MemberDown),
    // `RoleGrantPermission` of auth/store.go; see docs/findings/reduced-permission-stays.md.
    bug(
        "etcd#21845",
        "a role keeps a permission that a grant should replace, if it has another one with the same key",
        &[Availability],
        &[],
    ),
    // `rangeStream` of etcdserver/v3_server.go pins only revision 0; see docs/findings/range-stream-negative-revision.md.
    bug("etcd/stream-unpinned", "a RangeStream with a negative revision reads each chunk at another revision", &[Reads], &[])
        .since(&[(7, 0)])
        .recognised_by("stream_not_pinned")
        .without_canary("it shows in few runs"),
    bug("etcd#18055", "a member panics after two snapshots in short order", EXITS, &[]).without_canary("no scenario has shown it yet"),
    // `IsLocalMemberLearner` of etcd's membership/cluster.go, which a request for the member's status reaches while it is being removed.
    bug("etcd#21966", "a member panics when it is asked for its status while it is removed", &[Logs], &[])
        .recognised_by("panic_while_removed")
        .without_canary("it shows in few runs"),
    // `Cleanup` of etcdserver/server.go closes the backend while requests are served; see docs/findings/removed-member-panics.md. The
    // upstream issue describes a test that stops an embedded member, and etcd#14256 has the same top stack frames for 3.4.
    bug("etcd#17223", "a member panics when it serves a read while it shuts down", &[Logs], &[])
        .recognised_by("panic_while_stopping")
        .without_canary("it shows in few runs"),
    // `applySnapshot` of etcdserver/server.go closes the old backend too early; see docs/findings/snapshot-closes-auth-backend.md.
    bug("etcd/snapshot-auth", "a member panics when it checks a permission while it installs a snapshot", &[Logs], &[])
        .since(&[(5, 0)])
        .needing(&[SeveralMembers])
        .recognised_by("panic_on_old_backend")
        .leaving(FollowOnFailures::MemberDown)
        .without_canary("it shows in few runs"),
    // `applySnapshot` of etcdserver/server.go never calls `setAppliedIndex`; see docs/findings/idle-member-refuses-writes.md.
    bug("etcd/idle-snapshot", "a member that catches up from a snapshot refuses writes until another member takes one", &[Recovery], &[])
        .needing(&[SeveralMembers])
        .recognised_by("stale_applied_index"),
    // `rangeKeys` of etcd's storage/mvcc/kvstore_txn.go. The check `reads` accepts such a response, and a note counts them.
    bug(KEYS_WITHOUT_LEASES, "a read of keys only returns no leases", &[Reads], &[])
        .since(&[(7, 0)])
        .without_canary("the check of reads accepts it"),
    bug(
        "etcd#22294",
        "with more than 512 unsynced watches on a member, watches that a compaction cancelled keep others from being served",
        WATCH,
        &[],
    )
    .recognised_by("starved")
    .without_canary("it shows in few runs"),
    // `recvLoop` of etcd's v3rpc/watch.go registers a watch and afterwards, under a separate lock, that it requested previous
    // values; in between, `sendLoop` may prepare its first events. Found on 3.5.30, and the same in the sources of every
    // release since 3.1.
    bug(
        "etcd/prev-kv-at-creation",
        "the first events of a watch may lack the previous values that it requested: they are looked up before the request is registered",
        WATCH,
        &[],
    )
    .recognised_by("previous_missing_at_creation")
    .without_canary("it shows in few runs"),
];

impl KnownBug {
    /// The bug that anomalies of this kind indicate.
    pub fn of(check: &str, kind: &str) -> Option<&'static Self> {
        KNOWN_BUGS.iter().find(|bug| bug.kind == Some(kind) && bug.lists(check))
    }

    pub fn named(name: &str) -> Option<&'static Self> {
        KNOWN_BUGS.iter().find(|bug| bug.name == name || bug.former_name == Some(name))
    }

    /// Whether this check may find it.
    pub fn lists(&self, check: &str) -> bool {
        self.checks.contains(&check.into())
    }

    /// Whether its findings can be distinguished from those of a new bug.
    pub fn has_signature(&self) -> bool {
        self.kind.is_some() || self.follow_on.is_some()
    }

    /// Whether its follow-on failures can leave this check without the evidence that it needs. That is true of more checks than it can
    /// make fail: without a member, or without one log that all members agree on, there is little to replay.
    pub fn can_starve(&self, check: &str) -> bool {
        match self.follow_on {
            None => false,
            Some(FollowOnFailures::MemberDown) => CheckName::from(check) != Logs,
            Some(FollowOnFailures::MembersDiffer) => ![Logs, Raft, Durability, Authorization, Alarms].contains(&check.into()),
        }
    }

    /// Whether a member has logged the message with which this bug makes it panic.
    pub fn has_panicked(&self, findings: &[impl QuotesLogs]) -> bool {
        self.panic.is_some_and(|message| findings.iter().any(|finding| finding.quotes(message)))
    }

    /// Whether a release has it. A version that cannot be read has every bug, and a pre-release those that its release fixed.
    pub fn is_in(&self, version: &str) -> bool {
        let Some(release) = release_of(version) else { return true };
        let is_fixed = match versions(self.fixed_in).find(|fixed| fixed.line() == release.line()) {
            Some(fixed) => release >= fixed,
            None => versions(self.fixed_in).max().is_some_and(|newest| release > newest),
        };
        let introduced = versions(self.since).filter(|since| since.line() <= release.line()).max();
        introduced.is_some_and(|since| since <= Version { pre_release: None, ..release }) && !is_fixed
    }

    /// Whether a release has it, and no release of the same line is without it.
    pub fn is_open_in_line(&self, version: &str) -> bool {
        let line = release_of(version).map(|release| release.line());
        self.is_in(version) && versions(self.fixed_in).all(|fixed| Some(fixed.line()) != line)
    }

    /// The first release without it that a cluster of this release can move to: of its line, or else of the next line that has one.
    /// `None` while it is open.
    pub fn next_fix(&self, version: &str) -> Option<Version> {
        let line = release_of(version)?.line();
        versions(self.fixed_in).filter(|fixed| fixed.line() >= line).min()
    }

    /// The same, or else the last release that fixed it, where the line of this release never had it.
    pub fn nearest_fix(&self, version: &str) -> Option<Version> {
        self.next_fix(version).or_else(|| versions(self.fixed_in).max())
    }
}

/// The known bugs of a release, in the order of the table.
pub fn bugs_of(version: &str) -> Vec<&'static KnownBug> {
    KNOWN_BUGS.iter().filter(|bug| bug.is_in(version)).collect()
}

/// A sentence with the date of the table, for a release that is newer than the table.
pub fn outdated_table_remark(version: &str) -> Option<String> {
    let release = release_of(version)?;
    let newest =
        NEWEST_RELEASES.into_iter().find(|newest| newest.line() == release.line()).or_else(|| NEWEST_RELEASES.into_iter().max())?;
    (release > newest).then(|| {
        format!(
            "The table of known bugs is of {TABLE_DATE} and ends with etcd {newest}: \
             etcd {version} may have fixed some of them, and may have others."
        )
    })
}

/// The serious bugs of a release, the worst first.
pub fn serious_bugs(version: &str) -> Vec<&'static KnownBug> {
    let mut serious: Vec<_> = bugs_of(version).into_iter().filter(|bug| bug.severity.is_serious()).collect();
    serious.sort_by_key(|bug| std::cmp::Reverse(bug.severity));
    serious
}

fn versions(releases: Releases) -> impl Iterator<Item = Version> {
    releases.iter().map(|&(minor, patch)| Version::new(3, minor, patch))
}

/// The release under which a reported version is looked up. The table knows only one major version.
fn release_of(version: &str) -> Option<Version> {
    Version::reported(version).map(|release| Version { major: 3, ..release })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_has_a_bug_until_its_line_is_fixed() {
        let bug = KnownBug { fixed_in: &[(5, 31), (6, 4)], ..KNOWN_BUGS[0] }.since(&[(4, 20)]);
        let has = ["3.4.19", "3.5.30", "3.5.31", "3.6.3", "3.6.4-rc.1", "3.4.40", "3.7.0", "main"].map(|version| bug.is_in(version));
        assert_eq!(has, [false, true, false, true, true, true, false, true]);
        assert_eq!(
            ["3.5.1", "3.4.40", "3.6.9", "3.7.1"].map(|version| bug.next_fix(version)),
            [Some(Version::new(3, 5, 31)), Some(Version::new(3, 5, 31)), Some(Version::new(3, 6, 4)), None]
        );
    }

    #[test]
    fn a_backported_regression_begins_in_each_line() {
        let bug = KnownBug::named("etcd#22376").unwrap();
        let has = ["3.3.27", "3.4.33", "3.4.34", "3.5.15", "3.5.16", "3.6.0", "3.7.5"].map(|version| bug.is_in(version));
        assert_eq!(has, [false, false, true, false, true, true, true]);
    }

    #[test]
    fn every_release_of_3_4_grants_a_lock_without_its_key() {
        let bug = KnownBug::of("exclusion", "holder_without_key").unwrap();
        assert_eq!((bug.name, bug.next_fix("3.4.45")), ("etcd#11408", Some(Version::new(3, 5, 0))));
        assert_eq!(["3.4.16", "3.4.45", "3.5.0", "3.7.5"].map(|version| bug.is_open_in_line(version)), [true, true, false, false]);
    }

    #[test]
    fn a_former_name_is_still_known() {
        assert_eq!(KnownBug::named("etcd/snapshot-assertion").map(|bug| bug.name), Some("etcd#20426"));
    }

    #[test]
    fn a_pre_release_has_what_its_release_fixed() {
        let bug = KnownBug::named("etcd#18667").unwrap();
        let has = ["3.7.0-beta.0", "3.7.0-rc.0.0123abc", "3.7.0", "3.7.0-0123abc", "3.8.0-alpha.0"].map(|version| bug.is_in(version));
        assert_eq!(has, [true, true, false, false, false]);
    }

    #[test]
    fn the_newest_releases_have_only_what_is_open_in_their_line() {
        for version in NEWEST_RELEASES.map(|newest| newest.to_string()) {
            assert!(bugs_of(&version).iter().all(|bug| bug.is_open_in_line(&version)), "{version}");
        }
        let is_open = |name, version| KnownBug::named(name).unwrap().is_open_in_line(version);
        assert!(is_open("etcd#18667", "3.6.18") && !is_open("etcd#18667", "3.7.5") && !is_open("etcd/defrag-dir-sync", "3.7.4"));
    }

    #[test]
    fn a_release_that_is_newer_than_the_table_gets_its_date() {
        for version in ["3.5.38", "3.7.6-rc.0", "3.8.0-alpha.0"] {
            assert!(outdated_table_remark(version).is_some_and(|remark| remark.contains(TABLE_DATE)), "{version}");
        }
        for version in ["3.3.27", "3.5.37", "3.6.4", "3.7.5", "main"] {
            assert_eq!(outdated_table_remark(version), None, "{version}");
        }
    }

    #[test]
    fn findings_are_recognised_by_the_kind_of_one_check() {
        assert_eq!(KnownBug::of("watch", "starved").map(|bug| bug.name), Some("etcd#22294"));
        assert_eq!(KnownBug::of("ledger", "starved"), None);
    }

    /// The last release of each line with a serious bug, and the first without.
    #[test]
    fn each_line_is_good_from_one_release_on() {
        for (bad, good) in [("3.4.41", "3.4.42"), ("3.5.27", "3.5.28"), ("3.6.8", "3.6.9")] {
            let names: Vec<_> = serious_bugs(bad).iter().map(|bug| bug.name).collect();
            assert_eq!(names, ["etcd#20418"], "{bad}");
            assert!(serious_bugs(good).is_empty(), "{good}");
        }
        assert!(serious_bugs("3.7.0").is_empty());
        assert_eq!(serious_bugs("3.5.1").len(), 7);
        assert_eq!(serious_bugs("3.5.1")[0].severity, Severity::LosesData);
    }
}
