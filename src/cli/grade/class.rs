//! The export of a learning platform as submissions: whose each is, and which command runs it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use ticketcd_base::printable;

use super::listing::{self, Content, Entry};
use super::script::{Script, interpreter_by_extension};
use super::ungradable::Ungradable;
use super::unpack::Unpacker;
use crate::cli::matrix::distinct;
use crate::cli::{Failure, cannot};

/// What Moodle appends to the name of a student's folder.
const MOODLE_SUFFIX: &str = "_assignsubmission_file";

/// Scripts of one submission that get a row each, where nothing tells which is meant.
const SCRIPTS_MAX: usize = 3;
/// Files that are named of a submission without a script.
const NAMED_FILES_MAX: usize = 3;
/// Folders and zips around the whole class, at most: a zip may contain itself.
const WRAPPERS_MAX: usize = 4;
/// Of the name of a directory. File systems allow 255, and a seed follows.
const NAME_BYTES_MAX: usize = 120;

/// One row of the table.
pub(super) struct Submission {
    /// As in the export. No other has it.
    pub(super) name: String,
    /// The same, fit for a directory.
    pub(super) directory: String,
    pub(super) command: Result<Vec<String>, Ungradable>,
}

/// The files of all students.
pub(super) struct Class {
    entries: Vec<Entry>,
    unpacker: Unpacker,
}

impl Class {
    /// Lists a folder or a zip.
    pub(super) fn open(export: &Path) -> Result<Self, Failure> {
        let unreadable = &cannot(Failure::Usage, format!("read {}", export.display()));
        let entries = if export.is_file() {
            let refused = |ungradable| Failure::Usage(format!("cannot grade {}: {ungradable}; pass a folder or a zip", export.display()));
            listing::of_zip(File::open(export).map_err(unreadable)?).map_err(refused)?
        } else {
            std::path::absolute(export).and_then(|folder| listing::of_folder(&folder)).map_err(unreadable)?
        };
        let mut class = Self { entries, unpacker: Unpacker::default() };
        for _ in 0..WRAPPERS_MAX {
            let Some(inner) = class.within_wrapper() else { break };
            class.entries = inner;
        }
        Ok(class)
    }

    /// What is in the only folder or zip, unless that is the submission of the only student.
    fn within_wrapper(&mut self) -> Option<Vec<Entry>> {
        let name = self.entries.iter().map(|entry| &entry.path[0]).all_equal_value().ok()?;
        if name == ".." || name.contains(MOODLE_SUFFIX) {
            return None;
        }
        let inner = match self.entries.as_slice() {
            [only] if only.is_zip() && only.path.len() == 1 => self.unpacker.list_class(&only.content).ok()?,
            entries => inside(entries),
        };
        let is_flat = inner.iter().all(|entry| entry.path.len() == 1 && !entry.is_zip());
        let scripts = inner.iter().filter(|entry| interpreter_by_extension(Path::new(&entry.path[0])).is_some()).count();
        (!is_flat || scripts > 1).then_some(inner)
    }

    /// Every file, folder and zip of the class is a submission. What cannot run where it is, is copied below `folder`.
    pub(super) fn submissions(mut self, folder: &Path) -> Vec<Submission> {
        let mut directories: Vec<(String, ())> = Vec::new();
        let mut found: Vec<(String, Result<Vec<String>, Ungradable>)> = Vec::new();
        for entries in self.entries.chunk_by(|left, right| left.path[0] == right.path[0]) {
            let student = student(entries);
            let copy = folder.join(claim(&student, &mut directories));
            let scripts = scripts(entries, &copy, &mut self.unpacker);
            if scripts.is_err() {
                // There may be none.
                let _ = fs::remove_dir_all(&copy);
            }
            let rows = match scripts.as_deref() {
                Err(ungradable) => vec![(student, Err(ungradable.clone()))],
                Ok([only]) => vec![(student, only.command())],
                Ok(several) => several.iter().map(|script| (format!("{student}/{}", relative(script, &copy)), script.command())).collect(),
            };
            for (name, command) in rows {
                found.push((distinct(&name, &found, |(name, _)| name), command));
            }
        }
        let mut of_runs = Vec::new();
        found.into_iter().map(|(name, command)| Submission { directory: claim(&name, &mut of_runs), name, command }).collect()
    }
}

