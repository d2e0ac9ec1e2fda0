//! The answer to a matrix over the distance between members. Nobody doubts that no distance is best, so it says what each one costs.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::units::Span;

use super::columns::title;
use super::ranking_text::qualified;
use crate::deciding::estimate::Role;
use crate::deciding::matrix::VariedSetting;
use crate::deciding::matrix::effects::Factor;
use crate::deciding::matrix::ranking::Ranking;
use crate::deciding::matrix::variants::Variant;
use crate::measuring::figure::Figure;
use crate::numbers::{list, milliseconds, precise_percent};

/// With more combinations of the other settings than this, the sentences would be harder to read than the table.
const COMBINATIONS_MAX: usize = 4;

/// The round trip that a setting puts between the members, in milliseconds, if that is what it sets.
pub(super) fn round_trip_ms(VariedSetting { key, value }: &VariedSetting) -> Option<f64> {
    match value.as_str() {
        _ if key != "cluster.peer_round_trip" => None,
        "off" | "none" | "default" => Some(0.0),
        time => Some(time.parse::<Span>().ok()?.0.as_secs_f64() * 1e3),
    }
}

/// The factor that varies the distance, and a sentence for each combination of the other settings. None if there is no such factor, or
/// no two of its values can be ranked.
pub(super) fn costs(variants: &[Variant], ranked: &[&Variant], metric: Metric) -> Option<(Factor, Vec<String>)> {
    let mut others = Factor::all(variants);
    let distance = |factor: &Factor, variant: &Variant| factor.of(variant).first().and_then(|setting| round_trip_ms(setting));
    let factor = others.remove(others.iter().position(|factor| variants.iter().all(|variant| distance(factor, variant).is_some()))?);
    let combination = |variant: &Variant| variant.name_of(&others.iter().flat_map(|other| other.of(variant)).collect_vec());
    let belongs = |variant: &Variant, name: &str| others.is_empty() || combination(variant) == name;
    let sentence = |name: String| {
        let rivals =
            ranked.iter().filter(|variant| belongs(variant, &name)).filter_map(|variant| Some((*variant, distance(&factor, variant)?)));
        let rivals = rivals.sorted_by(|one, other| one.1.total_cmp(&other.1)).collect_vec();
        let (&(base, base_ms), farther) = rivals.split_first().filter(|(_, farther)| !farther.is_empty())?;
        let (mut clauses, mut few_runs) = (Vec::new(), None);
        for &(variant, far_ms) in farther {
            let ranking = Ranking::of(&[base, variant], metric, Role::Main)?;
            let doubt = if ranking.beaten.is_empty() { ", not confirmed" } else { "" };
            let [near, far] = [base.median(metric)?, variant.median(metric)?];
            clauses.push(format!("{} at {} ({}{doubt})", change(&near, &far), milliseconds(far_ms), far.with_unit()));
            few_runs = few_runs.or((ranking.runs < ranking.runs_needed).then_some(ranking.runs));
        }
        let what = if metric == Metric::PurchasesPerSecond { "the rate of sales".to_owned() } else { format!("the {}", title(metric)) };
        let with = if others.is_empty() { String::new() } else { format!(" for {name}") };
        let near = if base_ms > 0.0 { format!("a round trip of {}", milliseconds(base_ms)) } else { "no delay".to_owned() };
        let figure = base.median(metric)?.with_unit();
        Some((format!("{what}{with} was {figure} with {near} between members. It was {}", list(clauses.iter(), "and")), few_runs))
    };
    let names = ranked.iter().map(|variant| if others.is_empty() { String::new() } else { combination(variant) }).unique().collect_vec();
    let findings = names.into_iter().filter_map(sentence).collect_vec();
    let is_readable = (1..=COMBINATIONS_MAX).contains(&findings.len());
    // It is enough to say once that there were few runs.
    let worded = findings.iter().enumerate().map(|(index, (finding, few))| match few.filter(|_| index == 0) {
        Some(runs) => qualified(finding, runs),
        None => format!("{}.", crate::table::capitalized(finding)),
    });
    let sentences = worded.collect();
    is_readable.then_some((factor, sentences))
}

/// `35% lower` for a rate, and `21 ms higher` for a time, because each round trip adds to it.
fn change(near: &Figure, far: &Figure) -> String {
    let difference = far.value - near.value;
    let direction = if difference < 0.0 { "lower" } else { "higher" };
    let at_least = if far.is_lower_bound() { "at least " } else { "" };
    match near.unit {
        _ if near.is_lower_bound() => "different by an unknown amount".to_owned(),
        Unit::Milliseconds => format!("{at_least}{} {direction}", milliseconds(difference.abs())),
        _ if near.value > 0.0 => format!("{at_least}{} {direction}", precise_percent(difference.abs() / near.value)),
        _ => direction.to_owned(),
    }
}
