//! The writes of one process that no member's size includes yet, and whether another write may follow them.

use std::collections::VecDeque;

use ticketcd_history::{MemberIndex, Revision};

use super::cost::Cost;
use super::terms::{Limit, Terms, WINDOW_BYTES_MIN};

/// Why a write may not be sent now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Denial {
    /// Too much is unconfirmed. A commit will change that.
    Unconfirmed,
    /// Too many writes through this member have got no response. Writes through the others may go on.
    SilentMember,
    /// The database is too near its quota.
    NearQuota,
}

/// A write that has been charged, and is in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Charge {
    member: MemberIndex,
    bytes: u64,
    /// How many bytes had been lost before it was sent, through its member and through all members.
    lost_through_member: u64,
    lost: u64,
}

/// How a write ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fate {
    /// etcd applied it, and had this revision afterwards. It added at most these bytes, which are none after a failed compare.
    Applied { revision: Revision, bytes: u64 },
    /// It was certainly not applied.
    Refused,
    /// It got no response. etcd may have applied it, or may still do so.
    Lost,
}

/// Bytes by the revision that a size has to include before they are dropped.
#[derive(Debug, Default)]
struct Pending {
    entries: VecDeque<(Revision, u64)>,
    bytes: u64,
}

impl Pending {
    fn add(&mut self, revision: Revision, bytes: u64) {
        match self.entries.back_mut() {
            // Responses arrive slightly out of order. Waiting for the later revision is safe.
            Some((last, sum)) if *last >= revision => *sum = sum.saturating_add(bytes),
            _ => self.entries.push_back((revision, bytes)),
        }
        self.bytes = self.bytes.saturating_add(bytes);
    }

    fn drop_through(&mut self, revision: Revision) {
        while let Some((_, bytes)) = self.entries.pop_front_if(|(first, _)| *first <= revision) {
            self.bytes = self.bytes.saturating_sub(bytes);
        }
    }
}

/// The bytes of writes without a response. Both figures are totals since the start.
#[derive(Clone, Copy, Debug, Default)]
struct Losses {
    lost: u64,
    /// The part that was lost before a write was sent that etcd has applied since.
    overtaken: u64,
}

impl Losses {
    fn open(self) -> u64 {
        self.lost - self.overtaken
    }

    /// A write that was sent after `lost` bytes had been lost was applied. Returns the bytes that it is the first to overtake.
    fn overtake(&mut self, lost: u64) -> u64 {
        let bytes = lost.saturating_sub(self.overtaken);
        self.overtaken += bytes;
        bytes
    }
}

/// The writes that were sent to one member.
#[derive(Clone, Copy, Debug, Default)]
struct Route {
    in_flight: u64,
    losses: Losses,
}

#[derive(Debug)]
pub(super) struct Balance {
    terms: Terms,
    in_flight: u64,
    /// What operations that have been admitted are expected to write.
    reserved: u64,
    /// Applied writes that count against the window, and those that count against the room.
    uncommitted: Pending,
    unseen: Pending,
    /// A lost write leaves the window when any later write is committed. A paused member may still hold it then, so it counts against
    /// the room until a later write through the same member is committed.
    losses: Losses,
    routes: Vec<Route>,
}

impl Balance {
    pub(super) fn new(terms: Terms) -> Self {
        Self {
            terms,
            in_flight: 0,
            reserved: 0,
            uncommitted: Pending::default(),
            unseen: Pending::default(),
            losses: Losses::default(),
            routes: Vec::new(),
        }
    }

    pub(super) fn terms(&self) -> Terms {
        self.terms
    }

    pub(super) fn set_terms(&mut self, terms: Terms) {
        self.terms = terms;
        self.drop_confirmed();
    }

    /// The terms for one of several other processes, which write in place of this one.
    pub(super) fn terms_for(&self, processes: usize) -> Terms {
        let mut terms = self.terms;
        terms.writes.room = terms.writes.room.saturating_sub(self.unseen_bytes());
        terms.deletions.room = terms.deletions.room.saturating_sub(self.unseen_bytes());
        terms.shared_by(processes)
    }

    /// Admits an operation that is expected to write this much. Operations get only three quarters of the window, so that one that
    /// writes more than expected seldom has to wait halfway, where the wait would count as latency.
    pub(super) fn reserve(&mut self, expected_bytes: u64) -> Result<(), Denial> {
        let limit = self.terms.writes;
        let cost = Cost { bytes: expected_bytes, ..Cost::default() };
        self.check_room(limit, cost, self.reserved)?;
        check_window(limit.window - limit.window / 4, self.unconfirmed_bytes().saturating_add(self.reserved), expected_bytes)?;
        self.hold(expected_bytes);
        Ok(())
    }

    /// Reserves bytes whatever the terms, so that no new operation takes them from a write that is waiting.
    pub(super) fn hold(&mut self, bytes: u64) {
        self.reserved += bytes;
    }

