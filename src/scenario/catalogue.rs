//! The catalogue file of a scenario. It is read when a user's scenario is loaded, and its content then travels with the scenario.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use ticketcd_base::printable;
use ticketcd_base::settings::catalogue::{ColumnNames, ListedEvent, Listing};
use ticketcd_report::numbers::{counted, money};
use ticketcd_shop::dataset::listing::{self, ListingError};

use super::{Override, Scenario, ScenarioError, similar_file};

/// The keys that describe generated events.
const REPLACED: [&str; 5] = ["dataset.events", "dataset.ticket_types", "dataset.stock", "dataset.tickets", "dataset.price"];

/// Reads the catalogue at a path that the user has given.
///
/// # Errors
/// When there is no such file, or it is not a usable catalogue.
pub fn read_catalogue(path: &Path) -> Result<Arc<Listing>, ScenarioError> {
    Scenario::read_catalogue_with(path, &ColumnNames::default(), None)
}

/// The totals of a catalogue, which the user can compare with those in their spreadsheet.
pub fn describe_catalogue(listing: &Listing) -> String {
    let worth = listing.ticket_types().map(|ticket| i128::from(ticket.price_cents) * i128::from(ticket.quantity)).sum();
    let (events, types) = (counted(listing.events.len() as u64, "event"), counted(listing.ticket_types().count() as u64, "ticket type"));
    format!("{events}, {types} and {} worth {}", counted(listing.ticket_count(), "ticket"), money(worth))
}

impl Scenario {
    /// Reads a catalogue that has the user's own headings.
    ///
    /// # Errors
    /// As for [`read_catalogue`].
    pub fn read_catalogue_with(path: &Path, names: &ColumnNames, encoding: Option<&str>) -> Result<Arc<Listing>, ScenarioError> {
        listing::read_with(path, names, encoding).map(Arc::new).map_err(|error| {
            let shown = |path: &Path| printable::text(&path.to_string_lossy()).into_owned();
            let is_missing = matches!(&error, ListingError::Unreadable(error) if error.kind() == ErrorKind::NotFound);
            let help = is_missing.then(|| match similar_file(path) {
                Some(similar) => format!("did you mean {}?", shown(&similar)),
                None => "a relative path starts at the current directory; pass the right path with --catalogue".to_owned(),
            });
            ScenarioError::new(format!("cannot use the catalogue {}: {error}", shown(path))).help(help)
        })
    }

    /// Reads the catalogue, if there is one. It replaces the scenario's own events, but must not silently defeat a flag.
    pub(super) fn with_catalogue_read(mut self, name_or_path: &str, overrides: &[Override]) -> Result<Self, ScenarioError> {
        let names = self.dataset.column_names();
        let Some(file) = &mut self.dataset.catalogue else {
            let Some(flag) = overrides.iter().find(|flag| flag.is_typed_for("dataset.columns")) else { return Ok(self) };
            let error = ScenarioError::new(format!("{flag} would have no effect, because there is no catalogue"));
            return Err(error.help(Some("pass the file with --catalogue".to_owned())));
        };
        let beside = Path::new(name_or_path).with_file_name("").join(&file.path);
        if !file.path.exists() && beside.exists() && !overrides.iter().any(|flag| flag.is_typed_for("dataset.catalogue")) {
            file.path = beside;
        }
        let listing = Self::read_catalogue_with(&file.path, &names, self.dataset.encoding.as_deref())?;
        let mut replaced = REPLACED.into_iter().chain(listing.has_popularity().then_some("dataset.popularity"));
        if let Some(flag) = replaced.find_map(|key| overrides.iter().find(|flag| flag.is_typed_for(key))) {
            let error = ScenarioError::new(format!("{flag} would have no effect, because the catalogue replaces this setting"));
            return Err(error.help(Some("remove the flag, and change the catalogue instead".to_owned())));
        }
        Ok(self.with_listing(Some(listing)))
    }

    /// Gives a scenario that was parsed from text the content of its catalogue.
    #[must_use]
    pub fn with_listing(mut self, listing: Option<Arc<Listing>>) -> Self {
        if let Some(file) = &mut self.dataset.catalogue {
            file.listing = listing;
        }
        self
    }

    /// What another process of the run needs besides the scenario's text. It is empty without a catalogue.
    pub fn listed_events(&self) -> Vec<ListedEvent> {
        self.dataset.listing().map(|listing| listing.events.clone()).unwrap_or_default()
    }

    /// Completes the scenario in that other process.
    #[must_use]
    pub fn with_listed_events(self, events: Vec<ListedEvent>) -> Self {
        self.with_listing(Some(Arc::new(Listing { events, ..Listing::default() })))
    }

    /// Checks a scenario that the program has changed, as if it were read from a file.
    ///
    /// # Errors
    /// As for [`parse`](super::parse).
    pub fn reparsed(&self, origin: &str) -> Result<Self, ScenarioError> {
        Ok(super::parse(origin, &self.to_toml())?.with_listing(self.dataset.listing().cloned()))
    }
}
