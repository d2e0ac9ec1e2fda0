//! The forms in Jepsen's histories and logs, as `clojure_reader` reads them, reduced to what an operation needs.
//!
//! Tags (`#jepsen.history.Op{…}`, `#inst "…"`) are dropped in favour of the form after them. Sets, lists and vectors are all sequences.

use clojure_reader::edn;
use clojure_reader::error::{Code, Error};
use clojure_reader::parse::{Node, NodeKind, SourceReader, parse};
use itertools::Itertools as _;
use ticketcd_history::quantity::count;

/// The deepest nesting of forms; no operation is nested deeper.
const DEPTH_MAX: u32 = 64;
/// The most brackets and tags in one text. The library has no limit of its own, and frees nested forms recursively, so without this one
/// a line could overflow the stack before its depth is known. An exception with its stack trace has a few hundred.
const OPENINGS_MAX: usize = 2_000;

#[derive(Clone, Debug)]
pub(super) struct Form {
    pub(super) kind: Edn,
    /// The first byte of the form in the text.
    pub(super) at: usize,
}

#[derive(Clone, Debug)]
pub(super) enum Edn {
    Nil,
    /// A number, `true` or `false`; integers in their shortest form.
    Atom(String),
    /// Without its colon.
    Keyword(String),
    Symbol(String),
    Text(String),
    Sequence(Vec<Form>),
    /// Keys with their values, in the order of the text.
    Map(Vec<(Form, Form)>),
}

impl Form {
    /// The value of a keyword in a map; `None` if the map has no such key, or this is no map.
    pub(super) fn get(&self, keyword: &str) -> Option<&Form> {
        let Edn::Map(entries) = &self.kind else { return None };
        entries.iter().find(|(key, _)| matches!(&key.kind, Edn::Keyword(name) if name == keyword)).map(|(_, value)| value)
    }
}

/// Text that is not a form.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct EdnError {
    /// The byte of the text where something else was expected.
    pub(super) at: usize,
    /// What was expected, and what was found.
    pub(super) problem: String,
}

/// Reads the first form of a text from a byte on. Returns it with the first byte after it.
///
/// # Errors
/// The position and kind of the first problem.
pub(super) fn read_form(text: &str, at: usize) -> Result<(Form, usize), EdnError> {
    let rest = &text[at..];
    if let Some((excess, _)) = rest.match_indices(['[', '(', '{', '#']).nth(OPENINGS_MAX) {
        return Err(EdnError { at: at + excess, problem: format!("expected at most {} brackets and tags", count(OPENINGS_MAX as u64)) });
    }
    let source = Source { text: rest, at };
    // Clojure writes these escapes, for example for a binary message in an exception, but the library rejects them. Their stand-ins have
    // the same length, and the strings are taken from the original text.
    let readable = [r"\b", r"\f", r"\u"].iter().fold(rest.to_owned(), |text, escape| text.replace(escape, r"\t"));
    let node = parse(&mut SourceReader::new(&readable)).map_err(|error| source.error(&error))?;
    // The library reads a text without any form as `nil`.
    if node.kind == NodeKind::Nil && source.text_of(&node) != "nil" {
        return Err(EdnError { at: text.len(), problem: "expected a form, found the end of the line".to_owned() });
    }
    Ok((source.form(&node, 0)?, at + node.span.1.ptr))
}

/// The part of a line that the library reads, and the byte at which that part begins.
#[derive(Clone, Copy)]
struct Source<'text> {
    text: &'text str,
    at: usize,
}

