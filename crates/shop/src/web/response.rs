//! What a response means, and the values in it.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock, OnceLock};

use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8};
use http::{HeaderMap, StatusCode};
use itertools::Itertools as _;
use parking_lot::Mutex;
use regex::{Captures, Regex};
use rustc_hash::FxHashMap;
use serde_json::{Map, Value};
use ticketcd_history::Blob;
use url::{Position, Url};

use super::api::{Buy, Field, Rule, Step};
use super::template::{Values, as_text, nested, unescaped};
use crate::dataset::listing;

#[derive(Debug, Default)]
pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// Whether it is the page that a redirect led to.
    pub(super) was_redirected: bool,
    /// Most responses are judged by their status, and are never parsed.
    json: OnceLock<Option<Value>>,
}

impl Response {
    pub(super) fn new(status: StatusCode, headers: HeaderMap, body: Bytes) -> Self {
        Self { status, headers, body, ..Self::default() }
    }

    /// Some servers declare ISO-8859-1 whatever they send, so the declared charset counts only if the body is not UTF-8.
    pub(super) fn text(&self) -> Cow<'_, str> {
        str::from_utf8(&self.body).map_or_else(|_| self.charset().unwrap_or(UTF_8).decode(&self.body).0, Cow::from)
    }

    fn charset(&self) -> Option<&'static Encoding> {
        let content_type = self.header("content-type").next()?.to_lowercase();
        Encoding::for_label(content_type.split_once("charset=")?.1.split(';').next()?.trim_matches('"').as_bytes())
    }

    pub(super) fn json(&self) -> Option<&Value> {
        self.json.get_or_init(|| serde_json::from_str(&with_long_integers_quoted(self.text().trim_start_matches('\u{feff}'))).ok()).as_ref()
    }

    pub(super) fn header(&self, name: &str) -> impl Iterator<Item = Cow<'_, str>> + use<'_> {
        self.headers.get_all(name).into_iter().map(|value| String::from_utf8_lossy(value.as_bytes()))
    }
}

/// serde_json rounds an integer beyond 64 bits, which would give different orders the same id.
fn with_long_integers_quoted(json: &str) -> Cow<'_, str> {
    const DIGITS_MIN: usize = 20;
    static TOKEN: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.)*"|-?[0-9][0-9.eE+-]*"#).ok());
    let has_long_number = json.as_bytes().split(|byte| !byte.is_ascii_digit()).any(|digits| digits.len() >= DIGITS_MIN);
    let Some(token) = TOKEN.as_ref().filter(|_| has_long_number) else { return json.into() };
    token.replace_all(json, |found: &Captures<'_>| match &found[0] {
        integer if integer.len() >= DIGITS_MIN && integer.bytes().all(|byte| byte.is_ascii_digit()) => format!("\"{integer}\""),
        other => other.to_owned(),
    })
}

/// Of two rules with equally many conditions, the later meaning wins: a refusal often looks like a confirmation with a remark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meaning {
    Sold,
    Accepted,
    Refused,
    SoldOut,
}

impl Buy {
    pub(super) fn rules(&self) -> [(&'static str, Meaning, &[Rule]); 4] {
        [
            ("sold", Meaning::Sold, &self.sold),
            ("accepted", Meaning::Accepted, &self.accepted),
            ("sold_out", Meaning::SoldOut, &self.sold_out),
            ("refused", Meaning::Refused, &self.refused),
        ]
    }

    /// The meaning of the matching rule that has the most conditions.
    pub(super) fn meaning_of(&self, response: &Response) -> Option<Meaning> {
        let rules = self.rules().into_iter().flat_map(|(_, meaning, rules)| rules.iter().map(move |rule| (rule, meaning)));
        let best = rules.filter(|(rule, _)| rule.matches(response)).max_set_by_key(|(rule, _)| rule.conditions());
        // The page that thanks the last buyer may also say that the event is sold out.
        let is_clear = best.iter().filter(|(rule, _)| rule.text.is_some()).map(|(_, meaning)| *meaning == Meaning::Sold).all_equal();
        best.iter().map(|(_, meaning)| *meaning).max().filter(|_| is_clear)
    }
}

impl Step {
    pub(super) fn accepts(&self, response: &Response) -> bool {
        // These two ask for the request to be sent again elsewhere, so it was not carried out.
        let is_passed_on = matches!(response.status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
        if self.ok.is_empty() {
            response.status < StatusCode::BAD_REQUEST && !is_passed_on
        } else {
            self.ok.iter().any(|rule| rule.matches(response))
        }
    }
}

impl Rule {
    pub(super) fn conditions(&self) -> usize {
        let fields = self.json.values().flat_map(|value| nested("", value)).filter(|(_, value)| !value.is_object()).count();
        usize::from(self.status.is_some()) + self.headers.len() + fields + usize::from(self.text.is_some())
    }

