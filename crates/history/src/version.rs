//! etcd's versions and release lines.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const VERSION: &str = "a version of etcd such as \"3.6.17\"";
const LINE: &str = "a release line of etcd such as \"3.6\"";

/// A text that is not a version, or not a release line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not {expected}")]
pub struct MalformedVersion {
    pub text: String,
    expected: &'static str,
}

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

    /// The release behind a version that a member reports. Unlike `parse`, this accepts a vendor's prefix or suffix.
    ///
    /// Only an alpha, a beta or a release candidate counts as a pre-release. Other suffixes name a later commit or a vendor's build.
    pub fn reported(text: &str) -> Option<Self> {
        let mut numbers = text.split(['.', '-', '+']).map(|number| number.parse().ok());
        let release = Self::new(numbers.next()?.unwrap_or(3), numbers.next()??, numbers.next()??);
        let suffix = text.split_once('-').map_or("", |(_, suffix)| suffix);
        let is_pre_release = ["alpha", "beta", "rc"].iter().any(|stage| suffix.starts_with(stage));
        Some(Self { pre_release: is_pre_release.then(|| suffix.to_owned()), ..release })
    }

    /// The line that it belongs to.
    pub fn line(&self) -> ReleaseLine {
        ReleaseLine { major: self.major, minor: self.minor }
    }

    /// The version of a commit: what its source names, and the first digits of its hash.
    pub fn of_commit(self, hash: &str) -> Self {
        let pre_release = self.pre_release.map_or_else(|| hash.to_owned(), |name| format!("{name}.{hash}"));
        Self { pre_release: Some(pre_release), ..self }
    }
}

impl FromStr for Version {
    type Err = MalformedVersion;

    fn from_str(text: &str) -> Result<Self, MalformedVersion> {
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
        parse().ok_or_else(|| MalformedVersion { text: text.to_owned(), expected: VERSION })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pre_release = self.pre_release.as_ref().map(|name| format!("-{name}")).unwrap_or_default();
        // Padded, so that versions can stand in a column.
        formatter.pad(&format!("{}.{}.{}{pre_release}", self.major, self.minor, self.patch))
    }
}

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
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

/// A release line of etcd, such as 3.6: what the members of a cluster have in common, and what a cluster version names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReleaseLine {
    /// 3 in 3.6.
    pub major: u16,
    /// 6 in 3.6.
    pub minor: u16,
}

impl ReleaseLine {
    pub const fn new(major: u16, minor: u16) -> Self {
        Self { major, minor }
    }

    /// The line that a version, such as `3.6.17`, belongs to.
    pub fn of_version(version: &str) -> Option<Self> {
        let mut numbers = version.split('.');
        Some(Self { major: numbers.next()?.parse().ok()?, minor: numbers.next()?.parse().ok()? })
    }
}

impl FromStr for ReleaseLine {
    type Err = MalformedVersion;

    fn from_str(text: &str) -> Result<Self, MalformedVersion> {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') && text.matches('.').count() == 1;
        Self::of_version(text).filter(|_| is_plain).ok_or_else(|| MalformedVersion { text: text.to_owned(), expected: LINE })
    }
}

impl fmt::Display for ReleaseLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.major, self.minor)
    }
}

impl Serialize for ReleaseLine {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ReleaseLine {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(LineVisitor)
    }
}

/// Accepts a number too, because a scenario may leave out the quotes.
struct LineVisitor;

impl Visitor<'_> for LineVisitor {
    type Value = ReleaseLine;
    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(LINE)
    }
    fn visit_str<E: Error>(self, text: &str) -> Result<ReleaseLine, E> {
        text.parse().map_err(E::custom)
    }
    fn visit_i64<E: Error>(self, number: i64) -> Result<ReleaseLine, E> {
        self.visit_str(&number.to_string())
    }
    fn visit_f64<E: Error>(self, number: f64) -> Result<ReleaseLine, E> {
        self.visit_str(&number.to_string())
    }
}

impl JsonSchema for ReleaseLine {
    fn schema_name() -> Cow<'static, str> {
        "ReleaseLine".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "description": "A release line of etcd: \"3.6\".", "pattern": r"^[0-9]+\.[0-9]+$" })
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
    fn a_vendors_build_counts_as_its_release() {
        for text in ["3.5.13", "v3.5.13", "3.5.13-k3s1", "3.5.13+vmware.1"] {
            assert_eq!(Version::reported(text), Some(Version::new(3, 5, 13)), "{text}");
        }
        assert_eq!(Version::reported("3.6.0-rc.1"), "3.6.0-rc.1".parse().ok());
        assert_eq!(Version::reported("main"), None);
    }

    #[test]
    fn anything_else_is_refused() {
        for text in ["", "banana", "3.5", "3.5.1.2", "3.5.x", "3.5.+1", "3.5.-1", "3.5.99999", "3.5.1-", "3.5.1-../..", " 3.5.1", "3.5.1/"]
        {
            assert!(text.parse::<Version>().is_err(), "{text}");
        }
    }
}
