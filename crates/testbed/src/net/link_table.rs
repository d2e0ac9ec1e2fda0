//! The state of every directed link: faults set it, link proxies obey it. And the connections that the links carry.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_history::MemberIndex;
pub use ticketcd_history::fault::Link;
use ticketcd_history::fault::RaftMessage;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::peer_header::{self, PeerHeader};
use crate::protocol::trigger::Hold;
use crate::protocol::{Observer, Parcel, PeerTap};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    #[default]
    Open,
    /// It holds traffic back: connections stay open, and the bytes arrive when the link opens again.
    Held,
    /// It drops traffic. A connection that lost bytes is cut when the link opens again.
    Lost,
}

/// A set of Raft message types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftMessages(u16);

impl RaftMessages {
    pub const NONE: Self = Self(0);

    pub fn contains(self, message: RaftMessage) -> bool {
        self.0 & 1 << message as u16 != 0
    }

    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl FromIterator<RaftMessage> for RaftMessages {
    fn from_iter<T: IntoIterator<Item = RaftMessage>>(messages: T) -> Self {
        Self(messages.into_iter().fold(0, |all, message| all | 1 << message as u16))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkState {
    pub flow: Flow,
    /// Added latency.
    pub delay: Duration,
    /// Largest further latency, sampled uniformly. Order is kept.
    pub jitter: Duration,
    /// How many of a hundred packets are lost. TCP sends them again.
    pub loss_percent: u8,
    pub bytes_per_second: Option<u64>,
    /// Raft messages that are held back, while all others are delivered.
    pub held: RaftMessages,
    /// Each of them is released within this time after they are not held any more.
    pub released_within: Duration,
}

impl LinkState {
    /// A link with this flow, and without anything that slows it down.
    pub const fn of(flow: Flow) -> Self {
        let none = Duration::ZERO;
        let held = RaftMessages::NONE;
        Self { flow, delay: none, jitter: none, loss_percent: 0, bytes_per_second: None, held, released_within: none }
    }

    /// Whether bytes may take longer than `delay` and `jitter` say.
    pub(super) fn is_stalling(&self) -> bool {
        self.loss_percent > 0 || self.bytes_per_second.is_some()
    }

    /// Whether bytes are delivered as they arrive.
    pub(super) fn is_immediate(&self) -> bool {
        self.flow == Flow::Open && self.delay.is_zero() && self.jitter.is_zero() && !self.is_stalling()
    }
}

/// Which way bytes go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    /// From the dialer to the member that listens.
    Forward,
    /// From the member that listens to the dialer.
    Backward,
}

impl Direction {
    pub(super) const BOTH: [Self; 2] = [Self::Forward, Self::Backward];
}

/// Who dialed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialer {
    Client,
    Member(MemberIndex),
    /// Another member, known by an id that may mean something later.
    Id(u64),
    /// Another member that has not identified itself.
    Unidentified,
}

/// One connection through a proxy.
#[derive(Debug)]
pub(super) struct Connection {
    /// The member it was dialed to.
    pub(super) listener: MemberIndex,
    pub(super) dialer: Dialer,
    lost: [AtomicBool; 2],
    /// Cancelled when it is cut.
    cut: CancellationToken,
    /// Decodes its Raft messages; `None` for the connection of a client.
    tap: Option<Mutex<PeerTap>>,
}

impl Connection {
    /// A connection to a member; it ends when `cut` is cancelled.
    pub(super) fn new(listener: MemberIndex, dialer: Dialer, tap: Option<PeerTap>, cut: CancellationToken) -> Self {
        Self { listener, dialer, lost: [AtomicBool::new(false), AtomicBool::new(false)], cut, tap: tap.map(Mutex::new) }
    }

    /// Bytes were lost: the connection is of no use once the link is open again.
    pub(super) fn lose(&self, direction: Direction) {
        self.lost[direction as usize].store(true, Ordering::Relaxed);
    }

