//! Reads histories of registers as lines of JSON, see `docs/reference/import.md`.

use std::io::BufRead;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Number, Value as Json};

use super::builder::{Builder, End};
use super::{Function, ImportError, Line, NEMESIS, read_lines};
use crate::linearizability::register::{NOTHING, Registers, Value};

/// A line of a history.
const EXAMPLE: &str = r#"{"process":0,"type":"invoke","f":"write","value":3}"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields<'text> {
    #[serde(borrow)]
    process: &'text RawValue,
    #[serde(rename = "type")]
    stage: Stage,
    f: Function,
    #[serde(default, borrow)]
    key: Option<&'text RawValue>,
    /// `null` is a value; a value that is left out is none.
    #[serde(default, borrow, deserialize_with = "present")]
    value: Option<&'text RawValue>,
    #[serde(default, borrow)]
    time: Option<&'text RawValue>,
    /// The index of the line in the history, as Jepsen counts it.
    #[serde(default, borrow)]
    index: Option<&'text RawValue>,
    error: Option<IgnoredAny>,
}

/// Whose line it is. Lines of the nemesis have functions and fields of their own.
#[derive(Deserialize)]
struct Author<'text> {
    #[serde(borrow)]
    process: &'text RawValue,
}

/// In EDN its name is a keyword, whose colon some converters keep.
fn is_nemesis(process: &RawValue) -> bool {
    process.get().trim_matches('"').trim_start_matches(':') == NEMESIS
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// Reads a file.
///
/// # Errors
/// The first line that is no JSON object, has a field that is unknown or of the wrong type, goes back in time, ends what was not
/// called, or calls before an earlier call of its process ended; and a file without any operation.
pub fn read(input: impl BufRead) -> Result<Registers, ImportError> {
    let mut time = Number::from(0);
    let mut index = Number::from(0);
    read_lines(input, EXAMPLE, |builder, number, bytes| {
        let text = str::from_utf8(bytes).map_err(|error| {
            let valid = String::from_utf8_lossy(&bytes[..error.valid_up_to()]);
            Line { number, text: &valid }.error(valid.len(), "expected UTF-8, found another byte")
        })?;
        let (line, trimmed) = (Line { number, text }, text.trim());
        if trimmed.is_empty() {
            return Ok(());
        }
        let start = text.len() - text.trim_start().len();
        // Without this check a list would be read as the fields in their order.
        if trimmed.strip_prefix('[').is_some_and(|inside| matches!(inside.trim_start().chars().next(), None | Some('{'))) {
            let problem = "this is one JSON array; write one object per line, for example with jq -c '.[]'";
            return Err(line.error(start, problem));
        }
        if !trimmed.starts_with('{') {
            return Err(line.error(start, format!("expected an object on each line, such as {EXAMPLE}")));
        }
        let fields = match serde_json::from_str::<Fields<'_>>(text) {
            Ok(fields) if is_nemesis(fields.process) => return Ok(()),
            Ok(fields) => fields,
            Err(_) if serde_json::from_str::<Author<'_>>(text).is_ok_and(|author| is_nemesis(author.process)) => return Ok(()),
            Err(error) => return Err(line.json_error(&error)),
        };
        for (field, found, earlier) in [("time", fields.time, &mut time), ("index", fields.index, &mut index)] {
            let Some(found) = found else { continue };
            let found = line.position(found)?;
            if is_lower(&found, earlier) {
                return Err(builder.error(format!(
                    "{field} {found} is lower than {earlier}, the {field} of an earlier line; lines must be sorted by {field}"
                )));
            }
            *earlier = found;
        }
        line.add_fields(builder, &fields)
    })
}

