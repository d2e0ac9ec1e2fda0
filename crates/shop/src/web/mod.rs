//! Buying from somebody else's web shop, whose HTTP API a scenario describes.
//!
//! [`WebShop::open`] creates the events and places a trial order. The shop is then a purchase strategy like any other. After the
//! sale, [`WebShop::make_last_call`] tests its "sold out" responses, and [`WebShop::read_books`] records its stock and its orders.

mod api;
mod browser;
mod buying;
mod last_call;
mod limit_race;
mod opening;
mod order_list;
mod reading;
mod response;
mod service;
mod session;
mod setup;
mod template;
mod trial;
mod validation;

use std::sync::atomic::{AtomicI64, AtomicU32};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustc_hash::FxHashMap;
use ticketcd_client::gate::SaleGate;
use ticketcd_client::record::Sink;
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::{OfferIndex, WebShopEvent};
use tokio::sync::Mutex;

pub use self::api::Api;
use self::browser::Limits;
use self::buying::{Buyer, OrderForm};
pub use self::last_call::LastCall;
use self::limit_race::LimitRace;
pub use self::opening::Opening;
use self::response::Patterns;
use self::service::Service;
pub use self::session::Mismatch;
use self::session::{Session, Visitor};
pub use self::setup::{Setup, Unsuitable};
use self::template::Named;
use self::trial::FirstSale;
use crate::dataset::Catalogue;
use crate::shop::claims::Claims;

/// For the requests before and after the sale, of which only a few are in flight at a time.
const PATIENT: Limits = Limits { time: Duration::from_secs(15), response_bytes: 32 << 20, reuses_connection: false };

/// How long a shop may take to show a change in its stock or in its list.
const LAG_MAX: Duration = Duration::from_secs(3);

/// The first users place the trial order and race the limit per user. A fan must not share a user with them, because the shop could then
/// refuse the fan for their purchases.
pub const USERS_BEFORE_FANS: u32 = 3;

#[derive(Debug)]
pub struct WebShop {
    api: Api,
    form: OrderForm,
    catalogue: Arc<Catalogue>,
    /// In the order of the catalogue.
    events: Vec<OnSale>,
    /// The position of each event, by its id in the catalogue.
    positions: FxHashMap<String, usize>,
    /// The same, by what the shop may call it.
    aliases: FxHashMap<String, usize>,
    /// For each ticket type, the most that can be left if the shop's answers are true.
    unsold: Vec<AtomicI64>,
    /// The placeholders of each user who has a buyer.
    users: Vec<Vec<Named>>,
    environment: Vec<Named>,
    buyers: Vec<Mutex<Buyer>>,
    /// The position of the first buyer's user.
    first_user: usize,
    /// Whether the shop takes tickets from the stock before it records their sale.
    reserves: bool,
    claims: Claims,
    /// Present if the shop has a limit per user.
    limit_race: Option<LimitRace>,
    /// A second browser for each user whose limit is raced, by the user's name.
    second_browsers: FxHashMap<String, Mutex<Buyer>>,
    /// Whether any ticket type has a ticket besides its last one.
    has_spare_ticket: bool,
    first_sale: OnceLock<FirstSale>,
    /// The port of each instance, and its process; 0 while it is down.
    ports: Vec<u16>,
    processes: Vec<Arc<AtomicU32>>,
    service: Service,
    patterns: Patterns,
    run_tag: Box<str>,
    sink: Sink,
    gate: Option<Arc<SaleGate>>,
}

#[derive(Debug)]
struct OnSale {
    name: String,
    placeholders: Vec<Named>,
    /// That of its first ticket type. The others follow it.
    first_offer: OfferIndex,
}

impl WebShop {
    pub fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// Records why the answers cannot earn a pass, if so. Call it after the load.
    pub async fn record_doubt(&self) {
        if let Some(reason) = self.service.doubt().or_else(|| self.unraced_limit()) {
            self.record(WebShopEvent::Doubt { reason }).await;
        }
    }

    /// The session of whoever creates the events and reads the books.
    fn staff(&self) -> Session {
        Session::new(if self.api.admin_login.is_some() { Visitor::Admin } else { Visitor::User(0) }, 0, PATIENT)
    }

    /// The position of the user that this buyer logs in as.
    fn user_of(&self, buyer: usize) -> usize {
        (self.first_user + buyer) % self.users.len()
    }

    fn offer(&self, event: usize, kind: &str) -> Option<OfferIndex> {
        let mut offers = (self.events[event].first_offer..).zip(&self.catalogue.events[event].kinds);
        offers.find(|(_, ticket)| ticket.kind == kind).map(|(offer, _)| offer)
    }

    async fn record(&self, event: WebShopEvent) {
        self.sink.record(Event::WebShop(Box::new(event))).await;
    }
}
