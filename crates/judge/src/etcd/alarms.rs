//! Alarms: a raised alarm is listed until it is disarmed, it stops the writes that it forbids, and a corrupted member raises one.
//!
//! Source: etcd's guides to maintenance (space quota) and to data corruption. Alarms go through consensus. `NOSPACE` is judged where a
//! client has raised it, and `CORRUPT` from when a client has seen it. The check `logs` reports a `CORRUPT` alarm that no fault explains.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::calls::Call;
use super::switch::{Change, Period, Switch};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, FaultWindow, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::shared_cluster::SharedScope;
use crate::core::spill::SpillMap;
use crate::core::verdict::{Anomaly, Finding};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::error_table::Cause;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberSample};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::maintenance::{Alarm, AlarmAction, AlarmKind, AlarmRequest, MaintenanceRequest, MaintenanceResponse};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, Response, ResponseBody, TxnOp};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Alarms.as_str(),
    promise: "An alarm stays listed until it is disarmed, no write that it forbids succeeds meanwhile, and the periodic corruption check notices a corrupted member.",
    source: "etcd's guides to maintenance (space quota) and to data corruption",
    kinds: &[&PUT_DESPITE_ALARM, &WRITE_DESPITE_CORRUPTION, &WRONG_ALARMS, &CORRUPTION_UNNOTICED, &HEALTHY_MEMBER_BLAMED],
    basis: Basis::Audits,
    view: None,
    online: false,
    if_shared: SharedScope::Full("no alarm is raised there"),
};

pub static ALARMS_ACKNOWLEDGED: Evidence = Evidence::new(&CHECK, "alarms_acknowledged");

static PUT_DESPITE_ALARM: AnomalyKind = AnomalyKind::new("put_despite_alarm", "A put succeeded while the NOSPACE alarm was raised.");
static WRITE_DESPITE_CORRUPTION: AnomalyKind =
    AnomalyKind::new("write_despite_corruption", "A write or a lease grant succeeded while the CORRUPT alarm was raised.");
static WRONG_ALARMS: AnomalyKind =
    AnomalyKind::new("wrong_alarms", "An alarm list omitted a raised alarm, or included one that had been disarmed.");
static CORRUPTION_UNNOTICED: AnomalyKind = AnomalyKind::new(
    "corruption_unnoticed",
    "A follower's hash differed from the leader's for ten periods of `--corrupt-check-time` and at least 10 s, and no alarm was raised.",
)
.with_details("The fault `corrupt` tests this.");
static HEALTHY_MEMBER_BLAMED: AnomalyKind =
    AnomalyKind::new("healthy_member_blamed", "One member was corrupted, and the CORRUPT alarm named another.")
        .with_details("An operator would replace the healthy member. An alarm without a member ID, as etcd 3.5 raises it, is accepted.");

/// What a successful call did that an alarm forbids. `NOSPACE` forbids only the first.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Write {
    Put,
    Other,
    LeaseGrant,
}

impl Write {
    fn of(request: &Request, response: &Response) -> Option<Self> {
        match request {
            _ if has_put(request, response) => Some(Self::Put),
            Request::LeaseGrant { .. } => Some(Self::LeaseGrant),
            // Under `CORRUPT`, etcd refuses even a deletion that finds no key.
            Request::Delete(_) => Some(Self::Other),
            _ => response.wrote().then_some(Self::Other),
        }
    }

    fn in_words(self) -> &'static str {
        match self {
            Self::Put => "put a key",
            Self::Other => "was accepted as a write",
            Self::LeaseGrant => "was granted a lease",
        }
    }
}