    fn matches(&self, response: &Response) -> bool {
        self.status.is_none_or(|status| response.status == status)
            && self.headers.iter().all(|(name, wanted)| response.header(name).any(|value| fits(wanted, &value)))
            && (self.json.is_empty() || response.json().is_some_and(|body| has_fields(&self.json, body)))
            && self.text.as_ref().is_none_or(|text| response.text().contains(text))
    }
}

pub(super) fn has_fields(wanted: &Map<String, Value>, value: &Value) -> bool {
    wanted.iter().all(|(path, wanted)| match (wanted, path.split('.').try_fold(value, child)) {
        (_, None | Some(Value::Null)) => false,
        (Value::Object(wanted), Some(found)) => has_fields(wanted, found),
        (wanted, Some(found)) => fits(&as_text(wanted), &as_text(found)),
    })
}

/// `*` stands for any text.
fn fits(wanted: &str, text: &str) -> bool {
    let mut parts = wanted.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else { return wanted == text };
    let middle = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle.and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1))).is_some()
}

fn child<'a>(value: &'a Value, step: &str) -> Option<&'a Value> {
    value.get(step).or_else(|| value.get(step.parse::<usize>().ok()?))
}

/// Compiles each regular expression once.
#[derive(Debug, Default)]
pub(super) struct Patterns(Mutex<FxHashMap<String, Option<Arc<Regex>>>>);

impl Patterns {
    /// A pattern with placeholders differs for each ticket type.
    const KEPT_MAX: usize = 64;

    fn get(&self, pattern: String) -> Option<Arc<Regex>> {
        let mut known = self.0.lock();
        if known.len() > Self::KEPT_MAX {
            known.clear();
        }
        known.entry(pattern).or_insert_with_key(|pattern| Regex::new(pattern).ok().map(Arc::new)).clone()
    }
}

/// Where fields are looked up: in a response, or in an entry of a list in it.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) response: &'a Response,
    pub(super) entry: Option<&'a Value>,
    pub(super) values: Values<'a>,
    pub(super) patterns: &'a Patterns,
}

impl<'a> Scope<'a> {
    pub(super) fn within(self, entry: &'a Value) -> Self {
        Self { entry: Some(entry), ..self }
    }

