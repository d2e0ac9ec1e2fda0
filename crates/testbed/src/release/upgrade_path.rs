//! The way from one release of etcd to another, as etcd supports it: one release line at a time, through patch releases that are new enough.

use ticketcd_base::settings::units::ReleaseLine;

use super::versions::{DOWNGRADES_FROM, is_good};
use super::{EtcdBinary, ReleaseError, Version, install, installed, resolve};

/// The minor versions of the lines that a way may lead through.
const MINORS: std::ops::RangeInclusive<u16> = 4..=7;

/// The line that etcd's `main` is to become. A way may end there.
const NEXT_MINOR: u16 = *MINORS.end() + 1;

fn line(minor: u16) -> ReleaseLine {
    ReleaseLine { major: 3, minor }
}

/// The oldest patch release of a line from which the next line may be entered, and what goes wrong with an older one. The limits are those
/// of etcd's upgrade guides and changelogs.
fn leave_from(minor: u16) -> (u16, &'static str) {
    match minor {
        5 => (32, "etcd's upgrade guide for 3.6 requires it"),
        6 => (11, "etcd's upgrade guide for 3.7 requires it"),
        _ => (0, ""),
    }
}

/// The releases that a cluster runs one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradePath {
    /// From the first to the last; with the way back, the newest is in the middle.
    pub releases: Vec<EtcdBinary>,
    /// What etcd's documentation advises against.
    pub warnings: Vec<String>,
}

/// There is no supported way.
#[derive(Debug, thiserror::Error)]
pub enum UpgradePathError {
    #[error("{0}")]
    Release(Box<ReleaseError>),
    #[error(
        "the upgrade from {from} to {to} needs etcd {line}, because etcd cannot skip a release line, but no such release is \
         available: {error}"
    )]
    NoneOfLine { from: Version, to: Version, line: ReleaseLine, error: Box<ReleaseError> },
    #[error("both --from and --to are etcd {0}: pass two different releases")]
    Same(Version),
    #[error(
        "{from} is newer than {to}: a downgrade can only be rehearsed as the rollback of an upgrade. To rehearse that, \
         pass the older release first: --from {to} --to {from} --back"
    )]
    Older { from: Version, to: Version },
    /// It is of another major version, or of a line that is too old or too new.
    #[error(
        "there is no known upgrade path to or from etcd {0}: an upgrade must begin with 3.4 or later, and end with \
         3.{NEXT_MINOR} or earlier"
    )]
    Unsupported(Version),
    #[error(
        "the downgrade from {newer} to {older} cannot be rehearsed: --back uses etcd's downgrade API, which works from {DOWNGRADES_FROM} \
         on, and not the procedure with --next-cluster-version-compatible of 3.4.32 and later; omit --back, or begin with 3.5"
    )]
    NoWayBack { newer: ReleaseLine, older: ReleaseLine },
}

impl From<ReleaseError> for UpgradePathError {
    fn from(error: ReleaseError) -> Self {
        Self::Release(Box::new(error))
    }
}

impl UpgradePathError {
    /// Whether the request itself was wrong, rather than that it could not be met.
    pub fn is_usage(&self) -> bool {
        match self {
            Self::Release(error) => error.is_usage(),
            Self::NoneOfLine { .. } => false,
            Self::Same(_) | Self::Older { .. } | Self::Unsupported(_) | Self::NoWayBack { .. } => true,
        }
    }
}

/// Finds the releases between two others, and installs those that are missing. Each of the two is a version, a release line such as `3.6`,
/// or the path of a binary. It may take as long as a download.
///
/// # Errors
/// When etcd does not support the way, or a release is not available.
pub fn upgrade_path(from: &str, to: &str, back: bool) -> Result<UpgradePath, UpgradePathError> {
    let (from, to) = (resolve(Some(from))?, resolve(Some(to))?);
    let mut releases = vec![from.clone()];
    for line in check(&from.version, &to.version, back)? {
        match newest_of(line) {
            Ok(binary) => releases.push(binary),
            Err(error) => return Err(UpgradePathError::NoneOfLine { from: from.version, to: to.version, line, error: Box::new(error) }),
        }
    }
    let warnings = warning(&from.version, &to.version).into_iter().collect();
    releases.push(to);
    if back {
        releases.extend(releases.clone().into_iter().rev().skip(1));
    }
    Ok(UpgradePath { releases, warnings })
}

