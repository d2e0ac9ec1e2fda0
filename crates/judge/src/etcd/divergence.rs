//! Divergence: members that deliver different content for one revision. It is the root cause of every later finding.

use std::collections::BTreeMap;

use itertools::Itertools;

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::{AnomalyKind, Symptom};
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::excerpt::{excerpt, first_difference};
use crate::core::revision_log::Disagreement;
use crate::core::shared_cluster::SharedScope;
use crate::core::spill::ValueBudget;
use crate::core::verdict::{Anomaly, Finding};
use ticketcd_history::names::CheckName;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{MemberIndex, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Divergence.as_str(),
    promise: "All members deliver the same content for the same revision.",
    source: "Raft's state machine safety",
    kinds: &[&MEMBERS_DISAGREE, &REVISION_REWRITTEN],
    basis: Basis::Deliveries,
    view: None,
    online: true,
    if_shared: SharedScope::WithinPrefix("only revisions that change a key under the prefix are delivered"),
};

pub static DELIVERIES_COMPARED: Evidence = Evidence::new(&CHECK, "deliveries_compared");

static MEMBERS_DISAGREE: AnomalyKind =
    AnomalyKind::new("members_disagree", "Two members delivered different content for the same revision.").showing(Symptom::MembersDiffer);
static REVISION_REWRITTEN: AnomalyKind = AnomalyKind::new(
    "revision_rewritten",
    "A member delivered the same revision twice with different content, before any other member had delivered it.",
)
.with_details(
    "If another member delivered it first, this is reported as `members_disagree` instead. The exception is a cluster that rolled \
     back to an earlier revision in between and whose members agree in the end.",
)
.showing(Symptom::MembersDiffer);

/// Disagreements that other members may still join.
const PENDING_MAX: usize = 1_024;

/// The disagreements so far.
#[derive(Default)]
pub struct Divergence {
    anomalies: Anomalies,
    /// Those of the highest revisions: another member may still deliver the same second content, which belongs to the same disagreement.
    pending: BTreeMap<Revision, Vec<Pending>>,
    pending_count: usize,
    values: ValueBudget,
}

/// A disagreement, with all members that delivered its second content.
type Pending = (Disagreement, Vec<MemberIndex>);

impl Divergence {
    fn add(&mut self, disagreement: &Disagreement) {
        let Disagreement { revision, member, .. } = *disagreement;
        if disagreement.others == [member] {
            self.anomalies.add(&REVISION_REWRITTEN, disagreement.at, describe(disagreement, &[member]));
            return;
        }
        let pending = self.pending.entry(revision).or_default();
        match pending.iter_mut().find(|(other, _)| other.events == disagreement.events) {
            Some((_, members)) if members.contains(&member) => {}
            Some((_, members)) => members.push(member),
            None => {
                let events = self.values.keep_events(&disagreement.events);
                let other_events = disagreement.other_events.as_ref().map(|events| self.values.keep_events(events));
                pending.push((Disagreement { events, other_events, others: disagreement.others.clone(), ..*disagreement }, vec![member]));
                self.pending_count += 1;
            }
        }
        self.decide_beyond(PENDING_MAX);
    }

    /// Reports the disagreements of the lowest revisions until at most `count_max` are pending.
    fn decide_beyond(&mut self, count_max: usize) {
        while self.pending_count > count_max {
            for (disagreement, mut members) in self.pending.pop_first().unwrap_or_default().1 {
                self.pending_count -= 1;
                members.sort_unstable();
                self.anomalies.add(&MEMBERS_DISAGREE, disagreement.at, describe(&disagreement, &members));
            }
        }
    }
}

impl Check for Divergence {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        kind == ObservationKind::Delivery
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Disagreement(disagreement) = observation {
            self.add(disagreement);
        }
    }

    fn alarm(&self) -> Option<String> {
        let pending = || self.pending.values().flatten().next().map(|(first, members)| describe(first, members).explanation.join(" "));
        self.anomalies.alarm().or_else(pending)
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        self.decide_beyond(0);
        // A member is the odd one out only if all others have delivered the revision.
        for (_, anomaly) in self.anomalies.shown_mut().filter(|(_, anomaly)| anomaly.members.len() < end.info.members.len()) {
            anomaly.suspect = None;
        }
        let log = end.log;
        let counts = evidence([("revisions", log.revisions), (DELIVERIES_COMPARED.name, log.compared)]);
        let lacking = match (log.revisions, log.members, log.compared) {
            (0, ..) => Some("No collector delivered a revision."),
            // One member cannot disagree with another.
            (_, 0 | 1, _) => None,
            (.., 0) => Some("No revision was delivered by two members, so nothing could be compared."),
            _ => None,
        };
        self.anomalies.into_finding(&CHECK, counts, lacking.map(str::to_owned))
    }
}

