//! How a load is divided among processes, so that etcd sees the same load however many there are.

use std::ops::Range;

use ticketcd_base::settings::types::Watchers;
use ticketcd_client::etcd::{Client, ClientError};

use super::settings::Load as LoadSettings;

/// The part of a load that one process runs.
#[derive(Clone, Debug)]
pub struct Share {
    /// The numbers of the workers in this process, or of its fans.
    pub workers: Range<u32>,
    /// The number of processes that share the load. They all generate the same arrival times from the seed, and take them in turn.
    pub processes: usize,
    /// This process's position among them, from 0.
    pub position: usize,
}

impl Share {
    /// The share of a process that runs the whole load alone.
    pub fn whole(settings: &LoadSettings) -> Self {
        Self { workers: 0..settings.clients(), processes: 1, position: 0 }
    }

    /// This process's part of a number of things that the processes take in turn, such as operations.
    pub(crate) fn of(&self, total: u32) -> u32 {
        total.saturating_sub(self.position as u32).div_ceil(self.processes as u32)
    }

    /// The clients for this process's workers: one for each of `members`, with its part of the load's connections, but at least one.
    ///
    /// # Errors
    /// When a certificate cannot be read.
    pub async fn clients(&self, settings: &LoadSettings, members: &[Client]) -> Result<Vec<Client>, ClientError> {
        let mut clients = Vec::new();
        for member in members {
            clients.push(member.with_connections(self.of(settings.channels.into())).await?);
        }
        Ok(clients)
    }

    /// This process's part of the load's watches and their streams, but at least one of each.
    pub fn watches(&self, whole: &Watchers) -> Watchers {
        let streams = u8::try_from(self.of(whole.streams.into())).unwrap_or(whole.streams);
        Watchers { open_max: self.of(whole.open_max).max(1), streams: streams.max(1), ..whole.clone() }
    }
}
