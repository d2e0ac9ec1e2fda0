//! Writes the inputs that the targets begin with: valid ones, so that what is changed goes deep. `fuzz/run.sh seeds` writes them
//! into fuzz/seeds. It is built as a target is, because it shares their libraries; it tests nothing.
#![no_main]
#![allow(unreachable_code, reason = "it ends before anything is tested")]

use std::fs;
use std::path::Path;
use std::slice::from_ref;

use ticketcd_fuzz::{Run, history_of, records_of};
use ticketcd_history::run_dir::RunDir;

libfuzzer_sys::fuzz_target!(
    init: {
        write_all();
        std::process::exit(0);
    },
    |_input: &[u8]| {}
);

fn write_all() {
    let put = |target: &str, name: &str, bytes: &[u8]| {
        let directory = Path::new("seeds").join(target);
        fs::create_dir_all(&directory).expect("a directory");
        fs::write(directory.join(name), bytes).expect("a seed");
    };
    let run = Run::synthetic();
    let directory = RunDir::new(&run.directory);
    let history = fs::read(directory.history()).expect("a history");
    let (records, version) = records_of(&history);
    put("history", "synthetic", &history);
    put("history", "one-frame", &history_of(&records[..records.len().min(2_000)], version));
    put("events", "synthetic", &records);
    // Every record alone, one of each length: another kind of event, mostly.
    let (mut rest, mut lengths) = (&records[..], std::collections::BTreeSet::new());
    while let Some(length) = rest.get(..4).map(|bytes| 4 + u32::from_le_bytes(bytes.try_into().expect("four")) as usize) {
        if lengths.insert(length / 8) {
            put("events", &format!("record-{length}"), &rest[..length]);
        }
        rest = &rest[length..];
    }
    put("run_info", "synthetic", &fs::read(directory.run_info()).expect("its description"));
    let log = concat!(
        r#"{"level":"warn","ts":"2026-01-01T00:00:00.000Z","caller":"etcdserver/util.go:170","msg":"apply request took too long","took":"1.2s"}"#,
        "\n",
        r#"{"level":"fatal","ts":"2026-01-01T00:00:01.000000Z","caller":"wal/wal.go:1","msg":"failed","error":"no space left on device"}"#,
        "\npanic: unexpected error during txn\n\ngoroutine 1 [running]:\n[ticketcd] started\n"
    );
    put("member_log", "json", log.as_bytes());
    let jepsen = "INFO  jepsen.util - 1\t:invoke\t:cas\t[1 2]\nINFO  jepsen.util - 1\t:ok\t:cas\t[1 2]\nINFO  jepsen.util - 2\t:info\t:read\tnil\n\
        {:process 3, :type :invoke, :f :write, :value 4}\n#jepsen.history.Op{:process 3, :type :fail, :f :write, :value 4, :error \"no\"}\n";
    put("imported", "jepsen", &[&[0][..], jepsen.as_bytes()].concat());
    let lines = "{\"process\":1,\"type\":\"invoke\",\"f\":\"write\",\"key\":\"k\",\"value\":7}\n{\"process\":1,\"type\":\"ok\",\"f\":\"write\"}\n\
        {\"process\":2,\"type\":\"invoke\",\"f\":\"read\",\"key\":\"k\"}\n{\"process\":2,\"type\":\"ok\",\"f\":\"read\",\"value\":7}\n\
        {\"process\":2,\"type\":\"invoke\",\"f\":\"cas\",\"key\":\"k\",\"value\":[7,8]}\n{\"process\":2,\"type\":\"info\",\"f\":\"cas\"}\n";
    put("imported", "lines", &[&[1][..], lines.as_bytes()].concat());
    let head = "GET /raft/stream/message/8e9e05c52164694d HTTP/1.1\r\nHost: 127.0.0.1:2380\r\nX-Server-From: a8266ecf031671f3\r\n\
        X-PeerURLs: http://127.0.0.1:12380,http://127.0.0.1:22380/\r\n\r\n";
    put("peer_header", "stream", head.as_bytes());
    put("printed", "attack", "x\u{1b}]52;c;eA==\u{7}\u{1b}[2J\u{9b}31m\nFORGED\r\u{202e}y\u{200b}\u{feff}\u{e0041}é東".as_bytes());
    endpoint(&put);
}

