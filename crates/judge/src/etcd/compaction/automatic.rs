//! Automatic compaction: it keeps what `--auto-compaction-retention` says, and it does happen.
//!
//! Source: etcd's `v3compactor`. Only the leader compacts. In periodic mode it does so once in each period, at the revision that it had a
//! period earlier. In revision mode it does so every five minutes from its start, at its revision minus the retention.

use ticketcd_history::request::Response;
use ticketcd_history::run_info::Retention;
use ticketcd_history::{MemberIndex, Nanos, Revision, seconds};

use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use crate::explain::quantity::{counted, duration};

const NO_FLAGS: &str = "the flags of the members are not known";

pub(super) static RETENTION_VIOLATED: AnomalyKind =
    AnomalyKind::new("retention_violated", "An automatic compaction discarded history that `--auto-compaction-retention` says to keep.")
        .undetectable_if_shared(NO_FLAGS);
pub(super) static AUTO_COMPACTION_MISSING: AnomalyKind = AnomalyKind::new(
    "auto_compaction_missing",
    "The members kept history that an automatic compaction should have discarded, although one leader kept committing writes.",
)
.with_details("The leader gets three periods plus 5 s, or 304 s in revision mode. A gap of 2 s between its writes restarts that time.")
.undetectable_if_shared(NO_FLAGS);

const SECOND: Nanos = 1_000_000_000;

/// `revInterval` of etcd.
const REVISION_INTERVAL: Nanos = 300 * SECOND;

/// A leader that commits a write this often also has the time for its timers, and for a compaction's entry.
const GAP_MAX: Nanos = 2 * SECOND;

const PERIODIC_PATIENCE: Nanos = 5 * SECOND;

/// One write in this time is remembered. Any subset of the writes is sound evidence.
const WRITE_INTERVAL: Nanos = SECOND / 10;

/// An acknowledged write. Its revision did not exist before it was sent.
#[derive(Clone, Copy)]
struct Write {
    sent: Nanos,
    done: Nanos,
    revision: Revision,
    term: u64,
}

/// The first report of a compaction that no client had requested.
struct Report {
    member: MemberIndex,
    at: Nanos,
    revision: Revision,
}

pub(super) struct Automatic {
    retention: Retention,
    /// Each was sent after the one before it was done, so their revisions increase.
    writes: Vec<Write>,
    reports: Vec<Report>,
    /// The highest compacted revision that a member has reported, whoever requested it.
    compacted: Revision,
    audited_at: Option<Nanos>,
}

impl Automatic {
    pub(super) fn new(retention: Retention) -> Self {
        Self { retention, writes: Vec::new(), reports: Vec::new(), compacted: 0, audited_at: None }
    }

    pub(super) fn note_write(&mut self, sent: Nanos, done: Nanos, response: &Response) {
        if self.writes.last().is_none_or(|last| sent > last.done && done >= last.done.saturating_add(WRITE_INTERVAL)) {
            self.writes.push(Write { sent, done, revision: response.revision, term: response.raft_term });
        }
    }

    pub(super) fn note_report(&mut self, member: MemberIndex, at: Nanos, revision: Revision, is_requested: bool) {
        if revision > self.compacted {
            self.compacted = revision;
            self.reports.extend((!is_requested).then_some(Report { member, at, revision }));
        }
    }

    pub(super) fn note_audit(&mut self, at: Nanos) {
        self.audited_at = Some(at);
    }

    /// Whether a compaction happened, or the load lasted long enough for one.
    pub(super) fn applies(&self) -> bool {
        !self.reports.is_empty() || self.overdue().is_some() || self.lacking().is_some()
    }

    /// Why there is no evidence, if the load lasted long enough for an automatic compaction and none was seen. A stall or an election
    /// excuses the leader, but does not show that it ever compacts.
    pub(super) fn lacking(&self) -> Option<String> {
        let owed = self.owed_after(&self.writes)?;
        if !self.reports.is_empty() || self.compacted >= owed {
            return None;
        }
        Some("No automatic compaction was seen, and no leader committed writes for long enough to show that one is missing.".to_owned())
    }

    /// Returns how many compactions it has judged.
    pub(super) fn judge(&self, anomalies: &mut Anomalies) -> u64 {
        for report in &self.reports {
            let Some(contradiction) = self.discards_too_much(report) else { continue };
            let Report { member, at, revision } = *report;
            let stated = format!(
                "At {:.3} s {} reported a compaction at revision {revision}, which no client had requested.",
                seconds(at),
                member.name()
            );
            anomalies.add(&RETENTION_VIOLATED, at, Anomaly::of_member(member, vec![stated, contradiction]));
        }
        if let Some((at, explanation)) = self.overdue() {
            anomalies.add(&AUTO_COMPACTION_MISSING, at, Anomaly { explanation, ..Anomaly::default() });
        }
        self.reports.len() as u64
    }

    fn discards_too_much(&self, report: &Report) -> Option<String> {
        // This revision must have existed by this time.
        let (needed, by) = match self.retention {
            Retention::PeriodNanos(period) => (report.revision, report.at.saturating_sub(period)),
            Retention::Revisions(kept) => (report.revision.saturating_add(kept.into()), report.at),
        };
        let later = self.writes.get(self.writes.partition_point(|write| write.sent <= by)).filter(|write| write.revision <= needed)?;
        let (retention, revision, sent) = (self.retention_in_words(), later.revision, seconds(later.sent));
        Some(format!("The retention is {retention}, but the write of revision {revision} was only sent at {sent:.3} s."))
    }

