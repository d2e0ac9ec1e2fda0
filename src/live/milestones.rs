//! The progress lines of a run without `--verbose`: one for each phase and each fault, and one for whatever goes wrong.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use ticketcd_client::gate::SaleGate;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, Phase};
use ticketcd_history::fault::{DiskChange, FaultAction, FaultEffect, FaultTarget, Leadership, NotInjected};
use ticketcd_history::names::FaultKind;
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::run_info::CrowdInfo;
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_judge::explain;
use ticketcd_report::fault_name;

use crate::scenario::describe_crowd;
use ticketcd_report::numbers::{counted, list};

/// How long the line of a fault waits for the leader's successor. An election normally takes one or two seconds.
const SUCCESSOR_WAIT: Nanos = 3_000_000_000;

/// Something to say about a moment of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Milestone {
    pub(super) at: Nanos,
    pub(super) text: String,
}

/// A sale to ticketcd's own buyers.
#[derive(Clone, Default)]
pub struct Sale {
    pub buyers: u64,
    /// Present if fans take the place of the buyers.
    pub crowd: Option<CrowdInfo>,
    /// `None` unless the scenario gives an exact total.
    pub tickets: Option<u64>,
    /// Present if the sell-out is worth a line.
    pub gate: Option<Arc<SaleGate>>,
}

struct Planned {
    kind: FaultKind,
    target: FaultTarget,
}

/// The line of a fault that has hit the leader. It is held back, so that it can also name the successor.
struct Succession {
    fault: u32,
    old_leader: MemberIndex,
    line: Milestone,
}

#[derive(Default)]
pub(super) struct Milestones {
    pub(super) sale: Option<Sale>,
    has_warmed_up: bool,
    has_load_begun: bool,
    has_announced_sell_out: bool,
    planned: FxHashMap<u32, Planned>,
    succession: Option<Succession>,
}

impl Milestones {
    /// The lines that are due after an event. `detail` is what `--verbose` says about the event.
    pub(super) fn observe(&mut self, event: &Event, detail: Option<Milestone>) -> Vec<Milestone> {
        let line = match event {
            Event::Fault(fault) => return self.observe_fault(fault, detail),
            Event::Phase(began) => self.describe_phase(began.phase, detail).map(|text| Milestone { at: began.at, text }),
            Event::Program(ProgramEvent { at, change: ProgramChange::Started { .. } }) => {
                Some(Milestone { at: *at, text: "started the program".to_owned() })
            }
            Event::Ended(ended) => Some(Milestone { at: ended.at, text: "checking the history".to_owned() }),
            // Fans keep coming after the sell-out, so it is not the end of their load.
            Event::WatchBatch(batch) if self.has_fans() && !self.has_announced_sell_out && self.is_sold_out() => {
                self.has_announced_sell_out = true;
                Some(Milestone { at: batch.at, text: "sold out".to_owned() })
            }
            _ => detail,
        };
        self.in_order(line)
    }

    /// The line that was held back, once it has waited long enough.
    pub(super) fn overdue(&mut self, now: Nanos) -> Option<Milestone> {
        let succession = self.succession.take_if(|succession| now >= succession.line.at + SUCCESSOR_WAIT)?;
        Some(succession.line)
    }

    pub(super) fn is_holding_back(&self) -> bool {
        self.succession.is_some()
    }

    /// A line that was held back is older than any new line, so it comes first.
    fn in_order(&mut self, line: Option<Milestone>) -> Vec<Milestone> {
        let Some(line) = line else { return Vec::new() };
        let mut lines = Vec::from_iter(self.succession.take().map(|succession| succession.line));
        lines.push(line);
        lines
    }

