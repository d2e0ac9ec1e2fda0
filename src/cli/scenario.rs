//! `ticketcd scenario`.

use clap::{Subcommand, ValueHint};

use super::{Exit, Failure, offered, print};
use crate::scenario::metric::Metric;
use crate::scenario::{self, Embedded};
use crate::terminal::{Screen, Table};

#[derive(Subcommand)]
pub(super) enum Command {
    /// List the built-in scenarios
    List,
    /// List the metrics that SLOs can use
    Metrics,
    /// Print a scenario: its file, or with --resolved every key that is in effect
    Show {
        /// Name of a built-in scenario or path of a scenario file
        #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
        scenario: String,
        /// Override a key, such as load.buyers=500; implies --resolved
        #[arg(long = "set", value_name = "KEY.PATH=VALUE")]
        overrides: Vec<String>,
        /// Include defaults and overrides
        #[arg(long)]
        resolved: bool,
    },
}

pub(super) fn execute(command: Command) -> Result<Exit, Failure> {
    match command {
        Command::List => print(&list(scenario::library())?),
        Command::Metrics => print(&metrics()),
        Command::Show { scenario, overrides, resolved } => {
            // The file is validated first: errors are reported instead of printing it.
            let loaded = scenario::load(&scenario, &overrides)?;
            if resolved || !overrides.is_empty() {
                print(&loaded.to_resolved_toml())
            } else {
                print(&scenario::Source::find(&scenario)?.text)
            }
        }
    }
}

/// Scenarios with their descriptions. A lesson is called by its name alone.
pub(super) fn list(scenarios: &[Embedded]) -> Result<String, Failure> {
    let mut table = Table::new(&["", ""]);
    for embedded in scenarios {
        let loaded = scenario::parse(embedded.name, embedded.text)?;
        table.row([embedded.name.trim_start_matches(scenario::LESSON_PREFIX).to_owned(), loaded.description]);
    }
    Ok(table.render(Screen::of_stdout()))
}

fn metrics() -> String {
    let screen = Screen::of_stdout();
    let described = Metric::descriptions().into_iter().map(|(name, sentence)| format!("{name}\n{}", screen.wrapped("    ", &sentence)));
    let rule = "An objective is met when its metric is below a time (\"250ms\"), above a number (1000) or below a share (\"5%\"), for \
                example:";
    let example = "[[objective]]\nmetric = \"purchase.response.p99\"\n\
                   phase = \"after fault 1\"   # \"steady\", the whole load, by default\nbelow = \"250ms\"\n";
    format!("{}\n{}\n{example}", described.collect::<String>(), screen.wrapped("", rule))
}
