//! Watches of clients: each receives what the collector of its member delivers of its range.
//!
//! They depend on the recorded events only, so that every strategy has them. Each of two members has one watch now and then: of
//! a ticket, of the tickets of an event, or of the whole shop. A watch receives progress notifications, breaks with its member's
//! process, and is resumed after what it received.

mod mutate;
mod watch;

use rustc_hash::FxHashMap;

use self::watch::ClientWatch;
use crate::mutation::{Mutation, MutationPlan};
use crate::random::Random;
use crate::run::member_id;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::request::{KeyValue, Request, Response, ResponseBody, prefix_end};
use ticketcd_history::watch::{ProgressRequested, StreamProgress, WatchBatch, WatchBody, WatchEnd, WatchEvent, WatchOpened, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};
use ticketcd_model::Keyspace;

/// Client watches are numbered from here, so that none has the number of a collector.
const FIRST_SUBSCRIPTION: u32 = 1_000;

/// The members with client watches. The mutations of a collector are at the third.
const MEMBERS_WITH_WATCHES: usize = 2;

/// The average number of deliveries per bookmark, which is sent for the watch or for its stream.
const BOOKMARK_EVERY: u64 = 16;
const STREAM_BOOKMARK_EVERY: u64 = 64;

/// The worker of a compaction that is a mutation.
const HOUSEKEEPER: u32 = 2_000_000;

pub(crate) struct ClientWatches {
    random: Random,
    keys: Keyspace,
    /// Where the keys of tickets begin.
    ticket_prefix: Blob,
    /// Whether clients open watches: while tickets are sold.
    is_open: bool,
    members: [MemberWatches; MEMBERS_WITH_WATCHES],
    /// Keys of tickets, in the order in which they were first seen.
    tickets: Vec<Blob>,
    /// The subscription that was opened last.
    opened: u32,
}

/// The watches of one member, one at a time.
#[derive(Default)]
struct MemberWatches {
    collector: Option<u32>,
    delivered: Revision,
    /// The newest revision that the member's process is known to have: from the header of a response, or because it delivered
    /// the one after it.
    known: Revision,
    /// The newest revision that the member has shown: in a response, or to its collector.
    shown: Revision,
    /// Tickets as they were delivered last.
    last: FxHashMap<Blob, KeyValue>,
    watch: Option<ClientWatch>,
    /// Deliveries until the next watch is opened.
    rest: u64,
}

impl ClientWatches {
    pub(crate) fn new(seed: u64, keys: Keyspace) -> Self {
        Self {
            random: Random::new(seed, 3),
            ticket_prefix: keys.key("ticket:"),
            keys,
            is_open: false,
            members: Default::default(),
            tickets: Vec::new(),
            opened: FIRST_SUBSCRIPTION,
        }
    }

    /// What the watches receive after an event.
    pub(crate) fn after(&mut self, event: &Event, plan: &mut MutationPlan, out: &mut Vec<Event>) {
        match event {
            Event::Phase(began) if began.phase == Phase::Measurement => self.is_open = true,
            Event::Phase(began) if began.phase == Phase::Drain => {
                self.is_open = false;
                for mut watch in self.members.iter_mut().filter_map(|state| state.watch.take()) {
                    watch.end(began.at, WatchEnd::Closed, out);
                }
            }
            Event::Return(Return { outcome: CallOutcome::Ok(response), .. }) => {
                let numbered = self.members.iter_mut().zip(0_u8..).map(|(state, index)| (member_id(MemberIndex(index)), state));
                for (_, state) in numbered.filter(|(id, _)| *id == response.member_id) {
                    let is_kv = !matches!(response.body, ResponseBody::Lease { .. } | ResponseBody::Lock { .. });
                    state.known = state.known.max(if is_kv { response.revision } else { 0 });
                    state.shown = state.shown.max(response.revision);
                }
            }
            Event::Member(event) if event.member.index() < MEMBERS_WITH_WATCHES => self.members[event.member.index()].known = 0,
            Event::WatchOpened(opened) => self.subscribed(opened, out),
            Event::WatchClosed(closed) => {
                let numbered = self.members.iter_mut().filter(|state| state.collector == Some(closed.subscription));
                for watch in numbered.filter_map(|state| state.watch.as_mut()) {
                    watch.end(closed.at, WatchEnd::EndedByMember, out);
                }
            }
            Event::WatchBatch(WatchBatch { subscription, at, body: WatchBody::Events(events), .. }) => {
                let Some(index) = self.members.iter().position(|state| state.collector == Some(*subscription)) else { return };
                let matching = self.delivered(index, events);
                self.show(index, *at, matching, plan, out);
                self.change_watches(index, *at, plan, out);
            }
            _ => {}
        }
    }

