//! The audit: the state and content of each member, read from that member when everything is at rest; on a cluster that others use
//! too, at one revision.
//!
//! Whether a reading counts is known only when it is over, so the pages wait on disk until then. Drop the future to cancel an audit.

mod content;
mod cursor;
mod patience;

use std::collections::VecDeque;
use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_history::audit::{AuditClosed, AuditFacts, AuditFailure, AuditPage, AuditStage, AuditStatus, MemberList, Occasion};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Range, RangeResponse};
use ticketcd_history::snapshot::{KeyState, SnapshotPage, SnapshotStage};
use ticketcd_history::spool::Spool;
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};
use tokio::time::Instant;

pub use self::content::Paging;
use self::content::{PageReader, at_revision, read_content};
pub use self::cursor::Cursor;
use self::patience::{Patience, ReadError};
use super::admission::record_admissions;
use super::ask_all;
use super::client::Client;
use super::client_error::ClientError;
use super::collector::range_of;
use super::errors::Cause;
use super::roll_call::unless_lost;
use crate::record::Sink;

const PAGE_KEYS: usize = 1000;

/// Attempts to find a member at rest.
const ATTEMPTS: u32 = 20;
/// A member that responds gets this many attempts, however long it takes to read.
const ATTEMPTS_MIN: u32 = 3;
/// Attempts to find all members at the same applied index.
const ROUNDS: u32 = 3;
/// No further attempt begins after this time: each may take as long as a response.
const ATTEMPTING_MAX: Duration = Duration::from_secs(20);
/// The pause between attempts. A member is not at rest while others still send it entries, which cannot be awaited.
const PAUSE: Duration = Duration::from_millis(250);
/// Longest time for one response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member may take to reach the common revision, or to deliver its next page, on a cluster that others use too.
const READING_TIMEOUT: Duration = Duration::from_secs(30);

/// What was read from a member, and when.
type Reading = (MemberIndex, (Nanos, Result<(AuditFacts, Spool), AuditFailure>));

/// Audits every member, all at once, and records the results. `clients` are in the order of the members. A member that cannot
/// be audited is recorded with the reason.
pub async fn audit(stage: AuditStage, clients: &[Client], paging: &Paging, sink: &Sink) {
    let clock = sink.clock();
    let read_all = || async {
        let readings = ask_all(clients, |member, client| {
            let audited = Audited { stage, member, client, paging: paging.clone() };
            async move {
                let outcome = audited.facts().await;
                (clock.now(), outcome)
            }
        });
        at_rest(readings.await, clients, sink).await
    };
    // These requests go through Raft, so they must be over before a member can be at rest.
    record_admissions(Occasion::Audit(stage), clients, |_| true, sink).await;
    record(stage, at_one_index(read_all).await, sink).await;
}

/// Brings the readings to one applied index without reading the keys again, which may take longer than the log ever stands still: each
/// token that any of our clients renews is an entry. Such an entry leaves the revision as it is, so the keys and their hash stay valid.
async fn at_rest(mut readings: Vec<Reading>, clients: &[Client], sink: &Sink) -> Vec<Reading> {
    let began = Instant::now();
    'attempts: for attempt in 0..ATTEMPTS {
        let all = readings.iter().filter_map(|(_, (_, read))| read.as_ref().ok());
        let is_at_rest = all.flat_map(|(facts, _)| [facts.before.applied_index, facts.after.applied_index]).all_equal();
        if is_at_rest || (attempt >= ATTEMPTS_MIN && began.elapsed() > ATTEMPTING_MAX) {
            break;
        }
        tokio::time::sleep(PAUSE).await;
        let updates = ask_all(clients, |member, client| {
            let hashed = readings[member.index()].1.1.as_ref().ok().map(|(facts, _)| facts.after.clone());
            async move { facts_again(&client, hashed?).await }
        });
        let updates = updates.await;
        for ((_, (at, read)), (_, update)) in readings.iter_mut().zip(updates) {
            let Ok((facts, _)) = read else { continue };
            let Some(update) = update else { break 'attempts };
            (*at, *facts) = (sink.now(), update);
        }
    }
    readings
}

