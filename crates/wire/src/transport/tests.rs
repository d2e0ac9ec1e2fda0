//! The transport against an HTTP/2 server that each test operates by hand.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use etcd_client::{Client, Error};
use h2::server::{self, SendResponse};
use h2::{Reason, RecvStream};
use http::HeaderMap;
use ticketcd_history::request::{self, Put};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::io::InspectWriter;
use tonic::Code;

use super::*;

const DATA: u8 = 0x0;
const RST_STREAM: u8 = 0x3;
const PING: u8 = 0x6;
const END_STREAM: u8 = 0x1;
const PREFACE_BYTES: usize = 24;
const PIPE_BYTES: usize = 1 << 20;

/// The other end of a client's channel.
struct Endpoint {
    attempts: mpsc::UnboundedReceiver<oneshot::Sender<DuplexStream>>,
    writes: Arc<AtomicUsize>,
}

fn client(keep_alive: Option<KeepAlive>) -> (Arc<Transport>, Endpoint) {
    let (attempt, attempts) = mpsc::unbounded_channel();
    let writes = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&writes);
    let connect: Connector = Box::new(move || {
        let (accept, accepted) = oneshot::channel::<DuplexStream>();
        attempt.send(accept).unwrap();
        let counted = Arc::clone(&counted);
        let count = move |_: &[u8]| _ = counted.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let stream = accepted.await.map_err(|_| io::Error::other("refused"))?;
            Ok(Box::new(InspectWriter::new(stream, count)) as Box<dyn Stream>)
        })
    });
    let client = Transport::new(Uri::from_static("https://member:2379"), keep_alive, STREAM_WINDOW_BYTES, connect);
    (client, Endpoint { attempts, writes })
}

impl Endpoint {
    async fn accept(&mut self) -> DuplexStream {
        let (theirs, ours) = tokio::io::duplex(PIPE_BYTES);
        self.attempts.recv().await.unwrap().send(theirs).unwrap();
        ours
    }

    async fn serve(&mut self) -> Server {
        server::handshake(self.accept().await).await.unwrap()
    }
}

type Server = server::Connection<DuplexStream, Bytes>;

async fn next_call(server: &mut Server) -> (Request<RecvStream>, SendResponse<Bytes>) {
    server.accept().await.unwrap().unwrap()
}

/// Responds with one message and the status OK.
fn respond(mut call: SendResponse<Bytes>, message: &[u8]) {
    let mut stream = call.send_response(Response::new(()), false).unwrap();
    stream.send_data([&[0], &(message.len() as u32).to_be_bytes()[..], message].concat().into(), false).unwrap();
    stream.send_trailers(HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from(0))])).unwrap();
}

fn respond_to_all(mut server: Server) -> JoinHandle<()> {
    tokio::spawn(async move {
        while let Some(Ok((_, call))) = server.accept().await {
            respond(call, &[]);
        }
    })
}

/// Runs the server's side of the protocol while something is awaited.
async fn while_serving<T>(server: &mut Server, awaited: impl Future<Output = T>) -> T {
    let serve = async {
        let _ = poll_fn(|context| server.poll_closed(context)).await;
        std::future::pending().await
    };
    tokio::select! {
        result = awaited => result,
        never = serve => never,
    }
}

fn put(client: &Arc<Transport>) -> JoinHandle<Result<(), TransportError>> {
    let put = put_of(client, 256);
    tokio::spawn(async move { put.await.map_err(|error| transport_error(&error)) })
}

fn put_of(client: &Arc<Transport>, value_bytes: usize) -> impl Future<Output = Result<(), Error>> + use<> {
    let client = Arc::clone(client);
    let put = request::Request::Put(Put { key: "key".into(), value: vec![b'v'; value_bytes].into(), ..Put::default() });
    async move { crate::call(&client, &put).unwrap().await?.map(drop).map_err(|malformed| Status::internal(malformed.to_string()).into()) }
}

