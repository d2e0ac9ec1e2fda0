//! Removing the keys that ticketcd wrote under a prefix and the leases that it granted for them, and nothing else.
//!
//! The tests in `tests/cluster/foreign_keys.rs` check that every other key stays, and that none of ours does.

use std::fmt;

use ticketcd_base::printable::{self, shell};
use ticketcd_client::etcd::InvalidResponse;
use ticketcd_client::etcd::audit::Cursor;
use ticketcd_history::impact::ForeignKeys;
use ticketcd_history::quantity::{counted, keys_and_leases};
use ticketcd_history::request::{KeyValue, Range};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::Keyspace;

use super::delete::{Deleter, Deletion, REMOVE};
use super::liveness;
use super::ownership::{Owner, Ownership};
use super::revoke::Revoker;
use super::run_marker::{Claim, MarkedRun};
use super::{DatasetError, Progress, Seeder, Target};

/// How many foreign keys are listed.
const EXAMPLES_MAX: usize = 5;

/// Removes ticketcd's keys and leases under the prefix. Returns how many keys it removed. As with `load`, the quota is
/// protected only if an account pays for the target's sink.
///
/// # Errors
/// As for [`CleanUp::remove_all`].
pub async fn clean(keys: &Keyspace, target: &Target, progress: impl FnMut(Progress)) -> Result<usize, DatasetError> {
    let mut clean_up = CleanUp::new(keys, target);
    clean_up.remove_all(progress).await.map(|()| clean_up.removed.keys)
}

/// The shell command that deletes every key under a prefix, whoever wrote it. `None` if no foreign key is left, or if the command would
/// also delete the runs under `other_prefixes`.
pub fn delete_command(etcdctl: &str, keys: &Keyspace, foreign: &ForeignKeys, other_prefixes: &[String]) -> Option<String> {
    if foreign.count == 0 || !other_prefixes.is_empty() {
        return None;
    }
    let end_of_options = if keys.prefix().starts_with('-') { "-- " } else { "" };
    Some(format!("{etcdctl} del --prefix {end_of_options}{}", shell::word(keys.prefix())))
}

/// What a clean-up has removed so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// This includes the keys that went with their leases.
    pub keys: usize,
    pub leases: usize,
}

impl fmt::Display for Removed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(keys_and_leases(self.keys as u64, self.leases as u64).as_deref().unwrap_or("0 keys"))
    }
}

/// The removal of our keys under a prefix. Its tombstones draw on the account of the target's sink, so it stops before
/// they take a member's database too close to the quota.
pub struct CleanUp<'a> {
    keys: &'a Keyspace,
    ownership: Ownership<'a>,
    /// Whether this is the clean-up of the run that has marked the prefix.
    is_of_own_run: bool,
    target: &'a Target,
    deleter: Deleter,
    foreign: ForeignKeys,
    /// The foreign keys that look like ours.
    unproven: ForeignKeys,
    /// The keys that have been removed or are still under the prefix, as far as the last page shows.
    keys_in_all: usize,
    pub removed: Removed,
}

impl<'a> CleanUp<'a> {
    pub fn new(keys: &'a Keyspace, target: &'a Target) -> Self {
        Self {
            keys,
            ownership: Ownership::new(keys),
            is_of_own_run: false,
            target,
            deleter: Deleter::new(),
            foreign: ForeignKeys::default(),
            unproven: ForeignKeys::default(),
            keys_in_all: 0,
            removed: Removed::default(),
        }
    }

    /// Makes it the clean-up at the end of a run, which knows its marker even if a purchase script has deleted that key.
    pub fn trust(&mut self, claim: &Claim) {
        self.ownership.run = Some(claim.run.clone());
        self.is_of_own_run = true;
    }

    /// Takes the user's word for what no marker or lease can show: that the [unproven](Self::describe_unproven) keys are ours, and that a run
    /// without a heartbeat has ended. A run that shows that it is alive is still left alone.
    pub fn confirm(&mut self) {
        self.ownership.is_confirmed = true;
    }

