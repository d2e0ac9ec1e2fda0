//! The sizes of all members, and the room that they leave.
//!
//! Every member applies the same log, so one that lags behind or is silent will grow by as much as the others have grown meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use ticketcd_history::{Nanos, Revision, nanos};

use super::terms::{Limit, Quota, Terms};

/// The longest `--backend-batch-interval` that is provided for. After this time, writes leave the window even if no size has changed.
/// They still count against the room.
pub const COMMIT_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// A commit can go unnoticed, because it may leave the sizes as they were, or fall between the revision and the sizes of one reading. So
/// once after each commit that was noticed, writes leave the window after this much shorter time.
const UNNOTICED_COMMIT_WAIT: Duration = Duration::from_secs(3);

/// What a member reported at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    pub member_id: u64,
    /// The revision that it had applied. Its sizes may not include that revision yet.
    pub revision: Revision,
    pub database_bytes: u64,
    /// The part of the database that is not free. etcd reuses the rest before the file grows.
    pub in_use_bytes: u64,
    /// `None` if neither the member nor the user has given it.
    pub quota_bytes: Option<u64>,
    /// Whether it rejects writes, or will reject the next one.
    pub is_full: bool,
}

/// What the writes are for, which decides how far they may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    /// A load or a dataset stays below 90% of the quota, together with the tombstones of its clean-up.
    Load { clean_up_bytes: u64 },
    /// The few writes that finish a run, or a single purchase, stay below 95%.
    Finish,
}

/// The member that has the least room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NearQuota {
    pub member_id: u64,
    pub name: String,
    pub database_bytes: u64,
    pub quota: Quota,
    /// The member has stopped responding, so the size is the last one that it reported.
    pub is_silent: bool,
}

/// The members whose size has been read.
#[derive(Debug, Default)]
pub struct Ledger {
    members: BTreeMap<u64, Member>,
}

#[derive(Debug)]
struct Member {
    name: String,
    last: Reading,
    quota: Option<Quota>,
    is_silent: bool,
    /// Its revision in the first reading after its last commit. The evidence of a commit is a change in its sizes, because etcd reports
    /// neither when it commits nor how often.
    committed: Revision,
    /// Its revision in the last reading before that commit, which the sizes therefore certainly include.
    included: Revision,
    /// The revision up to which a commit was seen or is overdue, and when it last had nothing newer.
    awaited: Revision,
    awaited_since: Nanos,
    /// By the ids of the other members.
    leads: BTreeMap<u64, Lead>,
}

/// How far another member is ahead of this one.
#[derive(Clone, Copy, Debug)]
struct Lead {
    /// How many more bytes the other member had in use when it was last not ahead. Databases with the same content differ in size, for
    /// example after one was defragmented.
    offset: i128,
    /// The most bytes that the other member has had in use since this one's last commit.
    peak: u64,
}

impl Ledger {
    /// Takes in a member's reading. `name` is what messages call the member.
    pub fn observe(&mut self, name: &str, reading: Reading, now: Nanos) {
        let member = self.members.entry(reading.member_id).or_insert_with(|| Member::new(name, reading, now));
        member.update(reading, now);
        self.compare_members();
    }

    /// Notes that a member did not respond. It keeps its place, because it will apply every write when it is back.
    pub fn miss(&mut self, member_id: u64) {
        if let Some(member) = self.members.get_mut(&member_id) {
            member.is_silent = true;
        }
    }

