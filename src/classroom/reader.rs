//! Keeps the room up to date with the history of a round.

use std::io;

use ticketcd_client::record::Reader;
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::shop::changes::{ShopChange, ShopChanges};

use super::Classroom;
use super::phone::Told;

struct RoomReader {
    classroom: Classroom,
    changes: ShopChanges,
}

impl Classroom {
    pub(crate) fn reader(&self, info: &RunInfo) -> Box<dyn Reader> {
        Box::new(RoomReader { classroom: self.clone(), changes: ShopChanges::new(info) })
    }
}

impl RoomReader {
    fn end_sale_now(&self) {
        self.classroom.change(|room| {
            room.refuse_orders();
            room.end_load();
        });
    }
}

impl Reader for RoomReader {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        match event {
            Event::OrderClosed(closed) => self.classroom.change(|room| {
                let last = room.phones.get_mut(closed.order.buyer as usize).and_then(|phone| phone.taps.last_mut());
                last.into_iter().for_each(|(_, answer)| *answer = told(&closed.outcome));
                room.end_load_if_idle();
            }),
            Event::Phase(began) if began.phase == Phase::LoadOver => self.end_sale_now(),
            _ => {}
        }
        // A seat's key has room for only one owner, but the purchase records keep everybody who has paid for it.
        for (.., change) in self.changes.observe(event) {
            let ShopChange::Purchases { user, added, .. } = change else { continue };
            self.classroom.change(|room| {
                for seat in added.iter().flat_map(|purchase| &purchase.tickets).flat_map(|line| &line.seats) {
                    room.seats.get_mut((*seat as usize).wrapping_sub(1)).into_iter().for_each(|users| users.push(user.to_text()));
                }
            });
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        self.end_sale_now();
        Ok(())
    }
}

fn told(outcome: &OrderOutcome) -> Told {
    match outcome {
        OrderOutcome::Sold { .. } => Told::Sold,
        OrderOutcome::SoldOut | OrderOutcome::Rejected { cause: RejectionCause::SeatTaken, .. } => Told::Taken,
        OrderOutcome::Conflict | OrderOutcome::Rejected { .. } => Told::Failed,
        OrderOutcome::Unknown | OrderOutcome::Accepted => Told::Unknown,
    }
}
