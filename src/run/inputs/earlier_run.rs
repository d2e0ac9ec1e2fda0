//! Recognising the user's own runs among those of earlier builds, which have no signature.
//!
//! It is not enough that a script lies outside the run directory. An archive can put a file beside the directory, and a command line can
//! do harm with the programs that any machine has. So we look for evidence that the directory was recorded here, and not unpacked.
//!
//! The evidence is the change time (`ctime`) of `scenario.toml`. The kernel sets it, and no archive can. Earlier builds wrote that file
//! immediately before they read the clock for `started` in `run.json`, so the two times agree only in the original directory.

use std::env;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use chrono::{DateTime, TimeDelta};
use nix::unistd::geteuid;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::RunInfo;

use super::{MANIFEST, references};
use crate::scenario::Scenario;

/// How far the two times may be apart. A stranger would have to predict the moment of unpacking this precisely.
const DIFFERENCE_MAX: TimeDelta = TimeDelta::milliseconds(100);

/// Whether this user recorded the unsigned run in this very directory, and it needs no file from that directory.
pub(super) fn is_own(directory: &Path, info: &RunInfo, scenario: &Scenario) -> bool {
    let run = RunDir::new(directory);
    let (Ok(scenario_file), Ok(info_file)) = (fs::symlink_metadata(run.scenario()), fs::symlink_metadata(run.run_info())) else {
        return false;
    };
    !directory.join(MANIFEST).exists()
        && [&scenario_file, &info_file].into_iter().all(is_as_written)
        && is_on_own_file_system(&scenario_file)
        && was_changed_at(&scenario_file, &info.started)
        && !refers_into(directory, info, scenario)
}

/// ticketcd writes files that only their owner can read. By default, `tar` and `unzip` set an older modification time, and `git` lets
/// others read the file, so their copies fail this test even if the moment of unpacking was predicted.
fn is_as_written(file: &Metadata) -> bool {
    let is_private = file.uid() == geteuid().as_raw() && file.mode() & 0o777 == 0o600;
    is_private && (file.mtime(), file.mtime_nsec()) == (file.ctime(), file.ctime_nsec())
}

/// A mounted image, a USB stick or a network share reports whatever times its maker chose.
fn is_on_own_file_system(file: &Metadata) -> bool {
    let own = [env::var_os("HOME").map(PathBuf::from), Some(env::temp_dir()), env::current_exe().ok()];
    own.iter().flatten().any(|path| path.metadata().is_ok_and(|own| own.dev() == file.dev()))
}

fn was_changed_at(file: &Metadata, time: &str) -> bool {
    let changed = u32::try_from(file.ctime_nsec()).ok().and_then(|nanoseconds| DateTime::from_timestamp(file.ctime(), nanoseconds));
    let times = changed.zip(DateTime::parse_from_rfc3339(time).ok());
    times.is_some_and(|(changed, time)| time.signed_duration_since(changed).abs() <= DIFFERENCE_MAX)
}

/// Earlier builds saved no scripts or binaries, so somebody else has put any such file into the directory.
fn refers_into(directory: &Path, info: &RunInfo, scenario: &Scenario) -> bool {
    let Ok(directory) = directory.canonicalize() else { return true };
    let mut paths: Vec<_> = references::files(scenario).into_iter().map(|(_, path)| path).collect();
    paths.extend(references::etcd_names(&mut scenario.clone()).into_iter().map(|name| name.clone()));
    paths.iter().chain([&info.etcd.path]).any(|path| fs::canonicalize(path).is_ok_and(|path| path.starts_with(&directory)))
}
