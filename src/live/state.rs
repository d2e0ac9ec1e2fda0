//! Where a run is, by its events: its phase, its orders, and the state of each member.
//!
//! All times count from the start of the run. What is sold before the counted load is counted apart, so that the last numbers here
//! are those of the summary.

use rustc_hash::FxHashMap;
use serde::Serialize;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::driver::Paused;
use ticketcd_history::event::{Event, FaultStage, MemberChange, Phase};
use ticketcd_history::leadership::LeaderTracker;
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::quantity::duration;
use ticketcd_history::web_shop::WebShopEvent;
use ticketcd_history::{MemberIndex, Nanos, OrderKey};
use ticketcd_judge::explain::{self, Explain};
use ticketcd_report::numbers::{self, counted};
use ticketcd_report::operations::EndedOperation;
use ticketcd_report::orders::OrderCounts;
use ticketcd_report::short_pauses::is_short;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Orders {
    pub(super) sold: u64,
    pub(super) not_sold: u64,
    pub(super) unknown: u64,
    /// The same orders in the words of the summary. The counts above are labels of a released Prometheus metric.
    #[serde(skip)]
    outcomes: OrderCounts,
}

impl Orders {
    fn observe(&mut self, outcome: &OrderOutcome, has_failed: bool) {
        self.outcomes.add(outcome, has_failed);
        match outcome {
            OrderOutcome::Sold { .. } => self.sold += 1,
            OrderOutcome::Unknown | OrderOutcome::Accepted => self.unknown += 1,
            OrderOutcome::SoldOut | OrderOutcome::Conflict | OrderOutcome::Rejected { .. } => self.not_sold += 1,
        }
    }

    fn is_empty(self) -> bool {
        self == Self::default()
    }
}

