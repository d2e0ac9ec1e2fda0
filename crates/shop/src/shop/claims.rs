//! Tracks the "sold out" responses that the shop's sales don't explain. After the load, ticketcd orders those tickets again.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use ticketcd_history::web_shop::OfferIndex;

/// What the shop has said about its ticket types.
#[derive(Debug)]
pub struct Claims(Mutex<State>);

#[derive(Debug)]
struct State {
    /// For each ticket type, the tickets that were not confirmed to anybody, and how many of them unsettled orders asked for.
    unconfirmed: Vec<i64>,
    unsettled: Vec<i64>,
    /// Maps the lines of each order that got a "sold out" response to the last buyer who got that response.
    refused: BTreeMap<Vec<(OfferIndex, i64)>, usize>,
}

impl State {
    /// One ticket type that has run out explains the refusal of the whole order.
    fn explains(&self, lines: &[(OfferIndex, i64)]) -> bool {
        lines.iter().any(|(offer, quantity)| self.unconfirmed[*offer as usize] < *quantity)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Refusal {
    pub quantity: i64,
    pub buyer: usize,
}

impl Claims {
    pub fn new(totals: impl Iterator<Item = i64>) -> Self {
        let unconfirmed: Vec<i64> = totals.collect();
        Self(Mutex::new(State { unsettled: vec![0; unconfirmed.len()], unconfirmed, refused: BTreeMap::new() }))
    }

    pub fn note_sale(&self, lines: &[(OfferIndex, i64)]) {
        let mut state = self.0.lock();
        for (offer, quantity) in lines {
            state.unconfirmed[*offer as usize] -= quantity;
        }
    }

    /// Notes an order that may or may not have been sold.
    pub fn note_unsettled(&self, lines: &[(OfferIndex, i64)]) {
        let mut state = self.0.lock();
        for (offer, quantity) in lines {
            state.unsettled[*offer as usize] += quantity;
        }
    }

    pub fn note_sold_out(&self, lines: &[(OfferIndex, i64)], buyer: usize) {
        let mut state = self.0.lock();
        if !state.explains(lines) {
            state.refused.insert(lines.to_vec(), buyer);
        }
    }

    /// For each ticket type, the smallest refusal that the confirmations don't explain. A refusal often overtakes the confirmation that
    /// explains it, so this is known only at the end.
    pub fn unexplained(&self) -> Vec<Option<Refusal>> {
        let state = self.0.lock();
        let mut smallest: Vec<Option<Refusal>> = vec![None; state.unconfirmed.len()];
        for (lines, &buyer) in state.refused.iter().filter(|(lines, _)| !state.explains(lines)) {
            for &(offer, quantity) in lines {
                let refusal = &mut smallest[offer as usize];
                if refusal.is_none_or(|other| quantity < other.quantity) {
                    *refusal = Some(Refusal { quantity, buyer });
                }
            }
        }
        smallest
    }

    /// The tickets of a type that are left even if every unsettled order was sold.
    pub fn left_at_least(&self, offer: OfferIndex) -> i64 {
        let state = self.0.lock();
        state.unconfirmed[offer as usize] - state.unsettled[offer as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_that_the_confirmations_do_not_explain_is_tried_again() {
        let claims = Claims::new([3, 3].into_iter());
        claims.note_sold_out(&[(0, 2)], 7);
        claims.note_sold_out(&[(0, 3)], 8);
        assert_eq!(claims.unexplained(), [Some(Refusal { quantity: 2, buyer: 7 }), None]);
        claims.note_sale(&[(0, 2)]);
        claims.note_sold_out(&[(0, 1), (1, 1)], 9);
        assert_eq!(claims.unexplained(), [Some(Refusal { quantity: 1, buyer: 9 }); 2]);
        claims.note_sale(&[(0, 1)]);
        assert_eq!(claims.unexplained(), [None, None], "a late confirmation explains the whole order");
    }
}
