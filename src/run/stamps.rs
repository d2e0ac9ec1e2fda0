//! The tag and the date that a run puts on its orders.

use ticketcd_client::record::clock::wall_time;

/// Creates a unique tag for a run. Every order id of the run begins with this tag.
pub(super) fn new_run_tag() -> String {
    format!("r{}", base36(wall_time().timestamp_millis().unsigned_abs()))
}

/// The current local time, in the shop's date format.
pub(crate) fn purchase_date() -> String {
    wall_time().with_timezone(&chrono::Local).format("%d-%m-%Y %H:%M").to_string()
}

/// Formats a number with only letters and digits, so that it can be part of an order id.
pub(crate) fn base36(mut number: u64) -> String {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut digits = Vec::new();
    while number > 0 || digits.is_empty() {
        digits.push(char::from(DIGITS[(number % 36) as usize]));
        number /= 36;
    }
    digits.iter().rev().collect()
}
