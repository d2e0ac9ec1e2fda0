//! What the rest of a scenario must be like if it describes a web shop.

use itertools::Itertools as _;
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_load::table::Workload;

use super::Scenario;
use super::types::{Load, Mix, ScheduledFault};

pub(super) fn check(scenario: &Scenario) -> Checked {
    let Scenario { shop: Some(shop), load, dataset, program, .. } = scenario else { return Ok(()) };
    shop.check()?;
    let unused = [
        ("load.workload", load.workload != Workload::Shop),
        ("load.strategy", load.strategy != Load::default().strategy),
        ("load.only_members", !load.only_members.is_empty()),
        ("load.members", load.members != Load::default().members),
        ("load.mix", load.mix != Mix { purchase: load.mix.purchase, ..Mix::default() }),
        ("load.background", load.background.clients > 0),
        ("program.begins_with_key", !program.begins_with_key.is_empty()),
        ("program.must_exit", program.must_exit),
    ];
    if let Some((key, _)) = unused.into_iter().find(|(_, is_set)| *is_set) {
        return Err(Problem::new(key, "this does not apply to a web shop, whose buyers only place orders").help("remove this setting"));
    }
    let (info, is_listed) = (shop.info(scenario.program_sells()), dataset.catalogue.is_some());
    let stock = dataset.stock_range();
    let knows_stock = info.uses_keys || is_listed || shop.create_event.is_some() || stock.min == stock.max;
    let has_one_price = dataset.price.and_then(|prices| prices.in_cents().ok()).is_some_and(|cents| cents.start() == cents.end());
    let knows_prices = info.uses_keys || is_listed || shop.sends_prices() || has_one_price;
    let (has_names, scarce) = (!shop.ticket_types.is_empty(), dataset.scarce());
    let types = dataset.ticket_types.max(if scarce.events > 0 { scarce.ticket_types } else { 0 });
    let (key, problem, help) = if scenario.faults.iter().any(|fault| fault.inject.restores()) {
        ("fault", "a restore would take back orders that the shop has confirmed", "remove that fault")
    } else if info.accepts_orders && scenario.faults.iter().any(ScheduledFault::waits_for_sale) {
        ("shop.buy.accepted", "accepted orders don't show how far the sale has come", "give each fault a time")
    } else if info.uses_keys && shop.create_event.is_some() {
        ("shop.create_event", "with program.sells, ticketcd writes the events itself", "remove one of the two")
    } else if has_names && (is_listed || info.uses_keys) {
        ("shop.ticket_types", "only generated ticket types in the shop's own keys can be renamed", "remove this setting")
    } else if has_names && (shop.ticket_types.len() < types.into() || !shop.ticket_types.iter().all_unique()) {
        ("shop.ticket_types", "each ticket type needs a name of its own", "give as many as dataset.ticket_types, and two for scarce events")
    } else if !knows_stock {
        let help = "describe shop.create_event, or state what the shop has with dataset.catalogue or an exact dataset.stock";
        ("shop", "ticketcd cannot know how many tickets the shop has", help)
    } else if !knows_prices && (info.reports_amounts || info.lists_amounts) {
        let help = "send {price} in shop.create_event, or state it with dataset.catalogue or an exact dataset.price";
        ("shop", "ticketcd cannot check `amount` without knowing the prices", help)
    } else {
        return Ok(());
    };
    Err(Problem::new(key, problem).help(help))
}
