//! Reads the histories of Jepsen's etcd test in the three formats in which Jepsen writes them.
//!
//! - Lines of its log, `jepsen.log`: `INFO  jepsen.util - 4 :invoke :cas [2 4]`, as in Jepsen's tutorial,
//!   `INFO [2017-05-04 10:00:00,100] jepsen worker 4 - jepsen.util 4 :invoke :cas [2 4]`, and as newer releases write them,
//!   `2026-07-28 07:53:02,859{GMT} INFO [jepsen worker 2] jepsen.print: 4 :invoke :cas [2 4]`.
//! - `history.txt`: the same operations with nothing before them.
//! - `history.edn`: one map per line, `{:type :invoke, :f :cas, :value [2 4], :process 4}`.
//!
//! The first line that is not empty decides between maps and lines of a log. An entry has a process, a type, a function, a value,
//! and optionally a reason. `:fail` of a compare-and-set with its values, and with no reason or `:did-not-succeed`, means that the
//! register had another value; any other `:fail` means that nothing happened, and constrains nothing; `:info` means that the outcome is
//! unknown. Lines of other loggers and operations of the nemesis are skipped.
//!
//! A value may be wrapped as `[version value]`, as the register test of `jepsen-io/etcd` does, and either form as `[key value]`. Only an
//! `:ok` has a version: it is `nil` in a call.

use std::io::BufRead;

use itertools::Itertools;

use super::builder::{Builder, End};
use super::edn::{Edn, EdnError, Form, read_form};
use super::{Function, ImportError, Line, NEMESIS, read_lines};
use crate::linearizability::register::{NOTHING, Registers, Value, Version};

/// What operations look like, for files without any.
const EXAMPLES: &str = "one such as `INFO  jepsen.util - 4 :invoke :write 3` in a log, `4 :invoke :write 3` in history.txt, or \
                        `{:process 4, :type :invoke, :f :write, :value 3}` in history.edn";

/// Keys of a map that are no reason for a failure.
const PLAIN_KEYS: [&str; 7] = ["process", "type", "f", "value", "time", "index", "link"];

/// The loggers that write operations, in older and in newer releases of Jepsen.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];

/// The error with which Jepsen's etcd test reports that etcd evaluated a compare, and found it false.
const MISMATCH: &str = "did-not-succeed";

/// A part of a line with the position of its first byte.
#[derive(Clone, Copy)]
struct Part<'text> {
    text: &'text str,
    at: usize,
}

/// An entry of a history: a call, or the end of one.
struct Entry<'text> {
    process: String,
    stage: Part<'text>,
    function: Part<'text>,
    value: Option<Form>,
    /// The position of the value, or of where it belongs.
    value_at: usize,
    /// Whether a reason is given for the end of the call, other than [`MISMATCH`].
    has_reason: bool,
}

/// Reads a file.
///
/// # Errors
/// The first entry that cannot be read, ends what was not called, or calls before an earlier call of its process ended; and a file
/// without any operation.
pub fn read(input: impl BufRead) -> Result<Registers, ImportError> {
    let mut has_maps = None;
    let mut may_have_keys = true;
    read_lines(input, EXAMPLES, |builder, number, bytes| {
        let text = String::from_utf8_lossy(bytes);
        let line = Line { number, text: text.trim_end() };
        let start = line.text.len() - line.text.trim_start().len();
        if start == line.text.len() {
            return Ok(());
        }
        if has_maps.is_none() {
            has_maps = Some(line.begins_maps(start)?);
        }
        let entry = if has_maps == Some(true) { entry_of_map(line, start)? } else { entry_of_log(line, start) };
        let Some(entry) = entry else { return Ok(()) };
        // `[1 3]` may be a key or a version with its value. Only a call tells them apart, because its version is nil and a key never is.
        may_have_keys &= !entry.is_call_with_bare_version();
        line.add_entry(builder, &entry, may_have_keys)
    })
}

