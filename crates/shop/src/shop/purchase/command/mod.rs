//! `command`: a script of your own. As safe as you make it: that is the exercise.
//!
//! **Idea.** The script receives an order and replies, in lines of JSON, with what to read and which transactions to try. The harness
//! sends these as recorded calls, so that every check judges a script like any other strategy. At the end the script reports the
//! outcome of the order. `docs/reference/strategies.md` describes the lines, and `docs/examples/buy.py` is a script that is safe.
//!
//! **Compares.** Those that the script requests.
//!
//! **What the harness adds.** The buyer gets the script's answer unchanged, and the checks verify it. The harness only adds
//! the revision and the price of the transaction that wrote the order, if there is one.
//!
//! **Cost.** As many round trips as the script requests, and two lines for each. A few processes of the script serve all buyers,
//! each one order at a time.

mod error;
mod log;
mod protocol;
mod scratch;
mod script;
mod stamps;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between, span};
use ticketcd_base::settings::types::ReadMode;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Blob;
use ticketcd_history::annotation::{NO_REVISION, OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, Response, ResponseBody, Txn, TxnOp};
use ticketcd_model::Cents;
use ticketcd_model::keys::ShopKey;
use ticketcd_model::records::parse_purchases;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::error::ScriptError;
use self::log::ScriptLog;
use self::protocol::{ScriptMessage, error_text, order_line, reply};
use self::scratch::ScratchMode;
use self::script::{Program, Script};
use super::checkout::{Checkout, Receipt};
use super::refusal::rejected;
use super::strategy::{ActiveStrategy, Buying, MovingStock, Pending, StrategyContext, StrategyScope, StrategySettings};
use super::write::price_of;
use crate::shop::{Order, Shop};

const COPIES: u32 = 8;
const COPIES_MAX: u32 = 128;
/// How long a new process may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Failures of scripts that are logged as warnings; all are in the record.
const WARNINGS_MAX: u32 = 5;

const NEVER_SERVED: &str = "the load ended while the order waited for a copy of the script";

/// Runs your own script, which communicates in JSON lines.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandSettings {
    /// The program and its arguments, such as `["python3", "buy.py"]`.
    pub run: Vec<String>,
    /// Time limit for the script to handle one order, including its requests. A new process has 10 s more to start.
    #[serde(default = "command_timeout")]
    pub timeout: Span,
    /// Consistency of the script's reads.
    #[serde(default)]
    pub read: ReadMode,
    /// Allow the script to write only the shop's keys. Even without this, a script cannot write outside the prefix of its orders.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_shop_keys: bool,
    /// Start the script in an empty temporary folder and with a minimal environment, instead of your own. `ticketcd grade` sets this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scratch: Option<ScratchMode>,
    /// How many processes of the script serve the buyers, each one order at a time. The default is 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 128))]
    pub copies: Option<u32>,
    /// Declares that the script takes tickets from the stock before it records their sale, and that such a reservation ends within this
    /// time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserves_for: Option<Span>,
}

impl CommandSettings {
    /// How many processes serve this many buyers.
    pub fn copies_for(&self, buyers: u32) -> u32 {
        self.copies.unwrap_or(COPIES).min(buyers).max(1)
    }
}

fn command_timeout() -> Span {
    Span::seconds(5)
}