async fn library_over(client: &Arc<Transport>) -> Client {
    Client::from_channel(Arc::clone(client).channel(), None).await.unwrap()
}

fn transport_error(error: &Error) -> TransportError {
    let Error::GRpcStatus(status) = error else { panic!("{error}") };
    assert_eq!(status.code(), Code::Unavailable);
    TransportError::from_status(status).unwrap().clone()
}

/// The type and flags of the next frame.
async fn next_frame(socket: &mut DuplexStream) -> (u8, u8) {
    let mut header = [0; 9];
    socket.read_exact(&mut header).await.unwrap();
    let [high, middle, low, kind, flags, ..] = header;
    socket.read_exact(&mut vec![0; u32::from_be_bytes([0, high, middle, low]) as usize]).await.unwrap();
    (kind, flags)
}

/// The flags of the next frame of this type.
async fn next_of(socket: &mut DuplexStream, wanted: u8) -> u8 {
    loop {
        let (kind, flags) = next_frame(socket).await;
        if kind == wanted {
            return flags;
        }
    }
}

#[tokio::test]
async fn a_request_names_the_origin_and_the_program() {
    let (client, mut endpoint) = client(None);
    let _put = put(&client);
    let (request, _) = next_call(&mut endpoint.serve().await).await;
    assert_eq!(request.uri(), "https://member:2379/etcdserverpb.KV/Put");
    assert_eq!(request.headers()[USER_AGENT], AGENT);
}

#[tokio::test]
async fn a_unary_request_ends_with_its_only_data_frame() {
    let (client, mut endpoint) = client(None);
    let _put = put(&client);
    let mut socket = endpoint.accept().await;
    socket.read_exact(&mut [0; PREFACE_BYTES]).await.unwrap();
    assert_eq!(next_of(&mut socket, DATA).await, END_STREAM);
}

#[tokio::test]
async fn requests_that_are_ready_together_are_written_together() {
    let (client, mut endpoint) = client(None);
    let first = put(&client);
    respond_to_all(endpoint.serve().await);
    first.await.unwrap().unwrap();
    let before = endpoint.writes.load(Ordering::Relaxed);
    for put in [(); 30].map(|()| put(&client)) {
        put.await.unwrap().unwrap();
    }
    let writes = endpoint.writes.load(Ordering::Relaxed) - before;
    assert!(writes <= 3, "{writes} writes");
}

#[tokio::test]
async fn messages_larger_than_every_window_pass_in_both_directions() {
    const BYTES: usize = 40 << 20;
    let (client, mut endpoint) = client(None);
    let put = tokio::spawn(put_of(&client, 1 << 20));
    let mut server = endpoint.serve().await;
    let (request, call) = next_call(&mut server).await;
    let mut body = request.into_body();
    let mut received = 0;
    while let Some(data) = while_serving(&mut server, body.data()).await {
        let bytes = data.unwrap().len();
        body.flow_control().release_capacity(bytes).unwrap();
        received += bytes;
    }
    assert!(received > 1 << 20, "{received}");
    // The unknown field 15, of 40 MiB.
    respond(call, &[&[15 << 3 | 2, 0x80, 0x80, 0x80, 20][..], &vec![0; BYTES]].concat());
    while_serving(&mut server, put).await.unwrap().unwrap();
}

