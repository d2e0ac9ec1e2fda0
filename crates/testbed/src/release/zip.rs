//! Reads zip files: release archives, wheels, backups and the exports of learning platforms.
//!
//! `rawzip` parses and verifies them. The `zip` crate would also choose the decompressor, but its stable API loads the whole directory
//! before the entries can be counted, and it accepts an entry that is shorter than its declared size.

use std::fs::File;
use std::io::{self, Read};
use std::rc::Rc;

use flate2::read::DeflateDecoder;
use rawzip::extra_fields::ExtraFieldId;
use rawzip::{CompressionMethod, FileReader, MAX_CENTRAL_DIRECTORY_RECORD_SIZE, ZipArchive, ZipArchiveEntryWayfinder, ZipFileHeaderRecord};

/// The most entries in one zip. Their list is kept in memory.
const ENTRIES_MAX: usize = 1_000_000;

/// A version and a checksum precede the name in Info-ZIP's field for names in UTF-8.
const UNICODE_PATH_HEADER_BYTES: usize = 5;

/// Why a zip or one of its entries cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ZipError {
    #[error("it is encrypted")]
    Encrypted,
    #[error("it is compressed with method {0}, and only Deflate is supported")]
    Method(CompressionMethod),
    #[error("it has more than {0} entries")]
    TooManyEntries(usize),
    #[error("it is damaged or incomplete ({0})")]
    Damaged(#[from] rawzip::Error),
}

/// One entry of a zip. It keeps the zip open.
#[derive(Clone)]
pub struct ZipEntry {
    /// Its path as it is stored: in any encoding, and possibly absolute or with `..`.
    pub path: Vec<u8>,
    /// False for a directory and a symbolic link.
    pub is_file: bool,
    archive: Rc<ZipArchive<FileReader>>,
    location: ZipArchiveEntryWayfinder,
    method: CompressionMethod,
    is_encrypted: bool,
}

/// Lists a zip in the order of its central directory. Nothing is decompressed yet.
///
/// # Errors
/// When the central directory is missing, damaged or too long.
pub fn entries(file: File) -> Result<Vec<ZipEntry>, ZipError> {
    let mut buffer = vec![0; MAX_CENTRAL_DIRECTORY_RECORD_SIZE];
    let archive = Rc::new(ZipArchive::from_file(file, &mut buffer)?);
    let mut records = archive.entries(&mut buffer);
    let mut entries = Vec::new();
    while let Some(record) = records.next_entry()? {
        if entries.len() == ENTRIES_MAX {
            return Err(ZipError::TooManyEntries(ENTRIES_MAX));
        }
        entries.push(ZipEntry::new(&archive, &record));
    }
    Ok(entries)
}

impl ZipEntry {
    fn new(archive: &Rc<ZipArchive<FileReader>>, record: &ZipFileHeaderRecord<'_>) -> Self {
        let unicode = record.extra_fields().find(|(id, _)| *id == ExtraFieldId::INFO_ZIP_UNICODE_PATH);
        let unicode = unicode.and_then(|(_, field)| field.get(UNICODE_PATH_HEADER_BYTES..)).filter(|name| !name.is_empty());
        // Some Windows tools end the name of a directory with a backslash.
        let is_directory = record.is_dir() || (record.uncompressed_size_hint() == 0 && record.file_path().as_ref().ends_with(b"\\"));
        Self {
            path: unicode.unwrap_or(record.file_path().as_ref()).to_vec(),
            is_file: !is_directory && !record.mode().is_symlink(),
            archive: Rc::clone(archive),
            location: record.wayfinder(),
            method: record.compression_method(),
            is_encrypted: record.flags().is_encrypted(),
        }
    }

    /// The size of its content, as the zip declares it.
    pub fn size(&self) -> u64 {
        self.location.uncompressed_size_hint()
    }

    /// Its content. Reading fails if that is longer or shorter than [`size`](Self::size), or does not match its CRC.
    ///
    /// # Errors
    /// When it is encrypted, neither stored nor deflated, or not where the central directory places it.
    pub fn open(&self) -> Result<impl Read, ZipError> {
        if self.is_encrypted {
            return Err(ZipError::Encrypted);
        }
        let entry = self.archive.get_entry(self.location)?;
        let content: Box<dyn Read> = match self.method {
            CompressionMethod::STORE => Box::new(entry.reader()),
            CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(entry.reader())),
            other => return Err(ZipError::Method(other)),
        };
        Ok(entry.verifying_reader(content))
    }
}

/// Whether an error from reading an entry's content means that the zip is damaged. Any other error comes from the operating system.
pub fn is_damage(error: &io::Error) -> bool {
    error.raw_os_error().is_none()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::Write as _;

    use super::*;

    /// Positions of fields in a record of the central directory.
    pub(crate) const FLAGS_AT: usize = 8;
    const METHOD_AT: usize = 10;
    pub(crate) const CRC_AT: usize = 16;
    const SIZE_AT: usize = 24;

    /// A zip with these files, stored without compression.
    pub(crate) fn stored(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut zip = rawzip::ZipArchiveWriter::new(&mut bytes);
        for (path, content) in files.iter().copied() {
            let (mut entry, config) = zip.new_file(path).start().unwrap();
            let mut writer = config.wrap(&mut entry);
            writer.write_all(content).unwrap();
            let (_, descriptor) = writer.finish().unwrap();
            entry.finish(descriptor).unwrap();
        }
        zip.finish().unwrap();
        bytes
    }

    /// Overwrites one byte in the last record of the central directory.
    pub(crate) fn patched(mut zip: Vec<u8>, field: usize, value: u8) -> Vec<u8> {
        let record = zip.windows(4).rposition(|signature| signature == b"PK\x01\x02").unwrap();
        zip[record + field] = value;
        zip
    }

    fn only_entry(zip: &[u8]) -> ZipEntry {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(zip).unwrap();
        entries(file).unwrap().pop().unwrap()
    }

    fn hello() -> Vec<u8> {
        stored(&[("a/b", b"hello")])
    }

    #[test]
    fn an_entry_has_its_path_size_and_content() {
        let entry = only_entry(&hello());
        assert_eq!((entry.path.as_slice(), entry.size(), entry.is_file), (&b"a/b"[..], 5, true));
        assert_eq!(io::read_to_string(entry.open().unwrap()).unwrap(), "hello");
    }

    #[test]
    fn a_wrong_crc_or_size_is_damage() {
        for (field, value) in [(CRC_AT, 0), (SIZE_AT, 0), (SIZE_AT, 4), (SIZE_AT, 6)] {
            let entry = only_entry(&patched(hello(), field, value));
            assert!(is_damage(&io::read_to_string(entry.open().unwrap()).unwrap_err()), "{value} at {field}");
        }
    }

    #[test]
    fn an_encrypted_entry_or_another_method_is_listed_but_not_opened() {
        assert!(matches!(only_entry(&patched(hello(), FLAGS_AT, 1)).open(), Err(ZipError::Encrypted)));
        assert!(matches!(only_entry(&patched(hello(), METHOD_AT, 12)).open(), Err(ZipError::Method(_))));
    }
}
