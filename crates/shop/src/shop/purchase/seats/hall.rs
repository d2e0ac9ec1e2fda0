//! What the buyers of one process know about the seats of a ticket type, as a shop's cache would.
//!
//! Mostly they learn from their own transactions. That leaves two things to a *survey*, a read that one buyer sends for all of them:
//!
//! * **"Sold out" has to be true**, and seats can come back. So it rests on a count of the taken seats that was sent after the order
//!   began. Counting walks etcd's index, which is why the buyers share a count.
//! * **Other processes sell too.** If the count shows that the map is far off, the survey lists the seats that the map has missed.
//!
//! The map only suggests seats. If it is wrong, a compare fails.

use std::ops::Range as Numbers;
use std::sync::Arc;

use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::{OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::request::{Range, Request, Response, ResponseBody, RevisionFilter, Txn, TxnOp};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::records::{self, PurchasedTicket, Ticket};
use ticketcd_model::{Cents, Keyspace, ShopKey};
use tokio::sync::Notify;

use super::seat_map::SeatMap;
use crate::shop::get;
use crate::shop::purchase::checkout::Checkout;
use crate::shop::purchase::refusal::rejected;
use crate::shop::purchase::stock::{ReadError, counted, found, record};
use crate::shop::purchase::write::no_ticket;

// These constants weigh the cost of surveys against that of failed transactions. None of them affects who gets a seat.

/// The seats that one request lists at most. etcd builds a response in memory, and this many keys take a few megabytes.
pub const LISTED_SEATS_MAX: u32 = 16_384;
/// Seats are listed once the map is wrong about more than one in this many of those that it offers. Until then a seat takes at most 8/7
/// attempts on average, which is not worth a list of the hall.
const WRONG_ONE_IN: u32 = 8;
/// A *surprise* is a seat that the map offered and etcd found taken. A survey is due after this many. A few don't show that another process
/// sells too, because the loser of a race within this process may get its response before the winner does.
const SURPRISES_MIN: u32 = 32;
/// A count walks over every taken seat, so a fuller hall waits for one more surprise for each this many of them. That limits what the counts
/// add to each failed transaction, however large the hall is.
const SEATS_PER_SURPRISE: u32 = 256;
/// The surveys that one attempt waits for. Each finds seats, but other buyers may be quicker to take them, so without a limit an order
/// might never end. A lost survey is a lost race, so the limit is the same as for those.
const SURVEYS_MAX: u32 = super::ATTEMPTS;

/// The surveys of a hall are numbered from 1, in the order in which they are sent.
pub(super) type SurveyNumber = u64;

/// The halls that the buyers of this process have ordered from.
#[derive(Debug, Default)]
pub(in crate::shop::purchase) struct Halls(Mutex<Visited>);

#[derive(Debug, Default)]
struct Visited {
    by_event: FxHashMap<String, Vec<Arc<HallCache>>>,
    restore_count: u32,
}

impl Halls {
    /// The hall of a ticket type of the order's event.
    pub(super) fn of(&self, checkout: &Checkout<'_>, kind: &str) -> Arc<HallCache> {
        let (mut visited, event) = (self.0.lock(), &checkout.order.event);
        // A restore of the cluster takes sales back.
        if visited.restore_count < checkout.cache.restore_count {
            *visited = Visited { restore_count: checkout.cache.restore_count, ..Visited::default() };
        }
        if let Some(hall) = visited.find(event, kind) {
            return Arc::clone(hall);
        }
        let key = checkout.shop.keys.hall(event, kind);
        let hall = HallCache { event: event.clone(), kind: kind.to_owned(), key, known: Mutex::default(), surveyed: Notify::new() };
        Arc::clone(visited.by_event.entry(event.clone()).or_default().push_mut(Arc::new(hall)))
    }

    /// The seats of these tickets are free again.
    pub(in crate::shop::purchase) fn release(&self, event: &str, tickets: &[PurchasedTicket]) {
        let visited = self.0.lock();
        for (hall, line) in tickets.iter().filter_map(|line| Some((visited.find(event, &line.kind)?, line))) {
            let mut known = hall.known.lock();
            line.seats.iter().for_each(|seat| known.map.release(*seat));
        }
    }
}

impl Visited {
    fn find(&self, event: &str, kind: &str) -> Option<&Arc<HallCache>> {
        self.by_event.get(event)?.iter().find(|hall| hall.kind == kind)
    }
}

/// What this process knows about the seats of one ticket type of an event.
#[derive(Debug)]
pub(super) struct HallCache {
    pub(super) event: String,
    pub(super) kind: String,
    pub(super) key: Blob,
    known: Mutex<Known>,
    /// Notified when a survey has news, and when it ends.
    surveyed: Notify,
}

/// The terms on which a hall sells.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Offer {
    pub(super) price: Cents,
    /// The `mod_revision` of the hall's key.
    pub(super) opened_at: Revision,
}

