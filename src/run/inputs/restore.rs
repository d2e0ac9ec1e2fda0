//! Turning the scenarios of recorded runs into scenarios that work on this machine.
//!
//! This has two steps, because a run directory may come from a stranger. [`Restorer::scenario`] executes and writes nothing that the
//! directory chose, and collects what needs the user's consent. [`Restorer::finish`] may be called only with that consent.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use itertools::Itertools as _;
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use ticketcd_base::settings::catalogue::{ColumnNames, Listing};
use ticketcd_history::blob::to_hex;
use ticketcd_history::run_file::{self, RunFileError};
use ticketcd_history::run_info::{EtcdInfo, RunInfo};
use ticketcd_history::text;
use ticketcd_shop::dataset::listing;
use ticketcd_testbed::release::{self, Installed};
use ticketcd_testbed::testbed::{Backend, PerMember};

use super::find_etcd::{self, Choice};
use super::references::{self, Role};
use super::{COPY_BYTES_MAX, EtcdInput, FileInput, InputError, Inputs, by_hand, consent, read_scenario, sha256_of};
use crate::scenario::{self, Scenario, fingerprint};

/// Prepares one or more recorded runs for being repeated. All of its methods block.
#[derive(Default)]
pub struct Restorer {
    /// The etcd that the user wants the members to start with, instead of the recorded one.
    replacement: Option<String>,
    /// What `replacement` has replaced in the earlier runs.
    replaced: Option<PerMember<String>>,
    installed: OnceCell<Vec<Installed>>,
    /// The name of each etcd that will run, with the build that it stands in for.
    builds: Vec<(String, EtcdInput)>,
    /// The saved files that are needed, by the place that they will be copied to.
    copies: BTreeMap<PathBuf, SavedFile>,
    /// The files that the user has to supply.
    missing: Vec<String>,
    actions: Vec<String>,
    notes: Vec<String>,
}

struct SavedFile {
    run_directory: PathBuf,
    name: String,
    sha256: String,
}

/// A run directory that is being read.
struct Recording<'a> {
    directory: &'a Path,
    inputs: Inputs,
    is_own: bool,
}

impl Restorer {
    pub fn new(etcd: Option<String>) -> Self {
        Self { replacement: etcd, ..Self::default() }
    }

    /// The scenario of a recorded run, with the paths of this machine.
    ///
    /// # Errors
    /// When the directory is damaged, or a file that the run needs is not available.
    pub fn scenario(&mut self, directory: &Path, info: &RunInfo) -> Result<Scenario, InputError> {
        let (bytes, inputs) = (read_scenario(directory)?, Inputs::read(directory)?);
        let path = directory.join("scenario.toml");
        let decoded = text::decode(&bytes).map_err(|error| RunFileError::Io { path: path.clone(), error })?;
        let mut scenario = scenario::parse_recorded(&path.display().to_string(), &String::from_utf8_lossy(&decoded))?;
        let is_own = inputs.is_own(&bytes);
        let run = Recording { directory, inputs, is_own };
        let is_edited = to_hex(&Sha256::digest(&bytes)) != info.scenario_sha256;
        self.add_hand_faults(&run, info.seed, is_edited, &mut scenario);
        // Snapshots are kept apart because they need no consent. Otherwise a saved snapshot could be run as a script with the same name.
        let key = |role, named: &str| (role == Role::Snapshot, named.to_owned());
        let mut moved = BTreeMap::new();
        let actions_before = self.actions.len();
        for (role, named) in references::files(&scenario) {
            moved.extend(self.find_file(&run, role, &named)?.filter(|path| *path != named).map(|path| (key(role, &named), path)));
        }
        if !self.missing.is_empty() {
            return Err(InputError::MissingFiles { files: self.missing.drain(..).unique().collect() });
        }
        if !run.is_own {
            // The commands are shown as they were recorded, and before the saved files that they use.
            self.actions.splice(actions_before..actions_before, consent::actions(&scenario));
            // Its `inputs.json` can point a harmless name at any other file.
            let is_redirected = |is_snapshot: bool, path: &str| !is_snapshot && !self.copies.contains_key(Path::new(path));
            let redirected = moved.iter().filter(|((is_snapshot, _), path)| is_redirected(*is_snapshot, path));
            let redirections = redirected.map(|((_, named), path)| format!("use {path} in place of {named}")).collect_vec();
            // Where nothing needs consent, nothing runs and no credential is sent.
            if self.actions.len() > actions_before {
                self.actions.extend(redirections);
            }
        }
        references::visit_files(&mut scenario, &mut |role, named| moved.get(&key(role, named)).cloned());
        self.find_builds(&run, &info.etcd, &mut scenario)?;
        let names = scenario.dataset.column_names();
        let listing = scenario.dataset.catalogue.as_ref().map(|file| self.saved_catalogue(&run, &file.path, &names)).transpose()?;
        Ok(scenario.with_listing(listing))
    }

