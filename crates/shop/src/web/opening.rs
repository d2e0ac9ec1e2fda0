//! Gets a web shop ready for the sale. One trial order shows whether the description fits, before a wrong one can accuse the shop.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use itertools::Itertools as _;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::gate::SaleGate;
use ticketcd_client::record::Sink;
use ticketcd_history::OrderKey;
use ticketcd_history::annotation::OrderClosed;
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::{ListedOrder, Offer, OfferIndex, SentAs, WebShopEvent};
use tokio::time::{Instant, sleep};

use super::browser::Limits;
use super::buying::{Answer, Buyer, OrderForm};
use super::service::Service;
use super::session::{Exchange, Mismatch, Session, Visitor};
use super::setup::Setup;
use super::template::{Line, OF_EVENT, Values, as_text, named};
use super::{LAG_MAX, OnSale, PATIENT, WebShop};
use crate::shop::{Order, PurchaseResult};

/// Thousands of buyers may receive a response at once.
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Registrations and logins in flight. Python's own server queues only five connections.
const CONCURRENCY: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Buyers count their orders from 1.
const TRIAL: OrderKey = OrderKey { buyer: 0, sequence: 0 };

/// The run that a web shop sells in.
pub struct Opening<'a> {
    /// The port of each instance, and its process; 0 while it is down.
    pub instances: Vec<(u16, Arc<AtomicU32>)>,
    pub start_timeout: Duration,
    pub buyers: u32,
    /// How long a buyer waits for a response.
    pub timeout: Duration,
    pub seed: u64,
    pub run_tag: &'a str,
    pub sink: Sink,
    pub gate: Option<Arc<SaleGate>>,
}

impl WebShop {
    /// Waits for the instances, creates the users and the events, places the trial order, and logs the buyers in.
    ///
    /// # Errors
    /// The first response that does not fit the description.
    pub async fn open(setup: Setup, opening: Opening<'_>) -> Result<Self, Mismatch> {
        let mut shop = Self::new(setup, &opening);
        for instance in 0..shop.ports.len() {
            shop.await_ready(instance, opening.start_timeout).await?;
        }
        for_each(shop.users.len(), |user| shop.register(user)).await?;
        shop.create_events().await?;
        let reuses_connection = shop.try_description().await?;
        let limits = Limits { time: opening.timeout, response_bytes: RESPONSE_BYTES_MAX, reuses_connection };
        for_each(shop.buyers.len(), |buyer| shop.admit_buyer(buyer, limits)).await?;
        Ok(shop)
    }

    fn new(Setup { api, catalogue, names, users, environment }: Setup, opening: &Opening<'_>) -> Self {
        let (ports, processes): (Vec<_>, _) = opening.instances.iter().cloned().unzip();
        let buyer = |number: u32| {
            let user = Visitor::User(number as usize % users.len());
            let sessions = (number as usize..).take(ports.len().max(2)).map(|turn| Session::new(user, turn % ports.len(), PATIENT));
            Buyer { sessions: sessions.collect(), clicks: stream(opening.seed, "clicks", number) }.into()
        };
        let (mut events, mut unsold) = (Vec::new(), Vec::new());
        for (event, name) in catalogue.events.iter().zip(names) {
            let placeholders = named(OF_EVENT, [event.id.as_str().into(), (events.len() + 1).into(), name.as_str().into()]);
            events.push(OnSale { name, placeholders, first_offer: unsold.len() as OfferIndex });
            unsold.extend(event.kinds.iter().map(|ticket| AtomicI64::new(ticket.total)));
        }
        Self {
            form: OrderForm::of(&api.buy.request),
            positions: catalogue.events.iter().map(|event| event.id.clone()).zip(0..).collect(),
            service: Service::new(ports.len()),
            aliases: Default::default(),
            buyers: (0..opening.buyers).map(buyer).collect(),
            patterns: Default::default(),
            run_tag: opening.run_tag.into(),
            sink: opening.sink.clone(),
            gate: opening.gate.clone(),
            api,
            catalogue,
            events,
            unsold,
            users,
            environment,
            ports,
            processes,
        }
    }

    pub(super) async fn await_ready(&self, instance: usize, limit: Duration) -> Result<(), Mismatch> {
        eventually(limit, || async {
            let mut session = Session::new(Visitor::Admin, instance, PATIENT);
            if session.connect(self).await.is_err() {
                let problem = format!("i{} does not listen on 127.0.0.1; pass {{port}} to it, or read TICKETCD_PORT", instance + 1);
                return Err(Mismatch { key: "ready", problem, transcript: String::new() });
            }
            let Some(ready) = &self.api.ready else { return Ok(()) };
            session.take_step(self, "ready", ready, Values::default()).await.map(drop)
        })
        .await
    }

    async fn register(&self, user: usize) -> Result<(), Mismatch> {
        let Some(register) = &self.api.register else { return Ok(()) };
        Session::new(Visitor::User(user), 0, PATIENT).take_step(self, "register", register, Values::default()).await.map(drop)
    }

