//! No majority, no commit: finds a write that was acknowledged by a member which the recorded faults had separated from the majority.
//!
//! This holds the faults against what the clients saw, so it also notices a fault that reports an effect which it did not have. A write
//! must reach a majority, and the news of that must come back, both after the write was sent. Every doubt counts in favour of the write.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::call::{CallId, CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::fault::{FaultAction, FaultEffect, Link, LinkChange, MembershipChange, ProcessOperation};
use ticketcd_history::names::FaultKind;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, Revision};

use crate::measuring::windows::{FaultHistory, SECOND, Timeline};

/// A write counts only if it lies this far inside a fault. That allows for the clocks of load drivers, and for a signal on its way.
const MARGIN: Nanos = SECOND / 10;

/// These faults let their members run again and again while they last.
const INTERMITTENT: [FaultKind; 2] = [FaultKind::CrashLoop, FaultKind::SlowCpu];

/// A write that was acknowledged although, by the recorded faults, it cannot have reached a majority.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WriteWithoutMajority {
    /// The member that acknowledged it.
    pub member: String,
    /// The revision that it was given.
    pub revision: Revision,
    /// When it was sent, in seconds since the measurement window began.
    pub sent_seconds: f64,
    /// The numbers of the faults that should have prevented it, from 1.
    pub faults: Vec<usize>,
    /// Whether the link proxies show that they stopped traffic and delivered none. If so, etcd is to blame and the run is a violation.
    /// Otherwise a fault may not have worked, and the run is invalid.
    pub is_cut_proved: bool,
}

struct Write {
    member: MemberIndex,
    sent: Nanos,
    done: Nanos,
    revision: Revision,
}

/// Keeps a sample of the writes that seem to lack a majority. They are judged in the end, when it is known how long each fault held.
#[derive(Default)]
pub(crate) struct Majority {
    members: Vec<MemberIndex>,
    /// Whether the run did not start the cluster, which may then have members that the run does not know.
    is_existing: bool,
    /// The members that the current faults separate from the majority.
    separated: Vec<MemberIndex>,
    in_flight: FxHashMap<CallId, (MemberIndex, Nanos)>,
    suspects: Vec<Write>,
}

impl Majority {
    pub(crate) fn new(info: &RunInfo) -> Self {
        // Behind a gateway, a request may reach any member.
        if info.testbed.gateway.is_some() {
            return Self::default();
        }
        let members = (0..=u8::MAX).map(MemberIndex).take(info.members.len()).collect();
        Self { members, is_existing: info.members.iter().any(|member| member.log.is_none()), ..Self::default() }
    }

    /// The timeline must have seen the event already.
    pub(crate) fn observe(&mut self, event: &Event, timeline: &Timeline) {
        match event {
            Event::Fault(_) => {
                let active = timeline.active(Nanos::MAX, Nanos::MAX).map(|(_, fault)| fault);
                let damage = Damage::of(active.filter(|fault| fault.assessment.is_none() && fault.ended.is_none()));
                self.separated = self.members.iter().copied().filter(|member| self.is_separated(*member, &damage)).collect();
            }
            Event::Invoke(invoke) if self.separated.contains(&invoke.member) && invoke.request.may_write() => {
                self.in_flight.insert(invoke.id, (invoke.member, invoke.sent));
            }
            Event::Return(Return { id, done, outcome, .. }) if !self.in_flight.is_empty() => {
                if let (Some((member, sent)), CallOutcome::Ok(response)) = (self.in_flight.remove(id), outcome)
                    && response.wrote()
                    && self.separated.contains(&member)
                    && self.suspects.last().is_none_or(|last| last.sent.saturating_add(MARGIN) <= sent)
                {
                    self.suspects.push(Write { member, sent, done: *done, revision: response.revision });
                }
            }
            _ => {}
        }
    }

    /// The first write that certainly lacked a majority.
    pub(crate) fn finish(&self, timeline: &Timeline) -> Option<WriteWithoutMajority> {
        self.suspects.iter().find_map(|write| self.judge(write, timeline))
    }