    /// Schedules the faults that were injected by hand, and notes for each whether that was possible.
    fn add_hand_faults(&mut self, run: &Recording<'_>, seed: u64, is_edited: bool, scenario: &mut Scenario) {
        let planned = if is_edited { None } else { Some(scenario.scaled().fault_plan(seed).faults.len()) };
        let faults = match by_hand::read(run.directory, planned) {
            Ok(faults) => faults,
            Err(error) => return self.notes.push(format!("if any faults were injected by hand, they are not replayed: {error}")),
        };
        for fault in faults {
            if let Err(error) = fault.add_to(scenario, seed) {
                self.notes.push(format!("{fault} was injected by hand and is not replayed, because {error}"));
                continue;
            }
            self.notes.push(format!("replaying a fault that was injected by hand: {fault}"));
            // The signature covers only the scenario. For someone else's run, the user is shown all faults in any case.
            if run.is_own && scenario.cluster.exists() {
                self.actions.push(format!("inject a fault into the existing cluster that was injected by hand: {fault}"));
            }
        }
    }

    /// The catalogue is part of the experiment, like the scenario, so it always comes from the run directory. It needs no consent.
    fn saved_catalogue(&mut self, run: &Recording<'_>, named: &Path, names: &ColumnNames) -> Result<Arc<Listing>, InputError> {
        let recorded = run.inputs.files.iter().find(|file| Path::new(&file.named) == named);
        let is_saved = |file: &&FileInput| file.copy.as_ref().is_some_and(|copy| run.directory.join(copy).exists());
        let Some(FileInput { path, sha256: Some(sha256), copy: Some(copy), copy_sha256, .. }) = recorded.filter(is_saved) else {
            return Err(InputError::NoCatalogue { directory: run.directory.to_owned() });
        };
        if run.is_own && sha256_of(Path::new(path)).is_some_and(|now| now != *sha256) {
            self.notes.push(format!("{path} has changed since the run, so the saved copy of the catalogue is used"));
        }
        let sha256 = copy_sha256.as_ref().unwrap_or(sha256).clone();
        let bytes = SavedFile { run_directory: run.directory.to_owned(), name: copy.clone(), sha256 }.read(listing::SAVED_BYTES_MAX)?;
        listing::parse_with(bytes, names, None)
            .map(Arc::new)
            .map_err(|error| InputError::Catalogue { path: run.directory.join(copy), error })
    }

    /// What the runs would do that needs the user's consent. Each entry continues the sentence "it would…".
    pub fn actions(&self) -> Vec<&str> {
        self.actions.iter().map(String::as_str).unique().collect()
    }

    /// Copies the saved files into place and installs the etcd that is missing. Returns a sentence for each input that differs from the
    /// recorded one, and for each fault that was injected by hand.
    ///
    /// # Errors
    /// When a saved file was changed or cannot be copied, or an etcd is not available.
    pub fn finish(mut self) -> Result<Vec<String>, InputError> {
        for (target, saved) in &self.copies {
            saved.copy_to(target)?;
        }
        for (name, used) in self.builds.iter().unique() {
            let now = release::resolve(Some(name)).map_err(|error| InputError::NoEtcd { name: name.clone(), error: error.into() })?;
            if !used.sha256.is_empty() && now.sha256 != used.sha256 {
                self.notes.push(format!(
                    "the etcd binary differs from the recorded one: the run used etcd {} (SHA-256 {:.12}), and this is etcd {} (SHA-256 \
                     {:.12}) at {}",
                    used.version,
                    used.sha256,
                    now.version,
                    now.sha256,
                    now.path.display()
                ));
            }
        }
        Ok(self.notes.into_iter().unique().collect())
    }

