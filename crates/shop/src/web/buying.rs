//! How a buyer orders from a web shop, and what it concludes from the answers.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::StatusCode;
use itertools::Itertools as _;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use ticketcd_history::annotation::{NO_REVISION, OrderClosed, OrderOutcome, RejectionCause};
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::{OfferIndex, REQUESTS_PER_ORDER_MAX, WebShopEvent};
use ticketcd_history::{Blob, OrderId, OrderKey};
use ticketcd_model::Cents;
use tokio::time::sleep;
use uuid::Uuid;

use super::WebShop;
use super::api::Request;
use super::browser::NoResponse;
use super::response::Meaning;
use super::session::{Exchange, Session};
use super::template::{Line, Named, OF_ORDER, Values, named};
use crate::shop::purchase::{Buying, Receipt};
use crate::shop::{ActiveStrategy, Checkout, Order, PurchaseResult};

/// With an idempotency key: how often an order is sent twice at once, and the pause before each repetition of an unanswered one.
const DOUBLE_CLICK_SHARE: f64 = 0.1;
const REPEAT_PAUSES: [Duration; REQUESTS_PER_ORDER_MAX as usize - 2] = [Duration::from_millis(100), Duration::from_millis(500)];

/// Which parts of an order the purchase request has placeholders for.
#[derive(Debug)]
pub(super) struct OrderForm {
    has_several_lines: bool,
    has_quantity: bool,
    has_id: bool,
    has_idempotency_key: bool,
}

impl OrderForm {
    pub(super) fn of(request: &Request) -> Self {
        Self {
            has_several_lines: request.takes_several_lines(),
            has_quantity: request.mentions("quantity"),
            has_id: request.mentions("order"),
            has_idempotency_key: request.mentions("key"),
        }
    }
}

#[derive(Debug)]
pub(super) struct Buyer {
    /// One for each instance, beginning with the buyer's usual one. There are at least two, for a double click.
    pub(super) sessions: Vec<Session>,
    pub(super) clicks: ChaCha8Rng,
    /// The number of its latest order.
    pub(super) last_sequence: u32,
}

/// What came of one request.
pub(super) enum Answer {
    Sold { id: Option<String>, cents: Option<i64>, seats: Vec<Blob> },
    Accepted { id: Option<String> },
    SoldOut,
    Refused(StatusCode),
    Unknown { reason: String, timed_out: bool },
    NotSent(String),
}

impl Answer {
    /// Whether it is certain that nothing was bought.
    fn is_refusal(&self) -> bool {
        matches!(self, Self::SoldOut | Self::Refused(_) | Self::NotSent(_))
    }
}

impl ActiveStrategy for WebShop {
    /// A buyer orders as its own user, unless it races another user's limit.
    fn fit(&self, order: &mut Order) {
        order.user.clone_from(&self.catalogue.users[self.user_of(order.key.buyer as usize)]);
        if !self.form.has_several_lines {
            order.items.truncate(1);
        }
        if !self.form.has_quantity {
            order.items.iter_mut().for_each(|(_, quantity)| *quantity = 1);
        }
        if let Some(race) = &self.limit_race {
            race.join(order);
        }
    }

    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let order = checkout.order;
            let _admitted = match &self.gate {
                // A shop may grant all the orders that it has at once, so none of them is another's rival.
                Some(gate) => Some(gate.admit_rival(order.tickets(), None).await),
                None => None,
            };
            let (event, own, lines) = self.parts_of(order);
            let values = Values { event, own: &own, lines: &lines, ..Values::default() };
            let number = order.key.buyer as usize;
            let mut buyer = self.buyers[number].lock().await;
            buyer.last_sequence = order.key.sequence;
            let second_browser = self.second_browsers.get(&order.user);
            if let Some(race) = &self.limit_race {
                race.begin(order, second_browser.is_some());
            }
            let answers = match second_browser {
                Some(browser) if order.user != self.catalogue.users[self.user_of(number)] => {
                    self.collect_answers(&mut *browser.lock().await, values, checkout).await
                }
                _ => self.collect_answers(&mut buyer, values, checkout).await,
            };
            if checkout.is_for_fan() {
                buyer.sessions.iter_mut().for_each(Session::hang_up);
            }
            if let Some(race) = &self.limit_race {
                race.end(order, decisive(&answers).is_some_and(Answer::is_refusal));
            }
            checkout.attempts = answers.iter().filter(|answer| !matches!(answer, Answer::NotSent(_))).count() as u32;
            checkout.may_hold_tickets = self.reserves && checkout.attempts > 0;
            self.conclude(order, answers).await
        })
    }
}

