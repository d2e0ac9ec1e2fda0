//! What a verdict covers, and what it does not.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use ticketcd_history::names::FaultKind;
use ticketcd_judge::program::NotCheckedCause;
use ticketcd_judge::program::kinds::{STALE_HOLDER, WATCH_LOST};

use crate::deciding::program::ProgramResult;
use crate::deciding::result::RunResult;
use crate::measuring::coverage::{Coverage, CrashPoints, Exercised, Guarantee};
use crate::measuring::coverage_points::CoveragePoint;
use crate::measuring::sale_states::SALE_STATES;
use crate::measuring::windows::FaultResult;
use crate::numbers::list;
use crate::table::{DOUBTFUL, GOOD, Table};

/// Those that a short summary mentions when they were not exercised.
const MAIN_GUARANTEES: [Guarantee; 6] =
    [Guarantee::Writes, Guarantee::LinearizableReads, Guarantee::Watches, Guarantee::Leases, Guarantee::Locks, Guarantee::Permissions];

/// What to call a guarantee that was not exercised. A program may have used the feature without relying on etcd's guarantee, and then the
/// name must not deny that: it can build locks from transactions and leases, as etcd's Go client does, or watch keys that never change.
fn name_of_gap(guarantee: Guarantee, program: Option<&ProgramResult>) -> &'static str {
    let may_apply = |warning: &str| {
        let not_checked = program.map(|program| &program.not_checked);
        not_checked.is_some_and(|kinds| kinds.iter().all(|kind| kind.warning != warning || kind.cause != NotCheckedCause::NotApplicable))
    };
    match guarantee {
        Guarantee::Locks if may_apply(STALE_HOLDER.name) => "the lock API",
        Guarantee::Watches if may_apply(WATCH_LOST.name) => "watch events",
        _ => guarantee.name(),
    }
}

impl Coverage {
    /// How many crash points were covered, in total and perhaps for each operation. `None` if no member was crashed in that way.
    pub(crate) fn crash_point_line(&self, by_operation: bool) -> Option<String> {
        let counts = |points: &CrashPoints| (points.covered.len(), points.found.len());
        let (covered, found) = self.crash_points.values().map(counts).reduce(|all, one| (all.0 + one.0, all.1 + one.1))?;
        let of_operation =
            |(operation, points): (&String, &CrashPoints)| format!("{} of {} in {operation}", points.covered.len(), points.found.len());
        let details = if by_operation { format!(": {}", self.crash_points.iter().map(of_operation).join(", ")) } else { String::new() };
        Some(format!("{covered} of {found} crash points were covered{details}."))
    }

    /// Lines with their labels: what was exercised, what was not, and any crash points. None for a result that does not state its coverage.
    pub(crate) fn lines(&self) -> Vec<(&'static str, String)> {
        self.lines_for(None)
    }

    /// The same for a load that may be a user's program.
    pub(crate) fn lines_for(&self, program: Option<&ProgramResult>) -> Vec<(&'static str, String)> {
        if !self.is_stated() {
            return Vec::new();
        }
        // Expiries are not related to faults: see `Reliance::coverage`.
        let related = || self.exercised.iter().filter(|one| one.guarantee != Guarantee::LeaseExpiry);
        let expiry = self.has(Guarantee::LeaseExpiry).then(|| "Lease expiry was exercised too.".to_owned());
        let group = |faults: &BTreeSet<FaultKind>| {
            let names = list(related().filter(|one| one.faults == *faults).map(|one| one.guarantee.name()), "and");
            match faults.len() {
                0 => format!("Without faults, the load exercised {names}."),
                _ => format!("Under {}, the load exercised {names}.", list(faults.iter().map(fault_plural), "and")),
            }
        };
        let by_faults = related().map(|one| &one.faults).unique().sorted_by_key(|faults| std::cmp::Reverse(faults.len()));
        let tested = by_faults.map(group).chain(expiry).join(" ");
        let tested = if tested.is_empty() { "The load exercised nothing that a check could decide.".to_owned() } else { tested };
        [("Tested", tested), ("Untested", self.untested_line(program))]
            .into_iter()
            .chain(self.sale_line().map(|line| ("Situations", line)))
            .chain(self.crash_point_line(true).map(|line| ("Crashes", line)))
            .collect()
    }

    /// Whether the result states its coverage.
    pub(crate) fn is_stated(&self) -> bool {
        !self.exercised.is_empty() || !self.not_exercised.is_empty()
    }

