//! Names the field in which a key is wrong, without quoting the key or its value.

use ticketcd_history::request::KeyValue;

/// `version 2 instead of 1`, for the first number that differs. If they all agree, the value is what is wrong.
pub(crate) fn wrong_field(found: &KeyValue, right: &KeyValue) -> String {
    let numbers = [
        ("version", found.version, right.version),
        ("create revision", found.create_revision, right.create_revision),
        ("mod revision", found.mod_revision, right.mod_revision),
    ];
    match numbers.into_iter().find(|(_, found, right)| found != right) {
        Some((field, found, right)) => format!("{field} {found} instead of {right}"),
        None if found.lease != right.lease => format!("{} instead of {}", lease(found.lease), lease(right.lease)),
        None => "a different value".to_owned(),
    }
}

fn lease(id: i64) -> String {
    if id == 0 { "no lease".to_owned() } else { format!("lease {id:x}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_that_differs_is_named() {
        let right = KeyValue { version: 1, lease: 0xab, ..KeyValue::default() };
        assert_eq!(wrong_field(&KeyValue { version: 2, ..right.clone() }, &right), "version 2 instead of 1");
        assert_eq!(wrong_field(&KeyValue { lease: 0, ..right.clone() }, &right), "no lease instead of lease ab");
        assert_eq!(wrong_field(&KeyValue { value: "x".into(), ..right.clone() }, &right), "a different value");
    }
}
