//! Why the NOSPACE alarm is active. A member raises it at its quota, but any client may raise it too, and etcd then rejects writes with the
//! same error however small the database is.

use ticketcd_history::Nanos;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::{Event, MemberSample, MemberStatus};
use ticketcd_history::maintenance::{AlarmAction, AlarmKind, MaintenanceRequest};
use ticketcd_history::request::Request;

/// A member's own alarm shows only in its next status, which is read within this time.
const STATUS_DELAY: Nanos = 1_000_000_000;

#[derive(Default)]
pub(crate) struct SpaceAlarm {
    /// When a client first asked for the alarm.
    pub(crate) requested: Option<Nanos>,
    /// When a member was first seen with an alarm of its own.
    quota_reached: Option<Nanos>,
}

impl SpaceAlarm {
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke(Invoke { sent, request: Request::Maintenance(MaintenanceRequest::Alarm(request)), .. })
                if request.action == AlarmAction::Raise && request.alarm.kind == AlarmKind::NoSpace =>
            {
                self.requested.get_or_insert(*sent);
            }
            Event::Sample(MemberSample { at, status: Some(status), .. }) if has_reached_quota(status) => {
                self.quota_reached.get_or_insert(*at);
            }
            _ => {}
        }
    }

    /// Whether a write that was rejected at this moment met a client's alarm.
    pub(crate) fn was_on_purpose(&self, at: Nanos) -> bool {
        self.requested.is_some_and(|sent| sent <= at) && self.quota_reached.is_none_or(|seen| at.saturating_add(STATUS_DELAY) < seen)
    }
}

/// Whether a member has raised the alarm itself. Its status lists all alarms of the cluster, as in `memberID:7 alarm:NOSPACE`.
pub(crate) fn has_reached_quota(status: &MemberStatus) -> bool {
    let owner = |alarm: &str| alarm.split_whitespace().find_map(|field| field.strip_prefix("memberID:")?.parse::<u64>().ok());
    status.errors.iter().any(|alarm| alarm.contains("NOSPACE") && owner(alarm).is_none_or(|id| id == status.member_id))
}
