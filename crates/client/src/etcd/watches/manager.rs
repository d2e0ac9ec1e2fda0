//! The task that owns every watch and every stream, and records their events.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ticketcd_base::settings::types;
use ticketcd_history::event::{Event, TokensRenewed};
use ticketcd_history::restore::Restore;
use ticketcd_history::watch::{
    ProgressRequested, StreamProgress, WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchOpened, WatchOptions, WatchRole,
};
use ticketcd_history::{MemberIndex, Nanos, Revision};
use ticketcd_wire::watch::{self as wire, NewWatch};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior};

use super::numbers::{ALL_WATCHES, Numbers};
use super::stream::{Forwarder, StreamEvent};
use super::{Command, Delivery, Start, WatchRequest};
use crate::etcd::client::Client;
use crate::etcd::collector::CollectorProgress;
use crate::etcd::errors::is_watch_token_refused;
use crate::record::Sink;

/// How often due work is checked.
const TICK: Duration = Duration::from_millis(50);
/// How long no stream to a member is opened after one broke.
const DOWN: Duration = Duration::from_millis(500);
/// A stream without any message for this long, and for three progress intervals, is closed as silent.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// The longest interval between progress requests while the watches are being closed.
const CLOSING_PROGRESS: Duration = Duration::from_millis(200);
/// A progress request older than this has probably been ignored.
const RESPONSE_MAX: Duration = Duration::from_secs(10);
/// Capacity of the queue of stream events. It is small, because a message for a watch that is behind holds up to 1,000 revisions.
const EVENTS_MAX: usize = 256;
/// Slow watches that are open at the same time, beside the others: they need seconds to fall behind.
const SLOW_MAX: usize = 3;
/// There is at most one of them for this many others, so that drivers divide them too.
const OTHERS_PER_SLOW: usize = 8;
/// How often in a row a watch is requested with a new token: that one may be revoked, too.
const RENEWALS_MAX: u32 = 4;

pub(super) struct WatchManager {
    clients: Vec<Client>,
    settings: types::Watchers,
    /// Whether the servers take the watch ids that the client chooses.
    pub(super) takes_ids: bool,
    collector_progress: CollectorProgress,
    sink: Sink,
    /// Watches whose stream broke, while no member is available.
    unassigned: Vec<Watcher>,
    streams: Vec<Stream>,
    /// Until when no stream to each member is opened.
    down_until: Vec<Instant>,
    next_watcher: u64,
    events: mpsc::Sender<StreamEvent>,
    incoming: mpsc::Receiver<StreamEvent>,
    closing: Option<Closing>,
}

struct Stream {
    number: u32,
    member: MemberIndex,
    /// Its index among the streams to that member.
    channel: u64,
    /// By their subscription.
    watchers: BTreeMap<u32, Watcher>,
    forwarder: Forwarder,
    /// Everything that had arrived on it by then was read and processed.
    read_until: Nanos,
    /// Which watch each message is about.
    numbers: Numbers,
    /// When its last message arrived, or it began.
    last_message: Instant,
    /// When progress was last requested, or it began.
    progress_requested: Instant,
    /// When the outstanding progress requests were sent. Some never get a response.
    outstanding: VecDeque<Instant>,
    /// Whether the member no longer accepts the token that the stream was opened with. It checks the token only for new watches.
    has_stale_token: bool,
}

impl Stream {
    /// Opens a watch. It starts after the last revision that it received.
    async fn subscribe(&mut self, watcher: Watcher, sink: &Sink) {
        let subscription = sink.next_subscription();
        let overtaken = self.outstanding.iter().filter(|asked| asked.elapsed() < RESPONSE_MAX).count();
        let WatchRequest { key, range_end, previous, progress, .. } = watcher.request.clone();
        let Delivery { no_put, no_delete, fragment, .. } = watcher.delivery;
        let opened = WatchOpened {
            stream: self.number,
            role: WatchRole::Client,
            key,
            range_end,
            resumes: watcher.resumes,
            options: WatchOptions { previous, progress, fragment, no_put, no_delete },
            ..WatchOpened::collector(subscription, self.member, watcher.received.map_or(0, |received| received + 1), sink.now())
        };
        sink.record(Event::WatchOpened(opened.clone())).await;
        self.watchers.insert(subscription, Watcher { id: None, overtaken, ..watcher });
        self.numbers.request(opened);
        self.create_next();
    }