/// The entry of a line of a log: what one of the [`LOGGERS`] wrote, or the whole line if it begins with a process. `None` for
/// other lines: the same logger writes other messages too.
fn entry_of_log(line: Line<'_>, start: usize) -> Option<Entry<'_>> {
    let at = match LOGGERS.iter().filter_map(|logger| line.text.split_once(logger)).min_by_key(|(before, _)| before.len()) {
        // `jepsen.util - 4 :invoke`, `jepsen.util 4 :invoke`, and in newer releases `jepsen.util: 4 :invoke`.
        Some((_, rest)) => line.text.len() - rest.trim_start().trim_start_matches(['-', ':']).len(),
        None => start,
    };
    let process = line.word(at)?;
    let stage = line.word(process.end())?;
    let function = line.word(stage.end())?;
    process.text.parse::<u64>().ok()?;
    let stage = Part { text: stage.text.strip_prefix(':')?, at: stage.at };
    let name = function.text.trim_start_matches(':');
    // A reason may be any text: what cannot be read as a value is one.
    let (value, end) = match read_form(line.text, function.end()) {
        Ok((form, end)) if !matches!(form.kind, Edn::Keyword(_)) => (Some(form), end),
        Ok(_) | Err(_) => (None, function.end()),
    };
    let reason = line.text[end..].trim();
    let has_reason = !matches!(reason, "" | "nil") && reason.strip_prefix(':') != Some(MISMATCH);
    let value_at = value.as_ref().map_or(end, |value| value.at);
    let function = Part { text: name, at: function.at };
    Some(Entry { process: process.text.to_owned(), stage, function, value, value_at, has_reason })
}

/// The entry of a map; `None` for an entry of the nemesis. The text of its parts is that of the line, without the colons.
fn entry_of_map(line: Line<'_>, start: usize) -> Result<Option<Entry<'_>>, ImportError> {
    let (map, _) = read_form(line.text, start)
        .map_err(|EdnError { at, problem }| line.error(at, format!("{problem}. Every line must be one whole map")))?;
    let Edn::Map(entries) = &map.kind else { return Err(line.error(map.at, "expected a map; every line must be one whole map")) };
    let process = match map.get("process").map(|form| &form.kind) {
        Some(Edn::Keyword(_)) => return Ok(None),
        Some(Edn::Text(process)) if process == NEMESIS => return Ok(None),
        Some(Edn::Atom(process) | Edn::Text(process)) => process.clone(),
        _ => return Err(line.error(map.at, "expected a map with a :process that is a number")),
    };
    let keyword = |key: &str| match map.get(key) {
        Some(Form { kind: Edn::Keyword(name), at }) => Ok(Part { text: &line.text[at + 1..at + 1 + name.len()], at: *at }),
        _ => Err(line.error(map.at, format!("expected a map with a :{key} that is a keyword"))),
    };
    // Whatever else a failed operation has is taken for its reason: fewer constraints never cause a false violation.
    let is_reason = |(key, value): &(Form, Form)| {
        let is_plain = matches!(&key.kind, Edn::Keyword(name) if PLAIN_KEYS.contains(&name.as_str()));
        !is_plain && !matches!(value.kind, Edn::Nil)
    };
    let is_mismatch = matches!(map.get("error"), Some(Form { kind: Edn::Keyword(error), .. }) if error == MISMATCH);
    let has_reason = !is_mismatch && entries.iter().any(is_reason);
    let value = map.get("value").cloned();
    let value_at = value.as_ref().map_or(map.at, |value| value.at);
    Ok(Some(Entry { process, stage: keyword("type")?, function: keyword("f")?, value, value_at, has_reason }))
}

impl<'text> Line<'text> {
    /// Whether a file of which this is the first line has maps, and not lines of a log.
    fn begins_maps(self, start: usize) -> Result<bool, ImportError> {
        let text = &self.text[start..];
        if text.starts_with(['[', '(']) {
            return Err(self.error(start, "this is one EDN sequence; write one map per line, as in Jepsen's history.edn"));
        }
        if text.starts_with("{\"") {
            let problem = "expected a map whose keys are keywords, such as {:process 4}. Lines of JSON are read by --format jsonl";
            return Err(self.error(start, problem));
        }
        Ok(text.starts_with('{') || text.starts_with("#jepsen"))
    }

    /// The first word from a byte on.
    fn word(self, from: usize) -> Option<Part<'text>> {
        let text = self.text[from..].trim_start();
        let word = &text[..text.find(char::is_whitespace).unwrap_or(text.len())];
        (!word.is_empty()).then_some(Part { text: word, at: self.text.len() - text.len() })
    }

    fn version(self, form: &Form) -> Result<Version, ImportError> {
        let version = if let Edn::Atom(number) = &form.kind { number.parse().ok() } else { None };
        version
            .ok_or_else(|| self.error(form.at, format!("expected a version, which is a whole number or nil, found {}", shown(Some(form)))))
    }

    /// Adds an entry of this line to the history.
    fn add_entry(self, builder: &mut Builder, entry: &Entry<'_>, may_have_keys: bool) -> Result<(), ImportError> {
        let Entry { process, stage, function, value, value_at, has_reason } = entry;
        let unknown_function =
            || self.error(function.at, format!("expected one of the functions :read, :write and :cas, found :{}", function.text));
        let function = Function::from_name(function.text).ok_or_else(unknown_function)?;
        let (key, value) = if may_have_keys { split_key(function, value.as_ref()) } else { (None, value.as_ref()) };
        let (version, value) = split_first(function, value).map_or((None, value), |(version, inner)| (Some(version), Some(inner)));
        let is_versioned = version.is_some();
        let version = version.filter(|version| !matches!(version.kind, Edn::Nil));
        let wrong_value = |expected: &str| {
            let at = value.map_or(*value_at, |value| value.at);
            self.error(at, format!("expected {expected}, found {}", shown(value)))
        };
        // The values of a write or a compare-and-set, as its call has them and its end may repeat them.
        let arguments = |builder: &mut Builder| match function {
            Function::Read => Ok([NOTHING; 2]),
            Function::Write => scalar(builder, value).map(|new| [new, NOTHING]).ok_or("a number, a string, true, false or nil to write"),
            Function::CompareAndSet => pair(builder, value).ok_or("a pair of values, [from to]"),
        };
        match stage.text {
            "invoke" => {
                if let Some(version) = version {
                    return Err(self.error(version.at, format!("expected nil as the version in a call, found {}", shown(Some(version)))));
                }
                let arguments = arguments(builder).map_err(wrong_value)?;
                builder.call(process, key.as_deref().unwrap_or_default(), function, arguments)
            }
            "ok" => {
                let read = if function == Function::Read { scalar(builder, value) } else { Some(NOTHING) };
                let read = read.ok_or_else(|| wrong_value("the value that was read"))?;
                let repeated = arguments(builder).ok();
                // The test reads a key that does not exist as `[nil nil]`. etcd gives such a key version 0.
                let is_absent = function == Function::Read && read == NOTHING && is_versioned;
                let version = version.map(|version| self.version(version)).transpose()?.or(is_absent.then_some(0));
                builder.end(process, function, key.as_deref(), End::Ok(read, version), repeated)
            }
            "fail" => {
                let values = if function == Function::CompareAndSet && !has_reason { pair(builder, value) } else { None };
                let end = if values.is_some() { End::Mismatch } else { End::NotExecuted };
                builder.end(process, function, None, end, values)
            }
            "info" => builder.end(process, function, None, End::Unknown, None),
            other => Err(self.error(stage.at, format!("expected one of the types :invoke, :ok, :fail and :info, found :{other}"))),
        }
    }
}

impl Entry<'_> {
    /// Whether it is a call with the value `[nil value]`, as in the history that Jepsen writes for each single key.
    fn is_call_with_bare_version(&self) -> bool {
        let parts = Function::from_name(self.function.text).and_then(|function| split_first(function, self.value.as_ref()));
        self.stage.text == "invoke" && parts.is_some_and(|(first, _)| matches!(first.kind, Edn::Nil))
    }
}

