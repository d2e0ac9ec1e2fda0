//! The version of a cluster: the release line whose features its members may use together.
//!
//! The leader raises it when every member runs a newer line, and lowers it only on request. Members report it on a page of their own.

use std::time::Duration;

use serde::Deserialize;
use ticketcd_base::settings::units::ReleaseLine;

use super::endpoint::{Endpoint, Security};
use super::page;

/// The page has less than a hundred bytes.
const PAGE_BYTES_MAX: u64 = 4096;

/// What a member reports on `/version`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Versions {
    /// The version of its etcd, such as `3.6.17`.
    #[serde(rename = "etcdserver")]
    pub server: String,
    /// The version of the cluster, such as `3.6.0`; `not_decided` while there is none.
    #[serde(rename = "etcdcluster")]
    pub cluster: String,
    /// The version of its files; only members from 3.6 on report it.
    pub storage: Option<String>,
}

impl Versions {
    /// Whether cluster and files are of a release line.
    pub fn are(&self, line: ReleaseLine) -> bool {
        let is_it = |version: &str| ReleaseLine::of_version(version) == Some(line);
        is_it(&self.cluster) && self.storage.as_deref().is_none_or(is_it)
    }
}

/// Asks a member for its versions; `None` when it does not respond in time.
pub async fn read(endpoint: &Endpoint, security: &Security, timeout: Duration) -> Option<Versions> {
    let page = tokio::time::timeout(timeout, page::get(endpoint, security, "/version", PAGE_BYTES_MAX)).await.ok()?.ok()?;
    serde_json::from_str(&page).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_of_a_line_when_its_files_are_too() {
        let are = |page: &str| serde_json::from_str::<Versions>(page).unwrap().are("3.6".parse().unwrap());
        assert!(are(r#"{"etcdserver":"3.7.4","etcdcluster":"3.6.0","storage":"3.6.0"}"#));
        assert!(!are(r#"{"etcdserver":"3.7.4","etcdcluster":"3.6.0","storage":"3.7.0"}"#));
        assert!(are(r#"{"etcdserver":"3.5.30","etcdcluster":"3.6.0"}"#), "3.5 does not report its files");
        assert!(!are(r#"{"etcdserver":"3.6.17","etcdcluster":"not_decided","storage":"3.5.0"}"#));
    }
}
