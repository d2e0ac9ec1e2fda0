//! What a purchase costs the client: the driver of ticketcd against a loop of `etcd-client` that sends the same requests.
//!
//! `make bench-compare` measures all variants in turn, each on a new cluster, then what the parts of the driver cost ([`parts`]) and
//! whole runs ([`runs`]), and writes the tables into `docs/performance.md`. CPU time is that of this process; members and their
//! supervisors are others.
//! `cargo bench --bench driver -- [FILE] [ROUNDS] [SECONDS] [TABLE]` measures otherwise; TABLE is `buyers`, `members`, `parts` or `runs`.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

mod parts;
mod runs;
mod tables;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, Txn, TxnOp, TxnOpResponse, WatchOptions};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use ticketcd::dataset::{self, Dataset, LoadOptions, RETRY_TIMEOUT, Target};
use ticketcd::etcd::Client;
use ticketcd::etcd::collector::Collectors;
use ticketcd::load::{Load, OrderGenerator, ShopWorkload};
use ticketcd::record::{Reader, Recorder, Sink};
use ticketcd::scenario::types::{Cluster, Popularity, Scenario, Stock};
use ticketcd::shop::{Shop, StrategyContext};
use ticketcd::testbed::{Access, Prepared, Route, StartOptions, Testbed};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::writer::HistoryWriter;
use ticketcd_model::Keyspace;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use tables::spread;

/// As in the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const EVENTS: u32 = 1_000;
/// The warm-up grows with the buyers, whose first requests are all reads.
const WARM_UP: Duration = Duration::from_millis(500);
const WARM_UP_PER_BUYER: Duration = Duration::from_micros(300);
/// So does the measured time: thousands of buyers move in waves of several seconds, and a window must hold several.
const DURATION_PER_BUYER: Duration = Duration::from_millis(1);
/// Both clients have one connection to each member for so many buyers. With thousands of calls on one, `tonic`'s channel and etcd
/// deadlock: neither reads until it can write.
const BUYERS_PER_CHANNEL: u32 = 1_000;
/// As long as a buyer of ticketcd pauses.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(30);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Variant {
    name: &'static str,
    /// The driver of ticketcd, or the loop.
    is_driver: bool,
    records: bool,
    collects: bool,
    proxies: bool,
}

const LOOP: Variant =
    Variant { name: "`etcd-client` loop, three watches", is_driver: false, records: false, collects: true, proxies: false };
const DRIVER: Variant = Variant { name: "ticketcd", is_driver: true, records: true, collects: true, proxies: false };

/// The numbers of members and buyers in each table.
const BY_BUYERS: [(u8, u32); 4] = [(3, 64), (3, 256), (3, 1_000), (3, 10_000)];
const BY_MEMBERS: [(u8, u32); 2] = [(1, 256), (5, 256)];

/// One measurement.
#[derive(Clone, Copy, Debug)]
struct Measured {
    cpu_us_per_purchase: f64,
    purchases_per_second: f64,
}

fn main() {
    let (document, rounds, seconds) = tables::arguments(7, 4);
    let only = std::env::args().filter(|argument| argument != "--bench").nth(4);
    let all: [(&str, &dyn Fn() -> String); 4] = [
        ("buyers", &|| compare(&BY_BUYERS, rounds, seconds)),
        ("members", &|| compare(&BY_MEMBERS, rounds, seconds)),
        ("parts", &|| parts::table(2 * rounds, seconds)),
        ("runs", &|| runs::table(rounds)),
    ];
    for (name, measure) in all.into_iter().filter(|(name, _)| only.as_ref().is_none_or(|only| only == name)) {
        let table = measure();
        println!("{table}");
        if let Some(path) = &document {
            tables::replace(path, name, table.trim_end());
        }
    }
}

/// Drives one variant on a new cluster.
fn measure(round: u64, members: u8, buyers: u32, variant: Variant, seconds: u64) -> Measured {
    // A runtime for each, so that nothing of one is left for the next.
    let runtime = ticketcd::cli::runtime().expect("a runtime");
    let measured = runtime.block_on(measure_on_cluster(members, buyers, variant, Duration::from_secs(seconds)));
    eprintln!(
        "round {round}: members {members}, buyers {buyers}, {}: {:.1} µs, {:.0}/s",
        variant.name, measured.cpu_us_per_purchase, measured.purchases_per_second
    );
    measured
}