#[tokio::test]
async fn calls_wait_for_a_stream_where_the_server_allows_few() {
    let (client, mut endpoint) = client(None);
    let first = put(&client);
    respond_to_all(server::Builder::new().max_concurrent_streams(2).handshake(endpoint.accept().await).await.unwrap());
    first.await.unwrap().unwrap();
    let puts = [(); 50].map(|()| put(&client));
    for put in puts {
        put.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn calls_share_an_attempt_to_connect_and_the_next_call_makes_a_new_one() {
    let (client, mut endpoint) = client(None);
    let puts = [(); 3].map(|()| put(&client));
    drop(endpoint.attempts.recv().await);
    for put in puts {
        let error = put.await.unwrap().unwrap_err();
        assert!(error.is_unprocessed() && error.to_string() == "refused", "{error:?}");
    }
    assert!(endpoint.attempts.is_empty());
    let again = put(&client);
    respond_to_all(endpoint.serve().await);
    again.await.unwrap().unwrap();
}

#[tokio::test]
async fn an_attempt_to_connect_outlives_the_call_that_started_it() {
    let (client, mut endpoint) = client(None);
    let impatient = put(&client);
    let accept = endpoint.attempts.recv().await.unwrap();
    impatient.abort();
    assert!(impatient.await.unwrap_err().is_cancelled());
    let (theirs, ours) = tokio::io::duplex(PIPE_BYTES);
    accept.send(theirs).unwrap();
    respond_to_all(server::handshake(ours).await.unwrap());
    put(&client).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_request_that_was_sent_on_a_connection_that_breaks_may_have_been_processed() {
    let (client, mut endpoint) = client(None);
    let broken = put(&client);
    let mut server = endpoint.serve().await;
    let call = next_call(&mut server).await;
    drop((server, call));
    let error = broken.await.unwrap().unwrap_err();
    assert!(matches!(error, TransportError::Closed) && !error.is_unprocessed(), "{error:?}");
    let again = put(&client);
    respond_to_all(endpoint.serve().await);
    again.await.unwrap().unwrap();
}

#[tokio::test]
async fn of_the_resets_of_a_stream_only_refused_stream_proves_that_it_was_not_processed() {
    let (client, mut endpoint) = client(None);
    let mut next = put(&client);
    let mut server = endpoint.serve().await;
    for reason in [Reason::REFUSED_STREAM, Reason::CANCEL, Reason::INTERNAL_ERROR, Reason::NO_ERROR] {
        next_call(&mut server).await.1.send_reset(reason);
        let error = while_serving(&mut server, next).await.unwrap().unwrap_err();
        assert_eq!(error.is_unprocessed(), reason == Reason::REFUSED_STREAM, "{error:?}");
        next = put(&client);
    }
}

#[tokio::test]
async fn goaway_declines_only_the_streams_behind_its_last_one() {
    for reason in [Reason::NO_ERROR, Reason::ENHANCE_YOUR_CALM] {
        let (client, mut endpoint) = client(None);
        let first = put(&client);
        let mut socket = endpoint.accept().await;
        socket.read_exact(&mut [0; PREFACE_BYTES]).await.unwrap();
        next_of(&mut socket, DATA).await;
        let second = put(&client);
        next_of(&mut socket, DATA).await;
        let settings = [0, 0, 0, 0x4, 0, 0, 0, 0, 0];
        let goaway_after_stream_1 = [0, 0, 8, 0x7, 0, 0, 0, 0, 0, 0, 0, 0, 1];
        socket.write_all(&[&settings[..], &goaway_after_stream_1, &u32::from(reason).to_be_bytes()].concat()).await.unwrap();
        assert!(matches!(second.await.unwrap(), Err(TransportError::Declined)));
        // The old connection is still there, and takes no further call.
        let third = put(&client);
        respond_to_all(endpoint.serve().await);
        third.await.unwrap().unwrap();
        drop(socket);
        let error = first.await.unwrap().unwrap_err();
        assert!(!error.is_unprocessed(), "{reason}: {error:?}");
    }
}

#[tokio::test]
async fn a_call_that_is_dropped_is_cancelled_and_a_client_that_is_dropped_closes_its_connection() {
    let (client, mut endpoint) = client(None);
    let dropped = put(&client);
    let mut server = endpoint.serve().await;
    let (_request, mut call) = next_call(&mut server).await;
    dropped.abort();
    assert_eq!(while_serving(&mut server, poll_fn(|context| call.poll_reset(context))).await.unwrap(), Reason::CANCEL);
    drop(client);
    assert!(!matches!(server.accept().await, Some(Ok(_))));
}

#[tokio::test]
async fn a_stream_of_requests_goes_on_after_the_response_has_begun() {
    let (client, mut endpoint) = client(None);
    let mut watches = library_over(&client).await.watch_client();
    let opening = tokio::spawn(async move { watches.watch("key", None).await });
    let mut server = endpoint.serve().await;
    let (request, mut call) = next_call(&mut server).await;
    let _responses = call.send_response(Response::new(()), false).unwrap();
    let mut watch = while_serving(&mut server, opening).await.unwrap().unwrap();
    let mut requests = request.into_body();
    while_serving(&mut server, requests.data()).await.unwrap().unwrap();
    watch.request_progress().await.unwrap();
    assert!(!while_serving(&mut server, requests.data()).await.unwrap().unwrap().is_empty());
    drop(server);
    assert!(matches!(transport_error(&watch.message().await.unwrap_err()), TransportError::Closed));
}

#[tokio::test]
async fn the_messages_of_a_stream_are_found_wherever_its_frames_end() {
    let both = b"\0\0\0\0\x03one\0\0\0\0\x03two";
    for frame_bytes in 1..=both.len() {
        let (client, mut endpoint) = client(None);
        let opening = tokio::spawn(async move { client.stream("/Stream", Bytes::new()).await });
        let mut server = endpoint.serve().await;
        let (_request, mut call) = next_call(&mut server).await;
        let mut responses = call.send_response(Response::new(()), false).unwrap();
        both.chunks(frame_bytes).for_each(|frame| responses.send_data(Bytes::from_static(frame), false).unwrap());
        responses.send_trailers(HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from(0))])).unwrap();
        let (_requests, mut messages) = while_serving(&mut server, opening).await.unwrap().unwrap();
        for expected in [Some("one"), Some("two"), None] {
            let message = while_serving(&mut server, poll_fn(|context| messages.poll_next(context))).await.unwrap();
            assert_eq!(message.as_deref(), expected.map(str::as_bytes), "frames of {frame_bytes} bytes");
        }
    }
}

