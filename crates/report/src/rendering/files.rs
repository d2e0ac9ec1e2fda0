//! The files that are made of a report.

use std::fmt::Display;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use tempfile::NamedTempFile;
use ticketcd_base::printable;

use crate::deciding::build::{Report, ReportError};
use crate::deciding::capacity::CapacityFile;
use crate::deciding::result::with_escaped_text;
use crate::measuring::latency::write_log;
use crate::measuring::restores::LOST_WRITES;
use crate::rendering::html::{HallPlan, Page, SaleChart};
use crate::rendering::junit;
use crate::rendering::summary::markdown;
use crate::rendering::surroundings;
use ticketcd_judge::core::restores::{Loss, LostWrite};

pub const PAGE: &str = "report.html";
pub(super) const JUNIT: &str = "junit.xml";
pub(super) const SUMMARY: &str = "summary.md";

/// Writes all files into the run directory, the verdict first.
///
/// # Errors
/// When one cannot be written; those before it are.
pub fn write(report: &Report, directory: &Path) -> Result<(), ReportError> {
    let Report { result: exact, statistics, .. } = report;
    let result = &with_escaped_text(exact);
    let file = |name: &str, content: Content<'_>| write_file(&directory.join(name), content);
    file("result.json", &|output| write_json(exact, output))?;
    if !report.losses.is_empty() {
        file(LOST_WRITES, &|output| write_lost(&report.losses, output))?;
    }
    file("latency.hlog", &|output| write_log(output, &statistics.samples, statistics.timeline.load().as_ref(), exact.load.sold > 0))?;
    file(JUNIT, &|output| output.write_all(junit::xml([junit::suite_of_run(&result.scenario, result)]).as_bytes()))?;
    let unreadable = |error| ReportError::File { path: directory.join(PAGE), error: io::Error::other(error) };
    let mut surroundings = surroundings::gather(&report.directory, &exact.checks).map_err(unreadable)?;
    surroundings.iter_mut().for_each(|around| around.buyer_names.clone_from(&report.buyer_names));
    write_html(directory.join(PAGE), &Page::new(result, &surroundings, SaleChart::of(report), HallPlan::of(report)))?;
    file(SUMMARY, &|output| output.write_all(markdown(result).as_bytes()))?;
    CapacityFile::of(exact).map_or(Ok(()), |capacity| file("capacity.json", &|output| write_json(&capacity, output)))
}

/// Writes the content of a file.
type Content<'closure> = &'closure dyn Fn(&mut dyn Write) -> io::Result<()>;

fn write_json(content: &impl Serialize, output: &mut dyn Write) -> io::Result<()> {
    Ok(serde_json::to_writer_pretty(PrintableJson(output), content)?)
}

/// Escapes hidden characters on the way, so that the text is never in memory as a whole. `serde_json` writes whole characters.
struct PrintableJson<'output>(&'output mut dyn Write);

impl Write for PrintableJson<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = std::str::from_utf8(bytes).map_err(io::Error::other)?;
        self.0.write_all(printable::json(text).as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Writes a line of JSON for each write that a restore lost.
fn write_lost(losses: &[Loss], output: &mut dyn Write) -> io::Result<()> {
    #[derive(Serialize)]
    struct Line<'loss> {
        fault: u32,
        #[serde(flatten)]
        write: &'loss LostWrite,
    }
    let mut lines = losses.iter().flat_map(|loss| loss.writes.iter().map(|write| Line { fault: loss.restore.fault + 1, write }));
    lines.try_for_each(|line| writeln!(output, "{}", printable::json(&serde_json::to_string(&line)?)))
}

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
