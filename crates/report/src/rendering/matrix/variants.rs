//! The table of a matrix that varies settings: a row for each variant, with its values first and then the figures that matter.

use std::cmp::Reverse;
use std::iter::once;

use itertools::Itertools as _;
use ticketcd_base::settings::metric::{Access, Clock, DiskWrite, Metric, Resource, Statistic, Timed};
use ticketcd_base::terminal::Screen;

use super::{MatrixResult, MatrixRow, VariantResult, link, worst_code};
use crate::deciding::result::RunVerdict;
use crate::deciding::spread::MetricSpread;
use crate::measuring::figure::{Figure, Measured, NotMeasured};
use crate::measuring::latency::is_load;
use crate::numbers::{count, counted, percent};
use crate::rendering::operation_table::operation_title;
use crate::rendering::summary::verdict_word;
use crate::table::{Table, capitalized};

/// The most kinds of operation whose latency is shown. `matrix.json` has all of them.
const OPERATIONS_MAX: usize = 4;

const FSYNC: &str = "fsync p99";

/// A metric that the table shows.
pub(crate) struct Column {
    pub(crate) heading: String,
    pub(crate) metric: Metric,
}

impl Column {
    pub(crate) fn of<'a>(&self, variant: &'a VariantResult) -> Option<&'a MetricSpread> {
        let name = self.metric.to_string();
        variant.metrics.iter().find(|spread| spread.metric == name)
    }
}

/// Whether the matrix is shown by variant. A plain list of strategies or etcd builds in the shop has a table of sales instead.
pub(crate) fn is_shown(matrix: &MatrixResult) -> bool {
    let mut keys = matrix.variants.iter().flat_map(|variant| &variant.settings).map(|setting| setting.key.as_str()).peekable();
    let is_sale = matrix.rows.iter().any(|row| row.buyers_tried > 0);
    keys.peek().is_some() && (!is_sale || keys.any(|key| !["load.strategy", "cluster.etcd"].contains(&key)))
}

/// The figures that matter for this kind of run.
pub(crate) fn figures(matrix: &MatrixResult) -> Vec<Column> {
    let figure = |heading: &str, metric| Column { heading: heading.to_owned(), metric };
    let values = |metric: Metric| matrix.rows.iter().filter_map(move |row| row.figures.get(&metric.to_string()).copied());
    let mut figures = vec![figure("capacity", Metric::Capacity)];
    // A search goes through one rate after the other, so the figures of its whole load say nothing.
    if values(Metric::Capacity).next().is_none() {
        figures.push(figure("throughput", Metric::OperationsPerSecond));
        figures.extend([figure("sold", Metric::PurchasesPerSecond), figure("errors", Metric::FailedShare)]);
        let rare = [figure("shed", Metric::ShedShare), figure("gave up", Metric::ConflictShare)];
        figures.extend(rare.into_iter().filter(|figure| values(figure.metric).any(|share| share > 0.0)));
        let has_retries = values(Metric::AttemptsPerSuccess).any(|attempts| attempts > 1.0);
        figures.extend(has_retries.then(|| figure("attempts", Metric::AttemptsPerSuccess)));
        figures.extend(latencies(matrix));
    }
    if has_faults(matrix) {
        figures.extend([figure("write outage", Metric::Outage(Access::Write)), figure("without leader", Metric::LeaderOutage)]);
    }
    if has_faults(matrix) || values(Metric::LeaderChanges).any(|changes| changes > 0.0) {
        figures.push(figure("leader changes", Metric::LeaderChanges));
    }
    figures.push(figure("lease lateness", Metric::LeaseLateness));
    figures.push(figure(FSYNC, Metric::Members(Resource::Disk(DiskWrite::Fsync, Statistic::P99))));
    figures.extend([figure("memory", Metric::Members(Resource::Memory)), figure("database", Metric::Members(Resource::Database))]);
    figures.retain(|figure| values(figure.metric).next().is_some());
    figures
}

fn has_faults(matrix: &MatrixResult) -> bool {
    matrix.rows.iter().any(|row| !row.faults.is_empty())
}

