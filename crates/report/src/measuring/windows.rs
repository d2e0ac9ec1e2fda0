//! The parts of a run that statistics are split by: the whole load, and before, during and after each fault.

use std::collections::BTreeMap;
use std::ops::Range;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::period::{Period, When};
use ticketcd_history::event::{Event, FaultStage, MemberChange, MemberEvent, Phase, RateStep};
use ticketcd_history::fault::{
    Assessment, DiskChange, FaultAction, FaultEffect, FaultTarget, Leadership, Link, LinkChange, MaintenanceStep, Miss, NotInjected,
    TargetRole,
};
use ticketcd_history::names::FaultKind;
use ticketcd_history::program::Instance;
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_judge::explain::{self, Explain};

use crate::measuring::availability::{AvailabilityResult, Outage};
use crate::measuring::fault_name::{as_leader, fault_name};
use crate::measuring::in_flight::InFlight;
use crate::measuring::leadership::LeadershipLog;
use crate::measuring::recovery::Recovery;
use crate::measuring::space_alarm::SpaceAlarm;
use crate::measuring::spans::Spans;
use crate::measuring::steps::StepResult;
use crate::numbers::LONG_SECONDS;

pub(crate) const SECOND: Nanos = 1_000_000_000;

/// How long after a fault was healed its effects may still keep buyers busy.
pub(crate) const FOLLOW_ON_TIME: Nanos = 3 * SECOND;

/// A fault, and what really happened.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FaultResult {
    /// `kill`, `partition`, …
    pub kind: FaultKind,
    /// The target from the scenario, such as `leader`.
    pub target: String,
    /// Its kind and its target, with the members that the target turned out to be: `kill leader m2`.
    pub name: String,
    /// Whether its target was the leader, whichever member that was.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_aimed_at_leader: bool,
    /// The members it hit.
    pub members: Vec<String>,
    /// The instances of a program that it hit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<String>,
    /// When it was injected, seconds since the counted load began (`load.began_seconds`).
    pub start_seconds: Option<f64>,
    /// When it was healed and the members it hit responded again, seconds since the counted load began.
    pub end_seconds: Option<f64>,
    /// How long the members it hit took to answer again after it was healed, seconds.
    pub recovered_after_seconds: Option<f64>,
    /// What it contributes to the metric `recovery.max`. None if it was not injected, or if its healing included the wait for its members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// The longest time without a sale that began while it was in force, seconds: none when nothing was sold before or after.
    pub without_sales_seconds: Option<f64>,
    /// What was in flight when it began; none if it was not injected.
    pub in_flight: Option<InFlight>,
    /// The most that was in flight at a time while it was active; none if it was not injected.
    pub in_flight_peak: Option<InFlight>,
    /// Requests of the load that were in flight at any time while it was active. With none, the fault tested only the recovery.
    pub requests_met: Option<u64>,
    /// Ticket types whose last ticket was sold while it was active.
    pub types_sold_out: u64,
    /// What it cost the clients; none if it was not injected. Overlapping faults divide an outage and the failed requests among them.
    pub availability: Option<AvailabilityResult>,
    /// The same in full, whichever fault was the cause, as objectives and comparisons use it. None if it equals `availability`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub availability_during: Option<AvailabilityResult>,
    /// Failed operations for which this fault is the likeliest cause. No operation is counted under two faults.
    pub failed_operations: Option<u64>,
    /// Operations that were never sent, because every client was busy while it was active or just after it was healed.
    pub shed_operations: u64,
    /// What was done and what it visibly caused, in order of time.
    pub events: Vec<FaultEventResult>,
    /// What was done, in words.
    pub what_happened: String,
    /// What it visibly caused, in words.
    pub effects: Vec<String>,
    /// Why it was not injected, or what did not recover.
    pub trouble: Option<String>,
    /// Why it tested nothing although it was injected. It is then left out of the coverage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untested: Option<String>,
    /// How far the sale had come, in words, if the fault waited for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sale_point: Option<String>,
    /// How many tickets were sold by then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tickets_sold: Option<u64>,
    /// The longest time that ticketcd held purchases back for it, in seconds; none if it held none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_seconds: Option<f64>,
    /// What it achieved, if it is a maintenance step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<StepResult>,
}