/// Restates disagreements that `cause` explains: the whole cluster went back, and made the same revisions a second time. Its members
/// delivered them at different times, and never held different data.
pub fn restate_as_rewritten(finding: &mut Finding, cause: &str) {
    let total = finding.anomalies.iter().map(|group| group.count).sum();
    finding.anomalies.truncate(1);
    for group in &mut finding.anomalies {
        (group.kind, group.count) = (REVISION_REWRITTEN.name.to_owned(), total);
        for anomaly in [&mut group.first, &mut group.worst, &mut group.last] {
            let revision = anomaly.revision.unwrap_or_default();
            let rewritten = format!("Revision {revision} was delivered with different content before and after that.");
            anomaly.explanation.splice(..anomaly.explanation.len().min(1), [cause.to_owned(), rewritten]);
        }
    }
}

/// Describes who delivered what, and the differences.
fn describe(disagreement: &Disagreement, members: &[MemberIndex]) -> Anomaly {
    let Disagreement { revision, at, events, others, other_events, .. } = disagreement;
    let names = |members: &[MemberIndex]| members.iter().map(|member| member.name()).join(" and ");
    let (moment, who, they) = (seconds(*at), names(members), names(others));
    let (summary, there, here) = if *others == [disagreement.member] {
        let summary = format!("{who} delivered revision {revision} twice, the second time ({moment:.3} s) with different content.");
        (summary, "The first time".to_owned(), "The second time".to_owned())
    } else {
        let summary = format!("Members disagree about revision {revision}: {they} delivered one content, {who} another ({moment:.3} s).");
        (summary, format!("On {they}"), format!("On {who}"))
    };
    let mut explanation = vec![summary];
    match other_events {
        Some(other_events) => {
            explanation.push(format!("{there} it {}.", changes_in_words(other_events, events)));
            explanation.push(format!("{here} it {}.", changes_in_words(events, other_events)));
        }
        None => explanation.push(format!("On {who} it {}.", changes_in_words(events, &[]))),
    }
    let keys = events.iter().chain(other_events.iter().flatten()).map(|event| event.kv.key.to_text()).sorted().dedup().collect_vec();
    let suspect = match (others.as_slice(), members) {
        ([alone], [_, _, ..]) | ([_, _, ..], [alone]) => Some(alone.name()),
        _ => None,
    };
    let members = others.iter().chain(members).sorted().dedup().map(|member| member.name()).collect();
    Anomaly { explanation, severity: keys.len() as u64, revision: Some(*revision), keys, members, suspect, ..Anomaly::default() }
}

/// The events that the other side lacks, in words.
fn changes_in_words(events: &[WatchEvent], other: &[WatchEvent]) -> String {
    const SHOWN_MAX: usize = 3;
    let different: Vec<&WatchEvent> = events.iter().filter(|event| !other.contains(event)).collect();
    let shown = different.iter().take(SHOWN_MAX).map(|event| in_words(event, other)).join(", ");
    match different.len() {
        0 => "contains no other change".to_owned(),
        1..=SHOWN_MAX => shown,
        all => format!("{shown}, {} more", all - SHOWN_MAX),
    }
}

fn in_words(event: &WatchEvent, others: &[WatchEvent]) -> String {
    let kv = &event.kv;
    let key = kv.key.to_text();
    if event.deleted {
        return format!("deletes {key}");
    }
    let value = kv.value.as_bytes();
    let other = others.iter().find(|other| !other.deleted && other.kv.key == kv.key);
    let around = other.map_or(0, |other| first_difference(value, other.kv.value.as_bytes()));
    let shown = excerpt(value, around);
    let lease = match kv.lease {
        _ if other.is_none_or(|other| other.kv.lease == kv.lease) => String::new(),
        0 => ", without a lease".to_owned(),
        lease => format!(", with lease {lease:x}"),
    };
    format!("puts {key} = {shown} (version {}, created at revision {}{lease})", kv.version, kv.create_revision)
}
