//! Which watch of a stream a message is about: the server's response to its creation gives the id, and nothing else does.
//!
//! A member uses the id that a watch is requested with. etcd's `grpc-proxy` ignores it and numbers the watches of a stream by itself, in
//! responses that may come in another order than the requests. So one watch is requested at a time, as etcd's own client does, until a
//! member is known to be there. Some stores reject a request with an id: they get none, and one request at a time, too.

use std::collections::{HashMap, VecDeque};

use ticketcd_history::watch::{WatchBody, WatchOpened};

/// The watch id of a message for all watches of a stream, and of a refusal.
pub(super) const ALL_WATCHES: i64 = -1;

/// The ids of the watches of one stream.
#[derive(Default)]
pub(super) struct Numbers {
    server: Server,
    /// Watches that are not requested yet.
    waiting: VecDeque<WatchOpened>,
    /// Subscriptions that are requested and not yet confirmed.
    requested: VecDeque<u32>,
    /// Subscriptions by the ids that the server gave them, until it confirms their end.
    given: HashMap<i64, u32>,
    /// The same after that.
    ended: HashMap<i64, u32>,
}

/// The kind of server at the other end of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Server {
    /// It has created no watch yet.
    #[default]
    Unknown,
    /// A member: it uses the ids of the requests, and responds to progress requests.
    Member,
    /// A proxy: it does neither.
    Proxy,
    /// A store that chooses the ids itself, and responds to progress requests.
    Choosing,
}

impl Numbers {
    pub(super) fn new(takes_ids: bool) -> Self {
        Self { server: if takes_ids { Server::Unknown } else { Server::Choosing }, ..Self::default() }
    }

    /// The id to request a subscription with; 0 leaves it to the server.
    pub(super) fn requested_id(&self, subscription: u32) -> i64 {
        if self.server == Server::Choosing { 0 } else { watch_id(subscription) }
    }

