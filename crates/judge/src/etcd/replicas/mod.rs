//! Replicas: at rest every member has the same revision, the same hash, the same leases, members, users, roles, alarms and content;
//! and after a restart of all members each has what it had before.
//!
//! Source: etcd replicates by Raft ("In Search of an Understandable Consensus Algorithm", Ongaro and Ousterhout, 2014: state
//! machine safety, no two members apply different entries at one index), and applying an entry is deterministic. So members
//! that have applied the same index must not differ in anything. Members at different indexes are not at rest: then only keys
//! that were last written before both are compared.
//!
//! On a cluster that others use too, no member is ever at rest. There the content under the run's prefix is read at one revision
//! from every member, and must be the same.
//!
//! Hashes are compared only at equal compact revisions and above them: at the compacted revision itself healthy members of
//! different versions return different hashes. Differences between contents are reported key by key.

mod admission;
mod contents;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use itertools::Itertools;
use rustc_hash::FxHashMap;

use self::admission::AdmissionComparer;
use self::contents::{Contents, Holders};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::{AnomalyKind, Symptom};
use crate::core::audits::{Audits, member_bit, stage_name};
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::excerpt::{excerpt, first_difference, first_few};
use crate::core::key_space::superseded_events;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::core::wrong_field::wrong_field;
use ticketcd_history::audit::{AuditFacts, AuditStage, MemberList};
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::names::CheckName;
use ticketcd_history::request::KeyValue;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Replicas.as_str(),
    promise: "All members hold the same data once the cluster is idle, and again after all members are restarted.",
    source: "Raft's state machine safety, and etcd's durability",
    kinds: &[
        &DIFFERENT_HASH,
        &DIFFERENT_CONTENT,
        &DIFFERENT_REVISION,
        &DIFFERENT_LEASES,
        &DIFFERENT_MEMBERS,
        &DIFFERENT_AUTH,
        &DIFFERENT_ALARMS,
        &LOST_AFTER_RESTART,
    ],
    basis: Basis::Audits,
    view: None,
    online: false,
    if_shared: SharedScope::WithinPrefix("only keys under the prefix are read, at the same revision from every member"),
};

pub static MEMBERS_HEALED: Evidence = Evidence::new(&CHECK, "members_healed");
pub static MEMBERS_RESTARTED: Evidence = Evidence::new(&CHECK, "members_restarted");
pub static COMPARISONS: Evidence = Evidence::new(&CHECK, "comparisons");

pub static DIFFERENT_HASH: AnomalyKind = AnomalyKind::new("different_hash", "Members have different hashes at the same revision.")
    .undetectable_if_shared("a hash covers the keys of all clients, and computing it reads the whole database")
    .showing(Symptom::MembersDiffer);
pub static DIFFERENT_CONTENT: AnomalyKind =
    AnomalyKind::new("different_content", "Idle members have different values for a key.").showing(Symptom::MembersDiffer);
static DIFFERENT_REVISION: AnomalyKind =
    AnomalyKind::new("different_revision", "Idle members are at different revisions despite having the same applied index.")
        .undetectable_if_shared("other clients write during the audit, so that no member is quiescent")
        .showing(Symptom::MembersDiffer);
static DIFFERENT_LEASES: AnomalyKind = AnomalyKind::new("different_leases", "Idle members have different leases.")
    .undetectable_if_shared("leases of other clients are granted and expire during the audit");
static DIFFERENT_MEMBERS: AnomalyKind = AnomalyKind::new("different_members", "Members have different member lists.")
    .undetectable_if_shared("the membership may change during the audit");
static DIFFERENT_AUTH: AnomalyKind = AnomalyKind::new("different_auth", "Members have different users, roles or auth revisions.")
    .undetectable_if_shared("users and roles belong to other clients, and are not read");
static DIFFERENT_ALARMS: AnomalyKind = AnomalyKind::new("different_alarms", "Members have different alarms.")
    .undetectable_if_shared("alarms may be raised and disarmed during the audit");
pub static LOST_AFTER_RESTART: AnomalyKind = AnomalyKind::new("lost_after_restart", "A member lost data when all members were restarted.")
    .undetectable_if_shared("the members are not restarted for a second audit");

