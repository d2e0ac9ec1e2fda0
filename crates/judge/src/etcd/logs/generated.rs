//! What the generated requests of a run explain in the members' logs: the crashes of known bugs, and the alarms that they raise.

use ticketcd_history::Nanos;
use ticketcd_history::event::{Event, Phase, PhaseBegan};
use ticketcd_history::generated::{Effect, GeneratedRequest};
use ticketcd_history::known_bugs::KnownBug;
use ticketcd_history::probe::ProbeAttempt;

use super::{CORRUPT_ALARM, Line, NO_LOGS};
use crate::core::anomaly_kind::AnomalyKind;

pub(super) static PEER_URLS_UNCHECKED: AnomalyKind =
    AnomalyKind::new("peer_urls_unchecked", "A member panicked on a MemberUpdate whose peer URLs are missing or malformed.")
        .describing_its_bug("It panics again at every restart. This is etcd#9173.")
        .undetectable_if_shared(NO_LOGS);
pub(super) static NAME_TOO_LONG: AnomalyKind =
    AnomalyKind::new("name_too_long", "A member exited on a new user or role whose name is longer than 32 KiB.")
        .describing_its_bug("It exits again at every restart. This is etcd/long-name.")
        .undetectable_if_shared(NO_LOGS);
pub(super) static IGNORED_VALUE_DELETED: AnomalyKind = AnomalyKind::new(
    "ignored_value_deleted",
    "A member panicked on a transaction that deletes a key and then puts it with `ignore_value` or `ignore_lease`.",
)
.describing_its_bug("It panics again at every restart. This is etcd/ignore-value.")
.undetectable_if_shared(NO_LOGS);
pub(super) static UNDEFINED_ALARM_ACTION: AnomalyKind =
    AnomalyKind::new("undefined_alarm_action", "A member panicked on an Alarm request with an undefined action.")
        .describing_its_bug("This is etcd/alarm-action.")
        .undetectable_if_shared(NO_LOGS);
pub(super) static UNDEFINED_ALARM_TYPE: AnomalyKind =
    AnomalyKind::new("undefined_alarm_type", "A member panicked on an alarm of an undefined type.")
        .describing_its_bug("This is etcd/alarm-type.")
        .undetectable_if_shared(NO_LOGS);
pub(super) static UNDEFINED_SORT_TARGET: AnomalyKind =
    AnomalyKind::new("undefined_sort_target", "A member panicked on a range request with an undefined sort target.")
        .describing_its_bug("This is etcd#13554.")
        .undetectable_if_shared(NO_LOGS);

const NIL_POINTER: &str = "nil pointer dereference";

/// The crashes, each with a message that it logs. Some messages are common, so they count only after the request that triggers the bug.
static CRASHES: [(&AnomalyKind, &str); 7] = [
    (&PEER_URLS_UNCHECKED, "failed NewURLs"),
    (&NAME_TOO_LONG, "key too large"),
    (&IGNORED_VALUE_DELETED, "index out of range [0] with length 0"),
    // Before 3.7.
    (&IGNORED_VALUE_DELETED, "etcdserver: key not found"),
    (&UNDEFINED_ALARM_ACTION, NIL_POINTER),
    (&UNDEFINED_ALARM_TYPE, "unimplemented alarm activation"),
    (&UNDEFINED_SORT_TARGET, NIL_POINTER),
];

pub(super) fn is_known_crash(kind: &AnomalyKind) -> bool {
    CRASHES.iter().any(|(known, _)| *known == kind)
}

#[derive(Default)]
pub(super) struct Generated {
    /// When the audit began. The requests follow it, and it restarts every member, so any later line is of the process that got them.
    audit_began: Nanos,
    has_begun: bool,
    /// The request after which a member exited.
    fatal: Option<GeneratedRequest>,
}

impl Generated {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Phase(PhaseBegan { at, phase: Phase::Audit }) => self.audit_began = *at,
            Event::Probe(ProbeAttempt { generated: Some(request), .. }) => {
                self.has_begun = true;
                if matches!(request.effect, Effect::Exited { .. }) {
                    self.fatal = Some((**request).clone());
                }
            }
            _ => {}
        }
    }

    /// Whether a line only warns of a `CORRUPT` alarm, which the requests raise and disarm on purpose.
    pub(super) fn explains(&self, at: Option<Nanos>, line: &Line<'_>, text: &str) -> bool {
        self.has_begun && self.is_after_audit(at) && line.level == "warn" && text.contains(CORRUPT_ALARM)
    }

    /// The kind of anomaly of a line that shows the known bug which the last request triggers.
    pub(super) fn recognise(&self, at: Option<Nanos>, text: &str) -> Option<&'static AnomalyKind> {
        let bug = KnownBug::named(self.fatal_before(at)?.known_bug.as_deref()?)?;
        CRASHES.iter().find(|(kind, message)| bug.kind == Some(kind.name) && text.contains(message)).map(|(kind, _)| *kind)
    }

    /// A sentence that names the request which came before a crash.
    pub(super) fn context(&self, at: Option<Nanos>) -> Option<String> {
        Some(format!("This followed {}.", self.fatal_before(at)?.text))
    }

    fn fatal_before(&self, at: Option<Nanos>) -> Option<&GeneratedRequest> {
        if self.is_after_audit(at) { self.fatal.as_ref() } else { None }
    }

    fn is_after_audit(&self, at: Option<Nanos>) -> bool {
        at.is_some_and(|at| at >= self.audit_began)
    }
}
