//! A load that people make: each of their wishes for a seat becomes an ordinary order of an ordinary buyer.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::event::ShedOperation;
use ticketcd_shop::shop::Order;
use tokio::sync::{Mutex as AsyncMutex, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{Buyer, ShopWorkload};
use crate::generator::{Counts, Interval, LoadGenerator};
use crate::worker::{Pending, Worker as _};
use crate::workload::ActiveWorkload;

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
    workload: Arc<ShopWorkload>,
    wishes: AsyncMutex<mpsc::Receiver<Wish>>,
    client: RecordingClient,
    buyers: Mutex<BTreeMap<u32, Arc<AsyncMutex<Buyer>>>>,
    counts: Arc<Mutex<Counts>>,
}

impl BoxOffice {
    /// Each buyer gets a fork of `client`. None if the workload is not the shop.
    pub fn new(workload: Box<dyn ActiveWorkload>, client: RecordingClient, wishes: mpsc::Receiver<Wish>) -> Option<Self> {
        let workload = Arc::from((workload as Box<dyn Any>).downcast::<ShopWorkload>().ok()?);
        Some(Self { workload, wishes: AsyncMutex::new(wishes), client, buyers: Mutex::default(), counts: Arc::default() })
    }

    fn serve(&self, Wish { buyer, user, seat }: Wish) -> impl Future<Output = ()> + use<> {
        let (workload, counts, due) = (Arc::clone(&self.workload), Arc::clone(&self.counts), self.client.sink().now());
        let newcomer = || Arc::new(AsyncMutex::new(Buyer::new(Arc::clone(&workload), buyer, self.client.fork())));
        let buyer = Arc::clone(self.buyers.lock().entry(buyer).or_insert_with(newcomer));
        async move {
            let Some((event, ticket)) = workload.catalogue().events.first().and_then(|event| Some((event, event.kinds.first()?))) else {
                return;
            };
            let mut buyer = buyer.lock().await;
            buyer.state.wanted_seat = Some(seat);
            let order = Order { key: buyer.next_order_key(), user, event: event.id.clone(), items: vec![(ticket.kind.clone(), 1)], due };
            let add = |more: Counts| {
                let mut counts = counts.lock();
                *counts = *counts + more;
            };
            add(Counts { offered: 1, started: 1, ..Counts::default() });
            let responded = buyer.place(&workload, order).await;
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
            let buyers = std::mem::take(&mut *self.buyers.lock());
            for buyer in buyers.into_values().filter_map(Arc::into_inner) {
                Box::new(buyer.into_inner()).close().await;
            }
            self.workload.close().await;
        })
    }
}
