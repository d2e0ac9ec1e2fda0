//! Rewrites a history so that it looks as if the writes that restores have lost had never been applied.
//!
//! Whatever was *begun* before a restore belongs to the old cluster, even if its response is recorded later. Such a call, order or watch
//! is cut back to the revision that the restore kept. Everything that was begun afterwards stays as it is.

use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{CancelPlaced, NO_REVISION, OrderClosed, OrderOutcome, OrderPlaced, Purpose};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::code::Code;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberSample};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::request::{Request, Response, ResponseBody};
use ticketcd_history::restore::Restore;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, OrderKey, Revision};

use super::RecordedRestore;

/// The worker of the calls that stand for the compaction of a revision bump. No run has this many workers.
const RESTORER: u32 = u32::MAX;

/// The history as it is after some restores, up to the next restore.
pub struct Timeline<'run> {
    restores: &'run [RecordedRestore],
    keeps_client_watches: bool,
    /// The calls, orders and watches that were begun before a restore. Each call comes with its [`has_early_header`], and a
    /// watch has no cut if it is left out.
    calls: FxHashMap<CallId, (Cut, bool)>,
    orders: FxHashMap<OrderKey, Cut>,
    watches: FxHashMap<u32, Option<(Cut, WatchRole)>>,
    streams: FxHashMap<u32, Cut>,
    restores_passed: usize,
    bumps: u32,
}

/// What remains of the cluster that was running at some time.
#[derive(Clone, Copy)]
struct Cut {
    /// When it was replaced.
    at: Nanos,
    /// Its last revision that every later restore kept.
    kept: Revision,
}

impl<'run> Timeline<'run> {
    /// The timeline that follows these restores, which must be the first ones of the history. It leaves out the earlier watches of
    /// clients, which an earlier timeline checks in full.
    pub fn after(restores: &'run [RecordedRestore]) -> Self {
        let (calls, orders, watches, streams) = Default::default();
        Self { restores, keeps_client_watches: false, calls, orders, watches, streams, restores_passed: 0, bumps: 0 }
    }

    /// Keeps the earlier watches of clients, without their lost events. This shows how a program continues them.
    #[must_use]
    pub fn with_client_watches(self) -> Self {
        Self { keeps_client_watches: true, ..self }
    }

    /// Rewrites the next events of the history.
    pub fn rewrite(&mut self, events: &[Event]) -> Vec<Event> {
        let mut rewritten = Vec::with_capacity(events.len());
        for event in events {
            self.restores_passed += usize::from(event.restore().is_some());
            if self.restores_passed > self.restores.len() {
                break;
            }
            match RecordedRestore::in_event(event) {
                Some(restore) => self.add_restore(restore, &mut rewritten),
                None => rewritten.extend(self.cut_back(event.clone())),
            }
        }
        rewritten
    }

    /// `None` if no restore follows that time.
    fn cut_after(&self, at: Nanos) -> Option<Cut> {
        let later = &self.restores[self.restores.partition_point(|restore| restore.at < at)..];
        Some(Cut { at: later.first()?.at, kept: later.iter().map(|later| later.restore.kept).min()? })
    }

    /// Removes what is lost from an event. Returns `None` if nothing remains.
    fn cut_back(&mut self, mut event: Event) -> Option<Event> {
        match &mut event {
            Event::Invoke(invoke) => {
                self.calls.extend(self.cut_after(invoke.sent).map(|cut| (invoke.id, (cut, has_early_header(&invoke.request)))))
            }
            Event::Return(returned) => self.calls.remove(&returned.id).into_iter().for_each(|(cut, is_early)| cut.call(is_early, returned)),
            Event::OrderPlaced(OrderPlaced { order, sent, .. }) | Event::CancelPlaced(CancelPlaced { order, sent, .. }) => {
                self.orders.extend(self.cut_after(*sent).map(|cut| (*order, cut)));
            }
            Event::OrderClosed(closed) => self.orders.remove(&closed.order).into_iter().for_each(|cut| cut.order(closed)),
            Event::WatchOpened(opened) => {
                if let Some(cut) = self.cut_after(opened.at) {
                    let watch = (opened.role == WatchRole::Collector || self.keeps_client_watches).then_some((cut, opened.role));
                    self.streams.insert(opened.stream, cut);
                    self.watches.insert(opened.subscription, watch);
                    watch?;
                }
            }
            Event::WatchBatch(batch) => {
                if let Some(watch) = self.watches.get(&batch.subscription) {
                    let (cut, role) = (*watch)?;
                    cut.watch_message(batch, role)?;
                }
            }
            Event::WatchClosed(closed) if self.watches.get(&closed.subscription).is_some_and(Option::is_none) => return None,
            Event::StreamProgress(progress) if self.streams.get(&progress.stream).is_some_and(|cut| progress.revision > cut.kept) => {
                return None;
            }
            Event::Sample(MemberSample { at, took, status: Some(status), .. })
                if self.cut_after(at.saturating_sub(*took)).is_some_and(|cut| status.revision > cut.kept) =>
            {
                return None;
            }
            _ => {}
        }
        Some(event)
    }

