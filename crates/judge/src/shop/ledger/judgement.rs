//! Judges each order at the end of the record.

use std::collections::BTreeMap;

use itertools::Itertools;

use super::order::{Acknowledgement, Order, ReplicaSet};
use super::{
    ACKNOWLEDGED, ALTERED_ORDER, CANCELLATIONS_AMONG, CHECK, DIVERGENT_ORDER, LOST_ORDER, Ledger, Location, PHANTOM_ORDER,
    REFUSED_BUT_APPLIED, STORED_ORDERS, UNACKNOWLEDGED_LOST, UNKNOWN, UNKNOWN_ABSENT, UNKNOWN_APPLIED, steps,
};
use crate::core::anomalies::evidence;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::anomaly_table::AnomalyTable;
use crate::core::audits::{MemberSet, member_bit, member_names, members_in, stage_name};
use crate::core::check::End;
use crate::core::phrase::Phrase;
use crate::core::verdict::{Anomaly, Finding};
use crate::shop::actor::Actor;
use crate::shop::{NO_SINGLE_LOG, anomaly, event_by_id};
use ticketcd_history::annotation::NO_REVISION;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::{OrderId, OrderKey, Revision, seconds};

/// The members whose content is evidence, in one audit.
struct Witnesses {
    stage: AuditStage,
    /// The members that were read completely and were not behind any other member.
    present: MemberSet,
    /// If these members lack an order up to this revision, it is absent. A partitioned member may lack later orders.
    until: Revision,
    /// The other members that were read completely, each with the revision that it had reached.
    behind: Vec<(MemberSet, Revision)>,
}

#[derive(Default)]
struct Counts {
    acknowledged: u64,
    acknowledged_beyond_log: u64,
    acknowledged_beyond_audit: u64,
    refused: u64,
    unknown: u64,
    unknown_applied: u64,
    unrecorded: u64,
    of_program: u64,
    unacknowledged_lost: u64,
}

struct Violation {
    kind: &'static AnomalyKind,
    revision: Revision,
    explanation: String,
    members: MemberSet,
}

pub(super) fn build_finding(mut ledger: Ledger, end: &End<'_>) -> Finding {
    ledger.update_all_orders();
    if let Some(final_data) = ledger.final_data.take() {
        ledger.judge_final_seats(&final_data.finish());
    }
    let witnesses: Vec<Witnesses> = ReplicaSet::STAGES.into_iter().filter_map(|stage| ledger.witnesses(stage, end)).collect();
    let mut counts = Counts::default();
    let mut cancellations = BTreeMap::new();
    // Not sorted: the anomalies are sorted by time where they are collected.
    let orders = std::mem::take(&mut ledger.orders);
    for (key, order) in orders.iter() {
        ledger.count(&mut counts, key, order, &witnesses, end);
        let of_outcome = ledger.violation_of_outcome(key, order, end);
        let kind_of_outcome = of_outcome.as_ref().map(|violation| violation.kind);
        let lost_in_log = kind_of_outcome == Some(&LOST_ORDER);
        let was_removed = ledger.locations.contains_key(&(key, &LOST_ORDER));
        let dropped_in_log =
            order.log_revision != 0 && order.copies == 0 && (was_removed || order.is_withdrawn || !ledger.log_has_diverged);
        ledger.report_violation(key, order, of_outcome);
        // A loss is reported once: from the log if possible, else from the audits.
        let is_expected = order.acknowledgement != Acknowledgement::Unplaced || ledger.ids.are_of_program;
        let needs_audit = is_expected && !lost_in_log && !dropped_in_log;
        let in_audit = if needs_audit { violation_in_the_end(order, &witnesses) } else { None };
        let kind_in_audit = in_audit.as_ref().map(|violation| violation.kind);
        ledger.report_violation(key, order, in_audit);
        let is_hit_by = |kind: &'static AnomalyKind| {
            [kind_of_outcome, kind_in_audit].contains(&Some(kind)) || ledger.locations.contains_key(&(key, kind))
        };
        counts.unacknowledged_lost += u64::from(order.acknowledgement != Acknowledgement::Sold && is_hit_by(&LOST_ORDER));
        if ledger.cancellations.contains_key(&key) {
            for (_, counted) in CANCELLATIONS_AMONG.iter().filter(|(kind, _)| is_hit_by(kind)) {
                *cancellations.entry(counted.name.to_owned()).or_default() += 1;
            }
        }
    }
    ledger.describe_locations();
    let reasons = ledger.reasons(&counts, &witnesses, end);
    let everyone = ledger.audits.up_to_date(AuditStage::Healed).count_ones() as usize == end.info.members.len();
    let audits = witnesses.iter().map(|witnesses| u64::from(witnesses.present.count_ones()));
    let mut evidence = evidence([
        (ACKNOWLEDGED.name, counts.acknowledged),
        ("acknowledged_beyond_log", counts.acknowledged_beyond_log),
        ("refused", counts.refused),
        (UNKNOWN.name, counts.unknown),
        (UNKNOWN_APPLIED.name, counts.unknown_applied),
        (UNKNOWN_ABSENT.name, if everyone { counts.unknown - counts.unknown_applied } else { 0 }),
        ("unknown_resolved", if everyone { counts.unknown } else { 0 }),
        ("unrecorded_orders", counts.unrecorded),
        ("cancellations", ledger.cancellations.len() as u64),
        ("other_elements", ledger.other_elements),
        ("log_revisions", ledger.log_revisions),
        ("members_audited", audits.clone().max().unwrap_or(0)),
        ("audits", audits.sum()),
    ]);
    if ledger.ids.are_of_program {
        evidence.insert(STORED_ORDERS.name.to_owned(), counts.of_program);
    }
    if counts.unacknowledged_lost > 0 {
        evidence.insert(UNACKNOWLEDGED_LOST.name.to_owned(), counts.unacknowledged_lost);
    }
    evidence.append(&mut cancellations);
    ledger.anomalies.into_finding(&CHECK, evidence, reasons)
}

