//! The sale that a matrix made to a crowd of fans, and what its faults cost them over all variants.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;
use ticketcd_history::run_info::Profile;

use crate::deciding::matrix::MatrixRow;
use crate::deciding::matrix::criteria::{FANS_OVER_BOUND, WRITE_OUTAGE};
use crate::deciding::matrix::variants::{Variant, all_runs, with_marks};
use crate::deciding::result::DEVELOPMENT_BUILD;
use crate::measuring::figure::Figure;
use crate::numbers::{counted, percent, seconds};
use crate::rendering::fate_table::bound;
use crate::table::capitalized;

/// More faults than this are counted instead of named.
const NAMED_FAULTS_MAX: usize = 3;

/// `310 to 620 of 5,000 fans waited over 2 s, and the write outage lasted 620 ms to 1.4 s.` None unless every run had the same crowd and
/// the same bound, and some had faults.
pub(super) fn cost_to_fans(variants: &[Variant]) -> Option<String> {
    let runs = || variants.iter().flat_map(Variant::measured);
    if runs().all(|row| row.faults.is_empty()) {
        return None;
    }
    let crowd = runs().map(|row| Some(row.crowd?.fans)).all_equal_value().ok()??;
    let bound_ms = runs().map(|row| row.wait_bound_ms).all_equal_value().ok()??;
    let waited = range(variants, FANS_OVER_BOUND)?;
    let outage = range(variants, WRITE_OUTAGE).map(|outage| format!(", and the write outage lasted {outage}")).unwrap_or_default();
    let waited = if waited == "0" { "none" } else { &waited };
    let finding = format!("{waited} of {} waited over {}{outage}.", counted(crowd.into(), "fan"), bound(bound_ms));
    Some(capitalized(&finding))
}

/// The lowest and the highest figure of any run. Medians would hide the worst case.
fn range(variants: &[Variant], metric: Metric) -> Option<String> {
    let runs = || variants.iter().flat_map(Variant::measured);
    let (lowest, highest) = runs().filter_map(|row| row.figure(metric)).minmax().into_option()?;
    let [least, most] = [lowest, highest].map(|value| Figure::exact(value, metric.unit()));
    let is_same = least.with_unit() == most.with_unit();
    let most = with_marks(most, metric, runs());
    Some(if is_same || most.is_upper_bound() { most.with_unit() } else { format!("{} to {}", least.with_unit(), most.with_unit()) })
}

/// The sale that the runs have in common, and whether it stayed correct, for a reader who has not seen the command.
pub(super) fn circumstances(variants: &[Variant]) -> Option<String> {
    let runs = all_runs(variants).collect_vec();
    let (fans, over) = runs.iter().map(|row| row.crowd.map(|crowd| (crowd.fans, crowd.over_nanos))).all_equal_value().ok()??;
    let pace = if over == 0 { "at once".to_owned() } else { format!("within {}", bound(over as f64 / 1e6)) };
    let stock = runs.iter().map(|row| row.stock).all_equal_value().ok().flatten();
    let tickets = stock.map_or_else(|| "tickets".to_owned(), |stock| counted(stock, "ticket"));
    let crowd = format!("Each run offered {tickets} to {}, who were to come {pace}.", counted(fans.into(), "fan"));
    // What can be checked of a web shop depends on what its API shows.
    let harms = if runs.iter().all(|row| row.shop_processes.is_some()) { "no oversold ticket and no lost order" } else { "no violation" };
    let checks = runs.iter().all(|row| row.is_correct()).then(|| format!("The checks found {harms}."));
    Some([Some(crowd), common_faults(&runs, stock), checks].into_iter().flatten().join(" "))
}

/// ``The fault was `kill leader` for 1.0 s, with 50% sold.`` None unless all runs had the same faults.
fn common_faults(runs: &[&MatrixRow], stock: Option<u64>) -> Option<String> {
    let names = runs.iter().map(|row| row.crowd_faults.iter().map(|fault| &fault.name).collect_vec()).all_equal_value().ok()?;
    let describe = |(position, name): (usize, &&String)| {
        let faults = || runs.iter().map(|row| &row.crowd_faults[position]);
        let shares = faults().map(|fault| Some(fault.tickets_sold? as f64 / stock.filter(|stock| *stock > 0)? as f64));
        let sold = span(shares, percent).map(|share| format!(", with {share} sold")).unwrap_or_default();
        let length = span(faults().map(|fault| fault.seconds), seconds).map(|time| format!(" for {time}")).unwrap_or_default();
        format!("`{name}`{length}{sold}")
    };
    match names.len() {
        0 => None,
        1 => Some(format!("The fault was {}.", describe((0, &names[0])))),
        2..=NAMED_FAULTS_MAX => Some(format!("The faults were {}.", names.iter().enumerate().map(describe).join("; "))),
        many => Some(format!("They met {}.", counted(many as u64, "fault"))),
    }
}

/// `1.0 s to 1.2 s`. None if a value is missing.
fn span(values: impl Iterator<Item = Option<f64>>, shown: fn(f64) -> String) -> Option<String> {
    let (lowest, highest) = values.collect::<Option<Vec<_>>>()?.into_iter().minmax().into_option()?;
    Some([lowest, highest].map(shown).iter().dedup().join(" to "))
}

/// Why fans of a built-in shop can wait longer than etcd is down.
pub(super) fn request_timeout(variants: &[Variant]) -> Option<String> {
    let under_faults = all_runs(variants).filter(|row| !row.faults.is_empty() && row.shop_processes.is_some());
    let mut timeouts =
        under_faults.filter_map(|row| row.crowd).map(|crowd| Some(crowd.timeout_nanos).filter(|timeout| *timeout < crowd.patience_nanos));
    let timeout = bound(timeouts.all_equal_value().ok()?? as f64 / 1e6);
    Some(format!("A fan whose request is lost can wait for the whole timeout of {timeout} (`load.timeout`), however short the outage is."))
}

/// A crowd's waits include the time that ticketcd itself takes.
pub(super) fn slow_build(variants: &[Variant]) -> Option<String> {
    let is_slow = all_runs(variants).any(|row| row.crowd.is_some() && row.tool_profile == Some(Profile::Dev));
    is_slow.then(|| format!("{}.", capitalized(DEVELOPMENT_BUILD)))
}