    fn find_builds(&mut self, run: &Recording<'_>, first: &EtcdInfo, scenario: &mut Scenario) -> Result<(), InputError> {
        let cluster = &mut scenario.cluster;
        let has_binary = !cluster.exists() && cluster.image.is_none() && cluster.backend != Backend::Kubernetes;
        if has_binary && cluster.etcd.is_none() && !first.path.is_empty() {
            cluster.etcd = Some(first.path.clone().into());
        }
        let replacement = self.replacement.clone();
        if let Some(replacement) = &replacement {
            let recorded = cluster.etcd.take().unwrap_or_else(|| String::new().into());
            if !has_binary {
                return Err(InputError::NoBinaryToReplace);
            }
            if *self.replaced.get_or_insert_with(|| recorded.clone()) != recorded {
                return Err(InputError::SeveralBuilds);
            }
            self.builds.extend(recorded.named().iter().map(|named| (replacement.clone(), run.etcd(named, first))));
        }
        for name in references::etcd_names(scenario) {
            let used = run.etcd(name, first);
            *name = self.find_build(&used, run.is_own)?;
            self.builds.push((name.clone(), used));
        }
        if let Some(replacement) = replacement {
            scenario.cluster.etcd = Some(replacement.into());
        }
        Ok(())
    }

    fn find_build(&mut self, used: &EtcdInput, is_own: bool) -> Result<String, InputError> {
        // Whoever rebuilds their etcd in place and repeats a run wants to test the new build.
        if is_own && Path::new(&used.path).is_file() {
            return Ok(used.path.clone());
        }
        match find_etcd::choose(used, self.installed.get_or_init(|| release::installed().unwrap_or_default()))? {
            Choice::Trusted(name) => Ok(name),
            Choice::NeedsConsent(name) => {
                self.actions.push(format!("run {name} as etcd"));
                Ok(name)
            }
        }
    }

    /// Where a file of the run is on this machine. `None` for a word of a command that stays as it is.
    fn find_file(&mut self, run: &Recording<'_>, role: Role, named: &str) -> Result<Option<String>, InputError> {
        let recorded = run.inputs.files.iter().find(|file| file.named == named);
        let is_word_of_command = matches!(role, Role::Program | Role::Script | Role::Argument);
        if recorded.is_none() && is_word_of_command {
            let is_missing_program = role == Role::Program && !Path::new(named).exists();
            return Ok(references::installed_name(named).filter(|_| is_missing_program).map(str::to_owned));
        }
        let (sha256, copy) = recorded.map_or((None, None), |file| (file.sha256.as_ref(), file.copy.as_ref()));
        // Users may have deleted the snapshot that an earlier build saved, so that they could share the run.
        let copy = copy.filter(|copy| role != Role::Snapshot || run.directory.join(copy).exists());
        let original = recorded.map_or(named, |file| &file.path);
        // The user supplies a file that is not saved by putting it into the current directory.
        let supplied = Path::new(named).file_name().filter(|_| copy.is_none()).and_then(|name| std::path::absolute(name).ok());
        let supplied = supplied.map(|path| path.display().to_string());
        let existing = |places: [&str; 2]| {
            let places = places.into_iter().map(str::to_owned).chain(supplied.clone());
            places.filter(|place| Path::new(place).exists()).unique().collect_vec()
        };
        let is_same = |place: &String| sha256.is_some() && sha256_of(Path::new(place)).as_ref() == sha256;
        let is_moved = |place: &String| !std::path::absolute(place).is_ok_and(|place| place == Path::new(original));
        if let Some(same) = existing([named, original]).into_iter().filter(is_same).min_by_key(|place| run.is_own && is_moved(place)) {
            // An identical script in another directory would load the modules that lie beside it there.
            if is_word_of_command && is_moved(&same) {
                self.actions.push(format!("use {same} in place of {original}"));
            }
            return Ok(Some(same));
        }
        // As with etcd, a user who has edited their own script wants to test the new one.
        let other = existing([original, named]).into_iter().next().filter(|_| run.is_own || copy.is_none());
        match (other, sha256.zip(copy)) {
            (Some(other), _) => {
                if let Some(sha256) = sha256 {
                    let saved = copy.map(|copy| format!(", which is saved as {}", run.directory.join(copy).display())).unwrap_or_default();
                    self.notes.push(format!("{other} differs from the file that the run used (SHA-256 {sha256:.12}){saved}"));
                }
                // The current directory may be a stranger's too, so a file there is not trusted for having the right name.
                if !run.is_own && role == Role::Snapshot {
                    // Its key names would end up in the new run.
                    self.actions.push(format!("start from your data in {other}, which is not the snapshot that the run used"));
                } else if !run.is_own && sha256.is_some() && is_word_of_command {
                    self.actions.push(format!("use {other}, which differs from the {original} that the run used"));
                } else if other != original && !matches!(role, Role::Snapshot | Role::Certificate) {
                    self.actions.push(format!("use {other} in place of {original}"));
                }
                Ok(Some(other))
            }
            // A snapshot is only read, so it needs no consent and can stay where it is.
            (None, Some((sha256, copy))) if role == Role::Snapshot => {
                SavedFile { run_directory: run.directory.to_owned(), name: copy.clone(), sha256: sha256.clone() }.read(COPY_BYTES_MAX)?;
                let path = run.directory.join(copy);
                Ok(Some(std::path::absolute(&path).unwrap_or(path).display().to_string()))
            }
            (None, Some((sha256, copy))) => self.plan_copy(run, copy, sha256).map(Some),
            (None, None) => {
                self.missing.push(sha256.map_or_else(|| named.to_owned(), |sha256| format!("{named} (SHA-256 {sha256:.12})")));
                Ok(None)
            }
        }
    }

