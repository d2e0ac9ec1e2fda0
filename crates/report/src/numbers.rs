//! Numbers in English, as the summary, the progress display and the tables print them. Counts and durations are the judge's.

use ticketcd_base::settings::metric::Unit;

pub use ticketcd_judge::explain::quantity::{count, counted, duration};

pub const MIB: f64 = 1_048_576.0;
/// A run is long from this length on: an hour, and some slack for a load that is extended. Such times are shown in hours and days.
pub(crate) const LONG_SECONDS: f64 = 3_900.0;

/// A rate: `270/s`, `0.5/s`.
pub fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 0.05 { "under 0.1/s".to_owned() } else { format!("{}/s", rounded(per_second)) }
}

/// A value with its unit: `3.8 ms`, `270/s`, `60%`.
pub fn with_unit(value: f64, unit: Unit) -> String {
    match unit {
        Unit::Milliseconds => milliseconds(value),
        Unit::PerSecond => rate(value),
        Unit::Share => precise_percent(value),
        Unit::Bytes => size(value / MIB),
        Unit::Processors => percent(value),
        Unit::Count if value.fract() == 0.0 => whole(value),
        Unit::Count => tenths(value),
    }
}

/// A time in milliseconds: `3.8 ms`, `12 ms`, `1.4 s`.
pub fn milliseconds(value: f64) -> String {
    if value > LONG_SECONDS * 1e3 {
        return seconds(value / 1e3);
    }
    // Compared as rounded: 999.6 ms is 1.0 s.
    if value.round() >= 1_000.0 { format!("{:.1} s", value / 1_000.0) } else { format!("{} ms", rounded(value)) }
}

/// The length of a sale, which can be over in less than a tenth of a second: `41 ms`, `5.3 s`.
pub(crate) fn sale_length(length_seconds: f64) -> String {
    if length_seconds < 1.0 { milliseconds(length_seconds * 1e3) } else { seconds(length_seconds) }
}

/// A time from seconds: `1.4 s`, `2,934.8 s`, `2 h 5 min`, `7 d`.
pub fn seconds(value: f64) -> String {
    if value > LONG_SECONDS { in_minutes(value) } else { format!("{} s", tenths(value)) }
}

/// A time from seconds, to the nearest minute: `40 min`, `3 d 4 h`.
pub(crate) fn in_minutes(seconds: f64) -> String {
    match (seconds / 60.0).round() as u64 {
        0 => "0 min".to_owned(),
        minutes => nonzero_counts(&[(minutes / 1_440, "d"), (minutes / 60 % 24, "h"), (minutes % 60, "min")]).join(" "),
    }
}

/// A figure with one decimal, for a table whose heading has the unit: `3.8`, `1,160.2`.
pub fn tenths(value: f64) -> String {
    let tenths = (value * 10.0).round().max(0.0) as u64;
    format!("{}.{}", count(tenths / 10), tenths % 10)
}

/// A share as a percentage: `60%`.
pub fn percent(share: f64) -> String {
    // The sum of no numbers is -0.0, which would be printed with its sign; adding zero takes it away.
    format!("{:.0}%", (share * 100.0).round() + 0.0)
}

/// A share of which small values matter: `0.02%`, `1.5%`, `68%`. It is never rounded to none or to all.
pub fn precise_percent(share: f64) -> String {
    let whole = percent(share);
    let text = match share * 100.0 {
        hundredths if hundredths <= 0.0 || share >= 1.0 => return whole,
        small if small < 0.01 => return "under 0.01%".to_owned(),
        small if small < 1.0 => format!("{small:.2}"),
        large if large > 99.0 => format!("{:.1}", (large * 10.0).floor() / 10.0),
        some if some < 10.0 => format!("{some:.1}"),
        _ => return whole,
    };
    format!("{}%", text.trim_end_matches('0').trim_end_matches('.'))
}

/// An amount of money, from cents: `1,204.50`.
pub fn money(cents: i128) -> String {
    let sign = if cents < 0 { "-" } else { "" };
    let units = u64::try_from(cents.unsigned_abs() / 100).unwrap_or(u64::MAX);
    format!("{sign}{}.{:02}", count(units), cents.unsigned_abs() % 100)
}

/// A size in MiB: `2,048 MiB`.
pub fn mebibytes(value: f64) -> String {
    format!("{} MiB", rounded(value))
}

/// A size that may be small, from MiB: `3.1 MiB`, `48 KiB`.
pub fn size(mib: f64) -> String {
    if mib < 1.0 { format!("{} KiB", rounded(mib * 1_024.0)) } else { mebibytes(mib) }
}