    /// Forgets the members that have left the cluster.
    pub fn retain(&mut self, is_member: impl Fn(u64) -> bool) {
        self.members.retain(|id, _| is_member(*id));
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// A member's last reading.
    pub fn reading(&self, member_id: u64) -> Option<Reading> {
        self.members.get(&member_id).map(|member| member.last)
    }

    pub fn terms(&self, plan: Plan) -> Terms {
        if self.limited().next().is_none() {
            return Terms::UNLIMITED;
        }
        let mut terms = Terms {
            committed: self.members.values().map(|member| member.awaited).max().unwrap_or(0),
            included: self.members.values().map(|member| member.included).max().unwrap_or(0),
            ..Terms::UNLIMITED
        };
        for (member, quota) in self.limited() {
            terms.writes = terms.writes.and(self.write_limit(member, quota, plan));
            terms.deletions = terms.deletions.and(self.deletion_limit(member, quota));
        }
        // Deleting keys is the first step of the recovery from a full database, and can do no further harm.
        if self.members.values().any(|member| member.last.is_full) {
            terms.deletions = Limit::NONE;
        }
        terms
    }

    /// The member with the least room for the writes of a plan.
    pub fn fullest(&self, plan: Plan) -> Option<NearQuota> {
        let room =
            |(member, quota): &(&Member, Quota)| (self.write_limit(member, *quota, plan).room, self.deletion_limit(member, *quota).room);
        let (member, quota) = self.limited().min_by_key(room)?;
        Some(NearQuota {
            member_id: member.last.member_id,
            name: member.name.clone(),
            database_bytes: member.last.database_bytes,
            quota,
            is_silent: member.is_silent,
        })
    }

    /// How much a load can add in all, if its values are small enough to reuse free pages.
    pub fn capacity(&self) -> u64 {
        let capacity = |(member, quota): (&Member, Quota)| match self.room_in_file(member, quota.planned_max()) {
            0 => 0,
            room => room + member.reusable_bytes(),
        };
        self.limited().map(capacity).min().unwrap_or(u64::MAX)
    }

    fn limited(&self) -> impl Iterator<Item = (&Member, Quota)> {
        self.members.values().filter_map(|member| Some((member, member.quota?)))
    }

    /// A write cannot count on free pages, because a large value needs adjacent ones. The tombstones of the clean-up can.
    fn write_limit(&self, member: &Member, quota: Quota, plan: Plan) -> Limit {
        let (ceiling, set_aside) = match plan {
            Plan::Load { clean_up_bytes } => (quota.planned_max(), clean_up_bytes.saturating_sub(member.reusable_bytes())),
            Plan::Finish => (quota.hard_max(), 0),
        };
        Limit { room: self.room_in_file(member, ceiling).saturating_sub(set_aside), window: member.window_bytes(quota, ceiling) }
    }

    fn deletion_limit(&self, member: &Member, quota: Quota) -> Limit {
        let ceiling = quota.hard_max();
        let with_free_pages = ceiling.saturating_sub(self.file_bytes(member)) + member.reusable_bytes();
        let room = with_free_pages.min(ceiling.saturating_sub(member.last.in_use_bytes));
        Limit { room: room.saturating_sub(member.missed_bytes()), window: member.window_bytes(quota, ceiling) }
    }

    fn room_in_file(&self, member: &Member, ceiling: u64) -> u64 {
        ceiling.saturating_sub(self.file_bytes(member)).saturating_sub(member.missed_bytes())
    }

    /// The size of a member's file before it applies what it has missed. A silent member may instead be sent a snapshot, which is a copy
    /// of the leader's file, however much of that is free.
    fn file_bytes(&self, member: &Member) -> u64 {
        if !member.is_silent {
            return member.last.database_bytes;
        }
        let largest_file = self.members.values().map(|other| other.last.database_bytes).max().unwrap_or(0);
        member.last.database_bytes.max(largest_file.saturating_sub(member.missed_bytes()))
    }

    fn compare_members(&mut self) {
        let states: Vec<(Reading, Revision)> = self.members.values().map(|member| (member.last, member.committed)).collect();
        for member in self.members.values_mut() {
            member.leads.retain(|id, _| states.iter().any(|(other, _)| other.member_id == *id));
            for (other, committed) in states.iter().filter(|(other, _)| other.member_id != member.last.member_id) {
                let offset = i128::from(other.in_use_bytes) - i128::from(member.last.in_use_bytes);
                // A first reading does not show how old its sizes are, so the smaller database counts as the one that is behind.
                let lead = member.leads.entry(other.member_id).or_insert(Lead { offset: offset.min(0), peak: 0 });
                let has_committed = member.committed > 0;
                if has_committed && *committed <= member.committed {
                    *lead = Lead { offset, peak: 0 };
                }
                lead.peak = lead.peak.max(other.in_use_bytes);
            }
        }
    }
}

impl Member {
    fn new(name: &str, reading: Reading, now: Nanos) -> Self {
        Self {
            name: name.to_owned(),
            last: reading,
            quota: Quota::of(reading.quota_bytes, reading.database_bytes),
            is_silent: false,
            committed: 0,
            included: 0,
            awaited: reading.revision,
            awaited_since: now,
            leads: BTreeMap::new(),
        }
    }

    fn update(&mut self, reading: Reading, now: Nanos) {
        let has_committed = reading.database_bytes != self.last.database_bytes || reading.in_use_bytes != self.last.in_use_bytes;
        if has_committed {
            self.included = self.last.revision;
            self.committed = reading.revision;
            self.leads.values_mut().for_each(|lead| lead.peak = 0);
        }
        let patience = if self.awaited == self.committed { UNNOTICED_COMMIT_WAIT } else { COMMIT_INTERVAL_MAX };
        let is_overdue = now.saturating_sub(self.awaited_since) > nanos(patience);
        if has_committed || is_overdue || reading.revision <= self.awaited {
            self.awaited = reading.revision;
            self.awaited_since = now;
        }
        // A quota that was reported once still holds if the member fails to report it now.
        let quota_bytes = reading.quota_bytes.or(self.last.quota_bytes);
        if quota_bytes.is_some() {
            self.quota = Quota::of(quota_bytes, reading.database_bytes);
        }
        self.last = Reading { quota_bytes, ..reading };
        self.is_silent = false;
    }

    /// How much it will grow when it has caught up with the others.
    fn missed_bytes(&self) -> u64 {
        let missed = |lead: &Lead| i128::from(lead.peak) - lead.offset - i128::from(self.last.in_use_bytes);
        let most = self.leads.values().map(missed).max().unwrap_or(0);
        u64::try_from(most.max(0)).unwrap_or(u64::MAX)
    }

