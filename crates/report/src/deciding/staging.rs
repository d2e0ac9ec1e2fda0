//! A staged sale holds purchases back so that its faults meet them. That tests consistency, but the load's latencies and rates then
//! describe ticketcd, and not etcd or the shop. They are taken out of the result here, so that no summary, report or comparison can show them.

use crate::deciding::result::RunResult;
use crate::measuring::drift::DriftSubject;
use crate::measuring::member_remarks::RemarkKind;

/// The result of a staged sale without its latencies. Any other result is returned as it is.
///
/// The rates in `load` stay, because they are released fields that cannot be null. `Facts` does not hand them out.
pub(super) fn without_timings(mut result: RunResult) -> RunResult {
    if !result.is_staged {
        return result;
    }
    result.latency.clear();
    result.distributions.clear();
    result.load.start_lateness = None;
    result.member_remarks.retain(|remark| remark.kind != RemarkKind::SlowResponses);
    for row in result.fates.iter_mut().flat_map(|fates| &mut fates.rows) {
        row.waits = None;
    }
    if let Some(drift) = &mut result.drift {
        drift.figures.retain(|figure| !matches!(figure.subject, DriftSubject::Latency { .. }));
    }
    result.drift.take_if(|drift| drift.figures.is_empty());
    for step in &mut result.upgrade {
        step.p99_before_ms = None;
        step.p99_during_ms = None;
        step.p99_after_ms = None;
        step.p99_at_least.clear();
    }
    for second in &mut result.series {
        second.response_p50_ms = None;
        second.response_p99_ms = None;
        second.response_at_least.clear();
    }
    for member in &mut result.member_figures {
        member.latency.clear();
        member.latency_with_quorum = None;
        for interval in &mut member.series {
            interval.response_p50_ms = None;
            interval.response_p99_ms = None;
            interval.response_at_least.clear();
        }
    }
    result
}