    /// Requests the watches that may be requested now.
    fn create_next(&mut self) {
        while let Some(opened) = self.numbers.next() {
            let id = self.numbers.requested_id(opened.subscription);
            let WatchOpened { key, range_end, start_revision, options, .. } = opened;
            self.forwarder.send(wire::WatchRequest::Create(NewWatch { id, key, range_end, start_revision, options }));
        }
    }

    /// Processes a message and returns the event to record, with the watch if the member cancelled it. Messages for a closed watch are
    /// discarded until the member has confirmed its end: none may come after that.
    fn receive(&mut self, id: i64, at: Nanos, revision: Revision, body: WatchBody) -> Option<(Event, Option<Watcher>)> {
        self.last_message = Instant::now();
        self.forwarder.note_processed();
        if id == ALL_WATCHES && matches!(body, WatchBody::Progress) {
            self.outstanding.pop_front();
            for watcher in self.watchers.values_mut() {
                if watcher.overtaken > 0 {
                    watcher.overtaken -= 1;
                } else if watcher.id.is_some() {
                    watcher.note_received(revision);
                }
            }
            return Some((Event::StreamProgress(StreamProgress { stream: self.number, at, revision }), None));
        }
        if let (WatchBody::Events(_), Some(subscription)) = (&body, self.numbers.ended(id)) {
            return Some((Event::WatchBatch(WatchBatch { subscription, at, revision, body }), None));
        }
        let addressee = self.numbers.addressee(id, &body);
        self.create_next();
        let subscription = addressee?;
        if matches!(body, WatchBody::Created) && !self.watchers.contains_key(&subscription) {
            // It was closed before it had an id.
            self.forwarder.send(wire::WatchRequest::Cancel { id });
        }
        self.watchers.get_mut(&subscription)?.track_response(id, revision, &body);
        let cancelled = if matches!(body, WatchBody::Cancelled { .. }) { self.watchers.remove(&subscription) } else { None };
        Some((Event::WatchBatch(WatchBatch { subscription, at, revision, body }), cancelled))
    }

    /// Advances `read_until` to now if everything that arrived was read.
    fn note_read(&mut self, now: Nanos) {
        if self.forwarder.is_idle() {
            self.read_until = now;
        }
    }

    async fn close_watches(&mut self, sink: &Sink, is_chosen: impl Fn(&Watcher) -> bool) {
        let chosen: Vec<_> = self.watchers.extract_if(.., |_, watcher| is_chosen(watcher)).collect();
        for (subscription, watcher) in chosen {
            match watcher.id {
                Some(id) => self.forwarder.send(wire::WatchRequest::Cancel { id }),
                None => self.numbers.withdraw(subscription),
            }
            let at = sink.now();
            self.note_read(at);
            sink.record(Event::WatchClosed(WatchClosed { subscription, at, read_until: self.read_until, end: WatchEnd::Closed })).await;
        }
    }
}

/// A watch over all its subscriptions: it gets a new one each time its stream breaks.
struct Watcher {
    request: WatchRequest,
    delivery: Delivery,
    /// Whether it is to stay open until the end of the run.
    is_held: bool,
    /// Whether it starts below the last compaction, so that its member must cancel it.
    is_compacted: bool,
    /// It has received everything up to this revision, or does not ask for it; none for a watch from "now" that is not registered.
    received: Option<Revision>,
    /// Whether `received` is only the revision of the `created` header. Where the watch began is not known then: the header may be
    /// read after the watch was registered, so that earlier revisions may still come.
    is_start_unknown: bool,
    /// Its index among the watches of the run, from 0.
    number: u64,
    /// The preferred member.
    member: MemberIndex,
    /// Notified when the member has accepted it, and dropped when the member has rejected it.
    responded: Option<oneshot::Sender<()>>,
    /// How often it was rejected for its token since it was last registered.
    renewals: u32,
    /// Its subscription before this one, if its stream broke.
    resumes: Option<u32>,
    /// The id that the server has registered it under on its stream; none before.
    id: Option<i64>,
    /// Outstanding progress responses of its stream that were requested before the watch was. etcd may send the `created` message
    /// before such a response, which does not cover the watch.
    overtaken: usize,
}