    pub(super) fn release(&mut self, reserved_bytes: u64) {
        self.reserved -= reserved_bytes;
    }

    /// Charges a write that is about to be sent to a member, if it may be sent.
    pub(super) fn charge(&mut self, member: MemberIndex, cost: Cost) -> Result<Charge, Denial> {
        let mut allowed = self.check(self.terms.writes, member, cost);
        let is_recovery = !cost.stores && self.terms.is_full();
        if (cost.fits_free_pages() || is_recovery)
            && let Err(denial) = allowed
        {
            allowed = self.check(self.terms.deletions, member, cost).map_err(|other| other.min(denial));
        }
        allowed.map(|()| self.begin(member, cost.bytes))
    }

    /// Notes a write that is about to be sent, whatever the terms.
    pub(super) fn begin(&mut self, member: MemberIndex, bytes: u64) -> Charge {
        if self.routes.len() <= member.index() {
            self.routes.resize(member.index() + 1, Route::default());
        }
        let route = &mut self.routes[member.index()];
        route.in_flight += bytes;
        self.in_flight += bytes;
        Charge { member, bytes, lost_through_member: route.losses.lost, lost: self.losses.lost }
    }

    pub(super) fn settle(&mut self, charge: Charge, fate: Fate) {
        let route = &mut self.routes[charge.member.index()];
        route.in_flight -= charge.bytes;
        self.in_flight -= charge.bytes;
        match fate {
            Fate::Refused => {}
            Fate::Lost => {
                route.losses.lost += charge.bytes;
                self.losses.lost += charge.bytes;
            }
            Fate::Applied { revision, bytes } => {
                let resolved = route.losses.overtake(charge.lost_through_member);
                self.unseen.add(revision, bytes.saturating_add(resolved));
                // The lost writes may never have been applied, and then no commit follows. Counting half of them leaves enough of the
                // window for writes that cause one.
                let overtaken = self.losses.overtake(charge.lost);
                self.uncommitted.add(revision, bytes.saturating_add(overtaken / 2));
                self.drop_confirmed();
            }
        }
    }

    /// Whether lost writes take up so much that the next write through this member may never be allowed. An empty write has to
    /// overtake them then.
    pub(super) fn needs_overtaking(&self, member: MemberIndex) -> bool {
        let notable = self.terms.writes.and(self.terms.deletions).window / 8;
        self.losses.open() > notable || self.route(member).losses.open() > notable
    }

    /// Whether more than half of the window is in use, so that it pays to notice the next commit quickly.
    pub(super) fn is_tight(&self) -> bool {
        self.unconfirmed_bytes().saturating_add(self.reserved) > self.terms.writes.window / 2
    }

    fn check(&self, limit: Limit, member: MemberIndex, cost: Cost) -> Result<(), Denial> {
        self.check_room(limit, cost, 0)?;
        // Otherwise a paused member could collect one window after another, and apply them all when it resumes.
        let route = self.route(member);
        if route.losses.open() > 0 && route.losses.open() + route.in_flight > limit.window / 2 {
            return Err(Denial::SilentMember);
        }
        check_window(limit.window, self.unconfirmed_bytes(), cost.bytes)
    }

    fn check_room(&self, limit: Limit, cost: Cost, reserved: u64) -> Result<(), Denial> {
        if self.unseen_bytes().saturating_add(reserved).saturating_add(cost.room_needed(limit.window)) <= limit.room {
            return Ok(());
        }
        // Costs are upper bounds, so the next commit may show that there is more room.
        let expects_commit = self.unconfirmed_bytes().saturating_add(reserved) > WINDOW_BYTES_MIN / 2;
        Err(if expects_commit { Denial::Unconfirmed } else { Denial::NearQuota })
    }

    fn route(&self, member: MemberIndex) -> Route {
        self.routes.get(member.index()).copied().unwrap_or_default()
    }

    fn unconfirmed_bytes(&self) -> u64 {
        self.uncommitted.bytes.saturating_add(self.in_flight + self.losses.open())
    }

    fn unseen_bytes(&self) -> u64 {
        let lost: u64 = self.routes.iter().map(|route| route.losses.open()).sum();
        self.unseen.bytes.saturating_add(self.in_flight + lost)
    }

    fn drop_confirmed(&mut self) {
        self.uncommitted.drop_through(self.terms.committed);
        self.unseen.drop_through(self.terms.included);
    }
}

