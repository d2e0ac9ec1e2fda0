//! Choosing the etcd on this machine that stands in for the one that a run used.

use std::path::Path;

use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_testbed::release::{Installed, Version};

use super::{EtcdInput, InputError, sha256_of};

/// A version or a path, as a scenario names etcd.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice {
    /// A release, or a binary that the user has installed.
    Trusted(String),
    /// A binary or a revision that only the run directory vouches for. Even asking for its version would execute it.
    NeedsConsent(String),
}

/// Chooses the etcd for someone else's run: the same build if it is installed, or else the same version.
pub(super) fn choose(used: &EtcdInput, installed: &[Installed]) -> Result<Choice, InputError> {
    let path = Path::new(&used.path);
    let released = used.named.parse().ok().or_else(|| cached_version(path));
    let version: Option<Version> = used.version.parse().ok().or_else(|| released.clone());
    let mut same_version = installed.iter().filter(|etcd| Some(&etcd.version) == version.as_ref());
    if let Some(same) = same_version.find(|etcd| sha256_of(&etcd.path).as_ref() == Some(&used.sha256)) {
        return Ok(Choice::Trusted(same.path.display().to_string()));
    }
    let is_installed = installed.iter().any(|etcd| etcd.path == path);
    match version {
        // It may be a patched build, and then the release of its version is a poor substitute.
        _ if released.is_none() && !is_installed && path.is_file() => Ok(Choice::NeedsConsent(used.path.clone())),
        Some(version) => Ok(Choice::Trusted(version.to_string())),
        None if is_installed || used.path == "latest" || used.path.parse::<ReleaseLine>().is_ok() => Ok(Choice::Trusted(used.path.clone())),
        None if used.path.contains('/') => Err(InputError::UnknownEtcd { path: used.path.clone() }),
        None => Ok(Choice::NeedsConsent(used.path.clone())),
    }
}

/// The version in the path of a binary in some machine's cache, which ends in `etcd/VERSION/etcd`.
fn cached_version(path: &Path) -> Option<Version> {
    let directory = path.parent().filter(|_| path.ends_with("etcd"))?;
    directory.parent().filter(|cache| cache.ends_with("etcd"))?;
    directory.file_name()?.to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_are_chosen_without_consent() {
        let chosen = |path: &str, version: &str| {
            let [named, path, version, sha256] = [path, path, version, ""].map(str::to_owned);
            choose(&EtcdInput { named, path, version, sha256 }, &[]).ok()
        };
        let trusted = |name: &str| Some(Choice::Trusted(name.to_owned()));
        assert_eq!(chosen("/gone/bin/etcd", "3.6.4"), trusted("3.6.4"));
        assert_eq!(chosen("/gone/.cache/ticketcd/etcd/3.5.30/etcd", ""), trusted("3.5.30"));
        assert_eq!(chosen("3.6", ""), trusted("3.6"));
        assert_eq!(chosen("/gone/bin/etcd", "/bin/sh"), None);
        for (path, version) in [("/bin/sh", "3.6.4"), ("0123abc", "")] {
            assert_eq!(chosen(path, version), Some(Choice::NeedsConsent(path.to_owned())));
        }
    }
}