#[derive(Default)]
pub struct Replicas {
    audits: Audits,
    contents: Contents,
    /// All versions of the keys that differ between any two audits. It is filled when the history ends.
    differences: Vec<(KeyValue, Holders)>,
    /// Keys deleted after the first audit began, with the revision of the last deletion.
    deleted: FxHashMap<Blob, Revision>,
    auditing: bool,
    /// What was compared as soon as it was observed: the hashes after crash points, and all users, roles and alarms.
    early: Comparisons,
    admissions: AdmissionComparer,
    now: Nanos,
    /// Whether there is one reading only: of a single member that is not restarted, or through an address that leads to several.
    is_alone: bool,
}

/// What was found, and why not everything could be compared.
#[derive(Default)]
struct Comparisons {
    count: u64,
    anomalies: Anomalies,
    reasons: Vec<String>,
}

impl Check for Replicas {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn applies(&self) -> bool {
        // A single reading is compared with nothing, but a run must not pass if even that one failed.
        !self.is_alone || (self.audits.any(AuditStage::Healed) && self.audits.complete(AuditStage::Healed) == 0)
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Revision)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(event @ Event::AuditPage(page)) => {
                self.audits.observe(event);
                self.auditing = true;
                self.contents.add(page);
            }
            Observation::Event(event @ Event::AuditClosed(closed)) => {
                self.audits.observe(event);
                self.now = self.now.max(closed.at);
            }
            Observation::Event(Event::Fault(FaultEvent { at, stage: FaultStage::Effect(effect), .. })) => {
                let FaultEffect::HashCompared { member, other, revision, is_equal } = *effect else { return };
                self.early.count += 1;
                if !is_equal {
                    let (one, two) = (member.name(), other.name());
                    let explanation = vec![format!("After its crash, {one}'s hash differs from {two}'s at revision {revision}.")];
                    let anomaly = Anomaly { members: vec![one, two], revision: Some(revision), ..Anomaly::of_member(member, explanation) };
                    self.early.anomalies.add(&DIFFERENT_HASH, *at, anomaly);
                }
            }
            Observation::Event(Event::Admissions(read)) => self.admissions.observe(read, &mut self.early.anomalies),
            Observation::Revision(revision) => {
                self.now = self.now.max(revision.at);
                if self.auditing {
                    let superseded_events = superseded_events(revision.events);
                    let deletions = revision
                        .events
                        .iter()
                        .enumerate()
                        .filter(|(position, event)| event.deleted && !superseded_events.contains(position));
                    self.deleted.extend(deletions.map(|(_, event)| (event.kv.key.clone(), revision.revision)));
                }
            }
            _ => {}
        }
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let compared = [AuditStage::Healed, AuditStage::Restarted].map(|stage| self.audits.complete(stage));
        let (key_values, differences) = std::mem::take(&mut self.contents).into_differences(compared);
        self.differences = differences;
        let mut found = std::mem::take(&mut self.early);
        for stage in [AuditStage::Healed, AuditStage::Restarted] {
            if self.audits.any(stage) {
                found.reasons.extend(self.audits.missing(stage, end.info));
                found.reasons.extend(self.readings(stage).filter_map(|reading| self.admissions.unread(stage, reading.member)));
                self.compare_members(stage, &mut found);
            } else if stage == AuditStage::Healed || end.info.testbed.restarts_for_audit {
                found.reasons.push(format!("No member was read {}.", stage_name(stage)));
            }
        }
        self.compare_restarts(end, &mut found);
        let Comparisons { count, anomalies, mut reasons } = found;
        if count == 0 && reasons.is_empty() {
            reasons.push("No two readings could be compared.".to_owned());
        }
        let audited = |stage| u64::from(self.audits.complete(stage).count_ones());
        let mut counts = evidence([
            (MEMBERS_HEALED.name, audited(AuditStage::Healed)),
            (MEMBERS_RESTARTED.name, audited(AuditStage::Restarted)),
            (COMPARISONS.name, count),
            ("key_values", key_values),
        ]);
        counts.extend((self.admissions.count > 0).then(|| ("auth_comparisons".to_owned(), self.admissions.count)));
        anomalies.into_finding(&CHECK, counts, reasons)
    }
}

impl Replicas {
    pub fn new(info: &RunInfo) -> Self {
        let is_alone = !info.testbed.restarts_for_audit && (info.members.len() == 1 || info.testbed.gateway.is_some());
        Self { is_alone, ..Self::default() }
    }

