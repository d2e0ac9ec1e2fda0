//! What a run depends on outside its scenario: etcd binaries, a catalogue, scripts, snapshots and credentials.
//!
//! A run describes these inputs in `inputs.json`, by their paths and hashes. A run directory is meant to be published, so it has a copy of
//! none of them, apart from the parsed catalogue in `inputs/`. [`Restorer`] finds the files again to repeat the run, and also uses the
//! scripts and snapshots that earlier builds saved. No verdict depends on these files, and the oldest runs don't have them.

mod by_hand;
mod consent;
mod error;
mod find_etcd;
mod gather;
pub(super) mod masking;
mod references;
mod restore;
mod signature;

use std::fs::{self, File};
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use ticketcd_history::blob::to_hex;
use ticketcd_history::integrity;
use ticketcd_history::run_file::{self, RUN_INFO_BYTES_MAX, RunFileError, SCENARIO_BYTES_MAX};

pub use by_hand::describe_hand_faults;
pub use error::InputError;
pub(super) use gather::{Gathered, adopt, missing_script};
pub use restore::Restorer;

/// The file of a run directory that describes its inputs.
const MANIFEST: &str = "inputs.json";

/// The largest script or snapshot that is read from a run directory.
const COPY_BYTES_MAX: u64 = 16 << 20;

/// The content of `inputs.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Inputs {
    etcd: Vec<EtcdInput>,
    files: Vec<FileInput>,
    /// Lets the user who made the run recognise it as their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<String>,
}

/// An etcd binary that a run used.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct EtcdInput {
    /// How the recorded scenario refers to it.
    named: String,
    path: String,
    version: String,
    sha256: String,
}

/// A file that a scenario refers to.
#[derive(Debug, Serialize, Deserialize)]
struct FileInput {
    /// How the scenario refers to it, which may be relative to the working directory.
    named: String,
    /// Where it was, absolute.
    path: String,
    /// Secrets have no hash, because it would let others guess them offline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sha256: Option<String>,
    /// Its saved copy, relative to the run directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    copy: Option<String>,
    /// Set if the copy is not the file itself, but what was read from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    copy_sha256: Option<String>,
}

impl Inputs {
    fn read(directory: &Path) -> Result<Self, InputError> {
        match run_file::read(directory, MANIFEST, RUN_INFO_BYTES_MAX) {
            Ok(text) => serde_json::from_slice(&text).map_err(|error| InputError::Malformed { path: directory.join(MANIFEST), error }),
            Err(RunFileError::Io { error, .. }) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error.into()),
        }
    }

    /// Signs the inputs together with the scenario that the directory already contains, and writes them.
    fn write(mut self, directory: &Path) -> io::Result<()> {
        self.signature = signature::sign(&self.signed_content(&read_scenario(directory)?)?);
        fs::write(directory.join(MANIFEST), serde_json::to_vec_pretty(&self)?)
    }

    /// Whether this user made the run on this machine, with exactly this scenario.
    fn is_own(&self, scenario: &[u8]) -> bool {
        let signed = self.signature.as_deref().zip(self.signed_content(scenario).ok());
        signed.is_some_and(|(signature, content)| signature::verify(&content, signature))
    }

    fn signed_content(&self, scenario: &[u8]) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&(String::from_utf8_lossy(scenario), &self.etcd, &self.files))
    }
}

fn read_scenario(directory: &Path) -> Result<Vec<u8>, RunFileError> {
    run_file::read(directory, "scenario.toml", SCENARIO_BYTES_MAX)
}

/// The SHA-256 of a regular file. A snapshot may also be a data directory, which its database identifies.
fn sha256_of(path: &Path) -> Option<String> {
    let databases = ["member/snap/db", "snap/db", "db"].map(|database| path.join(database));
    let file = std::iter::once(path.to_owned()).chain(databases).find(|file| file.is_file())?;
    Some(to_hex(&File::open(file).and_then(integrity::sha256).ok()?))
}
