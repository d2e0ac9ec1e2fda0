//! The sentence that says what one setting does, in a matrix that varies several.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;

use super::ranking_text::superlative;
use crate::deciding::matrix::effects::{Effect, Factor};
use crate::deciding::matrix::ranking::{Entry, Ranking, by_size};
use crate::deciding::matrix::variants::Variant;
use crate::numbers::{list, rounded};

/// More combinations than this are counted instead of named.
const NAMED_COMBINATIONS_MAX: usize = 2;

/// The same for values that the runs cannot tell apart.
const NAMED_VALUES_MAX: usize = 3;

/// The combinations of the other settings in which the same values led.
struct Outcome<'e, 'a> {
    /// The names of those values. Empty if no value was beaten.
    leaders: Vec<String>,
    rankings: Vec<&'e Ranking<'a>>,
}

impl<'a> Effect<'a> {
    /// `sample` is any variant of the matrix. `among` limits the superlatives if other variants were left out.
    pub(super) fn sentence(&self, metric: Metric, sample: &Variant, among: &str) -> String {
        let key = key_of(&self.factor, sample);
        let outcomes = self.outcomes();
        let clause = |outcome: &Outcome| {
            let place = self.place(outcome, &outcomes, sample);
            match outcome.leaders.is_empty() {
                true => format!("the runs cannot tell {} apart in {} {place}", self.tied(outcome, &key), sample.title(metric)),
                false => format!(
                    "{} {}{among} {place}{}",
                    list(outcome.leaders.iter(), "and"),
                    superlative(metric, sample),
                    self.margin(outcome)
                ),
            }
        };
        let clauses = outcomes.iter().map(clause).join("; ");
        let winners = outcomes.iter().filter(|outcome| !outcome.leaders.is_empty()).collect_vec();
        let leads_everywhere = |name: &String| winners.iter().all(|outcome| outcome.leaders.contains(name));
        match winners.first() {
            _ if outcomes.is_empty() => format!("Too few variants can be ranked to show what {key} does."),
            Some(first) if !first.leaders.iter().any(leads_everywhere) => format!("The best value of {key} changes: {clauses}."),
            Some(_) => format!("{clauses}."),
            None => format!("{}.", crate::table::capitalized(&clauses)),
        }
    }

    /// The values that an outcome without a winner is about, by name if they are few.
    fn tied(&self, outcome: &Outcome, key: &str) -> String {
        let entries = outcome.rankings.iter().flat_map(|ranking| &ranking.leaders).sorted_by_key(|entry| entry.position);
        let names = entries.map(|entry| value_of(&self.factor, entry)).unique().collect_vec();
        let is_everywhere = outcome.rankings.iter().all(|ranking| ranking.leaders.len() == names.len());
        if is_everywhere && names.len() <= NAMED_VALUES_MAX { list(names.iter(), "and") } else { format!("the values of {key}") }
    }

    /// The outcomes with a winner come first.
    fn outcomes(&self) -> Vec<Outcome<'_, 'a>> {
        let mut outcomes: Vec<Outcome> = Vec::new();
        for ranking in &self.rankings {
            let leaders = ranking.leaders.iter().filter(|_| !ranking.beaten.is_empty()).sorted_by_key(|entry| entry.position);
            let leaders = leaders.map(|entry| value_of(&self.factor, entry)).collect_vec();
            match outcomes.iter_mut().find(|outcome| outcome.leaders == leaders) {
                Some(outcome) => outcome.rankings.push(ranking),
                None => outcomes.push(Outcome { leaders, rankings: vec![ranking] }),
            }
        }
        outcomes.sort_by_key(|outcome| outcome.leaders.is_empty());
        outcomes
    }

    /// Where an outcome holds: `with 16 clients and 100 clients`, `in 5 of 8 combinations`.
    fn place(&self, outcome: &Outcome, all: &[Outcome], sample: &Variant) -> String {
        let keys = list(self.others.iter().map(|other| key_of(other, sample)), "and");
        if all.len() == 1 && self.is_complete {
            return format!("with {} value of {keys}", if outcome.leaders.is_empty() { "any" } else { "every" });
        }
        let values = |factor: &Factor, outcome: &Outcome| {
            outcome.rankings.iter().map(|ranking| value_of(factor, &ranking.leaders[0])).unique().collect_vec()
        };
        // One other setting may decide the outcome by itself.
        let decides = |factor: &&Factor| all.iter().flat_map(|outcome| values(factor, outcome)).all_unique();
        if let Some(factor) = self.others.iter().find(decides).filter(|_| self.is_complete || self.others.len() == 1) {
            return format!("with {}", list(values(factor, outcome).iter(), "and"));
        }
        if outcome.rankings.len() > NAMED_COMBINATIONS_MAX {
            return format!("in {} of {} combinations of {keys}", outcome.rankings.len(), self.rankings.len());
        }
        let combination = |ranking: &&Ranking| {
            let variant = ranking.leaders[0].variant;
            variant.name_of(&self.others.iter().flat_map(|other| other.of(variant)).collect_vec())
        };
        format!("with {}", list(outcome.rankings.iter().map(combination), "and"))
    }

    /// How far a single leader was ahead of the next value: `, by a factor of 4.0 to 26 over `sharded``.
    fn margin(&self, outcome: &Outcome) -> String {
        let pairs = outcome
            .rankings
            .iter()
            .filter_map(|ranking| ranking.leaders.iter().exactly_one().ok().zip(ranking.beaten.first()))
            .collect_vec();
        let sizes = pairs.iter().map(|(leader, next)| by_size(leader, next));
        let ratios = sizes.clone().map(|[small, large]| large.figure.value / small.figure.value);
        let Some((least, most)) = ratios.minmax().into_option().filter(|(least, _)| least.is_finite()) else { return String::new() };
        let shown = |ratio: f64| if ratio < 1.15 { format!("{ratio:.2}") } else { rounded(ratio) };
        let factor = match sizes.clone().any(|[_, large]| large.figure.is_lower_bound()) || !most.is_finite() {
            true => format!("at least {}", shown(least)),
            false => [least, most].map(shown).iter().dedup().join(" to "),
        };
        let next = pairs.iter().map(|(_, next)| value_of(&self.factor, next)).all_equal_value();
        format!(", by a factor of {factor} over {}", next.as_deref().unwrap_or("the next best"))
    }
}

fn key_of(factor: &Factor, variant: &Variant) -> String {
    format!("`{}`", factor.of(variant).first().map_or("", |setting| variant.short_key(setting)))
}

fn value_of(factor: &Factor, entry: &Entry) -> String {
    entry.variant.name_of(&factor.of(entry.variant))
}