    /// Whether bytes were lost that way.
    pub(super) fn has_lost(&self, direction: Direction) -> bool {
        self.lost[direction as usize].load(Ordering::Relaxed)
    }
}

/// The state of every link. Cloning shares it.
///
/// A new connection is made only while both of its directions are open, as a TCP handshake needs both; until then the
/// dialer gets no response.
///
/// The dialer of a peer connection is identified from its first request: by its advertised peer URL, registered with
/// [`advertise`](Self::advertise) before any member runs, or by a member id registered with [`learn`](Self::learn). A few
/// of etcd's peer requests identify no sender (`/members`, `/version`, probes, forwarded lease keep-alives). Such a
/// connection obeys the mildest state of all links that it could belong to: it is stopped when its member is cut off from
/// all others.
#[derive(Clone, Debug, Default)]
pub struct LinkTable {
    table: Arc<Mutex<Table>>,
    /// Announces changes of the table, so that every waiter looks again.
    changes: watch::Sender<()>,
    /// Set where the protocol is recorded.
    observer: Option<Observer>,
}

#[derive(Debug, Default)]
struct Table {
    links: HashMap<Link, Port>,
    /// The one-way latency that links have without any fault.
    lasting_delays: HashMap<Link, Duration>,
    members_by_authority: HashMap<String, MemberIndex>,
    members_by_id: HashMap<u64, MemberIndex>,
    /// The members that refuse unidentified connections.
    hidden: Vec<MemberIndex>,
    connections: Vec<Weak<Connection>>,
}

/// Bytes on a link so far.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) carried_bytes: AtomicU64,
    pub(super) stopped_bytes: AtomicU64,
    pub(super) delayed_bytes: AtomicU64,
    pub(super) stalls: AtomicU64,
    pub(super) held_messages: AtomicU64,
}

/// What one direction of a connection obeys, and where it is counted.
#[derive(Clone, Debug, Default)]
pub(super) struct Port {
    pub(super) state: LinkState,
    pub(super) counters: Arc<Counters>,
}

impl Table {
    fn state(&self, link: Link) -> LinkState {
        self.links.get(&link).map(|port| port.state).unwrap_or_default()
    }

    /// The state that traffic on a link obeys: what faults demand, on top of the lasting latency.
    fn effective_state(&self, link: Link) -> LinkState {
        let state = self.state(link);
        LinkState { delay: state.delay + self.lasting_delays.get(&link).copied().unwrap_or_default(), ..state }
    }

    fn link(&self, connection: &Connection, direction: Direction) -> Option<Link> {
        let listener = connection.listener;
        Some(match connection.dialer {
            Dialer::Client if direction == Direction::Forward => Link::ToMember(listener),
            Dialer::Client => Link::FromMember(listener),
            Dialer::Member(member) => peer_link(member, listener, direction),
            Dialer::Id(id) => peer_link(*self.members_by_id.get(&id)?, listener, direction),
            Dialer::Unidentified => return None,
        })
    }

    /// The open connections of which at least one direction is chosen.
    fn connections_where(&mut self, is_chosen: impl Fn(&mut Self, &Connection, Direction) -> bool) -> Vec<Arc<Connection>> {
        let mut open: Vec<_> = self.connections.iter().filter_map(Weak::upgrade).collect();
        open.retain(|connection| Direction::BOTH.into_iter().any(|direction| is_chosen(self, connection, direction)));
        open
    }

    /// What one direction of a connection obeys.
    fn port(&mut self, connection: &Connection, direction: Direction) -> Port {
        match self.link(connection, direction) {
            Some(link) => Port { state: self.effective_state(link), counters: Arc::clone(&self.links.entry(link).or_default().counters) },
            None => Port { state: self.mildest(connection.listener, direction), counters: Arc::default() },
        }
    }

    /// The mildest state among the links that an unidentified connection could belong to.
    fn mildest(&self, listener: MemberIndex, direction: Direction) -> LinkState {
        let dialers = self.members_by_authority.values().filter(|member| **member != listener);
        let states = dialers.map(|dialer| self.effective_state(peer_link(*dialer, listener, direction)));
        // Without a known dialer no link is shaped.
        let severity = |state: &LinkState| {
            (state.flow, state.delay, state.jitter, state.loss_percent, state.bytes_per_second.map(Reverse), state.held)
        };
        states.min_by_key(severity).unwrap_or_default()
    }
}

