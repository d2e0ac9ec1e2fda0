//! A violation in words that a class can follow: without ids, revisions or the names of checks.

use serde::Serialize;
use ticketcd_judge::core::anomaly_table::AnomalyTable;
use ticketcd_report::conclusion::conclusion;
use ticketcd_report::numbers::count;
use ticketcd_report::{RunResult, RunVerdict};

/// The steps that led to a violation, which the teacher reveals one by one.
#[derive(Debug, Serialize)]
pub(super) struct Race {
    caption: String,
    /// What etcd's column shows, such as `stock in etcd`.
    subject: String,
    steps: Vec<Step>,
}

#[derive(Debug, Default, Serialize)]
struct Step {
    actor: String,
    action: String,
    /// What the actor takes the subject to be after this step, if the step shows that.
    belief: Option<String>,
    /// What etcd holds after it, if that is known.
    held: Option<String>,
    /// What is wrong with the step.
    remark: String,
}

impl Race {
    /// `names` are those of the buyers, by their numbers.
    pub(super) fn of(result: &RunResult, names: &[String]) -> Option<Self> {
        let conclusion = Some(conclusion(result)).filter(|_| result.verdict == RunVerdict::Violation)?;
        let cause = conclusion.causes.first()?;
        let step = |actor: &str, action: &str| Step { actor: actor.to_owned(), action: action.to_owned(), ..Step::default() };
        let faults = result.faults.iter().filter(|fault| fault.start_seconds.is_some());
        let mut before = faults.filter(|fault| cause.example.at_seconds.is_none() || fault.start_seconds <= cause.example.at_seconds);
        let fault = before.next_back().map(|fault| step("the test", &fault.what_happened));
        let Some(table) = cause.example.table.as_ref().filter(|table| !table.state_heading.is_empty()) else {
            let steps = fault.into_iter().chain([step("etcd", plain_sentence(&cause.finding.name))]).collect();
            return Some(Self { caption: "What went wrong".to_owned(), subject: String::new(), steps });
        };
        // A race between buyers explains itself. Other tables show only an effect.
        let is_between_buyers = table.actor_heading == "buyer";
        let mut named = table.clone();
        name_buyers(&mut named, names);
        let steps = table.rows.iter().zip(named.rows).map(|(numbered, row)| {
            let is_buyer = is_between_buyers && numbered.actor.starts_with(|letter: char| letter.is_ascii_digit());
            let held = Some(row.state).filter(|state| !state.is_empty());
            let actor = if is_buyer && names.is_empty() { format!("buyer {}", row.actor) } else { row.actor };
            // A buyer knows only what it has read or written itself.
            Step { actor, action: row.action, belief: held.clone().filter(|_| is_buyer), held, remark: row.remark }
        });
        // A class's hall is the only one, so the sentence that says which event this is about would only confuse.
        let caption = named.caption.split_inclusive(". ").take(if names.is_empty() { usize::MAX } else { 1 }).collect();
        Some(Self { caption, subject: named.state_heading, steps: fault.filter(|_| !is_between_buyers).into_iter().chain(steps).collect() })
    }
}

/// Replaces the numbers of buyers by their names, in a table that shows who owns a seat.
pub(crate) fn name_buyers(table: &mut AnomalyTable, names: &[String]) {
    if !table.state_heading.starts_with("owner of") {
        return;
    }
    for cell in table.rows.iter_mut().flat_map(|row| [&mut row.actor, &mut row.state]) {
        if let Some((_, name)) = (0..).zip(names).find(|(number, _)| count(*number) == *cell) {
            cell.clone_from(name);
        }
    }
}

/// What it means that the check with this name has failed.
pub(super) fn plain_sentence(check: &str) -> &'static str {
    match check {
        "oversell" => "The shop has sold a ticket that was already sold.",
        "conservation" => "The stock no longer matches the tickets that were sold.",
        "divergence" | "replicas" => "The members of the cluster no longer hold the same data.",
        "real_time" => "A client got an outdated response.",
        _ => "A guarantee has been broken.",
    }
}