impl FaultResult {
    /// What a step achieved, and what keeps a fault from showing what it was meant to.
    pub(crate) fn remarks(&self) -> impl Iterator<Item = &str> {
        [self.step_summary(), self.sale_point.as_deref(), self.trouble.as_deref(), self.why_untested()].into_iter().flatten()
    }

    pub(crate) fn step_summary(&self) -> Option<&str> {
        self.step.as_ref().map(|step| step.summary.as_str()).filter(|summary| !summary.is_empty())
    }

    pub(crate) fn why_untested(&self) -> Option<&str> {
        let is_idle = self.requests_met == Some(0) && self.instances.is_empty() && self.step.is_none();
        self.untested.as_deref().or(is_idle.then_some("it met no request, so only the recovery from it was tested"))
    }

    /// The longest time without a leader that this fault caused, if it caused any.
    pub fn without_leader(&self) -> Option<Outage> {
        self.availability.as_ref()?.without_leader()
    }
}

/// Something that was done for a fault, or that it visibly caused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FaultEventResult {
    /// When it was recorded, in seconds since the measurement window began.
    pub at_seconds: f64,
    /// What happened, in words.
    pub text: String,
}

#[derive(Default)]
pub struct FaultHistory {
    /// What is reported of it, times apart.
    pub described: FaultResult,
    /// Its target in the scenario.
    pub target: Option<FaultTarget>,
    /// When it was injected.
    pub from: Option<Nanos>,
    /// When it was healed and the members it hit responded again.
    pub until: Option<Nanos>,
    /// When it ended, whether it was recovered from or not.
    pub ended: Option<Nanos>,
    /// The members that it hit.
    pub members: Vec<MemberIndex>,
    /// Whether it can keep the whole cluster from committing: it hit the leader, or it and other active faults hit half of the members.
    pub can_stop_quorum: bool,
    /// The latest leader that its events mention.
    pub leader: Option<Leadership>,
    /// Everything that was done, in order.
    pub actions: Vec<FaultAction>,
    /// Everything that it visibly caused, in order.
    pub effects: Vec<FaultEffect>,
    /// Whether it could not be injected at all.
    pub not_injected: bool,
    /// Whether its turn did not come: the fault before it was not recovered from, or the load ended.
    pub not_reached: bool,
    /// Whether the load ended before its turn came, whether or not it was still injected.
    pub is_after_load: bool,
    /// Whether the sale was over before its turn came.
    pub is_after_sale: bool,
    /// Whether it was still waiting for its time, its event or its share when the load ended or was stopped.
    pub(crate) was_pending: bool,
    /// Whether the sale never reached the share that it waited for.
    pub missed_sale: bool,
    /// Whether it was not injected because it could have cost an existing cluster its quorum.
    pub risked_quorum: bool,
    /// Whether the run may pass without its effect. In older histories, this is `None` unless the fault was assessed.
    pub(crate) miss: Option<Miss>,
    /// Whether it was injected on the live page.
    pub(crate) is_by_hand: bool,
    /// `None` until it is healed, and in older histories.
    pub assessment: Option<Assessment>,
}

/// When things happened: phases and faults.
#[derive(Default)]
pub struct Timeline {
    /// Phases with when they began, in order.
    pub phases: Vec<(Phase, Nanos)>,
    /// The faults of the plan, in its order.
    pub faults: Vec<FaultHistory>,
    /// When those that were injected were in force.
    pub(crate) fault_spans: Spans,
    /// The steps of the search for the highest rate.
    pub steps: Vec<RateStep>,
    /// Who led the cluster.
    pub leadership: LeadershipLog,
    /// When the process of a leader ended.
    pub leader_exits: Vec<Nanos>,
    pub(crate) space_alarm: SpaceAlarm,
    /// By the moments at which an open-loop load began with nothing in flight.
    pub(crate) ramp_ups: BTreeMap<Nanos, RampUp>,
    /// From when there was nothing left to sell, if the load went on beyond that. It is known once all events are observed.
    pub(crate) sold_out: Option<Nanos>,
    /// When the last event was.
    pub last: Nanos,
}

