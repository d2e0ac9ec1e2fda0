//! Gets a web shop ready for the sale.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use itertools::Itertools as _;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::gate::SaleGate;
use ticketcd_client::record::Sink;
use ticketcd_history::web_shop::{Offer, OfferIndex, SentAs, WebShopEvent};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::browser::Limits;
use super::buying::{Buyer, OrderForm};
use super::limit_race::LimitRace;
use super::service::Service;
use super::session::{Mismatch, Session, Visitor};
use super::setup::Setup;
use super::template::{Line, OF_EVENT, Values, as_text, named};
use super::{OnSale, PATIENT, USERS_BEFORE_FANS, WebShop};
use crate::shop::claims::Claims;

/// Thousands of buyers may receive a response at once.
pub(super) const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Registrations and logins in flight. Python's own server queues only five connections.
const CONCURRENCY: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The run that a web shop sells in.
pub struct Opening<'a> {
    /// The port of each instance, and its process; 0 while it is down.
    pub instances: Vec<(u16, Arc<AtomicU32>)>,
    pub start_timeout: Duration,
    pub buyers: u32,
    /// Whether the buyers are fans, who each visit the shop once.
    pub has_fans: bool,
    /// Whether the shop takes tickets from the stock before it records their sale.
    pub reserves: bool,
    /// How long a buyer waits for a response.
    pub timeout: Duration,
    pub seed: u64,
    pub run_tag: &'a str,
    pub sink: Sink,
    pub gate: Option<Arc<SaleGate>>,
}

impl WebShop {
    /// Waits for the instances, creates the users and the events, places the trial order, races the limit per user, and logs the buyers in.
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
        shop.race_limit().await?;
        // A crowd's idle connections would use up the shop's file descriptors or threads.
        let reuses_connection = reuses_connection && !opening.has_fans;
        let limits = Limits { time: opening.timeout, response_bytes: RESPONSE_BYTES_MAX, reuses_connection };
        // A shop may allow a user only one session, which must then belong to the user's own buyer.
        let second_browsers = shop.second_browsers.values().collect_vec();
        for_each(second_browsers.len(), |browser| shop.admit_buyer(second_browsers[browser], limits)).await?;
        for_each(shop.buyers.len(), |buyer| shop.admit_buyer(&shop.buyers[buyer], limits)).await?;
        Ok(shop)
    }

    fn new(Setup { api, catalogue, names, users, environment }: Setup, opening: &Opening<'_>) -> Self {
        let (ports, processes): (Vec<_>, _) = opening.instances.iter().cloned().unzip();
        let first_user = if opening.has_fans { USERS_BEFORE_FANS as usize } else { 0 };
        let browser = |number: usize, first_instance: usize| {
            let user = Visitor::User((first_user + number) % users.len());
            let sessions = (first_instance..).take(ports.len().max(2)).map(|turn| Session::new(user, turn % ports.len(), PATIENT));
            Mutex::new(Buyer { sessions: sessions.collect(), clicks: stream(opening.seed, "clicks", number as u32), last_sequence: 0 })
        };
        // A second browser begins at the next instance, which a lock within one process does not cover.
        // Fans place only their own orders, so their limit is raced only before the load.
        let raced_users = LimitRace::users(if api.limit_per_user.is_some() && !opening.has_fans { users.len() } else { 0 });
        let second_browsers = raced_users.map(|user| (catalogue.users[user].clone(), browser(user, user + 1))).collect();
        let (mut events, mut unsold) = (Vec::new(), Vec::new());
        for (event, name) in catalogue.events.iter().zip(names) {
            let placeholders = named(OF_EVENT, [event.id.as_str().into(), (events.len() + 1).into(), name.as_str().into()]);
            events.push(OnSale { name, placeholders, first_offer: unsold.len() as OfferIndex });
            unsold.extend(event.kinds.iter().map(|ticket| AtomicI64::new(ticket.total)));
        }
        let has_spare_ticket = catalogue.offers().any(|offer| offer.ticket.total > 1);
        Self {
            form: OrderForm::of(&api.buy.request),
            positions: catalogue.events.iter().map(|event| event.id.clone()).zip(0..).collect(),
            service: Service::new(ports.len()),
            aliases: Default::default(),
            buyers: (0..opening.buyers as usize).map(|number| browser(number, number)).collect(),
            first_user,
            reserves: opening.reserves,
            claims: Claims::new(catalogue.offers().map(|offer| offer.ticket.total)),
            limit_race: api.limit_per_user.map(LimitRace::new),
            second_browsers,
            has_spare_ticket,
            first_sale: Default::default(),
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
    async fn admit_buyer(&self, buyer: &Mutex<Buyer>, limits: Limits) -> Result<(), Mismatch> {
        let sessions = &mut buyer.lock().await.sessions;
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
}

async fn for_each<Work: Future<Output = Result<(), Mismatch>>>(count: usize, work: impl Fn(usize) -> Work) -> Result<(), Mismatch> {
    futures_util::stream::iter(0..count).map(work).buffer_unordered(CONCURRENCY).try_collect().await
}

/// Repeats an attempt until it succeeds or the time is up.
pub(super) async fn eventually<T, Attempt: Future<Output = Result<T, Mismatch>>>(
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
