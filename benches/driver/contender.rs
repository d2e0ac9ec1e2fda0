//! A variant on a cluster of its own, which is loaded only while it is that variant's turn.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use tempfile::TempDir;
use ticketcd::scenario::types::{Cluster, Popularity, Scenario, Stock};
use ticketcd_client::etcd::Client;
use ticketcd_client::etcd::collector::Collectors;
use ticketcd_client::record::{Reader, Recorder, Sink};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::writer::HistoryWriter;
use ticketcd_load::{Load, OrderGenerator, ShopWorkload};
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::{self, Dataset, LoadOptions, RETRY_TIMEOUT, Target};
use ticketcd_shop::shop::{Shop, StrategyContext};
use ticketcd_testbed::testbed::{Prepared, Route, StartOptions, Testbed};
use tokio_util::sync::CancellationToken;

use crate::plain::PlainLoop;
use crate::{BUYERS_PER_CHANNEL, Measured, Variant};

const EVENTS: u32 = 1_000;
const TIMEOUT: Duration = Duration::from_secs(30);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Contender {
    testbed: Testbed,
    /// Asks for the revision.
    observer: Client,
    buyers: Buyers,
    /// Of all its turns.
    total: Counted,
    _scratch: TempDir,
}

enum Buyers {
    Plain(Box<PlainLoop>),
    Driver(Box<Driver>),
}

impl Contender {
    /// Starts a cluster, and writes the dataset.
    pub(crate) async fn start(variant: Variant, members: u8, buyers: u32) -> Self {
        let scenario = scenario(members, buyers);
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let testbed = start_cluster(&scenario.cluster, variant.proxies).await;
        let direct = testbed.clients(Route::Harness, 1).await.expect("clients");
        let dataset = Dataset::generate(&scenario.dataset, 1, &Keyspace::new("")).expect("a dataset");
        let target = Target {
            clients: direct.clone(),
            sink: Sink::discarding(),
            timeout: TIMEOUT,
            retry_timeout: RETRY_TIMEOUT,
            stop: CancellationToken::new(),
        };
        dataset::load(&dataset, &target, LoadOptions::default(), |_| {}).await.expect("the dataset is written");
        let buyers = if variant.is_driver {
            let history = scratch.path().join("history.zst");
            Buyers::Driver(Box::new(Driver::start(&testbed, &scenario, &dataset, variant, &history).await))
        } else {
            Buyers::Plain(Box::new(PlainLoop::start(&testbed, &dataset, buyers).await))
        };
        Self { testbed, observer: direct[0].clone(), buyers, total: Counted::default(), _scratch: scratch }
    }

    /// Loads the cluster, and measures a window in the middle of that.
    pub(crate) async fn take_turn(&mut self, warm_up: Duration, window: Duration) {
        let over = CancellationToken::new();
        let buying = async {
            match &mut self.buyers {
                Buyers::Plain(plain) => plain.drive(&over).await,
                Buyers::Driver(driver) => drop(driver.load.drive(Phase::Measurement, warm_up + window + TIMEOUT, 0.0, &over).await),
            }
        };
        let measuring = async {
            let _ends_load = over.drop_guard_ref();
            tokio::time::sleep(warm_up).await;
            self.total.add_window(&self.observer, window).await;
        };
        tokio::join!(buying, measuring);
    }

    pub(crate) async fn finish(self) -> Measured {
        match self.buyers {
            Buyers::Plain(plain) => drop(plain),
            Buyers::Driver(driver) => driver.stop().await,
        }
        self.testbed.stop().await;
        let Counted { purchases, cpu_us, time } = self.total;
        let purchases = purchases.max(1) as f64;
        Measured { cpu_us_per_purchase: cpu_us as f64 / purchases, purchases_per_second: purchases / time.as_secs_f64() }
    }
}

fn scenario(members: u8, buyers: u32) -> Scenario {
    let mut scenario = Scenario::new("driver");
    scenario.cluster.members = members;
    scenario.dataset.events = EVENTS;
    scenario.dataset.users = 2 * buyers;
    scenario.dataset.stock = Stock { min: 1_000_000, max: 1_000_000 };
    scenario.dataset.popularity = Popularity::Uniform;
    scenario.load.buyers = buyers;
    // The loop has no timeout.
    scenario.load.timeout.0 = TIMEOUT;
    scenario
}

async fn start_cluster(cluster: &Cluster, proxies: bool) -> Testbed {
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
struct Driver {
    load: Load,
    collectors: Option<Collectors>,
    recorder: Option<Recorder>,
}

impl Driver {
    async fn start(testbed: &Testbed, scenario: &Scenario, dataset: &Dataset, variant: Variant, history: &Path) -> Self {
        let settings = &scenario.load;
        let channels = settings.buyers.div_ceil(BUYERS_PER_CHANNEL).try_into().expect("few channels");
        let clients = testbed.clients(Route::Load, channels).await.expect("clients");
        let direct = testbed.clients(Route::Harness, 1).await.expect("clients");
        let (sink, recorder) = if variant.records {
            let history = History(HistoryWriter::create(history).expect("a new file"));
            let (sink, recorder) = Recorder::start(vec![Box::new(history)]).expect("a recorder");
            (sink, Some(recorder))
        } else {
            (Sink::discarding(), None)
        };
        let collectors = variant.collects.then(|| Collectors::start(&direct, &sink, 1));
        let shop = Shop {
            keys: Keyspace::new(""),
            run_tag: "r1".into(),
            date: "01-05-2026 20:00".into(),
            strategy: settings.strategy.start(&StrategyContext::of(settings.buyers)),
        };
        let orders = OrderGenerator::new(settings, scenario.dataset.popularity, &dataset.catalogue);
        let workload = ShopWorkload::new(settings, 1, shop, orders, None);
        Self { load: Load::new(settings, 1, Box::new(workload), &clients, sink), collectors, recorder }
    }

    async fn stop(self) {
        self.load.close().await;
        if let Some(collectors) = self.collectors {
            collectors.stop().await;
        }
        if let Some(recorder) = self.recorder {
            tokio::task::spawn_blocking(|| recorder.finish()).await.expect("no panic").expect("a history");
        }
    }
}

/// Each purchase is one revision, so etcd counts them, in the same way for both clients.
#[derive(Default)]
struct Counted {
    purchases: i64,
    cpu_us: i64,
    time: Duration,
}

impl Counted {
    async fn add_window(&mut self, cluster: &Client, window: Duration) {
        let first = revision(cluster).await;
        let began = Instant::now();
        let cpu_us_before = cpu_us();
        tokio::time::sleep(window).await;
        self.purchases += revision(cluster).await - first;
        self.cpu_us += cpu_us() - cpu_us_before;
        self.time += began.elapsed();
    }
}

async fn revision(cluster: &Client) -> i64 {
    cluster.status(TIMEOUT).await.expect("a status").revision
}

fn cpu_us() -> i64 {
    let usage = getrusage(UsageWho::RUSAGE_SELF).expect("the usage of this process");
    usage.user_time().num_microseconds() + usage.system_time().num_microseconds()
}
