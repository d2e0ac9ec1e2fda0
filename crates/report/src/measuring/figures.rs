//! The figures of a run. Each is computed once, with its scope, its range and the reasons for doubt, and is stored in `result.json`.
//! Objectives, matrices, comparisons and gates all read it from here.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Access, Metric, Unit};
use ticketcd_base::settings::period::{Period, When};

use crate::json::a_line_each;
use crate::measuring::doubts::{self, Doubt, timed};
use crate::measuring::figure::{Figure, Measured};
use crate::measuring::latency::LatencyLine;
use crate::measuring::metrics::{Part, missing};
use crate::measuring::statistics::Statistics;

/// What a fault can cost. These metrics are stored for each fault as well as for the whole load.
pub(crate) const COSTS: [Metric; 4] =
    [Metric::Outage(Access::Write), Metric::Outage(Access::Read), Metric::LeaderOutage, Metric::FailedRequests];

/// The costs of single faults are stored only if a run has at most this many. A crash loop has far more.
pub(crate) const FAULTS_MAX: usize = 12;

/// The time that a figure describes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Scope {
    /// `steady` is the whole measurement window. The others are `during fault 1` and the like.
    pub phase: Period,
    /// The length of that phase. For a latency, a rate or a share, it ends at the sell-out.
    pub seconds: f64,
}

/// A metric in one part of the run, with its figure or the reason why it has none.
pub(crate) struct Reading {
    pub(crate) metric: Metric,
    pub(crate) scope: Scope,
    pub(crate) measured: Measured,
    pub(crate) doubts: Vec<Doubt>,
}

/// The metrics of the whole load, the costs of each fault, and then the `further` metrics that objectives ask for.
pub(crate) fn all_and(further: impl Iterator<Item = (Metric, Period)>, statistics: &Statistics) -> Vec<(Metric, Period)> {
    let faults = statistics.timeline.faults.len();
    let mut wanted = Metric::all().map(|(metric, _)| (metric, Period::Steady)).collect_vec();
    if faults <= FAULTS_MAX {
        wanted.extend((1..=faults).flat_map(|number| COSTS.map(|metric| (metric, Period::Fault(When::During, number)))));
    }
    for one in further {
        if !wanted.contains(&one) {
            wanted.push(one);
        }
    }
    wanted
}

/// Measures each of the `wanted` metrics in its phase.
pub(crate) fn read(wanted: &[(Metric, Period)], statistics: &Statistics, lines: &[LatencyLine]) -> Vec<Reading> {
    let windows = statistics.timeline.windows();
    let load = statistics.load();
    let mut readings = Vec::new();
    for (phase, of_phase) in &wanted.iter().chunk_by(|(_, phase)| phase) {
        let metrics = of_phase.map(|(metric, _)| *metric);
        let Some(window) = windows.iter().find(|window| window.name == *phase) else {
            let scope = Scope { phase: phase.clone(), seconds: 0.0 };
            readings.extend(metrics.map(|metric| Reading {
                metric,
                scope: scope.clone(),
                measured: Err(missing(phase)),
                doubts: Vec::new(),
            }));
            continue;
        };
        let part = Part::new(window, statistics, &load, lines);
        let sale = if window.is_sold_out(window.from) { window.clone() } else { window.until_sold_out() };
        let [of_window, of_sale] = [window, &sale].map(|time| (time.seconds(), doubts::during(time, statistics)));
        for metric in metrics {
            let describes_sale = timed(metric).is_some() || matches!(metric.unit(), Unit::PerSecond | Unit::Share);
            let (seconds, doubts) = if describes_sale { &of_sale } else { &of_window };
            let measured = part.measure(metric);
            let doubts = doubts.iter().filter(|doubt| doubt.affects(metric)).cloned().collect();
            readings.push(Reading { metric, scope: Scope { phase: phase.clone(), seconds: *seconds }, measured, doubts });
        }
    }
    readings
}

/// Every figure that was measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Figures(#[serde(serialize_with = "a_line_each")] Vec<StoredFigure>);

/// A metric's figure in one part of the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
struct StoredFigure {
    /// The name of the metric, as in objectives.
    metric: String,
    #[serde(flatten)]
    scope: Scope,
    #[serde(flatten)]
    figure: Figure,
    /// The least and the most that the true value can be. The second is null if there is no upper limit. An exact figure has no range.
    #[serde(skip_serializing_if = "Option::is_none")]
    range: Option<(f64, Option<f64>)>,
    /// What ticketcd itself did that may have changed the figure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    doubts: Vec<Doubt>,
}

impl StoredFigure {
    fn new(metric: Metric, scope: Scope, figure: Figure, doubts: Vec<Doubt>) -> Self {
        let [least, most] = figure.range();
        Self { metric: metric.to_string(), scope, figure, range: (least < most).then(|| (least, most.is_finite().then_some(most))), doubts }
    }
}

impl Figures {
    pub(crate) fn of(readings: Vec<Reading>) -> Self {
        let stored = |reading: Reading| Some(StoredFigure::new(reading.metric, reading.scope, reading.measured.ok()?, reading.doubts));
        Self(readings.into_iter().filter_map(stored).collect())
    }

    /// A metric's figure, if it was measured.
    pub fn get(&self, metric: Metric, phase: &Period) -> Option<&Figure> {
        let name = metric.to_string();
        let stored = self.0.iter().find(|stored| stored.metric == name && stored.scope.phase == *phase)?;
        Some(&stored.figure)
    }

    /// The same for every metric of the whole load, each with its name.
    pub fn of_whole_load(&self) -> impl Iterator<Item = (&str, &Figure)> {
        self.0.iter().filter(|stored| stored.scope.phase.is_steady()).map(|stored| (stored.metric.as_str(), &stored.figure))
    }
}

/// Figures without doubts, for a result that was not measured from a history.
impl FromIterator<(Metric, Period, Figure)> for Figures {
    fn from_iter<I: IntoIterator<Item = (Metric, Period, Figure)>>(figures: I) -> Self {
        let stored = |(metric, phase, figure)| StoredFigure::new(metric, Scope { phase, seconds: 0.0 }, figure, Vec::new());
        Self(figures.into_iter().map(stored).collect())
    }
}
