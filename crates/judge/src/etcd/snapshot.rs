//! Snapshot: what a cluster had before the run is there afterwards, unchanged, on every member.
//!
//! Source: etcd writes a key only when a client asks for it, and nobody but the run uses a cluster that was started from a snapshot. The run
//! writes under a prefix of its own. Only the expiry of a lease removes a key unasked.
//!
//! The first reading is kept, packed: a snapshot may have millions of keys. Every other is compared with it page by page, both in the
//! order of the keys.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::snapshot::{KeyState, SnapshotPage, SnapshotStage};
use ticketcd_history::{Blob, MemberIndex};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Snapshot.as_str(),
    promise: "Every key that existed before the run is unchanged afterwards, on every member.",
    source: "etcd changes a key only at a client's request",
    kinds: &[&DIFFERENT_KEY],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::Full("a cluster that was started from a snapshot has no other clients"),
};

static DIFFERENT_KEY: AnomalyKind =
    AnomalyKind::new("different_key", "A key that existed before the run was lost or changed, or an extra key appeared.");

/// Compares the keys that the run did not write, before and after the load.
#[derive(Default)]
pub struct Snapshot {
    /// The first reading, and whose it is.
    first: Option<MemberIndex>,
    pages: Vec<PackedPage>,
    keys: u64,
    readings: BTreeMap<(SnapshotStage, MemberIndex), Reading>,
    /// The keys that expired, on any member.
    expired: BTreeSet<Blob>,
    anomalies: Anomalies,
}

/// Keys in a few bytes each: of a name only what differs from the name before it, and numbers of variable length.
struct PackedPage(Box<[u8]>);

/// The length of the beginning that a name shares with the one before it, its rest, the revisions, the version, the lease and the hash.
type PackedKey<'page> = (usize, &'page [u8], [i64; 4], u64);

impl PackedPage {
    fn pack(keys: &[KeyState]) -> Self {
        let mut before: &[u8] = &[];
        let mut packed: Vec<PackedKey<'_>> = Vec::with_capacity(keys.len());
        for key in keys {
            let name = key.key.as_bytes();
            let shared = before.iter().zip(name).take_while(|(left, right)| left == right).count();
            packed.push((shared, &name[shared..], [key.create_revision, key.mod_revision, key.version, key.lease], key.value_hash));
            before = name;
        }
        // Numbers and bytes always have an encoding.
        Self(postcard::to_vec(&packed).unwrap_or_default().into())
    }

    fn keys(&self) -> VecDeque<KeyState> {
        let packed: Vec<PackedKey<'_>> = postcard::from_bytes(&self.0).unwrap_or_default();
        let mut name = Vec::new();
        let unpack = |(shared, rest, [create_revision, mod_revision, version, lease], value_hash): PackedKey<'_>| {
            name.truncate(shared);
            name.extend_from_slice(rest);
            KeyState { key: name.as_slice().into(), create_revision, mod_revision, version, lease, value_hash }
        };
        packed.into_iter().map(unpack).collect()
    }
}

/// How far a reading has come in the first one.
#[derive(Default)]
struct Reading {
    pages_begun: usize,
    /// What is left of the last of these pages.
    keys: VecDeque<KeyState>,
    is_complete: bool,
}

impl Reading {
    /// The next key of the first reading, if it is wanted.
    fn next_if(&mut self, first: &[PackedPage], is_wanted: impl FnOnce(&KeyState) -> bool) -> Option<KeyState> {
        while self.keys.is_empty() {
            self.keys = first.get(self.pages_begun)?.keys();
            self.pages_begun += 1;
        }
        self.keys.pop_front_if(|key| is_wanted(key))
    }
}

impl Snapshot {
    fn page(&mut self, page: &SnapshotPage) {
        let mut reading = self.readings.remove(&(page.stage, page.member)).unwrap_or_default();
        reading.is_complete = page.is_last;
        if page.stage == SnapshotStage::Before && *self.first.get_or_insert(page.member) == page.member {
            self.pages.push(PackedPage::pack(&page.keys));
            self.keys += page.keys.len() as u64;
        } else {
            self.compare(page, &mut reading);
        }
        self.readings.insert((page.stage, page.member), reading);
    }

