//! The end of a run: the drain, then the audit of every member.

use std::error::Error;
use std::sync::atomic::Ordering;
use std::time::Duration;

use itertools::Itertools;
use ticketcd_client::etcd::Client;
use ticketcd_client::etcd::audit::{Paging, audit, audit_under_prefix};
use ticketcd_client::etcd::barrier::barrier;
use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_client::etcd::probe::Probe;
use ticketcd_client::etcd::roll_call::{LOST_AFTER, await_loss, is_any_lost, is_majority_lost};
use ticketcd_client::record::outstanding::{GivenUp, LastWrite};
use ticketcd_history::audit::AuditStage;
use ticketcd_history::event::Phase;
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::request::{Range, Response, ResponseBody};
use ticketcd_history::snapshot::SnapshotStage;
use ticketcd_history::{Blob, MemberIndex, Nanos};
use ticketcd_judge::explain::all_missing;
use ticketcd_shop::shop::Shop;
use ticketcd_testbed::testbed::Cluster;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::context::{HEALTH_TIMEOUT, RunContext, failed, prober};
use super::plan::AuditPart;
use super::stuck_members::{TERMINATION_GRACE, stop_stuck_members};
use crate::tasks::boxed;

/// etcd gives up on a request after this time plus two election timeouts. Once nothing delays a write on its way to etcd, it cannot be
/// applied later than that.
const ETCD_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member gets to report the last write of a key.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long collectors get to deliver the last revision.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a request that restores stock. A write may wait for an election, and etcd gives up after 7 s.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(8);
/// How long client watches may take to receive the last revision.
const WATCHERS_TIMEOUT: Duration = Duration::from_secs(15);
/// How long any of these steps may still take after Ctrl-C was pressed.
const INTERRUPTED_TIMEOUT: Duration = Duration::from_secs(10);
/// How long each step waits for members that did not recover from a fault. It is short, because they have already had a minute.
const UNRECOVERED_TIMEOUT: Duration = Duration::from_secs(10);

/// The error for a step that ran out of time after the load was stopped early.
const OUT_OF_TIME: &str = "the cluster did not become idle in time after the load was stopped";

/// Why the cluster did not become idle.
type NotAtRest = Box<dyn Error + Send + Sync>;

/// The shop of a run, whose stock returns to the tickets after the load.
pub(super) struct OpenShop {
    pub(super) shop: Shop,
    /// The ids of its events.
    pub(super) events: Vec<String>,
}

/// Drains the load and audits every member. If the testbed allows it, all members are then restarted and audited again.
///
/// A member that does not come back is not an error here, because the checks report that it was not audited.
pub(super) async fn drain_and_audit(plan: AuditPart<'_>, context: &RunContext<'_>, opened: Option<&OpenShop>) -> Result<(), InvalidReason> {
    context.enter(Phase::Drain).await;
    context.testbed.links().heal_all();
    context.begin_roll_call();
    if plan.cluster.check_availability {
        // The probes use the time in which the load's last requests time out.
        tokio::join!(outlast_outstanding(plan.cluster, context), probe(plan, context));
    }
    outlast_outstanding(plan.cluster, context).await;
    let Some(in_pod) = context.resources.site.pod() else { return settle_and_audit(plan, context, opened).await };
    // Nobody would receive the audit, and it would delay the removal of the run's keys.
    if let Some(audited) = in_pod.abandoned().run_until_cancelled(settle_and_audit(plan, context, opened)).await {
        return audited;
    }
    outlast_outstanding(plan.cluster, context).await;
    Ok(())
}

