//! Similar names that exist, for a mistyped one.

use ticketcd_base::settings::nearest;
use ticketcd_client::etcd::{CallError, RecordingClient, fit};
use ticketcd_history::Blob;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{KeyValue, Range, Request};
use ticketcd_model::Keyspace;

use super::QueryError;
use crate::shop::{get, scan};

/// Names that are looked at for each beginning: what is not among them is not offered.
const NAMES_MAX: i64 = 1000;
/// Letters at the beginning that are taken for right, one guess after the other: there may be too many names to look at
/// all of them.
const LETTERS_RIGHT: [usize; 3] = [4, 1, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Named {
    User,
    /// An event, by its id.
    Event,
    Type,
    Location,
}

impl Named {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Event => "event",
            Self::Type => "event type",
            Self::Location => "location",
        }
    }

    fn key(self, keys: &Keyspace, name: &str) -> Blob {
        match self {
            Self::User => keys.user(name),
            Self::Event => keys.event(name),
            Self::Type => keys.search_type(name),
            Self::Location => keys.search_location(name),
        }
    }
}

/// Whether it exists now.
pub async fn exists(keys: &Keyspace, caller: &mut RecordingClient, named: Named, name: &str) -> Result<bool, QueryError> {
    let range = Range { keys_only: true, ..get(named.key(keys, name)) };
    Ok(!ask(caller, range).await?.is_empty())
}

/// Whether there is an event under the prefix, or the marker of a load that has begun. Other keys may belong to a longer prefix.
pub async fn has_shop(keys: &Keyspace, caller: &mut RecordingClient) -> Result<bool, QueryError> {
    Ok(!names(keys, caller, Named::Event, "", 1).await?.is_empty() || !ask(caller, get(keys.meta("dataset"))).await?.is_empty())
}

/// The first names there are, in order, at most `limit` of them and one more.
pub async fn names_of(keys: &Keyspace, caller: &mut RecordingClient, named: Named, limit: u8) -> Result<Vec<String>, QueryError> {
    names(keys, caller, named, "", i64::from(limit) + 1).await
}

/// The name most like one that does not exist, when one is like it at all.
pub async fn nearest_name(keys: &Keyspace, caller: &mut RecordingClient, named: Named, name: &str) -> Result<Option<String>, QueryError> {
    for letters in LETTERS_RIGHT {
        let beginning: String = name.chars().take(letters).collect();
        let names = names(keys, caller, named, &beginning, NAMES_MAX).await?;
        if let Some(found) = nearest(name, names.iter().map(String::as_str)) {
            return Ok(Some(found.to_owned()));
        }
    }
    Ok(None)
}

/// The first names with a beginning.
async fn names(keys: &Keyspace, caller: &mut RecordingClient, named: Named, start: &str, limit: i64) -> Result<Vec<String>, QueryError> {
    let family = named.key(keys, "");
    let found = ask(caller, Range { limit, keys_only: true, ..scan(named.key(keys, start)) }).await?;
    Ok(found.iter().filter_map(|kv| Some(kv.key.as_str()?.strip_prefix(family.as_str()?)?.to_owned())).collect())
}

async fn ask(caller: &mut RecordingClient, range: Range) -> Result<Vec<KeyValue>, QueryError> {
    let response = CallError::response(caller.call(Purpose::Search, &[], Request::Range(range.clone())).await)?;
    Ok(fit::range_response(&range, response.revision, response.body)?.kvs)
}
