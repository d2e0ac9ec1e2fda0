//! A choice between variants, as a matrix and `compare` show it in every output: the answer, then a row for each variant.

use itertools::Itertools as _;
use ticketcd_base::settings::fate::FateMetric;
use ticketcd_base::settings::metric::{Metric, Timed};
use ticketcd_base::terminal::Screen;

use super::answer::{Answer, Lead, answer};
use super::columns::{FSYNC, metrics, needs_steady_state};
use super::{cost_text, link};
use crate::deciding::matrix::variants::{Variant, all_runs};
use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::result::RunVerdict;
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::figure::Figure;
use crate::numbers::{count, counted, list, seconds, with_unit};
use crate::rendering::document::{Block, Format};
use crate::rendering::summary::verdict_word;
use crate::table::{Table, Tone, capitalized};

const LOWER_BOUND: &str = "≥ at least: the true value may be higher, for example because operations timed out or were shed";
const UNSETTLED: &str = "(…) in parentheses: not measured in a steady state, and so not ranked";
const SOLD_LATE: &str = "The rates leave out orders that were sold after the load had ended. A longer --duration makes them matter less.";

pub(crate) struct Choice<'a> {
    variants: &'a [Variant<'a>],
    /// The answer. The first sentence is the headline.
    pub(crate) sentences: Vec<String>,
    pub(crate) tone: Tone,
    /// The variants that may win, the best first.
    pub(super) ranked: Vec<&'a str>,
    /// The metric in which the headline claims a difference, if it does.
    pub(crate) claimed: Option<Metric>,
    /// The metrics of the main table, beginning with the one that decided.
    main: Vec<Metric>,
    /// The metrics of a second table.
    pub(crate) more: Vec<Metric>,
}

#[derive(Clone, Copy)]
enum Column {
    Verdict,
    Median(Metric),
    Range(Metric),
    Bottleneck,
}

