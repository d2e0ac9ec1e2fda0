//! Mutations of what a watch receives.

use super::watch::ClientWatch;
use crate::mutation::Mutation;
use ticketcd_history::watch::WatchBody::{self, Events, Progress};
use ticketcd_history::watch::WatchEvent;

/// The messages that a watch receives in place of one with these events. `None` while the mutation is not complete: then it receives
/// what is left of the events.
pub(super) fn messages(mutation: Mutation, watch: &mut ClientWatch, events: &mut Vec<WatchEvent>) -> Option<Vec<WatchBody>> {
    let is_same_revision = |one: &WatchEvent, next: &WatchEvent| one.kv.mod_revision == next.kv.mod_revision;
    if matches!(mutation, Mutation::MissedEvent | Mutation::LateEvent) && watch.withheld.is_empty() {
        let first = events.chunk_by(is_same_revision).next()?.len();
        watch.withheld = events.drain(..first).collect();
    }
    let last = events.chunk_by(is_same_revision).next_back()?;
    Some(match mutation {
        Mutation::MissedEvent => {
            watch.withheld.clear();
            vec![Events(events.clone())]
        }
        Mutation::LateEvent => vec![Events(events.clone()), Events(std::mem::take(&mut watch.withheld))],
        Mutation::DuplicateEvent => vec![Events(events.clone()), Events(last.to_vec())],
        Mutation::EarlyBookmark => vec![Progress, Events(events.clone())],
        Mutation::EventBelowStart | Mutation::EventBelowNow => {
            vec![Events(vec![WatchEvent::new(false, watch.before.take()?)]), Events(events.clone())]
        }
        Mutation::SplitEvent => {
            let split = events.array_windows().position(|[one, next]| is_same_revision(one, next))? + 1;
            vec![Events(events[..split].to_vec()), Events(events[split..].to_vec())]
        }
        Mutation::StalledWatch => {
            watch.is_stalled = true;
            Vec::new()
        }
        _ if events.iter_mut().any(|event| !event.deleted && alter(event, mutation)) => vec![Events(events.clone())],
        _ => return None,
    })
}

/// Alters the event of a put, if it is one that can be altered in this way.
fn alter(WatchEvent { kv, previous, .. }: &mut WatchEvent, mutation: Mutation) -> bool {
    match (mutation, previous) {
        (Mutation::WrongPrevious, Some(previous)) if kv.version > 1 && previous.version > 1 => {
            previous.version -= 1;
            previous.mod_revision -= 1;
        }
        (Mutation::WrongCreation, _) if kv.version > 1 => kv.create_revision = kv.mod_revision,
        (Mutation::AlteredEvent, _) if kv.value.to_text().contains("\"current_quantity\":") => {
            kv.value = kv.value.to_text().replace("\"current_quantity\":", "\"current_quantity\":9").into();
        }
        _ => return false,
    }
    true
}
