//! `command`: a script of your own. As safe as you make it: that is the exercise.
//!
//! **Idea.** The script receives an order and replies, in lines of JSON, with what to read and which transactions to try. The harness
//! sends these as recorded calls, so that every check judges a script like any other strategy. At the end the script reports the
//! outcome of the order. `docs/reference/strategies.md` describes the lines, and `docs/examples/buy.py` is a script that is safe.
//!
//! **Compares.** Those that the script requests.
//!
//! **What the harness adds.** It does not trust a script that reports "sold": the revision and the price are those of the
//! transaction that wrote the order's id. A transaction without a response leaves the order unknown, even if the script reports an outcome.
//! A script that reports a refusal for an order that it wrote is recorded as such, so that the ledger check rejects it.
//!
//! **Cost.** As many round trips as the script requests, and two lines for each. A few processes of the script serve all buyers,
//! each one order at a time.

mod error;
mod log;
mod protocol;
mod script;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::types::ReadMode;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Blob;
use ticketcd_history::annotation::{OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, Response, ResponseBody, Txn, TxnOp};
use ticketcd_model::Cents;
use ticketcd_model::keys::ShopKey;
use ticketcd_model::records::parse_purchases;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::error::ScriptError;
use self::log::ScriptLog;
use self::protocol::{ScriptMessage, order_line, reply};
use self::script::{Program, Script};
use super::checkout::{Checkout, Sale};
use super::refusal::rejected;
use super::strategy::{ActiveStrategy, Buying, MovingStock, Pending, StrategyContext, StrategyScope, StrategySettings};
use super::write::price_of;
use crate::shop::{Order, Shop};

/// Processes of the script, at most.
const PROCESSES_MAX: u32 = 8;
/// Failures of scripts that are logged as warnings; all are in the record.
const WARNINGS_MAX: u32 = 5;

const NEVER_SERVED: &str = "the load ended while the order waited for a copy of the script";
const WROTE_NOTHING: &str = "the script reports a sale, but none of its transactions wrote the order's id";

/// Runs your own script, which communicates in JSON lines.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandSettings {
    /// The program and its arguments, such as `["python3", "buy.py"]`.
    pub run: Vec<String>,
    /// Time limit for the script to handle one order, including its requests.
    #[serde(default = "command_timeout")]
    pub timeout: Span,
    /// Consistency of the script's reads.
    #[serde(default)]
    pub read: ReadMode,
    /// Allow the script to write only the shop's keys. Even without this, a script cannot write outside the prefix of its orders.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_shop_keys: bool,
}

fn command_timeout() -> Span {
    Span::seconds(5)
}

impl StrategySettings for CommandSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.timeout("timeout", self.timeout)?;
        if self.run.first().is_none_or(|program| program.is_empty()) {
            return Err(Problem::new(scope.at("run"), "it names no program, such as [\"python3\", \"buy.py\"]"));
        }
        Ok(())
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    /// Creates an empty pool of script processes. `prepare` starts the first one, and the others start on demand.
    fn start(&self, context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        let supervision = context.supervision.map(|given| (given.supervisor.to_owned(), Arc::new(ScriptLog::new(given.log))));
        Arc::new(Command {
            program: Program { command: self.run.clone(), supervision },
            settings: self.clone(),
            idle: Mutex::default(),
            permits: Semaphore::new(context.buyers.clamp(1, PROCESSES_MAX) as usize),
            warnings: AtomicU32::new(0),
        })
    }
}

/// The strategy in a run, with its processes.
#[derive(Debug)]
struct Command {
    settings: CommandSettings,
    program: Program,
    /// Processes that serve no order.
    idle: Mutex<Vec<Script>>,
    permits: Semaphore,
    warnings: AtomicU32,
}

/// What was sent for an order.
#[derive(Default)]
struct Sent {
    /// The transaction that wrote the order.
    written: Option<Sale>,
    /// Whether a transaction that may have written got no response.
    outstanding: bool,
}

/// What a script reports about an order.
enum Reported {
    Sold,
    NotSold(OrderOutcome),
}

impl ActiveStrategy for Command {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let _permit = self.permits.acquire().await.map_err(|_| rejected(RejectionCause::StrategyEnded, NEVER_SERVED))?;
            let mut sent = Sent::default();
            let reported = self.serve(checkout, &mut sent).await.map_err(|error| self.failed(checkout, &error));
            // What was written decides, and then what the script reports.
            match (reported, sent.written) {
                (Ok(Reported::Sold) | Err(_), Some(sale)) => Ok(sale),
                (_, None) if sent.outstanding => Err(OrderOutcome::Unknown),
                (Ok(Reported::Sold), None) => Err(rejected(RejectionCause::ScriptFailed, WROTE_NOTHING)),
                (Ok(Reported::NotSold(outcome)), _) | (Err(outcome), None) => Err(outcome),
            }
        })
    }

    /// Starts the first process, so that a script that cannot start fails before the load.
    fn prepare<'a>(&'a self, _: &'a Shop, _: &'a mut RecordingClient, _events: &'a [String]) -> MovingStock<'a> {
        Box::pin(async {
            if let Some((_, log)) = &self.program.supervision {
                log.open()?;
            }
            let script = self.program.start()?;
            self.idle.lock().push(script);
            Ok(())
        })
    }

    fn turn_queue_away(&self) {
        self.permits.close();
    }

    /// Stops the processes.
    fn close(&self) -> Pending<'_, ()> {
        self.idle.lock().clear();
        Box::pin(std::future::ready(()))
    }
}