    /// The latest compaction that had to happen, if the audit shows that it did not.
    fn overdue(&self) -> Option<(Nanos, Vec<String>)> {
        let audited_at = self.audited_at?;
        let under_one_leader = self.writes.chunk_by(|one, next| one.term == next.term && next.done.saturating_sub(one.sent) <= GAP_MAX);
        let (writes, owed) =
            under_one_leader.filter_map(|writes| Some((writes, self.owed_after(writes)?))).max_by_key(|(_, owed)| *owed)?;
        let (from, until) = (writes.first()?.done, writes.last()?.done);
        let [from, last, audited] = [from, until, audited_at].map(seconds);
        let explanation = vec![
            format!("One leader committed writes from {from:.1} s to {last:.1} s, with a retention of {}.", self.retention_in_words()),
            format!("It had to compact at revision {owed} or later, but at {audited:.1} s the compacted revision was {}.", self.compacted),
        ];
        (self.compacted < owed).then_some((until, explanation))
    }

    /// The revision up to which a leader that has committed these writes must have compacted.
    fn owed_after(&self, writes: &[Write]) -> Option<Revision> {
        let (from, until) = (writes.first()?.done, writes.last()?.done);
        let (known_by, kept) = match self.retention {
            Retention::PeriodNanos(period) => (until.checked_sub(period.saturating_mul(3).saturating_add(PERIODIC_PATIENCE))?, 0),
            Retention::Revisions(kept) => {
                let since = until.checked_sub(REVISION_INTERVAL + 2 * GAP_MAX).filter(|since| *since >= from)?;
                // No member has started before the run, so none compacts in its first five minutes.
                (since.max(REVISION_INTERVAL) - GAP_MAX, kept)
            }
        };
        Some(writes[..writes.partition_point(|write| write.done <= known_by)].last()?.revision - Revision::from(kept))
    }

    fn retention_in_words(&self) -> String {
        match self.retention {
            Retention::PeriodNanos(period) => duration(period),
            Retention::Revisions(kept) => counted(kept.into(), "revision"),
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::Event;
    use ticketcd_history::request::{Put, Request};

    use super::*;
    use crate::core::verdict::Verdict;
    use crate::testing::{Etcd, Record, anomalies_of, finding_of};

    fn found(retention: Retention, seconds: u64, compacted: Revision, stall: Nanos) -> Vec<String> {
        anomalies_of(&record(retention, seconds, compacted, stall), "compaction")
    }

    /// One write a second, so the last revision is `seconds + 1`. The members are audited right after it.
    fn record(retention: Retention, seconds: u64, compacted: Revision, stall: Nanos) -> Record {
        let mut etcd = Etcd::default();
        for second in 0..seconds {
            etcd.wait(if second % 8 == 0 { SECOND + stall } else { SECOND });
            etcd.call(1, Request::Put(Put { key: "a".into(), ..Put::default() }));
        }
        etcd.call(1, Request::Put(Put { key: "barrier".into(), ..Put::default() }));
        let mut record = etcd.finish();
        record.info.testbed.auto_compaction = Some(retention);
        for event in &mut record.events {
            if let Event::AuditClosed(closed) = event {
                closed.outcome.as_mut().unwrap().after.compact_revision = compacted;
            }
        }
        record
    }

    #[test]
    fn a_stall_that_excuses_a_missing_compaction_earns_no_pass() {
        let verdict = |seconds, compacted| {
            let record = record(Retention::PeriodNanos(2 * SECOND), seconds, compacted, 2 * SECOND);
            finding_of(&record, "compaction").map(|finding| finding.verdict)
        };
        assert_eq!(verdict(20, -1), Some(Verdict::Unknown));
        assert_eq!(verdict(20, 3), Some(Verdict::Pass));
        assert_eq!(verdict(5, -1), None, "the load was too short for one");
    }

    #[test]
    fn a_periodic_compaction_keeps_one_period_and_comes_in_time() {
        let after_20_seconds = |compacted, stall| found(Retention::PeriodNanos(2 * SECOND + SECOND / 2), 20, compacted, stall);
        assert_eq!(after_20_seconds(18, 0), [""; 0]);
        assert_eq!(after_20_seconds(19, 0), ["retention_violated"]);
        assert_eq!(after_20_seconds(8, 0), [""; 0]);
        assert_eq!(after_20_seconds(7, 0), ["auto_compaction_missing"]);
        assert_eq!(after_20_seconds(-1, 2 * SECOND), [""; 0], "the leader never had the time");
    }

    #[test]
    fn a_compaction_by_revision_is_owed_after_five_minutes() {
        assert_eq!(found(Retention::Revisions(100), 303, -1, 0), [""; 0]);
        assert_eq!(found(Retention::Revisions(100), 310, -1, 0), ["auto_compaction_missing"]);
        assert_eq!(found(Retention::Revisions(100), 310, 200, 0), [""; 0]);
    }

    #[test]
    fn a_compaction_by_revision_keeps_its_revisions() {
        let discards_too_much = |compacted| {
            let writes = vec![Write { sent: 10, done: 11, revision: 300, term: 2 }];
            let automatic = Automatic { writes, ..Automatic::new(Retention::Revisions(100)) };
            automatic.discards_too_much(&Report { member: MemberIndex(0), at: 9, revision: compacted }).is_some()
        };
        assert_eq!([199, 200].map(discards_too_much), [false, true]);
    }
}
