//! What the load goes through on our side: the recorder, a link proxy, and the generation of a dataset.
//!
//! `cargo bench --bench harness`. What a whole purchase costs is measured by the benchmark `driver`.

use std::hint::black_box;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use ticketcd::scenario::types::Scenario;
use ticketcd_client::etcd::Endpoint;
use ticketcd_client::record::{Reader, Recorder};
use ticketcd_history::MemberIndex;
use ticketcd_history::event::Event;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::Dataset;
use ticketcd_synth::{Size, generate};
use ticketcd_testbed::net::{LinkTable, Proxy, ProxyOptions, Side};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::runtime::Runtime;

/// As in the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// About the size of a purchase.
const MESSAGE_BYTES: usize = 1 << 10;
/// What is sent in one piece to measure throughput.
const TRANSFER_BYTES: usize = 16 << 20;

/// Keeps the history, as a run does.
struct History(HistoryWriter);

impl Reader for History {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.0.append(event)
    }
}

fn recorder(criterion: &mut Criterion) {
    let mut events: Vec<Event> = Vec::new();
    let made = generate(&Size { operations: 20_000, tickets: 100, buyers: 1_000, seed: 1 }, None, &mut |event| {
        events.push(event.clone());
        Ok(())
    });
    made.expect("a run can be generated");
    let runtime = runtime();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("history.zst");
    let mut group = criterion.benchmark_group("recorder");
    group.sample_size(10).throughput(Throughput::Elements(events.len() as u64));
    group.bench_function("record", |bencher| {
        bencher.iter(|| {
            // A history is never overwritten; there is none before the first round.
            let _ = std::fs::remove_file(&path);
            let history = History(HistoryWriter::create(&path).expect("a new file"));
            let (sink, recorder) = Recorder::start(vec![Box::new(history)]).expect("a recorder");
            runtime.block_on(async {
                for event in &events {
                    sink.record(event.clone()).await;
                }
            });
            drop(sink);
            recorder.finish().expect("a history");
        });
    });
    group.finish();
}

/// A message there and back, and a long transfer: to a member's socket, and to a proxy in front of it.
fn proxy(criterion: &mut Criterion) {
    let runtime = runtime();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let socket = directory.path().join("member");
    let member = runtime.block_on(async { UnixListener::bind(&socket) }).expect("a socket");
    runtime.spawn(async move {
        while let Ok((stream, _)) = member.accept().await {
            tokio::spawn(async move {
                let (mut requests, mut responses) = stream.into_split();
                // Either side may go first.
                let _ = tokio::io::copy(&mut requests, &mut responses).await;
            });
        }
    });
    let options = ProxyOptions {
        side: Side::Clients,
        member: MemberIndex(0),
        listen: IpAddr::V4(Ipv4Addr::LOCALHOST),
        upstream: Endpoint::Unix(socket.clone()),
    };
    let proxy = runtime.block_on(Proxy::start(options, LinkTable::new())).expect("a proxy");
    let mut direct = runtime.block_on(UnixStream::connect(&socket)).expect("a connection");
    let mut proxied = runtime.block_on(TcpStream::connect(proxy.address())).expect("a connection");
    proxied.set_nodelay(true).expect("a socket");

    let mut group = criterion.benchmark_group("proxy");
    group.bench_function("round trip without it", |bencher| bencher.iter(|| runtime.block_on(there_and_back(&mut direct, MESSAGE_BYTES))));
    group.bench_function("round trip", |bencher| bencher.iter(|| runtime.block_on(there_and_back(&mut proxied, MESSAGE_BYTES))));
    group.sample_size(10).throughput(Throughput::Bytes(2 * TRANSFER_BYTES as u64));
    group.bench_function("transfer without it", |bencher| bencher.iter(|| runtime.block_on(there_and_back(&mut direct, TRANSFER_BYTES))));
    group.bench_function("transfer", |bencher| bencher.iter(|| runtime.block_on(there_and_back(&mut proxied, TRANSFER_BYTES))));
    group.finish();
}

/// Sends the given number of bytes and reads them back meanwhile.
async fn there_and_back(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), bytes: usize) {
    let (mut responses, mut requests) = tokio::io::split(stream);
    let (sent, mut received) = (vec![7; bytes], vec![0; bytes]);
    let (written, read) = tokio::join!(requests.write_all(&sent), responses.read_exact(&mut received));
    written.and(read).expect("a connection that stays open");
}

fn dataset(criterion: &mut Criterion) {
    let settings = Scenario::new("dataset").dataset;
    let keys = Keyspace::new("");
    let mut group = criterion.benchmark_group("dataset");
    group.sample_size(10).bench_function("generate", |bencher| {
        bencher.iter(|| black_box(Dataset::generate(&settings, 1, &keys).expect("a dataset")));
    });
    group.finish();
}

fn runtime() -> Runtime {
    ticketcd::cli::runtime().expect("a runtime")
}

criterion_group!(benches, recorder, proxy, dataset);
criterion_main!(benches);