    /// Whether a watch is recorded as opened and not requested yet: a progress request would get ahead of it.
    pub(super) fn is_holding_back(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn request(&mut self, opened: WatchOpened) {
        self.waiting.push_back(opened);
    }

    /// The next request that may be sent.
    pub(super) fn next(&mut self) -> Option<WatchOpened> {
        if self.server != Server::Member && !self.requested.is_empty() {
            return None;
        }
        let opened = self.waiting.pop_front()?;
        self.requested.push_back(opened.subscription);
        Some(opened)
    }

    /// A subscription without an id was closed. If it was requested already, its id is in the response.
    pub(super) fn withdraw(&mut self, subscription: u32) {
        self.waiting.retain(|waiting| waiting.subscription != subscription);
    }

    /// The subscription that a message is about; `None` for one that was never requested.
    pub(super) fn addressee(&mut self, id: i64, body: &WatchBody) -> Option<u32> {
        let is_end = matches!(body, WatchBody::Cancelled { .. });
        if let Some(subscription) = self.given.get(&id).copied() {
            if is_end {
                self.ended.extend(self.given.remove_entry(&id));
            }
            return Some(subscription);
        }
        let is_created = matches!(body, WatchBody::Created);
        let as_requested = self.requested.iter().position(|subscription| watch_id(*subscription) == id);
        let as_requested = as_requested.filter(|_| self.server != Server::Choosing);
        // A member that has cancelled a watch over a compaction confirms once more when the client cancels it, too. That is no refusal.
        let is_refused = is_end && (as_requested.is_some() || id == ALL_WATCHES);
        if !is_created && !is_refused {
            return None;
        }
        if is_created && self.server == Server::Unknown {
            self.server = if as_requested.is_some() { Server::Member } else { Server::Proxy };
        }
        // A refusal names no watch; members respond in the order of the requests.
        let subscription = self.requested.remove(as_requested.unwrap_or(0))?;
        if is_created {
            self.given.insert(id, subscription);
        }
        Some(subscription)
    }

    /// The subscription that had this id until a member confirmed its end. A proxy promises no order between the two.
    pub(super) fn ended(&self, id: i64) -> Option<u32> {
        self.ended.get(&id).copied().filter(|_| matches!(self.server, Server::Member | Server::Choosing))
    }

    /// Whether the server responds to progress requests, as far as it is known.
    pub(super) fn responds_to_progress(&self) -> bool {
        self.server != Server::Proxy
    }
}

/// The id that a subscription is requested with. 0 would let etcd choose, and is the first that a proxy gives.
fn watch_id(subscription: u32) -> i64 {
    i64::from(subscription) + 1
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;

    use super::*;

    fn watch(subscription: u32) -> WatchOpened {
        WatchOpened::collector(subscription, MemberIndex(0), 0, 0)
    }

    fn of(subscriptions: &[u32]) -> Numbers {
        let mut numbers = Numbers::default();
        subscriptions.iter().for_each(|subscription| numbers.request(watch(*subscription)));
        numbers
    }

    fn refused() -> WatchBody {
        WatchBody::Cancelled { compact_revision: 0, reason: "no".to_owned() }
    }

    #[test]
    fn a_store_that_chooses_the_ids_is_asked_for_one_watch_at_a_time() {
        let mut numbers = Numbers::new(false);
        [4, 5].into_iter().for_each(|subscription| numbers.request(watch(subscription)));
        assert_eq!(numbers.requested_id(4), 0);
        assert!(numbers.next().is_some() && numbers.next().is_none() && numbers.is_holding_back());
        // By chance it is the id that a member would be asked for.
        assert_eq!(numbers.addressee(6, &WatchBody::Created), Some(4));
        assert!(numbers.next().is_some() && !numbers.is_holding_back());
        assert_eq!(numbers.addressee(6, &refused()), Some(4));
        assert_eq!(numbers.addressee(6, &refused()), None);
        assert_eq!(numbers.addressee(9, &WatchBody::Created), Some(5));
        assert!(numbers.responds_to_progress() && numbers.ended(6) == Some(4));
    }

    #[test]
    fn a_member_uses_the_requested_ids_and_is_asked_for_several_at_once() {
        let mut numbers = of(&[4, 5, 6]);
        assert!(numbers.next().is_some() && numbers.next().is_none(), "the kind of server is not known");
        assert_eq!(numbers.addressee(5, &WatchBody::Created), Some(4));
        assert!(numbers.next().is_some() && numbers.next().is_some() && numbers.next().is_none());
        // The second is refused, and the refusal names no watch.
        assert_eq!(numbers.addressee(ALL_WATCHES, &refused()), Some(5));
        assert_eq!(numbers.addressee(7, &WatchBody::Created), Some(6));
        assert_eq!(numbers.addressee(5, &WatchBody::Progress), Some(4));
        assert!(numbers.responds_to_progress());
    }

    #[test]
    fn an_end_that_is_confirmed_twice_is_no_refusal_of_another_watch() {
        let mut numbers = of(&[4, 5, 6]);
        assert!(numbers.next().is_some());
        assert_eq!(numbers.addressee(5, &WatchBody::Created), Some(4));
        assert!(numbers.next().is_some() && numbers.next().is_some());
        assert_eq!(numbers.addressee(5, &refused()), Some(4), "compacted");
        assert_eq!(numbers.addressee(5, &refused()), None, "and cancelled by its client");
        assert_eq!(numbers.addressee(6, &WatchBody::Created), Some(5));
        assert_eq!(numbers.addressee(7, &WatchBody::Created), Some(6));
    }

    #[test]
    fn a_proxy_gives_ids_of_its_own_and_is_asked_for_one_at_a_time() {
        // The ids of the second and third request are among those that the proxy gives to others.
        let mut numbers = of(&[9, 0, 1]);
        for (id, subscription) in [(0, 9), (1, 0), (2, 1)] {
            assert!(numbers.next().is_some() && numbers.next().is_none());
            assert_eq!(numbers.addressee(id, &WatchBody::Created), Some(subscription));
        }
        assert_eq!(numbers.addressee(2, &WatchBody::Progress), Some(1));
        assert_eq!(numbers.addressee(10, &WatchBody::Progress), None, "nobody was given this id");
        assert!(!numbers.responds_to_progress());
        // The end of a watch is confirmed, and is no refusal of another one.
        numbers.request(watch(11));
        assert!(numbers.next().is_some());
        assert_eq!(numbers.addressee(0, &refused()), Some(9));
        assert_eq!(numbers.addressee(3, &WatchBody::Created), Some(11));
    }

    #[test]
    fn a_watch_that_is_closed_before_it_was_requested_is_not_requested() {
        let mut numbers = of(&[1, 2]);
        assert!(numbers.next().is_some());
        numbers.withdraw(2);
        assert_eq!(numbers.addressee(2, &WatchBody::Created), Some(1));
        assert!(numbers.next().is_none());
    }
}
