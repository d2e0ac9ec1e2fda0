//! The collectors: whether every revision was delivered, by each of them once and in order.

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::revision_log::{Irregularity, IrregularityKind};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use ticketcd_history::names::CheckName;
use ticketcd_history::seconds;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Collectors.as_str(),
    promise: "The collectors (the watches that gather evidence for the checks) receive every revision, complete and in order.",
    source: "etcd's API guarantees of watches",
    kinds: &[&GAP, &DUPLICATE, &OUT_OF_ORDER, &SPLIT_REVISION, &BEFORE_START],
    basis: Basis::Deliveries,
    view: None,
    online: true,
    if_shared: SharedScope::WithinPrefix(
        "a missing revision is found by what other members delivered, by the versions of each key, and by the final content",
    ),
};

static GAP: AnomalyKind = AnomalyKind::new("gap", "A collector skipped one or more revisions.");
static DUPLICATE: AnomalyKind = AnomalyKind::new("duplicate", "A collector received a revision twice.");
static OUT_OF_ORDER: AnomalyKind = AnomalyKind::new("out_of_order", "A collector received a revision after a later one.");
static SPLIT_REVISION: AnomalyKind =
    AnomalyKind::new("split_revision", "A collector received one revision's events split across several messages.");
static BEFORE_START: AnomalyKind = AnomalyKind::new("before_start", "A collector received a revision older than its start revision.");

/// What was irregular so far.
#[derive(Default)]
pub struct Collectors {
    anomalies: Anomalies,
}

impl Check for Collectors {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        kind == ObservationKind::Delivery
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        let Observation::Irregularity(irregularity) = observation else { return };
        let Irregularity { kind, member, subscription, revision, against, at } = irregularity;
        let who = format!("At {:.3} s {} delivered revision {revision} to watch {subscription}", seconds(*at), member.name());
        let distance = against.abs_diff(*revision);
        let (kind, what, severity) = match kind {
            IrregularityKind::Duplicate => (&DUPLICATE, "a second time".to_owned(), 1),
            IrregularityKind::Split => (&SPLIT_REVISION, "in more than one message".to_owned(), 1),
            IrregularityKind::OutOfOrder => (&OUT_OF_ORDER, format!("after revision {against}"), distance),
            IrregularityKind::BeforeStart => (&BEFORE_START, format!("which starts at revision {against}"), distance),
            IrregularityKind::Skipped => (&GAP, format!("without revision {against}, which another member delivered"), 1),
            IrregularityKind::Gap => {
                (&GAP, format!("right after revision {against}: the revisions between were not delivered"), distance - 1)
            }
        };
        let explanation = vec![format!("{who}, {what}.")];
        self.anomalies.add(kind, *at, Anomaly { severity, revision: Some(*revision), ..Anomaly::of_member(*member, explanation) });
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let log = end.log;
        let counts = evidence([
            ("subscriptions", log.subscriptions),
            ("deliveries", log.deliveries),
            ("revisions", log.revisions),
            ("missing_revisions", log.missing),
        ]);
        let lacking = match (log.subscriptions, log.revisions, log.first_missing) {
            (0, ..) => Some("No collector was opened.".to_owned()),
            (_, 0, _) => Some("No collector delivered a revision.".to_owned()),
            // It is unknown whether no collector delivered them, or the file lost them.
            (.., Some(missing)) => {
                let revisions = if log.missing == 1 { "revision" } else { "revisions" };
                let or_later = if log.gap_noticed_at.is_some() { " or a later one" } else { "" };
                Some(format!("The record contains no delivery of {} {revisions}; the first is {missing}{or_later}.", log.missing))
            }
            _ => None,
        };
        self.anomalies.into_finding(&CHECK, counts, lacking)
    }
}
