//! `corrupt`: a value in a member's database changes behind its back, and etcd's periodic corruption check must notice.
//!
//! The value is one that the fault itself has written, so no client of the load reads it. The fault puts it back in the end, which lets
//! every other check judge the run as usual.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::Target;
use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_client::etcd::{Client, find_leader};
use ticketcd_history::event::{Event, Invalid};
use ticketcd_history::fault::{DiskChange, FaultAction, FaultEffect, ProcessOperation};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::maintenance::AlarmKind;
use ticketcd_history::request::{Request, Txn, TxnOp, delete, get, put};
use ticketcd_history::{Blob, MemberIndex, nanos};
use tokio::time::{Instant, sleep};

use super::{Aim, Facts, Fault, FaultExecutor, Healing, Injected, Injection, Pending, ResolvedTarget, Scope};
use crate::bolt::{Bolt, BoltError};
use crate::testbed::{Capability, TestbedError};

const TIMEOUT: Duration = Duration::from_secs(5);

/// The leader's check skips a follower that is a moment behind, so a single check without an alarm proves nothing. It takes this many
/// periods in a row in which the hashes differ, and this much time.
const MISSED_CHECKS_MIN: u32 = 10;
const MISSED_TIME_MIN: Duration = Duration::from_secs(10);

/// How long the load's writes get to meet the alarm.
const UNDER_ALARM: Duration = Duration::from_millis(500);

/// Of the lease that is requested under the alarm, and must be refused.
const LEASE_TTL_SECONDS: i64 = 60;

/// A check that began before the repair can raise the alarm once more.
const DISARMINGS_MAX: u32 = 10;

/// The value as it is written, and as it is altered. They must have the same length.
const INTACT: &[u8] = b"this value is intact";
const BROKEN: &[u8] = b"this value is broken";

/// Alters one value in a follower's database, and waits for the `CORRUPT` alarm. It then restores the value and disarms the alarm. The
/// follower is restarted for each change. This needs `--corrupt-check-time` of at most 10 s in `cluster.flags`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Corrupt {}

#[derive(Debug, thiserror::Error)]
enum CorruptionError {
    #[error("the value did not reach the member's database")]
    NotStored,
    #[error("the member's watch did not deliver the value in time")]
    NotCollected,
    #[error("the member could not be stopped")]
    StillRunning,
    #[error("the CORRUPT alarm could not be disarmed")]
    StillAlarmed,
    #[error(transparent)]
    Database(#[from] BoltError),
    #[error(transparent)]
    File(#[from] io::Error),
    #[error(transparent)]
    Testbed(#[from] TestbedError),
}

impl Fault for Corrupt {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if scope.members > 1 {
            return Ok(());
        }
        Err(Problem::new(scope.path, "a single member has nobody to compare its hash with").help("use `cluster.members = 3`"))
    }

    fn facts(&self) -> Facts<'_> {
        let needs = &[Capability::Corrupt, Capability::Terminate, Capability::Start];
        Facts { aim: Aim::Alone(Target::Follower), lasts: Duration::ZERO, needs, footprint: None }
    }

    /// The whole rehearsal is the healing, so that the value is restored even if the run is interrupted.
    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        // A follower is one member.
        let member = target.members[0];
        let rehearsal = executor.maintainer.clone().zip(executor.cluster.corruption_check_period());
        let injection = rehearsal.map(|(maintainer, period)| {
            let heal = Box::pin(Rehearsal { executor, maintainer, member, period, healing: Healing::default() }.run());
            let actions = vec![FaultAction::Disk { member, change: DiskChange::Corrupted }];
            Injection { works_while_healing: true, ..Injection::new(target.members, actions, Vec::new(), heal) }
        });
        Box::pin(std::future::ready(injection.ok_or_else(Vec::new)))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::CorruptionNoticed { .. } | FaultEffect::CorruptionUnnoticed { .. })
    }
}

struct Rehearsal {
    executor: FaultExecutor,
    maintainer: Maintainer,
    member: MemberIndex,
    /// The time between two of the leader's checks.
    period: Duration,
    healing: Healing,
}

impl Rehearsal {
    async fn run(mut self) -> Healing {
        if let Err(error) = self.corrupt_and_repair().await {
            let reason = InvalidReason::FaultAborted { detail: format!("{error} (fault {}, corrupt)", self.executor.fault + 1) };
            self.maintainer.sink.record(Event::Invalid(Invalid { at: self.maintainer.sink.now(), reason })).await;
        }
        self.executor.release(self.member);
        self.healing
    }

    async fn corrupt_and_repair(&mut self) -> Result<(), CorruptionError> {
        self.write_value().await?;
        self.rewrite(INTACT, BROKEN).await?;
        let effect = self.maintainer.sink.interrupted().run_until_cancelled(self.await_alarm()).await.flatten();
        self.healing.effects.extend(effect);
        self.rewrite(BROKEN, INTACT).await?;
        self.healing.actions.push(FaultAction::Disk { member: self.member, change: DiskChange::Restored });
        self.disarm().await
    }