    /// The complete audits of a stage.
    fn readings(&self, stage: AuditStage) -> impl Iterator<Item = Reading<'_>> {
        self.audits.facts(stage).map(move |(member, facts)| Reading { member, stage, revision: facts.content_revision(), facts })
    }

    /// Compares every member with the first of those that are furthest ahead.
    fn compare_members(&self, stage: AuditStage, found: &mut Comparisons) {
        let position = |facts: &AuditFacts| (facts.read_at, facts.after.applied_index, facts.after.revision);
        let Some(ours) = self.readings(stage).min_by_key(|reading| Reverse(position(reading.facts))) else { return };
        let others = self.readings(stage).filter(|other| other.member != ours.member).collect_vec();
        others.iter().for_each(|theirs| self.compare_metadata(ours, *theirs, found));
        found.count += others.len() as u64;
        let all = self.audits.complete(stage);
        // Healthy members do not differ, so this comparison usually suffices.
        let versions = self.differing(|replicas| replicas[stage as usize] & all != 0 && replicas[stage as usize] & all != all);
        for theirs in others {
            let same_index = ours.facts.after.applied_index == theirs.facts.after.applied_index;
            let same_position = ours.facts.read_at == theirs.facts.read_at && (ours.facts.read_at.is_some() || same_index);
            for (key, replicas) in &versions {
                let (here, there) = (ours.version_of(replicas), theirs.version_of(replicas));
                // At different positions a key may have been written since; only what is older than both must be equal.
                let settled = here.is_some_and(|kv| kv.mod_revision <= theirs.revision);
                if here != there && (same_position || settled) {
                    found.anomalies.add(&DIFFERENT_CONTENT, self.now, self.describe_difference(key, replicas, ours, theirs));
                }
            }
        }
    }

    /// The anomaly that a key differs between two members. It names the one that is alone with its version, if the rest agree.
    fn describe_difference(&self, key: &[u8], versions: &[Replicated<'_>], ours: Reading<'_>, theirs: Reading<'_>) -> Anomaly {
        let mut anomaly = compare(key, (ours, ours.version_of(versions)), (theirs, theirs.version_of(versions)));
        let is_odd = |odd: &Reading<'_>| {
            let rest = self.readings(odd.stage).filter(|other| other.member != odd.member).collect_vec();
            rest.len() > 1 && rest.iter().map(|other| other.version_of(versions)).all_equal()
        };
        let Some((odd, other)) = [(ours, theirs), (theirs, ours)].into_iter().find(|(odd, _)| is_odd(odd)) else { return anomaly };
        let name = odd.member.name();
        let field = odd.version_of(versions).zip(other.version_of(versions)).map(|(found, right)| wrong_field(found, right));
        let sentence =
            format!("Only {name} differs from the other members{}.", field.map(|field| format!(", with {field}")).unwrap_or_default());
        anomaly.explanation.push(sentence.clone());
        Anomaly { clue: Some(sentence), suspect: Some(name), ..anomaly }
    }

    /// Compares two members' revisions, leases, member lists and hashes as of the end of their audits. If they were not read at the same
    /// point, it records that as a reason why the verdict is unknown.
    fn compare_metadata(&self, first: Reading<'_>, other: Reading<'_>, Comparisons { anomalies, reasons, .. }: &mut Comparisons) {
        let (a, b) = (&first.facts.after, &other.facts.after);
        let (one, two, when) = (first.member.name(), other.member.name(), stage_name(first.stage));
        let mut add = |kind, severity, sentence: String| {
            let explanation = vec![format!("{sentence}, {when} (at {:.1} s).", seconds(self.now))];
            let members = vec![one.clone(), two.clone()];
            anomalies.add(kind, self.now, Anomaly { explanation, severity, members, revision: Some(b.revision), ..Anomaly::default() });
        };
        // `read_at` is set only on a shared cluster, where no member is ever idle and only the content can be compared.
        if let (Some(one_revision), Some(two_revision)) = (first.facts.read_at, other.facts.read_at) {
            if one_revision != two_revision {
                reasons.push(format!("{one} was read at revision {one_revision} and {two} at revision {two_revision}."));
            }
            return;
        }
        let index = a.applied_index;
        if index == b.applied_index {
            if a.revision != b.revision {
                let sentence =
                    format!("Both have applied index {index}, but {one} is at revision {} and {two} at {}", a.revision, b.revision);
                add(&DIFFERENT_REVISION, a.revision.abs_diff(b.revision), sentence);
            }
            if first.facts.leases != other.facts.leases {
                let own = [(first, other), (other, first)].into_iter().filter_map(|(owner, lacking)| own_leases(owner, lacking));
                add(&DIFFERENT_LEASES, 1, own.collect_vec().join(". "));
            }
            if let (Some(ours), Some(theirs)) = (&first.facts.members, &other.facts.members)
                && ours != theirs
            {
                add(&DIFFERENT_MEMBERS, 1, format!("{one} lists {}, and {two} lists {}", describe(ours), describe(theirs)));
            }
        } else {
            let applied = format!("Member {two} had applied index {} and {one} index {index}", b.applied_index);
            reasons.push(format!("{applied}, {when}: at least one was not quiescent."));
        }
        let comparable = a.revision == b.revision && a.compact_revision == b.compact_revision && a.revision > a.compact_revision;
        if comparable && a.hash != b.hash {
            let sentence = format!("At revision {} the hash of {one} is {:08x} and that of {two} {:08x}", a.revision, a.hash, b.hash);
            add(&DIFFERENT_HASH, 1, sentence);
        }
    }

    /// Compares each member with itself before the restart.
    fn compare_restarts(&self, end: &End<'_>, Comparisons { count, anomalies, reasons }: &mut Comparisons) {
        let both = self.audits.complete(AuditStage::Healed) & self.audits.complete(AuditStage::Restarted);
        let up_to_date = self.audits.up_to_date(AuditStage::Healed);
        let versions = self.differing(|[healed, restarted]| (healed ^ restarted) & both != 0);
        for before in self.readings(AuditStage::Healed) {
            let Some(after) = self.readings(AuditStage::Restarted).find(|after| after.member == before.member) else { continue };
            *count += 1;
            let (name, from, to) = (before.member.name(), before.revision, after.revision);
            if to < from {
                let what = format!("{name} was at revision {from} before all members were restarted, and at revision {to} afterwards.");
                let anomaly = Anomaly { severity: from.abs_diff(to), revision: Some(to), ..Anomaly::of_member(before.member, vec![what]) };
                anomalies.add(&LOST_AFTER_RESTART, self.now, anomaly);
            }
            // A member that was behind may have applied a change of membership since.
            if let (Some(old), Some(new)) = (&before.facts.members, &after.facts.members)
                && old != new
                && up_to_date & member_bit(before.member) != 0
            {
                let what = format!("{name} listed {} before all members were restarted, and {} afterwards.", describe(old), describe(new));
                anomalies.add(&LOST_AFTER_RESTART, self.now, Anomaly::of_member(before.member, vec![what]));
            }
            let mut unexplained = 0u64;
            for (key, replicas) in &versions {
                match (before.version_of(replicas), after.version_of(replicas)) {
                    (old, new) if old == new => {}
                    // Written since: the newer value is evidence enough.
                    (_, Some(new)) if new.mod_revision > from => {}
                    (_, None) if self.deleted.get(*key).is_some_and(|deleted| *deleted > from) => {}
                    (_, None) if to > from && to > end.log.unbroken_until => unexplained += 1,
                    (old, new) => anomalies.add(&LOST_AFTER_RESTART, self.now, compare(key, (before, old), (after, new))),
                }
            }
            if unexplained > 0 {
                reasons.push(format!("Member {name} lacks {unexplained} keys after the restart, and no recorded revision deleted them."));
            }
        }
    }

    /// All key-values on any member of the keys whose replicas differ, in the order of the keys.
    fn differing(&self, is_different: impl Fn(&Holders) -> bool) -> BTreeMap<&[u8], Vec<Replicated<'_>>> {
        let different = self.differences.iter().filter(|(_, replicas)| is_different(replicas));
        let mut versions: BTreeMap<&[u8], Vec<Replicated<'_>>> = different.map(|(kv, _)| (kv.key.as_bytes(), Vec::new())).collect();
        if !versions.is_empty() {
            for (kv, replicas) in &self.differences {
                if let Some(versions) = versions.get_mut(kv.key.as_bytes()) {
                    versions.push((kv, *replicas));
                }
            }
        }
        versions
    }
}

