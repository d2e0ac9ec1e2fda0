//! What a phone and the projector are shown of the room.

use std::time::Duration;

use itertools::Itertools as _;
use serde_json::{Value, json};

use super::phone::{SEATS_PER_PHONE_MAX, Told};
use super::{Classroom, Stage};

/// How long a phone's request waits for news. A phone cannot tell that its connection is dead until this time is over, and a class sells
/// out in seconds. `phone.js` has the same constant.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl Classroom {
    /// Waits until the room has changed since a phone saw this version of it, but not for long.
    pub(crate) async fn changed_since(&self, seen: u64) {
        let mut versions = self.version.subscribe();
        let _ = tokio::time::timeout(WAIT_MAX, versions.wait_for(|version| *version != seen)).await;
    }

    /// Waits until the lesson is over, but not for long. Returns whether it is.
    pub(crate) async fn is_over_soon(&self) -> bool {
        tokio::time::timeout(WAIT_MAX, self.wait_until(|room| room.stage == Stage::Over)).await.is_ok()
    }

    pub(crate) fn view_of_phone(&self, buyer: usize) -> Value {
        // Read first, so that a change in between makes the phone ask again.
        let version = *self.version.borrow();
        let mut room = self.room.lock();
        room.phones[buyer].has_seen_end = room.stage == Stage::Over;
        let phone = &room.phones[buyer];
        let tap = |(seat, told): &(u32, Told)| {
            let users = room.seats.get(*seat as usize - 1).map_or(&[][..], Vec::as_slice);
            let others = users.iter().filter(|user| **user != phone.name).collect_vec();
            // An order without a response stays unknown, as it does in the report, even once etcd is seen to hold it.
            json!({ "seat": seat, "told": told, "is_held": users.contains(&phone.name), "others": others })
        };
        json!({
            "version": version,
            "name": phone.name,
            "stage": room.stage,
            "round": room.round,
            "owners": room.seats.iter().map(Vec::len).collect_vec(),
            "taps": phone.taps.iter().map(tap).collect_vec(),
            "seats_max": SEATS_PER_PHONE_MAX,
        })
    }

    pub(crate) fn view_of_projector(&self) -> Value {
        let room = self.room.lock();
        let taps = room.phones.iter().flat_map(|phone| &phone.taps);
        json!({
            "stage": room.stage,
            "round": room.round,
            "next": room.next,
            "remark": room.remark,
            "explanation": room.explanation,
            "students": room.by_key.len(),
            "seats": room.seats,
            "refusals": taps.filter(|(_, told)| *told == Told::Taken).counts_by(|(seat, _)| seat),
        })
    }
}
