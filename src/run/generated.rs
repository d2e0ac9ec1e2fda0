//! The last step of a run with `cluster.generated_requests`: the requests, and then a restart of all members.
//!
//! It follows the audit, and nothing observes the cluster any more, because no other check could explain what these requests do.

use ticketcd_client::etcd::generated::{Generator, Plan};
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_testbed::testbed::{Capabilities, Capability, MissingCapability, Route, Testbed, TestbedError};
use tokio_util::sync::CancellationToken;

use super::context::{RunContext, failed};
use super::plan::GeneratedPart;

/// What to generate, if the run asks for it. A member that is down already would be blamed on the first request.
pub(super) fn plan(part: GeneratedPart<'_>, context: &RunContext<'_>) -> Option<Plan> {
    let cluster = part.cluster;
    let requests = cluster.generated_requests?;
    if context.is_hurried() || exited(&context.testbed).is_some() {
        return None;
    }
    Some(Plan {
        requests,
        seed: part.seed,
        limits: cluster.limits(),
        compacts_itself: cluster.compacts_by_itself(),
        versions: context.versions(),
        canary: part.canary.map(str::to_owned),
    })
}

pub(super) async fn send(plan: &Plan, testbed: &Testbed, sink: &Sink, interrupted: &CancellationToken) -> Result<(), InvalidReason> {
    may_destroy(&testbed.capabilities()).map_err(failed(RunStep::Connect))?;
    let clients = testbed.clients(Route::Harness, 1).await.map_err(failed(RunStep::Connect))?;
    let exited = || exited(testbed);
    let mut generator = Generator::new(plan, &clients, sink, &exited);
    let generated = async {
        if generator.send_all().await.is_continue() {
            crash_all(testbed).await.map_err(failed(RunStep::Restart))?;
            generator.compare_after_restart().await;
        }
        Ok(())
    };
    interrupted.run_until_cancelled(generated).await.unwrap_or(Ok(()))
}

/// Validation allows the requests only on new local members. They can destroy a cluster, so the testbed must confirm that it is the run's.
fn may_destroy(testbed: &Capabilities) -> Result<(), MissingCapability> {
    testbed.require(&[Capability::DestructiveSteps])?;
    if testbed.owns_key_space { Ok(()) } else { Err(MissingCapability(Capability::DestructiveSteps)) }
}

fn exited(testbed: &Testbed) -> Option<MemberIndex> {
    testbed.members().find(|member| testbed.member(*member).is_ok_and(|control| !control.is_running()))
}

/// Kills all members and starts them again. Unlike a clean shutdown, that makes them apply the last requests a second time.
async fn crash_all(testbed: &Testbed) -> Result<(), TestbedError> {
    for member in testbed.members() {
        testbed.member(member)?.kill().await?;
    }
    for member in testbed.members() {
        testbed.member(member)?.start().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ticketcd_testbed::testbed::local;

    use super::*;

    #[test]
    fn only_a_new_cluster_of_the_run_may_be_destroyed() {
        assert_eq!(may_destroy(&local::CAPABILITIES), Ok(()));
        assert!(may_destroy(&local::CAPABILITIES.with(Capability::DestructiveSteps, false)).is_err());
        let mut from_snapshot = local::CAPABILITIES;
        from_snapshot.owns_key_space = false;
        assert!(may_destroy(&from_snapshot).is_err());
    }
}
