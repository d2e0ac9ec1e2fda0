//! Copies a submission into a folder of its own, within limits. It writes only folders and regular files, so no path can lead out.

use std::fs::{DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::listing::{self, Content, DEPTH_MAX, Entry};
use super::ungradable::Ungradable;

// docs/reference/grade.md states these limits.
const SUBMISSION_BYTES_MAX: u64 = 100 << 20;
const SUBMISSION_FILES_MAX: usize = 10_000;
/// Of what is taken out of zips.
const CLASS_BYTES_MAX: u64 = 4 << 30;
/// Zips within each other in one submission.
const NESTING_MAX: usize = 3;

/// Only for the user, as everything in an output directory; a zip may have lost the right to execute.
const MODE: u32 = 0o700;

/// Counts what has been written for a class.
#[derive(Default)]
pub(super) struct Unpacker {
    class_bytes: u64,
    /// Of the present submission.
    bytes: u64,
    files: usize,
}

impl Unpacker {
    /// Writes the entries of one submission below a folder, each zip as a folder of its name. Returns the files.
    pub(super) fn unpack(&mut self, entries: &[Entry], folder: &Path) -> Result<Vec<PathBuf>, Ungradable> {
        self.bytes = 0;
        self.files = 0;
        self.unpack_nested(entries, folder, 0)
    }

    fn unpack_nested(&mut self, entries: &[Entry], folder: &Path, nesting: usize) -> Result<Vec<PathBuf>, Ungradable> {
        self.files += entries.len();
        if self.files > SUBMISSION_FILES_MAX {
            return Err(Ungradable::TooManyFiles(SUBMISSION_FILES_MAX));
        }
        let mut files = Vec::new();
        for entry in entries.iter().filter(|entry| !matches!(entry.content, Content::None)) {
            if entry.path.iter().any(|part| part == "..") {
                return Err(Ungradable::Escapes(entry.path.join("/")));
            }
            if entry.path.len() > DEPTH_MAX || (entry.is_zip() && nesting == NESTING_MAX) {
                return Err(Ungradable::TooDeep);
            }
            let path = folder.join(entry.path.join("/"));
            if entry.is_zip() {
                let inner = self.list_zip(&entry.content, SUBMISSION_BYTES_MAX)?;
                files.extend(self.unpack_nested(&inner, &path, nesting + 1)?);
            } else {
                DirBuilder::new().recursive(true).mode(MODE).create(path.parent().unwrap_or(folder))?;
                let mut file = File::options().write(true).create(true).truncate(true).mode(MODE).open(&path)?;
                self.copy(&entry.content, &mut file, SUBMISSION_BYTES_MAX)?;
                files.push(path);
            }
        }
        Ok(files)
    }

    /// The entries of a zip that may hold the whole class.
    pub(super) fn list_class(&mut self, zip: &Content) -> Result<Vec<Entry>, Ungradable> {
        self.list_zip(zip, CLASS_BYTES_MAX)
    }

    fn list_zip(&mut self, zip: &Content, bytes_max: u64) -> Result<Vec<Entry>, Ungradable> {
        if let Content::File(path) = zip {
            return listing::of_zip(File::open(path)?);
        }
        // A zip is read from its end.
        let mut copy = tempfile::tempfile()?;
        self.copy(zip, &mut copy, bytes_max)?;
        listing::of_zip(copy)
    }

    /// Refuses by the announced size, before it writes, and never writes more than that.
    fn copy(&mut self, content: &Content, destination: &mut impl Write, bytes_max: u64) -> Result<(), Ungradable> {
        let (mut source, bytes) = content.open()?;
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > bytes_max {
            return Err(Ungradable::TooLarge(bytes_max));
        }
        if let Content::Zipped(_) = content {
            self.class_bytes += bytes;
            if self.class_bytes > CLASS_BYTES_MAX {
                return Err(Ungradable::ClassTooLarge(CLASS_BYTES_MAX));
            }
        }
        io::copy(&mut source.by_ref().take(bytes), destination)?;
        if let Content::Zipped(_) = content {
            // An entry that claims to be empty has not been read yet, and so not verified.
            io::copy(&mut source, &mut io::sink())?;
        }
        Ok(())
    }
}
