//! What follows from checks and numbers: objectives, waivers, capacity, the one verdict of a run, and what several runs show together.

pub(crate) mod account;
pub(crate) mod blame;
pub mod build;
pub(crate) mod canary;
pub mod capacity;
pub(crate) mod comparison;
pub mod decide;
pub(crate) mod estimate;
pub mod expectation;
pub mod flaws;
pub(crate) mod long_run;
pub(crate) mod matrix;
mod objective_result;
pub mod objectives;
mod own_doing;
pub mod program;
pub mod requested;
pub mod result;
mod rollback;
pub(crate) mod run_facts;
pub mod spread;
mod staging;
pub(crate) mod statement;
pub(crate) mod stored;
pub mod terms;
pub mod verification;
pub mod waivers;