impl Ledger {
    fn witnesses(&self, stage: AuditStage, end: &End<'_>) -> Option<Witnesses> {
        let present = self.audits.up_to_date(stage);
        let all = self.audits.complete(stage).count_ones() as usize == end.info.members.len();
        // If all members were read and a majority acknowledged the final barrier write, no order can still be applied.
        let until = if all && self.barrier_held { Revision::MAX } else { self.audits.revision_of(stage, present) };
        let behind = members_in(self.audits.complete(stage) & !present).map(member_bit);
        let behind = behind.map(|member| (member, self.audits.revision_of(stage, member))).collect();
        // An order may be in a value that cannot be parsed, so it is not known to be absent.
        if present == 0 || self.unreadable_values > 0 {
            return None;
        }
        Some(Witnesses { stage, present, until, behind })
    }

    fn count(&self, counts: &mut Counts, key: OrderKey, order: &Order, witnesses: &[Witnesses], end: &End<'_>) {
        match order.acknowledgement {
            Acknowledgement::Sold => {
                counts.acknowledged += 1;
                counts.acknowledged_beyond_log += u64::from(order.acknowledged_revision > self.judged_until(end));
                let until = witnesses.iter().map(|witnesses| witnesses.until).max();
                counts.acknowledged_beyond_audit += u64::from(until.is_some_and(|until| order.acknowledged_revision > until));
            }
            Acknowledgement::Refused => counts.refused += 1,
            Acknowledgement::Unknown => {
                let held = witnesses.iter().any(|witnesses| order.replicas.members_at(witnesses.stage) & witnesses.present != 0);
                counts.unknown += 1;
                counts.unknown_applied += u64::from((order.log_revision != 0 && !order.is_withdrawn) || held);
            }
            Acknowledgement::Unplaced if self.ids.are_of_program => counts.of_program += 1,
            Acknowledgement::Unplaced => counts.unrecorded += u64::from(order.is_present() && self.may_be_unrecorded(key, end)),
        }
    }

    /// The last revision up to which the log can be used as evidence.
    fn judged_until(&self, end: &End<'_>) -> Revision {
        self.log_until.min(end.log.unbroken_until)
    }

    /// Whether every write of the load is in the log and could be read.
    fn has_whole_log(&self, end: &End<'_>) -> bool {
        let is_unbroken = !self.log_has_hole && !self.log_is_unreadable && end.log.missing == 0;
        is_unbroken && end.complete && self.barrier_held && end.audited > 0 && self.judged_until(end) >= end.audited
    }

    /// Whether the placing of the order may be missing from the record: the record is truncated, and this would be the buyer's
    /// last order.
    fn may_be_unrecorded(&self, key: OrderKey, end: &End<'_>) -> bool {
        !end.complete && key.sequence > self.last_placed.get(&key.buyer).copied().unwrap_or(0)
    }

