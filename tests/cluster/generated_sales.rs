//! Sales that nobody has tuned. A seed decides a command line or a small scenario file, as a user might write it, and the sale runs on
//! stock etcd. A safe strategy gets no violation other than a known bug, a plan that the dry run accepts is carried out, all outputs tell
//! the same story, and the figures that are printed agree with a recount from the history.
//!
//! A seed reproduces the sale, but not its timing. To run other seeds, and keep their directories:
//!
//! ```sh
//! TICKETCD_TEST_SEEDS=1..151 TICKETCD_TEST_KEEP=/tmp/sales cargo test --test cluster generated_sales::many -- --ignored --nocapture
//! ```

mod pairs;
mod printed;
mod recount;
mod trial;
mod wish;

use self::trial::{Outcome, try_wish};
use self::wish::Wish;
use crate::guest::chosen_seeds;

// The seeds that CI runs. If you change how wishes are generated, choose new ones that are as quick and cover as much.
const ONE_LINE: u64 = 48;
const FILE: u64 = 8;
const INTERRUPTED: u64 = 51;

fn expect_true_story(seed: u64) {
    let outcome = try_wish(&Wish::generate(seed)).unwrap_or_else(|failure| panic!("{failure}"));
    assert_ne!(outcome, Outcome::Refused, "the dry run refused seed {seed}, so it tested little");
}

#[test]
fn a_sale_in_one_line_is_told_as_it_happened() {
    expect_true_story(ONE_LINE);
}

#[test]
fn a_sale_that_runs_on_after_its_sell_out_is_told_as_it_happened() {
    expect_true_story(FILE);
}

#[test]
fn an_interrupted_sale_is_told_as_it_happened() {
    expect_true_story(INTERRUPTED);
}

#[test]
fn the_fixed_seeds_cover_the_main_cases() {
    let [one_line, file, interrupted] = [ONE_LINE, FILE, INTERRUPTED].map(Wish::generate);
    assert!(one_line.file.is_none() && one_line.arguments.iter().filter(|argument| *argument == "--fault").count() > 1, "{one_line}");
    assert!(file.file.as_ref().is_some_and(|file| !file.contains("ends_sold_out")) && file.p99_bound.is_some(), "{file}");
    assert!(interrupted.interrupt_after.is_some(), "{interrupted}");
}

#[test]
#[ignore = "extended"]
fn many_seeds_are_told_as_they_happened() {
    let seeds = chosen_seeds();
    let refused = expect_all(seeds.clone().map(Wish::generate));
    // A few seeds may all be refused by chance.
    let count = seeds.count();
    assert!(count < 10 || refused <= count / 2, "the dry run refused {refused} of {count} sales, so they tested little");
}

/// Tries every wish, even after one has failed. Returns how many of them the dry run refused.
fn expect_all(wishes: impl Iterator<Item = Wish>) -> usize {
    let mut failed = Vec::new();
    let mut refused = 0;
    let mut count = 0;
    for wish in wishes {
        count += 1;
        match try_wish(&wish) {
            Ok(Outcome::Refused) => refused += 1,
            Ok(Outcome::CarriedOut) => {}
            Err(failure) => {
                eprintln!("{failure}");
                failed.push(wish.name);
            }
        }
    }
    assert!(count > 0, "nothing was selected");
    assert!(failed.is_empty(), "these sales failed: {failed:?}");
    refused
}
