//! Whole connections through [`replay`]: the orders of responses and the messages that a real member produces rarely or never.

use std::fmt::Write as _;

use etcd_client::proto::{
    PbCompare, PbCompareTarget, PbEvent, PbKeyValue, PbResponseHeader, PbTargetUnion, PbTxnRequest, PbTxnResponse, PbWatchResponse,
};
use proptest::prelude::*;
use prost::Message;
use ticketcd_client::record::{Clock, Sink};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::Event;
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::request::{CompareTarget, Request};
use ticketcd_history::watch::WatchBody;
use ticketcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use ticketcd_wire::pb::etcdserverpb::{WatchCancelRequest, WatchCreateRequest, WatchRequest};

use crate::frames::tests::frame;
use crate::frames::{DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE};
use crate::tap::NESTING_MAX;
use crate::{Side, replay};

const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// A gRPC message and its sender.
type Sent = (Side, Vec<u8>);

/// The events of one call that the member ends with the status OK.
fn record(path: &str, messages: impl IntoIterator<Item = Sent>) -> Vec<Event> {
    let headers = |flags, name: &str, value: &str| {
        let literal = [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat();
        frame(HEADERS, END_HEADERS | flags, 1, &literal)
    };
    let data = |message: &[u8]| frame(DATA, 0, 1, &[&[0], &(message.len() as u32).to_be_bytes()[..], message].concat());
    let mut chunks = vec![(Side::Program, PREFACE.to_vec()), (Side::Program, headers(0, ":path", path))];
    chunks.extend(messages.into_iter().map(|(from, message)| (from, data(&message))));
    chunks.push((Side::Member, headers(END_STREAM, "grpc-status", "0")));
    record_bytes(chunks)
}

fn record_bytes(chunks: Vec<Sent>) -> Vec<Event> {
    let (sink, mut events) = Sink::of_driver(DriverIndex { position: 0 }, Clock::start());
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(replay(chunks, sink));
    std::iter::from_fn(|| events.try_recv().ok()).collect()
}

fn request(events: &[Event]) -> Option<&Request> {
    events.iter().find_map(|event| if let Event::Invoke(invoke) = event { Some(&invoke.request) } else { None })
}

fn outcome(events: &[Event]) -> Option<&CallOutcome> {
    events.iter().find_map(|event| if let Event::Return(returned) = event { Some(&returned.outcome) } else { None })
}

fn unrecorded(events: &[Event]) -> u64 {
    let requests = |event: &Event| match event {
        Event::Program(ProgramEvent { change: ProgramChange::Unrecorded { requests, .. }, .. }) => *requests,
        _ => 0,
    };
    events.iter().map(requests).sum()
}

fn header(revision: i64) -> Option<PbResponseHeader> {
    Some(PbResponseHeader { revision, ..PbResponseHeader::default() })
}

/// A length-delimited field.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    prost::encode_length_delimiter(bytes.len(), &mut field).unwrap();
    field.extend_from_slice(bytes);
    field
}

/// Transactions within each other, in the field with this number: 2 in a request, 3 in a response.
fn nested(number: u8, depth: u32) -> Vec<u8> {
    (0..depth).fold(Vec::new(), |inner, _| field(number, &field(4, &inner)))
}

#[test]
fn transactions_are_recorded_up_to_a_depth() {
    for (depth, is_recorded) in [(NESTING_MAX, true), (NESTING_MAX + 1, false), (10_000, false)] {
        let events = record(TXN, [(Side::Program, nested(2, depth))]);
        assert_eq!((request(&events).is_some(), unrecorded(&events) == 0), (is_recorded, is_recorded), "a request of depth {depth}");

        let response = [PbTxnResponse { header: header(2), ..PbTxnResponse::default() }.encode_to_vec(), nested(3, depth)].concat();
        let events = record(TXN, [(Side::Program, Vec::new()), (Side::Member, response)]);
        match outcome(&events).unwrap() {
            CallOutcome::Ok(_) => assert!(is_recorded, "a response of depth {depth}"),
            outcome => assert!(!is_recorded && matches!(outcome, CallOutcome::Unknown { .. }), "depth {depth}: {outcome:?}"),
        }
    }
}