/// A member's current facts with the hash that was read earlier. `None` if its revision has changed since, or if it does not respond.
async fn facts_again(client: &Client, hashed: AuditStatus) -> Option<AuditFacts> {
    let unchanged =
        |now: AuditStatus| (now.revision == hashed.revision).then_some(AuditStatus { applied_index: now.applied_index, ..hashed });
    let before = unchanged(position(client).await.ok()?)?;
    let (leases, members) = leases_and_members(client).await.ok()?;
    let after = unchanged(position(client).await.ok()?)?;
    Some(AuditFacts { before, after, leases, read_at: None, members: Some(members) })
}

async fn leases_and_members(client: &Client) -> Result<(Vec<i64>, MemberList), ClientError> {
    let leases = client.leases(RESPONSE_TIMEOUT).await?;
    let listed = client.member_list(RESPONSE_TIMEOUT).await?;
    let ids = |is_learner| listed.iter().filter(|member| member.is_learner == is_learner).map(|member| member.id).sorted().collect();
    Ok((leases, MemberList { voters: ids(false), learners: ids(true) }))
}

/// Reads all members again while they are at different applied indexes. The reading of a member that never stood still becomes a failure.
async fn at_one_index<Readings: Future<Output = Vec<Reading>>>(read_all: impl Fn() -> Readings) -> Vec<Reading> {
    let mut readings = read_all().await;
    for _ in 1..ROUNDS {
        let indexes = |(facts, _): &(AuditFacts, Spool)| [facts.before.applied_index, facts.after.applied_index];
        let indexes: Option<Vec<_>> = readings.iter().map(|(_, (_, read))| read.as_ref().ok().map(indexes)).collect();
        // A member that could not be read has used up its attempts.
        if indexes.is_none_or(|indexes| indexes.iter().flatten().all_equal()) {
            break;
        }
        drop(readings);
        readings = read_all().await;
    }
    for (_, (_, read)) in &mut readings {
        if let Ok((AuditFacts { before, after, .. }, _)) = read
            && before != after
        {
            *read = Err(AuditFailure::NotAtRest { before: before.clone(), after: after.clone() });
        }
    }
    readings
}

/// Reads what is under a prefix from every member, at one revision that all of them have reached, and records the results: on a cluster that
/// others use too, no member is ever at rest. Nothing else is read. `clients` are in the order of the members. A member that cannot be read
/// is recorded with the reason.
pub async fn audit_under_prefix(prefix: &str, clients: &[Client], paging: &Paging, sink: &Sink) {
    let mut attempts = 1;
    let readings = loop {
        let statuses = ask_all(clients, |_, client| async move { unless_lost(&client, client.status(RESPONSE_TIMEOUT)).await });
        let newest = statuses.await.into_iter().filter_map(|(_, status)| Some(status.ok()?.ok()?.revision)).max().unwrap_or(0);
        let audited = |member, client| Audited { stage: AuditStage::Healed, member, client, paging: paging.clone() };
        let readings = ask_all(clients, |member, client| {
            let reading = audited(member, client.clone()).facts_at(range_of(prefix), newest);
            async move { unless_lost(&client, reading).await? }
        });
        let readings = readings.await;
        // When the revision was compacted meanwhile, every member must be read at a newer one.
        if attempts >= ATTEMPTS || !readings.iter().any(|(_, read)| read.as_ref().is_err_and(is_compacted)) {
            break readings;
        }
        attempts += 1;
    };
    let at = sink.now();
    let readings = readings.into_iter().map(|(member, read)| (member, (at, read.map_err(|error| no_response(&error)))));
    record(AuditStage::Healed, readings.collect(), sink).await;
}

fn no_response(error: &ReadError) -> AuditFailure {
    let detail = match error {
        // The error's advice is for a first connection, but this address has worked before.
        ReadError::Request(ClientError::NotConnected { endpoint, failure }) => format!("cannot connect to {endpoint}: {failure}"),
        error => error.to_string(),
    };
    AuditFailure::NoResponse { detail }
}

