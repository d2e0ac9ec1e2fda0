//! The tables that explain the anomalies of synthetic sales.

use itertools::Itertools as _;
use ticketcd_judge::checks::{check_run, is_of_shop};
use ticketcd_synth::{Mutation, Size, run_info, write_run};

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
