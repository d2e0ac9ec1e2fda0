//! Prices, quantities and weights, with a decimal point or a decimal comma.
//!
//! Most numbers can be read in only one way: `29,50`, `1,250.00`, `1.000.000`. They show the file's decimal mark, which then decides the
//! only form that has two readings: `1,250`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use itertools::Itertools as _;
use ticketcd_base::settings::limits::STOCK_MAX;
use ticketcd_base::settings::types::price_in_cents;

use super::sheet::{Row, Sheet, folded};
use super::{CellProblem, Column, ListingError};

/// The signs of each currency. Other text beside a number is rejected, because it could change the amount: "5k", "from 20", "50 ct".
/// Japanese and Korean code pages have their currency sign in the place of the backslash.
const CURRENCIES: &str = "eur € euro euros, usd $ us$ dollar dollars, gbp £, chf fr sfr, jpy ¥ 円 \\, cny ¥ 元 rmb, krw ₩ 원 \\, inr ₹ rs, \
    cad $ c$ ca$, aud $ a$ au$, nzd $ nz$, hkd $ hk$, sgd $ s$, twd $ nt$, mxn $ mx$, ars $, clp $, cop $, brl r$, sek kr, nok kr, dkk kr, \
    isk kr, pln zł, czk kč, huf ft, ron lei, bgn лв, rub ₽ руб р, uah ₴ грн, kzt ₸, try ₺ tl, ils ₪, thb ฿, vnd ₫ đ, php ₱, idr rp, myr rm, \
    pkr rs, bdt ৳, ngn ₦, zar r, kes ksh, pen s/, aed, sar, egp";

/// Larger weights could add up to infinity.
pub(super) const NUMBER_MAX: f64 = 1e100;

/// The currencies that a sign in lower case may stand for, one bit for each.
pub(super) fn currency(sign: &str) -> Option<u64> {
    static SIGNS: LazyLock<BTreeMap<&str, u64>> = LazyLock::new(|| {
        let signs = CURRENCIES.split(',').zip(0..).flat_map(|(signs, bit)| signs.split_whitespace().map(move |sign| (sign, 1 << bit)));
        signs.into_grouping_map().sum().into_iter().collect()
    });
    SIGNS.get(sign).copied()
}

/// The numbers of a row.
pub(super) struct Numbers {
    pub(super) price_cents: i64,
    pub(super) quantity: u32,
    pub(super) popularity: Option<f64>,
}

#[derive(Clone, Copy)]
enum Reading {
    Certain {
        value: f64,
        decimal_mark: Option<char>,
    },
    /// Three digits follow its only mark.
    Ambiguous {
        mark: char,
        thousands: f64,
        fraction: f64,
    },
}

pub(super) fn read(sheet: &Sheet) -> Result<Vec<Numbers>, ListingError> {
    let rows = &sheet.rows;
    let columns = [Column::Price, Column::Quantity, Column::Popularity];
    let of_row = |row: &Row| {
        let [price, quantity, popularity] =
            columns.map(|column| reading(row.text(column), column).map_err(|problem| row.error(column, problem)));
        Ok((price?, quantity?, (!row.text(Column::Popularity).is_empty()).then_some(popularity).transpose()?))
    };
    let readings = rows.iter().map(of_row).collect::<Result<Vec<_>, ListingError>>()?;
    check_currency(sheet)?;
    let all = readings.iter().flat_map(|&(price, quantity, popularity)| [price, quantity].into_iter().chain(popularity));
    let notation = Notation {
        separator: sheet.separator,
        decimal_marks: all
            .filter_map(|reading| if let Reading::Certain { decimal_mark, .. } = reading { decimal_mark } else { None })
            .collect(),
        may_pad_quantities: readings
            .iter()
            .all(|(_, quantity, _)| matches!(quantity, Reading::Ambiguous { fraction, .. } if fraction.fract() == 0.0)),
    };
    let numbers = rows.iter().zip(readings).map(|(row, (price, quantity, popularity))| {
        let decide = |column, reading| notation.decide(row, column, reading).map_err(|problem| row.error(column, problem));
        let price_cents = price_in_cents(decide(Column::Price, price)?).ok_or_else(|| row.error(Column::Price, CellProblem::NotAPrice))?;
        let quantity = decide(Column::Quantity, quantity)?;
        if quantity.fract() != 0.0 || quantity > f64::from(STOCK_MAX) {
            return Err(row.error(Column::Quantity, CellProblem::NotAQuantity));
        }
        let popularity = popularity.map(|reading| decide(Column::Popularity, reading)).transpose()?;
        Ok(Numbers { price_cents, quantity: quantity as u32, popularity })
    });
    numbers.collect()
}

/// A single amount of money. No other number shows its notation, so three digits after its only mark are taken for thousands.
pub(crate) fn amount(text: &str) -> Option<f64> {
    let (Reading::Certain { value, .. } | Reading::Ambiguous { thousands: value, .. }) = reading(text, Column::Price).ok()?;
    Some(value)
}

/// What the whole file shows about how it writes numbers.
struct Notation {
    separator: Option<u8>,
    decimal_marks: BTreeSet<char>,
    /// Whether every quantity looks like `25.000`, as in the export of a column with three decimals.
    may_pad_quantities: bool,
}

