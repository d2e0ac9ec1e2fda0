//! The cluster's other client. It has keys, a lease and a watch, and it keeps writing while ticketcd runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, GetOptions, KeyValue, PutOptions, Txn, TxnOp, WatchOptions, WatchStream};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, ask};
use super::plan::Prefix;

/// Each of these is close to one of the prefixes that ticketcd is given.
const KEYS: [&str; 5] =
    ["/registry/pods/default/web", "/registry/secrets/default/token", "bench-results/1", "ticketcd-operator/state", "teams"];
const LEASED_KEY: &str = "/registry/masterleases/10.0.0.1";
/// Every write of the neighbour updates this key, and the neighbour watches it.
const HEARTBEAT: &str = "app/heartbeat";

/// The neighbour writes so little that the room which ticketcd leaves lasts for minutes.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
const WRITES_MAX: usize = 3_000;
/// After this time, the neighbour turns to the next voter.
const WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// A write that creates a key and updates the heartbeat.
#[derive(Clone)]
struct Write {
    key: String,
    /// `None` if the write was not acknowledged. It may have been applied all the same.
    revision: Option<i64>,
}

/// Whether the revision has grown by more than these writes can explain.
fn shows_other_writer(writes: &[Write], since_revision: i64) -> bool {
    let newest = writes.iter().filter_map(|write| write.revision).max().unwrap_or(0);
    let own = writes.iter().filter(|write| write.revision.is_none_or(|revision| revision > since_revision)).count();
    newest - since_revision > own as i64
}

pub struct Neighbour {
    /// The keys as they were before ticketcd started.
    keys: BTreeMap<String, KeyValue>,
    lease: i64,
    first_revision: i64,
    watch: WatchStream,
    writes: Arc<Mutex<Vec<Write>>>,
    stop: CancellationToken,
    writer: JoinHandle<()>,
}

/// What the neighbour finds in the end.
pub struct Inspection {
    pub harms: Vec<String>,
    /// The revisions that the neighbour wrote.
    pub revisions: BTreeSet<i64>,
    /// The number of keys that are not the neighbour's.
    pub other_keys: i64,
}

impl Neighbour {
    pub async fn move_in(cluster: &Cluster, prefix: Prefix) -> Self {
        let mut client = cluster.client();
        let mut names = KEYS.map(str::to_owned).to_vec();
        if prefix == (Prefix::Unterminated { is_occupied: true }) {
            names.push("loadbalancer/config".to_owned());
        }
        for name in &names {
            ask(client.put(name.as_str(), "precious", None)).await.unwrap();
        }
        let lease = ask(client.lease_grant(3_600, None)).await.unwrap().id();
        ask(client.put(LEASED_KEY, "precious", Some(PutOptions::new().with_lease(lease)))).await.unwrap();
        names.push(LEASED_KEY.to_owned());
        names.extend(Cluster::filler_keys());
        let mut keys = BTreeMap::new();
        for name in names {
            let stored = read(&mut client, &name).await.unwrap();
            keys.insert(name, stored);
        }

        let first_revision = cluster.revision().await;
        let watch = watch_heartbeat(&mut client, first_revision).await;
        let writes = Arc::default();
        let stop = CancellationToken::new();
        let writer = tokio::spawn(keep_writing(cluster.clients(), prefix, first_revision, Arc::clone(&writes), stop.clone()));
        Self { keys, lease, first_revision, watch, writes, stop, writer }
    }

    /// Whether ticketcd is known to have written after this revision.
    pub fn has_noticed_writes(&self, since_revision: i64) -> bool {
        shows_other_writer(&self.writes.lock(), since_revision)
    }

