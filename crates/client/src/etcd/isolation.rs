//! Asks `/livez` and `/readyz` of a member that is cut off from all others, as Kubernetes would.
//!
//! Such a member must stay live, because a restart would not help it, and must not be ready, because it cannot serve a linearizable read
//! (KEP-4331, and `etcdhttp/health.go`).

use std::time::Duration;

use ticketcd_history::version::Version;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::endpoint::{Endpoint, Security};
use super::{cluster_version, page};

/// The first release that has both pages for certain.
const FIRST_RELEASE: Version = Version::new(3, 5, 12);

/// It makes the same read as `/livez`, so it tells a broken `/livez` from a member that is slow, paused or down.
const CONTROL: &str = "/health?serializable=true&exclude=NOSPACE";

/// A defragmentation can delay one request and let its control through.
const FAILURES_IN_A_ROW: u32 = 2;

const PAUSE: Duration = Duration::from_millis(200);
const PAGE_BYTES_MAX: u64 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Health {
    pub is_live: bool,
    pub is_ready: bool,
}

/// Whether the release with this version serves `/livez` and `/readyz`.
pub(super) fn has_health_pages(version: &str) -> bool {
    Version::reported(version).is_some_and(|release| release >= FIRST_RELEASE)
}

/// Asks again and again until `over`. `None` if the member lacks the pages, or responded too little to tell.
pub async fn ask_until(over: &CancellationToken, endpoint: &Endpoint, security: &Security, patience: Duration) -> Option<Health> {
    let versions = over.run_until_cancelled(cluster_version::read(endpoint, security, patience)).await.flatten();
    versions.filter(|versions| has_health_pages(&versions.server))?;
    let is_ok = async |path, patience| matches!(timeout(patience, page::get(endpoint, security, path, PAGE_BYTES_MAX)).await, Ok(Ok(_)));
    let (mut is_live, mut is_ready) = (None, false);
    let liveness = async {
        let mut failures = 0;
        while failures < FAILURES_IN_A_ROW {
            if is_ok("/livez", patience).await {
                (is_live, failures) = (Some(true), 0);
            } else {
                failures = if is_ok(CONTROL, patience / 4).await { failures + 1 } else { 0 };
            }
            sleep(PAUSE).await;
        }
        is_live = Some(false);
    };
    let readiness = async {
        while !is_ok("/readyz", patience).await {
            sleep(PAUSE).await;
        }
        is_ready = true;
    };
    over.run_until_cancelled(async { tokio::join!(liveness, readiness) }).await;
    is_live.or(is_ready.then_some(true)).map(|is_live| Health { is_live, is_ready })
}