/// What is known of a member.
#[derive(Clone, Copy, Debug, Default)]
struct Member {
    responds: bool,
    /// Its process has ended, and no later one has responded.
    has_exited: bool,
    /// Another process has begun since: a response before that came from the one that ended.
    has_restarted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MemberState {
    Leads,
    Follows,
    /// Its process does not run.
    Down,
    /// Its process runs, and it does not respond: it is paused, or cannot be reached.
    Unresponsive,
    /// Stopped on purpose after the load.
    Stopped,
    Starting,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum AuditStep {
    /// Members are audited as the load left them.
    #[default]
    Healed,
    /// They are stopped on purpose: to be restarted, or because the run is over.
    Stopping,
    /// They are audited again after a restart.
    Restarted,
}

/// Where the run is, by its events.
#[derive(Debug, Default)]
pub(super) struct State {
    phase: Option<Phase>,
    /// When the counted load began.
    pub(super) counted_from: Option<Nanos>,
    before: Orders,
    counted: Orders,
    /// Open orders, and whether they belong to the counted load. Cancellations close like them, but are not sales: they have none.
    open: FxHashMap<OrderKey, Option<bool>>,
    responses: u64,
    leaders: LeaderTracker,
    members: Vec<Member>,
    audit: AuditStep,
    /// Whether the members begin with a snapshot.
    pub(super) is_restoring: bool,
    /// Whether the warm-up has a length of zero. Its phase is recorded even then.
    pub(super) skips_warm_up: bool,
    /// A class measures nothing, and neither does a staged sale.
    pub(super) hides_rate: bool,
    /// Whether the load is a sale to ticketcd's own buyers.
    pub(super) is_sale: bool,
    /// Whether the orders are those that follow a web shop's load, which are not counted.
    is_last_call: bool,
    /// The member whose keys of the snapshot are being read, and how many were.
    reading: Option<(MemberIndex, u64)>,
    /// The connections of the load that are open, and all that are to be opened.
    connections: (u64, u64),
    /// How many generated requests there have been. They follow the audit.
    generated: u64,
}

impl State {
    /// Takes in an event, and the operation that it `ended`. Returns what there is to say about the event, and when it was.
    pub(super) fn observe(&mut self, event: &Event, ended: Option<&EndedOperation>) -> Option<(Nanos, String)> {
        match event {
            Event::Phase(began) => {
                let unfinished = self.unfinished_connections().filter(|_| began.phase == Phase::Drain);
                (self.phase, self.connections) = (Some(began.phase), (0, 0));
                if let Some(opened) = unfinished {
                    return Some((began.at, format!("the load was stopped before it began, when only {opened} (load.channels) were open")));
                }
                if began.phase == Phase::Measurement {
                    self.counted_from = Some(began.at);
                }
                return Some((began.at, self.describe_phase(began.phase)?));
            }
            Event::OrderPlaced(placed) => {
                let is_counted = self.counted_from.is_some_and(|from| placed.due >= from);
                self.open.insert(placed.order, (!self.is_last_call).then_some(is_counted));
            }
            Event::WebShop(event) if matches!(**event, WebShopEvent::LastCall { .. }) => self.is_last_call = true,
            Event::CancelPlaced(placed) => {
                self.open.insert(placed.order, None);
            }
            Event::OrderClosed(closed) => {
                if let Some(is_counted) = self.open.remove(&closed.order).unwrap_or(Some(false)) {
                    let orders = if is_counted { &mut self.counted } else { &mut self.before };
                    orders.observe(&closed.outcome, ended.is_some_and(|ended| ended.failed.is_some()));
                }
            }
            Event::SnapshotPage(page) => {
                let keys = self.reading.map_or(0, |(_, keys)| keys) + page.keys.len() as u64;
                self.reading = (!page.is_last).then_some((page.member, keys));
                if page.is_last {
                    return Some((page.at, format!("read {} of the snapshot from {}", counted(keys, "key"), page.member.name())));
                }
            }
            Event::Connecting(more) => {
                self.connections = (self.connections.0 + u64::from(more.opened), self.connections.1 + u64::from(more.requested));
            }
            Event::Paused(pause @ Paused { from, until, driver }) if !is_short(pause) => {
                let who = driver.map_or_else(|| "ticketcd itself".to_owned(), |driver| format!("driver {}", driver.name()));
                return Some((*until, format!("{who} was frozen for {}", duration(until - from))));
            }
            Event::Return(_) => self.responses += 1,
            Event::Probe(attempt) if attempt.generated.is_some() => self.generated += 1,
            Event::DriverLost(lost) => {
                return Some((lost.at, format!("driver {} was lost: {}", lost.driver.name(), lost.cause.in_words())));
            }
            Event::Fault(fault) => {
                if event.restore().is_some() {
                    self.leaders.restart();
                }
                return describe_stage(&fault.stage).map(|text| (fault.at, format!("fault {}: {text}", fault.fault + 1)));
            }
            Event::Member(member) => {
                let state = self.member(member.member);
                state.has_restarted = !matches!(member.change, MemberChange::Exited { .. });
                if let MemberChange::Exited { exit, expected } = &member.change {
                    state.has_exited = true;
                    if !expected {
                        return Some((member.at, format!("{} exited unexpectedly: {}", member.member.name(), exit.in_words())));
                    }
                    if self.phase == Some(Phase::Audit) && self.generated == 0 {
                        self.audit = AuditStep::Stopping;
                    }
                } else if self.phase == Some(Phase::Audit) && self.audit == AuditStep::Stopping {
                    self.audit = AuditStep::Restarted;
                    return Some((member.at, RESTARTED.to_owned()));
                }
            }
            Event::Sample(sample) => {
                let member = self.member(sample.member);
                member.responds = sample.status.is_some();
                member.has_exited &= !(member.responds && member.has_restarted);
                self.leaders.observe(sample.member, sample.status.as_ref());
            }
            Event::Program(ProgramEvent { at, change: ProgramChange::Started { process } }) => {
                return Some((*at, format!("started the program as process {process}")));
            }
            Event::Program(ProgramEvent { at, change: ProgramChange::InstanceExited { instance, exit, .. } }) => {
                return Some((*at, format!("{} ended: {}", instance.name(), exit.in_words())));
            }
            Event::Program(ProgramEvent { at, change: ProgramChange::Exited { exit, .. } }) => {
                return Some((*at, format!("the program ended: {}", exit.in_words())));
            }
            Event::Invalid(invalid) => return Some((invalid.at, format!("invalid: {}", invalid.reason.in_words()))),
            _ => {}
        }
        None
    }

    fn member(&mut self, member: MemberIndex) -> &mut Member {
        let index = member.index();
        if self.members.len() <= index {
            self.members.resize(index + 1, Member::default());
        }
        &mut self.members[index]
    }

    /// The phase that begins, with what came of the one before it.
    fn describe_phase(&self, phase: Phase) -> Option<String> {
        let name = name(phase);
        Some(match phase {
            // Most loads end at once: what came of it is said when the drain begins.
            Phase::LoadOver => return None,
            Phase::WarmUp if self.skips_warm_up => return None,
            Phase::Measurement if !self.before.is_empty() => {
                format!("{name}: the counts restart at 0 (the warm-up sold {})", counted(self.before.sold, "order"))
            }
            Phase::Drain if self.counted_from.is_some() && !(self.before.is_empty() && self.counted.is_empty()) => {
                format!("{name}; in the measurement window: {}", self.orders_in_words(None).join(", "))
            }
            _ => name.to_owned(),
        })
    }

    /// `120 of 5,000 connections`, from when the load begins to open them until all are open or the next phase begins.
    pub(super) fn unfinished_connections(&self) -> Option<String> {
        let (opened, requested) = self.connections;
        (opened < requested).then(|| format!("{} of {}", numbers::count(opened), counted(requested, "connection")))
    }

    /// What the run is doing.
    pub(super) fn activity(&self) -> &'static str {
        match self.phase {
            Some(Phase::Audit) if self.audit == AuditStep::Stopping => "stopping every member",
            Some(Phase::Audit) if self.audit == AuditStep::Restarted => "auditing every member again after the restart",
            Some(Phase::Measurement | Phase::Recovery) if self.is_sale => "selling",
            Some(Phase::Recovery) => "recovery",
            Some(Phase::WarmUp) if self.skips_warm_up => "starting",
            Some(phase) => name(phase),
            None => "starting",
        }
    }

    /// What is going on, in parts, the most important first.
    pub(super) fn describe(&self, rate: f64) -> Vec<String> {
        if self.is_restoring && self.members.is_empty() {
            return vec!["restoring the snapshot for every member".to_owned()];
        }
        if let Some((member, keys)) = self.reading {
            return vec![format!("reading the snapshot from {}: {}", member.name(), counted(keys, "key"))];
        }
        if let Some(opened) = self.unfinished_connections() {
            return vec![format!("connecting: {opened} are open")];
        }
        if self.generated > 0 {
            return vec![format!("sending generated requests: {} so far", numbers::count(self.generated))];
        }
        let activity = self.activity();
        if self.before.is_empty() && self.counted.is_empty() {
            // These phases count keys instead.
            let has_total = matches!(self.phase, Some(Phase::Seed | Phase::Audit));
            return vec![if has_total { activity.to_owned() } else { format!("{activity}: {}", counted(self.responses, "response")) }];
        }
        let is_selling = !matches!(self.phase, Some(Phase::Drain | Phase::Audit));
        let rate = (self.phase != Some(Phase::LoadOver) && !self.hides_rate).then_some(rate);
        let mut parts = if is_selling { self.orders_in_words(rate) } else { vec![activity.to_owned()] };
        if is_selling {
            parts[0] = format!("{activity}: {}", parts[0]);
        }
        let members: Vec<String> = (1..).zip(self.members()).filter_map(|(number, state)| describe_member(number, state)).collect();
        if !members.is_empty() {
            parts.insert(1, members.join(", "));
        }
        parts
    }

    /// The orders of the current part of the run: the warm-up or the counted load.
    pub(super) fn orders(&self) -> Orders {
        if self.counted_from.is_some() { self.counted } else { self.before }
    }

    /// How every member is doing that was heard of.
    pub(super) fn members(&self) -> impl Iterator<Item = MemberState> {
        let leader = self.leaders.current().map(|leadership| leadership.member.index());
        self.members.iter().enumerate().map(move |(index, member)| match member {
            Member { has_exited: true, .. } if self.audit == AuditStep::Restarted => MemberState::Starting,
            Member { has_exited: true, .. } if self.phase == Some(Phase::Audit) => MemberState::Stopped,
            Member { has_exited: true, .. } => MemberState::Down,
            Member { responds: false, .. } => MemberState::Unresponsive,
            Member { .. } if leader == Some(index) => MemberState::Leads,
            Member { .. } => MemberState::Follows,
        })
    }

    fn orders_in_words(&self, rate: Option<f64>) -> Vec<String> {
        let (orders, rate) = (self.orders(), rate.map(|rate| format!(" ({})", numbers::rate(rate))).unwrap_or_default());
        [vec![format!("{} sold{rate}", counted(orders.sold, "order"))], orders.outcomes.unsold()].concat()
    }
}

/// The state of a member, unless it is an ordinary follower.
fn describe_member(number: usize, state: MemberState) -> Option<String> {
    let state = match state {
        MemberState::Leads => "leads",
        MemberState::Follows => return None,
        MemberState::Down => "down",
        MemberState::Unresponsive => "unresponsive",
        MemberState::Stopped => "stopped",
        MemberState::Starting => "starting",
    };
    Some(format!("m{number} {state}"))
}

/// The restart after the load: no outage.
const RESTARTED: &str = "restarting every member on purpose, then auditing every member again";

fn name(phase: Phase) -> &'static str {
    match phase {
        Phase::Seed => "writing the dataset",
        Phase::Calibration => "calibrating the load",
        Phase::WarmUp => "warming up",
        Phase::Measurement => "measuring",
        Phase::Recovery => "recovery: all faults healed",
        Phase::LoadOver => "finishing operations in flight",
        Phase::Drain => "letting etcd apply or drop any pending requests",
        Phase::Audit => "auditing every member",
    }
}

