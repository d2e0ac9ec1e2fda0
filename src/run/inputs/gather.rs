//! Describing the inputs of a run before it starts, and saving those that may be shared.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use itertools::Itertools as _;
use sha2::{Digest, Sha256};
use ticketcd_base::settings::types::Dataset;
use ticketcd_base::terminal::announce_once;
use ticketcd_history::blob::to_hex;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_testbed::{release, snapshot};

use super::references::{self, Role};
use super::{COPY_BYTES_MAX, EtcdInput, FileInput, Inputs, SNAPSHOT_BYTES_MAX, sha256_of};
use crate::scenario::Scenario;

/// The folder of a run directory that contains the saved files.
const COPIES: &str = "inputs";

/// An argument of a script whose file name contains one of these is taken for a credential.
const SECRET_NAMES: [&str; 10] = ["key", "secret", "token", "passw", "credential", "kubeconfig", ".env", ".netrc", ".p12", "id_"];

/// The scenario and the inputs of a run, ready to be written to its directory.
#[derive(Default)]
pub(in crate::run) struct Gathered {
    /// The text of the scenario. It names a cached etcd by its version, which means the same on any machine.
    pub(in crate::run) scenario: String,
    inputs: Inputs,
    /// The name and the content of each saved file.
    copies: Vec<(String, Vec<u8>)>,
}

impl Gathered {
    /// Reads the inputs of a prepared scenario, whose members start with `etcd`. It blocks, because it hashes binaries and snapshots.
    pub(in crate::run) fn of(mut scenario: Scenario, etcd: &EtcdInfo) -> Self {
        let mut inputs = Inputs::default();
        let builds = references::etcd_names(&mut scenario).into_iter().map(|name| name.clone()).unique();
        let builds: Vec<_> = builds.filter_map(|name| describe_etcd(&name, etcd).map(|build| (name, build))).collect();
        for name in references::etcd_names(&mut scenario) {
            if let Some((_, build)) = builds.iter().find(|(original, _)| original == name) {
                name.clone_from(&build.named);
            }
        }
        inputs.etcd.extend(builds.into_iter().map(|(_, build)| build).unique());
        let mut gathered = Self { scenario: scenario.to_toml(), inputs, copies: Vec::new() };
        gathered.add_catalogue(&scenario.dataset);
        for (role, named) in references::files(&scenario).into_iter().unique_by(|(_, named)| named.clone()) {
            gathered.add_file(role, named);
        }
        gathered
    }

    fn add_catalogue(&mut self, dataset: &Dataset) {
        let Some((file, listing)) = dataset.catalogue.as_ref().zip(dataset.listing()) else { return };
        let named = file.path.display().to_string();
        let path = std::path::absolute(&named).map_or_else(|_| named.clone(), |path| path.display().to_string());
        let copy = self.add_copy(&file.path.file_name().unwrap_or_default().to_string_lossy(), listing.bytes.clone());
        self.inputs.files.push(FileInput { named, path, sha256: Some(to_hex(&Sha256::digest(&listing.bytes))), copy: Some(copy) });
    }

    fn add_file(&mut self, role: Role, named: String) {
        let Ok(path) = std::path::absolute(&named) else { return };
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let (sha256, copy) = match role {
            Role::Secret => (None, None),
            Role::Snapshot => match read_small(&path, SNAPSHOT_BYTES_MAX).filter(|content| is_like_a_fixture(content)) {
                Some(content) => {
                    let (sha256, copy) = (to_hex(&Sha256::digest(&content)), self.add_copy(&name, content));
                    announce_once(&format!(
                        "note: the snapshot is saved with the run as {copy}, with all its values. If they are confidential, delete \
                         that file before you share the run"
                    ));
                    (Some(sha256), Some(copy))
                }
                None => (sha256_of(&path), None),
            },
            Role::Certificate => (sha256_of(&path), None),
            _ if !path.is_file() => return,
            Role::Program if references::installed_name(&named).is_some() => return,
            Role::Argument if is_named_like_a_secret(&name) || is_hidden_or_private(&path, &name) => (None, None),
            Role::Program | Role::Script | Role::Argument => match read_small(&path, COPY_BYTES_MAX) {
                Some(content) if has_private_key(&content) => (None, None),
                Some(content) => (Some(to_hex(&Sha256::digest(&content))), Some(self.add_copy(&name, content))),
                None => (sha256_of(&path), None),
            },
        };
        self.inputs.files.push(FileInput { named, path: path.display().to_string(), sha256, copy });
    }

    /// A copy keeps its file name, because interpreters go by the extension. Returns its path in the run directory.
    fn add_copy(&mut self, name: &str, content: Vec<u8>) -> String {
        let mut copy = format!("{COPIES}/{name}");
        if self.copies.iter().any(|(other, _)| *other == copy) {
            copy = format!("{COPIES}/{}-{name}", self.copies.len() + 1);
        }
        self.copies.push((copy.clone(), content));
        copy
    }