/// A message of protobuf.
#[derive(Clone, Default)]
struct Message(Vec<u8>);

impl Message {
    fn number(mut self, field: u8, value: u8) -> Self {
        self.0.extend([field << 3, value]);
        self
    }

    fn bytes(mut self, field: u8, value: &[u8]) -> Self {
        self.0.push(field << 3 | 2);
        let length = value.len();
        if length < 128 {
            self.0.push(length as u8)
        } else {
            self.0.extend([length as u8 | 0x80, (length >> 7) as u8])
        }
        self.0.extend(value);
        self
    }
}

fn endpoint(put: &impl Fn(&str, &str, &[u8])) {
    let header = Message::default().number(1, 7).number(2, 1).number(3, 20).number(4, 2);
    let headed = || Message::default().bytes(1, &header.0);
    let kv = |key: &str, value: &str| {
        let key = format!("ticketcd/{key}");
        Message::default().bytes(1, key.as_bytes()).number(2, 5).number(3, 6).number(4, 2).bytes(5, value.as_bytes())
    };
    let range = |headed: Message, kvs: &[Message]| {
        let message = kvs.iter().fold(headed, |message, kv| message.bytes(2, &kv.0));
        message.number(4, kvs.len() as u8)
    };
    let txn = |parts: &[Message]| {
        let part = |message: Message, part: &Message| message.bytes(3, &Message::default().bytes(1, &part.0).0);
        parts.iter().fold(headed().number(2, 1), part)
    };
    let sub = || Message::default().bytes(1, &Message::default().number(3, 20).0);
    let event = kv(
        "event:e1",
        r#"{"name":"Rock","description":"","location":"Bonn","type":"concert","date":"01-06-2026 20:00","current_quantity":6}"#,
    );
    let ticket = kv("ticket:e1:pink", r#"{"total_quantity":8,"current_quantity":6,"price":49.90}"#);
    let user = kv("user:ann", r#"{"name":"Ann","email":"a","password":"x","role":"customer"}"#);
    let bought = kv("purchase:ann:e1", r#"[{"date":"01-05-2026 10:00","tickets":[{"type":"pink","quantity":2,"price":49.90}]}]"#);
    let index = kv("search:type:concert", r#"["e1"]"#);
    let none = || range(sub(), &[]);
    let with = |what: u8, responses: &[Message]| {
        let mut input = vec![what];
        for Message(response) in responses {
            input.extend((response.len() as u16).to_le_bytes());
            input.extend(response);
        }
        input
    };
    put("endpoint", "range", &with(0, &[range(headed(), &[event.clone(), ticket.clone()])]));
    put("endpoint", "txn", &with(1, &[txn(&[range(sub(), from_ref(&event)), none()])]));
    put("endpoint", "delete", &with(2, &[headed().number(2, 1).bytes(3, &event.0)]));
    put("endpoint", "lease", &with(3, &[headed().number(2, 1).number(3, 9).number(4, 9).bytes(5, b"k")]));
    put("endpoint", "status", &with(4, &[headed().bytes(2, b"3.5.30").number(3, 9).number(4, 1).number(5, 7).number(6, 2).number(7, 7)]));
    let put_event = Message::default().bytes(2, &event.0).bytes(3, &event.0);
    let deleted = Message::default().number(1, 1).bytes(2, &ticket.0);
    put(
        "endpoint",
        "watch",
        &with(5, &[headed().number(3, 1), headed().bytes(11, &put_event.0).bytes(11, &deleted.0), headed().number(4, 1).number(5, 3)]),
    );
    put("endpoint", "account", &with(6, &[txn(&[range(sub(), &[user]), range(sub(), &[bought])]), range(headed(), from_ref(&event))]));
    put("endpoint", "revenue", &with(7, &[txn(&[range(sub(), from_ref(&index)), none(), none()]), range(headed(), from_ref(&ticket))]));
    put(
        "endpoint",
        "search",
        &with(8, &[txn(&[none(), none(), range(sub(), &[index])]), range(headed(), &[ticket]), range(headed(), from_ref(&event))]),
    );
    put("endpoint", "names", &with(9, &[range(headed(), &[event])]));
}
