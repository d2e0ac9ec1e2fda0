//! What a response means, and the values in it.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use itertools::Itertools as _;
use parking_lot::Mutex;
use regex::Regex;
use rustc_hash::FxHashMap;
use serde_json::{Map, Value};

use super::api::{Buy, Field, Rule, Step};
use super::template::{Values, as_text, nested, unescaped};

#[derive(Debug, Default)]
pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// Most responses are judged by their status, and are never parsed.
    json: OnceLock<Option<Value>>,
}

impl Response {
    pub(super) fn new(status: StatusCode, headers: HeaderMap, body: Bytes) -> Self {
        Self { status, headers, body, json: OnceLock::new() }
    }

    pub(super) fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    pub(super) fn json(&self) -> Option<&Value> {
        self.json.get_or_init(|| serde_json::from_str(self.text().trim_start_matches('\u{feff}')).ok()).as_ref()
    }

    pub(super) fn header(&self, name: &str) -> impl Iterator<Item = Cow<'_, str>> + use<'_> {
        self.headers.get_all(name).into_iter().map(|value| String::from_utf8_lossy(value.as_bytes()))
    }
}

/// Of two rules with equally many conditions, the later meaning wins: a refusal often looks like a confirmation with a remark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meaning {
    Sold,
    Refused,
    SoldOut,
}

impl Buy {
    pub(super) fn rules(&self) -> [(&'static str, Meaning, &[Rule]); 3] {
        [("sold", Meaning::Sold, &self.sold), ("sold_out", Meaning::SoldOut, &self.sold_out), ("refused", Meaning::Refused, &self.refused)]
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
        if self.ok.is_empty() { response.status < StatusCode::BAD_REQUEST } else { self.ok.iter().any(|rule| rule.matches(response)) }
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

    fn matches(self, pattern: &str, source: &Value, limit: usize) -> Option<Vec<Value>> {
        let regex = self.patterns.get(self.values.fill(pattern, |text| regex::escape(text).into()))?;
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

    pub(super) fn integer(self, field: &Field) -> Option<i64> {
        self.text(field)?.trim().trim_end_matches(".0").parse().ok()
    }

    /// Rounded, because 37.050000000000004 is 37.05 to a buyer.
    pub(super) fn cents(self, field: &Field, is_in_cents: bool) -> Option<i64> {
        let text = self.text(field)?;
        let without_separators = text.split_once('.').map(|(whole, fraction)| format!("{}.{fraction}", whole.replace(',', "")));
        let amount: f64 = without_separators.unwrap_or(text).trim().parse().ok()?;
        amount.is_finite().then_some((amount * if is_in_cents { 1.0 } else { 100.0 }).round() as i64)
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
