//! No more tickets are confirmed or listed than exist, no seat is listed twice, and the final stock is not negative.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::annotation::NO_REVISION;
use ticketcd_history::web_shop::{WebShopEvent, WebShopInfo};
use ticketcd_history::{Nanos, seconds};

use super::Rule;
use super::books::difference;
use super::seats::ListedSeats;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::check::{CheckInfo, End};
use crate::core::evidence::Evidence;
use crate::core::verdict::{Anomaly, Finding, OversoldType, SalePoint, TicketSales};
use crate::shop::oversell::{CHECK, NEGATIVE_STOCK, OVERSOLD, SALES, count_oversold};
use crate::shop::refusal::{LOST_LAST_TICKET, NONE_LEFT, ONE_TYPE_GONE, TOO_FEW_LEFT};
use crate::shop::sale::{Books, Line, Order, Outcome, SaleTally, TicketType};
use crate::shop::stock::curves::{ShopCurve, TicketCurve};

/// The orders whose outcome neither an answer nor a final reading shows.
pub static UNRESOLVED: Evidence = Evidence::new(&CHECK, "orders_unresolved");

/// A few late orders may all be refused for other reasons.
const LATE_ORDERS_MIN: u64 = 10;
/// A shop that refuses more than this has hardly run its purchase code.
const REFUSALS_PER_SALE_MAX: u64 = 20;

#[derive(Default)]
pub(super) struct Oversell {
    curve: ShopCurve,
    types: FxHashMap<usize, Progress>,
    /// Numbers of orders.
    confirmed: u64,
    refused: u64,
    unknown: u64,
    accepted: u64,
    /// The entries of the list.
    listed: u64,
    seats: ListedSeats,
    /// How many orders were refused in each situation. The names are the same as in the check `refusal`.
    situations: BTreeMap<&'static str, u64>,
    has_sold_out_response: bool,
    /// The ticket type and the quantity of each lone order after the load that was refused as sold out.
    last_refusals: Vec<(usize, i64)>,
    doubt: Option<String>,
    anomalies: Anomalies,
}

#[derive(Default)]
struct Progress {
    curve: TicketCurve,
    sold_out_at: Option<Nanos>,
    /// The first sale beyond the stock.
    crossing: Option<SalePoint>,
}

impl Rule for Oversell {
    const CHECK: &'static CheckInfo = &CHECK;

    fn can_judge(_: WebShopInfo) -> bool {
        true
    }

    fn order_closed(&mut self, sale: &SaleTally, order: Order) {
        match order.outcome {
            Outcome::Sold => self.count_sale(sale, &order),
            Outcome::SoldOut | Outcome::Refused => self.count_refusal(sale, &order),
            Outcome::Unknown => self.unknown += 1,
            Outcome::Accepted => self.accepted += 1,
            Outcome::Unavailable => {}
        }
    }

