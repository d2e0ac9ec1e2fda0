//! When each member was down, paused, partitioned or unresponsive.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange};
use ticketcd_history::fault::{FaultAction, Link, LinkChange, NotRecovered, ProcessOperation};
use ticketcd_history::names::FaultKind;
use ticketcd_history::{MemberIndex, Nanos};

use crate::measuring::windows::Window;

/// A period of the measurement window in which a member was out of service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberOutage {
    /// `m1`, …
    pub member: String,
    /// Why it was out of service.
    pub state: OutageState,
    /// When the period began, in seconds since the measurement window began (`load.began_seconds`).
    pub from_seconds: f64,
    /// When the period ended, on the same clock.
    pub until_seconds: f64,
}

/// Why a member was out of service. If several states apply, the first of this list is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OutageState {
    /// Its process was not running.
    Down,
    /// A fault had stopped its process.
    Paused,
    /// Faults had cut so many of its links that it could not reach a quorum.
    Partitioned,
    /// It did not respond to status requests.
    Unresponsive,
}

enum Change {
    /// A member entered a state, or left it.
    Member(MemberIndex, OutageState, bool),
    Injected(u32, Vec<FaultAction>),
    Healed(u32),
}

/// Gathers the changes of the members' states from the event stream.
#[derive(Default)]
pub(crate) struct MemberOutages {
    /// Not in order: the record tells when a fault was healed only after the cluster has recovered.
    changes: Vec<(Nanos, Change)>,
    unresponsive: BTreeSet<MemberIndex>,
    slow_cpu_faults: BTreeSet<u32>,
}

impl MemberOutages {
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Member(event) => {
                let is_down = matches!(event.change, MemberChange::Exited { .. });
                self.changes.push((event.at, Change::Member(event.member, OutageState::Down, is_down)));
            }
            Event::Sample(sample) => {
                let is_silent = sample.status.is_none();
                let has_changed =
                    if is_silent { self.unresponsive.insert(sample.member) } else { self.unresponsive.remove(&sample.member) };
                // A member that lets the request time out has been silent since it was asked.
                let at = if is_silent { sample.at.saturating_sub(sample.took) } else { sample.at };
                self.changes.extend(has_changed.then_some((at, Change::Member(sample.member, OutageState::Unresponsive, is_silent))));
            }
            Event::Fault(FaultEvent { fault, at, stage }) => match stage {
                FaultStage::Planned { kind: FaultKind::SlowCpu, .. } => drop(self.slow_cpu_faults.insert(*fault)),
                _ if self.slow_cpu_faults.contains(fault) => {}
                FaultStage::Injected { actions, .. } => self.changes.push((*at, Change::Injected(*fault, actions.clone()))),
                FaultStage::Healed { recovered_after: waited, .. }
                | FaultStage::NotRecovered { reason: NotRecovered::Unhealthy { waited, .. }, .. } => {
                    self.changes.push((at.saturating_sub(*waited), Change::Healed(*fault)));
                }
                FaultStage::NotRecovered { .. } => self.changes.push((*at, Change::Healed(*fault))),
                _ => {}
            },
            _ => {}
        }
    }

    /// The outages within the measurement window, by member and then by time.
    pub(crate) fn finish(mut self, members: usize, window: &Window) -> Vec<MemberOutage> {
        self.changes.sort_by_key(|(at, _)| *at);
        let mut states: BTreeSet<(MemberIndex, OutageState)> = BTreeSet::new();
        let mut active: BTreeMap<u32, &[FaultAction]> = BTreeMap::new();
        let mut by_member: Vec<Vec<(Nanos, Option<OutageState>)>> = vec![Vec::new(); members];
        for (at, change) in &self.changes {
            match change {
                Change::Member(member, state, true) => drop(states.insert((*member, *state))),
                Change::Member(member, state, false) => drop(states.remove(&(*member, *state))),
                Change::Injected(fault, actions) => drop(active.insert(*fault, actions)),
                Change::Healed(fault) => drop(active.remove(fault)),
            }
            let actions = || active.values().copied().flatten();
            for (member, periods) in (0..=u8::MAX).map(MemberIndex).zip(&mut by_member) {
                let observed = states.iter().filter(|(of, _)| *of == member).map(|(_, state)| *state);
                let paused = actions().any(|action| does(action, member, ProcessOperation::Pause)).then_some(OutageState::Paused);
                let partitioned = is_partitioned(member, members, actions()).then_some(OutageState::Partitioned);
                let state = observed.chain(paused).chain(partitioned).min();
                if periods.last().and_then(|(_, last)| *last) != state {
                    periods.push((*at, state));
                }
            }
        }
        let seconds = |at: Nanos| (at.clamp(window.from, window.until) - window.from) as f64 / 1e9;
        let outages = (0..=u8::MAX).map(MemberIndex).zip(&by_member).flat_map(|(member, periods)| {
            let ends = periods.iter().skip(1).map(|(at, _)| *at).chain([window.until]);
            periods.iter().zip(ends).filter_map(move |((from, state), until)| {
                Some(MemberOutage { member: member.name(), state: (*state)?, from_seconds: seconds(*from), until_seconds: seconds(until) })
            })
        });
        outages.filter(|outage| outage.from_seconds < outage.until_seconds).collect()
    }
}

