//! Pairs each request with its response, once for all observers.
//!
//! A worker makes one call at a time, so at most one request per worker is kept. A client may drop a call without recording a response.
//! Such a call stays open until its worker sends the next request.

use rustc_hash::FxHashMap;
use ticketcd_history::call::{Invoke, Return};
use ticketcd_history::event::Event;

use crate::measuring::traffic::Class;

/// A request that has been sent, and its class.
pub(crate) struct Call {
    pub(crate) invoke: Invoke,
    pub(crate) class: Class,
}

/// What an event means for a call.
pub(crate) enum CallStep<'event> {
    Sent {
        invoke: &'event Invoke,
        class: Class,
        /// The worker's previous call, if that never returned.
        dropped: Option<Call>,
    },
    Returned {
        call: Call,
        returned: &'event Return,
    },
}

/// The calls that have not returned yet.
#[derive(Default)]
pub(crate) struct OpenCalls {
    by_worker: FxHashMap<u32, Call>,
}

impl OpenCalls {
    /// Returns `None` for an event that is not a request or a response, and for a response whose request is missing from the history. The
    /// judge reports that as a flaw.
    pub(crate) fn pair<'event>(&mut self, event: &'event Event, class: Option<Class>) -> Option<CallStep<'event>> {
        match event {
            Event::Invoke(invoke) => {
                let class = class?;
                let dropped = self.by_worker.insert(invoke.id.worker, Call { invoke: invoke.clone(), class });
                Some(CallStep::Sent { invoke, class, dropped })
            }
            Event::Return(returned) => {
                let call = self.by_worker.remove(&returned.id.worker)?;
                if call.invoke.id != returned.id {
                    self.by_worker.insert(returned.id.worker, call);
                    return None;
                }
                Some(CallStep::Returned { call, returned })
            }
            _ => None,
        }
    }

    /// The open calls, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Call> {
        self.by_worker.values()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::call::{CallId, CallOutcome};
    use ticketcd_history::request::{Put, Request};

    use super::*;
    use crate::measuring::traffic::Traffic;

    const FIRST: CallId = CallId { worker: 1, sequence: 1 };
    const SECOND: CallId = CallId { worker: 1, sequence: 2 };
    const OF_OTHER_WORKER: CallId = CallId { worker: 2, sequence: 1 };

    /// Sends a request, and returns the call that it shows to be dropped.
    fn send(calls: &mut OpenCalls, id: CallId) -> Option<CallId> {
        let request = Request::Put(Put::default());
        let event = Event::Invoke(Invoke { id, member: MemberIndex(0), sent: 0, purpose: Purpose::Put, orders: Vec::new(), request });
        match calls.pair(&event, Traffic::default().classify(&event)) {
            Some(CallStep::Sent { dropped, .. }) => dropped.map(|call| call.invoke.id),
            _ => panic!("the request was not recognised"),
        }
    }

    /// Records a response, and returns the call that it is paired with.
    fn respond(calls: &mut OpenCalls, id: CallId) -> Option<CallId> {
        let event = Event::Return(Return { id, done: 1, outcome: CallOutcome::lost(), retried: false });
        match calls.pair(&event, None)? {
            CallStep::Returned { call, .. } => Some(call.invoke.id),
            CallStep::Sent { .. } => panic!("the response was taken for a request"),
        }
    }

    #[test]
    fn a_response_is_paired_with_its_own_request_once() {
        let mut calls = OpenCalls::default();
        send(&mut calls, FIRST);
        send(&mut calls, OF_OTHER_WORKER);
        assert_eq!(respond(&mut calls, SECOND), None);
        assert_eq!(respond(&mut calls, FIRST), Some(FIRST));
        assert_eq!(respond(&mut calls, FIRST), None);
        assert_eq!(Vec::from_iter(calls.iter().map(|call| call.invoke.id)), [OF_OTHER_WORKER]);
    }

    #[test]
    fn a_call_without_a_response_is_dropped_by_the_next_request_of_its_worker() {
        let mut calls = OpenCalls::default();
        assert_eq!(send(&mut calls, FIRST), None);
        assert_eq!(send(&mut calls, SECOND), Some(FIRST));
        assert_eq!(respond(&mut calls, SECOND), Some(SECOND));
        assert_eq!(calls.iter().count(), 0);
    }
}
