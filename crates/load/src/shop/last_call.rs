//! Asks a purchase script once more, after the load, for the tickets that it has called sold out without having sold them.
//!
//! A refusal is normally judged by the stock in etcd. A script that reserves lowers that stock with every order in flight, so a crowd
//! excuses any "sold out". A lone order has no such excuse.

use std::time::Duration;

use rustc_hash::FxHashMap;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::OrderKey;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::{OfferIndex, WebShopEvent};
use ticketcd_shop::dataset::Catalogue;
use ticketcd_shop::shop::claims::Claims;
use ticketcd_shop::shop::{BuyerState, Order, Shop};
use tokio_util::sync::CancellationToken;

use super::record_order_end;

pub struct LastCall {
    /// It starts a process of its own, because the buyers' processes take no more orders once the load is over.
    shop: Shop,
    reserves_for: Duration,
    /// The number under which the orders are recorded. No buyer of the load has it.
    buyer: u32,
    user: String,
    /// The event and the name of each ticket type.
    types: Vec<(String, String)>,
    positions: FxHashMap<(String, String), OfferIndex>,
    claims: Claims,
}

impl LastCall {
    pub(super) fn new(shop: Shop, reserves_for: Duration, buyers: u32, catalogue: &Catalogue) -> Self {
        let types: Vec<_> = catalogue.offers().map(|offer| (offer.event.id.clone(), offer.ticket.kind.clone())).collect();
        Self {
            shop,
            reserves_for,
            buyer: buyers,
            user: catalogue.users.first().cloned().unwrap_or_default(),
            positions: types.iter().cloned().zip(0..).collect(),
            types,
            claims: Claims::new(catalogue.offers().map(|offer| offer.ticket.total)),
        }
    }

    /// Notes how an order of the load has ended.
    pub(super) fn note(&self, order: &Order, outcome: &OrderOutcome) {
        let position = |kind: &String| self.positions.get(&(order.event.clone(), kind.clone())).copied();
        let lines: Vec<_> = order.items.iter().filter_map(|(kind, quantity)| Some((position(kind)?, *quantity))).collect();
        match outcome {
            OrderOutcome::SoldOut => self.claims.note_sold_out(&lines, order.key.buyer as usize),
            OrderOutcome::Conflict => {}
            // A script that failed may never release its reservation.
            _ => self.claims.note_sale(&lines),
        }
    }

    /// Waits for the reservations to end, and places the orders one at a time. Call it when no order is in flight.
    pub async fn make(&self, mut client: RecordingClient, stop: &CancellationToken) {
        let refused: Vec<_> =
            self.types.iter().zip(self.claims.unexplained()).filter_map(|(kind, refusal)| Some((kind, refusal?))).collect();
        if !refused.is_empty() && stop.run_until_cancelled(tokio::time::sleep(self.reserves_for)).await.is_some() {
            let sink = client.sink().clone();
            sink.record(Event::WebShop(Box::new(WebShopEvent::LastCall { at: sink.now() }))).await;
            let mut state = BuyerState::new(stream(0, "back-off", self.buyer));
            for (sequence, ((event, kind), refusal)) in (1..).zip(refused) {
                let key = OrderKey { buyer: self.buyer, sequence };
                let items = vec![(kind.clone(), refusal.quantity)];
                let order = Order { key, user: self.user.clone(), event: event.clone(), items, due: sink.now() };
                sink.record(Event::OrderPlaced(order.placed(sink.now()))).await;
                let result = self.shop.buy(&mut client, &mut state, &order).await;
                // A script that hangs would take its whole timeout for each further ticket type.
                if !record_order_end(&client, key, result).await || stop.is_cancelled() {
                    break;
                }
            }
        }
        self.shop.close().await;
        client.close().await;
    }
}