#[test]
fn a_request_that_cannot_be_decoded_is_only_counted() {
    let truncated = vec![1 << 3 | 2, 9];
    let key_as_number = vec![1 << 3, 1];
    let unknown_sort_order = vec![5 << 3, 3];
    for message in [truncated, key_as_number, unknown_sort_order] {
        let events = record("/etcdserverpb.KV/Range", [(Side::Program, message.clone())]);
        assert_eq!((request(&events), unrecorded(&events)), (None, 1), "{message:?}");
    }
}

#[test]
fn a_compare_has_only_the_operand_of_its_target() {
    let recorded = |target_union| {
        let compare = PbCompare { target: PbCompareTarget::Mod.into(), target_union, ..PbCompare::default() };
        let events = record(TXN, [(Side::Program, PbTxnRequest { compare: vec![compare], ..PbTxnRequest::default() }.encode_to_vec())]);
        let Some(Request::Txn(txn)) = request(&events) else { panic!("{events:?}") };
        txn.compares[0].target.clone()
    };
    assert_eq!(recorded(Some(PbTargetUnion::ModRevision(-5))), CompareTarget::ModRevision(-5));
    assert_eq!(recorded(Some(PbTargetUnion::Version(5))), CompareTarget::ModRevision(0));
    assert_eq!(recorded(None), CompareTarget::ModRevision(0));
}

#[test]
fn filters_are_read_packed_and_one_by_one() {
    let filters = |create: &[u8]| {
        let events = record(WATCH, [(Side::Program, field(1, create))]);
        events.iter().find_map(|event| match event {
            Event::WatchOpened(opened) => Some((opened.options.no_put, opened.options.no_delete)),
            _ => None,
        })
    };
    assert_eq!(filters(&field(5, &[0, 1])), Some((true, true)));
    assert_eq!(filters(&field(5, &[])), Some((false, false)));
    assert_eq!(filters(&[5 << 3, 0]), Some((true, false)));
    assert_eq!(filters(&[5 << 3, 1]), Some((false, true)));
}

fn watch_request(request: RequestUnion) -> Sent {
    (Side::Program, WatchRequest { request_union: Some(request) }.encode_to_vec())
}

fn create(watch_id: i64) -> Sent {
    watch_request(RequestUnion::CreateRequest(WatchCreateRequest { watch_id, ..WatchCreateRequest::default() }))
}

fn cancel(id: i64) -> Sent {
    watch_request(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: id }))
}

fn response(watch_id: i64, fill: impl FnOnce(&mut PbWatchResponse)) -> Sent {
    let mut response = PbWatchResponse { header: header(9), watch_id, ..PbWatchResponse::default() };
    fill(&mut response);
    (Side::Member, response.encode_to_vec())
}

fn created(id: i64) -> Sent {
    response(id, |response| response.created = true)
}

fn rejected(id: i64) -> Sent {
    response(id, |response| {
        response.created = true;
        response.canceled = true;
    })
}

fn cancelled(id: i64) -> Sent {
    response(id, |response| response.canceled = true)
}

fn compacted(id: i64) -> Sent {
    response(id, |response| {
        response.canceled = true;
        response.compact_revision = 5;
    })
}

fn event(id: i64) -> Sent {
    response(id, |response| response.events.push(PbEvent { kv: Some(PbKeyValue::default()), ..PbEvent::default() }))
}

fn progress(id: i64) -> Sent {
    response(id, |_| {})
}

/// What is recorded of each watch of a stream, then the stream's own progress and the number of watches that are not followed.
fn watches(messages: impl IntoIterator<Item = Sent>) -> Vec<String> {
    let events = record(WATCH, messages);
    let mut lines = Vec::new();
    for opened in events.iter().filter_map(|event| if let Event::WatchOpened(opened) = event { Some(opened) } else { None }) {
        let mut line = String::new();
        for event in &events {
            match event {
                Event::WatchBatch(batch) if batch.subscription == opened.subscription => line += word(&batch.body),
                Event::WatchClosed(closed) if closed.subscription == opened.subscription => write!(line, "{:?}", closed.end).unwrap(),
                _ => {}
            }
        }
        lines.push(line);
    }
    lines.extend(events.iter().filter(|event| matches!(event, Event::StreamProgress(_))).map(|_| "stream progress".to_owned()));
    lines.extend((unrecorded(&events) > 0).then(|| format!("{} unrecorded", unrecorded(&events))));
    lines
}