/// A named span of the run. An operation belongs to it when it was meant to start within it.
#[derive(Clone, Default)]
pub struct Window {
    pub name: Period,
    pub from: Nanos,
    /// Until when, exclusive.
    pub until: Nanos,
    /// The position of the fault that is active throughout, for `during fault 1` and the like.
    pub fault: Option<usize>,
    /// Whether it is the whole measurement window.
    pub is_whole_load: bool,
    /// Whether the window includes a disk write that was still running when it ended. False if a fault or a new rate starts right then.
    pub owns_its_end: bool,
    /// Set if an open-loop load began here with nothing in flight.
    pub ramp_up: Option<RampUp>,
    /// From when there was nothing left to sell. This may be before or after the window.
    pub sold_out: Option<Nanos>,
}

/// How an open-loop load got going.
#[derive(Clone, Copy, Debug)]
pub struct RampUp {
    pub(crate) first_success: Nanos,
    /// The longest response time among the operations that were due before the first success, plus an allowance for jitter.
    pub(crate) response_us: u64,
}

impl Window {
    /// When its operations were due. The whole load has all of them, even those that began while it was being stopped.
    pub(crate) fn due(&self) -> Range<Nanos> {
        if self.is_whole_load { 0..Nanos::MAX } else { self.from..self.until }
    }

    pub(crate) fn is_sold_out(&self, at: Nanos) -> bool {
        self.sold_out.is_some_and(|sold_out| sold_out <= at)
    }

    /// The part of it in which there was something to sell, which may be empty. A rate of the load is a count divided by its length.
    pub(crate) fn until_sold_out(&self) -> Self {
        match self.sold_out {
            Some(at) if at < self.until => Self { until: at.max(self.from), is_whole_load: false, owns_its_end: false, ..self.clone() },
            _ => self.clone(),
        }
    }

    /// Whether it lasts until the end of the load, and is not the window of a fault.
    pub(crate) fn ends_load(&self) -> bool {
        self.owns_its_end && self.fault.is_none()
    }

    pub(crate) fn is_long(&self) -> bool {
        self.seconds() > LONG_SECONDS
    }

    pub(crate) fn contains(&self, at: Nanos) -> bool {
        (self.from..self.until).contains(&at)
    }

    pub(crate) fn seconds(&self) -> f64 {
        (self.until - self.from) as f64 / 1e9
    }
}

impl Timeline {
    pub fn observe(&mut self, event: &Event) {
        self.leadership.observe(event);
        self.space_alarm.observe(event);
        match event {
            Event::Phase(began) => self.phases.push((began.phase, began.at)),
            Event::Fault(fault) => {
                let index = fault.fault as usize;

                let at_seconds = self.seconds(fault.at);
                self.change_fault(index, |history| history.observe(fault.at, at_seconds, &fault.stage));
                if matches!(fault.stage, FaultStage::Injected { .. }) {
                    self.faults[index].is_after_load = self.began(Phase::LoadOver).is_some_and(|over| over <= fault.at);
                }
                if matches!(fault.stage, FaultStage::Injected { .. } | FaultStage::Effect(FaultEffect::LeaderElected(_))) {
                    self.mark_faults_that_can_stop_quorum();
                }
            }
            Event::Member(MemberEvent { member, at, change: MemberChange::Exited { .. } })
                if self.leadership.reigns().last().is_some_and(|reign| reign.leader.member == *member) =>
            {
                self.leader_exits.push(*at);
            }
            Event::RateStep(step) => self.steps.push(step.clone()),
            Event::Ended(ended) => self.last = self.last.max(ended.at),
            Event::Load(sample) => self.last = self.last.max(sample.at),
            _ => {}
        }
    }

