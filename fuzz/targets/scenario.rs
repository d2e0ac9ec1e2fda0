//! A scenario of somebody else: it is a scenario, or an error with a place that can be printed.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ticketcd_base::printable::is_always_escaped;

fuzz_target!(|text: &str| {
    match ticketcd::scenario::parse("fuzz.toml", text) {
        // What it is resolved to is a scenario again, and the same.
        Ok(scenario) => {
            let written = scenario.to_toml();
            let again = ticketcd::scenario::parse("again.toml", &written).unwrap_or_else(|error| panic!("{error}\n{written}"));
            assert_eq!(again.to_toml(), written);
        }
        Err(error) => {
            let text = error.to_string();
            assert!(!text.is_empty());
            let shown = error.render(true);
            assert!(!shown.chars().any(|letter| letter != '\n' && letter != '\u{1b}' && is_always_escaped(letter)), "{shown:?}");
        }
    }
});
