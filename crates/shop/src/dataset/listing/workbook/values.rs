//! Writing the value of a cell as text that has only one reading, so that the rules for CSV files apply to workbooks too.

use calamine::{DataRef, ExcelDateTime, NumberFormat};

use super::super::numbers::currency;
use super::super::sheet::{folded, tidy};

/// Formats below this number are built in, and show the currency of whoever opens the file.
const FIRST_CUSTOM_FORMAT: u32 = 164;
/// Enough for a price that has been a 32-bit float, and far less than a third decimal.
const ROUNDING_ERROR_MAX: f64 = 1e-4;
/// Excel's calendar ends with the year 9999.
const DAYS_MAX: f64 = 2_958_466.0;

pub(super) fn text(value: &DataRef<'_>, sign: Option<&str>) -> String {
    match value {
        DataRef::Empty => String::new(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => tidy(text),
        DataRef::SharedString(text) => tidy(text),
        DataRef::Bool(value) => value.to_string(),
        DataRef::Int(value) => value.to_string(),
        DataRef::Float(value) => sign.map_or_else(|| number(*value), |sign| format!("{} {sign}", number(*value))),
        DataRef::DateTime(value) => date(value),
        DataRef::Error(error) => error.to_string(),
    }
}

/// Whether the cell holds the number 0, in whatever format.
pub(super) fn is_zero(value: &DataRef<'_>) -> bool {
    matches!(value, DataRef::DateTime(time) if time.as_f64() == 0.0) || text(value, None) == "0"
}

/// The currency sign in a format such as `0.00 "€"` or `[$£-809]0.00`. Without it, mixed currencies would be added up.
pub(super) fn currency_sign(format: &NumberFormat) -> Option<String> {
    format.format_id.filter(|id| *id >= FIRST_CUSTOM_FORMAT)?;
    // An underscore turns the next character into padding.
    let mut letters = format.format_code.chars();
    let shown =
        std::iter::from_fn(|| letters.next().and_then(|letter| if letter == '_' { letters.next().map(|_| ' ') } else { Some(letter) }));
    let code = shown.collect::<String>().replace("[$", " ").replace('\\', "");
    code.split(|letter| "\"[]()#0?.,;*- ".contains(letter)).find(|word| currency(&folded(word)).is_some()).map(str::to_owned)
}

fn number(value: f64) -> String {
    let rounded = (value * 100.0).round() / 100.0;
    let text = if rounded != 0.0 && (value - rounded).abs() < ROUNDING_ERROR_MAX { rounded } else { value }.to_string();
    // With exactly three decimals, the point could be taken for a thousands separator.
    if text.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 3) { text + "0" } else { text }
}

fn date(value: &ExcelDateTime) -> String {
    if !(0.0..DAYS_MAX).contains(&value.as_f64()) {
        return value.as_f64().to_string();
    }
    match value.to_ymd_hms_milli() {
        (.., hour, minute, _, _) if value.as_f64() < 1.0 || value.is_duration() => format!("{hour:02}:{minute:02}"),
        (year, month, day, 0, 0, ..) => format!("{year}-{month:02}-{day:02}"),
        (year, month, day, hour, minute, ..) => format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}"),
    }
}
