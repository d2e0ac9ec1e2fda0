//! What each fault cost, as a table for the terminal and for Markdown.

use itertools::Itertools as _;
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::FaultTarget;
use ticketcd_history::names::FaultKind;
use ticketcd_judge::explain::{Explain as _, is_links_of_members};

use crate::deciding::result::RunResult;
use crate::deciding::statement::coverage::fault_names;
use crate::measuring::availability::Outage;
use crate::measuring::fault_kinds::FaultKindResult;
use crate::measuring::in_flight::Unit;
use crate::measuring::windows::{FaultResult, aim};
use crate::numbers::{count, counted, counted_were, milliseconds, seconds};
use crate::table::Table;

/// Faults that get a row: the summary is to fit on one screen, and a crash loop has dozens.
const ROWS_MAX: usize = 6;
const SHORT_ROWS_MAX: usize = 4;

/// The faults with their numbers, without the steps of an upgrade, which have a table of their own.
pub(crate) fn numbered_faults(result: &RunResult) -> Vec<(usize, &FaultResult)> {
    let is_step = |number: usize| result.upgrade.iter().any(|step| step.fault == number);
    (1..).zip(&result.faults).filter(|(number, _)| !is_step(*number)).collect()
}

/// The faults that have a row of their own.
pub(crate) fn listed_faults(result: &RunResult) -> Vec<(usize, &FaultResult)> {
    numbered_faults(result).into_iter().take(if result.fault_kinds.is_empty() { ROWS_MAX } else { 0 }).collect()
}

/// Whether every fault that began had waited for the sale, so that the tickets sold say more about it than the time.
pub(crate) fn is_timed_by_sales(result: &RunResult) -> bool {
    let mut begun = result.faults.iter().filter(|fault| fault.start_seconds.is_some()).peekable();
    begun.peek().is_some() && begun.all(|fault| fault.tickets_sold.is_some())
}

/// A heading, whether the table has that column, and the cell of a fault.
type Column<'run> = (&'run str, bool, &'run dyn Fn(&FaultResult) -> Option<String>);

/// What differs between the tables of a short and of a full summary.
#[derive(Clone, Copy, Default)]
pub(crate) struct FaultColumns {
    /// Whether times count from the start of the load, like a fault's `at`. Otherwise they count from the start of the run.
    pub(crate) counts_from_load: bool,
    pub(crate) omits_time_without_leader: bool,
}

/// A row for each fault. Further rows hold the remaining failed operations, so that the column adds up to the run's total.
pub(crate) fn fault_table(result: &RunResult, shown: FaultColumns) -> Table {
    if !result.fault_kinds.is_empty() {
        return kind_table(result);
    }
    let faults = numbered_faults(result);
    let (listed, unlisted) = faults.split_at(faults.len().min(ROWS_MAX));
    let (is_by_sales, unit) = (is_timed_by_sales(result), in_flight_unit(result));
    // The scenario says how long other faults last, but the duration of a maintenance step is a result.
    let has_maintenance = faults.iter().any(|(_, fault)| fault.step.is_some());
    let has_slow_recovery = listed.iter().any(|(_, fault)| has_recovered_slowly(fault, result));
    // The shorter heading makes room, so that the table still fits 100 columns.
    let in_flight = if has_slow_recovery { "#in flight" } else { &format!("#{}s in flight", unit.noun) };
    let columns: [Column<'_>; 9] = [
        ("#sold by then", is_by_sales, &|fault| fault.tickets_sold.map(count)),
        ("#into load", !is_by_sales && shown.counts_from_load, &|fault| fault.start_seconds.map(seconds)),
        ("#at", !is_by_sales && !shown.counts_from_load, &|fault| Some(seconds(result.load.began_seconds + fault.start_seconds?))),
        ("#took", has_maintenance, &|fault| Some(milliseconds(fault.step.as_ref().filter(|step| step.seconds > 0.0)?.seconds * 1e3))),
        (in_flight, true, &|fault| fault.in_flight.map(unit.count).map(count)),
        ("#without leader", !shown.omits_time_without_leader, &|fault| fault.without_leader().map(Outage::length)),
        ("#write outage", true, &|fault| write_outage(fault, result.was_slowed())),
        ("#recovery", has_slow_recovery, &|fault| Some(fault.recovery?.figure().in_cell())),
        ("#failed operations", true, &|fault| fault.failed_operations.map(count)),
    ];
    let columns = columns.iter().filter(|(_, is_shown, _)| *is_shown);
    let headings: Vec<&str> = ["Fault"].into_iter().chain(columns.clone().map(|(heading, ..)| *heading)).collect();
    let mut table = Table::new(&headings);
    for (number, fault) in listed {
        let figures = columns.clone().map(|(.., cell)| cell(fault).unwrap_or_else(|| "–".to_owned()));
        // Without its brackets, `partition minority m3, m5` leaves room for the headings on one line.
        let name = fault_name(fault).replace(['(', ')'], "");
        table.row("", String::new(), [format!("{number} {name}")].into_iter().chain(figures));
    }
    let failed_in = |faults: &[(usize, &FaultResult)]| faults.iter().filter_map(|(_, fault)| fault.failed_operations).sum::<u64>();
    let in_any: u64 = result.faults.iter().filter_map(|fault| fault.failed_operations).sum();
    let in_steps = in_any - failed_in(&faults);
    let unexplained = result.unexplained_failures();
    let rest = [
        (!unlisted.is_empty()).then(|| (format!("{} more (faults.jsonl)", count(unlisted.len() as u64)), failed_in(unlisted))),
        (in_steps > 0).then(|| ("upgrade steps".to_owned(), in_steps)),
        (unexplained > 0).then(|| ("not due to a fault".to_owned(), unexplained)),
    ];
    for (name, failed) in rest.into_iter().flatten().filter(|_| !faults.is_empty()) {
        let blanks = vec![String::new(); headings.len() - 2];
        table.row("", String::new(), [format!("+ {name}")].into_iter().chain(blanks).chain([count(failed)]));
    }
    table
}

