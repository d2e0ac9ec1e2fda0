//! Describing the inputs of a run before it starts, and saving its parsed catalogue.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use itertools::Itertools as _;
use sha2::{Digest, Sha256};
use ticketcd_base::settings::types::Dataset;
use ticketcd_history::blob::to_hex;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_shop::dataset::listing;
use ticketcd_testbed::release;

use super::references::{self, Role};
use super::{EtcdInput, FileInput, Inputs, masking, sha256_of};
use crate::scenario::Scenario;

/// The parsed catalogue, and its folder in a run directory.
const CATALOGUE: &str = "inputs/catalogue.json";
const COPIES: &str = "inputs";

/// An argument of a script whose file name contains one of these is taken for a credential, and is not even hashed.
const SECRET_NAMES: [&str; 10] = ["key", "secret", "token", "passw", "credential", "kubeconfig", ".env", ".netrc", ".p12", "id_"];

/// The scenario and the inputs of a run, ready to be written to its directory.
#[derive(Default)]
pub(in crate::run) struct Gathered {
    /// The text of the scenario. It names a cached etcd by its version, which means the same on any machine, and has no secrets.
    pub(in crate::run) scenario: String,
    inputs: Inputs,
    catalogue: Option<Vec<u8>>,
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
        masking::hide_secrets(&mut scenario);
        let mut gathered = Self { scenario: scenario.to_toml(), inputs, catalogue: None };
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
        let saved = listing::to_saved(listing);
        let copy_sha256 = Some(to_hex(&Sha256::digest(&saved)));
        self.inputs.files.push(FileInput {
            named,
            path,
            sha256: Some(listing.sha256.clone()),
            copy: Some(CATALOGUE.to_owned()),
            copy_sha256,
        });
        self.catalogue = Some(saved);
    }

    fn add_file(&mut self, role: Role, named: String) {
        let Ok(path) = std::path::absolute(&named) else { return };
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let sha256 = match role {
            Role::Secret => None,
            Role::Snapshot | Role::Certificate => sha256_of(&path),
            _ if !path.is_file() => return,
            Role::Program if references::installed_name(&named).is_some() => return,
            Role::Argument if is_named_like_a_secret(&name) || is_hidden_or_private(&path, &name) => None,
            Role::Program | Role::Script | Role::Argument => sha256_of(&path),
        };
        self.inputs.files.push(FileInput { named, path: path.display().to_string(), sha256, copy: None, copy_sha256: None });
    }

    pub(in crate::run) fn write(self, directory: &Path) -> io::Result<()> {
        fs::write(RunDir::new(directory).scenario(), &self.scenario)?;
        self.write_inputs(directory)
    }

    fn write_inputs(self, directory: &Path) -> io::Result<()> {
        if let Some(catalogue) = &self.catalogue {
            fs::create_dir_all(directory.join(COPIES))?;
            fs::write(directory.join(CATALOGUE), catalogue)?;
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

fn is_named_like_a_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    !references::has_script_extension(&name) && SECRET_NAMES.iter().any(|part| name.contains(part))
}

/// Programs keep their passwords in files such as `.pgpass` and `.kube/config`, and usually insist that nobody else may read them.
fn is_hidden_or_private(path: &Path, name: &str) -> bool {
    let is_private = path.metadata().is_ok_and(|file| file.mode() & 0o044 == 0);
    !references::has_script_extension(name) && (name.starts_with('.') || is_private)
}
