//! The names of the files for people, and how they are written.

use std::fmt::Display;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use ticketcd_base::printable;

use crate::deciding::build::ReportError;

pub const PAGE: &str = "report.html";
pub(crate) const JUNIT: &str = "junit.xml";
pub(crate) const SUMMARY: &str = "summary.md";

/// Writes the content of a file.
pub(crate) type Content<'closure> = &'closure dyn Fn(&mut dyn Write) -> io::Result<()>;

/// Writes a page, with nothing on it that a browser obeys instead of showing it.
pub(crate) fn write_html(path: PathBuf, page: &dyn Display) -> Result<PathBuf, ReportError> {
    let page = page.to_string();
    write_file(&path, &|output| output.write_all(printable::lines(&page).as_bytes())).map(|()| path)
}

pub(crate) fn write_file(path: &Path, content: Content<'_>) -> Result<(), ReportError> {
    write_whole(path, content).map_err(|error| ReportError::File { path: path.to_owned(), error })
}

/// Writes a file as a whole or not at all: on a full disk, a program would find an empty one, or the beginning of one.
fn write_whole(path: &Path, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // It is removed when it is not kept.
    let mut output = BufWriter::new(NamedTempFile::new_in(directory)?);
    write(&mut output)?;
    output.into_inner()?.persist(path).map(drop).map_err(|error| error.error)
}

/// A path segment as part of a URL: everything but letters, digits and `-._~` is percent-encoded (RFC 3986, section 2.3).
pub(crate) fn escaped(segment: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    segment.bytes().map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_cannot_be_written_to_its_end_leaves_the_one_before() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("result.json");
        write_whole(&path, |output| output.write_all(b"whole")).unwrap();
        let failed = write_whole(&path, |output| {
            output.write_all(b"a part")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(std::fs::read(&path).unwrap(), b"whole");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
