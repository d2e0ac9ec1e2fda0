//! The dates of events, which the shop keeps as `DD-MM-YYYY HH:MM`.

use chrono::{Datelike as _, NaiveDate, NaiveTime};
use itertools::Itertools as _;
use ticketcd_base::printable::cell;

use super::sheet::Row;
use super::{CellProblem, Column, ListingError};

const UNAMBIGUOUS: [&str; 10] =
    ["%Y-%m-%d", "%Y/%m/%d", "%Y. %m. %d", "%d. %m. %Y", "%d.%m.%y", "%d %B %Y", "%d-%B-%Y", "%d-%B-%y", "%B %d, %Y", "%Y%m%d"];
const DAY_FIRST: [&str; 4] = ["%d/%m/%Y", "%d/%m/%y", "%d-%m-%Y", "%d-%m-%y"];
const MONTH_FIRST: [&str; 4] = ["%m/%d/%Y", "%m/%d/%y", "%m-%d-%Y", "%m-%d-%y"];
const RANGE_MARKS: [&str; 3] = [".-", " - ", "–"];
const TIMES: [&str; 6] = ["%H:%M", "%H.%M", "%H:%M:%S%.f", "%H:%M:%S%.f%#z", "%I:%M %p", "%I:%M:%S %p"];

pub(super) enum Date {
    Understood(String),
    AsWritten(String),
}

impl Date {
    pub(super) fn stored(&self) -> &str {
        let (Self::Understood(text) | Self::AsWritten(text)) = self;
        text
    }

    /// The date with the name of its month, which readers in every country understand in the same way.
    pub(super) fn spelled_out(&self) -> String {
        self.parts().map_or_else(|| self.stored().to_owned(), |(day, time)| format!("{}{time}", day.format("%-d %B %Y")))
    }

    fn parts(&self) -> Option<(NaiveDate, &str)> {
        let Self::Understood(text) = self else { return None };
        NaiveDate::parse_and_remainder(text, "%d-%m-%Y").ok()
    }
}

/// The date of each row, or an empty text. A date such as 29/05/2027 shows how to read 03/05/2027 in another row.
pub(super) fn read(rows: &[Row]) -> Result<Vec<Date>, ListingError> {
    let readings = rows.iter().map(|row| readings(row.text(Column::Date))).collect_vec();
    let has_day_first = readings.iter().any(|readings| matches!(readings, [Some(_), None]));
    let has_month_first = readings.iter().any(|readings| matches!(readings, [None, Some(_)]));
    let dates = rows.iter().zip(readings).map(|(row, readings)| match (readings, row.text(Column::Date)) {
        ([Some(one), Some(other)], text) if one != other && has_day_first == has_month_first => {
            // Either the file mixes both orders, or it shows neither and nothing needs to be guessed.
            if has_day_first { Err(row.error(Column::Date, CellProblem::AmbiguousDate)) } else { Ok(Date::AsWritten(text.to_owned())) }
        }
        ([Some(date), _], _) if has_day_first => Ok(Date::Understood(date)),
        ([_, Some(date)] | [Some(date), _], _) => Ok(Date::Understood(date)),
        // Nothing is computed from a date, so "TBA" and "17. Juli" can stay as they are.
        (_, text) if text.contains(char::is_alphabetic) || !text.contains(char::is_numeric) => Ok(Date::AsWritten(text.to_owned())),
        (_, text) if RANGE_MARKS.iter().any(|mark| text.contains(*mark)) => Ok(Date::AsWritten(text.to_owned())),
        _ => Err(row.error(Column::Date, CellProblem::NotADate)),
    });
    dates.collect()
}

/// Says what became of dates whose day and month could be swapped, with one example for each way in which they were treated.
pub(super) fn remarks(rows: &[Row], dates: &[Date]) -> Vec<String> {
    let doubtful = rows.iter().zip(dates).filter_map(|(row, date)| {
        let text = row.text(Column::Date);
        let has_dots = text.split_once('.').is_some_and(|(day, _)| day.len() <= 2);
        let reason = match date.parts() {
            Some((day, _)) if day.day() > 12 || day.day() == day.month() => return None,
            Some(_) if has_dots => "dates with dots begin with the day",
            _ if !matches!(readings(text), [Some(one), Some(other)] if one != other) => return None,
            Some(_) => "other dates in the file have that order",
            None => "it could begin with the day or the month",
        };
        Some((row, date, reason))
    });
    let remarks = doubtful.unique_by(|(.., reason)| *reason).map(|(row, date, reason)| {
        let outcome = date.parts().map_or_else(|| "kept as written".to_owned(), |_| format!("read as {}", date.spelled_out()));
        let (text, row) = (cell(row.text(Column::Date)), row.number);
        format!("the date {text} in row {row} of the catalogue is {outcome}, because {reason}; to avoid doubt, write dates as 2027-05-29")
    });
    remarks.collect()
}

/// The date if the day comes first, and if the month does.
fn readings(text: &str) -> [Option<String>; 2] {
    let parse_any = |formats: &[&str]| formats.iter().find_map(|format| parse(text, format));
    match parse_any(&UNAMBIGUOUS) {
        None => [parse_any(&DAY_FIRST), parse_any(&MONTH_FIRST)],
        date => [date.clone(), date],
    }
}

fn parse(text: &str, format: &str) -> Option<String> {
    // chrono would take a day, or a year with two digits, for a year of the first century.
    let (date, rest) = NaiveDate::parse_and_remainder(text, format).ok().filter(|(date, _)| (1900..2200).contains(&date.year()))?;
    let time = match rest.trim_end_matches('.') {
        "" => return Some(date.format("%d-%m-%Y").to_string()),
        rest => rest.strip_prefix(['T', ' ', ',', '.'])?.trim_start(),
    };
    let time = TIMES.iter().find_map(|format| NaiveTime::parse_from_str(time, format).ok())?;
    Some(date.and_time(time).format("%d-%m-%Y %H:%M").to_string())
}