/// The median and the p99 of the most frequent operations, the longest compaction and defragmentation, and the watch latency.
fn latencies(matrix: &MatrixResult) -> Vec<Column> {
    let timed = |operation: &Timed| matrix.rows.iter().filter_map(|row| row.timed.get(&operation.name())).max().copied();
    let load = Metric::OPERATIONS.into_iter().filter(|operation| is_load(*operation));
    let frequent: Vec<Timed> = load.clone().sorted_by_key(|operation| Reverse(timed(operation))).take(OPERATIONS_MAX).collect();
    let main = load.filter(|operation| frequent.contains(operation)).cartesian_product([Statistic::P50, Statistic::P99]);
    let housekeeping = Metric::OPERATIONS.into_iter().filter(|operation| operation.is_housekeeping());
    let responses = main.chain(housekeeping.map(|operation| (operation, Statistic::Max)));
    let all = responses.map(|(operation, statistic)| (operation, Clock::Response, statistic));
    let figure = |(operation, clock, statistic)| {
        let metric = Metric::Latency { operation, clock, statistic };
        let name = metric.to_string();
        Column { heading: format!("{} {}", operation_title(operation), name.rsplit('.').next().unwrap_or_default()), metric }
    };
    all.chain([(Timed::Delivery(None), Clock::Service, Statistic::P99)]).map(figure).collect()
}

fn runs_of<'a>(matrix: &'a MatrixResult, variant: &'a VariantResult) -> impl Iterator<Item = &'a MatrixRow> + Clone {
    matrix.rows.iter().filter(|row| row.variant == variant.variant)
}

/// The run whose verdict stands for a variant.
fn worst_run<'a>(matrix: &'a MatrixResult, variant: &'a VariantResult) -> Option<&'a MatrixRow> {
    let worst = worst_code(runs_of(matrix, variant).map(|row| row.exit_code).collect());
    runs_of(matrix, variant).min_by_key(|row| row.exit_code != worst)
}

fn median(matrix: &MatrixResult, variant: &VariantResult, figure: &Column) -> Measured {
    let spread = figure.of(variant).ok_or(NotMeasured::NotStored)?;
    let is_approximate = |row: &MatrixRow| match figure.metric {
        Metric::Latency { operation, statistic, .. } => {
            row.timed.get(&operation.name()).is_some_and(|timed| *timed < statistic.operations_min())
        }
        _ => false,
    };
    Ok(Figure { is_uncertain: runs_of(matrix, variant).any(is_approximate), ..spread.figure(spread.median) })
}

/// The shortest ending of a key that no other varied key has: `election_timeout` for `cluster.election_timeout`.
pub(crate) fn short_key<'a>(key: &'a str, variant: &VariantResult) -> &'a str {
    // The flag, the alias and the summary all say "clients".
    if key == "load.buyers" {
        return "clients";
    }
    let is_unique = |ending: &str| variant.settings.iter().filter(|other| other.key.ends_with(ending)).count() == 1;
    let endings = key.rmatch_indices('.').map(|(at, _)| &key[at + 1..]);
    // A word as short as `at` or `for` says too little on its own.
    endings
        .filter(|ending| ending.len() > 3 && !ending.starts_with(|letter: char| letter.is_ascii_digit()))
        .find(|ending| is_unique(ending))
        .unwrap_or(key)
}

/// The variant's settings in few words: `election_timeout=5s, clients=8`.
pub(crate) fn title(variant: &VariantResult) -> String {
    variant.settings.iter().map(|setting| format!("{}={}", short_key(&setting.key, variant), setting.value)).join(", ")
}

/// The table with these figures. Only the first part of a table that a terminal has to split has the verdicts.
pub(crate) fn table(matrix: &MatrixResult, figures: &[Column], has_verdicts: bool) -> Table {
    let first = matrix.variants.iter().take(1);
    let keys = first.flat_map(|variant| variant.settings.iter().map(|setting| short_key(&setting.key, variant).to_owned()));
    let has_runs = has_verdicts && matrix.repetitions > 1;
    let about_runs = [has_verdicts.then_some("!verdict"), has_runs.then_some("#runs")].into_iter().flatten().map(str::to_owned);
    let headings: Vec<String> = keys.chain(about_runs).chain(figures.iter().map(|figure| format!("#{}", figure.heading))).collect();
    let mut table = Table::new(&headings.iter().map(String::as_str).collect::<Vec<_>>()).named("many variants");
    for variant in &matrix.variants {
        let worst = worst_run(matrix, variant);
        let verdict = has_verdicts.then(|| worst.map_or("not run", |row| verdict_word(row.verdict)).to_owned());
        let runs = has_runs.then(|| count(runs_of(matrix, variant).filter(|row| !row.figures.is_empty()).count() as u64));
        let values = variant.settings.iter().map(|setting| setting.value.clone());
        let medians =
            figures.iter().map(|figure| median(matrix, variant, figure).map_or_else(|_| "-".to_owned(), |median| median.in_cell()));
        let cells = values.chain(verdict).chain(runs).chain(medians);
        table.row(worst.map_or("", |row| row.verdict.tone().class), worst.map(link).unwrap_or_default(), cells);
    }
    table
}

