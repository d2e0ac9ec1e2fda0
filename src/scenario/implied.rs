//! Settings that a flag only implies, such as the backend for `--image`. They either give way to what the user has chosen, or a note says
//! that they have replaced it.

use ticketcd_base::terminal::announce_once;
use toml::{Table, Value};

use super::fans::KEYS_OF_BUYERS;
use super::{Override, Scenario, Source};

/// The keys that flags may change in passing, because the flags would otherwise not do what they say.
const SIDE_EFFECTS: [&str; 8] = [
    "cluster.backend",
    "dataset.scarce_events",
    "dataset.tickets",
    "expect",
    "load.duration",
    "load.ends_with_faults",
    "load.fans",
    "time_scale",
];

/// How an override relates to the flag that it comes from.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Intent {
    /// The flag is about this key.
    Stated,
    /// The flag needs some value for this key, and the user's own is preferred.
    UnlessChosen,
    /// The flag replaces the scenario's value, unless it is one of these, with which the flag works too.
    InPassing { tolerated: &'static [&'static str] },
}

/// Whether a key is set in the user's own file, or by a flag that is about it or needs it.
pub(super) fn is_chosen_by_user(source: &Source, overrides: &[Override], key: &str) -> bool {
    let is_needed = |flag: &Override| matches!(flag.intent(), Intent::InPassing { .. }) && flag.path() == key;
    overrides.iter().any(|flag| flag.states(key) || is_needed(flag)) || (source.is_users_own() && source.written(key).is_some())
}

/// The overrides without the implied ones that give way.
pub(super) fn applying(source: &Source, overrides: &[Override]) -> Vec<Override> {
    let applies = |flag: &&Override| match flag.intent() {
        Intent::Stated => true,
        Intent::UnlessChosen => !is_chosen_by_user(source, overrides, flag.path()),
        Intent::InPassing { tolerated } => {
            !source.written(flag.path()).is_some_and(|own| own.as_str().is_some_and(|own| tolerated.contains(&own)))
        }
    };
    overrides.iter().filter(applies).cloned().collect()
}

/// Tells the user about each setting of their file that the flags have changed without naming it.
pub(super) fn announce_side_effects(source: &Source, original: &Scenario, changed: &Scenario, overrides: &[Override]) {
    if overrides.is_empty() || !source.is_users_own() {
        return;
    }
    let before = original.to_table();
    let after = changed.to_table();
    let of_buyers = KEYS_OF_BUYERS.into_iter().filter(|_| changed.load.fans.is_some());
    for key in SIDE_EFFECTS.into_iter().chain(of_buyers) {
        // A crowd's defaults are filled in, which is no change to what the file says.
        let is_filled_in = key == "load.fans" && changed.load.fans.is_some();
        let is_changed = value_at(&before, key) != value_at(&after, key) && !is_filled_in && !overrides.iter().any(|flag| flag.states(key));
        if is_changed && let Some(written) = source.written(key) {
            announce_once(&format!("note: with these flags, the scenario's {key} = {written} does not apply"));
        }
    }
}

pub(super) fn value_at<'table>(table: &'table Table, path: &str) -> Option<&'table Value> {
    let mut steps = path.split('.');
    let first = table.get(steps.next()?)?;
    steps.try_fold(first, |here, step| here.get(step))
}