/// The lines between two releases.
///
/// # Errors
/// When etcd does not support the way.
fn check(from: &Version, to: &Version, back: bool) -> Result<Vec<ReleaseLine>, UpgradePathError> {
    let is_known = |version: &Version| version.major == 3 && (MINORS.contains(&version.minor) || version.minor == NEXT_MINOR);
    if let Some(unknown) = [from, to].into_iter().find(|version| !is_known(version)) {
        return Err(UpgradePathError::Unsupported(unknown.clone()));
    }
    if from == to {
        return Err(UpgradePathError::Same(from.clone()));
    }
    if from > to {
        return Err(UpgradePathError::Older { from: from.clone(), to: to.clone() });
    }
    if back && from.minor < to.minor && from.minor + 1 < DOWNGRADES_FROM.minor {
        return Err(UpgradePathError::NoWayBack { newer: line(from.minor + 1), older: line(from.minor) });
    }
    Ok((from.minor + 1..to.minor).map(line).collect())
}

/// What speaks against leaving the first release for the next line. The user has named it, so it is used.
fn warning(from: &Version, to: &Version) -> Option<String> {
    let (oldest, why) = leave_from(from.minor);
    let (own, next) = (from.line(), line(from.minor + 1));
    let is_too_old = from.minor < to.minor && from.patch < oldest;
    is_too_old.then(|| format!("etcd {from} is too old for an upgrade to {next}: upgrade to {own}.{oldest} first, because {why}"))
}

/// The newest good release of a line that is installed and new enough to go on from; else the newest that can be had, installed now.
fn newest_of(line: ReleaseLine) -> Result<EtcdBinary, ReleaseError> {
    let (oldest, _) = leave_from(line.minor);
    let is_fit = |version: &Version| version.line() == line && version.patch >= oldest && is_good(version);
    // The newest come first.
    match installed()?.into_iter().find(|etcd| is_fit(&etcd.version)) {
        Some(etcd) => EtcdBinary::at(&etcd.path),
        None => install(&line.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::release::versions;

    fn way(from: &str, to: &str, back: bool) -> Result<Vec<u16>, String> {
        let lines = check(&from.parse().unwrap(), &to.parse().unwrap(), back);
        lines.map(|lines| lines.iter().map(|line| line.minor).collect()).map_err(|error| error.to_string())
    }

    #[test]
    fn no_release_line_is_skipped() {
        assert_eq!(way("3.5.30", "3.6.17", true), Ok(vec![]));
        assert_eq!(way("3.5.30", "3.7.4", true), Ok(vec![6]));
        assert_eq!(way("3.4.45", "3.7.4", false), Ok(vec![5, 6]));
        assert_eq!(way("3.6.17", "3.8.0-alpha.0.0123456789ab", true), Ok(vec![7]), "towards etcd's main");
        assert_eq!(way("3.5.1", "3.5.30", true), Ok(vec![]));
    }

    #[test]
    fn what_etcd_does_not_support_is_refused_with_the_reason() {
        for (from, to, back, expected) in [
            ("3.7.4", "3.5.30", false, "3.7.4 is newer than 3.5.30"),
            ("3.6.17", "3.6.17", true, "both --from and --to are etcd 3.6.17"),
            ("3.4.45", "3.5.30", true, "the downgrade from 3.5 to 3.4 cannot be rehearsed"),
            ("3.4.45", "3.7.4", true, "the downgrade from 3.5 to 3.4 cannot be rehearsed"),
            ("2.3.8", "3.5.30", false, "no known upgrade path to or from etcd 2.3.8"),
            ("3.6.17", "3.9.0", false, "no known upgrade path to or from etcd 3.9.0"),
        ] {
            let refused = way(from, to, back).unwrap_err();
            assert!(refused.contains(expected), "{refused}");
        }
    }

    #[test]
    fn a_release_that_is_too_old_to_leave_is_warned_of() {
        let warning = |from: &str, to: &str| warning(&from.parse().unwrap(), &to.parse().unwrap());
        assert!(warning("3.5.31", "3.6.17").unwrap().contains("upgrade to 3.5.32 first"));
        assert!(warning("3.6.10", "3.7.4").unwrap().contains("upgrade to 3.6.11 first"));
        for (from, to) in [("3.5.32", "3.6.17"), ("3.6.11", "3.7.4"), ("3.5.1", "3.5.30"), ("3.4.0", "3.5.30")] {
            assert_eq!(warning(from, to), None, "{from}");
        }
    }

    #[test]
    fn every_intermediate_release_is_new_enough_and_good() {
        for minor in MINORS {
            let newest = versions::newest_of(line(minor)).unwrap();
            assert!(newest.patch >= leave_from(minor).0 && is_good(&newest), "{newest}");
        }
    }
}
