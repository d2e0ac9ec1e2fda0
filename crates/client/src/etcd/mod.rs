//! Clients of members: requests, failover, the meaning of errors, watches, samples, metrics.

pub mod admission;
pub mod audit;
mod balancer;
pub mod barrier;
mod channel;
pub mod client;
mod client_error;
pub mod cluster_version;
pub mod collector;
mod connect_failure;
mod connection;
mod dial;
pub mod endpoint;
pub mod errors;
pub mod features;
pub mod fit;
pub mod generated;
pub mod isolation;
pub mod known_members;
mod lock_queue;
pub mod maintainer;
pub mod metrics;
pub mod outage_probe;
pub mod overload;
pub mod page;
pub mod probe;
mod public_status;
pub mod quorum;
pub mod quota;
mod raft_state;
mod readiness;
pub mod recording_client;
pub mod remains;
pub mod roll_call;
pub mod sampler;
pub mod seeding;
mod services;
mod tls;
pub mod unix_socket;
pub mod variables;
pub mod watch;
pub mod watches;

pub use balancer::Balancer;
pub use client::{Client, ListedMember};
pub use client_error::ClientError;
pub use collector::{CollectedRange, CollectorProgress, Collectors};
pub use connect_failure::ConnectFailure;
pub use endpoint::{Endpoint, EndpointError, Security};
pub use errors::CallError;
pub use fit::InvalidResponse;
pub use recording_client::RecordingClient;
pub use tls::{CertificateFault, CredentialError, ring_provider};
pub use watch::{Watch, WatchRange, uses_requested_watch_id};
pub use watches::Watches;

use std::pin::Pin;
use std::time::Duration;

use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{MemberIndex, Revision};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// The member at a position of a list of clients. A cluster has at most 9 members.
pub fn member_at(position: usize) -> MemberIndex {
    debug_assert!(position < usize::from(u8::MAX), "no cluster has {position} members");
    MemberIndex(u8::try_from(position).unwrap_or(u8::MAX))
}

/// The member that a worker uses first: workers are distributed evenly over the members.
pub fn member_of_worker(worker: usize, clients: &[Client]) -> MemberIndex {
    debug_assert!(!clients.is_empty(), "a cluster has a member");
    member_at(worker % clients.len().max(1))
}

/// The member that says that it is the leader. A deposed leader may not have noticed yet, so the latest term wins.
pub async fn find_leader(clients: &[Client], timeout: Duration) -> Option<MemberIndex> {
    let statuses = ask_all(clients, |_, client| async move { client.status(timeout).await.ok() }).await;
    let leaders =
        statuses.into_iter().filter_map(|(member, status)| Some((member, status.filter(|status| status.leader_id == status.member_id)?)));
    leaders.max_by_key(|(_, status)| status.raft_term).map(|(member, _)| member)
}

/// Asks every member at once. The responses are in the order of the members.
async fn ask_all<T, F>(clients: &[Client], ask: impl Fn(MemberIndex, Client) -> F) -> Vec<(MemberIndex, T)>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    let mut responses = Vec::new();
    for (position, client) in clients.iter().enumerate() {
        let member = member_at(position);
        let response = ask(member, client.clone());
        let (sender, receiver) = oneshot::channel();
        // With one type for all tasks, tokio's task code is compiled once instead of once for each caller.
        let task: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(async move { drop(sender.send((member, response.await))) });
        tasks.spawn(task);
        responses.push(receiver);
    }
    tasks.join_all().await;
    responses.iter_mut().map(|receiver| receiver.try_recv().expect("every task has sent its response")).collect()
}

/// The highest revision of a message's events; 0, which changes nothing, if it had none.
fn last_revision(events: &[WatchEvent]) -> Revision {
    debug_assert!(!events.is_empty(), "a message without events is a progress notification");
    events.iter().map(|event| event.kv.mod_revision).max().unwrap_or(0)
}