    fn observe(&mut self, sale: &SaleTally, event: &WebShopEvent) {
        match event {
            WebShopEvent::Doubt { reason } => self.doubt = Some(reason.clone()),
            WebShopEvent::Listed(entry) => {
                self.listed += 1;
                self.seats.observe(sale, entry, &mut self.anomalies);
            }
            _ => {}
        }
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn sales(&self, sale: &SaleTally) -> Option<TicketSales> {
        let sum = |count: fn(&TicketType) -> i64| sale.types.iter().map(count).fold(0, i64::saturating_add).max(0).unsigned_abs();
        let oversold = self.types.iter().filter_map(|(kind, progress)| Some((&sale.types[*kind], progress.crossing?, progress)));
        let worst = oversold.min_by_key(|(kind, crossing, _)| (kind.offer.total.saturating_sub(kind.sold()), *crossing)).map(
            |(kind, crossing, progress)| {
                let (event, curve) =
                    (kind.offer.event_name.clone(), progress.curve.points.iter().copied().merge([crossing]).dedup().collect());
                Box::new(OversoldType { event, kind: kind.offer.kind.to_text(), stock: kind.offer.total, sold_before: 0, crossing, curve })
            },
        );
        Some(TicketSales {
            stock: sum(|kind| kind.offer.total),
            sold: sum(TicketType::sold),
            types: sale.types.len() as u64,
            sold_out_at: self.types.values().filter_map(|progress| progress.sold_out_at).sorted_unstable().collect(),
            curve: self.curve.points.clone(),
            worst,
            ..TicketSales::default()
        })
    }

    fn finish(mut self, sale: SaleTally, end: &End<'_>) -> Finding {
        self.add_final_reading(&sale);
        let mut counts = evidence([(SALES.name, self.sales_seen()), ("tickets", sale.types.len() as u64)]);
        let is_resolved = sale.shop.uses_keys || sale.is_list_complete();
        let unresolved = (!is_resolved && self.unknown > 0).then_some((UNRESOLVED.name, self.unknown));
        let oversold = count_oversold(sale.types.iter().map(|kind| (kind.offer.total, kind.sold())));
        counts.extend(
            oversold
                .into_iter()
                .chain(unresolved)
                .chain(self.seats.evidence())
                .chain(self.situations.clone())
                .map(|(name, count)| (name.to_owned(), count)),
        );
        // Only a complete list shows how many of the accepted orders were sold.
        let is_counted =
            self.accepted == 0 || sale.is_list_complete() || self.listed >= self.accepted + self.confirmed || !self.anomalies.is_empty();
        let (sales, lacking) = (self.sales(&sale).filter(|_| is_counted), self.lacking(&sale, end));
        Finding { sales, ..self.anomalies.into_finding(&CHECK, counts, lacking) }
    }
}

impl Oversell {
    fn count_sale(&mut self, sale: &SaleTally, order: &Order) {
        self.confirmed += 1;
        for (position, quantity) in order.tickets() {
            let kind @ TicketType { confirmed, offer, .. } = &sale.types[position];
            self.advance(position, kind, quantity, sale.now);
            if *confirmed > offer.total {
                let (at, id, name, total) = (seconds(order.at), sale.known_as(order), kind.name(), offer.total);
                let sentence =
                    format!("At {at:.3} s, the shop confirmed order {id}, which brought the confirmed {name} to {confirmed} of {total}.");
                self.anomalies.add(
                    &OVERSOLD,
                    order.at,
                    Anomaly { orders: vec![sale.id(order.key)], ..difference(*confirmed, total, sentence) },
                );
            }
        }
    }

    fn advance(&mut self, position: usize, kind: &TicketType, quantity: i64, at: Nanos) {
        let in_shop = self.curve.points.last().map_or(0, |last| last.sold);
        let point = SalePoint { at, revision: NO_REVISION, sold: kind.sold() };
        self.curve.push(SalePoint { sold: in_shop.saturating_add(quantity), ..point });
        let progress = self.types.entry(position).or_default();
        progress.curve.push(point);
        progress.sold_out_at = progress.sold_out_at.or((point.sold >= kind.offer.total).then_some(at));
        progress.crossing = progress.crossing.or((point.sold > kind.offer.total).then_some(point));
    }

    fn count_refusal(&mut self, sale: &SaleTally, order: &Order) {
        self.refused += 1;
        self.has_sold_out_response |= order.outcome == Outcome::SoldOut;
        if sale.is_last_call && order.outcome == Outcome::SoldOut {
            self.last_refusals.extend(order.tickets());
        }
        let at_most = |line: &Line| sale.types[line.kind].unsold();
        let at_least = |line: &Line| at_most(line).saturating_sub(sale.types[line.kind].uncertain);
        let any = |is_so: &dyn Fn(&Line) -> bool| order.lines.iter().any(is_so);
        let is_gone = any(&|line| line.was_gone);
        let situations = [
            (&LOST_LAST_TICKET, any(&|line| line.unsold_before >= line.quantity && at_most(line) <= 0)),
            (&TOO_FEW_LEFT, any(&|line| line.unsold_before < line.quantity && at_least(line) > 0)),
            (&NONE_LEFT, is_gone),
            (&ONE_TYPE_GONE, is_gone && any(&|line| at_least(line) >= line.quantity)),
        ];
        for (situation, _) in situations.into_iter().filter(|(_, is_met)| *is_met) {
            *self.situations.entry(situation.name).or_default() += 1;
        }
    }

