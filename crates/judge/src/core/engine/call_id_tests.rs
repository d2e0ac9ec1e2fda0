//! A history whose calls are duplicated or missing is unknown, whatever the checks make of it.

use super::*;
use crate::checks::standard_checks;
use ticketcd_history::call::CallId;
use ticketcd_history::integrity::CallFlaw;
use ticketcd_synth::{self as synth, Size};

const SIZE: Size = Size { operations: 300, tickets: 2, buyers: 4, seed: 5 };

fn valid() -> Vec<Event> {
    let mut events = Vec::new();
    let mut keep = |event: &Event| {
        events.push(event.clone());
        Ok(())
    };
    synth::generate(&SIZE, None, &mut keep).unwrap();
    events
}

fn call_of(event: &Event) -> Option<CallId> {
    match event {
        Event::Invoke(invoke) => Some(invoke.id),
        Event::Return(returned) => Some(returned.id),
        _ => None,
    }
}

/// The number of calls of worker 1.
fn calls(events: &[Event]) -> u32 {
    events.iter().filter_map(call_of).filter(|id| id.worker == 1).map(|id| id.sequence).max().unwrap()
}

/// The valid history without the requests and responses of these calls of worker 1.
fn without(sequences: std::ops::RangeInclusive<u32>) -> Vec<Event> {
    let mut events = valid();
    events.retain(|event| call_of(event).is_none_or(|id| id.worker != 1 || !sequences.contains(&id.sequence)));
    events
}

/// The first flaw of a history, of which every finding must be unknown.
#[track_caller]
fn first_flaw(events: Vec<Event>) -> CallFlaw {
    let info = synth::run_info(&SIZE, None);
    let mut judge = Judge::in_parallel(&info, standard_checks(&info));
    judge.observe_batch(&Arc::new(events));
    let judgement = judge.finish(None);
    assert_eq!(judgement.verdict, Verdict::Unknown);
    assert!(judgement.findings.iter().all(|finding| finding.verdict == Verdict::Unknown), "{:#?}", judgement.findings);
    let [RecordFlaw::Calls { first, .. }] = judgement.flaws[..] else { panic!("{:?}", judgement.flaws) };
    first
}

#[test]
fn calls_that_are_missing_in_the_middle_at_the_end_or_altogether_are_named() {
    let all = calls(&valid());
    for (first, last) in [(3, 4), (all - 5, all), (1, all)] {
        assert_eq!(first_flaw(without(first..=last)), CallFlaw::Missing { worker: 1, first, last });
    }
}

#[test]
fn workers_that_share_an_id_are_named() {
    let mut events = valid();
    for event in &mut events {
        match event {
            Event::Invoke(invoke) if invoke.id.worker == 2 => invoke.id.worker = 1,
            Event::Return(returned) if returned.id.worker == 2 => returned.id.worker = 1,
            _ => {}
        }
    }
    assert_eq!(first_flaw(events), CallFlaw::Duplicate { worker: 1, sequence: 1 });
}

#[test]
fn a_response_without_its_request_is_named() {
    let mut events = valid();
    events.retain(|event| !matches!(event, Event::Invoke(invoke) if invoke.id == CallId { worker: 1, sequence: 3 }));
    assert_eq!(first_flaw(events), CallFlaw::ResponseWithoutRequest { worker: 1, sequence: 3 });
}

#[test]
fn a_call_beyond_the_end_of_its_worker_is_named() {
    let mut events = valid();
    let all = calls(&events);
    for event in &mut events {
        if let Event::WorkerClosed(closed) = event
            && closed.worker == 1
        {
            closed.last_sequence -= 1;
        }
    }
    assert_eq!(first_flaw(events), CallFlaw::BeyondEnd { worker: 1, sequence: all, last: all - 1 });
}

#[test]
fn a_tail_that_is_lost_with_the_last_event_of_its_worker_is_named() {
    let last = calls(&valid()) - 6;
    let mut events = without(last + 1..=u32::MAX);
    events.retain(|event| !matches!(event, Event::WorkerClosed(closed) if closed.worker == 1));
    assert_eq!(first_flaw(events), CallFlaw::NotClosed { worker: 1, last });
}