impl<'a> Choice<'a> {
    pub(crate) fn new(variants: &'a [Variant<'a>], lead: Lead) -> Self {
        let Answer { sentences, tone, ranking } = answer(variants, lead);
        let ranked =
            ranking.iter().flat_map(|ranking| ranking.leaders.iter().chain(&ranking.beaten)).map(|entry| entry.variant.id).collect();
        let claimed = ranking.as_ref().filter(|ranking| !ranking.beaten.is_empty()).map(|ranking| ranking.metric);
        let deciding = ranking.map(|ranking| ranking.metric);
        let [main, more] = metrics(variants).map(|metrics| metrics.into_iter().filter(move |metric| Some(*metric) != deciding));
        Self { variants, sentences, tone, ranked, claimed, main: deciding.into_iter().chain(main).collect(), more: more.collect() }
    }

    pub(super) fn is_between_strategies(&self) -> bool {
        self.variants.iter().all(|variant| matches!(&variant.settings[..], [only] if only.key == "load.strategy"))
    }

    /// The answer and the tables.
    pub(crate) fn blocks(&self, format: Format, screen: Screen) -> Vec<Block> {
        let is_repeated = self.variants.iter().any(|variant| variant.measured().count() > 1);
        let mut medians = self.main.iter().copied().map(Column::Median);
        let range = self.main.first().copied().filter(|_| is_repeated).map(Column::Range);
        // What a fault costs a crowd does not depend on the bottleneck between the faults.
        let is_about_cost = all_runs(self.variants).any(|row| row.crowd.is_some() && !row.faults.is_empty());
        let limit = self.variants.iter().find_map(bottleneck).filter(|_| !is_about_cost).map(|_| Column::Bottleneck);
        let main = [Some(Column::Verdict), medians.next(), range].into_iter().flatten().chain(medians).chain(limit).collect_vec();
        let answer = self.sentences.split_first().map(|(first, rest)| Block::Answer {
            headline: first.clone(),
            tone: self.tone,
            sentences: rest.to_vec(),
        });
        let mut blocks = answer.into_iter().chain(self.tables(&main, screen)).collect_vec();
        let ranges =
            |metric: &Metric| [Some(Column::Median(*metric)), (is_repeated && format == Format::Html).then_some(Column::Range(*metric))];
        let more = self.tables(&self.more.iter().flat_map(ranges).flatten().collect_vec(), screen);
        blocks.extend((!more.is_empty()).then_some(Block::Folded { summary: "More figures", is_open: false, blocks: more }));
        blocks
    }

    /// The columns that do not fit a terminal continue below, again behind the varied values.
    fn tables(&self, mut columns: &[Column], screen: Screen) -> Vec<Block> {
        let mut blocks = Vec::new();
        while !columns.is_empty() {
            let width = |length: usize| self.table(&columns[..length]).on(Screen::none(), 0).lines().map(|line| line.chars().count()).max();
            let fits = |length: &usize| screen.table_columns().is_none_or(|space| width(*length) <= Some(space));
            let (part, rest) = columns.split_at((1..=columns.len()).rev().find(fits).unwrap_or(columns.len()));
            blocks.extend([Block::Gap, Block::Table(self.table(part), 0)]);
            columns = rest;
        }
        blocks
    }

    fn table(&self, columns: &[Column]) -> Table {
        let names = |variant: &Variant| match &variant.settings[..] {
            [] => (vec!["variant".to_owned()], vec![variant.id.to_owned()]),
            settings => settings.iter().map(|setting| (variant.short_key(setting).to_owned(), setting.value.clone())).unzip(),
        };
        let keys = self.variants.iter().take(1).flat_map(|variant| names(variant).0);
        let sample = self.variants.iter().find_or_first(|variant| !variant.runs.is_empty());
        let headings = keys.chain(sample.iter().flat_map(|sample| columns.iter().map(|column| column.heading(sample)))).collect_vec();
        let mut table = Table::new(&headings.iter().map(String::as_str).collect_vec()).named("many variants");
        // The values of a setting have an order of their own, but strategies have none.
        let is_sorted = self.is_between_strategies();
        let place = |variant: &&Variant| self.ranked.iter().take_while(|id| is_sorted && **id != variant.id).count();
        for variant in self.variants.iter().sorted_by_key(place) {
            let cells = columns.iter().map(|column| column.cell(variant).unwrap_or_else(|| "-".to_owned()));
            let (class, link) = variant.worst_run().map(|row| (row.verdict.tone().class, link(row))).unwrap_or_default();
            table.row(class, link, names(variant).1.into_iter().chain(cells));
        }
        table
    }

    /// How to read the tables.
    pub(crate) fn notes(&self) -> Vec<String> {
        let reason = |variant: &Variant| {
            let row = variant.worst_run().filter(|row| row.verdict != RunVerdict::Pass)?;
            Some(format!("{} ({}): {}", variant.label(), verdict_word(row.verdict), row.reason.as_ref()?))
        };
        let mut notes = self.variants.iter().filter_map(reason).chain(objectives(self.variants)).collect_vec();
        let runs =
            self.variants.iter().map(|variant| variant.measured().count() as u64).filter(|runs| *runs > 0).sorted().dedup().collect_vec();
        let (is_repeated, runs) = (runs.iter().any(|runs| *runs > 1), list(runs.iter().copied().map(count), "or"));
        notes.extend(is_repeated.then(|| format!("Each figure is the median of {runs} runs.")));
        for variant in self.variants.iter().filter(|variant| (1..variant.runs.len()).contains(&variant.measured().count())) {
            let runs = counted((variant.runs.len() - variant.measured().count()) as u64, "invalid or unfinished run");
            notes.push(format!("In the table of variants, the figures of {} leave out {runs}.", variant.name()));
        }
        let shown = [&self.main[..], &self.more].concat();
        let meanings = [
            (Metric::ConflictShare, "gave up: the share of orders whose buyers stopped retrying, or stopped waiting for a lock"),
            (Metric::AttemptsPerSuccess, "attempts: transactions sent per successful one; above 1, clients had to try again"),
            (Metric::Fates(FateMetric::Overtaken), "overtaken fans: they came in time, but lost their tickets to fans who came later"),
            (FSYNC, "fsync p99: taken from the slowest member's histogram, and only as exact as its buckets"),
        ];
        notes.extend(meanings.into_iter().filter(|(metric, _)| shown.contains(metric)).map(|(_, meaning)| meaning.to_owned()));
        let shows_sold = shown.iter().any(|metric| matches!(metric, Metric::Latency { operation: Timed::SoldPurchase, .. }));
        notes.extend(shows_sold.then(|| "sale latency: the latency of orders, without those that found no tickets or gave up".to_owned()));
        let medians = self.variants.iter().cartesian_product(&shown).filter_map(|(variant, metric)| variant.median(*metric)).collect_vec();
        notes.extend(medians.iter().any(|median| median.is_uncertain && !median.is_lower_bound()).then(Figure::legend));
        notes.extend(medians.iter().any(Figure::is_lower_bound).then(|| LOWER_BOUND.to_owned()));
        let (settled, unsettled): (Vec<_>, Vec<_>) = self.variants.iter().partition(|variant| variant.unsettled_because().is_none());
        notes.extend((!unsettled.is_empty()).then(|| UNSETTLED.to_owned()));
        let has_late_sales = settled.into_iter().flat_map(Variant::measured).any(|row| !row.is_staged && row.sold_late > row.sold / 20);
        notes.extend(has_late_sales.then(|| SOLD_LATE.to_owned()));
        let starts = all_runs(self.variants).filter_map(|row| row.slow_start_seconds);
        notes.extend(starts.clone().reduce(f64::max).map(|longest| {
            format!("The rates leave out a slow start of up to {} in {}.", seconds(longest), counted(starts.count() as u64, "run"))
        }));
        let rejected = |variant: &Variant| {
            let sum = variant.measured().map(|row| row.rejected_operations).fold(0, u64::saturating_add);
            let whose = if self.variants.len() > 1 { format!(" of {}", variant.name()) } else { String::new() };
            (sum > 0).then(|| counted(sum, "failed or declined operation") + &whose)
        };
        let rejected = list(self.variants.iter().filter_map(rejected), "and");
        let shows_latency = shown.iter().any(|metric| matches!(metric, Metric::Latency { .. }));
        notes.extend((shows_latency && !rejected.is_empty()).then(|| format!("The latencies leave out {rejected}.")));
        notes.extend(cost_text::request_timeout(self.variants));
        let caveats = all_runs(self.variants).filter_map(|row| row.stall_caveat.as_deref());
        notes.extend(caveats.unique().map(|caveat| format!("{}.", capitalized(caveat))));
        notes
    }
}

