//! Fills in the placeholders of a request. Each value is escaped for the place where it goes.
//!
//! An order or an event has a *line* for each ticket type. A list with one element is repeated for each line if that element has a
//! placeholder of a line, and so is a field whose name has one.

use std::borrow::Cow;
use std::slice;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderName};
use http::{HeaderMap, Method};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use url::form_urlencoded::Serializer;

use super::api::{Api, Request};
use crate::dataset::CatalogueTicket;

pub(super) const OF_USER: [&str; 3] = ["user", "user_number", "password"];
pub(super) const OF_EVENT: [&str; 3] = ["event", "event_number", "event_name"];
pub(super) const OF_LINE: [&str; 6] = ["type", "quantity", "price", "price_cents", "price_text", "index"];
pub(super) const OF_ORDER: [&str; 2] = ["order", "key"];
pub(super) const OF_PAGE: [&str; 4] = ["cursor", "page", "page_index", "offset"];
/// What the placeholder of an environment variable begins with.
pub(super) const ENVIRONMENT: &str = "env.";

const RESERVED_IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A placeholder with its value.
pub(super) type Named = (Cow<'static, str>, Value);

pub(super) fn named<const N: usize>(names: [&'static str; N], values: [Value; N]) -> Vec<Named> {
    names.into_iter().map(Cow::from).zip(values).collect()
}

#[derive(Clone, Copy)]
pub(super) struct Line<'a> {
    pub(super) ticket: &'a CatalogueTicket,
    pub(super) quantity: i64,
}

/// The values of one request.
#[derive(Clone, Copy, Default)]
pub(super) struct Values<'a> {
    /// Those of an order or of a page.
    pub(super) own: &'a [Named],
    pub(super) event: &'a [Named],
    pub(super) user: &'a [Named],
    pub(super) session: &'a [Named],
    pub(super) environment: &'a [Named],
    pub(super) lines: &'a [Line<'a>],
    /// The position of the current line.
    pub(super) index: usize,
}

impl<'a> Values<'a> {
    pub(super) fn get(self, name: &str) -> Option<Cow<'a, Value>> {
        let mut all = [self.own, self.event, self.session, self.user, self.environment].into_iter().flatten();
        if let Some((_, value)) = all.find(|(known, _)| known == name) {
            return Some(Cow::Borrowed(value));
        }
        let Line { ticket, quantity } = self.lines.get(self.index)?;
        Some(Cow::Owned(match name {
            "type" => ticket.kind.as_str().into(),
            "quantity" => (*quantity).into(),
            "price" if ticket.price.0 % 100 == 0 => (ticket.price.0 / 100).into(),
            "price" => (ticket.price.0 as f64 / 100.0).into(),
            "price_cents" => ticket.price.0.into(),
            "price_text" => ticket.price.to_string().into(),
            "index" => self.index.into(),
            _ => return None,
        }))
    }

    /// A placeholder without a value stays as it is.
    pub(super) fn fill(self, mut template: &str, escape: fn(&str) -> Cow<'_, str>) -> String {
        let mut filled = String::with_capacity(template.len());
        while let Some((before, name, after)) = next_placeholder(template) {
            filled.push_str(before);
            match self.get(name) {
                Some(value) => filled.push_str(&escape(&as_text(&value))),
                None => filled.extend(["{", name, "}"]),
            }
            template = after;
        }
        filled + template
    }

    /// A text that is only a placeholder takes the type of its value, so that a quantity is a number.
    fn fill_json(self, template: &Value) -> Value {
        let repeated = |is_repeated| {
            let indexes = if is_repeated { 0..self.lines.len() } else { self.index..self.index + 1 };
            indexes.map(move |index| Self { index, ..self })
        };
        match template {
            Value::String(text) => match next_placeholder(text) {
                Some(("", name, "")) => self.get(name).map_or_else(|| template.clone(), Cow::into_owned),
                _ => self.fill(text, unescaped).into(),
            },
            Value::Array(list) => match list.as_slice() {
                [only] => repeated(is_of_one_line(only)).map(|values| values.fill_json(only)).collect(),
                list => list.iter().map(|element| self.fill_json(element)).collect(),
            },
            Value::Object(fields) => {
                let filled = fields.iter().flat_map(|(name, value)| {
                    repeated(names_line(name)).map(move |values| (values.fill(name, unescaped), values.fill_json(value)))
                });
                filled.collect()
            }
            other => other.clone(),
        }
    }
}

pub(super) fn unescaped(text: &str) -> Cow<'_, str> {
    text.into()
}

pub(super) fn for_url(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, RESERVED_IN_URL).into()
}

pub(super) fn as_text(value: &Value) -> Cow<'_, str> {
    value.as_str().map_or_else(|| value.to_string().into(), Cow::from)
}

/// The text before the first placeholder, its name, and the text after it. Other braces, as in `\d{2}`, are ordinary text.
fn next_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices('{').find_map(|(at, _)| {
        let rest = &text[at + 1..];
        let (name, after) = rest.split_at(rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !"_.".contains(letter))?);
        name.starts_with(char::is_alphabetic).then_some((&text[..at], name, after.strip_prefix('}')?))
    })
}

pub(super) fn placeholders(text: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(next_placeholder(text), |(.., after)| next_placeholder(after)).map(|(_, name, _)| name)
}

fn names_line(text: &str) -> bool {
    placeholders(text).any(|name| OF_LINE.contains(&name))
}

