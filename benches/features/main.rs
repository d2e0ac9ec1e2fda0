//! Times ticketcd's features from the command line: beside etcd's `benchmark`, beside `etcdctl`, and at two sizes.
//!
//! `cargo bench --bench features -- [NAME…]` prints the tables `loads`, `commands` and `growth`, or only the tables and rows that are
//! named. The table `large` takes over an hour, so it must be named. It needs Linux, and Go, which builds the peers in the version that
//! `benchmark/go.mod` names.
//!
//! | variable | effect |
//! |---|---|
//! | `ROUNDS` | how often ticketcd and a peer take turns; 3 by default |
//! | `TICKETCD` | the path of another build to measure |
//! | `DOCUMENT` | a file in which each whole table replaces the one between its markers |

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

mod bench;
mod commands;
mod growth;
mod loads;
mod process;
#[path = "../driver/tables.rs"]
#[expect(dead_code, reason = "this benchmark takes names as its arguments")]
mod tables;

use std::env;

use bench::Bench;

/// The heading of a table, and the name of each row with the function that measures its other cells.
struct Table {
    heading: &'static str,
    rows: Vec<(&'static str, Cells)>,
}

type Cells = Box<dyn Fn(&Bench) -> Vec<String>>;

fn main() {
    // Cargo adds a flag of its own.
    let chosen: Vec<String> = env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let is_chosen = |name: &str| chosen.iter().any(|chosen| chosen == name);
    let all = [("loads", loads::table()), ("commands", commands::table()), ("growth", growth::usual()), ("large", growth::large())];
    let names: Vec<&str> = all.iter().flat_map(|(name, table)| table.rows.iter().map(|(row, _)| *row).chain([*name])).collect();
    assert!(chosen.iter().all(|name| names.contains(&name.as_str())), "the names are: {}", names.join("; "));

    let bench = Bench::new();
    for (name, Table { heading, rows }) in all {
        let is_whole = is_chosen(name) || (chosen.is_empty() && name != "large");
        let mut text = format!("{heading}\n|---|{}\n", "---:|".repeat(heading.matches('|').count() - 2));
        for (position, (row, cells)) in rows.iter().filter(|(row, _)| is_whole || is_chosen(row)).enumerate() {
            if position == 0 {
                print!("\n{text}");
            }
            let line = format!("| {row} | {} |\n", cells(&bench).join(" | "));
            print!("{line}");
            text += &line;
        }
        if let Some(document) = env::var_os("DOCUMENT").filter(|_| is_whole) {
            tables::replace(document.as_ref(), name, &text);
        }
    }
}
