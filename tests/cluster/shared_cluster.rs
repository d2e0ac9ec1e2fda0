//! A sale on real members that other clients use at the same time, recorded and judged under its prefix only.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ticketcd::scenario::types::{self, Scenario};
use ticketcd_client::etcd::audit::{Paging, audit_under_prefix};
use ticketcd_client::etcd::barrier::barrier;
use ticketcd_client::etcd::sampler::Sampler;
use ticketcd_client::etcd::{Client, CollectedRange, Collectors};
use ticketcd_client::record::Sink;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::{Ended, Event, Phase, PhaseBegan};
use ticketcd_history::request::{Put, Request, Txn, TxnOp};
use ticketcd_history::run_info::{MemberInfo, RunInfo};
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_history::{Blob, MemberIndex};
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::{Judge, Judgement};
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_load::{Load, OrderGenerator, ShopWorkload};
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::{self, Dataset, LoadOptions, Target};
use ticketcd_shop::shop::{Shop, StrategyContext};
use ticketcd_testbed::testbed::Route;
use tokio_util::sync::CancellationToken;

use crate::member::{Kept, TIMEOUT};
use crate::support::{eventually, start_testbed};

/// How long a member may take under this load.
const PATIENCE: Duration = Duration::from_secs(30);

/// Keys of others, on both sides of every prefix of a run.
const FOREIGN_KEYS: usize = 5_000;

/// Keys in one transaction of the foreign data.
const BATCH: usize = 100;

/// Rounds of load until enough was sold.
const ROUNDS_MAX: usize = 60;

fn foreign_key(number: usize) -> Blob {
    let side = if number.is_multiple_of(2) { "a" } else { "z" };
    format!("{side}/registry/{number}").into()
}

fn put(key: Blob, value: &str) -> Put {
    Put { key, value: value.into(), ..Put::default() }
}

async fn written(client: &Client, request: Request) -> bool {
    matches!(client.call(&request, TIMEOUT).await, CallOutcome::Ok(_))
}

/// One writer at each member, until it is stopped; returns the number of their writes.
fn write_elsewhere(clients: &[Client], over: &CancellationToken) -> Arc<AtomicU64> {
    let writes = Arc::new(AtomicU64::new(0));
    for (writer, client) in clients.iter().cloned().enumerate() {
        let (writes, over) = (Arc::clone(&writes), over.clone());
        tokio::spawn(async move {
            let mut number = writer;
            while !over.is_cancelled() {
                number = (number + 7) % FOREIGN_KEYS;
                let is_written = written(&client, Request::Put(put(foreign_key(number), "changed"))).await;
                writes.fetch_add(u64::from(is_written), Ordering::Relaxed);
            }
        });
    }
    writes
}

/// A run under a prefix: its record, judged.
struct Run {
    info: RunInfo,
    events: Vec<Event>,
}

impl Run {
    /// Seeds a shop, sells until enough was sold, drains and audits. `disturbance` is a key that another client writes meanwhile.
    async fn of(prefix: &str, clients: &[Client], disturbance: Option<&str>) -> Self {
        let (kept, sink, recorder) = Kept::start();
        let keys = Keyspace::new(prefix);
        let scenario = Scenario { load: types::Load { buyers: 8, ..types::Load::default() }, ..Scenario::new("shared") };
        let collected = CollectedRange::under_prefix(prefix, clients, TIMEOUT).await.unwrap();
        assert_eq!(collected.keys_before, Some(0));
        let collectors = Collectors::start(clients, &sink, collected);
        let sampler = Sampler::start(clients.to_vec(), sink.clone());

        enter(&sink, Phase::Seed).await;
        let dataset = Dataset::generate(&types::Dataset { users: 20, events: 2, ..types::Dataset::default() }, 7, &keys).unwrap();
        let target = Target {
            clients: clients.to_vec(),
            sink: sink.clone(),
            timeout: TIMEOUT,
            retry_timeout: dataset::RETRY_TIMEOUT,
            stop: CancellationToken::new(),
        };
        dataset::load(&dataset, &target, LoadOptions::default(), |_| {}).await.unwrap();

        enter(&sink, Phase::Measurement).await;
        if let Some(key) = disturbance {
            assert!(written(&clients[0], Request::Put(put(keys.key(key), "not of the run"))).await);
        }
        let shop = Shop {
            keys: keys.clone(),
            run_tag: "r1".into(),
            date: "01-05-2026 20:00".into(),
            strategy: scenario.load.strategy.start(&StrategyContext::of(scenario.load.buyers)),
        };
        let generator = OrderGenerator::new(&scenario.load, scenario.dataset.popularity, &dataset.catalogue);
        let workload = ShopWorkload::new(&scenario.load, 7, shop, generator, None);
        let mut load = Load::new(&scenario.load, 7, Box::new(workload), clients, sink.clone());
        for _ in 0..ROUNDS_MAX {
            load.drive(Phase::Measurement, Duration::from_millis(500), 0.0, &CancellationToken::new()).await;
            if sold(&kept.events()) >= 50 {
                break;
            }
        }
        load.close().await;

        enter(&sink, Phase::Drain).await;
        let last = barrier(clients, &sink, &keys, "r1", PATIENCE).await.unwrap();
        collectors.await_revision(last, PATIENCE).await.unwrap();
        enter(&sink, Phase::Audit).await;
        audit_under_prefix(prefix, clients, &Paging::default(), &sink).await;
        collectors.stop().await;
        sampler.stop().await;
        sink.record(Event::Ended(Ended { at: sink.now(), interrupted: false, stopped: None })).await;
        drop((sink, target));
        recorder.finish().unwrap();

        let member = |index: usize| {
            let name = MemberIndex(u8::try_from(index).unwrap()).name();
            MemberInfo { name, member_id: 0, endpoint: String::new(), log: None }
        };
        let members = (0..clients.len()).map(member).collect();
        let (run_tag, strategy) = ("r1".to_owned(), scenario.load.strategy.kind());
        let info = RunInfo { run_tag, strategy, prefix: prefix.to_owned(), members, ..RunInfo::default() };
        Self { info, events: kept.events() }
    }

