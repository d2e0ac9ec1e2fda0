//! Compares the members' users, roles, alarms and member lists with each other, and each member's users and roles before and after all
//! were restarted.
//!
//! They were read through Raft, so it does not matter how far behind a member was.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;

use itertools::Itertools as _;
use ticketcd_history::MemberIndex;
use ticketcd_history::audit::{Admission, Admissions, AuditStage, Occasion, Peer};
use ticketcd_history::auth::{Access, Permission};
use ticketcd_history::maintenance::{Alarm, AlarmKind};

use super::{DIFFERENT_ALARMS, DIFFERENT_AUTH, DIFFERENT_MEMBERS, LOST_AFTER_RESTART};
use crate::core::anomalies::Anomalies;
use crate::core::audits::stage_name;
use crate::core::excerpt::excerpt;
use crate::core::verdict::Anomaly;

/// How many users, and how many roles, are named at most.
const NAMED_MAX: usize = 5;

/// Two readings, each with what to call it.
type Sides<'readings> = [(String, &'readings Admission); 2];

#[derive(Default)]
pub(super) struct AdmissionComparer {
    /// How many pairs of readings were compared.
    pub(super) count: u64,
    audited: BTreeMap<AuditStage, BTreeMap<MemberIndex, Admission>>,
}

impl AdmissionComparer {
    pub(super) fn observe(&mut self, read: &Admissions, anomalies: &mut Anomalies) {
        self.compare_members(read, anomalies);
        let Occasion::Audit(stage) = read.occasion else { return };
        if stage == AuditStage::Restarted {
            self.compare_restarts(read, anomalies);
        }
        self.audited.insert(stage, read.members.iter().cloned().collect());
    }

    /// A reason for an unknown verdict, if an audit tried to read this member and failed. Old runs have no readings at all.
    pub(super) fn unread(&self, stage: AuditStage, member: MemberIndex) -> Option<String> {
        let is_unread = !self.audited.get(&stage)?.contains_key(&member);
        is_unread.then(|| format!("The users, roles and alarms of {} could not be read {}.", member.name(), stage_name(stage)))
    }

    fn compare_members(&mut self, Admissions { at, occasion, members }: &Admissions, anomalies: &mut Anomalies) {
        let Some((first, others)) = members.split_first() else { return };
        let when = match occasion {
            Occasion::Audit(stage) => stage_name(*stage).to_owned(),
            Occasion::Crash(member) => format!("after the crash of {}", member.name()),
        };
        for other in others {
            self.count += 1;
            let sides = [first, other].map(|(member, admission)| (member.name(), admission));
            let [(one, _), (two, _)] = &sides;
            for (kind, differences) in [
                (&DIFFERENT_AUTH, auth_differences(&sides)),
                (&DIFFERENT_ALARMS, alarm_differences(&sides)),
                (&DIFFERENT_MEMBERS, peer_differences(&sides)),
            ] {
                if !differences.is_empty() {
                    let explanation = once(format!("{one} and {two} differ {when}.")).chain(differences).collect();
                    anomalies.add(kind, *at, Anomaly { members: vec![one.clone(), two.clone()], explanation, ..Anomaly::default() });
                }
            }
        }
    }

    fn compare_restarts(&mut self, Admissions { at, members, .. }: &Admissions, anomalies: &mut Anomalies) {
        for (member, new) in members {
            // A higher auth revision means that users or roles were changed in between.
            let is_unchanged = |old: &&Admission| old.auth_revision.zip(new.auth_revision).is_some_and(|(old, new)| new <= old);
            let Some(old) = self.audited.get(&AuditStage::Healed).and_then(|healed| healed.get(member)).filter(is_unchanged) else {
                continue;
            };
            self.count += 1;
            let name = member.name();
            let differences = auth_differences(&[(format!("{name} before"), old), (format!("{name} afterwards"), new)]);
            if !differences.is_empty() {
                let what = format!("The users and roles of {name} changed when all members were restarted.");
                anomalies.add(&LOST_AFTER_RESTART, *at, Anomaly::of_member(*member, once(what).chain(differences).collect()));
            }
        }
    }
}