/// What a short summary says instead of a long table. `None` if the table is short, or a fault had trouble that needs explaining.
pub(crate) fn faults_in_a_line(result: &RunResult) -> Option<String> {
    let is_long = numbered_faults(result).len() > SHORT_ROWS_MAX && result.fault_kinds.is_empty();
    let (idle, met): (Vec<_>, Vec<_>) = result.faults.iter().partition(|fault| fault.untested.is_some());
    let kinds = |faults: &[&FaultResult]| fault_names(faults.iter().map(|fault| &fault.kind).unique());
    let idle = if idle.is_empty() { String::new() } else { format!("; {} tested nothing ({})", idle.len(), kinds(&idle)) };
    let has_trouble = result.faults.iter().any(|fault| fault.trouble.is_some());
    (is_long && !has_trouble).then(|| format!("{} took effect ({}){idle}", met.len(), kinds(&met)))
}

/// An ordinary gap between two writes is not the cost of a fault that did nothing.
fn write_outage(fault: &FaultResult, was_slowed: bool) -> Option<String> {
    let cost = fault.availability.as_ref().filter(|_| fault.untested.is_none() || fault.failed_operations != Some(0))?;
    cost.write_outage.map_or_else(|| Some("none sent".to_owned()), |outage| outage.length_in(was_slowed))
}

/// A row for each kind of fault.
pub(crate) fn kind_table(result: &RunResult) -> Table {
    let headings = ["Fault", "#injected", "#without leader", "#write outage", "#in fault", "#recovery", "#failed operations"];
    let rows = result.fault_kinds.iter().map(|kind| {
        let cells = [
            Some(kind.kind.in_words()),
            Some(count(kind.injected)),
            kind.leader_outage.map(Outage::length),
            kind.write_outage.and_then(|outage| outage.length_in(result.was_slowed())),
            kind.worst_fault.map(|number| number.to_string()),
            kind.recovery.map(|recovery| recovery.figure().in_cell()),
            Some(count(kind.failed_operations)),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "–".to_owned()))
    });
    let unexplained = Some(result.unexplained_failures()).filter(|failed| *failed > 0);
    Table::new(&headings).with(rows.chain(unexplained.map(|failed| ["+ no fault", "", "", "", "", "", &count(failed)].map(str::to_owned))))
}

/// What to say below the table of kinds, if there is one.
pub(crate) fn kind_legend(result: &RunResult) -> Option<String> {
    let total = |of: fn(&FaultKindResult) -> u64| result.fault_kinds.iter().map(of).fold(0, u64::saturating_add);
    let (not_recovered, not_injected) = (total(|kind| kind.not_recovered), total(|kind| kind.not_injected));
    let mut text = "Each time is the longest for its kind of fault. faults.jsonl lists every fault.".to_owned();
    text.extend((not_recovered > 0).then(|| format!(" The members were not seen to recover from {}.", counted(not_recovered, "fault"))));
    text.extend((not_injected > 0).then(|| format!(" {} not injected.", counted_were(not_injected, "planned fault"))));
    (!result.fault_kinds.is_empty()).then_some(text)
}