    /// Logging in would otherwise count in the latency of the first order.
    async fn admit_buyer(&self, buyer: usize, limits: Limits) -> Result<(), Mismatch> {
        let sessions = &mut self.buyers[buyer].lock().await.sessions;
        sessions[0].log_in(self).await?;
        sessions.iter_mut().for_each(|session| session.limit(limits));
        Ok(())
    }

    async fn create_events(&mut self) -> Result<(), Mismatch> {
        let mut staff = self.staff();
        for (position, event) in Arc::clone(&self.catalogue).events.iter().enumerate() {
            if let Some(create) = &self.api.create_event {
                staff.log_in(self).await?;
                let lines = event.kinds.iter().map(|ticket| Line { ticket, quantity: ticket.total }).collect_vec();
                let values = Values { event: &self.events[position].placeholders, lines: &lines, ..Values::default() };
                let saved = staff.take_step(self, "create_event", create, values).await?;
                self.events[position].placeholders.splice(0..0, saved);
            }
            for ticket in &event.kinds {
                let (event, event_name, kind) = (event.id.as_str().into(), self.events[position].name.clone(), ticket.kind.as_str().into());
                let (total, price_cents, sent_as) = (ticket.total, ticket.price.0, Some(self.sent_as(position, &ticket.kind)));
                self.record(WebShopEvent::Offered(Offer { event, event_name, kind, total, price_cents, sent_as })).await;
            }
        }
        self.learn_aliases()
    }

    /// How an order names these tickets, so that an explanation can use words that the shop knows.
    fn sent_as(&self, event: usize, kind: &str) -> SentAs {
        let request = &self.api.buy.request;
        let saved = request.placeholders().map(|(_, name)| name).filter(|name| self.api.is_of_event(name));
        let name = OF_EVENT.into_iter().filter(|name| request.mentions(name)).chain(saved).next();
        let value = name.and_then(|name| Values { event: &self.events[event].placeholders, ..Values::default() }.get(name));
        let kind = if request.mentions("type") { kind } else { "" };
        SentAs { event: value.map(|value| as_text(&value).into_owned()).unwrap_or_default(), kind: kind.to_owned() }
    }

    /// Maps the ids and names that the shop may use in a list to their events.
    fn learn_aliases(&mut self) -> Result<(), Mismatch> {
        let of_order = self.api.buy.request.placeholders().map(|(_, name)| name).filter(|name| self.api.is_of_event(name)).collect_vec();
        let text =
            |event: &OnSale, name| Some(as_text(&*Values { event: &event.placeholders, ..Values::default() }.get(name)?).into_owned());
        if !self.events.iter().map(|event| of_order.iter().map(|name| text(event, name)).collect_vec()).all_unique() {
            return Err(Mismatch {
                key: "create_event",
                problem: "`save` finds the same id for two events".to_owned(),
                transcript: String::new(),
            });
        }
        for name in ["event"].iter().chain(&of_order).chain(&["event_name"]).rev() {
            self.aliases.extend(self.events.iter().zip(0..).filter_map(|(event, position)| Some((text(event, name)?, position))));
        }
        Ok(())
    }

    /// Buys one ticket of the most plentiful type, and looks for it in the stock and in the list. Returns whether the shop keeps a
    /// buyer's connection open.
    async fn try_description(&self) -> Result<bool, Mismatch> {
        let tickets =
            self.catalogue.events.iter().enumerate().flat_map(|(position, event)| event.kinds.iter().map(move |ticket| (position, ticket)));
        let Some(((event, ticket), offer)) = tickets.zip(0..).max_by_key(|((_, ticket), _)| ticket.total) else { return Ok(false) };
        let before =
            |_, total, left| (left != total).then(|| format!("before the sale, the shop has {left} tickets where the dataset has {total}"));
        eventually(LAG_MAX, || self.read_stock(&before)).await?;

        let (user, items) = (self.catalogue.users[self.trial_user()].clone(), vec![(ticket.kind.clone(), 1)]);
        let order = Order { key: TRIAL, user, event: self.catalogue.events[event].id.clone(), items, due: self.sink.now() };
        let mut session = Session::new(Visitor::User(self.trial_user()), 0, Limits { response_bytes: RESPONSE_BYTES_MAX, ..PATIENT });
        let id = self.place_trial_order(&mut session, &order, ticket.price.0).await?;
        let stays_connected = session.stays_connected().await;

        let after = |read, total, left| (read == offer && left == total).then(|| format!("`left` is still {left} after the trial order"));
        let lag = if self.api.buy.accepted.is_empty() { LAG_MAX } else { PATIENT.time };
        eventually(lag, || self.read_stock(&after)).await?;
        let expected = ListedOrder {
            id: id.map(Into::into),
            order: Some(TRIAL),
            user: Some(order.user.into()),
            lines: vec![(offer, 1)],
            amount_cents: Some(ticket.price.0),
            seats: Vec::new(),
        };
        eventually(lag, || self.find_trial_order(event, &expected)).await?;
        Ok(stays_connected)
    }

