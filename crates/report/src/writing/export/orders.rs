//! The orders of a sale, as comma-separated values.

use std::io::{self, Write};

use csv::{QuoteStyle, WriterBuilder};
use itertools::Itertools as _;
use serde::Serialize;
use ticketcd_base::printable;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::seconds;
use ticketcd_judge::core::restores::read_again;
use ticketcd_model::Total;

use crate::deciding::build::Report;
use crate::measuring::order_book::{Order, OrderBook, Orders};
use crate::measuring::orders::OrderResult;
use crate::measuring::statistics::Statistics;

/// Makes a cell from an order, and from the name, type, location and date of its event.
type Cell = fn(&Order, &[String; 4]) -> String;

const COLUMNS: [(&str, Cell); 27] = [
    ("order", |order, _| text(&order.request.id)),
    ("buyer", |order, _| optional(order.placement.map(|placement| placement.buyer))),
    ("user", |order, _| text(&order.request.user)),
    ("event", |_, [name, ..]| text(name)),
    ("tickets", |order, _| optional((!order.is_unresolved()).then_some(order.tickets))),
    ("amount", |order, _| {
        optional((order.tickets == 0 && !order.is_unresolved() || !order.prices.is_empty()).then_some(Total(order.cents)))
    }),
    ("outcome", |order, _| outcome(order).to_owned()),
    ("revision", |order, _| optional(order.revision)),
    ("records", |order, _| optional((!order.is_by_answer).then_some(order.records))),
    ("receipt", |order, _| optional(order.receipt)),
    ("cancels", |order, _| optional(order.request.cancels.as_deref().map(text))),
    ("at_seconds", |order, _| format!("{:.6}", seconds(order.request.at))),
    ("is_measured", |order, _| optional(order.placement.map(|placement| placement.is_measured))),
    ("event_id", |order, _| text(&order.request.event)),
    ("event_type", |_, [_, kind, ..]| text(kind)),
    ("event_location", |_, [_, _, location, _]| text(location)),
    ("event_date", |_, [.., date]| text(date)),
    ("ordered", |order, _| json(&order.request.quantities)),
    ("prices", |order, _| json(&order.prices)),
    ("seats", |order, _| optional((!order.seats.is_empty()).then(|| json(&order.seats)))),
    ("key", |order, _| optional(order.key.as_deref().map(text))),
    ("arrived_seconds", |order, _| optional(order.placement.map(|placement| format!("{:.9}", seconds(placement.due))))),
    ("fate", |order, _| optional(order.wait.map(|wait| wait.fate.name()))),
    ("wait_ms", |order, _| optional(order.wait.map(|wait| format!("{:.3}", wait.microseconds as f64 / 1e3)))),
    ("wait_is_lower_bound", |order, _| optional(order.wait.map(|wait| wait.is_lower_bound))),
    ("overtaken", |order, _| optional(order.harms.map(|harms| harm(harms.is_overtaken)))),
    ("charged_after_leaving", |order, _| optional(order.harms.map(|harms| harm(harms.is_charged_after_leaving)))),
];

/// Writes a line for each order and cancellation of the whole run. The amounts add up to the revenue by the purchase records.
pub fn write_orders(report: &Report, output: &mut dyn Write) -> io::Result<()> {
    let info = RunDir::new(&report.directory).read_info().map_err(io::Error::other)?;
    let restores = report.losses.iter().map(|loss| loss.restore).collect_vec();
    let mut book = OrderBook::new(&info, &restores);
    read_again(&report.directory, &mut |events| book.observe(events)).map_err(io::Error::other)?;
    write(book.finish(), &report.statistics, output)
}

fn write(mut orders: Orders, statistics: &Statistics, output: &mut dyn Write) -> io::Result<()> {
    // Some spreadsheets also split a line at semicolons, unless they are in quotes.
    let mut table = WriterBuilder::new().quote_style(QuoteStyle::NonNumeric).from_writer(output);
    table.write_record(COLUMNS.map(|(name, _)| name))?;
    let unnamed = Default::default();
    let events = std::mem::take(&mut orders.events);
    let sent_events = std::mem::take(&mut orders.sent_events);
    for mut order in orders.by_time(statistics) {
        let event = events.get(&order.request.event).unwrap_or(&unnamed);
        order.request.event = sent_events.get(&order.request.event).cloned().unwrap_or(order.request.event);
        table.write_record(COLUMNS.map(|(_, cell)| cell(&order, event)))?;
    }
    table.flush()
}

fn outcome(order: &Order) -> &'static str {
    match order.result {
        Some(OrderResult::Sold) if order.request.cancels.is_some() => "refunded",
        Some(OrderResult::Failed) if order.is_unresolved() => "unknown",
        Some(result) => result.name(),
        None if order.placement.is_some() => "unfinished",
        None => "external",
    }
}

fn harm(is_harmed: Option<bool>) -> String {
    is_harmed.map_or_else(|| "unknown".to_owned(), |is_harmed| is_harmed.to_string())
}