    fn add_final_reading(&mut self, sale: &SaleTally) {
        // It is not known when the unconfirmed orders took effect, so they are put with the last response that can mean a sale.
        let last_sale = self.curve.points.last().filter(|_| self.accepted == 0).map_or(sale.now, |point| point.at);
        for (position, kind @ TicketType { confirmed, books: Books { listed, left, .. }, offer, .. }) in sale.types.iter().enumerate() {
            if listed > confirmed {
                self.advance(position, kind, listed.saturating_sub(*confirmed), last_sale);
            }
            // Orders without a confirmation may have taken the last tickets. The sell-out is then dated by the first sold-out response, or
            // else by the last sale.
            let may_be_gone = kind.gone_at.is_some() && kind.unsold() <= kind.uncertain;
            if sale.left_by_books(kind).map_or(may_be_gone, |left| left <= 0 && offer.total > 0) {
                self.types.entry(position).or_default().sold_out_at.get_or_insert(kind.gone_at.unwrap_or(last_sale));
            }
            if *listed > offer.total && *confirmed <= offer.total {
                let sentence =
                    format!("After the sale, the shop lists orders for {listed} {}, but only {} exist.", kind.name(), offer.total);
                self.anomalies.add(&OVERSOLD, sale.now, difference(*listed, offer.total, sentence));
            }
            if let Some(left @ ..0) = *left {
                let sentence = format!("After the sale, the shop has {left} {} left.", kind.name());
                self.anomalies.add(&NEGATIVE_STOCK, sale.now, difference(left, 0, sentence));
            }
        }
    }

    /// Only the list shows what became of accepted orders.
    fn sales_seen(&self) -> u64 {
        if self.accepted > 0 { self.confirmed.max(self.listed) } else { self.confirmed }
    }

    fn lacking(&self, sale: &SaleTally, end: &End<'_>) -> Option<String> {
        let (unknown, sold, decided) = (self.unknown, self.sales_seen(), self.confirmed + self.refused + self.accepted);
        let unsold = decided.saturating_sub(sold);
        let too_late = self.situations.get(NONE_LEFT.name).copied().unwrap_or(0);
        let has_sold_out = self.has_sold_out_response || self.types.values().any(|progress| progress.sold_out_at.is_some());
        let had_trial_order = sale.types.iter().any(|kind| kind.offer.total > 1);
        Some(match () {
            () if !end.complete => "The record is incomplete: its end is missing.".to_owned(),
            () if unknown > decided => {
                format!("Most orders ({unknown}) got no clear answer. Check the rules in shop.buy, the shop's logs and load.timeout.")
            }
            () if self.accepted > 0 && sale.unread().is_some() => return sale.unread(),
            () if self.accepted > 1 && sold <= 1 && had_trial_order => {
                "Apart from the trial order, no accepted order is in the shop's list.".to_owned()
            }
            () if sold == 0 => "No order was confirmed.".to_owned(),
            () if sale.shop.reports_sold_out && !self.has_sold_out_response && too_late >= LATE_ORDERS_MIN => {
                format!("No rule in shop.buy.sold_out ever matched, although {too_late} orders came after a sell-out. Check those rules.")
            }
            () if !has_sold_out && unsold > REFUSALS_PER_SALE_MAX * sold => {
                let remedy = if end.info.crowd.is_some() {
                    "Spread the fans over a longer time (--over), or lift the shop's limits"
                } else if sale.shop.limit_per_user.is_some() {
                    "Each buyer is one user, and soon reaches the limit. Use --fans instead, so that every order comes from a new user"
                } else {
                    "Use fewer buyers, or lift its limits"
                };
                format!("The shop did not fill {unsold} orders, although nothing sold out. {remedy}.")
            }
            () => return self.doubt.clone().or_else(|| self.seats.doubt()).or_else(|| self.doubtful_sell_out(sale)),
        })
    }

    /// Orders without a definite response may have held the tickets just then, so the books cannot prove that a refusal was false.
    fn doubtful_sell_out(&self, sale: &SaleTally) -> Option<String> {
        self.last_refusals.iter().find_map(|&(position, quantity)| {
            let kind = &sale.types[position];
            let left =
                sale.left_by_books(kind).filter(|left| *left >= quantity && kind.unsold().saturating_sub(kind.uncertain) < quantity)?;
            Some(format!(
                "After the load, the shop still reported the {} as sold out, although its own books showed {left} left. Those tickets \
                 may have been reserved for orders that got no clear response. If the shop needs time to release such reservations, set \
                 program.reserves_for.",
                kind.name()
            ))
        })
    }
}