async fn settle_and_audit(plan: AuditPart<'_>, context: &RunContext<'_>, opened: Option<&OpenShop>) -> Result<(), InvalidReason> {
    stop_stuck_members(plan.keys, context).await;
    warn("before the audit", make_room(plan, context).await);
    if let Some(opened) = opened {
        warn("the stock was not restored to the tickets", restore_stock(context, opened).await);
        outlast_outstanding(plan.cluster, context).await;
    }
    warn("before the audit", settle(plan, context).await);
    // Closes any watches that are still open because the cluster did not settle. All members are about to be stopped.
    context.close_watches(0, Duration::ZERO).await;
    context.enter(Phase::Audit).await;
    warn("the keys of the snapshot were not read again", context.read_snapshot(SnapshotStage::After, plan.keys).await);
    let paging = paging_with_progress(context);
    if !context.testbed.capabilities().owns_key_space {
        audit_under_prefix(plan.keys.prefix(), &context.direct, &paging, &context.sink).await;
        return Ok(());
    }
    audit(AuditStage::Healed, &context.direct, &paging, &context.sink).await;
    if context.testbed.capabilities().restarts_for_audit {
        let paging = paging_with_progress(context);
        restart_all(context).await?;
        let caught_up = catch_up(context).await;
        warn("after restarting all members", caught_up.as_ref());
        audit(AuditStage::Restarted, &context.direct, &paging, &context.sink).await;
        if caught_up.is_ok() {
            probe_rebuilt_indexes(plan, context).await;
        }
    }
    Ok(())
}

/// Repeats the probe of old revisions once every member has restarted. It follows the audit, because a failed probe writes.
async fn probe_rebuilt_indexes(plan: AuditPart<'_>, context: &RunContext<'_>) {
    if plan.cluster.check_availability && !context.is_hurried() {
        let probe = Probe::OldRevisions(context.collectors.collector_progress().compacted());
        prober(plan.cluster, plan.keys, context.direct.clone(), &context.sink).probe_each_member(&probe).await;
    }
}

/// Begins a new count of audited keys in the progress line.
fn paging_with_progress(context: &RunContext<'_>) -> Paging {
    let paging = Paging::new(context.collectors.largest_bytes());
    let followed = paging.clone();
    context.resources.audit_progress.follow(move || followed.progress());
    paging
}

/// Logs a warning if a step failed. The run continues either way.
fn warn<T>(what: &str, result: Result<T, impl std::fmt::Display>) {
    if let Err(reason) = result {
        tracing::warn!("{what}: {reason}");
    }
}

async fn await_all_healthy(context: &RunContext<'_>) -> Result<(), NotAtRest> {
    let timeout = if context.is_unrecovered.load(Ordering::Relaxed) { UNRECOVERED_TIMEOUT } else { HEALTH_TIMEOUT };
    let healthy = context.sampler.await_all_healthy(timeout + context.testbed.loading_time()).await;
    healthy.map_err(|late| format!("after {:.1} s: {}", late.after.as_secs_f64(), all_missing(&late.missing)).into())
}

/// Sends the probes of the check `availability`, unless the cluster is not healthy: other checks report that.
async fn probe(plan: AuditPart<'_>, context: &RunContext<'_>) {
    let has_exited = || context.testbed.members().any(|member| context.testbed.member(member).is_ok_and(|member| !member.is_running()));
    let is_stopped = || context.is_hurried() || has_exited();
    if is_stopped() || wait_or_give_up(context, await_all_healthy(context)).await.is_err() {
        return;
    }
    // The probe compacts as little as possible, so that the audit still has the history to compare.
    let maintainer = context.maintainer(plan.cluster);
    let compact_at = maintainer.await_collected(maintainer.collected.compacted().max(1) + 1).await;
    prober(plan.cluster, plan.keys, context.direct.clone(), &context.sink).probe_all(compact_at, &context.versions(), is_stopped).await;
}

/// In a run that rehearses the recovery from NOSPACE, recovers from an alarm that came too late for the step, because the drain has to
/// write. Returns whether there was such an alarm.
async fn make_room(plan: AuditPart<'_>, context: &RunContext<'_>) -> Result<bool, NotAtRest> {
    if !plan.recovers_nospace {
        return Ok(false);
    }
    let maintainer = Maintainer { is_measured: false, ..context.maintainer(plan.cluster) };
    let recovered = async {
        let is_full = maintainer.has_nospace_alarm().await;
        if is_full {
            // If this fails, so does the barrier, which reports it.
            maintainer.recover_nospace().await;
        }
        Ok::<_, NotAtRest>(is_full)
    };
    wait_or_give_up(context, recovered).await
}