impl Watcher {
    /// Notes a message, with its header's revision.
    fn track_response(&mut self, id: i64, revision: Revision, body: &WatchBody) {
        match body {
            WatchBody::Created => {
                self.id = Some(id);
                self.renewals = 0;
                if self.received.is_none() {
                    (self.received, self.is_start_unknown) = (Some(revision), true);
                }
                self.response();
            }
            WatchBody::Events(events) => {
                let last = crate::etcd::last_revision(events);
                if std::mem::take(&mut self.is_start_unknown) {
                    // It has received everything from its start up to here, and nothing above.
                    self.received = Some(last);
                }
                self.note_received(last);
            }
            WatchBody::Progress => self.note_received(revision),
            WatchBody::Cancelled { .. } if body.rejection().is_some() => {}
            WatchBody::Cancelled { .. } => self.response(),
        }
    }

    /// Notes that it has received everything up to a revision, which may lie before its start if that is in the future.
    fn note_received(&mut self, revision: Revision) {
        self.is_start_unknown = false;
        if let Some(received) = &mut self.received {
            *received = revision.max(*received);
        }
    }

    fn response(&mut self) {
        if let Some(responded) = self.responded.take() {
            // The receiver may have stopped waiting.
            let _ = responded.send(());
        }
    }
}

/// A pending request to close all watches.
struct Closing {
    revision: Revision,
    deadline: Instant,
    done: oneshot::Sender<()>,
}

impl WatchManager {
    pub(super) fn new(clients: Vec<Client>, settings: &types::Watchers, collector_progress: CollectorProgress, sink: Sink) -> Self {
        let (events, incoming) = mpsc::channel(EVENTS_MAX);
        Self {
            down_until: vec![Instant::now(); clients.len()],
            clients,
            settings: settings.clone(),
            takes_ids: true,
            collector_progress,
            sink,
            unassigned: Vec::new(),
            streams: Vec::new(),
            next_watcher: 0,
            events,
            incoming,
            closing: None,
        }
    }

