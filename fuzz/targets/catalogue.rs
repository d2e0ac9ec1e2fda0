//! A catalogue file. Whatever the reader accepts must make a shop in which every ticket type has a key of its own.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ticketcd_base::printable;
use ticketcd_base::settings::catalogue::CatalogueFile;
use ticketcd_base::settings::types;
use ticketcd_model::{Keyspace, ShopKey};
use ticketcd_shop::dataset::{Dataset, listing};

fuzz_target!(|bytes: &[u8]| {
    let listing = match listing::parse(bytes.to_vec()) {
        Ok(listing) => listing,
        Err(error) => return assert!(!error.to_string().contains(printable::is_always_escaped)),
    };
    assert!(!listing.remarks.iter().chain(&listing.first_rows).any(|line| line.contains(printable::is_always_escaped)));
    let catalogue = Some(CatalogueFile { path: "fuzzed.csv".into(), listing: Some(listing.into()) });
    let keys = Keyspace::default();
    let shop = Dataset::generate(&types::Dataset { users: 1, catalogue, ..types::Dataset::default() }, 1, &keys).expect("a shop");
    assert!(shop.entries.is_sorted_by(|one, next| one.key < next.key));
    for event in &shop.catalogue.events {
        for ticket in &event.kinds {
            let key = keys.ticket(&event.id, &ticket.kind);
            assert_eq!(keys.parse(key.as_bytes()), Some(ShopKey::Ticket { event: &event.id, kind: &ticket.kind }));
            assert!(ticket.price.0 >= 0);
        }
    }
});
