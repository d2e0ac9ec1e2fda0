//! A gRPC endpoint that responds as an etcd with a small shop would, but for one way of responding wrongly.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Request, Response};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::protobuf::{Message, all, bytes, fields, number};

/// The way in which the endpoint responds wrongly. Its status is right, so that it is taken for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wrong {
    /// It does not: it is a small etcd that never keeps what is written.
    Nothing,
    /// The first page, again and again, and always more behind it.
    SamePage,
    /// Ever new keys, all in the range that was asked for.
    EndlessKeys,
    /// More to come, and no key.
    EmptyPages,
    /// Keys that were not asked for.
    OtherKeys,
    /// The response to a request of another kind.
    OtherResponse,
    /// A transaction whose parts are fewer than its operations.
    FewerParts,
    /// A transaction whose operations have no responses.
    EmptyParts,
    /// A negative number of keys.
    NegativeCount,
    /// The header of another cluster.
    OtherCluster,
    /// A revision lower than that of the keys.
    OldRevision,
    NoHeader,
    /// Bytes that are no protobuf.
    Garbage,
    /// A message that claims four gigabytes.
    Huge,
    /// Values that are JSON of a million brackets.
    DeepValues,
    /// Half a message, and a reset of the stream.
    Reset,
    /// Half a message, and the end of the connection.
    Hangup,
    /// An error whose text a terminal would obey, and is long.
    HostileError,
    /// No response.
    Silence,
    /// Half a message, and silence.
    HalfAndSilence,
    /// No response to a transaction that writes.
    SilenceAboutWrites,
}

pub const EVERY: [Wrong; 20] = [
    Wrong::SamePage,
    Wrong::EndlessKeys,
    Wrong::EmptyPages,
    Wrong::OtherKeys,
    Wrong::OtherResponse,
    Wrong::FewerParts,
    Wrong::EmptyParts,
    Wrong::NegativeCount,
    Wrong::OtherCluster,
    Wrong::OldRevision,
    Wrong::NoHeader,
    Wrong::Garbage,
    Wrong::Huge,
    Wrong::DeepValues,
    Wrong::Reset,
    Wrong::Hangup,
    Wrong::HostileError,
    Wrong::Silence,
    Wrong::HalfAndSilence,
    Wrong::SilenceAboutWrites,
];

const REVISION: i64 = 20;
const CLUSTER: i64 = 7;

/// A running endpoint; it ends when it is dropped.
pub struct Endpoint {
    pub address: SocketAddr,
    task: JoinHandle<()>,
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Endpoint {
    pub async fn start(wrong: Wrong) -> Self {
        Self::of_cluster(wrong, CLUSTER).await
    }

    pub async fn of_cluster(wrong: Wrong, cluster: i64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, wrong, cluster));
            }
        });
        Self { address, task }
    }
}

async fn serve(stream: TcpStream, wrong: Wrong, cluster: i64) {
    let Ok(mut connection) = h2::server::handshake(stream).await else { return };
    let (hang_up, mut hung_up) = tokio::sync::mpsc::channel::<()>(1);
    loop {
        tokio::select! {
            accepted = connection.accept() => {
                let Some(Ok((request, respond))) = accepted else { return };
                tokio::spawn(response(request, respond, wrong, cluster, hang_up.clone()));
            }
            _ = hung_up.recv() => return,
        }
    }
}