#[derive(Default)]
pub struct Alarms {
    run_tag: String,
    /// `NOSPACE`, by the member id that it was raised for.
    switches: BTreeMap<u64, Switch>,
    /// From when a list showed `CORRUPT` until it was asked to be disarmed.
    corrupt: Vec<Range<Nanos>>,
    /// Each corrupted member that raised no alarm, with its fault, the end of that, and how long it waited.
    unnoticed: Vec<(MemberIndex, u32, Nanos, Nanos)>,
    /// What each member reported, whenever that changed.
    roles: BTreeMap<MemberIndex, Vec<Role>>,
    /// The writes since the first alarm, numbered, with when each was sent and done.
    writes: SpillMap<(Call, Write, Nanos, Nanos)>,
    write_count: i64,
    lists: Vec<(Call, Range<Nanos>, Vec<Alarm>)>,
    /// Requests to raise an alarm, whether or not they took effect, and `CORRUPT` alarms that were seen.
    raised: u64,
    acknowledged: u64,
    puts_rejected: u64,
}

/// A member's ID, which changes when it is replaced, and whether it leads.
struct Role {
    since: Nanos,
    member_id: u64,
    is_leader: bool,
}

impl Check for Alarms {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Call | ObservationKind::Event)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Event(Event::Fault(FaultEvent { fault, at, stage })) = *observation
            && let FaultStage::Effect(FaultEffect::CorruptionUnnoticed { member, waited }) = *stage
        {
            self.unnoticed.push((member, *fault, *at, waited));
        }
        if let Observation::Event(Event::Sample(MemberSample { member, at, status: Some(status), .. })) = observation {
            let role = Role { since: *at, member_id: status.member_id, is_leader: status.leader_id == status.member_id };
            let roles = self.roles.entry(*member).or_default();
            if roles.last().is_none_or(|last| last.member_id != role.member_id || last.is_leader != role.is_leader) {
                roles.push(role);
            }
        }
        let Observation::Call(invoke, returned) = *observation else { return };
        match (&invoke.request, returned) {
            (Request::Maintenance(MaintenanceRequest::Alarm(request)), _) => self.alarm_call(request, invoke, returned),
            (request, Some(Return { done, outcome: CallOutcome::Ok(response), .. })) if self.raised > 0 => {
                if let Some(write) = Write::of(request, response) {
                    self.writes.insert(self.write_count, (Call::new(invoke), write, invoke.sent, *done));
                    self.write_count += 1;
                }
            }
            (_, Some(returned)) if self.raised > 0 && returned.outcome.cause() == Some(Cause::NoSpace) => self.puts_rejected += 1,
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.raised > 0 || !self.unnoticed.is_empty()
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let mut anomalies = Anomalies::default();
        for (member_id, switch) in &self.switches {
            self.check_against_alarm_periods(*member_id, &switch.periods().collect::<Vec<_>>(), &mut anomalies);
        }
        self.check_writes_under_corrupt(&mut anomalies);
        let lists = self.lists.len() as u64;
        let mut lacking = (lists + self.puts_rejected == 0)
            .then(|| "An alarm was requested, but no list of alarms and no rejected put shows whether it took effect.".to_owned());
        for &(member, fault, at, waited) in &self.unnoticed {
            let (name, waited) = (member.name(), seconds(waited));
            let what = format!(
                "A value in {name}'s database was altered. Its hash differed from the leader's for {waited:.1} s, and no alarm was raised."
            );
            if end.was_alone(fault) {
                anomalies.add(&CORRUPTION_UNNOTICED, at, Anomaly::of_member(member, vec![what]));
            } else {
                lacking = Some(format!("{what} Another fault may have kept the leader from checking."));
            }
        }
        for fault in end.faults.iter().filter(|fault| fault.corrupts) {
            let Some((at, anomaly)) = self.alarm_for_another_member(fault) else { continue };
            if end.was_alone(fault.fault) && !self.has_led_during(fault) {
                anomalies.add(&HEALTHY_MEMBER_BLAMED, at, anomaly);
            } else {
                lacking =
                    Some(format!("{} The corrupted member was the leader, or another fault was in force.", anomaly.explanation.join(" ")));
            }
        }
        let counts = evidence([
            ("alarms_raised", self.raised),
            (ALARMS_ACKNOWLEDGED.name, self.acknowledged),
            ("lists_judged", lists),
            ("puts_rejected", self.puts_rejected),
        ]);
        anomalies.into_finding(&CHECK, counts, lacking)
    }
}

