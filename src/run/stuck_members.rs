//! Stops the members that every later step of a run would wait for in vain, which adds up to minutes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_client::etcd::Client;
use ticketcd_history::request::get;
use ticketcd_history::{Blob, MemberIndex};
use ticketcd_model::Keyspace;
use tokio::task::JoinSet;

use super::context::RunContext;

/// How long a member gets to show that it is alive at all.
const HUNG_AFTER: Duration = Duration::from_secs(3);
/// How long a member gets to exit before it is killed. A member without a quorum may hang, and etcd promises to survive a kill.
pub(super) const TERMINATION_GRACE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq)]
enum Liveness {
    /// It has served a linearizable read.
    Serving,
    CatchingUp,
    Stuck,
}

/// Stops the members that did not recover from a fault in the time that they had, and still don't respond. Once the run has its violation,
/// it also stops those that are stuck beside a working quorum, because the verdict does not need them.
pub(super) async fn stop_stuck_members(keys: &Keyspace, context: &RunContext<'_>) {
    if !context.testbed.capabilities().restarts_for_audit {
        return;
    }
    let patience = HUNG_AFTER + context.testbed.loading_time();
    if context.resources.violated.is_cancelled() {
        let patience = context.sink.stretched(patience);
        let why = format!("has made no progress for {} s and the run has already found a violation", patience.as_secs());
        for member in stuck_beside_quorum(keys, context, patience).await {
            stop(context, member, &why).await;
        }
    }
    if context.is_unrecovered.load(Ordering::Relaxed) {
        for member in context.testbed.members().filter(|member| is_running(context, *member)) {
            if context.direct[member.index()].status(patience).await.is_err() {
                stop(context, member, "still does not respond").await;
            }
        }
    }
}

async fn stuck_beside_quorum(keys: &Keyspace, context: &RunContext<'_>, patience: Duration) -> Vec<MemberIndex> {
    let mut probes = JoinSet::new();
    for member in context.testbed.members().filter(|member| is_running(context, *member)) {
        let client = context.direct[member.index()].clone();
        let key = keys.meta("liveness");
        probes.spawn(async move { (member, liveness(&client, key, patience).await) });
    }
    let probed = probes.join_all().await;
    let that_are = |wanted| probed.iter().filter(move |(_, liveness)| *liveness == wanted).map(|(member, _)| *member);
    let has_quorum = 2 * that_are(Liveness::Serving).count() > context.direct.len();
    if has_quorum { that_are(Liveness::Stuck).sorted().collect() } else { Vec::new() }
}

async fn liveness(client: &Client, key: Blob, patience: Duration) -> Liveness {
    const RETRY_PAUSE: Duration = Duration::from_millis(100);
    let read = get(key);
    let mut applied_indexes = Vec::new();
    let served = async {
        loop {
            applied_indexes.extend(client.status(patience).await.ok().map(|status| status.applied_index));
            if client.range(&read, patience / 4).await.is_ok() {
                return;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    match tokio::time::timeout(patience, served).await {
        Ok(()) => Liveness::Serving,
        Err(_) if applied_indexes.iter().all_equal() => Liveness::Stuck,
        Err(_) => Liveness::CatchingUp,
    }
}

fn is_running(context: &RunContext<'_>, member: MemberIndex) -> bool {
    context.testbed.member(member).is_ok_and(|control| control.is_running())
}

async fn stop(context: &RunContext<'_>, member: MemberIndex, why: &str) {
    let Ok(control) = context.testbed.member(member) else { return };
    tracing::warn!("{} {why}, so it is stopped and not audited", member.name());
    // This also keeps it from being started again for the second audit.
    context.is_unrecovered.store(true, Ordering::Relaxed);
    // The error is ignored, because the member may have exited in the meantime.
    let _ = control.terminate(TERMINATION_GRACE).await;
}