/// An audit of a member's content.
#[derive(Clone, Copy)]
struct Reading<'audits> {
    member: MemberIndex,
    stage: AuditStage,
    revision: Revision,
    facts: &'audits AuditFacts,
}

/// A key-value, and the members that have it, by the stage of the audit.
type Replicated<'run> = (&'run KeyValue, Holders);

impl Reading<'_> {
    /// What the member had of a key, of which these are all versions.
    fn version_of<'run>(self, versions: &[Replicated<'run>]) -> Option<&'run KeyValue> {
        versions.iter().find(|(_, replicas)| replicas[self.stage as usize] & member_bit(self.member) != 0).map(|(kv, _)| *kv)
    }
}

/// The anomaly that a key differs between two audits. The more revisions between them, the worse.
fn compare(key: &[u8], (left, ours): (Reading<'_>, Option<&KeyValue>), (right, theirs): (Reading<'_>, Option<&KeyValue>)) -> Anomaly {
    let name = String::from_utf8_lossy(key).into_owned();
    let place = |side: Reading<'_>| format!("{} {} (revision {})", side.member.name(), stage_name(side.stage), side.revision);
    let mut explanation = vec![format!("{name} differs between {} and {}.", place(left), place(right))];
    match (ours, theirs) {
        (Some(ours), Some(theirs)) => explanation.extend(fields(left, ours, right, theirs)),
        (ours, theirs) => explanation.extend([has(left, ours), has(right, theirs)]),
    }
    let [here, there] = [ours, theirs].map(|kv| kv.map_or(0, |kv| kv.mod_revision));
    let members = [left, right].iter().map(|side| side.member.name()).dedup().collect();
    let (severity, revision) = (here.abs_diff(there), Some(here.max(there)));
    Anomaly { explanation, severity, revision, keys: vec![name], members, ..Anomaly::default() }
}