/// The table and its notes. The columns that do not fit the screen continue below, again behind the varied values.
pub(super) fn render(matrix: &MatrixResult, screen: Screen) -> String {
    let figures = figures(matrix);
    let mut parts: Vec<String> = Vec::new();
    let mut rest = figures.as_slice();
    while parts.is_empty() || !rest.is_empty() {
        let part = |length: usize| table(matrix, &rest[..length], parts.is_empty());
        let fits = |length: &usize| {
            let text = part(*length).on(Screen::none(), 0);
            screen.table_columns().is_none_or(|columns| text.lines().all(|line| line.chars().count() <= columns))
        };
        let length = (1..=rest.len()).rev().find(fits).unwrap_or(rest.len());
        let text = part(length).on(screen, 0);
        parts.push(text);
        rest = &rest[length..];
    }
    let notes: String = notes(matrix).iter().map(|note| screen.wrapped("", note)).collect();
    parts.into_iter().chain(once(notes)).join("\n")
}

/// What a reader must know before relying on the table.
pub(crate) fn notes(matrix: &MatrixResult) -> Vec<String> {
    let mut notes = Vec::new();
    for row in matrix.variants.iter().filter_map(|variant| worst_run(matrix, variant)).filter(|row| row.verdict != RunVerdict::Pass) {
        notes.extend(row.reason.as_ref().map(|reason| format!("{} ({}): {reason}", row.directory, verdict_word(row.verdict))));
    }
    let figures = figures(matrix);
    let medians = matrix.variants.iter().cartesian_product(&figures).filter_map(|(variant, figure)| median(matrix, variant, figure).ok());
    notes.extend(medians.clone().any(|median| median.is_uncertain && !median.is_lower_bound()).then(Figure::legend));
    notes.extend(medians.clone().any(|median| median.is_lower_bound()).then(|| LOWER_BOUND.to_owned()));
    let has_fsync = figures.iter().any(|figure| figure.heading == FSYNC);
    notes.extend(has_fsync.then(|| format!("The {FSYNC} is the upper end of a bucket in the slowest member's histogram.")));
    let rejected = matrix.rows.iter().map(|row| row.rejected_operations).fold(0, u64::saturating_add);
    notes.extend(
        (rejected > 0).then(|| format!("The latencies leave out {} in all runs together.", counted(rejected, "rejected operation"))),
    );
    notes.extend(
        matrix.rows.iter().filter_map(|row| row.stall_caveat.as_deref()).unique().map(|caveat| format!("{}.", capitalized(caveat))),
    );
    notes.extend(disturbed(matrix));
    notes.push(match (matrix.repetitions, has_faults(matrix)) {
        (1, false) => "Each variant ran once, so a difference may be noise. Add --runs 3 to find out.".to_owned(),
        (1, true) => {
            "Each variant ran once, so a difference may be noise. Add --runs 6 to find out, because outages vary widely.".to_owned()
        }
        _ => "Each figure is the median of the variant's runs.".to_owned(),
    });
    notes
}

/// The warning that other programs disturbed some of the runs.
pub(super) fn disturbed(matrix: &MatrixResult) -> Option<String> {
    let shares = matrix.rows.iter().filter_map(|row| row.disturbed_share);
    let (runs, most) = (counted(shares.clone().count() as u64, "run"), percent(shares.reduce(f64::max)?));
    Some(format!("Other programs disturbed {runs} and took up to {most} of the CPU time. Repeat the matrix on an idle machine."))
}

const LOWER_BOUND: &str =
    "≥ at least: operations timed out or were shed, an outage had not ended, a search found no limit, or a member was not measured";
