//! Whether the clients talked to the leader. A request through a follower takes one more round trip, which can outweigh the setting that
//! is being compared.

use itertools::Itertools as _;
use ticketcd_history::names::StrategyName;

use crate::deciding::matrix::variants::{Variant, all_runs};
use crate::deciding::matrix::{LEADER_SHARE_DIFFERENCE_MAX, MatrixRow, places_leader};
use crate::numbers::{counted, list};

/// Within this of all or none, a run is said to have talked to the leader, or to followers.
const STRAY_SHARE: f64 = 0.1;

/// A warning if runs that should have been alike differ in their relation to the leader.
pub(super) fn unequal_leaders(variants: &[Variant]) -> Option<String> {
    let runs = || variants.iter().flat_map(|variant| variant.measured().filter_map(move |row| Some((variant, row, row.leader_share?))));
    let placing = |variant: &Variant| variant.settings.iter().filter(|setting| places_leader(&setting.key)).join(" ");
    let groups = runs().into_group_map_by(|(variant, row, _)| (row.strategy.clone(), placing(variant)));
    groups.into_iter().sorted_by(|one, other| one.0.cmp(&other.0)).find_map(|(_, alike)| {
        let (lowest, highest) = alike.iter().map(|(.., share)| *share).minmax().into_option()?;
        let nearer = alike.iter().filter(|(.., share)| *share > f64::midpoint(lowest, highest));
        let (count, names) = (nearer.clone().count(), list(nearer.map(|(variant, ..)| variant.name()).unique(), "and"));
        let of = if variants.len() > 1 { format!(" (of {names})") } else { String::new() };
        (highest - lowest > LEADER_SHARE_DIFFERENCE_MAX).then(|| {
            format!(
                "The clients talked to the leader far more in {count} of {}{of} than in the others. That saves a round trip, and may \
                 explain the differences. To make the runs alike, add --target-leader.",
                counted(alike.len() as u64, "run")
            )
        })
    })
}

/// A sentence for each strategy whose runs all talked only to the leader, or only to followers.
pub(super) fn one_sided(variants: &[Variant]) -> Vec<String> {
    let strategies = all_runs(variants).map(|row| &row.strategy).unique().collect_vec();
    let sentence = |strategy: &&StrategyName| {
        let shares = || all_runs(variants).filter(|row| row.strategy == **strategy).filter_map(|row: &MatrixRow| row.leader_share);
        let who = if strategies.len() > 1 { format!("`{strategy}`") } else { "The clients".to_owned() };
        match shares().minmax().into_option()? {
            (lowest, _) if lowest >= 1.0 - STRAY_SHARE => Some(format!("{who} talked to the leader, which saves a round trip.")),
            (_, highest) if highest <= STRAY_SHARE => Some(format!("{who} talked to a follower, which adds a round trip.")),
            _ => None,
        }
    };
    strategies.iter().filter(|_| variants.len() > 1).filter_map(sentence).collect()
}
