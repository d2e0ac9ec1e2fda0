//! What each fault cost, as a table for the terminal and for Markdown.

use itertools::Itertools as _;

use crate::deciding::statement::coverage::fault_names;
use crate::facts::faults::{Fault, Faults, FaultsOfKind};
use crate::measuring::availability::Outage;
use crate::measuring::fault_kinds::FaultKindResult;
use crate::numbers::{count, counted, counted_were, milliseconds, seconds};
use crate::table::Table;

/// Faults that get a row: the summary is to fit on one screen, and a crash loop has dozens.
const ROWS_MAX: usize = 6;
const SHORT_ROWS_MAX: usize = 4;

/// The faults without the steps of an upgrade, which have a table of their own.
pub(crate) fn without_upgrade<'facts, 'run>(faults: &'facts Faults<'run>) -> Vec<&'facts Fault<'run>> {
    faults.all.iter().filter(|fault| !fault.is_upgrade_step).collect()
}

/// The faults that have a row of their own.
pub(crate) fn listed<'facts, 'run>(faults: &'facts Faults<'run>) -> Vec<&'facts Fault<'run>> {
    without_upgrade(faults).into_iter().take(if faults.by_kind.is_empty() { ROWS_MAX } else { 0 }).collect()
}

/// A heading, whether the table has that column, and the cell of a fault.
type Column<'table> = (&'table str, bool, &'table dyn Fn(&Fault<'_>) -> Option<String>);

/// What differs between the tables of a short and of a full summary.
#[derive(Clone, Copy, Default)]
pub(crate) struct FaultColumns {
    /// Whether the heading of the times says where they count from, because no sentence does.
    pub(crate) names_zero: bool,
    pub(crate) omits_time_without_leader: bool,
}

/// A row for each fault. Further rows hold the remaining failed operations, so that the column adds up to the run's total.
pub(crate) fn fault_table(faults: &Faults<'_>, shown: FaultColumns) -> Table {
    if !faults.by_kind.is_empty() {
        return kind_table(faults);
    }
    let numbered = without_upgrade(faults);
    let (listed, unlisted) = numbered.split_at(numbered.len().min(ROWS_MAX));
    let is_by_sales = faults.is_timed_by_sales;
    let unit = faults.in_flight_unit;
    // The scenario says how long other faults last, but the duration of a maintenance step is a result.
    let has_maintenance = numbered.iter().any(|fault| fault.step.is_some());
    let has_slow_recovery = listed.iter().any(|fault| fault.has_recovered_slowly);
    // The shorter heading makes room, so that the table still fits 100 columns.
    let in_flight = match (faults.meet_crowd, has_slow_recovery) {
        (true, _) => "#peak in flight",
        (false, true) => "#in flight",
        (false, false) => &format!("#{}s in flight", unit.noun),
    };
    let failed = if faults.meet_crowd { "#failed orders" } else { "#failed operations" };
    let columns: [Column<'_>; 9] = [
        ("#sold by then", is_by_sales, &|fault| fault.tickets_sold.map(count)),
        (if shown.names_zero { "#into run" } else { "#at" }, !is_by_sales, &|fault| fault.start_seconds.map(seconds)),
        ("#took", has_maintenance, &|fault| fault.step.filter(|(took, _)| *took > 0.0).map(|(took, _)| milliseconds(took * 1e3))),
        (in_flight, true, &|fault| faults.in_flight(fault).map(count)),
        ("#without leader", !shown.omits_time_without_leader, &|fault| fault.without_leader.map(Outage::length)),
        ("#write outage", true, &write_outage),
        ("#recovery", has_slow_recovery, &|fault| Some(fault.recovery?.figure().in_cell())),
        ("#shed", listed.iter().any(|fault| fault.shed_operations > 0), &|fault| Some(count(fault.shed_operations))),
        (failed, true, &|fault| fault.failed_operations.map(count)),
    ];
    let columns = columns.iter().filter(|(_, is_shown, _)| *is_shown);
    let headings: Vec<&str> = ["Fault"].into_iter().chain(columns.clone().map(|(heading, ..)| *heading)).collect();
    let mut table = Table::new(&headings);
    for fault in listed {
        let figures = columns.clone().map(|(.., cell)| cell(fault).unwrap_or_else(|| "–".to_owned()));
        // Without its brackets, `partition minority m3, m5` leaves room for the headings on one line.
        let name = fault.name.replace(['(', ')'], "");
        table.row("", String::new(), [format!("{} {name}", fault.number)].into_iter().chain(figures));
    }
    let in_unlisted: u64 = unlisted.iter().filter_map(|fault| fault.failed_operations).sum();
    let in_steps: u64 = faults.all.iter().filter(|fault| fault.is_upgrade_step).filter_map(|fault| fault.failed_operations).sum();
    let rest = [
        (!unlisted.is_empty()).then(|| (format!("{} more (faults.jsonl)", count(unlisted.len() as u64)), in_unlisted)),
        (in_steps > 0).then(|| ("upgrade steps".to_owned(), in_steps)),
        (faults.unexplained_failures > 0).then(|| ("not due to a fault".to_owned(), faults.unexplained_failures)),
    ];
    for (name, failed) in rest.into_iter().flatten().filter(|_| !numbered.is_empty()) {
        let blanks = vec![String::new(); headings.len() - 2];
        table.row("", String::new(), [format!("+ {name}")].into_iter().chain(blanks).chain([count(failed)]));
    }
    table
}

