//! One watch of a client: its range, and how much it has received.

use ticketcd_history::event::Event;
use ticketcd_history::request::KeyValue;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchEvent, WatchOpened};
use ticketcd_history::{Nanos, Revision};

pub(crate) struct ClientWatch {
    pub(crate) opened: WatchOpened,
    /// The first revision that it must receive.
    first: Revision,
    /// The revision up to which it received everything, as its owner counts.
    pub(crate) received: Revision,
    /// A key of its range as it was before it began.
    pub(crate) before: Option<KeyValue>,
    /// Deliveries of its collector so far, and until it is closed.
    pub(crate) deliveries: u64,
    pub(crate) span: u64,
    /// Mutation: what it should have received and has not.
    pub(crate) withheld: Vec<WatchEvent>,
    /// Whether its `created` is still to come: then it comes together with the next delivery, of which its header knows.
    pub(crate) is_unconfirmed: bool,
    /// Mutation: it receives nothing more.
    pub(crate) is_stalled: bool,
    is_ended: bool,
}

impl ClientWatch {
    /// A watch that is not confirmed yet. `newest` is the newest revision that its member has shown.
    pub(crate) fn new(opened: WatchOpened, newest: Revision, before: Option<KeyValue>, span: u64) -> Self {
        let first = if opened.start_revision > 0 { opened.start_revision } else { newest + 1 };
        let (received, withheld) = (first - 1, Vec::new());
        Self { opened, first, received, before, deliveries: 0, span, withheld, is_unconfirmed: true, is_stalled: false, is_ended: false }
    }

    /// The member confirms it. `revision` is the header's: from etcd 3.4.38, 3.5.22 and 3.6.2 on it is read
    /// after the watch was registered, so that a watch from "now" may receive events of that revision or of earlier ones.
    pub(crate) fn confirm(&mut self, at: Nanos, revision: Revision, out: &mut Vec<Event>) {
        self.is_unconfirmed = false;
        self.receive(at, revision, WatchBody::Created, out);
    }

    /// Whether it receives a change of this key.
    pub(crate) fn receives(&self, kv: &KeyValue) -> bool {
        let WatchOpened { key, range_end, .. } = &self.opened;
        let in_range = if range_end.is_empty() { kv.key == *key } else { kv.key >= *key && kv.key < *range_end };
        in_range && kv.mod_revision >= self.first && !self.is_stalled && !self.is_ended
    }

    /// Whether it received everything so far.
    pub(crate) fn owes_nothing(&self) -> bool {
        self.withheld.is_empty() && !self.is_stalled && !self.is_ended
    }

    /// It receives a message, unless that is empty. `revision` is the header's.
    pub(crate) fn receive(&mut self, at: Nanos, revision: Revision, body: WatchBody, out: &mut Vec<Event>) {
        let last = match &body {
            WatchBody::Events(events) if events.is_empty() => return,
            WatchBody::Events(events) => events.iter().map(|event| event.kv.mod_revision).max().unwrap_or(0),
            WatchBody::Progress => revision,
            WatchBody::Created | WatchBody::Cancelled { .. } => 0,
        };
        self.received = self.received.max(last);
        out.push(Event::WatchBatch(WatchBatch { subscription: self.opened.subscription, at, revision, body }));
    }

    /// It ends, and is opened again at a revision, on a stream of its own. Unless its owner closed it, it names the one that it resumes.
    pub(crate) fn reopen(&mut self, end: WatchEnd, subscription: u32, start_revision: Revision, at: Nanos, out: &mut Vec<Event>) {
        let resumes = (end != WatchEnd::Closed).then_some(self.opened.subscription);
        self.end(at, end, out);
        self.opened = WatchOpened { subscription, stream: subscription, start_revision, resumes, at, ..self.opened.clone() };
        out.push(Event::WatchOpened(self.opened.clone()));
        self.confirm(at, self.received, out);
        (self.first, self.received, self.is_ended) = (start_revision, start_revision - 1, false);
    }

    /// It ends, if it has not yet. What was withheld arrives first.
    pub(crate) fn end(&mut self, at: Nanos, end: WatchEnd, out: &mut Vec<Event>) {
        if !std::mem::replace(&mut self.is_ended, true) {
            let late = WatchBody::Events(std::mem::take(&mut self.withheld));
            self.receive(at, self.received, late, out);
            out.push(Event::WatchClosed(WatchClosed { subscription: self.opened.subscription, at, read_until: at, end }));
        }
    }
}
