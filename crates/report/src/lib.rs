//! What people and programs see of a run. Everything is derived from the run directory: once recorded, always reproducible.

pub mod bottleneck;
pub mod build;
pub mod canary;
pub mod capacity;
pub mod comparison;
pub mod decide;
mod delivery;
pub mod drawing;
pub mod export;
mod facts;
pub mod failures;
mod files;
pub mod flaws;
mod html;
pub mod index;
mod junit;
pub mod latency;
mod markdown;
pub mod matrix;
pub mod matrix_page;
pub mod numbers;
pub mod objectives;
mod outages;
pub mod rate_search;
pub mod resources;
pub mod result;
pub mod series;
pub mod spread;
pub mod statistics;
pub mod summary;
mod surroundings;
pub mod synthetic;
mod table;
pub mod terms;
#[cfg(test)]
mod testing;
pub mod upgrade;
pub mod waivers;
pub mod windows;

pub use build::{Report, ReportError, build};
pub use facts::headline;
pub use files::{PAGE, is_plain_name, write};
pub use html::STYLE;
pub use markdown::markdown;
pub use matrix::matrix_schema;
pub use result::{RunResult, RunVerdict, for_people, result_schema};