#[derive(Debug, Default)]
struct Known {
    /// `None` until a survey has found the hall open.
    offer: Option<Offer>,
    map: SeatMap,
    surveys_sent: SurveyNumber,
    is_surveying: bool,
    /// The last survey that counted the seats, and how many were free.
    counted_by: SurveyNumber,
    left: u32,
    /// The map knows every seat that was taken up to this revision.
    listed_until: Revision,
    /// The seats that were unexpectedly taken since the last survey.
    surprises: u32,
}

/// What a survey's first read found.
struct Count {
    offer: Offer,
    seats: u32,
    left: u32,
    revision: Revision,
}

/// The right to send the next survey.
struct Turn<'hall> {
    hall: &'hall HallCache,
    number: SurveyNumber,
    /// The seats that the map had as free before the survey was sent.
    free_before: u32,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.hall.known.lock().is_surveying = false;
        self.hall.surveyed.notify_waiters();
    }
}

impl HallCache {
    pub(super) fn surveys_sent(&self) -> SurveyNumber {
        self.known.lock().surveys_sent
    }

    pub(super) fn win(&self, seats: &[u32]) {
        let mut known = self.known.lock();
        for seat in seats {
            // A loser's response overtook the winner's, so the seat had not gone to another process after all.
            if !known.map.take(*seat) {
                known.surprises = known.surprises.saturating_sub(1);
            }
        }
    }

    pub(super) fn lose(&self, seat: u32) {
        let mut known = self.known.lock();
        known.surprises += u32::from(known.map.take(seat));
    }

    pub(super) fn forget_offer(&self) {
        self.known.lock().offer = None;
    }

    /// Makes `chosen` a list of `quantity` seats that nobody is known to have. A seat that the buyer insists on is kept, so that etcd
    /// decides who gets it.
    ///
    /// # Errors
    /// "Sold out" if a survey after `stale_until` has counted too few free seats, or why the hall cannot be read.
    pub(super) async fn choose(
        &self,
        checkout: &mut Checkout<'_>,
        quantity: u32,
        stale_until: SurveyNumber,
        chosen: &mut Vec<u32>,
    ) -> Result<Offer, OrderOutcome> {
        let (keys, is_chosen) = (&checkout.shop.keys, checkout.chosen_seat.is_some());
        if let Some(turn) = self.turn_if_surprised() {
            // The order can do without this survey.
            let _ = turn.survey(keys, checkout.caller).await;
        }
        let (mut waiting_since, mut counted_by) = (tokio::time::Instant::now(), 0);
        for _ in 0..SURVEYS_MAX {
            let surveyed = self.surveyed.notified();
            let turn = {
                let mut known = self.known.lock();
                if known.counted_by > stale_until && known.left < quantity {
                    return Err(OrderOutcome::SoldOut);
                }
                if let Some(offer) = known.offer.filter(|_| is_chosen || known.map.choose(quantity, chosen, &mut checkout.cache.random)) {
                    return Ok(offer);
                }
                if std::mem::replace(&mut counted_by, known.counted_by) != known.counted_by {
                    waiting_since = tokio::time::Instant::now();
                }
                self.turn(&mut known)
            };
            match turn {
                Some(turn) => turn.survey(keys, checkout.caller).await?,
                None => {
                    let late = |_| rejected(RejectionCause::TimedOut, "the free seats were not counted in time");
                    tokio::time::timeout_at(waiting_since + checkout.caller.timeout(), surveyed).await.map_err(late)?;
                }
            }
        }
        Err(OrderOutcome::Conflict)
    }

