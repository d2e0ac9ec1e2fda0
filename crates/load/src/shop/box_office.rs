//! A load that people make: each of their wishes for a seat becomes an order, which is bought and recorded like any other.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_client::gate::SaleGate;
use ticketcd_history::OrderKey;
use ticketcd_history::event::{Event, ShedOperation};
use ticketcd_shop::shop::{BuyerState, Order, Shop};
use tokio::sync::{Mutex as AsyncMutex, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{ShopWorkload, record_order_end};
use crate::generator::{Counts, Interval, LoadGenerator};
use crate::worker::Pending;

/// Somebody wants a seat of the shop's first ticket type.
#[derive(Debug)]
pub struct Wish {
    /// The number of the buyer, under which the history records the order.
    pub buyer: u32,
    pub user: String,
    pub seat: u32,
}

/// Places an order for each wish that arrives during the load.
pub struct BoxOffice {
    shop: Shop,
    /// The event and the ticket type that the seats belong to.
    event: String,
    kind: String,
    seed: u64,
    buyers_max: u32,
    gate: Option<Arc<SaleGate>>,
    wishes: AsyncMutex<mpsc::Receiver<Wish>>,
    client: RecordingClient,
    customers: Mutex<BTreeMap<u32, Arc<AsyncMutex<Customer>>>>,
    counts: Arc<Mutex<Counts>>,
}

/// What the box office keeps for one person between orders.
struct Customer {
    client: RecordingClient,
    state: BuyerState,
    order_count: u32,
}

impl BoxOffice {
    /// Sells from the workload's shop, in place of its generated buyers. Each customer gets a fork of `client`. None if the shop has no
    /// tickets.
    pub fn new(workload: &ShopWorkload, client: RecordingClient, wishes: mpsc::Receiver<Wish>) -> Option<Self> {
        let event = workload.catalogue().events.first()?;
        Some(Self {
            shop: workload.shop.clone(),
            event: event.id.clone(),
            kind: event.kinds.first()?.kind.clone(),
            seed: workload.seed,
            buyers_max: workload.buyers,
            gate: workload.gate.get().cloned(),
            wishes: AsyncMutex::new(wishes),
            client,
            customers: Mutex::default(),
            counts: Arc::default(),
        })
    }

    fn customer(&self, buyer: u32) -> Arc<AsyncMutex<Customer>> {
        let newcomer = || {
            let state =
                BuyerState::new(stream(self.seed, "back-off", buyer)).with_cancellations(false).in_sale(self.buyers_max, self.gate.clone());
            Arc::new(AsyncMutex::new(Customer { client: self.client.fork(), state, order_count: 0 }))
        };
        Arc::clone(self.customers.lock().entry(buyer).or_insert_with(newcomer))
    }

    fn serve(&self, Wish { buyer, user, seat }: Wish) -> impl Future<Output = ()> + use<> {
        let (shop, customer, counts) = (self.shop.clone(), self.customer(buyer), Arc::clone(&self.counts));
        let (event, items, due) = (self.event.clone(), vec![(self.kind.clone(), 1)], self.client.sink().now());
        async move {
            let mut customer = customer.lock().await;
            let Customer { client, state, order_count } = &mut *customer;
            *order_count += 1;
            let order = Order { key: OrderKey { buyer, sequence: *order_count }, user, event, items, due };
            let add = |more: Counts| {
                let mut counts = counts.lock();
                *counts = *counts + more;
            };
            add(Counts { offered: 1, started: 1, ..Counts::default() });
            let sink = client.sink().clone();
            sink.record(Event::OrderPlaced(order.placed(sink.now()))).await;
            let result = shop.buy_seat(client, state, &order, seat).await;
            let responded = record_order_end(client, order.key, result).await;
            add(Counts { ended: 1, responded: responded.into(), ..Counts::default() });
        }
    }
}

impl LoadGenerator for BoxOffice {
    fn generate<'a>(&'a self, _: Interval, stop: &'a CancellationToken) -> Pending<'a, ()> {
        Box::pin(async move {
            let (mut wishes, mut orders) = (self.wishes.lock().await, JoinSet::new());
            while let Some(Some(wish)) = stop.run_until_cancelled(wishes.recv()).await {
                orders.spawn(self.serve(wish));
            }
            // Everybody whose wish was accepted gets an outcome.
            wishes.close();
            while let Some(wish) = wishes.recv().await {
                orders.spawn(self.serve(wish));
            }
            orders.join_all().await;
        })
    }

    fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    fn take_shed(&self, _: usize) -> Vec<ShedOperation> {
        Vec::new()
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            let customers = std::mem::take(&mut *self.customers.lock());
            for customer in customers.into_values().filter_map(Arc::into_inner) {
                let Customer { mut client, state, .. } = customer.into_inner();
                state.close(&mut client).await;
                client.close().await;
            }
            self.shop.close().await;
        })
    }
}
