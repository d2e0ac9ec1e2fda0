//! What the faults of a matrix cost a crowd of fans, over all of its variants.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;

use crate::deciding::matrix::criteria::{FANS_OVER_BOUND, WRITE_OUTAGE};
use crate::deciding::matrix::variants::Variant;
use crate::numbers::counted;
use crate::rendering::fate_table::bound;

/// `310 to 620 of 5,000 fans waited over 2 s, and the write outage lasted 620 ms to 1.4 s.` None unless every run had the same crowd and
/// the same bound, and some had faults.
pub(super) fn cost_to_fans(ranked: &[&Variant]) -> Option<String> {
    let runs = || ranked.iter().flat_map(|variant| variant.measured());
    if runs().all(|row| row.faults.is_empty()) {
        return None;
    }
    let crowd = runs().map(|row| row.fans).all_equal_value().ok()??;
    let bound_ms = runs().map(|row| row.wait_bound_ms).all_equal_value().ok()??;
    let waited = range(ranked, FANS_OVER_BOUND)?;
    let outage = range(ranked, WRITE_OUTAGE).map(|outage| format!(", and the write outage lasted {outage}")).unwrap_or_default();
    let waited = if waited == "0" { "none" } else { &waited };
    let finding = format!("{waited} of {} waited over {}{outage}.", counted(crowd.into(), "fan"), bound(bound_ms));
    Some(crate::table::capitalized(&finding))
}

/// The lowest and the highest of the variants' medians.
fn range(variants: &[&Variant], metric: Metric) -> Option<String> {
    let medians = variants.iter().filter_map(|variant| variant.median(metric));
    let (lowest, highest) = medians.minmax_by(|one, other| one.value.total_cmp(&other.value)).into_option()?;
    Some([lowest, highest].map(|figure| figure.with_unit()).iter().dedup().join(" to "))
}