/// Restores the stock to the tickets, even while a member is down.
async fn restore_stock(context: &RunContext<'_>, opened: &OpenShop) -> Result<(), NotAtRest> {
    // If the cluster stays unhealthy, the next step reports that.
    let _ = wait_or_give_up(context, await_all_healthy(context)).await;
    let mut caller = context.caller(SETTLE_TIMEOUT);
    if let Some(member) = context.testbed.members().find(|member| !context.direct[member.index()].is_lost()) {
        caller.move_to(member);
    }
    let settled = tokio::select! {
        biased;
        settled = opened.shop.restore(&mut caller, &opened.events) => settled,
        () = await_loss(&context.direct, is_majority_lost) => Err("the cluster has lost its majority".into()),
        () = after_interrupt(context) => Err(OUT_OF_TIME.into()),
    };
    caller.close().await;
    settled
}

/// Brings the cluster to rest before the audit. Waits until every member is healthy and has applied every write, and until the collectors
/// have delivered those writes. Then closes the load's watches.
///
/// # Errors
/// Why the cluster is not at rest.
async fn settle(plan: AuditPart<'_>, context: &RunContext<'_>) -> Result<(), NotAtRest> {
    wait_or_give_up(context, await_all_healthy(context)).await?;

    // The barrier writes through each member and waits until all members have applied those writes, and so every earlier write too.
    let write_barrier = || barrier(&context.direct, &context.sink, plan.keys, plan.run_tag, HEALTH_TIMEOUT);
    let mut barrier_result = wait_or_give_up(context, write_barrier()).await;
    // The barrier itself may be the write that reaches the quota.
    if barrier_result.is_err() && make_room(plan, context).await? {
        barrier_result = wait_or_give_up(context, write_barrier()).await;
    }
    let barrier_revision = barrier_result?;

    let delivered = async {
        context.collectors.await_revision(barrier_revision, DELIVERY_TIMEOUT).await.map_err(|late_members| {
            let names = late_members.iter().map(|member| member.name()).join(", ");
            format!("revision {barrier_revision} was not delivered by {names}")
        })
    };
    wait_or_give_up(context, delivered).await?;

    let grace_period = if context.is_hurried() { INTERRUPTED_TIMEOUT } else { WATCHERS_TIMEOUT };
    context.close_watches(barrier_revision, grace_period).await;
    Ok(())
}

/// Waits until every member is healthy and has reapplied its log. A linearizable read through the member proves this and, unlike a
/// barrier, writes nothing.
///
/// # Errors
/// Why the cluster is not at rest.
pub(super) async fn catch_up(context: &RunContext<'_>) -> Result<(), NotAtRest> {
    wait_or_give_up(context, await_all_healthy(context)).await?;
    let everything = Range { key: Blob::from(&[0][..]), range_end: Blob::from(&[0][..]), count_only: true, ..Range::default() };
    for client in &context.direct {
        wait_or_give_up(context, client.range(&everything, HEALTH_TIMEOUT + context.testbed.loading_time())).await?;
    }
    Ok(())
}

/// Waits for a step that needs every member. Gives up soon after Ctrl-C, and immediately if a member is lost or down, because that member
/// will not be started again.
///
/// # Errors
/// Why the cluster is not at rest.
async fn wait_or_give_up<T, E: Into<NotAtRest>>(
    context: &RunContext<'_>,
    wait: impl Future<Output = Result<T, E>>,
) -> Result<T, NotAtRest> {
    tokio::select! {
        // A step that has finished counts, even if a member exits at the same moment.
        biased;
        done = wait => done.map_err(Into::into),
        member = context.testbed.await_any_exit() => Err(format!("{} is not running", member.name()).into()),
        () = await_loss(&context.direct, is_any_lost) => Err(describe_loss(context).into()),
        () = after_interrupt(context) => Err(OUT_OF_TIME.into()),
    }
}

