//! One student's phone, and the limits on what it may do. A classroom is not a trusted place.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use rand::RngExt as _;
use serde::Serialize;
use ticketcd_base::printable;
use unicode_normalization::UnicodeNormalization as _;

pub(super) const PHONES_MAX: usize = 1_000;
/// A whole class may share one address behind a router, but one device must not take every place.
pub(super) const PHONES_PER_ADDRESS_MAX: usize = 400;

/// `phone.js` has the same constant.
const NAME_CHARACTERS_MAX: usize = 16;
/// In each round.
pub(super) const SEATS_PER_PHONE_MAX: usize = 3;
const ORDERS_PER_PHONE_MAX: usize = 30;
const REQUESTS_PER_SECOND_MAX: u32 = 20;

/// Why a phone's request had no effect. Students read these sentences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("Type a name of 1 to {NAME_CHARACTERS_MAX} visible characters.")]
    InvalidName,
    #[error("That name is not available. Choose another one.")]
    NameTaken,
    #[error("The room is full.")]
    RoomFull,
    #[error("Please type your name again.")]
    UnknownPhone,
    #[error("That was too fast. Wait a second.")]
    TooFast,
    #[error("No seats are on sale at the moment.")]
    NotOnSale,
    #[error("There is no such seat.")]
    NoSuchSeat,
    #[error("Wait for the answer to your last order.")]
    Busy,
    #[error("You have already ordered that seat.")]
    AlreadyOrdered,
    #[error("You can have at most {SEATS_PER_PHONE_MAX} seats in a round.")]
    TooManySeats,
    #[error("You can place at most {ORDERS_PER_PHONE_MAX} orders in a round.")]
    TooManyOrders,
}

/// What the shop answered to an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Told {
    Waiting,
    Sold,
    Taken,
    /// Nothing was bought, for another reason.
    Failed,
    /// etcd did not respond, so the order may have gone through.
    Unknown,
}

#[derive(Debug)]
pub(super) struct Phone {
    pub(super) name: String,
    pub(super) folded_name: String,
    /// None for a simulated buyer.
    pub(super) address: Option<IpAddr>,
    /// The seats that it has ordered in this round, in order.
    pub(super) taps: Vec<(u32, Told)>,
    /// Whether this phone has received the message that the lesson is over.
    pub(super) has_seen_end: bool,
    /// When the current second of requests began, and how many it has had.
    requests: (Instant, u32),
}

impl Phone {
    pub(super) fn new(name: String, address: Option<IpAddr>) -> Self {
        Self { folded_name: folded(&name), name, address, taps: Vec::new(), has_seen_end: false, requests: (Instant::now(), 0) }
    }

    pub(super) fn count_request(&mut self) -> Result<(), Refusal> {
        if self.requests.0.elapsed() >= Duration::from_secs(1) {
            self.requests = (Instant::now(), 0);
        }
        self.requests.1 = self.requests.1.saturating_add(1);
        if self.requests.1 > REQUESTS_PER_SECOND_MAX { Err(Refusal::TooFast) } else { Ok(()) }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.taps.last().is_some_and(|(_, told)| *told == Told::Waiting)
    }

    pub(super) fn may_order(&self, seat: u32) -> Result<(), Refusal> {
        let held = self.taps.iter().filter(|(_, told)| matches!(told, Told::Sold | Told::Unknown)).map(|(seat, _)| *seat).collect_vec();
        let obstacles = [
            (self.is_waiting(), Refusal::Busy),
            (held.contains(&seat), Refusal::AlreadyOrdered),
            (held.len() >= SEATS_PER_PHONE_MAX, Refusal::TooManySeats),
            (self.taps.len() >= ORDERS_PER_PHONE_MAX, Refusal::TooManyOrders),
        ];
        obstacles.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, refusal)| Err(refusal))
    }
}

/// The name with single spaces, unless it is empty, too long, or could change how other text is shown.
pub(super) fn valid_name(typed: &str) -> Result<String, Refusal> {
    let name = typed.nfc().collect::<String>().split_whitespace().join(" ");
    let is_valid = (1..=NAME_CHARACTERS_MAX).contains(&name.chars().count()) && printable::text(&name) == name && !folded(&name).is_empty();
    if is_valid { Ok(name) } else { Err(Refusal::InvalidName) }
}

/// What is left of a name without case, Unicode form, spaces and the characters that show nothing. Names that agree in this look the same.
fn folded(name: &str) -> String {
    let is_blank = |letter: &char| {
        let is_filler = matches!(letter, ' ' | '\u{34f}' | '\u{115f}' | '\u{1160}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}');
        is_filler
            || matches!(letter, '\u{17b4}'..='\u{17b5}' | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200d}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0000}'..='\u{e0fff}')
    };
    name.nfkd().filter(|letter| !is_blank(letter)).collect::<String>().to_lowercase()
}

/// Random letters and digits that are hard to confuse, five bits each.
pub(crate) fn secret(length: usize) -> String {
    const ALPHABET: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    let mut random = rand::rng();
    (0..length).map(|_| char::from(ALPHABET[random.random_range(0..ALPHABET.len())])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_short_visible_text() {
        assert_eq!(["<b>=1", "青い 狐", " a\n b "].map(valid_name), ["<b>=1", "青い 狐", "a b"].map(|name| Ok(name.to_owned())));
        for wrong in ["", "  ", "\u{1b}[2J", "a\u{202e}b", "a\0", "\u{3164}", "seventeen letters"] {
            assert_eq!(valid_name(wrong), Err(Refusal::InvalidName), "{wrong:?}");
        }
    }

    #[test]
    fn an_order_without_an_answer_counts_as_a_seat() {
        let phone = |taps: &[(u32, Told)]| Phone { taps: taps.to_vec(), ..Phone::new("A".to_owned(), None) };
        assert_eq!(phone(&[(1, Told::Unknown)]).may_order(1), Err(Refusal::AlreadyOrdered));
        assert_eq!(phone(&[(1, Told::Failed)]).may_order(1), Ok(()));
        assert_eq!(phone(&[(1, Told::Sold), (2, Told::Unknown), (3, Told::Sold)]).may_order(4), Err(Refusal::TooManySeats));
        assert_eq!(phone(&[(1, Told::Taken); 30]).may_order(2), Err(Refusal::TooManyOrders));
    }
}