/// The leases that only the first of two members has, in a clause.
fn own_leases(owner: Reading<'_>, lacking: Reading<'_>) -> Option<String> {
    const SHOWN_MAX: usize = 3;
    let own = owner.facts.leases.iter().filter(|id| lacking.facts.leases.binary_search(id).is_err());
    let ids = own.map(|id| format!("{id:x}")).collect_vec();
    let noun = if ids.len() == 1 { "lease" } else { "leases" };
    let listed = first_few(&ids, SHOWN_MAX);
    (!ids.is_empty()).then(|| format!("{} lacks the {noun} {listed} that {} has", lacking.member.name(), owner.member.name()))
}

fn describe(MemberList { voters, learners }: &MemberList) -> String {
    format!("the voters [{:x}] and the learners [{:x}]", voters.iter().format(" "), learners.iter().format(" "))
}

fn has(side: Reading<'_>, kv: Option<&KeyValue>) -> String {
    let (member, when) = (side.member.name(), stage_name(side.stage));
    let Some(KeyValue { version, mod_revision, value, .. }) = kv else { return format!("{member} does not have it {when}.") };
    format!("{member} has version {version} {when}, last written at revision {mod_revision}: {}", excerpt(&value.read(), 0))
}

fn fields(left: Reading<'_>, ours: &KeyValue, right: Reading<'_>, theirs: &KeyValue) -> Vec<String> {
    let name = |side: Reading<'_>| if left.member == right.member { stage_name(side.stage).to_owned() } else { side.member.name() };
    let (one, two) = (name(left), name(right));
    let numbers = [
        ("version", ours.version, theirs.version),
        ("create revision", ours.create_revision, theirs.create_revision),
        ("mod revision", ours.mod_revision, theirs.mod_revision),
        ("lease", ours.lease, theirs.lease),
    ];
    let different = numbers.iter().filter(|(_, here, there)| here != there);
    let mut sentences: Vec<String> = different.map(|(what, here, there)| format!("{what}: {one} {here}, {two} {there}.")).collect();
    if ours.value != theirs.value {
        let (here, there) = (&ours.value.read(), &theirs.value.read());
        let same = first_difference(here, there);
        sentences.push(format!("value: {one} {}, {two} {}", excerpt(here, same), excerpt(there, same)));
    }
    sentences
}
