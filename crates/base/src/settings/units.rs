//! Quantities as scenarios contain them: `8s`, `60%`, `leader`.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bytesize::{ByteSize, Unit};
use itertools::Itertools as _;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{MemberSet, TargetRole};
pub use ticketcd_history::version::ReleaseLine;

use super::suggest::did_you_mean;

/// Why a text is not the quantity that it should be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    #[error("{text:?} is not {expected}")]
    Malformed { text: String, expected: &'static str },
    /// In some countries a comma is the decimal separator, in others it groups digits.
    #[error("{text:?} has a comma in its number: write 1.5 for one and a half, and 1000 for a thousand")]
    Comma { text: String },
    #[error("{text:?} is negative, which {quantity} cannot be")]
    Negative { text: String, quantity: &'static str },
    #[error("{text:?} is longer than {} days", Span::MAX.0.as_secs() / DAY_SECONDS)]
    TooLong { text: String },
    #[error("{text:?} is not a list: put each member in quotes, as in [\"m1\", \"m2\"]")]
    UnquotedList { text: String },
    #[error("{text:?} is not a target: use {}, or a member such as m1{}", Target::role_names().join(", "), did_you_mean(*nearest))]
    UnknownTarget { text: String, nearest: Option<&'static str> },
}

impl UnitError {
    fn malformed(text: &str, expected: &'static str) -> Self {
        let is_digit = |letter: char| letter.is_ascii_digit();
        if text.split_once(',').is_some_and(|(before, after)| before.ends_with(is_digit) && after.starts_with(is_digit)) {
            return Self::Comma { text: text.to_owned() };
        }
        Self::Malformed { text: text.to_owned(), expected }
    }
}

const SPAN: &str = "a span of time such as \"250ms\", \"8s\" or \"1m30s\"";
const RATE: &str = "a rate such as 500 (per second) or \"60%\" (of the calibrated rate)";
const SHARE: &str = "a share above 0% and up to 100%, such as \"40%\"";
const SIZE: &str = "a size such as \"500MB\" or \"4GiB\"";
const BOUND: &str = "a time such as \"250ms\", a share such as \"5%\", a size such as \"500MB\", or a number such as 1000";

const HOUR_SECONDS: u64 = 3_600;
const DAY_SECONDS: u64 = 24 * HOUR_SECONDS;

/// The units in which a size is written, the larger first.
const SIZE_UNITS: [Unit; 8] =
    [Unit::TebiByte, Unit::TeraByte, Unit::GibiByte, Unit::GigaByte, Unit::MebiByte, Unit::MegaByte, Unit::KibiByte, Unit::KiloByte];

/// A span of time, written `250ms`, `8s`, `1.5h` or `1m30s`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span(pub Duration);

impl Span {
    /// The longest span that can be written. It is longer than any run, and keeps sums of spans from overflowing.
    pub const MAX: Self = Self::seconds(30 * DAY_SECONDS);

    /// A span of this many milliseconds.
    pub const fn milliseconds(count: u64) -> Self {
        Self(Duration::from_millis(count))
    }

    /// A span of this many seconds.
    pub const fn seconds(count: u64) -> Self {
        Self(Duration::from_secs(count))
    }

    /// The TTL of a lease that lasts at least this long. etcd counts whole seconds, and a time scale can produce fractions.
    pub fn lease_seconds(self) -> i64 {
        self.0.as_secs_f64().ceil() as i64
    }

    /// The number of whole milliseconds in it; the largest number when there are more.
    pub fn whole_milliseconds(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }
}

impl FromStr for Span {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        if text.trim_start().starts_with('-') {
            return Err(UnitError::Negative { text: text.to_owned(), quantity: "a span of time" });
        }
        if !suits_humantime(text) {
            return Err(UnitError::malformed(text, SPAN));
        }
        let span = humantime::parse_duration(&text.to_lowercase()).map(Self).map_err(|_| UnitError::malformed(text, SPAN))?;
        if span > Self::MAX {
            return Err(UnitError::TooLong { text: text.to_owned() });
        }
        Ok(span)
    }
}

/// Whether `humantime` can be trusted with a text, once that is in lower case.
fn suits_humantime(text: &str) -> bool {
    // It panics if the parts add up to exactly 2^64 s, which takes more digits than any span that we allow.
    const DIGITS_MAX: usize = 18;
    let is_digit = |letter: char| letter.is_ascii_digit();
    // It would read `1 5s` as 15 s.
    let has_split_number =
        text.split_whitespace().tuple_windows().any(|(left, right)| left.ends_with(is_digit) && right.starts_with(is_digit));
    // `M` alone could be a minute or a month.
    let has_capital_m = text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M");
    text.matches(is_digit).count() <= DIGITS_MAX && !has_split_number && !has_capital_m
}

impl fmt::Display for Span {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanoseconds = self.0.as_nanos();
        let seconds = self.0.as_secs();
        let is_several = |unit: u64| self.0.subsec_nanos() == 0 && seconds > unit && seconds.is_multiple_of(unit);
        match (nanoseconds / 1_000_000, nanoseconds % 1_000_000) {
            _ if is_several(DAY_SECONDS) => write!(formatter, "{}d", seconds / DAY_SECONDS),
            _ if is_several(HOUR_SECONDS) => write!(formatter, "{}h", seconds / HOUR_SECONDS),
            (milliseconds, 0) if milliseconds.is_multiple_of(1_000) => write!(formatter, "{}s", milliseconds / 1_000),
            (milliseconds, 0) => write!(formatter, "{milliseconds}ms"),
            // Nothing is lost: the text is read back as the same span.
            (milliseconds, rest) => write!(formatter, "{milliseconds}.{}ms", format!("{rest:06}").trim_end_matches('0')),
        }
    }
}