/// An estimated time, from seconds, in the largest unit of which it has at least two: `4 s`, `35 minutes`, `11 hours`.
pub fn time_left(seconds: f64) -> String {
    let units = [(86_400.0, "days"), (3_600.0, "hours"), (60.0, "minutes")];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds >= 2.0 * length).unwrap_or((1.0, "s"));
    format!("{} {unit}", whole((seconds / length).max(1.0)))
}

/// A figure without decimals: `1,160`.
pub(super) fn whole(value: f64) -> String {
    count(value.round().max(0.0) as u64)
}

/// A count and its noun, followed by the verb: `1 order was`, `2 orders were`.
pub(crate) fn counted_were(number: u64, noun: &str) -> String {
    format!("{} {}", counted(number, noun), if number == 1 { "was" } else { "were" })
}

/// Each count that is not zero, with its label: `3 sold`.
pub(crate) fn nonzero_counts(counts: &[(u64, &str)]) -> Vec<String> {
    counts.iter().filter(|(number, _)| *number > 0).map(|(number, label)| format!("{} {label}", count(*number))).collect()
}

/// `a, b and c`.
pub fn list(items: impl Iterator<Item = impl AsRef<str>>, conjunction: &str) -> String {
    let items: Vec<String> = items.map(|item| item.as_ref().to_owned()).collect();
    match items.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} {conjunction} {last}", others.join(", ")),
        _ => items.concat(),
    }
}

/// A figure of three digits: one decimal below 10.
pub(crate) fn rounded(value: f64) -> String {
    let tenths = (value * 10.0).round();
    if tenths.abs() >= 100.0 || tenths == 0.0 { whole(value) } else { format!("{value:.1}") }
}

/// A count and what is counted, given in the plural, as evidence is named: `1 delivery compared`, `2 deliveries compared`.
pub fn counted_of(number: u64, many: &str) -> String {
    let plural = many.split(' ').find(|word| number == 1 && word.ends_with('s') && !word.ends_with("ss"));
    let one = plural.map(|word| many.replacen(word, &singular(word), 1));
    format!("{} {}", count(number), one.as_deref().unwrap_or(many))
}

fn singular(plural: &str) -> String {
    let endings = [("ies", "y"), ("ches", "ch"), ("s", "")];
    let replaced = endings.iter().find_map(|(many, one)| Some(format!("{}{one}", plural.strip_suffix(many)?)));
    replaced.unwrap_or_else(|| plural.to_owned())
}

/// `once`, `66 times`.
pub(crate) fn times(number: u64) -> String {
    if number == 1 { "once".to_owned() } else { format!("{} times", count(number)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_singular_of_evidence_is_used_for_one() {
        for (many, one) in [
            ("deliveries compared", "1 delivery compared"),
            ("watches resumed", "1 watch resumed"),
            ("log revisions", "1 log revision"),
            ("faults followed by progress", "1 fault followed by progress"),
            ("guards held", "1 guard held"),
            ("acknowledged beyond log", "1 acknowledged beyond log"),
            ("leases ended", "1 lease ended"),
        ] {
            assert_eq!((counted_of(1, many), counted_of(2, many)), (one.to_owned(), format!("2 {many}")));
        }
    }

    #[test]
    fn figures_have_units_and_separators() {
        assert_eq!([0.0, 0.01, 0.5, 9.96, 270.4, 15_419.0].map(rate), ["0/s", "under 0.1/s", "0.5/s", "10/s", "270/s", "15,419/s"]);
        assert_eq!([3.84, 12.4, 999.6, 1_449.0].map(milliseconds), ["3.8 ms", "12 ms", "1.0 s", "1.4 s"]);
        assert_eq!([1.36, 2_934.8, 7_500.0, 604_799.0].map(seconds), ["1.4 s", "2,934.8 s", "2 h 5 min", "7 d"]);
        assert_eq!([0.2, 119.0, 120.0, 40_000.0, 300_000.0].map(time_left), ["1 s", "119 s", "2 minutes", "11 hours", "3 days"]);
        assert_eq!([0.25, 3.12].map(size), ["256 KiB", "3.1 MiB"]);
        assert_eq!([3.84, 1_160.24].map(tenths), ["3.8", "1,160.2"]);
        let shares = [0.0, 0.000_01, 0.000_2, 0.005, 0.04, 0.045, 0.68, 0.998, 0.9999, 1.0].map(precise_percent);
        assert_eq!(shares, ["0%", "under 0.01%", "0.02%", "0.5%", "4%", "4.5%", "68%", "99.8%", "99.9%", "100%"]);
        assert_eq!((percent(0.6), mebibytes(2_048.0)), ("60%".to_owned(), "2,048 MiB".to_owned()));
    }
}
