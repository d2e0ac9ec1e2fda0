//! The figures of the page in Prometheus' text format, for people who watch elsewhere.

use super::picture::Picture;
use super::state::MemberState;

pub(super) fn text(picture: &Picture, is_violated: bool) -> String {
    let mut text = String::new();
    let mut add = |name: &str, kind: &str, help: &str, values: &[(String, f64)]| {
        text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        text.extend(values.iter().map(|(labels, value)| format!("{name}{labels} {value}\n")));
    };
    let plain = |value: f64| [(String::new(), value)];
    let orders = [("sold", picture.orders.sold), ("not_sold", picture.orders.not_sold), ("unknown", picture.orders.unknown)];
    let orders = orders.map(|(outcome, count)| (format!("{{outcome=\"{outcome}\"}}"), count as f64));
    let latest = picture.load.last().copied().unwrap_or_default();
    let quantiles = [("0.5", latest.median), ("0.99", latest.tail)].map(|(of, time)| (format!("{{quantile=\"{of}\"}}"), time / 1e3));
    let members = |is: fn(MemberState) -> bool| -> Vec<(String, f64)> {
        (1..).zip(&picture.members).map(|(number, state)| (format!("{{member=\"m{number}\"}}"), f64::from(u8::from(is(*state))))).collect()
    };
    let responding = members(|state| matches!(state, MemberState::Leads | MemberState::Follows));
    let in_force = picture.faults.iter().filter(|fault| fault.in_force).count();
    add("ticketcd_orders_total", "counter", "Orders of the current phase by outcome", &orders);
    add("ticketcd_answered_per_second", "gauge", "Operations that succeeded in the last second", &plain(latest.responded as f64));
    add("ticketcd_failed_per_second", "gauge", "Operations without a response in the last second", &plain(latest.failed as f64));
    add("ticketcd_response_seconds", "summary", "Response times in the last second", &quantiles);
    add("ticketcd_member_up", "gauge", "Whether a member responds", &responding);
    add("ticketcd_member_leads", "gauge", "Whether a member leads", &members(|state| state == MemberState::Leads));
    add("ticketcd_faults_in_force", "gauge", "Faults that are injected and not healed", &plain(in_force as f64));
    add("ticketcd_violation", "gauge", "Whether a check has found a violation so far", &plain(f64::from(u8::from(is_violated))));
    text
}
