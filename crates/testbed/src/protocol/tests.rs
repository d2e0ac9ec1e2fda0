use std::os::unix::fs::FileExt as _;

use proptest::prelude::*;
use prost::Message as _;
use ticketcd_history::fault;
use ticketcd_history::protocol::{LogPosition, Message, MessageBody, WalRecord};
use ticketcd_wire::http1::HEAD_BYTES_MAX;

use super::raftpb::{APPEND, Entry, RaftMessage};
use super::streams::{LAST_CHUNK, chunk};
use super::trigger::{Moment, TriggerEvent};
use super::wal::{ENTRY_RECORD, Record};
use super::*;

const LISTENER: MemberIndex = MemberIndex(0);
const DIALER: MemberIndex = MemberIndex(1);

const PROBE: &[u8] = b"GET /raft/probing HTTP/1.1\r\n\r\n";
const ASKS_FOR_APPENDS: &[u8] = b"GET /raft/stream/msgapp/7 HTTP/1.1\r\n\r\n";
const ASKS_FOR_MESSAGES: &[u8] = b"GET /raft/stream/message/8e9e HTTP/1.1\r\n\r\n";
const STREAM_HEAD: &[u8] = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

fn entry(index: u64) -> Entry {
    Entry { term: 2, index, data: "put".into(), ..Entry::default() }
}

fn append(after: u64) -> Vec<u8> {
    RaftMessage { kind: APPEND, term: 2, log_term: 2, index: after, entries: vec![entry(after + 1)], ..RaftMessage::default() }
        .encode_to_vec()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u64).to_be_bytes(), bytes].concat()
}

/// A tap that records, on a connection that does not begin with the stream of messages.
fn recording_tap() -> PeerTap {
    PeerTap::new(LISTENER, PROBE, true)
}

fn steps_in(parcels: Vec<Parcel>) -> Vec<(MemberIndex, Step)> {
    parcels.into_iter().filter_map(|parcel| parcel.step).collect()
}

/// The sender of each append, and the position that it follows.
fn appends(steps: impl Iterator<Item = (MemberIndex, Step)>) -> Vec<(MemberIndex, u64, u64)> {
    let located = |(from, step)| {
        let Step::Sent(message) = step else { panic!("{step:?}") };
        let MessageBody::Append { after: LogPosition { term, index }, .. } = message.body else { panic!("{message:?}") };
        (from, term, index)
    };
    steps.map(located).collect()
}

#[test]
fn pipeline_and_snapshot_share_a_connection_with_probes() {
    let pipeline = [format!("POST /raft HTTP/1.1\r\nContent-Length: {}\r\n\r\n", append(4).len()).as_bytes(), &append(4)].concat();
    let head = b"POST /raft/snapshot HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
    let snapshot = [&head[..], &chunk(&sized(&append(5))), &chunk(b"the database"), b"0\r\n\r\n"].concat();
    let requests = [PROBE, &pipeline, &snapshot, PROBE, &pipeline].concat();
    let identify = |head: &[u8]| head.starts_with(b"POST").then_some(DIALER);
    for size in [1, 5, 10_000] {
        let mut tap = recording_tap();
        let steps = requests.chunks(size).flat_map(|piece| steps_in(tap.requested(piece, false, identify)));
        assert_eq!(appends(steps), [(DIALER, 2, 4), (DIALER, 2, 5), (DIALER, 2, 4)], "in pieces of {size}");
    }
}

#[test]
fn an_append_on_its_own_stream_continues_the_one_before_it() {
    let continued = |index| [&[1][..], &1_u64.to_be_bytes(), &sized(&entry(index).encode_to_vec()), &4_u64.to_be_bytes()].concat();
    let frames = [&[0, 2][..], &sized(&append(4)), &continued(6), &[0], &continued(7)].concat();
    let response = [STREAM_HEAD, &chunk(&frames[..20]), &chunk(&frames[20..])].concat();
    for size in [1, 5, 10_000] {
        let mut tap = recording_tap();
        assert_eq!(tap.requested(ASKS_FOR_APPENDS, false, |_| Some(DIALER)), []);
        let steps = response.chunks(size).flat_map(|piece| steps_in(tap.responded(piece, false)));
        assert_eq!(appends(steps), [(LISTENER, 2, 4), (LISTENER, 2, 5), (LISTENER, 2, 6)], "in pieces of {size}");
    }
}