    /// The situations, guarantees and main faults that the verdict says nothing about.
    pub(crate) fn untested_line(&self, program: Option<&ProgramResult>) -> String {
        let guarantees = list(self.not_exercised.iter().map(|guarantee| name_of_gap(*guarantee, program)), "or");
        let faults = list(self.faults_not_injected.iter().map(fault_plural), "or");
        let sentences = [
            self.missed_line(),
            (!guarantees.is_empty()).then(|| format!("The verdict does not cover {guarantees}.")),
            (!faults.is_empty()).then(|| format!("No {faults} were tested.")),
        ];
        let line = sentences.into_iter().flatten().join(" ");
        if line.is_empty() { "The verdict does not cover what no check looks at, such as performance.".to_owned() } else { line }
    }

    fn sale_line(&self) -> Option<String> {
        let reached = self.coverage_points.iter().filter(|point| point.is_of_sale()).map(|point| point.name()).join(", ");
        (!reached.is_empty()).then(|| format!("The sale reached: {reached}."))
    }

    pub(crate) fn missed_line(&self) -> Option<String> {
        let missed = self.missed_situations.iter().map(|point| point.name()).join(", ");
        (!missed.is_empty()).then(|| format!("The sale did not reach these situations: {missed}."))
    }

    /// The main parts of etcd that were left out, for a short summary.
    pub fn summary(&self) -> Option<String> {
        self.summary_for(None)
    }

    /// The same for a load that may be a user's program.
    pub(crate) fn summary_for(&self, program: Option<&ProgramResult>) -> Option<String> {
        self.summary_with(None, program)
    }

    /// The same for a sale. The states in which etcd can lose its data matter more to it than the APIs that it has no use for.
    pub(crate) fn summary_of_sale(&self, result: &RunResult) -> Option<String> {
        // Without the protocol, a snapshot shows only in a member's log, and may well have come during the sale.
        let may_be_reached = |state: &CoveragePoint| {
            self.coverage_points.contains(state)
                || *state == CoveragePoint::SnapshotFromBusyLeader && self.coverage_points.contains(&CoveragePoint::SnapshotInstalled)
        };
        let states = SALE_STATES.into_iter().filter(|state| !may_be_reached(state) && !self.missed_situations.contains(state));
        let states = states.collect_vec();
        // Otherwise this would seem to deny a fault that the summary lists.
        let was_tried = result.faults.iter().filter_map(|fault| state_of(fault, result.members.len())).any(|state| states.contains(&state));
        let rule = if was_tried { " A fault counts only if tickets were sold both before it and after its end." } else { "" };
        let states = list(states.into_iter().map(CoveragePoint::name), "or");
        self.summary_with((!states.is_empty()).then(|| format!("The sale went through no {states}.{rule}")), None)
    }

    /// The states that a sale went through.
    pub(crate) fn survived_line(&self) -> Option<String> {
        let states = SALE_STATES.into_iter().filter(|state| self.coverage_points.contains(state)).map(CoveragePoint::name).join(", ");
        (!states.is_empty()).then_some(states)
    }

    /// `gaps` takes the place of the parts of etcd that the load did not use.
    fn summary_with(&self, gaps: Option<String>, program: Option<&ProgramResult>) -> Option<String> {
        let missing = MAIN_GUARANTEES.into_iter().filter(|guarantee| self.not_exercised.contains(guarantee));
        let (used, unused): (Vec<_>, Vec<_>) = missing.partition(|guarantee| self.used_but_unchecked.contains(guarantee));
        let [used, unused] = [(used, "and"), (unused, "or")]
            .map(|(some, conjunction)| list(some.into_iter().map(|guarantee| name_of_gap(guarantee, program)), conjunction));
        let unused = gaps.or_else(|| (!unused.is_empty()).then(|| format!("The load did not exercise {unused}.")));
        let used = (!used.is_empty()).then(|| format!("The load used {used}, but they could not be checked."));
        self.missed_line().into_iter().chain(unused).chain(used).reduce(|first, second| format!("{first} {second}"))
    }

    /// The coverage points that were reached and those that were not, a line each with its label.
    pub(crate) fn coverage_point_lines(&self) -> Vec<(&'static str, String)> {
        let names = |is_reached: bool| {
            CoveragePoint::of_etcd().filter(|one| self.coverage_points.contains(one) == is_reached).map(CoveragePoint::name).join(", ")
        };
        [("Reached", names(true)), ("Unreached", names(false))].into_iter().filter(|(_, names)| !names.is_empty()).collect()
    }

