//! A variant with its runs: a row of a matrix's table, or a side of a comparison.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;

use super::{INTERRUPTED, MatrixResult, MatrixRow, VariedSetting, worst_code};
use crate::deciding::result::RunVerdict;
use crate::deciding::spread::Median;
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::figure::{Figure, Precision};

pub(crate) struct Variant<'runs> {
    /// What it is called if it has no settings, and in a matrix the name of its directory.
    pub(crate) id: &'runs str,
    pub(crate) settings: Vec<VariedSetting>,
    pub(crate) runs: Vec<&'runs MatrixRow>,
}

/// The variants of a matrix, including those that have not run.
pub(crate) fn variants(matrix: &MatrixResult) -> Vec<Variant<'_>> {
    let planned = matrix.variants.iter().map(|variant| (variant.variant.as_str(), &variant.settings));
    let all = planned.chain(matrix.rows.iter().map(|row| (row.variant.as_str(), &row.settings)));
    let runs = |id: &str| matrix.rows.iter().filter(|row| row.variant == id).collect();
    all.unique_by(|(id, _)| *id).map(|(id, settings)| Variant { id, settings: settings.clone(), runs: runs(id) }).collect()
}

pub(crate) fn all_runs<'a>(variants: &'a [Variant<'a>]) -> impl Iterator<Item = &'a MatrixRow> + Clone {
    variants.iter().flat_map(|variant| variant.runs.iter().copied())
}

impl Variant<'_> {
    /// The run whose verdict stands for the variant. A Ctrl-C says nothing about a variant.
    pub(crate) fn worst_run(&self) -> Option<&MatrixRow> {
        let judged = self.runs.iter().copied().filter(|row| row.exit_code != INTERRUPTED);
        let worst = worst_code(judged.clone().map(|row| row.exit_code).collect());
        judged.min_by_key(|row| (row.is_correct(), row.exit_code != worst))
    }

    /// The runs that have figures.
    pub(crate) fn measured(&self) -> impl Iterator<Item = &MatrixRow> {
        self.runs.iter().copied().filter(|row| !row.figures.is_empty())
    }

    /// Whether its figures count. Speed is worth nothing unless every run was shown to be correct.
    pub(crate) fn is_sound(&self) -> bool {
        self.worst_run().is_some_and(MatrixRow::is_correct) && self.measured().next().is_some() && !self.was_aborted()
    }

    /// Whether a missed objective stopped one of its runs. Without that run, the others would flatter the variant.
    pub(crate) fn was_aborted(&self) -> bool {
        self.runs.iter().any(|row| row.verdict == RunVerdict::ObjectiveMissed && row.exit_code != INTERRUPTED && row.figures.is_empty())
    }

    /// Why its figures describe no steady state, unless most of its runs reached one. The median is then the figure of a settled run.
    pub(crate) fn unsettled_because(&self) -> Option<&'static str> {
        let obstacles = self.measured().filter_map(|row| row.steady_state?.obstacle()).collect_vec();
        obstacles.first().copied().filter(|_| 2 * obstacles.len() >= self.measured().count())
    }

    pub(crate) fn values(&self, metric: Metric) -> Vec<f64> {
        self.measured().filter_map(|row| row.figure(metric)).collect()
    }

    /// The same, each with the number of its pair if a gate made the run.
    pub(crate) fn by_pair(&self, metric: Metric) -> Vec<(Option<u32>, f64)> {
        self.measured().filter_map(|row| Some((row.pair, row.figure(metric)?))).collect()
    }

    /// What limited most of its runs.
    pub(crate) fn bottleneck(&self) -> Option<LimitKind> {
        let limits = self.measured().filter_map(|row| row.limited_by).collect_vec();
        limits.iter().find(|limit| 2 * limits.iter().filter(|other| other == limit).count() > limits.len()).copied()
    }

    /// The median of its runs, with every mark that one of them has.
    pub(crate) fn median(&self, metric: Metric) -> Option<Figure> {
        let is_uncertain = self.measured().any(|row| match metric {
            Metric::Latency { operation, statistic, .. } => {
                row.timed.get(&operation.name()).is_some_and(|timed| *timed < statistic.operations_min())
            }
            _ => false,
        });
        let figure = Figure { is_uncertain, ..Figure::exact(Median::of(self.values(metric))?.median, metric.unit()) };
        Some(with_marks(figure, metric, self.measured()))
    }
}

/// A figure that stands for several runs, with every mark that one of them has for the metric.
pub(crate) fn with_marks<'a>(figure: Figure, metric: Metric, runs: impl Iterator<Item = &'a MatrixRow>) -> Figure {
    let name = metric.to_string();
    let runs = runs.collect_vec();
    let is_open = runs.iter().any(|row| row.lower_bounds.contains(&name));
    if runs.iter().any(|row| row.upper_bounds.contains(&name)) {
        return Figure { precision: Precision::Unprobed { is_open }, ..figure };
    }
    figure.at_least_if(is_open)
}

impl MatrixRow {
    pub(crate) fn figure(&self, metric: Metric) -> Option<f64> {
        self.figures.get(&metric.to_string()).copied()
    }

    pub(crate) fn is_correct(&self) -> bool {
        matches!(self.verdict, RunVerdict::Pass | RunVerdict::ObjectiveMissed) && !self.has_violation
    }
}