#[test]
fn an_unknown_frame_route_or_sender_is_one_hole() {
    let hole = [(LISTENER, Step::UndecodedTraffic)];
    let streamed = |dialer, frames: &[u8]| {
        let mut tap = recording_tap();
        tap.requested(ASKS_FOR_APPENDS, false, |_| dialer);
        [[STREAM_HEAD, &chunk(frames)].concat(), chunk(frames)].map(|bytes| steps_in(tap.responded(&bytes, false))).concat()
    };
    assert_eq!(streamed(Some(DIALER), &[9]), hole);
    assert_eq!(streamed(None, &[&[2][..], &sized(&append(4))].concat()), hole);
    assert_eq!(steps_in(recording_tap().requested(b"GET /raft/stream/v9/7 HTTP/1.1\r\n\r\n", false, |_| Some(DIALER))), hole);
}

/// A message of this type to member 7 in term 2, as a stream has it.
fn streamed_message(kind: u8) -> Vec<u8> {
    sized(&[8, kind, 16, 7, 24, 9, 32, 2])
}

/// The parcels of a response to [`ASKS_FOR_MESSAGES`] that arrives in pieces of this size.
fn split(response: &[u8], size: usize, is_recording: bool) -> Vec<Parcel> {
    let mut tap = PeerTap::new(LISTENER, ASKS_FOR_MESSAGES, is_recording);
    assert_eq!(tap.requested(ASKS_FOR_MESSAGES, false, |_| Some(DIALER)), []);
    response.chunks(size).flat_map(|piece| tap.responded(piece, false)).collect()
}

fn bytes_in(parcels: &[Parcel]) -> Vec<u8> {
    parcels.iter().flat_map(|parcel| parcel.bytes.clone()).collect()
}

#[test]
fn messages_are_told_apart_wherever_chunks_and_reads_end() {
    let (heartbeat, acknowledgement) = (streamed_message(8), streamed_message(4));
    // One chunk has a message and a half.
    let both = [&heartbeat[..], &acknowledgement].concat();
    let response = [STREAM_HEAD, &chunk(&both[..24]), &chunk(&both[24..]), LAST_CHUNK].concat();
    for is_recording in [false, true] {
        let sent = |body| {
            let message = Message { to: DIALER, term: 2, body, dropped: false, sender_id: 9, delayed: false };
            is_recording.then_some((LISTENER, Step::Sent(message)))
        };
        let expected = [
            Parcel { bytes: STREAM_HEAD.to_vec(), kind: None, step: None },
            Parcel {
                bytes: chunk(&heartbeat),
                kind: Some(fault::RaftMessage::Heartbeat),
                step: sent(MessageBody::Heartbeat { commit: 0, context: None }),
            },
            Parcel {
                bytes: chunk(&acknowledgement),
                kind: Some(fault::RaftMessage::AppendResponse),
                step: sent(MessageBody::AppendAccepted { index: 0 }),
            },
            Parcel { bytes: b"0\r\n\r\n".to_vec(), kind: None, step: None },
        ];
        for size in [1, 2, 7, 1_000] {
            assert_eq!(split(&response, size, is_recording), expected, "in pieces of {size}");
        }
    }
}

#[test]
fn what_keeps_a_stream_alive_and_what_is_unknown_is_never_held_back() {
    let alive = sized(&[8, 8, 16, 0, 24, 0]);
    let response = [STREAM_HEAD, &chunk(&alive), &chunk(&streamed_message(13))].concat();
    assert!(split(&response, 9, false).iter().all(|parcel| parcel.kind.is_none()));
}

#[test]
fn other_responses_go_on_as_they_are() {
    let refused = b"HTTP/1.1 410 Gone\r\nContent-Length: 3\r\n\r\nno\n";
    let endless = vec![b'x'; HEAD_BYTES_MAX + 10];
    for is_recording in [false, true] {
        assert_eq!(bytes_in(&split(refused, 5, is_recording)), refused);
        assert_eq!(bytes_in(&split(&endless, 100, is_recording)), endless);
    }
    assert!(!asks_for_messages(b"POST /raft HTTP/1.1\r\n"));
}

#[test]
fn a_damaged_message_ends_the_recording_but_not_the_splitting() {
    let damaged = [chunk(&sized(&[0xff])), chunk(&[0xff; 8])];
    let response = [STREAM_HEAD, &damaged.concat(), &chunk(&streamed_message(8))].concat();
    let parcels = split(&response, 1, true);
    assert_eq!(bytes_in(&parcels), response);
    assert_eq!(parcels.last().unwrap().kind, Some(fault::RaftMessage::Heartbeat));
    assert_eq!(steps_in(parcels), [(LISTENER, Step::UndecodedTraffic)]);
}