    /// Sentences about the keys that were left although they look like ours, because no marker vouches for them.
    pub fn describe_unproven(&self) -> Option<String> {
        let ForeignKeys { count, examples, .. } = &self.unproven;
        if *count == 0 {
            return None;
        }
        let more = if *count > examples.len() as u64 { ", …" } else { "." };
        let origin = match self.foreign.count.saturating_sub(*count) {
            0 => "An earlier version of ticketcd may have written them, or another application.".to_owned(),
            others => {
                format!("The prefix also has {} that ticketcd did not write, so the likeness may be a coincidence.", counted(others, "key"))
            }
        };
        let keys = counted(*count, "key");
        Some(format!("Found {keys} with ticketcd's names and values, but without a marker: {}{more} {origin}", examples.join(", ")))
    }

    /// The longer prefixes that were left alone, because each has a run or a shop of its own.
    pub fn other_prefixes(&self) -> Vec<String> {
        self.ownership.other_prefixes.list()
    }

    /// What was left to other clients, if anything. `etcdctl` is that command with the flags that reach the cluster.
    pub fn foreign_keys(&self, etcdctl: Option<&str>) -> Option<ForeignKeys> {
        if self.foreign == ForeignKeys::default() {
            return None;
        }
        let delete_command = etcdctl.and_then(|etcdctl| delete_command(etcdctl, self.keys, &self.foreign, &self.other_prefixes()));
        Some(ForeignKeys { delete_command, ..self.foreign.clone() })
    }

    /// Revokes the leases of the prefix, which removes the keys that are attached to them. All other keys stay.
    ///
    /// # Errors
    /// When no member responds, when the database is too close to its quota, or when it is stopped.
    pub async fn revoke_leases(&mut self, progress: impl FnMut(Progress)) -> Result<(), DatasetError> {
        self.run(false, progress).await
    }

    /// Revokes the leases of the prefix, and removes our keys page by page.
    ///
    /// # Errors
    /// When the prefix is empty, when a run is using it, and as for [`revoke_leases`](Self::revoke_leases).
    pub async fn remove_all(&mut self, progress: impl FnMut(Progress)) -> Result<(), DatasetError> {
        if self.keys.prefix().is_empty() {
            return Err(DatasetError::NoPrefix);
        }
        self.run(true, progress).await
    }

    async fn run(&mut self, removes_keys: bool, mut progress: impl FnMut(Progress)) -> Result<(), DatasetError> {
        let mut seeder = Seeder::new(self.target, 0);
        let outcome = self.walk(&mut seeder, removes_keys, &mut progress).await;
        seeder.close().await;
        match outcome {
            Err(DatasetError::Interrupted { .. }) => Err(DatasetError::Interrupted { done: self.removed.keys, total: self.keys_in_all }),
            other => other,
        }
    }

