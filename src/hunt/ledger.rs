//! The ledger of a hunt: `hunt.jsonl`, a line of JSON for each finished run, so that the same command resumes where it ended.
//!
//! The first line identifies the hunt. A line counts once its line break is written: a process that dies while it writes
//! leaves a part of a line, which is removed when the hunt is resumed, and its run is run again.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use ticketcd_history::io_reason;

use super::generate::GENERATOR_VERSION;
use super::record::Record;
use crate::run::RunError;

/// Name of the file in the hunt's directory.
pub const FILE_NAME: &str = "hunt.jsonl";

/// Version of the shape of the ledger.
const FORMAT_VERSION: u32 = 1;

/// What identifies a hunt: the first line of its ledger.
#[derive(Serialize, Deserialize)]
pub struct HuntId {
    /// Version of the shape of the ledger.
    pub format_version: u32,
    /// Version of how scenarios are generated.
    #[serde(rename = "draw_version")]
    pub generator_version: u32,
    pub seed: u64,
    pub etcd_version: String,
    /// SHA-256 of the etcd binary.
    pub etcd_sha256: String,
}

impl HuntId {
    /// A hunt with this seed on this build of etcd, generated and written by this version of the program.
    pub fn new(seed: u64, etcd_version: String, etcd_sha256: String) -> Self {
        Self { format_version: FORMAT_VERSION, generator_version: GENERATOR_VERSION, seed, etcd_version, etcd_sha256 }
    }

    /// What differs from another one, in words; nothing if it is the same.
    fn difference(&self, other: &Self) -> Option<String> {
        let Self { format_version: format, generator_version: generator, seed, etcd_version: etcd, .. } = self;
        let another = "it was started by another version of ticketcd";
        Some(if *format != other.format_version {
            format!("{another} (format version {}, not {format})", other.format_version)
        } else if *generator != other.generator_version {
            format!("{another} (draw version {}, not {generator})", other.generator_version)
        } else if *seed != other.seed {
            format!("its seed is {}, not {seed}", other.seed)
        } else if *etcd != other.etcd_version {
            format!("it runs etcd {}, not {etcd}", other.etcd_version)
        } else if self.etcd_sha256 != other.etcd_sha256 {
            format!("it runs another build of etcd {etcd}")
        } else {
            return None;
        })
    }
}

/// What to do about a directory that cannot be used.
const REMEDY: &str = "pass another directory with --out";

fn failed(path: &Path, error: &io::Error) -> RunError {
    RunError::NotCarriedOut(format!("cannot read or write {}: {}", path.display(), io_reason(error)))
}

/// An open ledger. While it is open, no other process can open it.
#[derive(Debug)]
pub struct Ledger {
    path: PathBuf,
    file: File,
}

impl Ledger {
    /// Opens the ledger in a directory, or begins one, and returns the runs that are finished.
    ///
    /// # Errors
    /// When it is in use, of another hunt, or cannot be read or written. Also when the directory has other files and no ledger: a hunt
    /// removes the directories of its runs, so it needs a directory of its own.
    pub fn open(directory: &Path, hunt_id: &HuntId) -> Result<(Self, Vec<Record>), RunError> {
        let path = directory.join(FILE_NAME);
        let failed = |error| failed(&path, &error);
        let has_other_files = fs::read_dir(directory).map_err(failed)?.flatten().any(|entry| entry.file_name() != FILE_NAME);
        let no_hunt = || RunError::Refused(format!("{} is not empty, and contains no hunt to resume; {REMEDY}", directory.display()));
        if has_other_files && !path.exists() {
            return Err(no_hunt());
        }
        let mut file = OpenOptions::new().read(true).append(true).create(true).open(&path).map_err(failed)?;
        let in_use = format!("another hunt is running in {}; wait until it ends, or {REMEDY}", directory.display());
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => RunError::Refused(in_use),
            TryLockError::Error(error) => failed(error),
        })?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map_err(failed)?;
        let whole = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |position| position + 1);
        let mut ledger = Self { path: path.clone(), file };
        if whole == 0 {
            // Only a hunt that died while it wrote its first line leaves no whole line.
            let first_line = serde_json::to_vec(hunt_id).map_err(|error| failed(error.into()))?;
            if has_other_files || !first_line.starts_with(&bytes) {
                return Err(no_hunt());
            }
            ledger.file.set_len(0).map_err(failed)?;
            ledger.append(hunt_id)?;
            return Ok((ledger, Vec::new()));
        }
        // The file is changed only once it has proved to be this hunt's ledger.
        let records = ledger.read(&bytes[..whole], hunt_id)?;
        ledger.file.set_len(whole as u64).map_err(failed)?;
        Ok((ledger, records))
    }

    fn read(&self, bytes: &[u8], hunt_id: &HuntId) -> Result<Vec<Record>, RunError> {
        let path = self.path.display();
        let malformed = |line: usize, reason: String| {
            RunError::Refused(format!("cannot resume {path}: line {line} is not a completed run of a hunt ({reason}); {REMEDY}"))
        };
        let mut lines = bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let first = lines.next().unwrap_or_default();
        let theirs: HuntId = serde_json::from_slice(first).map_err(|error| malformed(1, error.to_string()))?;
        if let Some(difference) = hunt_id.difference(&theirs) {
            return Err(RunError::Refused(format!("{path} belongs to another hunt: {difference}; {REMEDY}")));
        }
        let mut records: Vec<Record> = Vec::new();
        for (line, text) in (2..).zip(lines) {
            let record: Record = serde_json::from_slice(text).map_err(|error| malformed(line, error.to_string()))?;
            if records.iter().any(|earlier| earlier.run == record.run) {
                return Err(malformed(line, format!("run {} is listed twice", record.run)));
            }
            records.push(record);
        }
        Ok(records)
    }

    /// Appends a line, such as a finished run, through to the disk.
    pub fn append(&mut self, line: &impl Serialize) -> Result<(), RunError> {
        let mut line = serde_json::to_vec(line).map_err(|error| failed(&self.path, &error.into()))?;
        line.push(b'\n');
        self.file.write_all(&line).and_then(|()| self.file.sync_data()).map_err(|error| failed(&self.path, &error))
    }
}