fn is_compacted(error: &ReadError) -> bool {
    matches!(error, ReadError::Request(error) if error.cause() == Some(Cause::Compacted))
}

/// Records what was read from the members. They take turns with their pages, because equal pages next to each other take the space of
/// one in the history.
async fn record(stage: AuditStage, readings: Vec<Reading>, sink: &Sink) {
    let mut audits = Vec::new();
    let mut turns = VecDeque::new();
    for (member, (at, outcome)) in readings {
        let outcome = outcome.map(|(facts, pages)| {
            turns.push_back(pages.into_events());
            Box::new(facts)
        });
        audits.push(Event::AuditClosed(AuditClosed { stage, member, at, outcome }));
    }
    while let Some(mut pages) = turns.pop_front() {
        if let Some(page) = pages.next() {
            sink.record(page).await;
            turns.push_back(pages);
            // Recording rarely waits, and this thread also carries the members' heartbeats.
            tokio::task::yield_now().await;
        }
    }
    for event in audits {
        sink.record(event).await;
    }
}

/// A member that is being audited.
struct Audited {
    stage: AuditStage,
    member: MemberIndex,
    client: Client,
    paging: Paging,
}

impl Audited {
    /// Repeats until a member's keys were unchanged during an attempt. Pages of an attempt that failed are not kept: they would be
    /// evidence of a state that never existed.
    async fn facts(&self) -> Result<(AuditFacts, Spool), AuditFailure> {
        let (began, mut attempts) = (Instant::now(), 0);
        let content = |status: &AuditStatus| (status.revision, status.hash, status.compact_revision);
        loop {
            let failure = match self.attempt_facts().await {
                Ok((facts, pages)) if content(&facts.before) == content(&facts.after) => return Ok((facts, pages)),
                Ok((AuditFacts { before, after, .. }, _)) => AuditFailure::NotAtRest { before, after },
                Err(error) => no_response(&error),
            };
            attempts += 1;
            let is_owed_another = attempts < ATTEMPTS_MIN && matches!(failure, AuditFailure::NotAtRest { .. });
            if attempts >= ATTEMPTS || (began.elapsed() > ATTEMPTING_MAX && !is_owed_another) {
                return Err(failure);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn attempt_facts(&self) -> Result<(AuditFacts, Spool), ReadError> {
        let client = &self.client;
        let before = status(client).await?;
        let pages = self.content(range_of(""), before.revision, Duration::ZERO).await?;
        let (leases, members) = leases_and_members(client).await?;
        let after = status(client).await?;
        Ok((AuditFacts { before, after, leases, read_at: None, members: Some(members) }, pages))
    }

    /// What the member has in a range at a revision. Failed requests are repeated: what is between it and this machine may cut a
    /// connection at any time.
    async fn facts_at(self, range: Range, revision: Revision) -> Result<(AuditFacts, Spool), ReadError> {
        let before = position_from(&self.client, revision).await?;
        let pages = self.content(range, revision, READING_TIMEOUT).await?;
        let after = position_from(&self.client, 0).await?;
        Ok((AuditFacts { before, after, leases: Vec::new(), read_at: Some(revision), members: None }, pages))
    }

    async fn content(&self, range: Range, revision: Revision, retry_for: Duration) -> Result<Spool, ReadError> {
        let empty = AuditPage { stage: self.stage, member: self.member, revision, kvs: Vec::new() };
        read_content(&self.client, range, empty, &self.paging, retry_for).await
    }
}

async fn status(client: &Client) -> Result<AuditStatus, ReadError> {
    let patience = Patience::with(client).await?;
    let position = position(client).await?;
    let hash = client.hash_kv(position.revision, patience.timeout()).await.map_err(|error| patience.explain("HashKV", error))?;
    Ok(AuditStatus { hash: hash.hash, compact_revision: hash.compact_revision, ..position })
}

/// A member's status without the hash of its key space: that covers the keys of all clients, and computing it reads the whole database.
async fn position(client: &Client) -> Result<AuditStatus, ClientError> {
    let status = client.status(RESPONSE_TIMEOUT).await?;
    Ok(AuditStatus { applied_index: status.applied_index, revision: status.revision, hash: 0, compact_revision: 0 })
}

/// A member's position once it has reached a revision. Failed requests are repeated.
async fn position_from(client: &Client, revision: Revision) -> Result<AuditStatus, ClientError> {
    let deadline = Instant::now() + READING_TIMEOUT;
    loop {
        match position(client).await {
            Ok(position) if position.revision >= revision => return Ok(position),
            _ if Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
            Ok(_) => return Err(ClientError::Timeout { endpoint: client.endpoint().clone(), after: READING_TIMEOUT }),
            Err(error) => return Err(error),
        }
    }
}

/// Records every key that is not under the run's prefix, of each member in turn, at one revision: what a cluster had before the run.
///
/// The key space is read in parts, from one of the `boundaries` to the next. etcd counts all keys of a range for each page of it, so that
/// pages of one range would take quadratic time; and a page of large values would not fit a response.
///
/// # Errors
/// When a member does not respond. What was read of it is recorded, without its last page.
pub async fn read_snapshot(
    stage: SnapshotStage,
    prefix: &str,
    boundaries: &[Blob],
    clients: &[Client],
    sink: &Sink,
) -> Result<(), ClientError> {
    // One that all of them have: what expires while they are read is no difference between them.
    let mut revision = Revision::MAX;
    for client in clients {
        revision = revision.min(client.status(RESPONSE_TIMEOUT).await?.revision);
    }
    for (index, client) in clients.iter().enumerate() {
        for (part, range) in parts(boundaries).enumerate() {
            let mut pages = PageReader::new(client, Cursor::of_small(at_revision(range, revision)));
            while let Some(RangeResponse { kvs, .. }) = pages.next(RESPONSE_TIMEOUT).await? {
                let others = kvs.into_iter().filter(|kv| !kv.key.as_bytes().starts_with(prefix.as_bytes()));
                let keys = others.map(KeyState::from).collect();
                let is_last = part == boundaries.len() && pages.is_done();
                let page = SnapshotPage { stage, member: super::member_at(index), at: sink.now(), keys, is_last };
                sink.record(Event::SnapshotPage(page)).await;
            }
        }
    }
    Ok(())
}

/// The whole key space, divided at these keys.
fn parts(boundaries: &[Blob]) -> impl Iterator<Item = Range> {
    let Range { key: first, range_end: last, .. } = range_of("");
    let starts = std::iter::once(first).chain(boundaries.iter().cloned());
    let ends = boundaries.iter().cloned().chain([last]);
    starts.zip(ends).map(|(key, range_end)| Range { key, range_end, ..Range::default() })
}

/// The first key behind a key.
pub fn successor(key: &Blob) -> Blob {
    [key.as_bytes(), &[0]].concat().into()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn reading(member: u8, applied_index: u64) -> Reading {
        let status = AuditStatus { applied_index, revision: 1, hash: 0, compact_revision: 0 };
        let facts = AuditFacts { before: status.clone(), after: status, leases: Vec::new(), read_at: None, members: None };
        (MemberIndex(member), (0, Ok((facts, Spool::default()))))
    }

    #[tokio::test]
    async fn members_are_read_again_while_one_is_behind_but_not_for_ever() {
        for (behind_for, expected) in [(0, 1), (1, 2), (u32::MAX, ROUNDS)] {
            let rounds = Cell::new(0);
            let read_all = || async {
                let is_behind = rounds.replace(rounds.get() + 1) < behind_for;
                vec![reading(0, 8), reading(1, if is_behind { 7 } else { 8 })]
            };
            at_one_index(read_all).await;
            assert_eq!(rounds.get(), expected);
        }
    }
}