/// A write that is too large for the window goes alone. It may join a few small ones, because their commit might never show.
fn check_window(window: u64, unconfirmed: u64, bytes: u64) -> Result<(), Denial> {
    if unconfirmed.saturating_add(bytes) <= window || unconfirmed <= bytes / 2 { Ok(()) } else { Err(Denial::Unconfirmed) }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::{Delete, Request};

    use super::*;

    const KB: u64 = 1_000;
    const M1: MemberIndex = MemberIndex(0);
    const M2: MemberIndex = MemberIndex(1);
    const WRITE: Cost = Cost { bytes: 100 * KB, value_bytes: 0, stores: true };

    /// Terms with a window of ten writes.
    fn terms(room: u64, included: Revision, committed: Revision) -> Terms {
        let limit = Limit { room, window: 1_000 * KB };
        Terms { writes: limit, deletions: limit, committed, included }
    }

    /// Sends writes to a member until one is denied, and returns how many were sent.
    fn send_all(balance: &mut Balance, member: MemberIndex, fate: Fate) -> usize {
        let charges: Vec<Charge> = (0..1_000).map_while(|_| balance.charge(member, WRITE).ok()).collect();
        charges.iter().for_each(|charge| balance.settle(*charge, fate));
        charges.len()
    }

    fn applied(revision: Revision) -> Fate {
        Fate::Applied { revision, bytes: WRITE.bytes }
    }

    fn overtake(balance: &mut Balance, member: MemberIndex, revision: Revision) {
        let empty = balance.begin(member, 0);
        balance.settle(empty, Fate::Applied { revision, bytes: 0 });
    }

    #[test]
    fn room_is_not_handed_out_again_before_a_size_includes_it() {
        let mut balance = Balance::new(terms(1_500 * KB, 1, 1));
        assert_eq!(send_all(&mut balance, M1, applied(11)), 10);
        assert_eq!(send_all(&mut balance, M1, applied(21)), 0);
        balance.set_terms(terms(1_500 * KB, 1, 11));
        assert_eq!(send_all(&mut balance, M1, applied(21)), 5, "the first ten may have missed the commit");
        assert_eq!(balance.charge(M1, WRITE).unwrap_err(), Denial::Unconfirmed);
        balance.set_terms(terms(50 * KB, 21, 21));
        assert_eq!(balance.charge(M1, WRITE).unwrap_err(), Denial::NearQuota);
    }

    #[test]
    fn a_write_that_added_nothing_is_refunded_at_once() {
        let mut balance = Balance::new(terms(1_500 * KB, 1, 1));
        assert_eq!(send_all(&mut balance, M1, Fate::Refused), 10);
        assert_eq!(send_all(&mut balance, M1, Fate::Applied { revision: 9, bytes: 0 }), 10);
        assert_eq!(send_all(&mut balance, M1, applied(19)), 10);
    }

    #[test]
    fn a_lost_write_keeps_its_room_until_its_member_has_applied_a_later_one() {
        let mut balance = Balance::new(terms(1_500 * KB, 1, 1));
        assert_eq!(send_all(&mut balance, M1, Fate::Lost), 10);
        assert_eq!(send_all(&mut balance, M2, Fate::Refused), 0);
        assert!(balance.needs_overtaking(M2));

        overtake(&mut balance, M2, 1);
        assert_eq!([M1, M2].map(|member| send_all(&mut balance, member, Fate::Refused)), [0, 5]);
        assert_eq!([M1, M2].map(|member| balance.needs_overtaking(member)), [true, false]);

        // The revision has not moved, so the lost writes were never applied.
        overtake(&mut balance, M1, 1);
        assert_eq!(send_all(&mut balance, M1, Fate::Refused), 10);
    }

    #[test]
    fn a_write_that_is_larger_than_the_window_goes_alone_and_needs_a_wider_margin() {
        let large = Cost { bytes: 2_000 * KB, ..WRITE };
        let mut balance = Balance::new(terms(15_999 * KB, 1, 1));
        assert_eq!(balance.charge(M1, large).unwrap_err(), Denial::NearQuota);
        balance.set_terms(terms(100_000 * KB, 1, 1));
        balance.charge(M1, large).unwrap();
        assert_eq!([large, WRITE].map(|cost| balance.charge(M1, cost).unwrap_err()), [Denial::Unconfirmed; 2]);
    }

    #[test]
    fn only_the_tombstones_of_short_keys_may_count_on_free_pages() {
        let terms = terms(1_000 * KB, 1, 1);
        let mut balance = Balance::new(Terms { writes: Limit { room: 0, ..terms.writes }, ..terms });
        let mut may_delete = |key_bytes| {
            let request = Request::Delete(Delete { key: vec![b'k'; key_bytes].into(), ..Delete::default() });
            balance.charge(M1, Cost::of(&request).unwrap()).is_ok()
        };
        assert!(may_delete(1_000) && !may_delete(6_000));
    }

    #[test]
    fn operations_leave_a_quarter_of_the_window_to_writes() {
        let mut balance = Balance::new(terms(100_000 * KB, 1, 1));
        assert_eq!((0..20).filter(|_| balance.reserve(WRITE.bytes).is_ok()).count(), 7);
        assert_eq!(send_all(&mut balance, M1, applied(11)), 10);
    }
}
