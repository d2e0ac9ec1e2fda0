//! Buyers who stand in for a class, so that the lesson also works in an empty room. They tap seats just as phones do.

use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use ticketcd_base::settings::streams::stream;
use tokio::task::JoinSet;

use super::phone::{Phone, SEATS_PER_PHONE_MAX};
use super::{Classroom, Room};
use crate::tasks::spawn;

pub(super) const BUYERS: usize = 8;
/// Each buyer wants one of this many best seats. There are more buyers than that, so two of them must collide.
const BEST_SEATS: usize = 5;
/// Long enough for a teacher to kill the leader during the rush.
const THINK_TIME: Duration = Duration::from_secs(2);

const NAME: &str = "Robot";

pub(super) fn is_reserved(folded_name: &str) -> bool {
    (1..=BUYERS).any(|number| folded_name == format!("{}{number}", NAME.to_lowercase()))
}

/// Starts the buyers. If no student has joined by the time they are done, they end the round.
pub(super) fn rush(classroom: &Classroom, seed: u64) {
    let (buyers, ended) = classroom.change(|room| {
        if room.phones.iter().all(|phone| phone.address.is_some()) {
            room.phones.extend((1..=BUYERS).map(|number| Phone::new(format!("{NAME} {number}"), None)));
        }
        let buyers: Vec<usize> = (0..room.phones.len()).filter(|buyer| room.phones[*buyer].address.is_none()).collect();
        (buyers, room.sale.as_ref().map(|sale| sale.ended.clone()).unwrap_or_default())
    });
    let classroom = classroom.clone();
    spawn(async move {
        let shoppers = (0..).zip(buyers).map(|(number, buyer)| buy(classroom.clone(), buyer, stream(seed, "taps", number)));
        let are_done = ended.run_until_cancelled(shoppers.collect::<JoinSet<()>>().join_all()).await.is_some();
        if are_done && classroom.students() == 0 {
            classroom.end_sale();
        }
    });
}

async fn buy(classroom: Classroom, buyer: usize, mut random: impl rand::Rng) {
    let best_free =
        |room: &Room| (1..).zip(&room.seats).filter(|(_, users)| users.is_empty()).map(|(seat, _)| seat).take(BEST_SEATS).collect();
    for turn in 0..SEATS_PER_PHONE_MAX {
        let free: Vec<u32> = best_free(&classroom.room.lock());
        // All of them look at the hall first and tap later, as people do. The first taps come together.
        tokio::time::sleep(THINK_TIME.mul_f64(if turn == 0 { 0.25 } else { random.random_range(0.8..1.2) })).await;
        if free.choose(&mut random).is_none_or(|seat| classroom.tap(buyer, *seat).is_err()) {
            return;
        }
        classroom.wait_until(|room| !room.phones[buyer].is_waiting()).await;
    }
}