impl StrategySettings for CommandSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.timeout("timeout", self.timeout)?;
        between(&scope.at("copies"), self.copies.unwrap_or(COPIES), 1, COPIES_MAX)?;
        self.reserves_for.map_or(Ok(()), |lasts| span(&scope.at("reserves_for"), lasts, limits::SPAN_MAX))?;
        if self.run.first().is_none_or(|program| program.is_empty()) {
            return Err(Problem::new(scope.at("run"), "it must specify a program, such as [\"python3\", \"buy.py\"]"));
        }
        Ok(())
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    /// Creates an empty pool of script processes. `prepare` fills it, and a process that fails is replaced on demand.
    fn start(&self, context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        let supervision = context.supervision.map(|given| (given.supervisor.to_owned(), Arc::new(ScriptLog::new(given.log))));
        Arc::new(Command {
            program: Program { command: self.run.clone(), supervision, scratch_mode: self.scratch, scratch: Mutex::default() },
            settings: self.clone(),
            idle: Mutex::default(),
            permits: Semaphore::new(self.copies_for(context.buyers) as usize),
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
    /// The first transaction that is known to have written the order.
    written: Option<Receipt>,
    /// The price in the last transaction that tried to write it.
    offered: Cents,
    /// Whether such a transaction got no response. It may have come before the one that did.
    may_be_written: bool,
    /// The errors of the writes that got no response, as the script received them.
    unanswered: Vec<String>,
}

impl Sent {
    fn sale(&self) -> Receipt {
        self.written.unwrap_or(Receipt { revision: NO_REVISION, paid: self.offered })
    }

    /// A script that passes on the error of a write without a response promises no more than etcd did.
    fn rejection(&self, reason: String) -> OrderOutcome {
        let is_passed_on = self.written.is_none() && self.unanswered.contains(&reason);
        if is_passed_on { OrderOutcome::Unknown } else { rejected(RejectionCause::Script, reason) }
    }
}

/// What a script tells its buyer.
type Answer = Result<Receipt, OrderOutcome>;

impl ActiveStrategy for Command {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let _permit =
                checkout.queue(self.permits.acquire()).await?.map_err(|_| rejected(RejectionCause::StrategyEnded, NEVER_SERVED))?;
            let mut sent = Sent::default();
            self.serve(checkout, &mut sent).await.unwrap_or_else(|error| {
                let rejection = self.failed(checkout, &error);
                // The buyer got no answer, so the order is refused only if it cannot have been written.
                Err(if sent.written.is_some() || !sent.unanswered.is_empty() { OrderOutcome::Unknown } else { rejection })
            })
        })
    }

    /// Starts the processes, so that a script that cannot start fails before the load.
    fn prepare<'a>(&'a self, _: &'a Shop, _: &'a mut RecordingClient, _events: &'a [String]) -> MovingStock<'a> {
        Box::pin(async {
            if let Some((_, log)) = &self.program.supervision {
                log.open()?;
            }
            *self.idle.lock() = (0..self.permits.available_permits()).map(|_| self.program.start()).collect::<Result<_, _>>()?;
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
            log.note(&format!("order {}: {reason}", checkout.shop.order_id(checkout.order.key)));
            reason.push_str(&format!("; the standard error of the script is in {} of the run directory", log.name()));
        }
        if self.warnings.fetch_add(1, Ordering::Relaxed) < WARNINGS_MAX {
            tracing::warn!("order {}: {reason}", checkout.shop.order_id(checkout.order.key));
        }
        rejected(RejectionCause::ScriptFailed, reason)
    }

    /// Runs the requests of a script until it reports the outcome of the order. A script that fails is stopped, and
    /// another process serves the next order.
    async fn serve(&self, checkout: &mut Checkout<'_>, sent: &mut Sent) -> Result<Answer, ScriptError> {
        let idle = self.idle.lock().pop();
        let mut script = idle.map_or_else(|| self.program.start(), Ok)?;
        // Only its first line shows that an interpreter has started, so the first order's time runs from there.
        let (is_starting, timeout) = (script.is_starting(), self.settings.timeout.0);
        let mut deadline = Instant::now() + if is_starting { START_TIMEOUT + timeout } else { timeout };
        script.send(&order_line(checkout.shop, checkout.order), deadline).await?;
        let answer = loop {
            let message = script.receive(deadline).await?;
            deadline = deadline.min(Instant::now() + timeout);
            let outcome = match message {
                ScriptMessage::Range(range) => checkout.caller.read(Purpose::Purchase, Request::Range(range.into_range())).await,
                ScriptMessage::Txn(txn) => self.transact(checkout, txn.into_txn(), sent).await?,
                ScriptMessage::Sold(_) => break Ok(sent.sale()),
                ScriptMessage::SoldOut(_) => break Err(OrderOutcome::SoldOut),
                ScriptMessage::Rejected(reason) => break Err(sent.rejection(reason)),
                ScriptMessage::Conflict(_) => break Err(OrderOutcome::Conflict),
                ScriptMessage::Unknown(_) => break Err(OrderOutcome::Unknown),
            };
            checkout.has_failed_request |= !matches!(outcome, CallOutcome::Ok(_));
            script.send(&reply(&outcome), deadline).await?;
        };
        self.idle.lock().push(script);
        Ok(answer)
    }

    /// Sends a transaction of a script, unless it writes what is not the script's own.
    async fn transact(&self, checkout: &mut Checkout<'_>, txn: Txn, sent: &mut Sent) -> Result<CallOutcome, ScriptError> {
        let (shop, order) = (checkout.shop, checkout.order);
        let request = Request::Txn(txn.clone());
        if !request.may_write() {
            return Ok(checkout.caller.read(Purpose::Purchase, request).await);
        }
        let is_foreign = |key: ShopKey<'_>| self.settings.only_shop_keys && matches!(key, ShopKey::Other(_) | ShopKey::Seat { .. });
        if let Some(key) = written(&txn).find(|key| shop.keys.parse(key.as_bytes()).is_none_or(is_foreign)) {
            return Err(ScriptError::ForeignKey { key: key.to_text() });
        }
        let is_guest = checkout.caller.sink().guest().is_some();
        let mut outcome = checkout.transact(if is_guest { stamps::with_stamps(&txn, &shop.keys, order) } else { txn.clone() }).await;
        stamps::hide_stamps(&mut outcome, &txn);
        let offered = paid(shop, order, &txn.success);
        sent.offered = offered.unwrap_or(sent.offered);
        match outcome {
            CallOutcome::Ok(Response { revision, body: ResponseBody::Txn { succeeded, .. }, .. }) => {
                let revision = if sent.may_be_written { NO_REVISION } else { revision };
                let charged = if succeeded { offered } else { paid(shop, order, &txn.failure) };
                sent.written = sent.written.or(charged.map(|paid| Receipt { revision, paid }));
            }
            CallOutcome::Unknown { ref code, ref message } => {
                // The write may have been a reservation.
                checkout.may_hold_tickets = true;
                sent.may_be_written |= offered.is_some();
                sent.unanswered.push(error_text(code, message));
            }
            CallOutcome::Ok(_) | CallOutcome::Refused { .. } => {}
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
            let lines = &purchases.iter().find(|purchase| purchase.id.as_deref() == Some(&*id))?.tickets;
            price_of(lines).ok().filter(|_| lines.iter().all(|line| line.price.is_some()))
        }
        _ => None,
    })
}