#[tokio::test]
async fn thousands_of_late_responses_do_not_close_the_connection() {
    let (client, mut endpoint) = client(None);
    let cancelled: Vec<_> = (0..2_000).map(|_| put(&client)).collect();
    let mut socket = endpoint.accept().await;
    socket.read_exact(&mut [0; PREFACE_BYTES]).await.unwrap();
    let window_update = [0, 0, 4, 0x8, 0, 0, 0, 0, 0, 0x10, 0, 0, 0];
    let unlimited_streams = [0, 0, 6, 0x4, 0, 0, 0, 0, 0, 0, 0x3, 0x7f, 0xff, 0xff, 0xff];
    socket.write_all(&[&unlimited_streams[..], &window_update].concat()).await.unwrap();
    for _ in &cancelled {
        next_of(&mut socket, DATA).await;
    }
    for call in &cancelled {
        call.abort();
        next_of(&mut socket, RST_STREAM).await;
    }
    for stream in (1_u32..).step_by(2).take(cancelled.len()) {
        socket.write_all(&[&[0, 0, 0, DATA, END_STREAM][..], &stream.to_be_bytes()].concat()).await.unwrap();
    }
    // A closed connection would not respond.
    socket.write_all(&[&[0, 0, 8, PING, 0, 0, 0, 0, 0][..], &[0; 8]].concat()).await.unwrap();
    next_of(&mut socket, PING).await;
}

const INTERVAL: Duration = Duration::from_millis(10);

#[tokio::test]
async fn a_connection_that_does_not_respond_to_a_ping_is_closed() {
    let (client, mut endpoint) = client(Some(KeepAlive { interval: INTERVAL, timeout: 2 * INTERVAL, spacing: Duration::ZERO }));
    let without_response = put(&client);
    let mut socket = endpoint.accept().await;
    let error = without_response.await.unwrap().unwrap_err();
    assert_eq!(error.to_string(), "no response to a keep-alive ping within 20 ms");
    assert!(!error.is_unprocessed());
    socket.read_to_end(&mut Vec::new()).await.unwrap();
}