/// A rate: operations a second, or a share of what calibration reached. Written `500` or `"60%"`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rate {
    /// Operations per second.
    PerSecond(f64),
    /// A share of the calibrated rate; 1.0 is all of it.
    Share(f64),
}

impl FromStr for Rate {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        match text.parse() {
            Ok(Bound::Number(number) | Bound::Share(number)) if number < 0.0 => {
                Err(UnitError::Negative { text: text.to_owned(), quantity: "a rate" })
            }
            Ok(Bound::Number(number)) => Ok(Self::PerSecond(number)),
            Ok(Bound::Share(share)) => Ok(Self::Share(share)),
            _ => Err(UnitError::malformed(text, RATE)),
        }
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = match self {
            Self::PerSecond(rate) => Bound::Number(*rate),
            Self::Share(share) => Bound::Share(*share),
        };
        write!(formatter, "{bound}")
    }
}

/// A part of a whole, written `40%`. It is a whole number of millionths, so that 70% of 10 is exactly 7.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Share(u32);

impl Share {
    const WHOLE: u32 = 1_000_000;

    pub const fn percent(percent: u8) -> Self {
        Self(percent as u32 * (Self::WHOLE / 100))
    }

    /// This share of a number, rounded up.
    pub fn of(self, all: u64) -> u64 {
        (u128::from(all) * u128::from(self.0)).div_ceil(Self::WHOLE.into()) as u64
    }
}

impl FromStr for Share {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        match text.parse() {
            Ok(Bound::Share(share)) if share > 0.0 && share <= 1.0 => Ok(Self(((share * f64::from(Self::WHOLE)).round() as u32).max(1))),
            _ => Err(UnitError::malformed(text, SHARE)),
        }
    }
}

impl fmt::Display for Share {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}%", f64::from(self.0) / f64::from(Self::WHOLE / 100))
    }
}

/// A size in bytes, written `500MB`, `1.5GiB` or, as in Kubernetes, `512Mi`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Size(pub f64);

