//! Writes the files of a run: the result and the exports as they are, and for people what `rendering` makes of the facts.

mod ending;
pub mod export;

use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use ticketcd_base::printable;
use ticketcd_judge::core::restores::{Loss, LostWrite};

use crate::deciding::build::{Report, ReportError};
use crate::deciding::capacity::CapacityFile;
use crate::deciding::result::with_escaped_text;
use crate::facts::Facts;
use crate::facts::sale_picture::SalePicture;
use crate::measuring::restores::LOST_WRITES;
use crate::rendering::files::{Content, JUNIT, PAGE, SUMMARY, write_file, write_html};
use crate::rendering::html::Page;
use crate::rendering::summary::markdown;
use crate::rendering::{junit, surroundings};

/// Writes all files into the run directory, the verdict first.
///
/// # Errors
/// When one cannot be written; those before it are.
pub fn write(report: &Report, directory: &Path) -> Result<(), ReportError> {
    let exact = &report.result;
    let escaped = with_escaped_text(exact);
    let facts = Facts::from(&escaped);
    let file = |name: &str, content: Content<'_>| write_file(&directory.join(name), content);
    file("result.json", &|output| write_json(exact, output))?;
    if !report.losses.is_empty() {
        file(LOST_WRITES, &|output| write_lost(&report.losses, output))?;
    }
    file("latency.hlog", &|output| report.write_latency_log(output))?;
    file(JUNIT, &|output| output.write_all(junit::xml([junit::suite_of_run(&escaped.scenario, facts)]).as_bytes()))?;
    let unreadable = |error| ReportError::File { path: directory.join(PAGE), error: io::Error::other(error) };
    let mut surroundings = surroundings::gather(&report.directory, &exact.checks).map_err(unreadable)?;
    surroundings.iter_mut().for_each(|around| around.buyer_names.clone_from(&report.buyer_names));
    write_html(directory.join(PAGE), &Page::new(facts, &surroundings, SalePicture::of(report).as_ref()))?;
    file(SUMMARY, &|output| output.write_all(markdown(facts).as_bytes()))?;
    CapacityFile::of(exact).map_or(Ok(()), |capacity| file("capacity.json", &|output| write_json(&capacity, output)))
}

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