    /// Returns once the member has applied the put, which it commits when it shuts down. Its collector must have the event by then too,
    /// because a watch that catches up later reads the database.
    async fn write_value(&self) -> Result<(), CorruptionError> {
        let key = self.executor.keys.meta("corruption");
        if !self.maintainer.put(key.clone(), Blob::from(INTACT)).await {
            return Err(CorruptionError::NotStored);
        }
        let read = self.client(self.member).range(&get(key), TIMEOUT).await.map_err(|_| CorruptionError::NotStored)?;
        if self.maintainer.await_collected(read.revision).await < read.revision
            || self.maintainer.collected.of_each().get(self.member.index()) < Some(&read.revision)
        {
            return Err(CorruptionError::NotCollected);
        }
        Ok(())
    }

    /// Stops the member, replaces the value in its database, and starts it again.
    async fn rewrite(&mut self, old: &'static [u8], new: &'static [u8]) -> Result<(), CorruptionError> {
        let control = self.executor.testbed.member(self.member)?;
        let database = control.database()?;
        if control.is_running() {
            self.healing.actions.push(FaultAction::Process(self.executor.shut_down(self.member).await));
        }
        if control.is_running() {
            return Err(CorruptionError::StillRunning);
        }
        let replaced = tokio::task::spawn_blocking(move || replace_value(&database, old, new)).await;
        self.healing.actions.push(FaultAction::Process(self.executor.clone().apply(self.member, ProcessOperation::Start).await));
        replaced.map_err(io::Error::from)?
    }

    /// `None` if there is neither an alarm nor proof that there should be one.
    async fn await_alarm(&self) -> Option<FaultEffect> {
        let (member, began) = (self.member, Instant::now());
        let patience = MISSED_TIME_MIN.max(MISSED_CHECKS_MIN * self.period);
        // The leader that has been seen to differ from the member, since when, and how often.
        let mut differing: Option<(MemberIndex, Instant, u32)> = None;
        while began.elapsed() < 3 * patience {
            sleep(self.period).await;
            match (self.maintainer.has_alarm(AlarmKind::Corrupt).await, differing) {
                (Some(true), _) => {
                    let after = nanos(began.elapsed());
                    tokio::join!(self.try_to_write(), sleep(self.executor.stretched(UNDER_ALARM)));
                    return Some(FaultEffect::CorruptionNoticed { member, after });
                }
                (Some(false), Some((_, since, MISSED_CHECKS_MIN..))) if since.elapsed() >= patience => {
                    return Some(FaultEffect::CorruptionUnnoticed { member, waited: nanos(since.elapsed()) });
                }
                _ => {}
            }
            let leader = find_leader(&self.maintainer.clients, TIMEOUT).await;
            differing = differing.filter(|(known, ..)| Some(*known) == leader);
            if let Some(leader) = leader
                && self.differs_from(leader).await == Some(true)
            {
                differing.get_or_insert((leader, Instant::now(), 0)).2 += 1;
            } else {
                differing = None;
            }
        }
        None
    }

    /// etcd refuses each kind of write in a place of its own (`applierV3Corrupt`), and the load may send only puts.
    async fn try_to_write(&self) {
        let key = self.executor.keys.meta("under-alarm");
        let txn = Txn { success: vec![TxnOp::Put(put(key.clone(), Blob::default()))], ..Txn::default() };
        for request in [Request::Txn(txn), Request::Delete(delete(get(key))), Request::LeaseGrant { id: 0, ttl: LEASE_TTL_SECONDS }] {
            self.maintainer.try_everywhere(&request).await;
        }
    }

    /// Compares the hashes as the leader does (`PeriodicCheck` in etcd's `etcdserver/corrupt.go`).
    async fn differs_from(&self, leader: MemberIndex) -> Option<bool> {
        let of_leader = self.client(leader).hash_kv(0, TIMEOUT).await.ok()?;
        let of_member = self.client(self.member).hash_kv(of_leader.revision, TIMEOUT).await.ok()?;
        Some(of_member.compact_revision == of_leader.compact_revision && of_member.hash != of_leader.hash)
    }

    async fn disarm(&self) -> Result<(), CorruptionError> {
        for _ in 0..DISARMINGS_MAX {
            self.maintainer.disarm_all(AlarmKind::Corrupt).await;
            // The member has applied that once it serves a linearizable read.
            let is_back = self.client(self.member).range(&get([0].into()), TIMEOUT).await.is_ok();
            sleep(self.period).await;
            if is_back && self.maintainer.has_alarm(AlarmKind::Corrupt).await == Some(false) {
                return Ok(());
            }
        }
        Err(CorruptionError::StillAlarmed)
    }

    fn client(&self, member: MemberIndex) -> &Client {
        &self.maintainer.clients[member.index()]
    }
}

/// Replaces a value in the bucket of keys. bbolt has no checksums of its pages, so the file stays valid.
fn replace_value(database: &Path, old: &[u8], new: &[u8]) -> Result<(), CorruptionError> {
    let file = File::options().read(true).write(true).open(database)?;
    let bolt = Bolt::open(&file)?;
    let keys = bolt.buckets()?.remove(&b"key"[..]).ok_or(CorruptionError::NotStored)?;
    // The value is the last field of a key-value without a lease.
    let mut positions = Vec::new();
    bolt.visit::<BoltError>(keys, |entry| {
        positions.extend(entry.value.strip_suffix(old).map(|before| entry.position + before.len() as u64));
        Ok(())
    })?;
    // A member that was sent a snapshot in the meantime has the intact value already.
    if positions.is_empty() && old == INTACT {
        return Err(CorruptionError::NotStored);
    }
    positions.into_iter().try_for_each(|position| file.write_all_at(new, position))?;
    Ok(file.sync_all()?)
}