    fn compare(&mut self, page: &SnapshotPage, reading: &mut Reading) {
        for key in &page.keys {
            while let Some(lost) = reading.next_if(&self.pages, |lost| lost.key < key.key) {
                self.lost(page, &lost);
            }
            match reading.next_if(&self.pages, |before| before.key == key.key) {
                Some(before) if before == *key => {}
                Some(before) => self.differs(page, key, changes(&before, key)),
                None => self.differs(page, key, vec![format!("It was added at revision {}.", key.create_revision)]),
            }
        }
        while let Some(lost) = reading.next_if(&self.pages, |_| page.is_last) {
            self.lost(page, &lost);
        }
    }

    fn lost(&mut self, page: &SnapshotPage, key: &KeyState) {
        if key.lease != 0 && page.stage == SnapshotStage::After {
            self.expired.insert(key.key.clone());
            return;
        }
        self.differs(page, key, vec![format!("It is lost; it was last written at revision {}.", key.mod_revision)]);
    }

    fn differs(&mut self, page: &SnapshotPage, key: &KeyState, changes: Vec<String>) {
        let (name, member) = (key.key.to_text(), page.member.name());
        let when = match page.stage {
            SnapshotStage::Before => "before the load",
            SnapshotStage::After => "after the load",
        };
        let mut explanation = vec![format!("The key {name} on {member} differs from the snapshot {when}.")];
        explanation.extend(changes);
        let anomaly = Anomaly { revision: Some(key.mod_revision), keys: vec![name], ..Anomaly::of_member(page.member, explanation) };
        self.anomalies.add(&DIFFERENT_KEY, page.at, anomaly);
    }
}

/// What differs between two states of a key.
fn changes(before: &KeyState, after: &KeyState) -> Vec<String> {
    let numbers = [
        ("create revision", before.create_revision, after.create_revision),
        ("mod revision", before.mod_revision, after.mod_revision),
        ("version", before.version, after.version),
        ("lease", before.lease, after.lease),
    ];
    let numbers = numbers.into_iter().filter(|(_, before, after)| before != after);
    let mut changes: Vec<String> = numbers.map(|(what, before, after)| format!("Its {what} was {before} and is now {after}.")).collect();
    if before.value_hash != after.value_hash {
        changes.push("Its value has changed.".to_owned());
    }
    changes
}

