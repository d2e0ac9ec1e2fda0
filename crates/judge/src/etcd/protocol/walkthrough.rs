//! One write and one election of a run, step by step. They show how the protocol works, and are no part of the verdict.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::protocol::{Command, LogPosition, Message, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::request::{Response, ResponseBody};
use ticketcd_history::{MemberIndex, Nanos};

use super::sequence::{to_sequence_step, with_call};
use super::trace::is_vote;
use crate::core::verdict::SequenceStep;

/// An election with more steps is not shown.
const STEPS_MAX: usize = 64;

/// How long after its response a write is still followed: the slowest member and the new commit index come later.
const FOLLOW_ON_TIME: Nanos = 200_000_000;

/// A sequence diagram of a write or an election.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Walkthrough {
    /// What it shows.
    pub subject: Subject,
    /// The messages and syncs, in the order of their times.
    pub steps: Vec<SequenceStep>,
}

/// What a sequence diagram shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// A purchase transaction that succeeded.
    Purchase,
    /// A write of another workload.
    Write,
    /// The last election before the load ended.
    Election,
}

/// Finds the walkthroughs in a history. One without the protocol has none.
#[derive(Default)]
pub struct Walkthroughs {
    is_recorded: bool,
    is_load_over: bool,
    leader: Option<MemberIndex>,
    followed: Option<Write>,
    write: Option<Write>,
    /// The latest term, and the steps of its election until that is won.
    term: u64,
    campaign: Option<Vec<ProtocolEvent>>,
    election: Vec<ProtocolEvent>,
}

struct Write {
    invoke: Invoke,
    command: Command,
    /// A purchase is preferred, and then a request to the leader: the proposal that a follower forwards is not recorded.
    rank: (bool, bool),
    entry: Option<LogPosition>,
    steps: Vec<(Stage, ProtocolEvent)>,
    done: Option<Nanos>,
}

/// What a write goes through at each member.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Appended(MemberIndex),
    Synced(MemberIndex),
    Acknowledged(MemberIndex),
    Committed(MemberIndex),
}

impl Walkthroughs {
    pub fn observe(&mut self, event: &Event) {
        match event {
            _ if self.is_load_over => {}
            // The audit restarts all members.
            Event::Phase(entered) => self.is_load_over = entered.phase == Phase::Drain,
            Event::Protocol(event) => {
                self.is_recorded = true;
                self.follow_election(event);
                self.followed.iter_mut().chain(&mut self.write).for_each(|write| write.record_step(event));
            }
            Event::Invoke(invoke) if self.is_recorded && self.followed.is_none() => self.followed = self.better_write(invoke),
            Event::Return(Return { id, done, outcome, .. }) => {
                let Some(write) = self.followed.take_if(|write| write.invoke.id == *id) else { return };
                let is_applied = matches!(
                    outcome,
                    CallOutcome::Ok(Response { body: ResponseBody::Put { .. } | ResponseBody::Txn { succeeded: true, .. }, .. })
                );
                if is_applied && write.entry.is_some() {
                    self.write = Some(Write { done: Some(*done), ..write });
                }
            }
            _ => {}
        }
    }

    pub fn finish(self) -> Vec<Walkthrough> {
        let steps = self.election.iter().filter_map(to_sequence_step).collect_vec();
        let election = (!steps.is_empty()).then_some(Walkthrough { subject: Subject::Election, steps });
        self.write.and_then(Write::into_walkthrough).into_iter().chain(election).collect()
    }

    fn better_write(&self, invoke: &Invoke) -> Option<Write> {
        let rank = (invoke.purpose == Purpose::Purchase, self.leader == Some(invoke.member));
        if invoke.purpose == Purpose::Seed || self.write.as_ref().is_some_and(|write| write.rank >= rank) {
            return None;
        }
        let command = Command::of(&invoke.request)?;
        Some(Write { invoke: invoke.clone(), command, rank, entry: None, steps: Vec::new(), done: None })
    }

    fn follow_election(&mut self, event: &ProtocolEvent) {
        let Some(term) = term_of(&event.step).filter(|term| *term >= self.term) else { return };
        if term > self.term {
            self.term = term;
            self.campaign = Some(Vec::new());
        }
        let Some(steps) = self.campaign.as_mut().filter(|steps| steps.len() < STEPS_MAX) else { return };
        match &event.step {
            Step::Sent(Message { body: MessageBody::Append { .. } | MessageBody::Heartbeat { .. }, .. }) => {
                steps.push(event.clone());
                self.election = self.campaign.take().unwrap_or_default();
                self.leader = Some(event.member);
            }
            Step::Synced(_) => steps.push(event.clone()),
            _ => steps.extend(is_vote(event, term).then(|| event.clone())),
        }
    }
}

/// The term of a message, or of the hard state in a sync.
fn term_of(step: &Step) -> Option<u64> {
    match step {
        Step::Sent(message) | Step::Delivered(message) => Some(message.term),
        Step::Synced(records) => {
            records.iter().rev().find_map(|record| if let WalRecord::HardState { term, .. } = record { Some(*term) } else { None })
        }
        _ => None,
    }
}

impl Write {
    fn record_step(&mut self, event: &ProtocolEvent) {
        if self.done.is_some_and(|done| event.at > done.saturating_add(FOLLOW_ON_TIME)) {
            return;
        }
        let own = event.step.entries().find(|entry| entry.command == Some(self.command));
        self.entry = self.entry.or(own.map(|entry| entry.position));
        if let Some(stage) = self.stage(event).filter(|stage| self.steps.iter().all(|(seen, _)| seen != stage)) {
            self.steps.push((stage, event.clone()));
        }
    }

    fn stage(&self, event: &ProtocolEvent) -> Option<Stage> {
        let own = self.entry?;
        if matches!(event.step, Step::Synced(_)) {
            return event.step.entries().any(|entry| entry.position == own).then_some(Stage::Synced(event.member));
        }
        let Message { to, body, .. } = event.step.delivered()?;
        match body {
            MessageBody::Append { entries, .. } if entries.iter().any(|entry| entry.position == own) => Some(Stage::Appended(*to)),
            MessageBody::AppendAccepted { index } if *index >= own.index => Some(Stage::Acknowledged(event.member)),
            MessageBody::Append { commit, .. } | MessageBody::Heartbeat { commit, .. } if *commit >= own.index => {
                Some(Stage::Committed(*to))
            }
            _ => None,
        }
    }

    fn into_walkthrough(self) -> Option<Walkthrough> {
        let subject = if self.invoke.purpose == Purpose::Purchase { Subject::Purchase } else { Subject::Write };
        let steps = self.steps.iter().filter_map(|(_, event)| to_sequence_step(event)).collect();
        Some(Walkthrough { subject, steps: with_call(steps, &self.invoke, self.done?) })
    }
}