impl WebShop {
    /// The placeholders of an order's event, those of the order itself, and its lines.
    pub(super) fn parts_of(&self, order: &Order) -> (&[Named], Vec<Named>, Vec<Line<'_>>) {
        let event = self.positions[&order.event];
        let ticket = |kind| self.catalogue.events[event].kinds.iter().find(|ticket| &ticket.kind == kind);
        let lines = order.items.iter().filter_map(|(kind, quantity)| Some(Line { ticket: ticket(kind)?, quantity: *quantity }));
        let id = self.form.has_id.then(|| OrderId { run: self.run_tag.clone(), key: order.key }.to_string());
        let key = self.form.has_idempotency_key.then(|| self.idempotency_key(order.key).to_string());
        (&self.events[event].placeholders, named(OF_ORDER, [id.into(), key.into()]), lines.collect())
    }

    /// Many APIs insist on a UUID. Its second half is the order, so that a list can be read without a table of all keys.
    fn idempotency_key(&self, order: OrderKey) -> Uuid {
        let mut hasher = DefaultHasher::new();
        (&self.run_tag, order).hash(&mut hasher);
        let bits = Uuid::from_u64_pair(hasher.finish(), u64::from(order.buyer) << u32::BITS | u64::from(order.sequence));
        uuid::Builder::from_random_bytes(bits.into_bytes()).into_uuid()
    }

    /// The order that was sent with this `{key}` or `{order}`.
    pub(super) fn order_with_key(&self, text: &str) -> Option<OrderKey> {
        const VARIANT_BITS: u32 = 0b11 << 30;
        let Ok(key) = text.parse::<Uuid>() else { return OrderKey::in_run(&self.run_tag, text) };
        let (_, bits) = key.as_u64_pair();
        Some(OrderKey { buyer: (bits >> u32::BITS) as u32 & !VARIANT_BITS, sequence: bits as u32 })
            .filter(|order| self.idempotency_key(*order) == key)
    }

    /// Each further request goes to the next instance, as it would behind a load balancer.
    async fn collect_answers(
        &self,
        Buyer { sessions, clicks, .. }: &mut Buyer,
        values: Values<'_>,
        checkout: &mut Checkout<'_>,
    ) -> Vec<Answer> {
        let mut answers = match sessions.as_mut_slice() {
            [first, second, ..] if self.form.has_idempotency_key && clicks.random_bool(DOUBLE_CLICK_SHARE) => {
                let (first, second) = tokio::join!(Box::pin(self.ask(first, values)), Box::pin(self.ask(second, values)));
                vec![first, second]
            }
            sessions => vec![self.ask(&mut sessions[0], values).await],
        };
        while answers.len() < self.ports.len() && answers.iter().all(|answer| matches!(answer, Answer::NotSent(_))) {
            answers.push(self.ask(&mut sessions[answers.len()], values).await);
        }
        let mut pauses = REPEAT_PAUSES.into_iter();
        while self.form.has_idempotency_key && matches!(decisive(&answers), Some(Answer::Unknown { .. })) {
            if checkout.is_for_fan() {
                // The checks allow for only so many reservations of one order.
                let is_at_limit = self.reserves && answers.len() >= REQUESTS_PER_ORDER_MAX.into();
                if is_at_limit || !checkout.await_retry().await {
                    break;
                }
            } else {
                let Some(pause) = pauses.next() else { break };
                sleep(pause).await;
            }
            let next = answers.len() % sessions.len();
            answers.push(self.ask(&mut sessions[next], values).await);
        }
        answers
    }