fn peer_link(dialer: MemberIndex, listener: MemberIndex, direction: Direction) -> Link {
    match direction {
        Direction::Forward => Link::Peer { from: dialer, to: listener },
        Direction::Backward => Link::Peer { from: listener, to: dialer },
    }
}

impl LinkTable {
    /// All links open.
    pub fn new() -> Self {
        Self::default()
    }

    /// All links open. The Raft messages on them go to the observer, if there is one.
    pub(crate) fn observed_by(observer: Option<Observer>) -> Self {
        Self { observer, ..Self::default() }
    }

    pub(crate) fn observer(&self) -> Option<&Observer> {
        self.observer.as_ref()
    }

    /// Decodes the Raft messages that these bytes complete, and records them if there is an observer. `flow` is what becomes of the
    /// bytes. They must not be forwarded before the hold is released.
    pub(super) fn decode_and_record(&self, connection: &Connection, direction: Direction, bytes: &[u8], flow: Flow) -> (Vec<Parcel>, Hold) {
        let Some(tap) = &connection.tap else { return Default::default() };
        let dropped = flow == Flow::Lost;
        let identify = |head: &[u8]| match self.dialer(&peer_header::parse(head)) {
            Dialer::Member(member) => Some(member),
            Dialer::Client | Dialer::Id(_) | Dialer::Unidentified => None,
        };
        let mut tap = tap.lock();
        let mut parcels = match direction {
            Direction::Forward => tap.requested(bytes, dropped, identify),
            Direction::Backward => tap.responded(bytes, dropped),
        };
        let hold = self.observer().map(|observer| observer.record_arrival(&mut parcels, flow == Flow::Held));
        (parcels, hold.unwrap_or_default())
    }

    /// Sets the state of a link; open connections obey it at once.
    pub fn set(&self, link: Link, state: LinkState) {
        self.table.lock().links.entry(link).or_default().state = state;
        self.cut_what_lost();
        self.announce();
    }

    /// Gives a link a one-way latency that is no fault: the delay of a fault adds to it, and healing leaves it in place.
    pub fn set_lasting_delay(&self, link: Link, delay: Duration) {
        self.table.lock().lasting_delays.insert(link, delay);
        self.announce();
    }

    pub fn state(&self, link: Link) -> LinkState {
        self.table.lock().state(link)
    }

    /// Cuts every connection that carries one of these links, both ways; returns how many.
    pub fn reset(&self, links: &[Link]) -> usize {
        self.cut_where(|table, connection, direction| table.link(connection, direction).is_some_and(|link| links.contains(&link)))
    }

    /// Opens every link and cuts every connection that lost bytes; returns how many.
    pub fn heal_all(&self) -> usize {
        self.table.lock().links.values_mut().for_each(|port| port.state = LinkState::default());
        let cut = self.cut_what_lost();
        self.announce();
        cut
    }

    /// Bytes the link has carried so far.
    pub fn carried_bytes(&self, link: Link) -> u64 {
        self.counters(link).carried_bytes.load(Ordering::Relaxed)
    }

    /// Bytes that arrived for the link while it was held or lost, so far.
    pub fn stopped_bytes(&self, link: Link) -> u64 {
        self.counters(link).stopped_bytes.load(Ordering::Relaxed)
    }

    /// Bytes that were queued because of the link's latency, so far.
    pub fn delayed_bytes(&self, link: Link) -> u64 {
        self.counters(link).delayed_bytes.load(Ordering::Relaxed)
    }

    /// How often traffic of the link had to wait for lost packets or for its turn, so far.
    pub fn stalls(&self, link: Link) -> u64 {
        self.counters(link).stalls.load(Ordering::Relaxed)
    }

