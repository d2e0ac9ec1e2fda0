//! A request of any method, and access to the fields of messages by their names in etcd's schema.

use std::fmt;
use std::ops::Deref;

use itertools::Itertools as _;
use prost_reflect::bytes::Bytes;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, ReflectMessage as _, Value};
use ticketcd_wire::reflection::Rpc;

/// Longer strings and lists are abbreviated.
const SHOWN_BYTES_MAX: usize = 40;
const SHOWN_ELEMENTS_MAX: usize = 3;

#[derive(Clone)]
pub(super) struct Request {
    pub(super) rpc: &'static Rpc,
    pub(super) message: DynamicMessage,
}

impl Request {
    /// A request of this method without any field.
    pub(super) fn new(method: &str) -> Self {
        let rpc = Rpc::all().iter().find(|rpc| rpc.name() == method).expect("the method is in etcd's schema");
        Self { rpc, message: DynamicMessage::new(rpc.request_type()) }
    }

    /// Sets a field. A path such as `perm.key` leads into a nested message.
    pub(super) fn with(mut self, path: &str, value: Value) -> Self {
        let mut message = &mut self.message;
        let mut names = path.split('.');
        let last = names.next_back().unwrap_or(path);
        for name in names {
            message = message.get_field_by_name_mut(name).and_then(Value::as_message_mut).expect(IN_SCHEMA);
        }
        message.set_field_by_name(last, value);
        self
    }

    pub(super) fn with_bytes(self, path: &str, bytes: &[u8]) -> Self {
        self.with(path, Value::Bytes(Bytes::copy_from_slice(bytes)))
    }

    pub(super) fn with_text(self, path: &str, text: &str) -> Self {
        self.with(path, Value::String(text.to_owned()))
    }

    /// Sets the range to the whole key space.
    pub(super) fn of_all_keys(self) -> Self {
        self.with_bytes("key", &[0]).with_bytes("range_end", &[0])
    }

    pub(super) fn method(&self) -> &'static str {
        self.rpc.name()
    }
}

impl Deref for Request {
    type Target = DynamicMessage;

    fn deref(&self) -> &DynamicMessage {
        &self.message
    }
}

impl fmt::Display for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.method(), shown_message(&self.message))
    }
}

fn shown_message(message: &DynamicMessage) -> String {
    let fields = message.fields().map(|(field, value)| format!("{}: {}", field.name(), shown_value(&field, value))).join(", ");
    if fields.is_empty() { "{}".to_owned() } else { format!("{{ {fields} }}") }
}

fn shown_value(field: &FieldDescriptor, value: &Value) -> String {
    match value {
        Value::Bytes(bytes) => quoted(bytes),
        Value::String(text) => quoted(text.as_bytes()),
        Value::Message(message) => shown_message(message),
        Value::EnumNumber(number) => enum_name(field, *number).unwrap_or_else(|| number.to_string()),
        Value::List(elements) => {
            let shown = elements.iter().take(SHOWN_ELEMENTS_MAX).map(|element| shown_value(field, element)).join(", ");
            if elements.len() > SHOWN_ELEMENTS_MAX { format!("[{shown}, … {} in all]", elements.len()) } else { format!("[{shown}]") }
        }
        other => other.to_string(),
    }
}

/// A key, a value or a name in quotes.
pub(super) fn quoted(bytes: &[u8]) -> String {
    if bytes.len() > SHOWN_BYTES_MAX {
        format!("\"{}…\" ({} bytes)", bytes[..4].escape_ascii(), bytes.len())
    } else {
        format!("\"{}\"", bytes.escape_ascii())
    }
}

fn enum_name(field: &FieldDescriptor, number: i32) -> Option<String> {
    let Kind::Enum(declared) = field.kind() else { return None };
    Some(declared.get_value(number)?.name().to_owned())
}

const IN_SCHEMA: &str = "etcd's schema has a field of this name and type";

/// Reads fields. A field that is not set has its default value, as it has for etcd.
///
/// # Panics
/// If the schema has no such field. That does not depend on what a member sends.
pub(super) trait Fields {
    fn read<T>(&self, name: &str, convert: impl FnOnce(&Value) -> Option<T>) -> T;

    /// The name of an enum's value, or `None` if the schema does not define it.
    fn choice(&self, name: &str) -> Option<String>;

    /// A nested message, or `None` if it is not set.
    fn nested(&self, name: &str) -> Option<DynamicMessage>;

    fn bytes(&self, name: &str) -> Bytes {
        self.read(name, |value| value.as_bytes().cloned())
    }

    fn text(&self, name: &str) -> String {
        self.read(name, |value| value.as_str().map(str::to_owned))
    }

    fn signed(&self, name: &str) -> i64 {
        self.read(name, Value::as_i64)
    }

    fn unsigned(&self, name: &str) -> u64 {
        self.read(name, Value::as_u64)
    }

    fn flag(&self, name: &str) -> bool {
        self.read(name, Value::as_bool)
    }

    fn enum_number(&self, name: &str) -> i32 {
        self.read(name, Value::as_enum_number)
    }

    fn messages(&self, name: &str) -> Vec<DynamicMessage> {
        self.read(name, |list| list.as_list()?.iter().map(|element| element.as_message().cloned()).collect())
    }

    fn texts(&self, name: &str) -> Vec<String> {
        self.read(name, |list| list.as_list()?.iter().map(|element| element.as_str().map(str::to_owned)).collect())
    }
}

impl Fields for DynamicMessage {
    fn read<T>(&self, name: &str, convert: impl FnOnce(&Value) -> Option<T>) -> T {
        self.get_field_by_name(name).and_then(|value| convert(&value)).expect(IN_SCHEMA)
    }

    fn choice(&self, name: &str) -> Option<String> {
        let field = self.descriptor().get_field_by_name(name).expect(IN_SCHEMA);
        enum_name(&field, self.enum_number(name))
    }

    fn nested(&self, name: &str) -> Option<DynamicMessage> {
        let message = self.read(name, |value| value.as_message().cloned());
        self.has_field_by_name(name).then_some(message)
    }
}