impl Line<'_> {
    /// An error of the parser. Its column is that of the last byte that it read, from 1.
    fn json_error(self, error: &serde_json::Error) -> ImportError {
        let (text, position) = (error.to_string(), format!(" at line {} column {}", error.line(), error.column()));
        let problem = match error.is_eof() {
            true => "the line ends within the object; write each object on one line, for example with jq -c .",
            // The parser sees one line only, so its line number would mislead.
            false => text.strip_suffix(&position).unwrap_or(&text),
        };
        self.error(error.column().saturating_sub(1), problem)
    }

    /// Adds this line to the history.
    fn add_fields(self, builder: &mut Builder, fields: &Fields<'_>) -> Result<(), ImportError> {
        let Fields { process, stage, f: function, key, value, error, .. } = fields;
        let process = self.name(process)?.ok_or_else(|| self.wrong_value(process, "a number or a string"))?;
        let key = key.map_or(Ok(None), |key| self.name(key))?;
        let no_value = |builder: &Builder, expected| Err(builder.error(format!("expected {expected}, found no value")));
        let end = match stage {
            Stage::Invoke => {
                let arguments = match (function, value) {
                    (Function::Read, _) => [NOTHING; 2],
                    (Function::Write, None) => return no_value(builder, "the value to write, which may be null"),
                    (Function::Write, Some(written)) => [self.scalar(builder, written)?, NOTHING],
                    (Function::CompareAndSet, None) => return no_value(builder, "a pair of values, [from, to]"),
                    (Function::CompareAndSet, Some(pair)) => self.pair(builder, pair)?,
                };
                return builder.call(&process, key.as_deref().unwrap_or_default(), *function, arguments);
            }
            Stage::Ok => match (function, value) {
                (Function::Read, None) => return no_value(builder, "the value that was read, null if there was none"),
                (Function::Read, Some(read)) => End::Ok(self.scalar(builder, read)?, None),
                (Function::Write | Function::CompareAndSet, _) => End::Ok(NOTHING, None),
            },
            Stage::Fail if *function == Function::CompareAndSet && error.is_none() => End::Mismatch,
            Stage::Fail => End::NotExecuted,
            Stage::Info => End::Unknown,
        };
        builder.end(&process, *function, key.as_deref(), end, None)
    }

    /// A time or an index. Spreadsheets and other languages write 1000 as `1000.0` or `"1000"`.
    fn position(self, value: &RawValue) -> Result<Number, ImportError> {
        let number = value.get().trim_matches('"').parse().ok().filter(|number| !is_lower(number, &Number::from(0)));
        number.ok_or_else(|| self.wrong_value(value, "a number that is not negative"))
    }

    /// The name of a scalar; `None` for null.
    fn name(self, value: &RawValue) -> Result<Option<String>, ImportError> {
        let name = serde_json::from_str(value.get()).ok().and_then(scalar_name);
        name.ok_or_else(|| self.wrong_value(value, "a number, a string, true, false or null"))
    }

    fn scalar(self, builder: &mut Builder, value: &RawValue) -> Result<Value, ImportError> {
        Ok(builder.number(self.name(value)?))
    }

    fn pair(self, builder: &mut Builder, value: &RawValue) -> Result<[Value; 2], ImportError> {
        let pair = serde_json::from_str::<[Json; 2]>(value.get()).ok().map(|pair| pair.map(scalar_name));
        let Some([Some(from), Some(to)]) = pair else { return Err(self.wrong_value(value, "a pair of values, [from, to]")) };
        Ok([from, to].map(|name| builder.number(name)))
    }

    fn wrong_value(self, value: &RawValue, expected: &str) -> ImportError {
        // The value is a part of the line, so the distance of their first bytes is its position.
        let byte = (value.get().as_ptr() as usize).saturating_sub(self.text.as_ptr() as usize);
        self.error(byte, format!("expected {expected}, found {}", value.get()))
    }
}

/// Integers are compared exactly: nanoseconds since 1970 do not fit into a float.
fn is_lower(left: &Number, right: &Number) -> bool {
    left.as_u64().zip(right.as_u64()).map_or_else(|| left.as_f64() < right.as_f64(), |(left, right)| left < right)
}

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

/// A scalar by its name: the text of a string, everything else as JSON writes it, `None` for null. `"1"` and `1` are the same.
fn scalar_name(value: Json) -> Option<Option<String>> {
    match value {
        Json::Null => Some(None),
        Json::String(text) => Some(Some(text)),
        Json::Number(_) | Json::Bool(_) => Some(Some(value.to_string())),
        Json::Array(_) | Json::Object(_) => None,
    }
}