impl Alarms {
    pub fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.clone(), ..Self::default() }
    }

    fn alarm_call(&mut self, request: &AlarmRequest, invoke: &Invoke, returned: Option<&Return>) {
        if request.action == AlarmAction::List {
            if let Some(Return { done, outcome: CallOutcome::Ok(Response { body, .. }), .. }) = returned
                && let ResponseBody::Maintenance(MaintenanceResponse::Alarms(listed)) = body
            {
                self.lists.push((Call::new(invoke), invoke.sent..*done, listed.clone()));
                let is_known = self.corrupt.last().is_some_and(|period| period.end > invoke.sent);
                if !is_known && listed.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
                    self.corrupt.push(*done..Nanos::MAX);
                    self.raised += 1;
                    self.acknowledged += 1;
                }
            }
        } else if request.action == AlarmAction::Disarm && request.alarm.kind == AlarmKind::Corrupt {
            self.corrupt.iter_mut().for_each(|period| period.end = period.end.min(invoke.sent));
        } else if let Some(change) = Change::from_call(invoke, returned).filter(|_| request.alarm.kind == AlarmKind::NoSpace) {
            let is_raised = request.action == AlarmAction::Raise;
            self.raised += u64::from(is_raised);
            self.acknowledged += u64::from(is_raised && matches!(returned, Some(Return { outcome: CallOutcome::Ok(_), .. })));
            self.switches.entry(request.alarm.member_id).or_default().set(is_raised, change);
        }
    }

    /// The first list during a corruption that names a member which was not corrupted.
    fn alarm_for_another_member(&self, fault: &FaultWindow) -> Option<(Nanos, Anomaly)> {
        let [corrupted] = fault.members[..] else { return None };
        let own_roles = self.roles.get(&corrupted)?;
        let is_wrong = |alarm: &&Alarm| {
            alarm.kind == AlarmKind::Corrupt && alarm.member_id != 0 && own_roles.iter().all(|role| role.member_id != alarm.member_id)
        };
        let mut lists = self.lists.iter().filter(|(_, during, _)| fault.is_in_force(during.start, during.start));
        let (call, at, blamed_id) =
            lists.find_map(|(call, during, listed)| Some((call, during.end, listed.iter().find(is_wrong)?.member_id)))?;
        let blamed = self.roles.iter().find(|(_, roles)| roles.iter().any(|role| role.member_id == blamed_id));
        let blamed = blamed.map_or_else(|| format!("member {blamed_id:x}"), |(member, _)| member.name());
        let contradiction = format!("Only the database of {} had been altered.", corrupted.name());
        Some((at, call.contradicted(&self.run_tag, at, &format!("listed a CORRUPT alarm for {blamed}"), contradiction)))
    }

    /// A leader takes its own hash for the right one, so a corrupted leader blames a follower.
    fn has_led_during(&self, fault: &FaultWindow) -> bool {
        let mut roles = fault.members.iter().filter_map(|member| self.roles.get(member)).flatten();
        roles.any(|role| role.is_leader && fault.is_in_force(role.since, role.since))
    }

    fn check_writes_under_corrupt(&self, anomalies: &mut Anomalies) {
        for period in &self.corrupt {
            for (_, (call, write, _, done)) in self.writes.iter().filter(|(_, (.., sent, done))| period.start < *sent && *done < period.end)
            {
                let contradiction = format!("The CORRUPT alarm had been listed at {:.3} s, and was not disarmed.", seconds(period.start));
                anomalies.add(&WRITE_DESPITE_CORRUPTION, done, call.contradicted(&self.run_tag, done, write.in_words(), contradiction));
            }
        }
    }

    fn check_against_alarm_periods(&self, member_id: u64, periods: &[Period], anomalies: &mut Anomalies) {
        let raised_before = |during: &Range<Nanos>| {
            let period = periods.iter().find(|period| period.holds_throughout(during))?;
            Some(format!("The NOSPACE alarm had been raised at {:.3} s, and was not disarmed.", seconds(period.must.start)))
        };
        for (_, (call, write, sent, done)) in self.writes.iter().filter(|(_, (_, write, ..))| *write == Write::Put) {
            if let Some(contradiction) = raised_before(&(sent..done)) {
                anomalies.add(&PUT_DESPITE_ALARM, done, call.contradicted(&self.run_tag, done, write.in_words(), contradiction));
            }
        }
        for (call, during, listed) in &self.lists {
            let (response, contradiction) = if listed.contains(&Alarm { member_id, kind: AlarmKind::NoSpace }) {
                let is_possible = periods.iter().any(|period| period.may_hold_in(during));
                ("listed the NOSPACE alarm", (!is_possible).then(|| "It had been disarmed before the call was sent.".to_owned()))
            } else {
                ("listed no NOSPACE alarm", raised_before(during))
            };
            if let Some(contradiction) = contradiction {
                anomalies.add(&WRONG_ALARMS, during.end, call.contradicted(&self.run_tag, during.end, response, contradiction));
            }
        }
    }
}