    fn subscribed(&mut self, opened: &WatchOpened, out: &mut Vec<Event>) {
        let Some(state) = self.members.get_mut(opened.member.index()) else { return };
        state.collector = Some(opened.subscription);
        // Without a confirmation its owner does not know from where to resume: it opens another one.
        state.watch.take_if(|watch| watch.is_unconfirmed);
        if let (Some(watch), true) = (&mut state.watch, self.is_open) {
            self.opened += 1;
            watch.reopen(WatchEnd::EndedByMember, self.opened, watch.received + 1, opened.at, out);
        }
    }

    /// A member's collector has delivered events. Returns those that the member's watch must receive.
    fn delivered(&mut self, index: usize, events: &[WatchEvent]) -> Vec<WatchEvent> {
        let mut matching = Vec::new();
        let state = &mut self.members[index];
        for WatchEvent { deleted, kv, .. } in events {
            let is_ticket = kv.key.as_bytes().starts_with(self.ticket_prefix.as_bytes());
            let before = if is_ticket { state.last.insert(kv.key.clone(), kv.clone()) } else { None };
            if is_ticket && before.is_none() && index == 0 {
                self.tickets.push(kv.key.clone());
            }
            if let Some(watch) = state.watch.as_ref().filter(|watch| watch.receives(kv)) {
                let previous = before.filter(|_| watch.opened.options.previous).map(Box::new);
                matching.push(WatchEvent { deleted: *deleted, kv: kv.clone(), previous });
            }
        }
        state.delivered = events.last().map_or(state.delivered, |event| event.kv.mod_revision);
        state.shown = state.shown.max(state.delivered);
        state.known = state.known.max(state.delivered - 1);
        matching
    }

    /// A watch receives events, and now and then a progress notification.
    fn show(&mut self, index: usize, at: Nanos, mut events: Vec<WatchEvent>, plan: &mut MutationPlan, out: &mut Vec<Event>) {
        let MemberWatches { watch: Some(watch), delivered, shown, .. } = &mut self.members[index] else { return };
        watch.deliveries += 1;
        if watch.is_unconfirmed {
            watch.confirm(at, *shown, out);
        }
        let mutated = plan.due().and_then(|mutation| mutate::messages(mutation, watch, &mut events));
        // In flight is a watch that should have been refused: the violation is that it receives events.
        if mutated.is_some() || (plan.is_in_flight && !events.is_empty()) {
            plan.done();
        }
        for body in mutated.unwrap_or_else(|| vec![WatchBody::Events(events)]) {
            watch.receive(at, *delivered, body, out);
        }
        // A progress notification confirms that everything was received.
        if watch.owes_nothing() && watch.deliveries % BOOKMARK_EVERY == 5 {
            watch.receive(at, *delivered, WatchBody::Progress, out);
        }
        if watch.owes_nothing() && watch.deliveries % STREAM_BOOKMARK_EVERY == 33 {
            let (stream, revision) = (watch.opened.stream, *delivered);
            watch.received = watch.received.max(revision);
            out.push(Event::ProgressRequested(ProgressRequested { stream, at }));
            out.push(Event::StreamProgress(StreamProgress { stream, at, revision }));
        }
    }

