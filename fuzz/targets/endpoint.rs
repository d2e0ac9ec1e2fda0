//! The responses of an endpoint, as bytes: requests of every kind, queries, and a watch. The first byte selects what is asked; then
//! come the responses, each behind its length in two bytes. The last one is given again and again.
#![no_main]

use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use libfuzzer_sys::fuzz_target;
use ticketcd_client::etcd::{Client, Endpoint, RecordingClient, Security, Watch, WatchRange, fit};
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Delete, Put, Range, Request, ResponseBody, Txn, TxnOp};
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::queries::names::nearest_name;
use ticketcd_shop::shop::queries::{Named, Search, account_of, events_of, revenue_of_all};
use tokio::net::UnixListener;
use tokio::runtime::Runtime;

/// Responses to one execution, at most: a query may ask for ever.
const RESPONSES_MAX: usize = 8;
const TIMEOUT: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Responses {
    responses: Vec<Bytes>,
    given: usize,
}

type Shared = Arc<Mutex<Responses>>;

struct World {
    runtime: Runtime,
    shared: Shared,
    client: Client,
}

static WORLD: LazyLock<World> = LazyLock::new(|| {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let shared = Shared::default();
    let path: PathBuf = ticketcd_fuzz::memory_directory().keep().join("s");
    let client = runtime.block_on(async {
        let listener = UnixListener::bind(&path).expect("a socket");
        tokio::spawn(serve(listener, Arc::clone(&shared)));
        Client::connect(&Endpoint::Unix(path), &Security::default(), 1).await.expect("a client")
    });
    World { runtime, shared, client }
});

async fn serve(listener: UnixListener, shared: Shared) {
    while let Ok((stream, _)) = listener.accept().await {
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            let Ok(mut connection) = h2::server::handshake(stream).await else { return };
            while let Some(Ok((request, mut respond))) = connection.accept().await {
                let next = {
                    let mut shared = shared.lock().expect("the responses");
                    shared.given += 1;
                    if shared.given > RESPONSES_MAX {
                        None
                    } else {
                        shared.responses.get(shared.given - 1).or(shared.responses.last()).cloned()
                    }
                };
                // All of a watch is one response.
                let is_watch = request.uri().path().ends_with("/Watch");
                let response = Response::builder().header("content-type", "application/grpc").body(()).expect("a response");
                let Ok(mut stream) = respond.send_response(response, false) else { continue };
                let messages: Vec<Bytes> = match (next, is_watch) {
                    (Some(_), true) => shared.lock().expect("the responses").responses.clone(),
                    (Some(message), false) => vec![message],
                    (None, _) => Vec::new(),
                };
                for message in messages {
                    let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
                    let _ = stream.send_data(frame.into(), false);
                }
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                let _ = stream.send_trailers(trailers);
            }
        });
    }
}

fuzz_target!(|input: &[u8]| {
    let Some((what, mut rest)) = input.split_first() else { return };
    let mut responses = Vec::new();
    while let Some((length, behind)) = rest.split_first_chunk::<2>() {
        let (message, behind) = behind.split_at(usize::from(u16::from_le_bytes(*length)).min(behind.len()));
        responses.push(Bytes::copy_from_slice(message));
        rest = behind;
    }
    let world = &*WORLD;
    *world.shared.lock().expect("the responses") = Responses { responses, given: 0 };
    world.runtime.block_on(ask(what % 10, &world.client));
});

async fn ask(what: u8, client: &Client) {
    let keys = Keyspace::new("ticketcd/");
    let range = Range { key: "ticketcd/".into(), range_end: "ticketcd0".into(), limit: 3, ..Range::default() };
    let caller = || RecordingClient::new(vec![client.clone()], MemberIndex(0), TIMEOUT, Sink::discarding());
    match what {
        0 => {
            if let CallOutcome::Ok(response) = client.call(&Request::Range(range.clone()), TIMEOUT).await
                && let Ok(found) = fit::range_response(&range, response.revision, response.body)
            {
                assert!(found.kvs.len() <= 3 && found.kvs.iter().all(|kv| kv.key.as_bytes().starts_with(b"ticketcd/")));
                let _ = fit::Pages::default().take(&found);
            }
        }
        1 => {
            let txn = Txn { success: vec![TxnOp::Range(range), TxnOp::Put(Put::default())], ..Txn::default() };
            if let CallOutcome::Ok(response) = client.call(&Request::Txn(txn.clone()), TIMEOUT).await
                && let ResponseBody::Txn { succeeded, responses } = response.body
            {
                let _ = fit::txn(&txn, response.revision, succeeded, &responses);
            }
        }
        2 => drop(client.call(&Request::Delete(Delete { prev_kv: true, ..Delete::default() }), TIMEOUT).await),
        3 => drop(client.call(&Request::LeaseTimeToLive { id: 1, keys: true }, TIMEOUT).await),
        4 => {
            let _ = client.status(TIMEOUT).await;
            let _ = client.member_list(TIMEOUT).await;
            let _ = client.hash_kv(0, TIMEOUT).await;
        }
        5 => {
            let watching = async {
                let everything = WatchRange { key: [0].as_slice().into(), range_end: [0].as_slice().into(), start_revision: 1 };
                let Ok(mut watch) = Watch::open(client, &everything).await else { return };
                while watch.message().await.is_ok() {}
            };
            let _ = tokio::time::timeout(TIMEOUT, watching).await;
        }
        6 => said(account_of(&keys, &mut caller(), "ann").await),
        7 => said(revenue_of_all(&keys, &mut caller(), &[]).await),
        8 => said(events_of(&keys, &mut caller(), &Search { kind: Some("concert".to_owned()), ..Search::default() }).await),
        _ => said(nearest_name(&keys, &mut caller(), Named::Event, "e2").await),
    }
}

/// An error is short, and can be printed.
fn said<T>(result: Result<T, ticketcd_shop::shop::queries::QueryError>) {
    if let Err(error) = result {
        let text = error.to_string();
        assert!(text.len() < 4_000 && !text.chars().any(ticketcd_base::printable::is_always_escaped), "{text:?}");
    }
}
