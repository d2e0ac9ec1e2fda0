//! Buyers without anything of ticketcd: each reads the stock and writes it back in a transaction with a compare, with values of the same size.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, Txn, TxnOp, TxnOpResponse, WatchOptions};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use ticketcd_shop::dataset::Dataset;
use ticketcd_testbed::testbed::{Access, Route, Testbed};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::BUYERS_PER_CHANNEL;

/// As long as a buyer of ticketcd pauses.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

pub(crate) struct PlainLoop {
    clients: Vec<etcd_client::Client>,
    /// Each with one of its ticket types.
    events: Arc<[(String, String)]>,
    buyers: u32,
    seeds: ChaCha8Rng,
    _watches: JoinSet<()>,
}

impl PlainLoop {
    /// Connects to every member, and watches it.
    pub(crate) async fn start(testbed: &Testbed, dataset: &Dataset, buyers: u32) -> Self {
        let mut clients = Vec::new();
        let mut watches = JoinSet::new();
        for member in testbed.members() {
            let Access { endpoint, .. } = testbed.access(member, Route::Harness).expect("a member");
            let endpoint = endpoint.to_string();
            for _ in 0..buyers.div_ceil(BUYERS_PER_CHANNEL) {
                clients.push(connect(&endpoint).await);
            }
            // On a connection of its own, like a collector.
            watches.spawn(watch(connect(&endpoint).await));
        }
        let events = dataset.catalogue.events.iter().map(|event| (event.id.clone(), event.kinds[0].kind.clone())).collect();
        Self { clients, events, buyers, seeds: ChaCha8Rng::seed_from_u64(1), _watches: watches }
    }

    /// Buys until `over`, and waits for the attempts in flight.
    pub(crate) async fn drive(&mut self, over: &CancellationToken) {
        let mut tasks = JoinSet::new();
        for buyer in 0..self.buyers {
            let client = self.clients[buyer as usize % self.clients.len()].clone();
            let events = Arc::clone(&self.events);
            let mut random = ChaCha8Rng::seed_from_u64(self.seeds.random());
            let over = over.clone();
            tasks.spawn(async move {
                while !over.is_cancelled() {
                    let (event, kind) = &events[random.random_range(0..events.len())];
                    // An overloaded etcd rejects requests. A buyer that stopped over that would relieve it.
                    if buy(&client, event, kind, buyer).await.is_err() {
                        tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                    }
                }
            });
        }
        tasks.join_all().await;
    }
}

async fn watch(mut client: etcd_client::Client) {
    let options = WatchOptions::new().with_range([0]).with_start_revision(1);
    let mut watch = client.watch([0], Some(options)).await.expect("a watch");
    while let Ok(Some(_)) = watch.message().await {}
}

/// One attempt to buy.
async fn buy(client: &etcd_client::Client, event: &str, kind: &str, buyer: u32) -> Result<(), etcd_client::Error> {
    let (event_key, tickets) = (format!("event:{event}"), format!("ticket:{event}:"));
    let (ticket, purchases) = (format!("{tickets}{kind}"), format!("purchase:user{buyer}:{event}"));
    let reads = || {
        let all = GetOptions::new().with_prefix();
        [TxnOp::get(event_key.as_str(), None), TxnOp::get(tickets.as_str(), Some(all)), TxnOp::get(purchases.as_str(), None)]
    };
    let read = client.kv_client().txn(Txn::new().and_then(reads())).await?;
    let found: Vec<KeyValue> = read.op_responses().into_iter().flat_map(found).collect();
    let of = |key: &str| found.iter().find(|kv| kv.key() == key.as_bytes());
    let keys = [ticket.as_str(), &event_key, &purchases];
    let compares = keys.map(|key| Compare::mod_revision(key, CompareOp::Equal, of(key).map_or(0, KeyValue::mod_revision)));
    let writes = keys.map(|key| {
        // A purchase makes the array of its user longer.
        let old = of(key).map(KeyValue::value).unwrap_or_default().to_vec();
        let value = if key == purchases { [&old[..], &[b'p'; 120]].concat() } else { old };
        TxnOp::put(key, value, None)
    });
    let txn = Txn::new().when(compares).and_then(writes).or_else(reads());
    client.kv_client().txn(txn).await.map(drop)
}

fn found(response: TxnOpResponse) -> Vec<KeyValue> {
    if let TxnOpResponse::Get(mut response) = response { response.take_kvs() } else { Vec::new() }
}

/// A connection to a member's socket.
async fn connect(endpoint: &str) -> etcd_client::Client {
    let path = endpoint.strip_prefix("unix:").unwrap_or(endpoint).trim_start_matches("//").to_owned();
    let connector = tower::service_fn(move |_| {
        let path = path.clone();
        async move { tokio::net::UnixStream::connect(path).await.map(hyper_util::rt::TokioIo::new) }
    });
    let channel = tonic::transport::Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector);
    etcd_client::Client::from_channel(etcd_client::Channel::Tonic(channel), None).await.expect("a client")
}
