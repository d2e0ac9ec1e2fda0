//! Reads the files in a tar stream, including sparse ones: etcd preallocates its database and its WAL, so a backup often has holes.
//!
//! The `tar` crate expands the old GNU format of sparse files. The three pax formats are expanded here. `tar --format=posix --sparse`
//! writes them, and so does bsdtar by default; the GNU tar manual describes them under "Storing Sparse Files".

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::ops::Range;

use super::Problem;

const BLOCK_BYTES: u64 = 512;
/// The limit for the long name, the pax records and the sparse map of one file, which are all read into memory.
const METADATA_BYTES_MAX: u64 = 16 << 20;

/// A regular file in a tar stream.
pub(super) struct TarFile<'stream> {
    pub(super) path: String,
    /// Its size with the holes, if it is sparse. The size of the archive does not limit that.
    pub(super) sparse_size: Option<u64>,
    pub(super) content: &'stream mut dyn Read,
}

/// Passes each regular file to `visit`, which need not read it.
pub(super) fn for_each_file(stream: &mut dyn Read, mut visit: impl FnMut(TarFile<'_>) -> Result<(), Problem>) -> Result<(), Problem> {
    let budget = Cell::new(METADATA_BYTES_MAX);
    let mut archive = tar::Archive::new(Metered { stream: &mut *stream, budget: &budget });
    for entry in archive.entries().map_err(Problem::Archive)? {
        let mut entry = entry.map_err(Problem::Archive)?;
        let kind = entry.header().entry_type();
        let stored_bytes = if kind.is_gnu_sparse() { entry.header().entry_size().map_err(Problem::Archive)? } else { entry.size() };
        budget.set(stored_bytes.saturating_add(METADATA_BYTES_MAX));
        if !(kind.is_file() || kind.is_contiguous() || kind.is_gnu_sparse()) {
            continue;
        }
        let records = SparseRecords::of(&mut entry).map_err(Problem::Archive)?;
        let path = records.path.clone().unwrap_or_else(|| String::from_utf8_lossy(&entry.path_bytes()).into_owned());
        let sparse_size = records.size.or(kind.is_gnu_sparse().then(|| entry.size()));
        let mut content = records.expand(&mut entry).map_err(Problem::Archive)?;
        visit(TarFile { path, sparse_size, content: &mut content })?;
    }
    // The checksum of a compressed stream is at its end.
    io::copy(stream, &mut io::sink()).map(drop).map_err(Problem::Archive)
}

/// Fails once its budget is spent. The `tar` crate has no limit for the metadata that it reads into memory.
struct Metered<'stream> {
    stream: &'stream mut dyn Read,
    budget: &'stream Cell<u64>,
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.stream.read(buffer)?;
        let left = self.budget.get().checked_sub(read as u64);
        self.budget.set(left.ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "the header of a file is too long"))?);
        Ok(read)
    }
}

/// The pax records `GNU.sparse.*` of one file.
#[derive(Default)]
struct SparseRecords {
    /// From format 0.1 on, the header has a made-up path.
    path: Option<String>,
    /// `None` unless the file is sparse.
    size: Option<u64>,
    /// The offset and the length of each extent with data, alternating. Format 1.0 stores them in front of the data instead.
    map: Vec<u64>,
    major_version: u64,
}

impl SparseRecords {
    fn of(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<Self> {
        let mut records = Self::default();
        // The crate cannot parse a record with a line break, such as an extended attribute. These records have none.
        for record in entry.pax_extensions()?.into_iter().flatten().flatten() {
            let value = record.value_bytes();
            match record.key_bytes() {
                b"GNU.sparse.name" => records.path = Some(String::from_utf8_lossy(value).into_owned()),
                b"GNU.sparse.size" | b"GNU.sparse.realsize" => records.size = Some(decimal(value)?),
                b"GNU.sparse.offset" | b"GNU.sparse.numbytes" => records.map.push(decimal(value)?),
                b"GNU.sparse.map" if !value.is_empty() => {
                    records.map = value.split(|byte| *byte == b',').map(decimal).collect::<io::Result<_>>()?;
                }
                b"GNU.sparse.major" => records.major_version = decimal(value)?,
                _ => {}
            }
        }
        Ok(records)
    }

    /// The content of the file, given what the archive stores of it.
    fn expand<'stream>(self, stored: &'stream mut dyn Read) -> io::Result<Box<dyn Read + 'stream>> {
        let Some(size) = self.size else { return Ok(Box::new(stored)) };
        let mut stored = BufReader::new(stored);
        let map = match self.major_version {
            0 => self.map,
            1 => read_map(&mut stored)?,
            _ => return Err(io::Error::new(ErrorKind::InvalidData, "a sparse file has an unknown format")),
        };
        let mut extents = extents(&map, size).ok_or_else(malformed_map)?;
        extents.reverse();
        Ok(Box::new(Expanded { stored, extents, position: 0, size }))
    }
}

/// Reads the map of format 1.0: the number of extents and then their offsets and lengths, one number a line, padded to whole blocks.
fn read_map(stored: &mut impl BufRead) -> io::Result<Vec<u64>> {
    let mut text = stored.take(METADATA_BYTES_MAX);
    let count = read_line(&mut text)?;
    let map = (0..count.saturating_mul(2)).map(|_| read_line(&mut text)).collect::<io::Result<_>>()?;
    let length = METADATA_BYTES_MAX - text.limit();
    io::copy(&mut text.take(length.next_multiple_of(BLOCK_BYTES) - length), &mut io::sink())?;
    Ok(map)
}

fn read_line(text: &mut impl BufRead) -> io::Result<u64> {
    let mut line = Vec::new();
    text.read_until(b'\n', &mut line)?;
    decimal(line.strip_suffix(b"\n").ok_or_else(malformed_map)?)
}

