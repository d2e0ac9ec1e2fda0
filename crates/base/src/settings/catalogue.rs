//! A user's own events and tickets, as plain data. The shop reads them from a CSV or `.xlsx` file.

use std::path::PathBuf;
use std::sync::Arc;

use schemars::JsonSchema;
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

/// Your own headings for the columns of the catalogue. Letter case does not matter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ColumnNames {
    /// Heading of the column with the event's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// Heading of the column with the ticket type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ticket_type: Option<String>,
    /// Heading of the column with the price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub price: Option<String>,
    /// Heading of the column with the number of tickets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quantity: Option<String>,
    /// Heading of the column with the location.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// Heading of the column with the kind of event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Heading of the column with the date.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub date: Option<String>,
    /// Heading of the column with the time of day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Heading of the column with the event's weight.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub popularity: Option<String>,
    /// Heading of the column with the currency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currency: Option<String>,
}

/// The content of a catalogue file.
#[derive(Debug, Default)]
pub struct Listing {
    /// In the order of their first rows.
    pub events: Vec<ListedEvent>,
    /// The first rows as they were understood, for the dry run.
    pub first_rows: Vec<String>,
    /// What the reader guessed or left out, for the user to see.
    pub remarks: Vec<String>,
    /// The SHA-256 of the file as it was read. It is empty in the run's other processes.
    pub sha256: String,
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
