//! The copy of the coordinator's run directory on the user's machine. It follows the run, so that a lost coordinator leaves a record; and
//! it may fall behind, so that a slow connection does not hold up the load.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

use ticketcd_history::event::{Event, Invalid};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::writer::HistoryWriter;

const CHUNK_BYTES: u64 = 256 << 10;

/// The coordinator's end.
pub(super) struct Original {
    directory: PathBuf,
    /// How much of each file was sent, and when it had last been written then.
    sent: HashMap<PathBuf, (u64, SystemTime)>,
}

impl Original {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, sent: HashMap::new() }
    }

    /// Passes on what was written since the last call: the name of a file, an offset, and its bytes from there on.
    pub(super) fn send_changes(&mut self, mut send: impl FnMut(&str, u64, &[u8]) -> io::Result<()>) -> io::Result<()> {
        let run = RunDir::new(&self.directory);
        let listed = [self.directory.clone(), run.members()].into_iter().filter_map(|directory| fs::read_dir(directory).ok());
        for path in listed.flatten().flatten().map(|entry| entry.path()) {
            // One that is gone was not part of the record.
            let Some(metadata) = fs::metadata(&path).ok().filter(fs::Metadata::is_file) else { continue };
            let now = (metadata.len(), metadata.modified()?);
            let before = self.sent.insert(path.clone(), now);
            if before == Some(now) {
                continue;
            }
            // It is written again when the members are known. All others only grow.
            let mut offset = before.filter(|_| path != run.run_info()).map_or(0, |(bytes, _)| bytes);
            let name = path.strip_prefix(&self.directory).unwrap_or(&path).to_string_lossy();
            let mut file = File::open(&path)?;
            file.seek(SeekFrom::Start(offset))?;
            let mut rest = file.take(metadata.len().saturating_sub(offset));
            loop {
                let mut chunk = Vec::new();
                let bytes = rest.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk)? as u64;
                send(&name, offset, &chunk)?;
                offset += bytes;
                if bytes < CHUNK_BYTES {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Writes a change into the copy.
///
/// # Errors
/// When it cannot be written, or its name leads out of the directory.
pub(super) fn apply(copy: &Path, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
    if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(ErrorKind::InvalidFilename.into());
    }
    let path = copy.join(name);
    fs::create_dir_all(path.parent().unwrap_or(copy))?;
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    file.set_len(offset)?;
    file.write_all(bytes)
}

/// Whether enough has arrived to check it.
pub(super) fn has_record(copy: &Path) -> bool {
    let run = RunDir::new(copy);
    run.read_info().is_ok() && run.history().exists()
}

/// Adds to a history that ends early why it does. It stays without its end.
pub(super) fn mark_invalid(copy: &Path, reason: InvalidReason) -> io::Result<()> {
    let history = RunDir::new(copy).history();
    let amended = history.with_extension("new");
    let mut writer = HistoryWriter::create(&amended)?;
    let mut at = 0;
    for event in HistoryReader::open(&history).map_err(io::Error::other)?.map_while(Result::ok) {
        at = at.max(event.time().unwrap_or(0));
        writer.append(&event)?;
    }
    writer.append(&Event::Invalid(Invalid { at, reason }))?;
    writer.flush()?;
    fs::rename(amended, history)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_follows_files_that_grow_and_one_that_is_written_again() {
        let [original, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let mut mirror = Original::new(original.path().to_owned());
        let mut follow = |files: &[(&str, &[u8])]| {
            for (name, content) in files {
                apply(original.path(), name, 0, content).unwrap();
            }
            let mut sent = 0;
            let send = |name: &str, offset, bytes: &[u8]| {
                sent += bytes.len();
                apply(copy.path(), name, offset, bytes)
            };
            mirror.send_changes(send).unwrap();
            for (name, content) in files {
                assert_eq!(fs::read(copy.path().join(name)).unwrap(), *content, "{name}");
            }
            sent
        };
        let long = vec![7; 3 * CHUNK_BYTES as usize];
        follow(&[("run.json", b"a longer first"), ("members/m1.log", b"one"), ("faults.jsonl", b""), ("history.zst", &long)]);
        assert_eq!(follow(&[("run.json", b"second"), ("members/m1.log", b"one two")]), "second two".len());
    }

    #[test]
    fn nothing_is_written_outside_of_the_copy() {
        let parent = tempfile::tempdir().unwrap();
        let outside = parent.path().join("outside");
        for name in ["../outside", outside.to_str().unwrap()] {
            assert_eq!(apply(&parent.path().join("copy"), name, 0, b"x").unwrap_err().kind(), ErrorKind::InvalidFilename);
        }
        assert!(!outside.exists());
    }
}
