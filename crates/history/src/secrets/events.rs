//! Masks the secrets in events, before anything records, checks or shows them.

use super::Known;
use super::forms::{Form, Forms};
use super::keys::KeyMask;
use crate::Blob;
use crate::coding::{Recorded as _, Visitor};
use crate::event::Event;

/// The fields whose bytes are a key of etcd, the beginning of one, or the end of a range.
const KEY_FIELDS: [&str; 4] = ["key", "keys", "range_end", "name"];

/// The mask for all events of one run. It uses the secrets that are known when it is created.
pub struct EventMask {
    /// For keys and values.
    data: Forms,
    /// For messages and names.
    text: Forms,
    keys: KeyMask,
    /// Whether the current event is about a web shop, whose keys are idempotency keys.
    is_of_web_shop: bool,
}

impl EventMask {
    /// `None` if there is nothing to mask.
    ///
    /// The checks must still recognise what ticketcd writes itself. `own` lists the beginnings of its keys and the names in its catalogue,
    /// and is empty if only a user's program writes. A secret that is part of these stays, as it does in the scenario.
    pub fn new(own: &[Blob]) -> Option<Self> {
        Self::of(&Known::now(), own)
    }

    pub(super) fn of(known: &Known, own: &[Blob]) -> Option<Self> {
        let is_own = |bytes: &[u8]| own.iter().any(|own| own.as_bytes().windows(bytes.len()).any(|part| part == bytes));
        // The key of a lock ends in the digits of its lease.
        let is_safe = |form: &Form| form.is_distinctive || (own.is_empty() && !form.bytes.iter().all(u8::is_ascii_hexdigit));
        let secrets = known.secrets.iter().map(|secret| secret.value.as_str()).filter(|secret| !is_own(secret.as_bytes()));
        let data = Forms::of(secrets).only(|form| is_safe(form) && !is_own(&form.bytes));
        if data.is_empty() {
            return None;
        }
        let text = data.only(|form| form.is_distinctive);
        let mut keys = KeyMask::default();
        // No anchor may cover a kind of key that ticketcd writes later.
        for beginning in own {
            keys.mask(&data, beginning.as_bytes());
        }
        Some(Self { data, text, keys, is_of_web_shop: false })
    }

    /// Call it for the events in their order.
    pub fn apply(&mut self, event: &mut Event) {
        self.is_of_web_shop = matches!(event, Event::WebShop(_));
        event.visit("", self);
    }
}

impl Visitor for EventMask {
    fn blob(&mut self, field: &str, blob: &mut Blob) {
        let is_key = KEY_FIELDS.contains(&field) && !self.is_of_web_shop;
        let masked = if is_key { self.keys.mask(&self.data, blob.as_bytes()) } else { self.data.mask_value(blob.as_bytes()) };
        if let Some(masked) = masked {
            *blob = masked.into();
        }
    }

    fn text(&mut self, text: &mut String) {
        if let Some(masked) = self.text.mask_value(text.as_bytes()) {
            *text = String::from_utf8_lossy(&masked).into_owned();
        }
    }
}
