//! Counts what a run has left under its prefix, without the keys of other clients.

use std::time::Duration;

use ticketcd_client::etcd::Client;
use ticketcd_client::etcd::audit::Cursor;
use ticketcd_client::record::Sink;
use ticketcd_history::request::Range;
use ticketcd_model::Keyspace;
use tokio_util::sync::CancellationToken;

use super::ownership::{Owner, Ownership};
use super::revoke::Revoker;
use super::run_marker::MarkedRun;
use super::{DatasetError, Seeder, Target};

/// The keys under a prefix that have been counted so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    pub own_keys: u64,
    pub all_keys: u64,
}

impl Survey {
    /// Goes through the keys of exactly this prefix. If the future is dropped, the counts cover the first of them.
    ///
    /// # Errors
    /// When no member responds within `timeout`.
    pub async fn count(&mut self, clients: &[Client], keys: &Keyspace, timeout: Duration) -> Result<(), DatasetError> {
        let mut seeder = Seeder::new(&target(clients, timeout), 0);
        let mut ownership = Ownership::new(keys);
        ownership.run = MarkedRun::read(&mut seeder, keys).await?;
        let mut cursor = Cursor::of_small(Range { keys_only: true, ..keys.everything() });
        while let Some(page) = cursor.request() {
            let (_, found) = seeder.range(page).await?;
            let owners = ownership.owners(&mut seeder, &found.kvs).await?;
            let of_scripts = ownership.written_by_scripts(&mut seeder, &found.kvs, &owners).await?;
            // The keys of a run of an earlier release have no marker.
            let own = owners.iter().filter(|owner| matches!(owner, Owner::Ticketcd | Owner::Marker | Owner::Unproven)).count();
            self.own_keys += (own + of_scripts.len()) as u64;
            self.all_keys += found.kvs.len() as u64;
            cursor.advance(&found);
        }
        seeder.close().await;
        Ok(())
    }
}

/// Whether a clean-up of this prefix would revoke a lease. It spares those to which another client has attached a key.
///
/// # Errors
/// When no member responds within `timeout`.
pub async fn has_revocable_lease(clients: &[Client], keys: &Keyspace, timeout: Duration) -> Result<bool, DatasetError> {
    let target = target(clients, timeout);
    Revoker::new(keys, &target).await.has_revocable_lease().await
}

fn target(clients: &[Client], timeout: Duration) -> Target {
    let retry_timeout = timeout * clients.len() as u32;
    Target { clients: clients.to_vec(), sink: Sink::discarding(), timeout, retry_timeout, stop: CancellationToken::new() }
}
