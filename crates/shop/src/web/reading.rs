//! The final reading of a web shop's books.

use std::time::Duration;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use serde_json::Value;
use ticketcd_history::web_shop::{OfferIndex, WebShopEvent};
use tokio::time::{sleep, timeout};

use super::api::StockReading;
use super::order_list::OrderList;
use super::response::Scope;
use super::session::Mismatch;
use super::template::{Line, Values};
use super::{LAG_MAX, PATIENT, WebShop};

const READINGS_MAX: usize = 5;
const TIME_MAX: Duration = Duration::from_secs(300);

/// Takes a ticket type, its total and what is left of it, and says what is wrong with that.
type Objection<'a> = &'a (dyn Fn(OfferIndex, i64, i64) -> Option<String> + Sync);

#[derive(Default)]
struct Books {
    /// What is left of each ticket type.
    stock: Vec<i64>,
    list: OrderList,
}

impl Books {
    fn is_same(&self, other: &Self) -> bool {
        self.stock == other.stock && self.list.entries.iter().counts() == other.list.entries.iter().counts()
    }
}

impl WebShop {
    /// Whether the description has anything to read.
    pub fn has_books(&self) -> bool {
        self.api.stock.is_some() || self.api.orders.is_some()
    }

    /// Records the stock and the orders. Call it after the drain. Returns what is left of each ticket type, or nothing if the
    /// books don't show that.
    ///
    /// # Errors
    /// Why they could not be read, which is recorded too.
    pub async fn read_books(&self) -> Result<Vec<i64>, Mismatch> {
        let read =
            timeout(TIME_MAX, self.settled_books()).await.unwrap_or_else(|_| Err(self.unsettled("the reading took over five minutes")));
        let read = read.and_then(|books| self.check_untried_books(&books.stock, &books.list.entries).map(|()| books));
        let Books { stock, list } = match read {
            Ok(books) => books,
            Err(mismatch) => {
                self.record(WebShopEvent::NotRead { reason: mismatch.to_string() }).await;
                return Err(mismatch);
            }
        };
        let left = if stock.is_empty() && list.doubt.is_none() { self.left_by(&list) } else { stock.clone() };
        for (offer, tickets) in (0..).zip(stock) {
            self.record(WebShopEvent::Left { offer, tickets }).await;
        }
        for entry in list.entries {
            self.record(WebShopEvent::Listed(entry)).await;
        }
        self.record(WebShopEvent::Read { list_doubt: list.doubt, doubted: list.doubted }).await;
        Ok(left)
    }

    fn left_by(&self, list: &OrderList) -> Vec<i64> {
        let mut left = self.catalogue.offers().map(|offer| offer.ticket.total).collect_vec();
        for (offer, quantity) in list.entries.iter().flat_map(|entry| &entry.lines) {
            left[*offer as usize] = left[*offer as usize].saturating_sub(*quantity);
        }
        left
    }

    /// The shop may still be working on orders whose buyers have given up, so the books count only once two readings agree.
    async fn settled_books(&self) -> Result<Books, Mismatch> {
        self.await_ready(0, PATIENT.time).await?;
        let mut last = self.books().await;
        for _ in 1..READINGS_MAX {
            sleep(self.sink.stretched(LAG_MAX)).await;
            match (last, self.books().await) {
                (Ok(before), Ok(books)) if books.is_same(&before) => return Ok(books),
                (_, next) => last = next,
            }
        }
        last.and(Err(
            self.unsettled("no two successive readings agreed; if the shop needs time to finish its orders, set program.reserves_for")
        ))
    }

    fn unsettled(&self, problem: &str) -> Mismatch {
        Mismatch { key: if self.api.orders.is_some() { "orders" } else { "stock" }, problem: problem.to_owned(), transcript: String::new() }
    }

    async fn books(&self) -> Result<Books, Mismatch> {
        let mut books = Books { stock: self.read_stock(&|_, _, _| None).await?, ..Books::default() };
        if let Some(listing) = &self.api.orders {
            books.list = self.read_orders(listing, &Vec::from_iter(0..self.events.len()), self.users.len()).await?;
        }
        Ok(books)
    }

    /// What is left of each ticket type. Empty if the description does not say how to read that.
    pub(super) async fn read_stock(&self, objection: Objection<'_>) -> Result<Vec<i64>, Mismatch> {
        let Some(reading) = &self.api.stock else { return Ok(Vec::new()) };
        let mut staff = self.staff();
        staff.log_in(self).await?;
        let mut tickets = Vec::new();
        for (position, event) in self.catalogue.events.iter().enumerate() {
            tickets.extend(event.kinds.iter().map(|ticket| (position, [Line { ticket, quantity: ticket.total }])));
        }
        let (is_by_event, is_by_type) = (self.api.names_event(&reading.request), reading.request.mentions("type"));
        let by_request = tickets.chunk_by(|(one, _), (next, _)| !is_by_type && (one == next || !is_by_event)).collect_vec();
        let mut stock = Vec::new();
        for tickets in by_request {
            let exchange = staff.send(self, "stock", &reading.request, self.values_of(&tickets[0]), None).await;
            let scope = exchange.successful()?;
            let entries = reading.each.as_ref().map(|each| scope.entries(each).ok_or_else(|| exchange.lacks("each"))).transpose()?;
            let entries = entries.as_deref().map(|entries| self.by_ticket(reading, scope, entries));
            for ticket @ (event, [line]) in tickets {
                let wanted = (reading.event.as_ref().map(|_| *event), reading.kind.as_ref().map(|_| line.ticket.kind.clone()));
                let missing =
                    || exchange.mismatch(format!("no entry has the {} tickets of ‘{}’", line.ticket.kind, self.events[*event].name));
                let entry = entries.as_ref().map(|entries| entries.get(&wanted).copied().ok_or_else(missing)).transpose()?;
                let scope = Scope { entry, values: self.values_of(ticket), ..scope };
                let omitted = || (reading.missing_means_zero && scope.value(&reading.left).is_none()).then_some(0);
                let left = scope.integer(&reading.left).or_else(omitted).ok_or_else(|| exchange.lacks("left"))?;
                if let Some(problem) = objection(stock.len() as OfferIndex, line.ticket.total, left) {
                    return Err(exchange.mismatch(problem));
                }
                stock.push(left);
            }
        }
        Ok(stock)
    }

    fn values_of<'a>(&'a self, (event, lines): &'a (usize, [Line<'a>; 1])) -> Values<'a> {
        Values { event: &self.events[*event].placeholders, lines, ..Values::default() }
    }

    /// The entries by their event and their ticket type, as far as they name them.
    fn by_ticket<'a>(
        &self,
        reading: &StockReading,
        scope: Scope<'a>,
        entries: &'a [Value],
    ) -> FxHashMap<(Option<usize>, Option<String>), &'a Value> {
        let identify = |entry| {
            let [event, kind] = [&reading.event, &reading.kind].map(|field| scope.within(entry).text(field.as_ref()?));
            ((event.and_then(|event| self.aliases.get(&event).copied()), kind), entry)
        };
        entries.iter().map(identify).collect()
    }
}