async fn measure_on_cluster(members: u8, buyers: u32, variant: Variant, duration: Duration) -> Measured {
    let mut scenario = Scenario::new("driver");
    scenario.cluster.members = members;
    scenario.dataset.events = EVENTS;
    scenario.dataset.users = 2 * buyers;
    scenario.dataset.stock = Stock { min: 1_000_000, max: 1_000_000 };
    scenario.dataset.popularity = Popularity::Uniform;
    scenario.load.buyers = buyers;
    // The loop has no timeout.
    scenario.load.timeout.0 = TIMEOUT;
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let testbed = start(&scenario.cluster, variant.proxies).await;
    let channels = buyers.div_ceil(BUYERS_PER_CHANNEL).try_into().expect("few channels");
    let load_clients = testbed.clients(Route::Load, channels).await.expect("clients");
    let direct = testbed.clients(Route::Harness, 1).await.expect("clients");
    let keys = Keyspace::new("");
    let dataset = Dataset::generate(&scenario.dataset, 1, &keys).expect("a dataset");
    let target = Target {
        clients: direct.clone(),
        sink: Sink::discarding(),
        timeout: TIMEOUT,
        retry_timeout: RETRY_TIMEOUT,
        stop: CancellationToken::new(),
    };
    dataset::load(&dataset, &target, LoadOptions::default(), |_| {}).await.expect("the dataset is written");
    let meter =
        Meter { cluster: &direct[0], warm_up: WARM_UP + WARM_UP_PER_BUYER * buyers, duration: duration + DURATION_PER_BUYER * buyers };
    let measured = if variant.is_driver {
        drive(&scenario, &dataset, variant, (&load_clients, &direct), &meter, scratch.path().join("history.zst")).await
    } else {
        let events = dataset.catalogue.events.iter().map(|event| (event.id.clone(), event.kinds[0].kind.clone())).collect();
        call_in_a_loop(&testbed, events, buyers, &meter).await
    };
    testbed.stop().await;
    measured
}

async fn start(cluster: &Cluster, proxies: bool) -> Testbed {
    let supervisor = PathBuf::from(env!("CARGO_BIN_EXE_ticketcd"));
    let options = StartOptions { shape_peers: proxies, shape_clients: proxies, ..StartOptions::new(supervisor) };
    let prepared = Prepared::new(cluster).expect("etcd: run `ticketcd etcd install latest` first");
    let testbed = prepared.start(options, Sink::discarding()).await.expect("members start");
    testbed.await_healthy(HEALTH_TIMEOUT).await.expect("healthy members");
    testbed
}

/// Keeps the history, as a run does.
struct History(HistoryWriter);

impl Reader for History {
    fn observe(&mut self, event: &Event) -> std::io::Result<()> {
        self.0.append(event)
    }

    fn idle(&mut self) -> std::io::Result<()> {
        self.0.flush_if_due()
    }
}

/// The load of a run.
async fn drive(
    scenario: &Scenario,
    dataset: &Dataset,
    variant: Variant,
    (clients, direct): (&[Client], &[Client]),
    meter: &Meter<'_>,
    history: PathBuf,
) -> Measured {
    let (sink, recorder) = if variant.records {
        let history = History(HistoryWriter::create(&history).expect("a new file"));
        let (sink, recorder) = Recorder::start(vec![Box::new(history)]).expect("a recorder");
        (sink, Some(recorder))
    } else {
        (Sink::discarding(), None)
    };
    let collectors = variant.collects.then(|| Collectors::start(direct, &sink, 1));
    let settings = &scenario.load;
    let shop = Shop {
        keys: Keyspace::new(""),
        run_tag: "r1".into(),
        date: "01-05-2026 20:00".into(),
        strategy: settings.strategy.start(&StrategyContext::of(settings.buyers)),
    };
    let workload = ShopWorkload::new(
        &scenario.load,
        1,
        shop,
        OrderGenerator::new(&scenario.load, scenario.dataset.popularity, &dataset.catalogue),
        None,
    );
    let mut load = Load::new(settings, 1, Box::new(workload), clients, sink.clone());
    let over = CancellationToken::new();
    let measuring = async {
        let _ends_load = over.drop_guard_ref();
        meter.measure().await
    };
    let (_, measured) = tokio::join!(load.drive(Phase::Steady, meter.duration + TIMEOUT, 0.0, &over), measuring);
    load.close().await;
    if let Some(collectors) = collectors {
        collectors.stop().await;
    }
    drop(sink);
    if let Some(recorder) = recorder {
        tokio::task::spawn_blocking(|| recorder.finish()).await.expect("no panic").expect("a history");
    }
    measured
}

