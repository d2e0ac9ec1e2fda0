//! What it cost to replace the members' etcd under load: one row for each step, all of it computed from the record.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::period::{Period, When};
use ticketcd_history::fault::{FaultAction, ProcessAction, ProcessOperation};
use ticketcd_history::names::FaultKind;
use ticketcd_history::{MemberIndex, Nanos};

use crate::measuring::availability::AvailabilityResult;
use crate::measuring::figure::Figure;
use crate::measuring::latency::{Clock, LatencyLine, Statistic, line_of};
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, seconds};
use crate::table::Table;

/// A step of an upgrade or downgrade under load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeStepResult {
    /// The position of its fault in the list of faults, from 1: `during fault 3` is the time of the third.
    pub fault: usize,
    /// What was done.
    pub change: UpgradeChange,
    /// How far it came.
    pub state: StepState,
    /// When it began, seconds since the counted load began.
    pub start_seconds: Option<f64>,
    /// How long it took until the cluster was healthy again, or had the version, seconds.
    pub lasted_seconds: Option<f64>,
    /// How long the member did not answer meanwhile, seconds. It is asked five times a second, less often on a busy machine; unknown
    /// when it answered again before it was asked.
    pub down_seconds: Option<f64>,
    /// What it cost the clients.
    #[serde(flatten)]
    pub availability: AvailabilityResult,
    /// Elections meanwhile.
    pub leader_changes: u64,
    /// The 99th percentile of the response time of the load's main operation in the time since the step before, milliseconds.
    pub p99_before_ms: Option<f64>,
    /// The same during the step.
    pub p99_during_ms: Option<f64>,
    /// The same until the next step.
    pub p99_after_ms: Option<f64>,
    /// Which of these three are only lower bounds, because operations timed out or were shed: `before`, `during`, `after`.
    pub p99_at_least: Vec<String>,
    /// Why it was not taken, or what is missing.
    pub trouble: Option<String>,
}

/// What a step changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeChange {
    /// A member runs another etcd.
    Member {
        /// Which member: `m1`.
        member: String,
        /// The version that it ran, where it is known.
        from: Option<String>,
        /// The version that it runs since then; unknown for a step that was not taken.
        to: Option<String>,
    },
    /// The version of the cluster, which its members agree on.
    ClusterVersion {
        /// The release line, such as `3.6`; unknown for a step that was not taken.
        to: Option<String>,
    },
}

/// How far a step came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepState {
    /// It is done, and the cluster was healthy afterwards.
    Done,
    /// It was begun and is not done. In the record of a run that was killed, it is the step whose turn it was.
    Unfinished,
    /// It was not begun.
    NotBegun,
}

/// The steps of a run that replaced the members' etcd; none in any other run. `first` is the version that every member began with.
pub(crate) fn steps(statistics: &Statistics, faults: &[FaultResult], latency: &[LatencyLine], first: &str) -> Vec<UpgradeStepResult> {
    let mut versions: BTreeMap<MemberIndex, String> = BTreeMap::new();
    let mut steps: Vec<UpgradeStepResult> = Vec::new();
    for (fault, history) in (1..).zip(&statistics.timeline.faults) {
        let until = history.ended.unwrap_or(statistics.timeline.last);
        let within = |at: Nanos| history.from.is_some_and(|from| from <= at && at <= until);
        let line = |when: When| line_of(latency, latency.first()?.operation, &Period::Fault(when, fault), Clock::Response);
        let p99 = |when| line(when).map(|line| line.p99_ms);
        let is_lower_bound = |when: &When| line(*when).is_some_and(|line| line.at_least.contains(&Statistic::P99));
        let replaced = history.actions.iter().rev().find_map(|action| match action {
            FaultAction::Process(ProcessAction { member, operation: ProcessOperation::Replace, etcd, .. }) => Some((*member, etcd.clone())),
            _ => None,
        });
        let member = replaced.as_ref().map(|(member, _)| *member);
        let change = match history.described.kind {
            FaultKind::Replace => {
                let to = replaced.and_then(|(_, etcd)| etcd);
                let from = member.zip(to.clone()).map(|(member, to)| versions.insert(member, to).unwrap_or_else(|| first.to_owned()));
                UpgradeChange::Member { member: member.map_or_else(|| history.described.target.clone(), |member| member.name()), from, to }
            }
            FaultKind::ClusterVersion => {
                let requested =
                    |action: &FaultAction| if let FaultAction::ClusterVersion { to } = action { Some(to.clone()) } else { None };
                UpgradeChange::ClusterVersion { to: history.actions.iter().rev().find_map(requested) }
            }
            _ => continue,
        };
        // What is done to a member is recorded once it is done.
        let is_next = !statistics.ended && steps.last().is_none_or(|step| step.state == StepState::Done);
        let state = match (history.from, history.until) {
            (Some(_), Some(_)) => StepState::Done,
            (None, _) if !is_next => StepState::NotBegun,
            _ => StepState::Unfinished,
        };
        let down = member.zip(history.from).and_then(|(member, from)| statistics.downtime.silence(member, from, until));
        steps.push(UpgradeStepResult {
            fault,
            change,
            state,
            start_seconds: history.from.map(|from| statistics.timeline.seconds(from)),
            lasted_seconds: history.from.map(|from| until.saturating_sub(from) as f64 / 1e9),
            down_seconds: down.map(|down| down as f64 / 1e9),
            availability: faults[fault - 1].availability.clone().unwrap_or_default(),
            leader_changes: statistics.timeline.leadership.elections().filter(|at| within(*at)).count() as u64,
            p99_before_ms: p99(When::Before),
            p99_during_ms: p99(When::During),
            p99_after_ms: p99(When::After),
            p99_at_least: When::ALL.into_iter().filter(is_lower_bound).map(|when| when.as_str().to_owned()).collect(),
            trouble: history.described.trouble.clone(),
        });
    }
    steps
}