async fn response(
    request: Request<h2::RecvStream>,
    mut respond: SendResponse<Bytes>,
    wrong: Wrong,
    cluster: i64,
    hang_up: tokio::sync::mpsc::Sender<()>,
) {
    let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
    let mut body = request.into_body();
    let mut received = BytesMut::new();
    while let Some(chunk) = body.data().await {
        let Ok(chunk) = chunk else { return };
        let _ = body.flow_control().release_capacity(chunk.len());
        received.extend_from_slice(&chunk);
    }
    // The five bytes before a message: whether it is compressed, and its length.
    let asked = received.get(5..).unwrap_or_default();
    let wrong = if method == "Status" { Wrong::Nothing } else { wrong };
    let message = reply(&method, asked, wrong, cluster).0;
    let length = if wrong == Wrong::Huge { u32::MAX } else { u32::try_from(message.len()).unwrap() };
    let frame = Bytes::from([&[0][..], &length.to_be_bytes(), &message].concat());
    let header = || Response::builder().header("content-type", "application/grpc").body(()).unwrap();
    let cut = frame.slice(..frame.len() / 2);
    if wrong == Wrong::EndlessKeys {
        // A command reads these until its time is up, which must not take the CPUs from other tests.
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    match wrong {
        Wrong::Silence => std::future::pending().await,
        Wrong::SilenceAboutWrites if method == "Txn" && writes(asked) => std::future::pending().await,
        Wrong::HostileError => {
            let mut response = header();
            response.headers_mut().insert("grpc-status", HeaderValue::from_static("2"));
            let text = format!("%1B]52;c;eA==%07%0AFORGED {}", "x".repeat(8_000));
            response.headers_mut().insert("grpc-message", HeaderValue::from_str(&text).unwrap());
            let _ = respond.send_response(response, true);
        }
        Wrong::Reset | Wrong::Hangup | Wrong::HalfAndSilence => {
            let Ok(mut stream) = respond.send_response(header(), false) else { return };
            let _ = stream.send_data(cut, false);
            tokio::task::yield_now().await;
            match wrong {
                Wrong::Reset => stream.send_reset(h2::Reason::INTERNAL_ERROR),
                Wrong::Hangup => drop(hang_up.send(()).await),
                _ => std::future::pending().await,
            }
        }
        _ => {
            let Ok(mut stream) = respond.send_response(header(), false) else { return };
            let _ = stream.send_data(frame, false);
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", HeaderValue::from_static("0"));
            let _ = stream.send_trailers(trailers);
        }
    }
}

/// Whether the success branch of a transaction has anything but ranges.
fn writes(txn: &[u8]) -> bool {
    all(&fields(txn), 2).iter().any(|operation| all(&fields(operation), 1).is_empty())
}

fn reply(method: &str, asked: &[u8], wrong: Wrong, cluster: i64) -> Message {
    let asked = fields(asked);
    let cluster = if wrong == Wrong::OtherCluster { cluster + 1 } else { cluster };
    let header = Message::default().number(1, cluster).number(2, 1).number(3, if wrong == Wrong::OldRevision { 1 } else { REVISION });
    let headed = match wrong {
        Wrong::NoHeader => Message::default(),
        _ => Message::default().message(1, &header),
    };
    match (method, wrong) {
        (_, Wrong::Garbage) => Message(vec![0xff; 300]),
        ("Status", _) => headed.bytes(2, b"3.5.30").number(4, 1),
        ("Range", Wrong::OtherResponse) => headed.number(2, 5),
        ("Range", _) => range(headed, &asked, wrong),
        ("DeleteRange", _) => headed.number(2, if wrong == Wrong::NegativeCount { -4 } else { 3 }),
        ("Txn", _) => {
            // The success branch, whatever was compared; what it puts is forgotten.
            let mut parts: Vec<Message> = all(&asked, 2).iter().map(|operation| part(&fields(operation), wrong)).collect();
            if wrong == Wrong::FewerParts {
                parts.pop();
            }
            parts.iter().fold(headed.number(2, 1), |message, part| message.message(3, part))
        }
        _ => headed,
    }
}

fn part(operation: &[(u64, super::protobuf::Field)], wrong: Wrong) -> Message {
    let header = Message::default().message(1, &Message::default().number(3, REVISION));
    match all(operation, 1).first() {
        _ if wrong == Wrong::EmptyParts => Message::default(),
        Some(_) if wrong == Wrong::OtherResponse => Message::default().message(2, &header),
        Some(asked) => Message::default().message(1, &range(header, &fields(asked), wrong)),
        None => Message::default().message(2, &header),
    }
}

/// Names for ever new keys.
static NEXT: AtomicU64 = AtomicU64::new(0);

fn range(headed: Message, asked: &[(u64, super::protobuf::Field)], wrong: Wrong) -> Message {
    let (key, end) = (bytes(asked, 1), bytes(asked, 2));
    let (limit, keys_only, count_only) = (number(asked, 3), number(asked, 8) != 0, number(asked, 9) != 0);
    let inside = |candidate: &[u8]| match end.as_slice() {
        [] => candidate == key,
        [0] => candidate >= key.as_slice(),
        end => candidate >= key.as_slice() && candidate < end,
    };
    let mut found: Vec<(Vec<u8>, Vec<u8>)> = shop().into_iter().filter(|(key, _)| inside(key)).collect();
    let (mut count, mut more) = (i64::try_from(found.len()).unwrap(), false);
    let limit_or_all = if limit > 0 { usize::try_from(limit).unwrap() } else { usize::MAX };
    if found.len() > limit_or_all {
        more = true;
        found.truncate(limit_or_all);
    }
    match wrong {
        Wrong::SamePage => {
            found = shop().into_iter().take(limit_or_all).collect();
            (count, more) = (i64::MAX, true);
        }
        Wrong::EndlessKeys if !end.is_empty() => {
            let name = |_| {
                let number = NEXT.fetch_add(1, Ordering::Relaxed);
                // Behind the first key, in order.
                ([&key[..], format!("~{number:020}").as_bytes()].concat(), b"{}".to_vec())
            };
            found = (0..limit_or_all.min(100)).map(name).collect();
            (count, more) = (i64::MAX, true);
        }
        Wrong::EmptyPages => {
            found.clear();
            (count, more) = (9, true);
        }
        Wrong::OtherKeys => found = vec![(b"another/key".to_vec(), b"{}".to_vec())],
        Wrong::NegativeCount => count = -5,
        Wrong::DeepValues => found.iter_mut().for_each(|(_, value)| *value = vec![b'['; 1 << 20]),
        _ => {}
    }
    if count_only {
        found.clear();
    }
    let pairs = found.iter().map(|(key, value)| {
        let pair = Message::default().bytes(1, key).number(2, 5).number(3, 5).number(4, 1);
        if keys_only { pair } else { pair.bytes(5, value) }
    });
    let response = pairs.fold(headed, |message, pair| message.message(2, &pair));
    response.number(3, more.into()).number(4, count)
}

fn shop() -> BTreeMap<Vec<u8>, Vec<u8>> {
    let event =
        r#"{"name":"Rock","description":"Night","location":"Bonn","type":"concert","date":"01-06-2026 20:00","current_quantity":6}"#;
    [
        ("event:e1", event),
        // The only key that a clean-up recognises as ticketcd's.
        ("meta:guard:1", "r1-1-1"),
        ("purchase:ann:e1", r#"[{"date":"01-05-2026 10:00","tickets":[{"type":"pink","quantity":2,"price":49.90}]}]"#),
        ("search:location:Bonn", r#"["e1"]"#),
        ("search:text:rock", r#"["e1"]"#),
        ("search:type:concert", r#"["e1"]"#),
        ("ticket:e1:pink", r#"{"total_quantity":8,"current_quantity":6,"price":49.90}"#),
        ("user:ann", r#"{"name":"Ann","email":"a@example.org","password":"x","role":"customer"}"#),
    ]
    .into_iter()
    .map(|(key, value)| (format!("ticketcd/{key}").into_bytes(), value.as_bytes().to_vec()))
    .collect()
}