fn word(body: &WatchBody) -> &'static str {
    match body {
        WatchBody::Created => "created ",
        WatchBody::Events(_) => "events ",
        WatchBody::Progress => "progress ",
        WatchBody::Cancelled { compact_revision: 0, .. } => "cancelled ",
        WatchBody::Cancelled { .. } => "compacted ",
    }
}

#[test]
fn each_early_cancellation_of_an_id_closes_one_watch() {
    let messages = [create(7), cancel(7), create(7), cancel(7), created(7), cancelled(7), created(7), event(7), cancelled(7)];
    assert_eq!(watches(messages), ["created Closed", "created Closed"]);
}

#[test]
fn a_cancellation_does_not_apply_to_a_later_watch() {
    let messages = [create(0), cancel(1), create(0), created(0), created(1), event(1)];
    assert_eq!(watches(messages), ["created EndedByMember", "created events EndedByMember"]);
}

#[test]
fn responses_under_a_reused_id_belong_to_neither_watch() {
    let first = [create(7), created(7), event(7), cancel(7)];
    for late in [event(7), progress(7), compacted(7)] {
        let second = [cancelled(7), create(7), created(7), late];
        assert_eq!(watches(first.clone().into_iter().chain(second)), ["created events Closed", "created Closed", "1 unrecorded"]);
    }
    let early = [create(7), event(7), cancelled(7), created(7), event(7)];
    assert_eq!(watches(first.into_iter().chain(early)), ["created events Closed", "created Closed", "1 unrecorded"]);
}

#[test]
fn an_id_that_etcd_chooses_may_be_reused_too() {
    let messages = [create(1), created(1), cancel(1), cancelled(1), create(0), created(0), create(0), created(1), event(1)];
    assert_eq!(watches(messages), ["created Closed", "created EndedByMember", "created Closed", "1 unrecorded"]);
}

#[test]
fn a_rejected_duplicate_leaves_the_first_watch_open() {
    // Older releases reject with the requested id.
    for id in [-1, 7] {
        let messages = [create(7), create(7), created(7), rejected(id), event(7), progress(-1)];
        assert_eq!(watches(messages), ["created events EndedByMember", "cancelled Cancelled", "stream progress"]);
    }
}

#[test]
fn a_compacted_watch_is_cancelled_once() {
    assert_eq!(watches([create(0), created(0), compacted(0), cancel(0), cancelled(0)]), ["created compacted Cancelled"]);
    assert_eq!(watches([create(0), created(0), cancel(0), compacted(0), cancelled(0)]), ["created Closed"]);
}

#[test]
fn a_cancellation_that_the_program_did_not_request_is_recorded() {
    assert_eq!(watches([create(0), cancel(1), created(0), cancelled(0)]), ["created cancelled Cancelled"]);
}

#[test]
fn responses_to_a_watch_with_the_id_minus_one_are_no_progress_of_the_stream() {
    let messages = [create(-1), event(-1), created(-1), event(-1), progress(-1), cancel(-1), cancelled(-1)];
    assert_eq!(watches(messages), ["created Closed", "stream progress", "1 unrecorded"]);

    let notified = WatchCreateRequest { watch_id: -1, progress_notify: true, ..WatchCreateRequest::default() };
    let messages = [watch_request(RequestUnion::CreateRequest(notified)), progress(-1), created(-1), progress(-1)];
    assert_eq!(watches(messages), ["created Closed", "1 unrecorded"]);
}

#[test]
fn an_unreadable_response_ends_the_record_of_a_stream_and_breaks_no_watch() {
    let without_key = response(0, |response| response.events.push(PbEvent::default()));
    assert_eq!(watches([create(0), created(0), without_key, event(0)]), ["created Closed", "1 unrecorded"]);
}

fn any_watch_message() -> impl Strategy<Value = Sent> {
    let kinds: Vec<fn(i64) -> Sent> = vec![create, cancel, created, rejected, cancelled, compacted, event, progress];
    (prop::sample::select(kinds), -1..2_i64).prop_map(|(kind, id)| kind(id))
}