    /// Compares the outcome that the buyer received with where the order was found.
    fn violation_of_outcome(&self, key: OrderKey, order: &Order, end: &End<'_>) -> Option<Violation> {
        let acknowledged = order.acknowledged_revision;
        let written = order.log_revision;
        let at = seconds(order.at);
        let members = order.replicas.in_any_audit();
        match order.acknowledgement {
            Acknowledgement::Unplaced if self.ids.are_of_program => None,
            Acknowledgement::Unplaced if order.is_present() && !self.may_be_unrecorded(key, end) => {
                let place = if written == 0 { String::new() } else { format!(", written at revision {written} ({at:.3} s)") };
                let explanation = format!("it exists{place}, but no buyer of this run placed it");
                Some(Violation { kind: &PHANTOM_ORDER, revision: written, explanation, members })
            }
            Acknowledgement::Refused if order.is_present() => {
                let explanation = match written {
                    0 => format!("it was rejected at {at:.3} s, but is present on {}", member_names(members).join(", ")),
                    _ => format!("it was rejected at {at:.3} s, but was written at revision {written}"),
                };
                Some(Violation { kind: &REFUSED_BUT_APPLIED, revision: written, explanation, members })
            }
            Acknowledgement::Sold if order.is_withdrawn => {
                let explanation = format!("{}, but its entry of revision {written} was removed again", order.in_words());
                Some(Violation { kind: &LOST_ORDER, revision: written, explanation, members: 0 })
            }
            Acknowledgement::Sold if acknowledged == NO_REVISION => {
                if order.is_present() || !self.has_whole_log(end) {
                    return None;
                }
                let explanation = format!("{}, but no revision wrote its id", order.in_words());
                Some(Violation { kind: &LOST_ORDER, revision: NO_REVISION, explanation, members: 0 })
            }
            // The log may have taken this revision from a member with another history.
            Acknowledgement::Sold if members != 0 && end.log.diverged_from.is_some_and(|from| from <= acknowledged || written == 0) => None,
            Acknowledgement::Sold if written != acknowledged && acknowledged <= self.judged_until(end) => {
                if written == 0 {
                    let explanation = format!("{}, but that revision did not write it", order.in_words());
                    Some(Violation { kind: &LOST_ORDER, revision: acknowledged, explanation, members: 0 })
                } else {
                    let explanation = format!("{}, but written at revision {written}", order.in_words());
                    Some(Violation { kind: &ALTERED_ORDER, revision: written, explanation, members: 0 })
                }
            }
            _ => None,
        }
    }

    /// Reports a violation as an anomaly, unless one of the same kind was already reported for this order.
    fn report_violation(&mut self, key: OrderKey, order: &Order, violation: Option<Violation>) {
        let Some(violation) = violation else { return };
        let is_already_reported = self.locations.contains_key(&(key, violation.kind));
        if is_already_reported {
            return;
        }

        let was_placed = order.content != 0;
        let is_in_log = order.log_revision != 0;
        // For an order that no buyer placed, the log shows the user and the event.
        let knows_user_and_event = was_placed || is_in_log;
        let id = self.ids.id(key);
        let user = self.users.name(order.user);
        let event = self.events.name(order.event);
        let of_user_and_event =
            if knows_user_and_event { Phrase::from(format!(" of user {user} for ")) + event_by_id(&event) } else { Phrase::default() };
        let sentence = Phrase::from(format!("Order {id}")) + of_user_and_event + format!(": {}.", violation.explanation);
        let purchase_key = if knows_user_and_event { Some(self.keys.purchase(&user, &event)) } else { None };
        let revision = if violation.revision == NO_REVISION { None } else { Some(violation.revision) };
        let anomaly = anomaly(revision, purchase_key.as_slice(), vec![id], vec![sentence]);

        let members = member_names(violation.members);
        let buyer = self.ids.actor(key);
        let table = table_of_steps(&buyer, order, &violation, &members);
        self.anomalies.add(violation.kind, order.at, Anomaly { members, table, ..anomaly });
    }

    /// Adds to each anomaly the members on which it was found. If it was found in several places, the explanation lists them too.
    fn describe_locations(&mut self) {
        for (kind, anomaly) in self.anomalies.shown_mut() {
            let order = anomaly.orders.first().and_then(|order| order.parse::<OrderId>().ok());
            let Some(Location { in_log, replicas }) = order.and_then(|id| self.locations.get(&(id.key, kind))) else { continue };
            anomaly.members = member_names(replicas.in_any_audit());
            let audits = ReplicaSet::STAGES.into_iter().filter(|stage| replicas.members_at(*stage) != 0);
            let places_in_audits: u32 = audits.clone().map(|stage| replicas.members_at(stage).count_ones()).sum();
            if u32::from(*in_log) + places_in_audits > 1 {
                let mut shown =
                    audits.map(|stage| format!("on {} {}", member_names(replicas.members_at(stage)).join(", "), stage_name(stage)));
                anomaly.explanation.push(format!("It was found {}.", shown.join(", and ")));
            }
        }
    }

