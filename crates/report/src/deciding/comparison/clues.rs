//! What moved together with a change in speed, and which part of the system that points to.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use statrs::statistics::Statistics as _;
use ticketcd_base::settings::metric::{DiskWrite, Metric, Resource, Statistic, Unit};

use super::side::{Run, Side, sides_of};
use crate::deciding::estimate::{Estimate, Noise, REPETITIONS_MIN, Role, SPREAD_OF_STALLS};

/// A smaller change explains nothing, however certain it is.
const MOVE_MIN: f64 = 0.1;

/// One slow part drags the others along a little. A clue is taken for such an effect if it grew by less than this part of the largest
/// growth, on a logarithmic scale.
const SHARE_OF_LARGEST: f64 = 0.5;

/// CPU time is blamed only if its growth per operation accounts for this much of the lost rate, on the same scale.
const CPU_SHARE_OF_LOSS: f64 = 0.75;

/// A figure of the members that can explain a change in speed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Clue {
    /// Which figure it is.
    pub kind: ClueKind,
    /// What it is counted in.
    pub unit: Unit,
    /// The mean of the baseline's runs.
    pub baseline: f64,
    /// The mean of the candidate's runs.
    pub candidate: f64,
    /// Whether the runs tell the two apart, and they differ by more than a tenth.
    pub has_moved: bool,
}

/// The figures that can explain a change in speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClueKind {
    /// The mean time of a WAL fsync, on the slowest member.
    Fsync,
    /// The mean time of a backend commit, on the slowest member.
    Commit,
    /// The round trip between members, as they measured it. A run of a few seconds has none.
    RoundTrip,
    /// The longest round trip that the scenario added between two members.
    AddedRoundTrip,
    /// The CPU time of all members for each successful operation.
    CpuPerOperation,
    /// The peak memory of any member.
    Memory,
    /// The compare-and-swap transactions that were sent for each that succeeded.
    Attempts,
}

/// A part of the system that may have made the candidate slower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Suspect {
    /// The members' disks.
    Disk,
    /// The network between the members.
    Network,
    /// The members' CPU time.
    Cpu,
    /// Conflicts between clients.
    Conflicts,
}

impl ClueKind {
    const ALL: [Self; 7] =
        [Self::Fsync, Self::Commit, Self::RoundTrip, Self::AddedRoundTrip, Self::CpuPerOperation, Self::Memory, Self::Attempts];

    fn unit(self) -> Unit {
        match self {
            Self::Memory => Unit::Bytes,
            Self::Attempts => Unit::Count,
            Self::Fsync | Self::Commit | Self::RoundTrip | Self::AddedRoundTrip | Self::CpuPerOperation => Unit::Milliseconds,
        }
    }

    fn measure(self, run: &Run) -> Option<f64> {
        let figure = |metric: Metric| run.figure(metric).map(|figure| figure.value).filter(|value| *value > 0.0);
        let disk = |write| figure(Metric::Members(Resource::Disk(write, Statistic::Mean)));
        match self {
            Self::Fsync => disk(DiskWrite::Fsync),
            Self::Commit => disk(DiskWrite::Commit),
            Self::RoundTrip => {
                let measured = run.result.resources.members.iter().filter_map(|member| member.peer_round_trip_ms).collect_vec();
                (!measured.is_empty()).then(|| measured.mean())
            }
            Self::AddedRoundTrip => Some(run.result.peer_round_trip.map_or(0.0, |added| added.longest_ns as f64 / 1e6)),
            Self::CpuPerOperation => Some(1e3 * processors(run)? / figure(Metric::OperationsPerSecond)?),
            Self::Memory => figure(Metric::Members(Resource::Memory)),
            Self::Attempts => figure(Metric::AttemptsPerSuccess),
        }
    }

    /// No request waits for memory, and a commit takes both CPU time and the disk, so neither points anywhere.
    fn suspect(self) -> Option<Suspect> {
        match self {
            Self::Fsync => Some(Suspect::Disk),
            Self::RoundTrip | Self::AddedRoundTrip => Some(Suspect::Network),
            Self::CpuPerOperation => Some(Suspect::Cpu),
            Self::Attempts => Some(Suspect::Conflicts),
            Self::Commit | Self::Memory => None,
        }
    }
}

impl Clue {
    /// The logarithm of the ratio, which is infinite if a side has none of the figure.
    fn growth(&self) -> f64 {
        if self.baseline == self.candidate { 0.0 } else { (self.candidate / self.baseline).ln() }
    }
}

/// How many processors all members kept busy together. None unless each of them reported that.
fn processors(run: &Run) -> Option<f64> {
    let members = &run.result.resources.members;
    let is_complete = members.len() >= run.result.members.len().max(1) && members.iter().all(|member| member.cpu_percent > 0.0);
    is_complete.then(|| members.iter().map(|member| member.cpu_percent / 100.0).sum())
}

fn estimate(baseline: &Side, candidate: &Side, measure: impl Fn(&Run) -> Option<f64>) -> Option<Estimate> {
    let noise = Noise { is_share: false, runs_min: REPETITIONS_MIN, spread: SPREAD_OF_STALLS };
    Estimate::of(&sides_of(baseline, candidate, measure)?, noise, Role::Clue)
}

/// The clues that every run has. Those that moved come first, and of them the one that moved furthest.
pub(super) fn clues(baseline: &Side, candidate: &Side) -> Vec<Clue> {
    let clue = |kind: ClueKind| {
        let Estimate { before, after, is_apart, .. } = estimate(baseline, candidate, |run| kind.measure(run))?;
        let has_moved = is_apart && before.max(after) > before.min(after) * (1.0 + MOVE_MIN);
        (before.max(after) > 0.0).then_some(Clue { kind, unit: kind.unit(), baseline: before, candidate: after, has_moved })
    };
    let order = |one: &Clue, other: &Clue| other.has_moved.cmp(&one.has_moved).then(other.growth().abs().total_cmp(&one.growth().abs()));
    ClueKind::ALL.into_iter().filter_map(clue).sorted_by(order).collect()
}

/// What the clues blame for a slower candidate, the most likely first.
pub(super) fn suspects(clues: &[Clue], baseline: &Side, candidate: &Side) -> Vec<Suspect> {
    // Members that wait for something spread their idle work over fewer operations, so each seems to cost a little more.
    let rate = estimate(baseline, candidate, |run| Some(run.figure(Metric::OperationsPerSecond)?.value));
    let lost_rate = rate.map_or(0.0, |rate| (rate.before / rate.after).ln());
    let grown = clues.iter().filter(|clue| clue.has_moved && clue.growth() > 0.0);
    let blamed = grown.filter_map(|clue| Some((clue.kind.suspect()?, clue.growth())));
    let blamed = blamed.filter(|(suspect, growth)| *suspect != Suspect::Cpu || *growth >= CPU_SHARE_OF_LOSS * lost_rate).collect_vec();
    let largest = blamed.first().map_or(0.0, |(_, growth)| *growth);
    let large =
        blamed.into_iter().filter(|(_, growth)| *growth >= SHARE_OF_LARGEST * largest).map(|(suspect, _)| suspect).unique().collect_vec();
    // Each retry costs CPU time.
    let has_conflicts = large.contains(&Suspect::Conflicts);
    let causes = large.into_iter().filter(|suspect| *suspect != Suspect::Cpu || !has_conflicts);
    // Every time that a member measures includes its wait for a processor, so whatever grew less than its CPU time may only follow from that.
    causes.take_while_inclusive(|suspect| *suspect != Suspect::Cpu).collect()
}