proptest! {
    #[test]
    fn every_watch_is_closed_exactly_once(messages in prop::collection::vec(any_watch_message(), 0..20)) {
        let events = record(WATCH, messages);
        let opened = events.iter().filter(|event| matches!(event, Event::WatchOpened(_))).count();
        prop_assert_eq!(events.iter().filter(|event| matches!(event, Event::WatchClosed(_))).count(), opened);
    }

    #[test]
    fn no_message_makes_it_panic(message in prop::collection::vec(0..40_u8, 0..40)) {
        for (path, request) in [(TXN, Vec::new()), (WATCH, create(0).1)] {
            record(path, [(Side::Program, message.clone())]);
            record(path, [(Side::Program, request), (Side::Member, message.clone())]);
        }
    }
}

/// The events of one request to the JSON gateway, whose response comes in chunks, and in pieces of `piece` bytes.
fn record_json(path: &str, request: &str, status: u16, chunks: &[&str], piece: usize) -> Vec<Event> {
    let request = format!("POST {path} HTTP/1.1\r\nContent-Length: {}\r\n\r\n{request}", request.len());
    let mut response = format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 {status} Any\r\nTransfer-Encoding: chunked\r\n\r\n");
    chunks.iter().for_each(|chunk| write!(response, "{:x}\r\n{chunk}\r\n", chunk.len()).unwrap());
    response.push_str("0\r\nGrpc-Trailer: any\r\n\r\n");
    let pieces = |side, text: &str| text.as_bytes().chunks(piece).map(|piece| (side, piece.to_vec())).collect::<Vec<_>>();
    record_bytes([pieces(Side::Program, &request), pieces(Side::Member, &response)].concat())
}

#[test]
fn a_transaction_through_the_gateway_is_recorded_in_whatever_pieces_it_comes() {
    let txn =
        r#"{"compare":[{"key":"YQ","target":"MOD","modRevision":7,"unknown":1}],"success":[{"request_put":{"key":"YQ==","lease":"-3"}}]}"#;
    let pieces = [r#"{"header":{"revision":"8"}"#, r#","succeeded":true,"responses":[{"response_put":{"header":{"revision":"8"}}}]}"#];
    for piece in [2, 7, 1_000] {
        let events = record_json("/v3/kv/txn", txn, 200, &pieces, piece);
        let Some(Request::Txn(txn)) = request(&events) else { panic!("{events:?}") };
        assert_eq!((txn.compares[0].key.as_bytes(), &txn.compares[0].target), (&b"a"[..], &CompareTarget::ModRevision(7)));
        assert!(matches!(&txn.success[..], [ticketcd_history::request::TxnOp::Put(put)] if put.lease == -3));
        assert!(matches!(outcome(&events), Some(CallOutcome::Ok(response)) if response.revision == 8 && response.wrote()), "{events:?}");
        assert_eq!(unrecorded(&events), 0);
    }
}

#[test]
fn an_error_of_the_gateway_is_classified_like_one_of_grpc() {
    let error = r#"{"code":5,"message":"etcdserver: requested lease not found"}"#;
    let events = record_json("/v3/kv/lease/revoke", r#"{"ID":1}"#, 404, &[error], 1_000);
    assert!(matches!(outcome(&events), Some(CallOutcome::Refused { .. })), "{events:?}");
    let events = record_json("/v3/kv/put", r#"{"key":"YQ=="}"#, 502, &["no JSON"], 1_000);
    assert!(matches!(outcome(&events), Some(CallOutcome::Unknown { .. })), "{events:?}");
}

#[test]
fn what_the_gateway_gets_and_the_proxy_cannot_read_is_counted() {
    for (path, body) in [("/v3/kv/put", r#"{"key":1}"#), ("/v3/kv/put", r#"{"key":"#), ("/version", "")] {
        let events = record_json(path, body, 200, &["{}"], 1_000);
        assert_eq!((request(&events), unrecorded(&events)), (None, 1), "{body}");
    }
}

#[test]
fn a_response_without_a_length_is_not_blamed_on_the_member() {
    let request = "POST /v3/kv/range HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}";
    let response = "HTTP/1.0 200 OK\r\n\r\n{\"header\":{\"revision\":\"8\"}}";
    let events = record_bytes(vec![(Side::Program, request.into()), (Side::Member, response.into())]);
    assert!(matches!(outcome(&events), Some(CallOutcome::Unknown { code, .. }) if code != CallOutcome::MALFORMED), "{events:?}");
    assert_ne!(unrecorded(&events), 0);
}