fn auth_differences([(one, ours), (two, theirs)]: &Sides<'_>) -> Vec<String> {
    let mut sentences = Vec::new();
    if let Some((here, there)) = ours.auth_revision.zip(theirs.auth_revision).filter(|(here, there)| here != there) {
        sentences.push(format!("The auth revision is {here} on {one} and {there} on {two}."));
    }
    let mut describe = |noun: &str, differing: Vec<(&str, [String; 2])>| {
        let sentence =
            |(name, [here, there]): (&str, [String; 2])| format!("The {noun} {} {here} on {one} and {there} on {two}.", quoted(name));
        sentences.extend(differing.into_iter().map(sentence));
    };
    describe("user", differing([&ours.users, &theirs.users], "roles", |role| quoted(role)));
    describe("role", differing([&ours.roles, &theirs.roles], "permissions", permission));
    sentences
}

fn alarm_differences([(one, ours), (two, theirs)]: &Sides<'_>) -> Vec<String> {
    if ours.alarms == theirs.alarms {
        return Vec::new();
    }
    let [here, there] = [ours, theirs].map(|admission| admission.alarms.iter().map(alarm).join(", "));
    vec![format!("{one} has the alarms [{here}] and {two} has [{there}].")]
}

fn peer_differences([ours, theirs]: &Sides<'_>) -> Vec<String> {
    let mut sentences = Vec::new();
    for ((name, listing), (_, other)) in [(ours, theirs), (theirs, ours)] {
        for Peer { id, is_learner, urls } in listing.peers.iter().filter(|peer| !other.peers.contains(peer)).take(NAMED_MAX) {
            let role = if *is_learner { "learner" } else { "voter" };
            sentences.push(format!("Only {name} lists {id:x} as a {role} at {}.", urls.iter().map(|url| quoted(url)).join(", ")));
        }
    }
    sentences
}

/// The first names whose items differ between the two lists, each with what both lists say about it.
fn differing<'lists, Item: PartialEq>(
    lists: [&'lists [(String, Vec<Item>)]; 2],
    plural: &str,
    describe: impl Fn(&Item) -> String,
) -> Vec<(&'lists str, [String; 2])> {
    let maps: [BTreeMap<&str, &Vec<Item>>; 2] = lists.map(|list| list.iter().map(|(name, items)| (name.as_str(), items)).collect());
    let names: BTreeSet<&str> = maps.iter().flat_map(BTreeMap::keys).copied().collect();
    let state = |items: Option<&&Vec<Item>>| match items {
        Some(items) => format!("has the {plural} [{}]", items.iter().map(&describe).join(", ")),
        None => "does not exist".to_owned(),
    };
    let different = names.into_iter().filter(|name| maps[0].get(name) != maps[1].get(name));
    different.take(NAMED_MAX).map(|name| (name, maps.each_ref().map(|map| state(map.get(name))))).collect()
}

fn quoted(name: &str) -> String {
    excerpt(name.as_bytes(), 0)
}

fn permission(Permission { access, key, range_end }: &Permission) -> String {
    let access = match access {
        Access::Read => "read",
        Access::Write => "write",
        Access::ReadWrite => "readwrite",
    };
    let end = if range_end.as_bytes().is_empty() { String::new() } else { format!(" up to {}", excerpt(range_end.as_bytes(), 0)) };
    format!("{access} {}{end}", excerpt(key.as_bytes(), 0))
}

fn alarm(Alarm { member_id, kind }: &Alarm) -> String {
    let kind = match kind {
        AlarmKind::Any => "NONE",
        AlarmKind::NoSpace => "NOSPACE",
        AlarmKind::Corrupt => "CORRUPT",
    };
    format!("{kind} for member {member_id:x}")
}
