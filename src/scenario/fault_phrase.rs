//! One fault as `--fault` takes it: `KIND TARGET [at TIME or SHARE] [for TIME]`.

use std::ops::Range;

use itertools::Itertools as _;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::nearest;
use ticketcd_base::settings::problem::Problem;
use ticketcd_base::settings::units::{Share, Span, Target};
use ticketcd_testbed::fault::Inject;
use toml::{Table, Value};

use super::ScenarioError;

const FLAG: &str = "--fault";
const EXAMPLE: &str = "for example, --fault 'kill leader at 25%' or --fault 'pause leader at 2s for 3s'";

/// A fault that needs no settings but its target and its length, with the keys that a scenario has for those two.
#[derive(Debug, PartialEq)]
pub(super) struct Kind {
    name: &'static str,
    target_key: &'static str,
    /// The key, and its value if the phrase has no `for`.
    length: Option<(&'static str, Span)>,
}

const DOWN: Option<(&str, Span)> = Some(("restart_after", Span::seconds(1)));
/// With etcd's default timeouts, this is long enough for an election.
const SILENT: Option<(&str, Span)> = Some(("for", Span::seconds(3)));

pub(super) const KILL: Kind = Kind { name: "kill", target_key: "target", length: DOWN };
pub(super) const PAUSE: Kind = Kind { name: "pause", target_key: "target", length: SILENT };
pub(super) const PARTITION: Kind = Kind { name: "partition", target_key: "isolate", length: SILENT };
const KINDS: &[Kind] = &[
    KILL,
    PAUSE,
    PARTITION,
    Kind { name: "power_loss", target_key: "target", length: DOWN },
    Kind { name: "terminate", target_key: "target", length: DOWN },
    Kind { name: "restart", target_key: "target", length: None },
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Start {
    Time(Span),
    Share(Share),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Fault {
    kind: &'static Kind,
    target: Value,
    pub(super) start: Option<Start>,
    lasts: Option<Span>,
}

impl Fault {
    pub(super) fn new(kind: &'static Kind, target: Target) -> Self {
        Self { kind, target: target.to_string().into(), start: None, lasts: None }
    }

    pub(super) fn lasts(&self) -> Span {
        self.lasts.or(self.kind.length.map(|(_, usual)| usual)).unwrap_or_default()
    }

    /// The value of its key `inject`.
    pub(super) fn inject(&self) -> Value {
        let mut settings = Table::from_iter([(self.kind.target_key.to_owned(), self.target.clone())]);
        if let Some((key, _)) = self.kind.length {
            settings.insert(key.to_owned(), self.lasts().to_string().into());
        }
        Table::from_iter([(self.kind.name.to_owned(), settings.into())]).into()
    }
}

/// The argument of one `--fault`, as it was typed.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Phrase(pub(super) String);

#[derive(Clone)]
struct Word<'text> {
    text: &'text str,
    place: Range<usize>,
}

impl Word<'_> {
    fn is(&self, expected: &str) -> bool {
        self.text.eq_ignore_ascii_case(expected)
    }
}

impl Phrase {
    /// The flag with this argument, for errors to quote.
    pub(super) fn typed(&self) -> String {
        format!("{FLAG} {}", shell::word(&self.0))
    }

    /// The fault that it describes, or `None` for `random`.
    pub(super) fn parse(&self) -> Result<Option<Fault>, ScenarioError> {
        let words = self.words();
        let (kind, rest) = match words.as_slice() {
            [] => return Err(self.mistake("the fault is missing", &self.end())),
            [random] if random.is("random") => return Ok(None),
            [random, other, ..] if random.is("random") => {
                let message = "`random` chooses its own targets and times".to_owned();
                return Err(self.error(message, "write just --fault random".to_owned(), &other.place));
            }
            [power, loss, rest @ ..] if power.is("power") && loss.is("loss") => (self.kind("power_loss", power)?, rest),
            [kind, rest @ ..] => (self.kind(&kind.text.to_lowercase().replace('-', "_"), kind)?, rest),
        };
        let Some((target, clauses)) = rest.split_first().filter(|(target, _)| !target.is("at") && !target.is("for")) else {
            let message = "the target is missing: leader, follower, any, minority, majority, all, or a name such as m1";
            return Err(self.mistake(message, &rest.first().map_or_else(|| self.end(), |word| word.place.clone())));
        };
        let mut fault = Fault { kind, target: self.target(target)?, start: None, lasts: None };
        for clause in clauses.chunks(2) {
            self.read_clause(&clause[0], clause.get(1), &mut fault)?;
        }
        Ok(Some(fault))
    }