/// The entries of a folder, relative to it.
fn inside(entries: &[Entry]) -> Vec<Entry> {
    let below = entries.iter().filter(|entry| entry.path.len() > 1);
    below.map(|entry| Entry { path: entry.path[1..].to_vec(), content: entry.content.clone() }).collect()
}

/// The name of a submission: that of its folder, or that of its file without the extension.
fn student(entries: &[Entry]) -> String {
    let name = entries[0].path[0].as_str();
    let is_file = matches!(entries, [only] if only.path.len() == 1 && !matches!(only.content, Content::None));
    let stem = name.rsplit_once('.').filter(|_| is_file).map_or(name, |(stem, _)| stem);
    stem.trim_end_matches('_').strip_suffix(MOODLE_SUFFIX).unwrap_or(stem).to_owned()
}

/// A name for a directory that is not taken yet. It keeps the letters of every alphabet.
fn claim(name: &str, taken: &mut Vec<(String, ())>) -> String {
    let is_plain = |letter: char| match letter.is_ascii() {
        true => letter.is_ascii_alphanumeric() || "-._".contains(letter),
        false => !letter.is_whitespace() && !printable::is_hidden(letter),
    };
    let plain: String = name.chars().map(|letter| if is_plain(letter) { letter } else { '-' }).collect();
    let short = plain[..plain.floor_char_boundary(NAME_BYTES_MAX)].trim_start_matches('.');
    let free = distinct(if short.is_empty() { "unnamed" } else { short }, taken, |(name, _)| name);
    taken.push((free.clone(), ()));
    free
}

/// The scripts of a submission that are graded, ready to run.
fn scripts(entries: &[Entry], copy: &Path, unpacker: &mut Unpacker) -> Result<Vec<Script>, Ungradable> {
    // It may need the files beside it.
    if let [Entry { content: Content::File(path), .. }] = entries
        && let Some(script) = Script::at(path).filter(Script::is_ready)
    {
        return Ok(vec![script]);
    }
    let files = unpacker.unpack(entries, copy)?;
    let scripts = files.iter().unique().filter_map(|path| Script::at(path)).collect_vec();
    scripts.iter().try_for_each(Script::repair)?;
    let chosen = choose(scripts);
    match chosen.len() {
        0 if files.is_empty() => Err(Ungradable::Empty),
        0 => Err(Ungradable::NoScript(some_names(&files))),
        1..=SCRIPTS_MAX => Ok(chosen),
        count => Err(Ungradable::Ambiguous(count)),
    }
}

/// Those called `buy`, wherever they are; otherwise those nearest to the top, and of these the ones called `main`.
fn choose(scripts: Vec<Script>) -> Vec<Script> {
    let is_called = |script: &Script, name: &str| script.path.file_stem().is_some_and(|stem| stem.eq_ignore_ascii_case(name));
    scripts.into_iter().min_set_by_key(|script| (!is_called(script, "buy"), script.path.components().count(), !is_called(script, "main")))
}

/// The path of a script within the student's own folder or zip.
fn relative(script: &Script, copy: &Path) -> String {
    script.path.strip_prefix(copy).unwrap_or(&script.path).iter().skip(1).map(|part| part.to_string_lossy()).join("/")
}

fn some_names(files: &[PathBuf]) -> String {
    let names = files.iter().take(NAMED_FILES_MAX).filter_map(|path| path.file_name()).map(|name| name.to_string_lossy());
    names.chain((files.len() > NAMED_FILES_MAX).then(|| "…".into())).join(", ")
}