/// Whether it has a placeholder of a line outside the parts that are repeated.
fn is_of_one_line(template: &Value) -> bool {
    match template {
        Value::String(text) => names_line(text),
        Value::Array(list) => list.len() > 1 && list.iter().any(is_of_one_line),
        Value::Object(fields) => fields.iter().any(|(name, value)| !names_line(name) && is_of_one_line(value)),
        _ => false,
    }
}

/// Every value at any depth, with the name of its field.
pub(super) fn nested<'a>(name: &'a str, value: &'a Value) -> Vec<(&'a str, &'a Value)> {
    let elements = value.as_array().into_iter().flatten().flat_map(|element| nested(name, element));
    let fields = value.as_object().into_iter().flatten().flat_map(|(name, value)| nested(name, value));
    [(name, value)].into_iter().chain(elements).chain(fields).collect()
}

/// A request that is ready to be sent to any instance.
#[derive(Clone, Debug)]
pub(super) struct Filled {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Request {
    pub(super) fn body(&self) -> Option<&Value> {
        self.json.as_ref().or(self.form.as_ref())
    }

    /// Its placeholders, each with the key that has it.
    pub(super) fn placeholders(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let body = self.body().into_iter().flat_map(|body| nested("", body));
        let body = body.flat_map(|(name, value)| [name, value.as_str().unwrap_or_default()]);
        let texts = [("route", self.route.as_str())].into_iter().chain(self.headers.values().map(|value| ("headers", value.as_str())));
        let texts = texts.chain(body.map(|text| (self.body_key(), text)));
        texts.flat_map(|(key, text)| placeholders(text).map(move |name| (key, name)))
    }

    pub(super) fn body_key(&self) -> &'static str {
        if self.json.is_some() { "json" } else { "form" }
    }

    pub(super) fn mentions(&self, wanted: &str) -> bool {
        self.placeholders().any(|(_, name)| name == wanted)
    }

    pub(super) fn takes_several_lines(&self) -> bool {
        let has_one = names_line(&self.route) || self.headers.values().any(|value| names_line(value));
        self.mentions("type") && !has_one && !self.body().is_some_and(is_of_one_line)
    }

    pub(super) fn fill(&self, values: Values<'_>) -> Result<Filled, http::Error> {
        let (method, path) = self.route.split_once(' ').unwrap_or_default();
        let (mut headers, mut body) = (HeaderMap::new(), String::new());
        if let Some(filled) = self.body().map(|body| values.fill_json(body)) {
            let (content_type, text) = if self.json.is_some() {
                ("application/json", filled.to_string())
            } else {
                ("application/x-www-form-urlencoded", form(&filled))
            };
            headers.insert(CONTENT_TYPE, http::HeaderValue::from_static(content_type));
            body = text;
        }
        for (name, value) in &self.headers {
            headers.insert(HeaderName::try_from(name)?, values.fill(value, unescaped).try_into()?);
        }
        let path = values.fill(path, for_url);
        Ok(Filled { method: method.parse()?, path, headers, body: body.into() })
    }
}

fn form(fields: &Value) -> String {
    let mut form = Serializer::new(String::new());
    for (name, value) in fields.as_object().into_iter().flatten() {
        for value in value.as_array().map_or(slice::from_ref(value), Vec::as_slice) {
            form.append_pair(name, &as_text(value));
        }
    }
    form.finish()
}

impl Api {
    /// Whether a placeholder stands for something of an event.
    pub(super) fn is_of_event(&self, name: &str) -> bool {
        OF_EVENT.contains(&name) || self.create_event.as_ref().is_some_and(|create| create.save.contains_key(name))
    }

    pub(super) fn names_event(&self, request: &Request) -> bool {
        request.placeholders().any(|(_, name)| self.is_of_event(name))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use ticketcd_model::Cents;

    use super::*;

    fn filled(request: Value, event: &str) -> Result<Filled, http::Error> {
        let tickets = ["a&b", "c"].map(|kind| CatalogueTicket { kind: kind.to_owned(), total: 9, price: Cents(1_250) });
        let lines = [Line { ticket: &tickets[0], quantity: 2 }, Line { ticket: &tickets[1], quantity: 1 }];
        let event = named(["event"], [event.into()]);
        serde_json::from_value::<Request>(request).unwrap().fill(Values { event: &event, lines: &lines, ..Values::default() })
    }

    #[test]
    fn values_stay_text_wherever_they_go() {
        let name = "a/b?c=\"{type}\" é";
        let request = filled(json!({ "route": "POST /e/{event}", "json": { "name": "the {event}" } }), name).unwrap();
        assert_eq!(request.path, "/e/a%2Fb%3Fc%3D%22%7Btype%7D%22%20%C3%A9");
        assert_eq!(serde_json::from_slice::<Value>(&request.body).unwrap(), json!({ "name": format!("the {name}") }));
        assert!(filled(json!({ "route": "GET /", "headers": { "Event": "{event}" } }), "a\r\nAdmin: yes").is_err());
    }

    #[test]
    fn lists_and_fields_are_repeated_for_each_ticket_type() {
        let body = json!({ "carts": [{ "lines": [{ "n": "{quantity}" }] }], "prices": { "{type}": "{price}" } });
        let request = filled(json!({ "route": "POST /", "json": body }), "").unwrap();
        assert_eq!(request.body, r#"{"carts":[{"lines":[{"n":2},{"n":1}]}],"prices":{"a&b":12.5,"c":12.5}}"#);
        let request = filled(json!({ "route": "POST /", "form": { "n{index}": "{quantity}", "type": ["{type}"] } }), "").unwrap();
        assert_eq!(request.body, "n0=2&n1=1&type=a%26b&type=c");
    }
}