    /// Goes through the prefix until a whole pass finds nothing of ours, because keys may be written behind the cursor.
    async fn walk(&mut self, seeder: &mut Seeder, removes_keys: bool, progress: &mut impl FnMut(Progress)) -> Result<(), DatasetError> {
        let everything = Range { keys_only: true, ..self.keys.everything() };
        let mut revoker = None;
        // A marker outlasts the first pass, so that an interrupted clean-up still finds its evidence. Tested by
        // `an_interrupted_clean_up_can_be_finished`.
        let mut removes_markers = false;
        loop {
            let mut began_at = None;
            let mut cursor = Cursor::of_small(everything.clone());
            let mut foreign = ForeignKeys::default();
            let mut unproven = ForeignKeys::default();
            let mut has_own_keys = false;
            // The first key that this pass deleted, and the revision at which it was read.
            let mut first_deleted: Option<(Blob, Revision)> = None;
            while let Some(page) = cursor.request() {
                let (read_at, found) = seeder.range(page).await?;
                if let Some((key, revision)) = &first_deleted
                    && found.kvs.iter().any(|kv| kv.key == *key && kv.mod_revision <= *revision)
                {
                    return Err(DatasetError::Malformed { what: REMOVE, invalid: InvalidResponse::NotDeleted });
                }
                if removes_keys && began_at.is_none() {
                    self.read_run_marker(seeder).await?;
                }
                let began_at = *began_at.get_or_insert(read_at);
                let total = self.removed.keys.saturating_add(usize::try_from(found.count).unwrap_or(0)).max(self.keys_in_all);
                self.keys_in_all = total;
                let revoker = match &mut revoker {
                    Some(revoker) => revoker,
                    None => revoker.insert(Revoker::new(self.keys, self.target).await),
                };
                // Leases go first, because a key may be the only trace of its lease.
                let leases = revoker.leases_of(seeder, &found.kvs).await?;
                let report = |done| progress(Progress { done, total });
                self.foreign.leases += revoker.revoke(&leases, &mut self.removed, report).await?;
                if self.target.stop.is_cancelled() {
                    return Err(DatasetError::Interrupted { done: self.removed.keys, total });
                }
                if removes_keys {
                    self.ownership.other_prefixes.note_markers(seeder, self.keys, &found.kvs).await?;
                    self.ownership.other_prefixes.look_ahead(seeder, self.keys, &found.kvs).await?;
                    let owners = self.ownership.owners(seeder, &found.kvs).await?;
                    // A script's keys go before the stamps that show them to be ours.
                    let of_scripts = self.ownership.written_by_scripts(seeder, &found.kvs, &owners).await?;
                    let mut deletions: Vec<_> = of_scripts.iter().map(|kv| Deletion { kv, follows_previous: false }).collect();
                    deletions.extend(own_keys(&found.kvs, &owners, removes_markers, began_at));
                    has_own_keys |= owners.iter().any(|owner| matches!(owner, Owner::Ticketcd | Owner::Marker));
                    self.deleter.delete(seeder, self.target, &deletions, &mut self.removed.keys).await?;
                    progress(Progress { done: self.removed.keys, total });
                    if first_deleted.is_none()
                        && let Some(first) = deletions.get(of_scripts.len())
                    {
                        // Read this page again, because a store that only pretends to delete would keep us here for ever.
                        first_deleted = Some((first.kv.key.clone(), read_at));
                        continue;
                    }
                    note_keys(&mut foreign, &found.kvs, &owners, &[Owner::Foreign, Owner::Unproven]);
                    note_keys(&mut unproven, &found.kvs, &owners, &[Owner::Unproven]);
                } else if !revoker.needs_keys() {
                    return Ok(());
                }
                cursor.advance(&found);
            }
            // The first pass takes the keys of another prefix for foreign ones until it comes to their marker.
            let has_miscounted = !removes_markers && foreign.count > 0 && !self.ownership.other_prefixes.is_empty();
            if !has_own_keys && !has_miscounted {
                self.foreign = ForeignKeys { leases: self.foreign.leases, ..foreign };
                self.unproven = unproven;
                return Ok(());
            }
            removes_markers = true;
            self.ownership.refresh();
        }
    }

    /// Reads the marker of the run that has the prefix, and makes sure that this run is over.
    async fn read_run_marker(&mut self, seeder: &mut Seeder) -> Result<(), DatasetError> {
        if !self.is_of_own_run
            && let Some(run) = MarkedRun::read(seeder, self.keys).await?
            && self.ownership.run.as_ref().is_none_or(|known| known.created != run.created)
        {
            self.expect_end(seeder, &run).await?;
            self.ownership.run = Some(run);
        }
        Ok(())
    }

    async fn expect_end(&self, seeder: &mut Seeder, run: &MarkedRun) -> Result<(), DatasetError> {
        let prefix = self.keys.prefix().to_owned();
        if run.marker.has_ended {
            return Ok(());
        }
        if !run.marker.has_heartbeat {
            return if self.ownership.is_confirmed { Ok(()) } else { Err(DatasetError::MayBeRunning { prefix }) };
        }
        if liveness::is_alive(seeder, self.keys).await? { Err(DatasetError::Running { prefix }) } else { Ok(()) }
    }
}

/// A key that was created after the pass `began_at` waits for the next pass, because it may belong to a run that has only just begun.
fn own_keys<'page>(page: &'page [KeyValue], owners: &[Owner], includes_markers: bool, began_at: Revision) -> Vec<Deletion<'page>> {
    let mut deletions = Vec::new();
    let mut follows_previous = false;
    for (kv, owner) in page.iter().zip(owners) {
        let is_ours = *owner == Owner::Ticketcd || (*owner == Owner::Marker && includes_markers);
        let is_deleted = is_ours && kv.create_revision <= began_at;
        if is_deleted {
            deletions.push(Deletion { kv, follows_previous });
        }
        follows_previous = is_deleted;
    }
    deletions
}

fn note_keys(noted: &mut ForeignKeys, page: &[KeyValue], owners: &[Owner], wanted: &[Owner]) {
    for (kv, _) in page.iter().zip(owners).filter(|(_, owner)| wanted.contains(owner)) {
        noted.count += 1;
        if noted.examples.len() < EXAMPLES_MAX {
            noted.examples.push(printable::cell(&kv.key.to_text()));
        }
    }
}
