//! Records which kinds of anomaly the tests of this package make a check report, for the test in `checks.rs` that misses none.

use std::fs::File;
use std::io::Write as _;

/// The file to append to. Nothing is recorded without this variable.
pub(crate) const VARIABLE: &str = "TICKETCD_TEST_REPORTED";
/// Stands for the check of a warning about a program.
pub(crate) const WARNING: &str = "warning";

pub(crate) fn note(check: &str, kind: &str) {
    if let Some(path) = std::env::var_os(VARIABLE) {
        File::options().append(true).open(path).unwrap().write_all(format!("{check}/{kind}\n").as_bytes()).unwrap();
    }
}
