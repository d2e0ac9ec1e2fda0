//! Reads a web shop's list of orders, and decides whether that is all of it. A first page must not make the other orders look lost.

use std::slice;

use http::StatusCode;
use itertools::Itertools as _;
use rustc_hash::FxHashSet;
use serde_json::Value;
use ticketcd_history::web_shop::{ListedOrder, OfferIndex};

use super::api::{Field, OrderListing};
use super::browser::resolve;
use super::response::{Response, Scope, has_fields};
use super::session::{Exchange, Mismatch, Session, Visitor};
use super::template::{OF_PAGE, OF_USER, Values, named, nested};
use super::{PATIENT, WebShop};

const ENTRIES_MAX: usize = 2_000_000;

/// If the longest list has exactly one of these lengths, the shop may have a limit that the scenario's author does not know of.
const USUAL_PAGE_SIZES: [usize; 14] = [10, 20, 25, 30, 50, 100, 200, 250, 500, 1_000, 2_000, 5_000, 10_000, 100_000];

#[derive(Default)]
pub(super) struct OrderList {
    pub(super) entries: Vec<ListedOrder>,
    /// Why it may not have every order.
    pub(super) doubt: Option<String>,
    /// The only ticket types that the doubt is about. Empty if it is about all.
    pub(super) doubted: Vec<OfferIndex>,
    pub(super) first_transcript: String,
}

/// What the responses have shown about their completeness.
#[derive(Default)]
struct Paging {
    /// A second page was read, or a response said that there is none.
    works: bool,
    /// A response said that there is more, or a page came twice.
    is_cut_short: bool,
    longest: usize,
    /// Whether the longest list came in one page.
    is_longest_unpaged: bool,
    /// The events that have a list of that length, if the request selects by event.
    longest_of: Vec<usize>,
    has_other_events: bool,
}

impl Paging {
    /// Why orders may be missing, and from which events. No events means all of them.
    fn doubt(&self, listing: &OrderListing) -> Option<(String, &[usize])> {
        // Search engines limit even a paged list, though not to a few entries.
        let may_be_capped = USUAL_PAGE_SIZES.contains(&self.longest) && (self.is_longest_unpaged || self.longest >= 1_000);
        let reason = match () {
            () if self.is_cut_short => "a response points to more orders, or its pages overlap; check shop.orders.next".to_owned(),
            () if !self.works && !listing.complete => {
                "describe its pages in shop.orders, or set `complete = true` if it has none".to_owned()
            }
            () if self.has_other_events => "some entries name an unknown event; check shop.orders.event".to_owned(),
            // A limit cannot have cut the shorter lists.
            () if may_be_capped => {
                let reason =
                    format!("it has exactly {} entries, which looks like a limit; if there is no limit, try another stock", self.longest);
                return Some((reason, &self.longest_of));
            }
            () => return None,
        };
        Some((reason, &[]))
    }
}

/// The user and the event that a request selects, if it does.
#[derive(Clone, Copy)]
struct Selection {
    user: Option<usize>,
    event: Option<usize>,
}

impl WebShop {
    /// Where the request selects by event or by user, it is sent for these `events` and for the first `users`.
    pub(super) async fn read_orders(&self, listing: &OrderListing, events: &[usize], users: usize) -> Result<OrderList, Mismatch> {
        let is_by_user = listing.as_each_user || OF_USER.iter().any(|name| listing.request.mentions(name));
        let users = if is_by_user { (0..users).map(Some).collect() } else { vec![None] };
        let events = if self.api.names_event(&listing.request) { events.iter().copied().map(Some).collect() } else { vec![None] };
        let (mut list, mut paging, mut session) = (OrderList::default(), Paging::default(), self.staff());
        for user in users {
            if let Some(user) = user.filter(|_| listing.as_each_user || self.api.admin_login.is_none()) {
                session = Session::new(Visitor::User(user), 0, PATIENT);
            }
            session.log_in(self).await?;
            for event in &events {
                self.read_pages(listing, &mut session, Selection { user, event: *event }, &mut list, &mut paging).await?;
            }
        }
        let (doubt, events) = paging.doubt(listing).unzip();
        let offers = |event: &usize| (self.events[*event].first_offer..).take(self.catalogue.events[*event].kinds.len());
        Ok(OrderList { doubt, doubted: events.unwrap_or_default().iter().flat_map(offers).collect(), ..list })
    }

