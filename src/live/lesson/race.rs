//! A violation or a purchase, step by step, in words that a class can follow: without ids, revisions or the names of checks.

use serde::Serialize;
use ticketcd_history::names::CheckName;
use ticketcd_judge::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable, StateHeading};
use ticketcd_judge::core::verdict::{SequenceStep, StepRole};
use ticketcd_judge::etcd::protocol::walkthrough::Subject;
use ticketcd_judge::shop::ledger::DUPLICATE_ORDER;
use ticketcd_report::conclusion::Culprit;
use ticketcd_report::numbers::count;
use ticketcd_report::{Facts, RunVerdict};

use crate::classroom::Classroom;

/// The steps of a violation or of a purchase, which the teacher reveals one by one.
#[derive(Debug, Serialize)]
pub(in crate::live) struct Race {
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
    /// With a classroom, the facts have the buyers' names in place of their numbers.
    pub(in crate::live) fn of(facts: Facts<'_>, classroom: Option<&Classroom>) -> Option<Self> {
        if facts.judgement().verdict != RunVerdict::Violation {
            let purchase = facts.walkthroughs().iter().find(|walkthrough| walkthrough.subject == Subject::Purchase)?;
            return Self::of_purchase(&purchase.steps);
        }
        let conclusion = facts.conclusion();
        let table = conclusion.causes.first()?.example.table.as_ref().filter(|table| !table.state_heading.is_absent())?;
        let mut race = Self::of_table(table, classroom.is_some());
        if let (Some(classroom), StateHeading::OwnerOfSeat(seat)) = (classroom, &table.state_heading) {
            race.caption = seat_caption(*seat, classroom.buyers_of(*seat));
        }
        // The table has only the writes. A built-in strategy repeats one only if it has had no confirmation.
        let is_resent = conclusion.causes[0].group.is(&DUPLICATE_ORDER) && conclusion.culprit == Some(Culprit::Strategy);
        if let (true, [first, _]) = (is_resent, race.steps.as_mut_slice()) {
            first.action.push_str(", but gets no confirmation");
        }
        Some(race)
    }

    /// Who has the purchase on disk when. The Raft messages in between are left to the terminal and the report.
    fn of_purchase(sequence: &[SequenceStep]) -> Option<Self> {
        let leader = sequence.iter().find(|step| step.role == Some(StepRole::Append)).map(|step| &step.from);
        let mut synced = Vec::new();
        let mut steps = Vec::new();
        for step in sequence {
            let mut actor = if leader == Some(&step.from) { format!("{} (leader)", step.from) } else { step.from.clone() };
            let action = match step.role {
                Some(StepRole::Request) => {
                    "buyer".clone_into(&mut actor);
                    format!("sends it to {}", step.to)
                }
                Some(StepRole::Response) => "confirms it to the buyer".to_owned(),
                Some(StepRole::EntrySync) if !synced.contains(&step.from) => {
                    synced.push(step.from.clone());
                    synced.sort();
                    "writes it to disk".to_owned()
                }
                _ => continue,
            };
            let held = if synced.is_empty() { "nobody".to_owned() } else { synced.join(", ") };
            steps.push(Step { actor, action, held: Some(held), ..Step::default() });
        }
        // Without FUSE no fsync is recorded, and the steps would say that etcd confirmed what nobody had on disk.
        let subject = "who has it on disk".to_owned();
        (!synced.is_empty()).then(|| Self { caption: "What happens to one purchase".to_owned(), subject, steps })
    }

    fn of_table(table: &AnomalyTable, is_of_class: bool) -> Self {
        let is_of_seat = matches!(table.state_heading, StateHeading::OwnerOfSeat(_));
        let step = |row: &AnomalyRow| {
            // A table of the stock also has rows such as `others`.
            let is_numbered = table.actor_heading == ActorHeading::Buyer && row.buyer_number.is_some();
            let held = Some(row.state.clone()).filter(|state| !state.is_empty());
            Step {
                actor: if is_numbered && !is_of_class { format!("buyer {}", row.actor) } else { row.actor.clone() },
                action: row.action.clone(),
                // Beside a write, the new stock would look like what the buyer believed when it decided to buy.
                belief: (held.is_some() && (is_of_seat || is_numbered && row.is_read)).then(|| belief(&table.state_heading, row)),
                held,
                remark: row.remark.clone(),
            }
        };
        let subject = match &table.state_heading {
            heading @ (StateHeading::OwnerOfSeat(_) | StateHeading::EventCounter) => format!("{heading} in etcd"),
            heading => heading.to_string(),
        };
        Self { caption: table.caption.clone(), subject, steps: table.rows.iter().map(step).collect() }
    }
}

/// The steps show two buyers, however many got the seat.
fn seat_caption(seat: u32, buyers: usize) -> String {
    if buyers > 2 {
        format!("Seat {seat} was sold {buyers} times. This is how two of its buyers got it.")
    } else {
        format!("How seat {seat} was sold twice")
    }
}

fn belief(heading: &StateHeading, AnomalyRow { state, is_read, .. }: &AnomalyRow) -> String {
    match heading {
        StateHeading::OwnerOfSeat(seat) => {
            format!("believes that seat {} is {}", count((*seat).into()), if *is_read { "free" } else { "theirs" })
        }
        StateHeading::Stock => format!("believes that the stock is {state}"),
        _ => format!("believes that the {heading} is {state}"),
    }
}

/// What it means that the check with this name has failed.
pub(in crate::live) fn plain_sentence(check: &str) -> &'static str {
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
        // A buyer writes the stock 46, or becomes the owner of the seat. Every other step is a read.
        let row = |[actor, state]: &[&str; 2]| AnomalyRow {
            actor: (*actor).to_owned(),
            buyer_number: if is_of_class { None } else { actor.parse().ok() },
            is_read: !["46", *actor].contains(state),
            state: (*state).to_owned(),
            ..AnomalyRow::default()
        };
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
    fn the_caption_counts_every_buyer_of_the_seat() {
        assert_eq!(seat_caption(3, 2), "How seat 3 was sold twice");
        assert!(seat_caption(3, 3).starts_with("Seat 3 was sold 3 times."));
    }

    #[test]
    fn a_purchase_shows_who_had_it_on_disk_when_it_was_confirmed() {
        let step = |from: &str, to: &str, role| SequenceStep {
            at_seconds: 0.0,
            from: from.into(),
            to: to.into(),
            label: String::new(),
            role: Some(role),
        };
        let sequence = [
            step("client", "m1", StepRole::Request),
            step("m1", "m1", StepRole::EntrySync),
            step("m1", "m2", StepRole::Append),
            step("m2", "m2", StepRole::EntrySync),
            step("m1", "client", StepRole::Response),
            step("m3", "m3", StepRole::EntrySync),
        ];
        let steps = Race::of_purchase(&sequence).unwrap().steps;
        let shown: Vec<String> = steps.into_iter().map(|step| format!("{}: {}", step.actor, step.held.unwrap())).collect();
        assert_eq!(shown, ["buyer: nobody", "m1 (leader): m1", "m2: m1, m2", "m1 (leader): m1, m2", "m3: m1, m2, m3"]);
        let without_fsyncs: Vec<SequenceStep> = sequence.into_iter().filter(|step| step.role != Some(StepRole::EntrySync)).collect();
        assert!(Race::of_purchase(&without_fsyncs).is_none());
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
            steps(StateHeading::Stock, &[["2", "48"], ["others", "47"], ["5", ""], ["2", "46"]], false),
            ["buyer 2: believes that the stock is 48", "others: ", "buyer 5: ", "buyer 2: "]
        );
    }
}