    fn judged(&self) -> Judgement {
        let mut judge = Judge::new(&self.info, standard_checks(&self.info));
        self.events.iter().for_each(|event| judge.observe(event));
        judge.finish(None)
    }

    /// Every key that was delivered to a collector or read in the audit.
    fn keys(&self) -> impl Iterator<Item = &Blob> {
        self.events.iter().flat_map(|event| match event {
            Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }) => events.iter().map(|event| &event.kv.key).collect(),
            Event::AuditPage(page) => page.kvs.iter().map(|kv| &kv.key).collect(),
            _ => Vec::new(),
        })
    }
}

async fn enter(sink: &Sink, phase: Phase) {
    sink.record(Event::Phase(PhaseBegan { at: sink.now(), phase })).await;
}

fn sold(events: &[Event]) -> usize {
    use ticketcd_history::annotation::OrderOutcome::Sold;
    events.iter().filter(|event| matches!(event, Event::OrderClosed(closed) if matches!(closed.outcome, Sold { .. }))).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sale_beside_other_clients_passes_unless_they_write_under_its_prefix() {
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let testbed = start_testbed(directory.path(), 3, Sink::discarding()).await.unwrap();
    testbed.await_healthy(PATIENCE).await.unwrap();
    let clients = testbed.clients(Route::Harness, 1).await.unwrap();
    for batch in 0..FOREIGN_KEYS / BATCH {
        let puts = (batch * BATCH..(batch + 1) * BATCH).map(|number| TxnOp::Put(put(foreign_key(number), "first")));
        let txn = Txn { success: puts.collect(), ..Txn::default() };
        eventually("foreign keys are written", async || written(&clients[0], Request::Txn(txn.clone())).await).await;
    }
    let over = CancellationToken::new();
    let writes = write_elsewhere(&clients, &over);
    eventually("others write", async || writes.load(Ordering::Relaxed) > 10).await;

    let before = writes.load(Ordering::Relaxed);
    let run = Run::of("ticketcd/r1/", &clients, None).await;
    assert!(writes.load(Ordering::Relaxed) > before + 10, "nobody else wrote during the run");
    assert!(run.keys().all(|key| key.as_bytes().starts_with(b"ticketcd/r1/")));
    let judgement = run.judged();
    for finding in &judgement.findings {
        assert_eq!((finding.verdict, finding.anomalies.len()), (Verdict::Pass, 0), "{finding:#?}");
    }
    let evidence = |check: &str, name: &str| judgement.findings.iter().find(|finding| finding.name == check).unwrap().evidence[name];
    assert!(evidence("ledger", "acknowledged") >= 50 && evidence("ledger", "members_audited") == 3);
    assert!(evidence("reads", "ranges") > 0 && evidence("branch", "compares") > 0 && evidence("authorship", "acknowledged") > 50);
    assert_eq!(judgement.left_out.iter().map(|check| check.name).collect::<Vec<_>>(), ["logs"]);

    let disturbed = Run::of("ticketcd/r2/", &clients, Some("ticket:somebody:else")).await.judged();
    over.cancel();
    assert_eq!(disturbed.verdict, Verdict::Unknown, "{:#?}", disturbed.findings);
    let ledger = disturbed.findings.iter().find(|finding| finding.name == "ledger").unwrap();
    let reason = ledger.reason.as_ref().unwrap();
    assert!(reason.contains("Another client wrote under the prefix: ticketcd/r2/ticket:somebody:else"), "{reason}");
    testbed.stop().await;
}