    async fn read_pages(
        &self,
        listing: &OrderListing,
        session: &mut Session,
        selection: Selection,
        list: &mut OrderList,
        paging: &mut Paging,
    ) -> Result<(), Mismatch> {
        let request = &listing.request;
        let is_numbered = ["page", "page_index", "offset"].iter().any(|name| request.mentions(name));
        let user = selection.user.map_or(&[][..], |user| &self.users[user]);
        let event = selection.event.map_or(&[][..], |event| &self.events[event].placeholders);
        let (mut cursor, mut link, mut offset) = (String::new(), None::<String>, 0);
        // Pages may overlap, and an entry that comes again is no second order.
        let mut earlier: FxHashSet<Value> = FxHashSet::default();
        // A server that limits the depth of its paging ends the list early, and only the page before shows that.
        let (mut previous, mut expects_more) = (Vec::new(), false);
        for page in 1..=ENTRIES_MAX {
            let own = named(OF_PAGE, [cursor.as_str().into(), page.into(), (page - 1).into(), offset.into()]);
            let values = Values { own: &own, user, event, ..Values::default() };
            let exchange = session.send(self, "orders", request, values, link.clone()).await;
            // Servers also say "no orders" with 204, and with 404 for a page beyond the last or for a user or an event without orders.
            let is_part = page > 1 && is_numbered || selection.user.is_some() || selection.event.is_some();
            let status = exchange.scope()?.response.status;
            if status == StatusCode::NO_CONTENT || status == StatusCode::NOT_FOUND && is_part && (page == 1 || is_numbered) {
                paging.works |= page > 1;
                paging.is_cut_short |= expects_more;
                if list.first_transcript.is_empty() {
                    list.first_transcript = exchange.transcript();
                }
                return Ok(());
            }
            let scope = exchange.successful()?;
            if list.first_transcript.is_empty() {
                list.first_transcript = exchange.transcript();
            }
            // Some encoders leave an empty list out.
            let omitted = || scope.response.json()?.as_object()?.is_empty().then(Default::default);
            let entries = scope.entries(&listing.each).or_else(omitted).ok_or_else(|| exchange.lacks("each"))?;
            // Some servers repeat their last page for any higher number. If page 2 repeats page 1, they may just ignore the number.
            if page > 2 && is_numbered && *entries == *previous && !entries.is_empty() {
                let is_full = entries.len() * (page - 1) == offset;
                paging.is_cut_short |= expects_more || is_full;
                return Ok(());
            }
            let new = entries.iter().filter(|entry| !earlier.contains(entry)).collect_vec();
            for entry in new.iter().filter(|entry| has_fields(&listing.only, entry)) {
                let order = self.listed_order(listing, &exchange, scope.within(entry), selection)?;
                paging.has_other_events |= order.is_none();
                list.entries.extend(order);
            }
            offset += entries.len();
            if offset > paging.longest {
                (paging.longest, paging.is_longest_unpaged) = (offset, page == 1 && !is_numbered);
                paging.longest_of.clear();
            }
            paging.longest_of.extend(selection.event.filter(|_| offset == paging.longest));
            // An unstable order repeats some entries and skips others.
            paging.is_cut_short |= new.len() < entries.len();
            paging.works |=
                page > 1 || listing.next.as_ref().is_some_and(|next| scope.value(next).is_some_and(|next| next.is_null() || next == ""));
            match listing.next.as_ref().map(|next| scope.text(next)) {
                _ if list.entries.len() > ENTRIES_MAX || new.is_empty() && !entries.is_empty() => break,
                Some(Some(next)) if next == cursor => break,
                Some(Some(next)) if is_numbered || request.mentions("cursor") => cursor = next,
                Some(Some(next)) => {
                    let path = link.or_else(|| Some(request.fill(values).ok()?.path)).unwrap_or_default();
                    let (_, path) = resolve(self.ports[0], &path, &next, &self.ports)
                        .ok_or_else(|| exchange.mismatch("`next` leads away from the shop"))?;
                    (cursor, link) = (next, Some(path));
                }
                None if is_numbered && !entries.is_empty() => {}
                _ => {
                    paging.is_cut_short |= page == 1 && !entries.is_empty() && hints_at_more(scope.response, offset, page);
                    return Ok(());
                }
            }
            expects_more =
                listing.next.as_ref().is_some_and(|next| scope.text(next).is_some()) || hints_at_more(scope.response, offset, page);
            earlier.extend(new.into_iter().cloned());
            previous = entries.into_owned();
        }
        paging.is_cut_short = true;
        Ok(())
    }

