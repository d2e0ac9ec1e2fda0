//! `seats`: a key for each seat. Safe, and thousands of transactions can race for one event.
//!
//! **Idea.** Buyers who rewrite one counter all make each other fail. Buyers who want different seats have nothing in common. So a buyer
//! picks seats at random, and creates their keys if they don't exist. A free seat has no key, so a hall of any size needs no set-up.
//!
//! **Compares.** One transaction creates the keys of all the order's seats and appends the order to the user's purchases. It compares
//! each seat's `create_revision` with 0, and the `mod_revision` of the purchases. It also compares the hall, so that nothing is sold
//! once the seats have been counted at the end of the sale (`opening`).
//!
//! **Why it is safe.** Only one transaction can create a key, and etcd alone decides which one. The buyers of a process share which
//! seats they have seen taken (`hall`), but they neither queue for seats nor divide them up.
//!
//! **When no response comes** the buyer resends the transaction. The compare of the purchases is what makes that safe: a cancelled seat
//! is free again, but the revision of the purchases never comes back.
//!
//! **Cost.** One round trip, and one more for each race that the buyer loses. There is no back-off, because the next attempt is for
//! other seats.

pub(super) mod basket;
pub(super) mod hall;
pub(super) mod opening;
mod seat_map;

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Revision;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::request::Txn;
use ticketcd_history::run_info::StockLayout;
use ticketcd_model::records::PurchasedTicket;

use self::basket::{Basket, receipt};
use self::hall::Halls;
use super::checkout::{Checkout, Receipt, TxnOutcome};
use super::resend::{find_entry, resend};
use super::stock::Stock;
use super::strategy::{ActiveStrategy, Buying, MovingStock, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};
use crate::shop::{Shop, created, unchanged};

/// A lost race costs little, and the last seats are fought over many times.
pub(super) const ATTEMPTS: u32 = 100;

/// Sells numbered seats, with a key for each seat. This is safe, and thousands of transactions can race for one event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SeatsSettings {
    /// Maximum number of transactions to try before an order ends as a conflict.
    pub attempts: u32,
}

impl Default for SeatsSettings {
    fn default() -> Self {
        Self { attempts: ATTEMPTS }
    }
}

impl StrategySettings for SeatsSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        check_orders(scope, self.attempts)
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn layout(&self) -> StockLayout {
        StockLayout::Seated
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(Seats { attempts_max: self.attempts, halls: Halls::default() })
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self { attempts: generator.attempts })
    }
}

/// Checks the number of attempts, and that the largest order fits into one transaction.
pub(super) fn check_orders(scope: &StrategyScope<'_>, attempts: u32) -> Checked {
    between(&scope.at("attempts"), attempts, 1, limits::ATTEMPTS_MAX)?;
    let seats = scope.types_max.saturating_mul(scope.quantity_max);
    let (needed, accepted) = (seats.saturating_add(scope.types_max).saturating_add(1), scope.txn_operations_max);
    if needed <= accepted {
        return Ok(());
    }
    let message = format!("an order of {seats} seats needs {needed} compares in one transaction, and etcd accepts {accepted}");
    let help = format!("lower load.quantity_max or load.types_max, or raise etcd's limit: add \"--max-txn-ops={needed}\" to cluster.flags");
    Err(Problem::new("load.quantity_max", message).help(help))
}

#[derive(Debug)]
struct Seats {
    attempts_max: u32,
    halls: Halls,
}

impl ActiveStrategy for Seats {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let mut doubt = None;
            let sale = self.claim(checkout, &mut doubt).await;
            sale.map_err(|outcome| if doubt.is_some() { OrderOutcome::Unknown } else { outcome })
        })
    }

    fn cancelled(&self, event: &str, tickets: &[PurchasedTicket]) {
        self.halls.release(event, tickets);
    }

    fn prepare<'a>(&'a self, shop: &'a Shop, caller: &'a mut RecordingClient, events: &'a [String]) -> MovingStock<'a> {
        Box::pin(opening::open(&shop.keys, caller, events))
    }

    fn restore<'a>(&'a self, shop: &'a Shop, caller: &'a mut RecordingClient, events: &'a [String]) -> MovingStock<'a> {
        Box::pin(opening::close(&shop.keys, caller, events))
    }
}

impl Seats {
    /// Tries seats until the order has some. While a transaction without a response may have been applied, or may still be, `doubt`
    /// holds the revision of the purchases that it compares.
    async fn claim(&self, checkout: &mut Checkout<'_>, doubt: &mut Option<Revision>) -> Result<Receipt, OrderOutcome> {
        let mut basket = Basket::new(&self.halls, checkout)?;
        let mut stock = checkout.cache.take(&checkout.order.event).unwrap_or_default();
        let claiming = async {
            while checkout.may_try(self.attempts_max) {
                basket.choose(checkout).await?;
                let mut after = stock.clone();
                let (txn, compared) = transaction(checkout, &basket, &mut after)?;
                let outcome = match checkout.send(txn.clone()).await {
                    Err(OrderOutcome::Unknown) => {
                        *doubt = Some(compared);
                        resend(checkout, &txn).await.ok_or(OrderOutcome::Unknown)?
                    }
                    outcome => outcome?,
                };
                let responses = match outcome {
                    TxnOutcome::Applied(revision) => {
                        stock = after.sold_at(revision);
                        return receipt(&self.halls, checkout, &basket.tickets(), revision);
                    }
                    TxnOutcome::Conflict(responses) => responses,
                };
                let has_lost_seat = basket.learn(checkout, &responses, &mut stock)?;
                if doubt.is_some()
                    && let Some(entry) = find_entry(checkout, &stock.purchases).await?
                {
                    return receipt(&self.halls, checkout, &entry.purchase.tickets, entry.revision);
                }
                // A copy that is still on its way fails like this one, unless the seats that stood in its way are cancelled first.
                doubt.take_if(|lost| *lost != stock.purchases.mod_revision || !checkout.cache.seats_may_return);
                if !has_lost_seat && compared == stock.purchases.mod_revision {
                    basket.doubt_halls();
                }
            }
            Err(OrderOutcome::Conflict)
        };
        let sale = claiming.await;
        checkout.cache.put(&checkout.order.event, stock);
        sale
    }
}

/// The transaction that claims the seats in the basket, and the revision of the purchases that it compares.
fn transaction(checkout: &Checkout<'_>, basket: &Basket, stock: &mut Stock) -> Result<(Txn, Revision), OrderOutcome> {
    let (success, compared) = basket.writes(checkout, stock)?;
    let seats_are_free = basket.seat_keys().map(|key| created(key.clone(), 0));
    let purchases = unchanged(checkout.shop.keys.purchase(&checkout.order.user, &checkout.order.event), compared);
    // etcd stops at the first compare that fails, which is nearly always a seat.
    let compares = seats_are_free.chain([purchases]).chain(basket.halls_are_open()).collect();
    Ok((Txn { compares, success, failure: basket.reads(checkout) }, compared))
}