    pub(in crate::run) fn write(self, directory: &Path) -> io::Result<()> {
        fs::write(RunDir::new(directory).scenario(), &self.scenario)?;
        self.write_inputs(directory)
    }

    fn write_inputs(self, directory: &Path) -> io::Result<()> {
        for (copy, content) in &self.copies {
            fs::create_dir_all(directory.join(COPIES))?;
            fs::write(directory.join(copy), content)?;
        }
        self.inputs.write(directory)
    }
}

/// Marks a run that was conducted in a pod as the user's own, and saves its only input from this machine, the catalogue.
pub(in crate::run) fn adopt(directory: &Path, dataset: &Dataset) {
    let mut gathered = Gathered::default();
    gathered.add_catalogue(dataset);
    // The verdict depends on neither, and without the mark a rerun only asks for consent.
    if let Err(error) = gathered.write_inputs(directory)
        && dataset.catalogue.is_some()
    {
        tracing::warn!("cannot save the catalogue with the run: {error}");
    }
}

/// The script that a scenario passes to an interpreter, if there is no such file. The interpreter would start, and then fail every order.
pub(in crate::run) fn missing_script(scenario: &Scenario) -> Option<String> {
    let is_missing = |(role, path): &(Role, String)| *role == Role::Script && !path.contains(' ') && !Path::new(path).exists();
    references::files(scenario).into_iter().find(is_missing).map(|(_, path)| path)
}

fn describe_etcd(name: &str, first: &EtcdInfo) -> Option<EtcdInput> {
    let EtcdInfo { path, version, sha256, .. } = if first.path == name { first.clone() } else { release::resolve(Some(name)).ok()?.info() };
    let is_cached = release::cache_directory().is_ok_and(|cache| Path::new(&path) == cache.join("etcd").join(&version).join("etcd"));
    Some(EtcdInput { named: if is_cached { version.clone() } else { path.clone() }, path, version, sha256 })
}

fn read_small(path: &Path, bytes_max: u64) -> Option<Vec<u8>> {
    path.metadata().ok().filter(|file| file.is_file() && file.len() <= bytes_max).and_then(|_| fs::read(path).ok())
}

/// Compression hides both the size of a backup and the private keys in it, so the unpacked database decides.
fn is_like_a_fixture(file: &[u8]) -> bool {
    snapshot::bare_database(file, SNAPSHOT_BYTES_MAX).is_some_and(|database| !has_key_marker(&database))
}

fn is_named_like_a_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    !references::has_script_extension(&name) && SECRET_NAMES.iter().any(|part| name.contains(part))
}

/// Programs keep their passwords in files such as `.pgpass` and `.kube/config`, and usually insist that nobody else may read them.
fn is_hidden_or_private(path: &Path, name: &str) -> bool {
    let is_private = path.metadata().is_ok_and(|file| file.mode() & 0o044 == 0);
    !references::has_script_extension(name) && (name.starts_with('.') || is_private)
}

/// Only text is searched, because any program that reads keys contains their marker.
fn has_private_key(content: &[u8]) -> bool {
    std::str::from_utf8(content).is_ok() && has_key_marker(content)
}

fn has_key_marker(content: &[u8]) -> bool {
    String::from_utf8_lossy(content).contains("PRIVATE KEY-----")
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    fn is_saved(content: &[u8]) -> bool {
        let (file, mut gathered) = (tempfile::NamedTempFile::new().unwrap(), Gathered::default());
        fs::write(&file, content).unwrap();
        gathered.add_file(Role::Snapshot, file.path().display().to_string());
        !gathered.copies.is_empty()
    }

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut packed = Vec::new();
        flate2::read::GzEncoder::new(content, flate2::Compression::fast()).read_to_end(&mut packed).unwrap();
        packed
    }

    #[test]
    fn compression_hides_neither_the_size_of_a_snapshot_nor_a_private_key() {
        // A database is recognised by the magic number behind its first page header.
        let header = [&[0; 16][..], &0xed0c_daed_u32.to_le_bytes()].concat();
        for (more, expected) in [(Vec::new(), true), (vec![0; 1 << 20], false), (b"-----BEGIN PRIVATE KEY-----".to_vec(), false)] {
            let database = [header.clone(), more].concat();
            assert!(!is_saved(&gzip(&gzip(&database))));
            for file in [gzip(&database), zstd::encode_all(&database[..], 1).unwrap(), database] {
                assert_eq!(is_saved(&file), expected);
            }
        }
        let tar = [&[0; 257][..], b"ustar", &[0; 250], &header].concat();
        assert!(!is_saved(&tar) && !is_saved(&gzip(&tar)));
    }
}