    /// What the field refers to, before its pattern is applied.
    fn source(self, field: &Field) -> Option<Cow<'a, Value>> {
        if let Some(path) = &field.json {
            let mut steps = path.split('.').filter(|step| !step.is_empty());
            let root = self.entry.or_else(|| self.response.json())?;
            return steps.try_fold(root, |value, step| child(value, &self.values.fill(step, unescaped))).map(Cow::Borrowed);
        }
        Some(match (&field.header, self.entry) {
            (Some(name), _) => Cow::Owned(self.response.header(name).reduce(|all, next| all + ", " + next)?.into()),
            (None, Some(entry)) => Cow::Borrowed(entry),
            (None, None) => Cow::Owned(self.response.text().into()),
        })
    }

    fn regex(self, pattern: &str) -> Option<Arc<Regex>> {
        self.patterns.get(self.values.fill(pattern, |text| regex::escape(text).into()))
    }

    fn matches(self, pattern: &str, source: &Value, limit: usize) -> Option<Vec<Value>> {
        let regex = self.regex(pattern)?;
        let text = as_text(source);
        Some(regex.captures_iter(&text).filter_map(|groups| Some(groups.get(1).or(groups.get(0))?.as_str().into())).take(limit).collect())
    }

    pub(super) fn value(self, field: &Field) -> Option<Value> {
        let source = self.source(field)?;
        match &field.pattern {
            Some(pattern) => self.matches(pattern, &source, 1)?.pop(),
            None => Some(source.into_owned()),
        }
    }

    /// `None` unless it is a number, or a text that is not empty.
    pub(super) fn text(self, field: &Field) -> Option<String> {
        let value = self.value(field).filter(|value| value.is_string() || value.is_number())?;
        Some(as_text(&value).into_owned()).filter(|text| !text.is_empty())
    }

    /// An order's id. A link loses its host and port, because each instance puts its own there.
    pub(super) fn id(self, field: &Field) -> Option<String> {
        let id = self.text(field)?;
        let link = Url::parse(&id).ok().filter(|link| link.port().is_some());
        Some(link.map_or(id, |link| link[Position::BeforePath..].to_owned()))
    }

    pub(super) fn integer(self, field: &Field) -> Option<i64> {
        self.text(field)?.trim().trim_end_matches(".0").parse().ok()
    }

    /// Rounded, because 37.050000000000004 is 37.05 to a buyer.
    pub(super) fn cents(self, field: &Field, is_in_cents: bool) -> Option<i64> {
        let read = |text: &str| text.trim().parse().ok().or_else(|| listing::amount(text));
        let whole = || read(whole_number(&*self.regex(field.pattern.as_ref()?)?, &as_text(&*self.source(field)?))?);
        let amount: f64 = whole().or_else(|| read(&self.text(field)?))?;
        amount.is_finite().then_some((amount * if is_in_cents { 1.0 } else { 100.0 }).round() as i64)
    }

    /// The elements of a list, the matches of a pattern, or a single value. An object, such as a row with a number, is one seat.
    pub(super) fn seats(self, field: &Field) -> Vec<Blob> {
        let found = match (&field.pattern, self.source(field).map(Cow::into_owned)) {
            (Some(pattern), Some(source)) => self.matches(pattern, &source, usize::MAX).unwrap_or_default(),
            (None, Some(Value::Array(seats))) => seats,
            (_, seat) => Vec::from_iter(seat),
        };
        found.iter().filter(|seat| !seat.is_null() && *seat != "").map(|seat| as_text(seat).into_owned().into()).collect()
    }

    /// The elements of an array, or the matches of a pattern. The fields of an object become entries with a `key` and a `value`.
    pub(super) fn entries(self, field: &Field) -> Option<Cow<'a, [Value]>> {
        match (&field.pattern, self.source(field)?) {
            (Some(pattern), source) => self.matches(pattern, &source, usize::MAX).map(Cow::from),
            (None, Cow::Borrowed(Value::Array(entries))) => Some(entries.into()),
            (None, Cow::Borrowed(Value::Object(fields))) => {
                Some(fields.iter().map(|(key, value)| serde_json::json!({ "key": key, "value": value })).collect())
            }
            // Go writes an empty slice like this.
            (None, source) => source.is_null().then(Cow::default),
        }
    }
}

