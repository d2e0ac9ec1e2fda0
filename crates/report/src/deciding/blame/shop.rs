//! Which of a shop's anomalies are causes, which mistake the evidence shows, and whether etcd is cleared.

use itertools::Itertools as _;
use ticketcd_history::sources::Author;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::etcd::{authorship, real_time, replicas};
use ticketcd_judge::shop::consequences::CONSEQUENCES;
use ticketcd_judge::shop::conservation::{LOST_UPDATE, SURPLUS_TICKETS, VANISHED_TICKETS};
use ticketcd_judge::shop::ledger::{DIVERGENT_ORDER, DUPLICATE_ORDER, LOST_ORDER};
use ticketcd_judge::shop::locks::WRITES_AFTER_LOCK_WAS_LOST;
use ticketcd_judge::shop::oversell::{OVERSOLD, SEAT_SOLD_TWICE};

use super::Cause;
use super::harm::Harms;
use crate::deciding::result::RunResult;

/// The anomalies that follow from no other one that was found.
pub(crate) fn root_causes<'run>(found: &[Cause<'run>], result: &RunResult) -> Vec<Cause<'run>> {
    let listed = |cause: &Cause<'_>| CONSEQUENCES.iter().position(|(kind, _)| cause.is(kind));
    // A purchase in two steps first loses tickets and then finds them again, so of these two kinds the earlier one is the cause.
    let rank = |cause: &Cause<'_>| listed(cause).map_or(usize::MAX, |position| position - usize::from(cause.is(&VANISHED_TICKETS)));
    // A web shop's final stock does not show how it went wrong, so the order that oversold is the better example.
    let rank = |cause: &Cause<'_>| if cause.is(&OVERSOLD) && cause.is_from_outside(result) { 0 } else { rank(cause) };
    // Reservations blur which write caused a surplus, so one of a ticket type that was not oversold would explain nothing.
    let oversold = found.iter().find(|cause| result.reserves && cause.is(&OVERSOLD));
    let instead_of = |cause: &Cause<'_>| {
        oversold.filter(|oversold| cause.is(&SURPLUS_TICKETS) && oversold.example.keys.first() != cause.example.keys.first())
    };
    let mut explained: Vec<&AnomalyKind> = Vec::new();
    let mut roots = Vec::new();
    for cause in found.iter().sorted_by_key(|cause| rank(cause)) {
        if !explained.iter().any(|kind| cause.is(kind)) {
            roots.push(*instead_of(cause).unwrap_or(cause));
        }
        explained.extend(listed(cause).into_iter().flat_map(|position| CONSEQUENCES[position].1.concat()));
    }
    roots
}

/// Whether a broken etcd is the only explanation for the harm. Purchase code that is unsafe, or a user's, may have done it by itself, and so
/// may a blind retry. No purchase code can make members differ.
pub(crate) fn is_seller_cleared(harms: &Harms<'_>, result: &RunResult) -> bool {
    // A result does not record the strategy's settings, but a duplicate order is what a blind retry leaves behind.
    let may_retry_blindly = harms.causes().any(|harm| harm.is(&DUPLICATE_ORDER));
    let may_be_unsafe = result.sources().author != Author::Ticketcd || !result.strategy.checks_it_may_fail(may_retry_blindly).is_empty();
    !may_be_unsafe || harms.causes().all(|harm| harm.is(&DIVERGENT_ORDER))
}

/// Why the checks do not rule out that etcd is behind a cause.
pub(crate) enum Doubt<'run> {
    MembersDiffer,
    /// These checks of etcd did not pass, or could not run.
    OpenChecks(Vec<&'run str>),
}

impl<'run> Doubt<'run> {
    pub(super) fn about(cause: &Cause<'_>, result: &'run RunResult) -> Option<Self> {
        if cause.is(&DIVERGENT_ORDER) {
            return Some(Self::MembersDiffer);
        }
        // Without the first two, etcd may have invented a write or served a stale read. Only the third shows that it kept what was written.
        let was_written = cause.is(&LOST_ORDER) && (cause.example.revision.is_some() || result.sources().api.is_some());
        let needed = [&authorship::CHECK, &real_time::CHECK].into_iter().chain(was_written.then_some(&replicas::CHECK));
        let not_passed = result.checks.iter().filter(|finding| finding.verdict != Verdict::Pass && !is_of_shop(&finding.name));
        let mut open = not_passed.map(|finding| finding.name.as_str()).collect_vec();
        open.extend(needed.filter(|check| result.finding(check).is_none()).map(|check| check.name));
        (!open.is_empty()).then_some(Self::OpenChecks(open))
    }
}

/// A well-known mistake in purchase code.
#[derive(Clone, Copy)]
pub(crate) enum Mistake {
    LostUpdate,
    TakenSeat,
    UnfencedLock,
    BlindRetry,
    SplitTransaction,
    EmptyPromise,
}

impl Mistake {
    /// `None` unless the evidence shows one.
    pub(crate) fn behind(cause: &Cause<'_>, result: &RunResult) -> Option<Self> {
        // A web shop's answers and lists show the damage, but not how it came about.
        if cause.is_from_outside(result) {
            return None;
        }
        let has_lost_lock = WRITES_AFTER_LOCK_WAS_LOST.count_in(&result.checks) > Some(0);
        let shown = [
            // After a long stall, the overwritten sale is too old to be known, and only the surplus shows.
            (Self::UnfencedLock, has_lost_lock && (cause.is(&LOST_UPDATE) || cause.is(&SURPLUS_TICKETS))),
            (Self::LostUpdate, cause.is(&LOST_UPDATE)),
            (Self::TakenSeat, cause.is(&SEAT_SOLD_TWICE)),
            (Self::BlindRetry, cause.is(&DUPLICATE_ORDER)),
            (Self::SplitTransaction, cause.is(&VANISHED_TICKETS) && cause.example.orders.is_empty() && !result.reserves),
            (Self::EmptyPromise, cause.is(&LOST_ORDER) && cause.example.revision.is_none()),
        ];
        shown.into_iter().find_map(|(mistake, is_shown)| is_shown.then_some(mistake))
    }
}
