//! Unpacking the zip of a workbook within a limit, because calamine has none.

use std::io::{self, Read, Write as _};

use flate2::read::DeflateDecoder;
use itertools::Itertools as _;
use rawzip::{CompressionMethod, ZipArchive, ZipArchiveWriter};

use super::{PARTS_MAX, UNPACKED_BYTES_MAX, WorkbookProblem};

/// The same zip without compression. calamine gets only this copy, so it cannot find content that was not counted here.
pub(super) fn uncompressed(bytes: &[u8]) -> Result<Vec<u8>, WorkbookProblem> {
    let archive = ZipArchive::from_slice(bytes)?;
    let mut copy = ZipArchiveWriter::new(Vec::new());
    let (mut records, mut parts, mut bytes_left) = (archive.entries(), 0, UNPACKED_BYTES_MAX as u64);
    while let Some(record) = records.next_entry()? {
        let size = record.uncompressed_size_hint();
        parts += 1;
        bytes_left = bytes_left.checked_sub(size).filter(|_| parts <= PARTS_MAX).ok_or(WorkbookProblem::TooLarge)?;
        if record.is_dir() {
            continue;
        }
        let entry = archive.get_entry(record.wayfinder())?;
        let content: Box<dyn Read> = match record.compression_method() {
            CompressionMethod::STORE => Box::new(entry.data()),
            CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(entry.data())),
            other => return Err(io::Error::other(format!("unsupported compression {other:?}")).into()),
        };
        let path = String::from_utf8_lossy(record.file_path().as_ref()).into_owned();
        let (mut part, config) = copy.new_file(path.as_str()).start()?;
        let mut writer = config.wrap(&mut part);
        // One more byte is enough for the verification to notice a size that was understated.
        let mut unpacked = Vec::new();
        entry.verifying_reader(content.take(size + 1)).read_to_end(&mut unpacked)?;
        if path.to_lowercase().contains("styles") && size_of_styles(&unpacked) > UNPACKED_BYTES_MAX {
            return Err(WorkbookProblem::TooLarge);
        }
        writer.write_all(&unpacked)?;
        let (_, descriptor) = writer.finish()?;
        part.finish(descriptor)?;
    }
    Ok(copy.finish()?)
}

/// An estimate from above. calamine copies a number format and a font into every `<xf>` that refers to them.
fn size_of_styles(xml: &[u8]) -> usize {
    const STYLE_BYTES: usize = 200;
    let longest_value = |quote: u8| {
        let values = xml.split(|byte| *byte == quote).tuple_windows().filter(|(before, _)| before.trim_ascii_end().ends_with(b"="));
        values.map(|(_, value)| value.len()).max().unwrap_or(0)
    };
    let styles = xml.windows(3).filter(|tag| matches!(tag, [b'<' | b':', b'x', b'f'])).count();
    styles.saturating_mul(STYLE_BYTES + longest_value(b'"').max(longest_value(b'\'')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_format_counts_for_every_style() {
        let styles = |format: usize| format!("<numFmt formatCode='{}'/>{}", "0".repeat(format), "<xf numFmtId=\"164\"/>".repeat(10_000));
        assert!(size_of_styles(styles(255).as_bytes()) < UNPACKED_BYTES_MAX);
        assert!(size_of_styles(styles(100_000).as_bytes()) > UNPACKED_BYTES_MAX);
    }
}
