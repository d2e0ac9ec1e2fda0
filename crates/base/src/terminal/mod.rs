//! The terminal: its width and colours, text and tables laid out for it, and lines on standard error.
//!
//! What is printed on a terminal is laid out for its width and coloured; everywhere else it has a fixed width and no colours.

mod screen;
mod table;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::Write;
use std::sync::Mutex;

use ticketcd_history::secrets;

pub use screen::{BAD, COLUMNS, GOOD, Screen, TITLE, WARNING, is_coloured};
pub use table::Table;

/// Prints a line on standard error, with secrets masked. When nobody reads it any more (`2>&1 | head`), the line is lost and the command goes on: the
/// macros of the standard library would panic instead.
pub fn note(line: impl Display) {
    // A line that cannot be printed cannot be reported either.
    let _ = writeln!(std::io::stderr(), "{}", secrets::mask(&line.to_string()));
}

/// Prints a message on standard error, wrapped to the terminal. It may quote text from outside.
pub fn announce(text: &str) {
    note(Screen::of_stderr().message(&crate::printable::text(text)));
}

/// The same, unless this process has announced the text before. A series of runs would otherwise repeat it for each run.
pub fn announce_once(text: &str) {
    static ANNOUNCED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if ANNOUNCED.lock().is_ok_and(|mut announced| announced.insert(text.to_owned())) {
        announce(text);
    }
}