fn describe_stage(stage: &FaultStage) -> Option<String> {
    Some(match stage {
        FaultStage::Assessed(assessment) if !assessment.had_effect => "→ no effect was observed".to_owned(),
        FaultStage::Planned { .. } | FaultStage::Assessed(_) => return None,
        FaultStage::NotInjected(reason) => format!("not injected: {}", reason.in_words()),
        FaultStage::Injected { members, actions, leader } => explain::applied(actions, members, *leader),
        FaultStage::Effect(effect) => format!("→ {}", effect.in_words()),
        FaultStage::Healed { actions, recovered_after } => format!("healed: {}", explain::healed(actions, *recovered_after)),
        FaultStage::NotRecovered { actions, reason } => format!("NOT RECOVERED: {}", explain::not_recovered(actions, reason)),
    })
}

#[cfg(test)]
mod tests {
    use ticketcd_history::Blob;
    use ticketcd_history::annotation::{OrderClosed, OrderPlaced};
    use ticketcd_history::event::{MemberSample, MemberStatus, PhaseBegan};
    use ticketcd_history::generated::{Effect, GeneratedRequest, Reply, Validity};
    use ticketcd_history::member::{MemberEvent, ProcessExit};
    use ticketcd_history::probe::ProbeAttempt;

    use super::*;