    fn turn_if_surprised(&self) -> Option<Turn<'_>> {
        let mut known = self.known.lock();
        let is_due = known.surprises >= SURPRISES_MIN + (known.map.seats() - known.map.free()) / SEATS_PER_SURPRISE;
        if is_due { self.turn(&mut known) } else { None }
    }

    /// `None` while another buyer's survey is in flight.
    fn turn(&self, known: &mut Known) -> Option<Turn<'_>> {
        if std::mem::replace(&mut known.is_surveying, true) {
            return None;
        }
        (known.surveys_sent, known.surprises) = (known.surveys_sent + 1, 0);
        let free_before = if known.offer.is_some() { known.map.free() } else { u32::MAX };
        Some(Turn { hall: self, number: known.surveys_sent, free_before })
    }

    async fn count(&self, keys: &Keyspace, caller: &mut RecordingClient) -> Result<Count, OrderOutcome> {
        let reads = [get(self.key.clone()), get(keys.ticket(&self.event, &self.kind)), keys.count_seats(&self.event, &self.kind)];
        let request = Request::Txn(Txn { success: reads.map(TxnOp::Range).into(), ..Txn::default() });
        let Response { revision, body, .. } = read(caller, request).await?;
        let ResponseBody::Txn { responses, .. } = body else { return Err(ReadError::Shape.into()) };
        let [hall, ticket, taken] = responses.as_slice() else { return Err(ReadError::Shape.into()) };
        let ticket = record::<Ticket>(found(ticket)?.first().ok_or_else(no_ticket)?)?.value;
        let hall = found(hall)?.first().map(record::<records::HallRecord>).transpose()?.filter(|hall| hall.value.is_open);
        let hall = hall.ok_or_else(|| rejected(RejectionCause::StrategyEnded, format!("the sale of {} seats has ended", self.kind)))?;
        let in_range = |seats: i64| seats.clamp(0, i64::from(u32::MAX - 1)) as u32;
        let (seats, taken) = (in_range(ticket.current_quantity), in_range(counted(taken)?));
        Ok(Count { offer: Offer { price: ticket.price, opened_at: hall.mod_revision }, seats, left: seats.saturating_sub(taken), revision })
    }

    /// The taken seats among these numbers that were sold after a revision.
    async fn list(
        &self,
        keys: &Keyspace,
        caller: &mut RecordingClient,
        numbers: Numbers<u32>,
        after: Revision,
    ) -> Result<FxHashSet<u32>, ReadError> {
        let filter = (after > 0).then(|| Box::new(RevisionFilter { min_create: after + 1, ..RevisionFilter::default() }));
        let range = Range { keys_only: true, filter, ..keys.seats(&self.event, &self.kind, numbers) };
        let ResponseBody::Range(found) = read(caller, Request::Range(range)).await?.body else { return Err(ReadError::Shape) };
        let number = |key: &Blob| if let Some(ShopKey::Seat { number, .. }) = keys.parse(key.as_bytes()) { Some(number) } else { None };
        Ok(found.kvs.iter().filter_map(|kv| number(&kv.key)).collect())
    }
}

impl Turn<'_> {
    async fn survey(self, keys: &Keyspace, caller: &mut RecordingClient) -> Result<(), OrderOutcome> {
        let hall = self.hall;
        let count = hall.count(keys, caller).await?;
        let Some(after) = self.learn_count(&count) else { return Ok(()) };
        let Count { seats, left, revision, .. } = count;
        hall.surveyed.notify_waiters();
        for first in (1..=seats).step_by(LISTED_SEATS_MAX as usize) {
            let numbers = first..first.saturating_add(LISTED_SEATS_MAX).min(seats + 1);
            let taken = hall.list(keys, caller, numbers.clone(), after).await?;
            self.learn_list(numbers, &taken, after, left);
        }
        hall.known.lock().listed_until = revision;
        Ok(())
    }

    /// Takes in the count. If the map is too far off, returns the revision after which the sold seats have to be listed.
    fn learn_count(&self, &Count { offer, seats, left, .. }: &Count) -> Option<Revision> {
        let mut known = self.hall.known.lock();
        if known.map.seats() != seats {
            (known.map, known.listed_until) = (SeatMap::new(seats), 0);
        }
        (known.offer, known.counted_by, known.left) = (Some(offer), self.number, left);
        let free = known.map.free();
        if left == 0 {
            known.map.take_all();
            None
        } else if left > free.max(self.free_before) {
            // Seats have come back, and only a complete list shows which.
            Some(0)
        } else {
            (free.saturating_sub(left) > free / WRONG_ONE_IN).then_some(known.listed_until)
        }
    }

    /// Takes in the seats among `numbers` that were sold `after` a revision. The count has found `left` seats free in the whole hall.
    fn learn_list(&self, numbers: Numbers<u32>, taken: &FxHashSet<u32>, after: Revision, left: u32) {
        let mut known = self.hall.known.lock();
        // Unless seats have come back, a seat that only the map has as taken was sold after the list was read.
        if after == 0 && left > self.free_before {
            numbers.filter(|seat| !taken.contains(seat)).for_each(|seat| known.map.release(seat));
        }
        for seat in taken {
            known.map.take(*seat);
        }
    }
}

