//! The steps of a rolling upgrade or downgrade. `replace` starts another etcd on the data of members, each healthy before the next.
//! With `cluster_version` the cluster is brought to a release line, or is seen to reach it.
//!
//! The leader raises the version by itself when every member runs a newer release: there this only waits. To go back, etcd must be asked
//! before the first member is replaced: it then writes its files as the older line does.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::fault::{ActionFailure, FaultAction, FaultEffect, NotRecovered, ProcessAction, ProcessOperation};
use ticketcd_history::nanos;
use tokio::time::Instant;

use super::process_faults::sort_out;
use super::{Aim, Facts, Fault, FaultExecutor, Injected, Injection, Pending, ResolvedTarget, Scope};
use crate::etcd::cluster_version::{Versions, read};
use crate::release;
use crate::release::versions::DOWNGRADES_FROM;
use crate::settings::problem::{Checked, Problem};
use crate::settings::units::{ReleaseLine, Target};
use crate::testbed::{Capability, Route, Testbed};

/// How long the version may take to be the wanted one. etcd looks every few seconds what there is to do.
const VERSION_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two looks.
const INTERVAL: Duration = Duration::from_millis(200);

/// How long a member may take to be healthy before the next is replaced.
const HEALTHY_WITHIN: Duration = Duration::from_secs(60);

/// SIGTERM, and a start of another etcd on the same data, for one member after the other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Replace {
    /// Which members.
    pub target: Target,
    /// The etcd that they run from then on: an installed version or the path of a binary.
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
        Facts { aim: Aim::Down(self.target), lasts: Duration::ZERO, needs: &[Capability::Replace] }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let wanted = self.etcd.clone();
            let resolved = tokio::task::spawn_blocking(move || release::resolve(Some(&wanted)).map_err(|error| error.to_string())).await;
            let mut possible = resolved.unwrap_or_else(|error| Err(error.to_string()));
            let mut actions: Vec<ProcessAction> = Vec::new();
            for member in target.members {
                if let Some(before) = actions.last().filter(|_| possible.is_ok())
                    && let Err(error) = executor.testbed.await_member_healthy(before.member, HEALTHY_WITHIN).await
                {
                    possible = Err(error.to_string());
                }
                let action = match &possible {
                    Ok(etcd) => executor.replace(member, etcd).await,
                    Err(detail) => {
                        let result = Err(ActionFailure::Refused { detail: detail.clone() }).into();
                        ProcessAction { member, pid: None, operation: ProcessOperation::Replace, result, etcd: None }
                    }
                };
                executor.release(member);
                actions.push(action);
            }
            let Injection { members, actions, .. } = sort_out(&executor, actions)?;
            let effects = members.iter().map(|member| FaultEffect::ProcessEnded { member: *member, times: 1 }).collect();
            Ok(Injection::over(members, actions, effects))
        })
    }
}

/// The cluster version of a release line, requested where etcd does not choose it by itself.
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
        Err(Problem::new(scope.at("to"), format!("{} is no release line of etcd 3", self.to)).help("name one such as \"3.6\""))
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Serving(Target::All), lasts: Duration::ZERO, needs: &[Capability::Start] }
    }

    fn inject(&self, _executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let actions = vec![FaultAction::ClusterVersion { to: self.to.to_string() }];
        Box::pin(std::future::ready(Ok(Injection::over(target.members, actions, Vec::new()))))
    }

    fn settle(&self, executor: FaultExecutor) -> Pending<'_, Result<(), NotRecovered>> {
        Box::pin(async move {
            let began = Instant::now();
            while let Err(missing) = self.advance(&executor.testbed).await {
                if began.elapsed() > VERSION_TIMEOUT {
                    return Err(NotRecovered::ClusterVersion { missing, waited: nanos(VERSION_TIMEOUT) });
                }
                tokio::time::sleep(INTERVAL).await;
            }
            Ok(())
        })
    }
}

impl ClusterVersion {
    /// Requests the downgrade where a member needs it and has not begun.
    ///
    /// # Errors
    /// What is missing, while every member has not reported the line.
    async fn advance(&self, testbed: &Testbed) -> Result<(), String> {
        for member in testbed.members() {
            let access = testbed.access(member, Route::Harness).map_err(|error| error.to_string())?;
            let versions = read(&access.endpoint, &access.security, REQUEST_TIMEOUT).await;
            let versions = versions.ok_or_else(|| format!("{} does not report its version", member.name()))?;
            if versions.are(self.to) {
                continue;
            }
            // etcd does not lower the version by itself.
            if ReleaseLine::of_version(&versions.cluster).is_some_and(|cluster| cluster > self.to && cluster >= DOWNGRADES_FROM) {
                let client = access.connect(1).await.map_err(|error| error.to_string())?;
                client.downgrade(self.to, REQUEST_TIMEOUT).await.map_err(|error| error.to_string())?;
            }
            let Versions { cluster, storage, .. } = versions;
            let files = storage.map(|storage| format!(", with files of version {storage}")).unwrap_or_default();
            return Err(format!("{} reports cluster version {cluster}{files}", member.name()));
        }
        Ok(())
    }
}