/// The number that a pattern finds, with the digits that it leaves out: `([\d.]+)` finds only the 1 of 1,250.00.
fn whole_number<'text>(pattern: &Regex, text: &'text str) -> Option<&'text str> {
    const MARKS: [char; 4] = ['.', ',', '\'', '’'];
    let is_part = |letter: char| letter.is_ascii_digit() || MARKS.contains(&letter);
    let groups = pattern.captures(text)?;
    let all = groups.get(0)?;
    let found = groups.get(1).unwrap_or(all);
    // Where the pattern itself says what is next to the number, that is no part of it.
    let before = if found.start() == all.start() { &text[..found.start()] } else { "" };
    let after = if found.end() == all.end() { &text[found.end()..] } else { "" };
    let leading = before[before.trim_end_matches(is_part).len()..].trim_start_matches(MARKS);
    let trailing = after[..after.len() - after.trim_start_matches(is_part).len()].trim_end_matches(MARKS);
    Some(&text[found.start() - leading.len()..found.end() + trailing.len()])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn look_up<T>(body: &str, pattern: &str, read: impl Fn(Scope<'_>, &Field) -> T) -> T {
        let response = Response::new(StatusCode::OK, HeaderMap::new(), body.to_owned().into());
        let scope = Scope { response: &response, entry: None, values: Values::default(), patterns: &Patterns::default() };
        read(scope, &serde_json::from_value(json!({ "pattern": pattern })).unwrap())
    }

    #[test]
    fn an_amount_is_read_in_full_and_in_any_notation() {
        for (body, pattern, cents) in [
            ("Total: 1,250.00", r"Total: ([\d.]+)", Some(125_000)),
            ("Total: 1.250,00 €", r"Total: ([\d.]+)", Some(125_000)),
            ("Total: 12,50", r"Total: ([\d.]+)", Some(1_250)),
            ("Total: 12.50. Thanks!", r"Total: ([\d.]+)", Some(1_250)),
            ("Total: 1,250", r"Total: ([\d,]+)", Some(125_000)),
            ("Paid,1'250.50 CHF", r"([\d.]+) CHF", Some(125_050)),
            ("Total: $1,250.00<", r"Total: ([^<]+)", Some(125_000)),
            ("7,12,50", r"7,(\d+),", Some(1_200)),
            ("12.50,3", r"([\d.]+)", Some(1_250)),
            ("Total: about 5k<", r"Total: ([^<]+)", None),
        ] {
            assert_eq!(look_up(body, pattern, |scope, field| scope.cents(field, false)), cents, "{body}");
        }
    }

    #[test]
    fn an_id_does_not_depend_on_the_instance() {
        for (body, id) in [("http://127.0.0.1:7001/orders/3?v=1", "/orders/3?v=1"), ("/orders/3", "/orders/3"), ("order:3", "order:3")] {
            assert_eq!(look_up(body, ".+", |scope, field| scope.id(field)).as_deref(), Some(id));
        }
    }

    #[test]
    fn a_body_is_read_in_its_charset_and_a_long_id_keeps_its_digits() {
        let headers = HeaderMap::from_iter([(http::header::CONTENT_TYPE, "text/html; charset=\"ISO-8859-1\"".parse().unwrap())]);
        let text = |body: &'static [u8]| Response::new(StatusCode::OK, headers.clone(), body.into()).text().into_owned();
        assert_eq!([text(b"Vielen Dank f\xfcr"), text("Vielen Dank für".as_bytes())], ["Vielen Dank für"; 2]);
        let body = r#"{"id":123456789012345678901,"a\"123456789012345678901":0.123456789012345678901}"#;
        let response = Response::new(StatusCode::OK, HeaderMap::new(), body.into());
        assert_eq!(response.json().unwrap()["id"], "123456789012345678901");
        assert!(response.json().unwrap()["a\"123456789012345678901"].is_f64());
    }

    #[test]
    fn seats_are_a_list_a_single_value_or_the_matches_of_a_pattern() {
        let seats = |body: &'static str, field| {
            let response = Response::new(StatusCode::OK, HeaderMap::new(), body.into());
            let scope = Scope { response: &response, entry: None, values: Values::default(), patterns: &Patterns::default() };
            scope.seats(&serde_json::from_value(field).unwrap()).iter().map(Blob::to_text).join("|")
        };
        for (body, found) in
            [(r#"{"s":[7,"A1"]}"#, "7|A1"), (r#"{"s":7}"#, "7"), (r#"{"s":{"row":1}}"#, r#"{"row":1}"#), (r#"{"s":null}"#, "")]
        {
            assert_eq!(seats(body, json!({ "json": "s" })), found);
        }
        assert_eq!(seats("Seats A1, A2", json!({ "pattern": r"A\d" })), "A1|A2");
    }

    #[test]
    fn the_most_specific_rule_decides_and_anything_else_is_unknown() {
        let buy: Buy = serde_json::from_value(json!({
            "request": { "route": "POST /" },
            "sold": [{ "status": 200 }, { "status": 302, "headers": { "Location": "/event?id=*" } }],
            "sold_out": [{ "status": 200, "json": { "error": { "code": "gone" } } }, { "status": 302, "headers": { "Location": "*full*" } }],
            "refused": [{ "status": 302 }],
        }))
        .unwrap();
        for (status, location, body, meaning) in [
            (200, "", "thanks", Some(Meaning::Sold)),
            (200, "", r#"{"error":{"code":"gone"}}"#, Some(Meaning::SoldOut)),
            (302, "/event?id=1", "", Some(Meaning::Sold)),
            (302, "/event?id=1&full", "", Some(Meaning::SoldOut)),
            (302, "/login?then=/event?id=1", "", Some(Meaning::Refused)),
            (500, "/event?id=1", "", None),
        ] {
            let headers = HeaderMap::from_iter([(http::header::LOCATION, location.parse().unwrap())]);
            let response = Response::new(StatusCode::from_u16(status).unwrap(), headers, body.into());
            assert_eq!(buy.meaning_of(&response), meaning, "{status} {location} {body}");
        }
    }
}