    /// Changes the fault at a position, which may be a new one, and keeps `fault_spans` up to date.
    fn change_fault(&mut self, index: usize, change: impl FnOnce(&mut FaultHistory)) {
        if self.faults.len() <= index {
            self.faults.resize_with(index + 1, FaultHistory::default);
        }
        let fault = &mut self.faults[index];
        if let Some(span) = fault.span() {
            self.fault_spans.remove(index, span);
        }
        change(fault);
        if let Some(span) = fault.span() {
            self.fault_spans.insert(index, span);
        }
    }

    #[cfg(test)]
    pub(crate) fn with_faults(mut self, faults: Vec<FaultHistory>) -> Self {
        faults.into_iter().for_each(|fault| self.change_fault(self.faults.len(), |new| *new = fault));
        self
    }

    /// The faults that were in force at any time between two moments, with their positions.
    pub(crate) fn active(&self, from: Nanos, until: Nanos) -> impl Iterator<Item = (usize, &FaultHistory)> {
        self.fault_spans.near(from, until).map(|index| (index, &self.faults[index])).filter(move |(_, fault)| fault.is_active(from, until))
    }

    /// Looks at the active faults together, after one was injected or the leader has changed.
    fn mark_faults_that_can_stop_quorum(&mut self) {
        let on_cluster = || self.active(Nanos::MAX, Nanos::MAX).filter(|(_, fault)| fault.ended.is_none() && !fault.only_hits_clients());
        let hit = on_cluster().filter(|(_, fault)| !fault.only_slows()).flat_map(|(_, fault)| fault.members.clone()).collect_vec();
        let (positions, members) = (on_cluster().map(|(index, _)| index).collect_vec(), self.leadership.members());
        for index in positions {
            let fault = &mut self.faults[index];
            let hits_leader = fault.leader.is_none_or(|leader| fault.members.contains(&leader.member));
            fault.can_stop_quorum |= hits_leader || 2 * hit.iter().chain(&fault.members).unique().count() >= members;
        }
    }

    /// When the first and the last of the faults began that best explain why the members stopped reporting this leader at that moment.
    /// Of faults on other members, it is the last one that took the majority away.
    pub(crate) fn faults_that_cost(&self, leader: MemberIndex, noticed: Nanos) -> Option<(Nanos, Nanos)> {
        let candidates = self.active(noticed, noticed).map(|(_, fault)| fault).filter(|fault| fault.can_stop_quorum);
        let best = candidates.max_set_by_key(|fault| (!fault.only_slows(), fault.members.contains(&leader)));
        let (first, last) = best.iter().filter_map(|fault| fault.from).minmax().into_option()?;
        Some((if best[0].members.contains(&leader) { first } else { last }, last))
    }

    pub fn began(&self, phase: Phase) -> Option<Nanos> {
        self.phases.iter().find(|(candidate, _)| *candidate == phase).map(|(_, at)| *at)
    }

    /// When the counted load began. Without a load, times count from the start of the run.
    pub(crate) fn origin(&self) -> Nanos {
        self.began(Phase::Measurement).unwrap_or(0)
    }

    /// A moment in seconds since the origin: negative before it.
    pub(crate) fn seconds(&self, at: Nanos) -> f64 {
        (at as f64 - self.origin() as f64) / 1e9
    }

    /// The span of the counted load: from the steady phase until no operation begins any more, or as far as the record goes.
    pub fn load(&self) -> Option<Window> {
        let from = self.began(Phase::Measurement)?;
        let until = self.began(Phase::LoadOver).or(self.began(Phase::Drain)).unwrap_or(self.last).max(from);
        Some(Window { is_whole_load: true, owns_its_end: true, ..self.window(Period::Steady, from, until) })
    }