fn optional(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Somebody else's text, which a spreadsheet must not take for a formula or a value, nor a terminal for a command.
fn text(text: &str) -> String {
    // Quotation marks at the start of a cell are not part of its content.
    let is_skipped = |letter: char| letter.is_whitespace() || letter == '"';
    let is_formula = |part: &str| part.trim_start_matches(is_skipped).starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    // A spreadsheet that splits lines at semicolons does so within quotation marks too, unless they open its cell.
    let text = text
        .split(';')
        .enumerate()
        .map(|(index, part)| if is_formula(part) || index == 0 && is_like_a_value(text) { format!("'{part}") } else { part.to_owned() })
        .join(";");
    printable::text(&text).into_owned()
}

/// Whether a spreadsheet would turn it into a number, a date, a time or a truth value, which it does even in quotation marks.
fn is_like_a_value(text: &str) -> bool {
    const MONTHS: [&str; 12] =
        ["january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december"];
    let text = text.trim().to_lowercase();
    if !text.contains(char::is_numeric) {
        return text == "true" || text == "false";
    }
    let is_of_a_date =
        |word: &str| ["", "am", "pm"].contains(&word) || (word.len() >= 3 && MONTHS.iter().any(|month| month.starts_with(word)));
    text.parse::<f64>().is_ok() || text.split(|letter: char| !letter.is_alphabetic()).all(is_of_a_date)
}

/// A ticket type can have any name, so no simpler list of them could be read back. A semicolon can only be inside a name, and is escaped
/// so that it starts no cell.
fn json(by_type: &impl Serialize) -> String {
    printable::json(&serde_json::to_string(by_type).unwrap_or_default()).replace(';', "\\u003b")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ticketcd_synth::testing::{RequestOutcome, Shape, Simulation};

    use super::*;

    #[test]
    fn an_order_is_worth_what_etcd_holds_whatever_its_buyer_was_told() {
        for (outcome, expected) in [
            (RequestOutcome::Responded, ["2", "99.80", "sold", "1", "99.80"]),
            (RequestOutcome::UnknownApplied, ["2", "99.80", "failed", "1", ""]),
            (RequestOutcome::UnknownLate, ["2", "99.80", "failed", "1", ""]),
            (RequestOutcome::UnknownNotApplied, ["0", "0.00", "failed", "0", ""]),
            (RequestOutcome::RespondedNotApplied, ["0", "0.00", "sold", "0", "99.80"]),
        ] {
            let mut shop = Simulation::new(&Shape::default());
            let order = shop.read(1, "=ann", "e1", &[("pink", 2)]).unwrap();
            shop.commit(order, true, outcome);
            let record = shop.finish();
            let (mut book, mut file) = (OrderBook::new(&record.info, &[]), Vec::new());
            book.observe(&record.events);
            write(book.finish(), &Statistics::default(), &mut file).unwrap();
            let row = csv::Reader::from_reader(file.as_slice()).into_records().exactly_one().ok().unwrap().unwrap();
            let cell = |wanted| &row[COLUMNS.iter().position(|(name, _)| *name == wanted).unwrap()];
            assert_eq!(["tickets", "amount", "outcome", "records", "receipt"].map(cell), expected);
            assert_eq!(["order", "buyer", "user", "ordered"].map(cell), ["r1-1-1", "1", "'=ann", r#"{"pink":2}"#]);
        }
    }

    #[test]
    fn a_name_is_never_a_number_or_a_date() {
        for name in ["007", "1E5", "3/4", "TRUE", "May 5", "8 pm", "50%"] {
            assert_eq!(text(name), format!("'{name}"));
        }
        for name in ["", "e1", "U2", "May", "Infinity", "Jazz 2027"] {
            assert_eq!(text(name), name);
        }
    }

    #[test]
    fn a_name_is_never_a_formula() {
        assert_eq!(["=1+1", " @SUM(A1)", "-2", "+x", "Jay-Z"].map(text), ["'=1+1", "' @SUM(A1)", "'-2", "'+x", "Jay-Z"]);
        assert!(!text("a\r\n=1\t=2\u{1b}").contains(char::is_control));
    }

    #[test]
    fn no_cell_is_a_formula_when_lines_are_split_at_semicolons() {
        for name in ["VIP;=1+1;", "VIP;\"=1+1\";", "VIP; @SUM(A1)", "\";\"\"-1"] {
            let by_type = BTreeMap::from([(name.to_owned(), 2)]);
            let mut table = WriterBuilder::new().quote_style(QuoteStyle::NonNumeric).from_writer(Vec::new());
            table.write_record([text("first"), text(name), json(&by_type)]).unwrap();
            let line = String::from_utf8(table.into_inner().unwrap()).unwrap();
            assert!(line.split(';').all(|cell| !cell.trim_start_matches([' ', '"']).starts_with(['=', '@', '-'])), "{line}");
            assert_eq!(serde_json::from_str::<BTreeMap<String, u32>>(&json(&by_type)).unwrap(), by_type);
        }
    }

    #[test]
    fn a_name_keeps_the_joiners_of_its_spelling() {
        let name = "شب\u{200c}ها 👩\u{200d}🎤";
        assert_eq!(text(name), name);
    }
}