    /// A quota that is only assumed does not slow the writes down. The store may not be etcd, and then its size need not show its commits.
    fn window_bytes(&self, quota: Quota, ceiling: u64) -> u64 {
        if self.last.quota_bytes.is_some() { quota.window_bytes(ceiling) } else { u64::MAX }
    }

    /// Half of the free pages are left to other clients.
    fn reusable_bytes(&self) -> u64 {
        self.last.database_bytes.saturating_sub(self.last.in_use_bytes) / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::NO_QUOTA;

    const MB: u64 = 1_000_000;
    const LOAD: Plan = Plan::Load { clean_up_bytes: 0 };

    /// A reading of a member without free pages. Sizes are in megabytes.
    fn reading(member_id: u64, revision: Revision, size: u64, quota: u64) -> Reading {
        Reading { member_id, revision, database_bytes: size * MB, in_use_bytes: size * MB, quota_bytes: Some(quota * MB), is_full: false }
    }

    fn ledger_of(readings: &[Reading]) -> Ledger {
        let mut ledger = Ledger::default();
        for reading in readings {
            ledger.observe(&format!("m{}", reading.member_id), *reading, 0);
        }
        ledger
    }

    #[test]
    fn the_member_with_the_least_room_decides() {
        let ledger = ledger_of(&[reading(1, 7, 10, 1_000), reading(2, 7, 10, 160)]);
        let terms = ledger.terms(Plan::Load { clean_up_bytes: 4 * MB });
        assert_eq!(terms.writes, Limit { room: (144 - 10 - 4) * MB, window: MB });
        assert_eq!(terms.deletions, Limit { room: (152 - 10) * MB, window: MB / 2 });
        assert_eq!(ledger.fullest(LOAD).unwrap().name, "m2");
    }

    #[test]
    fn a_silent_member_is_charged_with_the_growth_of_the_others() {
        // The second member was not defragmented, so it is 30 MB larger with the same content.
        let mut ledger = ledger_of(&[reading(1, 7, 10, 100), reading(2, 7, 40, 100), reading(1, 8, 11, 100), reading(2, 8, 41, 100)]);
        assert_eq!(ledger.terms(LOAD).writes.room, 49 * MB);
        ledger.miss(2);
        ledger.observe("m1", reading(1, 90, 31, 100), 0);
        assert_eq!(ledger.terms(LOAD).writes.room, 29 * MB);
        assert!(ledger.fullest(LOAD).unwrap().is_silent);

        // It has to apply the writes before the compaction that frees their pages.
        ledger.observe("m1", Reading { in_use_bytes: 5 * MB, ..reading(1, 95, 31, 100) }, 0);
        assert_eq!(ledger.terms(LOAD).writes.room, 29 * MB);
        ledger.observe("m2", reading(2, 95, 61, 100), 0);
        assert_eq!(ledger.terms(LOAD).writes.room, 29 * MB, "what it has caught up on is not charged twice");
        ledger.retain(|id| id != 2);
        assert_eq!(ledger.terms(LOAD).writes.room, 59 * MB);
    }

    #[test]
    fn only_a_change_of_size_shows_a_commit() {
        let mut ledger = ledger_of(&[reading(1, 7, 10, 100), reading(1, 20, 10, 100)]);
        let revisions = |ledger: &Ledger| {
            let terms = ledger.terms(LOAD);
            [terms.included, terms.committed]
        };
        assert_eq!(revisions(&ledger), [0, 7]);
        ledger.observe("m1", reading(1, 25, 11, 100), 0);
        assert_eq!(revisions(&ledger), [20, 25]);
        ledger.observe("m1", reading(1, 30, 11, 100), nanos(Duration::from_secs(4)));
        assert_eq!(revisions(&ledger), [20, 30], "an overdue commit frees the window, but not the room");
        ledger.observe("m1", reading(1, 35, 11, 100), nanos(Duration::from_secs(33)));
        assert_eq!(revisions(&ledger), [20, 30]);
        ledger.observe("m1", reading(1, 35, 11, 100), nanos(Duration::from_secs(35)));
        assert_eq!(revisions(&ledger), [20, 35]);
    }

    #[test]
    fn deletions_may_use_free_pages_and_are_not_limited_in_a_full_database() {
        let room = |reading| ledger_of(&[reading]).terms(LOAD).deletions.room;
        assert_eq!(room(reading(1, 7, 97, 100)), 0);
        assert_eq!(room(Reading { in_use_bytes: 57 * MB, ..reading(1, 7, 97, 100) }), 20 * MB);
        assert_eq!(room(Reading { in_use_bytes: 96 * MB, ..reading(1, 7, 99, 100) }), 0);
        assert_eq!(room(Reading { is_full: true, ..reading(1, 7, 100, 100) }), u64::MAX);
    }

    #[test]
    fn an_unknown_quota_is_taken_for_the_default_and_a_disabled_one_limits_nothing() {
        let terms = |quota_bytes| ledger_of(&[Reading { quota_bytes, ..reading(1, 7, 0, 0) }]).terms(LOAD);
        assert_eq!(terms(None).writes, Limit { room: Quota(2 << 30).planned_max(), window: u64::MAX });
        assert_eq!(terms(Some(NO_QUOTA)), Terms::UNLIMITED);
    }
}