    fn window(&self, name: Period, from: Nanos, until: Nanos) -> Window {
        Window { name, from, until, ramp_up: self.ramp_ups.get(&from).copied(), sold_out: self.sold_out, ..Window::default() }
    }

    /// The steps of the search for the highest rate: `step 1` is the first.
    pub(crate) fn step_windows(&self) -> impl Iterator<Item = Window> {
        (1..).zip(&self.steps).map(|(number, step): (usize, _)| self.window(Period::Step(number), step.from, step.until))
    }

    /// Whether any fault was in force between two moments, or ended at most `follow_on` before them.
    pub fn disturbed(&self, from: Nanos, until: Nanos, follow_on: Nanos) -> bool {
        self.active(from.saturating_sub(follow_on), until).any(|(_, fault)| {
            fault.from.is_some_and(|began| began < until && fault.until.is_none_or(|healed| from < healed.saturating_add(follow_on)))
        })
    }

    /// The longest part of the load in which no fault was active or had just been healed. None if no fault met the load.
    pub(crate) fn longest_calm(&self) -> Option<Window> {
        let load = self.load().filter(|load| self.disturbed(load.from, load.until, 0))?;
        let disturbed = |fault: &FaultHistory| Some((fault.from?, fault.until.map_or(Nanos::MAX, |at| at.saturating_add(FOLLOW_ON_TIME))));
        let mut calm_from = load.from;
        let mut calm = Vec::new();
        for (from, until) in self.faults.iter().filter_map(disturbed).sorted().chain([(load.until, load.until)]) {
            calm.push((calm_from, from.min(load.until)));
            calm_from = calm_from.max(until);
        }
        let (from, until) = calm.into_iter().filter(|(from, until)| from < until).max_by_key(|(from, until)| until - from)?;
        Some(Window { from, until, owns_its_end: until == load.until, ..load })
    }

    /// The part of the load in which the fault at this position was active; none if it was not injected.
    pub(crate) fn during(&self, index: usize) -> Option<Window> {
        let load = self.load()?;
        let fault = self.faults.get(index)?;
        let from = fault.from.filter(|from| *from >= load.from)?;
        let until = fault.until.unwrap_or(load.until).clamp(from, load.until.max(from));
        Some(Window { fault: Some(index), owns_its_end: true, ..self.window(Period::Fault(When::During, index + 1), from, until) })
    }

    /// The load as a whole, the steps of a search, then before, during and after each fault that was injected. "Before" reaches back to where the
    /// fault before it was healed, "after" forward to where the next was injected.
    pub fn windows(&self) -> Vec<Window> {
        self.windows_up_to(self.faults.len())
    }

    /// The same for a limited number of the first faults, and for the steps of an upgrade, whose table is never shortened.
    pub(crate) fn windows_up_to(&self, faults: usize) -> Vec<Window> {
        let Some(load) = self.load() else { return Vec::new() };
        let mut windows = vec![load.clone()];
        windows.extend(self.step_windows());
        let sorted = |moment: fn(&FaultHistory) -> Option<Nanos>| {
            self.faults.iter().enumerate().filter_map(|(index, fault)| Some((moment(fault)?, index))).sorted_unstable().collect_vec()
        };
        let (injected, healed) = (sorted(|fault| fault.from), sorted(|fault| fault.until));
        let is_wanted = |index: &usize| *index < faults || self.faults[*index].described.kind.changes_release();
        for (index, during) in (0..self.faults.len()).filter(is_wanted).filter_map(|index| Some((index, self.during(index)?))) {
            let Window { from, until, .. } = during;
            let of_another = |(at, other): &(Nanos, usize)| (*other != index).then_some(*at);
            let calm_since = healed[..healed.partition_point(|(at, _)| *at <= from)].iter().rev().find_map(of_another).unwrap_or(load.from);
            let calm_until = injected[injected.partition_point(|(at, _)| *at < until)..].iter().find_map(of_another).unwrap_or(load.until);
            let calm = |when: When, from, until| Window {
                owns_its_end: until == load.until,
                ..self.window(Period::Fault(when, index + 1), from, until)
            };
            let around = [calm(When::Before, calm_since.max(load.from), from), during, calm(When::After, until, calm_until)];
            windows.extend(around.into_iter().filter(|window| window.from < window.until));
        }
        windows
    }
}