#[tokio::test]
async fn pings_are_sent_only_while_a_call_is_in_flight() {
    let (client, mut endpoint) = client(Some(KeepAlive { interval: INTERVAL, timeout: Duration::from_secs(60), spacing: Duration::ZERO }));
    let slow = put(&client);
    let mut server = endpoint.serve().await;
    let (_request, call) = next_call(&mut server).await;
    let writes = || endpoint.writes.load(Ordering::Relaxed);
    let three_pings = async || {
        let before = writes();
        while writes() < before + 3 {
            sleep(INTERVAL).await;
        }
    };
    while_serving(&mut server, three_pings()).await;
    respond(call, &[]);
    while_serving(&mut server, slow).await.unwrap().unwrap();
    assert!(while_serving(&mut server, timeout(20 * INTERVAL, three_pings())).await.is_err());
    let _next = put(&client);
    let _call = next_call(&mut server).await;
    while_serving(&mut server, three_pings()).await;
}

#[tokio::test]
async fn the_token_is_sent_with_every_call_but_that_for_a_new_one() {
    let (client, mut endpoint) = client(None);
    client.set_token(HeaderValue::from_static("secret"));
    let _put = put(&client);
    let mut server = endpoint.serve().await;
    assert_eq!(next_call(&mut server).await.0.headers()[TOKEN], "secret");
    let mut library = library_over(&client).await;
    tokio::spawn(async move {
        let _ = library.leases().await;
        library.auth_client().authenticate("user".to_owned(), "password".to_owned()).await
    });
    assert_eq!(next_call(&mut server).await.0.headers()[TOKEN], "secret");
    assert_eq!(next_call(&mut server).await.0.headers().get(TOKEN), None);
}

#[tokio::test]
async fn only_a_whole_message_with_the_status_ok_is_a_success() {
    let cases: [(u16, &[u8], Option<u16>, Code); 7] = [
        (200, &[0, 0, 0, 0, 0], Some(7), Code::PermissionDenied),
        (200, &[0, 0, 0, 0, 0], None, Code::Internal),
        (200, &[], Some(0), Code::Internal),
        (200, &[0, 0, 0, 0, 9, 1], Some(0), Code::Internal),
        (200, &[0, 0, 0, 0, 1, 0xff], Some(0), Code::Internal),
        (200, &[1, 0, 0, 0, 0], Some(0), Code::Internal),
        (503, b"no healthy upstream", None, Code::Unavailable),
    ];
    for (http_status, body, grpc_status, expected) in cases {
        let (client, mut endpoint) = client(None);
        let put = tokio::spawn(put_of(&client, 1));
        let mut server = endpoint.serve().await;
        let (_request, mut call) = next_call(&mut server).await;
        let mut stream = call.send_response(Response::builder().status(http_status).body(()).unwrap(), false).unwrap();
        stream.send_data(body.into(), false).unwrap();
        stream.send_trailers(grpc_status.map(|code| (Status::GRPC_STATUS, code.into())).into_iter().collect()).unwrap();
        let result = while_serving(&mut server, put).await.unwrap();
        assert!(matches!(&result, Err(Error::GRpcStatus(status)) if status.code() == expected), "{body:?}: {result:?}");
    }
}

#[tokio::test]
async fn a_web_page_is_not_read_as_a_message() {
    for (content_type, is_grpc) in [("text/html", false), ("application/grpc-web", false), ("application/grpc+proto", true)] {
        let (client, mut endpoint) = client(None);
        let put = tokio::spawn(put_of(&client, 1));
        let mut server = endpoint.serve().await;
        let (_request, mut call) = next_call(&mut server).await;
        let mut stream = call.send_response(Response::builder().header(CONTENT_TYPE, content_type).body(()).unwrap(), false).unwrap();
        stream.send_data("<html>".into(), true).unwrap();
        let error = while_serving(&mut server, put).await.unwrap().unwrap_err().to_string();
        assert_eq!(error.contains("instead of gRPC"), !is_grpc, "{content_type}: {error}");
    }
}

