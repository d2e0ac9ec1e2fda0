//! What people and programs see of a run. Everything is derived from the run directory: once recorded, always reproducible.
//!
//! Every module uses only those before it in this list: numbers, table, measuring, deciding, facts, rendering, writing.

pub mod numbers;

mod json;

mod table;

mod measuring;

mod deciding;

mod facts;

mod rendering;

mod writing;

#[cfg(test)]
mod testing;

pub use deciding::statement::left_out::sentences as left_out_sentences;
pub use deciding::{capacity, decide, expectation, flaws, objectives, program, result, spread, terms, verification, waivers};
pub use measuring::{
    availability, bottleneck, configurations, coverage, coverage_points, disk_latency, distribution, emergency_stop, environment_failures,
    failure_causes, failure_tally, failures, fates, figure, figures, growth, in_flight, latency, leadership, member_figures,
    member_outages, member_remarks, operations, orders, rate_search, resources, restores, rollback, sale, series, settling, short_pauses,
    statistics, steps, upgrade, windows,
};
pub use rendering::{
    canary, comparison, drawing, ending, gate_page, index, matrix, matrix_page, served, summary, synthetic, verification_text,
};
// The module, and the function of the same name.
pub use deciding::build;

pub use deciding::build::{Report, ReportError, build};
pub use deciding::matrix::matrix_schema;
pub use deciding::result::{RunResult, RunVerdict, result_schema, with_escaped_text};
pub use deciding::stored::{Rebuild, Stored, is_plain_name, read_matrix};
pub use facts::{Facts, conclusion};
pub use measuring::fault_name::fault_name;
pub use rendering::files::PAGE;
pub use rendering::html::{STYLE, SaleChart};
pub use rendering::summary::markdown;
pub use writing::{export, write};
