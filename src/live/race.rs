//! A violation in words that a class can follow: without ids, revisions or the names of checks.

use serde::Serialize;
use ticketcd_history::names::CheckName;
use ticketcd_judge::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable, StateHeading};
use ticketcd_report::conclusion::conclusion;
use ticketcd_report::numbers::count;
use ticketcd_report::{RunResult, RunVerdict};

/// The steps that led to a violation, which the teacher reveals one by one.
#[derive(Debug, Serialize)]
pub(super) struct Race {
    caption: String,
    /// The heading of etcd's column, such as `stock in etcd`. Empty if there is no such column.
    subject: String,
    steps: Vec<Step>,
}

#[derive(Debug, Default, Serialize)]
struct Step {
    actor: String,
    action: String,
    /// What the actor believes after this step, in words, if the step shows that.
    belief: Option<String>,
    /// What etcd holds after it, if that is known.
    held: Option<String>,
    /// What is wrong with the step.
    remark: String,
}

impl Race {
    /// The result has the buyers' names in place of their numbers if it `is_of_class`.
    pub(super) fn of(result: &RunResult, is_of_class: bool) -> Option<Self> {
        let conclusion = Some(conclusion(result)).filter(|_| result.verdict == RunVerdict::Violation)?;
        let cause = conclusion.causes.first()?;
        let step = |actor: &str, action: &str| Step { actor: actor.to_owned(), action: action.to_owned(), ..Step::default() };
        let faults = result.faults.iter().filter(|fault| fault.start_seconds.is_some());
        let mut before = faults.filter(|fault| cause.example.at_seconds.is_none() || fault.start_seconds <= cause.example.at_seconds);
        let fault = before.next_back().map(|fault| step("the test", &fault.what_happened));
        let Some(table) = cause.example.table.as_ref().filter(|table| !table.state_heading.is_absent()) else {
            let steps = fault.into_iter().chain([step("etcd", plain_sentence(&cause.finding.name))]).collect();
            return Some(Self { caption: "What went wrong".to_owned(), subject: String::new(), steps });
        };
        let mut race = Self::of_table(table, is_of_class);
        // A race between buyers explains itself. Other tables show only an effect.
        race.steps.splice(0..0, fault.filter(|_| table.actor_heading != ActorHeading::Buyer));
        Some(race)
    }

    fn of_table(table: &AnomalyTable, is_of_class: bool) -> Self {
        let is_of_seat = matches!(table.state_heading, StateHeading::OwnerOfSeat(_));
        let step = |row: &AnomalyRow| {
            // A table of the stock also has rows such as `others`.
            let is_numbered = table.actor_heading == ActorHeading::Buyer && row.actor.starts_with(|letter: char| letter.is_ascii_digit());
            let held = Some(row.state.clone()).filter(|state| !state.is_empty());
            Step {
                actor: if is_numbered && !is_of_class { format!("buyer {}", row.actor) } else { row.actor.clone() },
                action: row.action.clone(),
                // A buyer knows only what it has read or written itself.
                belief: (held.is_some() && (is_numbered || is_of_seat)).then(|| belief(&table.state_heading, row)),
                held,
                remark: row.remark.clone(),
            }
        };
        let caption = match table.state_heading {
            // The table's own caption also says which event this is about, which would confuse a class that has only one hall.
            StateHeading::OwnerOfSeat(seat) if is_of_class => format!("How seat {seat} was sold twice"),
            _ => table.caption.clone(),
        };
        let subject = match &table.state_heading {
            heading @ (StateHeading::OwnerOfSeat(_) | StateHeading::EventCounter) => format!("{heading} in etcd"),
            heading => heading.to_string(),
        };
        Self { caption, subject, steps: table.rows.iter().map(step).collect() }
    }
}

fn belief(heading: &StateHeading, AnomalyRow { actor, state, .. }: &AnomalyRow) -> String {
    match heading {
        StateHeading::OwnerOfSeat(seat) => {
            format!("believes that seat {} is {}", count((*seat).into()), if state == actor { "theirs" } else { "free" })
        }
        StateHeading::Stock => format!("believes that the stock is {state}"),
        _ => format!("believes that the {heading} is {state}"),
    }
}

/// What it means that the check with this name has failed.
pub(super) fn plain_sentence(check: &str) -> &'static str {
    match CheckName::from(check) {
        CheckName::Oversell => "The shop has sold a ticket that was already sold.",
        CheckName::Conservation => "The stock no longer matches the tickets that were sold.",
        CheckName::Divergence | CheckName::Replicas => "The members of the cluster no longer hold the same data.",
        CheckName::RealTime => "A client got an outdated response.",
        _ => "A guarantee has been broken.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The actor of each step, and what it believes.
    fn steps(state_heading: StateHeading, rows: &[[&str; 2]], is_of_class: bool) -> Vec<String> {
        let row =
            |[actor, state]: &[&str; 2]| AnomalyRow { actor: (*actor).to_owned(), state: (*state).to_owned(), ..AnomalyRow::default() };
        let rows = rows.iter().map(row).collect();
        let table = AnomalyTable { actor_heading: ActorHeading::Buyer, state_heading, rows, ..AnomalyTable::default() };
        let steps = Race::of_table(&table, is_of_class).steps;
        steps.into_iter().map(|step| format!("{}: {}", step.actor, step.belief.unwrap_or_default())).collect()
    }

    #[test]
    fn a_check_without_a_sentence_of_its_own_gets_a_general_one() {
        assert_eq!(plain_sentence("real_time"), "A client got an outdated response.");
        assert_eq!(plain_sentence("of_a_later_version"), "A guarantee has been broken.");
    }

    #[test]
    fn a_student_keeps_a_name_that_looks_like_a_number() {
        assert_eq!(
            steps(StateHeading::OwnerOfSeat(5), &[["Ann", "nobody"], ["7", "7"]], true),
            ["Ann: believes that seat 5 is free", "7: believes that seat 5 is theirs"]
        );
    }

    #[test]
    fn only_a_buyer_who_saw_the_stock_has_a_belief() {
        assert_eq!(
            steps(StateHeading::Stock, &[["2", "48"], ["others", "47"], ["5", ""]], false),
            ["buyer 2: believes that the stock is 48", "others: ", "buyer 5: "]
        );
    }
}