    fn phase(state: &mut State, phase: Phase, at: Nanos) -> String {
        state.observe(&Event::Phase(PhaseBegan { phase, at }), None).unwrap().1
    }

    fn order(state: &mut State, sequence: u32, due: Nanos, outcome: OrderOutcome) {
        let order = OrderKey { buyer: 1, sequence };
        let (user, event): (Blob, Blob) = ("ann".into(), "e1".into());
        state.observe(&Event::OrderPlaced(OrderPlaced { order, user, event, items: Vec::new(), due, sent: due }), None);
        state.observe(
            &Event::OrderClosed(OrderClosed { order, done: due + 1, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() }),
            None,
        );
    }

    #[test]
    fn the_warm_up_is_counted_apart_and_the_last_numbers_are_those_of_the_summary() {
        let mut state = State::default();
        assert_eq!(phase(&mut state, Phase::WarmUp, 1), "warming up");
        assert_eq!(State { skips_warm_up: true, ..State::default() }.describe_phase(Phase::WarmUp), None);
        assert_eq!(State { skips_warm_up: true, phase: Some(Phase::WarmUp), ..State::default() }.activity(), "starting");
        order(&mut state, 1, 2, OrderOutcome::Sold { revision: 7 });
        assert_eq!(state.describe(2.0).join(" · "), "warming up: 1 order sold (2.0/s)");
        assert_eq!(phase(&mut state, Phase::Measurement, 10), "measuring: the counts restart at 0 (the warm-up sold 1 order)");
        // It was due before.
        order(&mut state, 2, 9, OrderOutcome::Sold { revision: 8 });
        order(&mut state, 3, 10, OrderOutcome::Sold { revision: 9 });
        order(&mut state, 4, 11, OrderOutcome::SoldOut);
        assert_eq!(state.orders().sold, 1);
        state.observe(&Event::Phase(PhaseBegan { phase: Phase::LoadOver, at: 15 }), None);
        assert_eq!(state.describe(2.0)[0], "finishing operations in flight: 1 order sold");
        let drained = phase(&mut state, Phase::Drain, 20);
        assert_eq!(drained, "letting etcd apply or drop any pending requests; in the measurement window: 1 order sold, 1 sold out");
    }