    /// Passes a restore on, because Raft terms start again with it. A bump compacts the history, which the checks learn from a call.
    fn add_restore(&mut self, RecordedRestore { fault, at, restore, .. }: RecordedRestore, events: &mut Vec<Event>) {
        // A later restore from the same snapshot takes the bump back.
        let undone_to = self.cut_after(at.saturating_add(1)).map(|cut| cut.kept).filter(|kept| *kept < restore.resumed);
        let restore = undone_to.map_or(restore, Restore::to);
        events.push(Event::Fault(FaultEvent { fault, at, stage: FaultStage::Effect(FaultEffect::Restored(restore)) }));
        if restore.is_bumped() {
            self.bumps += 1;
            let (id, request) = (CallId { worker: RESTORER, sequence: self.bumps }, Request::compact(restore.resumed));
            let response = Response { member_id: 0, revision: restore.resumed, raft_term: 0, body: ResponseBody::Compact };
            let purpose = Purpose::Housekeeping;
            events.push(Event::Invoke(Invoke { id, member: MemberIndex(0), sent: at, purpose, orders: Vec::new(), request }));
            events.push(Event::Return(Return { id, done: at, outcome: CallOutcome::Ok(response), retried: false }));
        }
    }
}

/// Whether etcd may take the header of the response before the rest. A campaign's header is as old as its key, however long it waited.
fn has_early_header(request: &Request) -> bool {
    matches!(request, Request::Election(_) | Request::LeaseKeepAlive { .. } | Request::LeaseTimeToLive { .. } | Request::Leases)
}

impl Cut {
    /// Keeps a response only if it certainly describes the state that survived. An earlier timeline has checked all others.
    fn call(self, has_early_header: bool, returned: &mut Return) {
        let undone = || "undone by a restore".to_owned();
        let is_refused = match &mut returned.outcome {
            // An error such as "lease not found" has no revision, so its cause may be lost.
            CallOutcome::Refused { message, .. } | CallOutcome::Unknown { message, .. } => {
                *message = undone();
                return;
            }
            CallOutcome::Ok(Response { revision, body, .. }) => match body {
                ResponseBody::Range(_) | ResponseBody::Put { .. } | ResponseBody::Delete { .. } | ResponseBody::Txn { .. } => {
                    if *revision <= self.kept {
                        return;
                    }
                    // A request that was delayed for long enough may have reached the restored cluster.
                    returned.done <= self.at
                }
                // Leases, compactions and alarms make no revision. At the kept revision they may come before the snapshot or after it.
                _ if *revision >= self.kept => false,
                // A renewal is true whenever it happened.
                ResponseBody::Lease { ttl: 1.., .. } => return,
                _ if has_early_header => false,
                _ => return,
            },
        };
        let (code, message) = (Code::Unavailable.name().to_owned(), undone());
        returned.outcome = if is_refused { CallOutcome::Refused { code, message } } else { CallOutcome::Unknown { code, message } };
    }

    fn order(self, closed: &mut OrderClosed) {
        closed.outcome = match closed.outcome {
            OrderOutcome::Sold { revision: NO_REVISION } => OrderOutcome::Unknown,
            OrderOutcome::Sold { revision } if revision > self.kept && closed.done > self.at => OrderOutcome::Unknown,
            OrderOutcome::Sold { revision } if revision > self.kept => OrderOutcome::Conflict,
            // The tickets may have gone to orders that are lost.
            OrderOutcome::SoldOut => OrderOutcome::Conflict,
            _ => return,
        };
        closed.paid_cents = 0;
    }

    /// Returns `None` if nothing remains of the message.
    fn watch_message(self, batch: &mut WatchBatch, role: WatchRole) -> Option<()> {
        batch.revision = batch.revision.min(self.kept);
        let remains = match &mut batch.body {
            WatchBody::Events(events) => {
                events.retain(|event| event.kv.mod_revision <= self.kept);
                !events.is_empty()
            }
            // The revision log would take the member's next deliveries for compacted ones, and ignore them.
            WatchBody::Cancelled { compact_revision, .. } => role == WatchRole::Client || *compact_revision <= self.kept,
            WatchBody::Created | WatchBody::Progress => true,
        };
        remains.then_some(())
    }
}
