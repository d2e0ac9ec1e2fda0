//! The steps of a rolling upgrade or downgrade. `replace` starts another etcd on the data of members, each healthy before the next.
//! With `cluster_version` the cluster is brought to a release line, or is seen to reach it.
//!
//! The leader raises the version by itself when every member runs a newer release: there this only waits. To go back, etcd must be asked
//! before the first member is replaced: it then writes its files as the older line does.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::{ReleaseLine, Target};
use ticketcd_client::etcd::ClientError;
use ticketcd_client::etcd::cluster_version::{Versions, read};
use ticketcd_history::fault::{ActionFailure, FaultAction, FaultEffect, NotRecovered, ProcessAction, ProcessOperation};
use ticketcd_history::{MemberIndex, nanos};
use tokio::time::Instant;

use super::process_faults::{ended_by, injection_from_actions};
use super::{Aim, Facts, Fault, FaultExecutor, Injected, Injection, Interference, Pending, ResolvedTarget, Scope};
use crate::release;
use crate::release::versions::DOWNGRADES_FROM;
use crate::testbed::{Capability, Route, Testbed, TestbedError};

/// How long the version may take to be the wanted one. etcd looks every few seconds what there is to do.
const VERSION_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two looks.
const INTERVAL: Duration = Duration::from_millis(200);

/// How long a member may take to be healthy before the next is replaced.
const HEALTHY_WITHIN: Duration = Duration::from_secs(60);

/// Stops members one at a time (SIGTERM), and starts a different etcd binary on the same data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Replace {
    /// The members to affect.
    pub target: Target,
    /// The etcd to switch to: an installed version or the path to a binary.
    pub etcd: String,
}

impl Fault for Replace {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if self.etcd.trim().is_empty() {
            return Err(Problem::new(scope.at("etcd"), "is empty").help("name a version such as \"3.6.17\", or the path of a binary"));
        }
        scope.target("target", self.target)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Down(self.target), lasts: Duration::ZERO, needs: &[Capability::Replace], footprint: None }
    }

    /// A member that is down would be left out of `all`, and each member must be healthy before the next is replaced.
    fn interference(&self) -> Interference {
        if self.target.may_be_several() { Interference::Procedure } else { Interference::Upgrade }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let wanted = self.etcd.clone();
            let resolved = tokio::task::spawn_blocking(move || release::resolve(Some(&wanted))).await;
            let mut possible = resolved.map_err(refused).and_then(|resolved| resolved.map_err(refused));
            let mut actions: Vec<ProcessAction> = Vec::new();
            for member in target.members {
                if let Some(before) = actions.last().filter(|_| possible.is_ok())
                    && let Err(error) = executor.testbed.await_member_healthy(before.member, HEALTHY_WITHIN).await
                {
                    possible = Err(refused(error));
                }
                let action = match &possible {
                    Ok(etcd) => executor.replace(member, etcd).await,
                    Err(failure) => {
                        let result = Err(failure.clone()).into();
                        ProcessAction { member, pid: None, operation: ProcessOperation::Replace, result, etcd: None }
                    }
                };
                executor.release(member);
                actions.push(action);
            }
            let Injection { members, actions, .. } = injection_from_actions(&executor, actions)?;
            let effects = ended_by(&actions);
            Ok(Injection::over(members, actions, effects))
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ProcessEnded { .. })
    }
}

fn refused(error: impl std::error::Error) -> ActionFailure {
    ActionFailure::Refused { detail: error.to_string() }
}

/// Waits for the cluster version to reach a release line, and requests that version if etcd would not choose it by itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterVersion {
    /// The release line, such as `"3.6"`.
    pub to: ReleaseLine,
}

impl Fault for ClusterVersion {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if self.to.major == 3 {
            return Ok(());
        }
        Err(Problem::new(scope.at("to"), format!("{} is not an etcd 3 release line", self.to)).help("specify one such as \"3.6\""))
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Serving(Target::All), lasts: Duration::ZERO, needs: &[Capability::Start], footprint: None }
    }

    fn interference(&self) -> Interference {
        Interference::Upgrade
    }

    fn inject(&self, _executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let actions = vec![FaultAction::ClusterVersion { to: self.to.to_string() }];
        Box::pin(std::future::ready(Ok(Injection::over(target.members, actions, Vec::new()))))
    }

    fn settle(&self, executor: FaultExecutor) -> Pending<'_, Result<Option<FaultEffect>, NotRecovered>> {
        Box::pin(async move {
            let began = Instant::now();
            // After an upgrade, the leader may have raised the version before this step began.
            let mut has_changed = executor.has_replaced();
            while let Err(missing) = self.advance(&executor.testbed).await {
                has_changed |= matches!(missing, VersionNotReached::Other { .. } | VersionNotReached::Client(_));
                if began.elapsed() > VERSION_TIMEOUT {
                    return Err(NotRecovered::ClusterVersion { missing: missing.to_string(), waited: nanos(VERSION_TIMEOUT) });
                }
                tokio::time::sleep(INTERVAL).await;
            }
            Ok(has_changed.then_some(FaultEffect::VersionReached))
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::VersionReached)
    }
}

/// Why the cluster is not yet known to have the wanted version.
#[derive(Debug, thiserror::Error)]
enum VersionNotReached {
    #[error(transparent)]
    Testbed(#[from] TestbedError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{} does not report its version", .0.name())]
    NotReported(MemberIndex),
    #[error("{} reports cluster version {cluster}{}", member.name(), with_files(storage.as_deref()))]
    Other { member: MemberIndex, cluster: String, storage: Option<String> },
}

fn with_files(storage: Option<&str>) -> String {
    storage.map(|version| format!(", with files of version {version}")).unwrap_or_default()
}

impl ClusterVersion {
    /// Requests the downgrade where a member needs it and has not begun.
    ///
    /// # Errors
    /// What is missing, while every member has not reported the line.
    async fn advance(&self, testbed: &Testbed) -> Result<(), VersionNotReached> {
        for member in testbed.members() {
            let access = testbed.access(member, Route::Harness)?;
            let versions = read(&access.endpoint, &access.security, REQUEST_TIMEOUT).await;
            let versions = versions.ok_or(VersionNotReached::NotReported(member))?;
            if versions.are(self.to) {
                continue;
            }
            // etcd does not lower the version by itself.
            if ReleaseLine::of_version(&versions.cluster).is_some_and(|cluster| cluster > self.to && cluster >= DOWNGRADES_FROM) {
                let client = access.connect(1).await?;
                client.downgrade(self.to, REQUEST_TIMEOUT).await?;
            }
            let Versions { cluster, storage, .. } = versions;
            return Err(VersionNotReached::Other { member, cluster, storage });
        }
        Ok(())
    }
}
