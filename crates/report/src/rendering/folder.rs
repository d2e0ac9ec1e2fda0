//! Finds the runs, series and comparisons below a directory, for the list of runs.

use std::collections::VecDeque;
use std::fs::{self, DirEntry};
use std::io::{self, Read as _};
use std::path::Path;

use itertools::Itertools as _;
use ticketcd_history::run_file;

use crate::deciding::build::ReportError;
use crate::deciding::matrix::MATRIX;
use crate::deciding::stored::{FILE_BYTES_MAX, RESULT};
use crate::rendering::files::PAGE;

/// The directory may be somebody's home, and the list must still appear soon.
const DIRECTORIES_MAX: usize = 20_000;

/// The user chooses the file name of a comparison, so its page carries this mark.
pub(crate) const COMPARISON_MARK: &str = r#"<meta name="generator" content="ticketcd compare">"#;

/// The mark and the title of a comparison are within this many bytes of its start.
const HEAD_BYTES: u64 = 8 << 10;

/// Paths are relative to the directory, with `/` between their parts. The directory itself has the empty path.
#[derive(Default)]
pub(super) struct Found {
    pub(super) runs: Vec<String>,
    pub(super) series: Vec<String>,
    /// The path of each page, and its title.
    pub(super) comparisons: Vec<(String, String)>,
    /// Symbolic links to directories. They may lead anywhere, so they are not followed.
    pub(super) links: Vec<String>,
    /// Whether the search stopped after [`DIRECTORIES_MAX`] directories.
    pub(super) is_incomplete: bool,
}

/// Searches the nearest directories first, and leaves out hidden ones.
///
/// # Errors
/// When the directory itself cannot be read.
pub(super) fn search(directory: &Path) -> Result<Found, ReportError> {
    let mut found = Found::default();
    let mut pending = VecDeque::from([String::new()]);
    for _ in 0..DIRECTORIES_MAX {
        let Some(folder) = pending.pop_front() else { break };
        let entries = match fs::read_dir(directory.join(&folder)).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Ok(entries) => entries,
            Err(error) if folder.is_empty() => return Err(ReportError::File { path: directory.to_owned(), error }),
            // It belongs to another user, or a hunt has just removed it.
            Err(_) => continue,
        };
        for entry in entries.into_iter().sorted_by_cached_key(DirEntry::file_name) {
            let (Ok(name), Ok(kind)) = (entry.file_name().into_string(), entry.file_type()) else { continue };
            let path = within(&folder, &name);
            match name.as_str() {
                _ if name.starts_with('.') => {}
                _ if kind.is_dir() => pending.push_back(path),
                _ if kind.is_symlink() && entry.path().is_dir() => found.links.push(path),
                RESULT => found.runs.push(folder.clone()),
                MATRIX => found.series.push(folder.clone()),
                // The page of a gate is a comparison too, but it is listed as a series.
                PAGE => {}
                _ => found.comparisons.extend(comparison_title(directory, &path).map(|title| (path, title))),
            }
        }
    }
    found.is_incomplete = !pending.is_empty();
    Ok(found)
}

/// The path of a name in a folder.
pub(super) fn within(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}

/// None unless the file is a page that `ticketcd compare --html` wrote.
pub fn comparison_title(directory: &Path, path: &str) -> Option<String> {
    if !Path::new(path).extension().is_some_and(|extension| extension == "html" || extension == "htm") {
        return None;
    }
    let (file, _) = run_file::open(directory, path, FILE_BYTES_MAX).ok()?;
    let mut head = Vec::new();
    file.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    let head = String::from_utf8_lossy(&head);
    let (before_mark, _) = head.split_once(COMPARISON_MARK)?;
    let (_, rest) = before_mark.split_once("<title>")?;
    let (title, _) = rest.split_once("</title>")?;
    // The ampersand comes last, so that nothing is unescaped twice.
    let unescaped = |text: String, letter: char| text.replace(&format!("&#{};", u32::from(letter)), &letter.to_string());
    Some(['"', '\'', '<', '>', '&'].into_iter().fold(title.to_owned(), unescaped))
}