    /// A row for each guarantee, and one for the faults that were not injected.
    pub(crate) fn table(&self) -> Table {
        let mut table = Table::new(&["guarantee", "!tested", "under faults"]);
        for Exercised { guarantee, faults } in &self.exercised {
            table.row(GOOD.class, String::new(), [guarantee.name().to_owned(), "yes".to_owned(), fault_names(faults)]);
        }
        for guarantee in &self.not_exercised {
            table.row(DOUBTFUL.class, String::new(), [guarantee.name().to_owned(), "no".to_owned(), String::new()]);
        }
        if !self.faults_not_injected.is_empty() {
            table.row(DOUBTFUL.class, String::new(), ["any".to_owned(), "no".to_owned(), fault_names(&self.faults_not_injected)]);
        }
        for (operation, CrashPoints { found, covered }) in &self.crash_points {
            let tone = if covered == found { GOOD } else { DOUBTFUL };
            let share = format!("{} of {}", covered.len(), found.len());
            table.row(tone.class, String::new(), [format!("crash points in {operation}"), share, String::new()]);
        }
        for missed in &self.missed_situations {
            table.row(DOUBTFUL.class, String::new(), [format!("situation: {}", missed.name()), "no".to_owned(), String::new()]);
        }
        for coverage_point in &self.coverage_points {
            table.row(GOOD.class, String::new(), [format!("situation: {}", coverage_point.name()), "yes".to_owned(), String::new()]);
        }
        table
    }
}

pub(crate) fn fault_names<'kind>(kinds: impl IntoIterator<Item = &'kind FaultKind>) -> String {
    let name = |kind: &FaultKind| if *kind == FaultKind::Disk { "disk fault".to_owned() } else { kind.in_words() };
    Some(kinds.into_iter().map(name).join(", ")).filter(|names| !names.is_empty()).unwrap_or_else(|| "none".to_owned())
}

/// A kind of fault as a noun in the plural. Scenarios name most kinds by a verb.
fn fault_plural(kind: &FaultKind) -> String {
    match kind {
        FaultKind::Kill | FaultKind::Pause | FaultKind::Partition | FaultKind::Restart | FaultKind::BlackHole | FaultKind::CrashLoop => {
            format!("{}s", kind.in_words())
        }
        FaultKind::CrashPoints => "crashes at crash points".to_owned(),
        FaultKind::SaveSnapshot => "backups".to_owned(),
        FaultKind::Restore => "restores".to_owned(),
        FaultKind::ForceNewCluster => "forced new clusters".to_owned(),
        FaultKind::Defragment => "defragmentations".to_owned(),
        FaultKind::Terminate => "graceful shutdowns".to_owned(),
        FaultKind::Latency => "network delays".to_owned(),
        FaultKind::Reset => "connection resets".to_owned(),
        FaultKind::SlowCpu => "slow CPUs".to_owned(),
        FaultKind::Disconnect => "disconnections".to_owned(),
        FaultKind::Replace => "binary replacements".to_owned(),
        FaultKind::ClusterVersion => "cluster version changes".to_owned(),
        FaultKind::Congestion => "congested links".to_owned(),
        FaultKind::HoldMessages => "held messages".to_owned(),
        FaultKind::Corrupt => "corrupted databases".to_owned(),
        FaultKind::NewDisk => "disk replacements".to_owned(),
        FaultKind::PowerLoss => "power losses".to_owned(),
        FaultKind::MoveLeader => "leader transfers".to_owned(),
        FaultKind::PauseInstance => "paused instances".to_owned(),
        FaultKind::KillInstance => "killed instances".to_owned(),
        FaultKind::CutInstance => "disconnected instances".to_owned(),
        FaultKind::LoseResponses => "lost responses".to_owned(),
        FaultKind::BreakWatches => "broken watches".to_owned(),
        other => format!("{} faults", other.in_words()),
    }
}

/// The state of a sale that an injected fault stands for.
fn state_of(fault: &FaultResult, members: usize) -> Option<CoveragePoint> {
    fault.start_seconds?;
    match fault.kind {
        FaultKind::Compact => Some(CoveragePoint::CompactionInSale),
        FaultKind::Defragment => Some(CoveragePoint::DefragmentationInSale),
        FaultKind::Pause if fault.target == "leader" || fault.without_leader().is_some() => Some(CoveragePoint::LeaderPaused),
        FaultKind::Kill | FaultKind::Terminate if fault.members.len() == members => Some(CoveragePoint::FullRestart),
        FaultKind::PowerLoss => Some(CoveragePoint::PowerLoss),
        _ => None,
    }
}
