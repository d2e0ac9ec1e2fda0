//! The probe that measures outages. It sends a fresh write and a fresh linearizable read at a steady pace, whatever became of the earlier
//! ones. A load cannot do that: all of its clients may be waiting for requests that were lost, or may have nothing to write.
//!
//! The members take turns, so the probe finds the majority without knowing where it is. Its requests change nothing, and are not load.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::outage_probe::OutageProbe;
use ticketcd_history::request::{Compare, CompareTarget, Delete, Put, Range, Relation, Request, Txn, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use super::{Client, member_at};
use crate::record::Sink;

/// The time between two requests of one kind. It does not follow the scenario's time scale, because the report takes a much longer
/// silence of the probe for a pause of ticketcd.
const PERIOD: Duration = Duration::from_millis(20);

/// Longer than etcd's own request timeout of about 7 s, so that a slow cluster is not taken for one that is down.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The most requests of one kind in flight. The timeout keeps them below this, unless the recorder is stuck.
const IN_FLIGHT_MAX: usize = 1_024;

/// What the probe's transaction would do if its compare held. Either makes etcd send it through Raft (`IsTxnReadonly`).
#[derive(Clone, Copy, Debug)]
pub enum ProbeWrite {
    /// Deletes a key that does not exist. That is not charged against the quota, and changes nothing even if etcd misjudges the compare.
    Delete,
    /// Puts a key, so etcd refuses the transaction while the `NOSPACE` alarm is raised.
    Put,
}

/// Probes a cluster until it is stopped or dropped.
pub struct OutageProber {
    /// Asks the probe to end as soon as the cluster has served it once more.
    finish: CancellationToken,
    /// Ends the probe now. Requests in flight count as failed.
    abandon: CancellationToken,
    tasks: JoinSet<()>,
}

impl OutageProber {
    /// `clients` are in the order of the members. The user may write `key`, and nobody does. Without `write`, the probe only reads.
    pub fn start(clients: Vec<Client>, key: &Blob, write: Option<ProbeWrite>, sink: &Sink) -> Self {
        // Any member's response shows that the cluster is up, even at an address that has failed over.
        let clients: Arc<[Client]> = clients.into_iter().map(Client::of_any_member).collect();
        let finish = CancellationToken::new();
        let abandon = CancellationToken::new();
        let read = Range { key: key.clone(), ..Range::default() };
        let transaction = write.map(|write| Request::Txn(failing_transaction(read.clone(), write)));
        let series = |request| Series {
            clients: Arc::clone(&clients),
            request,
            sink: sink.clone(),
            finish: finish.clone(),
            abandon: abandon.clone(),
        };
        let tasks = transaction.into_iter().chain([Request::Range(read)]).map(|request| series(request).run()).collect();
        Self { finish, abandon, tasks }
    }

    /// Follows an outage that is still going on for at most `patience`. Returns when nothing more will be sent or recorded.
    pub async fn stop(mut self, patience: Duration) {
        self.finish.cancel();
        if timeout(patience, self.await_end()).await.is_err() {
            self.abandon.cancel();
            self.await_end().await;
        }
    }

    async fn await_end(&mut self) {
        while self.tasks.join_next().await.is_some() {}
    }
}

/// A transaction whose compare is false. It has the shape that Kubernetes sends, which is the only one that kine accepts.
fn failing_transaction(read: Range, write: ProbeWrite) -> Txn {
    let key = read.key.clone();
    let target = CompareTarget::ModRevision(Revision::MAX);
    let compare = Compare { key: key.clone(), range_end: Blob::default(), target, relation: Relation::Equal };
    let write = match write {
        ProbeWrite::Delete => TxnOp::Delete(Delete { key, ..Delete::default() }),
        ProbeWrite::Put => TxnOp::Put(Put { key, ..Put::default() }),
    };
    Txn { compares: vec![compare], success: vec![write], failure: vec![TxnOp::Range(read)] }
}

/// The probe's requests of one kind.
struct Series {
    clients: Arc<[Client]>,
    request: Request,
    sink: Sink,
    finish: CancellationToken,
    abandon: CancellationToken,
}

impl Series {
    async fn run(self) {
        let over = self.abandon.child_token();
        let mut turns = Turns::new(self.clients.len());
        let mut in_flight = FuturesUnordered::new();
        let mut finishing_since: Option<Nanos> = None;
        let mut ticks = interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !over.is_cancelled() {
            tokio::select! {
                _ = ticks.tick() => {
                    if self.finish.is_cancelled() {
                        finishing_since.get_or_insert(self.sink.now());
                    }
                    if in_flight.len() < IN_FLIGHT_MAX {
                        in_flight.extend(turns.next_members().map(|member| self.send(member, &over)));
                    }
                }
                Some(OutageProbe { member, sent, succeeded, .. }) = in_flight.next() => {
                    if succeeded {
                        turns.note_success(member.index());
                    }
                    if succeeded && finishing_since.is_some_and(|since| since <= sent) {
                        over.cancel();
                    }
                }
            }
        }
        while in_flight.next().await.is_some() {}
    }

    /// Sends one request and records its end.
    async fn send(&self, member: usize, over: &CancellationToken) -> OutageProbe {
        let sent = self.sink.now();
        let outcome = over.run_until_cancelled(self.clients[member].call(&self.request, TIMEOUT)).await;
        let probe = OutageProbe {
            is_write: self.request.may_write(),
            member: member_at(member),
            sent,
            done: self.sink.now(),
            succeeded: matches!(outcome, Some(CallOutcome::Ok(_))),
        };
        self.sink.record(Event::OutageProbe(probe)).await;
        probe
    }
}

/// Chooses the members that get the next request, by their positions.
struct Turns {
    /// For each member, whether it has served a request since it was last sent one.
    is_serving: Vec<bool>,
    next: usize,
    last_to_serve: Option<usize>,
}

impl Turns {
    fn new(members: usize) -> Self {
        Self { is_serving: vec![true; members], next: 0, last_to_serve: None }
    }

    /// The member whose turn it is. If that one may be down, the last member that served gets the request too, so that the turn of a dead
    /// member does not look like an outage.
    fn next_members(&mut self) -> impl Iterator<Item = usize> + use<> {
        let member = self.next;
        self.next = (member + 1) % self.is_serving.len();
        let was_serving = std::mem::replace(&mut self.is_serving[member], false);
        let stand_in = if was_serving { None } else { self.last_to_serve.filter(|other| *other != member) };
        std::iter::once(member).chain(stand_in)
    }

    fn note_success(&mut self, member: usize) {
        self.is_serving[member] = true;
        self.last_to_serve = Some(member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The members that get a request in each of ten turns, when only some members serve.
    fn asked(members: usize, serving: &[usize]) -> Vec<Vec<usize>> {
        let mut turns = Turns::new(members);
        let turn = |_| {
            let asked: Vec<usize> = turns.next_members().collect();
            for member in asked.iter().filter(|member| serving.contains(member)) {
                turns.note_success(*member);
            }
            asked
        };
        (0..10).map(turn).collect()
    }

    #[test]
    fn a_healthy_cluster_gets_one_request_in_each_turn() {
        assert_eq!(asked(3, &[0, 1, 2])[..4], [[0], [1], [2], [0]]);
    }

    #[test]
    fn after_one_round_every_turn_reaches_the_majority_and_the_others_are_still_asked() {
        assert_eq!(asked(5, &[0, 3, 4])[5..], [vec![0], vec![1, 0], vec![2, 0], vec![3], vec![4]]);
    }
}