impl FaultHistory {
    /// Whether it was injected during the load and had an effect. Older histories record only the absence of an effect, as an invalid run.
    pub(crate) fn was_tested(&self) -> bool {
        self.from.is_some() && !self.is_after_load && self.assessment.is_none_or(|assessment| assessment.had_effect)
    }

    /// Whether it is a maintenance step of which a part failed.
    pub(crate) fn is_failed_step(&self) -> bool {
        self.actions.iter().any(|action| matches!(action, FaultAction::MaintenanceFailed { .. }))
    }

    /// The links that it acted on.
    pub(crate) fn links(&self) -> &[Link] {
        if let Some(FaultAction::Links { links, .. }) = self.actions.first() { links } else { &[] }
    }

    /// From its injection to its healing, which may never come.
    pub(crate) fn span(&self) -> Option<(Nanos, Nanos)> {
        Some((self.from?, self.until.unwrap_or(Nanos::MAX)))
    }

    /// Whether it was in force at any time between two moments.
    pub(crate) fn is_active(&self, from: Nanos, until: Nanos) -> bool {
        self.from.is_some_and(|began| began <= until) && self.until.is_none_or(|healed| from <= healed)
    }

    /// Whether it touches only a program or the links of clients, which leaves the cluster itself alone.
    pub(crate) fn only_hits_clients(&self) -> bool {
        self.has_only(|action| match action {
            FaultAction::Links { links, .. } => !links.iter().any(|link| matches!(link, Link::Peer { .. })),
            FaultAction::LoseResponses { .. } => true,
            action => action.instance().is_some(),
        })
    }

    /// Whether it delays traffic or syncs without stopping anything.
    pub(crate) fn only_slows(&self) -> bool {
        self.has_only(|action| {
            matches!(
                action,
                FaultAction::Links { change: LinkChange::Delaying { .. } | LinkChange::Congested { .. } | LinkChange::Restored, .. }
                    | FaultAction::Disk { change: DiskChange::Slow { .. } | DiskChange::SlowDatabase { .. } | DiskChange::Restored, .. }
                    | FaultAction::Maintenance(MaintenanceStep::Compact)
                    | FaultAction::MaintenanceFailed { .. }
            )
        })
    }

    /// The maintenance step that it is, if any.
    pub(crate) fn maintenance(&self) -> Option<MaintenanceStep> {
        if let Some(FaultAction::Maintenance(step)) = self.actions.first() { Some(*step) } else { None }
    }

    /// Whether it has actions, and all of them are of one sort.
    pub(crate) fn has_only(&self, is_of_sort: impl Fn(&FaultAction) -> bool) -> bool {
        !self.actions.is_empty() && self.actions.iter().all(is_of_sort)
    }

    /// Raises the count of sold tickets that was recorded with it, wherever that is given.
    pub(crate) fn raise_tickets_sold(&mut self, recounted: u64) {
        let Some(effect) = self.effects.iter_mut().find(|effect| matches!(effect, FaultEffect::SaleReached { .. })) else { return };
        let described = &mut self.described;
        let recorded = effect.in_words();
        if let FaultEffect::SaleReached { sold, .. } = effect {
            *sold = recounted.max(*sold);
            described.tickets_sold = Some(*sold);
        }
        let events = described.events.iter_mut().map(|event| &mut event.text);
        for text in events.chain(&mut described.effects).chain(&mut described.sale_point).filter(|text| **text == recorded) {
            *text = effect.in_words();
        }
    }