impl Command {
    /// Warns of a script that failed before it reported anything, and rejects its order.
    fn failed(&self, checkout: &Checkout<'_>, error: &ScriptError) -> OrderOutcome {
        let mut reason = error.to_string();
        if let Some((_, log)) = &self.program.supervision {
            reason.push_str(&format!("; the standard error of the script is in {} of the run directory", log.name()));
        }
        if self.warnings.fetch_add(1, Ordering::Relaxed) < WARNINGS_MAX {
            tracing::warn!("order {}: {reason}", checkout.shop.order_id(checkout.order.key));
        }
        rejected(RejectionCause::ScriptFailed, reason)
    }

    /// Runs the requests of a script until it reports the outcome of the order. A script that fails is stopped, and
    /// another process serves the next order.
    async fn serve(&self, checkout: &mut Checkout<'_>, sent: &mut Sent) -> Result<Reported, ScriptError> {
        let deadline = Instant::now() + self.settings.timeout.0;
        let idle = self.idle.lock().pop();
        let mut script = idle.map_or_else(|| self.program.start(), Ok)?;
        script.send(&order_line(checkout.shop, checkout.order), deadline).await?;
        let reported = loop {
            let outcome = match script.receive(deadline).await? {
                ScriptMessage::Range(range) => checkout.caller.read(Purpose::Purchase, Request::Range(range.into_range())).await,
                ScriptMessage::Txn(txn) => self.transact(checkout, txn.into_txn(), sent).await?,
                ScriptMessage::Sold(_) => break Reported::Sold,
                ScriptMessage::SoldOut(_) => break Reported::NotSold(OrderOutcome::SoldOut),
                ScriptMessage::Rejected(reason) => break Reported::NotSold(rejected(RejectionCause::Script, reason)),
                ScriptMessage::Conflict(_) => break Reported::NotSold(OrderOutcome::Conflict),
            };
            script.send(&reply(&outcome), deadline).await?;
        };
        self.idle.lock().push(script);
        Ok(reported)
    }

    /// Sends a transaction of a script, unless it writes what is not the script's own.
    async fn transact(&self, checkout: &mut Checkout<'_>, txn: Txn, sent: &mut Sent) -> Result<CallOutcome, ScriptError> {
        let (shop, order) = (checkout.shop, checkout.order);
        let request = Request::Txn(txn.clone());
        if !request.may_write() {
            return Ok(checkout.caller.read(Purpose::Purchase, request).await);
        }
        let is_foreign = |key: ShopKey<'_>| self.settings.only_shop_keys && matches!(key, ShopKey::Other(_));
        if let Some(key) = written(&txn).find(|key| shop.keys.parse(key.as_bytes()).is_none_or(is_foreign)) {
            return Err(ScriptError::ForeignKey { key: key.to_text() });
        }
        checkout.attempts += 1;
        let outcome = checkout.caller.call(Purpose::Purchase, &[order.key], request).await;
        match outcome {
            CallOutcome::Ok(Response { revision, body: ResponseBody::Txn { succeeded, .. }, .. }) => {
                sent.written = sent.written.or(paid(shop, order, txn.branch(succeeded)).map(|paid| Sale { revision, paid }));
            }
            CallOutcome::Ok(_) | CallOutcome::Unknown { .. } => sent.outstanding = true,
            CallOutcome::Refused { .. } => {}
        }
        Ok(outcome)
    }
}

/// The keys that a transaction may write; of a range the first.
fn written(txn: &Txn) -> impl Iterator<Item = &Blob> {
    txn.success.iter().chain(&txn.failure).filter_map(|operation| match operation {
        TxnOp::Put(put) => Some(&put.key),
        TxnOp::Delete(delete) => Some(&delete.key),
        _ => None,
    })
}

/// What is paid for the order in the operations that write it; `None` when they do not.
fn paid(shop: &Shop, order: &Order, operations: &[TxnOp]) -> Option<Cents> {
    let (key, id) = (shop.keys.purchase(&order.user, &order.event), shop.order_id(order.key));
    operations.iter().find_map(|operation| match operation {
        TxnOp::Put(put) if put.key == key => {
            let purchases = parse_purchases(put.value.as_bytes()).ok()?;
            price_of(&purchases.iter().find(|purchase| purchase.id.as_deref() == Some(&*id))?.tickets).ok()
        }
        _ => None,
    })
}