    fn describe_phase(&mut self, phase: Phase, detail: Option<Milestone>) -> Option<String> {
        self.has_load_begun |= matches!(phase, Phase::Calibration | Phase::WarmUp | Phase::Measurement);
        let text = match phase {
            Phase::Calibration | Phase::WarmUp => {
                self.has_warmed_up |= detail.is_some();
                detail?.text
            }
            // Scripts wait for the word "measuring" to know that the load has begun.
            Phase::Measurement => match &self.sale {
                Some(sale) if !self.has_warmed_up => {
                    let tickets = sale.tickets.map(|tickets| format!(" of {}", counted(tickets, "ticket"))).unwrap_or_default();
                    let customers = sale.crowd.map_or_else(|| counted(sale.buyers, "buyer"), describe_crowd);
                    format!("measuring a sale{tickets} to {customers}")
                }
                _ => "measuring".to_owned(),
            },
            Phase::Recovery => "all faults healed".to_owned(),
            Phase::LoadOver if self.is_sold_out() && !self.has_announced_sell_out => "sold out".to_owned(),
            Phase::LoadOver => "the load is over".to_owned(),
            // Otherwise its line says why the load did not begin.
            Phase::Drain if self.has_load_begun => return None,
            Phase::Seed | Phase::Drain | Phase::Audit => detail?.text,
        };
        Some(text)
    }

    fn has_fans(&self) -> bool {
        self.sale.as_ref().is_some_and(|sale| sale.crowd.is_some())
    }

    fn is_sold_out(&self) -> bool {
        let gate = self.sale.as_ref().and_then(|sale| sale.gate.as_ref());
        gate.is_some_and(|gate| gate.is_sold_out())
    }

    fn observe_fault(&mut self, event: &FaultEvent, detail: Option<Milestone>) -> Vec<Milestone> {
        let number = event.fault + 1;
        match &event.stage {
            FaultStage::Planned { kind, target, .. } => {
                self.planned.insert(event.fault, Planned { kind: kind.clone(), target: target.clone() });
                Vec::new()
            }
            FaultStage::Injected { members, actions, leader } => {
                let hit_leader = leader.map(|leader| leader.member).filter(|leader| members.contains(leader));
                let planned = self.planned.get(&event.fault);
                let what = describe_injection(planned, members, actions, hit_leader);
                let line = Milestone { at: event.at, text: format!("fault {number}: {what}") };
                let stops_members = planned.is_some_and(|planned| verb(planned).is_some());
                let Some(old_leader) = hit_leader.filter(|_| stops_members) else { return self.in_order(Some(line)) };
                let earlier = self.succession.replace(Succession { fault: event.fault, old_leader, line });
                Vec::from_iter(earlier.map(|succession| succession.line))
            }
            FaultStage::Effect(FaultEffect::LeaderElected(elected)) => Vec::from_iter(self.with_successor(event.fault, *elected)),
            FaultStage::Assessed(assessment) if !assessment.had_effect => {
                self.in_order(Some(Milestone { at: event.at, text: format!("fault {number} had no visible effect") }))
            }
            // Whoever has pressed Ctrl-C knows why the remaining faults don't come.
            FaultStage::NotInjected(NotInjected::Interrupted) => Vec::new(),
            FaultStage::NotInjected(_) | FaultStage::NotRecovered { .. } => self.in_order(detail),
            FaultStage::Effect(_) | FaultStage::Assessed(_) | FaultStage::Healed { .. } => Vec::new(),
        }
    }

    fn with_successor(&mut self, fault: u32, elected: Leadership) -> Option<Milestone> {
        let Succession { old_leader, line, .. } = self.succession.take_if(|succession| succession.fault == fault)?;
        let outcome = if elected.member == old_leader { "was elected again" } else { "took over" };
        Some(Milestone { at: line.at, text: format!("{}; then {} {outcome}", line.text, elected.member.name()) })
    }
}

/// What a fault did, without process ids and single links.
fn describe_injection(planned: Option<&Planned>, members: &[MemberIndex], actions: &[FaultAction], leader: Option<MemberIndex>) -> String {
    if let Some(planned @ Planned { kind, target }) = planned {
        if let Some(verb) = verb(planned).or_else(|| verb_for_disks(actions)) {
            return format!("{verb} {}", victims(members, leader));
        }
        let is_on_links = actions.iter().any(|action| matches!(action, FaultAction::Links { .. }));
        // The first action of these two would read like a single kill or pause.
        let is_repeated = matches!(kind, FaultKind::CrashLoop | FaultKind::SlowCpu);
        if is_on_links || is_repeated || actions.is_empty() {
            return fault_name(kind, target, members);
        }
    }
    let mut actions = actions.to_vec();
    for action in &mut actions {
        if let FaultAction::Process(process) = action {
            process.pid = None;
        }
    }
    explain::applied(&actions, members, None)
}

