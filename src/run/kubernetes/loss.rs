//! What the user's command does when the coordinator is lost, or ends without removing its keys. Everything here blocks.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use ticketcd_base::printable::shell;
use ticketcd_base::terminal::{announce, note};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::io_reason;
use ticketcd_history::run_dir::RunDir;
use ticketcd_testbed::testbed::kubernetes::manifests::COORDINATOR;
use ticketcd_testbed::testbed::kubernetes::{KubernetesError, Pod, SILENCE_MAX};
use tokio_util::sync::CancellationToken;

use super::api::Api;
use super::mirror;
use crate::run::RunError;
use crate::scenario::Scenario;

/// How long the command waits for a coordinator that it cannot reach. That goes on afterwards.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(120);

/// The same for one that has fallen silent. Its node is probably gone, and then waiting does not help.
const SILENT_CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

/// What became of keys whose removal the coordinator did not report.
pub(super) enum Keys {
    Removed,
    /// With the shell command that removes them.
    MayRemain(String),
}

/// Why the stream to the coordinator broke.
pub(super) fn cause(api: &Api, error: &io::Error) -> String {
    let disruptions = api.deployment.disruptions(&api.pods).unwrap_or_default();
    let disruption = disruptions.into_iter().find(|disruption| disruption.role == COORDINATOR).map(|disruption| disruption.detail);
    disruption.unwrap_or_else(|| match error.kind() {
        ErrorKind::InvalidData => "its image has another build of ticketcd".to_owned(),
        ErrorKind::TimedOut => {
            let node = api.pods.first().map_or("", Pod::node);
            format!("nothing came from it for {} s, so check its node, {node}, and your connection", SILENCE_MAX.as_secs())
        }
        _ => "the connection to it ended".to_owned(),
    })
}

/// Lets the coordinator remove the run's keys, which deleting its pod would cut short. Call it after the stream is closed. `None` when
/// the run has no keys in an existing cluster.
pub(super) fn settle_keys(
    api: &Api,
    scenario: &Scenario,
    directory: &Path,
    is_silent: bool,
    interrupted: &CancellationToken,
) -> Option<Keys> {
    let prefix = api.unremoved_prefix()?;
    announce("waiting for the coordinator to remove the run's keys");
    match api.deployment.await_coordinator(if is_silent { SILENT_CLEANUP_TIMEOUT } else { CLEANUP_TIMEOUT }, interrupted) {
        Some(0) => return Some(Keys::Removed),
        Some(_) => {}
        None => api.deployment.release(),
    }
    let file = RunDir::new(directory).scenario();
    if !file.exists()
        && let Err(error) = fs::write(&file, scenario.to_toml())
    {
        tracing::warn!("cannot write {}: {}", file.display(), io_reason(&error));
    }
    let command = clean_command(&prefix, &file);
    // Not every run ends with a summary that gives the reason why it is invalid.
    note(format_args!("The run's keys may still be in the cluster. Remove them with:\n  {command}"));
    Some(Keys::MayRemain(command))
}

/// The shell command that removes the keys and leases of a prefix from the existing cluster that a scenario file names.
pub fn clean_command(prefix: &str, scenario: &Path) -> String {
    format!("ticketcd pod clean {} {}", shell::option("prefix", prefix), shell::word(&scenario.to_string_lossy()))
}

/// Marks what has arrived of the record as an invalid run.
///
/// # Errors
/// When nothing has arrived, or it cannot be written.
pub(super) fn record(directory: Option<&Path>, cause: &str, keys: Option<Keys>) -> Result<(), RunError> {
    let role = COORDINATOR.to_owned();
    let Some(directory) = directory.filter(|directory| mirror::has_record(directory)) else {
        return Err(KubernetesError::NotStarted { role, reason: cause.to_owned() }.into());
    };
    let detail = match keys {
        None => cause.to_owned(),
        Some(Keys::Removed) => format!("{cause}. It removed the run's keys before it exited"),
        Some(Keys::MayRemain(command)) => format!("{cause}. The run's keys may still be in the cluster; remove them with: `{command}`"),
    };
    let marked = mirror::mark_invalid(directory, InvalidReason::PodLost { role, detail });
    marked.map_err(|error| RunError::Unrecordable { directory: directory.to_owned(), error })
}
