//! A run on a cluster behind a proxy that resets connections.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_client::{Client, GetOptions};
use ticketcd_client::etcd::audit::{Paging, audit_under_prefix};
use ticketcd_client::etcd::{Endpoint, Security};
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::audit::AuditClosed;
use ticketcd_history::event::Event;
use ticketcd_testbed::testbed::local;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

use crate::member::Kept;
use crate::support::{Until, local_options, read_json, start_testbed, ticketcd};

/// The tenth connection is reset, the twentieth, and so on.
const RESET_EVERY: usize = 10;

/// What such a connection carries before that, so that requests are in flight.
const RESPONSE_BYTES: usize = 16 << 10;

/// What the proxies of a cluster have done.
#[derive(Default)]
struct Counts {
    connections: AtomicUsize,
    resets: AtomicUsize,
}

/// A proxy in front of a member. Dropping it closes its port.
struct ResettingProxy {
    url: String,
    _accepting: AbortOnDropHandle<()>,
}

impl ResettingProxy {
    async fn start(member: String, counts: Arc<Counts>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let accepting = async move {
            loop {
                let (client, _) = listener.accept().await.unwrap();
                let member = TcpStream::connect(member.trim_start_matches("http://")).await.unwrap();
                tokio::spawn(carry(client, member, Arc::clone(&counts)));
            }
        };
        Self { url, _accepting: AbortOnDropHandle::new(tokio::spawn(accepting)) }
    }
}

async fn carry(mut client: TcpStream, mut member: TcpStream, counts: Arc<Counts>) {
    let number = counts.connections.fetch_add(1, Ordering::Relaxed) + 1;
    let response_bytes_max = if number.is_multiple_of(RESET_EVERY) { RESPONSE_BYTES } else { usize::MAX };
    let is_over_limit = {
        let ((mut from_client, mut to_client), (mut from_member, mut to_member)) = (client.split(), member.split());
        let responses = async {
            let (mut buffer, mut carried) = ([0; 4096], 0);
            loop {
                let read = from_member.read(&mut buffer).await?;
                carried += read;
                if read == 0 || carried > response_bytes_max {
                    return Ok::<_, io::Error>(read > 0);
                }
                to_client.write_all(&buffer[..read]).await?;
            }
        };
        tokio::select! {
            _ = tokio::io::copy(&mut from_client, &mut to_member) => false,
            is_over_limit = responses => is_over_limit.unwrap_or(false),
        }
    };
    if is_over_limit {
        client.set_zero_linger().unwrap();
        counts.resets.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_audit_whose_connection_is_reset_is_repeated() {
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let testbed = start_testbed(directory.path(), 1, Sink::discarding()).await.unwrap();
    testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
    let url = testbed.advertised_url(MemberIndex(0)).unwrap();
    let mut writer = Client::connect([&url], None).await.unwrap();
    writer.put("run/key", "x".repeat(2 * RESPONSE_BYTES), None).await.unwrap();
    // The next one is reset.
    let counts = Arc::new(Counts { connections: AtomicUsize::new(RESET_EVERY - 1), ..Counts::default() });
    let proxy = ResettingProxy::start(url, Arc::clone(&counts)).await;
    let member = ticketcd_client::etcd::Client::connect(&Endpoint::Url(proxy.url.clone()), &Security::default(), 1).await.unwrap();
    let (kept, sink, recorder) = Kept::start();
    audit_under_prefix("run/", &[member], &Paging::default(), &sink).await;
    drop(sink);
    recorder.finish().unwrap();
    assert_eq!(counts.resets.load(Ordering::Relaxed), 1);
    let events = kept.events();
    assert!(matches!(events.last(), Some(Event::AuditClosed(AuditClosed { outcome: Ok(_), .. }))), "{:?}", events.last());
    testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_through_a_proxy_that_resets_every_tenth_connection_passes() {
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let mut options = local_options(directory.path(), 3);
    // A run would bypass the proxy of a member that advertises an address of its own.
    options.cluster.flags = vec!["--advertise-client-urls=http://etcd.invalid:2379".to_owned()];
    let testbed = local::start(options, Sink::discarding()).await.unwrap();
    testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
    let urls: Vec<String> = testbed.members().map(|member| testbed.advertised_url(member).unwrap()).collect();
    let mut others = Client::connect(&urls, None).await.unwrap();
    others.put("other/key", "value", None).await.unwrap();

    let (counts, mut proxies) = (Arc::new(Counts::default()), Vec::new());
    for url in urls {
        proxies.push(ResettingProxy::start(url, Arc::clone(&counts)).await);
    }
    let endpoints = proxies.iter().map(|proxy| proxy.url.as_str()).collect::<Vec<_>>().join(",");
    // Enough connections that some of the load's are reset.
    let command = ticketcd(&["run", "demo-safe", "--seed", "1", "--out", "run", "--set", "load.channels=8", "--endpoints", &endpoints]);
    // Enough operations that they carry that much.
    let output = command.until(Until::Operations(1_500)).current_dir(directory.path()).run_async().await;
    output.expect_code(0);
    assert!(counts.resets.load(Ordering::Relaxed) > 1, "{output}");
    let result = read_json(&directory.path().join("run/result.json"));
    let lost = |kind: &str| result["load"][kind].as_u64().unwrap();
    assert!(lost("unknown") + lost("rejected") > 0, "no response was lost: {output}");

    let left = others.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
    let left: Vec<_> = left.kvs().iter().map(|kv| (kv.key_str().unwrap(), kv.value_str().unwrap(), kv.version())).collect();
    assert_eq!(left, [("other/key", "value", 1)]);
    testbed.stop().await;
}