/// The verb of a fault that takes its members out of the cluster for a while.
fn verb(planned: &Planned) -> Option<&'static str> {
    match planned.kind {
        FaultKind::Kill => Some("killed"),
        FaultKind::Terminate => Some("terminated"),
        FaultKind::Pause => Some("paused"),
        FaultKind::Restart => Some("restarting"),
        FaultKind::PowerLoss => Some("cut the power of"),
        FaultKind::NewDisk => Some("replacing"),
        FaultKind::Partition if matches!(planned.target, FaultTarget::Isolate(_)) => Some("cut off"),
        _ => None,
    }
}

fn verb_for_disks(actions: &[FaultAction]) -> Option<&'static str> {
    let FaultAction::Disk { change, .. } = actions.first()? else { return None };
    match change {
        DiskChange::Slow { .. } | DiskChange::SlowDatabase { .. } => Some("slowed the disk of"),
        DiskChange::Full => Some("filled the disk of"),
        DiskChange::Failing => Some("broke the disk of"),
        _ => None,
    }
}

/// `the leader m1`, or `m1 (the leader) and m3`.
fn victims(members: &[MemberIndex], leader: Option<MemberIndex>) -> String {
    if let ([_], Some(leader)) = (members, leader) {
        return format!("the leader {}", leader.name());
    }
    let name = |member: &MemberIndex| if Some(*member) == leader { format!("{} (the leader)", member.name()) } else { member.name() };
    list(members.iter().map(name), "and")
}

#[cfg(test)]
mod tests {
    use ticketcd_history::fault::{ActionOutcome, ActionResult, ProcessAction, ProcessOperation, TargetRole};

    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    fn stage(milestones: &mut Milestones, fault: u32, at: Nanos, stage: FaultStage) -> Vec<String> {
        let lines = milestones.observe(&Event::Fault(FaultEvent { fault, at, stage }), None);
        lines.into_iter().map(|line| line.text).collect()
    }

    /// Injects a fault while m1 leads.
    fn inject(milestones: &mut Milestones, fault: u32, kind: FaultKind, member: u8) -> Vec<String> {
        let member = MemberIndex(member);
        let target = FaultTarget::Members(TargetRole::Any);
        stage(milestones, fault, 0, FaultStage::Planned { kind, target, due: 0, survivable: true, miss: None, by_hand: None });
        let result = ActionResult::Succeeded(ActionOutcome::Done);
        let action = FaultAction::Process(ProcessAction { member, pid: Some(77), operation: ProcessOperation::Kill, result, etcd: None });
        let leader = Some(Leadership { member: MemberIndex(0), term: 2 });
        stage(milestones, fault, SECOND, FaultStage::Injected { members: vec![member], actions: vec![action], leader })
    }

    fn elected(member: u8) -> FaultStage {
        FaultStage::Effect(FaultEffect::LeaderElected(Leadership { member: MemberIndex(member), term: 3 }))
    }

    #[test]
    fn a_fault_on_the_leader_has_one_line_that_names_the_successor() {
        let mut milestones = Milestones::default();
        assert!(inject(&mut milestones, 0, FaultKind::Kill, 0).is_empty());
        assert_eq!(stage(&mut milestones, 0, 2 * SECOND, elected(2)), ["fault 1: killed the leader m1; then m3 took over"]);
        assert!(stage(&mut milestones, 0, 3 * SECOND, elected(1)).is_empty());
        assert!(stage(&mut milestones, 0, 4 * SECOND, FaultStage::Healed { actions: Vec::new(), recovered_after: 1 }).is_empty());
    }

    #[test]
    fn without_a_successor_the_line_comes_after_a_few_seconds_or_before_the_next_line() {
        let mut milestones = Milestones::default();
        inject(&mut milestones, 0, FaultKind::Kill, 0);
        assert_eq!(milestones.overdue(2 * SECOND), None);
        assert_eq!(milestones.overdue(4 * SECOND), Some(Milestone { at: SECOND, text: "fault 1: killed the leader m1".to_owned() }));

        inject(&mut milestones, 1, FaultKind::Pause, 0);
        assert_eq!(inject(&mut milestones, 2, FaultKind::Corrupt, 1), ["fault 2: paused the leader m1", "fault 3: killed m2"]);
    }
}