fn describe_loss(context: &RunContext<'_>) -> String {
    let lost = context.testbed.members().filter(|member| context.direct[member.index()].is_lost()).map(MemberIndex::name).join(", ");
    format!(
        "gave up on {lost} after {} s without a response. For a pass, every member must be back by then. A member that is only paused \
         may still apply this run's writes when it resumes, even after the clean-up",
        LOST_AFTER.as_secs()
    )
}

/// Waits until Ctrl-C was pressed, and then for the grace period that the remaining steps get.
async fn after_interrupt(context: &RunContext<'_>) {
    context.hurried().await;
    tokio::time::sleep(INTERRUPTED_TIMEOUT + context.testbed.loading_time()).await;
}

/// Waits until no request without a response can still be applied. etcd itself gives up on a request after a timeout.
///
/// A transaction that writes only while a key is unchanged needs no wait if that key has changed since. Revisions never repeat, so its
/// compare fails from then on. If it was applied at all, that happened before the change, and the barrier that follows comes after both.
pub(super) async fn outlast_outstanding(cluster: &Cluster, context: &RunContext<'_>) {
    let executed_until = ETCD_REQUEST_TIMEOUT + 2 * cluster.effective_election_timeout().0;
    let deadline_of = |given_up: Nanos| Instant::from(context.sink.instant(given_up) + executed_until);
    let GivenUp { unconditional, while_unchanged } = context.sink.outstanding().given_up();
    if unconditional > 0 {
        tokio::time::sleep_until(deadline_of(unconditional)).await;
    }
    let now = Instant::now();
    let mut waits = JoinSet::new();
    for (write, given_up) in while_unchanged {
        let deadline = deadline_of(given_up);
        if deadline <= now {
            continue;
        }
        let clients = context.direct.clone();
        waits.spawn(boxed(async move {
            let may_be_applied = tokio::time::timeout_at(deadline, is_unchanged(&clients, &write)).await.unwrap_or(true);
            if may_be_applied {
                tokio::time::sleep_until(deadline).await;
            }
        }));
    }
    waits.join_all().await;
}

/// Whether a write is still the last one of its key, as far as any member can tell.
async fn is_unchanged(clients: &[Client], write: &LastWrite) -> bool {
    let range = Range { key: write.key.clone(), keys_only: true, ..Range::default() };
    for client in clients {
        if let Ok(Response { body: ResponseBody::Range(found), .. }) = client.range(&range, LAST_WRITE_TIMEOUT).await {
            return found.kvs.iter().any(|kv| kv.mod_revision == write.revision);
        }
    }
    true
}

/// Stops all members, then starts them again on the data they left.
async fn restart_all(context: &RunContext<'_>) -> Result<(), InvalidReason> {
    // A recovery that failed halfway may have removed a member from the cluster. Such a member would exit, and look as if it had crashed.
    let is_unrecovered = context.is_unrecovered.load(Ordering::Relaxed);
    let is_up = |member: &MemberIndex| context.testbed.member(*member).is_ok_and(|control| control.is_running());
    let restarted = context.testbed.members().filter(|member| !is_unrecovered || is_up(member)).collect_vec();
    // The leader is stopped last. Otherwise it would try to hand over to a member that is also stopping, and wait in vain.
    let leader = context.sampler.view().borrow().leader();
    let (last, first): (Vec<_>, Vec<_>) = context.testbed.members().partition(|member| Some(*member) == leader);
    for members in [first, last] {
        let mut stopping = JoinSet::new();
        for member in members {
            let control = context.testbed.member(member).map_err(failed(RunStep::Restart))?;
            stopping.spawn(boxed(async move {
                // A member that is not running has been stopped already.
                let _ = control.terminate(TERMINATION_GRACE).await;
            }));
        }
        while stopping.join_next().await.is_some() {}
    }
    for member in restarted {
        let control = context.testbed.member(member).map_err(failed(RunStep::Restart))?;
        control.start().await.map_err(failed(RunStep::Restart))?;
    }
    Ok(())
}