pub(crate) fn write_outage(fault: &Fault<'_>) -> Option<String> {
    Some(fault.cost?.writes.map_or_else(|| "none sent".to_owned(), Outage::length))
}

/// What a short summary says instead of a long table. `None` if the table is short, or a fault had trouble that needs explaining.
pub(crate) fn faults_in_a_line(faults: &Faults<'_>) -> Option<String> {
    let is_long = without_upgrade(faults).len() > SHORT_ROWS_MAX && faults.by_kind.is_empty();
    let (idle, met): (Vec<_>, Vec<_>) = faults.all.iter().partition(|fault| fault.is_idle);
    let kinds = |faults: &[&Fault<'_>]| fault_names(faults.iter().map(|fault| fault.kind).unique());
    let idle = if idle.is_empty() { String::new() } else { format!("; {} tested nothing ({})", idle.len(), kinds(&idle)) };
    (is_long && !faults.all.iter().any(Fault::has_trouble)).then(|| format!("{} took effect ({}){idle}", met.len(), kinds(&met)))
}

/// A row for each kind of fault.
pub(crate) fn kind_table(faults: &Faults<'_>) -> Table {
    let headings = ["Fault", "#injected", "#without leader", "#write outage", "#in fault", "#recovery", "#failed operations"];
    let rows = faults.by_kind.iter().map(|FaultsOfKind { totals, write_outage }| {
        let cells = [
            Some(totals.kind.in_words()),
            Some(count(totals.injected)),
            totals.leader_outage.map(Outage::length),
            write_outage.map(Outage::length),
            totals.worst_fault.map(|number| number.to_string()),
            totals.recovery.map(|recovery| recovery.figure().in_cell()),
            Some(count(totals.failed_operations)),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "–".to_owned()))
    });
    let unexplained = Some(faults.unexplained_failures).filter(|failed| *failed > 0);
    Table::new(&headings).with(rows.chain(unexplained.map(|failed| ["+ no fault", "", "", "", "", "", &count(failed)].map(str::to_owned))))
}

/// What to say below the table of kinds, if there is one.
pub(crate) fn kind_legend(faults: &Faults<'_>) -> Option<String> {
    let total = |of: fn(&FaultKindResult) -> u64| faults.by_kind.iter().map(|kind| of(kind.totals)).fold(0, u64::saturating_add);
    let not_recovered = total(|kind| kind.not_recovered);
    let not_injected = total(|kind| kind.not_injected);
    let mut text = "Each time is the longest for its kind of fault. faults.jsonl lists every fault.".to_owned();
    text.extend((not_recovered > 0).then(|| format!(" The members were not seen to recover from {}.", counted(not_recovered, "fault"))));
    text.extend((not_injected > 0).then(|| format!(" {} not injected.", counted_were(not_injected, "planned fault"))));
    (!faults.by_kind.is_empty()).then_some(text)
}

/// The remarks that were kept for each kind, in the order of the table.
pub(crate) fn kind_remarks(faults: &Faults<'_>) -> Vec<String> {
    let kinds = faults.by_kind.iter().map(|kind| kind.totals);
    let remarks = kinds.flat_map(|kind| kind.remarks.iter().map(move |remark| (kind.kind.in_words(), remark)));
    remarks.map(|(kind, remark)| format!("Fault {} ({kind}): {}", remark.fault, remark.text)).collect()
}

#[cfg(test)]
mod tests {
    use ticketcd_base::terminal::Screen;

    use super::*;
    use crate::deciding::result::RunResult;
    use crate::facts::Facts;
    use crate::measuring::statistics::LoadResult;
    use crate::measuring::windows::FaultResult;

    fn table_of(result: &RunResult) -> Table {
        fault_table(&Facts::from(result).faults(), FaultColumns::default())
    }

    #[test]
    fn a_slow_recovery_gets_a_column() {
        let text = |took| {
            let recovery = Some(crate::measuring::recovery::Recovery { seconds: took, is_lower_bound: false });
            let fault = FaultResult { start_seconds: Some(1.0), recovery, ..FaultResult::default() };
            table_of(&RunResult { faults: vec![fault], ..RunResult::default() }).on(Screen::plain(200), 0)
        };
        assert!(text(8.6).contains("recovery") && text(8.6).contains("8.6 s") && !text(0.3).contains("recovery"), "{}", text(8.6));
    }

    #[test]
    fn the_failed_operations_add_up_to_the_total_however_many_faults_there_are() {
        let fault = FaultResult { start_seconds: Some(1.0), failed_operations: Some(10), ..FaultResult::default() };
        let load = LoadResult { failed_operations: 87, ..LoadResult::default() };
        let text = table_of(&RunResult { faults: vec![fault; 8], load, ..RunResult::default() }).on(Screen::none(), 0);
        let column: Vec<u64> = text.lines().skip(1).map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert_eq!(column, [10, 10, 10, 10, 10, 10, 20, 7], "{text}");
    }

    #[test]
    fn a_fault_that_met_no_write_says_so_unless_it_did_nothing() {
        let says_so = |failed| {
            let mut fault = FaultResult { untested: Some(String::new()), failed_operations: Some(failed), ..FaultResult::default() };
            fault.availability.get_or_insert_default();
            table_of(&RunResult { faults: vec![fault], ..RunResult::default() }).on(Screen::none(), 0).contains("none sent")
        };
        assert_eq!([135, 0].map(says_so), [true, false]);
    }
}