    fn judge(&self, write: &Write, timeline: &Timeline) -> Option<WriteWithoutMajority> {
        let active = timeline.active(write.sent, write.done).collect_vec();
        if active.iter().any(|(_, fault)| changes_membership(fault)) {
            return None;
        }
        let holds_throughout = |(index, fault): &(usize, &FaultHistory)| {
            // Without the stage `assessed`, the history does not show how long the fault held.
            let Some(held) = fault.assessment else { return false };
            let damage = Damage::of([*fault]);
            let mut others = timeline.active(held.from, write.done).filter(|(other, _)| other != index);
            let is_undone = others.any(|(_, other)| starts_any(other, &damage.down));
            damage != Damage::default()
                && !is_undone
                && held.from.saturating_add(MARGIN) <= write.sent
                && write.done.saturating_add(MARGIN) <= held.until
        };
        let faults = active.into_iter().filter(holds_throughout).collect_vec();
        let damage = Damage::of(faults.iter().map(|(_, fault)| *fault));
        // The owner's supervisor may restart a member before its fault is over. Unless the fault was to take the majority, it has still
        // tested the loss of that member.
        let was_down = faults.iter().any(|(_, fault)| fault.effects.contains(&FaultEffect::StoppedResponding { member: write.member }));
        if self.is_existing && was_down && 2 * damage.down.len() < self.members.len() {
            return None;
        }
        self.is_separated(write.member, &damage).then(|| WriteWithoutMajority {
            member: write.member.name(),
            revision: write.revision,
            sent_seconds: timeline.seconds(write.sent),
            faults: faults.iter().map(|(index, _)| index + 1).sorted().collect(),
            // A member that responds although it should be down shows only that its fault did not work.
            is_cut_proved: !damage.down.contains(&write.member)
                && !damage.cut.is_empty()
                && faults.iter().all(|(_, fault)| fault.was_tested() && (fault.links().is_empty() || is_airtight(fault))),
        })
    }

    fn is_separated(&self, member: MemberIndex, damage: &Damage) -> bool {
        let reachable = |link: fn(MemberIndex, MemberIndex) -> Link| {
            let mut found = BTreeSet::from([member]);
            for _ in &self.members {
                let is_next =
                    |next: &MemberIndex| !damage.down.contains(next) && found.iter().any(|last| !damage.cut.contains(&link(*last, *next)));
                found.extend(self.members.iter().copied().filter(is_next).collect_vec());
            }
            found
        };
        let in_touch = &reachable(|from, to| Link::Peer { from, to }) & &reachable(|to, from| Link::Peer { from, to });
        damage.down.contains(&member) || !self.is_existing && 2 * in_touch.len() <= self.members.len()
    }
}

/// What some faults claim to have taken out of service.
#[derive(Default, PartialEq)]
struct Damage {
    down: BTreeSet<MemberIndex>,
    cut: BTreeSet<Link>,
}

impl Damage {
    fn of<'run>(faults: impl IntoIterator<Item = &'run FaultHistory>) -> Self {
        use ProcessOperation::{Disconnect, Kill, Pause, Terminate};
        let mut damage = Self::default();
        let lasting = faults.into_iter().filter(|fault| !INTERMITTENT.contains(&fault.described.kind));
        for action in lasting.flat_map(|fault| &fault.actions) {
            match action {
                FaultAction::Process(done) if done.result.is_ok() && matches!(done.operation, Kill | Terminate | Pause | Disconnect) => {
                    damage.down.insert(done.member);
                }
                FaultAction::Links { links, change: LinkChange::Dropping | LinkChange::Holding } => {
                    damage.cut.extend(links.iter().filter(|link| matches!(link, Link::Peer { .. })));
                }
                _ => {}
            }
        }
        damage
    }
}

/// While such a fault is active, the size of a majority is not known.
fn changes_membership(fault: &FaultHistory) -> bool {
    fault.actions.iter().any(|action| match action {
        FaultAction::Membership { change, .. } => *change != MembershipChange::Lead,
        action => matches!(action, FaultAction::Recovery { .. } | FaultAction::CrashPoint { .. }),
    })
}

/// Whether a fault may have brought back one of these members.
fn starts_any(fault: &FaultHistory, members: &BTreeSet<MemberIndex>) -> bool {
    use ProcessOperation::{Reconnect, Replace, Start, StartEmpty, Terminate};
    fault.actions.iter().any(|action| {
        matches!(action, FaultAction::Process(done) if members.contains(&done.member) && matches!(done.operation, Start | StartEmpty | Replace | Reconnect | Terminate))
    })
}

/// Whether the proxies stopped traffic on the links of a fault, and delivered none.
fn is_airtight(fault: &FaultHistory) -> bool {
    fault.effects.iter().any(|effect| matches!(effect, FaultEffect::TrafficStopped { .. }))
        && !fault.effects.iter().any(|effect| matches!(effect, FaultEffect::TrafficDelivered { .. }))
}
