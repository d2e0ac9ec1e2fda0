//! The facts that a verdict rests on.
//!
//! The verdict is decided before a [`RunResult`] exists, but the reports ask some of the same questions of a stored result, such as what
//! harm a violation did. This borrowed view lets one function answer both.

use ticketcd_history::sources::Sources;
use ticketcd_judge::core::check::CheckInfo;
use ticketcd_judge::core::verdict::{Finding, RevenueRow, Verdict};
use ticketcd_judge::shop::revenue;

use crate::deciding::objective_result::ObjectiveResult;
use crate::deciding::program::ProgramResult;
use crate::deciding::result::{RunResult, TicketsResult, receipts_cents};
use crate::deciding::waivers::WaiverResult;
use crate::measuring::majority::WriteWithoutMajority;
use crate::measuring::rate_search::CapacityResult;
use crate::measuring::rollback::Rollback;
use crate::measuring::statistics::LoadResult;
use crate::measuring::windows::FaultResult;

/// A way to count the revenue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevenueSource {
    Stock,
    Records,
    Receipts,
}

impl RevenueSource {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Stock => "stock counters",
            Self::Records => "purchase records",
            Self::Receipts => "receipts",
        }
    }
}

/// Each field means the same as in [`RunResult`].
#[derive(Clone, Copy)]
pub(crate) struct RunFacts<'run> {
    pub(crate) sources: Sources,
    pub(crate) load: &'run LoadResult,
    pub(crate) faults: &'run [FaultResult],
    pub(crate) tickets: Option<&'run TicketsResult>,
    pub(crate) revenue: &'run [RevenueRow],
    pub(crate) capacity: Option<&'run CapacityResult>,
    pub(crate) write_without_majority: Option<&'run WriteWithoutMajority>,
    pub(crate) checks: &'run [Finding],
    pub(crate) objectives: &'run [ObjectiveResult],
    pub(crate) known: &'run [WaiverResult],
    pub(crate) program: Option<&'run ProgramResult>,
    pub(crate) rollback: Option<&'run Rollback>,
}

impl<'run> From<&'run RunResult> for RunFacts<'run> {
    fn from(result: &'run RunResult) -> Self {
        Self {
            sources: result.sources(),
            load: &result.load,
            faults: &result.faults,
            tickets: result.tickets.as_ref(),
            revenue: &result.revenue,
            capacity: result.capacity.as_ref(),
            write_without_majority: result.write_without_majority.as_ref(),
            checks: &result.checks,
            objectives: &result.objectives,
            known: &result.known,
            program: result.program.as_ref(),
            rollback: result.rollback.as_ref(),
        }
    }
}

impl<'run> RunFacts<'run> {
    /// The finding of a check, if that check ran.
    pub(crate) fn finding(&self, check: &CheckInfo) -> Option<&'run Finding> {
        self.checks.iter().find(|finding| finding.is(check))
    }

    /// The revenue of all events in cents, according to each source that the run has.
    pub(crate) fn revenue_by_source(&self) -> Vec<(RevenueSource, i128)> {
        if self.revenue.is_empty() {
            return Vec::new();
        }
        let sum = |cents: fn(&RevenueRow) -> i128| self.revenue.iter().map(cents).sum::<i128>();
        let mut sources = Vec::new();
        if self.sources.has_stock {
            sources.push((RevenueSource::Stock, sum(|row| row.counters_cents.into())));
        }
        sources.push((RevenueSource::Records, sum(|row| row.records_cents.into())));
        // The sum of the receipts includes the purchases that have no receipt, which only a conclusive check can account for.
        let is_conclusive = self.finding(&revenue::CHECK).is_none_or(|finding| finding.verdict != Verdict::Unknown);
        let has_only_accepted = self.load.accepted() > 0 && self.load.sold == 0;
        if self.sources.has_receipts && is_conclusive && !has_only_accepted {
            sources.push((RevenueSource::Receipts, sum(receipts_cents)));
        }
        sources
    }
}