    /// Maintains the watches until it is asked to close them, or every handle is dropped.
    pub(super) async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut restores = self.sink.restores();
        while !self.is_done() {
            tokio::select! {
                restore = restores.next() => self.continue_after(restore).await,
                command = commands.recv(), if self.closing.is_none() => match command {
                    Some(Command::Open { request, delivery, member, responded }) => {
                        self.make_room(delivery.is_slow).await;
                        let watcher = self.new_watcher(request, delivery, member, responded);
                        self.assign(watcher).await;
                    }
                    Some(Command::Hold { request, member, responded }) => {
                        let watcher = self.new_watcher(request, Delivery::default(), member, responded);
                        self.assign(Watcher { is_held: true, ..watcher }).await;
                    }
                    Some(Command::Close { revision, grace, done }) => {
                        self.closing = Some(Closing { revision, deadline: Instant::now() + grace, done });
                    }
                    None => break,
                },
                // Never `None`: `self.events` is a sender.
                Some(events) = self.incoming.recv() => self.process(events).await,
                _ = ticks.tick() => self.tick().await,
            }
        }
        for stream in &mut self.streams {
            stream.close_watches(&self.sink, |_| true).await;
        }
        if let Some(closing) = self.closing {
            // The receiver may have stopped waiting.
            let _ = closing.done.send(());
        }
    }

    /// Whether closing was requested, and every watch has received what it must or the deadline has passed.
    fn is_done(&self) -> bool {
        self.closing.as_ref().is_some_and(|closing| self.watchers().next().is_none() || Instant::now() >= closing.deadline)
    }

    /// All watches, on a stream or not.
    fn watchers(&self) -> impl Iterator<Item = &Watcher> {
        self.streams.iter().flat_map(|stream| stream.watchers.values()).chain(&self.unassigned)
    }

    fn new_watcher(&mut self, request: WatchRequest, delivery: Delivery, member: MemberIndex, responded: oneshot::Sender<()>) -> Watcher {
        let newest = self.collector_progress.newest();
        let start = match request.start {
            Start::Now => None,
            Start::Back(count) => Some((newest - i64::from(count)).max(1)),
            Start::Ahead(count) => Some(newest + i64::from(count)),
            Start::AtCompaction => Some(self.collector_progress.compacted()).filter(|compacted| *compacted > 0),
            Start::At(revision) => Some(revision.max(1)),
        };
        let watcher = Watcher {
            request,
            delivery,
            is_held: false,
            is_compacted: start.is_some_and(|start| start < self.collector_progress.compacted()),
            received: start.map(|revision| revision - 1),
            is_start_unknown: false,
            number: self.next_watcher,
            member,
            responded: Some(responded),
            renewals: 0,
            resumes: None,
            id: None,
            overtaken: 0,
        };
        self.next_watcher += 1;
        watcher
    }

    /// Opens a watch on a stream to its preferred member, or to the next available one.
    async fn assign(&mut self, watcher: Watcher) {
        let now = Instant::now();
        let members = self.clients.len();
        let mut candidates = (0..members).map(|step| (watcher.member.index() + step) % members);
        let Some(member) = candidates.find(|index| self.down_until[*index] <= now).map(crate::etcd::member_at) else {
            return self.unassigned.push(watcher);
        };
        let streams = u64::from(self.settings.streams.max(1));
        let is_slow = watcher.delivery.is_slow;
        let channel = if is_slow { streams } else { watcher.number % streams };
        let mut usable = self.streams.iter_mut().filter(|stream| !stream.has_stale_token);
        if let Some(stream) = usable.find(|stream| stream.member == member && stream.channel == channel) {
            return stream.subscribe(watcher, &self.sink).await;
        }
        // Streams and subscriptions share one counter, as a collector's stream has the number of its subscription.
        let number = self.sink.next_subscription();
        let mut stream = Stream {
            number,
            member,
            channel,
            watchers: BTreeMap::new(),
            forwarder: Forwarder::start(number, self.clients[member.index()].clone(), is_slow, self.events.clone(), &self.sink),
            read_until: self.sink.now(),
            numbers: Numbers::new(self.takes_ids),
            last_message: now,
            progress_requested: now,
            outstanding: VecDeque::new(),
            has_stale_token: false,
        };
        stream.subscribe(watcher, &self.sink).await;
        self.streams.push(stream);
    }

    async fn process(&mut self, StreamEvent { stream, at, message }: StreamEvent) {
        // Messages of a stream that was closed meanwhile are discarded.
        let Some(index) = self.streams.iter().position(|open| open.number == stream) else { return };
        let (id, revision, body) = match message {
            Ok(message) => message,
            Err(end) => return self.close_stream(index, at, end).await,
        };
        let is_token_refused = body.rejection().is_some_and(is_watch_token_refused);
        let is_compacted = matches!(body, WatchBody::Cancelled { compact_revision: 1.., .. });
        let Some((event, cancelled)) = self.streams[index].receive(id, at, revision, body) else { return };
        // A rejected watch is dropped after this, so that the failure of its operation follows its cause in the record.
        self.sink.record(event).await;
        match cancelled {
            Some(watcher) if is_token_refused => self.renew_token(index, watcher).await,
            Some(watcher) if is_compacted && watcher.is_held && self.closing.is_none() => {
                self.assign(Watcher { received: None, resumes: None, ..watcher }).await;
            }
            _ => {}
        }
    }

    /// Requests a watch again on a new stream, which authenticates. The other watches of its old stream stay there.
    async fn renew_token(&mut self, index: usize, watcher: Watcher) {
        let stream = &mut self.streams[index];
        if !std::mem::replace(&mut stream.has_stale_token, true) {
            let renewed = TokensRenewed { at: self.sink.now(), member: stream.member, tokens: 1 };
            self.sink.record(Event::TokensRenewed(renewed)).await;
        }
        if watcher.renewals < RENEWALS_MAX {
            self.assign(Watcher { renewals: watcher.renewals + 1, ..watcher }).await;
        }
    }

    /// Has every watch continue from the revision of a restored cluster, instead of waiting for a lost one. After a revision bump, the
    /// watches that need not stay open keep their old revision, which shows whether etcd cancels them.
    async fn continue_after(&mut self, restore: Restore) {
        // All members have ended. What their streams have not delivered yet belongs to the old cluster.
        for Stream { watchers, read_until, .. } in std::mem::take(&mut self.streams) {
            for (subscription, watcher) in watchers {
                let closed = WatchClosed { subscription, at: self.sink.now(), read_until, end: WatchEnd::EndedByMember };
                self.sink.record(Event::WatchClosed(closed)).await;
                self.unassigned.push(watcher);
            }
        }
        for watcher in &mut self.unassigned {
            let continued =
                |received: Revision| if watcher.is_held && restore.is_bumped() { restore.resumed } else { received.min(restore.resumed) };
            (watcher.received, watcher.resumes) = (watcher.received.map(continued), None);
        }
    }

    /// Closes a stream and reopens its watches elsewhere.
    async fn close_stream(&mut self, index: usize, at: Nanos, end: WatchEnd) {
        let Stream { member, watchers, read_until, .. } = self.streams.remove(index);
        self.down_until[member.index()] = Instant::now() + DOWN;
        for (subscription, watcher) in watchers {
            self.sink.record(Event::WatchClosed(WatchClosed { subscription, at, read_until, end: end.clone() })).await;
            self.assign(Watcher { resumes: Some(subscription), ..watcher }).await;
        }
    }

    async fn tick(&mut self) {
        for watcher in std::mem::take(&mut self.unassigned) {
            self.assign(watcher).await;
        }
        for stream in &mut self.streams {
            if let Some(Closing { revision, .. }) = self.closing {
                // Without progress notifications it is unknown what a quiet watch has received: the collectors have everything by now.
                let is_silent = !stream.numbers.responds_to_progress();
                stream.close_watches(&self.sink, |watcher| is_silent || watcher.received >= Some(revision)).await;
            }
            stream.note_read(self.sink.now());
        }
        self.streams.retain(|stream| !stream.watchers.is_empty());
        let every = match (&self.closing, self.settings.progress_every.0) {
            (Some(_), Duration::ZERO) => CLOSING_PROGRESS,
            (Some(_), every) => every.min(CLOSING_PROGRESS),
            (None, Duration::ZERO) => return,
            (None, every) => every,
        };
        let now = Instant::now();
        let newest = self.collector_progress.newest();
        for stream in &mut self.streams {
            // etcd ignores progress requests while a watch of the stream waits for a future revision.
            if !stream.numbers.responds_to_progress() || stream.watchers.values().any(|watcher| watcher.received > Some(newest)) {
                // Silence counts from when a response is due.
                stream.last_message = now;
            }
        }
        let silence_max = self.sink.stretched(SILENCE_MAX).max(every * 3);
        // A stream whose messages wait for this task, because the recorder is slow, is not silent.
        let is_silent = |stream: &Stream| now - stream.last_message > silence_max && !stream.forwarder.has_unprocessed();
        while let Some(silent) = self.streams.iter().position(is_silent) {
            self.close_stream(silent, self.sink.now(), WatchEnd::Silent).await;
        }
        for stream in &mut self.streams {
            let is_created = stream.watchers.values().any(|watcher| watcher.id.is_some());
            if now - stream.progress_requested >= every
                && stream.numbers.responds_to_progress()
                && is_created
                && !stream.numbers.is_holding_back()
            {
                stream.progress_requested = now;
                stream.outstanding.push_back(now);
                self.sink.record(Event::ProgressRequested(ProgressRequested { stream: stream.number, at: self.sink.now() })).await;
                stream.forwarder.send(wire::WatchRequest::Progress);
            }
        }
    }

    /// Closes the oldest of the slow watches, or of the others, if there is no room for one more.
    async fn make_room(&mut self, is_slow: bool) {
        let others = self.settings.open_max.max(1) as usize;
        let open_max = if is_slow { others.div_ceil(OTHERS_PER_SLOW).min(SLOW_MAX) } else { others };
        let alike = || self.watchers().filter(|watcher| watcher.delivery.is_slow == is_slow && !watcher.is_held);
        if alike().count() < open_max {
            return;
        }
        // One that waits for its cancellation stays: only after seconds is it certain that none comes.
        let spared = alike().filter(|watcher| watcher.is_compacted).map(|watcher| watcher.number).min();
        let Some(oldest) = alike().map(|watcher| watcher.number).min_by_key(|number| (Some(*number) == spared, *number)) else { return };
        // Without a stream its closing is already recorded.
        self.unassigned.retain(|watcher| watcher.number != oldest);
        for stream in &mut self.streams {
            stream.close_watches(&self.sink, |watcher| watcher.number == oldest).await;
        }
    }
}