    pub(super) async fn ask(&self, session: &mut Session, values: Values<'_>) -> Answer {
        if let Err(mismatch) = session.log_in(self).await {
            self.service.count(session.instance, false);
            return Answer::NotSent(format!("the login failed: {}", mismatch.problem));
        }
        let exchange = session.send(self, "buy", &self.api.buy.request, values, None).await;
        let answer = self.unless_misread(&exchange, self.answer_in(&exchange), values);
        let is_served = matches!(answer, Answer::Sold { .. } | Answer::Accepted { .. } | Answer::SoldOut);
        self.service.count(session.instance, is_served);
        // A shop sends a visitor whose session has expired to its login page.
        let may_be_expiry = match &exchange.response {
            Ok(response) => response.status == StatusCode::UNAUTHORIZED || response.status.is_redirection() || response.was_redirected,
            Err(error) => matches!(error, NoResponse::Redirect),
        };
        if !is_served && may_be_expiry {
            session.log_out();
        }
        answer
    }

    pub(super) fn answer_in(&self, exchange: &Exchange<'_>) -> Answer {
        let (buy, response) = match &exchange.response {
            Ok(response) => (&self.api.buy, response),
            Err(error) if error.may_have_arrived() => {
                return Answer::Unknown { reason: error.to_string(), timed_out: matches!(error, NoResponse::TimedOut) };
            }
            Err(error) => return Answer::NotSent(error.to_string()),
        };
        let id = || exchange.scope().ok()?.id(buy.id.as_ref()?);
        match buy.meaning_of(response) {
            Some(Meaning::Accepted) => Answer::Accepted { id: id() },
            Some(Meaning::Sold) => Answer::Sold {
                id: id(),
                seats: buy.seats.as_ref().and_then(|field| Some(exchange.scope().ok()?.seats(field))).unwrap_or_default(),
                cents: buy.amount.as_ref().and_then(|field| exchange.scope().ok()?.cents(field, self.api.amounts_in_cents)),
            },
            Some(Meaning::SoldOut) => Answer::SoldOut,
            Some(Meaning::Refused) => Answer::Refused(response.status),
            None => Answer::Unknown {
                reason: format!("no rule in [shop.buy] matches the response (status {})", response.status.as_u16()),
                timed_out: false,
            },
        }
    }

    /// Records the end of an order that no worker of the load has placed.
    pub(super) async fn close_own_order(&self, order: &Order, answer: Answer) -> OrderOutcome {
        if let Some(race) = self.limit_race.as_ref().filter(|_| !answer.is_refusal()) {
            race.begin(order, false);
        }
        let PurchaseResult { outcome, paid, attempts, seats } = PurchaseResult::new(self.conclude(order, vec![answer]).await, 1);
        let closed = OrderClosed { order: order.key, done: self.sink.now(), outcome: outcome.clone(), paid_cents: paid.0, attempts, seats };
        self.sink.record(Event::OrderClosed(closed)).await;
        outcome
    }

