//! What follows from checks and numbers: objectives, waivers, capacity, and the one verdict of a run.

pub(crate) mod account;
pub(crate) mod blame;
pub mod build;
pub mod capacity;
pub mod decide;
pub mod expectation;
pub mod flaws;
pub(crate) mod long_run;
mod objective_result;
pub mod objectives;
pub mod program;
pub mod requested;
pub mod result;
mod rollback;
pub mod spread;
pub(crate) mod statement;
pub mod terms;
pub mod verification;
pub mod waivers;
