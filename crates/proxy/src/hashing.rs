//! What becomes of values on their way into the record.
//!
//! This stands between the recorder and all its readers, so that a value is the same hash in a request, a compare, a response, a watch
//! event of a collector and an audit. The hash is keyed, and its key is forgotten with the run: a short value cannot be guessed from it.

use std::io;

use ticketcd_client::record::Reader;
use ticketcd_history::Blob;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::election::{ElectionRequest, ElectionResponse};
use ticketcd_history::event::Event;
use ticketcd_history::program::{HASHED, HASHED_BYTES};
use ticketcd_history::request::{CompareTarget, KeyValue, Request, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse};
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_model::{Keyspace, ShopKey};

/// The largest response that fits into a frame of the history with room to spare, and what a key counts besides its bytes.
const RESPONSE_BYTES_MAX: usize = 48 << 20;
const KEY_OVERHEAD_BYTES: usize = 48;

/// Which values are recorded as they are.
#[derive(Clone, Debug)]
pub enum Values {
    All,
    /// Those of the shop that its checks read. Users have passwords, and are not among them.
    OfShop(Keyspace),
    None,
}

impl Values {
    /// `key` is none for a value that is compared with a range of keys.
    fn keeps(&self, key: Option<&Blob>) -> bool {
        use ShopKey::{Event, Hold, Purchase, Shard, Ticket};
        match self {
            Self::All => true,
            Self::OfShop(keys) => {
                matches!(
                    key.and_then(|key| keys.parse(key.as_bytes())),
                    Some(Event(_) | Ticket { .. } | Purchase { .. } | Hold { .. } | Shard { .. })
                )
            }
            Self::None => false,
        }
    }
}

/// Passes every event on to other readers, with its values hashed.
pub struct Recordable {
    readers: Vec<Box<dyn Reader>>,
    values: Values,
    key: [u8; blake3::KEY_LEN],
}

impl Recordable {
    pub fn new(readers: Vec<Box<dyn Reader>>, values: Values) -> Self {
        Self { readers, values, key: rand::random() }
    }

    fn recordable(&self, event: &Event) -> Event {
        let mut event = event.clone();
        let mut bytes = 0;
        each_value(&mut event, &mut |key, value| {
            // An empty value also stands for none, as in a deletion.
            if !value.is_empty() && !self.values.keeps(key) {
                *value = self.hash(value);
            }
            bytes += key.map_or(0, Blob::len) + value.len() + KEY_OVERHEAD_BYTES;
        });
        if let (Event::Return(returned), true) = (&mut event, bytes > RESPONSE_BYTES_MAX) {
            returned.outcome =
                CallOutcome::Unknown { code: "Unrecorded".to_owned(), message: "the response is too large to record".to_owned() };
        }
        event
    }

    fn hash(&self, value: &Blob) -> Blob {
        let mut hashed = [0; HASHED_BYTES];
        let (name, digits) = hashed.split_at_mut(HASHED.len());
        name.copy_from_slice(HASHED.as_bytes());
        digits.copy_from_slice(&blake3::keyed_hash(&self.key, value.as_bytes()).to_hex().as_bytes()[..digits.len()]);
        hashed.into()
    }
}

impl Reader for Recordable {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        let event = self.recordable(event);
        self.readers.iter_mut().try_for_each(|reader| reader.observe(&event))
    }

    fn idle(&mut self) -> io::Result<()> {
        self.readers.iter_mut().try_for_each(|reader| reader.idle())
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        self.readers.into_iter().try_for_each(Reader::finish)
    }
}

type Visit<'visit> = &'visit mut dyn FnMut(Option<&Blob>, &mut Blob);

/// Every value of an event, with its key.
fn each_value(event: &mut Event, visit: Visit<'_>) {
    match event {
        Event::Invoke(invoke) => match &mut invoke.request {
            Request::Put(put) => visit(Some(&put.key), &mut put.value),
            Request::Txn(txn) => in_txn(txn, visit),
            Request::Election(request) => match &mut **request {
                ElectionRequest::Campaign { value, .. } | ElectionRequest::Proclaim { value, .. } => visit(None, value),
                ElectionRequest::Leader { .. } | ElectionRequest::Resign { .. } => {}
            },
            _ => {}
        },
        Event::Return(Return { outcome: CallOutcome::Ok(response), .. }) => match &mut response.body {
            ResponseBody::Range(found) => in_kvs(&mut found.kvs, visit),
            ResponseBody::Put { prev_kv } => in_kvs(prev_kv.as_deref_mut(), visit),
            ResponseBody::Delete { prev_kvs, .. } => in_kvs(prev_kvs, visit),
            ResponseBody::Txn { responses, .. } => in_responses(responses, visit),
            ResponseBody::Election(response) => {
                if let ElectionResponse::Leader(oldest) = &mut **response {
                    in_kvs([oldest], visit);
                }
            }
            _ => {}
        },
        Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }) => {
            events.iter_mut().for_each(|event| in_kvs([&mut event.kv].into_iter().chain(event.previous.as_deref_mut()), visit));
        }
        Event::AuditPage(page) => in_kvs(&mut page.kvs, visit),
        _ => {}
    }
}

fn in_kvs<'kv>(kvs: impl IntoIterator<Item = &'kv mut KeyValue>, visit: Visit<'_>) {
    kvs.into_iter().for_each(|kv| visit(Some(&kv.key), &mut kv.value));
}

fn in_txn(txn: &mut Txn, visit: Visit<'_>) {
    for compare in &mut txn.compares {
        if let CompareTarget::Value(value) = &mut compare.target {
            visit(compare.range_end.is_empty().then_some(&compare.key), value);
        }
    }
    for operation in txn.success.iter_mut().chain(&mut txn.failure) {
        match operation {
            TxnOp::Put(put) => visit(Some(&put.key), &mut put.value),
            TxnOp::Txn(nested) => in_txn(nested, visit),
            TxnOp::Range(_) | TxnOp::Delete(_) => {}
        }
    }
}

fn in_responses(responses: &mut [TxnResponse], visit: Visit<'_>) {
    for response in responses {
        match &mut response.body {
            ResponseOp::Range(found) => in_kvs(&mut found.kvs, visit),
            ResponseOp::Put { prev_kv } => in_kvs(prev_kv.as_deref_mut(), visit),
            ResponseOp::Delete { prev_kvs, .. } => in_kvs(prev_kvs, visit),
            ResponseOp::Txn { responses, .. } => in_responses(responses, visit),
        }
    }
}
