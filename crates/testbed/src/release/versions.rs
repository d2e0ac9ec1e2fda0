//! What differs between releases of etcd: which are good (without a serious known bug), which is the newest, where each can be had.

use itertools::Itertools as _;
use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_history::known_bugs::{NEWEST_RELEASES, Severity, serious_bugs};

use super::Version;

/// Why a release must not be chosen unless it was asked for, if so: what it does, as the rest of a sentence that begins with the release,
/// and the first release that does not.
pub fn known_bad(version: &Version) -> Option<String> {
    let serious = serious_bugs(&version.to_string());
    let names = |severity| serious.iter().filter(|bug| bug.severity == severity).map(|bug| bug.name).join(", ");
    let effects = [(Severity::LosesData, "can lose data or let members differ"), (Severity::StaleReads, "can serve stale reads")];
    let effects = effects.map(|(severity, effect)| (names(severity), effect));
    let effects = effects.iter().filter(|(names, _)| !names.is_empty()).map(|(names, effect)| format!("{effect} ({names})")).join(" and ");
    let fixed = serious.iter().filter_map(|bug| bug.next_fix(&version.to_string())).max();
    let fixed = fixed.map(|fixed| format!("; this is fixed in {fixed}")).unwrap_or_default();
    (!serious.is_empty()).then(|| format!("{effects}{fixed}"))
}

/// The first line that a cluster can leave for an older one.
pub const DOWNGRADES_FROM: ReleaseLine = ReleaseLine { major: 3, minor: 6 };

/// The newest release that this project has been tested with. It has no serious known bug.
pub const NEWEST_KNOWN_GOOD: Version = Version::new(3, 7, 5);

/// The newest release of a line, as far as this program knows; `None` when the line is not supported.
pub(super) fn newest_of(line: ReleaseLine) -> Option<Version> {
    NEWEST_RELEASES.into_iter().find(|version| version.line() == line)
}

/// The oldest line that etcd still maintains: 3.4 ended with 3.4.45.
const MAINTAINED_FROM: ReleaseLine = ReleaseLine { major: 3, minor: 5 };

/// Whether a version may be chosen when its line was asked for: a release of a known line, without a serious known bug.
pub fn is_good(version: &Version) -> bool {
    version.pre_release.is_none() && NEWEST_RELEASES.iter().any(|newest| newest.line() == version.line()) && known_bad(version).is_none()
}

/// Whether a version may be chosen when none was asked for: a good release of a line that etcd maintains.
pub fn may_be_default(version: &Version) -> bool {
    is_good(version) && version.line() >= MAINTAINED_FROM
}

/// Whether a version is the wanted one or, when none is given, may be a default.
pub(super) fn is_wanted(version: &Version, wanted: Option<&Version>) -> bool {
    wanted.map_or_else(|| may_be_default(version), |wanted| wanted == version)
}

/// The suites of Debian that may have a version, the likeliest first. Testing moves on: it is asked what it has.
pub fn debian_suites(version: &Version) -> &'static [&'static str] {
    match (version.major, version.minor, version.patch) {
        (3, 4, _) => &["bookworm"],
        (3, 5, 0..=15) => &[],
        (3, 5, 16) => &["trixie"],
        (3, 5..=7, _) => &["forky"],
        _ => &[],
    }
}

/// The suites to ask for the newest version, the newest suite first.
pub const DEBIAN_SUITES_FOR_NEWEST: [&str; 3] = ["forky", "trixie", "bookworm"];

#[cfg(test)]
mod tests {
    use super::{NEWEST_KNOWN_GOOD, NEWEST_RELEASES, is_good, known_bad, may_be_default};

    #[test]
    fn bad_versions_are_known_and_never_a_default() {
        let good = ["3.4.42", "3.5.28", "3.5.30", "3.6.9", "3.7.0"].map(|text| (text, true));
        let bad = ["3.4.23", "3.5.0", "3.5.4", "3.5.16", "3.5.27", "3.6.0", "3.6.8"].map(|text| (text, false));
        for (text, expected) in good.into_iter().chain(bad) {
            let version = text.parse().unwrap();
            assert_eq!((known_bad(&version).is_none(), is_good(&version)), (expected, expected), "{text}");
        }
        for text in ["3.6.0-rc.1", "2.3.8", "3.3.27", "3.4.45", "3.5.27", "3.8.0", "4.0.0"] {
            assert!(!may_be_default(&text.parse().unwrap()), "{text}");
        }
        assert!(NEWEST_RELEASES.iter().all(is_good) && may_be_default(&NEWEST_KNOWN_GOOD) && NEWEST_RELEASES.contains(&NEWEST_KNOWN_GOOD));
    }

    #[test]
    fn a_bug_is_named_with_the_first_release_without_it() {
        let says = |text: &str| known_bad(&text.parse().unwrap()).unwrap();
        assert_eq!(says("3.6.8"), "can serve stale reads (etcd#20418); this is fixed in 3.6.9");
        let old = says("3.5.1");
        assert!(old.starts_with("can lose data or let members differ (etcd#13766, etcd#14370,"), "{old}");
        assert!(old.ends_with(" and can serve stale reads (etcd#20418); this is fixed in 3.5.28"), "{old}");
    }
}
