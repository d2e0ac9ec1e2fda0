//! The room in which a class buys seats: who has joined, what each phone has asked for, and who holds each seat.
//!
//! A tap becomes a [`Wish`] for the run's box office. Everything that is shown afterwards comes from the run's history, so the phones and
//! the projector cannot disagree with the verdict or the export.

mod phone;
mod reader;
mod simulated;
mod view;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;
use ticketcd_load::Wish;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use self::phone::{PHONES_MAX, PHONES_PER_ADDRESS_MAX, Phone, Told, valid_name};
pub(crate) use self::phone::{Refusal, secret};

/// The largest hall that a phone and a projector can show.
pub const SEATS_MAX: u32 = 96;

/// The most buyers that a round can have.
pub const BUYERS_MAX: usize = PHONES_MAX + simulated::BUYERS;

/// The characters in the key of a phone.
const KEY_LENGTH: usize = 32;

/// How long the phones get to learn that the lesson is over. Those that are asleep never ask.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(3);
const FAREWELL_INTERVAL: Duration = Duration::from_millis(50);

/// The room of one lesson. Cloning shares it.
#[derive(Clone, Debug)]
pub struct Classroom {
    room: Arc<Mutex<Room>>,
    /// Counts the changes that a phone can see.
    version: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Room {
    stage: Stage,
    /// The round whose seats are shown.
    round: Option<Round>,
    /// The round that the teacher may start.
    next: Option<Round>,
    /// Why the shown round did not make its point, if it didn't.
    remark: String,
    /// What the class is to learn from all the rounds. Empty until the last one is over.
    explanation: String,
    /// The users whom etcd's purchase records give each seat to.
    seats: Vec<Vec<String>>,
    /// By the number of their buyer.
    phones: Vec<Phone>,
    by_key: HashMap<String, usize>,
    sale: Option<OpenRound>,
    /// The sale that takes no more orders, until those that it has taken are answered.
    closing: Option<OpenRound>,
}

impl Room {
    /// Returns false if no sale was taking orders.
    fn refuse_orders(&mut self) -> bool {
        let Some(sale) = self.sale.take() else { return false };
        self.closing = Some(sale);
        self.stage = Stage::Checking;
        true
    }

    fn end_load(&mut self) {
        if let Some(sale) = self.closing.take() {
            sale.ended.cancel();
        }
    }