/// The remarks that were kept for each kind, in the order of the table.
pub(crate) fn kind_remarks(result: &RunResult) -> Vec<String> {
    let remarks = result.fault_kinds.iter().flat_map(|kind| kind.remarks.iter().map(move |remark| (kind.kind.in_words(), remark)));
    remarks.map(|(kind, remark)| format!("Fault {} ({kind}): {}", remark.fault, remark.text)).collect()
}

/// Every member needs a moment to start and to find the leader. One that takes longer had to catch up. A sale saturates its members, and
/// its table has less room.
fn has_recovered_slowly(fault: &FaultResult, result: &RunResult) -> bool {
    let slow_seconds = if result.is_sale() { 5.0 } else { 1.0 };
    fault.recovery.is_some_and(|recovery| recovery.seconds >= slow_seconds)
}

/// What the column for the concurrency counts.
pub(crate) fn in_flight_unit(result: &RunResult) -> Unit {
    Unit::of(result.sources(), result.is_sale())
}

/// The name that a fault will have in the table, for the progress of its run.
pub fn fault_title(kind: &FaultKind, target: &FaultTarget, members: &[MemberIndex]) -> String {
    fault_name(&FaultResult { kind: kind.clone(), target: target.in_words(), aim: Some(aim(target, members)), ..FaultResult::default() })
}

/// `kill leader m2`, `partition m1`, `kill majority (m1, m3)`.
pub(crate) fn fault_name(fault: &FaultResult) -> String {
    let instances = match fault.target.as_str() {
        "any" => "one instance",
        "all" => "all instances",
        other => other,
    };
    match &fault.kind {
        // These steps have no target to choose.
        FaultKind::Compact => fault.kind.in_words(),
        FaultKind::RecoverNospace => "recover from NOSPACE".to_owned(),
        FaultKind::LoseResponses => format!("lose responses to {}", instances.trim_start_matches("to ")),
        FaultKind::BreakWatches => format!("break watches of {instances}"),
        FaultKind::PauseInstance => format!("pause {instances}"),
        FaultKind::KillInstance => format!("kill {instances}"),
        FaultKind::CutInstance => format!("cut {instances}"),
        kind => {
            let aim = fault.aim.as_ref().unwrap_or(&fault.target);
            let to = if *kind == FaultKind::Latency && is_links_of_members(aim) { "to " } else { "" };
            format!("{} {to}{aim}", kind.in_words())
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::terminal::Screen;

    use super::*;
    use crate::measuring::statistics::LoadResult;

    #[test]
    fn a_slow_recovery_gets_a_column() {
        let text = |took| {
            let recovery = Some(crate::measuring::recovery::Recovery { seconds: took, is_lower_bound: false });
            let fault = FaultResult { start_seconds: Some(1.0), recovery, ..FaultResult::default() };
            fault_table(&RunResult { faults: vec![fault], ..RunResult::default() }, FaultColumns::default()).on(Screen::plain(200), 0)
        };
        assert!(text(8.6).contains("recovery") && text(8.6).contains("8.6 s") && !text(0.3).contains("recovery"), "{}", text(8.6));
    }

    #[test]
    fn the_failed_operations_add_up_to_the_total_however_many_faults_there_are() {
        let fault = FaultResult { start_seconds: Some(1.0), failed_operations: Some(10), ..FaultResult::default() };
        let load = LoadResult { failed_operations: 87, ..LoadResult::default() };
        let text =
            fault_table(&RunResult { faults: vec![fault; 8], load, ..RunResult::default() }, FaultColumns::default()).on(Screen::none(), 0);
        let column: Vec<u64> = text.lines().skip(1).map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert_eq!(column, [10, 10, 10, 10, 10, 10, 20, 7], "{text}");
    }

    #[test]
    fn a_fault_that_met_no_write_says_so_unless_it_did_nothing() {
        let says_so = |failed| {
            let mut fault = FaultResult { untested: Some(String::new()), failed_operations: Some(failed), ..FaultResult::default() };
            fault.availability.get_or_insert_default();
            fault_table(&RunResult { faults: vec![fault], ..RunResult::default() }, FaultColumns::default())
                .on(Screen::none(), 0)
                .contains("none sent")
        };
        assert_eq!([135, 0].map(says_so), [true, false]);
    }

    #[test]
    fn a_latency_fault_reads_as_a_phrase() {
        let fault = FaultResult { kind: "latency".into(), aim: Some("peers of leader m1".to_owned()), ..FaultResult::default() };
        assert_eq!(fault_name(&fault), "latency to peers of leader m1");
    }
}
