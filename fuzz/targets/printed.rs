//! Text of others: nothing that is printed for people has anything hidden in it, and JSON keeps its meaning.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ticketcd_base::printable::{CELL_CHARACTERS_MAX, cell, is_always_escaped, is_hidden, json, lines, text};
use ticketcd_base::terminal::{Screen, Table};

fuzz_target!(|original: &str| {
    assert!(!text(original).chars().any(is_always_escaped));
    assert!(!lines(original).chars().any(|letter| letter != '\n' && is_always_escaped(letter)));
    let cell = cell(original);
    assert!(!cell.chars().any(is_always_escaped) && cell.chars().count() <= CELL_CHARACTERS_MAX);
    let written = format!("{original:?}");
    let safe = json(&written);
    assert!(!safe.chars().any(|letter| !matches!(letter, '\n' | '\r' | '\t') && is_hidden(letter)));
    let mut table = Table::new(&["ONE", "#TWO"]);
    table.row([original.to_owned(), "1".to_owned()]);
    table.row(["x".to_owned(), original.to_owned()]);
    for screen in [Screen::none(), Screen::plain(20), Screen::plain(80)] {
        let shown = table.render(screen);
        assert!(!shown.chars().any(|letter| letter != '\n' && is_always_escaped(letter)), "{shown:?}");
        let message = screen.message(original);
        assert!(message.len() >= original.trim().len().min(1) || original.trim().is_empty());
    }
});