    /// A saved file runs from the cache. In the run directory it may have lost its permissions, and it could load neighbours that the
    /// user was never shown. A temporary directory would not outlast the run, as a hook that heals a member must.
    fn plan_copy(&mut self, run: &Recording<'_>, name: &str, sha256: &str) -> Result<String, InputError> {
        // This rejects a name that leads out of the directory, before it becomes part of another path.
        run_file::open(run.directory, name, COPY_BYTES_MAX)?;
        let contents = run.inputs.files.iter().map(|FileInput { copy, sha256, .. }| format!("{copy:?} {sha256:?}")).join("\n");
        let cache = release::cache_directory().map_err(|error| InputError::Cache(error.into()))?;
        let target = cache.join("saved").join(format!("{:.32}", fingerprint(&contents))).join(name);
        if !self.copies.contains_key(&target) {
            self.actions.push(format!("use the saved file {}", run.directory.join(name).display()));
            let saved = SavedFile { run_directory: run.directory.to_owned(), name: name.to_owned(), sha256: sha256.to_owned() };
            self.copies.insert(target.clone(), saved);
        }
        Ok(target.display().to_string())
    }
}

impl Recording<'_> {
    /// What is known of the etcd with this name. Earlier builds described only the one that all members started with.
    fn etcd(&self, named: &str, first: &EtcdInfo) -> EtcdInput {
        self.inputs.etcd.iter().find(|etcd| etcd.named == named).cloned().unwrap_or_else(|| {
            let EtcdInfo { version, sha256, .. } = if first.path == named { first.clone() } else { EtcdInfo::default() };
            EtcdInput { named: named.to_owned(), path: named.to_owned(), version, sha256 }
        })
    }
}

impl SavedFile {
    /// Its content, if that is still the recorded one.
    fn read(&self, bytes_max: u64) -> Result<Vec<u8>, InputError> {
        let content = run_file::read(&self.run_directory, &self.name, bytes_max)?;
        if to_hex(&Sha256::digest(&content)) != self.sha256 {
            return Err(InputError::ChangedCopy { path: self.run_directory.join(&self.name) });
        }
        Ok(content)
    }

    fn copy_to(&self, target: &Path) -> Result<(), InputError> {
        write_executable(target, &self.read(COPY_BYTES_MAX)?).map_err(|error| InputError::Unwritable { path: target.to_owned(), error })
    }
}

/// Replaces the file in one step, because another rerun may be executing it.
fn write_executable(path: &Path, content: &[u8]) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::NotFound)?;
    fs::create_dir_all(directory)?;
    let mut file = NamedTempFile::new_in(directory)?;
    file.write_all(content)?;
    file.as_file().set_permissions(Permissions::from_mode(0o700))?;
    file.persist(path).map(drop).map_err(|failed| failed.error)
}