impl<'text> Source<'text> {
    fn text_of(self, node: &Node<'_>) -> &'text str {
        &self.text[node.span.0.ptr..node.span.1.ptr]
    }

    fn form(self, node: &Node<'_>, depth: u32) -> Result<Form, EdnError> {
        let at = self.at + node.span.0.ptr;
        if depth > DEPTH_MAX {
            return Err(EdnError { at, problem: format!("expected at most {DEPTH_MAX} nested forms") });
        }
        let inner = |node: &Node<'_>| self.form(node, depth + 1);
        let written = self.text_of(node);
        let kind = match &node.kind {
            NodeKind::Tagged(_, _, tagged) => return inner(tagged),
            NodeKind::Vector(nodes, _) | NodeKind::List(nodes, _) | NodeKind::Set(nodes, _) => {
                Edn::Sequence(nodes.iter().map(inner).try_collect()?)
            }
            NodeKind::Map(entries, _) => Edn::Map(entries.iter().map(|(key, value)| Ok((inner(key)?, inner(value)?))).try_collect()?),
            NodeKind::Nil => Edn::Nil,
            NodeKind::Key(name) => Edn::Keyword((*name).to_owned()),
            NodeKind::Int(number) => Edn::Atom(number.to_string()),
            NodeKind::BigInt(number) => Edn::Atom(number.to_string()),
            NodeKind::Bool(_) | NodeKind::Double(_) => Edn::Atom(written.to_owned()),
            // A node has the text with its escapes. Reading it as a value resolves them, if the library knows them all.
            NodeKind::Str(_) => match edn::read_string(written) {
                Ok(edn::Edn::Str(ref text)) => Edn::Text(text.to_string()),
                _ => Edn::Text(written.to_owned()),
            },
            _ => Edn::Symbol(written.to_owned()),
        };
        Ok(Form { kind, at })
    }

    fn error(self, error: &Error) -> EdnError {
        let at = error.ptr.unwrap_or_default();
        let problem = match error.code {
            Code::UnexpectedEOF if at < self.text.len() => "expected a value for the last key of this map".to_owned(),
            Code::UnexpectedEOF => "expected the rest of a form, found the end of the line".to_owned(),
            Code::UnmatchedDelimiter(bracket) => format!("expected a form, found {bracket:?}"),
            Code::InvalidKeyword => "expected a name after ':'".to_owned(),
            Code::InvalidEscape => "expected a valid escape after the backslash".to_owned(),
            Code::InvalidNumber | Code::InvalidRadix(_) => "expected a valid number".to_owned(),
            _ => "expected a valid form".to_owned(),
        };
        EdnError { at: self.at + at, problem }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A form in words, without positions.
    fn shown(form: &Form) -> String {
        let all = |forms: &[Form]| forms.iter().map(shown).collect::<Vec<_>>().join(" ");
        match &form.kind {
            Edn::Nil => "nil".to_owned(),
            Edn::Atom(text) => text.clone(),
            Edn::Keyword(name) => format!("keyword {name}"),
            Edn::Symbol(name) => format!("symbol {name}"),
            Edn::Text(text) => format!("{text:?}"),
            Edn::Sequence(forms) => format!("[{}]", all(forms)),
            Edn::Map(_) => "map".to_owned(),
        }
    }

    fn read(text: &str) -> String {
        shown(&read_form(text, 0).unwrap().0)
    }

    #[test]
    fn every_kind_of_form_is_read_with_its_position() {
        let text = r#" #jepsen.history.Op{:index 0, :f :cas, :value [4 -5], :error ["not \"there\"" nil], :ok? true}  rest"#;
        let (map, end) = read_form(text, 0).unwrap();
        let value = |key| map.get(key).map(shown);
        assert_eq!(value("index").as_deref(), Some("0"));
        assert_eq!(value("f").as_deref(), Some("keyword cas"));
        assert_eq!(value("value").as_deref(), Some("[4 -5]"));
        assert_eq!(value("error").as_deref(), Some(r#"["not \"there\"" nil]"#));
        assert_eq!((value("ok?").as_deref(), value("nothing")), (Some("true"), None));
        assert_eq!((map.at, map.get("value").unwrap().at, &text[end..]), (19, text.find("[4").unwrap(), "  rest"));
        assert_eq!(read("#{1 (2.5)}"), "[1 [2.5]]");
        assert_eq!(read("+7"), "7");
        assert_eq!(read("nan"), "symbol nan");
        assert_eq!(read("[7N 18446744073709551616]"), "[7 18446744073709551616]");
    }

    #[test]
    fn an_exception_is_read_as_clojure_prints_it() {
        let text = r#"{:exception #error {:via [{:type java.net.SocketException, :at [java.net.Socket <init> "Socket.java" 218]}],
            :data #:db{:body #object[java.io.InputStream 0x6d2a209c "\b\f\u00e9"], :at #inst "2020-01-01T00:00:00Z", :share 1/3},
            :trace [[jepsen.core$invoke_op_BANG_$fn__5784 invoke nil -1]]}, :process 3}"#;
        assert_eq!(read_form(text, 0).unwrap().0.get("process").map(shown).as_deref(), Some("3"));
    }

    #[test]
    fn what_is_no_form_is_an_error_with_its_position() {
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        let cases = [
            ("", 0, "expected a form, found the end of the line"),
            ("  ,", 3, "expected a form, found the end of the line"),
            ("[1", 2, "expected the rest of a form, found the end of the line"),
            ("{:a}", 3, "expected a value for the last key of this map"),
            ("\"a", 2, "expected the rest of a form, found the end of the line"),
            ("[1 }", 3, "expected a form, found '}'"),
            ("[:", 1, "expected a name after ':'"),
            ("#", 1, "expected the rest of a form, found the end of the line"),
            (&nested(OPENINGS_MAX), 65, "expected at most 64 nested forms"),
            (&nested(1_000_000), OPENINGS_MAX, "expected at most 2,000 brackets and tags"),
            (&("#a ".repeat(1_000_000) + "1"), 3 * OPENINGS_MAX, "expected at most 2,000 brackets and tags"),
        ];
        for (text, at, problem) in cases {
            assert_eq!(read_form(text, 0).unwrap_err(), EdnError { at, problem: problem.to_owned() }, "{text}");
        }
    }
}
