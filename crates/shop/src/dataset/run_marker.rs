//! `meta:run`: a run on an existing cluster writes this key before any other. It shows that later keys with a workload's names are ours.

use serde::{Deserialize, Serialize};
use ticketcd_history::request::{KeyValue, Request, Txn, TxnOp};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::Keyspace;

use super::liveness::Heartbeat;
use super::{DatasetError, Seeder, Target};
use crate::shop::{get, json, put};

const WRITE: &str = "write the run's marker";

/// The value of `meta:run`.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct RunMarker {
    /// The run's tag. The field's name keeps another application's JSON from passing for a marker.
    ticketcd_run: String,
    /// Whether a [`Heartbeat`] shows that the run is alive. A store such as kine has no leases that can be looked up.
    pub(super) has_heartbeat: bool,
    /// Set by a run that keeps its keys, once it has written the last of them.
    pub(super) has_ended: bool,
}

/// A marker in the cluster.
#[derive(Clone)]
pub(super) struct MarkedRun {
    pub(super) marker: RunMarker,
    pub(super) created: Revision,
    modified: Revision,
}

impl MarkedRun {
    /// `None` if the prefix has no marker, or none that can be read.
    pub(super) async fn read(seeder: &mut Seeder, keys: &Keyspace) -> Result<Option<Self>, DatasetError> {
        let (_, found) = seeder.range(get(key(keys))).await?;
        let Some(kv) = found.kvs.first() else { return Ok(None) };
        let marker = serde_json::from_slice(kv.value.as_bytes()).ok();
        Ok(marker.map(|marker| Self { marker, created: kv.create_revision, modified: kv.mod_revision }))
    }

    /// Whether the key was created and last written while the run had the prefix.
    pub(super) fn covers(&self, kv: &KeyValue) -> bool {
        let is_later = self.marker.has_ended && kv.mod_revision > self.modified;
        self.created <= kv.create_revision && !is_later
    }
}

/// A run's hold on its prefix. No other command removes keys there until it is released or dropped.
pub struct Claim {
    pub(super) run: MarkedRun,
    keys: Keyspace,
    heartbeat: Option<Heartbeat>,
}

impl Claim {
    /// Starts the heartbeat if the store `has_leases`, and then writes the marker.
    ///
    /// # Errors
    /// [`DatasetError::Running`] if another run was faster. Also when no member responds.
    pub async fn stake(keys: &Keyspace, run_tag: &str, target: &Target, has_leases: bool) -> Result<Self, DatasetError> {
        let heartbeat = if has_leases { Some(Heartbeat::start(keys, target).await?) } else { None };
        let marker = RunMarker { ticketcd_run: run_tag.to_owned(), has_heartbeat: has_leases, has_ended: false };
        let mut seeder = Seeder::new(target, 0);
        let marking = async {
            seeder.request(WRITE, &Request::Txn(Txn::create(put(key(keys), json(&marker))))).await?;
            // The compare also fails after an attempt whose response was lost, so only the value shows whose marker it is.
            MarkedRun::read(&mut seeder, keys).await
        };
        let found = marking.await;
        seeder.close().await;
        match found? {
            Some(run) if run.marker.ticketcd_run == run_tag => Ok(Self { run, keys: keys.clone(), heartbeat }),
            _ => Err(DatasetError::Running { prefix: keys.prefix().to_owned() }),
        }
    }

    /// Ends the heartbeat. Call it when the run has written its last key.
    pub async fn release(&mut self) {
        if let Some(heartbeat) = self.heartbeat.take() {
            heartbeat.stop().await;
        }
    }

    /// Records in the marker that the run is over, so that it does not vouch for keys that others write later.
    ///
    /// # Errors
    /// When no member responds, or when the database is too close to its quota.
    pub async fn mark_end(&self, target: &Target) -> Result<(), DatasetError> {
        let key = key(&self.keys);
        let ended = RunMarker { has_ended: true, ..self.run.marker.clone() };
        let txn = Txn::change(&key, self.run.modified, TxnOp::Put(put(key.clone(), json(&ended))));
        let mut seeder = Seeder::new(target, 0);
        let written = seeder.request(WRITE, &Request::Txn(txn)).await;
        seeder.close().await;
        written.map(drop)
    }
}

pub(super) fn key(keys: &Keyspace) -> Blob {
    keys.meta("run")
}