#[test]
fn a_damaged_chunk_ends_the_recording_and_is_passed_on() {
    let response = [STREAM_HEAD, b"zz\r\n", &chunk(&streamed_message(8))].concat();
    let parcels = split(&response, 3, true);
    assert_eq!(bytes_in(&parcels), response);
    assert_eq!(steps_in(parcels), [(LISTENER, Step::UndecodedTraffic)]);
}

#[test]
fn a_sync_covers_what_was_written_since_the_last_one_and_nothing_left_over() {
    let tap = WalTap::new(LISTENER, Observer::new(Sink::discarding()));
    let segment = tempfile::tempfile().unwrap();
    segment.write_all_at(&[0xff; 200], 0).unwrap();
    let write = |offset: u64, index| {
        let mut record = Record { kind: ENTRY_RECORD, data: entry(index).encode_to_vec().into() }.encode_to_vec();
        let padding = record.len().next_multiple_of(8) - record.len();
        let header = record.len() as u64 | (0x80 | padding as u64) << 56;
        record.resize(record.len() + padding, 0);
        let frame = [&header.to_le_bytes()[..], &record].concat();
        let end = offset + frame.len() as u64;
        tap.written(1, offset..end);
        segment.write_all_at(&frame, offset).unwrap();
        end
    };
    let sync = |indexes: &[u64]| {
        let unsynced = tap.unsynced(1, &segment);
        assert!(unsynced.is_whole);
        assert_eq!(unsynced.records, indexes.iter().map(|index| WalRecord::Entry(entry(*index).recorded())).collect::<Vec<_>>());
        tap.synced(unsynced);
    };
    tap.opened(1, &segment);
    sync(&[]);
    let end = write(write(0, 1), 2);
    sync(&[1, 2]);
    let end_of_third = write(end, 3);
    tap.written(1, end..end + 10);
    sync(&[]);
    tap.written(1, end + 10..end_of_third);
    sync(&[3]);
    write(0, 9);
    sync(&[9]);
    tap.written(1, 0..100);
    segment.write_all_at(&[0xff; 100], 0).unwrap();
    assert!(!tap.unsynced(1, &segment).is_whole);
}

#[test]
fn only_segments_belong_to_the_wal() {
    let paths = ["member/wal/0-0.wal", "member/wal.tmp/0-0.wal", "member/wal/1.tmp", "member/wal/0-0.wal.broken", "member/snap/db.tmp"];
    assert_eq!(paths.map(|path| WalTap::is_segment(path.as_ref())), [true, true, true, false, false]);
}

#[test]
fn the_nth_event_of_the_member_is_held_until_its_fault_lets_go() {
    let triggers = Triggers::default();
    let event = TriggerEvent::Sync(trigger::FileKind::Wal);
    let mut armed = triggers.arm(trigger::Trigger {
        event: event.clone(),
        member: ticketcd_base::settings::units::Target::Member(1),
        to: None,
        nth: 2,
        nth_max: None,
        hold: Moment::After,
    });
    for (member, moment) in [(DIALER, Moment::After), (LISTENER, Moment::After), (DIALER, Moment::Before)] {
        assert!(triggers.pass(member, &event, moment).is_released());
    }
    assert_eq!(armed.occurred(), 1);
    let hold = triggers.pass(DIALER, &event, Moment::After);
    let fired = armed.fired.try_recv().unwrap();
    assert!(fired.member == DIALER && !hold.is_released());
    drop(fired);
    assert!(hold.is_released() && triggers.pass(DIALER, &event, Moment::After).is_released());
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn any_bytes_on_a_stream_give_at_most_one_hole(frames in prop::collection::vec(prop_oneof![0..3_u8, any::<u8>()], 1..200)) {
        let mut tap = recording_tap();
        tap.requested(ASKS_FOR_APPENDS, false, |_| Some(DIALER));
        let response = [STREAM_HEAD, &chunk(&frames)].concat();
        let steps = response.chunks(7).flat_map(|piece| steps_in(tap.responded(piece, false)));
        prop_assert!(steps.filter(|(_, step)| *step == Step::UndecodedTraffic).count() <= 1);
    }
}
