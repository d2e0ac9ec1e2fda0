//! What variants are called, and the sentence that says how they rank.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;

use super::columns::is_head_count;
use crate::deciding::matrix::VariedSetting;
use crate::deciding::matrix::ranking::{Entry, Ranking, by_size};
use crate::deciding::matrix::variants::Variant;
use crate::numbers::{counted, list, precise_percent, rounded};

/// From this ratio on, "4 times as much" is easier to grasp than "75% less".
const FACTOR_MIN: f64 = 3.0;

impl Variant<'_> {
    /// What a sentence calls it: `5 members`, `etcd 3.7.5`, or between backticks a strategy or `election_timeout=5s, clients=8`.
    pub(crate) fn name(&self) -> String {
        self.name_of(&self.settings.iter().collect_vec())
    }

    /// The same for some of its settings.
    pub(super) fn name_of(&self, settings: &[&VariedSetting]) -> String {
        let pair = |setting: &&VariedSetting| format!("{}={}", self.short_key(setting), setting.value);
        match settings {
            [] => format!("`{}`", self.id),
            [only] => match (self.short_key(only), only.value.parse()) {
                ("strategy", _) => format!("`{}`", only.value),
                ("etcd", _) => format!("etcd {}", only.value),
                (noun @ ("members" | "clients" | "watchers" | "drivers"), Ok(number)) => counted(number, noun.trim_end_matches('s')),
                _ => format!("`{}`", pair(only)),
            },
            several => format!("`{}`", several.iter().map(pair).join(", ")),
        }
    }

    /// What a legend calls it.
    pub(crate) fn label(&self) -> String {
        self.name().replace('`', "")
    }

    /// The shortest ending of a key that no other varied key has: `election_timeout` for `cluster.election_timeout`.
    pub(super) fn short_key<'a>(&self, VariedSetting { key, .. }: &'a VariedSetting) -> &'a str {
        // The flag, the alias and the summary all say "clients".
        if key == "load.buyers" {
            return "clients";
        }
        let is_unique = |ending: &str| self.settings.iter().filter(|other| other.key.ends_with(ending)).count() == 1;
        let endings = key.rmatch_indices('.').map(|(at, _)| &key[at + 1..]);
        // A word as short as `at` or `for` says too little on its own.
        endings
            .filter(|ending| ending.len() > 3 && !ending.starts_with(|letter: char| letter.is_ascii_digit()))
            .find(|ending| is_unique(ending))
            .unwrap_or(key)
    }
}

/// What the best variant did: `sold the most`, `had the lowest put p99`.
pub(super) fn superlative(metric: Metric, sample: &Variant) -> String {
    let extreme = match (is_head_count(metric), metric.is_more_better()) {
        _ if metric == Metric::PurchasesPerSecond => return "sold the most".to_owned(),
        (true, true) => "most",
        (true, false) => "fewest",
        (false, true) => "highest",
        (false, false) => "lowest",
    };
    format!("had the {extreme} {}", sample.title(metric))
}

/// A finding that rests on too few runs, as a sentence.
pub(super) fn qualified(finding: &str, runs: usize) -> String {
    if runs == 1 { format!("Judging by a single run, {finding}.") } else { format!("Judging by only {runs} runs, {finding}.") }
}

impl Ranking<'_> {
    /// `among` limits a superlative if other variants were left out.
    pub(super) fn sentence(&self, among: &str) -> String {
        let sample = self.leaders[0].variant;
        let title = sample.title(self.metric);
        let names = list(self.leaders.iter().map(|entry| entry.variant.name()), "and");
        let figures = list(self.leaders.iter().map(|entry| self.amount(entry)).dedup(), "and");
        let is_sale = self.metric == Metric::PurchasesPerSecond;
        let did = match self.metric {
            Metric::PurchasesPerSecond => format!("sold {figures}"),
            metric if is_head_count(metric) => format!("had {figures} {title}"),
            _ => format!("had a {title} of {figures}"),
        };
        let did_best = superlative(self.metric, sample) + among;
        let finding = match (&self.leaders[..], &self.beaten[..]) {
            ([only], []) if only.variant.settings.is_empty() && self.runs > 1 => {
                return format!("The median run of {names} {did}.");
            }
            ([_], []) => return format!("{names} {did}."),
            ([_, _] | [_, _, _], []) => return format!("The runs cannot tell {names} apart in {title}: {figures}."),
            (all, []) => return format!("The runs cannot tell {} variants apart in {title}.", all.len()),
            ([best], [other]) => {
                // What was listed first is the baseline.
                let [small, large] = by_size(best, other);
                let is_large_first = large.position > small.position || large.figure.value >= FACTOR_MIN * small.figure.value;
                let (one, other) = if is_large_first { (large, small) } else { (small, large) };
                let (name, relation) = (one.variant.name(), self.relation(one, other));
                let claim = if is_sale { format!("{name} sold {relation}") } else { format!("{name} had {relation}") };
                format!("{claim} {}: {} against {}", other.variant.name(), self.amount(one), self.amount(other))
            }
            ([best], [next, ..]) if is_sale => {
                format!("{names} {did_best}: {figures}, {} {}, the next best", self.relation(best, next), next.variant.name())
            }
            ([_], [next, ..]) => {
                format!("{names} {did_best}: {figures}, against {} for {}, the next best", self.amount(next), next.variant.name())
            }
            _ => format!("{names} {did_best} ({figures}), and the runs cannot tell them apart"),
        };
        if self.runs >= self.runs_needed { format!("{finding}.") } else { qualified(&finding, self.runs) }
    }

    fn amount(&self, entry: &Entry) -> String {
        let amount = entry.figure.with_unit();
        if self.metric == Metric::PurchasesPerSecond { amount.replace("/s", " orders/s") } else { amount }
    }

    /// `53% less than`, `12% higher put p99 than`, `37 times the throughput of`.
    fn relation(&self, one: &Entry, other: &Entry) -> String {
        let (ratio, title) = (one.figure.value / other.figure.value, one.variant.title(self.metric));
        let at_least = if one.figure.is_lower_bound() || other.figure.is_lower_bound() { "at least " } else { "" };
        let [times, more, less] = match self.metric {
            Metric::PurchasesPerSecond => ["as much as", "more than", "less than"].map(str::to_owned),
            metric if is_head_count(metric) => [format!("as many {title} as"), format!("more {title} than"), format!("fewer {title} than")],
            _ => [format!("the {title} of"), format!("higher {title} than"), format!("lower {title} than")],
        };
        match ratio {
            _ if !ratio.is_finite() => more,
            ..1.0 => format!("{at_least}{} {less}", precise_percent(1.0 - ratio)),
            ..2.0 => format!("{at_least}{} {more}", precise_percent(ratio - 1.0)),
            _ => format!("{at_least}{} times {times}", rounded(ratio)),
        }
    }
}