    /// The first user may be the one who reads the list, so the second user orders. This exposes a list of only the reader's own orders.
    fn trial_user(&self) -> usize {
        1 % self.users.len()
    }

    /// Returns the shop's id for it.
    async fn place_trial_order(&self, session: &mut Session, order: &Order, price: i64) -> Result<Option<String>, Mismatch> {
        session.log_in(self).await?;
        let (event, own, lines) = self.parts_of(order);
        self.sink.record(Event::OrderPlaced(order.placed(self.sink.now()))).await;
        let exchange =
            session.send(self, "buy", &self.api.buy.request, Values { event, own: &own, lines: &lines, ..Values::default() }, None).await;
        let answer = self.answer_in(&exchange);
        // If the description does not fit, the order stays open, so that nothing is concluded from a misread answer.
        let id = self.accept_trial_answer(&exchange, &answer, price)?;
        let PurchaseResult { outcome, paid, attempts, seats } = PurchaseResult::new(self.conclude(order, vec![answer]).await, 1);
        self.sink
            .record(Event::OrderClosed(OrderClosed { order: TRIAL, done: self.sink.now(), outcome, paid_cents: paid.0, attempts, seats }))
            .await;
        Ok(id)
    }

    fn accept_trial_answer(&self, exchange: &Exchange<'_>, answer: &Answer, price: i64) -> Result<Option<String>, Mismatch> {
        Err(match answer {
            Answer::Sold { id: None, .. } if self.api.buy.id.is_some() => exchange.lacks("id"),
            Answer::Sold { cents: None, .. } if self.api.buy.amount.is_some() => exchange.lacks("amount"),
            Answer::Sold { cents: Some(cents), .. } if is_in_another_unit(*cents, price) => exchange.mismatch(OTHER_UNIT),
            Answer::Sold { seats, .. } if self.api.buy.seats.is_some() && seats.len() != 1 => exchange.mismatch(OTHER_SEATS),
            Answer::Sold { id, .. } | Answer::Accepted { id } => return Ok(id.clone()),
            Answer::SoldOut => exchange.mismatch("the response to the trial order matches `sold_out`, although nothing has been sold"),
            Answer::Refused(_) => exchange.mismatch("the response to the trial order matches `refused`"),
            Answer::Unknown { reason, .. } | Answer::NotSent(reason) => {
                exchange.mismatch(format!("the trial order was not confirmed: {reason}"))
            }
        })
    }

    async fn find_trial_order(&self, event: usize, expected: &ListedOrder) -> Result<(), Mismatch> {
        let Some(listing) = &self.api.orders else { return Ok(()) };
        // A second event and a second user show whether the request really selects by them.
        let events = [event, (event + 1) % self.events.len()].into_iter().dedup().collect_vec();
        let list = self.read_orders(listing, &events, self.users.len().min(2)).await?;
        let problem = match list.entries.as_slice() {
            [] => "the trial order is not in the list; check `each`, `event`, `only`, `as_each_user` and the paging",
            [found] if found.lines != expected.lines => "the trial order is listed with other tickets; check `type` and `quantity`",
            [found] if found.id.is_some() && expected.id.is_some() && found.id != expected.id => "`id` differs from shop.buy.id",
            [found] if listing.key.is_some() && found.order != expected.order => "`key` is not what the trial order was sent with",
            [found] if found.user.is_some() && found.user != expected.user => "`user` is not the {user} of the trial order",
            [found] if found.amount_cents.zip(expected.amount_cents).is_some_and(|(cents, price)| is_in_another_unit(cents, price)) => {
                OTHER_UNIT
            }
            [found] if listing.seats.is_some() && found.seats.len() != 1 => OTHER_SEATS,
            [_] => return Ok(()),
            _ => "the list has several entries after one trial order; check `each`, and that the request selects the right user and event",
        };
        Err(Mismatch { key: "orders", problem: problem.to_owned(), transcript: list.first_transcript })
    }
}

const OTHER_SEATS: &str = "`seats` does not find exactly one seat for the one ticket of the trial order";
const OTHER_UNIT: &str =
    "`amount` is off by a factor of 100; check shop.amounts_in_cents, and whether the shop takes {price} or {price_cents}";

fn is_in_another_unit(cents: i64, price: i64) -> bool {
    cents != price && cents != 0 && (cents == price.saturating_mul(100) || cents.abs_diff(price / 100) <= 1)
}

async fn for_each<Work: Future<Output = Result<(), Mismatch>>>(count: usize, work: impl Fn(usize) -> Work) -> Result<(), Mismatch> {
    futures_util::stream::iter(0..count).map(work).buffer_unordered(CONCURRENCY).try_collect().await
}

/// Repeats an attempt until it succeeds or the time is up.
async fn eventually<T, Attempt: Future<Output = Result<T, Mismatch>>>(
    limit: Duration,
    attempt: impl Fn() -> Attempt,
) -> Result<T, Mismatch> {
    let deadline = Instant::now() + limit;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}