    /// Points at the word that has led to a problem with the keys of its fault.
    pub(super) fn locate(&self, problem: Problem) -> ScenarioError {
        let words = self.words();
        let after = |keyword: &str| words.iter().skip_while(|word| !word.is(keyword)).nth(1);
        let word = match problem.path.rsplit('.').next() {
            Some("at" | "when") => after("at"),
            Some("for" | "restart_after") => after("for"),
            Some("target" | "isolate") => words.iter().take_while(|word| !word.is("at") && !word.is("for")).last(),
            _ => None,
        };
        let place = word.map_or(0..self.0.len(), |word| word.place.clone());
        let help = problem.help.as_ref().map_or_else(|| EXAMPLE.to_owned(), |help| format!("{help}; {EXAMPLE}"));
        self.error(super::describe_problem(&problem), help, &place)
    }

    fn kind(&self, name: &str, word: &Word<'_>) -> Result<&'static Kind, ScenarioError> {
        if let Some(kind) = KINDS.iter().find(|kind| kind.name == name) {
            return Ok(kind);
        }
        let names = KINDS.iter().map(|kind| kind.name);
        let hint = if Inject::NAMES.contains(&name) {
            format!("write `{name}` as a [[fault]] table in a scenario file. ")
        } else {
            nearest(name, names.clone().chain(["random"]))
                .map(|near| format!("did you mean `{}`? ", near.replace('_', "-")))
                .unwrap_or_default()
        };
        let help = format!("{hint}{FLAG} knows {} and random; {EXAMPLE}", names.map(|name| name.replace('_', "-")).join(", "));
        Err(self.error(format!("`{}` is not a fault that this flag knows", word.text), help, &word.place))
    }

    /// One target, or several members as in `m1,m2`.
    fn target(&self, word: &Word<'_>) -> Result<Value, ScenarioError> {
        let text = word.text.to_lowercase().replace('-', "_");
        let targets: Vec<Target> =
            text.split(',').map(str::parse::<Target>).try_collect().map_err(|error| self.mistake(&error.to_string(), &word.place))?;
        match targets.as_slice() {
            [only] => Ok(only.to_string().into()),
            several if several.iter().all(|target| matches!(target, Target::Member(_))) => {
                Ok(several.iter().map(ToString::to_string).collect_vec().into())
            }
            _ => Err(self.mistake("a list can only have the names of members, as in m1,m2", &word.place)),
        }
    }

    fn read_clause(&self, keyword: &Word<'_>, value: Option<&Word<'_>>, fault: &mut Fault) -> Result<(), ScenarioError> {
        let wrong = |message: &str| Err(self.mistake(message, &keyword.place));
        let is_start = keyword.is("at");
        if !is_start && !keyword.is("for") {
            return wrong(&format!("expected `at` or `for`, but found `{}`", keyword.text));
        }
        if (is_start && fault.start.is_some()) || (!is_start && fault.lasts.is_some()) {
            return wrong(&format!("`{}` is given twice; repeat {FLAG} for another fault", keyword.text));
        }
        if !is_start && fault.kind.length.is_none() {
            return wrong(&format!("`{}` starts the member again at once; to keep it down, use `terminate`", fault.kind.name));
        }
        let expected = if is_start { "a time such as 2s, or a share above 0% and up to 100%" } else { "a time such as 3s or 500ms" };
        let place = value.map_or_else(|| self.end(), |value| value.place.clone());
        let unreadable = || self.mistake(&format!("`{}` must be followed by {expected}", keyword.text), &place);
        let text = value.ok_or_else(unreadable)?.text;
        if !is_start {
            fault.lasts = Some(text.parse().map_err(|_| unreadable())?);
        } else if text.ends_with('%') {
            fault.start = Some(Start::Share(text.parse().map_err(|_| unreadable())?));
        } else {
            fault.start = Some(Start::Time(text.parse().map_err(|_| unreadable())?));
        }
        Ok(())
    }

    fn words(&self) -> Vec<Word<'_>> {
        let mut words = Vec::new();
        let mut start = 0;
        for piece in self.0.split_inclusive(char::is_whitespace) {
            let text = piece.trim_end();
            if !text.is_empty() {
                words.push(Word { text, place: start..start + text.len() });
            }
            start += piece.len();
        }
        words
    }

    fn end(&self) -> Range<usize> {
        self.0.len()..self.0.len()
    }

    fn mistake(&self, message: &str, place: &Range<usize>) -> ScenarioError {
        self.error(message.to_owned(), format!("write KIND TARGET [at TIME or SHARE] [for TIME]; {EXAMPLE}"), place)
    }

    fn error(&self, message: String, help: String, place: &Range<usize>) -> ScenarioError {
        ScenarioError::new(format!("{}: {message}", self.typed())).help(Some(help)).at(FLAG, &self.0, place)
    }
}
