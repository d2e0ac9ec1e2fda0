//! The headlines and tables that explain the anomalies of synthetic sales.

use itertools::Itertools as _;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::checks::{check_run, is_of_shop};
use ticketcd_synth::{Mutation, Size, run_info, write_run};

use crate::support::agreement::assert_leads_with_harm;
use crate::support::explanations::assert_tables_are_recorded;

#[test]
fn the_tables_of_random_broken_sales_show_only_what_happened() {
    let mut checked = Vec::new();
    for (mutation, seed) in Mutation::all().filter(|mutation| is_of_shop(mutation.check())).cartesian_product(1..=5) {
        let (run, size) = (tempfile::tempdir().unwrap(), Size { operations: 300, tickets: seed, buyers: 4 * seed, seed: seed.into() });
        write_run(run.path(), &run_info(&size, Some(mutation)), &size, Some(mutation)).unwrap();
        checked.extend(assert_tables_are_recorded(run.path(), &check_run(run.path()).unwrap().findings));
    }
    for action in ["reads", "buys", "looks at seat", "buys seat", "writes the same order", "is told"] {
        assert!(checked.iter().any(|row| row.starts_with(action)), "no row begins with {action:?}");
    }
}

#[test]
fn every_broken_sale_leads_with_its_harm_and_explains_a_fault_of_etcd_without_keys() {
    for mutation in Mutation::all() {
        let (run, size) = (tempfile::tempdir().unwrap(), Size { operations: 300, tickets: 2, buyers: 5, seed: 1 });
        write_run(run.path(), &run_info(&size, Some(mutation)), &size, Some(mutation)).unwrap();
        let result = ticketcd_report::build(run.path(), ticketcd::scenario::terms).unwrap().result;
        assert_leads_with_harm(&result);
        let explanation = ticketcd_report::summary::causes(&result, Screen::none());
        let has_keys = ["purchase:user", "ticket:e", "seat:e", "event:e", "{\""].iter().any(|part| explanation.contains(part));
        assert!(is_of_shop(mutation.check()) || !has_keys, "{explanation}");
    }
}
