//! The description of a run: read, and what it holds is judged, reported and printed with nothing hidden in it.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ticketcd::scenario;
use ticketcd_base::printable::is_always_escaped;
use ticketcd_fuzz::{Run, write};
use ticketcd_history::run_dir::RunDir;

static RUN: LazyLock<Run> = LazyLock::new(Run::synthetic);

fuzz_target!(|bytes: &[u8]| {
    let run = RunDir::new(&RUN.directory);
    write(&run.run_info(), bytes);
    let report = match ticketcd_report::build(&RUN.directory, scenario::terms) {
        Ok(report) => report,
        Err(error) => {
            let text = ticketcd_base::printable::lines(&error.to_string()).into_owned();
            assert!(!text.chars().any(|letter| letter != '\n' && is_always_escaped(letter)), "{text:?}");
            return;
        }
    };
    ticketcd_report::write(&report, &RUN.directory).expect("reports in memory");
    for file in ["report.html", "junit.xml", "summary.md", "result.json"] {
        let text = std::fs::read_to_string(RUN.directory.join(file)).expect("a report");
        let hidden = text.chars().find(|letter| *letter != '\n' && is_always_escaped(*letter));
        assert_eq!(hidden, None, "{file}");
    }
});
