//! Raft: the messages between members follow the rules on which its safety rests.

use super::driver_responses::DriverResponses;
use super::election::{DOUBLE_VOTE, Elections, TWO_LEADERS, UNELECTED_LEADER, VOTE_FOR_STALE_LOG};
use super::quorum::{Peer, Quorum};
use super::read_index::{READ_BEFORE_COMMIT, ReadIndex, UNCONFIRMED_READ};
use super::replication::{COMMIT_WITHOUT_QUORUM, COMMITTED_ENTRY_REPLACED, ENTRY_MISMATCH, REPEATED_ENTRY, Replication};
use super::trace::Trace;
use super::{IF_SHARED, NO_MESSAGES, expects_messages};
use crate::core::anomalies::evidence;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::verdict::Finding;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::protocol::Step;
use ticketcd_history::request::Request;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::seconds;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Raft.as_str(),
    promise: "Elections, log replication, commits and linearizable reads follow the rules of Raft.",
    source: "Ongaro and Ousterhout, “In Search of an Understandable Consensus Algorithm” (2014), sections 5 and 8",
    kinds: &[
        &TWO_LEADERS,
        &UNELECTED_LEADER,
        &DOUBLE_VOTE,
        &VOTE_FOR_STALE_LOG,
        &ENTRY_MISMATCH,
        &REPEATED_ENTRY,
        &COMMIT_WITHOUT_QUORUM,
        &COMMITTED_ENTRY_REPLACED,
        &UNCONFIRMED_READ,
        &READ_BEFORE_COMMIT,
    ],
    basis: Basis::Protocol,
    view: None,
    online: false,
    if_shared: IF_SHARED,
};

pub struct Raft {
    run_tag: String,
    quorum: Quorum,
    elections: Elections,
    replication: Replication,
    read_index: ReadIndex,
    driver_responses: DriverResponses,
    expects_messages: bool,
    messages: u64,
    /// Why nothing is checked any more, in a sentence.
    hole: Option<String>,
    trace: Trace,
}

impl Check for Raft {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Read)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            _ if self.hole.is_some() => {}
            Observation::Event(event) => self.event(event),
            Observation::Call(
                invoke @ Invoke { request: Request::Range(range), .. },
                Some(Return { done, outcome: CallOutcome::Ok(_), .. }),
            ) if self.messages > 0 && !range.serializable && self.quorum.followers().is_some() => {
                let is_held = self.driver_responses.hold(invoke, *done);
                if !is_held {
                    self.read_index.check(invoke, *done, &self.run_tag, &mut self.trace);
                }
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.expects_messages || self.messages > 0 || self.hole.is_some()
    }

    fn alarm(&self) -> Option<String> {
        self.trace.anomalies.alarm()
    }

    fn finish(self: Box<Self>, _end: &End<'_>) -> Finding {
        let counts = evidence([
            ("messages", self.messages),
            ("elections", self.elections.won()),
            ("committed_entries", self.replication.committed),
            ("copies_compared", self.replication.copies_compared),
            ("linearizable_reads", self.read_index.reads),
        ]);
        let lacking = self.hole.or_else(|| (self.messages == 0).then(|| NO_MESSAGES.to_owned()));
        let lacking = lacking.or_else(|| (self.elections.won() == 0).then(|| "No member became the leader.".to_owned()));
        let finding = self.trace.anomalies.into_finding(&CHECK, counts, lacking);
        finding.or_remark(self.quorum.remark())
    }
}

impl Raft {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            run_tag: info.run_tag.clone(),
            quorum: Quorum::new(info),
            elections: Elections::default(),
            replication: Replication::default(),
            read_index: ReadIndex::default(),
            driver_responses: DriverResponses::default(),
            expects_messages: expects_messages(info),
            messages: 0,
            hole: None,
            trace: Trace::default(),
        }
    }

    fn event(&mut self, event: &Event) {
        while let Some((invoke, done)) = self.driver_responses.take_before(event) {
            if self.quorum.followers().is_some() {
                self.read_index.check(&invoke, done, &self.run_tag, &mut self.trace);
            }
        }
        if self.quorum.observe(event) {
            self.replication.recount(&self.quorum);
            self.read_index.recount(&self.quorum);
        }
        let Event::Protocol(event) = event else { return };
        self.trace.remember(event);
        match &event.step {
            Step::Sent(message) => {
                self.messages += 1;
                self.elections.sent(event, message, &self.quorum, &self.replication, &mut self.trace);
                self.replication.sent(event, message, &self.quorum, &mut self.trace);
                self.read_index.sent(event, message, &self.quorum, &self.replication, &mut self.trace);
            }
            // Not a recovered entry: it may be torn, and its hash then differs.
            Step::Synced(_) => event.step.entries().for_each(|entry| self.replication.compare(event, entry, &mut self.trace)),
            Step::UndecodedTraffic => {
                let member = event.member.name();
                self.hole = Some(format!("Peer traffic of {member} could not be decoded at {:.1} s.", seconds(event.at)));
            }
            _ => {}
        }
        if let Some(message) = event.step.delivered() {
            let sender = Peer::sender(event, message);
            self.elections.delivered(sender, message);
            self.replication.delivered(sender, message, &self.quorum);
            self.read_index.delivered(event.at, sender, message, &self.quorum);
        }
    }
}