fn decimal(digits: &[u8]) -> io::Result<u64> {
    str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).ok_or_else(malformed_map)
}

fn malformed_map() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the map of a sparse file is malformed")
}

/// `None` unless the extents are in ascending order, disjoint and within the file.
fn extents(map: &[u64], size: u64) -> Option<Vec<Range<u64>>> {
    let (pairs, []) = map.as_chunks() else { return None };
    let extents: Vec<_> = pairs.iter().map(|&[offset, length]| Some(offset..offset.checked_add(length)?)).collect::<Option<_>>()?;
    extents.iter().flat_map(|extent| [extent.start, extent.end]).chain([size]).is_sorted().then_some(extents)
}

/// A sparse file with zeros in its holes.
struct Expanded<R> {
    /// The data of all extents, back to back.
    stored: R,
    /// The extents that are still to be read, the next one last.
    extents: Vec<Range<u64>>,
    position: u64,
    size: u64,
}

impl<R: Read> Read for Expanded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.extents.pop_if(|extent| extent.end <= self.position).is_some() {}
        let next = self.extents.last().cloned().unwrap_or(self.size..self.size);
        let is_data = next.contains(&self.position);
        let run = if is_data { next.end } else { next.start } - self.position;
        let length = usize::try_from(run).unwrap_or(usize::MAX).min(buffer.len());
        if is_data {
            self.stored.read_exact(&mut buffer[..length])?;
        } else {
            buffer[..length].fill(0);
        }
        self.position += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::FileExt as _;
    use std::process::Command;

    use super::*;

    /// A tar file with one entry that has these pax records.
    pub(in crate::snapshot) fn with_records(records: &[(&str, &str)], stored: &[u8]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        builder.append_pax_extensions(records.iter().map(|(key, value)| (*key, value.as_bytes()))).unwrap();
        let mut header = tar::Header::new_ustar();
        header.set_size(stored.len() as u64);
        builder.append_data(&mut header, "file", stored).unwrap();
        builder.into_inner().unwrap()
    }

    fn files(mut archive: &[u8]) -> Result<Vec<(String, Vec<u8>)>, Problem> {
        let mut files = Vec::new();
        for_each_file(&mut archive, |file| {
            let mut content = Vec::new();
            file.content.read_to_end(&mut content).map_err(Problem::Archive)?;
            files.push((file.path, content));
            Ok(())
        })?;
        Ok(files)
    }

    /// Other systems have another `tar`, with other options.
    #[test]
    fn every_sparse_format_of_gnu_tar_is_expanded() {
        if !ticketcd_base::platform::current().is_linux() {
            return;
        }
        const EXTENT_DISTANCE: u64 = 16 << 10;
        let directory = tempfile::tempdir().unwrap();
        let long_name = "n".repeat(120);
        // With 60 extents, the map needs more than one block in each format.
        let shapes = [("data-first", 0..60, 64), ("hole-first", 3..5, 0), ("only-a-hole", 0..0, 8), (long_name.as_str(), 1..2, 8)];
        for (name, extents, length) in shapes.clone() {
            let file = File::create(directory.path().join(name)).unwrap();
            file.set_len(length * EXTENT_DISTANCE).unwrap();
            for extent in extents {
                file.write_all_at(format!("extent {extent}").as_bytes(), extent * EXTENT_DISTANCE).unwrap();
            }
        }
        let names = shapes.map(|(name, ..)| name);
        let expected = names.map(|name| (name.to_owned(), fs::read(directory.path().join(name)).unwrap()));
        let expanded_bytes: usize = expected.iter().map(|(_, content)| content.len()).sum();
        let pax = |version| vec!["--format=posix", "--sparse-version", version];
        for format in [vec!["--format=gnu"], vec!["--format=oldgnu"], pax("0.0"), pax("0.1"), pax("1.0")] {
            let mut tar = Command::new("tar");
            let archive =
                tar.args(["--create", "--file=-", "--sparse"]).args(&format).args(names).current_dir(&directory).output().unwrap();
            assert!(archive.status.success(), "{}", String::from_utf8_lossy(&archive.stderr));
            assert!(archive.stdout.len() < expanded_bytes / 2, "{format:?} stored the holes");
            assert!(files(&archive.stdout).unwrap() == expected, "{format:?}");
        }
    }

    #[test]
    fn a_map_must_fit_the_file_and_its_data() {
        let with_map = |map| with_records(&[("GNU.sparse.size", "6"), ("GNU.sparse.map", map)], b"abc");
        assert_eq!(files(&with_map("1,2,3,0,4,1")).unwrap()[0].1, b"\0ab\0c\0");
        for map in ["1", "1,x", "4,1,1,2", "1,2,2,1", "5,2", "1,4", "1,18446744073709551615"] {
            assert!(matches!(files(&with_map(map)), Err(Problem::Archive(_))), "{map}");
        }
        for (version, stored) in [("1", &b"18446744073709551615\n0\n1\n"[..]), ("1", b"1\n0\n1"), ("2", b"0\n")] {
            let archive = with_records(&[("GNU.sparse.major", version), ("GNU.sparse.realsize", "6")], stored);
            assert!(matches!(files(&archive), Err(Problem::Archive(_))), "{stored:?}");
        }
    }

    #[test]
    fn metadata_is_limited_and_content_is_not() {
        let large = "x".repeat(METADATA_BYTES_MAX as usize + 1);
        assert!(matches!(files(&with_records(&[("comment", &large)], b"")), Err(Problem::Archive(_))));
        assert!(for_each_file(&mut with_records(&[], large.as_bytes()).as_slice(), |_| Ok(())).is_ok());
    }
}
