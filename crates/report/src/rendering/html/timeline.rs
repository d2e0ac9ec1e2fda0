//! The timeline of a run: faults, throughput, latency, members and the instances of a program, all on one time axis.

use askama::Template;
use itertools::Itertools as _;

use super::axis::Axis;
use super::chart::{Chart, Line};
use super::program_swimlanes::program_swimlanes;
use super::swimlanes::{Span, Swimlane, Track};
use super::time_axis::TimeAxis;
use super::{faults, members};
use crate::deciding::result::RunResult;
use crate::measuring::latency::Statistic;
use crate::measuring::member_outages::{MemberOutage, OutageState};
use crate::measuring::series::SecondResult;
use crate::numbers::seconds;

/// The shortest sale whose throughput and latency are shown without a click.
const SECONDS_MIN: usize = 10;

#[derive(Template)]
#[template(path = "timeline.html")]
pub(super) struct Timeline {
    axis: Axis,
    faults: Option<Swimlane>,
    charts: [Chart; 2],
    /// Whether their few whole seconds would spread sales over outages, and show no failures that the curve of the sale lacks.
    is_coarse: bool,
    members: Vec<Swimlane>,
    /// The class and the name of each state that occurs in the members' swimlanes.
    legend: Vec<(&'static str, &'static str)>,
    program: Vec<Swimlane>,
    /// The charts with a line for each member.
    by_member: Vec<Chart>,
    /// Whether they are expanded when the page opens.
    shows_by_member: bool,
    /// What the axis adds to the measurement window, or leaves out.
    remarks: Vec<String>,
}

impl Timeline {
    /// None if the run has no measurement window. Below the chart of a sale, the faults are labelled already.
    pub(super) fn new(result: &RunResult, time: TimeAxis, is_below_sale: bool) -> Option<Self> {
        if result.series.is_empty() {
            return None;
        }
        let began = result.load.began_seconds;
        let axis = time.axis();
        let is_complete = result.omitted.leadership == 0 && result.omitted.member_outages == 0;
        let periods: Vec<_> =
            result.members.iter().filter(|_| is_complete).map(|member| (&member.name, member_periods(result, &member.name))).collect();
        let legend = periods.iter().flat_map(|(_, periods)| periods).map(|period| period.role).sorted().map(Role::class_and_name);
        let members = periods.iter().map(|(name, periods)| {
            let spans = periods.iter().map(|period| period.span(name, began, &axis)).collect();
            Swimlane { name: (*name).clone(), tracks: vec![Track { spans, ..Track::default() }], shading: Vec::new() }
        });
        Some(Self {
            faults: if is_below_sale { None } else { faults::swimlane(result, &axis) },
            charts: [throughput(result, time), latency(result, time)],
            is_coarse: is_below_sale && result.series.len() < SECONDS_MIN && result.load.failed_operations + result.load.shed == 0,
            legend: legend.dedup().collect(),
            members: members.collect(),
            program: program_swimlanes(result, &axis),
            by_member: members::charts(result, time),
            remarks: time.remarks(result),
            shows_by_member: !result.is_sale() && (result.sources().has_orders || members::has_trouble(result)) || result.drift.is_some(),
            axis,
        })
    }

    /// Whether the tiles or the curve of the sale show better what the charts have.
    fn is_brief(&self) -> bool {
        self.is_coarse || !self.charts.iter().any(Chart::has_several_columns)
    }
}

/// A line of rates, which is left out if it would be zero throughout.
pub(super) fn rate_line(result: &RunResult, name: &str, class: &'static str, count: fn(&SecondResult) -> u64) -> Option<Line> {
    let rates = result.series.iter().map(|second| Some(second.per_second(count(second))));
    result.series.iter().any(|second| count(second) > 0).then(|| Line::new(name, class, rates))
}

/// Sold-out responses are left out, because they come so fast that they would flatten every other line.
fn throughput(result: &RunResult, time: TimeAxis) -> Chart {
    let mut lines = Vec::from_iter(rate_line(result, "orders sold", "one", |second| second.sold));
    if lines.is_empty() {
        lines.push(Line::new("succeeded", "one", result.series.iter().map(|second| Some(second.per_second(succeeded(second))))));
    } else {
        lines.extend(rate_line(result, "others that succeeded", "seven", |second| succeeded(second).saturating_sub(second.sold)));
    }
    lines.extend(rate_line(result, "failed", "errors", |second| second.failed));
    lines.extend(rate_line(result, "shed", "errors dashed", |second| second.shed));
    let title = format!("Operations per second{}", without_sold_out(result));
    Chart::over_time("throughput", &title, "", time.intervals(result), lines, faults::bands(result))
}

