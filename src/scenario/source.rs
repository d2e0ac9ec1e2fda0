//! Finding a scenario's text: by name in the library, or in a file.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use ticketcd_base::settings::limits::FILE_BYTES_MAX;
use ticketcd_base::settings::nearest;
use ticketcd_history::{io_reason, text};

use super::{Embedded, LESSON_PREFIX, LESSONS, ScenarioError, library, suite_files};

/// The file in which a run keeps its scenario.
const RUN_SCENARIO: &str = "scenario.toml";

/// How many entries of a directory are searched for a similar name.
const SIBLINGS_MAX: usize = 10_000;

/// A scenario's text and its name.
pub struct Source {
    /// The name in the library, or the path.
    pub name_or_path: String,
    pub text: String,
}

impl Source {
    pub(super) fn new(name_or_path: &str, text: &str) -> Self {
        Self { name_or_path: name_or_path.to_owned(), text: text.to_owned() }
    }

    /// Finds a scenario: first by its name in the library, then as a path.
    ///
    /// # Errors
    /// When there is none, or the file is too large, empty, not text, or cannot be read.
    pub fn find(name_or_path: &str) -> Result<Self, ScenarioError> {
        if let Some(embedded) = built_in().find(|embedded| embedded.name == name_or_path) {
            return Ok(Self::new(embedded.path, embedded.text));
        }
        if !Self::is_name_or_path(name_or_path) {
            return Err(unknown_name(name_or_path));
        }
        Ok(Self::new(name_or_path, &read(name_or_path)?))
    }

    /// Whether a word is the name of a built-in scenario or looks like a path. The file need not exist.
    pub fn is_name_or_path(word: &str) -> bool {
        Self::is_built_in(word) || word.contains('/') || word.ends_with(".toml") || Path::new(word).is_file() || is_run(word)
    }

    /// Whether the text comes from the user rather than from a built-in scenario.
    pub(super) fn is_users_own(&self) -> bool {
        !built_in().any(|embedded| embedded.path == self.name_or_path && embedded.text == self.text)
    }

    /// The value that the text gives the key at a dotted path.
    pub(super) fn written(&self, path: &str) -> Option<toml::Value> {
        super::implied::value_at(&toml::from_str(&self.text).ok()?, path).cloned()
    }

    pub fn is_built_in(name: &str) -> bool {
        built_in().any(|embedded| embedded.name == name)
    }
}

fn built_in() -> impl Iterator<Item = &'static Embedded> {
    library().iter().chain(LESSONS).chain(suite_files())
}

/// The names that `ticketcd lesson` accepts.
pub fn lesson_names() -> impl Iterator<Item = &'static str> {
    LESSONS.iter().map(|lesson| lesson.name.trim_start_matches(LESSON_PREFIX))
}

/// The file in the same directory as `path` whose name is most like it.
pub fn similar_file(path: &Path) -> Option<PathBuf> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let files = fs::read_dir(directory).ok()?.take(SIBLINGS_MAX).flatten().filter(|entry| entry.path().is_file());
    let names: Vec<PathBuf> = files.map(|entry| entry.file_name().into()).collect();
    // A shared extension alone would make any two short names look alike.
    let stem = nearest(path.file_stem()?.to_str()?, names.iter().filter_map(|name| name.file_stem()?.to_str()))?;
    let candidates = names.iter().filter(|name| name.file_stem().is_some_and(|other| other == stem));
    candidates.max_by_key(|name| name.extension() == path.extension()).map(|name| path.with_file_name(name))
}

fn similar_scenario_file(path: &str) -> Option<String> {
    let similar = similar_file(&Path::new(path).with_extension("toml"))?;
    if similar.extension()? == "toml" { Some(similar.display().to_string()) } else { None }
}

fn unknown_name(name: &str) -> ScenarioError {
    let listed = || library().iter().map(|embedded| embedded.name);
    let with_extension = format!("{name}.toml");
    let hint = if Path::new(&with_extension).is_file() {
        Some(format!("did you mean `{with_extension}`?"))
    } else if lesson_names().any(|lesson| lesson == name) {
        Some(format!("`{name}` is a lesson: run `ticketcd lesson {name}`."))
    } else {
        let near = nearest(name, listed()).or_else(|| nearest(name, built_in().map(|embedded| embedded.name)));
        near.map(str::to_owned).or_else(|| similar_scenario_file(name)).map(|near| format!("did you mean `{near}`?"))
    };
    let help = match hint {
        Some(hint) => format!("{hint} `ticketcd scenario list` shows the built-in scenarios"),
        None => format!("pass the path of a scenario file, such as ./mine.toml, or one of these names: {}", listed().join(", ")),
    };
    ScenarioError::new(format!("there is no scenario `{name}`")).help(Some(help))
}

/// Suggests a built-in scenario or a similar file for a path that does not exist.
fn missing_file_help(path: &str) -> Option<String> {
    let name = Path::new(path).file_stem()?.to_str().filter(|stem| Source::is_built_in(stem));
    name.map(str::to_owned).or_else(|| similar_scenario_file(path)).map(|near| format!("did you mean `{near}`?"))
}

/// Whether `path` is a run directory, judging by whether it contains a run's scenario file.
fn is_run(path: &str) -> bool {
    Path::new(path).join(RUN_SCENARIO).is_file()
}

fn read(path: &str) -> Result<String, ScenarioError> {
    let failed = |reason: String| ScenarioError::new(format!("cannot read the scenario {path}: {reason}"));
    // A pipe such as `/dev/stdin` is fine. A directory would fail later anyway, with a less helpful error.
    if Path::new(path).is_dir() {
        let error = failed("it is a directory".to_owned());
        if !is_run(path) {
            return Err(error);
        }
        let path = path.trim_end_matches('/');
        let help =
            format!("this is a run directory: repeat the run with `ticketcd rerun {path}`, or pass its scenario, {path}/{RUN_SCENARIO}");
        return Err(error.help(Some(help)));
    }
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if let Err(error) = read {
        let help = if Path::new(path).exists() { None } else { missing_file_help(path) };
        return Err(failed(io_reason(&error)).help(help));
    }
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(failed("it is larger than 1 MiB, the limit for a scenario".to_owned()));
    }
    let decoded = text::decode(&bytes).map_err(|error| failed(error.to_string()))?;
    let text = String::from_utf8(decoded).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        // Show each byte as a Latin-1 character, much like the old Windows code pages, so that the user can recognise the line.
        let text: String = error.as_bytes().iter().map(|byte| char::from(*byte)).collect();
        let at = error.as_bytes()[..valid].iter().map(|byte| char::from(*byte).len_utf8()).sum::<usize>();
        ScenarioError::new("this byte is not UTF-8 text").help(Some("save the file as UTF-8".to_owned())).at(path, &text, &(at..at + 1))
    })?;
    if text.trim().is_empty() {
        return Err(ScenarioError::new(format!("{path} is empty"))
            .help(Some("`ticketcd scenario show quickstart` prints a scenario that you can start from".to_owned())));
    }
    Ok(text)
}