/// Buyers without anything of ticketcd: each reads the stock and writes it back in a guarded transaction, with values of the same size.
async fn call_in_a_loop(testbed: &Testbed, events: Vec<(String, String)>, buyers: u32, meter: &Meter<'_>) -> Measured {
    let mut clients = Vec::new();
    let mut tasks = JoinSet::new();
    for member in testbed.members() {
        let Access { endpoint, .. } = testbed.access(member, Route::Harness).expect("a member");
        let endpoint = endpoint.to_string();
        for _ in 0..buyers.div_ceil(BUYERS_PER_CHANNEL) {
            clients.push(connect(&endpoint).await);
        }
        // On a connection of its own, like a collector.
        let mut client = connect(&endpoint).await;
        tasks.spawn(async move {
            let options = WatchOptions::new().with_range([0]).with_start_revision(1);
            let mut watch = client.watch([0], Some(options)).await.expect("a watch");
            while let Ok(Some(_)) = watch.message().await {}
        });
    }
    let events = Arc::new(events);
    for buyer in 0..buyers {
        let client = clients[buyer as usize % clients.len()].clone();
        let events = Arc::clone(&events);
        tasks.spawn(async move {
            let mut random = ChaCha8Rng::seed_from_u64(buyer.into());
            loop {
                let (event, kind) = &events[random.random_range(0..events.len())];
                // An overloaded etcd rejects requests. A buyer that stopped over that would relieve it.
                if buy(&client, event, kind, buyer).await.is_err() {
                    tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        });
    }
    let measured = meter.measure().await;
    tasks.shutdown().await;
    measured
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

/// Measures a window in the middle of a load. Each purchase is one revision, so etcd counts them, in the same way for both clients.
struct Meter<'cluster> {
    cluster: &'cluster Client,
    warm_up: Duration,
    duration: Duration,
}

impl Meter<'_> {
    async fn measure(&self) -> Measured {
        tokio::time::sleep(self.warm_up).await;
        let first = self.revision().await;
        let began = Instant::now();
        let cpu_us_before = cpu_us();
        tokio::time::sleep(self.duration).await;
        let purchases = (self.revision().await - first).max(1) as f64;
        Measured {
            cpu_us_per_purchase: (cpu_us() - cpu_us_before) as f64 / purchases,
            purchases_per_second: purchases / began.elapsed().as_secs_f64(),
        }
    }

    async fn revision(&self) -> i64 {
        self.cluster.status(TIMEOUT).await.expect("a status").revision
    }
}

fn cpu_us() -> i64 {
    let usage = getrusage(UsageWho::RUSAGE_SELF).expect("the usage of this process");
    usage.user_time().num_microseconds() + usage.system_time().num_microseconds()
}

/// A figure of a measurement.
type Figure = fn(&Measured) -> f64;

/// The loop and the driver in one round. They take turns in going first, because the machine's speed drifts.
fn pair(round: u64, members: u8, buyers: u32, seconds: u64) -> [Measured; 2] {
    let shift = usize::from(round.is_multiple_of(2));
    let mut order = [LOOP, DRIVER];
    order.rotate_left(shift);
    let mut measured = order.map(|variant| measure(round, members, buyers, variant, seconds));
    measured.rotate_left(shift);
    measured
}

fn compare(sizes: &[(u8, u32)], rounds: u64, seconds: u64) -> String {
    let mut table = "| members | buyers | sold/s, loop | throughput, ratio | CPU µs per purchase, loop | CPU, ratio |\n".to_owned();
    table.push_str("|---:|---:|---:|---:|---:|---:|\n");
    for &(members, buyers) in sizes {
        let pairs: Vec<_> = (1..=rounds).map(|round| pair(round, members, buyers, seconds)).collect();
        let figures: [Figure; 2] = [|one| one.purchases_per_second, |one| one.cpu_us_per_purchase];
        let [rate, cpu] = figures.map(|figure| {
            let of_loop = pairs.iter().map(|[plain, _]| figure(plain)).collect();
            let ratios = pairs.iter().map(|[plain, driver]| figure(driver) / figure(plain)).collect();
            format!("{} | {}", spread(of_loop, 0), spread(ratios, 2))
        });
        // Writing to a string does not fail.
        let _ = writeln!(table, "| {members} | {buyers} | {rate} | {cpu} |");
    }
    // Figures of an unoptimised build are higher, those of this program more than those of its libraries.
    let build = if cfg!(debug_assertions) { "development build" } else { "optimised build" };
    let etcd = ticketcd::release::resolve(None).map(|etcd| etcd.info().version).unwrap_or_default();
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    format!(
        "{table}\nMedian (lowest–highest) of {rounds} rounds of {seconds} s and 1 ms per buyer; {build}, etcd {etcd}, {processors} CPUs for everything."
    )
}