    /// Returns the order's outcome, and records its key, and the shop's ids for it or the reason why the outcome is unknown.
    async fn conclude(&self, order: &Order, answers: Vec<Answer>) -> Result<Receipt, OrderOutcome> {
        if self.form.has_idempotency_key {
            self.record(WebShopEvent::Keyed { order: order.key, key: self.idempotency_key(order.key).to_string().into() }).await;
        }
        if matches!(decisive(&answers), Some(Answer::Accepted { .. } | Answer::Unknown { .. })) {
            self.claims.note_unsettled(&self.offers_in(order));
        }
        Err(match decisive(&answers) {
            Some(Answer::Accepted { id }) => {
                // A shop may give each repetition an id of its own, and list the order under any of them.
                if let (Some(id), 1) = (id, answers.len()) {
                    let ids = vec![id.as_str().into()];
                    self.record(WebShopEvent::Confirmed { order: order.key, ids, is_free: false, seats: Vec::new() }).await;
                }
                OrderOutcome::Accepted
            }
            Some(Answer::Sold { id, .. }) => {
                self.first_sale.get_or_init(|| self.first_sale_of(order, id.as_deref()));
                self.claims.note_sale(&self.offers_in(order));
                self.lower_unsold(order, |unsold, quantity| (unsold - quantity).max(0));
                return Ok(self.confirm(order, &answers).await);
            }
            Some(Answer::Unknown { reason, timed_out }) => {
                self.record(WebShopEvent::Unanswered { order: order.key, reason: reason.clone(), timed_out: *timed_out }).await;
                OrderOutcome::Unknown
            }
            Some(Answer::SoldOut) => {
                self.claims.note_sold_out(&self.offers_in(order), order.key.buyer as usize);
                // Orders with an unknown outcome have taken the rest.
                if order.items.len() == 1 {
                    self.lower_unsold(order, |unsold, quantity| unsold.min(quantity - 1));
                }
                OrderOutcome::SoldOut
            }
            Some(Answer::Refused(status)) => {
                let cause = if status.is_server_error() { RejectionCause::ShopUnavailable } else { RejectionCause::Shop };
                OrderOutcome::Rejected { reason: format!("the shop refused the order (status {})", status.as_u16()), cause }
            }
            Some(Answer::NotSent(reason)) => OrderOutcome::Rejected { reason: reason.clone(), cause: RejectionCause::ShopUnavailable },
            None => OrderOutcome::Unknown,
        })
    }

    async fn confirm(&self, order: &Order, answers: &[Answer]) -> Receipt {
        let receipts = || {
            answers
                .iter()
                .filter_map(|answer| if let Answer::Sold { id, cents, seats } = answer { Some((id, *cents, seats)) } else { None })
        };
        let ids = receipts().filter_map(|(id, ..)| id.as_deref()).dedup().map(Blob::from).collect_vec();
        // The response to a repetition may say that nothing more was charged.
        let cents = receipts().filter_map(|(_, cents, _)| cents).max();
        let is_free = cents == Some(0) && answers.len() == 1;
        if cents.is_none() && answers.len() == 1 && self.api.buy.amount.is_some() {
            self.service.count_missing_amount();
        }
        // Each ticket type may number its seats from 1, and a confirmation does not say which seat is of which type.
        let seats =
            receipts().map(|(.., seats)| seats).find(|seats| !seats.is_empty() && order.items.len() == 1).cloned().unwrap_or_default();
        if is_free || !ids.is_empty() || !seats.is_empty() {
            self.record(WebShopEvent::Confirmed { order: order.key, ids, is_free, seats }).await;
        }
        Receipt { revision: NO_REVISION, paid: Cents(cents.unwrap_or(0)) }
    }

    /// Tells the faults that wait for the sale how far it has come.
    fn lower_unsold(&self, order: &Order, lowered: fn(i64, i64) -> i64) {
        let Some(gate) = &self.gate else { return };
        for (offer, quantity) in self.offers_in(order) {
            let before = self.unsold[offer as usize].update(Ordering::Relaxed, Ordering::Relaxed, |unsold| lowered(unsold, quantity));
            gate.store(NO_REVISION, before - lowered(before, quantity));
        }
    }

    /// The order's ticket types, each with its quantity.
    pub(super) fn offers_in(&self, order: &Order) -> Vec<(OfferIndex, i64)> {
        let event = self.positions[&order.event];
        order.items.iter().filter_map(|(kind, quantity)| Some((self.offer(event, kind)?, *quantity))).collect()
    }
}

/// The answer that stands for the order. A refusal does not settle an earlier request without an answer, which may still be under way.
fn decisive(answers: &[Answer]) -> Option<&Answer> {
    answers.iter().min_by_key(|answer| match answer {
        Answer::Sold { .. } => 0,
        Answer::Accepted { .. } => 1,
        Answer::Unknown { timed_out: true, .. } => 2,
        Answer::Unknown { .. } => 3,
        Answer::Refused(_) => 4,
        Answer::SoldOut => 5,
        Answer::NotSent(_) => 6,
    })
}