impl FromStr for Size {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let wrong = || UnitError::malformed(text, SIZE);
        // The unit must be one of bytes, because `5m` is a span of time and `5` is a number.
        if !text.trim_end().ends_with(['B', 'b', 'i']) {
            return Err(wrong());
        }
        let plain = text.trim().trim_start_matches('+').replace(char::is_whitespace, " ");
        let ByteSize(bytes) = plain.parse().map_err(|_| wrong())?;
        Ok(Self(bytes as f64))
    }
}

/// In the largest unit that divides it.
impl fmt::Display for Size {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let divides = |bytes: f64| self.0 >= bytes && (self.0 / bytes).fract() == 0.0;
        let unit = SIZE_UNITS.into_iter().find(|unit| divides(unit.bytes() as f64)).unwrap_or(Unit::Byte);
        write!(formatter, "{}{}", self.0 / unit.bytes() as f64, unit.symbol())
    }
}

/// The bound of an objective: a time, a share, a size, or a number. Written `"250ms"`, `"5%"`, `"500MB"` or `1000`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bound {
    Time(Span),
    /// A share; 1.0 is all of it.
    Share(f64),
    /// A size, bytes.
    Size(f64),
    Number(f64),
}

impl FromStr for Bound {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let wrong = || UnitError::malformed(text, BOUND);
        let number = |text: &str| text.trim().parse::<f64>().ok().filter(|number| number.is_finite());
        let text = text.trim();
        if let Some(share) = text.strip_suffix('%') {
            return number(share).map(|number| Self::Share(number / 100.0)).ok_or_else(wrong);
        }
        let number = || number(text.trim_end_matches("/s")).map(Self::Number);
        let size = || text.parse().ok().map(|Size(bytes)| Self::Size(bytes));
        number().or_else(size).or_else(|| text.parse().ok().map(Self::Time)).ok_or_else(wrong)
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(span) => write!(formatter, "{span}"),
            // Rounded, for 0.07 × 100 is not 7 in binary fractions.
            Self::Share(share) => write!(formatter, "{}%", (share * 1e9).round() / 1e7),
            Self::Size(bytes) => write!(formatter, "{}", Size(*bytes)),
            Self::Number(number) => write!(formatter, "{number}"),
        }
    }
}

/// The target of a fault. Roles are resolved when the fault is injected, those that leave no choice first: in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// The one with this position, from 0: `m1` is the first.
    Member(u8),
    /// Two or more by name, such as those of one site.
    Listed(MemberSet),
    /// The leader of the moment.
    Leader,
    /// The member that led before the current leader.
    FormerLeader,
    /// One that is not the leader.
    Follower,
    Any,
    /// As many as can be lost.
    Minority,
    /// One more than can be lost.
    Majority,
    All,
}

impl Target {
    /// What a target may be, other than a member, in words.
    const ROLES: [(&str, Self); 7] = [
        ("leader", Self::Leader),
        ("follower", Self::Follower),
        ("any", Self::Any),
        ("minority", Self::Minority),
        ("majority", Self::Majority),
        ("all", Self::All),
        ("former_leader", Self::FormerLeader),
    ];

    fn role_names() -> [&'static str; 7] {
        Self::ROLES.map(|(name, _)| name)
    }

    /// The positions of the members that it has by name. A role has none.
    pub fn named(self) -> Vec<u8> {
        match self {
            Self::Member(index) => vec![index],
            Self::Listed(set) => set.members().map(|member| member.0).collect(),
            _ => Vec::new(),
        }
    }

    /// Whether it can be more than one member.
    pub fn may_be_several(self) -> bool {
        matches!(self, Self::Listed(_) | Self::Minority | Self::Majority | Self::All)
    }
}

