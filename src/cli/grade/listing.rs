//! The files in a folder or a zip, in one form. Listing them writes nothing.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use ticketcd_testbed::release::zip::{self, ZipEntry};

use super::encoding;
use super::ungradable::Ungradable;

/// What operating systems and Python leave in folders, besides hidden files.
const LITTER: [&str; 4] = ["__MACOSX", "__pycache__", "Thumbs.db", "desktop.ini"];

/// Folders within each other, at most.
pub(super) const DEPTH_MAX: usize = 32;

#[derive(Clone)]
pub(super) struct Entry {
    /// Not empty. No part is empty or has a separator; one may be `..`.
    pub(super) path: Vec<String>,
    pub(super) content: Content,
}

#[derive(Clone)]
pub(super) enum Content {
    /// A folder, a link in a zip, or a device.
    None,
    File(PathBuf),
    Zipped(ZipEntry),
    Unreadable(Ungradable),
}

impl Entry {
    pub(super) fn is_zip(&self) -> bool {
        let is_named_so = self.path.last().is_some_and(|name| name.to_ascii_lowercase().ends_with(".zip"));
        is_named_so && !matches!(self.content, Content::None)
    }
}

impl Content {
    /// Its bytes, and how many they are. A zip may lie about that: reading fails then.
    pub(super) fn open(&self) -> Result<(Box<dyn Read + '_>, u64), Ungradable> {
        match self {
            Self::None => Ok((Box::new(io::empty()), 0)),
            Self::File(path) => Ok((Box::new(File::open(path)?), fs::metadata(path)?.len())),
            Self::Zipped(entry) => Ok((Box::new(entry.open()?), entry.size())),
            Self::Unreadable(ungradable) => Err(ungradable.clone()),
        }
    }
}

/// Everything below a folder. Links to folders are followed only directly in it, so that none leads in a circle.
pub(super) fn of_folder(folder: &Path) -> io::Result<Vec<Entry>> {
    let mut found = Vec::new();
    walk(folder, 0, &mut found)?;
    let relative = |path: &Path| path.strip_prefix(folder).unwrap_or(path).as_os_str().as_bytes().to_vec();
    Ok(entries(found.into_iter().map(|(path, content)| (relative(&path), content)).collect()))
}

fn walk(folder: &Path, depth: usize, found: &mut Vec<(PathBuf, Content)>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.file_name().is_some_and(|name| is_litter(&name.to_string_lossy())) {
            continue;
        }
        let is_entered = path.is_dir() && (depth == 0 || !path.is_symlink()) && depth < DEPTH_MAX;
        let content = match is_entered {
            true => walk(&path, depth + 1, found).map_or_else(|error| Content::Unreadable(error.into()), |()| Content::None),
            false if path.is_file() => Content::File(path.clone()),
            false => Content::None,
        };
        found.push((path, content));
    }
    Ok(())
}

pub(super) fn of_zip(file: File) -> Result<Vec<Entry>, Ungradable> {
    let named = |entry: ZipEntry| (entry.path.clone(), if entry.is_file { Content::Zipped(entry) } else { Content::None });
    Ok(entries(zip::entries(file)?.into_iter().map(named).collect()))
}

/// Decodes and splits the paths, leaves out the litter, and sorts the rest.
fn entries(found: Vec<(Vec<u8>, Content)>) -> Vec<Entry> {
    let (names, contents): (Vec<_>, Vec<_>) = found.into_iter().unzip();
    let entry = |(name, content): (String, Content)| {
        let parts = name.split(['/', '\\']).filter(|part| !["", "."].contains(part));
        let path: Vec<String> = parts.take(DEPTH_MAX + 1).map(str::to_owned).collect();
        (!path.is_empty() && !path.iter().any(|part| is_litter(part))).then_some(Entry { path, content })
    };
    let mut entries: Vec<Entry> = encoding::decode(&names).into_iter().zip(contents).filter_map(entry).collect();
    entries.sort_by(|left, right| left.path.cmp(&right.path));
    entries
}

fn is_litter(name: &str) -> bool {
    (name.starts_with('.') && name != "..") || LITTER.contains(&name)
}
