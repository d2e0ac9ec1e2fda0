//! Whether the files of a run are the ones that were recorded together.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use ring::digest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::driver::DriverLoss;
use crate::frame::{BoundFile, Closing};
use crate::run_file::{self, MEMBER_LOG_BYTES_MAX};

/// How a history file ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tail {
    /// With its closing frame.
    Closed(Closing),
    /// With a whole frame that is not the closing one: its writer was killed or still runs, or its end was removed.
    NotClosed,
    /// Somewhere inside a frame, or with damage: its writer was killed, or the file was cut or changed.
    /// The field counts the unreadable bytes.
    CutOff { bytes: u64 },
    /// With a frame that does not follow the one before it and should have this number, from 0. Nothing from there on is read.
    Broken { frame: u32, broken: ChainBreak },
}

/// Why a frame does not follow the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChainBreak {
    /// It has another number: frames were removed, doubled or moved.
    Number {
        /// The number it has.
        found: u32,
    },
    /// It carries the hash of other bytes than those before it: a frame was replaced.
    Hash,
    /// It comes after the closing frame.
    AfterClosing,
    /// The closing frame counts other events than there are.
    Totals,
}

/// What is wrong with the files of a run. A run with a flaw cannot pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordFlaw {
    /// The history has no closing frame: the run was killed or still goes on, or the end of the file was removed.
    NotClosed,
    /// The last bytes of the history are damaged or not a whole frame.
    CutOff {
        /// Bytes that were left out.
        bytes: u64,
    },
    /// A frame of the history does not follow the one before it: it and all after it were left out.
    Broken {
        /// The number that the frame should have, from 0.
        frame: u32,
        /// What is wrong with it.
        broken: ChainBreak,
    },
    /// A file is not the one that was there when the history was finished.
    FileChanged {
        /// Its path, relative to the run directory.
        name: String,
    },
    /// A file that was there when the history was finished is missing or cannot be read.
    FileMissing {
        /// Its path, relative to the run directory.
        name: String,
    },
    /// Calls are duplicated or missing: the history was edited, or merged incorrectly.
    Calls {
        /// The first such place.
        first: CallFlaw,
        /// How many there are.
        count: u64,
    },
    /// A driver was lost, and with it the last requests that it sent.
    DriverLost {
        /// `d1`, …
        driver: String,
        /// Why.
        cause: DriverLoss,
    },
}

/// How the calls of a worker differ from the sequence 1, 2, 3, … in which a run records them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CallFlaw {
    /// A request has a sequence number that is not above those before it.
    Duplicate { worker: u32, sequence: u32 },
    /// The requests from `first` to `last` are missing, before a later one or before the worker's last event.
    Missing { worker: u32, first: u32, last: u32 },
    /// A response has no request, or is the second to its request.
    ResponseWithoutRequest { worker: u32, sequence: u32 },
    /// A request has a higher number than the `last` that the worker's last event names.
    BeyondEnd { worker: u32, sequence: u32, last: u32 },
    /// The run has its last event, but a worker of its load has not: requests after its `last` may be missing.
    NotClosed { worker: u32, last: u32 },
}

impl BoundFile {
    /// A file of a run directory as it is now.
    ///
    /// # Errors
    /// When it cannot be read, is no regular file, or lies outside the directory: a shared history may name anything.
    pub fn read(directory: &Path, name: &str) -> io::Result<Self> {
        let (file, _) = run_file::open(directory, name, MEMBER_LOG_BYTES_MAX)?;
        Ok(Self { name: name.to_owned(), sha256: sha256(file)? })
    }
}

/// SHA-256 of a file. Every run hashes its etcd binary, and on a processor without SHA instructions `ring` is much faster than `sha2`.
pub fn sha256(file: File) -> io::Result<[u8; 32]> {
    let mut file = BufReader::with_capacity(1 << 18, file);
    let mut hash = digest::Context::new(&digest::SHA256);
    while !file.fill_buf()?.is_empty() {
        hash.update(file.buffer());
        file.consume(file.buffer().len());
    }
    hash.finish().as_ref().try_into().map_err(io::Error::other)
}

impl Tail {
    /// What is wrong with a history that ends so, and with the files beside it.
    pub fn flaws(&self, directory: &Path) -> Vec<RecordFlaw> {
        match self {
            Self::Closed(closing) => closing.files.iter().filter_map(|file| flaw(directory, file)).collect(),
            Self::NotClosed => vec![RecordFlaw::NotClosed],
            Self::CutOff { bytes } => vec![RecordFlaw::CutOff { bytes: *bytes }],
            Self::Broken { frame, broken } => vec![RecordFlaw::Broken { frame: *frame, broken: *broken }],
        }
    }
}

fn flaw(directory: &Path, recorded: &BoundFile) -> Option<RecordFlaw> {
    let name = recorded.name.clone();
    match BoundFile::read(directory, &name) {
        Ok(file) if file == *recorded => None,
        Ok(_) => Some(RecordFlaw::FileChanged { name }),
        Err(_) => Some(RecordFlaw::FileMissing { name }),
    }
}