impl From<Target> for TargetRole {
    fn from(target: Target) -> Self {
        match target {
            Target::Leader => Self::Leader,
            Target::FormerLeader => Self::FormerLeader,
            Target::Follower => Self::Follower,
            Target::Any => Self::Any,
            Target::Minority => Self::Minority,
            Target::Majority => Self::Majority,
            Target::All => Self::All,
            Target::Member(index) => Self::Member(MemberIndex(index)),
            Target::Listed(set) => Self::Listed(set),
        }
    }
}

impl FromStr for Target {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        if let Some((_, role)) = Self::ROLES.into_iter().find(|(word, _)| *word == text) {
            return Ok(role);
        }
        if text.contains([',', '+', '[']) {
            return Err(UnitError::UnquotedList { text: text.to_owned() });
        }
        let unknown = || UnitError::UnknownTarget { text: text.to_owned(), nearest: super::nearest(text, Self::role_names()) };
        let number = text.strip_prefix('m').and_then(|number| number.parse::<u8>().ok());
        number.and_then(|number| number.checked_sub(1)).map(Self::Member).ok_or_else(unknown)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(index) => write!(formatter, "m{}", u32::from(*index) + 1),
            Self::Listed(set) => set.fmt(formatter),
            role => formatter.write_str(Self::ROLES.iter().find(|(_, of)| of == role).map_or("", |(word, _)| *word)),
        }
    }
}

/// Reads a value from the text it is written as, or from a number.
struct TextVisitor<T> {
    expected: &'static str,
    marker: std::marker::PhantomData<T>,
}

impl<T: FromStr<Err = UnitError>> Visitor<'_> for TextVisitor<T> {
    type Value = T;
    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.expected)
    }
    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }
    fn visit_i64<E: Error>(self, number: i64) -> Result<T, E> {
        number.to_string().parse().map_err(E::custom)
    }
    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        number.to_string().parse().map_err(E::custom)
    }
    fn visit_f64<E: Error>(self, number: f64) -> Result<T, E> {
        number.to_string().parse().map_err(E::custom)
    }
}

macro_rules! written_as_text {
    ($type:ty, $name:literal, $expected:expr, $deserialize:ident, $schema:tt) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.$deserialize(TextVisitor { expected: $expected, marker: std::marker::PhantomData })
            }
        }
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }
            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

written_as_text!(Span, "Span", SPAN, deserialize_str, {
    "type": "string",
    "description": "A span of time: \"250ms\", \"8s\", \"1m30s\".",
    "pattern": r"^\s*([0-9.]+\s*[A-Za-zµμ]+\s*)+$"
});
written_as_text!(Rate, "Rate", RATE, deserialize_any, {
    "type": ["number", "string"],
    "description": "Operations per second, or a percentage of the calibrated rate: 500, \"60%\".",
    "minimum": 0
});
written_as_text!(Bound, "Bound", BOUND, deserialize_any, {
    "type": ["number", "string"],
    "description": "A time, a share, a size or a number: \"250ms\", \"5%\", \"500MB\", 1000."
});
written_as_text!(Share, "Share", SHARE, deserialize_str, {
    "type": "string",
    "description": "A percentage above 0 and up to 100: \"40%\".",
    "pattern": r"^\s*[0-9.]+\s*%\s*$"
});

impl Serialize for Target {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Listed(set) => serializer.collect_seq(set.members().map(|member| member.name()).collect::<Vec<_>>()),
            _ => serializer.collect_str(self),
        }
    }
}

impl<'de> Deserialize<'de> for Target {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TargetVisitor)
    }
}

struct TargetVisitor;