    /// How many Raft messages of the link were held back, so far.
    pub fn held_messages(&self, link: Link) -> u64 {
        self.counters(link).held_messages.load(Ordering::Relaxed)
    }

    /// How many connections carry this link now, either way.
    pub fn connections(&self, link: Link) -> usize {
        self.table.lock().connections_where(|table, connection, direction| table.link(connection, direction) == Some(link)).len()
    }

    /// A member advertises a peer URL with this `host:port`.
    pub fn advertise(&self, authority: String, member: MemberIndex) {
        self.table.lock().members_by_authority.insert(authority, member);
        self.announce();
    }

    /// Whether the other members reach this one through a proxy that obeys this table.
    pub(crate) fn has_peer_proxy(&self, member: MemberIndex) -> bool {
        self.table.lock().members_by_authority.values().any(|proxied| *proxied == member)
    }

    /// A member has this id. Connections that named it before count as that member's from now on.
    pub fn learn(&self, member_id: u64, member: MemberIndex) {
        self.table.lock().members_by_id.insert(member_id, member);
        self.announce();
    }

    /// From now on, these members and no others refuse unidentified connections. A new member asks its peers for the member list over
    /// such a connection, so it moves on to a peer that is not hidden.
    pub(crate) fn hide_from_new_member(&self, members: Vec<MemberIndex>) {
        self.table.lock().hidden = members;
    }

    pub(super) fn is_refused(&self, listener: MemberIndex, dialer: Dialer) -> bool {
        dialer == Dialer::Unidentified && self.table.lock().hidden.contains(&listener)
    }

    /// The dialer of a peer connection, by the header of its first request.
    pub(super) fn dialer(&self, header: &PeerHeader) -> Dialer {
        let table = self.table.lock();
        let by_authority = header.authorities.iter().find_map(|authority| table.members_by_authority.get(authority));
        match (by_authority, header.id) {
            (Some(member), _) => Dialer::Member(*member),
            (None, Some(id)) => Dialer::Id(id),
            (None, None) => Dialer::Unidentified,
        }
    }

    /// The state that one direction of a connection obeys now.
    pub(super) fn port(&self, connection: &Connection, direction: Direction) -> Port {
        self.table.lock().port(connection, direction)
    }

    /// Changes at every change of the table.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Registers a connection until it is dropped.
    pub(super) fn register(&self, connection: Connection) -> Arc<Connection> {
        let connection = Arc::new(connection);
        let connections = &mut self.table.lock().connections;
        connections.retain(|other| other.strong_count() > 0);
        connections.push(Arc::downgrade(&connection));
        connection
    }

    fn counters(&self, link: Link) -> Arc<Counters> {
        Arc::clone(&self.table.lock().links.entry(link).or_default().counters)
    }

    /// Pumps look at the table only after an announcement, so that a count of connections cut before it is exact.
    fn announce(&self) {
        self.changes.send_replace(());
    }

    fn cut_what_lost(&self) -> usize {
        self.cut_where(|table, connection, direction| {
            connection.has_lost(direction) && table.port(connection, direction).state.flow == Flow::Open
        })
    }

    fn cut_where(&self, is_chosen: impl Fn(&mut Table, &Connection, Direction) -> bool) -> usize {
        self.table.lock().connections_where(is_chosen).iter().inspect(|connection| connection.cut.cancel()).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lasting_latency_adds_to_a_fault_and_outlasts_healing() {
        let (links, link) = (LinkTable::new(), Link::Peer { from: MemberIndex(0), to: MemberIndex(1) });
        let connection = Connection::new(MemberIndex(1), Dialer::Member(MemberIndex(0)), None, CancellationToken::new());
        let delays_ms = || Direction::BOTH.map(|direction| links.port(&connection, direction).state.delay.as_millis());
        links.set_lasting_delay(link, Duration::from_millis(20));
        links.set(link, LinkState { delay: Duration::from_millis(50), ..LinkState::default() });
        assert_eq!(delays_ms(), [70, 0]);
        links.heal_all();
        assert_eq!(delays_ms(), [20, 0]);
    }
}
