//! What each fault cost, as a table for the terminal and for Markdown.

use crate::deciding::result::{RunKind, RunResult};
use crate::measuring::availability::Outage;
use crate::measuring::fault_kinds::FaultKindResult;
use crate::measuring::steps::RECOVER_NOSPACE;
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, counted_were, milliseconds, seconds};
use crate::table::Table;

/// Faults that get a row: the summary is to fit on one screen, and a crash loop has dozens.
const ROWS_MAX: usize = 6;

/// The faults with their numbers, without the steps of an upgrade, which have a table of their own.
pub(crate) fn numbered_faults(result: &RunResult) -> Vec<(usize, &FaultResult)> {
    let is_step = |number: usize| result.upgrade.iter().any(|step| step.fault == number);
    (1..).zip(&result.faults).filter(|(number, _)| !is_step(*number)).collect()
}

/// The faults that have a row of their own.
pub(crate) fn listed_faults(result: &RunResult) -> Vec<(usize, &FaultResult)> {
    numbered_faults(result).into_iter().take(if result.fault_kinds.is_empty() { ROWS_MAX } else { 0 }).collect()
}

/// Whether every fault waited for the sale, so that the tickets sold say more about it than the time.
pub(crate) fn is_timed_by_sales(result: &RunResult) -> bool {
    result.faults.iter().all(|fault| fault.tickets_sold.is_some())
}