impl Check for Snapshot {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        kind == ObservationKind::Event
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Event(Event::SnapshotPage(page)) = observation {
            self.page(page);
        }
    }

    /// A run on any other cluster reads nothing of the kind.
    fn applies(&self) -> bool {
        !self.readings.is_empty()
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let members = (0..=u8::MAX).map(MemberIndex).take(end.info.members.len());
        let is_read = |stage, member| self.readings.get(&(stage, member)).is_some_and(|reading| reading.is_complete);
        let lacking = members.filter(|member| !is_read(SnapshotStage::After, *member));
        let mut reasons: Vec<String> = lacking
            .map(|member| format!("The keys of the snapshot on {} were not read to the end after the load.", member.name()))
            .collect();
        if !self.first.is_some_and(|first| is_read(SnapshotStage::Before, first)) {
            reasons.push("The keys of the snapshot were not read to the end before the load.".to_owned());
        }
        if self.keys == 0 {
            reasons.push("The cluster had no key before the run.".to_owned());
        }
        let complete = self.readings.values().filter(|reading| reading.is_complete).count();
        let counts = evidence([("keys", self.keys), ("readings", complete as u64), ("expired_keys", self.expired.len() as u64)]);
        self.anomalies.into_finding(&CHECK, counts, reasons)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::core::engine::Judge;
    use crate::core::verdict::Verdict;
    use SnapshotStage::{After, Before};
    use ticketcd_history::run_info::{MemberInfo, RunInfo};

    fn key(name: &str, value_hash: u64) -> KeyState {
        KeyState { key: name.into(), create_revision: 2, mod_revision: 3, version: 2, lease: 0, value_hash }
    }

    fn keys() -> Vec<KeyState> {
        vec![key("a", 1), key("b", 2), KeyState { lease: 7, ..key("c", 3) }, key("d", 4)]
    }

    /// Judges the readings of two members, each in pages of two keys.
    fn judged(readings: &[(SnapshotStage, u8, Vec<KeyState>)]) -> Finding {
        let member = |name: &str| MemberInfo { name: name.to_owned(), member_id: 1, endpoint: String::new(), log: None };
        let info = RunInfo { members: vec![member("m1"), member("m2")], ..RunInfo::default() };
        let mut judge = Judge::new(&info, vec![Box::new(Snapshot::default())]);
        for (stage, member, keys) in readings {
            let pages = keys.len().div_ceil(2).max(1);
            // A member without keys has one page.
            for (number, keys) in (1..=pages).map(|number| (number, keys.iter().skip(2 * (number - 1)).take(2).cloned().collect())) {
                let page = SnapshotPage { stage: *stage, member: MemberIndex(*member), at: 1, keys, is_last: number == pages };
                judge.observe_batch(&Arc::new(vec![Event::SnapshotPage(page)]));
            }
        }
        judge.finish(None).findings.remove(0)
    }

    fn after(keys_of_the_second: Vec<KeyState>) -> Finding {
        judged(&[(Before, 0, keys()), (Before, 1, keys()), (After, 0, keys()), (After, 1, keys_of_the_second)])
    }

    #[test]
    fn unchanged_keys_pass_and_one_with_a_lease_may_expire() {
        let same = after(keys());
        assert_eq!((same.verdict, same.evidence["keys"], same.evidence["readings"]), (Verdict::Pass, 4, 4));
        let mut without_lease = keys();
        without_lease.remove(2);
        let expired = judged(&[(Before, 0, keys()), (Before, 1, keys()), (After, 0, without_lease.clone()), (After, 1, without_lease)]);
        assert_eq!((expired.verdict, expired.evidence["expired_keys"]), (Verdict::Pass, 1));
    }

    #[test]
    fn a_key_that_is_lost_changed_or_added_is_a_violation() {
        for edit in [
            |keys: &mut Vec<KeyState>| drop(keys.remove(0)),
            |keys: &mut Vec<KeyState>| drop(keys.pop()),
            |keys: &mut Vec<KeyState>| keys[1].value_hash = 9,
            |keys: &mut Vec<KeyState>| keys[1].mod_revision = 9,
            |keys: &mut Vec<KeyState>| keys.insert(1, key("aa", 1)),
            |keys: &mut Vec<KeyState>| keys.push(key("e", 1)),
        ] {
            let mut edited = keys();
            edit(&mut edited);
            let finding = after(edited);
            assert_eq!((finding.verdict, finding.anomalies[0].count), (Verdict::Violation, 1), "{finding:?}");
            assert_eq!(finding.anomalies[0].first.members, ["m2"]);
        }
    }

    #[test]
    fn keys_with_long_names_are_kept_in_a_few_bytes_each() {
        let named = |number: u64| key(&format!("/registry/events/kube-system/a-long-name-{number:07}"), u64::MAX - number);
        let keys: Vec<KeyState> = (0..1000).map(named).collect();
        let page = PackedPage::pack(&keys);
        assert_eq!(page.keys(), keys);
        assert!(page.0.len() < 20 * keys.len(), "{}", page.0.len());
    }

    #[test]
    fn without_a_second_reading_it_is_unknown() {
        assert_eq!(judged(&[(Before, 0, keys()), (Before, 1, keys()), (After, 0, keys())]).verdict, Verdict::Unknown);
        let empty = [(Before, 0), (Before, 1), (After, 0), (After, 1)].map(|(stage, member)| (stage, member, Vec::new()));
        assert_eq!(judged(&empty).verdict, Verdict::Unknown, "nothing was compared");
    }
}
