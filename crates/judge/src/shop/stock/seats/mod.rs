//! Who owns each seat, by the purchase records. The keys of the seats cannot show that: a key has one value however often it is sold.
//! The ledger checks that the records and the keys name the same seats.

mod claims;
mod double_sale;
mod halls;
mod race;
mod recount;

use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::call::{Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, OrderKey, Revision};
use ticketcd_model::records::Purchase;
use ticketcd_model::{Keyspace, ShopKey};

use self::claims::{Claim, Claims, claimed_keys};
use self::double_sale::DoubleSale;
use self::race::{Race, Racers};
use crate::core::check::SequencedRevision;
use crate::shop::replay::{self, ShopChange};

pub(in crate::shop) struct SeatBook {
    keys: Keyspace,
    run_tag: Box<str>,
    /// By event and ticket type.
    halls: FxHashMap<(Blob, Blob), SeatOwners>,
    claims: Claims,
    race: Race,
    /// The seats in all purchases so far, including those that were cancelled later.
    pub(in crate::shop) sales: u64,
    pub(in crate::shop) first_double_sale: Option<Nanos>,
}

#[derive(Default)]
struct SeatOwners {
    /// The orders that have each sold seat, from the first to the last. More than one is a violation.
    owners: FxHashMap<u32, Vec<Owner>>,
    /// The seats that have had two owners at any time.
    sold_twice: FxHashSet<u32>,
    /// The last double sale of each seat that the log shows after a gap. It counts only if a member holds both orders in the end.
    unproven: FxHashMap<u32, DoubleSale>,
}

#[derive(Clone)]
struct Owner {
    order: Box<str>,
    /// When its revision was delivered.
    at: Nanos,
    revision: Revision,
    claim: Claim,
}

impl SeatBook {
    pub(super) fn new(info: &RunInfo) -> Self {
        let (keys, run_tag) = (Keyspace::new(info.prefix.as_str()), info.run_tag.as_str().into());
        Self {
            keys,
            run_tag,
            halls: FxHashMap::default(),
            claims: Claims::default(),
            race: Race::default(),
            sales: 0,
            first_double_sale: None,
        }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        self.claims.observe(&self.keys, event);
    }

    pub(super) fn call(&mut self, invoke: &Invoke, returned: &Return) {
        self.claims.call(invoke, returned);
        let is_sold = |key: &Blob| {
            let Some(ShopKey::Seat { event, kind, number }) = self.keys.parse(key.as_bytes()) else { return false };
            self.halls.get(&(event.into(), (*kind.name()).into())).is_some_and(|hall| hall.owners.contains_key(&number))
        };
        self.race.call(invoke, returned, claimed_keys(&self.keys, invoke), is_sold);
    }

    /// Returns the seats that this revision sold although they had an owner.
    pub(super) fn revision(&mut self, revision: &SequencedRevision<'_>) -> Vec<DoubleSale> {
        let mut found = Vec::new();
        for change in replay::changes(revision) {
            let ShopChange::Purchases { event, added, .. } = change else { continue };
            added.iter().for_each(|purchase| self.enter(revision, event, purchase, &mut found));
        }
        found
    }

    fn enter(&mut self, revision: &SequencedRevision<'_>, event: &Blob, purchase: &Purchase, found: &mut Vec<DoubleSale>) {
        let id = purchase.id.as_deref().unwrap_or_default();
        let claim = OrderKey::in_run(&self.run_tag, id).map(|order| self.claims.take(order)).unwrap_or_default();
        for line in purchase.tickets.iter().filter(|line| !line.seats.is_empty()) {
            let hall = self.halls.entry((event.clone(), line.kind.as_str().into())).or_default();
            for &seat in &line.seats {
                let owners = hall.owners.entry(seat).or_insert_with(|| Vec::with_capacity(1));
                if let Some(cancelled) = &purchase.cancels {
                    owners.retain(|owner| *owner.order != **cancelled);
                    if owners.is_empty() {
                        hall.owners.remove(&seat);
                    }
                } else if owners.iter().all(|owner| *owner.order != *id) {
                    let second = Owner { order: id.into(), at: revision.at, revision: revision.revision, claim };
                    let key = self.keys.seat(event.to_text(), &line.kind, seat);
                    if let Some(first) = owners.last() {
                        let sale = DoubleSale {
                            event: event.clone(),
                            kind: line.kind.clone(),
                            seat,
                            first: first.clone(),
                            second: second.clone(),
                            overwrote_key: revision.events.iter().any(|written| written.kv.key == key && written.kv.version > 1),
                        };
                        // The gap may have cancelled the earlier order.
                        if revision.after_hole {
                            hall.unproven.insert(seat, sale);
                        } else {
                            found.push(sale);
                            hall.sold_twice.insert(seat);
                            self.first_double_sale.get_or_insert(revision.at);
                        }
                    }
                    owners.push(second);
                    self.sales += 1;
                    self.race.sold(key, revision.at);
                }
            }
        }
    }

    /// How many seats have had two owners.
    pub(in crate::shop) fn sold_twice(&self) -> u64 {
        self.halls.values().map(|hall| hall.sold_twice.len() as u64).sum()
    }

    /// Who tried to buy one of the five seats that were sold last. `None` if fewer were sold.
    pub(in crate::shop) fn race_for_last_five(&self) -> Option<Racers> {
        self.race.racers()
    }
}