fn succeeded(second: &SecondResult) -> u64 {
    second.sale.map_or(second.achieved, |sale| sale.succeeded_in_time)
}

/// What a title adds if the shop gave sold-out responses.
fn without_sold_out(result: &RunResult) -> &'static str {
    if result.load.sale.is_some() && result.load.order_counts().sold_out > 0 { ", without sold-out responses" } else { "" }
}

fn latency(result: &RunResult, time: TimeAxis) -> Chart {
    let line = |name, class, statistic: Statistic, value: fn(&SecondResult) -> Option<f64>| {
        let lower_bounds = result.series.iter().map(|second| second.response_at_least.contains(&statistic));
        Line::new(name, class, result.series.iter().map(value)).with_lower_bounds(lower_bounds)
    };
    let lines = vec![
        line("p50", "latency", Statistic::P50, |second| second.response_p50_ms),
        line("p99", "latency dashed", Statistic::P99, |second| second.response_p99_ms),
    ];
    Chart::latency_over_time("latency", "Latency by start time (log scale)", time.intervals(result), lines, faults::bands(result))
}

/// What a member was at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Leader {
        term: u64,
    },
    Follower,
    /// It was running, but the cluster had no leader.
    Leaderless,
    /// It was running, and the record says nothing about leaders.
    Running,
    Out(OutageState),
}

impl Role {
    fn class_and_name(self) -> (&'static str, &'static str) {
        match self {
            Self::Leader { .. } => ("leader", "leader"),
            Self::Follower => ("follower", "follower"),
            Self::Leaderless => ("leaderless", "no leader"),
            Self::Running => ("follower", "running"),
            Self::Out(OutageState::Down) => ("down", "down"),
            Self::Out(OutageState::Paused) => ("paused", "paused"),
            Self::Out(OutageState::Partitioned) => ("partitioned", "partitioned"),
            Self::Out(OutageState::Unresponsive) => ("unresponsive", "no response"),
        }
    }
}

/// A time in which a member had one role, in seconds since the measurement window began.
#[derive(Debug, PartialEq)]
struct Period {
    role: Role,
    from: f64,
    until: f64,
}

impl Period {
    fn span(&self, member: &str, began: f64, axis: &Axis) -> Span {
        let (class, name) = self.role.class_and_name();
        let term = if let Role::Leader { term } = self.role { Some(format!("in term {term}")) } else { None };
        let labels: Vec<String> = [name.to_owned()].into_iter().chain(term).collect();
        let (from, until) = (began + self.from, began + self.until);
        let text = format!("{member}: {} from {} to {}", labels.join(" "), seconds(from), seconds(until));
        Span::new(axis, from, until, class, text).labelled(labels)
    }
}

/// The roles of a member from the beginning of the measurement window to its end.
fn member_periods(result: &RunResult, member: &str) -> Vec<Period> {
    let outages: Vec<&MemberOutage> = result.member_outages.iter().filter(|outage| outage.member == member).collect();
    let leaders = &result.leadership;
    let role_at = |at: f64| {
        let outage = outages.get(outages.partition_point(|outage| outage.until_seconds <= at)).filter(|outage| outage.from_seconds <= at);
        let leader = leaders.get(leaders.partition_point(|leader| leader.until_seconds <= at)).filter(|leader| leader.from_seconds <= at);
        match (outage, leader) {
            (Some(outage), _) => Role::Out(outage.state),
            (None, Some(leader)) if leader.member == member => Role::Leader { term: leader.term },
            (None, Some(_)) => Role::Follower,
            (None, None) if leaders.is_empty() => Role::Running,
            (None, None) => Role::Leaderless,
        }
    };
    let of_outages = outages.iter().flat_map(|outage| [outage.from_seconds, outage.until_seconds]);
    let of_leaders = leaders.iter().flat_map(|leader| [leader.from_seconds, leader.until_seconds]);
    let end = result.load.seconds.max(0.0);
    let borders = of_outages.chain(of_leaders).chain([0.0, end]).map(|at| at.clamp(0.0, end)).sorted_by(f64::total_cmp).dedup();
    let periods = borders.tuple_windows().map(|(from, until)| Period { role: role_at(from), from, until });
    periods.coalesce(|one, next| if one.role == next.role { Ok(Period { until: next.until, ..one }) } else { Err((one, next)) }).collect()
}
