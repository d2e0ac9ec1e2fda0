//! What disaster recovery does to one member: save its snapshot, restore it from one, and force a new cluster out of it.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ticketcd_client::etcd::Client;
use ticketcd_history::Revision;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::request::Range;
use ticketcd_history::restore::Restore;

use super::member::Member;
use super::{Testbed, TestbedError};
use crate::snapshot::{Revisions, has_valid_hash};

/// How long a member may take to send its database, or to load it and elect itself.
const TIMEOUT: Duration = Duration::from_secs(120);

/// How long a member without peers may take to shut down.
const GRACE: Duration = Duration::from_secs(10);

/// How long a member may take to report its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause between two requests to a member that is starting or stepping down.
const INTERVAL: Duration = Duration::from_millis(20);

/// A saved snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Backup {
    pub(crate) path: PathBuf,
    pub(crate) revisions: Revisions,
}

impl Testbed {
    /// Records that a fault has restored the cluster, and tells everything that remembers revisions. No member may be running.
    pub(crate) async fn announce_restore(&self, fault: u32, restore: Restore) {
        let Some(sink) = self.members.first().map(|member| &member.lifecycle.sink) else { return };
        // The time comes first, so that whoever has learnt of the restore records later times.
        let at = sink.now();
        sink.announce_restore(restore);
        sink.record(Event::Fault(FaultEvent { fault, at, stage: FaultStage::Effect(FaultEffect::Restored(restore)) })).await;
    }
}

impl Member {
    /// Saves the member's snapshot beside its data. Returns the file, its revisions and its size in bytes.
    pub(crate) async fn save_snapshot(&self, loading_time: Duration) -> Result<(PathBuf, Revisions, u64), TestbedError> {
        let path = self.runner.recovery()?.snapshot_path();
        // The previous snapshot stays usable if this one fails.
        let partial = path.with_extension("part");
        let saved = async { self.harness.connect(1).await?.save_snapshot(&partial, TIMEOUT + 2 * loading_time).await };
        let bytes = saved.await.map_err(|error| failed("save a snapshot", &error))?;
        let read = move || {
            let revisions = read_snapshot(&partial)?;
            std::fs::rename(&partial, &path).map_err(TestbedError::io("keep the snapshot"))?;
            Ok((path, revisions, bytes))
        };
        tokio::task::spawn_blocking(read).await.map_err(|error| failed("read the snapshot", &error))?
    }

    /// Replaces the data of a member that is not running with a snapshot, and adds `bump` to the revision.
    pub(crate) async fn restore_snapshot(self: Arc<Self>, snapshot: PathBuf, bump: u64) -> Result<(), TestbedError> {
        self.check_ended()?;
        let restored = tokio::task::spawn_blocking(move || self.runner.recovery()?.restore(&snapshot, bump)).await;
        restored.map_err(|error| failed("restore a snapshot", &error))?
    }

    /// Waits until a member without a quorum no longer takes itself for the leader, which takes up to two election timeouts. A leader
    /// that is shut down earlier spends 5 s and two election timeouts on handing over to a dead member (`TransferLeadership` in etcd's
    /// `etcdserver/server.go`). No operator is quick enough to see that.
    pub(crate) async fn await_not_leading(&self) {
        let stepped_down = async {
            let Ok(client) = self.harness.connect(1).await else { return };
            while client.status(STATUS_TIMEOUT).await.is_ok_and(|status| status.leader_id == status.member_id) {
                tokio::time::sleep(INTERVAL).await;
            }
        };
        // A member that goes on leading is shut down all the same.
        let _ = tokio::time::timeout(TIMEOUT, stepped_down).await;
    }

    /// Runs the member once with `--force-new-cluster`, and returns the revision that it kept. Meanwhile it listens where no client finds
    /// it, because a single write would hide that revision.
    pub(crate) async fn force_new_cluster(&self, loading_time: Duration) -> Result<Revision, TestbedError> {
        let recovery = self.runner.recovery()?;
        let client = Client::connect_lazily(&recovery.private_endpoint(), &self.harness.security).await;
        let client = client.map_err(|error| failed("connect to the survivor", &error))?;
        recovery.set_forced(true);
        let started = self.start().await;
        recovery.set_forced(false);
        started?;
        let read = async {
            // The read is linearizable, so the member has applied its whole log when it responds.
            let any_key = Range { key: [0].into(), ..Range::default() };
            loop {
                match client.range(&any_key, TIMEOUT).await {
                    Ok(response) => return response.revision,
                    Err(_) => tokio::time::sleep(INTERVAL).await,
                }
            }
        };
        let kept = tokio::select! {
            kept = tokio::time::timeout(TIMEOUT + loading_time, read) => kept.map_err(|_| failed("read its revision", &"it did not respond")),
            () = self.await_exit() => return Err(failed("start it", &"it exited; see its log")),
        };
        drop(client);
        self.terminate(GRACE).await?;
        kept
    }
}

/// Verifies a snapshot that a member has sent, and returns its revisions. It blocks.
fn read_snapshot(path: &Path) -> Result<Revisions, TestbedError> {
    let file = File::open(path).map_err(TestbedError::io("open the snapshot"))?;
    let unreadable = |problem| failed("read the snapshot", &problem);
    if !has_valid_hash(&file).map_err(unreadable)? {
        return Err(failed("verify the snapshot", &"its SHA-256 is missing or wrong, so etcdutl would refuse to restore it"));
    }
    Revisions::read(&file).map_err(unreadable)
}

fn failed(what: &str, reason: &dyn std::fmt::Display) -> TestbedError {
    TestbedError::Failed { what: what.to_owned(), reason: reason.to_string() }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::*;

    #[test]
    fn a_snapshot_is_read_only_if_it_has_the_right_hash() {
        let no_database = [7; 4096];
        let error = |hash: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, [&no_database[..], hash].concat()).unwrap();
            read_snapshot(file.path()).unwrap_err().to_string()
        };
        let hash = Sha256::digest(no_database).to_vec();
        assert!(error(&hash).contains("read the snapshot"), "{}", error(&hash));
        for wrong in [&[0; 32][..], &hash[..31], &[]] {
            assert!(error(wrong).contains("its SHA-256 is missing or wrong"), "{}", error(wrong));
        }
    }
}