async fn read(caller: &mut RecordingClient, request: Request) -> Result<Response, ReadError> {
    Ok(CallError::response(caller.call(Purpose::Purchase, &[], request).await)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hall whose first survey has found all its seats free.
    fn hall(seats: u32) -> HallCache {
        let hall = HallCache {
            event: "e1".to_owned(),
            kind: "pink".to_owned(),
            key: "hall".into(),
            known: Mutex::default(),
            surveyed: Notify::new(),
        };
        assert_eq!(turn(&hall).learn_count(&count(seats, seats)), None);
        hall
    }

    fn turn(hall: &HallCache) -> Turn<'_> {
        hall.turn(&mut hall.known.lock()).unwrap()
    }

    fn count(seats: u32, left: u32) -> Count {
        Count { offer: Offer::default(), seats, left, revision: 9 }
    }

    fn free(hall: &HallCache) -> u32 {
        hall.known.lock().map.free()
    }

    #[test]
    fn only_one_survey_is_in_flight() {
        let hall = hall(10);
        let second = turn(&hall);
        assert!(hall.turn(&mut hall.known.lock()).is_none());
        // A survey that fails or is cancelled must let the next buyer try.
        drop(second);
        assert_eq!(turn(&hall).number, 3);
    }

    #[test]
    fn a_fuller_hall_waits_for_more_surprises() {
        let surprises_until_due = |sold: u32| {
            let hall = hall(10_000);
            hall.win(&Vec::from_iter(1..=sold));
            (1..).find(|lost| {
                hall.lose(sold + lost);
                hall.turn_if_surprised().is_some()
            })
        };
        assert_eq!([0, 2_560].map(surprises_until_due), [Some(32), Some(42)]);
    }

    #[test]
    fn a_race_within_the_process_is_no_surprise() {
        let hall = hall(100);
        for seat in 1..=50 {
            hall.lose(seat);
            hall.win(&[seat]);
            hall.lose(seat);
        }
        assert!(hall.turn_if_surprised().is_none());
        assert_eq!(free(&hall), 50);
    }

    #[test]
    fn new_sales_are_listed_only_if_the_map_is_far_off() {
        let hall = hall(80);
        hall.known.lock().listed_until = 7;
        assert_eq!([70, 69].map(|left| turn(&hall).learn_count(&count(80, left))), [None, Some(7)]);
        turn(&hall).learn_list(1..81, &(1..=11).collect(), 7, 69);
        assert_eq!(free(&hall), 69);
    }

    #[test]
    fn a_sold_out_hall_needs_no_list_until_a_seat_comes_back() {
        let hall = hall(4);
        assert_eq!(turn(&hall).learn_count(&count(4, 0)), None);
        assert_eq!(free(&hall), 0);
        hall.known.lock().listed_until = 7;
        let survey = turn(&hall);
        assert_eq!(survey.learn_count(&count(4, 1)), Some(0));
        survey.learn_list(1..5, &[1, 2, 4].into_iter().collect(), 0, 1);
        assert_eq!(free(&hall), 1);
        assert!(hall.known.lock().map.take(3));
    }

    #[test]
    fn a_seat_that_is_won_during_a_survey_has_not_come_back() {
        let hall = hall(4);
        let survey = turn(&hall);
        hall.win(&[1, 2]);
        assert_eq!(survey.learn_count(&count(4, 4)), None);
        survey.learn_list(1..5, &FxHashSet::default(), 0, 4);
        assert_eq!(free(&hall), 2);
    }
}