impl<'de> Visitor<'de> for TargetVisitor {
    type Value = Target;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a target such as \"leader\" or \"m1\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Target, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Target, A::Error> {
        let wrong = |reason: String| A::Error::custom(format!("{reason}; list members by name, as in [\"m1\", \"m2\"]"));
        let mut set = MemberSet::default();
        while let Some(entry) = entries.next_element::<String>()? {
            let Ok(Target::Member(index)) = entry.parse() else { return Err(wrong(format!("{entry:?} is not a member's name"))) };
            set = match set.with(MemberIndex(index)) {
                Some(larger) if larger != set => larger,
                Some(_) => return Err(wrong(format!("{entry} is listed twice"))),
                None => return Err(wrong(format!("no cluster has a member {entry}"))),
            };
        }
        match Target::Listed(set).named()[..] {
            [] => Err(wrong("the list is empty".to_owned())),
            [only] => Ok(Target::Member(only)),
            _ => Ok(Target::Listed(set)),
        }
    }
}

impl JsonSchema for Target {
    fn schema_name() -> Cow<'static, str> {
        "Target".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": ["string", "array"],
            "description": "leader, follower, any, minority, majority, all, former_leader, or a member: m1. A fault also takes a list of members.",
            "pattern": r"^(leader|follower|any|minority|majority|all|former_leader|m[1-9][0-9]*)$",
            "items": { "type": "string", "pattern": "^m[1-9][0-9]*$" },
            "minItems": 1,
            "uniqueItems": true
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_read_as_people_write_them() {
        for (texts, milliseconds) in [
            (&["90s", "1m30s", "1m 30s", "1.5m", "1.5min", "90 sec", "90\u{a0}s", " 90 Seconds ", "0.025h"][..], 90_000),
            (&["500ms", "500 ms", "0.5s", "500000us", "500msec"], 500),
            (&["2min", "2 minutes", "120s", "1m60s"], 120_000),
            (&["1.5h", "1h30m", "1h30m0s"], 5_400_000),
        ] {
            for text in texts {
                assert_eq!(text.parse(), Ok(Span::milliseconds(milliseconds)), "{text}");
            }
        }
        for wrong in ["", "5", "s", "1m30", "5M", "5 parsecs", "1..5s", "1 5s", "18446744073709551615s1000ms"] {
            assert_eq!(wrong.parse::<Span>().unwrap_err().to_string(), format!("{wrong:?} is not {SPAN}"));
        }
        assert_eq!("31d".parse::<Span>().unwrap_err().to_string(), "\"31d\" is longer than 30 days");
        assert_eq!(["168h", "1w", "1 day 12h", "1h"].map(|text| text.parse::<Span>().unwrap().to_string()), ["7d", "7d", "36h", "3600s"]);
    }

    #[test]
    fn a_comma_in_a_number_is_refused_because_it_means_two_things() {
        let errors = ["1,5s".parse::<Span>().unwrap_err(), "1,000".parse::<Rate>().unwrap_err(), "0,5%".parse::<Bound>().unwrap_err()];
        assert!(errors.iter().all(|error| matches!(error, UnitError::Comma { .. })), "{errors:?}");
        let message = errors[0].to_string();
        assert_eq!(message, "\"1,5s\" has a comma in its number: write 1.5 for one and a half, and 1000 for a thousand");
    }

    #[test]
    fn bounds_are_times_shares_sizes_and_numbers() {
        for (texts, bound) in [
            (&["500MB", "500 MB", "500mb", "0.5GB"][..], Bound::Size(5e8)),
            (&["512MiB", "512Mi", "0.5GiB"], Bound::Size((512 << 20) as f64)),
            (&["1%", " 1 % "], Bound::Share(0.01)),
            (&["1m30s", "90s"], Bound::Time(Span::seconds(90))),
            (&["5m", "300s"], Bound::Time(Span::seconds(300))),
            (&["1000", "1000/s", "1e3"], Bound::Number(1000.0)),
        ] {
            for text in texts {
                assert_eq!(text.parse(), Ok(bound), "{text}");
            }
            assert_eq!(bound.to_string().parse(), Ok(bound), "{bound}");
        }
        assert_eq!(
            (Bound::Size(5e8).to_string(), Bound::Size(1.5 * 1_073_741_824.0).to_string()),
            ("500MB".to_owned(), "1536MiB".to_owned())
        );
    }
}
