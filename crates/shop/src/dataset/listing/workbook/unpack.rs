//! Unpacking the zip of a workbook within a limit, because calamine has none.

use std::io::{self, Read};

use flate2::read::DeflateDecoder;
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
        io::copy(&mut entry.verifying_reader(content.take(size + 1)), &mut writer)?;
        let (_, descriptor) = writer.finish()?;
        part.finish(descriptor)?;
    }
    Ok(copy.finish()?)
}
