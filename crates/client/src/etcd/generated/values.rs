//! Fills requests from etcd's schema.
//!
//! An *ordinary* value comes from a small pool, so that requests meet each other's keys, leases, members and users. The field's type and
//! name choose the pool. An *extreme* value depends on the type alone: it is empty, huge, negative or undefined.
//!
//! Members dial the peer URLs that they are given. So a URL is either that of a member, or a Unix socket in the member's own directory on
//! which nothing listens, or has no scheme that could be dialled.

use prost_reflect::bytes::Bytes;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _, Value};
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_wire::reflection::Rpc;

use super::request::Request;
use super::rules::{LASTING_TTL_SECONDS, Model, ROOT, Rule};
use crate::etcd::probe::{ABSENT_LEARNER, Limits};

pub(super) const KEYS: [&str; 4] = ["a", "b", "c", "d"];
pub(super) const NAMES: [&str; 4] = ["a", "b", "c", ROOT];
/// The last one means "all keys from the start on".
const RANGE_ENDS: [&str; 4] = ["b", "c", "e", "\0"];

/// Longer than a key of etcd's database may be, and short enough for a log line.
const HUGE_BYTES: usize = 40_000;
/// Requests and lists get no larger than this, whatever the members accept.
const OVERSIZE_BYTES_MAX: usize = 12 << 20;
const ELEMENTS_MAX: usize = 2_000;
/// How deep messages are nested. That is enough for a transaction within a transaction.
const DEPTH_MAX: usize = 4;
/// The share of values that are extreme by chance, which combines extremes with each other.
const EXTREME_SHARE: f64 = 0.04;
const NEW_NAME_SHARE: f64 = 0.15;
/// How often a value or a request is generated at most, until it is as wanted.
const TRIES: usize = 10;

/// A change to one field of a request, which may be nested.
#[derive(Clone)]
pub(super) struct Extreme {
    path: Vec<FieldDescriptor>,
    change: Change,
}

#[derive(Clone)]
enum Change {
    Clear,
    Set(Value),
    /// Makes a list longer than a transaction may be.
    Overfill,
}

impl Extreme {
    /// Every extreme of every field of a message, and of the messages within it.
    pub(super) fn all(message: &MessageDescriptor, limits: &Limits) -> Vec<Self> {
        Self::below(&[], message, limits)
    }

    fn below(parents: &[FieldDescriptor], message: &MessageDescriptor, limits: &Limits) -> Vec<Self> {
        let mut extremes = Vec::new();
        for field in message.fields() {
            let path = [parents, std::slice::from_ref(&field)].concat();
            let mut values = extreme_values(&field);
            // Members log keys and names, but not values.
            if field.name() == "value" {
                values.push(Value::Bytes(vec![b'x'; limits.request_bytes.min(OVERSIZE_BYTES_MAX) + 1].into()));
            }
            let mut changes = Vec::from_iter(values.into_iter().map(Change::Set));
            changes.extend((field.kind() != Kind::Bool).then_some(Change::Clear));
            changes.extend(field.is_list().then_some(Change::Overfill));
            extremes.extend(changes.into_iter().map(|change| Self { path: path.clone(), change }));
            if let Kind::Message(nested) = field.kind()
                && !path.iter().any(|outer| *outer.parent_message() == nested)
            {
                extremes.extend(Self::below(&path, &nested, limits));
            }
        }
        extremes
    }
}

fn extreme_values(field: &FieldDescriptor) -> Vec<Value> {
    match field.kind() {
        Kind::Int64 => [i64::MIN, -1, 1 << 31, 1 << 40, i64::MAX].map(Value::I64).into(),
        Kind::Uint64 => [1, u64::MAX].map(Value::U64).into(),
        Kind::Bytes => [vec![0], vec![0xff], vec![b'x'; HUGE_BYTES]].map(|bytes| Value::Bytes(bytes.into())).into(),
        Kind::String => [String::new(), "\0".to_owned(), "x".repeat(HUGE_BYTES)].map(Value::String).into(),
        Kind::Enum(_) => [-1, i32::MAX].map(Value::EnumNumber).into(),
        Kind::Message(nested) => vec![Value::Message(DynamicMessage::new(nested))],
        _ => Vec::new(),
    }
}

pub(super) struct Values {
    pub(super) random: ChaCha8Rng,
    /// How many names and peer URLs were made up. None is made up twice.
    numbers: u32,
}

impl Values {
    pub(super) fn new(random: ChaCha8Rng) -> Self {
        Self { random, numbers: 0 }
    }

    pub(super) fn request(&mut self, rpc: &'static Rpc, extreme: Option<&Extreme>, model: &Model) -> Request {
        let mut request = Request { rpc, message: self.message(rpc.request_type(), 0, model) };
        let Some(extreme) = extreme else { return request };
        // A request that is rejected for another reason would hide what etcd makes of the extreme.
        for _ in 0..TRIES {
            if model.rule(&request) == Rule::Valid {
                break;
            }
            request.message = self.message(rpc.request_type(), 0, model);
        }
        self.change(&mut request.message, &extreme.path, &extreme.change, model);
        request
    }

    /// The same request with another value in one field, if the pool has another.
    pub(super) fn variant(&mut self, request: &Request, field: &FieldDescriptor, model: &Model) -> Request {
        let old = request.get_field(field);
        let new = std::iter::repeat_with(|| self.field(field, 0, model)).take(TRIES).find(|new| *new != *old);
        let mut variant = request.clone();
        if let Some(new) = new {
            variant.message.set_field(field, new);
        }
        variant
    }