    /// `None` for the order of an event that is not on sale in this run.
    fn listed_order(
        &self,
        listing: &OrderListing,
        exchange: &Exchange<'_>,
        entry: Scope<'_>,
        selection: Selection,
    ) -> Result<Option<ListedOrder>, Mismatch> {
        let text = |scope: Scope<'_>, key, field: &Option<Field>| {
            field.as_ref().map(|field| scope.text(field).ok_or_else(|| exchange.lacks(key))).transpose()
        };
        let event = text(entry, "event", &listing.event)?.map_or(selection.event.or(Some(0)), |event| self.aliases.get(&event).copied());
        let Some(event) = event else { return Ok(None) };
        let parts = listing.lines.as_ref().map(|lines| entry.entries(lines).ok_or_else(|| exchange.lacks("lines"))).transpose()?;
        let (mut lines, mut seats) = (Vec::new(), Vec::new());
        for line in parts.as_deref().or(entry.entry.map(slice::from_ref)).unwrap_or_default().iter().map(|line| entry.within(line)) {
            let quantity =
                listing.quantity.as_ref().map_or(Some(1), |field| line.integer(field)).ok_or_else(|| exchange.lacks("quantity"))?;
            if quantity != 0 {
                let kind = text(line, "type", &listing.kind)?.filter(|_| self.catalogue.events[event].kinds.len() > 1);
                let offer = kind.map_or(Some(self.events[event].first_offer), |kind| self.offer(event, &kind));
                let offer = offer.ok_or_else(|| exchange.mismatch("`type` is not one of the event's ticket types"))?;
                lines.push((offer, quantity));
                seats.extend(listing.seats.iter().flat_map(|field| line.seats(field)).map(|seat| (offer, seat)));
            }
        }
        let amount = |field| entry.cents(field, self.api.amounts_in_cents).ok_or_else(|| exchange.lacks("amount"));
        let user = text(entry, "user", &listing.user)?.or_else(|| Some(self.catalogue.users[selection.user?].clone()));
        Ok(Some(ListedOrder {
            id: listing.id.as_ref().map(|id| entry.id(id).ok_or_else(|| exchange.lacks("id"))).transpose()?.map(Into::into),
            order: text(entry, "key", &listing.key)?.and_then(|key| self.order_with_key(&key)),
            user: user.map(Into::into),
            lines,
            seats,
            amount_cents: listing.amount.as_ref().map(amount).transpose()?,
        }))
    }
}

/// Whether a response has one of the usual signs of a further page, after this many entries and pages.
fn hints_at_more(response: &Response, entries: usize, pages: usize) -> bool {
    let is_sign = |(name, value): (&str, &Value)| {
        let name = name.to_lowercase().replace(['_', '-'], "");
        let is_set = value == true || value.as_u64() > Some(0) || value.as_str().is_some_and(|text| !text.is_empty());
        match name.as_str() {
            "total" | "count" | "totalcount" | "totalitems" | "totalelements" => value.as_u64() > Some(entries as u64),
            "pages" | "totalpages" => value.as_u64() > Some(pages as u64),
            "limit" | "perpage" | "pagesize" => value.as_u64() == Some(entries as u64),
            name => is_set && ["next", "more", "cursor", "truncated", "continu"].iter().any(|part| name.contains(part)),
        }
    };
    let fields = response.json().and_then(Value::as_object).into_iter().flatten().filter(|(_, value)| !value.is_array());
    response.status == StatusCode::PARTIAL_CONTENT
        || response.header("link").any(|link| link.contains("next"))
        || response.header("x-total-count").any(|total| total.parse().ok() > Some(entries))
        || response.text().contains("rel=\"next\"")
        || fields.flat_map(|(name, value)| nested(name, value)).any(is_sign)
}
