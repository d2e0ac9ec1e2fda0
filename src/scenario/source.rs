//! Finding a scenario's text: by name in the library, or in a file.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use itertools::Itertools;
use ticketcd_history::{io_reason, text};

use super::limits::FILE_BYTES_MAX;
use super::{CANARIES, LESSONS, LOCAL_SUITE, RUSH_SUITE, STORE_SUITE, SUITE, ScenarioError, library, nearest};

/// The file in which a run keeps its scenario.
const RUN_SCENARIO: &str = "scenario.toml";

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
        if let Some(embedded) = library()
            .iter()
            .chain(LESSONS)
            .chain(CANARIES)
            .chain(SUITE)
            .chain(RUSH_SUITE)
            .chain(LOCAL_SUITE)
            .chain(STORE_SUITE)
            .find(|embedded| embedded.name == name_or_path)
        {
            return Ok(Self::new(embedded.path, embedded.text));
        }
        let looks_like_path = name_or_path.contains('/') || name_or_path.ends_with(".toml");
        if !looks_like_path && !Path::new(name_or_path).is_file() && !is_run(name_or_path) {
            return Err(unknown_name(name_or_path));
        }
        Ok(Self::new(name_or_path, &read(name_or_path)?))
    }
}

fn unknown_name(name: &str) -> ScenarioError {
    let names = || library().iter().map(|embedded| embedded.name);
    let hint = nearest(name, names()).map(|near| format!("did you mean `{near}`? ")).unwrap_or_default();
    let help = format!("{hint}there are {}; a scenario of your own is named by its path, such as ./mine.toml", names().join(", "));
    ScenarioError::new(format!("there is no scenario `{name}`")).help(Some(help))
}

/// Whether this is the directory of a run, by the scenario it keeps.
fn is_run(path: &str) -> bool {
    Path::new(path).join(RUN_SCENARIO).is_file()
}

fn read(path: &str) -> Result<String, ScenarioError> {
    let failed = |reason: String| ScenarioError::new(format!("cannot read the scenario {path}: {reason}"));
    // A pipe is fine (`/dev/stdin`); a directory would only fail later and with less to say.
    if Path::new(path).is_dir() {
        let help = is_run(path).then(|| {
            let path = path.trim_end_matches('/');
            format!("it is a run's: `ticketcd rerun {path}` runs it again, and its scenario is {path}/{RUN_SCENARIO}")
        });
        return Err(failed("it is a directory".to_owned()).help(help));
    }
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    read.map_err(|error| failed(io_reason(&error)))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(failed("it is larger than 1 MiB, which no scenario is".to_owned()));
    }
    let text = String::from_utf8(text::decode(&bytes).map_err(|error| failed(error.to_string()))?).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        // As the old code pages of Windows have it, so that the place can be recognised.
        let text: String = error.as_bytes().iter().map(|byte| char::from(*byte)).collect();
        let at = error.as_bytes()[..valid].iter().map(|byte| char::from(*byte).len_utf8()).sum::<usize>();
        ScenarioError::new("this byte is not UTF-8 text").help(Some("save the file as UTF-8".to_owned())).at(path, &text, &(at..at + 1))
    })?;
    if text.trim().is_empty() {
        return Err(ScenarioError::new(format!("{path} is empty"))
            .help(Some("`ticketcd scenario show quickstart` prints one to begin with".to_owned())));
    }
    Ok(text)
}
