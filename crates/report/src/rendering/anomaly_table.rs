//! The table of who read and wrote what, for the terminal, Markdown and the report.

use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::anomaly_table::{AnomalyRow, AnomalyTable};

use crate::numbers::count;
use crate::table::{BAD, Table};

/// The steps as a table, without the columns that are empty in every row. A row with a remark has the class of a violation.
pub(crate) fn steps(table: &AnomalyTable) -> Table {
    let cells = |row: &AnomalyRow| {
        let time = row.at_seconds.map(|at| format!("{at:.3} s")).unwrap_or_default();
        let revision = row.revision.map(|revision| count(revision.unsigned_abs())).unwrap_or_default();
        [time, revision, row.actor.clone(), row.action.clone(), row.state.clone(), row.remark.clone()]
    };
    let (actor, state) = (table.actor_heading.to_string(), table.state_heading.to_string());
    let headings = ["#time", "#revision", &actor, "action", &state, ""];
    let used: Vec<usize> = (0..headings.len()).filter(|column| table.rows.iter().any(|row| !cells(row)[*column].is_empty())).collect();
    let mut steps = Table::new(&used.iter().map(|column| headings[*column]).collect::<Vec<_>>()).named("steps");
    for row in &table.rows {
        let cells = cells(row);
        steps.row(if row.remark.is_empty() { "" } else { BAD.class }, String::new(), used.iter().map(|column| cells[*column].clone()));
    }
    steps
}

/// The caption, indented by `indent` blanks, and the steps below it.
pub(crate) fn on_terminal(table: &AnomalyTable, screen: Screen, indent: usize) -> String {
    format!("{}\n{}", screen.wrapped(&" ".repeat(indent), &table.caption), steps(table).on(screen, indent + 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_that_is_empty_in_every_row_is_left_out() {
        let row = |at, actor: &str, action: &str, remark: &str| AnomalyRow {
            at_seconds: Some(at),
            actor: actor.to_owned(),
            action: action.to_owned(),
            remark: remark.to_owned(),
            ..AnomalyRow::default()
        };
        let rows = vec![row(0.5, "i1", "reads 7", ""), row(10.25, "i2", "writes 8", "too late")];
        let table = AnomalyTable {
            caption: "Two writers.".to_owned(),
            actor_heading: "instance".to_owned().into(),
            rows,
            ..AnomalyTable::default()
        };
        let lines = [
            "  Two writers.",
            "",
            "        time  instance  action",
            "     0.500 s  i1        reads 7",
            "    10.250 s  i2        writes 8  too late",
        ];
        assert_eq!(on_terminal(&table, Screen::none(), 2).lines().collect::<Vec<_>>(), lines);
    }
}
