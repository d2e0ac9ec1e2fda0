//! What benchmarks that compare programs have in common: their command line, and their tables in `docs/reference/performance.md`.

use std::path::{Path, PathBuf};

use ticketcd_report::numbers::count;
use ticketcd_report::spread::Median;

/// Reads `[FILE] [ROUNDS] [SECONDS]`: the document to update, and two numbers with these defaults.
pub(crate) fn arguments(rounds: u64, seconds: u64) -> (Option<PathBuf>, u64, u64) {
    // Cargo adds a flag of its own.
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let number = |place: usize, otherwise: u64| arguments.get(place).map_or(otherwise, |text| text.parse().expect("a whole number"));
    (arguments.first().map(PathBuf::from), number(1, rounds), number(2, seconds))
}

/// The median, the lowest and the highest.
pub(crate) fn spread(mut values: Vec<f64>, decimals: usize) -> String {
    values.sort_by(f64::total_cmp);
    let (lowest, highest) = (values[0], values[values.len() - 1]);
    let Median { median, .. } = Median::of(values).expect("a measurement");
    let shown = |value: f64| if decimals == 0 { count(value.round() as u64) } else { format!("{value:.decimals$}") };
    format!("{} ({}–{})", shown(median), shown(lowest), shown(highest))
}

/// Puts tables between the document's markers for this benchmark. A document without these markers is left alone, because only some
/// benchmarks are published.
pub(crate) fn replace(path: &Path, benchmark: &str, tables: &str) {
    let [begin, end] = ["begin", "end"].map(|place| format!("<!-- {benchmark}: {place} -->"));
    let text = std::fs::read_to_string(path).expect("the document");
    let Some((before, rest)) = text.split_once(&begin) else { return };
    let (_, after) = rest.split_once(&end).expect("the marker of the end");
    std::fs::write(path, format!("{before}{begin}\n{tables}\n{end}{after}")).expect("the document can be written");
}
