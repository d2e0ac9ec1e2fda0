//! Recognises etcd/idle-snapshot: a member that installs a snapshot keeps its old applied index until it applies another entry.
//!
//! etcd refuses a proposal while that index is far behind the commit index, so the member cannot add that entry itself. A member that is
//! still installing its snapshot refuses writes too, and so does one that hangs. The bug is named only if the member has logged the end of
//! the install, and no member has applied anything after the snapshot.

use std::collections::BTreeMap;

use ticketcd_history::event::{Event, MemberEvent, MemberSample};
use ticketcd_history::{MemberIndex, Nanos, seconds};

use super::stuck::{How, Stuck};
use crate::core::check::End;
use crate::etcd::logs::{InstalledSnapshot, installed_snapshots};
use crate::explain::quantity::count;

/// A member must go on refusing for this long. In a cluster that is in use, the next write through another member ends it at once.
const REFUSING_MIN: Nanos = 2_000_000_000;

#[derive(Default)]
pub(super) struct IdleSnapshots {
    members: BTreeMap<MemberIndex, Member>,
    /// The standstills that have ended, and in which a member refused writes for long enough.
    ended: Vec<(MemberIndex, Standstill)>,
}

#[derive(Default)]
struct Member {
    /// When its process was last started or stopped.
    started: Nanos,
    /// Its last status, for as long as it has been the same.
    standstill: Option<Standstill>,
    /// What it has refused since. That counts only if the next status is still the same.
    refusals: Option<Refusals>,
}

/// Writes that a member refused. A request or a response may be long on its way, so these times give the shortest span that fits.
#[derive(Clone, Copy)]
struct Refusals {
    first_done: Nanos,
    last_sent: Nanos,
}

impl Refusals {
    fn add_to(self, total: &mut Option<Self>) {
        let total = total.get_or_insert(self);
        total.first_done = total.first_done.min(self.first_done);
        total.last_sent = total.last_sent.max(self.last_sent);
    }
}

/// A time in which the applied indexes of a member and of the cluster did not change.
#[derive(Clone, Copy)]
struct Standstill {
    started: Nanos,
    applied_index: u64,
    cluster_index: u64,
    refusals: Option<Refusals>,
}

impl Standstill {
    fn is_long_refusal(&self) -> bool {
        let lasted = self.refusals.map_or(0, |refusals| refusals.last_sent.saturating_sub(refusals.first_done));
        self.applied_index < self.cluster_index && lasted >= REFUSING_MIN
    }
}

impl IdleSnapshots {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Member(MemberEvent { member, at, .. }) => {
                self.end_standstill(*member);
                self.members.insert(*member, Member { started: *at, ..Member::default() });
            }
            Event::Sample(MemberSample { member, status: Some(status), .. }) => self.sample(*member, status.applied_index),
            _ => {}
        }
    }

    /// A member has responded with "too many requests".
    pub(super) fn refused(&mut self, member: MemberIndex, sent: Nanos, done: Nanos) {
        Refusals { first_done: done, last_sent: sent }.add_to(&mut self.members.entry(member).or_default().refusals);
    }

    /// The highest applied index that the members reported last.
    fn cluster_index(&self) -> u64 {
        self.members.values().filter_map(|member| Some(member.standstill?.applied_index)).max().unwrap_or(0)
    }

    fn sample(&mut self, index: MemberIndex, applied_index: u64) {
        let cluster_index = self.cluster_index();
        let member = self.members.entry(index).or_default();
        let refusals = member.refusals.take();
        if let Some(standstill) = &mut member.standstill
            && standstill.applied_index == applied_index
            && standstill.cluster_index == cluster_index
        {
            if let Some(refusals) = refusals {
                refusals.add_to(&mut standstill.refusals);
            }
            return;
        }
        let next = Standstill { started: member.started, applied_index, cluster_index, refusals: None };
        self.end_standstill(index);
        self.members.entry(index).or_default().standstill = Some(next);
    }

    fn end_standstill(&mut self, index: MemberIndex) {
        let standstill = self.members.get_mut(&index).and_then(|member| member.standstill.take());
        self.ended.extend(standstill.filter(Standstill::is_long_refusal).map(|standstill| (index, standstill)));
    }

    /// The times at which the bug made a member refuse its clients' writes, with a sentence for each.
    pub(super) fn refusals(&self, end: &End<'_>) -> Vec<(MemberIndex, Nanos, String)> {
        let lasting =
            self.members.iter().filter_map(|(index, member)| Some((*index, member.standstill.filter(Standstill::is_long_refusal)?)));
        let explain = |(member, standstill): (MemberIndex, Standstill)| {
            let snapshot = snapshot_at(end, member, standstill.started, standstill.cluster_index)?;
            let Refusals { first_done, last_sent } = standstill.refusals?;
            let from = first_done.max(snapshot.at);
            let lasted = last_sent.checked_sub(from).filter(|lasted| *lasted >= REFUSING_MIN)?;
            let what = format!(
                "It still reported applied index {}, and refused writes with \"too many requests\" for {:.1} s.",
                count(standstill.applied_index),
                seconds(lasted)
            );
            Some((member, from, format!("{} {what}", installed(member, &snapshot))))
        };
        self.ended.iter().copied().chain(lasting).filter_map(explain).collect()
    }
}

/// How the bug explains a member that the run has given up on, if it does.
pub(super) fn explain_stuck(end: &End<'_>, member: MemberIndex, stuck: &Stuck) -> Option<String> {
    let snapshot = snapshot_at(end, member, stuck.started, stuck.cluster_index)?;
    let installed = installed(member, &snapshot);
    match stuck.how {
        How::NeverResponded if snapshot.is_publishing_refused => Some(format!(
            "{installed} It then refused its own request to publish its attributes with \"too many requests\", so it served no clients."
        )),
        How::StoppedApplying(index) if index < snapshot.index => Some(installed),
        _ => None,
    }
}

/// The snapshot with this index that a member installed since it was started.
fn snapshot_at(end: &End<'_>, member: MemberIndex, started: Nanos, index: u64) -> Option<InstalledSnapshot> {
    installed_snapshots(end, member).into_iter().find(|snapshot| snapshot.at >= started && snapshot.index == index)
}

fn installed(member: MemberIndex, snapshot: &InstalledSnapshot) -> String {
    format!(
        "At {:.3} s {} had installed a snapshot at index {} (line {} of its log), and no member had applied a later entry.",
        seconds(snapshot.at),
        member.name(),
        count(snapshot.index),
        snapshot.line
    )
}
