//! Mutations of Raft and of the WAL. The simulated cluster has neither, so each is a few recorded steps after the last request of a run.

use ticketcd_history::MemberIndex;
use ticketcd_history::event::Event;
use ticketcd_history::protocol::{Command, Entry, LogPosition, Message, MessageBody, ProtocolEvent, Step, WalRecord};

use super::SaleGenerator;
use crate::mutation::Mutation;
use crate::run::{BROKEN, member_id};

const VOTER: MemberIndex = MemberIndex(0);

impl SaleGenerator<'_> {
    pub(super) fn mutate_protocol(&mut self) {
        let steps = match self.writer.plan.mutation {
            Some(Mutation::RepeatedEntry) => repeated_entry(),
            Some(Mutation::OverwrittenTail) => overwritten_tail(),
            _ => return,
        };
        for (member, step) in steps {
            self.shop.etcd.record(|at| Event::Protocol(ProtocolEvent { member, at, step }));
        }
        self.writer.plan.done();
    }
}

fn entry(term: u64, index: u64) -> Entry {
    Entry { position: LogPosition { term, index }, hash: 7, is_conf_change: false, command: Some(Command::Write(7)) }
}

/// The broken member is elected, and sends two entries with the same content.
fn repeated_entry() -> Vec<(MemberIndex, Step)> {
    let send =
        |from, to, body| (from, Step::Sent(Message { to, term: 2, body, dropped: false, sender_id: member_id(from), delayed: false }));
    let last = LogPosition { term: 1, index: 3 };
    vec![
        send(BROKEN, VOTER, MessageBody::VoteRequest { last }),
        send(VOTER, BROKEN, MessageBody::VoteGranted),
        send(BROKEN, VOTER, MessageBody::Append { after: last, entries: vec![entry(2, 4), entry(2, 5)], commit: 3 }),
    ]
}

/// The broken member syncs three entries, and then one that overwrites them. Its log file shows that it restarts with all three.
fn overwritten_tail() -> Vec<(MemberIndex, Step)> {
    let sync = |entries: &[Entry]| {
        (BROKEN, Step::Synced(entries.iter().map(|entry| WalRecord::Entry(Entry { command: None, ..*entry })).collect()))
    };
    vec![(BROKEN, Step::WalObserved), sync(&[entry(2, 4), entry(2, 5), entry(2, 6)]), sync(&[entry(3, 4)])]
}
