//! The timeline of a run: faults, throughput, latency, members and the instances of a program, all on one time axis.

use askama::Template;
use itertools::Itertools as _;

use super::axis::Axis;
use super::chart::{Chart, Line};
use super::program_swimlanes::program_swimlanes;
use super::swimlanes::{Span, Swimlane, Track};
use super::time_axis::TimeAxis;
use super::{faults, members};
use crate::facts::Facts;
use crate::facts::timeline::{Role, RolePeriod};
use crate::measuring::latency::Statistic;
use crate::measuring::member_outages::OutageState;
use crate::measuring::series::SecondResult;
use crate::numbers::seconds;

/// The shortest sale whose throughput and latency are shown without a click.
const SECONDS_MIN: usize = 10;

#[derive(Template)]
#[template(path = "timeline.html")]
pub(super) struct Timeline {
    axis: Axis,
    faults: Option<Swimlane>,
    /// The throughput and the latency, unless the sale was staged.
    charts: Vec<Chart>,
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
    pub(super) fn new(facts: Facts<'_>, time: TimeAxis, is_below_sale: bool) -> Option<Self> {
        let series = facts.series();
        if series.intervals.is_empty() {
            return None;
        }
        let axis = time.axis();
        let roles = facts.roles();
        let legend = roles.iter().flat_map(|(_, periods)| periods).map(|period| period.role).sorted().map(class_and_name);
        let members = roles.iter().map(|(name, periods)| {
            let spans = periods.iter().map(|period| span(name, period, &axis)).collect();
            Swimlane { name: (*name).to_owned(), tracks: vec![Track { spans, ..Track::default() }], shading: Vec::new() }
        });
        Some(Self {
            faults: if is_below_sale { None } else { faults::swimlane(facts, &axis) },
            charts: if series.has_timings { vec![throughput(facts, time), latency(facts, time)] } else { Vec::new() },
            is_coarse: is_below_sale && series.intervals.len() < SECONDS_MIN && !series.has_unserved,
            legend: legend.dedup().collect(),
            members: members.collect(),
            program: program_swimlanes(facts, &axis),
            by_member: members::charts(facts, time),
            remarks: time.remarks(&series),
            shows_by_member: facts.is_about_members(),
            axis,
        })
    }

    /// Whether the tiles or the curve of the sale show better what the charts have.
    fn is_brief(&self) -> bool {
        !self.charts.is_empty() && (self.is_coarse || !self.charts.iter().any(Chart::has_several_columns))
    }
}

/// A line of rates, which is left out if it would be zero throughout.
pub(super) fn rate_line(facts: Facts<'_>, name: &str, class: &'static str, count: fn(&SecondResult) -> u64) -> Option<Line> {
    let rates = facts.series().intervals.iter().map(|second| Some(second.per_second(count(second))));
    facts.series().intervals.iter().any(|second| count(second) > 0).then(|| Line::new(name, class, rates))
}

/// Sold-out responses are left out, because they come so fast that they would flatten every other line.
fn throughput(facts: Facts<'_>, time: TimeAxis) -> Chart {
    let mut lines = Vec::from_iter(rate_line(facts, "orders sold", "one", |second| second.sold));
    if lines.is_empty() {
        lines.push(Line::new("succeeded", "one", facts.series().intervals.iter().map(|second| Some(second.per_second(succeeded(second))))));
    } else {
        lines.extend(rate_line(facts, "others that succeeded", "seven", |second| succeeded(second).saturating_sub(second.sold)));
    }
    lines.extend(rate_line(facts, "failed", "errors", |second| second.failed));
    lines.extend(rate_line(facts, "shed", "errors dashed", |second| second.shed));
    let title =
        if facts.series().leaves_out_refusals { "Operations per second, without sold-out responses" } else { "Operations per second" };
    Chart::over_time("throughput", title, "", time.intervals(&facts.series()), lines, faults::bands(facts))
}

fn succeeded(second: &SecondResult) -> u64 {
    second.sale.map_or(second.achieved, |sale| sale.succeeded_in_time)
}

fn latency(facts: Facts<'_>, time: TimeAxis) -> Chart {
    let line = |name, class, statistic: Statistic, value: fn(&SecondResult) -> Option<f64>| {
        let lower_bounds = facts.series().intervals.iter().map(|second| second.response_at_least.contains(&statistic));
        Line::new(name, class, facts.series().intervals.iter().map(value)).with_lower_bounds(lower_bounds)
    };
    let lines = vec![
        line("p50", "latency", Statistic::P50, |second| second.response_p50_ms),
        line("p99", "latency dashed", Statistic::P99, |second| second.response_p99_ms),
    ];
    let scope = if facts.series().leaves_out_refusals { ", without sold-out responses" } else { "" };
    Chart::latency_over_time(
        "latency",
        &format!("Latency by start time{scope} (log scale)"),
        time.intervals(&facts.series()),
        lines,
        faults::bands(facts),
    )
}

fn class_and_name(role: Role) -> (&'static str, &'static str) {
    match role {
        Role::Leader { .. } => ("leader", "leader"),
        Role::Follower => ("follower", "follower"),
        Role::Leaderless => ("leaderless", "no leader"),
        Role::Running => ("follower", "running"),
        Role::Out(OutageState::Down) => ("down", "down"),
        Role::Out(OutageState::Paused) => ("paused", "paused"),
        Role::Out(OutageState::Partitioned) => ("partitioned", "partitioned"),
        Role::Out(OutageState::Unresponsive) => ("unresponsive", "no response"),
    }
}

fn span(member: &str, &RolePeriod { role, from_seconds, until_seconds }: &RolePeriod, axis: &Axis) -> Span {
    let (class, name) = class_and_name(role);
    let term = if let Role::Leader { term } = role { Some(format!("in term {term}")) } else { None };
    let labels: Vec<String> = [name.to_owned()].into_iter().chain(term).collect();
    let text = format!("{member}: {} from {} to {}", labels.join(" "), seconds(from_seconds), seconds(until_seconds));
    Span::new(axis, from_seconds, until_seconds, class, text).labelled(labels)
}
