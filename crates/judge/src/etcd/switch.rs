//! A fact that requests switch on and off, such as a permission or an alarm: when it may have held, and when it must have.
//!
//! A request takes effect between its call and its response. One without a response may take effect at any later time, or never.

use std::ops::Range;

use ticketcd_history::Nanos;
use ticketcd_history::call::{CallOutcome, Invoke, Return};

#[derive(Default)]
pub(super) struct Switch {
    on: Vec<Change>,
    off: Vec<Change>,
}

/// When a request can have taken effect. It never ends if the outcome is unknown.
#[derive(Clone, Copy)]
pub(super) struct Change {
    sent: Nanos,
    done: Nanos,
}

/// What follows from one request that switches the fact on.
#[derive(Clone)]
pub(super) struct Period {
    pub(super) may: Range<Nanos>,
    pub(super) must: Range<Nanos>,
}

impl Change {
    /// `None` if the request was rejected.
    pub(super) fn from_call(invoke: &Invoke, returned: Option<&Return>) -> Option<Self> {
        let done = match returned {
            Some(Return { outcome: CallOutcome::Refused { .. }, .. }) => return None,
            Some(Return { outcome: CallOutcome::Ok(_), done, .. }) => *done,
            _ => Nanos::MAX,
        };
        Some(Self { sent: invoke.sent, done })
    }
}

impl Switch {
    pub(super) fn set(&mut self, is_on: bool, change: Change) {
        if is_on { self.on.push(change) } else { self.off.push(change) }
    }

    pub(super) fn periods(&self) -> impl Iterator<Item = Period> {
        self.on.iter().map(|on| {
            let certainly_later = self.off.iter().filter(|off| off.sent > on.done).map(|off| off.done);
            let possibly_later = self.off.iter().filter(|off| off.done >= on.sent).map(|off| off.sent);
            Period { may: on.sent..certainly_later.min().unwrap_or(Nanos::MAX), must: on.done..possibly_later.min().unwrap_or(Nanos::MAX) }
        })
    }
}

impl Period {
    /// When both facts held.
    pub(super) fn and(&self, other: &Self) -> Self {
        let both = |one: &Range<Nanos>, other: &Range<Nanos>| one.start.max(other.start)..one.end.min(other.end);
        Self { may: both(&self.may, &other.may), must: both(&self.must, &other.must) }
    }

    /// Whether the fact may have held at some moment of a call.
    pub(super) fn may_hold_in(&self, call: &Range<Nanos>) -> bool {
        self.may.start <= call.end && call.start <= self.may.end
    }

    /// Whether it held at every moment of a call.
    pub(super) fn holds_throughout(&self, call: &Range<Nanos>) -> bool {
        self.must.start < call.start && call.end < self.must.end
    }
}