    /// An order that is answered after the end of the load is not evidence, and a short round may have no other orders.
    fn end_load_if_idle(&mut self) {
        if !self.phones.iter().any(Phone::is_waiting) {
            self.end_load();
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    /// Before or between the rounds.
    #[default]
    Waiting,
    /// The cluster is starting.
    Starting,
    Open,
    /// No more orders are taken, and the run is on the way to its verdict.
    Checking,
    Over,
}

#[derive(Clone, Debug, Serialize)]
struct Round {
    number: usize,
    introduction: String,
}

#[derive(Debug)]
struct OpenRound {
    wishes: mpsc::Sender<Wish>,
    ended: CancellationToken,
}

impl Classroom {
    pub fn new(seats: u32) -> Self {
        let room = Room { seats: vec![Vec::new(); seats as usize], ..Room::default() };
        Self { room: Arc::new(Mutex::new(room)), version: watch::Sender::new(1) }
    }

    /// Changes the room, and wakes whoever waits for that.
    fn change<T>(&self, change: impl FnOnce(&mut Room) -> T) -> T {
        let outcome = change(&mut self.room.lock());
        self.version.send_modify(|version| *version += 1);
        outcome
    }

    async fn wait_until(&self, holds: impl Fn(&Room) -> bool) {
        let mut changes = self.version.subscribe();
        // The sender lives as long as `self`, so waiting cannot fail.
        while !holds(&self.room.lock()) && changes.changed().await.is_ok() {}
    }

    /// Offers the teacher a round. The seats of the previous one stay on display until it starts.
    pub fn announce(&self, number: usize, introduction: &str) {
        self.change(|room| (room.stage, room.next) = (Stage::Waiting, Some(Round { number, introduction: introduction.to_owned() })));
    }

    /// Starts the announced round with an empty hall. Returns false if none is announced.
    pub fn start(&self) -> bool {
        self.change(|room| {
            let Some(next) = room.next.take() else { return false };
            (room.stage, room.round) = (Stage::Starting, Some(next));
            room.remark.clear();
            room.seats.iter_mut().for_each(Vec::clear);
            room.phones.iter_mut().for_each(|phone| phone.taps.clear());
            true
        })
    }

    /// Tells the class why the round did not make its point.
    pub fn remark(&self, sentence: &str) {
        sentence.clone_into(&mut self.room.lock().remark);
    }

    /// Shows the lesson's explanation beside the last round.
    pub(crate) fn explain(&self, explanation: &str) {
        explanation.clone_into(&mut self.room.lock().explanation);
    }

    pub async fn started(&self) {
        self.wait_until(|room| room.next.is_none()).await;
    }

    /// Begins to take orders, and lets simulated buyers join a room in which nobody could collide. Returns the wishes, and a token that is
    /// cancelled when the round is to end early.
    pub(crate) fn open_sale(&self, seed: u64) -> (mpsc::Receiver<Wish>, CancellationToken) {
        // Each buyer has at most one order in flight, so the queue is never full.
        let ((wishes, received), ended) = (mpsc::channel(BUYERS_MAX), CancellationToken::new());
        self.change(|room| (room.stage, room.sale) = (Stage::Open, Some(OpenRound { wishes, ended: ended.clone() })));
        if self.students() < 2 {
            simulated::rush(self, seed);
        }
        (received, ended)
    }

    /// Ends the current round's sale as soon as its orders are answered, and takes no more. Returns false if there is none.
    pub(crate) fn end_sale(&self) -> bool {
        self.change(|room| {
            let was_open = room.refuse_orders();
            room.end_load_if_idle();
            was_open
        })
    }

    /// Tells the phones what became of the orders that have no answer. If the run `is_audited`, the seats show all that etcd has sold.
    pub fn settle(&self, is_audited: bool) {
        self.change(|Room { phones, seats, .. }| {
            for Phone { name, taps, .. } in phones {
                for (seat, told) in taps.iter_mut().filter(|(_, told)| matches!(told, Told::Waiting | Told::Unknown)) {
                    let is_held = seats.get(*seat as usize - 1).is_some_and(|users| users.contains(name));
                    *told = if is_audited && !is_held { Told::Failed } else { Told::Unknown };
                }
            }
        });
    }

    /// Ends the lesson, and waits until the phones know that. They would otherwise take the server's end for a lost connection.
    pub async fn finish(&self) {
        self.change(|room| {
            room.stage = Stage::Over;
            room.next = None;
        });
        let since = Instant::now();
        let is_known_to_all = || self.room.lock().phones.iter().all(|phone| phone.has_seen_end || phone.address.is_none());
        while !is_known_to_all() && since.elapsed() < FAREWELL_TIMEOUT {
            tokio::time::sleep(FAREWELL_INTERVAL).await;
        }
    }

    /// How many buyers have paid for a seat in the shown round.
    pub(crate) fn buyers_of(&self, seat: u32) -> usize {
        self.room.lock().seats.get((seat as usize).wrapping_sub(1)).map_or(0, Vec::len)
    }

    /// How many phones have joined.
    pub fn students(&self) -> usize {
        self.room.lock().by_key.len()
    }

    /// Lets a phone in, and returns the key with which it acts from now on.
    pub(crate) fn join(&self, name: &str, address: IpAddr) -> Result<String, Refusal> {
        self.join_with_key(secret(KEY_LENGTH), name, address)
    }

    /// The same with a key that the phone has chosen. If the response is lost, the phone can ask again without finding its name taken.
    pub(crate) fn join_with_key(&self, key: String, name: &str, address: IpAddr) -> Result<String, Refusal> {
        if key.len() != KEY_LENGTH || !key.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(Refusal::UnknownPhone);
        }
        let (name, mut room) = (valid_name(name)?, self.room.lock());
        if room.by_key.contains_key(&key) {
            return Ok(key);
        }
        let at_address = || room.phones.iter().filter(|phone| phone.address == Some(address)).count();
        if room.by_key.len() >= PHONES_MAX || at_address() >= PHONES_PER_ADDRESS_MAX {
            return Err(Refusal::RoomFull);
        }
        // The name is the order's user, and two phones of one user would overwrite each other's purchases in the first round.
        let phone = Phone::new(name, Some(address));
        let is_reserved = phone.folded_name == "nobody" || simulated::is_reserved(&phone.folded_name);
        if is_reserved || room.phones.iter().any(|other| other.folded_name == phone.folded_name) {
            return Err(Refusal::NameTaken);
        }
        let buyer = room.phones.len();
        room.by_key.insert(key.clone(), buyer);
        room.phones.push(phone);
        Ok(key)
    }

    /// Counts a request of the phone with this key, and returns the number of its buyer.
    pub(crate) fn admit(&self, key: &str) -> Result<usize, Refusal> {
        let mut room = self.room.lock();
        let buyer = *room.by_key.get(key).ok_or(Refusal::UnknownPhone)?;
        room.phones[buyer].count_request().map(|()| buyer)
    }

    /// Orders a seat for a buyer. Its outcome appears in the buyer's view.
    pub(crate) fn tap(&self, buyer: usize, seat: u32) -> Result<(), Refusal> {
        let mut room = self.room.lock();
        let Room { sale, phones, seats, .. } = &mut *room;
        let (sale, phone) = (sale.as_ref().ok_or(Refusal::NotOnSale)?, &mut phones[buyer]);
        if !(1..=seats.len()).contains(&(seat as usize)) {
            return Err(Refusal::NoSuchSeat);
        }
        phone.may_order(seat)?;
        sale.wishes.try_send(Wish { buyer: buyer as u32, user: phone.name.clone(), seat }).map_err(|_| Refusal::NotOnSale)?;
        phone.taps.push((seat, Told::Waiting));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn address(number: u8) -> IpAddr {
        Ipv4Addr::new(127, 0, 0, number).into()
    }

    #[test]
    fn one_device_cannot_fill_the_room_and_the_room_has_a_limit() {
        let classroom = Classroom::new(4);
        let joined = |device: u8| (0..500).filter(|number| classroom.join(&format!("{device}-{number}"), address(device)).is_ok()).count();
        assert_eq!([1, 2, 3, 4].map(joined), [400, 400, 200, 0]);
    }

    #[test]
    fn a_name_is_given_once() {
        let classroom = Classroom::new(4);
        assert!(classroom.join(" Blue  Fox ", address(1)).is_ok());
        assert!(classroom.join("Zo\u{eb}", address(1)).is_ok());
        for taken in ["blue fox", "Blue Fox\u{fe0f}", "Zoe\u{308}", "\u{ff22}lue Fox", "Robot 1", "Nobody"] {
            assert_eq!(classroom.join(taken, address(2)), Err(Refusal::NameTaken), "{taken}");
        }
    }

    #[test]
    fn a_phone_that_asks_twice_joins_once() {
        let classroom = Classroom::new(4);
        let join = |key: &str| classroom.join_with_key(key.to_owned(), "Ann", address(1));
        let [key, other] = ["a", "b"].map(|letter| letter.repeat(KEY_LENGTH));
        assert_eq!(
            [join(&key), join(&key), join(&other), join("a")],
            [Ok(key.clone()), Ok(key.clone()), Err(Refusal::NameTaken), Err(Refusal::UnknownPhone)]
        );
        assert_eq!((classroom.students(), classroom.admit(&key)), (1, Ok(0)));
    }

    #[test]
    fn an_order_without_a_response_is_never_told_as_sold() {
        let classroom = Classroom::new(4);
        classroom.join("Ann", address(1)).unwrap();
        classroom.change(|room| (room.phones[0].taps, room.seats[0]) = (vec![(1, Told::Unknown)], vec!["Ann".to_owned()]));
        assert_eq!(
            classroom.view_of_phone(0)["taps"][0],
            serde_json::json!({ "seat": 1, "told": "unknown", "is_held": true, "others": [] })
        );
    }

    #[test]
    fn a_tap_is_a_wish_only_during_a_sale_and_one_at_a_time() {
        let classroom = Classroom::new(4);
        let [_, buyer] = ["A", "B"].map(|name| classroom.admit(&classroom.join(name, address(1)).unwrap()).unwrap());
        assert_eq!(classroom.tap(buyer, 1), Err(Refusal::NotOnSale));
        let (mut wishes, ended) = classroom.open_sale(1);
        assert_eq!(
            [0, 5, 4, 3].map(|seat| classroom.tap(buyer, seat)),
            [Err(Refusal::NoSuchSeat), Err(Refusal::NoSuchSeat), Ok(()), Err(Refusal::Busy)]
        );
        let wish = wishes.try_recv().unwrap();
        assert_eq!((wish.buyer, wish.user.as_str(), wish.seat), (1, "B", 4));
        assert!(wishes.is_empty() && classroom.end_sale() && !classroom.end_sale());
        assert_eq!(classroom.tap(0, 1), Err(Refusal::NotOnSale));
        assert!(!ended.is_cancelled(), "an order still waits for its answer");
        classroom.change(|room| {
            room.phones[buyer].taps[0].1 = Told::Sold;
            room.end_load_if_idle();
        });
        assert!(ended.is_cancelled());
    }

    #[test]
    fn after_the_audit_a_phone_knows_whose_seat_it_is() {
        let told_after = |is_audited| {
            let classroom = Classroom::new(4);
            classroom.join("Ann", address(1)).unwrap();
            classroom.change(|room| {
                room.phones[0].taps = vec![(1, Told::Unknown), (2, Told::Unknown), (3, Told::Waiting)];
                room.seats[0] = vec!["Ann".to_owned()];
            });
            classroom.settle(is_audited);
            classroom.change(|room| room.phones[0].taps.iter().map(|(_, told)| *told).collect::<Vec<_>>())
        };
        assert_eq!(told_after(true), [Told::Unknown, Told::Failed, Told::Failed]);
        assert_eq!(told_after(false), [Told::Unknown; 3]);
    }
}