/// A put in a nested transaction does not count: not every release charges it to the quota.
fn has_put(request: &Request, response: &Response) -> bool {
    match (request, &response.body) {
        (Request::Txn(txn), ResponseBody::Txn { succeeded, .. }) => {
            let branch = if *succeeded { &txn.success } else { &txn.failure };
            branch.iter().any(|operation| matches!(operation, TxnOp::Put(_)))
        }
        _ => matches!(request, Request::Put(_)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::verdict::Verdict;
    use crate::testing::{Etcd, anomalies_of, finding_of};
    use ticketcd_history::event::MemberStatus;
    use ticketcd_history::fault::{DiskChange, FaultAction};
    use ticketcd_history::request::{Put, Txn, delete, get};

    const ALARM: Alarm = Alarm { member_id: 1, kind: AlarmKind::NoSpace };

    fn call(etcd: &mut Etcd, action: AlarmAction, listed: &[Alarm]) {
        let request = Request::Maintenance(MaintenanceRequest::Alarm(AlarmRequest { action, alarm: ALARM }));
        etcd.responded(1, request, ResponseBody::Maintenance(MaintenanceResponse::Alarms(listed.to_vec())));
    }

    /// What is found in a list and a put after the alarm was raised, and perhaps disarmed.
    fn found(is_disarmed: bool, listed: &[Alarm]) -> Vec<String> {
        let mut etcd = Etcd::default();
        call(&mut etcd, AlarmAction::Raise, &[ALARM]);
        if is_disarmed {
            call(&mut etcd, AlarmAction::Disarm, &[ALARM]);
        }
        call(&mut etcd, AlarmAction::List, listed);
        etcd.call(2, Request::Put(Put { key: "a".into(), ..Put::default() }));
        anomalies_of(&etcd.finish(), "alarms")
    }

    #[test]
    fn an_alarm_holds_exactly_until_it_is_disarmed() {
        assert_eq!(found(true, &[]), [""; 0]);
        assert_eq!(found(true, &[ALARM]), ["wrong_alarms"]);
        assert_eq!(found(false, &[ALARM]), ["put_despite_alarm"]);
        assert_eq!(found(false, &[]), ["wrong_alarms", "put_despite_alarm"]);
    }

    #[test]
    fn an_alarm_also_stops_the_put_of_a_transaction() {
        let found_in = |txn: Txn| {
            let mut etcd = Etcd::default();
            call(&mut etcd, AlarmAction::Raise, &[ALARM]);
            etcd.call(2, Request::Txn(txn));
            anomalies_of(&etcd.finish(), "alarms")
        };
        let put = || vec![TxnOp::Put(Put { key: "a".into(), ..Put::default() })];
        assert_eq!(found_in(Txn { success: put(), ..Txn::default() }), ["put_despite_alarm"]);
        assert_eq!(found_in(Txn { failure: put(), ..Txn::default() }), [""; 0]);
    }

    #[test]
    fn no_write_succeeds_from_the_listing_of_corrupt_until_it_is_disarmed() {
        let found = |is_disarmed: bool, write: &Request| {
            let (mut etcd, alarm) = (Etcd::default(), Alarm { member_id: 2, kind: AlarmKind::Corrupt });
            call(&mut etcd, AlarmAction::List, &[alarm]);
            if is_disarmed {
                let disarm = MaintenanceRequest::Alarm(AlarmRequest { action: AlarmAction::Disarm, alarm });
                etcd.without_response(1, Request::Maintenance(disarm), false);
            }
            etcd.call(2, write.clone());
            anomalies_of(&etcd.finish(), "alarms")
        };
        let put = Request::Put(Put { key: "a".into(), ..Put::default() });
        for write in [put, Request::Delete(delete(get("a".into()))), Request::LeaseGrant { id: 7, ttl: 60 }] {
            assert_eq!((found(false, &write), found(true, &write)), (vec!["write_despite_corruption".to_owned()], vec![]), "{write:?}");
        }
    }

    #[test]
    fn a_deletion_is_allowed_without_space() {
        let mut etcd = Etcd::default();
        call(&mut etcd, AlarmAction::Raise, &[ALARM]);
        etcd.call(2, Request::Delete(delete(get("a".into()))));
        assert_eq!(anomalies_of(&etcd.finish(), "alarms"), [""; 0]);
    }

    #[test]
    fn a_corruption_must_be_noticed_unless_another_fault_is_in_the_way() {
        let judged = |faults| {
            let mut etcd = Etcd::default();
            etcd.overlapping_faults(faults, FaultEffect::CorruptionUnnoticed { member: MemberIndex(1), waited: 10 });
            finding_of(&etcd.finish(), "alarms").unwrap()
        };
        assert_eq!(judged(1).anomalies[0].kind, "corruption_unnoticed");
        assert_eq!(judged(2).verdict, Verdict::Unknown);
    }

    #[test]
    fn the_alarm_must_name_the_corrupted_member_or_none() {
        let judged = |blamed_id, leader_id| {
            let mut etcd = Etcd::default();
            let member = MemberIndex(1);
            let actions = vec![FaultAction::Disk { member, change: DiskChange::Corrupted }];
            let stage = FaultStage::Injected { members: vec![member], actions, leader: None };
            etcd.record(|at| Event::Fault(FaultEvent { fault: 0, at, stage }));
            let status = Some(MemberStatus { member_id: 2, leader_id, ..MemberStatus::default() });
            etcd.record(|at| Event::Sample(MemberSample { member, at, status, took: 0 }));
            call(&mut etcd, AlarmAction::List, &[Alarm { member_id: blamed_id, kind: AlarmKind::Corrupt }]);
            finding_of(&etcd.finish(), "alarms").unwrap()
        };
        assert_eq!([judged(2, 1).verdict, judged(0, 1).verdict], [Verdict::Pass; 2]);
        assert_eq!(judged(3, 1).anomalies[0].kind, "healthy_member_blamed");
        assert_eq!(judged(3, 2).verdict, Verdict::Unknown, "a corrupted leader blames a follower");
    }

    #[test]
    fn an_alarm_that_nothing_shows_is_unknown() {
        let mut etcd = Etcd::default();
        let raise = Request::Maintenance(MaintenanceRequest::Alarm(AlarmRequest { action: AlarmAction::Raise, alarm: ALARM }));
        etcd.without_response(1, raise, false);
        assert_eq!(finding_of(&etcd.finish(), "alarms").unwrap().verdict, Verdict::Unknown);

        let mut etcd = Etcd::default();
        call(&mut etcd, AlarmAction::Raise, &[ALARM]);
        call(&mut etcd, AlarmAction::List, &[ALARM]);
        assert_eq!(finding_of(&etcd.finish(), "alarms").unwrap().verdict, Verdict::Pass);
    }
}