impl Notation {
    fn decide(&self, row: &Row, column: Column, reading: Reading) -> Result<f64, CellProblem> {
        let (mark, thousands, fraction) = match reading {
            Reading::Certain { value, .. } => return Ok(value),
            Reading::Ambiguous { mark, thousands, fraction } => (mark, thousands, fraction),
        };
        // Spreadsheets separate cells with semicolons where the comma is the decimal mark, and no known currency has three decimals.
        let is_formatted = match (column, self.separator, mark) {
            (Column::Price, Some(b','), ',') | (Column::Price, Some(b';'), '.') => {
                split(&folded(row.text(column))).is_some_and(|(_, units)| units != ["", ""])
            }
            (Column::Quantity, Some(b','), ',') => true,
            _ => false,
        };
        match self.decimal_marks.iter().at_most_one() {
            Ok(Some(decimal_mark)) if *decimal_mark != mark => Ok(thousands),
            // Three decimals in a price or a quantity are more likely a slip into the other notation.
            Ok(Some(_)) if column == Column::Popularity => Ok(fraction),
            Ok(None) if is_formatted || (column == Column::Quantity && !self.may_pad_quantities) => Ok(thousands),
            _ => Err(CellProblem::AmbiguousNumber { thousands, fraction }),
        }
    }
}

fn reading(cell: &str, column: Column) -> Result<Reading, CellProblem> {
    let text = folded(cell);
    // Excel's Accounting format writes 0 as a dash beside the currency.
    let is_dash = text.strip_prefix('-').or_else(|| text.strip_suffix('-')).is_some_and(|sign| currency(sign.trim()).is_some());
    if column == Column::Price && (text == "free" || is_dash) {
        return Ok(Reading::Certain { value: 0.0, decimal_mark: None });
    }
    let (digits, units) = split(&text).ok_or(CellProblem::NotANumber)?;
    let scale = match (column, units) {
        (_, [before, _]) if before.contains(['-', '−']) => return Err(CellProblem::Negative),
        (Column::Price, _) if units.iter().all(|unit| unit.is_empty() || currency(unit).is_some()) => 1.0,
        (Column::Popularity, ["", "%"]) => 0.01,
        (_, ["", ""]) => 1.0,
        _ => return Err(CellProblem::NotANumber),
    };
    match ['.', ','].map(|mark| value(digits, mark).map(|value| value * scale)) {
        [None, None] => Err(CellProblem::NotANumber),
        [Some(value), None] => Ok(Reading::Certain { value, decimal_mark: Some('.') }),
        [None, Some(value)] => Ok(Reading::Certain { value, decimal_mark: Some(',') }),
        [Some(value), Some(other)] if value == other => Ok(Reading::Certain { value, decimal_mark: None }),
        [Some(fraction), Some(thousands)] if fraction < thousands => Ok(Reading::Ambiguous { mark: '.', thousands, fraction }),
        [Some(thousands), Some(fraction)] => Ok(Reading::Ambiguous { mark: ',', thousands, fraction }),
    }
}

/// The digits with their marks, and the units before and after them.
fn split(text: &str) -> Option<(&str, [&str; 2])> {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let (before, after) = (&text[..text.find(is_digit)?], &text[text.rfind(is_digit)? + 1..]);
    // The point belongs to the number in "$.50", but to the currency in "Fr.50".
    let before = before.strip_suffix(['.', ',']).filter(|unit| !unit.ends_with(char::is_alphabetic)).unwrap_or(before);
    let digits = &text[before.len()..text.len() - after.len()];
    // In "25,-", the dash stands for no cents.
    let after = after.strip_prefix(['.', ',']).map_or(after, |cents| cents.trim_start_matches(['-', '–', '—']));
    Some((digits, [before, after].map(|unit| unit.trim().trim_end_matches('.'))))
}

/// The value of a number, if it is well-formed with this decimal mark.
fn value(digits: &str, decimal_mark: char) -> Option<f64> {
    let (mantissa, exponent) = digits.split_once('e').unwrap_or((digits, "+0"));
    let (whole, fraction) = mantissa.split_once(decimal_mark).unwrap_or((mantissa, ""));
    let separator = whole.chars().find(|letter| ".,'’ ".contains(*letter));
    let groups = whole.split(|letter| Some(letter) == separator).collect_vec();
    if let [first, middle @ .., last] = &groups[..] {
        let begins_well = (1..=3).contains(&first.len()) && !first.starts_with('0');
        // India writes 1,00,000.
        let goes_on_well = [2, 3].iter().any(|size| middle.iter().all(|group| group.len() == *size)) && last.len() == 3;
        if !begins_well || !goes_on_well || mantissa != digits {
            return None;
        }
    }
    // Programs write the sign of an exponent. Without one, "12e5" may be twelve euros and a half.
    format!("{}.{fraction}e{exponent}", groups.concat())
        .parse()
        .ok()
        .filter(|value| *value <= NUMBER_MAX && exponent.starts_with(['+', '-']))
}

/// Makes sure that there is one currency that every sign can stand for.
fn check_currency(sheet: &Sheet) -> Result<(), ListingError> {
    let (mut possible, mut narrowed_in) = (sheet.header.currencies(), sheet.header_row);
    let mut first_unknown = None;
    for row in &sheet.rows {
        let [price, named] = [Column::Price, Column::Currency].map(|column| folded(row.text(column)));
        let mut signs = split(&price).into_iter().flat_map(|(_, units)| units).filter_map(currency).collect_vec();
        if !named.is_empty() {
            // The last bit stands for the first currency that the table lacks.
            signs.push(currency(&named).unwrap_or_else(|| u64::from(*first_unknown.get_or_insert(named.clone()) == named) << 63));
        }
        for sign in signs {
            match possible & sign {
                0 => return Err(row.error(Column::Price, CellProblem::OtherCurrency(narrowed_in))),
                fewer if fewer != possible => (possible, narrowed_in) = (fewer, row.number),
                _ => {}
            }
        }
    }
    Ok(())
}
