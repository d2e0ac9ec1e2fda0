//! The shop's checks for a web shop. They rest on the responses to its buyers and on a final reading through its API, and know no key.

mod books;
mod conservation;
#[cfg(test)]
mod detail_tests;
mod ledger;
mod oversell;
mod revenue;
mod seats;
#[cfg(test)]
mod tests;

use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::web_shop::{WebShopEvent, WebShopInfo};

pub use self::conservation::TICKETS_UNCONFIRMED;
pub use self::ledger::{ACCEPTED_LISTED, ACCEPTED_UNLISTED, ACCEPTED_UNLISTED_IN_STOCK, COMPLETE_LISTS, MATCHED_BY_QUANTITY};
pub use self::oversell::UNRESOLVED;
use super::sale::{Order, SaleTally};
use crate::core::anomalies::Anomalies;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::verdict::{Finding, TicketSales, Verdict};

/// The buyers' side of one check.
trait Rule: Default + Send + 'static {
    const CHECK: &'static CheckInfo;
    /// Whether it needs the number of tickets in etcd's purchase records.
    const COUNTS_STORED: bool = false;

    /// Whether the description of the shop provides what this rule needs.
    fn can_judge(shop: WebShopInfo) -> bool;

    /// `sale` already includes the order.
    fn order_closed(&mut self, _sale: &SaleTally, _order: Order) {}

    fn observe(&mut self, _sale: &SaleTally, _event: &WebShopEvent) {}

    fn applies(&self, _sale: &SaleTally) -> bool {
        true
    }

    fn alarm(&self) -> Option<String> {
        None
    }

    fn sales(&self, _sale: &SaleTally) -> Option<TicketSales> {
        None
    }

    fn finish(self, sale: SaleTally, end: &End<'_>) -> Finding;
}

/// Combines each rule with the check of the same name that reads etcd's records, if the run has that check.
pub(crate) fn with_buyers(info: &RunInfo, shop: WebShopInfo, mut checks: Vec<Box<dyn Check>>) -> Vec<Box<dyn Check>> {
    let extended =
        [extend::<oversell::Oversell>, extend::<conservation::Conservation>, extend::<revenue::Revenue>, extend::<ledger::Ledger>];
    extended.map(|extend| extend(info, shop, &mut checks)).into_iter().chain(checks).collect()
}

fn extend<Side: Rule>(info: &RunInfo, shop: WebShopInfo, checks: &mut Vec<Box<dyn Check>>) -> Box<dyn Check> {
    let stored = checks.iter().position(|check| check.info().name == Side::CHECK.name).map(|position| checks.remove(position));
    Box::new(BothSides { buyers: Side::can_judge(shop).then(|| (Side::default(), SaleTally::new(info))), stored })
}

struct BothSides<Side> {
    buyers: Option<(Side, SaleTally)>,
    /// Present if the shop uses ticketcd's keys. It chooses its own order ids, so this side sees no orders.
    stored: Option<Box<dyn Check>>,
}

impl<Side: Rule> Check for BothSides<Side> {
    fn info(&self) -> &'static CheckInfo {
        Side::CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Annotation | ObservationKind::Event)
            || self.stored.as_ref().is_some_and(|stored| stored.observes(kind))
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Some(stored) = self.stored.as_mut().filter(|_| observation.kind() != ObservationKind::Annotation) {
            stored.observe(observation);
        }
        let Some((rule, sale)) = &mut self.buyers else { return };
        match observation {
            Observation::Event(event) => match (sale.observe(event), event) {
                (Some(order), _) => rule.order_closed(sale, order),
                (None, Event::WebShop(event)) => rule.observe(sale, event),
                (None, _) => {}
            },
            Observation::Revision(revision) if Side::COUNTS_STORED && self.stored.is_some() => sale.count_stored(revision),
            _ => {}
        }
    }

    fn recount(&mut self) {
        self.stored.iter_mut().for_each(|stored| stored.recount());
    }

    fn applies(&self) -> bool {
        self.buyers.as_ref().is_some_and(|(rule, sale)| rule.applies(sale)) || self.stored.as_ref().is_some_and(|stored| stored.applies())
    }

    fn alarm(&self) -> Option<String> {
        self.stored.as_ref().and_then(|stored| stored.alarm()).or_else(|| self.buyers.as_ref()?.0.alarm())
    }

    fn sales(&self) -> Option<TicketSales> {
        self.buyers.as_ref().and_then(|(rule, sale)| rule.sales(sale))
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let mut stored = self.stored.filter(|stored| stored.applies()).map(|stored| stored.finish(end));
        // The shop may not use these keys after all.
        stored.iter_mut().filter(|stored| stored.verdict == Verdict::Unknown).for_each(|stored| stored.revenue.clear());
        let of_buyers = self.buyers.map(|(rule, sale)| rule.finish(sale, end));
        let idle = || Anomalies::default().into_finding(Side::CHECK, [].into(), Some("Nothing could be checked.".to_owned()));
        stored.into_iter().chain(of_buyers).reduce(merge).unwrap_or_else(idle)
    }
}

/// If both sides found the same kind of anomaly, this keeps the stored side's explanation, which shows the revision and the write.
fn merge(mut stored: Finding, mut of_buyers: Finding) -> Finding {
    of_buyers.anomalies.retain(|group| stored.anomalies.iter().all(|known| known.kind != group.kind));
    stored.anomalies.extend(of_buyers.anomalies);
    for (name, count) in of_buyers.evidence {
        let known = stored.evidence.entry(name).or_default();
        *known = count.max(*known);
    }
    Finding {
        verdict: stored.verdict.max(of_buyers.verdict),
        reason: stored.reason.or(of_buyers.reason),
        grounds: stored.grounds.or(of_buyers.grounds),
        sales: of_buyers.sales.into_iter().chain(stored.sales).max_by_key(|sales| (sales.worst.is_some(), sales.sold > 0)),
        ..stored
    }
}