/// A row for each fault. Further rows hold the remaining failed operations, so that the column adds up to the run's total.
/// A table that `is_short` has no column for the time without a leader.
pub(crate) fn fault_table(result: &RunResult, is_short: bool) -> Table {
    if !result.fault_kinds.is_empty() {
        return kind_table(result);
    }
    let faults = numbered_faults(result);
    // The scenario says how long other faults last, but the duration of a maintenance step is a result.
    let has_maintenance = faults.iter().any(|(_, fault)| fault.step.is_some());
    let is_by_sales = is_timed_by_sales(result);
    let when = if is_by_sales { "#sold by then" } else { "#at" };
    let mut headings = vec!["Fault", when, in_flight_heading(result), "#without leader", "#write outage", "#failed operations"];
    if has_maintenance {
        headings.insert(2, "#took");
    }
    let has_slow_recovery = faults.iter().take(ROWS_MAX).any(|(_, fault)| has_recovered_slowly(fault, result));
    if has_slow_recovery {
        // The shorter heading makes room, so that the table still fits 100 columns.
        headings[2 + usize::from(has_maintenance)] = "#in flight";
        headings.insert(headings.len() - 1, "#recovery");
    }
    let left_out = headings.iter().position(|heading| is_short && *heading == "#without leader");
    left_out.into_iter().for_each(|column| _ = headings.remove(column));
    let mut table = Table::new(&headings);
    if faults.is_empty() {
        return table;
    }
    let (listed, unlisted) = faults.split_at(faults.len().min(ROWS_MAX));
    for (number, fault) in listed {
        // An ordinary gap between two writes is not the cost of a fault that did nothing.
        let did_nothing = fault.untested.is_some() && fault.failed_operations == Some(0);
        let at = fault.start_seconds.map(|start| seconds(result.load.began_seconds + start));
        let mut figures = vec![
            if is_by_sales { fault.tickets_sold.map(count) } else { at },
            in_flight_cell(fault, result),
            fault.without_leader().map(Outage::length),
            fault
                .availability
                .as_ref()
                .filter(|_| !did_nothing)
                .map(|cost| cost.write_outage.map_or_else(|| "none sent".to_owned(), Outage::length)),
            fault.failed_operations.map(count),
        ];
        if has_maintenance {
            figures.insert(1, fault.step.as_ref().filter(|step| step.seconds > 0.0).map(|step| milliseconds(step.seconds * 1e3)));
        }
        if has_slow_recovery {
            figures.insert(figures.len() - 1, fault.recovery.map(|recovery| recovery.figure().in_cell()));
        }
        left_out.into_iter().for_each(|column| _ = figures.remove(column - 1));
        let figures = figures.into_iter().map(|cell| cell.unwrap_or_else(|| "–".to_owned()));
        table.row("", String::new(), [format!("{number} {}", fault_name(fault))].into_iter().chain(figures));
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
    for (name, failed) in rest.into_iter().flatten() {
        let blanks = vec![String::new(); headings.len() - 2];
        table.row("", String::new(), [format!("+ {name}")].into_iter().chain(blanks).chain([count(failed)]));
    }
    table
}

/// A row for each kind of fault.
pub(crate) fn kind_table(result: &RunResult) -> Table {
    let headings = ["Fault", "#injected", "#without leader", "#write outage", "#in fault", "#recovery", "#failed operations"];
    let rows = result.fault_kinds.iter().map(|kind| {
        let cells = [
            Some(kind.kind.replace('_', " ")),
            Some(count(kind.injected)),
            kind.leader_outage.map(Outage::length),
            kind.write_outage.map(Outage::length),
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
    let remarks = result.fault_kinds.iter().flat_map(|kind| kind.remarks.iter().map(move |remark| (kind.kind.replace('_', " "), remark)));
    remarks.map(|(kind, remark)| format!("Fault {} ({kind}): {}", remark.fault, remark.text)).collect()
}

/// Every member needs a moment to start and to find the leader. One that takes longer had to catch up. A sale saturates its members, and
/// its table has less room.
fn has_recovered_slowly(fault: &FaultResult, result: &RunResult) -> bool {
    let slow_seconds = if result.kind() == RunKind::Sale { 5.0 } else { 1.0 };
    fault.recovery.is_some_and(|recovery| recovery.seconds >= slow_seconds)
}

/// A sale counts transactions, because an order that is still queued in ticketcd doesn't test etcd. For a web shop we count orders, since
/// we don't know which of its requests are purchases.
fn counts_transactions(result: &RunResult) -> bool {
    result.kind() == RunKind::Sale && result.web_shop().is_none()
}

pub(crate) fn in_flight_heading(result: &RunResult) -> &'static str {
    match result.kind() {
        _ if counts_transactions(result) => "#transactions in flight",
        RunKind::Sale => "#orders in flight",
        _ => "#requests in flight",
    }
}

/// What was in flight when the fault began: see [`in_flight_heading`].
pub(crate) fn in_flight_cell(fault: &FaultResult, result: &RunResult) -> Option<String> {
    let in_flight = fault.in_flight?;
    Some(count(match result.kind() {
        _ if counts_transactions(result) => in_flight.transactions,
        RunKind::Sale => in_flight.orders,
        _ => in_flight.requests,
    }))
}

/// `kill leader m2`, `partition m1`, `kill majority (m1, m3)`.
pub(crate) fn fault_name(fault: &FaultResult) -> String {
    let instances = match fault.target.as_str() {
        "any" => "one instance",
        "all" => "all instances",
        other => other,
    };
    match fault.kind.as_str() {
        // These steps have no target to choose.
        "compact" => fault.kind.clone(),
        RECOVER_NOSPACE => "recover from NOSPACE".to_owned(),
        "lose_responses" => format!("lose responses to {}", instances.trim_start_matches("to ")),
        "break_watches" => format!("break watches of {instances}"),
        kind if kind.ends_with("_instance") => format!("{} {instances}", kind.trim_end_matches("_instance")),
        kind => {
            let aim = fault.aim.as_ref().unwrap_or(&fault.target);
            let to = if kind == "latency" && (aim.starts_with("peers of") || aim.starts_with("clients of")) { "to " } else { "" };
            format!("{} {to}{aim}", kind.replace('_', " "))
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
            fault_table(&RunResult { faults: vec![fault], ..RunResult::default() }, false).on(Screen::plain(200), 0)
        };
        assert!(text(8.6).contains("recovery") && text(8.6).contains("8.6 s") && !text(0.3).contains("recovery"), "{}", text(8.6));
    }

    #[test]
    fn the_failed_operations_add_up_to_the_total_however_many_faults_there_are() {
        let fault = FaultResult { start_seconds: Some(1.0), failed_operations: Some(10), ..FaultResult::default() };
        let load = LoadResult { failed_operations: Some(87), ..LoadResult::default() };
        let text = fault_table(&RunResult { faults: vec![fault; 8], load, ..RunResult::default() }, false).on(Screen::none(), 0);
        let column: Vec<u64> = text.lines().skip(1).map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert_eq!(column, [10, 10, 10, 10, 10, 10, 20, 7], "{text}");
    }

    #[test]
    fn a_fault_that_met_no_write_says_so_unless_it_did_nothing() {
        let says_so = |failed| {
            let mut fault = FaultResult { untested: Some(String::new()), failed_operations: Some(failed), ..FaultResult::default() };
            fault.availability.get_or_insert_default();
            fault_table(&RunResult { faults: vec![fault], ..RunResult::default() }, false).on(Screen::none(), 0).contains("none sent")
        };
        assert_eq!([135, 0].map(says_so), [true, false]);
    }

    #[test]
    fn a_latency_fault_reads_as_a_phrase() {
        let fault = FaultResult { kind: "latency".to_owned(), aim: Some("peers of leader m1".to_owned()), ..FaultResult::default() };
        assert_eq!(fault_name(&fault), "latency to peers of leader m1");
    }
}