    /// Stops writing, and checks everything that the neighbour owns.
    pub async fn inspect(&mut self, cluster: &Cluster) -> Inspection {
        self.stop.cancel();
        (&mut self.writer).await.unwrap();
        let writes = self.writes.lock().clone();
        let mut client = cluster.client();
        let mut harms = Vec::new();

        let mut own_keys = i64::from(read(&mut client, HEARTBEAT).await.is_some());
        let mut damaged = Vec::new();
        for (name, before) in &self.keys {
            let now = read(&mut client, name).await;
            own_keys += i64::from(now.is_some());
            if now.is_none_or(|now| now.0 != before.0) {
                damaged.push(name);
            }
        }
        for write in &writes {
            let now = read(&mut client, &write.key).await;
            own_keys += i64::from(now.is_some());
            if write.revision.is_some() && now.map(|now| now.mod_revision()) != write.revision {
                damaged.push(&write.key);
            }
        }
        if let Some(first) = damaged.first() {
            harms.push(format!("{} of the neighbour's keys were deleted or changed, such as {first}", damaged.len()));
        }
        let all_keys = ask(client.get("", Some(GetOptions::new().with_all_keys().with_count_only()))).await.unwrap().count();

        if ask(client.lease_time_to_live(self.lease, None)).await.unwrap().ttl() <= 0 {
            harms.push("the neighbour's lease was revoked".to_owned());
        }
        if let Err(error) = ask(client.get(LEASED_KEY, Some(GetOptions::new().with_revision(self.first_revision)))).await {
            harms.push(format!("the neighbour's old revisions cannot be read: {error}"));
        }
        let acknowledged: BTreeSet<i64> = writes.iter().filter_map(|write| write.revision).collect();
        let revisions = self.read_watch(&mut client).await.unwrap_or_else(|harm| {
            harms.push(harm);
            acknowledged.clone()
        });
        if let Some(missed) = acknowledged.difference(&revisions).next() {
            harms.push(format!("the neighbour's watch missed revision {missed}"));
        }
        Inspection { harms, revisions, other_keys: all_keys - own_keys }
    }

    /// The revisions that the watch has delivered, up to the last heartbeat.
    async fn read_watch(&mut self, client: &mut Client) -> Result<BTreeSet<i64>, String> {
        let last_revision = read(client, HEARTBEAT).await.map_or(0, |heartbeat| heartbeat.mod_revision());
        let mut revisions = BTreeSet::new();
        let mut was_resumed = false;
        for _ in 0..2 * WRITES_MAX {
            let reached = revisions.last().copied().unwrap_or(self.first_revision);
            if reached >= last_revision {
                break;
            }
            match ask(self.watch.message()).await {
                Ok(Some(response)) if response.canceled() => {
                    return Err(format!("the neighbour's watch was cancelled: {}", response.cancel_reason()));
                }
                Ok(Some(response)) => revisions.extend(response.events().iter().map(|event| event.kv().unwrap().mod_revision())),
                // The stream breaks if its member is killed or stays frozen. Go's client would resume the watch too.
                _ if !was_resumed => {
                    was_resumed = true;
                    self.watch = watch_heartbeat(client, reached).await;
                }
                ended => return Err(format!("the neighbour's watch stopped at revision {reached}: {ended:?}")),
            }
        }
        Ok(revisions)
    }
}

async fn read(client: &mut Client, key: &str) -> Option<KeyValue> {
    ask(client.get(key, None)).await.unwrap().take_kvs().pop()
}

async fn watch_heartbeat(client: &mut Client, after_revision: i64) -> WatchStream {
    ask(client.watch(HEARTBEAT, Some(WatchOptions::new().with_start_revision(after_revision + 1)))).await.unwrap()
}

async fn keep_writing(
    mut clients: Vec<Client>,
    prefix: Prefix,
    first_revision: i64,
    writes: Arc<Mutex<Vec<Write>>>,
    stop: CancellationToken,
) {
    let contested_folder = match prefix {
        Prefix::Default | Prefix::Folder => "app/events/",
        Prefix::Unterminated { .. } => "loadbalancer/",
        Prefix::Slash => "/registry/events/",
        Prefix::Shared => "team/service/",
    };
    for number in 0..WRITES_MAX {
        if stop.is_cancelled() {
            return;
        }
        // ticketcd may refuse a prefix that is in use, so the neighbour enters it only after ticketcd has.
        let folder = if shows_other_writer(&writes.lock(), first_revision) { contested_folder } else { "app/events/" };
        let key = format!("{folder}{number}");
        let txn = Txn::new().and_then([TxnOp::put(key.as_str(), "1", None), TxnOp::put(HEARTBEAT, "1", None)]);
        let revision = match tokio::time::timeout(WRITE_TIMEOUT, clients[0].txn(txn)).await {
            Ok(Ok(response)) => Some(response.header().unwrap().revision()),
            // Faults and elections make single writes fail. An alarm would persist, and is found in the end.
            _ => {
                clients.rotate_left(1);
                None
            }
        };
        writes.lock().push(Write { key, revision });
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}