    fn change(&mut self, message: &mut DynamicMessage, path: &[FieldDescriptor], change: &Change, model: &Model) {
        let Some((field, rest)) = path.split_first() else { return };
        let mut value = match change {
            Change::Clear if rest.is_empty() => return message.clear_field(field),
            Change::Set(value) if rest.is_empty() => value.clone(),
            _ => self.element(field, DEPTH_MAX - 2, model),
        };
        if let Some(nested) = value.as_message_mut() {
            self.change(nested, rest, change, model);
        }
        let is_overfilled = rest.is_empty() && matches!(change, Change::Overfill);
        let length = if is_overfilled { model.limits.txn_operations.min(ELEMENTS_MAX) + 1 } else { 1 };
        message.set_field(field, if field.is_list() { Value::List(vec![value; length]) } else { value });
    }

    fn message(&mut self, kind: MessageDescriptor, depth: usize, model: &Model) -> DynamicMessage {
        let mut message = DynamicMessage::new(kind);
        let kind = message.descriptor();
        let is_allowed = |field: &FieldDescriptor| depth < DEPTH_MAX || field.kind().as_message().is_none();
        let mut fields = Vec::new();
        for field in kind.fields().filter(|field| field.containing_oneof().is_none() && is_allowed(field)) {
            if self.random.random_bool(share_with(&field)) {
                fields.push(field);
            }
        }
        for oneof in kind.oneofs() {
            fields.extend(oneof.fields().filter(is_allowed).choose(&mut self.random));
        }
        for field in fields {
            let value = self.field(&field, depth, model);
            message.set_field(&field, value);
        }
        message
    }

    fn field(&mut self, field: &FieldDescriptor, depth: usize, model: &Model) -> Value {
        if !field.is_list() {
            return self.element(field, depth, model);
        }
        let length = self.random.random_range(1..=2);
        Value::List((0..length).map(|_| self.element(field, depth, model)).collect())
    }

    fn element(&mut self, field: &FieldDescriptor, depth: usize, model: &Model) -> Value {
        if self.random.random_bool(EXTREME_SHARE)
            && let Some(extreme) = extreme_values(field).choose(&mut self.random)
        {
            return extreme.clone();
        }
        let state = &model.state;
        let bytes = |text: &str| Value::Bytes(Bytes::copy_from_slice(text.as_bytes()));
        match (field.kind(), field.name()) {
            (Kind::Message(nested), _) => Value::Message(self.message(nested, depth + 1, model)),
            // A field that is not set has the first value.
            (Kind::Enum(declared), _) => Value::EnumNumber(self.one_of(declared.values().skip(1).map(|value| value.number()))),
            (Kind::Bytes, "range_end") => bytes(self.one_of(RANGE_ENDS)),
            (Kind::Bytes, _) => bytes(self.one_of(KEYS)),
            (Kind::String, "peerURLs") => Value::String(self.peer_url(model)),
            (Kind::String, "version") => Value::String(self.one_of([model.line, model.previous_line()].map(|line| line.to_string()))),
            // The names of the pool are soon taken.
            (Kind::String, "name") if self.random.random_bool(NEW_NAME_SHARE) => Value::String(format!("new{}", self.next_number())),
            (Kind::String, _) => Value::String(self.one_of(NAMES).to_owned()),
            (Kind::Uint64, _) => Value::U64(self.one_of(state.members.keys().copied())),
            (Kind::Int64, "TTL") => Value::I64(self.one_of([1, LASTING_TTL_SECONDS, 2 * LASTING_TTL_SECONDS])),
            (Kind::Int64, "ID" | "lease") => Value::I64(self.one_of(state.leases.iter().copied().chain(1..=2))),
            (Kind::Int64, name) if name.contains("rev") => {
                Value::I64(self.one_of([state.revision, model.compacted]) + self.random.random_range(-1..=1))
            }
            (Kind::Int64, _) => Value::I64(self.random.random_range(1..=3)),
            (Kind::Bool, _) => Value::Bool(true),
            (other, _) => Value::default_value(&other),
        }
    }

    fn peer_url(&mut self, model: &Model) -> String {
        match self.random.random_range(0..8) {
            0 => "unknown://absent:1".to_owned(),
            1 => self.one_of(model.state.members.values().flat_map(|member| member.peer_urls.iter().cloned())),
            // etcd derives a member's id from its URL, and rejects the id of a removed member.
            _ => format!("{ABSENT_LEARNER}{}", self.next_number()),
        }
    }

    fn next_number(&mut self) -> u32 {
        self.numbers += 1;
        self.numbers
    }

    fn one_of<T: Default>(&mut self, pool: impl IntoIterator<Item = T>) -> T {
        pool.into_iter().choose(&mut self.random).unwrap_or_default()
    }
}

/// The share of messages in which a field is set. etcd's schema lists what a request is about first, and its options afterwards.
fn share_with(field: &FieldDescriptor) -> f64 {
    match (field.kind(), field.number()) {
        (Kind::Bool, _) => 0.35,
        (Kind::Enum(_), _) => 0.7,
        (Kind::Message(_), _) if field.is_list() => 0.6,
        (_, 1) => 0.95,
        _ if field.name() == "key" => 0.95,
        (_, 2) => 0.75,
        _ => 0.3,
    }
}