#[tokio::test]
async fn responses_are_read_while_the_server_reads_nothing() {
    const WIDE_STREAM_WINDOW: &[u8] = &[0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 4, 1, 0, 0, 0];
    const WIDE_CONNECTION_WINDOW: &[u8] = &[0, 0, 4, 8, 0, 0, 0, 0, 0, 1, 0, 0, 0];
    const PING_REQUEST: &[u8] = &[0, 0, 8, 6, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
    const FIRST_STREAM_REFUSED: &[u8] = &[0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 7];
    let (client, mut endpoint) = client(None);
    let put = tokio::spawn(put_of(&client, 4 * PIPE_BYTES));
    let mut socket = endpoint.accept().await;
    socket.write_all(&[WIDE_STREAM_WINDOW, WIDE_CONNECTION_WINDOW].concat()).await.unwrap();
    // On this one thread the client fills the socket meanwhile.
    for _ in 0..1_000 {
        tokio::task::yield_now().await;
    }
    socket.write_all(&[PING_REQUEST, FIRST_STREAM_REFUSED].concat()).await.unwrap();
    let result = timeout(Duration::from_secs(30), put).await.expect("no deadlock").unwrap();
    assert!(matches!(transport_error(&result.unwrap_err()), TransportError::Declined));
}

/// Accepts the next stream, and returns its two directions.
async fn next_stream(server: &mut Server) -> (RecvStream, SendStream<Bytes>) {
    let (request, mut call) = next_call(server).await;
    (request.into_body(), call.send_response(Response::new(()), false).unwrap())
}

fn start_exchange(client: &Arc<Transport>) -> JoinHandle<Bytes> {
    let client = Arc::clone(client);
    tokio::spawn(async move { client.exchange("/service/method", Bytes::from_static(&[0; 5])).await.unwrap() })
}

/// Waits for the next request on a stream, responds with one byte, and returns what the caller received.
async fn complete_exchange(server: &mut Server, stream: &mut (RecvStream, SendStream<Bytes>), call: JoinHandle<Bytes>, byte: u8) -> Bytes {
    while_serving(server, stream.0.data()).await.unwrap().unwrap();
    stream.1.send_data(vec![0, 0, 0, 0, 1, byte].into(), false).unwrap();
    while_serving(server, call).await.unwrap()
}

#[tokio::test]
async fn exchanges_share_a_stream_until_one_is_given_up_or_the_token_changes() {
    let exchanges = async {
        let (client, mut endpoint) = client(None);
        let call = start_exchange(&client);
        let mut server = endpoint.serve().await;
        let mut first = next_stream(&mut server).await;
        assert_eq!(complete_exchange(&mut server, &mut first, call, 1).await, [1][..]);
        assert_eq!(complete_exchange(&mut server, &mut first, start_exchange(&client), 2).await, [2][..]);

        let given_up = start_exchange(&client);
        while_serving(&mut server, first.0.data()).await.unwrap().unwrap();
        given_up.abort();
        assert!(given_up.await.is_err());
        let call = start_exchange(&client);
        // The late response must not reach the next caller.
        let _ = first.1.send_data(vec![0, 0, 0, 0, 1, 3].into(), false);
        let mut second = next_stream(&mut server).await;
        assert_eq!(complete_exchange(&mut server, &mut second, call, 4).await, [4][..]);

        client.set_token(HeaderValue::from_static("new"));
        let call = start_exchange(&client);
        let mut third = next_stream(&mut server).await;
        assert_eq!(complete_exchange(&mut server, &mut third, call, 5).await, [5][..]);
    };
    timeout(Duration::from_secs(60), exchanges).await.unwrap();
}