#[cfg(test)]
mod tests {
    use super::super::generate::generate;
    use super::*;

    fn hunt_id() -> HuntId {
        HuntId::new(7, "3.5.30".to_owned(), "abc".to_owned())
    }

    fn record(run: u32) -> Record {
        Record::planned(run, &generate(7, run).unwrap())
    }

    /// A ledger with two finished runs.
    fn two() -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let (mut ledger, records) = Ledger::open(directory.path(), &hunt_id()).unwrap();
        assert_eq!(records, []);
        ledger.append(&record(1)).unwrap();
        ledger.append(&record(2)).unwrap();
        directory
    }

    fn append(directory: &Path, bytes: &[u8]) {
        OpenOptions::new().append(true).open(directory.join(FILE_NAME)).unwrap().write_all(bytes).unwrap();
    }

    #[test]
    fn what_was_appended_is_read_back_and_goes_on() {
        let directory = two();
        let (mut ledger, records) = Ledger::open(directory.path(), &hunt_id()).unwrap();
        assert_eq!(records, [record(1), record(2)]);
        // Of several runs at the same time, a later one may end first.
        ledger.append(&record(4)).unwrap();
        drop(ledger);
        assert_eq!(Ledger::open(directory.path(), &hunt_id()).unwrap().1.len(), 3);
    }

    #[test]
    fn a_part_of_a_line_is_removed_wherever_it_was_cut_off() {
        let line = serde_json::to_vec(&record(3)).unwrap();
        for length in [1, line.len() / 2, line.len()] {
            let directory = two();
            append(directory.path(), &line[..length]);
            let (mut ledger, records) = Ledger::open(directory.path(), &hunt_id()).unwrap();
            assert_eq!(records, [record(1), record(2)], "{length} bytes of a line");
            ledger.append(&record(3)).unwrap();
            drop(ledger);
            assert_eq!(Ledger::open(directory.path(), &hunt_id()).unwrap().1, [record(1), record(2), record(3)]);
        }
    }

    #[test]
    fn a_ledger_that_was_cut_off_in_its_first_line_begins_anew() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE_NAME), b"{\"format_ver").unwrap();
        assert_eq!(Ledger::open(directory.path(), &hunt_id()).unwrap().1, []);
        assert_eq!(Ledger::open(directory.path(), &hunt_id()).unwrap().1, []);
    }

    #[test]
    fn another_hunt_is_refused_with_the_difference() {
        let directory = two();
        let refused = |hunt_id: HuntId| Ledger::open(directory.path(), &hunt_id).unwrap_err().to_string();
        assert!(refused(HuntId { seed: 8, ..hunt_id() }).contains("its seed is 7, not 8"));
        assert!(refused(HuntId { etcd_version: "3.5.1".to_owned(), ..hunt_id() }).contains("it runs etcd 3.5.30, not 3.5.1"));
        assert!(refused(HuntId { etcd_sha256: "def".to_owned(), ..hunt_id() }).contains("another build of etcd 3.5.30"));
        assert!(refused(HuntId { generator_version: 99, ..hunt_id() }).contains("another version of ticketcd"));
    }

    #[test]
    fn lines_of_something_else_are_refused_by_number() {
        let again = serde_json::to_vec(&record(2)).unwrap();
        for bytes in [&b"hello\n"[..], b"{}\n", &[&again[..], b"\n"].concat()] {
            let directory = two();
            append(directory.path(), bytes);
            let error = Ledger::open(directory.path(), &hunt_id()).unwrap_err();
            assert!(matches!(&error, RunError::Refused(text) if text.contains("line 4 is not a completed run")), "{error}");
        }
    }

    #[test]
    fn two_hunts_do_not_share_a_directory() {
        let directory = tempfile::tempdir().unwrap();
        let _open = Ledger::open(directory.path(), &hunt_id()).unwrap();
        assert!(
            matches!(Ledger::open(directory.path(), &hunt_id()), Err(RunError::Refused(text)) if text.contains("another hunt is running"))
        );
    }
}