    fn observe(&mut self, at: Nanos, at_seconds: f64, stage: &FaultStage) {
        let described = &mut self.described;
        let mut add_event = |text: &str| described.events.push(FaultEventResult { at_seconds, text: text.to_owned() });
        match stage {
            FaultStage::Planned { kind, target, miss, by_hand, .. } => {
                self.miss = *miss;
                self.is_by_hand = by_hand.is_some();
                described.kind.clone_from(kind);
                described.target = target.in_words();
                described.name = fault_name(kind, target, &[]);
                self.target = Some(target.clone());
            }
            FaultStage::NotInjected(reason) => {
                self.not_reached = matches!(reason, NotInjected::PreviousFailed | NotInjected::LoadOver);
                self.not_injected = !self.not_reached;
                self.was_pending =
                    !matches!(reason, NotInjected::Failed { .. } | NotInjected::NoTarget { .. } | NotInjected::QuorumAtRisk(_));
                self.is_after_load = *reason == NotInjected::LoadOver;
                self.missed_sale = matches!(reason, NotInjected::SaleTooSlow { .. });
                self.risked_quorum = matches!(reason, NotInjected::QuorumAtRisk(_));
                described.trouble = Some(match self.assessment {
                    // Only a fault that was due is assessed without having been injected.
                    Some(_) => "the load ended while the fault was waiting for its turn".to_owned(),
                    None => reason.in_words().to_string(),
                });
            }
            FaultStage::Injected { members, actions, leader } => {
                (self.from, self.leader) = (Some(at), *leader);
                self.members.clone_from(members);
                self.actions.extend_from_slice(actions);
                described.members = members.iter().map(|member| member.name()).collect();
                if let Some(target) = &self.target {
                    // A button of the live page can only name a member, but whoever clicks it sees which one leads.
                    let target =
                        &leader.filter(|_| self.is_by_hand).map_or_else(|| target.clone(), |leader| as_leader(target, leader.member));
                    described.name = fault_name(&described.kind, target, members);
                    described.is_aimed_at_leader =
                        matches!(target, FaultTarget::Members(TargetRole::Leader) | FaultTarget::Isolate(TargetRole::Leader));
                }
                described.instances = actions.iter().filter_map(FaultAction::instance).map(Instance::name).collect();
                described.what_happened = explain::applied(actions, members, *leader);
                add_event(&described.what_happened);
            }
            // Earlier builds of the tool recorded a new leader with the term of its predecessor. The right term follows.
            FaultStage::Effect(FaultEffect::LeaderReturned(returned)) if self.leader.is_some_and(|leader| leader != *returned) => {}
            FaultStage::Effect(effect) => {
                if let FaultEffect::LeaderElected(elected) = effect {
                    self.leader = Some(*elected);
                }
                self.effects.push(*effect);
                let text = effect.in_words().to_string();
                add_event(&text);
                if let FaultEffect::SaleReached { sold, .. } = effect {
                    (described.sale_point, described.tickets_sold) = (Some(text.clone()), Some(*sold));
                }
                if let FaultEffect::SaleReached { held: held @ 1.., .. } | FaultEffect::HeldInVain { held } = effect {
                    described.held_seconds = Some(ticketcd_history::seconds(*held));
                }
                described.effects.push(text);
            }
            FaultStage::Assessed(assessment) => self.assessment = Some(*assessment),
            FaultStage::Healed { actions, recovered_after } => {
                (self.until, self.ended) = (Some(at), Some(at));
                self.actions.extend_from_slice(actions);
                described.recovered_after_seconds = Some(*recovered_after as f64 / 1e9);
                let then = if described.what_happened.is_empty() { "" } else { "; then " };
                described.what_happened.push_str(&format!("{then}{}", explain::healed(actions, *recovered_after)));
                add_event(&explain::healed(&[], *recovered_after));
                // The record has the healing only after the recovery, but it happened before what the members did meanwhile.
                if !actions.is_empty() {
                    let healed_at = at_seconds - *recovered_after as f64 / 1e9;
                    let earlier = described.events[..described.events.len() - 1].partition_point(|event| event.at_seconds <= healed_at);
                    described
                        .events
                        .insert(earlier, FaultEventResult { at_seconds: healed_at, text: explain::applied(actions, &[], None) });
                }
            }
            FaultStage::NotRecovered { actions, reason } => {
                self.ended = Some(at);
                self.actions.extend_from_slice(actions);
                add_event(described.trouble.insert(explain::not_recovered(actions, reason)));
            }
        }
        // An effect may be recorded after the healing.
        if !matches!(stage, FaultStage::Effect(_)) {
            self.described.recovery = Recovery::at(stage, &self.actions);
        }
        if self.ended.is_some() {
            // `trouble` already lists what failed.
            let actions = if self.described.trouble.is_some() { self.actions.get(..1).unwrap_or_default() } else { &self.actions };
            self.described.step = StepResult::of(actions, &self.effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault(from: Nanos, until: Nanos) -> FaultHistory {
        FaultHistory { from: Some(from), until: Some(until), ..FaultHistory::default() }
    }

    #[test]
    fn the_healing_of_a_fault_is_listed_before_the_recovery_that_it_caused() {
        let mut history = FaultHistory::default();
        history.observe(5 * SECOND, 5.0, &FaultStage::Effect(FaultEffect::RespondsAgain { member: MemberIndex(0) }));
        let restored = FaultAction::Links { links: Vec::new(), change: ticketcd_history::fault::LinkChange::Restored };
        history.observe(6 * SECOND, 6.0, &FaultStage::Healed { actions: vec![restored], recovered_after: 2 * SECOND });
        let events: Vec<_> = history.described.events.iter().map(|event| (event.at_seconds, event.text.as_str())).collect();
        assert_eq!(events, [(4.0, "links restored"), (5.0, "m1 responds again"), (6.0, "recovered after 2.0 s")]);
    }

    #[test]
    fn windows_reach_from_fault_to_fault() {
        let timeline =
            Timeline { phases: vec![(Phase::WarmUp, 0), (Phase::Measurement, 10), (Phase::Drain, 100)], last: 120, ..Timeline::default() }
                .with_faults(vec![fault(30, 40), fault(60, 70)]);
        let spans: Vec<_> = timeline.windows().into_iter().map(|window| (window.name, window.from, window.until)).collect();
        let expected = [
            ("steady", 10, 100),
            ("before fault 1", 10, 30),
            ("during fault 1", 30, 40),
            ("after fault 1", 40, 60),
            ("before fault 2", 40, 60),
            ("during fault 2", 60, 70),
            ("after fault 2", 70, 100),
        ];
        assert_eq!(spans, expected.map(|(name, from, until)| (Period::from(name), from, until)));
        assert!(timeline.disturbed(35, 36, 0) && timeline.disturbed(45, 46, 10) && !timeline.disturbed(45, 46, 1));
    }

    #[test]
    fn an_upgrade_step_has_its_windows_however_late_it_comes() {
        let mut faults = vec![fault(10, 20), fault(30, 40), fault(50, 60)];
        faults[2].described.kind = FaultKind::Replace;
        let timeline = Timeline { phases: vec![(Phase::Measurement, 0), (Phase::Drain, 100)], ..Timeline::default() }.with_faults(faults);
        assert_eq!(timeline.windows_up_to(1).iter().filter_map(|window| window.fault).dedup().collect_vec(), [0, 2]);
    }

    #[test]
    fn overlapping_faults_have_no_calm_between_them() {
        let timeline = Timeline { phases: vec![(Phase::Measurement, 0), (Phase::Drain, 100)], ..Timeline::default() }
            .with_faults(vec![fault(20, 60), fault(40, 80)]);
        let names: Vec<_> = timeline.windows().into_iter().map(|window| window.name).collect();
        assert!(names.contains(&Period::Fault(When::After, 2)));
        assert_eq!(
            timeline.windows().iter().find(|window| window.name == Period::Fault(When::After, 1)).map(|window| window.until),
            Some(100)
        );
    }
}
