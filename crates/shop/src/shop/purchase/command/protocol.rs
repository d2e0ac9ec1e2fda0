//! The messages between the harness and a script, one JSON object in a line: see `docs/reference/strategies.md`.

use serde::Deserialize;
use serde_json::{Value, json};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Compare, CompareTarget, KeyValue, Range, RangeResponse, Response, ResponseBody, ResponseOp, Txn, TxnOp};

use crate::shop::{Order, Shop, delete, get, put, scan, unchanged};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ScriptMessage {
    /// Read these keys.
    Range(RangeMessage),
    /// Try this transaction.
    Txn(TxnMessage),
    Sold(True),
    /// There are too few tickets left.
    SoldOut(True),
    /// The order cannot be fulfilled, for this reason.
    Rejected(String),
    /// The order is given up after conflicts.
    Conflict(True),
    /// The script cannot tell whether the order was written. The value may be `true` or a reason.
    Unknown(serde::de::IgnoredAny),
}

/// The value `true`, which is all that some messages carry.
#[derive(Deserialize)]
#[serde(try_from = "bool")]
pub struct True;

#[derive(Debug, thiserror::Error)]
#[error("the value must be true")]
pub struct NotTrue;

impl TryFrom<bool> for True {
    type Error = NotTrue;

    fn try_from(value: bool) -> Result<Self, Self::Error> {
        if value { Ok(Self) } else { Err(NotTrue) }
    }
}

/// The messages of a script, for the error about a line that is none of them.
pub const EXPECTED: &str =
    r#"one of {"range": …}, {"txn": …}, {"sold": true}, {"sold_out": true}, {"rejected": "why"}, {"conflict": true}, {"unknown": true}"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RangeMessage {
    key: String,
    #[serde(default)]
    prefix: bool,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TxnMessage {
    #[serde(rename = "guards")]
    compares: Vec<CompareMessage>,
    success: Vec<OperationMessage>,
    failure: Vec<OperationMessage>,
}

/// A compare as it is written: the key's last write was at this revision, or its value is this.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CompareFields {
    key: String,
    #[serde(default)]
    mod_revision: Option<i64>,
    #[serde(default)]
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(try_from = "CompareFields")]
struct CompareMessage(Compare);

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum OperationMessage {
    Range(RangeMessage),
    Put(PutMessage),
    Delete(RangeMessage),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PutMessage {
    key: String,
    value: String,
}

/// The order, as a line for the script.
pub fn order_line(shop: &Shop, order: &Order) -> Value {
    let items: Vec<Value> = order.items.iter().map(|(kind, quantity)| json!({ "type": kind, "quantity": quantity })).collect();
    let (id, prefix) = (shop.order_id(order.key), shop.keys.prefix());
    json!({ "order": { "id": id, "user": order.user, "event": order.event, "date": shop.date, "items": items, "prefix": prefix } })
}

/// A response, as a line for the script. With an error, `maybe_written` says whether the transaction may have been written all the same.
pub fn reply(outcome: &CallOutcome) -> Value {
    let failed =
        |code: &str, message: &str, maybe_written: bool| json!({ "error": error_text(code, message), "maybe_written": maybe_written });
    match outcome {
        CallOutcome::Ok(Response { revision, body: ResponseBody::Range(range), .. }) => {
            json!({ "revision": revision, "kvs": found(range) })
        }
        CallOutcome::Ok(Response { revision, body: ResponseBody::Txn { succeeded, responses }, .. }) => {
            // One for each operation of the branch that was taken.
            let responses = responses.iter().map(|response| match &response.body {
                ResponseOp::Range(range) => json!({ "kvs": found(range) }),
                _ => json!({}),
            });
            json!({ "revision": revision, "succeeded": succeeded, "responses": responses.collect::<Vec<_>>() })
        }
        CallOutcome::Ok(Response { revision, .. }) => json!({ "revision": revision }),
        CallOutcome::Refused { code, message } => failed(code, message, false),
        CallOutcome::Unknown { code, message } => failed(code, message, true),
    }
}

pub fn error_text(code: &str, message: &str) -> String {
    format!("{code}: {message}")
}

fn found(range: &RangeResponse) -> Vec<Value> {
    let found = |kv: &KeyValue| json!({ "key": kv.key.to_text(), "value": kv.value.to_text(), "mod_revision": kv.mod_revision });
    range.kvs.iter().map(found).collect()
}

impl RangeMessage {
    pub fn into_range(self) -> Range {
        if self.prefix { scan(self.key.into()) } else { get(self.key.into()) }
    }
}

impl TxnMessage {
    pub fn into_txn(self) -> Txn {
        let operation = |message| match message {
            OperationMessage::Range(range) => TxnOp::Range(range.into_range()),
            OperationMessage::Put(PutMessage { key, value }) => TxnOp::Put(put(key.into(), value.into())),
            OperationMessage::Delete(range) => TxnOp::Delete(delete(range.into_range())),
        };
        let operations = |messages: Vec<OperationMessage>| messages.into_iter().map(operation).collect();
        let compares = self.compares.into_iter().map(|CompareMessage(compare)| compare).collect();
        Txn { compares, success: operations(self.success), failure: operations(self.failure) }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the guard of {key} needs either mod_revision or value")]
pub struct InvalidCompare {
    key: String,
}

impl TryFrom<CompareFields> for CompareMessage {
    type Error = InvalidCompare;

    fn try_from(CompareFields { key, mod_revision, value }: CompareFields) -> Result<Self, InvalidCompare> {
        match (mod_revision, value) {
            (Some(revision), None) => Ok(Self(unchanged(key.into(), revision))),
            (None, Some(value)) => Ok(Self(Compare { target: CompareTarget::Value(value.into()), ..unchanged(key.into(), 0) })),
            _ => Err(InvalidCompare { key }),
        }
    }
}