impl Column {
    fn heading(self, sample: &Variant) -> String {
        match self {
            Self::Verdict => "!verdict".to_owned(),
            Self::Median(metric) => format!("#{}", sample.title(metric)),
            Self::Range(_) => "#lowest – highest".to_owned(),
            Self::Bottleneck => "bottleneck".to_owned(),
        }
    }

    fn cell(self, variant: &Variant) -> Option<String> {
        Some(match self {
            Self::Verdict if variant.runs.is_empty() => "not run".to_owned(),
            Self::Verdict => variant.worst_run().map_or("interrupted", |row| verdict_word(row.verdict)).to_owned(),
            Self::Median(metric) if needs_steady_state(metric) && variant.unsettled_because().is_some() => {
                format!("({})", variant.median(metric)?.in_cell())
            }
            Self::Median(metric) => variant.median(metric)?.in_cell(),
            Self::Range(metric) => {
                let itertools::MinMaxResult::MinMax(low, high) = variant.values(metric).into_iter().minmax() else { return None };
                let high = Figure { value: high, is_uncertain: false, ..variant.median(metric)? };
                format!("{} – {}", with_unit(low, metric.unit()).trim_end_matches("/s"), high.in_cell())
            }
            Self::Bottleneck => bottleneck(variant)?.to_owned(),
        })
    }
}

/// A sentence for each objective, with the number of runs that met it.
fn objectives(variants: &[Variant]) -> Vec<String> {
    let name = |objective: &ObjectiveResult| {
        let demand = objective.demand();
        if objective.phase.is_steady() { format!("`{demand}`") } else { format!("`{demand}` ({})", objective.phase) }
    };
    let all = || all_runs(variants).flat_map(|row| &row.objectives);
    let sentence = |named: String| {
        let results = all().filter(|objective| name(objective) == named).collect_vec();
        let met = results.iter().filter(|objective| objective.outcome == ObjectiveOutcome::Met).count();
        format!("The objective {named} was met in {met} of {}.", counted(results.len() as u64, "run"))
    };
    all().map(name).unique().map(sentence).collect()
}

fn bottleneck(variant: &Variant) -> Option<&'static str> {
    let has_shed = variant.median(Metric::ShedShare).is_some_and(|shed| shed.value > 0.0);
    Some(match variant.bottleneck()? {
        LimitKind::Nothing if has_shed && variant.measured().any(|row| !row.faults.is_empty()) => "none outside faults",
        LimitKind::Nothing => "none",
        LimitKind::OwnClient => "ticketcd",
        LimitKind::ServerCpu => "members' CPU",
        LimitKind::OtherPrograms => "other programs",
        LimitKind::OneMember => "one member",
        LimitKind::Disk => "disk",
        LimitKind::Network => "network",
        LimitKind::Quota => "quota",
        LimitKind::Conflicts => "conflicts",
        LimitKind::Apply => "apply loop",
        LimitKind::Lock => "lock queue",
        LimitKind::ResponseTime | LimitKind::NotKnown => return None,
    })
}