    fn reasons(&self, counts: &Counts, witnesses: &[Witnesses], end: &End<'_>) -> Vec<String> {
        let mut reasons = Vec::new();
        if counts.acknowledged + counts.of_program == 0 {
            let others = counts.refused + counts.unknown;
            reasons.push(format!("No order was acknowledged, so durability was not tested; {others} orders had other outcomes."));
        }
        for stage in ReplicaSet::STAGES {
            if stage == AuditStage::Healed || self.audits.any(stage) {
                reasons.extend(self.audits.missing(stage, end.info));
                let behind = member_names(self.audits.complete(stage) & !self.audits.up_to_date(stage));
                reasons.extend(behind.iter().map(|member| format!("Member {member} was behind the others {}.", stage_name(stage))));
            }
        }
        if witnesses.is_empty() && reasons.is_empty() {
            reasons.push("No member was read.".to_owned());
        }
        let Counts { acknowledged_beyond_log: beyond_log, acknowledged_beyond_audit: beyond_audit, unrecorded, .. } = *counts;
        let has_gap = self.log_has_hole || end.log.missing > 0;
        let last = self.judged_until(end);
        if has_gap && end.log.missing == 0 && end.log.diverged_from.is_some() {
            reasons.push(NO_SINGLE_LOG.to_owned());
        } else if has_gap {
            reasons.push(format!("The log of revisions has a gap after revision {}.", self.log_until));
        }
        if self.log_is_unreadable {
            reasons.push(format!("Orders were followed only up to revision {last}, because of an unreadable value."));
        }
        if !has_gap && !self.log_is_unreadable && beyond_log > 0 {
            reasons.push(format!("{beyond_log} acknowledged orders are beyond the last delivered revision {last}."));
        }
        if beyond_audit > 0 {
            reasons.push(format!("{beyond_audit} acknowledged orders are later than what the audited members had applied."));
        }
        if unrecorded > 0 {
            reasons.push(format!("The record is incomplete: it lacks {unrecorded} orders that are in the data."));
        }
        if self.unreadable_values > 0 {
            reasons.push(format!("{} purchase values could not be parsed.", self.unreadable_values));
        }
        reasons
    }
}

impl Order {
    /// Describes what is known about the order's outcome.
    fn in_words(&self) -> String {
        match self.acknowledgement {
            Acknowledgement::Sold if self.acknowledged_revision == NO_REVISION => format!("it was confirmed at {:.3} s", seconds(self.at)),
            Acknowledgement::Sold => {
                format!("it was acknowledged at {:.3} s with revision {}", seconds(self.at), self.acknowledged_revision)
            }
            _ if self.log_revision == 0 => "its outcome is unknown".to_owned(),
            _ => format!("it was written at revision {}", self.log_revision),
        }
    }

    /// Whether it was found anywhere.
    fn is_present(&self) -> bool {
        (self.log_revision != 0 && !self.is_withdrawn) || self.replicas.in_any_audit() != 0
    }
}

/// The table that shows step by step what happened to a lost order, or to one that was rejected but written. Other violations get no table.
fn table_of_steps(buyer: &Actor, order: &Order, violation: &Violation, members: &[String]) -> Option<AnomalyTable> {
    if *violation.kind == REFUSED_BUT_APPLIED {
        return Some(steps::rejected_but_written(buyer, order));
    }
    if *violation.kind != LOST_ORDER {
        return None;
    }
    let finding = if order.is_withdrawn {
        "no longer has it".to_owned()
    } else if !members.is_empty() {
        format!("lacks it at the end, on {}", members.join(", "))
    } else if violation.revision == NO_REVISION {
        "never stored its id".to_owned()
    } else {
        "did not write it at that revision".to_owned()
    };
    Some(steps::missing(buyer, order, &finding))
}

/// The violation of a placed order in the members' final data, if any. A later audit of a member replaces an earlier one.
fn violation_in_the_end(order: &Order, audits: &[Witnesses]) -> Option<Violation> {
    let revision = order.acknowledged_revision.max(order.log_revision);
    let mut having = 0;
    let mut lacking = 0;
    for audit in audits {
        // Members that have diverged rarely end at the same revision. One that is behind must still have what it had reached.
        let reached = audit.behind.iter().filter(|(_, reached)| revision != NO_REVISION && revision <= *reached);
        let members = reached.fold(audit.present, |members, (member, _)| members | member);
        let holders = order.replicas.members_at(audit.stage) & members;
        let is_due = if revision == NO_REVISION { audit.until == Revision::MAX } else { revision <= audit.until };
        // Otherwise these members may simply not have the order yet.
        if holders != 0 || is_due {
            having = (having & !members) | holders;
            lacking = (lacking | members) & !having;
        }
    }
    let lack = || member_names(lacking).join(", ");
    if having != 0 && lacking != 0 {
        let have = member_names(having).join(", ");
        let explanation = format!("{}; in the end it is present on {have} and absent on {}", order.in_words(), lack());
        return Some(Violation { kind: &DIVERGENT_ORDER, revision, explanation, members: lacking });
    }
    let happened = order.acknowledgement == Acknowledgement::Sold || order.log_revision != 0;
    if happened && having == 0 && lacking != 0 {
        let explanation = format!("{}; in the end it is absent on {}", order.in_words(), lack());
        return Some(Violation { kind: &LOST_ORDER, revision, explanation, members: lacking });
    }
    None
}