impl Part<'_> {
    fn end(self) -> usize {
        self.at + self.text.len()
    }
}

/// The key and the value of an operation on one of many registers, as `jepsen.independent` writes them: `[key value]`.
fn split_key(function: Function, value: Option<&Form>) -> (Option<String>, Option<&Form>) {
    match split_first(function, value) {
        Some((Form { kind: Edn::Atom(key) | Edn::Text(key), .. }, inner)) => (Some(key.clone()), Some(inner)),
        _ => (None, value),
    }
}

/// The parts of `[key value]` or `[version value]`. The `[from to]` of a compare-and-set is neither.
fn split_first(function: Function, value: Option<&Form>) -> Option<(&Form, &Form)> {
    let Edn::Sequence(forms) = &value?.kind else { return None };
    let [first, inner] = forms.as_slice() else { return None };
    (function != Function::CompareAndSet || matches!(inner.kind, Edn::Sequence(_))).then_some((first, inner))
}

/// A number, a string, `true`, `false` or `nil`.
fn scalar(builder: &mut Builder, form: Option<&Form>) -> Option<Value> {
    match &form?.kind {
        Edn::Nil => Some(NOTHING),
        Edn::Atom(text) | Edn::Text(text) => Some(builder.values.number(text)),
        Edn::Keyword(_) | Edn::Symbol(_) | Edn::Sequence(_) | Edn::Map(_) => None,
    }
}

/// `[from to]`
fn pair(builder: &mut Builder, form: Option<&Form>) -> Option<[Value; 2]> {
    let Edn::Sequence(forms) = &form?.kind else { return None };
    let [from, to] = forms.as_slice() else { return None };
    Some([scalar(builder, Some(from))?, scalar(builder, Some(to))?])
}

/// A form as a message shows it.
fn shown(form: Option<&Form>) -> String {
    match form.map(|form| &form.kind) {
        None => "nothing".to_owned(),
        Some(Edn::Nil) => "nil".to_owned(),
        Some(Edn::Atom(text) | Edn::Symbol(text)) => text.clone(),
        Some(Edn::Keyword(text)) => format!(":{text}"),
        Some(Edn::Text(text)) => format!("{text:?}"),
        Some(Edn::Sequence(forms)) => format!("[{}]", forms.iter().map(|form| shown(Some(form))).join(" ")),
        Some(Edn::Map(_)) => "a map".to_owned(),
    }
}
