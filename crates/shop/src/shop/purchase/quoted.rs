//! `quoted`: buys at the price that was quoted. Safe on an etcd that keeps its promises.
//!
//! **Idea.** The buyer is quoted a price: that of the tickets at a revision R, which it remembers. It pays that price even if
//! the shop has changed it meanwhile, and the transaction that sells reads each ticket again *at R*: the
//! receipt carries the proof of the price.
//!
//! **Compares.** Those of `optimistic`: the revision of the last write of every key that is written. A conflict renews the
//! stock but not the quote.
//!
//! **Why it is safe.** As `optimistic`. But its transaction reads at a revision, and R may be compacted
//! by the time it is applied. etcd then responds with an error, `required revision has been compacted`, which sounds as
//! if nothing had happened. Before etcd 3.7 the transaction is stopped half way, on the members that had already
//! compacted R, and applied by the others: the members differ from then on (etcd issue 18667). So that error leaves
//! the outcome of the purchase unknown, and **this strategy does not belong in a run that is expected to pass**: it is
//! there to detect that bug, and never part of a matrix by default.
//!
//! **Cost.** As `optimistic`: one round trip without a conflict, one more for each conflict; the response is larger.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::types::{ATTEMPTS, BACK_OFF, ReadMode};
use ticketcd_base::settings::units::Span;
use ticketcd_history::request::{Range, TxnOp};

use super::checkout::{Checkout, RetryPolicy, TxnOutcome};
use super::stock::Stock;
use super::strategy::{ActiveStrategy, Buying, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};
use super::write::decide;
use crate::shop::{Order, Shop, get};

/// Buys at the price from an earlier revision, which the transaction reads again. This is safe only on a correct etcd, and it triggers a
/// bug in every release before 3.7 (etcd#18667).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct QuotedSettings {
    /// Maximum number of transactions to try before an order ends as a conflict.
    pub attempts: u32,
    /// Maximum backoff after the first conflict. It doubles with each further conflict, up to 100 times this value unless etcd is
    /// overloaded.
    pub back_off: Span,
    /// Consistency of the stock reads.
    pub read: ReadMode,
}

impl Default for QuotedSettings {
    fn default() -> Self {
        Self { attempts: ATTEMPTS, back_off: BACK_OFF, read: ReadMode::Linearizable }
    }
}

impl StrategySettings for QuotedSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.retries(self.attempts, self.back_off)
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(self.clone())
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self { attempts: generator.attempts, back_off: generator.back_off, read: generator.read })
    }
}

impl ActiveStrategy for QuotedSettings {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let retries = RetryPolicy::new(self.attempts, self.back_off);
            let mut quote = None;
            let (shop, order) = (checkout.shop, checkout.order);
            let mut work_out = |stock: &mut Stock| {
                // A refusal discards the quote.
                let quoted = quote.take().unwrap_or_else(|| stock.clone());
                let mut write = decide(shop, stock, order, Some(&quoted))?;
                write.txn.success.extend(proof(shop, order, quote.insert(quoted)));
                Ok(write)
            };
            loop {
                let write = checkout.next_attempt(retries, &mut work_out).await?;
                // That the revision is compacted leaves the outcome unknown: see above.
                match checkout.send_purchase(write.txn, false).await? {
                    TxnOutcome::Applied(revision) => return Ok(checkout.sold(revision, write.after, write.paid)),
                    TxnOutcome::Conflict(responses) => checkout.learn(&responses)?,
                }
            }
        })
    }
}

/// The reads of each ticket as it was quoted.
fn proof(shop: &Shop, order: &Order, quote: &Stock) -> Vec<TxnOp> {
    let ticket = |(kind, _): &(String, i64)| Range { revision: quote.revision(), ..get(shop.keys.ticket(&order.event, kind)) };
    order.items.iter().map(ticket).map(TxnOp::Range).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{order, shop, stock, values};
    use super::*;

    #[test]
    fn the_quoted_price_is_paid_and_proved_and_the_shop_keeps_its_own() {
        let (quote, mut now, order) = (stock(None), stock(None), order(&[("pink", 2)]));
        let pink = now.tickets.get_mut("pink").unwrap();
        (pink.value.price, pink.mod_revision) = ("60.00".parse().unwrap(), 38);
        let write = decide(&shop(), &mut now, &order, Some(&quote)).unwrap();
        assert_eq!(write.paid.0, 2 * 4990);
        assert_eq!(values(&write)[0], r#"{"total_quantity":9,"current_quantity":1,"price":60.00}"#);
        assert!(values(&write).last().unwrap().contains(r#""price":49.90"#));
        let expected = Range { key: "t/ticket:e1:pink".into(), revision: 31, ..Range::default() };
        let proof = proof(&shop(), &order, &quote);
        assert_eq!(proof, [TxnOp::Range(expected)], "the newest write that the quote saw was at revision 31");
    }
}
