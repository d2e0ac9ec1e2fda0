//! The sale that a matrix made to a crowd of fans, and what its faults cost them over all variants.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;
use ticketcd_history::run_info::Profile;

use crate::deciding::matrix::MatrixRow;
use crate::deciding::matrix::criteria::{FANS_OVER_BOUND, WRITE_OUTAGE};
use crate::deciding::matrix::variants::{Variant, all_runs};
use crate::deciding::result::DEVELOPMENT_BUILD;
use crate::measuring::figure::Figure;
use crate::numbers::{counted, list, percent, seconds};
use crate::rendering::fate_table::bound;
use crate::table::capitalized;

/// More faults than this are counted instead of named.
const NAMED_FAULTS_MAX: usize = 3;

/// `310 to 620 of 5,000 fans waited over 2 s, and the write outage lasted 620 ms to 1.4 s.` None unless every run had the same crowd and
/// the same bound, and some had faults.
pub(super) fn cost_to_fans(ranked: &[&Variant]) -> Option<String> {
    let runs = || ranked.iter().flat_map(|variant| variant.measured());
    if runs().all(|row| row.faults.is_empty()) {
        return None;
    }
    let crowd = runs().map(|row| Some(row.crowd?.fans)).all_equal_value().ok()??;
    let bound_ms = runs().map(|row| row.wait_bound_ms).all_equal_value().ok()??;
    let waited = range(ranked, FANS_OVER_BOUND)?;
    let outage = range(ranked, WRITE_OUTAGE).map(|outage| format!(", and the write outage lasted {outage}")).unwrap_or_default();
    let waited = if waited == "0" { "none" } else { &waited };
    let finding = format!("{waited} of {} waited over {}{outage}.", counted(crowd.into(), "fan"), bound(bound_ms));
    Some(capitalized(&finding))
}

/// The lowest and the highest figure of any run. Medians would hide the worst case.
fn range(variants: &[&Variant], metric: Metric) -> Option<String> {
    let runs = variants.iter().flat_map(|variant| variant.measured());
    let figures = runs.filter_map(|row| {
        Some(Figure::exact(row.figure(metric)?, metric.unit()).at_least_if(row.lower_bounds.contains(&metric.to_string())))
    });
    let (lowest, highest) = figures.minmax_by(|one, other| one.value.total_cmp(&other.value)).into_option()?;
    Some([lowest, highest].map(|figure| figure.with_unit()).iter().dedup().join(" to "))
}

/// The sale that the runs have in common, and whether it stayed correct, for a reader who has not seen the command.
pub(super) fn circumstances(variants: &[Variant]) -> Option<String> {
    let runs = all_runs(variants).collect_vec();
    let (fans, over) = runs.iter().map(|row| row.crowd.map(|crowd| (crowd.fans, crowd.over_nanos))).all_equal_value().ok()??;
    let pace = if over == 0 { "at once".to_owned() } else { format!("within {}", bound(over as f64 / 1e6)) };
    let stock = runs.iter().map(|row| row.stock).all_equal_value().ok().flatten();
    let tickets = stock.map(|stock| format!(" for {}", counted(stock, "ticket"))).unwrap_or_default();
    let crowd = format!("In each run, {} came {pace}{tickets}.", counted(fans.into(), "fan"));
    let has_passed = runs.iter().all(|row| row.is_correct());
    let checks = has_passed.then(|| "The checks found no oversold ticket and no lost order.".to_owned());
    Some([Some(crowd), common_faults(&runs, stock), checks].into_iter().flatten().join(" "))
}

/// ``The fault was `kill leader` with 50% sold, undone after 1.0 s.`` None unless all runs had the same faults.
fn common_faults(runs: &[&MatrixRow], stock: Option<u64>) -> Option<String> {
    let names = runs.iter().map(|row| row.crowd_faults.iter().map(|fault| &fault.name).collect_vec()).all_equal_value().ok()?;
    let describe = |(position, name): (usize, &&String)| {
        let faults = || runs.iter().map(|row| &row.crowd_faults[position]);
        let shares = faults().map(|fault| Some(fault.tickets_sold? as f64 / stock.filter(|stock| *stock > 0)? as f64));
        let sold = span(shares, percent).map(|share| format!(" with {share} sold")).unwrap_or_default();
        let undone = span(faults().map(|fault| fault.seconds), seconds).map(|time| format!(" (undone after {time})")).unwrap_or_default();
        format!("`{name}`{sold}{undone}")
    };
    match names.len() {
        0 => None,
        1 => Some(format!("The fault was {}.", describe((0, &names[0])))),
        ..=NAMED_FAULTS_MAX => Some(format!("The faults were {}.", list(names.iter().enumerate().map(describe), "and"))),
        many => Some(format!("They met {}.", counted(many as u64, "fault"))),
    }
}

/// `1.0 s to 1.2 s`. None if a value is missing.
fn span(values: impl Iterator<Item = Option<f64>>, shown: fn(f64) -> String) -> Option<String> {
    let (lowest, highest) = values.collect::<Option<Vec<_>>>()?.into_iter().minmax().into_option()?;
    Some([lowest, highest].map(shown).iter().dedup().join(" to "))
}

/// What decides a crowd's waits, apart from etcd.
pub(super) fn caveats(variants: &[Variant]) -> Vec<String> {
    let of_crowds = || all_runs(variants).filter(|row| row.crowd.is_some());
    let under_faults = of_crowds().filter(|row| !row.faults.is_empty() && row.shop_processes.is_some());
    let timeout = under_faults.filter_map(|row| Some(row.crowd?.timeout_nanos)).all_equal_value().ok().map(|timeout| {
        let timeout = bound(timeout as f64 / 1e6);
        format!("A fan whose request gets no response waits for the timeout of {timeout} (`load.timeout`), however short the outage is.")
    });
    let is_slow_build = of_crowds().any(|row| row.tool_profile == Some(Profile::Dev));
    timeout.into_iter().chain(is_slow_build.then(|| format!("{}.", capitalized(DEVELOPMENT_BUILD)))).collect()
}
