//! What heals an external cluster, in a file, in case that the run ends before it does.

use std::fs;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::units::Span;
use ticketcd_history::MemberIndex;
use ticketcd_history::run_file;
use ticketcd_history::secrets;

use super::ExternalError;
use super::hooks;
use crate::testbed::settings::hooks::HookKind;
use crate::testbed::{TestbedError, ignore_missing};

/// The file in a run directory. It is there while something is broken.
pub const FILE: &str = "heal.json";

/// The largest file that is read, bytes: a command for each member is far less.
const BYTES_MAX: u64 = 1 << 20;

/// A command that heals a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Heal {
    /// Which member: `m1`, ….
    pub member: String,
    pub kind: HookKind,
    pub command: String,
    /// How long it may take.
    pub timeout: Span,
}

/// The heals that are due, and the file that has them.
pub(super) struct PendingHeals {
    /// `None` for a testbed without a run directory.
    file: Option<PathBuf>,
    due: Mutex<Vec<Heal>>,
    /// Held while a healing command runs.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl PendingHeals {
    /// None yet; they are written to `directory`, if there is one.
    pub(super) fn new(directory: Option<&Path>) -> Self {
        Self { file: directory.map(|directory| directory.join(FILE)), due: Mutex::default(), turn: tokio::sync::Mutex::default() }
    }

    /// Writes down what heals a member that is about to be broken, or that nothing does any more.
    ///
    /// # Errors
    /// When that cannot be written down; then it must not be broken.
    pub(super) fn set(&self, member: MemberIndex, heal: Option<Heal>) -> Result<(), TestbedError> {
        // Each change is made as a whole before the file is written.
        let mut due = self.due.lock();
        due.retain(|heal| heal.member != member.name());
        due.extend(heal.map(|heal| Heal { command: secrets::hide(&heal.command), ..heal }));
        let Some(file) = &self.file else { return Ok(()) };
        write(file, &due).map_err(TestbedError::io(format!("write {}", file.display())))
    }
}

/// Replaces the file as a whole; without anything due there is none.
fn write(file: &Path, due: &[Heal]) -> std::io::Result<()> {
    if due.is_empty() {
        return ignore_missing(fs::remove_file(file));
    }
    let next = file.with_extension("json.next");
    fs::write(&next, serde_json::to_vec_pretty(due)?)?;
    fs::rename(next, file)
}

/// What is due in a run directory, if anything is. The directory may be someone else's.
///
/// # Errors
/// When the file cannot be read, or is none of ours.
pub fn read(run_directory: &Path) -> Result<Vec<Heal>, ExternalError> {
    if !run_directory.join(FILE).exists() {
        return Ok(Vec::new());
    }
    let bytes = run_file::read(run_directory, FILE, BYTES_MAX).map_err(|error| ExternalError(error.to_string()))?;
    serde_json::from_slice(&bytes).map_err(|error| ExternalError(format!("{FILE} is not a list of heals: {error}")))
}

/// Runs what heals a member, and strikes it off the file.
///
/// # Errors
/// When the command fails; then it is still due.
pub async fn apply(run_directory: &Path, heal: &Heal) -> Result<(), ExternalError> {
    let command = secrets::reveal(&heal.command).map_err(|error| ExternalError(error.to_string()))?;
    hooks::run(heal.kind, &command, heal.timeout).await?;
    let mut due = read(run_directory).unwrap_or_default();
    due.retain(|other| other != heal);
    // A command that is listed although it has run does no harm: it starts what runs, or resumes what is not paused.
    let _ = write(&run_directory.join(FILE), &due);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_is_broken_is_in_the_file_until_it_is_healed() {
        let directory = tempfile::tempdir().unwrap();
        let (m1, m2) = (MemberIndex(0), MemberIndex(1));
        let heals = PendingHeals::new(Some(directory.path()));
        let heal = |member: MemberIndex, kind, command: &str| {
            Some(Heal { member: member.name(), kind, command: command.to_owned(), timeout: Span::seconds(9) })
        };
        heals.set(m1, heal(m1, HookKind::Start, "exit 3")).unwrap();
        heals.set(m2, heal(m2, HookKind::Resume, "true")).unwrap();
        let due = read(directory.path()).unwrap();
        assert_eq!(due.iter().map(|heal| heal.member.as_str()).collect::<Vec<_>>(), ["m1", "m2"]);
        apply(directory.path(), &due[0]).await.unwrap_err();
        apply(directory.path(), &due[1]).await.unwrap();
        assert_eq!(read(directory.path()).unwrap(), due[..1]);
        heals.set(m1, None).unwrap();
        heals.set(m2, None).unwrap();
        assert!(!directory.path().join(FILE).exists());
    }
}
