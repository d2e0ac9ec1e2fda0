//! Fits the dataset to a shop's API, before anything is started.

use std::sync::Arc;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use serde::de::DeserializeOwned;
use ticketcd_history::Blob;
use ticketcd_history::secrets;
use ticketcd_model::Keyspace;
use ticketcd_model::records::{EventRecord, User};

use super::api::{Api, Field};
use super::template::{ENVIRONMENT, Named, OF_USER, named, placeholders};
use crate::dataset::{Catalogue, CatalogueEvent, Dataset};

/// The description cannot work with this dataset or in this environment.
#[derive(Debug, thiserror::Error)]
pub enum Unsuitable {
    #[error("the scenario uses {{env.{0}}}, but that environment variable is empty or not set; set {0}")]
    NoVariable(String),
    #[error("the dataset has several events, but {0}; add it, or set dataset.events = 1 and remove dataset.scarce_events")]
    SeveralEvents(&'static str),
    #[error(
        "the events have several ticket types, but {0}; add it, or set dataset.ticket_types and load.types_max to 1, without scarce_events"
    )]
    SeveralTypes(&'static str),
}

/// What a web shop is going to sell, and to whom.
#[derive(Clone, Debug, PartialEq)]
pub struct Setup {
    pub(super) api: Api,
    pub(super) catalogue: Arc<Catalogue>,
    /// A name for each event, which no other one has.
    pub(super) names: Vec<String>,
    pub(super) users: Vec<Vec<Named>>,
    pub(super) environment: Vec<Named>,
}

impl Setup {
    /// Only the first `users` of the dataset are registered at the shop.
    ///
    /// # Errors
    /// When an environment variable is missing, or a request could not say which tickets it means.
    pub fn new(api: &Api, dataset: &Dataset, keys: &Keyspace, users: u32) -> Result<Self, Unsuitable> {
        let stored: FxHashMap<&Blob, &Blob> = dataset.entries.iter().map(|entry| (&entry.key, &entry.value)).collect();
        let users = (1..=users).zip(&dataset.catalogue.users).map(|(number, name)| {
            let password = record::<User>(&stored, &keys.user(name)).map(|user| user.password);
            named(OF_USER, [name.as_str().into(), number.into(), password.into()])
        });
        let name =
            |event: &CatalogueEvent| record::<EventRecord>(&stored, &keys.event(&event.id)).map(|event| event.name).unwrap_or_default();
        let (mut catalogue, mut names) = (Catalogue::clone(&dataset.catalogue), dataset.catalogue.events.iter().map(name).collect_vec());
        for (ticket, name) in catalogue.events.iter_mut().flat_map(|event| event.kinds.iter_mut().zip(&api.ticket_types)) {
            ticket.kind.clone_from(name);
        }
        if api.create_event.as_ref().is_some_and(|create| !(create.request.takes_several_lines() && api.buy.request.mentions("type"))) {
            (catalogue, names) = with_an_event_for_each_type(&catalogue, &names);
        }
        check(api, &catalogue)?;
        Ok(Self {
            api: api.clone(),
            catalogue: catalogue.into(),
            names: distinct(&names),
            users: users.collect(),
            environment: environment(api)?,
        })
    }
}

fn record<Record: DeserializeOwned>(stored: &FxHashMap<&Blob, &Blob>, key: &Blob) -> Option<Record> {
    serde_json::from_slice(stored.get(key)?.as_bytes()).ok()
}

fn environment(api: &Api) -> Result<Vec<Named>, Unsuitable> {
    let variables = api.requests().flat_map(|request| request.placeholders()).filter_map(|(_, name)| name.strip_prefix(ENVIRONMENT));
    let read = |variable: &str| match std::env::var(variable) {
        Ok(value) if !value.is_empty() => {
            secrets::add(variable, &value);
            Ok((format!("{ENVIRONMENT}{variable}").into(), value.into()))
        }
        _ => Err(Unsuitable::NoVariable(variable.to_owned())),
    };
    variables.unique().map(read).collect()
}

/// For a shop that has products, but no ticket types.
fn with_an_event_for_each_type(whole: &Catalogue, names: &[String]) -> (Catalogue, Vec<String>) {
    let scarce = whole.ordinary_and_scarce().1.iter().map(|event| event.kinds.len()).sum();
    let (mut split, mut new_names) = (Catalogue { events: Vec::new(), weights: Vec::new(), scarce, ..whole.clone() }, Vec::new());
    for (position, (event, name)) in whole.events.iter().zip(names).enumerate() {
        for (index, ticket) in event.kinds.iter().enumerate() {
            // It remains a UUID.
            let id = format!("{index:04x}{}", event.id.get(4..).unwrap_or_default());
            split.events.push(CatalogueEvent { id, kinds: vec![ticket.clone()], listed_name: event.listed_name.clone() });
            split.weights.extend(whole.weights.get(position).map(|weight| weight / event.kinds.len() as f64));
            new_names.push(name.clone());
        }
    }
    (split, new_names)
}

/// A shop may identify an event by its name.
fn distinct(names: &[String]) -> Vec<String> {
    let counts = names.iter().counts();
    (1..).zip(names).map(|(number, name)| if counts[name] > 1 { format!("{name} ({number})") } else { name.clone() }).collect()
}

/// Tickets that the shop takes for the same ones would be counted against the wrong stock.
fn check(api: &Api, catalogue: &Catalogue) -> Result<(), Unsuitable> {
    let looks_up = |left: &Field, is_wanted: &dyn Fn(&str) -> bool| {
        left.json.iter().chain(&left.pattern).flat_map(|text| placeholders(text)).any(is_wanted)
    };
    let (stock, orders) = (api.stock.as_ref(), api.orders.as_ref());
    let knows_event = [
        (api.names_event(&api.buy.request), "shop.buy.request has no {event}"),
        (
            stock.is_none_or(|stock| {
                stock.event.is_some() || api.names_event(&stock.request) || looks_up(&stock.left, &|name| api.is_of_event(name))
            }),
            "shop.stock has neither {event} nor the key `event`",
        ),
        (
            orders.is_none_or(|orders| orders.event.is_some() || api.names_event(&orders.request)),
            "shop.orders has neither {event} nor the key `event`",
        ),
    ];
    let knows_type = [
        (api.buy.request.mentions("type"), "shop.buy.request has no {type}"),
        (
            stock.is_none_or(|stock| {
                stock.kind.is_some() || stock.request.mentions("type") || looks_up(&stock.left, &|name| name == "type")
            }),
            "shop.stock has neither {type} nor the key `type`",
        ),
        (orders.is_none_or(|orders| orders.kind.is_some()), "shop.orders has no key `type`"),
    ];
    let gap = |known: [(bool, &'static str); 3]| known.into_iter().find(|(is_known, _)| !is_known).map(|(_, gap)| gap);
    match (gap(knows_event), gap(knows_type)) {
        (Some(gap), _) if catalogue.events.len() > 1 => Err(Unsuitable::SeveralEvents(gap)),
        (_, Some(gap)) if catalogue.events.iter().any(|event| event.kinds.len() > 1) => Err(Unsuitable::SeveralTypes(gap)),
        _ => Ok(()),
    }
}
