//! A version of etcd.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use ticketcd_base::settings::units::ReleaseLine;

use super::ReleaseError;

/// A version such as `3.5.30` or `3.6.0-rc.1`. A pre-release comes before its release.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Version {
    /// 3 in 3.5.30.
    pub major: u16,
    /// 5 in 3.5.30.
    pub minor: u16,
    /// 30 in 3.5.30.
    pub patch: u16,
    /// What follows a hyphen.
    pub pre_release: Option<String>,
}

impl Version {
    pub const fn new(major: u16, minor: u16, patch: u16) -> Self {
        Self { major, minor, patch, pre_release: None }
    }

    /// The line that it belongs to.
    pub fn line(&self) -> ReleaseLine {
        ReleaseLine { major: self.major, minor: self.minor }
    }

    /// The version of a commit: what its source names, and the first digits of its hash.
    pub(super) fn of_commit(self, hash: &str) -> Self {
        let pre_release = self.pre_release.map_or_else(|| hash.to_owned(), |name| format!("{name}.{hash}"));
        Self { pre_release: Some(pre_release), ..self }
    }
}

impl FromStr for Version {
    type Err = ReleaseError;

    fn from_str(text: &str) -> Result<Self, ReleaseError> {
        let parse = || {
            let plain = text.strip_prefix('v').unwrap_or(text);
            let (numbers, pre_release) = plain.split_once('-').map_or((plain, None), |(numbers, rest)| (numbers, Some(rest)));
            let is_safe = |rest: &str| !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.');
            // The standard library reads a plus sign, too.
            let number = |digits: &str| digits.parse().ok().filter(|_| !digits.starts_with('+'));
            let numbers: Vec<u16> = numbers.split('.').map(number).collect::<Option<_>>()?;
            let [major, minor, patch]: [u16; 3] = numbers.try_into().ok()?;
            pre_release.is_none_or(is_safe).then(|| Self { major, minor, patch, pre_release: pre_release.map(str::to_owned) })
        };
        parse().ok_or_else(|| ReleaseError::Malformed(text.to_owned()))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pre_release = self.pre_release.as_ref().map(|name| format!("-{name}")).unwrap_or_default();
        // Padded, so that versions can stand in a column.
        formatter.pad(&format!("{}.{}.{}{pre_release}", self.major, self.minor, self.patch))
    }
}

impl serde::Serialize for Version {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Ord for Version {
    fn cmp(&self, other: &Self) -> Ordering {
        let numbers = (self.major, self.minor, self.patch).cmp(&(other.major, other.minor, other.patch));
        let is_release = self.pre_release.is_none().cmp(&other.pre_release.is_none());
        numbers.then(is_release).then_with(|| self.pre_release.cmp(&other.pre_release))
    }
}

impl PartialOrd for Version {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::Version;

    #[test]
    fn versions_are_read_and_ordered() {
        let sorted = ["3.4.23", "3.5.2", "3.5.16", "3.5.30", "3.6.0-rc.1", "3.6.0"].map(|text| text.parse::<Version>().unwrap());
        assert!(sorted.is_sorted());
        assert_eq!("v3.5.1".parse::<Version>().unwrap(), Version::new(3, 5, 1));
        assert_eq!(sorted[4].to_string(), "3.6.0-rc.1");
    }

    #[test]
    fn anything_else_is_refused() {
        for text in ["", "banana", "3.5", "3.5.1.2", "3.5.x", "3.5.+1", "3.5.-1", "3.5.99999", "3.5.1-", "3.5.1-../..", " 3.5.1", "3.5.1/"]
        {
            assert!(text.parse::<Version>().is_err(), "{text}");
        }
    }
}
