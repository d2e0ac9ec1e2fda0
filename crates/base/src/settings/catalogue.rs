//! A user's own events and tickets, as plain data. The shop reads them from a CSV file.

use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The file that `dataset.catalogue` refers to. A scenario's text has only the path.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CatalogueFile {
    pub path: PathBuf,
    /// The file is read once, so that every process of a run sells the same tickets even if it is edited meanwhile. `None` in the
    /// scenario of a recorded run, which can be checked without the file.
    #[serde(skip)]
    pub listing: Option<Arc<Listing>>,
}

/// Scenarios are equal if their texts are.
impl PartialEq for CatalogueFile {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

/// The content of a catalogue file.
#[derive(Debug)]
pub struct Listing {
    /// In the order of their first rows.
    pub events: Vec<ListedEvent>,
    /// What the reader guessed or left out, for the user to see.
    pub remarks: Vec<String>,
    /// The file as it was read, for the copy in the run directory. It is empty in the run's other processes.
    pub bytes: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ListedEvent {
    pub name: String,
    pub location: Option<String>,
    pub kind: Option<String>,
    pub date: Option<String>,
    /// A relative weight. Either every event has one, or none has.
    pub popularity: Option<f64>,
    pub tickets: Vec<ListedTicket>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedTicket {
    pub kind: String,
    pub price_cents: i64,
    pub quantity: u32,
}

impl Listing {
    pub fn ticket_types(&self) -> impl Iterator<Item = &ListedTicket> {
        self.events.iter().flat_map(|event| &event.tickets)
    }

    pub fn ticket_count(&self) -> u64 {
        self.ticket_types().map(|ticket| u64::from(ticket.quantity)).sum()
    }

    pub fn has_popularity(&self) -> bool {
        self.events.iter().any(|event| event.popularity.is_some())
    }
}