    /// Closes a watch that was open long enough, or opens the next.
    fn change_watches(&mut self, index: usize, at: Nanos, plan: &mut MutationPlan, out: &mut Vec<Event>) {
        // A mutation of a watch needs an open one.
        let is_needed = plan.is_of_a_watch() && !plan.is_done;
        let state = &mut self.members[index];
        match (&mut state.watch, plan.due()) {
            (Some(watch), Some(Mutation::SkippedResume)) => {
                plan.done();
                self.opened += 1;
                watch.reopen(WatchEnd::EndedByMember, self.opened, watch.received + 4, at, out);
            }
            (Some(watch), Some(Mutation::UnservedWatch)) => {
                plan.done();
                self.opened += 1;
                watch.reopen(WatchEnd::Closed, self.opened, state.delivered, at, out);
                watch.is_stalled = true;
            }
            (Some(watch), Some(Mutation::IgnoredCompaction)) => {
                plan.is_in_flight = true;
                self.opened += 1;
                compact(watch.opened.member, state.delivered, at, out);
                watch.reopen(WatchEnd::Closed, self.opened, state.delivered - 1, at, out);
            }
            (Some(watch), _) if watch.deliveries > watch.span && watch.owes_nothing() && !is_needed => {
                watch.end(at, WatchEnd::Closed, out);
                state.watch = None;
                state.rest = self.random.between(5, 60);
            }
            (Some(_), _) => {}
            (None, _) => {
                state.rest = state.rest.saturating_sub(1);
                if self.is_open && !self.tickets.is_empty() && (state.rest == 0 || is_needed) {
                    self.open(index, at, plan, out);
                }
            }
        }
    }

    fn open(&mut self, index: usize, at: Nanos, plan: &MutationPlan, out: &mut Vec<Event>) {
        self.opened += 1;
        let mut opened = WatchOpened { role: WatchRole::Client, ..WatchOpened::collector(self.opened, MemberIndex(index as u8), 0, at) };
        let ticket = &self.tickets[self.random.popular(self.tickets.len())];
        let under = |prefix: &[u8]| (Blob::from(prefix), prefix_end(prefix));
        // Events, purchases, search indexes and tickets.
        let whole_shop = (self.keys.key("event:"), prefix_end(self.ticket_prefix.as_bytes()));
        (opened.key, opened.range_end) = match self.random.below(5) {
            // Only a watch of the whole shop receives several keys with every sale.
            _ if plan.mutation == Some(Mutation::SplitEvent) => whole_shop,
            // A mutation needs a ticket that is not sold out.
            _ if plan.is_of_a_watch() => under(self.ticket_prefix.as_bytes()),
            0 => whole_shop,
            // The tickets of one event.
            1 => under(ticket.to_text().trim_end_matches(|letter| letter != ':').as_bytes()),
            _ => (ticket.clone(), Blob::default()),
        };
        // Previous values are kept of tickets only.
        opened.options.previous = opened.key.as_bytes().starts_with(self.ticket_prefix.as_bytes());
        opened.options.progress = true;
        let is_from_now = self.random.permille(300);
        let is_raced = is_from_now && self.random.permille(500);
        let (is_from_now, is_raced) = match plan.mutation {
            Some(Mutation::EventBelowNow) => (true, true),
            Some(Mutation::EventBelowStart) => (false, false),
            // A watch that may receive a revision need not: only from its header on is something missed.
            _ if plan.is_of_a_watch() => (is_from_now, false),
            _ => (is_from_now, is_raced),
        };
        let state = &mut self.members[index];
        opened.start_revision = if is_from_now { 0 } else { state.delivered + 1 };
        out.push(Event::WatchOpened(opened.clone()));
        // What a watch from now must not receive.
        let is_known = |kv: &&KeyValue| !is_from_now || kv.mod_revision <= state.known;
        let before = state.last.get(ticket).filter(is_known).or_else(|| state.last.values().find(is_known)).cloned();
        let watch = state.watch.insert(ClientWatch::new(opened, state.shown, before, self.random.between(20, 80)));
        // One that is raced is confirmed together with its first delivery.
        if !is_raced {
            watch.confirm(at, state.shown, out);
        }
    }
}

fn compact(member: MemberIndex, revision: Revision, at: Nanos, out: &mut Vec<Event>) {
    let id = CallId { worker: HOUSEKEEPER, sequence: 1 };
    let (purpose, request) = (Purpose::Housekeeping, Request::compact(revision));
    out.push(Event::Invoke(Invoke { id, member, sent: at, purpose, orders: Vec::new(), request }));
    let response = Response { member_id: member_id(member), revision, raft_term: 2, body: ResponseBody::Compact };
    out.push(Event::Return(Return { id, done: at, outcome: CallOutcome::Ok(response), retried: false }));
}