impl UpgradeStepResult {
    /// What was done: `m1: 3.5.30 → 3.6.17`.
    fn title(&self) -> String {
        match &self.change {
            UpgradeChange::Member { member, from: Some(from), to: Some(to) } => format!("{member}: {from} → {to}"),
            UpgradeChange::Member { member, .. } => format!("{member}: another etcd"),
            UpgradeChange::ClusterVersion { to: Some(to) } => format!("cluster version {to}"),
            UpgradeChange::ClusterVersion { to: None } => "cluster version".to_owned(),
        }
    }

    fn cells(&self, number: u64) -> [String; 9] {
        let time = |value: Option<f64>| value.map(seconds).unwrap_or_default();
        let latency = |(when, value): (&str, Option<f64>)| {
            let is_lower_bound = self.p99_at_least.iter().any(|bounded| bounded == when);
            value.map(|ms| Figure::milliseconds(ms).at_least_if(is_lower_bound).in_cell()).unwrap_or_default()
        };
        let title = match (self.state, self.leader_changes) {
            (StepState::NotBegun, _) => format!("{} (not begun)", self.title()),
            (StepState::Unfinished, _) => format!("{} (not finished)", self.title()),
            (StepState::Done, 0) => self.title(),
            (StepState::Done, changes) => format!("{}, {}", self.title(), counted(changes, "election")),
        };
        let is_begun = self.state != StepState::NotBegun;
        let [writes, reads] = if is_begun { self.availability.outage_cells() } else { Default::default() };
        let failed = if is_begun { count(self.availability.failed_requests) } else { String::new() };
        let [before, during] = [(When::Before.as_str(), self.p99_before_ms), (When::During.as_str(), self.p99_during_ms)].map(latency);
        [count(number), title, time(self.lasted_seconds), time(self.down_seconds), writes, reads, failed, before, during]
    }
}

/// A row for each step.
pub(crate) fn table(steps: &[UpgradeStepResult]) -> Table {
    let headings = ["", "step", "#took", "#down", "#write outage", "#read outage", "#failed", "#p99 before", "#during"];
    Table::new(&headings).with((1..).zip(steps).map(|(number, step)| step.cells(number)))
}

/// The way that the members went and how long it took: `etcd 3.5.30 → 3.6.17 under load, in 41.2 s: 6 of 8 steps done`.
pub(crate) fn sentence(steps: &[UpgradeStepResult]) -> String {
    let replaced = steps.iter().filter_map(|step| match &step.change {
        UpgradeChange::Member { from: Some(from), to: Some(to), .. } => Some((from, to)),
        _ => None,
    });
    let first = replaced.clone().map(|(from, _)| from).take(1);
    let releases = first.chain(replaced.map(|(_, to)| to)).dedup().join(" → ");
    let done = steps.iter().filter(|step| step.state == StepState::Done).count();
    let began = steps.iter().find_map(|step| step.start_seconds);
    let ended = steps.iter().rev().find_map(|step| Some(step.start_seconds? + step.lasted_seconds?));
    let took = began.zip(ended).map(|(began, ended)| format!(" in {}", seconds(ended - began))).unwrap_or_default();
    let all = counted(steps.len() as u64, "step");
    let how_far = if done == steps.len() { all } else { format!("{done} of {all} done") };
    let way = if releases.is_empty() { String::new() } else { format!("etcd {releases}: ") };
    format!("{way}{how_far}{took}")
}
