//! Query 4: events by type, by location, by the beginning of a word, and by all of these together.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{KeyValue, Range};
use ticketcd_model::records::EventRecord;
use ticketcd_model::{Keyspace, ShopKey};

use super::QueryError;
use super::snapshot::{Snapshot, at_one_revision, parse};
use super::stock::{TicketStock, elsewhere, stock_of};
use crate::shop::{get, scan};

/// What to search for. An event must match everything that is given; when nothing is given, every event matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Search {
    pub kind: Option<String>,
    pub location: Option<String>,
    /// The beginning of a word of its name or description; of several words when there are several.
    pub text: Option<String>,
}

/// The events that a search found, with their tickets, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    pub revision: Revision,
    /// The events, in order of their ids.
    pub events: Vec<FoundEvent>,
}

/// An event that a search found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundEvent {
    pub id: String,
    /// What it is. None when an index names an event that does not exist.
    pub record: Option<EventRecord>,
    /// Its tickets by type.
    pub tickets: BTreeMap<String, TicketStock>,
}

/// The ids of the events that match, in order, at one revision.
///
/// # Errors
/// When etcd does not respond, or an index cannot be read.
pub async fn search(keys: &Keyspace, caller: &mut RecordingClient, wanted: &Search) -> Result<BTreeSet<String>, QueryError> {
    let mut snapshot = Snapshot::new(keys, caller, Purpose::Search);
    at_one_revision!(snapshot, matching(&mut snapshot, wanted, &[])).map(|(ids, _)| ids)
}

/// The events that match, with what they are and what is left of their tickets, all at one revision.
///
/// # Errors
/// When etcd does not respond, or a value cannot be read.
pub async fn events_of(keys: &Keyspace, caller: &mut RecordingClient, wanted: &Search) -> Result<Found, QueryError> {
    let mut snapshot = Snapshot::new(keys, caller, Purpose::Search);
    at_one_revision!(snapshot, read(&mut snapshot, wanted))
}

/// One event, with what is left of its tickets, at one revision.
///
/// # Errors
/// As for [`events_of`].
pub async fn event_of(keys: &Keyspace, caller: &mut RecordingClient, event: &str) -> Result<Found, QueryError> {
    let mut snapshot = Snapshot::new(keys, caller, Purpose::Search);
    at_one_revision!(snapshot, read_one(&mut snapshot, event))
}

async fn read_one(snapshot: &mut Snapshot<'_>, event: &str) -> Result<Found, QueryError> {
    let key = snapshot.keys.event(event);
    let found = snapshot.all([get(key.clone())].into_iter().chain(elsewhere(snapshot.keys)).collect()).await?;
    let record = found.iter().find(|kv| kv.key == key).map(parse).transpose()?;
    let mut stocks = stock_of(snapshot, &BTreeSet::from([event.to_owned()]), &found).await?;
    let event = FoundEvent { id: event.to_owned(), record, tickets: stocks.remove(event).unwrap_or_default() };
    Ok(Found { revision: snapshot.revision, events: vec![event] })
}

async fn read(snapshot: &mut Snapshot<'_>, wanted: &Search) -> Result<Found, QueryError> {
    let (ids, found) = matching(snapshot, wanted, &elsewhere(snapshot.keys)).await?;
    let mut stocks = stock_of(snapshot, &ids, &found).await?;
    let mut records: BTreeMap<String, EventRecord> = BTreeMap::new();
    for kv in snapshot.all(ids.iter().map(|id| get(snapshot.keys.event(id))).collect()).await? {
        if let Some(ShopKey::Event(id)) = snapshot.keys.parse(kv.key.as_bytes()) {
            records.insert(id.to_owned(), parse(&kv)?);
        }
    }
    let event = |id: String| FoundEvent { record: records.remove(&id), tickets: stocks.remove(&id).unwrap_or_default(), id };
    Ok(Found { revision: snapshot.revision, events: ids.into_iter().map(event).collect() })
}

/// The ids that match, and all that was read, `also` included.
async fn matching(snapshot: &mut Snapshot<'_>, wanted: &Search, also: &[Range]) -> Result<(BTreeSet<String>, Vec<KeyValue>), QueryError> {
    let keys = snapshot.keys;
    let text = wanted.text.as_deref().unwrap_or_default().to_lowercase();
    let mut conditions: Vec<Range> = wanted.kind.iter().map(|kind| get(keys.search_type(kind))).collect();
    conditions.extend(wanted.location.iter().map(|location| get(keys.search_location(location))));
    conditions.extend(text.split_whitespace().sorted().dedup().map(|word| scan(keys.search_text(word))));
    if conditions.is_empty() {
        conditions.push(scan(keys.event("")));
    }
    let found = snapshot.all([also, &conditions].concat()).await?;
    let matches = conditions.iter().map(|condition| ids(keys, &found, condition)).try_collect()?;
    Ok((intersection(matches), found))
}

/// The ids that the keys of a range name, together: an event its own, an index those that it lists.
fn ids(keys: &Keyspace, found: &[KeyValue], range: &Range) -> Result<BTreeSet<String>, QueryError> {
    let mut together = BTreeSet::new();
    for kv in found.iter().filter(|kv| kv.key == range.key || (&range.key..&range.range_end).contains(&&kv.key)) {
        match keys.parse(kv.key.as_bytes()) {
            Some(ShopKey::Event(id)) => together.extend([id.to_owned()]),
            Some(_) => together.extend(parse::<Vec<String>>(kv)?),
            None => {}
        }
    }
    Ok(together)
}

fn intersection(matches: Vec<BTreeSet<String>>) -> BTreeSet<String> {
    matches.into_iter().reduce(|left, right| &left & &right).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_must_match_everything() {
        let set = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect::<BTreeSet<_>>();
        assert_eq!(intersection(vec![set(&["a", "b", "c"]), set(&["b", "c"]), set(&["c", "d"])]), set(&["c"]));
        assert_eq!(intersection(Vec::new()), set(&[]));
    }

    #[test]
    fn a_beginning_of_a_word_finds_all_its_words() {
        let keys = Keyspace::new("t/");
        let index = |key: &str, value: &str| KeyValue { key: format!("t/{key}").into(), value: value.into(), ..KeyValue::default() };
        let found =
            [index("search:text:rain", r#"["x","y"]"#), index("search:text:rare", r#"["y","z"]"#), index("search:type:a", r#"["w"]"#)];
        let begins_with = |beginning: &str| scan(keys.search_text(beginning));
        assert_eq!(ids(&keys, &found, &get(keys.search_type("a"))).unwrap().into_iter().collect::<Vec<_>>(), ["w"]);
        assert!(ids(&keys, &found, &get(keys.search_text("ra"))).unwrap().is_empty());
        assert_eq!(ids(&keys, &found, &begins_with("ra")).unwrap().into_iter().collect::<Vec<_>>(), ["x", "y", "z"]);
        assert_eq!(ids(&keys, &found, &begins_with("rar")).unwrap().into_iter().collect::<Vec<_>>(), ["y", "z"]);
        assert!(matches!(ids(&keys, &[index("search:text:ra", "{")], &begins_with("ra")), Err(QueryError::Json { .. })));
    }
}