    fn exited(member: u8) -> Event {
        let change = MemberChange::Exited { exit: ProcessExit::Code(0), expected: true };
        Event::Member(MemberEvent { at: 21, member: MemberIndex(member), change })
    }

    fn started(member: u8) -> Event {
        let change = MemberChange::Started { incarnation: 2, pid: 1 };
        Event::Member(MemberEvent { at: 22, member: MemberIndex(member), change })
    }

    #[test]
    fn a_response_that_arrives_after_the_process_ended_does_not_bring_it_back() {
        let mut state = State::default();
        let responded = Event::Sample(MemberSample { member: MemberIndex(0), at: 21, status: Some(MemberStatus::default()), took: 0 });
        let mut after = |event: &Event| {
            state.observe(event, None);
            state.members().next()
        };
        assert_eq!(after(&responded), Some(MemberState::Leads));
        assert_eq!(after(&exited(0)), Some(MemberState::Down));
        assert_eq!(after(&responded), Some(MemberState::Down));
        assert_eq!(after(&started(0)), Some(MemberState::Down));
        assert_eq!(after(&responded), Some(MemberState::Leads));
    }

    #[test]
    fn generated_requests_are_counted_and_their_restart_announces_no_audit() {
        let mut state = State::default();
        phase(&mut state, Phase::Audit, 20);
        let request = GeneratedRequest {
            text: "Status {}".to_owned(),
            validity: Validity::Valid,
            reply: Reply::Succeeded,
            effect: Effect::Consistent,
            known_bug: None,
        };
        let generated = Some(Box::new(request));
        state.observe(
            &Event::Probe(ProbeAttempt { member: MemberIndex(0), at: 21, probe: "Status".to_owned(), failure: None, generated }),
            None,
        );
        assert_eq!([exited(0), started(0)].map(|event| state.observe(&event, None)), [None, None]);
        assert_eq!(state.describe(0.0), ["sending generated requests: 1 so far"]);
    }

    #[test]
    fn the_restart_before_the_second_audit_is_no_outage() {
        let mut state = State::default();
        order(&mut state, 1, 2, OrderOutcome::Sold { revision: 7 });
        phase(&mut state, Phase::Audit, 20);
        assert_eq!((state.observe(&exited(0), None), state.observe(&exited(1), None)), (None, None));
        assert_eq!(state.describe(0.0).join(" · "), "stopping every member · m1 stopped, m2 stopped");
        assert_eq!(state.observe(&started(0), None).map(|(_, text)| text).as_deref(), Some(RESTARTED));
        assert_eq!(state.observe(&started(1), None), None, "announced once");
        let audited = state.describe(0.0).join(" · ");
        assert_eq!(audited, "auditing every member again after the restart · m1 starting, m2 starting");
        // The end of the run, after the last audit.
        state.observe(&exited(0), None);
        assert!(state.describe(0.0)[0].starts_with("stopping every member"));
    }
}