/// The periods in which faults had left too few members in service for a quorum, in seconds and in order. Each lasts until enough members
/// responded again. Members that merely don't respond begin no such period, because that also happens under overload.
pub(crate) fn without_quorum(outages: &[MemberOutage], members: usize) -> Vec<(f64, f64)> {
    let changes = outages.iter().flat_map(|outage| [(outage.from_seconds, 1, outage.state), (outage.until_seconds, -1, outage.state)]);
    let changes = changes.sorted_by(|one, other| one.0.total_cmp(&other.0)).collect_vec();
    let lacks_quorum = |out: isize| 2 * out.unsigned_abs() >= members;
    let (mut out, mut out_by_fault, mut began, mut periods) = (0, 0, None, Vec::new());
    for simultaneous in changes.chunk_by(|one, next| one.0 == next.0) {
        for (_, change, state) in simultaneous {
            out += change;
            out_by_fault += if *state == OutageState::Unresponsive { 0 } else { *change };
        }
        let at = simultaneous[0].0;
        if lacks_quorum(out_by_fault) {
            began.get_or_insert(at);
        } else if !lacks_quorum(out) {
            periods.extend(began.take().map(|began| (began, at)));
        }
    }
    periods
}

fn does(action: &FaultAction, member: MemberIndex, operation: ProcessOperation) -> bool {
    matches!(action, FaultAction::Process(done) if done.member == member && done.operation == operation && done.result.is_ok())
}

/// Whether the actions of the active faults leave a member without a two-way connection to a quorum.
pub fn is_partitioned<'fault>(member: MemberIndex, members: usize, actions: impl Iterator<Item = &'fault FaultAction>) -> bool {
    let mut unreachable = BTreeSet::new();
    for action in actions {
        match action {
            FaultAction::Links { links, change: LinkChange::Dropping | LinkChange::Holding } => {
                unreachable.extend(links.iter().filter_map(|link| match *link {
                    Link::Peer { from, to } if from == member => Some(to),
                    Link::Peer { from, to } if to == member => Some(from),
                    _ => None,
                }));
            }
            _ if does(action, member, ProcessOperation::Disconnect) => return true,
            _ => {}
        }
    }
    members.saturating_sub(unreachable.len()) <= members / 2
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::{MemberSample, MemberStatus};
    use ticketcd_history::fault::{FaultTarget, TargetRole};
    use ticketcd_history::member::{MemberEvent, ProcessExit};

    use super::*;
    use crate::measuring::windows::SECOND;

    fn cut(pairs: &[(u8, u8)]) -> FaultAction {
        let links = pairs.iter().map(|(from, to)| Link::Peer { from: MemberIndex(*from), to: MemberIndex(*to) }).collect();
        FaultAction::Links { links, change: LinkChange::Dropping }
    }

    #[test]
    fn only_the_side_without_a_quorum_is_partitioned() {
        let partitioned = |action: FaultAction| [0, 1, 2].map(|member| is_partitioned(MemberIndex(member), 3, [&action].into_iter()));
        assert_eq!(partitioned(cut(&[(0, 1), (0, 2)])), [true, false, false]);
        assert_eq!(partitioned(cut(&[(0, 1), (1, 0)])), [false; 3], "both still reach m3");
    }

    #[test]
    fn each_outage_has_its_cause_and_ends_when_the_fault_is_healed() {
        let fault = |fault, second, stage| Event::Fault(FaultEvent { fault, at: second * SECOND, stage });
        let injected = |action| FaultStage::Injected { members: Vec::new(), actions: vec![action], leader: None };
        let healed = || FaultStage::Healed { actions: Vec::new(), recovered_after: SECOND };
        let pause = || crate::testing::done_to(1, ProcessOperation::Pause);
        let sample = |second, status| Event::Sample(MemberSample { member: MemberIndex(1), at: second * SECOND, status, took: 0 });
        let exited = MemberChange::Exited { exit: ProcessExit::Code(2), expected: false };
        let slow = FaultStage::Planned {
            kind: FaultKind::SlowCpu,
            target: FaultTarget::Members(TargetRole::Any),
            due: 0,
            survivable: true,
            miss: None,
            by_hand: None,
        };
        let events = [
            fault(2, 0, slow),
            fault(0, 11, injected(cut(&[(0, 1), (0, 2)]))),
            fault(1, 12, injected(pause())),
            sample(13, None),
            fault(0, 14, healed()),
            sample(15, Some(MemberStatus::default())),
            fault(1, 15, healed()),
            fault(2, 16, injected(pause())),
            Event::Member(MemberEvent { member: MemberIndex(2), at: 18 * SECOND, change: exited }),
        ];
        let mut outages = MemberOutages::default();
        events.iter().for_each(|event| outages.observe(event));
        let outages = outages.finish(3, &Window { from: 10 * SECOND, until: 20 * SECOND, ..Window::default() });
        let found: Vec<_> = outages.iter().map(|one| (one.member.as_str(), one.state, one.from_seconds, one.until_seconds)).collect();
        let expected = [
            ("m1", OutageState::Partitioned, 1.0, 3.0),
            ("m2", OutageState::Paused, 2.0, 4.0),
            ("m2", OutageState::Unresponsive, 4.0, 5.0),
            ("m3", OutageState::Down, 8.0, 10.0),
        ];
        assert_eq!(found, expected);
    }
}
