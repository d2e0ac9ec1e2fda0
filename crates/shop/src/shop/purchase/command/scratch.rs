//! A folder and an environment of its own for somebody else's script, so that a careless path or a debugging line does no harm.
//!
//! This is no sandbox: the script keeps the user's permissions.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::cleaner::{Cleaner, temporary_directory};
use ticketcd_base::platform;

/// What an interpreter needs to start and to read text. The last is for the supervisor.
const INHERITED: [&str; 7] = ["PATH", "LD_LIBRARY_PATH", "LANG", "LC_ALL", "LC_CTYPE", "TZ", platform::VARIABLE];

/// Limits on the files that are copied with a script, which is done for every run. docs/reference/grade.md states them.
const NEIGHBOUR_BYTES_MAX: u64 = 1 << 20;
const NEIGHBOURS_MAX: usize = 10_000;

/// Where a script with a scratch folder runs from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ScratchMode {
    /// The script's file is used where it is.
    InPlace,
    /// The script, which is the last word of `run`, is copied first, together with the small files beside it.
    Copy,
}

/// The working directory of all processes of a script in one run. It is removed when this is dropped.
#[derive(Debug)]
pub struct Scratch {
    root: PathBuf,
    /// The script's command, with paths that are valid from the working directory.
    pub words: Vec<OsString>,
    _cleaner: Cleaner,
}

impl Scratch {
    pub fn create(mode: ScratchMode, command: &[String], supervisor: Option<&Path>) -> io::Result<Self> {
        let (root, cleaner) = temporary_directory("ticketcd-script-", supervisor)?;
        let mut scratch = Self { root, words: with_absolute_paths(command), _cleaner: cleaner };
        fs::create_dir(scratch.working_directory())?;
        if let (ScratchMode::Copy, Some(script)) = (mode, scratch.words.last_mut())
            && Path::new(script).is_absolute()
        {
            *script = copy_with_neighbours(Path::new(script), &scratch.root.join("script"))?.into();
        }
        Ok(scratch)
    }

    fn working_directory(&self) -> PathBuf {
        self.root.join("work")
    }

    /// Makes a command start in the working directory, with none of the user's variables but [`INHERITED`].
    pub fn confine(&self, command: &mut Command) {
        let folder = self.working_directory();
        let inherited = INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
        command.current_dir(&folder).env_clear().envs(inherited).env("HOME", &folder).env("TMPDIR", &folder);
    }
}

fn with_absolute_paths(words: &[String]) -> Vec<OsString> {
    let absolute = |(position, word): (usize, &String)| {
        let is_on_path = position == 0 && !word.contains('/');
        match std::path::absolute(word) {
            Ok(path) if !is_on_path && path.is_file() => path.into_os_string(),
            _ => word.into(),
        }
    };
    words.iter().enumerate().map(absolute).collect()
}

/// Copies a script into a new folder, with the files beside it that it may import. Returns the path of the copy.
fn copy_with_neighbours(script: &Path, folder: &Path) -> io::Result<PathBuf> {
    fs::create_dir(folder)?;
    let neighbours = script.parent().and_then(|parent| fs::read_dir(parent).ok()).into_iter().flatten().flatten();
    for neighbour in neighbours.take(NEIGHBOURS_MAX) {
        let path = neighbour.path();
        if path != script && path.metadata().is_ok_and(|file| file.is_file() && file.len() <= NEIGHBOUR_BYTES_MAX) {
            // The script could not have read such a file either.
            let _ = fs::copy(path, folder.join(neighbour.file_name()));
        }
    }
    let copy = folder.join(script.file_name().unwrap_or_default());
    fs::copy(script, &copy)?;
    Ok(copy)
}
