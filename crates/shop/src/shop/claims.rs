//! Which of a shop's "sold out" responses its sales don't explain. Those tickets are asked for once more after the load.

use parking_lot::Mutex;
use ticketcd_history::web_shop::OfferIndex;

/// What the shop has said about each ticket type.
#[derive(Debug)]
pub struct Claims(Mutex<Vec<Claim>>);

#[derive(Debug)]
struct Claim {
    unconfirmed: i64,
    /// The smallest order that was refused as sold out, and among those the latest.
    refusal: Option<Refusal>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Refusal {
    pub quantity: i64,
    pub buyer: usize,
}

impl Claims {
    pub fn new(totals: impl Iterator<Item = i64>) -> Self {
        Self(Mutex::new(totals.map(|total| Claim { unconfirmed: total, refusal: None }).collect()))
    }

    pub fn note_sale(&self, lines: &[(OfferIndex, i64)]) {
        let mut claims = self.0.lock();
        for (offer, quantity) in lines {
            claims[*offer as usize].unconfirmed -= quantity;
        }
    }

    pub fn note_sold_out(&self, lines: &[(OfferIndex, i64)], buyer: usize) {
        let mut claims = self.0.lock();
        // One ticket type that has run out explains the refusal of the whole order.
        if lines.iter().any(|(offer, quantity)| claims[*offer as usize].unconfirmed < *quantity) {
            return;
        }
        for &(offer, quantity) in lines {
            let refusal = &mut claims[offer as usize].refusal;
            if refusal.is_none_or(|earlier| quantity <= earlier.quantity) {
                *refusal = Some(Refusal { quantity, buyer });
            }
        }
    }

    /// For each ticket type, the refusal that its confirmations don't explain.
    pub fn unexplained(&self) -> Vec<Option<Refusal>> {
        self.0.lock().iter().map(|claim| claim.refusal.filter(|refusal| refusal.quantity <= claim.unconfirmed)).collect()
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
        claims.note_sold_out(&[(0, 2), (1, 1)], 9);
        assert_eq!(claims.unexplained(), [None, None]);
        claims.note_sold_out(&[(0, 1), (1, 1)], 9);
        assert_eq!(claims.unexplained(), [Some(Refusal { quantity: 1, buyer: 9 }); 2]);
    }
}
